//! Start and end of the node's agent.

use std::sync::Arc;

use swarm_sys::essential;
use swarm_worker_agent::{Agent, Dialer, Handle as AgentHandle, Settings as AgentSettings};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{Machine, Member, MemberError};
use crate::entropy;
use crate::state_dir::NodeRecord;

/// Starts the agent of this node. `group` has the addresses of managers besides those in the record.
pub(crate) fn start_agent(
    machine: &Machine,
    dialer: Arc<dyn Dialer>,
    record: &NodeRecord,
    group: Vec<String>,
    stop: &CancellationToken,
) -> Result<(AgentHandle, JoinHandle<()>), MemberError> {
    machine.executor.set_node(record.node());
    machine.executor.networks().set_data_addr(record.data_path_addr);
    let state_dir = machine.state.join("worker");
    std::fs::create_dir_all(&state_dir).map_err(|e| MemberError::Folder(state_dir.clone(), e))?;
    let mut managers = record.managers.clone();
    managers.extend(group.into_iter().filter(|addr| !record.managers.contains(addr)));
    let settings = AgentSettings { node: record.node(), state_dir, managers };
    let seed = entropy::seed()?;
    let (agent, handle) = Agent::new(settings, dialer, machine.executor.clone(), machine.clock.clone(), seed);
    let agent = agent.with_containers(machine.task_containers.clone());
    let stop = stop.clone();
    // The task belongs to `Member`, which waits for it.
    let task =
        machine.agent_runtime.spawn(essential::task("the agent", async move { agent.run(stop).await }));
    Ok((handle, task))
}

impl Member {
    /// Passes the leader that this manager knows to its agent.
    pub(crate) fn follow_election(&self) {
        let Some(status) = self.manager.as_ref().map(|role| role.manager.raft().status()) else { return };
        if let Some(leader) = status.leader {
            self.agent.follow_election(status.term, leader.address);
        }
    }
}

pub(crate) fn ended(agent: Result<(), tokio::task::JoinError>) {
    // Cancelled only when the async runtime shuts down, which is no error.
    if let Err(e) = agent
        && !e.is_cancelled()
    {
        tracing::error!(error = %e, "agent stopped with an error");
    }
}
