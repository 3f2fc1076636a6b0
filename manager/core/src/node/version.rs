//! Cluster version: raises it when all nodes are upgraded, and refuses what needs it earlier, and nodes below it.
//!
//! Reads:   the cluster; the states, roles and versions of nodes.
//! Writes:  Cluster.version; the version that a refused node has reported.
//! Never:   lowers the version; raises it while a node may still run the previous release.
//! Start:   [`plan`], [`require`].

use swarm_types::cluster::Cluster;
use swarm_types::cluster::version::{self, Version};
use swarm_types::id::NodeId;
use swarm_types::node::{Node, NodeDescription};

use crate::control::Denied;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Draft, View};

/// Returns the version of the cluster.
pub fn of(view: &View) -> Version {
    view.cluster().map_or_default(|cluster| cluster.version).effective()
}

/// Raises the version to that of this release, if no node holds it back.
pub(crate) fn plan(plan: &mut Plan) {
    let Some(stored) = plan.cluster().filter(|cluster| cluster.version < Version::CURRENT) else { return };
    if !plan.is_full() && !plan.nodes().any(|node| version::holds_back(node)) {
        let raised = Cluster { version: Version::CURRENT, ..Cluster::clone(stored) };
        plan.put_cluster(raised, Reason::NodesUpgraded);
    }
}

/// Denies something that the previous release would mistake. New fields of requests need no call, because they have stamps: this
/// is for new values of a text, and new kinds of objects. The next release deletes each call.
///
/// # Errors
/// Fails until the cluster has the version of this release.
pub fn require(view: &View, what: &str) -> Result<(), Denied> {
    (of(view) >= Version::CURRENT).ok_or_else(|| Denied::Precondition(too_early(view, what)))
}

/// Returns the refusal of something that needs a later version than the cluster has.
pub fn too_early(view: &View, what: &str) -> String {
    version::too_early(what, view.nodes().map(AsRef::as_ref))
}

/// Denies a node that is to become a manager, unless it runs this release. A restore stores protections before the version rises,
/// which an older manager would not apply.
///
/// # Errors
/// Fails if `reported` is an earlier version.
pub fn admit_manager(node: &str, reported: Version) -> Result<(), Denied> {
    (reported >= Version::CURRENT).ok_or_else(|| {
        let needed = Version::CURRENT;
        Denied::Precondition(format!(
            "{node} runs swarmd {reported}, but a new manager needs {needed}: upgrade it first"
        ))
    })
}

/// Stores the release of a node that was refused, unless its last report is too old already. `swarmctl upgrade` needs it to tell
/// such a node from one that is down.
pub fn note_refused(draft: &mut Draft, id: &NodeId, reported: &NodeDescription) {
    let Some(stored) = draft.node(id).filter(|node| node.description.version >= of(draft)) else { return };
    let mut node = Node::clone(stored);
    node.description.version = reported.version;
    node.description.engine_version.clone_from(&reported.engine_version);
    node.description.engine_build.clone_from(&reported.engine_build);
    draft.put_node(node);
}
