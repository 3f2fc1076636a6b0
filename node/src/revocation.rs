//! Ends connections from other machines when the certificate of the client no longer counts: it was revoked or has ended, its
//! authority was replaced, or the node was removed from the cluster. The certificate was verified when the connection was
//! made, which may be long ago.

use std::sync::Arc;
use std::time::Duration;

use swarm_identity::handshake;
use swarm_identity::tls::TlsIdentity;
use swarm_manager_server::Peer;
use swarm_manager_server::call::authorize;
use swarm_proto::callers::Caller;
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tonic::Status;

use crate::api_router::ManagerCalls;

/// Interval in which the certificate of an open connection is checked. The lists are in this manager's memory.
const PERIOD: Duration = Duration::from_secs(1);
/// The same for the workers of a large cluster. The leader closes the session of a removed node at once, and refuses its calls.
const LARGE_PERIOD: Duration = Duration::from_secs(10);
/// Time in which the client gets the reason. If it connects again, it gets it once more.
const FAREWELL: Duration = Duration::from_secs(2);

/// The client of a connection.
pub(crate) struct Client {
    peer: Peer,
    manager: ManagerCalls,
    /// Returns false when the authority that issued the certificate no longer counts.
    is_trusted: Box<dyn FnMut() -> bool + Send>,
}

impl Client {
    pub(crate) fn of(
        stream: &TlsStream<TcpStream>,
        peer: &Peer,
        identity: &Arc<TlsIdentity>,
        manager: &ManagerCalls,
    ) -> Client {
        let (chain, identity) = (handshake::chain_of(stream), Arc::clone(identity));
        let mut verified = identity.server_config();
        let is_trusted = move || {
            let now = identity.server_config();
            // The authorities change only with these settings.
            let is_trusted = Arc::ptr_eq(&verified, &now) || identity.trusts_client(&chain);
            verified = now;
            is_trusted
        };
        // Nodes get another certificate while the authority changes, and their connections go on.
        let is_trusted: Box<dyn FnMut() -> bool + Send> =
            if peer.caller == Caller::Admin { Box::new(is_trusted) } else { Box::new(|| true) };
        Client { peer: peer.clone(), manager: manager.clone(), is_trusted }
    }

    /// Serves the client with `serve` until that ends, or the certificate no longer counts.
    pub(crate) async fn serve_while_valid(mut self, serve: impl Future<Output = ()>) {
        let (access, addr) = (self.peer.access.clone(), self.peer.remote);
        let refused = async {
            let status = self.refusal().await;
            if let Some(access) = access {
                access.end(status.clone());
            }
            tokio::time::sleep(FAREWELL).await;
            status
        };
        tokio::select! {
            () = serve => {}
            status = refused => {
                tracing::info!(peer.addr = ?addr, reason = status.message(), "connection closed");
            }
        }
    }

    /// Returns the reason why the cluster refuses the client, as soon as there is one.
    async fn refusal(&mut self) -> Status {
        loop {
            // Without the cluster's state, this node answers no call that needs it.
            if let Some(members) = self.manager.members()
                && let Err(status) = authorize::check_certificate(&self.peer, members.as_ref())
            {
                return status;
            }
            if !(self.is_trusted)() {
                return Status::unauthenticated(
                    "the CA that issued the certificate was replaced: create a new certificate with \
                     `swarmctl admin-cert` on a manager",
                );
            }
            let is_one_of_many = self.peer.caller == Caller::Worker
                && self.manager.members().is_some_and(|members| members.is_large());
            tokio::time::sleep(if is_one_of_many { LARGE_PERIOD } else { PERIOD }).await;
        }
    }
}
