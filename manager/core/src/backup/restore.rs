//! Restore: the changes that turn the state in a backup into that of a new cluster with one manager, on another machine.
//!
//! Reads:   the cluster, nodes, volumes.
//! Writes:  Node: the new manager, roles and states of all others; `Cluster.restored_at`, `suspension`; Volume: `standby`, open operations.
//! Never:   changes services, networks, secrets or tasks: nodes that still run go on with theirs.
//! Start:   [`restore`], [`continue_alone`].

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::cluster::admin_certificate::Suspension;
use swarm_types::id::{ClusterId, NodeId};
use swarm_types::node::{
    Availability, ManagerMembership, Node, NodeDescription, NodeReason, NodeState, NodeStatus, Role,
};
use swarm_types::time::Timestamp;

use crate::control::Denied;
use crate::control::cluster::{self, new_node};
use crate::node;
use crate::store::{Draft, View};
use crate::volume::survey::stop_open_operations;

/// Distance between the last term of a backup and the first one of the restored cluster. The lost managers had more terms
/// since, and `swarmctl init --force-new-cluster` skips 2^32 each time. Nodes ignore leaders of earlier terms.
const TERMS_AHEAD: u64 = 1 << 40;
/// The same for versions: clients and nodes must never see a version again with another content.
pub(crate) const VERSIONS_AHEAD: u64 = 1 << 32;

/// The machine on which a cluster is restored.
#[derive(Debug, Clone, Default)]
pub struct Restoring {
    /// New node, the only manager.
    pub node: NodeId,
    /// Description of the machine.
    pub description: NodeDescription,
    /// Availability of the node for tasks.
    pub availability: Availability,
    /// Raft membership of the node.
    pub membership: ManagerMembership,
}

/// Returns the index and the term at which the log of a restored cluster begins: after all that the lost cluster, or one
/// restored earlier from the same backup, can have reached. They had at most one term a second and one change a
/// millisecond in the long run.
pub fn log_begin(version: u64, term: u64, age: Duration) -> (u64, u64) {
    let changes = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
    (
        version.saturating_add(VERSIONS_AHEAD).saturating_add(changes),
        term.saturating_add(TERMS_AHEAD).saturating_add(age.as_secs()),
    )
}

/// Makes the machine the only manager. All other nodes count as away until they report; former managers become workers.
///
/// # Errors
/// Fails if the backup has no cluster, or the node already.
pub fn restore(draft: &mut Draft, restoring: Restoring) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    if draft.node(&restoring.node).is_some() {
        return Err(Denied::AlreadyExists { kind: "node", name: restoring.node.to_string() });
    }
    cluster.restored_at = draft.now();
    // The user has just opened the backup with it.
    cluster.backup_key_shown = true;
    // Any of them may have been used or revoked since the backup.
    cluster.web.logins.clear();
    cluster.host_operators.clear();
    let issued = cluster.admin_certificates.values().map(|one| one.validity.issued);
    let until = issued.fold(draft.now(), Timestamp::max);
    cluster.suspension =
        Some(Suspension { until, has_sso: cluster.web.provider.is_some(), ..Suspension::default() });
    draft.put_cluster(cluster);
    node::promotion::keep_only(draft, &restoring.node);
    crate::volume::standby::restored::mark(draft);
    stop_open_operations(draft);
    let away: Vec<Node> = draft.nodes().map(|node| Node::clone(node)).collect();
    let own = restoring.membership.addr.parse::<SocketAddr>().map(|addr| addr.ip());
    for node in away.into_iter().filter(|node| node.status.reason != NodeReason::Left) {
        // The machine may have been a node before: an echo reply would show that this one runs, and keep its tasks.
        let is_own = own.as_ref().is_ok_and(|own| {
            Ok(*own) == node.status.addr.parse() && node.description.network.host_addrs.contains(own)
        });
        let (state, message) = match is_own {
            true => (NodeState::Down, "its machine restored the cluster as a new node"),
            false => (NodeState::Unknown, "not seen since the cluster was restored"),
        };
        let status = NodeStatus {
            state,
            message: message.into(),
            reason: NodeReason::Other,
            addr: node.status.addr.clone(),
            since: draft.now(),
        };
        draft.put_node(Node { status, ..node });
    }
    draft.put_node(Node {
        description: restoring.description,
        manager: Some(restoring.membership),
        ..new_node(restoring.node, Role::Manager, restoring.availability, String::new())
    });
    Ok(())
}

