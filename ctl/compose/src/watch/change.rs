//! Reports changed files and folders below watched paths, with inotify.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, InotifyEvent, WatchDescriptor};
use tokio::io::unix::AsyncFd;

/// Time without changes after which a burst is over, as in Compose.
const QUIET: Duration = Duration::from_millis(500);
/// Longest burst. A file that changes all the time must not hold back the others.
const LONGEST: Duration = Duration::from_secs(5);

/// Watched files and folders.
pub(super) struct Changes {
    inotify: Inotify,
    /// Becomes readable with the next event.
    ready: AsyncFd<OwnedFd>,
    folders: BTreeMap<WatchDescriptor, PathBuf>,
    paths: Vec<PathBuf>,
}

impl Changes {
    /// Watches files and folders with all that is below them. They do not have to exist yet.
    pub(super) fn of(paths: Vec<PathBuf>) -> io::Result<Changes> {
        let inotify = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK)?;
        let ready = swarm_sys::fd::watch_readable(inotify.as_fd().try_clone_to_owned()?)?;
        let mut changes = Changes { inotify, ready, folders: BTreeMap::new(), paths };
        changes.watch_all()?;
        Ok(changes)
    }

    /// Watches all paths from the folders that contain them, so that they may be removed and made again. Returns the files.
    fn watch_all(&mut self) -> io::Result<BTreeSet<PathBuf>> {
        let above =
            |path: &PathBuf| path.ancestors().skip(1).find(|above| above.is_dir()).map(Path::to_owned);
        let first: BTreeSet<PathBuf> = self.paths.iter().filter_map(above).collect();
        let mut found = BTreeSet::new();
        for folder in first {
            found.extend(self.watch_tree(folder)?);
        }
        Ok(found)
    }

    /// Watches a folder, and those below it that matter. Returns the files below watched paths.
    fn watch_tree(&mut self, folder: PathBuf) -> io::Result<BTreeSet<PathBuf>> {
        let (mut open, mut found) = (vec![folder], BTreeSet::new());
        while let Some(folder) = open.pop() {
            let flags = AddWatchFlags::IN_CREATE
                | AddWatchFlags::IN_MODIFY
                | AddWatchFlags::IN_ATTRIB
                | AddWatchFlags::IN_DELETE
                | AddWatchFlags::IN_MOVE
                | AddWatchFlags::IN_ONLYDIR;
            match self.inotify.add_watch(&folder, flags) {
                Ok(id) => drop(self.folders.insert(id, folder.clone())),
                // Removed meanwhile, or not for this user.
                Err(Errno::ENOENT | Errno::ENOTDIR | Errno::EACCES) => continue,
                Err(e) => return Err(explained(e, &folder)),
            }
            // Read after the watch has begun, so that no file is missed.
            for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
                let path = entry.path();
                // A watched path may be a link to a folder.
                let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir())
                    || self.paths.contains(&path) && path.is_dir();
                if is_folder {
                    if self.may_contain(&path) {
                        open.push(path);
                    }
                } else if self.is_watched(&path) {
                    found.insert(path);
                }
            }
        }
        Ok(found)
    }

    fn is_watched(&self, path: &Path) -> bool {
        self.paths.iter().any(|watched| path.starts_with(watched))
    }

    /// True if a folder is below a watched path, or above one.
    fn may_contain(&self, folder: &Path) -> bool {
        self.paths.iter().any(|watched| folder.starts_with(watched) || watched.starts_with(folder))
    }

    /// Waits for changes. Returns the paths of a whole burst; some may not exist any more.
    pub(super) async fn next(&mut self) -> io::Result<BTreeSet<PathBuf>> {
        let mut changed = self.read().await?;
        let rest = async {
            while let Ok(more) = tokio::time::timeout(QUIET, self.read()).await {
                changed.extend(more?);
            }
            Ok::<_, io::Error>(())
        };
        tokio::time::timeout(LONGEST, rest).await.unwrap_or(Ok(()))?;
        Ok(changed)
    }

    /// Waits for the next change of a watched path.
    async fn read(&mut self) -> io::Result<BTreeSet<PathBuf>> {
        loop {
            let events = {
                let mut ready = self.ready.readable().await?;
                match self.inotify.read_events() {
                    Err(Errno::EAGAIN) => {
                        ready.clear_ready();
                        continue;
                    }
                    events => events?,
                }
            };
            let mut changed = BTreeSet::new();
            for event in events {
                changed.extend(self.apply(&event)?);
            }
            if !changed.is_empty() {
                return Ok(changed);
            }
        }
    }

    /// Returns the watched paths that an event changes.
    fn apply(&mut self, event: &InotifyEvent) -> io::Result<BTreeSet<PathBuf>> {
        if event.mask.contains(AddWatchFlags::IN_Q_OVERFLOW) {
            // Any file may have changed.
            return self.watch_all();
        }
        if event.mask.contains(AddWatchFlags::IN_IGNORED) {
            self.folders.remove(&event.wd);
        }
        let folder = self.folders.get(&event.wd);
        let Some(path) = folder.zip(event.name.as_ref()).map(|(folder, name)| folder.join(name)) else {
            return Ok(BTreeSet::new());
        };
        let mut changed = BTreeSet::new();
        if event.mask.contains(AddWatchFlags::IN_ISDIR) {
            if event.mask.contains(AddWatchFlags::IN_MOVED_FROM) {
                self.forget(&path);
            }
            if event.mask.intersects(AddWatchFlags::IN_CREATE | AddWatchFlags::IN_MOVED_TO)
                && self.may_contain(&path)
            {
                changed = self.watch_tree(path.clone())?;
            }
            // A whole watched folder may be missing for a moment, such as during a checkout. Its files are reported one by one.
            if event.mask.contains(AddWatchFlags::IN_ATTRIB) || self.paths.contains(&path) {
                return Ok(changed);
            }
        }
        if self.is_watched(&path) {
            changed.insert(path);
        }
        Ok(changed)
    }

    /// Ends the watches of a folder that has another path now.
    fn forget(&mut self, folder: &Path) {
        let is_below = |(_, path): &(&WatchDescriptor, &PathBuf)| path.starts_with(folder);
        let gone: Vec<_> = self.folders.iter().filter(is_below).map(|(id, _)| *id).collect();
        for id in gone {
            self.folders.remove(&id);
            // Fails for a folder that was removed meanwhile.
            let _ended = self.inotify.rm_watch(id);
        }
    }
}

