//! [`LogReader`]: reads the files of a log. They stay open meanwhile, so that a rotation loses no lines.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use swarm_sys::file::if_exists;
use swarm_worker_shim::log as format;

use super::{LogLine, LogOptions, LogStream};

/// Reads the files in order, oldest first.
pub(crate) struct LogReader {
    dir: PathBuf,
    options: LogOptions,
    /// Lines selected by `tail`, which are returned first.
    chosen: VecDeque<LogLine>,
    /// Files left to read; the last one may still grow.
    files: VecDeque<Part>,
    /// Data that is read but not yet returned, from `from` on.
    buffer: Vec<u8>,
    from: usize,
    /// Bytes left of the log's size when it was opened. Reading ends there unless it follows, even if new lines keep
    /// coming.
    left: Option<u64>,
}

struct Part {
    file: File,
    inode: u64,
}

impl LogReader {
    pub(super) fn open(dir: PathBuf, options: LogOptions) -> io::Result<Self> {
        let files = parts(&dir)?;
        let sizes: io::Result<Vec<u64>> = files.iter().map(|part| Ok(part.file.metadata()?.len())).collect();
        let left = Some(sizes?.iter().sum());
        let (chosen, buffer) = (VecDeque::new(), Vec::new());
        let mut reader = Self { dir, options, chosen, files, buffer, from: 0, left };
        if let Some(tail) = options.tail {
            reader.choose(tail)?;
        }
        if options.follow {
            reader.left = None;
        }
        Ok(reader)
    }

    /// Opens a log to read all its lines, including later ones.
    pub(crate) fn follow(dir: PathBuf) -> io::Result<Self> {
        Self::open(dir, LogOptions { follow: true, ..LogOptions::default() })
    }

    /// Skips each file for which `is_past` accepts the first line of the next one. Must be called before any read.
    pub(crate) fn skip_files(&mut self, is_past: impl Fn(&[u8]) -> bool) -> io::Result<()> {
        let mut start = [0; 64];
        while let Some(next) = self.files.get(1) {
            let length = next.file.read_at(&mut start, 0)?;
            if !start[..length].split(|byte| *byte == b'\n').next().is_some_and(&is_past) {
                break;
            }
            self.files.pop_front();
        }
        Ok(())
    }

    /// Opens the files that were begun since the last ones were opened.
    pub(crate) fn open_newer(&mut self) -> io::Result<()> {
        match self.files.is_empty() {
            true => parts(&self.dir).map(|files| self.files = files),
            false => self.find_newer().map(drop),
        }
    }

    /// Reads all existing lines and keeps the last `tail` of them.
    fn choose(&mut self, tail: usize) -> io::Result<()> {
        let mut chosen = VecDeque::new();
        while let Some(line) = self.next()? {
            if chosen.len() == tail {
                chosen.pop_front();
            }
            if tail > 0 {
                chosen.push_back(line);
            }
        }
        self.chosen = chosen;
        Ok(())
    }

    /// Returns the next selected line; `None` if there is none yet.
    pub(super) fn next(&mut self) -> io::Result<Option<LogLine>> {
        if let Some(line) = self.chosen.pop_front() {
            return Ok(Some(line));
        }
        while let Some(text) = self.next_range()? {
            if let Some(line) = format::decode(&self.buffer[text]).filter(|line| self.options.wants(line)) {
                return Ok(Some(LogLine {
                    time_ns: line.time_ns,
                    stream: line.stream,
                    partial: line.partial,
                    content: Bytes::copy_from_slice(line.content),
                }));
            }
        }
        Ok(None)
    }

    /// Returns the next line as it is stored, without its end of line; `None` if there is none yet.
    pub(crate) fn next_text(&mut self) -> io::Result<Option<&[u8]>> {
        Ok(self.next_range()?.map(|text| &self.buffer[text]))
    }

    fn next_range(&mut self) -> io::Result<Option<std::ops::Range<usize>>> {
        loop {
            if let Some(length) = self.buffer[self.from..].iter().position(|b| *b == b'\n') {
                let start = self.from;
                self.from += length + 1;
                return Ok(Some(start..start + length));
            }
            if !self.fill()? {
                return Ok(None);
            }
        }
    }

    /// Reads more data; false if there is none for now.
    fn fill(&mut self) -> io::Result<bool> {
        self.buffer.drain(..self.from);
        self.from = 0;
        loop {
            if self.left == Some(0) {
                return Ok(false);
            }
            if self.files.is_empty() {
                self.files = parts(&self.dir)?;
                if self.files.is_empty() {
                    return Ok(false);
                }
            }
            if self.read_piece()? {
                return Ok(true);
            }
            if self.files.len() == 1 && !self.find_newer()? {
                return Ok(false);
            }
            // Read once more: the file may have grown between the last read and its rotation.
            if self.read_piece()? {
                return Ok(true);
            }
            self.files.pop_front();
            self.buffer.clear(); // an incomplete line that is never completed
        }
    }

