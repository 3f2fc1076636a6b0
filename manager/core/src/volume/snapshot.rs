//! Snapshots of volumes: the node that takes one, the nodes that may have some, and the one that a user means.
//!
//! Reads:   volumes, nodes; the snapshots that nodes have listed.
//! Writes:  nothing: nodes store their snapshots.
//! Never:   returns a snapshot that serves a standby copy, a backup or a move.
//! Start:   [`sources`], [`chosen`].

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};
use swarm_types::volume::{MoveStep, Purpose, Volume, VolumeMove};

use crate::control::{Denied, resolve};
use crate::store::View;

/// A snapshot and the node that has it.
pub type Located = (NodeId, VolumeSnapshot);

/// Checks that a node can be called for snapshots.
///
/// # Errors
/// The reason for users, if it is gone, not ready or too old.
pub fn check_node(view: &View, id: &NodeId) -> Result<(), String> {
    let name = view.node_name(id);
    let Some(node) = view.node(id) else { return Err(format!("node {name} was removed from the cluster")) };
    if node.status.state != NodeState::Ready {
        return Err(format!("node {name} is not ready"));
    }
    Ok(())
}

/// Returns the node that takes a snapshot of a volume.
///
/// # Errors
/// The reason for users, if the volume can have none now.
pub fn source(view: &View, volume: &Volume) -> Result<NodeId, String> {
    if !volume.spec.options.is_empty() {
        return Err(
            "it is mounted with options: only data stored locally on a node can have snapshots".into()
        );
    }
    let is_replaced =
        |moving: &VolumeMove| moving.purpose != Purpose::Save && moving.step != MoveStep::Copying;
    if let Some(moving) = volume.moving.filter(is_replaced) {
        return Err(format!("it is being {}", moving.purpose.as_str()));
    }
    match volume.newest() {
        Some((node, _)) => check_node(view, &node).map(|()| node),
        None if volume.nodes.is_empty() || !volume.copies.is_empty() => {
            Err("it has no data yet: no task has run with it".into())
        }
        None => Err("it has no newest copy: no task of a replicated service has written to it".into()),
    }
}

/// Returns the names of volumes by the node that takes their snapshots.
///
/// # Errors
/// Fails if there are none, one does not exist or can have no snapshot now.
pub fn sources(view: &View, references: &[String]) -> Result<BTreeMap<NodeId, Vec<String>>, Denied> {
    if references.is_empty() {
        return Err(Denied::Unsupported("specify at least one volume"));
    }
    let mut by_node: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    for reference in references {
        let volume = resolve::volume(view, reference)?;
        let name = &volume.spec.annotations.name;
        let refused = |why: String| Denied::Precondition(format!("take a snapshot of volume {name}: {why}"));
        let names = by_node.entry(source(view, volume).map_err(refused)?).or_default();
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    Ok(by_node)
}

/// Returns the nodes that may have snapshots of a volume: these stay where they are when it moves.
pub fn holders(view: &View, volume: &Volume) -> BTreeSet<NodeId> {
    let known = volume.nodes.iter().chain(volume.copies.keys()).chain(volume.failovers.keys());
    let is_member = |id: &NodeId| view.node(id).is_some();
    known.copied().filter(is_member).collect()
}

/// Returns the other volumes that are written together with this one, also by a service that has no running task. Caches are left out.
pub fn written_with(view: &View, name: &str) -> BTreeSet<String> {
    let mut others = BTreeSet::new();
    for service in view.services().filter(|service| service.spec.uses_volume(&service.id, name)) {
        let owner = Owner { service: &service.id, annotations: &service.spec.annotations, slot: 1 };
        let of_tasks = view.tasks_of_service(&service.id).filter(|task| task.is_wanted());
        let of_tasks = of_tasks.map(|task| (&task.spec, Owner::of(task)));
        for (spec, owner) in of_tasks.chain([(&service.spec.task, owner)]) {
            let written =
                volumes(spec, owner).filter(|volume| !volume.read_only && volume.mount.follow.waits());
            let mut names: BTreeSet<String> = written.map(|volume| volume.name.into_owned()).collect();
            if names.remove(name) {
                others.extend(names);
            }
        }
    }
    others
}

/// Returns the local volumes that a restore of this one would need from the same instant.
pub fn companions(view: &View, name: &str) -> BTreeSet<String> {
    let node =
        |name: &str| Some(view.volume_by_name(name).filter(|one| one.spec.options.is_empty())?.newest()?.0);
    let (mut found, mut pending) = (BTreeSet::new(), vec![name.to_owned()]);
    while let Some(next) = pending.pop() {
        if node(&next).is_some() && node(&next) == node(name) && found.insert(next.clone()) {
            pending.extend(written_with(view, &next));
        }
    }
    found.remove(name);
    found
}

/// Returns the newest snapshot whose id begins with `id`, and that is not later than `until` unless that is zero.
///
/// # Errors
/// Fails if `id` is not empty and fits several.
pub fn chosen<'a>(
    snapshots: &'a [Located],
    id: &str,
    until: Timestamp,
) -> Result<Option<&'a Located>, Denied> {
    let fits = |one: &VolumeSnapshot| {
        // Replaced data has the time of its replacement. After a failover it is an older copy, whose content is far older.
        let is_named = !id.is_empty() || one.kind != SnapshotKind::Replaced;
        is_named
            && one.kind.is_listed()
            && one.id.as_str().starts_with(id)
            && (until.is_zero() || one.taken_at <= until)
    };
    let found: Vec<&Located> = snapshots.iter().filter(|(_, one)| fits(one)).collect();
    if !id.is_empty() && found.len() > 1 {
        let (name, matches) = (id.to_owned(), found.len());
        return Err(Denied::Ambiguous { kind: "snapshot", name, matches, choice: String::new() });
    }
    Ok(found.into_iter().max_by_key(|(_, one)| (one.taken_at, one.id)))
}

