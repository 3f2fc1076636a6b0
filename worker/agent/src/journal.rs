//! Journal: the tasks of this node and their last statuses, on disk.
//!
//! Records are appended to a single file: length, checksum, type, content. The last record of a task is
//! valid. Nothing is synced: after a power cut, the managers and the containers themselves supply whatever is
//! missing. An incomplete last record is dropped, a damaged one skipped. The file is rewritten when it is
//! opened, when most of it is out of date, and when the disk had no space for a record: its folder has a
//! reserve for that.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use prost::Message;
use swarm_proto::v1;
use swarm_sys::file::{self, Durability};
use swarm_types::id::TaskId;
use swarm_types::task::Task;
use tracing::warn;

const MAGIC: &[u8; 8] = b"SWTASKS1";
const HEAD_BYTES: usize = 9;
const KEEP: u8 = 1;
const FORGET: u8 = 2;
/// Largest valid record. A task is far smaller, even with the largest settings that a user can make.
const MAX_RECORD_BYTES: usize = 16 << 20;
/// Minimum growth of the file before it is rewritten.
const MIN_GARBAGE_BYTES: u64 = 1 << 20;

/// Open journal of a node.
#[derive(Debug)]
pub struct Journal {
    path: PathBuf,
    file: File,
    /// Offset of the end of the last complete record.
    end: u64,
    /// Length of the file after the last rewrite.
    fresh: u64,
    /// True if a record is missing in the file, because the disk was full.
    is_behind: bool,
    live: BTreeMap<TaskId, Arc<Task>>,
}

/// Error of reading or writing the journal.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The file cannot be read.
    #[error("read task journal `{path}`")]
    Read {
        /// Path of the journal.
        path: PathBuf,
        /// Cause.
        #[source]
        source: io::Error,
    },
    /// The file cannot be written.
    #[error("write task journal `{path}`")]
    Write {
        /// Path of the journal.
        path: PathBuf,
        /// Cause.
        #[source]
        source: io::Error,
    },
}

impl Journal {
    /// Opens the journal at `path`, or creates it, and returns the tasks in it.
    pub fn open(path: &Path) -> Result<(Self, Vec<Arc<Task>>), JournalError> {
        let bytes = match fs::read(path) {
            Ok(bytes) => bytes,
            Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(source) => return Err(JournalError::Read { path: path.into(), source }),
        };
        let (live, whole) = read(&bytes, path);
        let tasks = live.values().cloned().collect();
        let opened = match rewrite(path, &live) {
            // If the disk is full, continue with the old file: it has the same tasks and is only longer.
            Err(e) if whole > 0 => go_on(path, whole).map_err(|_| e),
            other => other,
        };
        let (file, end) = opened.map_err(|source| JournalError::Write { path: path.into(), source })?;
        Ok((Self { path: path.into(), file, end, fresh: end, is_behind: false, live }, tasks))
    }

    /// Stores the current version of a task.
    pub fn keep(&mut self, task: &Arc<Task>) -> Result<(), JournalError> {
        self.live.insert(task.id, Arc::clone(task));
        let record = record(KEEP, &v1::Task::from(task.as_ref()).encode_to_vec());
        self.append(&record)
    }

    /// Removes a task.
    pub fn forget(&mut self, task: TaskId) -> Result<(), JournalError> {
        if self.live.remove(&task).is_none() {
            return Ok(());
        }
        self.append(&record(FORGET, task.as_str().as_bytes()))
    }

    fn append(&mut self, record: &[u8]) -> Result<(), JournalError> {
        self.try_append(record).map_err(|source| JournalError::Write { path: self.path.clone(), source })
    }

    fn try_append(&mut self, record: &[u8]) -> io::Result<()> {
        let is_long = self.end - self.fresh > MIN_GARBAGE_BYTES.max(self.fresh);
        if !self.is_behind && !is_long {
            if self.file.write_all(record).is_ok() {
                self.end += record.len() as u64;
                return Ok(());
            }
            // Remove a partial record: if the rewrite fails, it would make all later ones unreadable.
            let _cut = self.file.set_len(self.end);
        }
        self.is_behind = true;
        (self.file, self.end) = rewrite(&self.path, &self.live)?;
        (self.fresh, self.is_behind) = (self.end, false);
        Ok(())
    }
}

