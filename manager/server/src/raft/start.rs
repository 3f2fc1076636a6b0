//! [`Start`]: the initial state of a manager, and the first entries of its log.

use std::path::Path;

use swarm_manager_core::backup::restore::Restoring;
use swarm_manager_core::control::cluster::Founding;
use swarm_manager_core::store::Draft;
use swarm_manager_core::{backup, control};
use swarm_manager_raft::node::Founder;
use swarm_manager_raft::{RaftNode, Settings as RaftSettings};
use swarm_proto::v1;
use swarm_types::cluster::UnlockKey;

use crate::backup::Loaded;
use crate::codec;
use crate::manager::{ManagerError, Settings};
use crate::shared::Shared;

/// Initial state of a manager.
pub enum Start {
    /// The first manager of a new cluster.
    Found(Box<Founding>),
    /// One more manager; contains the leader's answer to `JoinGroup`.
    Join(v1::JoinGroupResponse),
    /// The state that it had before.
    Restart,
    /// The state that it had before, but without the other managers, which are lost for good.
    Alone,
    /// The first manager of a cluster that is restored from a backup.
    Restore(Box<Loaded>, Box<Restoring>),
}

impl Start {
    /// Returns the unlock key of the cluster that this manager is new in; none for one that restarts.
    pub fn unlock_key(&self) -> UnlockKey {
        match self {
            Start::Found(founding) => founding.unlock_key.clone(),
            Start::Join(answer) => {
                UnlockKey { text: answer.unlock_key.clone(), version: answer.unlock_key_version }
            }
            Start::Restore(loaded, _) => {
                loaded.view().cluster().map(|cluster| cluster.unlock_key.clone()).unwrap_or_default()
            }
            Start::Restart | Start::Alone => UnlockKey::default(),
        }
    }
}

pub(crate) fn raft_settings(
    settings: &Settings,
    start: &Start,
    dir: &Path,
) -> Result<RaftSettings, ManagerError> {
    Ok(match start {
        Start::Found(_) => RaftSettings::found(settings.node, settings.addr.clone(), settings.seed),
        Start::Restore(loaded, _) => {
            let founder = Founder {
                node_id: settings.node,
                address: settings.addr.clone(),
                begins_at: loaded.log_begin(settings.clock.now()),
            };
            RaftSettings { founder: Some(founder), ..RaftSettings::new(1, settings.seed) }
        }
        Start::Restart | Start::Alone => {
            let id = RaftNode::stored_id(dir)?.ok_or_else(|| ManagerError::NoLog(dir.to_owned()))?;
            let alone = matches!(start, Start::Alone);
            RaftSettings { alone, ..RaftSettings::new(id, settings.seed) }
        }
        Start::Join(answer) => RaftSettings {
            known: answer.members.iter().map(member_in).collect::<Result<_, _>>()?,
            ..RaftSettings::new(answer.raft_id, settings.seed)
        },
    })
}

fn member_in(member: &v1::Member) -> Result<swarm_manager_raft::Member, ManagerError> {
    use swarm_manager_raft::MemberRole;
    Ok(swarm_manager_raft::Member {
        raft_id: member.raft_id,
        node_id: member.node_id.parse().map_err(|_| ManagerError::Answer(member.node_id.clone()))?,
        address: member.addr.clone(),
        role: if member.learner { MemberRole::Learner } else { MemberRole::Voter },
    })
}

/// Writes the first objects of a new cluster.
pub(crate) async fn found(shared: &Shared, founding: Founding) -> Result<(), ManagerError> {
    let mut status = shared.raft.watch();
    // An error means that Raft has stopped: the proposal below fails then.
    drop(status.wait_for(|s| s.is_leader() || s.stopped).await);
    let mut draft = Draft::new(shared.state.view(), shared.now());
    control::cluster::found(&mut draft, founding).map_err(|e| ManagerError::Refused(e.to_string()))?;
    let verdict =
        shared.propose(codec::encode(&draft.into_transaction())).await.map_err(ManagerError::Found)?;
    verdict.map_err(|e| ManagerError::Refused(e.to_string()))
}

/// Changes the state of a backup into that of a cluster with this manager.
pub(crate) async fn restore(shared: &Shared, restoring: &Restoring) -> Result<(), ManagerError> {
    let mut status = shared.raft.watch();
    // If Raft has stopped, the write below fails.
    drop(status.wait_for(|s| s.is_leader() || s.stopped).await);
    let written = shared.write(|draft, _| backup::restore::restore(draft, restoring.clone())).await;
    written.map_err(|e| ManagerError::Restore(e.message().to_owned()))
}
