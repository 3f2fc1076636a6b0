//! [`Hour`]: a file with the minutes of an hour.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

use prost::Message;
use swarm_types::time::Timestamp;

use super::{Minute, Series, Used};

/// Most minutes in a file.
const MINUTES: usize = 60;
/// Length and checksum before each record.
const HEAD_BYTES: usize = 8;
/// Memory is stored in units of this size.
const KIB: u64 = 1024;

/// The newest file.
pub(super) struct Hour {
    file: File,
    /// Length up to the last complete record.
    end: u64,
    minutes: usize,
    /// Numbers of the series in this file.
    numbers: BTreeMap<Series, u32>,
}

/// Record of a minute.
#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(uint64, tag = "1")]
    at_ms: u64,
    /// Series that are new in this file. They are numbered in the order in which they come.
    #[prost(message, repeated, tag = "2")]
    new: Vec<Name>,
    #[prost(message, repeated, tag = "3")]
    values: Vec<Value>,
    #[prost(uint64, tag = "4")]
    length_ms: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Name {
    #[prost(string, tag = "1")]
    task: String,
    #[prost(string, tag = "2")]
    service: String,
    #[prost(string, tag = "3")]
    name: String,
}

#[derive(Clone, PartialEq, Message)]
struct Value {
    #[prost(uint32, tag = "1")]
    series: u32,
    #[prost(uint64, tag = "2")]
    cpu_ms: u64,
    #[prost(uint64, tag = "3")]
    memory_kib: u64,
    #[prost(uint64, tag = "4")]
    received_bytes: u64,
    #[prost(uint64, tag = "5")]
    sent_bytes: u64,
    #[prost(uint64, tag = "6")]
    read_bytes: u64,
    #[prost(uint64, tag = "7")]
    written_bytes: u64,
}

impl Hour {
    pub(super) fn create(path: &Path) -> io::Result<Hour> {
        let file = OpenOptions::new().append(true).create_new(true).open(path)?;
        Ok(Hour { file, end: 0, minutes: 0, numbers: BTreeMap::new() })
    }

    pub(super) fn is_full(&self) -> bool {
        self.minutes >= MINUTES
    }

    pub(super) fn append(&mut self, minute: &Minute) -> io::Result<()> {
        let mut record = Record { at_ms: minute.at.0, length_ms: minute.length_ms, ..Record::default() };
        let mut numbers = self.numbers.clone();
        for (series, used) in &minute.used {
            let next = u32::try_from(numbers.len()).map_err(io::Error::other)?;
            let number = *numbers.entry(series.clone()).or_insert_with(|| {
                let Series { task, service, name } = series.clone();
                record.new.push(Name { task: task.to_string(), service, name });
                next
            });
            record.values.push(Value {
                series: number,
                cpu_ms: used.cpu_ms,
                memory_kib: used.memory_bytes.div_ceil(KIB),
                received_bytes: used.received_bytes,
                sent_bytes: used.sent_bytes,
                read_bytes: used.read_bytes,
                written_bytes: used.written_bytes,
            });
        }
        let content = record.encode_to_vec();
        let length = u32::try_from(content.len()).map_err(io::Error::other)?;
        let mut bytes = length.to_le_bytes().to_vec();
        bytes.extend(crc32fast::hash(&content).to_le_bytes());
        bytes.extend(content);
        if let Err(e) = self.file.write_all(&bytes) {
            // An incomplete record would hide all later ones.
            self.file.set_len(self.end)?;
            return Err(e);
        }
        self.end += bytes.len() as u64;
        self.minutes += 1;
        self.numbers = numbers;
        Ok(())
    }
}

/// Returns the contents of all complete records.
fn records(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (head, rest) = bytes.split_at_checked(HEAD_BYTES)?;
        let word = |at: usize| head[at..at + 4].try_into().map(u32::from_le_bytes).ok();
        let (content, after) = rest.split_at_checked(usize::try_from(word(0)?).ok()?)?;
        bytes = after;
        (crc32fast::hash(content) == word(4)?).then_some(content)
    })
}

/// Returns the number of minutes in a file.
pub(super) fn count(bytes: &[u8]) -> usize {
    records(bytes).count()
}

/// Returns the minutes in a file, up to the first damaged one.
pub(super) fn minutes(bytes: &[u8]) -> impl Iterator<Item = Minute> {
    let mut names: Vec<Series> = Vec::new();
    records(bytes).map_while(move |content| {
        let record = Record::decode(content).ok()?;
        names.extend(record.new.into_iter().map(|new| Series {
            task: new.task.parse().unwrap_or_default(),
            service: new.service,
            name: new.name,
        }));
        let used = record.values.into_iter().filter_map(|value| {
            let series = names.get(usize::try_from(value.series).ok()?)?.clone();
            let used = Used {
                length_ms: 0,
                cpu_ms: value.cpu_ms,
                memory_bytes: value.memory_kib.saturating_mul(KIB),
                received_bytes: value.received_bytes,
                sent_bytes: value.sent_bytes,
                read_bytes: value.read_bytes,
                written_bytes: value.written_bytes,
            };
            Some((series, used))
        });
        Some(Minute { at: Timestamp(record.at_ms), length_ms: record.length_ms, used: used.collect() })
    })
}
