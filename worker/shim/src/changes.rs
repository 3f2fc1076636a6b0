//! Changes: notices the first write of a container through each of its watched mounts.
//!
//! fanotify(7) reports by mount, and the container has its own. So writes of the host and of other containers do not count,
//! and the size of a directory costs nothing. A mount has no events for deletions and renames.

use std::fs;
use std::os::fd::{AsFd, BorrowedFd};

use nix::errno::Errno;
use nix::fcntl::AT_FDCWD;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::fanotify::{EventFFlags, Fanotify, InitFlags, MarkFlags, MaskFlags};

use crate::bundle::Bundle;
use crate::record::{self, Durability};

/// Limit for the groups of all of root's processes; 128 by default.
const GROUP_LIMIT: &str = "/proc/sys/fs/fanotify/max_user_groups";

/// The watched mounts of one container.
#[derive(Default)]
pub(crate) struct Changes {
    /// Those without a write so far, by target. Each has a group of its own, so no event needs to be read.
    unchanged: Vec<(String, Fanotify)>,
    changed: Vec<String>,
}

impl Changes {
    /// Prepares to watch the mounts with these targets. A failure is logged, and does not keep the container from running.
    pub(crate) fn open(targets: &[String]) -> Changes {
        let open = |target: &String| Some((target.clone(), group().inspect_err(|e| warn(target, *e)).ok()?));
        Changes { unchanged: targets.iter().filter_map(open).collect(), changed: Vec::new() }
    }

    /// Begins to watch. The first process calls this in the container's root, and thereby closes its copies of the groups.
    pub(crate) fn begin(self) {
        let (flags, events) = (
            MarkFlags::FAN_MARK_ADD | MarkFlags::FAN_MARK_MOUNT,
            MaskFlags::FAN_MODIFY | MaskFlags::FAN_CLOSE_WRITE,
        );
        for (target, group) in &self.unchanged {
            group.mark(flags, events, AT_FDCWD, Some(target.as_str())).unwrap_or_else(|e| warn(target, e));
        }
    }

    /// Returns the files that become readable with a write.
    pub(crate) fn files(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.unchanged.iter().map(|(_, group)| group.as_fd())
    }

    /// Records the mounts that have had their first write, and stops watching them.
    pub(crate) fn record(&mut self, bundle: &Bundle) {
        let has_event = |(_, group): &mut (String, Fanotify)| {
            poll(&mut [PollFd::new(group.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO) == Ok(1)
        };
        // Closing a group takes milliseconds, so that happens after the record.
        let written: Vec<(String, Fanotify)> = self.unchanged.extract_if(.., has_event).collect();
        self.changed.extend(written.iter().map(|(target, _)| target.clone()));
        if !written.is_empty()
            && let Err(e) = record::write(&bundle.changed(), &self.changed, Durability::Synced)
        {
            eprintln!("write {}: {e}", bundle.changed().display());
        }
    }
}

fn group() -> nix::Result<Fanotify> {
    let open = || Fanotify::init(InitFlags::FAN_CLOEXEC | InitFlags::FAN_NONBLOCK, EventFFlags::O_RDONLY);
    match open() {
        Err(Errno::EMFILE) => raise_limit().map_or(Err(Errno::EMFILE), |()| open()),
        opened => opened,
    }
}

fn raise_limit() -> Option<()> {
    let limit: u32 = fs::read_to_string(GROUP_LIMIT).ok()?.trim().parse().ok()?;
    fs::write(GROUP_LIMIT, limit.saturating_mul(2).to_string()).ok()
}

fn warn(target: &str, error: Errno) {
    eprintln!("watch the mount at {target} for writes: {error}");
}
