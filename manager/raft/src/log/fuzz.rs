//! Fuzz target `raft_log`. A fuzzer cannot forge the tag of a record, so an input is either a decrypted record, or
//! (if it begins with [`STEPS`]) appends and the damage that follows them, with four bytes for each step.

use std::fs;
use std::path::Path;

use bytes::Bytes;

use super::record::Record;
use super::{Log, LogOptions, OpenError};
use crate::core::{Entry, EntryKind, HardState};
use crate::members::{Change, Members};
use crate::seal::DataKey;

const STEPS: u8 = 0xff;

type State = (HardState, Vec<Entry>);

/// Returns the inputs from which the fuzzer starts.
pub fn seeds() -> Vec<Vec<u8>> {
    let record = Record { entries: vec![entry(1, 1, 3)], ..Record::begin(2, HardState::default()) };
    let appends =
        [[0, 0, 2, 200], [0, 1, 3, 255], [1, 0, 0, 0], [0, 0, 1, 9], [2, 0, 0, 0], [0, 0, 3, 99]].concat();
    let damages = [[0, 0, 1, 1], [3, 0, 0, 90], [4, 0, 0, 160], [5, 0, 0, 170], [6, 1, 0, 0]];
    let mut seeds: Vec<_> = damages.iter().map(|damage| [&[STEPS], &appends[..], damage].concat()).collect();
    seeds.extend([
        record.encode(),
        Members::founder(swarm_types::id::NodeId::new("n1"), "m1:2377".into()).encode(),
    ]);
    seeds
}

/// Checks that records are encoded as they are decoded, and that a damaged log is refused or has an acknowledged state.
/// `scratch`: an empty directory.
pub fn check(input: &[u8], scratch: &Path) {
    let [STEPS, steps @ ..] = input else { return check_record(&Bytes::copy_from_slice(input)) };
    let (writes, damages): (Vec<&[u8; 4]>, Vec<_>) =
        steps.as_chunks().0.iter().partition(|step| step[0] % 7 < 3);
    let states = write(&writes, scratch);
    damages.iter().for_each(|step| damage(**step, scratch));
    let state = match open(scratch) {
        Ok((_, state)) => state,
        Err(error) => {
            return assert!(!damages.is_empty() && matches!(error, OpenError::Damaged { .. }), "{error}");
        }
    };
    // Nothing on a disk shows that the end of a log is gone. One changed byte can look like one torn write.
    let most_lost = match damages[..] {
        [] => 0,
        [step] if step[0] % 7 == 3 => 1,
        _ => states.len(),
    };
    assert!(states.iter().rev().take(most_lost + 1).any(|known| *known == state), "{state:?}");
    assert_eq!(open(scratch).expect("a recovered log opens again").1, state);
}

fn check_record(bytes: &Bytes) {
    if let Ok(record) = Record::decode(bytes.clone()) {
        assert_eq!(Record::decode(record.encode().into()), Ok(record));
    }
    if let Ok(members) = Members::decode(bytes.clone()) {
        assert_eq!(Members::decode(members.encode().into()), Ok(members));
    }
    if let Ok(change) = Change::decode(bytes.clone()) {
        assert_eq!(Change::decode(change.encode().into()), Ok(change));
    }
}

fn open(dir: &Path) -> Result<(Log, State), OpenError> {
    let options = LogOptions { segment_bytes: 1500, ahead_bytes: 512, reserve_bytes: 0 };
    let (log, recovered) = Log::open(dir, &DataKey::new([9; 32]), options)?;
    Ok((log, (recovered.hard_state, recovered.entries)))
}

fn entry(index: u64, term: u64, size: u8) -> Entry {
    Entry {
        index,
        term,
        kind: EntryKind::Normal,
        data: vec![size; size.into()].into(),
        context: Bytes::new(),
    }
}

/// Appends, resets and reopens. Returns each acknowledged state.
fn write(steps: &[&[u8; 4]], dir: &Path) -> Vec<State> {
    let (mut log, mut state) = open(dir).expect("a new log opens");
    let mut states = vec![state.clone()];
    for (&&[kind, replaced, count, size], term) in steps.iter().zip(1..) {
        let hard_state = HardState { term, vote: 1, commit: 0 };
        match kind % 7 {
            0 => {
                state.1.truncate(state.1.len().saturating_sub((replaced % 4).into()));
                let first = state.1.last().map_or(1, |last| last.index + 1);
                let new: Vec<Entry> =
                    (first..=first + u64::from(count % 4)).map(|at| entry(at, term, size)).collect();
                log.append(Some(hard_state), &new, true).expect("the disk has space");
                state = (hard_state, [state.1, new].concat());
            }
            1 => {
                log.reset(hard_state).expect("the disk has space");
                state = (hard_state, Vec::new());
            }
            _ => log = open(dir).expect("an undamaged log opens").0,
        }
        states.push(state.clone());
    }
    states
}

/// Changes a byte, zeroes the rest of a sector, truncates, or copies a block over the next one.
fn damage([kind, file, high, low]: [u8; 4], dir: &Path) {
    let files = fs::read_dir(dir).expect("the log has a directory").flatten();
    let mut files: Vec<_> = files.map(|file| file.path()).collect();
    files.sort_by(|a, b| b.cmp(a));
    let path = &files[usize::from(file) % files.len()];
    let mut bytes = fs::read(path).expect("a segment");
    let Some(at) = usize::from(u16::from_be_bytes([high, low])).checked_rem(bytes.len()) else { return };
    let (end, rest) = ((at + 1).next_multiple_of(512).min(bytes.len()), bytes.len() - at);
    match kind % 7 {
        3 => bytes[at] ^= kind,
        4 => bytes[at..end].fill(0),
        5 => bytes.truncate(at),
        _ => bytes.copy_within(at..at + rest / 2, at + rest / 2),
    }
    fs::write(path, bytes).expect("the disk has space");
}

#[test]
fn seeds_pass() {
    seeds().iter().for_each(|seed| check(seed, tempfile::tempdir().unwrap().path()));
}
