//! Retries for long streams, which break when the leader changes or a daemon restarts.

use std::time::Duration;

use tokio::time::Instant;
use tonic::{Code, Response, Status, Streaming};

use crate::error::Outcome;

/// Maximum time for attempts that fail one after the other.
const LIMIT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(200);

/// Reads a stream, and opens another one when it breaks.
pub struct Follower<T> {
    retry: Retry,
    stream: Option<Streaming<T>>,
}

/// Result of [`Follower::next`].
pub enum Next<T> {
    Message(T),
    /// The daemon has ended the stream. Another call opens a new one.
    End,
    /// The stream broke, or could not be opened. The next call opens a new one, so the request has to be updated now.
    Broken,
}

impl<T> Default for Follower<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Follower<T> {
    pub fn new() -> Self {
        Follower { retry: Retry::new(), stream: None }
    }

    /// Waits for the next message. Calls `open` if no stream is open. Fails if another attempt would not help.
    pub async fn next<F>(&mut self, open: impl FnOnce() -> F) -> Outcome<Next<T>>
    where
        F: Future<Output = Result<Response<Streaming<T>>, Status>>,
    {
        let stream = match self.stream.take() {
            Some(stream) => Ok(stream),
            None => Box::pin(open()).await.map(Response::into_inner),
        };
        let status = match stream {
            Ok(mut stream) => match stream.message().await {
                Ok(Some(message)) => {
                    self.retry.reset();
                    self.stream = Some(stream);
                    return Ok(Next::Message(message));
                }
                Ok(None) => return Ok(Next::End),
                Err(status) => status,
            },
            Err(status) => status,
        };
        self.retry.after(status).await.map(|()| Next::Broken)
    }

    /// Counts the end of a stream that has no regular end as a failure, and waits before the next attempt.
    pub async fn ended_early(&mut self, why: &str) -> Outcome {
        self.retry.after(Status::unavailable(why)).await
    }
}

/// Decides whether to open a stream again after it has failed.
pub struct Retry {
    /// Time of the first failure since a stream worked.
    failing_since: Option<Instant>,
    attempt_began: Instant,
}

impl Default for Retry {
    fn default() -> Self {
        Self::new()
    }
}

impl Retry {
    pub fn new() -> Retry {
        Retry { failing_since: None, attempt_began: Instant::now() }
    }

    /// Resets the time limit. Called for each message.
    pub fn reset(&mut self) {
        self.failing_since = None;
    }

    /// Waits before the next attempt. Returns `status` as an error if a retry would not help.
    pub async fn after(&mut self, status: Status) -> Outcome {
        // A stream that was open for so long has worked, even if there was nothing to send.
        if self.attempt_began.elapsed() > LIMIT {
            self.failing_since = None;
        }
        if !passes(&status) || self.failing_since.get_or_insert_with(Instant::now).elapsed() > LIMIT {
            return Err(status.into());
        }
        tokio::time::sleep(PAUSE).await;
        self.attempt_began = Instant::now();
        Ok(())
    }
}

/// True for errors that occur when a leader or daemon stops.
fn passes(status: &Status) -> bool {
    match status.code() {
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown | Code::Aborted => true,
        // When the leader stops, a manager that forwards its stream can only reset the stream.
        Code::Internal => status.message().starts_with("h2 protocol error"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_passes_is_waited_for_and_not_for_ever() {
        let mut retry = Retry::new();
        assert!(retry.after(Status::not_found("no such service")).await.is_err());
        assert!(retry.after(Status::internal("the disk is full")).await.is_err());
        let broken = || Status::internal("h2 protocol error: error reading a body from connection");
        assert!(retry.after(broken()).await.is_ok());
        tokio::time::advance(LIMIT).await;
        assert!(retry.after(broken()).await.is_err());
        retry.reset();
        assert!(retry.after(broken()).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_was_quiet_for_long_goes_on_with_the_next_leader() {
        let mut retry = Retry::new();
        for _change_of_leader in 0..2 {
            tokio::time::advance(LIMIT * 2).await;
            for _attempt in 0..10 {
                assert!(retry.after(Status::unavailable("the cluster has no leader")).await.is_ok());
            }
        }
    }
}
