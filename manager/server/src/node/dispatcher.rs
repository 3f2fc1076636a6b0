//! gRPC service for agents: passes their reports to the leader's core, whose messages are sent over the agents'
//! sessions.

use std::pin::Pin;
use std::sync::Arc;

use futures::Stream;
use swarm_manager_core::leader::{Input, SessionInput};
use swarm_manager_core::node::dispatcher::duplicate::{Claim, PROBE_PERIOD, Verdict};
use swarm_manager_core::node::dispatcher::limits::{self, TooLarge};
use swarm_manager_core::node::version;
use swarm_proto::{COMMAND_METADATA, v1};
use swarm_types::cluster::version::too_old;
use swarm_types::id::{NodeId, SessionId, TaskId};
use swarm_types::network::set::NetworkReport;
use swarm_types::node::NodeDescription;
use swarm_types::task::TaskStatus;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use v1::session_message::Message;

use crate::call::leadership::not_leader;
use crate::call::peer::Peer;
use crate::call::status::malformed;
use crate::image::relay::ArchiveStream;
use crate::image::{self, build_step};
use crate::node::session_body::SessionBody;
use crate::node::sessions::{SessionSender, send};
use crate::shared::Shared;

/// Implements [`v1::dispatcher_server::Dispatcher`].
#[derive(Clone)]
pub struct DispatcherApi {
    shared: Arc<Shared>,
}

impl DispatcherApi {
    /// Creates the service for a manager.
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        DispatcherApi { shared }
    }

    /// Returns the calling node and its session, which must be the current one.
    fn session_of<T>(&self, request: &Request<T>, session: &str) -> Result<(NodeId, SessionId), Status> {
        let node = caller(request)?;
        self.must_lead()?;
        let session: SessionId =
            session.parse().map_err(|_| Status::invalid_argument("session_id: malformed"))?;
        match self.shared.sessions.is_current(&node, &session) {
            true => Ok((node, session)),
            false => Err(Status::not_found("there is no such session: register again")),
        }
    }

    /// Like [`Self::session_of`], for a call that shows that the node is alive. In a large cluster, reports replace heartbeats.
    fn live_session_of<T>(&self, request: &Request<T>, session: &str) -> Result<(NodeId, SessionId), Status> {
        let (node, session) = self.session_of(request, session)?;
        self.shared.leader.record_heartbeat(node, session, self.shared.now());
        Ok((node, session))
    }

    /// Fails if another machine with the identity of the node is connected, and responds.
    async fn admit(&self, node: NodeId, claim: &Claim) -> Result<(), Status> {
        let (sessions, mut probe) = (&self.shared.sessions, None);
        let is_known = sessions.duplicates().copies(self.shared.now()).contains_key(&node);
        loop {
            let is_connected = sessions.is_connected(&node);
            let verdict = sessions.duplicates().judge(node, claim, is_connected, probe, self.shared.now());
            match verdict {
                Verdict::Admit => return Ok(()),
                Verdict::Wait(next) => probe = Some(next),
                Verdict::Refuse => break,
            }
            // The response to its next heartbeat restores the usual period. A rebooted host resets the connection.
            let heartbeat_period_ms = PROBE_PERIOD.subsec_millis().into();
            let hurry = v1::ClusterChanged { heartbeat_period_ms, ..self.shared.cluster_changed(&node) };
            sessions.send_to_node(&node, Message::ClusterChanged(hurry));
            tokio::time::sleep(PROBE_PERIOD).await;
        }
        if !is_known {
            tracing::warn!(node.id = %node, addr = claim.addr, "refused a machine that is a copy of a running node");
        }
        Err(Status::already_exists(
            "this machine is a copy of a running node: run `swarmctl leave --force` here and join again, or shut the \
             original down and restart swarmd here",
        ))
    }

    /// Fails if the node is below the cluster version.
    async fn check_version(&self, node: NodeId, description: &NodeDescription) -> Result<(), Status> {
        let needed = self.shared.state.version();
        if description.version >= needed {
            return Ok(());
        }
        let why = too_old(&description.hostname, &description.engine_version, needed);
        // A running node is not described by a copy of its machine.
        if !self.shared.sessions.is_connected(&node) {
            let note = self.shared.write(|draft, _| {
                version::note_refused(draft, &node, description);
                Ok(())
            });
            note.await?;
        }
        if self.shared.sessions.refuse(node, &why) {
            tracing::warn!(node.id = %node, reason = why, "node rejected: it is below the cluster version");
        }
        Err(Status::failed_precondition(why))
    }

    /// Returns the term in which this manager leads; an error if it does not.
    fn must_lead(&self) -> Result<u64, Status> {
        let leader = || self.shared.leader_addr().unwrap_or_default();
        self.shared.leader.term().ok_or_else(|| not_leader(&leader()))
    }
}