#[cfg(test)]
mod tests {
    use swarm_types::container::{Mount, MountKind, VolumeMount};
    use swarm_types::testing;
    use swarm_types::volume::VolumeCopy;

    use super::*;
    use crate::store::Draft;
    use crate::testbed::Testbed;

    #[test]
    fn the_nearest_earlier_snapshot_is_chosen() {
        let of = |id: &str, at: u64, kind: SnapshotKind| -> Located {
            let taken_at = Timestamp(at);
            ("w1".into(), VolumeSnapshot { id: id.into(), taken_at, kind, ..VolumeSnapshot::default() })
        };
        let all = [
            of("aa", 10, SnapshotKind::Requested),
            of("ab", 20, SnapshotKind::Deploy),
            of("c", 30, SnapshotKind::Standby),
            of("d", 40, SnapshotKind::Replaced),
        ];
        for (id, until, expected) in [
            ("", 9, None),
            ("", 10, Some("aa")),
            ("", 39, Some("ab")),
            ("", 0, Some("ab")),
            ("", 41, Some("ab")),
            ("d", 0, Some("d")),
            ("aa", 0, Some("aa")),
            ("c", 0, None),
        ] {
            let found = chosen(&all, id, Timestamp(until)).unwrap();
            assert_eq!(found.map(|(_, one)| one.id.as_str()), expected, "{id} {until}");
        }
        assert!(matches!(chosen(&all, "a", Timestamp::ZERO), Err(Denied::Ambiguous { matches: 2, .. })));
    }

    #[test]
    fn the_volumes_of_a_stopped_service_belong_together() {
        let mount = |source: &str, read_only| Mount {
            source: source.into(),
            target: format!("/{source}"),
            read_only,
            kind: MountKind::Volume(VolumeMount::default()),
        };
        let mounts = vec![mount("data", false), mount("wal", false), mount("seed", true)];
        let mut world = Testbed::new(&["w1"]);
        world.service(
            testing::service("db").replicas(0).with(|_, task| task.container.mounts = mounts).build(),
        );
        assert_eq!(written_with(&world.view(), "data"), ["wal".to_owned()].into());
        assert!(written_with(&world.view(), "seed").is_empty());
    }

    #[test]
    fn a_snapshot_needs_data_on_a_ready_node() {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        let mut down = testing::node("down");
        down.status.state = NodeState::Down;
        for node in [testing::node("w1"), down] {
            draft.put_node(node);
        }
        let on = |node: &str| {
            let copy = VolumeCopy { started_at: Timestamp(1), ..VolumeCopy::default() };
            Volume { copies: [(NodeId::new(node), copy)].into(), ..Volume::default() }
        };
        assert_eq!(source(&draft, &on("w1")), Ok(NodeId::new("w1")));
        for (volume, why) in [
            (on("down"), "not ready"),
            (on("gone"), "was removed"),
            (Volume::default(), "no data yet"),
            (Volume { moving: Some(VolumeMove::default()), ..on("w1") }, "being moved"),
        ] {
            assert!(source(&draft, &volume).unwrap_err().contains(why), "{why}");
        }
    }
}
