//! Joins a cluster.

use std::net::IpAddr;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use swarm_identity::csr::NodeKey;
use swarm_proto::v1;
use swarm_types::node::Role;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::{FIRST_SESSION, Node, Phase, bad_addr, listen_for, must_be_free};
use crate::addr;
use crate::join::{self, Application, JoinError, Joined};
use crate::member::{Member, MemberError};
use crate::state_dir::NodeRecord;
use crate::{step_down, taken_port};
use swarm_sys::error::chain;

/// Time after which a join continues in the background.
const JOIN_PATIENCE: Duration = Duration::from_secs(20);
/// Pause between two attempts with all managers.
const RETRY: Duration = Duration::from_secs(1);

/// A join in progress.
#[derive(Clone, Default)]
pub(super) struct Pending {
    pub(super) stop: CancellationToken,
    /// Set by `leave`: if the join has succeeded meanwhile, the node leaves the cluster again.
    pub(super) left: CancellationToken,
    /// Set when the join has ended.
    pub(super) ended: CancellationToken,
    /// Reason why the last attempt failed.
    pub(super) trouble: Arc<std::sync::Mutex<String>>,
}

impl Pending {
    fn given_up(&self) -> Status {
        let by = if self.left.is_cancelled() { "`leave`" } else { "a later `join`" };
        Status::cancelled(format!("the join was canceled by {by}"))
    }
}

impl Node {
    /// Joins a cluster, instead of a join that is still pending.
    pub(crate) async fn join(
        self: &Arc<Self>,
        mut request: v1::JoinRequest,
    ) -> Result<v1::JoinResponse, Status> {
        let mut phase = self.phase.lock().await;
        if !matches!(*phase, Phase::Pending(_)) {
            must_be_free(&phase)?;
        }
        join::token(&request.token).map_err(|e| Status::invalid_argument(chain(&e)))?;
        if request.remote_addrs.is_empty() {
            return Err(Status::invalid_argument("a manager address is required to join a swarm"));
        }
        for addr in &mut request.remote_addrs {
            *addr = addr::of_manager(addr).ok_or_else(|| {
                Status::invalid_argument(format!("invalid manager address `{addr}`: expected HOST[:PORT]"))
            })?;
        }
        let availability = v1::Availability::try_from(request.availability)
            .map_err(|e| Status::invalid_argument(format!("availability: {e}")))?;
        let known = addr::candidates().map_err(|e| bad_addr(&e))?;
        addr::data_path(&request.data_path_addr, &known).map_err(|e| bad_addr(&e))?;
        // Check the addresses before a manager adds this machine to the cluster, which it would have to undo.
        let listen = addr::listen(&request.listen_addr, &known).map_err(|e| bad_addr(&e))?;
        if !request.advertise_addr.is_empty() {
            addr::advertise(&request.advertise_addr, listen, None, &known).map_err(|e| bad_addr(&e))?;
        }
        // The earlier join may have the wrong address. It completes only if a manager has already accepted it.
        if let Phase::Pending(earlier) = &*phase {
            let earlier = earlier.clone();
            drop(phase);
            earlier.stop.cancel();
            earlier.ended.cancelled().await;
            phase = self.phase.lock().await;
            must_be_free(&phase)?;
        }
        // A worker opens its port only at times, so nothing else would report the conflict now.
        let warnings = Vec::from_iter(taken_port::docker_swarm(listen.port(), None).await.map(|conflict| {
            format!("this node cannot send images to other nodes or become a manager: {conflict}, after `swarmctl leave`")
        }));
        let pending = Pending::default();
        let wish = Application {
            token: request.token.clone(),
            availability,
            hostname: self.machine.hostname.clone(),
            volumes: crate::held_volumes::list(&*self.machine.executor).await,
            key: NodeKey::generate().map_err(|e| Status::internal(chain(&e)))?,
        };
        *phase = Phase::Pending(pending.clone());
        drop(phase);
        let node = self.clone();
        // Continues when the caller disconnects; `leave`, another join or the daemon's end stop it.
        #[allow(clippy::disallowed_methods)]
        let joining = tokio::spawn(async move { node.join_until_stopped(request, wish, pending).await });
        match tokio::time::timeout(JOIN_PATIENCE, joining).await {
            Ok(Ok(result)) => result.map(|joined| v1::JoinResponse { warnings, ..joined }),
            Ok(Err(e)) => Err(Status::internal(format!("the join failed: {e}"))),
            Err(_) => Ok(v1::JoinResponse::default()),
        }
    }

