//! Mounts in requests of `docker run`: volumes, bind mounts and tmpfs.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::container::security_label::Relabel;
use swarm_types::container::{Mount, MountKind, VolumeMount, tmpfs};
use swarm_types::text::volume as short;
use swarm_types::valid;

use crate::request::create::{Create, Host};
use crate::request::{Refused, invalid};

/// A container whose volumes another one mounts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumesFrom {
    /// Name or id of the container.
    pub container: String,
    /// Mounts the volumes read-only.
    pub read_only: bool,
}

impl VolumesFrom {
    /// Parses `CONTAINER[:ro|:rw]`.
    pub(super) fn read(text: &str) -> Result<Self, Refused> {
        let (container, mode) = text.split_once(':').unwrap_or((text, "rw"));
        let modes: Vec<&str> = mode.split(',').collect();
        let is_known = modes.iter().all(|mode| ["ro", "rw", "z", "Z"].contains(mode));
        if container.is_empty() || !is_known {
            return invalid(format!("invalid volumes-from: '{text}': use CONTAINER[:ro|:rw]"));
        }
        Ok(Self { container: container.to_owned(), read_only: modes.contains(&"ro") })
    }
}

/// Returns all mounts of a request.
pub(super) fn mounts(create: &Create, host: &mut Host) -> Result<Vec<Mount>, Refused> {
    let mut mounts = host.binds.iter().map(|text| bind(text)).collect::<Result<Vec<_>, _>>()?;
    for mount in std::mem::take(&mut host.mounts) {
        mounts.push(mount.read()?);
    }
    for (target, options) in &host.tmpfs {
        mounts.push(tmpfs(target, options)?);
    }
    check(&mounts)?;
    let has = |target: &String| mounts.iter().any(|mount| mount.target == *target);
    let anonymous: Vec<Mount> =
        create.volumes.keys().filter(|target| !has(target)).map(|target| volume(target)).collect();
    mounts.extend(anonymous);
    Ok(mounts)
}

/// Returns the sources of the mounts with `z` or `Z`.
pub(super) fn relabelled(binds: &[String]) -> BTreeMap<String, Relabel> {
    let mounts = binds.iter().filter_map(|text| short::parse(text).ok());
    mounts.filter_map(|mount| Some((mount.source?.to_owned(), Relabel::parse(mount.selinux?)?))).collect()
}

/// Refuses mounts that no container can have, with Docker's messages.
fn check(mounts: &[Mount]) -> Result<(), Refused> {
    let mut targets = BTreeSet::new();
    for Mount { kind, source, target, .. } in mounts {
        let name = match kind {
            MountKind::Bind { .. } => "bind",
            MountKind::Volume(_) => "volume",
            MountKind::Tmpfs { .. } => "tmpfs",
        };
        let is_relative = |path: &&String| !path.starts_with('/');
        let source_path = (name == "bind").then_some(source);
        if let Some(path) = [Some(target), source_path].into_iter().flatten().find(is_relative) {
            return invalid(format!(
                "invalid mount config for type \"{name}\": invalid mount path: '{path}' mount path must be absolute"
            ));
        }
        let place = target.trim_end_matches('/');
        if place.is_empty() {
            return invalid(format!("invalid mount config for type \"{name}\": destination can't be '/'"));
        }
        if !targets.insert(place) {
            return invalid(format!("Duplicate mount point: {place}"));
        }
        // The name becomes that of a folder.
        if name == "volume" && !source.is_empty() && valid::volume_name(source).is_err() {
            return invalid(format!(
                "create {source}: \"{source}\" is not a valid volume name: use at least two letters, digits, `_`, `.` \
                 or `-`, starting with a letter or digit. If you intended to pass a host directory, use absolute path"
            ));
        }
    }
    Ok(())
}

fn volume(target: &str) -> Mount {
    let kind = MountKind::Volume(VolumeMount::default());
    Mount { kind, source: String::new(), target: target.to_owned(), read_only: false }
}

/// Parses `SOURCE:TARGET[:OPTIONS]`. A source that begins with a slash is a directory of the node, created if missing,
/// as in Docker.
fn bind(text: &str) -> Result<Mount, Refused> {
    let refuse = |why: &str| invalid(format!("invalid volume specification: '{text}': {why}"));
    let short = match short::parse(text) {
        Ok(short) => short,
        Err(why) => return refuse(&why),
    };
    let Some(source) = short.source else { return refuse("write SOURCE:TARGET") };
    let kind = if source.starts_with('/') {
        let propagation = short.propagation.unwrap_or_default();
        MountKind::Bind {
            propagation,
            recursive: true,
            writable_below: false,
            make_source: true,
            follow: Default::default(),
        }
    } else {
        MountKind::Volume(VolumeMount { no_copy: short.no_copy, ..VolumeMount::default() })
    };
    Ok(Mount { kind, source: source.to_owned(), target: short.target.to_owned(), read_only: short.read_only })
}

/// Parses a tmpfs with options, such as `/run:rw,size=64m,mode=1777`.
fn tmpfs(target: &str, options: &str) -> Result<Mount, Refused> {
    tmpfs::parse(&format!("{target}:{options}")).or_else(|why| invalid(format!("Tmpfs: {target}: {why}")))
}
