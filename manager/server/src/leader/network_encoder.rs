//! Encodes each change of a network once, however many nodes get it.

use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use swarm_proto::v1;
use swarm_types::network::set::{NetworkChange, NetworksMessage};

/// Entries below which outdated ones are not looked for.
const FEW: usize = 1024;

type Part = Arc<dyn Any + Send + Sync>;

/// Encoded peers, endpoints and services. The core shares one `Arc` between all messages with such a part, and never uses it
/// for two networks.
#[derive(Default)]
pub(super) struct NetworkEncoder {
    /// By the address of the part, which is not reused while the entry holds it.
    encoded: HashMap<usize, (Part, Bytes)>,
    /// Number of entries after the last removal of outdated ones.
    in_use: usize,
}

impl NetworkEncoder {
    pub(super) fn encode(&mut self, message: &NetworksMessage) -> v1::Networks {
        if self.encoded.len() > FEW.max(self.in_use * 2) {
            self.encoded.retain(|_, (part, _)| Arc::strong_count(part) > 1);
            self.in_use = self.encoded.len();
        }
        v1::Networks::with_encoder(message, |change| match change {
            NetworkChange::PutPeer(peer) => self.shared(peer, change),
            NetworkChange::PutEndpoint(_, endpoint) => self.shared(endpoint, change),
            NetworkChange::PutService(_, service) => self.shared(service, change),
            NetworkChange::PutSelf(_)
            | NetworkChange::PutNetwork(_)
            | NetworkChange::RemovePeer(_)
            | NetworkChange::RemoveNetwork(_)
            | NetworkChange::RemoveEndpoint(..)
            | NetworkChange::RemoveService(..) => v1::Networks::encode_change(change),
        })
    }

    fn shared<T: Any + Send + Sync>(&mut self, part: &Arc<T>, change: &NetworkChange) -> Bytes {
        let entry = self.encoded.entry(Arc::as_ptr(part).addr());
        entry.or_insert_with(|| (part.clone(), v1::Networks::encode_change(change))).1.clone()
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::network::set::TaskEndpoint;
    use swarm_types::task::assignment::AssignmentsKind;

    use super::*;

    fn message(weight: u32) -> NetworksMessage {
        let endpoint = Arc::new(TaskEndpoint { weight, ..TaskEndpoint::default() });
        let changes = vec![NetworkChange::PutEndpoint("net".into(), endpoint)];
        NetworksMessage { kind: AssignmentsKind::Complete, results_in: 1, changes }
    }

    #[test]
    fn a_part_is_encoded_once_and_forgotten_after_its_use() {
        let (mut encoder, kept) = (NetworkEncoder::default(), message(0));
        let first = encoder.encode(&kept);
        for weight in 1..5000 {
            assert_eq!(encoder.encode(&message(weight)), v1::Networks::from(&message(weight)));
        }
        assert_eq!(encoder.encode(&kept).changes[0].as_ptr(), first.changes[0].as_ptr());
        assert!(encoder.encoded.len() <= FEW + 1, "{}", encoder.encoded.len());
    }
}