    async fn join_until_stopped(
        self: Arc<Self>,
        request: v1::JoinRequest,
        wish: Application,
        pending: Pending,
    ) -> Result<v1::JoinResponse, Status> {
        let _ended = pending.ended.clone().drop_guard();
        let joined = tokio::select! {
            joined = self.find_manager(&request.remote_addrs, &wish, &pending) => joined,
            () = pending.stop.cancelled() => {
                *self.phase.lock().await = Phase::Inactive;
                return Err(pending.given_up());
            }
            () = self.stop.cancelled() => return Err(Status::unavailable("swarmd stops")),
        };
        let started = match joined {
            Ok((addr, joined)) => self.take_up(&request, &addr, joined).await,
            Err(e) => Err(Status::failed_precondition(format!("join the swarm: {}", chain(&e)))),
        };
        let mut phase = self.phase.lock().await;
        match started {
            Ok(active) if pending.left.is_cancelled() => {
                let left = active.leave(&self.machine).await;
                *phase = left.map_or_else(|e| Phase::Failed(chain(&e)), |_| Phase::Inactive);
                Err(pending.given_up())
            }
            Ok(active) => {
                let (node_id, is_manager) =
                    (active.record.node().to_string(), active.role() == Role::Manager);
                let mut agent = active.agent.status();
                *phase = Phase::Member(Box::new(active));
                self.moved.notify_one();
                tracing::info!(node.id = node_id, manager = is_manager, "this node joined a cluster");
                drop(phase);
                // Wait until the managers know the node's name, because the user will probably need it next.
                let known = agent.wait_for(|status| status.session.is_some() || status.removed);
                drop(tokio::time::timeout(FIRST_SESSION, known).await);
                Ok(v1::JoinResponse { node_id, is_manager, joined: true, warnings: Vec::new() })
            }
            Err(e) => {
                self.forget();
                *phase = Phase::Inactive;
                Err(e)
            }
        }
    }

    /// Tries all addresses until a manager accepts this machine, or refuses it for good.
    async fn find_manager(
        &self,
        addrs: &[String],
        wish: &Application,
        pending: &Pending,
    ) -> Result<(String, Joined), JoinError> {
        loop {
            for addr in addrs {
                match join::join(addr, wish, &self.machine.clock).await {
                    Ok(joined) => return Ok((addr.clone(), joined)),
                    Err(e) if e.is_temporary() => {
                        tracing::info!(addr, error = %chain(&e), "cannot join the cluster yet, will retry");
                        *pending.trouble.lock().unwrap_or_else(PoisonError::into_inner) = chain(&e);
                    }
                    Err(e) => return Err(e),
                }
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Starts the role that the managers assigned. If that fails, the managers remove the node again: it would
    /// otherwise stay in their list without ever having been seen.
    async fn take_up(&self, request: &v1::JoinRequest, via: &str, joined: Joined) -> Result<Member, Status> {
        let (node, credentials) = (joined.node, joined.credentials.clone());
        let mut managers = joined.managers.clone();
        if !managers.iter().any(|m| m == via) {
            managers.push(via.to_owned());
        }
        let started = self.start_joined(request, via, joined, managers.clone()).await;
        if started.is_err()
            && let Err(e) = step_down::withdraw(node, credentials, &self.machine.clock, &managers).await
        {
            tracing::warn!(node.id = %node, error = %e.message(), "join failed: remove this node from the cluster's node list");
        }
        started
    }

    async fn start_joined(
        &self,
        request: &v1::JoinRequest,
        via: &str,
        joined: Joined,
        managers: Vec<String>,
    ) -> Result<Member, Status> {
        let known = addr::candidates().map_err(|e| bad_addr(&e))?;
        let listen = addr::listen(&request.listen_addr, &known).map_err(|e| bad_addr(&e))?;
        let route = route_to(via).await;
        let advertise =
            addr::advertise(&request.advertise_addr, listen, route, &known).map_err(|e| bad_addr(&e))?;
        let listen = listen_for(listen, advertise);
        let mut record =
            NodeRecord::new(joined.node, joined.cluster, advertise.to_string(), listen.to_string());
        record.managers = managers;
        let data_path = addr::data_path(&request.data_path_addr, &known).map_err(|e| bad_addr(&e))?;
        record.data_path_addr = data_path.or_else(|| addr::translated(advertise, &known));
        let started = async {
            self.machine.state.clear()?;
            let keys = self.machine.keys()?;
            keys.save_credentials(&joined.credentials)?;
            self.machine.state.save(&record)?;
            Member::start(&self.machine, keys, joined.credentials, record, None).await
        };
        started.await.map_err(|e: MemberError| taken_port::refusal("join the swarm", &e))
    }
}

/// Returns the local address from which `addr` is reached. Sends no packet.
async fn route_to(addr: &str) -> Option<IpAddr> {
    let any = |v4: bool| if v4 { "0.0.0.0:0" } else { "[::]:0" };
    let target = tokio::net::lookup_host(addr).await.ok()?.next()?;
    let socket = tokio::net::UdpSocket::bind(any(target.is_ipv4())).await.ok()?;
    socket.connect(target).await.ok()?;
    socket.local_addr().ok().map(|a| a.ip())
}
