//! [`Sessions`]: connections over which clients offer their files, secrets and logins to their builds.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use proto::moby::buildkit::secrets::v1::secrets_client::SecretsClient;
use proto::moby::filesync::v1::auth_client::AuthClient;
use proto::moby::filesync::v1::file_sync_client::FileSyncClient;
use proto::moby::upload::v1::upload_client::UploadClient;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use swarm_types::image::name::{HUB, HUB_REGISTRY};

use super::{MESSAGE_MAX, proto};

/// Time that a build waits for the session that it names: the calls of a client arrive in any order.
const PATIENCE: Duration = Duration::from_secs(5);
/// Flow control of HTTP/2, in bytes. With its defaults, large contexts are slow.
const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 8 << 20;

/// Description of a session, from the headers of `POST /session` or the metadata of `Control/Session`.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct About {
    pub(super) id: String,
    /// Identifies the client and the folder of the context. May be empty.
    pub(super) shared_key: String,
    /// Paths of the calls that the client answers, in lower case.
    pub(super) methods: BTreeSet<String>,
}

impl About {
    /// Reads the headers, which are the same in both cases.
    pub(super) fn read(headers: &http::HeaderMap) -> About {
        let all = |name: &str| {
            let values = headers.get_all(format!("x-docker-expose-session-{name}"));
            values.into_iter().filter_map(|value| value.to_str().ok().map(str::to_owned)).collect::<Vec<_>>()
        };
        About {
            id: all("uuid").pop().unwrap_or_default(),
            shared_key: all("sharedkey").pop().unwrap_or_default(),
            methods: all("grpc-method").iter().map(|method| method.to_ascii_lowercase()).collect(),
        }
    }
}

/// A client that answers calls of its builds.
#[derive(Debug)]
pub(super) struct ClientSession {
    pub(super) about: About,
    channel: Channel,
}

impl ClientSession {
    /// Returns the session of a client that has opened none. It offers nothing, and every call fails.
    pub(super) fn absent() -> ClientSession {
        let connector = tower::service_fn(|_: http::Uri| {
            let none = io::Error::other("the client has no session");
            std::future::ready(Err::<TokioIo<DuplexStream>, io::Error>(none))
        });
        let channel = Endpoint::from_static("http://localhost").connect_with_connector_lazy(connector);
        ClientSession { about: About::default(), channel }
    }

    pub(super) fn answers(&self, method: &str) -> bool {
        self.about.methods.contains(&method.to_ascii_lowercase())
    }

    pub(super) fn files(&self) -> FileSyncClient<Channel> {
        FileSyncClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_MAX)
    }

    pub(super) fn upload(&self) -> UploadClient<Channel> {
        UploadClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_MAX)
    }

    /// Returns the connection for other calls.
    pub(super) fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Returns a secret; none if the client has none with this id.
    pub(super) async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>, Status> {
        if !self.answers("/moby.buildkit.secrets.v1.Secrets/GetSecret") {
            return Ok(None);
        }
        let request =
            proto::moby::buildkit::secrets::v1::GetSecretRequest { id: id.into(), ..Default::default() };
        match SecretsClient::new(self.channel.clone()).get_secret(request).await {
            Ok(answer) => Ok(Some(answer.into_inner().data)),
            Err(e) if matches!(e.code(), tonic::Code::NotFound | tonic::Code::Unimplemented) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Returns the user name and password for a registry; none if the client has no login. An identity token has no user
    /// name.
    pub(super) async fn login(&self, registry: &str) -> Result<Option<(String, String)>, Status> {
        if !self.answers("/moby.filesync.v1.Auth/Credentials") {
            return Ok(None);
        }
        let host = if registry == HUB { HUB_REGISTRY } else { registry }.to_owned();
        let request = proto::moby::filesync::v1::CredentialsRequest { host };
        let login = AuthClient::new(self.channel.clone()).credentials(request).await?.into_inner();
        Ok((!login.secret.is_empty()).then_some((login.username, login.secret)))
    }
}

/// Open sessions of all clients, by id.
#[derive(Debug, Default)]
pub(crate) struct Sessions(watch::Sender<BTreeMap<String, Arc<ClientSession>>>);

/// A session that ends when this is dropped.
#[derive(Debug)]
pub(super) struct Opened {
    sessions: Arc<Sessions>,
    id: String,
    connected: CancellationToken,
}

impl Opened {
    /// Waits until the client disconnects.
    pub(super) async fn closed(&self) {
        self.connected.cancelled().await;
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        self.sessions.0.send_modify(|all| drop(all.remove(&self.id)));
    }
}

impl Sessions {
    /// Starts a session on a connection, on which the client is the HTTP/2 server.
    pub(super) async fn open(
        self: &Arc<Self>,
        about: About,
        connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Opened, Status> {
        let id = about.id.clone();
        if id.is_empty() {
            return Err(Status::invalid_argument("open a session: missing session ID"));
        }
        let connected = CancellationToken::new();
        let channel = connect(Watched { connection, _closed: connected.clone().drop_guard() }).await;
        let channel = channel.map_err(|e| Status::unavailable(format!("open the client session: {e}")))?;
        let session = Arc::new(ClientSession { about, channel });
        let is_new = self.0.send_if_modified(|all| {
            let is_new = !all.contains_key(&id);
            if is_new {
                all.insert(id.clone(), session);
            }
            is_new
        });
        match is_new {
            true => Ok(Opened { sessions: Arc::clone(self), id, connected }),
            false => Err(Status::already_exists(format!("open the session {id}: the ID is already in use"))),
        }
    }

    /// Returns a session, which may open a moment later.
    pub(super) async fn find(&self, id: &str) -> Result<Arc<ClientSession>, Status> {
        let mut open = self.0.subscribe();
        let found = timeout(PATIENCE, open.wait_for(|all| all.contains_key(id))).await;
        let found = found.ok().and_then(Result::ok).and_then(|all| all.get(id).cloned());
        found.ok_or_else(|| Status::failed_precondition(format!("client session {id} is not open")))
    }
}

/// A connection that cancels its token when it is dropped, as it is once the client has disconnected.
struct Watched<C> {
    connection: C,
    _closed: DropGuard,
}

impl<C: AsyncRead + Unpin> AsyncRead for Watched<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_read(context, buffer)
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Watched<C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(context)
    }
}

/// Returns a channel over this one connection. Sends the start of HTTP/2 at once, for which clients wait 10 s.
async fn connect(
    connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<Channel, tonic::transport::Error> {
    let mut connection = Some(TokioIo::new(connection));
    let connector = tower::service_fn(move |_: http::Uri| {
        let next = connection.take().ok_or_else(|| io::Error::other("the client has closed its session"));
        std::future::ready(next)
    });
    Endpoint::from_static("http://localhost")
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .connect_with_connector(connector)
        .await
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, HeaderValue};

    use super::*;

    #[test]
    fn headers_describe_a_session() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("x-docker-expose-session-uuid", "s1"),
            ("x-docker-expose-session-sharedkey", "shop:me"),
            ("x-docker-expose-session-grpc-method", "/moby.filesync.v1.FileSync/DiffCopy"),
            ("x-docker-expose-session-grpc-method", "/moby.filesync.v1.Auth/Credentials"),
        ] {
            headers.append(name, HeaderValue::from_static(value));
        }
        let about = About::read(&headers);
        assert_eq!((about.id.as_str(), about.shared_key.as_str(), about.methods.len()), ("s1", "shop:me", 2));
        assert!(about.methods.contains("/moby.filesync.v1.auth/credentials"));
    }
}
