//! Container log: the format of its lines, and its files.
//!
//! Each line of output is stored as `NANOSECONDS STREAM FLAG content\n`. STREAM is `o` for standard output or
//! `e` for standard error. FLAG is `F` for a complete line, or `P` for a part of a longer one. The current
//! file is `0`, older ones are `1`, `2`, … [`LogSettings`] limits the files; the oldest one is removed first.
//!
//! If the lines are sent to a collector, `#RUN LINE\n` gives the [`Position`] of the next line: at the start of each run and
//! each file, and after lines that could not be written.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use nix::fcntl::{FallocateFlags, fallocate};

use crate::config::LogSettings;

/// Disk space that is allocated in advance. The log can still use it after another program has filled the disk.
const AHEAD: u64 = 64 << 10;

/// Longest line. A longer one is stored in parts of this many bytes.
pub const MAX_LINE: usize = 16 << 10;

/// Output stream of a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// One line of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line<'a> {
    /// Nanoseconds since 1970.
    pub time_ns: u64,
    /// Stream that the program wrote to.
    pub stream: Stream,
    /// True if the text continues in the next line of the same stream.
    pub partial: bool,
    /// Text without the end of line.
    pub content: &'a [u8],
}

/// Place of a line in the output of a container. A gap between two positions is the number of lost lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Position {
    /// Number of the container's start, from 1.
    pub run: u32,
    /// Number of earlier lines since that start.
    pub line: u64,
}

impl Position {
    /// Parses a line of the log without its end of line; `None` if it is not a position.
    pub fn decode(text: &[u8]) -> Option<Position> {
        let (run, line) = std::str::from_utf8(text.strip_prefix(b"#")?).ok()?.split_once(' ')?;
        Some(Position { run: run.parse().ok()?, line: line.parse().ok()? })
    }
}

/// Returns the path of the `n`th log file; 0 is the current one.
pub fn file(dir: &Path, n: u32) -> PathBuf {
    dir.join(n.to_string())
}

/// Writes one line in the log's format.
pub fn encode(line: &Line<'_>, out: &mut Vec<u8>) {
    let stream = if line.stream == Stream::Stdout { 'o' } else { 'e' };
    let flag = if line.partial { 'P' } else { 'F' };
    write!(out, "{} {stream} {flag} ", line.time_ns).expect("a Vec takes every write");
    out.extend_from_slice(line.content);
    out.push(b'\n');
}

/// Parses one line without its end of line; `None` if it is invalid, for example after an interrupted write.
pub fn decode(text: &[u8]) -> Option<Line<'_>> {
    let mut fields = text.splitn(4, |b| *b == b' ');
    let time_ns = std::str::from_utf8(fields.next()?).ok()?.parse().ok()?;
    let stream = match fields.next()? {
        b"o" => Stream::Stdout,
        b"e" => Stream::Stderr,
        _ => return None,
    };
    let partial = match fields.next()? {
        b"F" => false,
        b"P" => true,
        _ => return None,
    };
    Some(Line { time_ns, stream, partial, content: fields.next()? })
}

/// Splits the output of one stream into lines.
#[derive(Debug)]
pub(crate) struct Cutter {
    stream: Stream,
    rest: Vec<u8>,
}

impl Cutter {
    pub(crate) fn new(stream: Stream) -> Self {
        Self { stream, rest: Vec::new() }
    }

    pub(crate) fn stream(&self) -> Stream {
        self.stream
    }

    /// Adds the lines that `bytes` complete to `out`.
    pub(crate) fn push(&mut self, mut bytes: &[u8], time_ns: u64, out: &mut Vec<u8>) {
        while !bytes.is_empty() {
            let room = MAX_LINE - self.rest.len();
            let window = &bytes[..bytes.len().min(room)];
            if let Some(end) = window.iter().position(|b| *b == b'\n') {
                self.emit(&bytes[..end], false, time_ns, out);
                bytes = &bytes[end + 1..];
            } else if bytes.len() > room {
                self.emit(window, true, time_ns, out);
                bytes = &bytes[room..];
            } else {
                self.rest.extend_from_slice(bytes);
                return;
            }
        }
    }

