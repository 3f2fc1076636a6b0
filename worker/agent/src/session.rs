//! Session: one registration with one manager, from dialling to its end.
//!
//! Sends heartbeats at the manager's interval, receives assignments and the network set, reports statuses,
//! renews leases, and runs the manager's commands. All its tasks end with it.

mod call;
mod error;
mod heartbeat;
mod lease;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_proto::{MAX_MESSAGE_BYTES, v1};
use swarm_types::id::{SessionId, TaskId};
use swarm_types::network::set::{NetworkReport, NetworksMessage};
use swarm_types::node::Node;
use swarm_types::task::TaskStatus;
use swarm_types::task::assignment::AssignmentsMessage;
use swarm_types::task::state::TaskState;
use swarm_worker_core::backoff::PATIENCE;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tonic::{Status, Streaming};
use tracing::{debug, info};
use v1::command::Command;
use v1::dispatcher_client::DispatcherClient;
use v1::session_message::Message;

use self::call::{limit, period, refused, report, report_networks};
pub(crate) use self::error::SessionError;
use self::heartbeat::{Activity, Schedule};
pub(crate) use self::lease::Extension;
use swarm_worker_executor::Executor;

use self::lease::Renewals;
use crate::commands;
use crate::dial::{Dialer, first_to_answer};
use crate::layer_api::LayerApi;
use crate::task_states::TaskStates;

/// Timeout for a registration and for a status report: both wait for a Raft commit.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Dependencies and queues of a session.
pub(crate) struct Session {
    /// Id of this run of the agent, and true if a leader has refused it as a copy of the node.
    pub(crate) instance: (u64, bool),
    pub(crate) dialer: Arc<dyn Dialer>,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) states: Arc<TaskStates>,
    /// Extension of the leases, for a daemon that stops.
    pub(crate) extension: watch::Sender<Extension>,
    /// End of the time in which the manager may answer more slowly.
    pub(crate) patient_until: watch::Receiver<Instant>,
    /// True if the host shuts down, which the session announces to the manager.
    pub(crate) is_shutting_down: bool,
    /// True if the cluster is large, so that its leader gets more time and no pings.
    pub(crate) is_large: bool,
    /// `None`: the node offers no layers.
    pub(crate) layers: Option<LayerApi>,
    /// `None` for a session that only says goodbye.
    pub(crate) containers: Option<Arc<crate::task_containers::TaskContainers>>,
    /// Manager to dial, `host:port`.
    pub(crate) addr: String,
    /// Other managers, and the delay before they are dialled as well.
    pub(crate) others: (Duration, Vec<String>),
    /// Queue for the session's events.
    pub(crate) events: mpsc::Sender<Event>,
    /// Queue of messages to send.
    pub(crate) orders: mpsc::Receiver<Order>,
}

/// Event of a session, for the driver.
#[derive(Debug)]
pub(crate) enum Event {
    Connected { session: SessionId, term: u64, addr: String, client: Box<DispatcherClient<Channel>> },
    Cluster(Box<ClusterView>),
    Assigned(SessionId, AssignmentsMessage),
    Networks(SessionId, NetworksMessage),
    Reported(Vec<(TaskId, TaskState)>),
    NetworksReported,
    SaidGoodbye,
}

/// Message to send to the manager.
#[derive(Debug)]
pub(crate) enum Order {
    Report(Vec<(TaskId, TaskStatus)>),
    ReportNetworks(Box<NetworkReport>),
    Goodbye,
}

/// Cluster information from a manager.
#[derive(Debug, Clone)]
pub(crate) struct ClusterView {
    pub(crate) node: Option<Node>,
    pub(crate) managers: Vec<String>,
    pub(crate) root_cert_pem: String,
    pub(crate) user_namespaces: bool,
    /// Zero unless the cluster is large.
    pub(crate) spread: Duration,
}

/// Result of an async task of the session.
enum Part {
    Heart(SessionError),
    Renewals(SessionError),
    Report(Result<Vec<(TaskId, TaskState)>, SessionError>),
    ReportNetworks(Result<(), SessionError>),
    Goodbye,
    Command,
}

impl Session {
    /// Runs the session until it ends, and returns the reason.
    pub(crate) async fn run(self) -> SessionError {
        match self.try_run().await {
            Ok(never) => match never {},
            Err(e) => e,
        }
    }

