//! User namespace of a container, and the ids of the host that stand for its users and groups.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// User namespace in which the programs of a container run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UserNamespace {
    /// The host's.
    #[default]
    Host,
    /// One with these ids. It is that of the network, PID or IPC namespace that the container joins, or else a new one.
    Range(IdRange),
    /// The host's instead of an own one, with the reason, such as `it is privileged`.
    RuledOut(String),
}

impl UserNamespace {
    /// Returns the ids of the namespace; `None` for the host's.
    pub fn range(&self) -> Option<IdRange> {
        match self {
            Self::Range(range) => Some(*range),
            Self::Host | Self::RuledOut(_) => None,
        }
    }

    pub(super) fn is_host(&self) -> bool {
        *self == Self::Host
    }
}

/// Ids of the host for the users and groups of a container, given by the one of its root.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IdRange(u32);

impl IdRange {
    /// Number of ids in a range.
    pub const SIZE: u32 = 1 << 16;
    /// Number of ranges. They end below 2^31, where programs that use signed ids fail, and below systemd's foreign range.
    pub const COUNT: u32 = 16_382;
    /// Number of the first range for builds. Those below it are for containers.
    pub const FIRST_OF_BUILDS: u32 = 16_000;
    /// First id of the first range, above those that `useradd` and LXD put into `/etc/subuid`.
    const FIRST: u32 = 1 << 30;

    /// Returns the range with this number, from 0.
    pub fn nth(number: u32) -> Option<Self> {
        (number < Self::COUNT).then(|| Self(Self::FIRST + number * Self::SIZE))
    }

    /// Returns the range that contains an id of the host.
    pub fn containing(host_id: u32) -> Option<Self> {
        Self::nth(host_id.checked_sub(Self::FIRST)? / Self::SIZE)
    }

    /// Returns the host's id for root.
    pub fn root(self) -> u32 {
        self.0
    }
}

/// Ids that are mapped in a user namespace: those of its range, and single ones above it that an image needs.
///
/// Each of these takes the place of an id in [`Self::SPARE`]. Ids that the image needs there are listed too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdMap {
    /// Ids of the host.
    pub range: IdRange,
    /// Ids of the container that are mapped one by one: a result of [`Self::extra_ids`] or [`Self::wide_ids`].
    pub extra: Vec<u32>,
}

impl From<IdRange> for IdMap {
    fn from(range: IdRange) -> Self {
        Self { range, extra: Vec::new() }
    }
}

impl IdMap {
    /// Ids that neither Debian nor systemd assigns. A map with more lines would not fit into the page that the kernel reads.
    pub const SPARE: Range<u32> = 60_578..60_578 + 128;

    /// Ids from 65536 to 2^31 - 2, where the owners are not known in advance: in builds and in large bind mounts. They are above
    /// all ranges on the host, and the same in all maps: only users who may access all stacks can build or add a bind mount.
    const HIGH: [u32; 3] = [IdRange::SIZE, (1 << 31) + IdRange::SIZE, (1 << 31) - 1 - IdRange::SIZE];

    /// Entry of [`Self::extra`] that stands for all ids of `HIGH`. It is not an id itself.
    const ALL_HIGH: u32 = u32::MAX;

    /// Returns those of the `needed` ids that have to be mapped one by one. If there are too many, the first ones count.
    pub fn extra_ids(needed: impl IntoIterator<Item = u32>) -> Vec<u32> {
        let mut extra = Vec::new();
        for id in needed.into_iter().filter(|id| Self::may_be_extra(*id)) {
            if extra.len() < Self::SPARE.len() && !extra.contains(&id) {
                extra.push(id);
            }
        }
        if extra.iter().any(|id| *id >= IdRange::SIZE) { extra } else { Vec::new() }
    }

    /// Like [`Self::extra_ids`], for a map that also has all ids up to 2^31 - 2.
    pub fn wide_ids(needed: impl IntoIterator<Item = u32>) -> Vec<u32> {
        let [first, _, count] = Self::HIGH;
        let mut extra = Self::extra_ids(needed.into_iter().filter(|id| !(first..first + count).contains(id)));
        extra.push(Self::ALL_HIGH);
        extra
    }

    /// False for the ids that every map has, and for the highest number, which is no id.
    pub fn may_be_extra(id: u32) -> bool {
        Self::SPARE.contains(&id) || (IdRange::SIZE..u32::MAX).contains(&id)
    }

