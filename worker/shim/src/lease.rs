//! Lease: the time until which a container may run, if one of its volumes has a standby copy.
//!
//! The daemon writes it, and the supervisor kills the container when it has ended. The record is the target of a
//! symbolic link: a short one takes no block, so a renewal needs no free space and writes no data to a busy disk.

mod watch;

use std::os::unix::fs::symlink;
use std::time::Duration;
use std::{fs, io};

use swarm_sys::file::remove_if_exists;

use crate::bundle::Bundle;
use crate::record::boot;
pub(crate) use watch::{Watch, check};

/// Beginning of the error in the exit of a container that was killed for its lease.
const ENDED: &str = "its lease has ended";

/// Lease of a container. A greater one replaces a lesser one, so no answer shortens a lease or revives a refused one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lease {
    /// The container may run until a time.
    Limited {
        /// End, by [`since_boot`](crate::clock::since_boot).
        until: Duration,
        /// Time from the request until the end, for messages.
        length: Duration,
    },
    /// The container needs no renewal any more.
    Unlimited,
    /// The container must end now.
    Refused,
}

impl Lease {
    /// Returns the lease of a container; `None` if it has none of this boot, or it cannot be read.
    pub fn read(bundle: &Bundle) -> Option<Self> {
        Self::parse(fs::read_link(bundle.lease()).ok()?.to_str()?, boot().ok()?)
    }

    /// Stores this lease, unless the container has a greater one. Only one thread at a time may do this.
    ///
    /// # Errors
    /// If the link cannot be made. The former lease is unchanged then.
    pub fn store(self, bundle: &Bundle) -> io::Result<()> {
        if Self::read(bundle).is_some_and(|former| former >= self) {
            return Ok(());
        }
        let new = bundle.lease().with_extension("new");
        remove_if_exists(&new)?;
        symlink(self.to_text(boot()?), &new)?;
        fs::rename(new, bundle.lease())
    }

    /// True if the container may run at `time`, by [`since_boot`](crate::clock::since_boot).
    pub fn is_valid_at(self, time: Duration) -> bool {
        match self {
            Lease::Limited { until, .. } => time < until,
            Lease::Unlimited => true,
            Lease::Refused => false,
        }
    }

    /// Returns the error of a container that has this lease and may not run. `volume` is the one with a standby copy.
    pub fn error(self, volume: &str) -> String {
        match self {
            Lease::Limited { length, .. } => {
                let seconds = length.as_secs();
                format!(
                    "{ENDED}: no manager has responded for {seconds}s, and volume {volume} has a standby \
                     copy"
                )
            }
            Lease::Unlimited | Lease::Refused => {
                format!("{ENDED}: the managers no longer allow this node to write to volume {volume}")
            }
        }
    }

    fn to_text(self, boot: u64) -> String {
        match self {
            Lease::Limited { until, length } => {
                format!("{boot:x} {} {}", until.as_millis(), length.as_millis())
            }
            Lease::Unlimited => format!("{boot:x} unlimited"),
            Lease::Refused => format!("{boot:x} refused"),
        }
    }

    fn parse(text: &str, boot: u64) -> Option<Self> {
        let time = |millis: &str| millis.parse().ok().map(Duration::from_millis);
        match text.strip_prefix(&format!("{boot:x} "))? {
            "unlimited" => Some(Lease::Unlimited),
            "refused" => Some(Lease::Refused),
            times => {
                let (until, length) = times.split_once(' ')?;
                Some(Lease::Limited { until: time(until)?, length: time(length)? })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limited(until: u64, length: u64) -> Lease {
        Lease::Limited { until: Duration::from_secs(until), length: Duration::from_secs(length) }
    }

    #[test]
    fn no_answer_shortens_a_lease_or_revives_a_refused_one() {
        let dir = tempfile::tempdir().expect("temp dir");
        let bundle = Bundle::new(dir.path());
        assert_eq!(Lease::read(&bundle), None);
        symlink("left by a daemon that was killed", dir.path().join("lease.new")).expect("link");
        for (new, expected) in [
            (limited(108, 8), limited(108, 8)),
            (limited(161, 60), limited(161, 60)),
            (limited(110, 8), limited(161, 60)),
            (limited(162, 8), limited(162, 8)),
            (Lease::Refused, Lease::Refused),
            (limited(900, 8), Lease::Refused),
            (Lease::Unlimited, Lease::Refused),
        ] {
            new.store(&bundle).expect("stored");
            assert_eq!(Lease::read(&bundle), Some(expected), "after {new:?}");
        }
    }

    #[test]
    fn a_lease_of_another_boot_or_a_damaged_one_is_none() {
        for lease in [limited(108, 8), Lease::Unlimited, Lease::Refused] {
            assert_eq!(Lease::parse(&lease.to_text(0xab), 0xab), Some(lease));
            assert_eq!(Lease::parse(&lease.to_text(0xab), 0xa), None);
        }
        for text in ["", "ab", "ab ", "ab 5", "ab 5 ", "ab -5 8", "ab 5 8 9", "ab unlimited 8"] {
            assert_eq!(Lease::parse(text, 0xab), None, "{text}");
        }
    }

    #[test]
    fn the_record_fits_into_an_inode_of_ext4() {
        assert!(limited(100 * 365 * 86_400, 3600).to_text(u64::MAX).len() < 60);
    }

    #[test]
    fn a_lease_is_over_at_its_end() {
        let at = |seconds| limited(108, 8).is_valid_at(Duration::from_secs(seconds));
        assert_eq!([at(107), at(108)], [true, false]);
        assert!(!Lease::Refused.is_valid_at(Duration::ZERO));
    }
}