    async fn try_run(mut self) -> Result<std::convert::Infallible, SessionError> {
        let others = std::mem::take(&mut self.others);
        let dialer = Arc::clone(&self.dialer);
        let (addr, channel) = first_to_answer(&*dialer, &self.addr, others, self.is_large).await?;
        self.addr = addr;
        let client = DispatcherClient::new(channel)
            // No limit: the first message contains all tasks of this node with their specs. If it were
            // rejected, the manager would only send it again.
            .max_decoding_message_size(usize::MAX)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        // Before the description is read, so that no change is missed.
        let pressure = self.executor.disk_pressure();
        let (registered, stream) = self.register(client.clone()).await?;
        let session: SessionId =
            registered.session_id.parse().map_err(|e| self.malformed(format!("session_id: {e}")))?;
        info!(manager.addr = self.addr, session.id = %session, "connected to a manager");
        let (term, addr) = (registered.term, self.addr.clone());
        self.tell(Event::Connected { session, term, addr, client: Box::new(client.clone()) }).await?;
        let (beat, period) = watch::channel(period(registered.heartbeat_period_ms));
        let mut live = Live {
            client,
            session,
            parts: JoinSet::new(),
            commands: BTreeMap::new(),
            beat,
            activity: watch::Sender::default(),
            leader: None,
        };
        if let Some(cluster) = registered.cluster {
            self.cluster_changed(&mut live, cluster).await?;
        }
        let schedule = Schedule::new(period, pressure, live.activity.subscribe());
        let (client, addr) = (live.client.clone(), self.addr.clone());
        let heartbeats = heartbeat::run(client, session, addr, schedule, self.patient_until.clone());
        live.parts.spawn(async move { Part::Heart(heartbeats.await) });
        let (addr, extension) = (self.addr.clone(), self.extension.clone());
        let renewals = Renewals { client: live.client.clone(), session, addr, extension };
        let executor = Arc::clone(&self.executor);
        live.parts.spawn(async move { Part::Renewals(renewals.run(executor).await) });
        self.serve(live, stream).await
    }

    async fn register(
        &self,
        mut client: DispatcherClient<Channel>,
    ) -> Result<(v1::Registered, Streaming<v1::SessionMessage>), SessionError> {
        let mut description = self.executor.describe().await;
        description.is_shutting_down = self.is_shutting_down;
        let request = v1::SessionRequest {
            description: Some((&description).into()),
            answers_calls: true,
            instance: self.instance.0.to_string(),
            is_copy: self.instance.1,
        };
        let opened = async {
            let mut stream = client.session(request).await?.into_inner();
            let first = stream.message().await?;
            Ok((first, stream))
        };
        let call = "register";
        let (first, stream) = match timeout(self.call_timeout(), opened).await {
            Ok(Ok(opened)) => opened,
            Ok(Err(status)) => return Err(self.refused(call, status)),
            Err(_) => return Err(SessionError::CallTimeout { call, addr: self.addr.clone() }),
        };
        match first.and_then(|m| m.message) {
            Some(Message::Registered(registered)) => Ok((registered, stream)),
            Some(Message::Close(reason)) => Err(self.closed(reason, None)),
            _ => Err(self.malformed("the first message does not confirm the node's registration".into())),
        }
    }

    /// Processes messages, orders and results of calls after the registration.
    async fn serve(
        &mut self,
        mut live: Live,
        mut stream: Streaming<v1::SessionMessage>,
    ) -> Result<std::convert::Infallible, SessionError> {
        loop {
            tokio::select! {
                message = stream.message() => match message {
                    Ok(Some(message)) => self.message(&mut live, message).await?,
                    Ok(None) => return Err(self.closed("connection closed".into(), live.leader)),
                    Err(status) => return Err(self.refused("session", status)),
                },
                order = self.orders.recv() => match order {
                    Some(order) => self.order(&mut live, order),
                    None => return Err(SessionError::Ended),
                },
                Some(part) = live.parts.join_next() => match part {
                    Ok(Part::Heart(e) | Part::Renewals(e)) => return Err(e),
                    Ok(Part::Report(states)) => {
                        self.record(&live, |activity| &mut activity.received_at);
                        self.tell(Event::Reported(states?)).await?;
                    }
                    Ok(Part::ReportNetworks(taken)) => {
                        taken?;
                        self.record(&live, |activity| &mut activity.received_at);
                        self.tell(Event::NetworksReported).await?;
                    }
                    Ok(Part::Goodbye) => self.tell(Event::SaidGoodbye).await?,
                    Ok(Part::Command) => live.commands.retain(|_, handle| !handle.is_finished()),
                    // A cancelled command.
                    Err(e) if e.is_cancelled() => {}
                    // Heartbeats would continue without the renewals or the reports. The driver connects again.
                    Err(e) => std::panic::resume_unwind(e.into_panic()),
                },
            }
        }
    }

