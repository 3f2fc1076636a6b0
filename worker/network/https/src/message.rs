//! Messages between the daemon and the proxy's process.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::access_log::Lines;
use crate::counter::Counters;
use crate::route::Routes;

/// Message of the daemon. Each gets one [`Reply`].
#[derive(Serialize, Deserialize)]
pub enum Request {
    /// Changes nothing.
    Hello,
    /// Replaces all routes. Certificates of names without a route are forgotten.
    Routes(Routes),
    /// Adds a certificate, or replaces that of its name.
    Certificate(Certificate),
    /// Sets the name of this node for the log of requests.
    Node(String),
    /// Replaces the second part of the answers to challenges of authorities.
    ChallengeKey(String),
    /// Replaces the names that an authority verifies by TLS, each with the SHA-256 that it expects, as a hexadecimal text.
    TlsChallenges(BTreeMap<String, String>),
    /// Returns all certificates with their keys, for the process of another version that takes over.
    HandOver,
    /// Replaces the listening sockets: those of HTTP and HTTPS come with the message, in this order.
    Listen,
    /// Returns the numbers of all services.
    Counters,
    /// Returns requests to a service, from a position in the log on.
    Log {
        /// Name of the service.
        service: String,
        /// Position: that of an earlier answer, or 0.
        from: u64,
        /// Most requests in the answer.
        most: usize,
    },
    /// Accepts no more connections, completes the requests under way, and ends.
    Stop,
}

/// Certificate of a domain with its private key.
#[derive(Clone, Serialize, Deserialize)]
pub struct Certificate {
    /// Host name; may be a wildcard.
    pub name: String,
    /// Certificates in DER, that of the name first.
    #[serde(with = "chain")]
    pub chain: Vec<Vec<u8>>,
    /// Private key in PKCS#8. Secret.
    #[serde(with = "octets")]
    pub key: Vec<u8>,
    /// End of the certificate, in milliseconds since 1970.
    pub expires_ms: u64,
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Certificate({} until {})", self.name, self.expires_ms)
    }
}

/// State of the process after a message.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Reply {
    /// Program that the process runs: see [`swarm_sys::build::own_file`].
    pub build: String,
    /// True if it has listening sockets.
    pub listens: bool,
    /// Names with a certificate, and the end of it in milliseconds since 1970.
    pub certificates: BTreeMap<String, u64>,
    /// Answer to [`Request::HandOver`]. The listening sockets come with it, as open files.
    pub handed_over: Vec<Certificate>,
    /// Reason why the message had no effect; empty: it had.
    pub error: String,
    /// Answer to [`Request::Counters`], by the name of the service.
    #[serde(default)]
    pub counters: BTreeMap<String, Counters>,
    /// Answer to [`Request::Log`].
    #[serde(default)]
    pub log: Lines,
}

mod octets {
    //! Octets as a hexadecimal text.

    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(octets: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&hex::encode(octets))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        hex::decode(String::deserialize(from)?).map_err(D::Error::custom)
    }
}

mod chain {
    //! Certificates as hexadecimal texts.

    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(chain: &[Vec<u8>], to: S) -> Result<S::Ok, S::Error> {
        chain.iter().map(hex::encode).collect::<Vec<_>>().serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Vec<u8>>, D::Error> {
        let texts = Vec::<String>::deserialize(from)?;
        texts.iter().map(|text| hex::decode(text).map_err(D::Error::custom)).collect()
    }
}
