//! Upgrade of a cluster: the order of its nodes, and the conditions for going on to the next one.
//!
//! Workers come first and the leader last, so that leadership moves once at most. The upgrade stops at the first node
//! or service that does not recover. A node that the cluster refuses cannot be ready before its upgrade, so it precedes all.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use super::build;
use crate::id::NodeId;
use crate::node::Role;

/// Longest time until a node and the services are complete again after the node's programs were replaced.
pub const PATIENCE: Duration = Duration::from_secs(300);

/// A node as the managers see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Id of the node.
    pub id: NodeId,
    /// Name that users see.
    pub name: String,
    /// Role of the node.
    pub role: Role,
    /// True for the leader of the managers.
    pub is_leader: bool,
    /// Its part in the cluster now.
    pub presence: Presence,
    /// Version of swarmd that it has last reported; empty: none.
    pub release: String,
}

/// Part of a [`Member`] in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// It sends heartbeats and, as a manager, is reachable for the others.
    Ready,
    /// It is not ready, and the cluster still counts on it.
    Awaited,
    /// It is a worker that is down.
    Gone,
    /// It is older than the cluster version.
    Refused,
}

/// State of the cluster at one time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// All nodes.
    pub members: Vec<Member>,
    /// Names of services with fewer running tasks than wanted.
    pub incomplete: BTreeSet<String>,
}

/// Progress of an upgrade.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Upgrade {
    /// Nodes whose programs are still to be replaced.
    pub remaining: BTreeSet<NodeId>,
    /// Nodes that the user left out. They need not be ready.
    pub skipped: BTreeSet<NodeId>,
    /// Services that were incomplete before the upgrade.
    pub incomplete_before: BTreeSet<String>,
    /// Time since the programs of a node were replaced last; `None` before the first.
    pub since_last: Option<Duration>,
}

/// Next step of an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Replace the programs of this node.
    Replace(NodeId),
    /// Look again soon: the cluster is recovering from the last step.
    Wait(Trouble),
    /// End the upgrade here.
    Stop(Trouble),
    /// All nodes are upgraded, and the cluster is complete.
    Done,
}

/// Reason for waiting or stopping.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trouble {
    /// These nodes are not ready.
    NotReady(Vec<String>),
    /// These services have fewer running tasks than wanted, and had all of them before.
    Incomplete(Vec<String>),
    /// While this manager restarts, fewer than half of the managers would be left.
    Quorum(String),
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trouble::NotReady(nodes) if nodes.len() == 1 => write!(f, "{} is not ready", nodes[0]),
            Trouble::NotReady(nodes) => write!(f, "{} are not ready", nodes.join(", ")),
            Trouble::Incomplete(services) => {
                write!(f, "fewer tasks are running than desired: {}", services.join(", "))
            }
            Trouble::Quorum(name) => {
                write!(
                    f,
                    "too few managers are reachable to restart {name}: the cluster would have no leader"
                )
            }
        }
    }
}

/// Returns the nodes in the order in which they are upgraded, as of now: workers, managers, the leader.
pub fn order<'a>(members: &'a [Member], remaining: &BTreeSet<NodeId>) -> Vec<&'a Member> {
    let mut order: Vec<&Member> = members.iter().filter(|member| remaining.contains(&member.id)).collect();
    order.sort_by_key(|one| (one.presence != Presence::Refused, one.is_leader, one.role, &one.name, one.id));
    order
}

/// Checks that all nodes which take part, skipped ones included, can run beside nodes of the release `target`.
///
/// # Errors
/// Fails with the release that they need first.
pub fn check_path(members: &[Member], target: &str) -> Result<(), String> {
    let counts = |one: &&Member| matches!(one.presence, Presence::Ready | Presence::Awaited);
    let reported = members.iter().filter(counts).filter(|one| !one.release.is_empty());
    let behind = Vec::from_iter(reported.filter_map(|one| Some((one, build::step(&one.release, target)?))));
    let Some((oldest, step)) = behind.iter().min_by_key(|(one, _)| build::number(&one.release)) else {
        return Ok(());
    };
    let (name, release) = (&oldest.name, &oldest.release);
    Err(match (behind.len(), oldest.role) {
        (1, Role::Manager) if members.len() > 1 => {
            format!("manager {name} runs {release}: upgrade it to {step} first, or demote it")
        }
        (1, Role::Worker) => format!("node {name} runs {release}: upgrade it to {step} first"),
        _ => format!("the cluster runs {release}: upgrade it to {step} first"),
    })
}

