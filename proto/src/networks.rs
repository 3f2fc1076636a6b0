//! The message `Networks` of `dispatcher.proto`, written by hand so that its changes stay encoded.
//!
//! A change goes to every node of its network. The leader encodes it once, and the messages share the bytes.

use bytes::Bytes;

/// A complete network set, or the changes since the last message.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Networks {
    /// Number of the previous message; `None` for a complete set.
    #[prost(uint64, optional, tag = "1")]
    pub applies_to: Option<u64>,
    /// Number of this message.
    #[prost(uint64, tag = "2")]
    pub results_in: u64,
    /// Each is an encoded [`NetworkChange`](crate::v1::NetworkChange).
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub changes: Vec<Bytes>,
}
