//! Loss: what the loss of a host would do to the quorum, floating addresses, services and volumes.
//!
//! Reads:   nodes, services, tasks, volumes.
//! Writes:  only a copy of the store, in which the node is down.
//! Never:   counts snapshots as copies: they are on the same host.
//! Start:   [`effects`].

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::{NodeId, Seed};
use swarm_types::node::{Node, NodeState};
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::text::duration;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;

use super::DryRun;
use crate::node::absence::is_lost;
use crate::store::View;
use crate::volume::left::left_behind;

/// What an effect concerns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    Managers,
    /// The service with this name.
    Service(String),
    /// The volume with this name.
    Volume(String),
    /// This floating address.
    Address(IpAddr),
}

/// Weight of an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// Clients notice nothing that lasts.
    Harmless,
    /// An interruption, or a loss of capacity or of recent data.
    Warning,
    /// It lasts until the host returns or a user acts.
    Failure,
}

/// An effect with its description.
pub type Effect = (Subject, Severity, String);

/// Returns the effects of losing a node; none if the dry run has reached a limit. `managers`: all, each with true if it is
/// reachable.
pub fn effects(
    view: &View,
    lost: &Node,
    managers: &BTreeMap<NodeId, bool>,
    (now, seed): (Timestamp, Seed),
    may_continue: &dyn Fn() -> bool,
) -> Option<Vec<Effect>> {
    let (severity, text) = of_managers(&lost.id, managers);
    let mut after = None;
    if severity != Severity::Failure {
        let mut run = DryRun::new(view.clone(), now, seed);
        let mut down = lost.clone();
        (down.status.state, down.status.since) = (NodeState::Down, now);
        run.write(|draft, _| Ok(draft.put_node(down))).ok()?;
        after = Some(run.settle(may_continue).then(|| run.store.view())?);
    }
    let mut all = vec![(Subject::Managers, severity, text)];
    for (addr, _) in crate::address::all(view).filter(|(_, address)| address.holder == lost.id) {
        let (severity, text) = of_address(after.as_ref(), addr, &lost.id);
        all.push((Subject::Address(addr), severity, text));
    }
    let left = left_behind(view, &lost.id);
    for service in view.services().filter(|service| !service.spec.mode.is_job()) {
        let name = &service.spec.annotations.name;
        let own: Vec<&Volume> =
            left.iter().filter(|(_, users)| users.contains(name)).map(|(volume, _)| &**volume).collect();
        let fails_over = !own.is_empty() && own.into_iter().all(can_fail_over);
        let effect = of_service(view, after.as_ref(), service, &lost.id, fails_over);
        all.extend(effect.map(|(severity, text)| (Subject::Service(name.clone()), severity, text)));
    }
    for volume in view.volumes().filter(|volume| !volume.spec.is_shared()) {
        let subject = Subject::Volume(volume.spec.annotations.name.clone());
        all.extend(of_volume(view, volume, &lost.id, now).map(|(severity, text)| (subject, severity, text)));
    }
    Some(all)
}

fn of_managers(lost: &NodeId, managers: &BTreeMap<NodeId, bool>) -> (Severity, String) {
    let left = managers.iter().filter(|(id, is_reachable)| *id != lost && **is_reachable).count();
    let figures = format!("{left} of {} managers left", managers.len());
    match () {
        () if !managers.contains_key(lost) => (Severity::Harmless, "no effect: it is a worker".to_owned()),
        () if managers.len() == 1 => (
            Severity::Failure,
            "it is the only manager: the cluster must be restored from a backup".to_owned(),
        ),
        () if 2 * left > managers.len() => (Severity::Harmless, format!("the quorum would hold: {figures}")),
        () => (Severity::Failure, format!("the quorum would be lost: {figures}")),
    }
}

fn of_address(after: Option<&View>, addr: IpAddr, lost: &NodeId) -> (Severity, String) {
    let Some(after) = after else {
        return (Severity::Failure, "would be unreachable: it cannot move without a quorum".into());
    };
    match crate::address::all(after).find(|(one, address)| *one == addr && address.holder != *lost) {
        Some((_, address)) => {
            (Severity::Warning, format!("would move to {}", after.node_name(&address.holder)))
        }
        None => (Severity::Failure, "would be unreachable: no other node can hold it".into()),
    }
}

fn can_fail_over(volume: &Volume) -> bool {
    volume.standby.as_ref().is_some_and(|standby| standby.copy.is_some() && standby.obstacle.is_empty())
}

