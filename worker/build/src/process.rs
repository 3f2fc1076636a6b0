//! [`Process`]: the daemon's side of a build. Each build has a process and a control group of its own, so that a build
//! that runs out of memory or crashes ends alone.

use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde_json::Value;
use swarm_worker_executor::ArchiveStream;
use swarm_worker_executor::build::{Build, BuildEventKind};
use swarm_worker_image::Digest;
use swarm_worker_process::job::{Job, Limits, Stderr};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::process::ChildStdin;

use super::host::{Events, Request, Session};
use super::job::BuildSpec;
use super::program::{ARGUMENT, Answer, Message, send};
use super::{BuildError, Builder};

/// Limit of threads and processes of a build: one for each file that it accesses in parallel, and programs that unpack.
const TASKS_MAX: u64 = 1000;

/// Program and limits of a build's process.
#[derive(Debug, Clone)]
pub struct ProcessSettings {
    /// Program that calls [`main`](super::main) when its first argument is [`ARGUMENT`].
    pub program: PathBuf,
    /// Memory limit of one build; its `RUN` steps do not count.
    pub memory_bytes: u64,
}

impl Default for ProcessSettings {
    /// Uses this program, even after its file has been replaced, and half of the machine's memory.
    fn default() -> Self {
        let memory_bytes = swarm_sys::machine::memory().0 / 2;
        ProcessSettings { program: "/proc/self/exe".into(), memory_bytes }
    }
}

pub(super) struct Process {
    session: Session,
    spec: BuildSpec,
    job: Job,
    /// Standard input and output of the process, until the build runs.
    streams: Option<(ChildStdin, UnixStream)>,
}

impl Process {
    pub(super) fn start(
        builder: &Arc<Builder>,
        id: &str,
        build: Build,
        events: Events,
    ) -> Result<Process, BuildError> {
        let fail = |e: io::Error| BuildError::Refused(format!("start the build process: {e}"));
        // A client may send secrets later.
        if !build.secrets.is_empty() || build.client.is_some() {
            builder
                .open_secrets()
                .map_err(|e| BuildError::Refused(format!("keep secrets in memory: {e}")))?;
        }
        let session = Session::new(builder, &build, id, events)?;
        let spec = BuildSpec::new(builder, &session, build)?;
        let memory_bytes = builder.process.memory_bytes;
        let limits = Limits { memory_bytes, pids: TASKS_MAX };
        let (socket, theirs) = std::os::unix::net::UnixStream::pair().map_err(fail)?;
        socket.set_nonblocking(true).map_err(fail)?;
        let socket = UnixStream::from_std(socket).map_err(fail)?;
        let cgroup = builder.runtime.cgroups().create(id, limits).map_err(BuildError::Refused)?;
        let stdout = Stdio::from(OwnedFd::from(theirs));
        let stderr = Stderr::File(session.files.0.join("errors"));
        let (job, input) =
            Job::start(&builder.process.program, ARGUMENT, cgroup, stdout, stderr).map_err(fail)?;
        Ok(Process { session, spec, job, streams: Some((input, socket)) })
    }

    /// Runs the build. Returns the digest of the image, or the reason for the failure.
    pub(super) async fn run(&mut self, context: ArchiveStream) -> Result<Digest, String> {
        let Some((input, socket)) = self.streams.take() else {
            return Err("the build is already running".into());
        };
        self.session.send_context_files().await;
        let done = tokio::select! {
            why = hand_over(context, input) => return Err(format!("read the build context: {why}")),
            done = serve(&self.session, &self.spec, socket) => done,
        };
        let failed = match done {
            Ok(Some(Ok(image))) => return Ok(image),
            Ok(Some(Err(why))) => why,
            Ok(None) | Err(_) => {
                let end = self.job.early_end().await;
                format!("the build process {end}")
            }
        };
        Err(match self.job.out_of_memory() {
            Some(out_of_memory) => format!("{out_of_memory} for a build ({failed})"),
            None => failed,
        })
    }

    /// Kills the process and all processes that it has started, and keeps the context for the next build. The other files
    /// are removed when this is dropped.
    pub(super) async fn end(&mut self) {
        if !self.job.end().await {
            tracing::warn!(
                build = self.session.id,
                "a build cgroup is left behind until the daemon restarts"
            );
            return;
        }
        // Only now, because the process may have written files until it ended.
        self.session.keep_context();
    }

    /// Sends the image's id.
    pub(super) async fn send_image(&self, image: &Digest) {
        self.session.send(0, BuildEventKind::Done(image.to_string())).await;
    }

    /// Sends the image's id, and then its files.
    pub(super) async fn send_files(&self, image: &Digest) {
        self.send_image(image).await;
        self.session.send_files().await;
    }
}

/// Sends the context to the build. Returns only if the context cannot be read: the build reports all other errors
/// itself.
async fn hand_over(mut context: ArchiveStream, mut to: ChildStdin) -> io::Error {
    while let Some(piece) = context.next().await {
        match piece {
            Ok(bytes) if to.write_all(&bytes).await.is_ok() => {}
            Ok(_) => break, // the build does not read the rest
            Err(e) => return e,
        }
    }
    drop((context, to));
    std::future::pending().await
}

/// Answers the requests of the build until it is done. None if it ended without a result.
async fn serve(
    session: &Session,
    spec: &BuildSpec,
    socket: UnixStream,
) -> io::Result<Option<Result<Digest, String>>> {
    let (read, mut write) = socket.into_split();
    send(&mut write, spec).await?;
    let (mut lines, mut answers) = (BufReader::new(read).lines(), FuturesUnordered::new());
    loop {
        tokio::select! {
            line = lines.next_line() => match line?.map(|line| serde_json::from_str(&line)).transpose()? {
                None => return Ok(None),
                Some(Message::Done(done)) => {
                    // Without a failure, only containers of the last steps are still to be removed.
                    while done.is_ok() && answers.next().await.is_some() {}
                    return Ok(Some(done));
                }
                Some(Message::Progress(step, progress)) => session.tell(step, progress).await,
                Some(Message::Request(number, request)) => {
                    if matches!(request, Request::Remove(_)) {
                        // The next step does not wait for it. What is left is removed at the end of the build.
                        drop(send(&mut write, &Answer(number, Ok(Value::Null))).await);
                    }
                    answers.push(async move { Answer(number, session.answer(request).await) });
                }
            },
            // An error means that the process has ended. Its last message may still be unread.
            Some(answer) = answers.next() => drop(send(&mut write, &answer).await),
        }
    }
}
