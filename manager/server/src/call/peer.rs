//! Identity of a connection's client: verified once, when the connection is made, and attached to every call on it.

use std::net::SocketAddr;

use swarm_identity::peer::PeerIdentity;
use swarm_identity::role::Role;
use swarm_proto::callers::Caller;
use swarm_types::time::Timestamp;

use crate::call::access::Access;

/// Identity of the client of a connection.
#[derive(Debug, Clone)]
pub struct Peer {
    /// Kind of caller that the connection proves.
    pub caller: Caller,
    /// Content of the client's certificate, if it has one.
    pub identity: Option<PeerIdentity>,
    /// Address of the client, on a network connection.
    pub remote: Option<SocketAddr>,
    /// Access of an admin on another machine, which can be revoked. The calls of nodes are short, or end when the managers
    /// remove the node.
    pub access: Option<Access>,
}

impl Peer {
    /// Returns the identity of a client on the local socket: the file's permissions admit only root and group `swarm`.
    pub fn local() -> Self {
        Peer { caller: Caller::Admin, identity: None, remote: None, access: None }
    }

    /// Returns the identity of the web interface's server on its socket for logins.
    pub fn web_server() -> Self {
        Peer { caller: Caller::WebServer, ..Peer::local() }
    }

    /// Returns the identity of a client that connects over the network at `now`, with the certificate that the
    /// handshake verified, if any.
    pub fn remote(addr: SocketAddr, identity: Option<PeerIdentity>, now: Timestamp) -> Self {
        let caller = match identity.as_ref() {
            None => Caller::Anyone,
            Some(peer) if peer.expires < now => Caller::Expired,
            Some(peer) => match peer.role {
                Role::Worker => Caller::Worker,
                Role::Manager => Caller::Manager,
                Role::Admin => Caller::Admin,
            },
        };
        let access = (caller == Caller::Admin).then(Access::default);
        Peer { caller, identity, remote: Some(addr), access }
    }
}
