//! Commands to the engine, and the answers that are sent after the next pass.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use swarm_sys::error::chain;
use swarm_types::id::{NetworkId, ServiceId, TaskId};
use swarm_types::network::endpoint::Port;
use swarm_types::network::firewall_check::{FirewallChange, FirewallCheck};
use swarm_types::network::set::{NetworkDifference, NetworkProblem, NetworkSet};
use swarm_types::network::{Attachment, AttachmentSpec, NetworkConfig, NetworkSpec};
use swarm_types::time::Timestamp;
use swarm_worker_executor::Refusal;
use swarm_worker_executor::{Connect, Connected, DomainCertificate, ExecError};
use swarm_worker_network_plan::planner::LocalTask;
use tokio::sync::oneshot;
use tracing::warn;

use super::Engine;

pub(crate) type Tasks = BTreeMap<TaskId, Arc<LocalTask>>;
pub(super) type Done<T> = oneshot::Sender<Result<T, ExecError>>;

/// A request to the engine, with the channel for its answer.
pub(crate) enum Command {
    UseAddress(Option<IpAddr>),
    Apply(Arc<NetworkSet>, oneshot::Sender<()>),
    Attach(LocalTask, Done<()>),
    Detach(TaskId, Done<()>),
    KeepOnly(BTreeSet<TaskId>, Done<()>),
    Check(Option<NetworkId>, Done<Vec<NetworkDifference>>),
    CheckFirewall(FirewallCheck, Done<Vec<FirewallChange>>),
    ClosedPorts(Vec<Port>, Done<Vec<NetworkProblem>>),
    StartRelays(TaskId, ServiceId, oneshot::Sender<()>),
    Connect(Connect, Done<Connected>),
    /// Name or id of the network (empty: all networks), and of the container.
    Disconnect(String, String, Done<()>),
    Configure(String, Option<NetworkConfig>, Done<()>),
    Own(OwnCommand),
    Certify(DomainCertificate, Done<()>),
}

/// A request that concerns the networks which this node has alone.
pub(crate) enum OwnCommand {
    Create(NetworkSpec, Timestamp, oneshot::Sender<Result<NetworkId, Refusal>>),
    Remove(NetworkId, oneshot::Sender<Result<(), Refusal>>),
    /// The spec has the user's choices for the container on this network.
    Join(TaskId, Attachment, AttachmentSpec, Done<()>),
    Leave(TaskId, NetworkId, Done<()>),
}

/// An answer that is sent after the next pass.
pub(super) enum Waiting {
    /// No caller waits, but a pass is necessary.
    NoCaller,
    Applied(oneshot::Sender<()>),
    Attached(TaskId, Done<()>),
    /// A running container has joined a network.
    Joined(TaskId, NetworkId, Done<()>),
    Detached(TaskId, Done<()>),
    Kept(Vec<TaskId>, Done<()>),
    Check(Option<NetworkId>, Done<Vec<NetworkDifference>>),
    CheckFirewall(FirewallCheck, Done<Vec<FirewallChange>>),
    ClosedPorts(Vec<Port>, Done<Vec<NetworkProblem>>),
    StartRelays(TaskId, ServiceId, oneshot::Sender<()>),
    Done(Done<()>),
}

impl Engine {
    /// Answers the caller of a command, after the pass that it required.
    pub(super) async fn finish(&mut self, waiting: Waiting) {
        // A caller that no longer waits was cancelled, and will detach the task.
        match waiting {
            Waiting::NoCaller => {}
            Waiting::Applied(done) => drop(done.send(())),
            Waiting::Done(done) => drop(done.send(Ok(()))),
            Waiting::Attached(id, done) if self.is_early(id) => self.late.push((id, done)),
            Waiting::Attached(id, done) => {
                let attached = self.is_attached(id).await;
                if attached.is_err() {
                    self.drop_tasks(&[id]);
                    self.pass().await;
                    self.forget(&[id])
                        .err()
                        .into_iter()
                        .for_each(|e| warn!(task.id = %id, error = %e, "record of the task's networks cannot be removed"));
                }
                drop(done.send(attached));
            }
            Waiting::Joined(id, network, done) => {
                let joined = self.is_attached(id).await;
                if joined.is_err() && self.leave(id, network).is_ok() {
                    self.pass().await;
                }
                drop(done.send(joined));
            }
            Waiting::Detached(id, done) => drop(done.send(self.forget(&[id]))),
            Waiting::Kept(gone, done) => drop(done.send(self.forget(&gone))),
            Waiting::Check(network, done) => drop(done.send(self.check(network).await)),
            Waiting::CheckFirewall(check, done) => {
                let changes = self.kernel.check_firewall(check).await;
                drop(done.send(changes.map_err(|e| ExecError::Temporary(chain(&e)))));
            }
            Waiting::ClosedPorts(ports, done) => {
                let closed = self.kernel.closed_ports(ports).await;
                drop(done.send(closed.map_err(|e| ExecError::Temporary(chain(&e)))));
            }
            Waiting::StartRelays(id, service, done) => {
                self.start_relays(id, service).await;
                done.send(()).unwrap_or_default();
            }
        }
    }
}
