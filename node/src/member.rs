//! A node that belongs to a cluster: its agent, its manager if it is one, and the renewal of its certificate and role.

mod agent;
mod authority;
mod data_key;
mod handover;
mod lease;
mod successor;
mod version;

use std::sync::Arc;

use futures::future::BoxFuture;
use rustls::pki_types::CertificateDer;
use swarm_identity::credentials::Credentials;
use swarm_identity::key_store::{KeyStore, KeyStoreError, Unlocked};
use swarm_identity::role::Role as CertRole;
use swarm_identity::tls::TlsIdentity;
use swarm_manager_server::{Manager, ManagerError, Start};
use swarm_sys::error::chain;
use swarm_sys::file::if_exists;
use swarm_types::node::Role;
use swarm_types::time::{Clock, Timestamp};
use swarm_worker_agent::Handle as AgentHandle;
use swarm_worker_agent::task_containers::TaskContainers;
use swarm_worker_executor::Executor;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub(crate) use self::agent::{ended, start_agent};
use crate::addr;
use crate::api_router::{ManagerCalls, Place};
use crate::connect::Connector;
use crate::docker_api::RemoteDockerApi;
use crate::entropy::NoEntropy;
use crate::join;
use crate::listen::SharedCalls;
use crate::manager_role::{Candidate, ManagerRole, Outside};
use crate::state_dir::{NodeRecord, StateDir, StateDirError};
use crate::step_down::step_down;
use crate::worker_port::WorkerPort;

/// Parts of a node that do not depend on its cluster.
pub(crate) struct Machine {
    pub(crate) task_containers: Arc<TaskContainers>,
    pub(crate) state: StateDir,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) agent_runtime: tokio::runtime::Handle,
    pub(crate) hostname: String,
    pub(crate) manager_calls: ManagerCalls,
    pub(crate) remote_calls: SharedCalls,
    pub(crate) docker: RemoteDockerApi,
    /// The data key of a manager that a user has unlocked.
    pub(crate) unlocked: Unlocked,
}

