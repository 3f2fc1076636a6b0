//! [`NetworkRecords`]: records on disk of the networks that this node has alone. Each has a file named after its id, with a
//! message of `objects.proto`.

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use prost::Message;
use swarm_proto::v1;
use swarm_sys::file::{self, Durability};
use swarm_types::id::NetworkId;
use swarm_types::network::Network;
use swarm_types::network::node_network::is_of_node;

/// Folder of the record files.
#[derive(Debug)]
pub(crate) struct NetworkRecords(PathBuf);

impl NetworkRecords {
    /// Opens the folder, which is created if necessary, and returns the networks in it. A damaged file is left alone: the
    /// network is missing until a user creates it again.
    ///
    /// # Errors
    /// The folder cannot be used.
    pub(crate) fn open(dir: PathBuf) -> io::Result<(Self, Vec<Network>)> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        let mut all = Vec::new();
        for path in file::complete_files(&dir)? {
            let wire = v1::Network::decode(fs::read(&path)?.as_slice()).ok();
            match wire.and_then(|wire| Network::try_from(wire).ok()).filter(|found| is_of_node(found.id)) {
                Some(network) => all.push(network),
                None => tracing::warn!(file = %path.display(), "network record is damaged, ignoring it"),
            }
        }
        Ok((Self(dir), all))
    }

    /// Writes the record of a network.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(crate) fn keep(&self, network: &Network) -> io::Result<()> {
        let record = v1::Network::from(network).encode_to_vec();
        file::replace_reserved(&self.0.join(network.id.as_str()), &record, Durability::Committed)
    }

    /// Removes the record of a network. Succeeds if there is none.
    ///
    /// # Errors
    /// The file cannot be removed.
    pub(crate) fn forget(&self, id: NetworkId) -> io::Result<()> {
        file::remove_if_exists(&self.0.join(id.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::id::{IdSource, Seed};
    use swarm_types::network::node_network::new_id;
    use swarm_types::network::{NetworkDriver, Subnet};

    use super::*;

    #[test]
    fn networks_come_back_and_a_damaged_record_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let (records, none) = NetworkRecords::open(dir.path().join("networks")).unwrap();
        assert_eq!(none, []);
        let mut ids = IdSource::new(Seed(1));
        let mut network = Network { id: new_id(&mut ids), ..Network::default() };
        network.spec.annotations.name = "front".into();
        network.spec.driver = NetworkDriver::Bridge;
        network.spec.options =
            [("com.docker.network.bridge.enable_icc".to_owned(), "false".to_owned())].into();
        let (net, gateway) = ("172.18.0.0/16".parse().unwrap(), "172.18.0.1".parse().unwrap());
        network.subnets.push(Subnet { net, gateway, range: net, reserved: Vec::new() });
        records.keep(&network).unwrap();
        let other = Network { id: new_id(&mut ids), ..network.clone() };
        records.keep(&other).unwrap();
        records.forget(other.id).unwrap();
        records.forget(other.id).unwrap();
        fs::write(dir.path().join("networks/half"), "\n").unwrap();
        let (_, found) = NetworkRecords::open(dir.path().join("networks")).unwrap();
        assert_eq!(found, [network]);
        assert!(dir.path().join("networks/half").exists());
    }
}