    /// Adds an incomplete last line at the end of the stream.
    pub(crate) fn finish(&mut self, time_ns: u64, out: &mut Vec<u8>) {
        if !self.rest.is_empty() {
            self.emit(&[], false, time_ns, out);
        }
    }

    fn emit(&mut self, tail: &[u8], partial: bool, time_ns: u64, out: &mut Vec<u8>) {
        let stream = self.stream;
        if self.rest.is_empty() {
            return encode(&Line { time_ns, stream, partial, content: tail }, out);
        }
        self.rest.extend_from_slice(tail);
        encode(&Line { time_ns, stream, partial, content: &self.rest }, out);
        self.rest = Vec::new(); // free the memory, because most containers write rarely
    }
}

/// Writes and rotates the files of a log.
#[derive(Debug)]
pub struct Writer {
    dir: PathBuf,
    settings: LogSettings,
    current: File,
    size: u64,
    /// Offset in the current file up to which disk space is allocated.
    room: u64,
    /// Position of the next line; none if the log has no positions.
    next: Option<Position>,
    /// True if that position follows from the current file.
    has_position: bool,
}

impl Writer {
    /// Opens the log in `dir` to append to it.
    pub fn open(dir: &Path, settings: LogSettings) -> io::Result<Self> {
        let current = OpenOptions::new().create(true).read(true).append(true).open(file(dir, 0))?;
        let (size, mut last) = (current.metadata()?.len(), *b"\n");
        if size > 0 {
            current.read_exact_at(&mut last, size - 1)?;
        }
        let mut writer = Self {
            dir: dir.to_owned(),
            settings,
            current,
            size,
            room: size,
            next: None,
            has_position: false,
        };
        // A power loss may have left an incomplete line. A full disk must not prevent the start.
        if last != *b"\n" {
            let _ended = writer.put(b"\n");
        }
        Ok(writer)
    }

    /// Makes the log record the positions of its lines, if `run` is given.
    #[must_use]
    pub fn with_positions(mut self, run: Option<u32>) -> Self {
        self.next = run.map(|run| Position { run, line: 0 });
        self
    }

    /// Adopts the size of a file that an administrator has truncated.
    fn follow_truncation(&mut self) -> io::Result<()> {
        let size = self.current.metadata()?.len();
        if size < self.size {
            (self.size, self.room, self.has_position) = (size, size, false);
        }
        Ok(())
    }

