//! [`FakeNode`]: takes the place of a worker's daemon, and answers only the calls for backups of volumes.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{StreamExt, stream};
use swarm_identity::credentials::Credentials;
use swarm_proto::{COMMAND_METADATA, byte_stream, v1};
use swarm_types::time::Clock;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::server::{Grpc, NamedService};
use tonic::transport::{Channel, Server};
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::{Service, service_fn};
use v1::command::Command;
use v1::dispatcher_client::DispatcherClient;
use v1::session_message::Message;

use super::wire;

/// Time between two heartbeats.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// Texts by name: the data of volumes.
pub type Texts = BTreeMap<String, String>;

/// Repository in memory, shared by nodes: each copy with its data, and the backups of the cluster.
#[derive(Clone, Default)]
pub struct Repository {
    copies: Arc<Mutex<Vec<(v1::SavedVolume, String)>>>,
    backups: Arc<Mutex<Vec<v1::OwnBackup>>>,
    /// Set when the repository is created.
    password: Arc<OnceLock<String>>,
}

impl Repository {
    /// True once a node has created it.
    pub fn exists(&self) -> bool {
        self.password.get().is_some()
    }
    fn open(&self, request: v1::ListSavedVolumesRequest) -> Result<(), Status> {
        let given = request.repository.unwrap_or_default().password;
        let own = if request.create {
            Some(self.password.get_or_init(|| given.clone()))
        } else {
            self.password.get()
        };
        match own {
            Some(own) if *own == given => Ok(()),
            Some(_) => Err(Status::failed_precondition("the password does not open it")),
            None => Err(Status::failed_precondition("there is no repository")),
        }
    }
    fn lock(&self) -> MutexGuard<'_, Vec<(v1::SavedVolume, String)>> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }
    fn backups(&self) -> MutexGuard<'_, Vec<v1::OwnBackup>> {
        self.backups.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Worker whose volumes are texts in memory.
pub struct FakeNode {
    calls: Calls,
    session: String,
    dispatcher: DispatcherClient<Channel>,
    _tasks: JoinSet<()>,
}

impl FakeNode {
    /// Registers with the leader at `addr` as the node whose credentials these are. Its own daemon must not run.
    pub async fn start(
        addr: &str,
        credentials: Credentials,
        clock: Arc<dyn Clock>,
        node: &v1::Node,
        repository: &Repository,
    ) -> FakeNode {
        let channel = wire::with_certificate(addr, credentials, clock).await.expect("a connection");
        let mut dispatcher = DispatcherClient::new(channel);
        let request = v1::SessionRequest {
            description: node.description.clone(),
            answers_calls: true,
            ..Default::default()
        };
        let mut messages = dispatcher.session(request).await.expect("a session").into_inner();
        let first = messages.message().await.expect("a message").and_then(|first| first.message);
        let Some(Message::Registered(registered)) = first else { panic!("registered, not {first:?}") };
        let session = registered.session_id;
        let calls = Calls { volumes: Arc::default(), repository: repository.clone() };
        let (mut tasks, mut heart) = (JoinSet::new(), dispatcher.clone());
        let session_id = session.clone();
        tasks.spawn(async move {
            while heart
                .heartbeat(v1::HeartbeatRequest { session_id: session_id.clone(), disk_pressure: None })
                .await
                .is_ok()
            {
                tokio::time::sleep(HEARTBEAT).await;
            }
        });
        let (manager, served) = (dispatcher.clone(), calls.clone());
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok(Some(message)) = messages.message().await {
                if let Some(Message::Command(command)) = message.message
                    && let Some(Command::OpenCalls(_)) = command.command
                {
                    connections.spawn(serve(manager.clone(), command.id, served.clone()));
                }
            }
        });
        FakeNode { calls, session, dispatcher, _tasks: tasks }
    }

    /// Returns the data of the node's volumes.
    pub fn volumes(&self) -> MutexGuard<'_, Texts> {
        self.calls.volumes()
    }

    /// Ends the session, so that the node is down at once.
    pub async fn end(mut self) {
        let request = v1::GoodbyeRequest { session_id: self.session.clone() };
        self.dispatcher.goodbye(request).await.expect("the leader answers");
    }
}

/// Opens the connection that the leader has requested, and answers calls over it.
async fn serve(mut manager: DispatcherClient<Channel>, id: String, calls: Calls) {
    let (ours, wire) = tokio::io::duplex(byte_stream::WINDOW);
    let (up, ups) = mpsc::channel(8);
    let mut request = Request::new(ReceiverStream::new(ups));
    request.metadata_mut().insert(COMMAND_METADATA, id.parse().expect("an id"));
    let Ok(from_manager) = manager.serve(request).await else { return };
    let carried = async {
        let to_manager = byte_stream::carry(wire, from_manager.into_inner());
        tokio::pin!(to_manager);
        while let Some(message) = to_manager.next().await {
            if up.send(message).await.is_err() {
                return;
            }
        }
    };
    let incoming = stream::once(ready(Ok::<_, std::io::Error>(ours))).chain(stream::pending());
    tokio::select! {
        () = carried => {}
        _ = Server::builder().add_service(calls).serve_with_incoming(incoming) => {}
    }
}