/// Returns the node that makes this call, from its certificate.
fn caller<T>(request: &Request<T>) -> Result<NodeId, Status> {
    let peer = request.extensions().get::<Peer>().and_then(|p| p.identity.as_ref());
    peer.map(|p| p.node).ok_or_else(|| Status::unauthenticated("agents must present their certificate"))
}

/// Reports the end of a session to core when the agent's stream is dropped.
struct Registration {
    shared: Arc<Shared>,
    node: NodeId,
    session: SessionId,
    sender: SessionSender,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.shared.commands.disconnect(self.node, &self.sender);
        self.shared.sessions.end(&self.node, &self.session);
        let ended = SessionInput::Ended { session: self.session, goodbye: false };
        self.shared.leader.send(Input::Session(self.node, ended));
    }
}

type SessionStream = Pin<Box<dyn Stream<Item = Result<v1::SessionMessage, Status>> + Send>>;

#[tonic::async_trait]
impl v1::dispatcher_server::Dispatcher for DispatcherApi {
    type SessionStream = SessionStream;
    type FetchImageStream = ArchiveStream;
    type ServeStream = Pin<Box<dyn Stream<Item = Result<v1::ServeBytes, Status>> + Send>>;

    async fn serve(
        &self,
        request: Request<Streaming<v1::ServeBytes>>,
    ) -> Result<Response<Self::ServeStream>, Status> {
        let node = caller(&request)?;
        self.must_lead()?;
        let command = request.metadata().get(COMMAND_METADATA).and_then(|id| id.to_str().ok());
        let command = command
            .ok_or_else(|| Status::invalid_argument(format!("{COMMAND_METADATA}: missing")))?
            .to_owned();
        Ok(Response::new(self.shared.serve_node(node, &command, request.into_inner())))
    }