    /// Appends complete lines, and rotates the files when the current one is full. On a full disk, lines that
    /// do not fit are lost.
    pub fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        let mut rest = lines;
        let written = self.write_lines(&mut rest);
        if written.is_err() {
            self.count(rest);
            self.has_position = false;
        }
        written
    }

    fn count(&mut self, lines: &[u8]) {
        if let Some(next) = &mut self.next {
            next.line += lines.iter().filter(|byte| **byte == b'\n').count() as u64;
        }
    }

    /// Writes lines, and removes the written ones from `rest`.
    fn write_lines(&mut self, rest: &mut &[u8]) -> io::Result<()> {
        self.follow_truncation()?;
        while !rest.is_empty() {
            if self.size > 0 && self.size >= self.settings.max_size {
                self.rotate()?;
            }
            if let Some(Position { run, line }) = self.next.filter(|_| !self.has_position) {
                self.put(format!("#{run} {line}\n").as_bytes())?;
                self.has_position = true;
            }
            let part = whole_lines(rest, self.settings.max_size.saturating_sub(self.size));
            self.put(part)?;
            self.count(part);
            *rest = &rest[part.len()..];
        }
        Ok(())
    }

    fn put(&mut self, lines: &[u8]) -> io::Result<()> {
        let end = self.size + lines.len() as u64;
        if end > self.room {
            self.take_room(end + AHEAD.min(self.settings.max_size));
        }
        if let Err(e) = self.current.write_all(lines) {
            // Remove a partial line, because the next line would be appended to it.
            self.current.set_len(self.size)?;
            self.room = self.size;
            return Err(e);
        }
        self.size = end;
        Ok(())
    }

    /// Allocates disk space up to `end`. Ignores errors, because not all file systems support it.
    fn take_room(&mut self, end: u64) {
        let range = libc::off_t::try_from(self.size).ok().zip(libc::off_t::try_from(end - self.size).ok());
        let Some((from, length)) = range else { return };
        if fallocate(&self.current, FallocateFlags::FALLOC_FL_KEEP_SIZE, from, length).is_ok() {
            self.room = end;
        }
    }

    /// Frees the allocated space that is not used.
    fn trim(&mut self) -> io::Result<()> {
        self.follow_truncation()?;
        if self.room > self.size { self.current.set_len(self.size) } else { Ok(()) }
    }

    fn rotate(&mut self) -> io::Result<()> {
        self.trim()?;
        let last = self.settings.max_files.max(1) - 1;
        for n in (0..last).rev() {
            match fs::rename(file(&self.dir, n), file(&self.dir, n + 1)) {
                Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
                _ => {}
            }
        }
        let path = file(&self.dir, 0);
        if last == 0 {
            fs::remove_file(&path)?;
        }
        self.current = OpenOptions::new().create(true).append(true).open(path)?;
        (self.size, self.room, self.has_position) = (0, 0, false);
        Ok(())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // If this fails, the space stays allocated until the log is removed.
        let _kept = self.trim();
    }
}

