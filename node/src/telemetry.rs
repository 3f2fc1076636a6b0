//! Logging to standard error, which the service manager stores.
//!
//! A separate thread writes the lines. If the disk is full or the reader has stopped, lines get lost, but the daemon
//! continues.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use tracing_subscriber::EnvFilter;

use crate::args::{Args, LogFormat};

/// Most lines that wait to be written.
const WAITING: usize = 8192;
/// Time for which the daemon's end waits for them.
const PATIENCE: Duration = Duration::from_secs(1);

/// Starts logging.
///
/// # Errors
/// If the log filter is invalid.
pub(crate) fn start(args: &Args) -> anyhow::Result<Log> {
    let filter = EnvFilter::try_new(args.log_filter())?;
    let log = Log::to(io::stderr())?;
    let writer = log.clone();
    // Errors of the writer would be printed, and printing panics if standard error fails.
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(move || writer.clone())
        .log_internal_errors(false)
        .with_ansi(false);
    match args.log_format {
        LogFormat::Text => lines.init(),
        LogFormat::Json => lines.json().init(),
    }
    Ok(log)
}

enum Job {
    Line(Vec<u8>),
    /// Answered when all earlier lines are written.
    Flush(SyncSender<()>),
}

/// Receives log lines, one with each write. Never blocks.
#[derive(Clone)]
pub(crate) struct Log {
    jobs: SyncSender<Job>,
    lost: Arc<AtomicU64>,
}

impl Log {
    fn to(out: impl Write + Send + 'static) -> io::Result<Log> {
        let (jobs, inbox) = sync_channel(WAITING);
        let lost = Arc::new(AtomicU64::new(0));
        let mut lines = Lines { out, is_torn: false, lost: Arc::clone(&lost) };
        std::thread::Builder::new().name("log".to_owned()).spawn(move || lines.write(&inbox))?;
        Ok(Log { jobs, lost })
    }

    /// Waits until all logged lines are written, but not for long.
    pub(crate) fn flush(&self) {
        let (answer, written) = sync_channel(1);
        if self.jobs.try_send(Job::Flush(answer)).is_ok() {
            let _late = written.recv_timeout(PATIENCE);
        }
    }
}

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.jobs.try_send(Job::Line(line.to_vec())).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The writing thread's side.
struct Lines<W> {
    out: W,
    /// True if only a part of the last line was written, because the disk was full.
    is_torn: bool,
    lost: Arc<AtomicU64>,
}

impl<W: Write> Lines<W> {
    fn write(&mut self, jobs: &Receiver<Job>) {
        for job in jobs {
            match job {
                Job::Flush(answer) => drop(answer.send(())),
                Job::Line(line) => {
                    if self.line(&line).is_err() {
                        self.lost.fetch_add(1, Ordering::Relaxed);
                    } else if let lines @ 1.. = self.lost.swap(0, Ordering::Relaxed) {
                        tracing::warn!(lines, "log lines were lost: they could not be written");
                    }
                }
            }
        }
    }

    fn line(&mut self, line: &[u8]) -> io::Result<()> {
        if self.is_torn {
            self.out.write_all(b"\n")?;
            self.is_torn = false;
        }
        let mut rest = line;
        while !rest.is_empty() {
            match self.out.write(rest) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(length) => {
                    rest = &rest[length..];
                    self.is_torn = !rest.is_empty();
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// A disk with a limited number of free bytes.
    #[derive(Clone, Default)]
    struct Disk(Arc<Mutex<(Vec<u8>, usize)>>);

    impl Disk {
        fn add_room(&self, bytes: usize) {
            self.0.lock().unwrap().1 += bytes;
        }
    }

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let (file, room) = &mut *self.0.lock().unwrap();
            let length = bytes.len().min(*room);
            if length == 0 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            *room -= length;
            file.extend_from_slice(&bytes[..length]);
            Ok(length)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_full_disk_costs_lines_and_no_more() {
        let disk = Disk::default();
        let mut log = Log::to(disk.clone()).unwrap();
        disk.add_room(6);
        for line in ["one\n", "two\n", "three\n"] {
            log.write_all(line.as_bytes()).unwrap();
        }
        Log::flush(&log);
        assert_eq!(log.lost.load(Ordering::Relaxed), 2);
        disk.add_room(100);
        log.write_all(b"four\n").unwrap();
        Log::flush(&log);
        assert_eq!(disk.0.lock().unwrap().0, b"one\ntw\nfour\n");
        assert_eq!(log.lost.load(Ordering::Relaxed), 0);
    }

    /// A pipe whose reader has stopped.
    struct Stuck(Receiver<()>);

    impl Write for Stuck {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(self.0.recv().map_or_else(io::Error::other, |()| io::ErrorKind::BrokenPipe.into()))
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_reader_that_has_stopped_blocks_nothing() {
        let (_reader, pipe) = std::sync::mpsc::channel();
        let mut log = Log::to(Stuck(pipe)).unwrap();
        // One is being written, the others wait.
        for _ in 0..WAITING + 10 {
            log.write_all(b"x\n").unwrap();
        }
        assert!(log.lost.load(Ordering::Relaxed) >= 9);
    }
}
