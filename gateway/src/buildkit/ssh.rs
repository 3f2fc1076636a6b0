//! [`Agents`]: sockets on this node that lead to SSH agents of a client, for `RUN --mount=type=ssh`.

use std::io;
use std::path::PathBuf;

use proto::moby::sshforward::v1::ssh_client::SshClient;
use proto::moby::sshforward::v1::{BytesMessage, CheckAgentRequest};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::proto;
use super::session::ClientSession;

/// Metadata with the id of the agent.
const ID: &str = "buildkit.ssh.id";
const PIECE_BYTES: usize = 16 << 10;

/// The agents of one build. Their sockets are removed when this is dropped.
#[derive(Default)]
pub(super) struct Agents {
    folder: Option<TempDir>,
    /// Accepts the connections.
    listeners: JoinSet<()>,
}

impl Agents {
    /// Opens a socket for an agent. None if the client offers no agent with this id.
    pub(super) async fn open(
        &mut self,
        session: &ClientSession,
        id: &str,
    ) -> Result<Option<PathBuf>, Status> {
        if !session.answers("/moby.sshforward.v1.SSH/CheckAgent") {
            return Ok(None);
        }
        let mut client = SshClient::new(session.channel());
        // Clients have no code of their own for a missing agent.
        if client.check_agent(CheckAgentRequest { id: id.to_owned() }).await.is_err() {
            return Ok(None);
        }
        let agent =
            MetadataValue::try_from(id).map_err(|_| Status::invalid_argument("invalid SSH agent ID"))?;
        let (listener, path) =
            self.listen().map_err(|e| Status::internal(format!("create a socket: {e}")))?;
        self.listeners.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((connection, _)) = listener.accept().await {
                drop(connections.spawn(carry(connection, client.clone(), agent.clone())));
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(Some(path))
    }

    fn listen(&mut self) -> io::Result<(UnixListener, PathBuf)> {
        let folder = match self.folder.take() {
            Some(folder) => folder,
            None => tempfile::tempdir()?,
        };
        let path = folder.path().join(self.listeners.len().to_string());
        self.folder = Some(folder);
        Ok((UnixListener::bind(&path)?, path))
    }
}

/// Passes on the bytes of a connection in both directions, until one side ends it.
async fn carry(connection: UnixStream, mut client: SshClient<Channel>, agent: MetadataValue<Ascii>) {
    let (mut read, mut write) = connection.into_split();
    let (sender, messages) = mpsc::channel(4);
    let mut request = Request::new(ReceiverStream::new(messages));
    request.metadata_mut().insert(ID, agent);
    let send = async move {
        let mut buffer = vec![0; PIECE_BYTES];
        while let Ok(length @ 1..) = read.read(&mut buffer).await {
            if sender.send(BytesMessage { data: buffer[..length].to_vec() }).await.is_err() {
                return;
            }
        }
    };
    let receive = async move {
        let mut answers = client.forward_agent(request).await?.into_inner();
        while let Some(message) = answers.message().await? {
            if write.write_all(&message.data).await.is_err() {
                break;
            }
        }
        Ok::<_, Status>(())
    };
    if let ((), Err(e)) = tokio::join!(send, receive) {
        tracing::debug!(error = e.message(), "connection to the client's SSH agent closed");
    }
}
