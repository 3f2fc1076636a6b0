//! Change of the cluster's certificate authority, as seen by a node.

use swarm_identity::credentials::certs_from_pem;
use swarm_manager_server::Peers;
use swarm_proto::Traffic;
use swarm_sys::error::chain;
use swarm_types::time::Timestamp;
use tonic::transport::Channel;

use super::{Member, MemberError};
use crate::join;

impl Member {
    /// Returns the managers that can issue a certificate. The one that the agent has a session with comes first. A manager
    /// that was removed from the Raft group while it was away, or whose cluster was restored elsewhere, only knows the
    /// members and roles of that time.
    fn authorities(&self) -> Vec<String> {
        let agent = self.agent.status().borrow().clone();
        let mut all: Vec<String> = agent.manager.into_iter().collect();
        for addr in self.managers().into_iter().chain(agent.managers) {
            if !all.contains(&addr) {
                all.push(addr);
            }
        }
        all
    }

    /// Returns a connection to each manager that can issue a certificate, with its address.
    pub(crate) fn authority_channels(&self) -> Vec<(String, Channel)> {
        let channel = |addr: &String| Peers::channel(self.connector.as_ref(), addr, None, Traffic::Calls);
        self.authorities().into_iter().map(|addr| (addr.clone(), channel(&addr))).collect()
    }

    /// Trusts the authorities that the leader names, and confirms the next one if there are two. When all nodes have done
    /// so, the leader names only that one.
    pub(crate) async fn follow_authorities(&mut self, now: Timestamp) -> Result<(), MemberError> {
        let status = self.agent.status().borrow().clone();
        let Ok(named) = certs_from_pem(&status.root_cert_pem) else { return Ok(()) };
        let Some(next) = named.last() else { return Ok(()) };
        if named != self.identity.credentials().roots {
            self.renew(now).await?;
            if named != self.identity.credentials().roots {
                return Err(MemberError::Renew(
                    "the manager does not have the current cluster state yet".into(),
                ));
            }
            tracing::info!(authorities = named.len(), "node trusts the current cluster CAs");
        }
        if named.len() == 1 || self.confirmed.as_ref() == Some(next) {
            return Ok(());
        }
        let leader = status.manager.ok_or_else(|| MemberError::Renew("no leader is known".into()))?;
        let channel = Peers::channel(self.connector.as_ref(), &leader, None, Traffic::Calls);
        let confirmed = join::confirm(channel, next).await;
        confirmed.map_err(|e| MemberError::Renew(format!("{leader}: {}", chain(&e))))?;
        self.confirmed = Some(next.clone());
        Ok(())
    }
}