/// The calls that the node answers.
#[derive(Clone)]
struct Calls {
    volumes: Arc<Mutex<Texts>>,
    repository: Repository,
}

impl Calls {
    fn volumes(&self) -> MutexGuard<'_, Texts> {
        self.volumes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn save(&self, request: &v1::SaveVolumesRequest) -> Result<Vec<v1::SaveVolumesResponse>, Status> {
        let mut saved = Vec::new();
        for name in &request.volumes {
            let data = self.volumes().get(name).cloned();
            let data = data.ok_or_else(|| Status::not_found(format!("there is no volume {name}")))?;
            let mut copies = self.repository.lock();
            let number = copies.len() as u64 + 1;
            let copy = v1::SavedVolume {
                snapshot_id: format!("{number:08}"),
                volume: name.clone(),
                taken_at_ms: number,
                size_bytes: data.len() as u64,
                method: request.method,
                prepared: request.commands.contains_key(name),
                ..v1::SavedVolume::default()
            };
            copies.push((copy.clone(), data));
            let message = Some(v1::save_volumes_response::Message::Saved(copy));
            saved.push(v1::SaveVolumesResponse { message });
        }
        Ok(saved)
    }

    fn copy(&self, id: &str) -> Result<String, Status> {
        let copies = self.repository.lock();
        let found = copies.iter().find(|(copy, _)| copy.snapshot_id == id).map(|(_, data)| data.clone());
        found.ok_or_else(|| Status::not_found(format!("there is no copy {id}")))
    }

    fn restore(&self, request: v1::RestoreSavedVolumeRequest) -> Result<Vec<v1::SaveProgress>, Status> {
        let data = self.copy(&request.snapshot_id)?;
        self.volumes().insert(request.name, data);
        Ok(Vec::new())
    }

    fn list(&self) -> v1::ListSavedVolumesResponse {
        v1::ListSavedVolumesResponse {
            volumes: self.repository.lock().iter().map(|(copy, _)| copy.clone()).collect(),
            cluster_backups: self.repository.backups().clone(),
            ..Default::default()
        }
    }

    async fn put_backup(
        self,
        mut messages: Streaming<v1::SaveClusterBackupRequest>,
    ) -> Result<Response<v1::SaveClusterBackupResponse>, Status> {
        use v1::save_cluster_backup_request::Message;
        let mut backup = v1::OwnBackup::default();
        while let Some(message) = messages.message().await? {
            match message.message {
                Some(Message::Start(start)) => backup.path = start.name,
                Some(Message::Data(data)) => backup.size_bytes += data.len() as u64,
                None => {}
            }
        }
        let named = swarm_types::cluster::backup_file::read(&backup.path);
        let (cluster, made_at) = named.ok_or_else(|| Status::invalid_argument(backup.path.clone()))?;
        (backup.cluster_id, backup.made_at_ms) = (cluster.to_string(), made_at.0);
        self.repository.backups().push(backup);
        Ok(Response::new(v1::SaveClusterBackupResponse {}))
    }
}

impl NamedService for Calls {
    const NAME: &'static str = "swarm.v1.NodeApi";
}

impl Service<http::Request<Body>> for Calls {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<http::Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let calls = self.clone();
        Box::pin(async move {
            let path = request.uri().path().to_owned();
            Ok(match path.rsplit('/').next().unwrap_or_default() {
                "SaveVolumes" => streamed(request, move |r| calls.save(&r)).await,
                "RestoreSavedVolume" => streamed(request, move |r| calls.restore(r)).await,
                "CheckSavedVolume" => {
                    let check = move |r: v1::CheckSavedVolumeRequest| {
                        calls.copy(&r.snapshot_id).map(|_| Vec::<v1::SaveProgress>::new())
                    };
                    streamed(request, check).await
                }
                "ListSavedVolumes" => {
                    let codec =
                        ProstCodec::<v1::ListSavedVolumesResponse, v1::ListSavedVolumesRequest>::default();
                    let list = service_fn(move |r: Request<v1::ListSavedVolumesRequest>| {
                        ready(calls.repository.open(r.into_inner()).map(|()| Response::new(calls.list())))
                    });
                    Grpc::new(codec).unary(list, request).await
                }
                "SaveClusterBackup" => {
                    let codec =
                        ProstCodec::<v1::SaveClusterBackupResponse, v1::SaveClusterBackupRequest>::default();
                    let put =
                        service_fn(move |r: Request<Streaming<_>>| calls.clone().put_backup(r.into_inner()));
                    Grpc::new(codec).client_streaming(put, request).await
                }
                _ => Status::unimplemented("this node only saves volumes").into_http(),
            })
        })
    }
}

/// Answers a call with a stream of messages.
async fn streamed<Q, A>(
    request: http::Request<Body>,
    answer: impl Fn(Q) -> Result<Vec<A>, Status> + Send + 'static,
) -> http::Response<Body>
where
    Q: prost::Message + Default + Send + 'static,
    A: prost::Message + Default + Send + 'static,
{
    let service = service_fn(move |request: Request<Q>| {
        let answers = answer(request.into_inner());
        ready(answers.map(|answers| Response::new(stream::iter(answers.into_iter().map(Ok::<A, Status>)))))
    });
    Grpc::new(ProstCodec::<A, Q>::default()).server_streaming(service, request).await
}