/// `after`: the state once the managers have replaced what they can; none without a quorum.
fn of_service(
    before: &View,
    after: Option<&View>,
    service: &Service,
    lost: &NodeId,
    fails_over: bool,
) -> Option<(Severity, String)> {
    let runs =
        |task: &&Arc<Task>| task.is_wanted() && task.status.state == TaskState::Running && !is_lost(task);
    let elsewhere = |view: &View| {
        view.tasks_of_service(&service.id).filter(runs).filter(|task| task.node != *lost).count()
    };
    let (all, left) = (before.tasks_of_service(&service.id).filter(runs).count(), elsewhere(before));
    let later = after.map_or(left, elsewhere);
    let obstacle = || {
        let Some(after) = after else { return "no task is replaced without a quorum".to_owned() };
        let waits = |task: &&Arc<Task>| task.is_wanted() && task.status.state < TaskState::Assigned;
        let waiting = after.tasks_of_service(&service.id).find(waits);
        waiting.map_or_else(|| "its tasks are not replaced".to_owned(), |task| task.status.err.clone())
    };
    Some(match () {
        () if all == left => return None,
        () if left > 0 && service.spec.mode.is_per_node() => {
            (Severity::Harmless, "runs on the other nodes".to_owned())
        }
        () if left > 0 && later >= all => {
            (Severity::Harmless, "runs, and its lost tasks start elsewhere".to_owned())
        }
        () if left > 0 => (Severity::Warning, format!("runs with fewer tasks: {}", obstacle())),
        () if later > 0 => (Severity::Warning, "down until its tasks start elsewhere".to_owned()),
        () if fails_over && after.is_some() => {
            (Severity::Warning, "down until it fails over to its standby copy".to_owned())
        }
        () => (Severity::Failure, format!("stays down: {}", obstacle())),
    })
}

fn of_volume(view: &View, volume: &Volume, lost: &NodeId, now: Timestamp) -> Option<(Severity, String)> {
    let standby = volume.standby.as_deref().and_then(|standby| Some((standby, standby.copy?)));
    if volume.newest()?.0 != *lost {
        let is_here = standby.is_some_and(|(standby, _)| standby.node == *lost);
        return is_here.then(|| (Severity::Harmless, "loses its standby copy".to_owned()));
    }
    let since = |at: Timestamp| {
        format!("loses the last {} of writes", duration::format(Duration::from_secs(now.since(at).as_secs())))
    };
    Some(match (standby, volume.backups.newest) {
        (Some((standby, copy)), _) => {
            let loss = if copy.is_current { "loses nothing".to_owned() } else { since(copy.taken_at) };
            let text = format!("{loss}: its standby copy is on {}", view.node_name(&standby.node));
            match standby.obstacle.as_str() {
                "" => (Severity::Harmless, text),
                obstacle => (Severity::Warning, format!("{text}. No automatic failover: {obstacle}")),
            }
        }
        (None, at) if !at.is_zero() => {
            (Severity::Warning, format!("{}, and must be restored from its backup", since(at)))
        }
        (None, _) => {
            (Severity::Failure, "loses all its data: it has no standby copy and no backup".to_owned())
        }
    })
}

#[cfg(test)]
mod tests {
    use swarm_types::container::{Follow, Mount, MountKind, VolumeMount};
    use swarm_types::testing::service;

    use super::*;
    use crate::testbed::Testbed;

    #[test]
    fn a_service_stays_down_if_a_constraint_its_data_or_the_quorum_ties_it_to_the_host() {
        let mut world = Testbed::new(&["w1"]);
        let kind = MountKind::Volume(VolumeMount { follow: Follow::Require, ..VolumeMount::default() });
        let mounts = vec![Mount { source: "data".into(), target: "/data".into(), read_only: false, kind }];
        world.service(service("db").with(|_, task| task.container.mounts = mounts).build());
        world.service(service("free").build());
        world.service(service("tied").constraint("node.hostname==w1").build());
        world.settle(Duration::from_secs(60));
        world.node(swarm_types::testing::node("w2"));
        world.service(service("other").constraint("node.hostname==w2").build());
        world.service(service("agent").global().build());
        world.settle(Duration::from_secs(60));
        let view = world.view();
        let assert_has = |managers: &[&str], expected: &[&str]| {
            let managers = managers.iter().map(|name| (NodeId::new(name), true)).collect();
            let all =
                effects(&view, view.node(&"w1".into()).unwrap(), &managers, (world.now, Seed(1)), &|| true);
            let lines: Vec<String> =
                all.unwrap().iter().map(|one| format!("{one:?}").replace('"', "")).collect();
            assert_eq!(lines.len(), 6, "{lines:#?}");
            for part in expected {
                assert!(lines.iter().any(|line| line.contains(part)), "{part}: {lines:#?}");
            }
        };
        assert_has(
            &["w1", "m2", "m3"],
            &[
                "Managers, Harmless, the quorum would hold: 2 of 3",
                "(free), Warning, down until its tasks start elsewhere",
                "(tied), Failure, stays down: no suitable node",
                "(db), Failure, stays down: ",
                "(agent), Harmless",
                "(data), Failure, loses all its data",
            ],
        );
        assert_has(
            &["w1", "m2"],
            &["would be lost: 1 of 2", "(free), Failure, stays down: no task is replaced"],
        );
    }
}
