//! Attaches clients to the main program of a container, while it runs or before it is started.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures::StreamExt;
use swarm_sys::lock;
use swarm_types::id::TaskId;
use swarm_worker_executor::{ExecError, ExecInput, ExecOutput, ExecSession, LogStream};
use swarm_worker_shim::console::take_output;
use swarm_worker_shim::enter::Frame;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::{mpsc, watch};

use super::RuntimeExecutor;
use crate::container::{Containers, LogStream as Stream};

/// Limit of input messages that wait for the program.
const WINDOW: usize = 16;

/// Clients that attach before a container is started, and the result of the last start.
#[derive(Default)]
pub(super) struct Starts {
    waiting: Arc<Mutex<BTreeMap<TaskId, usize>>>,
    /// Number of starts so far, and the container of the last start if that has failed.
    tried: watch::Sender<(u64, Option<TaskId>)>,
}

/// Registration of a waiting client, which ends when this is dropped.
struct Waits {
    all: Arc<Mutex<BTreeMap<TaskId, usize>>>,
    task: TaskId,
}

impl Starts {
    pub(super) fn is_awaited(&self, task: TaskId) -> bool {
        lock(&self.waiting).contains_key(&task)
    }

    pub(super) fn tried(&self, task: TaskId, is_good: bool) {
        self.tried.send_modify(|(count, failed)| {
            *count += 1;
            *failed = (!is_good).then_some(task);
        });
    }

    fn wait(&self, task: TaskId) -> Waits {
        *lock(&self.waiting).entry(task).or_default() += 1;
        Waits { all: Arc::clone(&self.waiting), task }
    }
}

impl Drop for Waits {
    fn drop(&mut self) {
        let mut all = lock(&self.all);
        if let Some(count) = all.get_mut(&self.task) {
            *count -= 1;
            if *count == 0 {
                all.remove(&self.task);
            }
        }
    }
}

impl RuntimeExecutor {
    pub(super) fn attach(&self, task: TaskId) -> Result<ExecSession, ExecError> {
        if self.containers.tasks.has(task.as_str()) {
            return Err(ExecError::Fatal(format!(
                "task {task} belongs to a service and accepts no input: follow its log instead"
            )));
        }
        let (input, mut inputs) = mpsc::channel(WINDOW);
        let (waits, tried) = (self.starts.wait(task), self.starts.tried.subscribe());
        let containers = self.containers.standalone.clone();
        let output = async_stream::stream! {
            let Some(connection) = connect(&containers, task, tried).await else { return };
            drop(waits);
            let (mut from, mut to) = connection.into_split();
            let (mut come, mut buffer, mut has_input) = (Vec::new(), vec![0; 32 << 10], true);
            loop {
                tokio::select! {
                    read = from.read(&mut buffer) => match read {
                        Ok(length @ 1..) => come.extend_from_slice(&buffer[..length]),
                        // The supervisor has ended, or this client was too slow.
                        Ok(_) | Err(_) => break,
                    },
                    next = inputs.recv(), if has_input => has_input = feed(&containers, task, &mut to, next).await,
                }
                while let Some((stream, bytes)) = take_output(&mut come) {
                    let stream = if stream == Stream::Stderr { LogStream::Stderr } else { LogStream::Stdout };
                    yield Ok(ExecOutput::Output(stream, bytes.into()));
                }
            }
            // With `--rm`, the container is removed by now: `wait` has returned its exit code.
            if let Ok(exit) = containers.wait(task.as_str()).await {
                yield Ok(ExecOutput::Exit(exit.code));
            }
        };
        Ok(ExecSession { input, output: output.boxed() })
    }
}

/// Connects to the console of a container, once it runs. None if it could not be started.
async fn connect(
    containers: &Containers,
    task: TaskId,
    mut tried: watch::Receiver<(u64, Option<TaskId>)>,
) -> Option<UnixStream> {
    loop {
        if let Ok(connection) = containers.attach(task.as_str()).await {
            return Some(connection);
        }
        tried.changed().await.ok()?;
        if tried.borrow_and_update().1 == Some(task) {
            return None;
        }
    }
}

/// Passes input to the program; false if there is no more.
async fn feed(
    containers: &Containers,
    task: TaskId,
    to: &mut OwnedWriteHalf,
    input: Option<ExecInput>,
) -> bool {
    let frame = match input {
        Some(ExecInput::Stdin(bytes)) if bytes.is_empty() => return true,
        Some(ExecInput::Stdin(bytes)) => Frame::Input(bytes.to_vec()),
        Some(ExecInput::End) => Frame::Input(Vec::new()),
        Some(ExecInput::Size(rows, columns)) => Frame::Size(rows, columns),
        Some(ExecInput::Signal(signal)) => {
            // Fails if the container has ended.
            let _ended = containers.signal(task.as_str(), signal);
            return true;
        }
        // The program continues without this client.
        None => return false,
    };
    to.write_all(&frame.encode()).await.is_ok()
}