/// Continues the cluster with the manager `id` alone. True if there were others.
///
/// The others may have moved volumes without this one, so its records of them count as those of a backup.
pub fn continue_alone(draft: &mut Draft, id: &NodeId) -> bool {
    let had_others = node::promotion::keep_only(draft, id);
    // Also without others: the state directory may be a copy from an earlier time.
    stop_open_operations(draft);
    let has_data = draft.volumes().any(|volume| volume.newest().is_some());
    if had_others
        && has_data
        && let Ok(mut cluster) = cluster::get(draft)
    {
        cluster.restored_at = draft.now();
        draft.put_cluster(cluster);
        crate::volume::standby::restored::mark(draft);
    }
    had_others
}

/// Returns the id of the cluster in a backup, and the addresses of its managers: the backup may only be restored if none
/// of them runs any more.
pub fn former_managers(view: &View) -> Option<(ClusterId, Vec<String>)> {
    let managers = view.nodes().filter_map(|node| Some(node.manager.as_ref()?.addr.clone()));
    Some((view.cluster()?.id, managers.collect()))
}

/// Returns the nodes that have not come back to a restored cluster, each with the addresses at which it may be. Such a
/// node only knows the addresses of the lost managers, so the leader has to call it.
pub fn away(view: &View) -> Vec<(NodeId, Vec<IpAddr>)> {
    if view.cluster().is_none_or(|cluster| cluster.restored_at.is_zero()) {
        return Vec::new();
    }
    absent(view)
}

/// Returns the nodes that are not connected and have not left, each with the addresses at which it may be.
pub fn absent(view: &View) -> Vec<(NodeId, Vec<IpAddr>)> {
    let is_away =
        |node: &&Arc<Node>| node.status.state != NodeState::Ready && node.status.reason != NodeReason::Left;
    let nodes = view.nodes().filter(is_away).map(|node| (node.id, last_addrs(node)));
    nodes.filter(|(_, addrs)| !addrs.is_empty()).collect()
}

/// Returns the addresses of the nodes in a backup. If it has been restored already, they follow a manager that it does not
/// contain.
pub fn node_addrs(view: &View) -> BTreeSet<IpAddr> {
    let members = view.nodes().filter(|node| node.status.reason != NodeReason::Left);
    members.flat_map(|node| last_addrs(node)).collect()
}

/// Returns the address at which the managers saw a node, then its other ones.
fn last_addrs(node: &Node) -> Vec<IpAddr> {
    let mut addrs: Vec<IpAddr> = node.status.addr.parse().into_iter().collect();
    addrs.extend(
        node.description.network.host_addrs.iter().filter(|addr| Ok(**addr) != node.status.addr.parse()),
    );
    addrs
}

/// A restored cluster, as a manager that it has lost learns of it.
#[derive(Debug, Clone, Copy)]
pub struct Successor {
    /// Raft term of its leader.
    pub term: u64,
    /// Time of the restore.
    pub restored_at: Timestamp,
}

impl Successor {
    /// True if a manager of the cluster `own` that runs since `started_at`, with a group in `term`, was away during the restore
    /// and has to follow this cluster. One that ran all the time keeps its own: it was not lost.
    pub fn replaces(&self, own: &Cluster, term: u64, started_at: Timestamp) -> bool {
        // A manager of the restored cluster itself may have missed an election, and so be in an earlier term too.
        let is_other = self.restored_at > own.restored_at;
        is_other && self.term > term && started_at > self.restored_at
    }
}

/// A volume whose newest data is on a node that is not ready.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingVolume {
    /// Name of the volume.
    pub name: String,
    /// Name of the node, or its id if it is not in the cluster any more.
    pub node: String,
    /// True if it has a backup.
    pub is_saved: bool,
}

/// Returns the volumes whose newest data is on a node that is not ready, by name.
pub fn missing_volumes(view: &View) -> Vec<MissingVolume> {
    let missing = view.volumes().filter(|volume| !volume.spec.is_shared()).filter_map(|volume| {
        let (node, _) = volume.newest()?;
        let known = view.node(&node);
        if known.is_some_and(|node| node.status.state == NodeState::Ready) {
            return None;
        }
        let node = known.map_or_else(|| node.to_string(), |node| node.display_name().to_owned());
        let is_saved = !volume.backups.newest.is_zero();
        Some(MissingVolume { name: volume.spec.annotations.name.clone(), node, is_saved })
    });
    let mut missing: Vec<_> = missing.collect();
    missing.sort_by(|a, b| a.name.cmp(&b.name));
    missing
}

/// Returns the workers in a backup: they may still run, while its managers are lost.
pub fn workers(view: &View) -> Vec<NodeId> {
    let may_run = |node: &&Arc<Node>| node.role == Role::Worker && node.status.reason != NodeReason::Left;
    view.nodes().filter(may_run).map(|node| node.id).collect()
}

