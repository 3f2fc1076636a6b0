//! The pool of a node: its size, and the snapshots to remove.
//!
//! Reads:   usage of the pool and of its disk, the node's snapshots.
//! Writes:  nothing.
//! Never:   takes the reserve of the disk, shrinks the pool, or selects a standby node's copy.
//! Start:   [`Usage::grown`], [`to_remove`], [`standby_bases_to_remove`].

use std::time::Duration;

use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};
use swarm_types::volume::standby::COPY_EVERY;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
/// Every size of a pool is a multiple of this. XFS does not use a last allocation group that is very small.
pub const UNIT_BYTES: u64 = 64 * MIB;
/// Size of the smallest pool.
pub const SMALLEST_BYTES: u64 = 512 * MIB;
const FIRST_BYTES: u64 = 2 * GIB;
/// Most free space that a pool with little data takes from its disk. The pool never returns it.
const HEADROOM_MAX: u64 = 8 * GIB;
/// A pool grows to a multiple of this, so that it does not grow with each write.
const STEP_BYTES: u64 = 256 * MIB;
/// Age of a snapshot at which the next standby copy has failed.
const OVERDUE: Duration = COPY_EVERY.saturating_mul(2);

/// Size and free space of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Space {
    /// Size in bytes.
    pub size_bytes: u64,
    /// Free bytes.
    pub free_bytes: u64,
}

impl Space {
    /// Returns the bytes of a disk that stay free for images, logs and the state of the node: 5 %, at most 2 GiB.
    fn reserve(self) -> u64 {
        (self.size_bytes / 20).min(2 * GIB)
    }

    /// Returns the bytes of a disk that a pool may take.
    pub fn spare(self) -> u64 {
        self.free_bytes.saturating_sub(self.reserve()) / UNIT_BYTES * UNIT_BYTES
    }

    /// True if snapshots that are on this disk itself must make room.
    pub fn is_short(self) -> bool {
        self.free_bytes < self.reserve()
    }

    /// True if writes fail, or are about to.
    pub fn is_full(self) -> bool {
        self.free_bytes < 16 * MIB
    }

    /// Returns the size in bytes of a new pool on this disk; none if the disk has no room for one.
    pub fn first_size(self) -> Option<u64> {
        let wanted = Usage { pool: Space::default(), disk: self }.headroom(0).max(FIRST_BYTES) / UNIT_BYTES
            * UNIT_BYTES;
        Some(self.spare().min(wanted)).filter(|size| *size >= SMALLEST_BYTES)
    }
}

/// Usage of a pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// The pool; its size is that of its file.
    pub pool: Space,
    /// The disk with that file.
    pub disk: Space,
}

impl Usage {
    /// Returns the bytes in use, with those of the file system itself.
    pub fn used(self) -> u64 {
        self.pool.size_bytes.saturating_sub(self.pool.free_bytes)
    }

    /// Returns the free bytes, with those by which the pool can still grow.
    pub fn available(self) -> u64 {
        self.pool.free_bytes.saturating_add(self.disk.spare())
    }

    /// Returns the bytes that the pool keeps free after `coming` more. Programs see and can allocate only these, because every block
    /// of the pool is reserved on its disk. More than 1 GiB never takes the last quarter of the disk, where images would be removed.
    fn headroom(self, coming: u64) -> u64 {
        let free = self.pool.free_bytes.saturating_add(self.disk.free_bytes).saturating_sub(coming);
        let share = self.available().saturating_sub(coming) / 3;
        share.min(free.saturating_sub(self.disk.size_bytes / 4)).clamp(GIB, HEADROOM_MAX)
    }

