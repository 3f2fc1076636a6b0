//! Input and output of programs that are started with `docker exec`.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use swarm_proto::v1;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};
use v1::exec_request::Message as Input;
use v1::exec_response::Message as Output;

use crate::api::log::{Part, frame};
use crate::daemon::Daemon;
use crate::exec_store::Exec;
use crate::problem::Outcome;
use crate::reply::{Broken, Session};
use crate::web_socket;

const CHUNK_BYTES: usize = 32 << 10;

/// The streams to and from a program on its node.
struct Running {
    input: mpsc::Sender<v1::ExecRequest>,
    output: Streaming<v1::ExecResponse>,
}

async fn open(daemon: &Daemon, id: &str, exec: &Exec) -> Outcome<Running> {
    let (input, messages) = mpsc::channel(16);
    let first = v1::ExecRequest { message: Some(Input::Start(exec.start.clone())) };
    let end = v1::ExecRequest { message: Some(Input::StdinEnd(true)) };
    // Not sent for a terminal, because it would be hung up at the end of its input.
    let has_end = !exec.stdin && !exec.start.attach && exec.start.tty.is_none();
    let sent = [Some(first), has_end.then_some(end)];
    for message in sent.into_iter().flatten() {
        input.try_send(message).expect("the channel has room for more than these");
    }
    let answered = daemon.node(&exec.node)?.exec(ReceiverStream::new(messages)).await;
    match answered {
        Ok(answer) => {
            daemon.sessions.change(id, |exec| exec.input = Some(input.clone()));
            Ok(Running { input, output: answer.into_inner() })
        }
        Err(e) => {
            daemon.sessions.end(id, refusal_code(&e));
            Err(e.into())
        }
    }
}

/// Returns the exit code that shells use: 127 for a missing program, 126 for one that cannot be run.
fn refusal_code(status: &Status) -> i32 {
    if status.code() == Code::NotFound { 127 } else { 126 }
}

/// Returns the program's output, in frames if `framed`. Stores the exit code when the program ends.
fn written(
    daemon: Arc<Daemon>,
    id: String,
    framed: bool,
    mut output: Streaming<v1::ExecResponse>,
) -> impl Stream<Item = Bytes> + Send {
    let part = move |part, data: &[u8]| if framed { frame(part, data) } else { Bytes::copy_from_slice(data) };
    async_stream::stream! {
        loop {
            match output.message().await {
                Ok(Some(v1::ExecResponse { message: Some(Output::Stdout(data)) })) => yield part(Part::Stdout, &data),
                Ok(Some(v1::ExecResponse { message: Some(Output::Stderr(data)) })) => yield part(Part::Stderr, &data),
                Ok(Some(v1::ExecResponse { message: Some(Output::ExitCode(code)) })) => {
                    daemon.sessions.end(&id, code);
                    return;
                }
                Ok(Some(v1::ExecResponse { message: None })) => {}
                Ok(None) => {
                    daemon.sessions.end(&id, 126);
                    return;
                }
                Err(e) => {
                    daemon.sessions.end(&id, refusal_code(&e));
                    yield part(Part::Stderr, format!("{}\r\n", e.message()).as_bytes());
                    return;
                }
            }
        }
    }
}

/// Starts a program without input and returns its output.
pub(crate) async fn output(
    daemon: &Arc<Daemon>,
    id: &str,
    exec: Exec,
) -> Outcome<impl Stream<Item = Result<Bytes, Broken>> + Send + 'static> {
    let running = open(daemon, id, &exec).await?;
    let input = running.input;
    let written = written(Arc::clone(daemon), id.to_owned(), exec.is_framed, running.output);
    // Kept until the output ends, because the node ends the program when its input is closed.
    Ok(written.map(move |data| {
        let _kept = &input;
        Ok(data)
    }))
}

