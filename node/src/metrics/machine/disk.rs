//! Disks and file systems.

use std::collections::BTreeMap;
use std::path::Path;

use nix::sys::statvfs::{FsFlags, statvfs};
use swarm_sys::mount;

use super::super::exposition::{Kind, Labels, Page};
use super::add_columns;

/// Columns of `/proc/diskstats` after the name: position, metric, factor.
const COLUMNS: &[(usize, &str, Kind, f64, &str)] = &[
    (0, "node_disk_reads_completed_total", Kind::Counter, 1.0, "Completed reads."),
    (2, "node_disk_read_bytes_total", Kind::Counter, SECTOR, "Bytes read."),
    (3, "node_disk_read_time_seconds_total", Kind::Counter, MS, "Total time spent on reads."),
    (4, "node_disk_writes_completed_total", Kind::Counter, 1.0, "Completed writes."),
    (6, "node_disk_written_bytes_total", Kind::Counter, SECTOR, "Bytes written."),
    (7, "node_disk_write_time_seconds_total", Kind::Counter, MS, "Total time spent on writes."),
    (8, "node_disk_io_now", Kind::Gauge, 1.0, "Reads and writes in progress."),
    (9, "node_disk_io_time_seconds_total", Kind::Counter, MS, "Time with at least one read or write."),
    (
        10,
        "node_disk_io_time_weighted_seconds_total",
        Kind::Counter,
        MS,
        "Total time spent on reads and writes.",
    ),
];
const SECTOR: f64 = 512.0;
const MS: f64 = 0.001;

/// File systems on disks. Others have no size of their own, or may not answer for a long time, as those of file servers.
const ON_DISK: [&str; 12] =
    ["ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "vfat", "exfat", "ntfs3", "jfs", "bcachefs"];

pub(super) fn add(page: &mut Page, text: &str) {
    let mut disks: Vec<(String, Vec<u64>)> = Vec::new();
    for line in text.lines() {
        let mut words = line.split_whitespace().skip(2);
        let Some(name) = words.next() else { continue };
        // Partitions follow their disk, and their numbers are contained in its own.
        let is_part = disks.last().is_some_and(|(disk, _)| is_partition(name, disk));
        if !is_part && !["loop", "ram", "zram", "fd", "sr"].iter().any(|kind| name.starts_with(kind)) {
            disks.push((name.to_owned(), words.map(|word| word.parse().unwrap_or(0)).collect()));
        }
    }
    add_columns(page, "device", COLUMNS, &disks);
}

/// True for `sda1` of `sda`, and for `nvme0n1p1` of `nvme0n1`.
fn is_partition(name: &str, disk: &str) -> bool {
    let number = name.strip_prefix(disk);
    let number = match disk.ends_with(|letter: char| letter.is_ascii_digit()) {
        true => number.and_then(|number| number.strip_prefix('p')),
        false => number,
    };
    number.is_some_and(|number| number.parse::<u32>().is_ok())
}

/// A mounted file system.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in super::super) struct FileSystem {
    device: String,
    kind: String,
    mount: String,
    /// Sizes in bytes: total, free, free for users other than root.
    bytes: [u64; 3],
    /// Numbers of files: total, free.
    files: [u64; 2],
    is_read_only: bool,
}

/// Reads the state of the file systems on disks.
pub(in super::super) fn file_systems(mounts: &str) -> Vec<FileSystem> {
    let read = |(device, kind, mount): (String, String, String)| {
        let state = statvfs(Path::new(&mount)).ok()?;
        let bytes = [state.blocks(), state.blocks_free(), state.blocks_available()];
        Some(FileSystem {
            device,
            kind,
            mount,
            bytes: bytes.map(|blocks| blocks.saturating_mul(state.fragment_size())),
            files: [state.files(), state.files_free()],
            is_read_only: state.flags().contains(FsFlags::ST_RDONLY),
        })
    };
    mounts_on_disk(mounts).into_iter().filter_map(read).collect()
}

/// Returns device, type and mount point of each file system in a mountinfo table. Of several mounts of one, as for the
/// volumes of containers, the shortest path counts.
fn mounts_on_disk(table: &str) -> Vec<(String, String, String)> {
    let mut found: BTreeMap<String, (String, String, String)> = BTreeMap::new();
    for mount in mount::parse(table) {
        if !ON_DISK.contains(&mount.kind.as_str()) {
            continue;
        }
        match found.get(&mount.device) {
            Some((_, _, known)) if known.len() <= mount.point.len() => {}
            _ => drop(found.insert(mount.device, (mount.source, mount.kind, mount.point))),
        }
    }
    found.into_values().collect()
}

/// End of a metric's name, its description, and its value for a file system.
type Column = (&'static str, &'static str, fn(&FileSystem) -> u64);

pub(super) fn add_file_systems(page: &mut Page, all: &[FileSystem]) {
    let labels: Vec<Labels> = all
        .iter()
        .map(|one| Labels::of(&[("device", &one.device), ("fstype", &one.kind), ("mountpoint", &one.mount)]))
        .collect();
    let columns: [Column; 6] = [
        ("size_bytes", "Size of the file system.", |one| one.bytes[0]),
        ("free_bytes", "Free bytes.", |one| one.bytes[1]),
        ("avail_bytes", "Free bytes for users other than root.", |one| one.bytes[2]),
        ("files", "Most files.", |one| one.files[0]),
        ("files_free", "Files that can still be created.", |one| one.files[1]),
        ("readonly", "1 if the file system is read-only.", |one| u64::from(one.is_read_only)),
    ];
    for (name, help, value) in columns {
        let name = format!("node_filesystem_{name}");
        let mut family = page.family(&name, Kind::Gauge, help);
        all.iter().zip(&labels).for_each(|(one, labels)| family.add(labels, value(one)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_counts_once() {
        let table = "\
28 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw
40 28 254:0 /x /srv rw - ext4 /dev/vda rw
41 28 0:50 / /var/lib/merged rw - overlay overlay rw
42 28 0:51 / /mnt/nas rw - nfs4 nas:/x rw
43 28 8:1 /a /mnt/my\\040disk/a rw - xfs /dev/sdb1 rw
44 28 8:1 / /mnt/my\\040disk rw - xfs /dev/sdb1 rw
";
        let found = mounts_on_disk(table);
        let found: Vec<String> =
            found.iter().map(|(device, kind, mount)| format!("{device} {kind} {mount}")).collect();
        assert_eq!(found, ["/dev/vda ext4 /", "/dev/sdb1 xfs /mnt/my disk"]);
    }
}