    /// Returns the size in bytes at which the headroom and a quarter of the pool are free after `coming` more bytes, as far as
    /// the disk allows. None: the size stays, also if those bytes cannot fit, because the space would never be returned.
    pub fn grown(self, coming: u64) -> Option<u64> {
        if coming > self.available() {
            return None;
        }
        let used = self.used().saturating_add(coming);
        let needed = used.saturating_add(self.headroom(coming).max(used / 3));
        let largest = self.pool.size_bytes.saturating_add(self.disk.spare());
        let size = needed.div_ceil(STEP_BYTES).saturating_mul(STEP_BYTES).min(largest);
        (needed > self.pool.size_bytes && size > self.pool.size_bytes).then_some(size)
    }

    /// True if snapshots must make room. The limits are half those of the alert, which therefore comes first.
    pub fn is_short(self) -> bool {
        self.available() < (self.pool.size_bytes / 20).clamp(UNIT_BYTES, GIB / 2)
    }
}

/// Returns the snapshots to remove now: those whose time is over, or else one if space is short. Only one, because the space
/// that it frees is not known before. It is the oldest, but those of backups go first: they only save time. Replaced data goes
/// last, as it may be the only copy. The caller leaves out those that are being read.
pub fn to_remove(snapshots: &[VolumeSnapshot], now: Timestamp, is_short: bool) -> Vec<&VolumeSnapshot> {
    let removable = || snapshots.iter().filter(|snapshot| snapshot.kind != SnapshotKind::Standby);
    let is_over = |snapshot: &&VolumeSnapshot| (1..=now.0).contains(&snapshot.kept_until.0);
    let over: Vec<&VolumeSnapshot> = removable().filter(is_over).collect();
    if !over.is_empty() || !is_short {
        return over;
    }
    removable()
        .min_by_key(|&one| {
            let rank = (one.kind != SnapshotKind::Base, one.kind == SnapshotKind::Replaced);
            (rank, one.taken_at.0, one.id.as_str(), one.volume.as_str())
        })
        .into_iter()
        .collect()
}