/// Starts a program in the background.
pub(crate) async fn detached(daemon: &Arc<Daemon>, id: &str, mut exec: Exec) -> Outcome<()> {
    exec.start.detach = true;
    exec.stdin = false;
    let mut running = open(daemon, id, &exec).await?;
    let started = running.output.message().await;
    daemon.sessions.end(id, started.as_ref().map_or_else(refusal_code, |_| 0));
    started?;
    Ok(())
}

/// Reads the input of a client.
pub(crate) type FromClient = Pin<Box<dyn AsyncRead + Send>>;
/// Writes output to a client.
pub(crate) type ToClient = Pin<Box<dyn AsyncWrite + Send>>;

/// Client whose connection becomes raw, or a WebSocket.
pub(crate) struct Client {
    pub(crate) upgrade: OnUpgrade,
    pub(crate) is_web_socket: bool,
    /// Time after which the client gets the first output.
    pub(crate) pause: Duration,
    /// Output that the client gets first.
    pub(crate) earlier: BoxStream<'static, Bytes>,
}

impl Client {
    async fn connect(self) -> Option<(FromClient, ToClient, BoxStream<'static, Bytes>)> {
        match self.upgrade.await {
            Ok(connection) => {
                tokio::time::sleep(self.pause).await;
                let connection = TokioIo::new(connection);
                let (from_client, to_client) = if self.is_web_socket {
                    web_socket::split(connection).await
                } else {
                    let (read, write) = tokio::io::split(connection);
                    (Box::pin(read) as FromClient, Box::pin(write) as ToClient)
                };
                Some((from_client, to_client, self.earlier))
            }
            Err(e) => {
                tracing::debug!(error = %e, "client disconnected before its command started");
                None
            }
        }
    }
}

/// Sends a client the earlier output, and closes the connection.
pub(crate) fn replay(client: Client) -> Session {
    Box::pin(async move {
        // Dropping one half would not close the connection, but the client ends it only after this.
        let Some((_from_client, mut to_client, mut earlier)) = client.connect().await else { return };
        while let Some(data) = earlier.next().await {
            if to_client.write_all(&data).await.is_err() {
                return;
            }
        }
        let _gone = to_client.shutdown().await;
    })
}

/// Starts a program whose input and output use the client's raw connection.
pub(crate) async fn session(daemon: &Arc<Daemon>, id: &str, exec: Exec, client: Client) -> Outcome<Session> {
    let running = open(daemon, id, &exec).await?;
    let output = written(Arc::clone(daemon), id.to_owned(), exec.is_framed, running.output);
    Ok(Box::pin(async move {
        let Some((mut from_client, mut to_client, earlier)) = client.connect().await else { return };
        let output = earlier.chain(output);
        tokio::pin!(output);
        let input = running.input;
        let mut keys = exec.start.tty.is_some().then(|| exec.detach_keys.clone());
        let feed = async {
            let mut buffer = vec![0; CHUNK_BYTES];
            while let Ok(n @ 1..) = from_client.read(&mut buffer).await {
                if !exec.stdin {
                    continue;
                }
                let (data, detaches) = match &mut keys {
                    Some(keys) => keys.pass(&buffer[..n]),
                    None => (buffer[..n].to_vec(), false),
                };
                let message = Some(Input::Stdin(data.into()));
                if input.send(v1::ExecRequest { message }).await.is_err() {
                    break;
                }
                if detaches {
                    return;
                }
            }
            if exec.stdin {
                let _ended = input.send(v1::ExecRequest { message: Some(Input::StdinEnd(true)) }).await;
            }
            std::future::pending::<()>().await;
        };
        let print = async {
            while let Some(data) = output.next().await {
                if to_client.write_all(&data).await.is_err() || to_client.flush().await.is_err() {
                    return;
                }
            }
            let _gone = to_client.shutdown().await;
        };
        let is_detached = tokio::select! {
            () = feed => true,
            () = print => false,
        };
        if is_detached {
            let _gone = to_client.shutdown().await;
            drop((from_client, to_client));
            // The node ends a program whose streams are closed, but not the container's own.
            while !exec.start.attach && output.next().await.is_some() {}
        }
    }))
}