/// Returns how many nodes of the backup there are, and how many are back. Those that had left do not count.
pub fn nodes_back(view: &View, own: &NodeId) -> (usize, usize) {
    let others = view.nodes().filter(|node| node.id != *own && node.status.reason != NodeReason::Left);
    others.fold((0, 0), |(all, back), node| {
        (all + 1, back + usize::from(node.status.state == NodeState::Ready))
    })
}

/// Returns the warnings about the access that a restore suspends, with the commands that confirm it.
pub fn suspended_access(cluster: &Cluster, now: Timestamp) -> Vec<String> {
    let valid = cluster.admin_certificates.values().filter(|one| {
        let revoked = cluster.revoked_admins.get(&one.name);
        one.validity.expires >= now && revoked.is_none_or(|at| one.validity.issued > *at)
    });
    let users: BTreeSet<&str> = valid.map(|one| one.name.as_str()).collect();
    let names = if users.is_empty() { "NAME".to_owned() } else { Vec::from_iter(users).join(" ") };
    let certificates = format!(
        "no user certificate works until you confirm its name, because the backup knows no later revocations. Leave \
         out the users whom you have revoked since, and run on a manager: swarmctl admin-cert --confirm {names}"
    );
    let sso = "single sign-on admits nobody until you have checked its rules and blocks with `swarmctl ui sso show`, \
               and run: swarmctl ui sso confirm";
    [certificates].into_iter().chain(cluster.web.provider.as_ref().map(|_| sso.to_owned())).collect()
}

