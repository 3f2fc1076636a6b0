//! Mounts of a service's containers.

use swarm_types::container::{Follow, Mount, MountKind, Propagation, VolumeMount, tmpfs};

use super::Scope;
use super::volume::is_template;
use crate::extension::Extension;
use crate::model::{self, Recursion, Service, Volume};
use crate::node::quoted;
use crate::value::Context;

/// Key for the placement of tasks with a volume: `require` (the default) if they wait for the node with the data, or
/// `prefer`, for caches.
const KEY: &str = Extension::Follow.name();

impl Scope<'_> {
    pub(super) fn mounts(&self, service: &Service, context: &mut Context<'_>) -> Vec<Mount> {
        if !service.volumes_from.is_empty() {
            let text = "`volumes_from` is not supported in a cluster, where the service would start without that data: mount \
                        the same volume in both services";
            context.error(service.at, text);
        }
        let mut mounts: Vec<Mount> =
            service.volumes.iter().filter_map(|mount| self.mount(mount, context)).collect();
        mounts.extend(service.tmpfs.iter().filter_map(|text| memory(text, service, context)));
        mounts
    }

    fn mount(&self, mount: &model::Mount, context: &mut Context<'_>) -> Option<Mount> {
        let source = mount.source.clone().unwrap_or_default();
        let (kind, source) = match mount.kind() {
            model::MountKind::Bind => (self.bind(mount, &source, context)?, source),
            model::MountKind::Tmpfs => {
                let options = mount.tmpfs.clone().unwrap_or_default();
                let size_bytes = options.size.map_or(0, |size| size.0);
                let mode = options.mode.map_or(0, |mode| mode.0);
                (MountKind::Tmpfs { size_bytes, mode, options: Vec::new() }, String::new())
            }
            model::MountKind::Volume => {
                let options = mount.volume.clone().unwrap_or_default();
                let declared = self.project.volumes.get(&source);
                let name = declared.map(|volume| self.volume_name(&source, volume));
                let mut kind = VolumeMount {
                    no_copy: options.nocopy,
                    subpath: options.subpath.unwrap_or_default(),
                    labels: options.labels.0,
                    follow: follow(mount, declared, context)?,
                    ..VolumeMount::default()
                };
                if let Some(volume) = declared.filter(|volume| is_template(volume)) {
                    kind.driver = volume.driver.clone().unwrap_or_default();
                    kind.options.clone_from(&volume.driver_opts);
                    kind.labels.extend(self.annotations(String::new(), &volume.labels).labels);
                }
                (MountKind::Volume(kind), name.unwrap_or(source))
            }
            other @ (model::MountKind::Image | model::MountKind::Cluster | model::MountKind::Npipe) => {
                let text = format!(
                    "mounts of `type: {}` are not supported: use volume, bind or tmpfs",
                    other.as_str()
                );
                context.error(mount.at, text);
                return None;
            }
        };
        Some(Mount { kind, source, target: mount.target.clone(), read_only: mount.read_only })
    }

    fn bind(&self, mount: &model::Mount, source: &str, context: &mut Context<'_>) -> Option<MountKind> {
        let options = mount.bind.clone().unwrap_or_default();
        let propagation = match options.propagation.as_deref() {
            None | Some("") => Propagation::default(),
            Some(word) => match Propagation::parse(word) {
                Some(propagation) => propagation,
                None => {
                    let text = format!(
                        "bind.propagation: {} is not a propagation mode: use rprivate, rslave or rshared",
                        quoted(word)
                    );
                    context.error(mount.at, text);
                    return None;
                }
            },
        };
        Some(MountKind::Bind {
            propagation,
            recursive: options.recursive != Some(Recursion::Disabled),
            writable_below: options.recursive == Some(Recursion::Writable),
            make_source: options.create_host_path.is_some_and(|flag| flag.0) && !self.is_file(source),
            follow: follow(mount, None, context)?,
        })
    }

    /// True if a bind mount is meant to show a file, which a node cannot create. A task without it fails with an error,
    /// and does not find a directory in its place.
    fn is_file(&self, source: &str) -> bool {
        source.ends_with(".sock") || self.source.is_file(source)
    }
}

/// Returns the value of `x-follow` from the mount or, without one, from its volume.
fn follow(mount: &model::Mount, volume: Option<&Volume>, context: &mut Context<'_>) -> Option<Follow> {
    let of_volume =
        || volume.and_then(|volume| Some((volume.extensions.text(Extension::Follow)?, volume.at)));
    let given = mount.extensions.text(Extension::Follow).map(|word| (word, mount.at)).or_else(of_volume);
    let Some((word, at)) = given else { return Some(Follow::Unset) };
    let follow = Follow::parse(word);
    if follow.is_none() {
        context.error(at, format!("{KEY}: invalid value {}: use require or prefer", quoted(word)));
    }
    follow
}

/// Parses a tmpfs mount such as `/run:size=64m,mode=1777`.
fn memory(text: &str, service: &Service, context: &mut Context<'_>) -> Option<Mount> {
    let (target, options) = text.split_once(':').unwrap_or((text, ""));
    let (known, others): (Vec<_>, Vec<_>) = options.split(',').partition(|option| tmpfs::is_known(option));
    for other in others {
        context.warning(service.at, format!("tmpfs: `{other}` has no effect: tmpfs has no such option"));
    }
    let mount = tmpfs::parse(&format!("{target}:{}", known.join(",")));
    mount.map_err(|why| context.error(service.at, format!("tmpfs: {}: {why}", quoted(text)))).ok()
}
