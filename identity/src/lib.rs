//! Identity of nodes: keys, certificates, join tokens, roles, and the TLS settings made from them.
//!
//! The subject of a certificate has three attributes: CN = node id, OU = role, O = cluster id. [`ca::RootCa`] issues
//! certificates, [`peer::PeerIdentity`] reads them, [`tls::TlsIdentity`] presents and verifies them on a connection,
//! [`pin::PinnedClient`] trusts a cluster for the first time by the digest in a join token.
//!
//! Independent of RPCs and tasks. The only module that accesses the disk is [`key_store`].

mod any_node;
mod dates;

pub mod base36;
pub mod ca;
pub mod credentials;
pub mod csr;
pub mod digest;
pub mod file_key;
pub mod handshake;
pub mod key_store;
pub mod login_token;
pub mod peer;
pub mod pin;
pub mod renewal;
pub mod role;
pub mod server_certificate;
pub mod tls;
pub mod token;

mod verifier;
