//! Reads a container's log, from its beginning or its tail, and follows it.
//!
//! A follower waits for changes of the directories, and ends when the container has ended and all lines are read.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use swarm_types::time::Timestamp;

use super::directory_watch::DirectoryWatch;
use super::{Containers, LogError, LogReader, LogStream, State};

/// Selection of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOptions {
    /// Number of lines to return from the end of the existing log; none for all of them.
    pub tail: Option<usize>,
    /// First line to return: the first that is not older. All later lines follow, even if the clock was set back.
    pub since: Option<Timestamp>,
    /// True to continue with new lines until the container has ended.
    pub follow: bool,
    /// True to include standard output.
    pub stdout: bool,
    /// True to include standard error.
    pub stderr: bool,
}

impl Default for LogOptions {
    /// Selects all existing lines.
    fn default() -> Self {
        Self { tail: None, since: None, follow: false, stdout: true, stderr: true }
    }
}

/// One line of output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// Time in nanoseconds since 1970.
    pub time_ns: u64,
    /// Standard output or standard error.
    pub stream: LogStream,
    /// True if the line continues in the next one of the same stream.
    pub partial: bool,
    /// Text without the newline.
    pub content: Bytes,
}

/// Interval at which a follower checks for new lines, in case it has missed an event.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

impl Containers {
    /// Returns the container's output. With `follow`, the stream ends when the container has ended and all lines are
    /// read, or when it is removed.
    ///
    /// # Errors
    /// If the container does not exist or its log cannot be opened.
    pub async fn logs(
        &self,
        id: &str,
        options: LogOptions,
    ) -> Result<impl Stream<Item = io::Result<LogLine>> + Send + use<>, LogError> {
        let failed = |source| LogError::Read { id: id.to_owned(), source };
        if self.state(id).map_err(failed)?.is_none() {
            return Err(LogError::NotFound(id.to_owned()));
        }
        let bundle = self.bundle(id);
        let changes = options.follow.then(|| {
            // The kernel limits the watches of each user: without one, the follower checks at intervals.
            [bundle.dir(), &bundle.log()].map(|dir| DirectoryWatch::new(dir).ok())
        });
        let dir = bundle.log();
        let opened = tokio::task::spawn_blocking(move || LogReader::open(dir, options));
        let reader = opened.await.expect("opening does not panic and is not aborted").map_err(failed)?;
        let follower = Follower { containers: self.clone(), id: id.to_owned(), reader, changes, done: false };
        Ok(futures::stream::unfold(follower, |mut follower| async move {
            let item = follower.next().await?;
            Some((item, follower))
        }))
    }
}

/// Watches of a container's directory and of its log.
type Changes = [Option<DirectoryWatch>; 2];

struct Follower {
    containers: Containers,
    id: String,
    reader: LogReader,
    changes: Option<Changes>,
    done: bool,
}

impl Follower {
    async fn next(&mut self) -> Option<io::Result<LogLine>> {
        loop {
            match self.reader.next() {
                Ok(Some(line)) => return Some(Ok(line)),
                Ok(None) if self.done => return None,
                Ok(None) => {}
                Err(e) if self.done => return (e.kind() != io::ErrorKind::NotFound).then_some(Err(e)),
                Err(e) => {
                    self.done = true;
                    return Some(Err(e));
                }
            }
            // Checked before the last read, which then includes all lines written before the end. Lines written after
            // that read cause an event, which ends the wait.
            self.done = self.changes.is_none() || !self.may_write_more();
            if let (false, Some(changes)) = (self.done, &mut self.changes) {
                wait_for_change(changes).await;
            }
        }
    }

    fn may_write_more(&self) -> bool {
        let state = self.containers.state(&self.id);
        matches!(state, Ok(Some(State::Created | State::Starting | State::Running(_))))
    }
}

async fn wait_for_change(changes: &mut Changes) {
    let [Some(bundle), Some(log)] = changes else { return tokio::time::sleep(LOOK_AGAIN).await };
    tokio::select! {
        () = bundle.changed() => {}
        () = log.changed() => {}
        () = tokio::time::sleep(LOOK_AGAIN) => {}
    }
}