fn record(what: u8, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEAD_BYTES + content.len());
    let length = u32::try_from(content.len()).expect("a task is smaller than 4 GiB");
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&checksum(what, content).to_le_bytes());
    out.push(what);
    out.extend_from_slice(content);
    out
}

fn checksum(what: u8, content: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&[what]);
    crc.update(content);
    crc.finalize()
}

/// Replaces the file by a new one with only the current tasks.
fn rewrite(path: &Path, live: &BTreeMap<TaskId, Arc<Task>>) -> io::Result<(File, u64)> {
    let mut bytes = MAGIC.to_vec();
    for task in live.values() {
        bytes.extend_from_slice(&record(KEEP, &v1::Task::from(task.as_ref()).encode_to_vec()));
    }
    file::replace_reserved(path, &bytes, Durability::ThisBoot)?;
    let file = OpenOptions::new().append(true).open(path)?;
    Ok((file, bytes.len() as u64))
}

/// Opens the old file and cuts off an incomplete last record.
fn go_on(path: &Path, whole: u64) -> io::Result<(File, u64)> {
    let file = OpenOptions::new().append(true).open(path)?;
    file.set_len(whole)?;
    Ok((file, whole))
}

/// Returns the tasks of all readable records, and the number of bytes up to the last complete record.
fn read(bytes: &[u8], path: &Path) -> (BTreeMap<TaskId, Arc<Task>>, u64) {
    let mut live = BTreeMap::new();
    let Some(mut rest) = bytes.strip_prefix(MAGIC.as_slice()) else {
        // Shorter than the magic number: the daemon died while it created the file.
        if bytes.len() >= MAGIC.len() {
            warn!(file = %path.display(), "not a task journal, tasks will be fetched from the managers");
        }
        return (live, 0);
    };
    while !rest.is_empty() {
        let Some((what, sum, content, after)) = split(rest) else {
            // A killed daemon leaves an incomplete last record; a damaged length looks the same, so the rest
            // is dropped.
            warn!(file = %path.display(), dropped.bytes = rest.len(), "end of the task journal is torn, dropped");
            return (live, (bytes.len() - rest.len()) as u64);
        };
        rest = after;
        if checksum(what, content) != sum || !take(&mut live, what, content) {
            warn!(
                file = %path.display(),
                "damaged record in the task journal, its task will be fetched from the managers"
            );
        }
    }
    (live, bytes.len() as u64)
}

/// Splits off the first record: returns its type, checksum and content, and the bytes after it.
fn split(bytes: &[u8]) -> Option<(u8, u32, &[u8], &[u8])> {
    let (head, rest) = bytes.split_at_checked(HEAD_BYTES)?;
    let word = |at: usize| head[at..at + 4].try_into().map(u32::from_le_bytes).ok();
    let length = usize::try_from(word(0)?).ok().filter(|n| *n <= MAX_RECORD_BYTES)?;
    let (content, after) = rest.split_at_checked(length)?;
    Some((head[8], word(4)?, content, after))
}

