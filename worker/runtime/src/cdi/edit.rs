//! Adds what devices need to the configuration of a container.

use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use nix::sys::stat::{major, minor};
use swarm_worker_shim::config::{self, ContainerConfig, DeviceKind, Propagation};

use super::spec::{DeviceNode, Edits, Hook, Mount};

/// File of the node, as far as devices need it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Found {
    /// Type and number of a device.
    device: Option<(DeviceKind, (u64, u64))>,
    /// Permission bits.
    mode: u32,
}

/// Looks at a file of the node.
pub(super) fn stat(path: &Path) -> io::Result<Found> {
    let about = fs::metadata(path)?;
    let kind = match about.file_type() {
        kind if kind.is_block_device() => Some(DeviceKind::Block),
        kind if kind.is_char_device() => Some(DeviceKind::Character),
        kind if kind.is_fifo() => Some(DeviceKind::Pipe),
        _ => None,
    };
    let number = (major(about.rdev()), minor(about.rdev()));
    Ok(Found { device: kind.map(|kind| (kind, number)), mode: about.mode() & 0o7777 })
}

/// Function that looks at a file of the node, as [`stat`].
type Look<'a> = &'a dyn Fn(&Path) -> io::Result<Found>;

/// Applies the changes. They replace variables, device files and mounts of the same name.
pub(super) fn apply(edits: Edits, config: &mut ContainerConfig, look: Look<'_>) -> Result<(), String> {
    if !edits.net_devices.is_empty() {
        return Err("netDevices are not supported: connect the container to a macvlan network instead".into());
    }
    if edits.intel_rdt.is_some() {
        return Err("intelRdt is not supported: remove it from the specification".into());
    }
    for pair in edits.env {
        let name = pair.split('=').next().unwrap_or_default().to_owned();
        config.env.retain(|other| other.split('=').next() != Some(name.as_str()));
        config.env.push(pair);
    }
    for node in edits.device_nodes {
        let node = device_node(node, look)?;
        config.device_nodes.retain(|other| other.path != node.path);
        config.device_nodes.push(node);
    }
    for mount in edits.mounts {
        let target = mount.container_path.clone();
        let mount = self::mount(mount, look)?;
        config.files.retain(|other| other.target != target);
        config.mounts.retain(|other| match other {
            config::Mount::Bind { target: other, .. } | config::Mount::Tmpfs { target: other, .. } => {
                *other != target
            }
        });
        config.mounts.push(mount);
    }
    config.hooks.extend(edits.hooks.into_iter().map(hook));
    // 0 stands for no group.
    let groups = edits.additional_gids.into_iter().filter(|group| *group > 0).map(|group| group.to_string());
    config.groups.extend(groups);
    Ok(())
}

/// Describes an error of a file that a device needs.
fn missing(path: &Path, e: &io::Error) -> String {
    let path = path.display();
    match e.kind() {
        io::ErrorKind::NotFound => format!(
            "{path} does not exist on this node: if its driver has changed, generate the CDI specification again"
        ),
        _ => format!("failed to stat {path}: {e}"),
    }
}

/// Completes a device file from that of the node, which is only needed if type or number are not given.
fn device_node(node: DeviceNode, look: Look<'_>) -> Result<config::DeviceNode, String> {
    const DEFAULT_MODE: u32 = 0o666;
    let source = if node.host_path.is_empty() { &node.path } else { &node.host_path };
    let kind = match node.kind.as_str() {
        "b" => Some(DeviceKind::Block),
        "c" | "u" => Some(DeviceKind::Character),
        "p" => Some(DeviceKind::Pipe),
        _ => None,
    };
    let given = kind.filter(|kind| node.major > 0 || *kind == DeviceKind::Pipe);
    let found = look(source.as_ref());
    let (kind, number) = match (given, &found) {
        (Some(kind), _) => (kind, (node.major, node.minor)),
        (None, Err(e)) => return Err(missing(source.as_ref(), e)),
        (None, Ok(found)) => {
            let (own, number) = found.device.ok_or_else(|| format!("{source} is not a device"))?;
            if kind.is_some_and(|kind| kind != own) {
                return Err(format!("{source} is not a device of type {}", node.kind));
            }
            (own, if node.major > 0 { (node.major, node.minor) } else { number })
        }
    };
    Ok(config::DeviceNode {
        path: node.path.into(),
        kind,
        number,
        mode: node.file_mode.or(found.ok().map(|found| found.mode)).unwrap_or(DEFAULT_MODE) & 0o7777,
        uid: node.uid,
        gid: node.gid,
        access: match node.permissions.as_str() {
            "" => "rwm".into(),
            "none" => String::new(),
            _ => node.permissions,
        },
    })
}

fn mount(mount: Mount, look: Look<'_>) -> Result<config::Mount, String> {
    let Mount { host_path, container_path: target, kind, options } = mount;
    let has = |name: &str| options.iter().any(|option| option == name);
    let is_bind = has("bind") || has("rbind") || matches!(kind.as_str(), "" | "none" | "bind");
    if !is_bind && kind != "tmpfs" {
        return Err(format!("mount {target}: the type {kind} is not supported"));
    }
    if !is_bind {
        return Ok(config::Mount::Tmpfs { target, size_bytes: 0, mode: 0, options });
    }
    look(host_path.as_ref()).map_err(|e| missing(host_path.as_ref(), &e))?;
    let mut propagation = Propagation::default();
    let mut restrictions = Vec::new();
    for option in &options {
        match option.as_str() {
            "private" => propagation = Propagation::Private,
            "rprivate" => propagation = Propagation::Rprivate,
            "slave" => propagation = Propagation::Slave,
            "rslave" => propagation = Propagation::Rslave,
            "shared" => propagation = Propagation::Shared,
            "rshared" => propagation = Propagation::Rshared,
            "nosuid" | "nodev" | "noexec" => restrictions.push(option.clone()),
            // Others are defaults, or concern times of access.
            _ => {}
        }
    }
    Ok(config::Mount::Bind {
        source: host_path.into(),
        target,
        read_only: has("ro") || has("rro"),
        propagation,
        non_recursive: has("bind") && !has("rbind"),
        writable_below: !has("rro"),
        subpath: String::new(),
        fill: false,
        options: restrictions,
    })
}

fn hook(hook: Hook) -> config::Hook {
    let Hook { hook_name, path, args, env, timeout } = hook;
    config::Hook { stage: hook_name, path: path.into(), args, env, timeout_s: timeout }
}

#[cfg(test)]
mod tests;
