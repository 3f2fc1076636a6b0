//! Reads the log back, and distinguishes an incomplete last write from damage.
//!
//! A torn write is the last record of the last file, and part of it never reached the disk: the file ends within it, or
//! it ends in a zero (no complete record does), or its part in some 512-byte sector is still all zeros. A record is
//! written only after the previous one was synced. So if a later record exists, the torn one was acknowledged, and this
//! is damage.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::record::Record;
use super::segment::{
    self, ALIGN, Closed, HEADER, RECORD_HEADER, aad, parse_file_header, parse_record_header, record_size,
};
use super::{DroppedTail, OpenError, Recovered};
use crate::seal::{DataKey, Sealer, TAG};

const SECTOR: usize = 512;

/// Content of a log directory.
pub(super) struct Found {
    pub(super) closed: Vec<Closed>,
    pub(super) recovered: Recovered,
    /// Records of the last file that has any. Earlier files were synced when they were complete.
    pub(super) last: Option<(u64, Vec<Record>)>,
    /// The last file, if it contains no record.
    pub(super) empty: Option<PathBuf>,
    pub(super) next_sequence: u64,
}

/// Reads every segment without changing anything.
pub(super) fn read_all(dir: &Path, key: &DataKey) -> Result<Found, OpenError> {
    let sequences = list(dir)?;
    let mut found = Found {
        closed: Vec::new(),
        recovered: Recovered::default(),
        last: None,
        empty: None,
        next_sequence: sequences.last().map_or(1, |s| s + 1),
    };
    for (at, &sequence) in sequences.iter().enumerate() {
        let path = segment::path(dir, sequence);
        if at > 0 && sequence != sequences[at - 1] + 1 {
            return Err(damaged(&path, 0, "the segment before it is missing"));
        }
        let data = fs::read(&path).map_err(|source| OpenError::Io { path: path.clone(), source })?;
        let last = at + 1 == sequences.len();
        Reading { path, sequence, data, last }.read(key, &mut found)?;
    }
    Ok(found)
}

fn list(dir: &Path) -> Result<Vec<u64>, OpenError> {
    let io_error = |source| OpenError::Io { path: dir.to_owned(), source };
    let mut sequences = Vec::new();
    for entry in fs::read_dir(dir).map_err(io_error)? {
        let name = entry.map_err(io_error)?.file_name();
        let name = name.to_string_lossy();
        if let Some(hex) = name.strip_suffix(".log") {
            sequences.extend(u64::from_str_radix(hex, 16));
        }
    }
    sequences.sort_unstable();
    Ok(sequences)
}

fn damaged(path: &Path, offset: usize, what: &str) -> OpenError {
    OpenError::Damaged { file: path.to_owned(), offset: offset as u64, what: what.to_owned() }
}

struct Reading {
    path: PathBuf,
    sequence: u64,
    data: Vec<u8>,
    last: bool,
}

/// Content at one position of a file.
enum Next {
    Record(Record, usize),
    End,
    /// Data that does not verify: the reason, and true if it looks like a torn write.
    Bad(&'static str, bool),
}

impl Reading {
    fn read(&self, key: &DataKey, found: &mut Found) -> Result<(), OpenError> {
        let Some(salt) = parse_file_header(&self.data, self.sequence) else {
            if self.last && self.is_unwritten_from(HEADER) {
                self.drop_all(found);
                return Ok(());
            }
            return Err(damaged(&self.path, 0, "its header failed verification"));
        };
        let sealer = segment::sealer(key, &salt);
        let (mut offset, mut records, mut max_index) = (HEADER, 0u64, 0);
        let mut all = Vec::new();
        loop {
            match self.next(&sealer, offset, records) {
                Next::Record(record, size) => {
                    self.check_begin(&record, records, offset, found)?;
                    max_index = max_index.max(record.max_index());
                    if self.last {
                        // The clone is cheap: it shares the bytes of the entries.
                        all.push(record.clone());
                    }
                    self.take(record, offset, found)?;
                    offset += size;
                    records += 1;
                }
                Next::End => break,
                Next::Bad(what, torn) => {
                    let later = self.later_record(offset, Some(records));
                    if !self.last || !torn || later.is_some() {
                        return Err(damaged(&self.path, offset, what));
                    }
                    if records == 0 {
                        self.drop_all(found);
                        return Ok(());
                    }
                    self.drop_tail(offset, found);
                    break;
                }
            }
        }
        if self.last {
            found.last = Some((self.sequence, all));
        }
        let path = self.path.clone();
        found.closed.push(Closed { path, sequence: self.sequence, records, max_index });
        Ok(())
    }