    async fn session(&self, request: Request<v1::SessionRequest>) -> Result<Response<SessionStream>, Status> {
        let node = caller(&request)?;
        self.must_lead()?;
        let remote = request.extensions().get::<Peer>().and_then(|p| p.remote);
        let addr = remote.map(|a| a.ip().to_canonical().to_string()).unwrap_or_default();
        let v1::SessionRequest { description, instance, is_copy, .. } = request.into_inner();
        let description = description.ok_or_else(|| Status::invalid_argument("description: missing"))?;
        let description: NodeDescription = description.try_into().map_err(malformed)?;
        if let Err(e) = limits::description(&description) {
            let refused = too_large("description", &e);
            if self.shared.sessions.refuse(node, refused.message()) {
                tracing::warn!(node.id = %node, reason = refused.message(), "node rejected: its description is too large");
            }
            return Err(refused);
        }
        self.check_version(node, &description).await?;
        let instance = instance.chars().take(64).collect();
        self.admit(node, &Claim { instance, addr: addr.clone(), is_copy }).await?;
        // The node stops all tasks that are not in the first message of a session. A former leader that was suspended
        // must not send such a message, so a majority of the managers has to confirm this one first.
        self.shared.barrier().await?;
        let term = self.must_lead()?;
        let session = SessionId::new(self.shared.new_id());
        let (sender, messages) = mpsc::unbounded_channel();
        send(&sender, Message::Registered(self.shared.registered(&node, &session, term)));
        self.shared.sessions.open(node, session, sender.clone());
        self.shared.commands.connect(node, sender.clone());
        let registration = Registration { shared: self.shared.clone(), node, session, sender };
        let description = Box::new(description);
        let registered = SessionInput::Registered { session, description, addr };
        self.shared.leader.send(Input::Session(node, registered));
        tracing::debug!(node.id = %node, session.id = %session, "agent registered");
        let stream = UnboundedReceiverStream::new(messages);
        let mut response = Response::<SessionStream>::new(Box::pin(futures::stream::empty()));
        response.extensions_mut().insert(SessionBody::new(async_stream::stream! {
            let _registration = registration;
            for await message in stream {
                let last = matches!(message.message, Some(Message::Close(_)));
                yield message;
                if last {
                    return;
                }
            }
        }));
        Ok(response)
    }

    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        let (node, session) = self.live_session_of(&request, &request.get_ref().session_id)?;
        self.shared.sessions.duplicates().record_heartbeat(&node);
        if let Some(text) = request.into_inner().disk_pressure {
            limits::disk_pressure(&text).map_err(|e| too_large("heartbeat", &e))?;
            self.shared.leader.send(Input::Session(node, SessionInput::DiskPressure { session, text }));
        }
        Ok(Response::new(v1::HeartbeatResponse { period_ms: self.shared.heartbeat_period_ms() }))
    }

    async fn renew_leases(
        &self,
        request: Request<v1::RenewLeasesRequest>,
    ) -> Result<Response<v1::RenewLeasesResponse>, Status> {
        let (node, _) = self.session_of(&request, &request.get_ref().session_id)?;
        crate::volume::standby::lease::renew(&self.shared, node, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn update_task_status(
        &self,
        request: Request<v1::UpdateTaskStatusRequest>,
    ) -> Result<Response<v1::UpdateTaskStatusResponse>, Status> {
        let (node, session) = self.live_session_of(&request, &request.get_ref().session_id)?;
        let updates = request.into_inner().updates.into_iter().map(status_in);
        let statuses = updates.collect::<Result<Vec<_>, Status>>()?;
        self.shared.passing.note(&self.shared.state.view(), &node, &statuses);
        self.shared.leader.send(Input::Statuses(node, session, statuses));
        Ok(Response::new(v1::UpdateTaskStatusResponse {}))
    }

    async fn update_network_status(
        &self,
        request: Request<v1::UpdateNetworkStatusRequest>,
    ) -> Result<Response<v1::UpdateNetworkStatusResponse>, Status> {
        let (node, session) = self.live_session_of(&request, &request.get_ref().session_id)?;
        let v1::UpdateNetworkStatusRequest { applied, problems, description, .. } = request.into_inner();
        let report = NetworkReport {
            applied,
            problems: problems.into_iter().map(Into::into).collect(),
            description: description.map(TryInto::try_into).transpose().map_err(malformed)?,
        };
        let report = limits::report(report).map_err(|e| too_large("description", &e))?;
        self.shared.leader.send(Input::NetworkStatus(node, session, Box::new(report)));
        Ok(Response::new(v1::UpdateNetworkStatusResponse {}))
    }

    async fn goodbye(
        &self,
        request: Request<v1::GoodbyeRequest>,
    ) -> Result<Response<v1::GoodbyeResponse>, Status> {
        let (node, session) = self.session_of(&request, &request.get_ref().session_id)?;
        self.shared.leader.send(Input::Session(node, SessionInput::Ended { session, goodbye: true }));
        Ok(Response::new(v1::GoodbyeResponse {}))
    }

    async fn report_command(
        &self,
        request: Request<v1::ReportCommandRequest>,
    ) -> Result<Response<v1::ReportCommandResponse>, Status> {
        let (node, _) = self.session_of(&request, &request.get_ref().session_id)?;
        let report = request.into_inner();
        tracing::debug!(node.id = %node, error = report.error, "a command has ended");
        self.shared.commands.end(node, &report.command_id);
        Ok(Response::new(v1::ReportCommandResponse {}))
    }

    async fn find_image_source(
        &self,
        request: Request<v1::FindImageSourceRequest>,
    ) -> Result<Response<v1::FindImageSourceResponse>, Status> {
        let (node, _) = self.session_of(&request, &request.get_ref().session_id)?;
        image::transfer::find(&self.shared, node, request.get_ref()).await.map(Response::new)
    }

    async fn find_build_step(
        &self,
        request: Request<v1::FindBuildStepRequest>,
    ) -> Result<Response<v1::FindBuildStepResponse>, Status> {
        let (node, _) = self.session_of(&request, &request.get_ref().session_id)?;
        build_step::find(&self.shared, node, &request.get_ref().step).await.map(Response::new)
    }

    async fn fetch_image(
        &self,
        request: Request<v1::FetchImageRequest>,
    ) -> Result<Response<ArchiveStream>, Status> {
        let (node, _) = self.session_of(&request, &request.get_ref().session_id)?;
        image::relay::fetch(&self.shared, node, &request.get_ref().image).await.map(Response::new)
    }

    async fn get_registry_login(
        &self,
        request: Request<v1::GetRegistryLoginRequest>,
    ) -> Result<Response<v1::GetRegistryLoginResponse>, Status> {
        let (node, _) = self.session_of(&request, &request.get_ref().session_id)?;
        image::relay::login(&self.shared, node, &request.get_ref().image).map(Response::new)
    }

    async fn list_service_images(
        &self,
        request: Request<v1::ListServiceImagesRequest>,
    ) -> Result<Response<v1::ListServiceImagesResponse>, Status> {
        self.session_of(&request, &request.get_ref().session_id)?;
        let images = image::of_services(&self.shared.state.view());
        Ok(Response::new(v1::ListServiceImagesResponse { images }))
    }
}

fn status_in(update: v1::TaskStatusUpdate) -> Result<(TaskId, TaskStatus), Status> {
    let task = update.task_id.parse().map_err(|_| Status::invalid_argument("task_id: malformed"))?;
    let status = update.status.ok_or_else(|| Status::invalid_argument("status: missing"))?;
    let status: TaskStatus = status.try_into().map_err(malformed)?;
    Ok((task, limits::status(status).map_err(|e| too_large("status", &e))?))
}

fn too_large(message: &str, error: &TooLarge) -> Status {
    Status::resource_exhausted(format!("{message}.{error}"))
}
