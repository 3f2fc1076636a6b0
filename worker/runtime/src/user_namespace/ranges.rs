//! [`Ranges`]: the ranges of ids that the containers of this node have.
//!
//! Each holder has a symbolic link to the first id of its range, which the next daemon reads. No file of a container has these
//! ids on disk, so a range is free as soon as its last holder is removed. A further link, `HOLDER+HASH`, records each
//! [`Group`] that the holder is in, and `HOLDER+PLACE=ID` each id that it maps one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Mutex;

use swarm_sys::file::remove_if_exists;
use swarm_sys::lock;
use swarm_worker_shim::config::{IdMap, IdRange};

use super::group::{Group, Groups};

/// Numbers of the ranges for tasks and standalone containers.
pub(crate) const OF_CONTAINERS: Range<u32> = 0..IdRange::FIRST_OF_BUILDS;
/// Numbers of the ranges for builds.
pub(crate) const OF_BUILDS: Range<u32> = OF_CONTAINERS.end..IdRange::COUNT;

/// Separator of a holder and a group in the name of a link.
const IN_GROUP: char = '+';

/// Ranges of ids by holder. Only containers that share a user namespace or a group have the same.
#[derive(Debug)]
pub(crate) struct Ranges {
    dir: PathBuf,
    numbers: Range<u32>,
    held: Mutex<BTreeMap<String, IdRange>>,
}

impl Ranges {
    /// Reads the holders in `dir`, which is created for the first one.
    pub(crate) fn open(dir: PathBuf, numbers: Range<u32>) -> Self {
        let holder = |entry: fs::DirEntry| {
            let root = fs::read_link(entry.path()).ok()?.to_str()?.parse::<u32>().ok()?;
            Some((entry.file_name().into_string().ok()?, IdRange::containing(root)?))
        };
        let held = fs::read_dir(&dir).into_iter().flatten().flatten().filter_map(holder).collect();
        Self { dir, numbers, held: Mutex::new(held) }
    }

    /// Returns the range of a holder.
    pub(crate) fn get(&self, holder: &str) -> Option<IdRange> {
        lock(&self.held).get(holder).copied()
    }

    /// Returns the range of a holder. A new one gets that of a group that it joins, or else a free one. `None`: all are in use.
    pub(crate) fn take(&self, holder: &str, groups: &Groups) -> io::Result<Option<IdRange>> {
        let mut held = lock(&self.held);
        let of_group = |group: &Group| {
            let suffix = format!("{IN_GROUP}{group}");
            held.iter().find(|(name, _)| name.ends_with(&suffix)).map(|(_, range)| *range)
        };
        let free = || {
            let used: BTreeSet<IdRange> = held.values().copied().collect();
            self.numbers.clone().filter_map(IdRange::nth).find(|range| !used.contains(range))
        };
        let found = held.get(holder).copied().or_else(|| groups.joins.iter().find_map(of_group));
        let Some(range) = found.or_else(free) else { return Ok(None) };
        let memberships = groups.offers.iter().map(|group| format!("{holder}{IN_GROUP}{group}"));
        for name in [holder.to_owned()].into_iter().chain(memberships) {
            if held.get(&name) != Some(&range) {
                self.write(&name, range)?;
                held.insert(name, range);
            }
        }
        Ok(Some(range))
    }

    /// Returns [`IdMap::extra`] for a holder that needs the ids `extra`: first those of the range's other holders, in their places.
    /// So an id of the host is the same user in all of them. If they do not all fit, the holder gets only its own.
    pub(crate) fn place(&self, holder: &str, range: IdRange, extra: Vec<u32>) -> io::Result<Vec<u32>> {
        if extra.is_empty() {
            return Ok(extra);
        }
        let mut held = lock(&self.held);
        let read = |name: &String| {
            let (place, id) = name.split_once(IN_GROUP)?.1.split_once('=')?;
            Some((place.parse::<usize>().ok()?, id.parse::<u32>().ok()?))
        };
        let names = held.iter().filter(|(_, other)| **other == range).map(|(name, _)| name);
        let taken: BTreeMap<usize, u32> = names.filter_map(read).collect();
        let all = IdMap::extra_ids(taken.into_values().chain(extra.iter().copied()));
        if !extra.iter().all(|id| all.contains(id)) {
            return Ok(extra);
        }
        for (place, id) in all.iter().enumerate() {
            let name = format!("{holder}{IN_GROUP}{place}={id}");
            self.write(&name, range)?;
            held.insert(name, range);
        }
        Ok(all)
    }

