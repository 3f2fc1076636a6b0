//! Writes the log on a separate thread: a manager receives, answers and sends heartbeats while its disk is busy.
//!
//! Data that is passed on during one write is part of the next one, with one sync for all of it.

use std::io;
use std::sync::Weak;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::thread::JoinHandle;
use std::time::Instant;

use super::handle::{Event, Shared};
use crate::core::{Entry, HardState, Ready};
use crate::log::{AppendError, Log};

enum Job {
    Write(Write),
    /// Makes this hard state durable, if there is one. All earlier jobs are durable then.
    Flush(Option<HardState>, SyncSender<Result<(), AppendError>>),
    Reset(HardState, SyncSender<Result<(), AppendError>>),
    Compact(u64),
}

struct Write {
    number: u64,
    hard_state: HardState,
    entries: Vec<Entry>,
}

impl Write {
    /// Appends a later write. Its entries replace all that have the same or a higher index.
    fn add(&mut self, later: Write) {
        if let Some(first) = later.entries.first() {
            while self.entries.last().is_some_and(|e| e.index >= first.index) {
                self.entries.pop();
            }
        }
        self.entries.extend(later.entries);
        (self.number, self.hard_state) = (later.number, later.hard_state);
    }
}

/// The driver's side of the thread.
pub(super) struct LogWriter {
    /// `None` once the writer is being dropped.
    jobs: Option<Sender<Job>>,
    thread: Option<JoinHandle<()>>,
    hard_state: HardState,
    /// True if `hard_state` has a newer commit index than the thread received: it is part of the next write.
    is_lazy: bool,
    /// Number of the newest [`Ready`] passed to the thread; `durable` is the newest one known to be on disk.
    newest: u64,
    durable: u64,
}

impl LogWriter {
    /// Starts the thread, which owns the log. Reports each write to the driver by [`Event::Written`].
    pub(super) fn start(log: Log, driver: Weak<Shared>) -> io::Result<Self> {
        let (jobs, inbox) = channel();
        let hard_state = log.hard_state();
        let thread = std::thread::Builder::new()
            .name("raft-log".to_owned())
            .spawn(move || run(log, &inbox, &driver))?;
        let (jobs, thread) = (Some(jobs), Some(thread));
        Ok(Self { jobs, thread, hard_state, is_lazy: false, newest: 0, durable: 0 })
    }

    /// Begins the writes of `ready`.
    pub(super) fn write(&mut self, ready: &Ready) {
        if let Some(hard_state) = ready.hard_state {
            self.hard_state = hard_state;
            self.is_lazy = true;
        }
        if ready.must_sync {
            let (number, entries) = (ready.number, ready.entries.clone());
            self.newest = number;
            self.is_lazy = false;
            self.give(Job::Write(Write { number, hard_state: self.hard_state, entries }));
        }
    }

    /// Called when the driver learns that all writes up to this [`Ready`] are durable.
    pub(super) fn written(&mut self, number: u64) {
        self.durable = number;
    }

    /// True while a write is under way.
    pub(super) fn is_busy(&self) -> bool {
        self.newest > self.durable
    }

    /// Returns when everything passed to the thread is durable, including the newest hard state.
    pub(super) fn flush(&mut self) -> Result<(), AppendError> {
        let hard_state = std::mem::take(&mut self.is_lazy).then_some(self.hard_state);
        self.wait(|answer| Job::Flush(hard_state, answer))
    }

    /// Removes all entries, because an installed snapshot replaces them. Durable on return.
    pub(super) fn reset(&mut self, hard_state: Option<HardState>) -> Result<(), AppendError> {
        self.hard_state = hard_state.unwrap_or(self.hard_state);
        self.is_lazy = false;
        self.wait(|answer| Job::Reset(self.hard_state, answer))
    }

    /// Deletes the files that contain no entry after `index`, once all earlier jobs are done.
    pub(super) fn compact(&self, index: u64) {
        self.give(Job::Compact(index));
    }

    fn wait(&self, job: impl FnOnce(SyncSender<Result<(), AppendError>>) -> Job) -> Result<(), AppendError> {
        let (answer, done) = sync_channel(1);
        self.give(job(answer));
        done.recv().unwrap_or(Err(AppendError::Failed))
    }

    fn give(&self, job: Job) {
        if let Some(jobs) = &self.jobs {
            // The thread ends early only by a panic. Then nothing more is durable, and `wait` returns an error.
            let _ended = jobs.send(job);
        }
    }
}

impl Drop for LogWriter {
    /// Waits for the thread to end; the files are closed on return.
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was printed already.
            let _ended = thread.join();
        }
    }
}

fn run(mut log: Log, jobs: &Receiver<Job>, driver: &Weak<Shared>) {
    let mut next = jobs.recv().ok();
    while let Some(job) = next.take() {
        match job {
            Job::Write(mut write) => {
                next = gather(&mut write, jobs);
                let began = Instant::now();
                let done = log.append(Some(write.hard_state), &write.entries, true);
                if let Some(driver) = driver.upgrade() {
                    driver.metrics.record_sync(began.elapsed(), Instant::now());
                    // A driver that has ended needs no answer.
                    let _ended = driver.events.send(Event::Written(done.map(|()| write.number)));
                }
            }
            Job::Flush(hard_state, answer) => {
                let done = log.append(hard_state, &[], hard_state.is_some());
                let _ended = answer.send(done);
            }
            Job::Reset(hard_state, answer) => {
                let _ended = answer.send(log.reset(hard_state));
            }
            Job::Compact(index) => {
                if let Err(error) = log.compact(index) {
                    tracing::warn!(error = %error, "old log segments cannot be removed");
                }
            }
        }
        next = next.or_else(|| jobs.recv().ok());
    }
}

/// Adds the writes that are waiting already; returns the first job of another kind.
fn gather(write: &mut Write, jobs: &Receiver<Job>) -> Option<Job> {
    loop {
        match jobs.try_recv().ok()? {
            Job::Write(later) => write.add(later),
            other => return Some(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::EntryKind;

    fn write(number: u64, term: u64, indexes: &[u64]) -> Write {
        let entry = |&index| Entry {
            index,
            term,
            kind: EntryKind::Normal,
            data: bytes::Bytes::from_static(b"x"),
            context: bytes::Bytes::new(),
        };
        let hard_state = HardState { term, vote: 1, commit: number };
        Write { number, hard_state, entries: indexes.iter().map(entry).collect() }
    }

    #[test]
    fn later_entries_replace_those_that_were_not_written_yet() {
        let mut all = write(1, 1, &[5, 6, 7]);
        all.add(write(2, 1, &[]));
        all.add(write(3, 2, &[6]));
        all.add(write(4, 2, &[7, 8]));
        let found: Vec<_> = all.entries.iter().map(|e| (e.index, e.term)).collect();
        assert_eq!(found, [(5, 1), (6, 2), (7, 2), (8, 2)]);
        assert_eq!((all.number, all.hard_state), (4, HardState { term: 2, vote: 1, commit: 4 }));
    }
}
