//! [`Ranges`]: the ranges of ids that the containers of this node have.
//!
//! Each holder has a symbolic link to the first id of its range, which the next daemon reads. No file of a container has these
//! ids on disk, so a range is free as soon as its last holder is removed. A further link, `HOLDER+HASH`, records each
//! [`Group`] that the holder is in.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Mutex;

use swarm_sys::file::remove_if_exists;
use swarm_sys::lock;
use swarm_worker_shim::config::IdRange;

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