    fn next(&self, sealer: &Sealer, offset: usize, number: u64) -> Next {
        let rest = &self.data[offset..];
        if rest.is_empty() && (number > 0 || !self.last) {
            return if number > 0 { Next::End } else { Next::Bad("it has no records", false) };
        }
        let Some(header) = rest.first_chunk::<RECORD_HEADER>() else {
            return Next::Bad("a record is truncated", true);
        };
        if *header == [0; RECORD_HEADER] {
            let clean = number > 0 && self.last && self.later_record(offset, Some(number)).is_none();
            return if clean { Next::End } else { Next::Bad("a record is missing", self.last) };
        }
        let Some((length, found)) = parse_record_header(*header, self.sequence, offset as u64) else {
            return Next::Bad(
                "a record's header failed verification",
                self.is_unwritten_from(offset + RECORD_HEADER),
            );
        };
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if found != number || length < TAG + ALIGN {
            return Next::Bad("a record is out of sequence", false);
        }
        let size = record_size(length);
        let Some(whole) = rest.get(..size) else {
            return Next::Bad("a record is truncated", true);
        };
        let body = &whole[RECORD_HEADER..RECORD_HEADER + length];
        let place = aad(self.sequence, offset as u64, header);
        let Ok(plain) = sealer.open(number, &place, body.to_vec()) else {
            let torn = whole.ends_with(&[0]) || has_unwritten_sector(&self.data, offset, offset + size);
            return Next::Bad("a record failed verification (or the key is wrong)", torn);
        };
        match decode(plain) {
            Some(record) => Next::Record(record, size),
            None => Next::Bad("a record was written by another version", false),
        }
    }

    fn is_unwritten_from(&self, offset: usize) -> bool {
        self.data.get(offset..).is_none_or(|rest| rest.iter().all(|&b| b == 0))
    }

    /// Returns the position after `offset` of a record header with a number above `number`.
    fn later_record(&self, offset: usize, number: Option<u64>) -> Option<usize> {
        let mut at = offset.next_multiple_of(ALIGN).max(HEADER);
        while let Some(header) = self.data.get(at..).and_then(|d| d.first_chunk::<16>()) {
            let parsed = (*header != [0; 16])
                .then(|| parse_record_header(*header, self.sequence, at as u64))
                .flatten();
            if parsed.is_some_and(|(_, found)| number.is_none_or(|n| found > n)) {
                return Some(at);
            }
            at += ALIGN;
        }
        None
    }

    /// Reports the torn write at `offset` as dropped; it is not rewritten.
    fn drop_tail(&self, offset: usize, found: &mut Found) {
        let (file, offset) = (self.path.clone(), offset as u64);
        found.recovered.dropped = Some(DroppedTail { file, offset });
    }

    /// Drops the whole file: none of its records was acknowledged.
    fn drop_all(&self, found: &mut Found) {
        found.empty = Some(self.path.clone());
        found.next_sequence = self.sequence;
        self.drop_tail(0, found);
    }

    fn check_begin(
        &self,
        record: &Record,
        number: u64,
        offset: usize,
        found: &Found,
    ) -> Result<(), OpenError> {
        let before = found.closed.last().map(|c| c.records);
        match (number, record.begin) {
            (0, Some(_)) if before.is_none() => Ok(()),
            (0, Some(previous)) if before == Some(previous) => Ok(()),
            (0, _) => Err(damaged(&self.path, offset, "the segment before it lost records")),
            (_, None) => Ok(()),
            (_, Some(_)) => Err(damaged(&self.path, offset, "a segment begins twice")),
        }
    }

    fn take(&self, record: Record, offset: usize, found: &mut Found) -> Result<(), OpenError> {
        let recovered = &mut found.recovered;
        recovered.hard_state = record.hard_state;
        if record.reset {
            recovered.entries.clear();
        }
        let Some(first) = record.entries.first().map(|e| e.index) else { return Ok(()) };
        while recovered.entries.last().is_some_and(|e| e.index >= first) {
            recovered.entries.pop();
        }
        if recovered.entries.last().is_some_and(|e| e.index + 1 != first) {
            return Err(damaged(&self.path, offset, "entries are missing before it"));
        }
        recovered.entries.extend(record.entries);
        Ok(())
    }
}

fn decode(plain: Vec<u8>) -> Option<Record> {
    let plain = Bytes::from(plain);
    let length = u32::from_be_bytes(*plain.first_chunk::<4>()?);
    let end = 4usize.checked_add(usize::try_from(length).ok()?)?;
    (end <= plain.len()).then(|| plain.slice(4..end)).and_then(|p| Record::decode(p).ok())
}

/// True if the part of `from..to` in some sector is all zeros. In ciphertext it never is: each part has at least 16
/// bytes.
fn has_unwritten_sector(data: &[u8], from: usize, to: usize) -> bool {
    let mut at = from;
    while at < to {
        let end = (at + 1).next_multiple_of(SECTOR).min(to);
        if data[at..end].iter().all(|&b| b == 0) {
            return true;
        }
        at = end;
    }
    false
}