    /// Reads more of the oldest file; false at its end.
    fn read_piece(&mut self) -> io::Result<bool> {
        const PIECE: u64 = 64 << 10;
        let part = self.files.front_mut().expect("there is one");
        // An administrator has truncated the file.
        if part.file.metadata()?.len() < part.file.stream_position()? {
            part.file.rewind()?;
            self.buffer.clear();
        }
        let piece = self.left.map_or(PIECE, |left| left.min(PIECE));
        let n = Read::by_ref(&mut part.file).take(piece).read_to_end(&mut self.buffer)? as u64;
        self.left = self.left.map(|left| left - n);
        Ok(n > 0)
    }

    /// Adds the files begun after the one being read; false if there is none.
    fn find_newer(&mut self) -> io::Result<bool> {
        let current = self.files.back().expect("called with a file in hand").inode;
        if fs::metadata(format::file(&self.dir, 0)).is_ok_and(|newest| newest.ino() == current) {
            return Ok(false);
        }
        let all = match parts(&self.dir) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false), // removed
            other => other?,
        };
        let newer = match all.iter().position(|p| p.inode == current) {
            Some(at) => all.into_iter().skip(at + 1).collect(),
            None => all, // rotated away meanwhile
        };
        let found = !newer.is_empty();
        self.files.extend(newer);
        Ok(found)
    }
}

impl LogOptions {
    fn wants(&mut self, line: &format::Line<'_>) -> bool {
        self.since = self.since.filter(|since| line.time_ns / 1_000_000 < since.as_millis());
        let stream = match line.stream {
            LogStream::Stdout => self.stdout,
            LogStream::Stderr => self.stderr,
        };
        stream && self.since.is_none()
    }
}

/// Returns the log's files, oldest first, and all of them even during a rotation.
///
/// A rotation renames the oldest file first, so that one number is missing meanwhile, and then creates a new `0`. The
/// search runs in the same direction, from `0` upwards, and skips one missing number: it may find a file twice, but
/// misses none unless a whole rotation takes place meanwhile, which shows as another `0`.
fn parts(dir: &Path) -> io::Result<VecDeque<Part>> {
    loop {
        let before = inode(&format::file(dir, 0))?;
        let parts = look(dir)?;
        if parts.is_empty() {
            fs::metadata(dir)?; // fails if the container is gone, not if it has no log yet
        }
        if inode(&format::file(dir, 0))? != before {
            continue;
        }
        // If `0` was missing both times, there may have been two rotations, or one was interrupted permanently.
        if before.is_some() || look(dir)?.iter().map(|p| p.inode).eq(parts.iter().map(|p| p.inode)) {
            return Ok(parts);
        }
    }
}

fn look(dir: &Path) -> io::Result<VecDeque<Part>> {
    let mut parts: VecDeque<Part> = VecDeque::new();
    let mut missing = 0;
    for n in 0.. {
        match File::open(format::file(dir, n)) {
            Ok(file) => {
                missing = 0;
                let inode = file.metadata()?.ino();
                if parts.iter().all(|p| p.inode != inode) {
                    parts.push_front(Part { file, inode });
                }
            }
            Err(e) if e.kind() == io::ErrorKind::NotFound => missing += 1,
            Err(e) => return Err(e),
        }
        if missing == 2 {
            break;
        }
    }
    Ok(parts)
}

/// Returns the inode number at a path; `None` if it does not exist.
fn inode(path: &Path) -> io::Result<Option<u64>> {
    Ok(if_exists(fs::metadata(path))?.map(|metadata| metadata.ino()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rotates the log like the supervisor's writer, as fast as possible.
    fn rotate(dir: &Path, files: u32, content: u32) {
        for n in (0..files).rev() {
            let _missing = fs::rename(format::file(dir, n), format::file(dir, n + 1));
        }
        fs::write(format::file(dir, 0), content.to_string()).expect("write");
    }

    fn seen(dir: &Path) -> Vec<u32> {
        let read = |mut part: Part| {
            let mut text = String::new();
            part.file.read_to_string(&mut text).expect("read");
            text.parse().ok() // a file that has just been made is empty
        };
        parts(dir).expect("parts").into_iter().filter_map(read).collect()
    }

    #[test]
    fn a_look_during_rotations_misses_no_file() {
        let dir = tempfile::tempdir().expect("dir");
        (0..12).for_each(|content| rotate(dir.path(), 12, content));
        let path = dir.path().to_owned();
        let writer = std::thread::spawn(move || (12..3_000).for_each(|content| rotate(&path, 12, content)));
        while !writer.is_finished() {
            let seen = seen(dir.path());
            assert!(seen.len() >= 10, "{seen:?}");
            assert!(seen.windows(2).all(|pair| pair[0] + 1 == pair[1]), "{seen:?}");
        }
        writer.join().expect("the writer does not panic");
    }

    #[test]
    fn a_follower_continues_after_a_truncation() {
        let dir = tempfile::tempdir().expect("dir");
        let path = format::file(dir.path(), 0);
        fs::write(&path, "1 o F a long first line\n").expect("write");
        let options = LogOptions { follow: true, ..LogOptions::default() };
        let mut reader = LogReader::open(dir.path().to_owned(), options).expect("open");
        let mut next = || reader.next().expect("read").map(|line| line.time_ns);
        assert_eq!([next(), next()], [Some(1), None]);
        fs::write(&path, "2 o F short\n").expect("write");
        assert_eq!([next(), next()], [Some(2), None]);
    }
}
