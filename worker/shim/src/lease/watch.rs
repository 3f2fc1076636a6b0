//! [`Watch`]: kills a container when its lease has ended.
//!
//! One thread reads the lease and sets a timer; another waits for the timer and kills. That one touches no disk and
//! waits for no lock, so a log or a bundle on a disk that hangs cannot delay it.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use swarm_sys::process::pidfd_send_signal;

use super::Lease;
use crate::bundle::Bundle;
use crate::cgroup::CgroupPlan;
use crate::config::ContainerConfig;
use crate::record::{Cause, StartFailure};
use crate::{clock, sys};

/// Interval at which the lease is read.
const READ_EVERY: Duration = Duration::from_millis(100);
/// Interval at which remaining processes are killed again: one may have forked meanwhile.
const KILL_EVERY: Duration = Duration::from_millis(10);

/// Returns the lease with which a container starts; `None` if it needs none.
pub(crate) fn check(bundle: &Bundle, config: &ContainerConfig) -> Result<Option<Lease>, StartFailure> {
    if !config.has_lease {
        return Ok(None);
    }
    let volume = &config.lease_volume;
    match Lease::read(bundle) {
        Some(lease) if lease.is_valid_at(clock::since_boot()) => Ok(Some(lease)),
        Some(lease) => Err(StartFailure::setup(lease.error(volume)).because(Cause::LeaseEnded)),
        None => Err(StartFailure::setup(format!("it has no lease, and volume {volume} has a standby copy"))),
    }
}

/// Threads that enforce the lease of a container. They end when this is dropped, so that the supervisor can fork again.
pub(crate) struct Watch {
    shared: Arc<Shared>,
    volume: String,
    /// The thread that reads the lease; it ends when the sender is dropped.
    reader: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
    killer: Option<JoinHandle<()>>,
}

struct Shared {
    timer: TimerFd,
    /// The lease for which the timer was set last.
    lease: Mutex<Lease>,
    has_killed: AtomicBool,
    is_dropped: AtomicBool,
}

impl Watch {
    /// Begins to enforce `lease` for the container with this first process.
    pub(crate) fn start(
        bundle: &Bundle,
        config: &ContainerConfig,
        child: &sys::Child,
        lease: Lease,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            timer: TimerFd::new(ClockId::CLOCK_BOOTTIME, TimerFlags::TFD_CLOEXEC)?,
            lease: Mutex::new(lease),
            has_killed: AtomicBool::new(false),
            is_dropped: AtomicBool::new(false),
        });
        shared.set_timer(lease)?;
        let volume = config.lease_volume.clone();
        let mut watch = Self { shared: Arc::clone(&shared), volume, reader: None, killer: None };
        let (own, first, cgroup) = (Arc::clone(&shared), child.pidfd.try_clone()?, config.cgroup.clone());
        let killer = thread::Builder::new().name("lease-end".into());
        watch.killer = Some(killer.spawn(move || own.kill_at_end(&first, &cgroup))?);
        let ((sender, receiver), bundle) = (mpsc::channel(), bundle.clone());
        let reader = thread::Builder::new().name("lease".into());
        watch.reader = Some((sender, reader.spawn(move || shared.follow(&bundle, &receiver))?));
        Ok(watch)
    }

    /// Returns the error for the exit, if the container was killed for its lease.
    pub(crate) fn error(&self) -> Option<String> {
        self.shared.has_killed.load(Ordering::SeqCst).then(|| self.shared.lease().error(&self.volume))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        // The reader ends first, as it could set the timer again.
        if let Some((sender, reader)) = self.reader.take() {
            drop(sender);
            reader.join().ok();
        }
        self.shared.is_dropped.store(true, Ordering::SeqCst);
        if self.shared.set_timer(Lease::Refused).is_ok()
            && let Some(killer) = self.killer.take()
        {
            killer.join().ok();
        }
    }
}

impl Shared {
    fn lease(&self) -> Lease {
        *self.lease.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_timer(&self, lease: Lease) -> nix::Result<()> {
        let end = match lease {
            Lease::Limited { until, .. } => until,
            Lease::Unlimited => return self.timer.unset(),
            Lease::Refused => Duration::ZERO,
        };
        // A time of zero would stop the timer.
        let end = TimeSpec::from_duration(end.max(Duration::from_nanos(1)));
        self.timer.set(Expiration::OneShot(end), TimerSetTimeFlags::TFD_TIMER_ABSTIME)
    }

    /// Sets the timer for each new lease. While none can be read, the last one runs out.
    fn follow(&self, bundle: &Bundle, dropped: &mpsc::Receiver<()>) {
        while matches!(self.lease(), Lease::Limited { .. })
            && dropped.recv_timeout(READ_EVERY) == Err(RecvTimeoutError::Timeout)
        {
            if let Some(lease) = Lease::read(bundle).filter(|lease| *lease > self.lease()) {
                *self.lease.lock().unwrap_or_else(PoisonError::into_inner) = lease;
                // After a failure the timer has the former lease, which ends no later than one that was granted.
                self.set_timer(lease).ok();
            }
        }
    }

    fn kill_at_end(&self, first: &OwnedFd, cgroup: &CgroupPlan) {
        // A timer that fails counts as expired.
        self.timer.wait().ok();
        while !self.is_dropped.load(Ordering::SeqCst) {
            self.has_killed.store(true, Ordering::SeqCst);
            pidfd_send_signal(first.as_fd(), libc::SIGKILL).ok();
            // The others do not end with the first process if it hangs in the kernel, or has no pid namespace of its own.
            for group in &cgroup.groups {
                // Only in version 2, from Linux 5.14 on.
                let file = OpenOptions::new().write(true).open(group.dir.join("cgroup.kill"));
                file.and_then(|mut file| file.write_all(b"1")).ok();
            }
            let left = cgroup.processes();
            if left.is_empty() {
                return;
            }
            left.into_iter().for_each(sys::kill);
            thread::sleep(KILL_EVERY);
        }
    }
}
