//! Objects that the files declare as external, and that the cluster lacks.

use std::collections::BTreeSet;

use swarm_types::data::DataKind;

use super::Cluster;
use crate::specs::{External, NAMESPACE_LABEL};

pub(super) fn missing(external: &External, stack: &str, cluster: &Cluster) -> Option<String> {
    let (noun, name, is_there, create) = match external {
        External::Network(name) => {
            let by_id = cluster.networks.iter().any(|network| network.id.as_str() == name);
            ("network", name, by_id || cluster.network_named(name).is_some(), "network create")
        }
        // The first task that mounts it creates it, as in Docker.
        External::Volume(_) => return None,
        External::Data(kind, name) => {
            let create = if *kind == DataKind::Secret { "secret create" } else { "config create" };
            (kind.as_str(), name, cluster.data_named(*kind, name).is_some(), create)
        }
    };
    // Such a user can use no other names.
    let label = match name.starts_with(&format!("{stack}_")) {
        true => format!("; a user who is limited to stacks must add `--label {NAMESPACE_LABEL}={stack}`"),
        false if cluster.is_limited && !is_there => {
            return Some(format!(
                "{noun} {name:?} is declared as external, but could not be found: your certificate is limited to \
                 stacks, and cannot use objects outside of them; have an admin deploy this stack, or remove it from the files"
            ));
        }
        false => String::new(),
    };
    (!is_there).then(|| {
        format!(
            "{noun} {name:?} is declared as external, but could not be found: create it first (`swarmctl {create} {name}`){label}"
        )
    })
}

/// Returns a note for each external volume that does not exist yet.
pub(super) fn new_volumes(external: &BTreeSet<External>, cluster: &Cluster) -> Vec<String> {
    let note = |external: &External| match external {
        External::Volume(name) if cluster.volume_named(name).is_none() => Some(format!(
            "volume {name} is declared as external and does not exist yet: the first task that mounts it creates it, empty"
        )),
        External::Volume(_) | External::Network(_) | External::Data(..) => None,
    };
    external.iter().filter_map(note).collect()
}