/// Returns complete lines from the front, up to `room` bytes: at least one, and the last one may exceed the limit.
fn whole_lines(lines: &[u8], room: u64) -> &[u8] {
    let room = usize::try_from(room).unwrap_or(usize::MAX);
    if lines.len() <= room {
        return lines;
    }
    let from = room.saturating_sub(1);
    match lines[from..].iter().position(|b| *b == b'\n') {
        Some(end) => &lines[..from + end + 1],
        None => lines,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(pieces: &[&[u8]]) -> Vec<(bool, Vec<u8>)> {
        let mut cutter = Cutter::new(Stream::Stderr);
        let mut out = Vec::new();
        pieces.iter().for_each(|p| cutter.push(p, 5, &mut out));
        cutter.finish(6, &mut out);
        let mut lines: Vec<&[u8]> = out.split(|b| *b == b'\n').collect();
        assert_eq!(lines.pop(), Some(&b""[..]), "ends with an end of line");
        let decoded = lines.iter().filter_map(|l| decode(l));
        decoded.map(|l| (l.partial, l.content.to_vec())).collect()
    }

    #[test]
    fn lines_are_cut_wherever_the_pieces_end() {
        assert_eq!(
            cut(&[b"a\nb", b"c\n", b"\nd"]),
            [(false, b"a".to_vec()), (false, b"bc".to_vec()), (false, b"".to_vec()), (false, b"d".to_vec())]
        );
    }

    #[test]
    fn long_lines_are_kept_in_parts_and_lose_nothing() {
        let long = vec![b'x'; MAX_LINE * 2 + 3];
        let lines = cut(&[&long[..10], &long[10..], b"\n"]);
        assert_eq!(lines.iter().map(|l| l.0).collect::<Vec<_>>(), [true, true, false]);
        assert_eq!(lines.iter().map(|l| l.1.len()).sum::<usize>(), long.len());
        let exact = cut(&[&long[..MAX_LINE], b"\n"]);
        assert_eq!(exact.len(), 2, "a part may be followed by an empty rest");
    }

    #[test]
    fn decode_refuses_what_is_torn() {
        let line = Line { time_ns: 7, stream: Stream::Stdout, partial: true, content: b"a b  c" };
        let mut out = Vec::new();
        encode(&line, &mut out);
        assert_eq!(decode(&out[..out.len() - 1]), Some(line));
        for torn in [&b""[..], b"12", b"12 o", b"12 o F", b"x o F y", b"1 z F y"] {
            assert_eq!(decode(torn), None);
        }
    }

    #[test]
    fn rotation_keeps_within_bounds() {
        let dir = tempfile::tempdir().expect("temp dir");
        let mut writer = Writer::open(dir.path(), LogSettings { max_size: 100, max_files: 3 }).expect("open");
        for n in 0..200 {
            writer.append(format!("{n:09}\n").repeat(3).as_bytes()).expect("append");
        }
        let mut sizes = Vec::new();
        for entry in fs::read_dir(dir.path()).expect("read") {
            sizes.push(entry.expect("entry").metadata().expect("metadata").len());
        }
        assert_eq!(sizes.len(), 3);
        assert!(sizes.iter().all(|s| *s <= 110), "{sizes:?}");
        assert!(fs::read_to_string(file(dir.path(), 0)).expect("current").ends_with("000000199\n"));
    }

    #[test]
    #[ignore = "needs root"]
    fn a_full_disk_costs_whole_lines_and_later_ones_are_kept() {
        let disk = tempfile::tempdir().expect("temp dir");
        let run = |program: &str, arguments: &[&str]| {
            let done = std::process::Command::new(program).args(arguments).arg(disk.path()).status();
            assert!(done.expect("run").success(), "these tests run as root");
        };
        run("mount", &["-t", "tmpfs", "-o", "size=1m", "tmpfs"]);
        let settings = LogSettings { max_size: 10 << 20, max_files: 2 };
        let mut writer = Writer::open(disk.path(), settings).expect("open");
        writer.append(b"first\n").expect("room");
        let big = disk.path().join("big");
        let mut other = File::create(&big).expect("create");
        while other.write_all(&[1; 4096]).is_ok() {}
        let mut kept = 1;
        while writer.append(b"0123456789abcde\n").is_ok() {
            kept += 1;
        }
        assert!(kept >= AHEAD / 16, "only {kept} lines were kept on a full disk");
        fs::remove_file(big).expect("remove");
        drop(other);
        writer.append(b"last\n").expect("room again");
        drop(writer);
        let text = fs::read_to_string(file(disk.path(), 0)).expect("read");
        run("umount", &["-l"]);
        assert_eq!(text.lines().count() as u64, kept + 1);
        assert!(text.ends_with("0123456789abcde\nlast\n"));
    }

    #[test]
    fn a_single_file_is_begun_anew() {
        let dir = tempfile::tempdir().expect("temp dir");
        let mut writer = Writer::open(dir.path(), LogSettings { max_size: 10, max_files: 1 }).expect("open");
        for _ in 0..9 {
            writer.append(b"0123456789\n").expect("append");
        }
        assert_eq!(fs::read_dir(dir.path()).expect("read").count(), 1);
        assert_eq!(fs::read(file(dir.path(), 0)).expect("current"), b"0123456789\n");
    }

    #[test]
    fn lines_after_a_power_loss_or_a_truncation_are_whole() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = file(dir.path(), 0);
        fs::write(&path, "1 o F to").expect("write");
        let mut writer = Writer::open(dir.path(), LogSettings::default()).expect("open");
        writer.append(b"2 o F next\n").expect("append");
        assert_eq!(fs::read_to_string(&path).expect("read"), "1 o F to\n2 o F next\n");
        fs::write(&path, "").expect("truncate");
        writer.append(b"3 o F last\n").expect("append");
        drop(writer);
        assert_eq!(fs::read_to_string(&path).expect("read"), "3 o F last\n");
    }
}