/// Returns the snapshots of a volume that its holder gives up on a [full](Space::is_full) file system, before it takes the next one
/// for the standby copy at `now`.
///
/// The last one normally goes when the next has been copied. On a full file system that fails, and the last one would keep the
/// blocks of deleted files forever. The holder has the newer data and the standby node the same, so it only saves a whole copy.
pub fn standby_bases_to_remove(
    of_volume: &[VolumeSnapshot],
    now: Timestamp,
) -> impl Iterator<Item = &VolumeSnapshot> {
    let is_overdue =
        move |one: &&VolumeSnapshot| one.kind == SnapshotKind::Standby && one.taken_at.plus(OVERDUE) <= now;
    of_volume.iter().filter(is_overdue)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use swarm_types::id::SnapshotId;

    use super::*;

    /// Returns a disk with a reserve of 1 GiB.
    fn disk(free_mib: u64) -> Space {
        Space { size_bytes: 20 * GIB, free_bytes: free_mib * MIB }
    }

    fn usage(size_mib: u64, free_mib: u64, disk_free_mib: u64) -> Usage {
        let pool = Space { size_bytes: size_mib * MIB, free_bytes: free_mib * MIB };
        Usage { pool, disk: disk(disk_free_mib) }
    }

    #[test]
    fn a_new_pool_leaves_the_disk_its_reserve() {
        for (free, size) in [
            (16_384, Some(5120)),
            (7000, Some(2048)),
            (2100, Some(1024)),
            (1536, Some(512)),
            (1535, None),
            (0, None),
        ] {
            assert_eq!(disk(free).first_size(), size.map(|mib| mib * MIB), "{free}");
        }
        assert!(disk(1023).is_short() && !disk(1024).is_short());
        assert!(!Space { size_bytes: 1000 * GIB, free_bytes: 2 * GIB }.is_short());
    }

    #[test]
    fn a_pool_grows_before_it_is_full() {
        for (pool, coming, size) in [
            (usage(2048, 1024, 3000), 0, None),
            (usage(2048, 1023, 3000), 0, Some(2304)),
            (usage(8192, 2048, 3000), 0, None),
            (usage(8192, 2000, 3000), 0, Some(8448)),
            (usage(2048, 2048, 10_000), 6144, Some(8192)),
            (usage(2048, 100, 1160), 0, Some(2176)),
            (usage(2048, 100, 1050), 0, None),
            (usage(2048, 2048, 10_000), 12_000, None),
        ] {
            assert_eq!(pool.grown(coming * MIB), size.map(|mib| mib * MIB), "{pool:?} {coming}");
        }
    }

    #[test]
    fn a_pool_offers_a_third_of_the_space_up_to_a_limit() {
        assert_eq!(usage(2048, 2048, 11_264).grown(0), Some(4 * GIB));
        assert_eq!(usage(4096, 4096, 9216).grown(0), None);
        assert_eq!(usage(2048, 1024, 900_000).grown(0), Some(9 * GIB));
        assert_eq!(disk(900_000).first_size(), Some(8 * GIB));
        assert_eq!(Space { size_bytes: 100 * GIB, free_bytes: 28 * GIB }.first_size(), Some(3 * GIB));
    }

    #[test]
    fn a_pool_is_short_only_if_it_cannot_grow() {
        assert!(!usage(2048, 0, 10_000).is_short());
        assert!(usage(2048, 100, 1024).is_short() && !usage(2048, 103, 1024).is_short());
        assert!(usage(16_384, 511, 0).is_short() && !usage(16_384, 512, 0).is_short());
    }

    #[test]
    fn expired_snapshots_go_first_then_those_of_backups_and_standby_copies_never() {
        let snapshot = |id: &str, kind, taken_at, kept_until| VolumeSnapshot {
            id: SnapshotId::new(id),
            kind,
            taken_at: Timestamp(taken_at),
            kept_until: Timestamp(kept_until),
            ..VolumeSnapshot::default()
        };
        let all = [
            snapshot("new", SnapshotKind::Requested, 30, 50),
            snapshot("old", SnapshotKind::Deploy, 20, 90),
            snapshot("unlimited", SnapshotKind::Replaced, 25, 0),
            snapshot("copy", SnapshotKind::Standby, 10, 11),
        ];
        let ids = |snapshots: &[VolumeSnapshot], now, is_short| -> String {
            let going = to_remove(snapshots, Timestamp(now), is_short);
            going.iter().map(|one| one.id.as_str()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(ids(&all, 49, false), "");
        assert_eq!(ids(&all, 49, true), "old");
        assert_eq!(ids(&[all[0].clone(), all[2].clone()], 49, true), "new", "replaced data goes last");
        assert_eq!(ids(&all[2..], 49, true), "unlimited");
        assert_eq!(ids(&all, 50, true), "new");
        assert_eq!(ids(&all, 90, false), "new old");
        assert_eq!(ids(&all[3..], 90, true), "");

        let mut more = all.to_vec();
        more.push(snapshot("later-backup", SnapshotKind::Base, 45, 99));
        more.push(snapshot("backup", SnapshotKind::Base, 40, 99));
        assert_eq!(ids(&more, 49, false), "");
        assert_eq!(ids(&more, 49, true), "backup");
        assert_eq!(ids(&more[..5], 49, true), "later-backup");
        assert_eq!(ids(&more, 50, true), "new");
    }

    proptest! {
        #[test]
        fn growth_stays_within_the_disk_and_ends(
            units in 8..4000u64, percent in 0..=100u64, disk_free in 0..20_000u64, coming in 0..20 * GIB,
        ) {
            let before = usage(units * 64, units * 64 * percent / 100, disk_free);
            if let Some(size) = before.grown(coming) {
                let more = size - before.pool.size_bytes;
                let after = Usage {
                    pool: Space { size_bytes: size, free_bytes: before.pool.free_bytes + more },
                    disk: Space { free_bytes: before.disk.free_bytes - more, ..before.disk },
                };
                prop_assert_eq!(size % UNIT_BYTES, 0);
                prop_assert!(!after.disk.is_short() && after.pool.free_bytes >= coming);
                prop_assert_eq!(after.grown(coming), None);
            }
        }
    }
}