/// Error: a node could not start its role in the cluster.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MemberError {
    #[error("use the node's keys")]
    Keys(#[from] KeyStoreError),
    #[error("use the node's certificate")]
    Tls(#[from] swarm_identity::tls::TlsError),
    #[error("listen on {0}")]
    Listen(String, #[source] std::io::Error),
    #[error(transparent)]
    Manager(#[from] ManagerError),
    #[error(transparent)]
    State(#[from] StateDirError),
    #[error(transparent)]
    Entropy(#[from] NoEntropy),
    #[error("join the managers: {0}")]
    JoinGroup(String),
    #[error("this node is being demoted")]
    Demoted,
    #[error("renew the certificate: {0}")]
    Renew(String),
    #[error("back up the state of the lost cluster")]
    LastBackup(#[source] std::io::Error),
    #[error("create the directory {0}")]
    Folder(std::path::PathBuf, #[source] std::io::Error),
}

impl MemberError {
    /// True if other managers did not answer, or refused.
    pub(crate) fn is_about_managers(&self) -> bool {
        matches!(self, MemberError::JoinGroup(_) | MemberError::Renew(_))
    }
}

/// A node in its cluster.
pub(crate) struct Member {
    pub(crate) record: NodeRecord,
    pub(crate) identity: Arc<TlsIdentity>,
    pub(crate) agent: AgentHandle,
    pub(crate) manager: Option<ManagerRole>,
    /// The port of a node that is no manager.
    worker_port: WorkerPort,
    /// Reason why the last renewal of the certificate failed, if it did.
    pub(crate) not_renewed: Option<String>,
    /// The next certificate authority, once the leader knows that this node trusts it.
    confirmed: Option<CertificateDer<'static>>,
    /// Managers of the restored cluster that replaces the one of this manager; empty: none does.
    pub(crate) successors: Vec<String>,
    connector: Arc<Connector>,
    keys: KeyStore,
    agent_task: JoinHandle<()>,
    stop: CancellationToken,
}

impl Member {
    /// Starts the role that the certificate grants. `start` defines how a manager begins; `None`: with its existing
    /// state or, if there is none, by joining the Raft group.
    pub(crate) async fn start(
        machine: &Machine,
        keys: KeyStore,
        credentials: Credentials,
        record: NodeRecord,
        start: Option<Start>,
    ) -> Result<Member, MemberError> {
        let identity = Arc::new(TlsIdentity::new(credentials, machine.clock.clone())?);
        let detour = addr::detour(&record.advertise_addr, &record.listen_addr);
        let connector = Connector::new(identity.clone(), detour);
        let candidate =
            Candidate { machine, keys: &keys, identity: &identity, connector: &connector, agent: None };
        // A node whose manager cannot start still runs its containers; upkeep starts the manager later.
        let dir = machine.state.join("manager");
        let goes_on = start.is_none() && Manager::knows_its_group(&dir).unwrap_or(true);
        let manager = match identity.own().role {
            CertRole::Manager => match candidate.start(&record, start).await {
                Ok(role) => Some(role),
                // The agent learns whether the node still is a manager; upkeep then tries again, or makes it a worker.
                Err(MemberError::JoinGroup(why)) => {
                    tracing::info!(error = why, "manager cannot join the raft group yet, will retry");
                    None
                }
                Err(e) if goes_on => {
                    let why = chain(&e);
                    tracing::error!(error = why, "this manager cannot resume its role");
                    machine.manager_calls.set_trouble(Some(not_running(&why)));
                    None
                }
                Err(e) => return Err(e),
            },
            CertRole::Worker | CertRole::Admin => {
                data_key::remove(machine, &keys)?;
                None
            }
        };
        let stop = CancellationToken::new();
        // The log of a manager that was removed from the Raft group still contains addresses for its agent.
        let group = manager.as_ref().map(ManagerRole::group_addrs).unwrap_or_default();
        let (agent, agent_task) = start_agent(machine, connector.clone(), &record, group, &stop)?;
        machine.manager_calls.set_place(Some(Place::new(&agent, &record.advertise_addr)));
        let (not_renewed, confirmed) = (None, None);
        let mut active = Member {
            record,
            identity,
            agent,
            manager,
            worker_port: WorkerPort::default(),
            not_renewed,
            confirmed,
            successors: Vec::new(),
            connector,
            keys,
            agent_task,
            stop,
        };
        active.follow_port(machine).await;
        Ok(active)
    }

    /// Opens or closes the port for other nodes of a node that is no manager.
    async fn follow_port(&mut self, machine: &Machine) {
        if self.manager.is_none() {
            return self.worker_port.follow(machine, &self.identity, &self.record, &self.agent).await;
        }
        self.agent.layers().set_port(Some(self.record.advertise_addr.clone()));
    }

    /// The role in the certificate.
    pub(crate) fn role(&self) -> Role {
        match self.identity.own().role {
            CertRole::Manager => Role::Manager,
            CertRole::Worker | CertRole::Admin => Role::Worker,
        }
    }

    /// Requests a new certificate, with the role that this node has according to the managers. An expired certificate
    /// is sufficient: it still proves the identity of the node.
    ///
    /// If the certificates of all managers have expired, no manager accepts another one: then each signs its own.
    pub(crate) async fn renew(&mut self, now: Timestamp) -> Result<(), MemberError> {
        let renewed = self.try_renew(now).await;
        self.not_renewed = renewed.as_ref().err().map(ToString::to_string);
        renewed
    }

    async fn try_renew(&self, now: Timestamp) -> Result<(), MemberError> {
        let mut failures = Vec::new();
        let mut is_removed = false;
        for (addr, channel) in self.authority_channels() {
            match join::renew(channel, &self.identity.credentials()).await {
                Ok(credentials) => return self.use_certificate(credentials),
                Err(e) => {
                    is_removed |= e.is_removal();
                    failures.push(format!("{addr}: {}", chain(&e)));
                }
            }
        }
        let signs = self.identity.own().expires < now && !is_removed;
        if let Some(role) = self.manager.as_ref().filter(|_| signs) {
            match join::renew_own(&role.manager, &self.identity.credentials()) {
                Ok(credentials) => return self.use_certificate(credentials),
                Err(e) => failures.push(chain(&e)),
            }
        }
        Err(MemberError::Renew(match failures.is_empty() {
            true => "no manager is known".to_owned(),
            false => failures.join("; "),
        }))
    }

    fn use_certificate(&self, credentials: Credentials) -> Result<(), MemberError> {
        self.identity.check(&credentials)?;
        // Saved before it is used: after a crash the old one would be refused for a new role.
        self.keys.save_credentials(&credentials)?;
        self.identity.update(credentials)?;
        self.connector.forget();
        Ok(())
    }

    /// Returns `host:port` of the managers known to this node.
    pub(crate) fn managers(&self) -> Vec<String> {
        let learned = self.agent.status().borrow().managers.clone();
        match &self.manager {
            Some(role) => role.manager.manager_addrs(),
            None if learned.is_empty() => self.record.managers.clone(),
            None => learned,
        }
    }

    /// Starts or stops the manager, according to the role in the certificate.
    pub(crate) async fn follow_role(&mut self, machine: &Machine) -> Result<(), MemberError> {
        match (self.role(), self.manager.is_some()) {
            (Role::Manager, false) => {
                self.worker_port.close().await;
                let mut record = self.record.clone();
                record.managers = self.managers();
                match self.candidate(machine).start(&record, None).await {
                    Ok(role) => {
                        self.manager = Some(role);
                        tracing::info!("this node is now a manager");
                    }
                    Err(MemberError::Demoted) => tracing::info!("node was demoted and remains a worker"),
                    Err(e) => return Err(e),
                }
            }
            (Role::Worker, true) => {
                self.keep_last_state(machine).await?;
                self.record.managers = self.managers();
                self.record.was_manager = true;
                machine.state.save(&self.record)?;
                self.stop_manager(machine).await;
                data_key::remove(machine, &self.keys)?;
                tracing::info!("this node is now a worker");
            }
            // A manager whose log was damaged may have left the folder.
            (Role::Worker, false) => data_key::remove(machine, &self.keys)?,
            (Role::Manager, true) => {}
        }
        self.follow_port(machine).await;
        Ok(())
    }

    /// Returns a future that checks whether this manager was removed from the Raft group; `None` if there is no reason
    /// to check.
    pub(crate) fn is_outside(&self) -> Option<BoxFuture<'static, Option<Outside>>> {
        let agent = self.agent.status().borrow().clone();
        let stays = agent.node.is_some_and(|n| n.role == Role::Manager && n.spec.role == Role::Manager);
        let role = self.manager.as_ref().filter(|_| stays)?;
        role.is_outside(&self.record, &self.connector, agent.manager)
    }

    /// Makes a manager join again after it was removed from the Raft group while it was away, and then promoted again
    /// before it learned of that. Its old log is useless and is deleted.
    pub(crate) async fn rejoin(&mut self, machine: &Machine, outside: Outside) -> Result<(), MemberError> {
        // The manager may have changed since the check began.
        if !self.manager.as_ref().is_some_and(|role| role.is_still(outside, &self.record)) {
            return Ok(());
        }
        let agent = self.agent.status().borrow().clone();
        tracing::info!("manager was removed from the raft group: rejoining");
        self.record.managers = agent.managers;
        machine.state.save(&self.record)?;
        self.stop_manager(machine).await;
        remove_folder(machine.state.join("manager"))?;
        self.follow_role(machine).await
    }

    fn candidate<'a>(&'a self, machine: &'a Machine) -> Candidate<'a> {
        Candidate {
            machine,
            keys: &self.keys,
            identity: &self.identity,
            connector: &self.connector,
            agent: Some(self.agent.status()),
        }
    }

    /// Restarts a manager whose log failed (mostly because of a full disk).
    pub(crate) async fn restart_manager(&mut self, machine: &Machine) -> Result<(), MemberError> {
        self.stop_manager(machine).await;
        let started = self.candidate(machine).start(&self.record, Some(Start::Restart)).await?;
        self.manager = Some(started);
        Ok(())
    }

    async fn stop_manager(&mut self, machine: &Machine) {
        if let Some(role) = self.manager.take() {
            machine.manager_calls.set(None);
            role.stop().await;
        }
    }

    /// Stops the agent and the manager. Containers keep running, and the cluster is not notified.
    pub(crate) async fn pause(mut self, machine: &Machine) {
        self.stop.cancel();
        self.stop_manager(machine).await;
        self.worker_port.close().await;
        ended(self.agent_task.await);
    }

    /// Leaves the cluster: the manager is removed from the Raft group, containers are stopped, the managers are
    /// notified, and all state is deleted. Returns a warning if the other managers are left in a bad state.
    pub(crate) async fn leave(mut self, machine: &Machine) -> Result<Option<String>, MemberError> {
        let mut warning = None;
        let agent = self.agent.status().borrow().clone();
        if let Some(role) = self.manager.as_ref().filter(|_| !agent.removed && !agent.is_copy) {
            let others = self.managers().into_iter().filter(|addr| *addr != self.record.advertise_addr);
            let others: Vec<String> = others.collect();
            warning = step_down(role, self.record.node(), &self.connector, &others).await;
        }
        // Containers are removed from here on: without this mark, a node that restarts after a crash would run finished
        // tasks again.
        self.record.leaving = true;
        if let Err(e) = machine.state.save(&self.record) {
            tracing::warn!(error = %chain(&e), "cannot record that this node is leaving: a restart now would undo it");
        }
        self.agent.leave();
        ended((&mut self.agent_task).await);
        self.stop_manager(machine).await;
        self.worker_port.close().await;
        machine.manager_calls.set_place(None);
        self.keys.clear()?;
        machine.state.clear()?;
        Ok(warning)
    }
}

/// Returns the text for API calls and `info` when the manager does not run.
pub(crate) fn not_running(why: &str) -> String {
    format!("This node is a swarm manager, but its manager is not running: {why}")
}

fn remove_folder(path: std::path::PathBuf) -> Result<(), StateDirError> {
    if_exists(std::fs::remove_dir_all(&path)).map_err(|e| StateDirError::Write(path, e))?;
    Ok(())
}