    /// Returns the first id in the container, the first one on the host, and the length of each mapped run of ids.
    fn runs(&self) -> Vec<[u32; 3]> {
        let (root, Range { start, end }) = (self.range.root(), Self::SPARE);
        let is_of_build = Some(self.range) >= IdRange::nth(IdRange::FIRST_OF_BUILDS);
        let (single, is_wide) = match self.extra.split_last() {
            Some((&Self::ALL_HIGH, single)) => (single, true),
            Some(_) => (self.extra.as_slice(), false),
            None => (self.extra.as_slice(), is_of_build),
        };
        let mut runs = match single.is_empty() {
            true => vec![[0, root, IdRange::SIZE]],
            false => vec![[0, root, start], [end, root + end, IdRange::SIZE - end]],
        };
        runs.extend(single.iter().zip(Self::SPARE).map(|(id, place)| [*id, root + place, 1]));
        runs.extend(is_wide.then_some(Self::HIGH));
        runs
    }

    /// Returns the content of `uid_map` and `gid_map`.
    pub fn text(&self) -> String {
        self.runs()
            .iter()
            .map(|[id, host_id, count]| format!("{id} {host_id} {count}"))
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// Returns the host's id for an id of the container; `None` if that is not mapped.
    pub fn to_host(&self, id: u32) -> Option<u32> {
        self.runs().into_iter().find_map(|[first, on_host, count]| shift(id, first, on_host, count))
    }

    /// Returns the container's id for an id of the host; `None` if that is not mapped.
    pub fn to_container(&self, host_id: u32) -> Option<u32> {
        self.runs().into_iter().find_map(|[first, on_host, count]| shift(host_id, on_host, first, count))
    }
}

fn shift(id: u32, from: u32, to: u32, count: u32) -> Option<u32> {
    id.checked_sub(from).filter(|offset| *offset < count).map(|offset| to + offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extra_ids_stay_within_the_range_and_share_no_id_of_the_host() {
        let range = IdRange::nth(IdRange::COUNT - 1).unwrap();
        let spare = IdMap::SPARE.start;
        assert_eq!(IdMap::extra_ids([0, 33, spare, u32::MAX]), [0_u32; 0]);
        let extra =
            IdMap::extra_ids([100_000, 5, spare, 100_000].into_iter().chain(u32::MAX - 500..=u32::MAX));
        assert_eq!((&extra[..2], extra.len()), (&[100_000, spare][..], 128));
        let map = IdMap { range, extra };
        assert!(map.text().len() < 4096);
        for id in (0..spare).step_by(97).chain([65_535]).chain(map.extra.iter().copied()) {
            let on_host = map.to_host(id).unwrap();
            assert_eq!((IdRange::containing(on_host), map.to_container(on_host)), (Some(range), Some(id)));
        }
        assert_eq!((map.to_host(100_001), map.to_host(spare + 1)), (None, None));
    }

    #[test]
    fn ranges_follow_each_other_without_a_gap() {
        let [first, second] = [0, 1].map(|number| IdRange::nth(number).unwrap());
        let [of_first, of_second] = [first, second].map(IdMap::from);
        assert_eq!((first.root(), of_first.to_host(65_535)), (1 << 30, Some(second.root() - 1)));
        assert_eq!((of_first.to_host(65_536), of_first.to_container(second.root())), (None, None));
        assert_eq!(
            (of_second.to_container(second.root() + 33), of_second.to_container(33)),
            (Some(33), None)
        );
        assert_eq!((IdRange::containing(second.root() + 7), IdRange::containing(7)), (Some(second), None));
        let last = IdMap::from(IdRange::nth(IdRange::COUNT - 1).unwrap());
        assert_eq!((last.to_host(65_535), IdRange::nth(IdRange::COUNT)), (Some(0x7ffd_ffff), None));
    }

    #[test]
    fn a_wide_map_has_all_high_ids_and_the_needed_ones_above_them() {
        let range = IdRange::nth(0).unwrap();
        for needed in [vec![], vec![197_609], vec![197_609, u32::MAX - 1]] {
            let map = IdMap { range, extra: IdMap::wide_ids(needed.clone()) };
            for id in [0, 65_535, 65_536, 2_147_483_646].into_iter().chain(needed) {
                assert_eq!(map.to_container(map.to_host(id).unwrap()), Some(id));
                let has_id = |run: &&[u32; 3]| shift(id, run[0], run[1], run[2]).is_some();
                assert_eq!(map.runs().iter().filter(has_id).count(), 1, "the kernel rejects overlaps");
            }
            assert_eq!((map.to_host(0), map.to_host(u32::MAX)), (Some(range.root()), None));
        }
    }

    #[test]
    fn builds_share_ids_and_none_of_them_is_in_a_range() {
        let first = IdRange::FIRST_OF_BUILDS;
        let [container, build] = [first - 1, first].map(|number| IdMap::from(IdRange::nth(number).unwrap()));
        for id in [65_536, 197_609, 2_147_483_646] {
            let on_host = build.to_host(id).unwrap();
            assert_eq!((IdRange::containing(on_host), build.to_container(on_host)), (None, Some(id)));
            assert!(on_host < u32::MAX && container.to_host(id).is_none());
        }
    }
}
