//! Records of the log drivers, with Docker's fields. Each format has a file.

mod fluentd;
mod gelf;
mod journald;
mod syslog;

use std::hash::{BuildHasher, RandomState};

use swarm_types::container::log::Transport;
use swarm_types::time::zone::TimeZone;
use swarm_worker_shim::config::Forwarding;
use swarm_worker_shim::log::{Line, Stream};

/// Size in bytes from which a batch is full.
const BATCH_BYTES: usize = 128 << 10;
/// Number of lines from which a batch is full. Their acknowledgements must fit into the buffer of a socket.
const BATCH_LINES: u64 = 512;

/// Records that are sent together.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) bytes: Vec<u8>,
    /// Offset of the end of each datagram.
    ends: Vec<usize>,
    /// Number of datagrams that are sent.
    pub(super) sent: usize,
    /// ID with which the collector acknowledges the last record; empty: it does not.
    pub(super) ack: String,
    pub(super) lines: u64,
    /// Number of empty lines for which the format has no record.
    pub(super) skipped: u64,
    /// Number of lines whose record is too large.
    pub(super) refused: u64,
}

impl Batch {
    pub(super) fn is_full(&self) -> bool {
        self.bytes.len() >= BATCH_BYTES || self.lines >= BATCH_LINES
    }

    pub(super) fn next_datagram(&self) -> Option<&[u8]> {
        let start = self.sent.checked_sub(1).map_or(0, |last| self.ends[last]);
        self.ends.get(self.sent).map(|end| &self.bytes[start..*end])
    }

    /// Adds a record, or one datagram of it.
    fn push(&mut self, parts: &[&[u8]]) {
        parts.iter().for_each(|part| self.bytes.extend_from_slice(part));
        self.ends.push(self.bytes.len());
    }
}

pub(super) trait Format: Send {
    /// Adds the record of a line to a batch.
    fn add(&mut self, line: &Line<'_>, batch: &mut Batch);
}

pub(super) fn new(settings: &Forwarding, transport: Transport, zone: fn() -> TimeZone) -> Box<dyn Format> {
    match settings.driver.as_str() {
        "fluentd" => Box::new(fluentd::Fluentd::new(settings)),
        "gelf" => Box::new(gelf::Gelf::new(settings, transport)),
        "journald" => Box::new(journald::Journald::new(settings)),
        _ => Box::new(syslog::Syslog::new(settings, transport, zone())),
    }
}

/// Returns the time zone of the host; UTC if it has none.
pub(super) fn host_zone() -> TimeZone {
    let data = std::fs::read("/etc/localtime").ok();
    data.and_then(|data| TimeZone::from_tzif(&data).ok()).unwrap_or_default()
}

/// A part of a long line. The collector can join the parts by their ID.
#[derive(Clone)]
struct Part {
    id: String,
    /// From 1.
    number: u32,
    /// Time of the first part.
    time_ns: u64,
}

/// The last part of the long line that standard output, and standard error, is in.
#[derive(Default)]
struct LongLines([Option<Part>; 2]);

impl LongLines {
    /// Returns which part the next line is; none if it is whole.
    fn part(&mut self, line: &Line<'_>) -> Option<Part> {
        let last = &mut self.0[usize::from(line.stream == Stream::Stderr)];
        let part = match last.take() {
            Some(last) => Part { number: last.number.saturating_add(1), ..last },
            None if line.partial => {
                let id = String::from_iter([(); 4].map(|()| format!("{:016x}", unique())));
                Part { id, number: 1, time_ns: line.time_ns }
            }
            None => return None,
        };
        *last = line.partial.then(|| part.clone());
        Some(part)
    }
}

/// Returns the syslog severity of a line: `info` for standard output, `err` for standard error.
fn severity(line: &Line<'_>) -> u8 {
    if line.stream == Stream::Stdout { 6 } else { 3 }
}

/// Returns the time of a line in UTC as `2006-01-02T15:04:05.000Z`, with 3 to 9 `digits` in the fraction.
fn rfc3339(line: &Line<'_>, digits: usize) -> String {
    let millis = swarm_types::time::Timestamp(line.time_ns / 1_000_000).to_string();
    let rest = format!("{:06}", line.time_ns % 1_000_000);
    format!("{}{}Z", millis.trim_end_matches('Z'), &rest[..digits - 3])
}

/// Returns a number that no other sender has. Each `RandomState` has other keys.
fn unique() -> u64 {
    RandomState::new().hash_one(())
}
