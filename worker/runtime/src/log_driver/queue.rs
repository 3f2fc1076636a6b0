//! [`Queue`]: the lines of a container's log that were not sent yet.
//!
//! The file `sent` beside the log has the position of the first such line, and the last run whose lines are all sent.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use swarm_sys::file::if_exists;
use swarm_worker_shim::log::{self, Line, Position};

use crate::container::LogReader;

const SENT: &str = "sent";

pub(super) struct Queue {
    dir: PathBuf,
    reader: LogReader,
    /// Position of the reader's next line. Its run is 0 in lines that a supervisor of an earlier release has sent.
    at: Position,
    /// Position of the first line that was not returned yet. Earlier ones were sent by an earlier daemon.
    next: Position,
    /// Last run whose lines are all sent; 0: none.
    finished: u32,
    /// Number of lines that were missing in the log, since the last call of [`Queue::take_missed`].
    missed: u64,
    /// None if the file cannot be created, as on a full disk: the next daemon then repeats the lines.
    sent: Option<File>,
}

impl Queue {
    pub(super) fn open(dir: &Path) -> io::Result<Queue> {
        let path = dir.join(SENT);
        let text = if_exists(std::fs::read(&path))?.unwrap_or_default();
        let (next, finished) = parse(&String::from_utf8_lossy(&text)).unwrap_or_default();
        let sent = File::options().write(true).create(true).truncate(false).open(path).ok();
        let mut reader = LogReader::follow(dir.to_owned())?;
        reader.skip_files(|first_line| Position::decode(first_line).is_some_and(|start| start <= next))?;
        Ok(Queue { dir: dir.to_owned(), reader, at: Position::default(), next, finished, missed: 0, sent })
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// True if all lines of this run were sent.
    pub(super) fn is_finished(&self, run: u32) -> bool {
        self.finished >= run
    }

    /// Opens all files of the log, so that they can be read after their removal.
    pub(super) fn open_all(&mut self) -> io::Result<()> {
        self.reader.open_newer()
    }

    /// Passes the next lines to `take` until it returns false, or there are no more.
    pub(super) fn read(&mut self, mut take: impl FnMut(&Line<'_>) -> bool) -> io::Result<()> {
        while let Some(text) = if_exists(self.reader.next_text())?.flatten() {
            if let Some(position) = Position::decode(text) {
                if position > self.next {
                    // The number of lines at the end of an earlier run is not known.
                    self.missed +=
                        position.line - if position.run == self.next.run { self.next.line } else { 0 };
                    self.next = position;
                }
                self.at = position;
            } else if let Some(line) = log::decode(text).filter(|_| self.at.run > 0) {
                self.at.line += 1;
                if self.at > self.next {
                    self.next = self.at;
                    if !take(&line) {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn take_missed(&mut self) -> u64 {
        std::mem::take(&mut self.missed)
    }

    /// Records that the lines that were read are sent, and are all of the run `finished` if that is given.
    pub(super) fn commit(&mut self, finished: Option<u32>) {
        self.finished = finished.unwrap_or(self.finished);
        // Of a fixed length, so that one write replaces it, also on a full disk.
        let text = format!("{:10} {:20} {:10}\n", self.next.run, self.next.line, self.finished);
        let _repeated_later = self.sent.as_ref().map(|file| file.write_all_at(text.as_bytes(), 0));
    }
}

fn parse(text: &str) -> Option<(Position, u32)> {
    let mut words = text.split_whitespace();
    let position = Position { run: words.next()?.parse().ok()?, line: words.next()?.parse().ok()? };
    Some((position, words.next()?.parse().ok()?))
}
