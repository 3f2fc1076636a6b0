//! Recovers a cluster from the state of one manager, when most of the others are lost for good.

use swarm_identity::role::Role as CertRole;
use swarm_manager_server::{Manager, Start};
use swarm_proto::v1;
use tonic::Status;

use super::{Node, Phase, bad_addr, listen_for, locked};
use crate::addr;
use crate::member::{Member, MemberError};
use crate::state_dir::NodeRecord;
use swarm_sys::error::chain;

/// The other managers may still run where this one cannot reach them.
const WARNING: &str = "The other managers were removed from this swarm. Any that come back become workers. If a \
                       majority of them is still running, stop them, or they will continue as the old swarm.";
/// This manager may have missed a failover.
const VOLUMES_WAIT: &str = "Volumes with a standby copy may have failed over without this manager, so their tasks \
                            wait. List the copies with \"swarmctl volume history VOLUME\", and choose the newest with \
                            \"swarmctl volume use --node NODE VOLUME\".";

impl Node {
    /// Restarts the same cluster with this node as its only manager: services, networks, tokens and certificates stay.
    ///
    /// # Errors
    /// If the node is not a manager, or the managers still have a leader.
    pub(super) async fn force_new_cluster(
        &self,
        request: &v1::InitRequest,
    ) -> Result<v1::InitResponse, Status> {
        let mut phase = self.phase.lock().await;
        let mut others = true;
        let before = match &*phase {
            Phase::Member(active) => {
                others = has_others(active).await?;
                Some(active.record.clone())
            }
            // Its address may still be that of the machine from which its folder was copied.
            Phase::Failed(_) => self.machine.state.load().map_err(|e| Status::internal(chain(&e)))?,
            Phase::Locked(_) => return Err(locked::refusal()),
            Phase::Inactive | Phase::Pending(_) => None,
        };
        let has_log = Manager::knows_its_group(&self.machine.state.join("manager")).unwrap_or(false);
        let before = before.filter(|_| has_log).ok_or_else(|| {
            Status::failed_precondition(
                "This node is not a manager of a swarm, so it has no state to recover: run this on a \
                 machine with a manager's state directory, or use \"swarmctl init\" alone for a new swarm",
            )
        })?;
        let record = moved(before.clone(), request)?;
        if record.advertise_addr != before.advertise_addr {
            crate::address_change::set_moved(&self.machine.state);
        }
        if let Phase::Member(active) =
            std::mem::replace(&mut *phase, Phase::Failed("it is restarting".into()))
        {
            active.pause(&self.machine).await;
        }
        // After a failure, upkeep starts the node again in its previous role.
        let active = self.start_alone(record).await.map_err(|e| {
            *phase = Phase::Failed(chain(&e));
            self.moved.notify_one();
            Status::internal(format!("continue without the other managers: {}", chain(&e)))
        })?;
        let state = active.manager.as_ref().map(|role| role.manager.state().view());
        let token = state.as_ref().and_then(|view| view.cluster()).map(|c| c.join_tokens.worker.clone());
        let has_standby = state.as_ref().is_some_and(|view| view.volumes().any(|one| one.standby.is_some()));
        let warnings = [others.then_some(WARNING), (others && has_standby).then_some(VOLUMES_WAIT)];
        let answer = v1::InitResponse {
            node_id: active.record.node().to_string(),
            worker_token: token.unwrap_or_default(),
            manager_addr: active.record.advertise_addr.clone(),
            warnings: warnings.into_iter().flatten().map(str::to_owned).collect(),
        };
        *phase = Phase::Member(Box::new(active));
        drop(phase);
        self.machine.manager_calls.set_trouble(None);
        self.moved.notify_one();
        Ok(answer)
    }

    async fn start_alone(&self, record: NodeRecord) -> Result<Member, MemberError> {
        let keys = self.machine.keys()?;
        let credentials = keys
            .load_credentials()?
            .filter(|credentials| credentials.identity().is_ok_and(|own| own.role == CertRole::Manager));
        let credentials = credentials.ok_or(MemberError::Demoted)?;
        self.machine.state.save(&record)?;
        Member::start(&self.machine, keys, credentials, record, Some(Start::Alone)).await
    }
}

/// Returns whether there are other managers, as far as is known. Fails if they have a leader: then lost managers can be
/// removed in the usual way.
async fn has_others(active: &Member) -> Result<bool, Status> {
    let Some(role) = &active.manager else { return Ok(true) };
    let status = role.manager.raft().status();
    let others = status.members.len() > 1;
    if others && status.leader.is_some() {
        // The leader may have lost its quorum a moment ago. Then this read fails, after the leader has stepped down.
        let _unconfirmed = role.manager.raft().read_barrier().await;
    }
    match role.manager.raft().status().leader {
        Some(leader) if others => Err(Status::failed_precondition(format!(
            "The managers of this swarm still have a quorum ({} is the leader): remove the lost managers \
             with \"swarmctl node demote\" and \"swarmctl node rm\"",
            leader.address
        ))),
        Some(_) | None => Ok(others),
    }
}

/// Replaces the addresses in the record by those in the request, if there are any.
fn moved(mut record: NodeRecord, request: &v1::InitRequest) -> Result<NodeRecord, Status> {
    record.managers.clear();
    if request.listen_addr.is_empty() && request.advertise_addr.is_empty() {
        return Ok(record);
    }
    let known = addr::candidates().map_err(|e| bad_addr(&e))?;
    let listen = addr::listen(&request.listen_addr, &known).map_err(|e| bad_addr(&e))?;
    let advertise =
        addr::advertise(&request.advertise_addr, listen, None, &known).map_err(|e| bad_addr(&e))?;
    record.listen_addr = listen_for(listen, advertise).to_string();
    record.advertise_addr = advertise.to_string();
    Ok(record)
}
