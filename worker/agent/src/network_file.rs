//! The network set on disk, which a starting daemon uses until a manager answers.
//!
//! The file contains a magic number, a checksum, and the set as one complete message of the wire format. It
//! is not synced, because the managers send again whatever is missing after a power cut.

use std::fs;
use std::io;
use std::path::Path;

use prost::Message;
use swarm_proto::v1;
use swarm_sys::file::{self, Durability};
use swarm_types::network::set::{NetworkSet, NetworksMessage};
use swarm_types::task::assignment::AssignmentsKind;
use tracing::warn;

const MAGIC: &[u8; 8] = b"SWNETWS1";
const SUM_BYTES: usize = 4;

/// Writes the set to `path`.
pub(crate) fn write(path: &Path, set: &NetworkSet) -> io::Result<()> {
    let message = NetworksMessage {
        kind: AssignmentsKind::Complete,
        results_in: set.version,
        changes: set.to_changes(),
    };
    let content = v1::Networks::from(&message).encode_to_vec();
    let sum = crc32fast::hash(&content).to_le_bytes();
    file::replace(path, &[&MAGIC[..], &sum, &content].concat(), Durability::ThisBoot)
}

/// Returns the stored set; `None` if there is none or it cannot be read.
pub(crate) fn read(path: &Path) -> Option<NetworkSet> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return None,
        Err(e) => {
            warn!(file = %path.display(), error = %e, "cannot read the stored networks, waiting for the managers");
            return None;
        }
    };
    let set = decode(&bytes);
    if set.is_none() {
        warn!(file = %path.display(), "stored networks file is damaged, waiting for the managers");
    }
    set
}

fn decode(bytes: &[u8]) -> Option<NetworkSet> {
    let (sum, content) = bytes.strip_prefix(MAGIC.as_slice())?.split_at_checked(SUM_BYTES)?;
    if u32::from_le_bytes(sum.try_into().ok()?) != crc32fast::hash(content) {
        return None;
    }
    let message = NetworksMessage::try_from(v1::Networks::decode(content).ok()?).ok()?;
    let mut set = NetworkSet::default();
    set.take(&message);
    Some(set)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use swarm_types::network::set::{Peer, SelfPart};

    fn set() -> NetworkSet {
        let own = SelfPart { node: "n1".into(), index: 3, ..SelfPart::default() };
        let peer = Peer {
            node: "n2".into(),
            index: 4,
            addr: [10, 0, 0, 2].into(),
            entry: vec![],
            keys: vec!["k".into()],
            tunnel_port: 4790,
            host_addrs: Vec::new(),
            listeners: Default::default(),
        };
        let mut set = NetworkSet { version: 9, own: Some(Arc::new(own)), ..NetworkSet::default() };
        set.peers.insert(peer.node, Arc::new(peer));
        set
    }

    #[test]
    fn comes_back_the_same_and_damage_anywhere_is_seen() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("networks");
        assert_eq!(read(&path), None);
        write(&path, &set()).unwrap();
        assert_eq!(read(&path), Some(set()));
        let whole = fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut bad = whole.clone();
            bad[at] ^= 0x40;
            fs::write(&path, &bad).unwrap();
            assert_eq!(read(&path), None, "damage at {at}");
            fs::write(&path, &whole[..at]).unwrap();
            assert_eq!(read(&path), None, "cut at {at}");
        }
        write(&path, &NetworkSet::default()).unwrap();
        assert_eq!(read(&path), Some(NetworkSet::default()));
    }
}
