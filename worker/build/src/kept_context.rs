//! [`KeptContext`]: the files of a build's context, kept so that the next build gets only what has changed.
//!
//! A build owns the files while it runs: they are moved into its own folder, and back at its end. A second build of the
//! same context at that time gets all files from its client.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use swarm_sys::walk::Walk;
use swarm_types::time::Timestamp;
use swarm_worker_executor::build::{BuildContextFile, BuildEvent, BuildEventKind, PREVIOUS_FOLDER};
use swarm_worker_image::Digest;

use super::host::Events;

/// Directory of the kept contexts, below that of all builds.
pub(super) const FOLDER: &str = "contexts";
/// Limit of contexts that are kept; the one that was not used for the longest time is removed first.
const KEPT_MAX: usize = 10;
/// Time after which an unused context is removed, the same as for steps.
const KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3600);
/// Number of files in one event.
const LISTED: usize = 2000;

/// Place of a context between two builds.
#[derive(Debug, Clone)]
pub(super) struct KeptContext {
    place: PathBuf,
    /// Directory of the context of the current build.
    context: PathBuf,
}

impl KeptContext {
    /// Moves the files that were kept under `key` into the folder `previous` of `context`. None without a key.
    pub(super) fn take(builds: &Path, key: &str, context: &Path) -> io::Result<Option<KeptContext>> {
        if key.is_empty() {
            return Ok(None);
        }
        let place = builds.join(FOLDER).join(Digest::of(key.as_bytes()).hex());
        match fs::rename(&place, context.join(PREVIOUS_FOLDER)) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
            Ok(()) | Err(_) => Ok(Some(KeptContext { place, context: context.to_owned() })),
        }
    }

    /// Sends the list of the kept files. Blocks.
    pub(super) fn send_list(&self, events: &Events) {
        let send = |files: Vec<BuildContextFile>, last: bool| {
            let kind = BuildEventKind::ContextFiles(files, last);
            events.blocking_send(Ok(BuildEvent { step: 0, kind })).is_ok()
        };
        let mut files = Vec::new();
        // Files that are not listed are sent by the client, so errors only cost time.
        let entries = Walk::new(&self.context.join(PREVIOUS_FOLDER)).into_iter().flatten().flatten();
        for entry in entries.filter(|entry| entry.about.is_file()) {
            let Some(path) = entry.path.to_str() else { continue };
            files.push(BuildContextFile {
                path: path.to_owned(),
                mode: entry.about.mode() & 0o7777,
                size_bytes: entry.about.len(),
                modified_ns: entry
                    .about
                    .mtime()
                    .saturating_mul(1_000_000_000)
                    .saturating_add(entry.about.mtime_nsec()),
            });
            if files.len() == LISTED && !send(std::mem::take(&mut files), false) {
                return;
            }
        }
        send(files, true);
    }

    /// Keeps the context for the next build. Files that it replaces are moved to `trash`, the folder of the build. Unless
    /// the disk `has_room`, no context is kept.
    pub(super) fn put_back(&self, trash: &Path, now: Timestamp, has_room: bool) -> io::Result<()> {
        let previous = self.context.join(PREVIOUS_FOLDER);
        // The last context is only moved away when the new one is complete.
        let whole = if previous.exists() { &previous } else { &self.context };
        let folder = self.place.parent().unwrap_or(trash);
        fs::create_dir_all(folder)?;
        let now = Duration::from_millis(now.as_millis());
        File::open(whole)?.set_modified(SystemTime::UNIX_EPOCH + now)?;
        // Another build of the same context may have ended first.
        if self.place.exists() {
            fs::rename(&self.place, trash.join("other"))?;
        }
        fs::rename(whole, &self.place)?;
        let mut kept: Vec<(SystemTime, PathBuf)> = fs::read_dir(folder)?
            .map(|entry| entry.and_then(|entry| Ok((entry.metadata()?.modified()?, entry.path()))))
            .collect::<io::Result<_>>()?;
        kept.sort();
        let surplus = kept.len().saturating_sub(if has_room { KEPT_MAX } else { 0 });
        let oldest = SystemTime::UNIX_EPOCH + now.saturating_sub(KEPT_FOR);
        for (number, (used, path)) in kept.into_iter().enumerate() {
            if number < surplus || used < oldest {
                fs::rename(path, trash.join(format!("old-{number}")))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(dir: &Path, name: &str) {
        fs::create_dir_all(dir).unwrap();
        fs::write(dir.join(name), name).unwrap();
    }

    #[test]
    fn a_context_is_kept_whole_and_used_by_one_build() {
        let dir = tempfile::tempdir().unwrap();
        let build = |name: &str| {
            let trash = dir.path().join(name);
            let context = trash.join("context");
            fs::create_dir_all(&context).unwrap();
            (KeptContext::take(dir.path(), "shop", &context).unwrap().unwrap(), trash, context)
        };
        let (first, trash, context) = build("b1");
        write(&context, "a");
        first.put_back(&trash, Timestamp(1000), true).unwrap();

        let (second, trash, context) = build("b2");
        assert!(context.join("previous/a").exists());
        let (third, other, others) = build("b3");
        assert!(!others.join("previous").exists(), "the second build has it");
        // The new context is not complete.
        write(&context, "b");
        second.put_back(&trash, Timestamp(2000), true).unwrap();
        assert!(second.place.join("a").exists() && !second.place.join("b").exists());
        write(&others, "c");
        third.put_back(&other, Timestamp(3000), true).unwrap();
        assert!(third.place.join("c").exists() && !third.place.join("a").exists());

        assert!(KeptContext::take(dir.path(), "", &context).unwrap().is_none());
        for number in 0..KEPT_MAX {
            let key = number.to_string();
            let (trash, context) =
                (dir.path().join(format!("n{number}")), dir.path().join(format!("n{number}/c")));
            write(&context, "x");
            let kept = KeptContext::take(dir.path(), &key, &context).unwrap().unwrap();
            kept.put_back(&trash, Timestamp(4000), true).unwrap();
        }
        assert!(!third.place.exists(), "the oldest one makes room");
        let count = || fs::read_dir(dir.path().join(FOLDER)).unwrap().count();
        assert_eq!(count(), KEPT_MAX);
        let (last, trash, context) = build("later");
        write(&context, "d");
        last.put_back(&trash, Timestamp(30 * 24 * 3_600_000), true).unwrap();
        assert_eq!(count(), 1, "the others were not used for a week");
        let (after, trash, context) = build("after");
        write(&context, "e");
        after.put_back(&trash, Timestamp(30 * 24 * 3_600_000), false).unwrap();
        assert_eq!(count(), 0, "the disk is full");
    }
}
