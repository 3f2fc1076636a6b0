//! [`HistoryFiles`]: what the tasks of this node, and the node itself, used in the last day, minute by minute.
//!
//! ```text
//! DIR/000017    the minutes of an hour: records of length, checksum and content, as in the journal of tasks
//! DIR/000018    the newest file, to which one record is appended each minute
//! ```
//!
//! Each file has the names of its own series, so the oldest one can be removed at any time. A killed daemon leaves at
//! most an incomplete last record, which readers skip: the next daemon begins another file.

mod file;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Mutex;

use swarm_sys::lock;
use swarm_types::time::Timestamp;
use swarm_worker_executor::usage::{Minute, Series, UsageHistory, Used};

use file::Hour;

/// Most minutes that are kept.
const MOST_MINUTES: usize = 24 * 60;
/// Most bytes of all files. With more than a few hundred tasks they hold less than a day.
const MOST_BYTES: u64 = 16 << 20;

/// The files of the last day.
pub(crate) struct HistoryFiles {
    dir: PathBuf,
    newest: Mutex<Option<Hour>>,
}

impl HistoryFiles {
    /// Opens the folder, and creates it if needed.
    ///
    /// # Errors
    /// The folder cannot be created.
    pub(crate) fn open(dir: PathBuf) -> io::Result<HistoryFiles> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        Ok(HistoryFiles { dir, newest: Mutex::default() })
    }

    /// Returns the files with their numbers, the oldest first.
    fn files(&self) -> io::Result<Vec<(u64, PathBuf)>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            let number = path.file_name().and_then(|name| name.to_str()?.parse().ok());
            files.extend(number.map(|number| (number, path)));
        }
        files.sort_unstable();
        Ok(files)
    }
}

impl UsageHistory for HistoryFiles {
    fn add(&self, minute: &Minute) -> io::Result<()> {
        let mut newest = lock(&self.newest);
        if newest.as_ref().is_none_or(Hour::is_full) {
            let files = self.files()?;
            let number = files.last().map_or(0, |(number, _)| number + 1);
            remove_oldest(&files)?;
            *newest = Some(Hour::create(&self.dir.join(format!("{number:06}")))?);
        }
        newest.as_mut().map_or(Ok(()), |hour| hour.append(minute))
    }

    fn read(
        &self,
        since: Timestamp,
        step_ms: u64,
        is_wanted: &dyn Fn(&Series) -> bool,
    ) -> io::Result<BTreeMap<Series, BTreeMap<Timestamp, Used>>> {
        let step_ms = step_ms.max(1);
        let mut found: BTreeMap<Series, BTreeMap<Timestamp, Used>> = BTreeMap::new();
        for (_, path) in self.files()? {
            let bytes = match fs::read(&path) {
                Ok(bytes) => bytes,
                Err(e) if e.kind() == io::ErrorKind::NotFound => continue, // just removed, as it was the oldest
                Err(e) => return Err(e),
            };
            for minute in file::minutes(&bytes).filter(|minute| minute.at > since) {
                let end = Timestamp(minute.at.0.div_ceil(step_ms).saturating_mul(step_ms));
                for (series, used) in minute.used.into_iter().filter(|(series, _)| is_wanted(series)) {
                    let used = Used { length_ms: minute.length_ms, ..used };
                    found.entry(series).or_default().entry(end).or_default().add(&used);
                }
            }
        }
        Ok(found)
    }
}

/// Removes the files whose minutes are no longer needed. Counts minutes and not their times, because clocks jump.
fn remove_oldest(files: &[(u64, PathBuf)]) -> io::Result<()> {
    let (mut minutes, mut bytes) = (0, 0);
    for (_, path) in files.iter().rev() {
        if minutes < MOST_MINUTES && bytes < MOST_BYTES {
            let content = fs::read(path)?;
            minutes += file::count(&content);
            bytes += content.len() as u64;
        } else {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(id: &str, service: &str) -> Series {
        Series { task: id.into(), service: service.into(), name: format!("{service}.1") }
    }

    fn minute(at: u64, all: &[(&str, u64)]) -> Minute {
        let used = |cpu_ms: u64| Used { cpu_ms, memory_bytes: cpu_ms << 20, ..Used::default() };
        let used = all.iter().map(|(id, cpu_ms)| (series(id, "web"), used(*cpu_ms))).collect();
        Minute { at: Timestamp(at * 60_000), length_ms: 60_000, used }
    }

    #[test]
    fn another_daemon_finds_all_whole_minutes() {
        let dir = tempfile::tempdir().unwrap();
        let history = HistoryFiles::open(dir.path().into()).unwrap();
        history.add(&minute(1, &[("a", 5), ("b", 1)])).unwrap();
        history.add(&minute(2, &[("a", 7)])).unwrap();
        history.add(&minute(3, &[("a", 9), ("c", 2)])).unwrap();
        let file = dir.path().join("000000");
        let whole = fs::read(&file).unwrap();
        for length in 0..=whole.len() {
            fs::write(&file, &whole[..length]).unwrap();
            let history = HistoryFiles::open(dir.path().into()).unwrap();
            let found = history.read(Timestamp::ZERO, 60_000, &|series| series.task == "a".into()).unwrap();
            let cpu: Vec<u64> = found.values().flat_map(|all| all.values().map(|used| used.cpu_ms)).collect();
            assert!([5, 7, 9].starts_with(&cpu), "cut at {length}: {cpu:?}");
            assert_eq!(cpu.len() == 3, length == whole.len(), "cut at {length}");
        }
        let history = HistoryFiles::open(dir.path().into()).unwrap();
        history.add(&minute(4, &[("a", 1)])).unwrap();
        let found = history.read(Timestamp(60_000), 120_000, &|_| true).unwrap();
        let a = &found[&series("a", "web")];
        // Minute 2 ends the first step; minutes 3 and 4 are the second one.
        assert_eq!(
            a.iter()
                .map(|(at, used)| (at.0 / 60_000, used.cpu_ms, used.memory_bytes >> 20))
                .collect::<Vec<_>>(),
            [(2, 7, 7), (4, 10, 9)]
        );
    }

    #[test]
    fn a_day_is_kept_in_a_few_megabytes() {
        let dir = tempfile::tempdir().unwrap();
        let history = HistoryFiles::open(dir.path().into()).unwrap();
        let tasks: Vec<Series> = (0..30).map(|n| series(&format!("task{n:021}"), "shop_frontend")).collect();
        for at in 1..=1600u64 {
            let used = |n: u64| Used {
                cpu_ms: 1000 + at * n % 50_000,
                memory_bytes: (200 + at % 50) << 20,
                received_bytes: at * n * 1000,
                sent_bytes: at * n * 2000,
                ..Used::default()
            };
            let used = tasks.iter().cloned().zip((0..).map(used)).collect();
            history.add(&Minute { at: Timestamp(at * 60_000), length_ms: 60_000, used }).unwrap();
        }
        let files = history.files().unwrap();
        let bytes: u64 = files.iter().map(|(_, path)| fs::metadata(path).unwrap().len()).sum();
        assert!(bytes < 30 * 50_000, "{bytes}");
        let found = history.read(Timestamp::ZERO, 60_000, &|_| true).unwrap();
        let minutes = found[&tasks[0]].len();
        assert!((1440..1440 + 120).contains(&minutes), "{minutes}");
    }
}