fn take(live: &mut BTreeMap<TaskId, Arc<Task>>, what: u8, content: &[u8]) -> bool {
    match what {
        KEEP => {
            let task = v1::Task::decode(content).ok().and_then(|t| Task::try_from(t).ok());
            task.is_some_and(|task| {
                live.insert(task.id, Arc::new(task));
                true
            })
        }
        FORGET => std::str::from_utf8(content).ok().and_then(|id| id.parse().ok()).is_some_and(|id| {
            live.remove(&id);
            true
        }),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_types::task::state::TaskState;

    fn task(id: &str, state: TaskState) -> Arc<Task> {
        let mut task = Task { id: id.into(), desired_state: TaskState::Running, ..Task::default() };
        task.status.state = state;
        Arc::new(task)
    }

    fn open(path: &Path) -> (Journal, Vec<(String, TaskState)>) {
        let (journal, tasks) = Journal::open(path).unwrap();
        (journal, tasks.iter().map(|t| (t.id.to_string(), t.status.state)).collect())
    }

    #[test]
    fn keeps_the_newest_of_each_task() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tasks");
        let (mut journal, tasks) = open(&path);
        assert!(tasks.is_empty());
        journal.keep(&task("a", TaskState::Accepted)).unwrap();
        journal.keep(&task("b", TaskState::Accepted)).unwrap();
        journal.keep(&task("a", TaskState::Running)).unwrap();
        journal.keep(&task("c", TaskState::Running)).unwrap();
        journal.forget("b".into()).unwrap();
        journal.forget("never".into()).unwrap();
        for _ in 0..2 {
            let (_, tasks) = open(&path);
            assert_eq!(tasks, [("a".into(), TaskState::Running), ("c".into(), TaskState::Running)]);
        }
    }

    #[test]
    fn cut_anywhere_it_still_reads_what_was_whole() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tasks");
        let (mut journal, _) = open(&path);
        let mut ends = vec![(journal.end, 0)];
        for n in 1..=3 {
            journal.keep(&task(&format!("t{n}"), TaskState::Running)).unwrap();
            ends.push((journal.end, n));
        }
        let whole = fs::read(&path).unwrap();
        for cut in 0..=whole.len() {
            fs::write(&path, &whole[..cut]).unwrap();
            let want = ends.iter().filter(|(end, _)| *end <= cut as u64).map(|(_, n)| *n).max();
            let (mut journal, tasks) = open(&path);
            assert_eq!(tasks.len(), want.unwrap_or(0), "cut at {cut}");
            journal.keep(&task("new", TaskState::Accepted)).unwrap();
            assert_eq!(open(&path).1.len(), want.unwrap_or(0) + 1, "cut at {cut}, then written");
        }
    }

    #[test]
    fn damage_costs_one_task_at_most_or_the_rest() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tasks");
        let (mut journal, _) = open(&path);
        for n in 1..=3 {
            journal.keep(&task(&format!("t{n}"), TaskState::Running)).unwrap();
        }
        let whole = fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut bad = whole.clone();
            bad[at] ^= 0x40;
            fs::write(&path, &bad).unwrap();
            let (_, tasks) = open(&path);
            assert!(tasks.len() < 3, "damage at {at} was not seen");
            assert!(tasks.iter().all(|(id, state)| id.starts_with('t') && *state == TaskState::Running));
        }
        // Damage in the content of the first record leaves the two others readable.
        let mut bad = whole.clone();
        bad[MAGIC.len() + HEAD_BYTES + 2] ^= 0x01;
        fs::write(&path, &bad).unwrap();
        assert_eq!(open(&path).1.len(), 2);
    }

    #[test]
    fn goes_on_with_the_old_file_if_there_is_no_room_for_a_new_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tasks");
        let (mut journal, _) = open(&path);
        journal.keep(&task("a", TaskState::Running)).unwrap();
        let mut torn = OpenOptions::new().append(true).open(&path).unwrap();
        torn.write_all(&[1, 2, 3]).unwrap();
        // A folder in the place of the new file makes the write fail, as on a full disk.
        fs::create_dir(dir.path().join(".tasks.tmp")).unwrap();
        let (mut journal, tasks) = open(&path);
        assert_eq!(tasks, [("a".into(), TaskState::Running)]);
        journal.keep(&task("b", TaskState::Accepted)).unwrap();
        assert_eq!(open(&path).1.len(), 2);
    }

    #[test]
    fn what_did_not_fit_is_written_with_the_next_record() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tasks");
        let (mut journal, _) = open(&path);
        journal.keep(&task("a", TaskState::Running)).unwrap();
        journal.keep(&task("b", TaskState::Running)).unwrap();
        // Make both writes fail: to the file, and to a new one in its folder.
        journal.file = File::open(&path).unwrap();
        let place = dir.path().join(".tasks.tmp");
        fs::create_dir(&place).unwrap();
        assert!(journal.forget("a".into()).is_err());
        assert_eq!(open(&path).1.len(), 2);
        fs::remove_dir(place).unwrap();
        journal.keep(&task("c", TaskState::Accepted)).unwrap();
        assert_eq!(open(&path).1, [("b".into(), TaskState::Running), ("c".into(), TaskState::Accepted)]);
    }

    #[test]
    fn does_not_grow_for_ever() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tasks");
        let (mut journal, _) = open(&path);
        for _ in 0..60_000 {
            journal.keep(&task("a", TaskState::Running)).unwrap();
        }
        assert!(fs::metadata(&path).unwrap().len() < 2 * MIN_GARBAGE_BYTES);
        assert_eq!(open(&path).1.len(), 1);
    }
}