    async fn message(&self, live: &mut Live, message: v1::SessionMessage) -> Result<(), SessionError> {
        self.record(live, |activity| &mut activity.received_at);
        match message.message {
            Some(Message::Assignments(wire)) => {
                let message =
                    AssignmentsMessage::try_from(wire).map_err(|e| self.malformed(e.to_string()))?;
                self.tell(Event::Assigned(live.session, message)).await
            }
            Some(Message::Networks(mut wire)) => {
                if self.executor.networks().discards_sets() {
                    wire.changes.clear();
                }
                let message = NetworksMessage::try_from(wire).map_err(|e| self.malformed(e.to_string()))?;
                self.tell(Event::Networks(live.session, message)).await
            }
            Some(Message::Command(command)) => {
                self.command(live, command);
                Ok(())
            }
            Some(Message::ClusterChanged(cluster)) => self.cluster_changed(live, cluster).await,
            Some(Message::Close(reason)) => Err(self.closed(reason, live.leader.take())),
            Some(Message::Registered(_)) => Err(self.malformed("registered twice".into())),
            // Message type of a newer manager: ignored.
            None => Ok(()),
        }
    }

    fn command(&self, live: &mut Live, command: v1::Command) {
        let Some(what) = command.command else { return };
        if let Command::Cancel(id) = what {
            if let Some(handle) = live.commands.remove(&id) {
                handle.abort();
            }
            return;
        }
        debug!(command.id, "manager sent a command");
        let context = commands::Context {
            client: live.client.clone(),
            manager: (Arc::clone(&self.dialer), self.addr.clone()),
            session: live.session,
            executor: Arc::clone(&self.executor),
            states: Arc::clone(&self.states),
            layers: self.layers.clone(),
            containers: self.containers.clone(),
        };
        let id = command.id.clone();
        let handle = live.parts.spawn(async move {
            commands::open_calls(context, id).await;
            Part::Command
        });
        live.commands.insert(command.id, handle);
    }

    async fn cluster_changed(&self, live: &mut Live, wire: v1::ClusterChanged) -> Result<(), SessionError> {
        if wire.heartbeat_period_ms > 0 {
            live.beat.send_replace(period(wire.heartbeat_period_ms));
        }
        let node = wire.node.map(Node::try_from).transpose();
        let node = node.map_err(|e| self.malformed(e.within("node").to_string()))?;
        live.leader = wire.manager_addrs.first().filter(|leader| **leader != self.addr).cloned();
        let view = ClusterView {
            node,
            managers: wire.manager_addrs,
            root_cert_pem: wire.root_cert_pem,
            user_namespaces: wire.user_namespaces,
            spread: Duration::from_millis(wire.spread_ms),
        };
        self.tell(Event::Cluster(Box::new(view))).await
    }

    fn order(&self, live: &mut Live, order: Order) {
        let mut client = live.client.clone();
        let (session_id, addr) = (live.session.to_string(), self.addr.clone());
        let limit = limit(self.call_timeout(), &self.patient_until);
        self.record(live, |activity| &mut activity.reported_at);
        match order {
            Order::Report(statuses) => {
                live.parts.spawn(async move {
                    Part::Report(report(client, session_id, addr, statuses, limit).await)
                });
            }
            Order::ReportNetworks(networks) => {
                live.parts.spawn(async move {
                    Part::ReportNetworks(report_networks(client, session_id, addr, *networks, limit).await)
                });
            }
            Order::Goodbye => {
                live.parts.spawn(async move {
                    let said = timeout(CALL_TIMEOUT, client.goodbye(v1::GoodbyeRequest { session_id })).await;
                    debug!(?said, "sent the goodbye to the manager");
                    Part::Goodbye
                });
            }
        }
    }

    /// Sets a time of the session's activity to now, if the cluster is large.
    fn record(&self, live: &Live, time: fn(&mut Activity) -> &mut Option<Instant>) {
        if self.is_large {
            live.activity.send_modify(|activity| *time(activity) = Some(Instant::now()));
        }
    }

    fn call_timeout(&self) -> Duration {
        if self.is_large { CALL_TIMEOUT * PATIENCE } else { CALL_TIMEOUT }
    }

    async fn tell(&self, event: Event) -> Result<(), SessionError> {
        self.events.send(event).await.map_err(|_| SessionError::Ended)
    }

    fn malformed(&self, problem: String) -> SessionError {
        SessionError::Malformed { addr: self.addr.clone(), problem }
    }

    fn closed(&self, reason: String, leader: Option<String>) -> SessionError {
        SessionError::Closed { addr: self.addr.clone(), reason, leader }
    }

    fn refused(&self, call: &'static str, status: Status) -> SessionError {
        refused(call, &self.addr, status)
    }
}

/// State of a registered session.
struct Live {
    client: DispatcherClient<Channel>,
    session: SessionId,
    parts: JoinSet<Part>,
    commands: BTreeMap<String, AbortHandle>,
    beat: watch::Sender<Duration>,
    activity: watch::Sender<Activity>,
    /// Address of the leader, if it is another manager.
    leader: Option<String>,
}
