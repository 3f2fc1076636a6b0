//! Runs programs of users in tasks' containers.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::stream::{self, BoxStream, StreamExt};
use swarm_types::id::TaskId;
use swarm_worker_executor::{ExecError, ExecInput, ExecOutput, ExecSession, ExecStart, LogStream};
use swarm_worker_image::{Image, ImageStore};
use swarm_worker_shim::enter::{ExecConfig, Frame};
use tokio::io::{AsyncRead, AsyncWriteExt};
use tokio::process::{Child, ChildStdin};
use tokio::sync::mpsc;
use tokio_util::io::ReaderStream;

use super::{RuntimeExecutor, fatal, temporary};
use crate::container::Containers;

/// Limit of input messages that wait for the program.
const WINDOW: usize = 16;
const PIECE: usize = 32 << 10;

impl RuntimeExecutor {
    pub(super) async fn exec(&self, task: TaskId, mut start: ExecStart) -> Result<ExecSession, ExecError> {
        if start.attach {
            return self.attach(task);
        }
        let containers = self.containers.with(task.as_str());
        if start.image.is_empty() {
            return self::start(containers, task, start, None);
        }
        let image = self.images.get(&start.image, false).await?;
        if start.args.is_empty() {
            start.args = [image.config.entrypoint.clone(), image.config.cmd.clone()].concat();
        }
        start.env = [image.config.env.clone(), start.env].concat();
        let used = UsedImage::new(&self.images.store, task, &image)?;
        self::start(containers, task, start, Some(used))
    }
}

/// An image whose files a program uses, kept until this is dropped.
struct UsedImage {
    images: ImageStore,
    owner: String,
    layers: Vec<PathBuf>,
}

impl UsedImage {
    fn new(images: &ImageStore, task: TaskId, image: &Image) -> Result<UsedImage, ExecError> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let owner = format!("{task}.debug-{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let image = images.lease(&owner, &image.id.to_string()).map_err(temporary)?;
        let layers = image.layers.iter().rev().cloned().collect();
        Ok(UsedImage { images: images.clone(), owner, layers })
    }
}

impl Drop for UsedImage {
    fn drop(&mut self) {
        if let Err(e) = self.images.release(&self.owner) {
            tracing::warn!(error = %e, "image used for debugging is kept until the daemon restarts");
        }
    }
}

fn start(
    containers: &Containers,
    task: TaskId,
    start: ExecStart,
    image: Option<UsedImage>,
) -> Result<ExecSession, ExecError> {
    let has_terminal = start.tty.is_some();
    let program = ExecConfig {
        args: start.args,
        env: start.env,
        user: start.user,
        cwd: start.dir,
        privileged: start.privileged,
        tty: start.tty,
        detach: start.detach,
        // As in Docker, processes that the program leaves behind continue.
        ends_whole: false,
        layers: image.as_ref().map(|image| image.layers.clone()).unwrap_or_default(),
        files: None,
    };
    let mut child = containers.enter(task.as_str(), &program).map_err(fatal)?;
    let (input, inputs) = mpsc::channel(WINDOW);
    let pid = child.id().and_then(|pid| i32::try_from(pid).ok());
    let stdin = child.stdin.take();
    let out = pieces(child.stdout.take(), LogStream::Stdout);
    let err = pieces(child.stderr.take(), LogStream::Stderr);
    let fed = feed(stdin, inputs, pid, has_terminal);
    let output = async_stream::stream! {
        let _used = image;
        let mut output = stream::select(out, err);
        tokio::pin!(fed);
        let mut is_fed = false;
        loop {
            tokio::select! {
                () = &mut fed, if !is_fed => is_fed = true,
                piece = output.next() => match piece {
                    Some(piece) => yield piece,
                    None => break,
                },
            }
        }
        yield exit(child).await;
    };
    Ok(ExecSession { input, output: output.boxed() })
}

async fn exit(mut child: Child) -> Result<ExecOutput, ExecError> {
    let status =
        child.wait().await.map_err(|e| ExecError::Temporary(format!("wait for the program: {e}")))?;
    // The supervisor itself was killed, and the program with it.
    Ok(ExecOutput::Exit(status.code().unwrap_or(137)))
}

/// Passes input to the program until there is no more.
async fn feed(
    stdin: Option<ChildStdin>,
    mut inputs: mpsc::Receiver<ExecInput>,
    pid: Option<i32>,
    has_terminal: bool,
) {
    let mut stdin = stdin;
    while let Some(input) = inputs.recv().await {
        let bytes = match input {
            ExecInput::Stdin(bytes) if has_terminal => Frame::Input(bytes.to_vec()).encode().into(),
            ExecInput::Stdin(bytes) => bytes,
            ExecInput::End => {
                stdin = None;
                continue;
            }
            ExecInput::Size(rows, columns) if has_terminal => Frame::Size(rows, columns).encode().into(),
            ExecInput::Size(..) => continue,
            ExecInput::Signal(signal) => {
                let signal = nix::sys::signal::Signal::try_from(signal).ok();
                if let (Some(pid), Some(signal)) = (pid, signal) {
                    // Fails if the program has ended.
                    let _gone = nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), signal);
                }
                continue;
            }
        };
        // A program may close its input and continue.
        if let Some(open) = &mut stdin
            && open.write_all(&bytes).await.is_err()
        {
            stdin = None;
        }
    }
}

fn pieces(
    from: Option<impl AsyncRead + Send + Unpin + 'static>,
    stream: LogStream,
) -> BoxStream<'static, Result<ExecOutput, ExecError>> {
    let Some(from) = from else { return stream::empty().boxed() };
    let piece = move |piece: std::io::Result<bytes::Bytes>| match piece {
        Ok(bytes) => Ok(ExecOutput::Output(stream, bytes)),
        Err(e) => Err(ExecError::Temporary(format!("read the program's output: {e}"))),
    };
    ReaderStream::with_capacity(from, PIECE).map(piece).boxed()
}
