//! Program of a build's process: `swarmd --build GROUP...`, started only by the daemon.
//!
//! Standard input is the build context. Standard output is a socket to the daemon, which first sends the parameters of
//! the build; then each side writes one JSON message per line. The process ends when the daemon ends.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream as Socket;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarm_sys::error::chain;
use swarm_worker_image::Digest;
use swarm_worker_process::job::{enter, line};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::oneshot;

use super::host::{Host, Progress, Request};
use super::{BuildError, job};

/// First argument with which the daemon's program builds one image. The control groups to enter follow.
pub const ARGUMENT: &str = "--build";

/// Message from the build to the daemon.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Message {
    Progress(u32, Progress),
    Request(u64, Request),
    /// The last message: the digest of the image, or the reason for the failure.
    Done(Result<Digest, String>),
}

/// Answer from the daemon to the build: the number of the request, and its result.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Answer(pub(super) u64, pub(super) Result<Value, String>);

/// Runs a build. `groups` are the directories of the control groups to enter.
pub fn main(groups: impl Iterator<Item = OsString>) -> ExitCode {
    match run(groups) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("{e}");
            ExitCode::FAILURE
        }
    }
}

fn run(groups: impl Iterator<Item = OsString>) -> Result<(), String> {
    // The process has only one thread yet, and later threads inherit its control group.
    enter(groups).map_err(|e| e.to_string())?;
    // If the machine runs out of memory, the kernel kills builds before containers of services.
    let _kept = fs::write("/proc/self/oom_score_adj", "500");
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|e| format!("start the runtime: {e}"))?;
    let done = runtime.block_on(build()).map_err(|e| format!("communicate with the daemon: {e}"));
    runtime.shutdown_background(); // unfinished work on the disk is no longer needed
    done
}

async fn build() -> io::Result<()> {
    let socket = Socket::from(io::stdout().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    let (read, write) = UnixStream::from_std(socket)?.into_split();
    let mut lines = BufReader::new(read).lines();
    let Some(first) = lines.next_line().await? else { return Ok(()) };
    let spec = serde_json::from_str(&first)?;
    let connection = Arc::new(Connection::new(write));
    let done = tokio::select! {
        done = Box::pin(job::run(Host::There(Arc::clone(&connection)), spec)) => done,
        ended = connection.read(lines) => return ended,
    };
    if let Some(line) = done.as_ref().err().and_then(BuildError::line) {
        connection.tell(0, Progress::FailedAt(line)).await;
    }
    connection.send(&Message::Done(done.map_err(|e| chain(&e)))).await
}

/// Connection of the build to the daemon.
pub(super) struct Connection {
    write: tokio::sync::Mutex<OwnedWriteHalf>,
    /// Requests without an answer yet, by number.
    waiting: Mutex<BTreeMap<u64, oneshot::Sender<Result<Value, String>>>>,
    next: AtomicU64,
}

impl Connection {
    fn new(write: OwnedWriteHalf) -> Connection {
        let (write, waiting) = (tokio::sync::Mutex::new(write), Mutex::default());
        Connection { write, waiting, next: AtomicU64::new(0) }
    }

    pub(super) async fn ask(&self, request: Request) -> Result<Value, String> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let (sender, answer) = oneshot::channel();
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).insert(number, sender);
        let gone = |_| "the daemon has exited".to_owned();
        self.send(&Message::Request(number, request))
            .await
            .map_err(|e| format!("send a request to the daemon: {e}"))?;
        answer.await.map_err(gone)?
    }

    pub(super) async fn tell(&self, step: u32, progress: Progress) {
        // An error means that the daemon is gone, which ends this process.
        drop(self.send(&Message::Progress(step, progress)).await);
    }

    async fn send(&self, message: &Message) -> io::Result<()> {
        send(&mut *self.write.lock().await, message).await
    }

    /// Passes answers to the waiting requests until the daemon closes the connection.
    async fn read(&self, mut lines: Lines<BufReader<OwnedReadHalf>>) -> io::Result<()> {
        while let Some(line) = lines.next_line().await? {
            let Answer(number, answer) = serde_json::from_str(&line)?;
            let waits = self.waiting.lock().unwrap_or_else(PoisonError::into_inner).remove(&number);
            drop(waits.map(|waits| waits.send(answer)));
        }
        Ok(())
    }
}

/// Writes a message as one line of JSON.
pub(super) async fn send(to: &mut OwnedWriteHalf, message: &impl Serialize) -> io::Result<()> {
    let bytes = line(message)?;
    to.write_all(&bytes).await
}
