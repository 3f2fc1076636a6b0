//! Devices of the host in a container: looked up before the root changes, then created in the container's `/dev`.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::sys::stat::{Mode, SFlag, major, minor, mknod};
use nix::unistd::{Gid, Uid};

use crate::config::{ContainerConfig, Device, DeviceKind, DeviceNode};
use crate::record::StartFailure;
use crate::user::User;

/// Device file for a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// Path in the container.
    pub target: PathBuf,
    /// Type of the file.
    pub kind: DeviceKind,
    /// Major and minor number.
    pub number: (u64, u64),
    /// Permissions of the container: `r`, `w` and `m`.
    pub access: String,
    mode: u32,
    owner: (u32, u32),
}

/// Folders of `/dev` that each container has of its own.
const OWN: [&str; 4] = ["pts", "shm", "mqueue", "fd"];

impl From<&DeviceNode> for Node {
    fn from(node: &DeviceNode) -> Self {
        Node {
            target: node.path.clone(),
            kind: node.kind,
            number: node.number,
            access: node.access.clone(),
            mode: node.mode,
            owner: (node.uid.unwrap_or(0), node.gid.unwrap_or(0)),
        }
    }
}

/// Returns the devices that a configuration names.
///
/// # Errors
/// A path does not exist on the host, or is not a device.
pub fn named(config: &ContainerConfig) -> Result<Vec<Node>, StartFailure> {
    let mut nodes = find(&config.devices)?;
    nodes.retain(|node| !config.device_nodes.iter().any(|by_number| by_number.path == node.target));
    nodes.extend(config.device_nodes.iter().map(Node::from));
    Ok(nodes)
}

/// Returns the devices of a configuration; a privileged container gets all devices of the host.
pub(crate) fn of(config: &ContainerConfig) -> Result<Vec<Node>, StartFailure> {
    let mut nodes = named(config)?;
    if config.privileged {
        let mut all = Vec::new();
        let everything = Device { source: "/dev".into(), target: "/dev".into(), access: "rwm".into() };
        below(&everything, &mut all).map_err(|e| StartFailure::of("list /dev", &e))?;
        all.retain(|node| !nodes.iter().any(|wanted| wanted.target == node.target));
        nodes.extend(all);
    }
    Ok(nodes)
}

/// Looks up the requested devices. A folder stands for all devices in it.
///
/// # Errors
/// A path does not exist, or is not a device.
pub fn find(devices: &[Device]) -> Result<Vec<Node>, StartFailure> {
    let mut nodes = Vec::new();
    for device in devices {
        let source = device.source.display();
        let fail = |e: io::Error| StartFailure::of(format!("open device {source} of the host"), &e);
        let meta = fs::metadata(&device.source).map_err(fail)?;
        if meta.is_dir() {
            below(device, &mut nodes).map_err(fail)?;
        } else {
            let found = node(device, &meta)
                .ok_or_else(|| StartFailure::setup(format!("{source} on the host is not a device")))?;
            nodes.push(found);
        }
    }
    Ok(nodes)
}

fn node(device: &Device, meta: &fs::Metadata) -> Option<Node> {
    let kind = meta.file_type();
    (kind.is_block_device() || kind.is_char_device()).then(|| Node {
        target: device.target.clone(),
        kind: if kind.is_block_device() { DeviceKind::Block } else { DeviceKind::Character },
        number: (major(meta.rdev()), minor(meta.rdev())),
        access: device.access.clone(),
        mode: meta.mode() & 0o7777,
        owner: (meta.uid(), meta.gid()),
    })
}

fn below(folder: &Device, nodes: &mut Vec<Node>) -> io::Result<()> {
    for entry in fs::read_dir(&folder.source)? {
        let name = entry?.file_name();
        let inner = Device {
            source: folder.source.join(&name),
            target: folder.target.join(&name),
            access: folder.access.clone(),
        };
        // Links are skipped, because their targets are found by their own names. Devices may disappear meanwhile.
        let Ok(meta) = fs::symlink_metadata(&inner.source) else { continue };
        let is_own = folder.source == Path::new("/dev") && OWN.iter().any(|own| name == *own);
        if meta.is_dir() && !is_own {
            below(&inner, nodes)?;
        } else {
            nodes.extend(node(&inner, &meta));
        }
    }
    Ok(())
}

/// Creates the device files. `/dev` is the container's own at this point.
pub(crate) fn make(nodes: &[Node]) -> Result<(), StartFailure> {
    nodes.iter().try_for_each(|node| {
        let fail = |e| StartFailure::of(format!("create device {}", node.target.display()), &e);
        put(node).map_err(fail)
    })
}

fn put(node: &Node) -> io::Result<()> {
    if let Some(parent) = node.target.parent() {
        fs::create_dir_all(parent)?;
    }
    // The standard devices exist already.
    if node.target.symlink_metadata().is_ok() {
        return Ok(());
    }
    let kind = match node.kind {
        DeviceKind::Block => SFlag::S_IFBLK,
        DeviceKind::Character => SFlag::S_IFCHR,
        DeviceKind::Pipe => SFlag::S_IFIFO,
    };
    let mode = Mode::from_bits_truncate(node.mode);
    mknod(&node.target, kind, mode, nix::sys::stat::makedev(node.number.0, node.number.1))?;
    // `mknod` applies the umask, so set the mode again.
    fs::set_permissions(&node.target, Permissions::from_mode(node.mode))?;
    let (uid, gid) = node.owner;
    nix::unistd::chown(&node.target, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))?;
    Ok(())
}

/// Gives device files without an owner to the container's user, who could not open most of them otherwise. Files that
/// are covered by a mount are skipped.
pub(crate) fn give_to_user(nodes: &[DeviceNode], user: &User) -> Result<(), StartFailure> {
    nodes.iter().filter(|node| node.uid.is_none() || node.gid.is_none()).try_for_each(|node| {
        let (uid, gid) = (node.uid.is_none().then_some(user.uid), node.gid.is_none().then_some(user.gid));
        match std::os::unix::fs::lchown(&node.path, uid, gid) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => {
                let at = node.path.display();
                Err(StartFailure::of(format!("give device {at} to the user"), &e))
            }
            _ => Ok(()),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device(source: &str) -> Device {
        Device { source: source.into(), target: "/dev/x".into(), access: "r".into() }
    }

    #[test]
    fn devices_are_found_by_their_numbers() {
        let found = find(&[device("/dev/null")]).unwrap();
        assert_eq!((found[0].kind, found[0].number), (DeviceKind::Character, (1, 3)));
        assert_eq!(found[0].access, "r");
        assert_eq!(found[0].target, Path::new("/dev/x"));
    }

    #[test]
    fn what_is_no_device_is_refused() {
        assert!(find(&[device("/dev/no-such")]).unwrap_err().message.contains("/dev/no-such"));
        assert!(find(&[device("/etc/hostname")]).unwrap_err().message.contains("is not a device"));
    }
}
