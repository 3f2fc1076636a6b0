//! The mounts of a service in an export, in the short form where that says the same.

use swarm_types::container::{Follow, Mount, MountKind, Propagation, VolumeMount};
use swarm_types::service::ServiceSpec;

use super::objects::{Objects, labels};
use super::tree::{Mapping, Yaml};
use crate::extension::Extension;
use crate::plan::fields::value::size;

/// Adds `volumes` and `tmpfs`. A deploy puts the mounts of `tmpfs` last, so only the last ones can be there.
pub(super) fn write(entry: &mut Mapping, spec: &ServiceSpec, objects: &Objects<'_>) {
    let mounts = &spec.task.container.mounts;
    let mut last: Vec<String> = mounts.iter().rev().map_while(short_tmpfs).collect();
    last.reverse();
    let item = |mount: &Mount| match &mount.kind {
        MountKind::Volume(options) => volume(mount, options, spec, objects),
        MountKind::Bind { .. } => bind(mount, spec),
        MountKind::Tmpfs { size_bytes, mode, options: _ } => {
            let mut options = Mapping::default();
            options.size("size", *size_bytes);
            options.put_if(*mode > 0, "mode", Yaml::Literal(format!("0{mode:o}")));
            long("tmpfs", "", mount, options).into()
        }
    };
    entry.put("volumes", Yaml::list(mounts[..mounts.len() - last.len()].iter().map(item)));
    entry.put("tmpfs", Yaml::list(last));
}

fn short_tmpfs(mount: &Mount) -> Option<String> {
    let MountKind::Tmpfs { size_bytes, mode, options } = &mount.kind else { return None };
    let mut options = options.clone();
    options.extend((*size_bytes > 0).then(|| format!("size={}", size(*size_bytes))));
    options.extend((*mode > 0).then(|| format!("mode={mode:o}")));
    options.extend(mount.read_only.then(|| "ro".to_owned()));
    short(&[&mount.target], &options)
}

fn volume(mount: &Mount, volume: &VolumeMount, spec: &ServiceSpec, objects: &Objects<'_>) -> Yaml {
    let source = if mount.source.is_empty() { "" } else { objects.volume(&mount.source) };
    // Managers choose `require` for the named volumes of replicated services.
    let is_chosen = !source.is_empty() && !spec.mode.is_per_node() && volume.follow == Follow::Require;
    let follow = if is_chosen { "" } else { volume.follow.as_str() };
    let mut options = Mapping::default();
    options.literal("nocopy", volume.no_copy);
    options.put("subpath", &volume.subpath);
    options.put("labels", labels(&volume.labels));
    let text = match (source, mount.read_only) {
        ("", true) => None,
        ("", false) => short(&[&mount.target], &[]),
        (_, is_read_only) => {
            short(&[source, &mount.target], &Vec::from_iter(is_read_only.then(|| "ro".into())))
        }
    };
    if let Some(text) = text.filter(|_| options.is_empty() && follow.is_empty()) {
        return text.into();
    }
    let mut entry = long("volume", source, mount, options);
    entry.put(Extension::Follow.name(), follow);
    entry.into()
}

fn bind(mount: &Mount, spec: &ServiceSpec) -> Yaml {
    let MountKind::Bind { propagation, recursive, writable_below, make_source, follow } = mount.kind else {
        return Mapping::default().into();
    };
    let relabel = spec.task.container.privileges.labels.relabel.get(&mount.source);
    let selinux = relabel.map_or("", |how| how.as_str());
    let propagation = if propagation == Propagation::default() { "" } else { propagation.as_str() };
    let words = [if mount.read_only { "ro" } else { "" }, selinux, propagation];
    let words = Vec::from_iter(words.into_iter().filter(|word| !word.is_empty()).map(str::to_owned));
    // The short form creates a missing source, unless it is a socket.
    let is_short = recursive && !writable_below && (make_source || mount.source.ends_with(".sock"));
    if let Some(text) =
        short(&[&mount.source, &mount.target], &words).filter(|_| is_short && follow == Follow::Unset)
    {
        return text.into();
    }
    let mut options = Mapping::default();
    options.put("propagation", propagation);
    options.literal("create_host_path", make_source);
    options.put_if(
        !recursive || writable_below,
        "recursive",
        if recursive { "writable" } else { "disabled" },
    );
    options.put("selinux", selinux);
    let mut entry = long("bind", &mount.source, mount, options);
    entry.put(Extension::Follow.name(), follow.as_str());
    entry.into()
}

/// Returns `PART:PART:OPTION,OPTION`; none if a part would be split, or taken for a drive of Windows.
fn short(parts: &[&str], options: &[String]) -> Option<String> {
    let options = Some(options.join(",")).filter(|options| !options.is_empty());
    let all = Vec::from_iter(parts.iter().copied().chain(options.as_deref()));
    (parts[0].len() > 1 || parts[0] == "/").then(|| all.join(":")).filter(|_| !parts.concat().contains(':'))
}

fn long(kind: &str, source: &str, mount: &Mount, options: Mapping) -> Mapping {
    let mut entry = Mapping::default();
    entry.set("type", kind);
    entry.put("source", source);
    entry.set("target", &mount.target);
    entry.literal("read_only", mount.read_only);
    entry.put(kind, options);
    entry
}
