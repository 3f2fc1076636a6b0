//! Disk pressure: when a node reports that it has no room for new tasks.
//!
//! Reads:   usage of the disk after a cleanup; failed pulls.
//! Writes:  nothing but itself.
//! Never:   stops a task.
//! Start:   [`Pressure::update`].

use std::cmp::Reverse;
use std::time::Duration;

use swarm_types::time::Timestamp;

use crate::image_collection::Disk;

/// Pressure begins when less than this share is free, unless that is more than [`ENOUGH_BYTES`].
const LEAST_PERCENT: u64 = 5;
const ENOUGH_BYTES: u64 = 5 << 30;
/// Time for which a failed pull counts. Only the next one can show whether the image fits.
const FAILED_PULL: Duration = Duration::from_secs(300);
/// Number of consumers in a report.
const NAMED: usize = 3;

/// Resource that a disk lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    Space,
    Inodes,
    /// An image did not fit.
    Pull,
}

/// State of a node's disk pressure.
#[derive(Debug, Clone, Default)]
pub struct Pressure {
    shortage: Option<Shortage>,
    /// Time of the last failed pull, and the free bytes after it.
    failed_pull: Option<(Timestamp, u64)>,
}

impl Pressure {
    /// Returns the shortage after a measurement. `has_pull_failed`: for lack of space, since the last call.
    pub fn update(&mut self, disk: Disk, has_pull_failed: bool, now: Timestamp) -> Option<Shortage> {
        let free = disk.total_bytes.saturating_sub(disk.used_bytes);
        let least = (disk.total_bytes / 100 * LEAST_PERCENT).min(ENOUGH_BYTES);
        let still_counts = |(at, then): &(Timestamp, u64)| {
            now.since(*at) < FAILED_PULL && free <= then.saturating_add(least)
        };
        self.failed_pull =
            if has_pull_failed { Some((now, free)) } else { self.failed_pull.filter(still_counts) };
        // A shortage ends only with half as much again, so that it does not come and go with each task.
        let lacks = |kind, free: u64, least: u64| {
            (free < least + if self.shortage == Some(kind) { least / 2 } else { 0 }).then_some(kind)
        };
        let free_files = disk.total_files.saturating_sub(disk.used_files);
        self.shortage = lacks(Shortage::Space, free, least)
            .or(lacks(Shortage::Inodes, free_files, disk.total_files / 100 * LEAST_PERCENT))
            .or(self.failed_pull.map(|_| Shortage::Pull));
        self.shortage
    }
}

/// Something that swarmd stores on the disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consumer {
    pub name: String,
    pub bytes: u64,
    pub files: u64,
}

/// Describes a shortage for users, with the largest consumers if those are measured.
pub fn describe(shortage: Shortage, disk: Disk, consumers: &[Consumer]) -> String {
    let is_of_files = shortage == Shortage::Inodes;
    let (total, used) =
        if is_of_files { (disk.total_files, disk.used_files) } else { (disk.total_bytes, disk.used_bytes) };
    let amount = |n: u64| match n {
        _ if is_of_files => format!("{n} inodes"),
        10_000_000_000.. => format!("{} GB", n / 1_000_000_000),
        _ => format!("{} MB", n / 1_000_000),
    };
    let cause = if shortage == Shortage::Pull { "an image does not fit, with " } else { "" };
    let text = format!("{cause}{} of {} free", amount(total.saturating_sub(used)), amount(total));
    if consumers.is_empty() {
        return text;
    }
    let mut all: Vec<(&str, u64)> = consumers
        .iter()
        .map(|one| (one.name.as_str(), if is_of_files { one.files } else { one.bytes }))
        .collect();
    all.push(("other files of the host", all.iter().fold(used, |rest, (_, n)| rest.saturating_sub(*n))));
    all.sort_by_key(|(_, n)| Reverse(*n));
    let largest = all.iter().take(NAMED).filter(|(_, n)| *n >= all[0].1 / 20);
    let largest: Vec<String> = largest.map(|(name, n)| format!("{name} ({})", amount(*n))).collect();
    format!("{text}; most is used by {}", largest.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1_000_000_000;

    fn disk(used: u64, used_files: u64) -> Disk {
        Disk { total_bytes: 100 * GB, used_bytes: used * GB, total_files: 1000, used_files }
    }

    #[test]
    fn a_shortage_ends_with_a_margin_and_a_failed_pull_with_room_or_time() {
        let mut pressure = Pressure::default();
        for (second, disk, has_pull_failed, expected) in [
            (0, disk(94, 940), false, None),
            (1, disk(96, 0), false, Some(Shortage::Space)),
            (2, disk(94, 0), false, Some(Shortage::Space)),
            (3, disk(92, 960), false, Some(Shortage::Inodes)),
            (4, Disk { total_bytes: 1000 * GB, used_bytes: 990 * GB, ..Disk::default() }, false, None),
            (5, disk(80, 0), true, Some(Shortage::Pull)),
            (6, disk(78, 0), false, Some(Shortage::Pull)),
            (7, disk(70, 0), false, None),
            (8, disk(80, 0), true, Some(Shortage::Pull)),
            (308, disk(80, 0), false, None),
        ] {
            assert_eq!(
                pressure.update(disk, has_pull_failed, Timestamp(second * 1000)),
                expected,
                "{second}"
            );
        }
    }

    #[test]
    fn the_largest_consumers_of_the_scarce_resource_are_named() {
        let all = [("images", 1, 900), ("volume db", 70, 2)];
        let all = all.map(|(name, size, files)| Consumer { name: name.into(), bytes: size * GB, files });
        assert_eq!(
            describe(Shortage::Space, disk(99, 0), &all),
            "1000 MB of 100 GB free; most is used by volume db (70 GB), other files of the host (28 GB)"
        );
        assert!(
            describe(Shortage::Inodes, disk(0, 990), &all).contains("used by images (900 inodes), other")
        );
    }
}
