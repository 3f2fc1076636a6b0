//! `swarmd-shim --survey PATH`: prints what the node has at the source of a bind mount. It is a process of its own, because a
//! file server may never answer.

use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::ExitCode;

use nix::sys::statfs::statfs;
use nix::sys::statvfs::statvfs;
use serde::{Deserialize, Serialize};
use swarm_types::hash::fnv;
use swarm_types::volume::directory::PathReport;

/// First argument of this mode.
pub const ARGUMENT: &str = "--survey";

/// Types of statfs(2) whose files are on other machines.
const NETWORK_TYPES: [u32; 12] = [
    0x0000_6969, // NFS
    0xff53_4d42, // CIFS
    0xfe53_4d42, // SMB2
    0x00c3_6400, // CephFS
    0x0102_1997, // 9P
    0x0116_1970, // GFS2
    0x7461_636f, // OCFS2
    0x0bd0_0bd0, // Lustre
    0x4750_4653, // GPFS
    0x1983_0326, // BeeGFS
    0x5346_414f, // OpenAFS
    0x786f_4256, // VirtualBox
];
/// Types of statfs(2) whose files are in memory.
const MEMORY_TYPES: [u32; 7] = [
    0x0102_1994, // tmpfs, devtmpfs
    0x8584_58f6, // ramfs
    0x9584_58f6, // hugetlbfs
    0x0000_9fa0, // procfs
    0x6265_6572, // sysfs
    0x6367_7270, // cgroup2
    0x0027_e0eb, // cgroup
];
/// GlusterFS, virtiofs and object stores have this type, but so do some local file systems.
const FUSE: u32 = 0x6573_5546;
/// A tree with more directories counts as content.
const MAX_DIRECTORIES: usize = 1000;
/// Files that only keep an empty directory in Git. A checkout on each node has them, but not the data.
const PLACEHOLDERS: [&str; 3] = [".gitkeep", ".keep", ".gitignore"];

#[derive(Serialize, Deserialize)]
#[serde(remote = "PathReport")]
struct Json {
    has_files: bool,
    is_shared: bool,
    identity: u64,
    is_volatile: bool,
    file_system: u64,
}

/// Prints the report on a path.
pub fn main(path: &Path) -> ExitCode {
    let printed = Json::serialize(&report(path), &mut serde_json::Serializer::new(io::stdout()));
    if printed.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Reads the output of [`main`].
pub fn parse(output: &[u8]) -> Option<PathReport> {
    Json::deserialize(&mut serde_json::Deserializer::from_slice(output)).ok()
}

fn report(path: &Path) -> PathReport {
    let metadata = match fs::metadata(path) {
        Ok(metadata) => Some(metadata),
        Err(e) if e.kind() == ErrorKind::NotFound => None,
        // No task could mount it, as on a stale mount.
        Err(_) => return PathReport::default(),
    };
    let is_special = metadata.as_ref().is_some_and(|found| !found.is_dir() && !found.is_file());
    let has_files = is_special
        || metadata
            .as_ref()
            .is_some_and(|found| if found.is_dir() { has_files(path) } else { found.len() > 0 });
    // A missing directory will be on the file system of its parent.
    let file_system = path.ancestors().find_map(|ancestor| statfs(ancestor).ok());
    let kind = file_system.and_then(|found| u32::try_from(found.filesystem_type().0).ok()).unwrap_or(0);
    PathReport {
        has_files,
        is_shared: is_special || NETWORK_TYPES.contains(&kind) || kind == FUSE && has_files,
        identity: metadata.as_ref().and_then(identity).unwrap_or(0),
        is_volatile: is_special || MEMORY_TYPES.contains(&kind),
        file_system: mounted_file_system(path).unwrap_or(0),
    }
}

/// True if a tree has more than placeholders and directories, such as `lost+found` or the sources of other mounts.
fn has_files(root: &Path) -> bool {
    let (mut pending, mut count) = (vec![root.to_owned()], 0);
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            count += 1;
            let is_file = entry.file_type().is_ok_and(|kind| !kind.is_dir());
            let is_placeholder = PLACEHOLDERS.iter().any(|name| entry.file_name() == *name);
            if count > MAX_DIRECTORIES || is_file && !is_placeholder {
                return true;
            }
            pending.push(entry.path());
        }
    }
    false
}

/// Differs for another disk at the same mount point, and for the directory that a mount covers. A reboot keeps it, unless the
/// file system has no UUID in its ID and its device gets another number.
fn mounted_file_system(path: &Path) -> Option<u64> {
    let existing = path.ancestors().find_map(|ancestor| ancestor.canonicalize().ok())?;
    let above = swarm_sys::mount::list().ok()?.into_iter().filter(|mount| existing.starts_with(&mount.point));
    let mount = above.max_by_key(|mount| mount.point.len())?;
    let id = statvfs(&existing).ok()?.filesystem_id();
    Some(fnv(format!("{id} {} {} {}", mount.kind, mount.point, mount.root).as_bytes()))
}

/// Includes the boot, because machines from one disk image have the same inodes.
fn identity(metadata: &Metadata) -> Option<u64> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(
        fnv(format!("{boot} {} {} {:?}", metadata.dev(), metadata.ino(), metadata.created().ok()).as_bytes()),
    )
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn only_files_are_content() {
        let dir = tempfile::tempdir().unwrap();
        let (db, file) = (dir.path().join("db"), dir.path().join("db/base/1"));
        let file_system = report(dir.path()).file_system;
        assert_eq!(report(&db), PathReport { file_system, ..PathReport::default() });
        assert!(report(&db).has_lost(file_system));
        fs::create_dir_all(db.join("base")).unwrap();
        let empty = report(&db);
        assert!(!empty.has_files && !empty.is_shared && empty.identity != report(dir.path()).identity);
        assert!(!empty.has_lost(file_system) && empty.has_lost(report(Path::new("/proc")).file_system));
        fs::write(&file, "").unwrap();
        assert_eq!(report(&db), PathReport { has_files: true, ..empty });
        assert!(!report(&file).has_files);
        fs::write(&file, "row").unwrap();
        assert!(report(&file).has_files);
    }

    #[test]
    fn the_empty_directory_of_a_checkout_has_no_content() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(".gitkeep"), "").unwrap();
        fs::write(dir.path().join(".gitignore"), "*\n").unwrap();
        assert!(!report(dir.path()).has_files);
        fs::write(dir.path().join(".env"), "").unwrap();
        assert!(report(dir.path()).has_files);
    }

    #[test]
    fn sockets_and_devices_are_not_data_of_the_node() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("agent");
        let _listener = UnixListener::bind(&socket).unwrap();
        for path in [&socket, Path::new("/dev/null")] {
            assert!(matches!(
                report(path),
                PathReport { has_files: true, is_shared: true, is_volatile: true, .. }
            ));
        }
        assert!(report(Path::new("/dev/shm/missing")).is_volatile);
    }
}
