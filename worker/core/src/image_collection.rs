//! Image collection: selects the unused images to remove.
//!
//! Reads:   unused images, usage of their disk, the node's settings.
//! Writes:  nothing.
//! Never:   selects an image that no registry has, or that a container or a service needs: the caller leaves
//! those out.
//! Start:   [`to_remove`].

use std::time::Duration;

use swarm_types::time::Timestamp;

/// Settings for the removal of unused images.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// Highest allowed usage of the disk with the images, in percent; 100 means no limit.
    pub disk_percent: u8,
    /// Images unused for longer are always removed; `None`: only a full disk removes images.
    pub max_age: Option<Duration>,
}

impl Rules {
    /// Returns the rules after a pull has run out of space. Its unpacked size is unknown, so all that is unused goes.
    #[must_use]
    pub fn after_failed_pull(self) -> Rules {
        Rules { disk_percent: if self.disk_percent < 100 { 0 } else { 100 }, ..self }
    }
}

/// Percent of the disk freed below the limit, so that not every pull removes another image.
const MARGIN_PERCENT: u64 = 5;

/// An image that may be removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unused {
    /// Image id.
    pub id: String,
    /// Time when its last container was removed, or when it was pulled.
    pub last_used: Timestamp,
    /// Size, shared layers included: the next run measures the space that was really freed.
    pub bytes: u64,
}

/// Size and usage of the disk with the images.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Disk {
    pub total_bytes: u64,
    pub used_bytes: u64,
    /// Number of inodes; 0 if the file system has no fixed number.
    pub total_files: u64,
    pub used_files: u64,
}

impl Disk {
    /// Returns the number of bytes to free if usage is above the limit. If only that of inodes is, this is 1: the
    /// caller removes one image at a time, and measures again.
    pub fn excess(self, rules: Rules) -> Option<u64> {
        let limit = u64::from(rules.disk_percent.min(100));
        let bytes = |percent: u64| self.total_bytes / 100 * percent;
        match limit {
            100 => None,
            _ if self.used_bytes > bytes(limit) => {
                Some(self.used_bytes - bytes(limit.saturating_sub(MARGIN_PERCENT)))
            }
            _ => (self.used_files > self.total_files / 100 * limit).then_some(1),
        }
    }
}

/// Returns the images to remove, least recently used first.
pub fn to_remove(mut unused: Vec<Unused>, disk: Disk, rules: Rules, now: Timestamp) -> Vec<Unused> {
    unused.sort_by(|a, b| (a.last_used, &a.id).cmp(&(b.last_used, &b.id)));
    let is_old = |image: &Unused| rules.max_age.is_some_and(|age| now.since(image.last_used) > age);
    let mut excess = disk.excess(rules).unwrap_or_default();
    unused.retain(|image| {
        let goes = excess > 0 || is_old(image);
        if goes {
            excess = excess.saturating_sub(image.bytes);
        }
        goes
    });
    unused
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const RULES: Rules = Rules { disk_percent: 80, max_age: None };

    fn image(id: &str, last_used: u64, bytes: u64) -> Unused {
        Unused { id: id.into(), last_used: Timestamp(last_used), bytes }
    }
    fn ids(images: &[Unused]) -> String {
        images.iter().map(|image| image.id.as_str()).collect()
    }

    #[test]
    fn a_full_disk_loses_what_was_unused_longest() {
        let all = vec![image("a", 30, 40), image("b", 10, 40), image("c", 20, 40)];
        let disk = |used_bytes| Disk { total_bytes: 1000, used_bytes, ..Disk::default() };
        let removed = |used, rules| ids(&to_remove(all.clone(), disk(used), rules, Timestamp(100)));
        assert_eq!(removed(800, RULES), "");
        assert_eq!(removed(801, RULES), "bc", "to 75 percent");
        assert_eq!(removed(999, RULES), "bca");
        assert_eq!(removed(1000, Rules { disk_percent: 100, ..RULES }), "");
        let old = Rules { max_age: Some(Duration::from_millis(75)), ..RULES };
        assert_eq!(removed(0, old), "bc");
        assert_eq!(removed(500, RULES.after_failed_pull()), "bca");
        assert_eq!(removed(500, Rules { disk_percent: 100, ..RULES }.after_failed_pull()), "");
        let few_inodes = Disk { total_files: 100, used_files: 81, ..disk(500) };
        assert_eq!(ids(&to_remove(all.clone(), few_inodes, RULES, Timestamp(100))), "b");
    }

    proptest! {
        /// Images are removed in the order of their last use, and no more of them than needed.
        #[test]
        fn no_more_than_needed(images in prop::collection::vec((0u64..50, 0u64..100), 0..8), used in 0u64..1000) {
            let all: Vec<_> = images.iter().enumerate().map(|(n, (t, b))| image(&n.to_string(), *t, *b)).collect();
            let disk = Disk { total_bytes: 1000, used_bytes: used, ..Disk::default() };
            let gone = to_remove(all.clone(), disk, RULES, Timestamp(100));
            let kept = all.iter().filter(|image| !gone.contains(image));
            let newest = gone.iter().map(|image| image.last_used).max().unwrap_or_default();
            prop_assert!(kept.clone().all(|image| image.last_used >= newest));
            let excess = disk.excess(RULES).unwrap_or_default();
            if let Some((_, others)) = gone.split_last() {
                prop_assert!(others.iter().map(|image| image.bytes).sum::<u64>() < excess);
            }
            let freed: u64 = gone.iter().map(|image| image.bytes).sum();
            prop_assert!(freed >= excess || kept.count() == 0);
        }
    }
}