/// Names the limit of the kernel that a watch exceeds.
fn explained(e: Errno, folder: &Path) -> io::Error {
    let advice =
        if e == Errno::ENOSPC { ": raise the limit with sysctl fs.inotify.max_user_watches" } else { "" };
    io::Error::other(format!("{}: {}{advice}", folder.display(), e.desc()))
}

/// Returns the files below a path, or the path itself if it is a file.
pub(super) fn files(whole: &Path) -> BTreeSet<PathBuf> {
    let (mut open, mut found) = (vec![whole.to_owned()], BTreeSet::new());
    while let Some(path) = open.pop() {
        match fs::read_dir(&path) {
            Ok(entries) if path == whole || !path.is_symlink() => {
                open.extend(entries.flatten().map(|entry| entry.path()));
            }
            _ => {
                found.insert(path);
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_burst_names_what_has_changed() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        fs::create_dir_all(path("src/old")).unwrap();
        fs::write(path("src/old/a"), "").unwrap();
        let mut changes = Changes::of(vec![path("src"), path("later/conf"), path("file")]).unwrap();
        fs::write(path("src/old/a"), "a").unwrap();
        fs::create_dir_all(path("src/new/deep")).unwrap();
        fs::write(path("src/new/deep/b"), "b").unwrap();
        fs::write(path("unrelated"), "").unwrap();
        let changed = changes.next().await.unwrap();
        assert!(
            ["src/old/a", "src/new/deep/b"].iter().all(|name| changed.contains(&path(name))),
            "{changed:?}"
        );
        assert!(!changed.contains(&path("unrelated")));
        fs::rename(path("src/old"), path("gone")).unwrap();
        fs::write(path("gone/a"), "x").unwrap();
        assert_eq!(changes.next().await.unwrap(), BTreeSet::from([path("src/old")]));
        fs::create_dir(path("later")).unwrap();
        fs::write(path("later/conf"), "").unwrap();
        fs::write(path("later/other"), "").unwrap();
        fs::write(path("file"), "").unwrap();
        assert_eq!(changes.next().await.unwrap(), BTreeSet::from([path("file"), path("later/conf")]));
        fs::remove_dir_all(path("src")).unwrap();
        fs::create_dir(path("src")).unwrap();
        fs::write(path("src/again"), "").unwrap();
        let changed = changes.next().await.unwrap();
        assert!(changed.contains(&path("src/again")) && !changed.contains(&path("src")), "{changed:?}");
    }
}