/// Returns the next step of an upgrade.
pub fn next(upgrade: &Upgrade, now: &Snapshot) -> Step {
    let trouble = trouble(upgrade, now);
    match (trouble, upgrade.since_last) {
        (Some(trouble), Some(since)) if since < PATIENCE => return Step::Wait(trouble),
        (Some(trouble), _) => return Step::Stop(trouble),
        (None, _) => {}
    }
    let Some(next) = order(&now.members, &upgrade.remaining).into_iter().next().cloned() else {
        return Step::Done;
    };
    if next.role == Role::Manager && next.presence == Presence::Ready && !keeps_quorum(&now.members) {
        return Step::Stop(Trouble::Quorum(next.name));
    }
    Step::Replace(next.id)
}

fn trouble(upgrade: &Upgrade, now: &Snapshot) -> Option<Trouble> {
    let counts = |member: &&Member| match member.presence {
        Presence::Ready => false,
        Presence::Refused if upgrade.remaining.contains(&member.id) => false,
        Presence::Awaited | Presence::Gone | Presence::Refused => !upgrade.skipped.contains(&member.id),
    };
    let absent: Vec<String> = now.members.iter().filter(counts).map(|member| member.name.clone()).collect();
    if !absent.is_empty() {
        return Some(Trouble::NotReady(absent));
    }
    let incomplete: Vec<String> = now.incomplete.difference(&upgrade.incomplete_before).cloned().collect();
    (!incomplete.is_empty()).then_some(Trouble::Incomplete(incomplete))
}