    /// Adds a holder to the range of another one.
    pub(crate) fn share(&self, holder: &str, range: IdRange) -> io::Result<()> {
        let mut held = lock(&self.held);
        self.write(holder, range)?;
        held.insert(holder.to_owned(), range);
        Ok(())
    }

    /// Removes a holder. Succeeds if it has no range.
    pub(crate) fn release(&self, holder: &str) -> io::Result<()> {
        self.remove(|other| other == holder)
    }

    /// Removes all holders but these.
    pub(crate) fn keep_only(&self, holders: &BTreeSet<String>) -> io::Result<()> {
        self.remove(|holder| !holders.contains(holder))
    }

    fn remove(&self, is_gone: impl Fn(&str) -> bool) -> io::Result<()> {
        let mut held = lock(&self.held);
        let is_meant = |name: &&String| is_gone(name.split(IN_GROUP).next().unwrap_or_default());
        let names: Vec<String> = held.keys().filter(is_meant).cloned().collect();
        for name in names {
            remove_if_exists(&self.dir.join(&name))?;
            held.remove(&name);
        }
        Ok(())
    }

    fn write(&self, holder: &str, range: IdRange) -> io::Result<()> {
        let link = self.dir.join(holder);
        fs::create_dir_all(&self.dir)?;
        remove_if_exists(&link)?;
        std::os::unix::fs::symlink(range.root().to_string(), link)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_high_id_has_one_place_in_all_containers_of_a_range() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Ranges::open(dir.path().to_owned(), 0..2);
        let [shared, other] = [0, 1].map(|number| IdRange::nth(number).unwrap());
        let place = |holder: &str, range, ids: &[u32]| open().place(holder, range, ids.to_vec()).unwrap();
        assert_eq!(place("server", shared, &[100_000]), [100_000]);
        assert_eq!(place("client", shared, &[200_000]), [100_000, 200_000]);
        assert_eq!(place("foreign", other, &[200_000]), [200_000]);
        assert!(place("plain", shared, &[]).is_empty());
        let many = Vec::from_iter(300_000..300_128);
        assert_eq!(place("crowded", shared, &many), many);
        open().release("server").unwrap();
        assert_eq!(place("next", shared, &[200_000, 100_000]), [100_000, 200_000]);
        open().keep_only(&BTreeSet::new()).unwrap();
        assert_eq!(place("alone", shared, &[200_000]), [200_000]);
    }

    #[test]
    fn a_range_is_free_when_its_last_holder_is_gone_also_for_the_next_daemon() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Ranges::open(dir.path().join("ranges"), 5..7);
        let ranges = open();
        let [a, b] = ["a", "b"].map(|holder| ranges.take(holder, &Groups::default()).unwrap().unwrap());
        assert_eq!((Some(a), Some(b)), (IdRange::nth(5), IdRange::nth(6)));
        ranges.share("sidecar", a).unwrap();
        ranges.release("a").unwrap();

        let ranges = open();
        assert_eq!(
            (ranges.take("b", &Groups::default()).unwrap(), ranges.take("c", &Groups::default()).unwrap()),
            (Some(b), None)
        );
        ranges.keep_only(&BTreeSet::from(["b".to_owned()])).unwrap();
        assert_eq!((ranges.get("sidecar"), open().take("c", &Groups::default()).unwrap()), (None, Some(a)));
    }
}