/// Returns a warning if the state in a backup has ports or domains. Their later restrictions are unknown, so none can be named.
pub fn older_restrictions(view: &View) -> Option<String> {
    let is_exposed =
        view.services().any(|one| !one.spec.domains.is_empty() || !one.spec.endpoint.ports.is_empty());
    is_exposed.then(|| {
        "ports and domains have the access rules from the time of the backup. Reapply any later restrictions".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use swarm_types::testing;
    use swarm_types::volume::{Volume, VolumeCopy};

    use super::*;

    /// Managers m1 and m2, worker w, volumes with data on m1 and w.
    fn backup() -> Draft {
        let mut draft = Draft::new(View::default(), Timestamp(1000));
        draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() });
        for name in ["m1", "m2", "w"] {
            let mut node = if name == "w" { testing::node(name) } else { testing::manager(name) };
            node.status.addr = "10.0.0.7".into();
            if name != "w" {
                node.manager = Some(ManagerMembership { raft_id: 1, addr: format!("{name}:2377") });
            }
            draft.put_node(node);
        }
        for (id, node) in [("v1", "w"), ("v2", "m1")] {
            let mut volume = Volume { id: id.into(), ..Volume::default() };
            volume.spec.annotations.name = format!("data-{node}");
            volume.copies =
                [(node.into(), VolumeCopy { started_at: Timestamp(1), ..VolumeCopy::default() })].into();
            draft.put_volume(volume);
        }
        draft
    }

    fn restored() -> Draft {
        let mut draft = backup();
        let membership = ManagerMembership { raft_id: 1, addr: "new:2377".into() };
        restore(&mut draft, Restoring { node: "n".into(), membership, ..Restoring::default() }).unwrap();
        draft
    }

    #[test]
    fn the_new_machine_is_the_only_manager_and_all_others_are_away() {
        let (id, managers) = former_managers(&backup()).unwrap();
        assert_eq!((id.as_str(), managers), ("c", vec!["m1:2377".to_owned(), "m2:2377".to_owned()]));
        assert_eq!(workers(&backup()), ["w".into()]);
        let draft = restored();
        let managers = draft.nodes().filter(|n| n.role == Role::Manager || n.spec.role == Role::Manager);
        assert_eq!(managers.map(|n| n.id).collect::<Vec<_>>(), ["n".into()]);
        assert_eq!(former_managers(&draft).unwrap().1, ["new:2377"]);
        assert!(draft.nodes().all(|n| n.status.state == NodeState::Unknown));
        let cluster = draft.cluster().unwrap();
        assert_eq!((cluster.restored_at, cluster.backup_key_shown), (Timestamp(1000), true));
    }

    #[test]
    fn the_former_node_of_the_new_machine_is_down() {
        let mut draft = backup();
        let mut worker = Node::clone(draft.node(&"w".into()).unwrap());
        worker.description.network.host_addrs = ["10.0.0.7".parse().unwrap()].into();
        draft.put_node(worker);
        let membership = ManagerMembership { raft_id: 1, addr: "10.0.0.7:2377".into() };
        restore(&mut draft, Restoring { node: "n".into(), membership, ..Restoring::default() }).unwrap();
        let down = draft.nodes().filter(|node| node.status.state == NodeState::Down);
        // The other nodes were seen at the address of a router.
        assert_eq!(down.map(|node| node.id).collect::<Vec<_>>(), ["w".into()]);
    }

    #[test]
    fn what_is_missing_is_known_until_it_is_back() {
        let mut draft = restored();
        let own = "n".into();
        let names = |draft: &Draft| missing_volumes(draft).into_iter().map(|v| v.name).collect::<Vec<_>>();
        assert_eq!(
            (names(&draft), nodes_back(&draft, &own)),
            (vec!["data-m1".into(), "data-w".into()], (3, 0))
        );
        assert_eq!(away(&draft).len(), 3, "the new node has no address yet");
        let mut worker = Node::clone(draft.node(&"w".into()).unwrap());
        worker.status.state = NodeState::Ready;
        draft.put_node(worker);
        assert_eq!((names(&draft), nodes_back(&draft, &own)), (vec!["data-m1".into()], (3, 1)));
        assert_eq!(away(&draft).iter().map(|(id, _)| *id).collect::<Vec<_>>(), ["m1".into(), "m2".into()]);
        assert_eq!(away(&backup()), [], "a cluster that was never restored calls no node");
    }

    #[test]
    fn a_node_is_restored_once_and_only_into_a_cluster() {
        let again = restore(&mut restored(), Restoring { node: "n".into(), ..Restoring::default() });
        assert!(matches!(again, Err(Denied::AlreadyExists { .. })));
        let mut empty = Draft::new(View::default(), Timestamp(1));
        assert!(matches!(restore(&mut empty, Restoring::default()), Err(Denied::NotFound { .. })));
    }

    #[test]
    fn only_managers_that_were_away_follow_the_restored_cluster() {
        let successor = Successor { term: 1 << 40, restored_at: Timestamp(1000) };
        let lost = Cluster::default();
        let restored = |at: u64| Cluster { restored_at: Timestamp(at), ..Cluster::default() };
        assert!(successor.replaces(&lost, 7, Timestamp(2000)));
        assert!(successor.replaces(&restored(500), 7, Timestamp(2000)));
        assert!(!successor.replaces(&lost, 7, Timestamp(900)), "it ran during the restore");
        assert!(!successor.replaces(&lost, 1 << 41, Timestamp(2000)), "its own cluster has a later term");
        assert!(
            !successor.replaces(&restored(1500), 7, Timestamp(2000)),
            "its own cluster was restored later"
        );
        let missed_election = (1 << 40) - 1;
        assert!(
            !successor.replaces(&restored(1000), missed_election, Timestamp(2000)),
            "it is the same cluster"
        );
    }

    #[test]
    fn a_restore_prints_the_command_that_confirms_its_users() {
        use swarm_types::cluster::admin_certificate::{AdminCertificate, Validity};
        let mut cluster = Cluster::default();
        let unlisted = suspended_access(&cluster, Timestamp(50));
        assert!(unlisted.len() == 1 && unlisted[0].ends_with("admin-cert --confirm NAME"), "{unlisted:?}");
        for (name, rights, expires) in
            [("eve", "", 99), ("ci", "viewer", 99), ("old", "", 20), ("gone", "", 99)]
        {
            let validity = Validity { issued: Timestamp(10), expires: Timestamp(expires) };
            let one =
                AdminCertificate { name: name.into(), validity, rights: rights.into(), ..Default::default() };
            cluster.admin_certificates.insert(name.into(), one);
        }
        cluster.revoked_admins.insert("gone".into(), Timestamp(15));
        cluster.web.provider = Some(swarm_types::web::sso::Provider::default());
        let warnings = suspended_access(&cluster, Timestamp(50));
        assert!(warnings[0].ends_with(": swarmctl admin-cert --confirm ci eve"), "{warnings:?}");
        assert!(warnings[1].ends_with(": swarmctl ui sso confirm"), "{warnings:?}");
    }

    #[test]
    fn each_restore_begins_after_all_earlier_clusters() {
        let hours = |hours: u64| Duration::from_secs(hours * 3600);
        // The cluster made a backup, had 900 elections in 10 hours, then was forced to one manager twice.
        let lost = (5_000_000, 3 + 900 + 2 * (1 << 32));
        let first = log_begin(1000, 3, hours(10));
        assert!(first.0 > lost.0 && first.1 > lost.1);
        // The restored one had 900 elections in another 10 hours, and the same backup is restored again.
        let second = log_begin(1000, 3, hours(20));
        assert!(second.0 > first.0 + 5_000_000 && second.1 > first.1 + 900);
    }
}