/// True if a majority of the managers is left while one restarts. One or two managers never have that: if all of them are
/// ready, their cluster has no leader for the time of the restart, which is accepted.
fn keeps_quorum(members: &[Member]) -> bool {
    let managers = members.iter().filter(|member| member.role == Role::Manager);
    let all = managers.clone().count();
    let ready = managers.filter(|member| member.presence == Presence::Ready).count();
    ready == all || ready.saturating_sub(1) > all / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, is_leader: bool) -> Member {
        let role = if name.starts_with('m') { Role::Manager } else { Role::Worker };
        Member {
            id: name.into(),
            name: name.into(),
            role,
            is_leader,
            presence: Presence::Ready,
            release: "0.7.0".into(),
        }
    }

    fn cluster(names: &[&str], leader: &str) -> Snapshot {
        let members = names.iter().map(|name| member(name, *name == leader)).collect();
        Snapshot { members, incomplete: BTreeSet::new() }
    }

    fn all(snapshot: &Snapshot) -> Upgrade {
        let remaining = snapshot.members.iter().map(|member| member.id).collect();
        Upgrade { remaining, ..Upgrade::default() }
    }

    fn absent(snapshot: &mut Snapshot, name: &str) {
        set(snapshot, name, Presence::Awaited, "0.7.0");
    }

    fn set(snapshot: &mut Snapshot, name: &str, presence: Presence, release: &str) {
        let found = snapshot.members.iter_mut().find(|member| member.name == name).expect("a member");
        (found.presence, found.release) = (presence, release.into());
    }

    fn not_ready(name: &str) -> Trouble {
        Trouble::NotReady(vec![name.to_owned()])
    }

    #[test]
    fn workers_first_and_the_leader_last() {
        let now = cluster(&["m1", "m2", "m3", "w2", "w1"], "m1");
        let mut upgrade = all(&now);
        let mut order = Vec::new();
        while let Step::Replace(id) = next(&upgrade, &now) {
            order.push(id.to_string());
            upgrade.remaining.remove(&id);
            upgrade.since_last = Some(Duration::ZERO);
        }
        assert_eq!(order, ["w1", "w2", "m2", "m3", "m1"]);
        assert_eq!(next(&upgrade, &now), Step::Done);
    }

    #[test]
    fn a_new_leader_is_the_last_one() {
        let mut upgrade = all(&cluster(&["m1", "m2", "m3"], "m3"));
        upgrade.remaining.remove(&"m1".into());
        assert_eq!(next(&upgrade, &cluster(&["m1", "m2", "m3"], "m2")), Step::Replace("m3".into()));
        assert_eq!(next(&upgrade, &cluster(&["m1", "m2", "m3"], "m3")), Step::Replace("m2".into()));
    }

    #[test]
    fn begins_only_with_a_complete_cluster() {
        let mut now = cluster(&["m1", "w1", "w2"], "m1");
        let mut upgrade = all(&now);
        absent(&mut now, "w2");
        assert_eq!(next(&upgrade, &now), Step::Stop(not_ready("w2")));
        upgrade.remaining.remove(&"w2".into());
        upgrade.skipped.insert("w2".into());
        assert_eq!(next(&upgrade, &now), Step::Replace("w1".into()));
    }

    #[test]
    fn waits_for_the_last_node_and_then_stops() {
        let mut now = cluster(&["m1", "w1", "w2"], "m1");
        let mut upgrade = all(&now);
        upgrade.remaining.remove(&"w1".into());
        upgrade.since_last = Some(Duration::from_secs(1));
        absent(&mut now, "w1");
        assert_eq!(next(&upgrade, &now), Step::Wait(not_ready("w1")));
        upgrade.since_last = Some(PATIENCE);
        assert_eq!(next(&upgrade, &now), Step::Stop(not_ready("w1")));
        // Also after the last node: the result is to be known.
        upgrade.remaining.clear();
        assert_eq!(next(&upgrade, &now), Step::Stop(not_ready("w1")));
    }

    #[test]
    fn services_have_to_recover_unless_they_were_incomplete_before() {
        let mut now = cluster(&["m1", "w1"], "m1");
        now.incomplete = ["old".to_owned(), "web".to_owned()].into();
        let mut upgrade = all(&now);
        upgrade.incomplete_before = ["old".to_owned()].into();
        upgrade.since_last = Some(Duration::ZERO);
        assert_eq!(next(&upgrade, &now), Step::Wait(Trouble::Incomplete(vec!["web".into()])));
        now.incomplete.remove("web");
        assert_eq!(next(&upgrade, &now), Step::Replace("w1".into()));
    }

    #[test]
    fn the_last_managers_of_a_majority_are_not_restarted() {
        let mut now = cluster(&["m1", "m2", "m3"], "m1");
        absent(&mut now, "m3");
        let mut upgrade = all(&now);
        upgrade.remaining.remove(&"m3".into());
        upgrade.skipped.insert("m3".into());
        assert_eq!(next(&upgrade, &now), Step::Stop(Trouble::Quorum("m2".into())));
        for few in [vec!["m1"], vec!["m1", "m2"]] {
            let now = cluster(&few, "m1");
            assert!(matches!(next(&all(&now), &now), Step::Replace(_)), "{few:?}");
        }
        let mut five = cluster(&["m1", "m2", "m3", "m4", "m5"], "m1");
        absent(&mut five, "m5");
        let upgrade = Upgrade { skipped: ["m5".into()].into(), ..all(&five) };
        assert_eq!(next(&upgrade, &five), Step::Replace("m2".into()));
    }

    #[test]
    fn refused_nodes_come_first_and_have_to_return() {
        let mut now = cluster(&["m1", "m2", "m3", "w1", "w2"], "m1");
        let mut upgrade = all(&now);
        set(&mut now, "w2", Presence::Refused, "0.4.0");
        set(&mut now, "m3", Presence::Refused, "0.4.0");
        assert_eq!(check_path(&now.members, "0.8.0"), Ok(()));
        for name in ["w2", "m3"] {
            assert_eq!(next(&upgrade, &now), Step::Replace(name.into()));
            upgrade.remaining.remove(&name.into());
            upgrade.since_last = Some(Duration::ZERO);
            assert_eq!(next(&upgrade, &now), Step::Wait(not_ready(name)));
            set(&mut now, name, Presence::Ready, "0.8.0");
        }
        assert_eq!(next(&upgrade, &now), Step::Replace("w1".into()));
    }

    #[test]
    fn no_release_is_skipped_except_on_a_worker_that_is_down() {
        let check = |changes: &[(&str, Presence, &str)], target| {
            let mut now = cluster(&["m1", "m2", "m3", "w1"], "m1");
            changes.iter().for_each(|(name, presence, release)| set(&mut now, name, *presence, release));
            check_path(&now.members, target).err().unwrap_or_default()
        };
        assert_eq!(check(&[("w1", Presence::Gone, "0.6.0")], "0.8.0+202701011200.abc"), "");
        assert_eq!(
            check(&[("m3", Presence::Awaited, "0.6.0")], "0.8.0"),
            "manager m3 runs 0.6.0: upgrade it to 0.7.0 first, or demote it"
        );
        assert_eq!(check(&[], "0.9.0"), "the cluster runs 0.7.0: upgrade it to 0.8.0 first");
        let old = ["m1", "m2", "m3", "w1"].map(|name| (name, Presence::Ready, "0.4.0"));
        assert_eq!(check(&old, "0.7.0"), "the cluster runs 0.4.0: upgrade it to 0.6.0 first");
        assert_eq!(check(&old, "0.6.0"), "");
    }
}
