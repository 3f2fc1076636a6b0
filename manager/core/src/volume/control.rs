//! Volumes: definition, removal, and the choice of the copy that tasks use.
//!
//! Reads:   volumes, the services and tasks that use them.
//! Writes:  Volume: creation, removal, `emptied_at`, the copy that a user chose; Node.removed_volumes; the options of the
//!          volumes in a service's mounts; Task.desired_state SHUTDOWN of tasks on unreachable nodes whose copy is given
//!          up.
//! Never:   touches data: the nodes store it.
//! Start:   [`create`], [`define`], [`use_copy`].

mod mount;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::container::VolumeMount;
use swarm_types::hash::fnv;
use swarm_types::id::{NodeId, TaskId, VolumeId, from_digest};
use swarm_types::meta::Annotations;
use swarm_types::node::{Node, NodeState};
use swarm_types::task::Task;
use swarm_types::task::volume::{Owner, volumes, writes};
use swarm_types::time::Timestamp;
use swarm_types::valid;
use swarm_types::volume::backup::VolumeBackups;
use swarm_types::volume::{LOCAL, Purpose, Volume, VolumeCopy, VolumeMove, VolumeSpec};

use crate::control::{Denied, resolve};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::slot::action::stop_for_data;
use crate::store::{Draft, View};
use crate::volume;
use crate::volume::left::drop_lost;
use crate::volume::stack_data::failed;
use crate::volume::standby::{self, Settings, failover};
pub(crate) use mount::{choose_follow, define};

/// Defines a volume. If an equal one exists, its id is returned, as in Docker; its snapshots and its standby copy are
/// turned on if the spec has them, and never off.
///
/// # Errors
/// Fails if the spec is invalid, or another volume has this name.
pub fn create(draft: &mut Draft, mut spec: VolumeSpec) -> Result<VolumeId, Denied> {
    valid::volume(&spec)?;
    if spec.driver.is_empty() {
        spec.driver = LOCAL.into();
    }
    let settings = Settings {
        snapshots: std::mem::take(&mut spec.snapshots).then_some(true),
        standby: Some(std::mem::take(&mut spec.standby)).filter(|copies| *copies > 0),
    };
    let name = &spec.annotations.name;
    if let Some(other) = draft.volume_by_name(name) {
        let (id, is_equal) = (other.id, other.spec.options == spec.options);
        if !is_equal {
            return Err(Denied::Precondition(differs(draft, &other.spec)));
        }
        if let Some(policy) = spec.backup {
            volume::backup::set_policy(draft, &id, policy)?;
        }
        return standby::update(draft, &id, settings).map(|_| id);
    }
    let (id, generation) = (id_of(name), draft.version() + 1);
    let backups = VolumeBackups { since: draft.now(), ..VolumeBackups::default() };
    draft.put_volume(Volume { id, spec, generation, backups, ..Volume::default() });
    standby::update(draft, &id, settings).map(|_| id)
}

/// Returns a volume that a mount names and that is not defined yet, such as that of a single slot.
pub(crate) fn undefined(view: &View, name: &str, mount: &VolumeMount) -> Volume {
    let generation = view.version() + 1;
    Volume { id: id_of(name), spec: wanted(name, mount), generation, ..Volume::default() }
}

/// Records further nodes that may have data of a volume.
pub(crate) fn note_nodes(plan: &mut Plan, name: &str, mount: &VolumeMount, mut nodes: BTreeSet<NodeId>) {
    let known = plan.volume_by_name(name).map(|volume| Volume::clone(volume));
    let mut volume = known.unwrap_or_else(|| undefined(plan, name, mount));
    volume.nodes.append(&mut nodes);
    plan.put_volume(volume, Reason::Placed);
}

/// Derives the id from the name, because a service's spec refers to volumes by name.
pub(crate) fn id_of(name: &str) -> VolumeId {
    let halves = [fnv(name.as_bytes()), fnv(format!("volume {name}").as_bytes())].map(u64::to_be_bytes);
    let mut digest = [0; 16];
    digest[..8].copy_from_slice(&halves[0]);
    digest[8..].copy_from_slice(&halves[1]);
    VolumeId::new(from_digest(digest))
}

fn differs(draft: &Draft, there: &VolumeSpec) -> String {
    let shown = |(key, value): (&String, &String)| {
        format!("{key}={}", swarm_types::rights::redact::volume_option(key, value))
    };
    let options: Vec<String> = there.options.iter().map(shown).collect();
    // The volume may belong to another stack.
    let has = if draft.is_by_stack_user() {
        "other options".to_owned()
    } else if options.is_empty() {
        "no options".to_owned()
    } else {
        format!("the options {}", options.join(" "))
    };
    let name = &there.annotations.name;
    format!(
        "volume {name} already exists with {has}: use it as it is, choose a different name, or remove it \
         first"
    )
}

/// Removes a volume's definition, and marks its data for removal on nodes: those in `holders`, those that the volume
/// lists, its standby node, and all that are not Ready.
///
/// # Errors
/// Fails if there is no such volume, or a service uses it.
pub fn remove(draft: &mut Draft, id: &VolumeId, holders: &BTreeSet<NodeId>) -> Result<(), Denied> {
    let volume = draft.volume(id).cloned().ok_or_else(|| Denied::not_found("volume", id))?;
    let name = &volume.spec.annotations.name;
    let users = services_with(draft, name);
    if !users.is_empty() {
        return Err(Denied::InUse(format!("volume {name} is in use by service {}", users.join(", "))));
    }
    // A volume created after this has a higher generation.
    let gone = draft.version() + 1;
    let standby_node = volume.standby.as_ref().map(|standby| standby.node);
    let may_have = |node: &&Arc<Node>| {
        node.status.state != NodeState::Ready
            || standby_node == Some(node.id)
            || volume.nodes.contains(&node.id)
            || holders.contains(&node.id)
    };
    let nodes: Vec<Node> = draft.nodes().filter(may_have).map(|node| Node::clone(node)).collect();
    for mut node in nodes {
        node.removed_volumes.insert(name.clone(), gone);
        draft.put_node(node);
    }
    draft.delete_volume(id);
    Ok(())
}

/// Clears the marks for volumes whose data a node has removed, by name and generation.
pub fn removed(draft: &mut Draft, node: &NodeId, volumes: &BTreeMap<String, u64>) {
    let Some(known) = draft.node(node) else { return };
    let mut node = Node::clone(known);
    node.removed_volumes.retain(|name, gone| volumes.get(name).is_none_or(|removed| removed < gone));
    draft.put_node(node);
}

/// Returns the names of the services that mount the volume of this name, also only in a task that an update has not replaced.
pub fn services_with(view: &View, name: &str) -> Vec<String> {
    let running: BTreeSet<_> =
        users(view, name).iter().filter(|task| task.is_wanted()).map(|task| task.service).collect();
    let uses = view.services().filter(|one| running.contains(&one.id) || one.spec.uses_volume(&one.id, name));
    uses.map(|service| service.spec.annotations.name.clone()).collect()
}

/// Records that a node has data of a volume: managers do not know what containers write that users start there.
pub fn found_data(draft: &mut Draft, id: &VolumeId, node: NodeId) {
    let Some(known) = draft.volume(id).filter(|volume| !volume.nodes.contains(&node)) else { return };
    let mut volume = Volume::clone(known);
    volume.nodes.insert(node);
    draft.put_volume(volume);
}

/// Copy of a volume that tasks use instead of the newest one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// The copy on this node.
    Of(NodeId),
    /// No copy: the volume starts empty. The copies stay where they are.
    Empty,
}

/// Lets tasks continue with another copy, or with an empty volume.
///
/// # Errors
/// Fails if there is no such volume, it is on shared storage or being moved, the node has no copy, or a task runs with
/// the volume.
pub fn use_copy(draft: &mut Draft, id: &VolumeId, choice: Choice) -> Result<(), Denied> {
    let was_stopped = failed::release(draft, id);
    let mut volume = on_nodes(draft, id)?;
    let is_lost = |node: NodeId| draft.node(&node).is_some_and(|node| node.status.state != NodeState::Ready);
    // The standby copy stays, so that a failover can follow.
    if was_stopped
        && let Choice::Of(node) = choice
        && is_lost(node)
        && volume.newest().is_some_and(|(newest, _)| newest == node)
    {
        return Ok(());
    }
    let name = volume.spec.annotations.name.clone();
    if let Choice::Of(node) = choice {
        check_has_copy(draft, &volume, &node)?;
        cancel_renaming(draft, &mut volume, &node)?;
    }
    let users = users(draft, &name);
    let answers =
        |task: &&Arc<Task>| draft.node(&task.node).is_some_and(|node| node.status.state != NodeState::Down);
    if let Some(task) = users.iter().filter(answers).max_by_key(|task| task.is_wanted()) {
        let remedy = remedy_in_use(task);
        return Err(Denied::Precondition(format!(
            "volume {name} is in use by task {} on node {}: {remedy}",
            task.name(),
            draft.node_name(&task.node)
        )));
    }
    // These tasks are on nodes that are down: if one returned, its data would differ from the chosen copy.
    users.iter().for_each(|task| stop_for_data(draft, task));
    let newest = volume.copies.values().map(|copy| copy.started_at).max().unwrap_or_default();
    match choice {
        Choice::Of(node) => {
            let now = draft.now().max(Timestamp(newest.0 + 1));
            let used = volume.copies.get(&node).map_or(now, |copy| copy.used_at());
            let copy = VolumeCopy { task: TaskId::default(), started_at: now, ended_at: used };
            crate::volume::moving::diverge(&mut volume, &node);
            volume.copies.insert(node, copy);
            drop_lost(draft, &mut volume);
        }
        // A task that starts at this very moment has a newer copy.
        Choice::Empty => {
            volume.emptied_at = newest.max(Timestamp(1));
            // A pending failover restores the standby copy while it waits for the leases.
            let standby = volume.standby.as_deref().filter(|one| !standby::is_ready(draft, &one.holder));
            let restoring = standby.filter(|one| one.copy.is_some()).map(|one| one.node);
            volume.nodes.extend(restoring);
        }
    }
    standby::data_replaced(&mut volume, draft.now());
    draft.put_volume(volume);
    Ok(())
}

/// Returns what a user does about a task that still uses the data which is to be given up.
pub(super) fn remedy_in_use(task: &Task) -> &'static str {
    match task.is_wanted() {
        true => "stop it first, e.g. with `service scale`",
        false => "it is stopping, try again when it has stopped",
    }
}

/// Fails unless the node is a member and may have data of the volume.
fn check_has_copy(view: &View, volume: &Volume, node: &NodeId) -> Result<(), Denied> {
    let name = &volume.spec.annotations.name;
    if view.node(node).is_none() {
        return Err(Denied::Precondition(format!(
            "node {node} was removed from the cluster, with its copy of volume {name}: choose another \
             node's copy, `swarmctl volume restore {name}`, or `swarmctl volume use --empty {name}`"
        )));
    }
    if !volume.copies.contains_key(node) && !volume.nodes.contains(node) {
        let node = view.node_name(node);
        return Err(Denied::Precondition(format!("node {node} has no copy of volume {name}")));
    }
    Ok(())
}

/// Lets a node that was lost in a failover keep its data under the volume's name.
fn cancel_renaming(view: &View, volume: &mut Volume, node: &NodeId) -> Result<(), Denied> {
    if failover::has_returned(view, volume, node) {
        let name = &volume.spec.annotations.name;
        return Err(Denied::Precondition(format!(
            "node {} is renaming its data of volume {name} after a failover: `swarmctl volume inspect --pretty {name}` \
             shows the new name",
            view.node_name(node)
        )));
    }
    if failover::awaits_return(volume, node) {
        volume.failovers.remove(node);
    }
    Ok(())
}

/// Returns the node that a user means by its name or id, also a removed one that has a copy of the volume on record.
///
/// # Errors
/// Fails if there is no such node, or several.
pub fn holder(view: &View, volume: &Volume, reference: &str) -> Result<NodeId, Denied> {
    let found = resolve::node(view, reference).map(|node| node.id);
    let Err(Denied::NotFound { .. }) = &found else { return found };
    let mut holders = volume.copies.keys().chain(&volume.nodes);
    let is_meant = |node: &&NodeId| swarm_types::id::is_prefix(reference, node.as_str());
    holders.find(is_meant).copied().map_or(found, Ok)
}

/// Removes the record of a copy that a node no longer has.
///
/// # Errors
/// Fails if there is no such volume, it is on shared storage or being moved, a task uses it on the node, or the node has
/// a standby copy that may be the last one.
pub fn forget_copy(draft: &mut Draft, id: &VolumeId, node: &NodeId) -> Result<(), Denied> {
    let mut volume = on_nodes(draft, id)?;
    let name = &volume.spec.annotations.name;
    if let Some(task) = users(draft, name).iter().find(|task| task.node == *node) {
        let node = draft.node_name(node);
        return Err(Denied::Precondition(format!(
            "volume {name} is in use by task {} on node {node}",
            task.name()
        )));
    }
    standby::removal::forget(draft, &mut volume, node)?;
    volume.copies.remove(node);
    volume.nodes.remove(node);
    draft.put_volume(volume);
    Ok(())
}

/// Returns the node whose standby copy `settings` delete, if the holder must respond first. A holder that has just failed
/// still counts as ready; for one that is not ready, [`standby::update`] denies the change.
pub fn standby_node_to_confirm(view: &View, volume: &Volume, settings: Settings) -> Option<NodeId> {
    let state = volume.standby.as_deref().filter(|_| settings.standby == Some(0))?;
    (state.copy.is_some() && standby::is_ready(view, &state.holder)).then_some(state.node)
}

/// Returns a volume whose data is on nodes and is not being moved.
pub(crate) fn on_nodes(draft: &Draft, id: &VolumeId) -> Result<Volume, Denied> {
    let volume = draft.volume(id).cloned().ok_or_else(|| Denied::not_found("volume", id))?;
    let name = &volume.spec.annotations.name;
    if volume.spec.is_shared() {
        return Err(Denied::Precondition(format!(
            "volume {name} is on a file server: every node has the same data"
        )));
    }
    if let Some(advice) = failed::advice(draft, &volume) {
        return Err(Denied::Precondition(advice));
    }
    match volume.moving {
        Some(VolumeMove { purpose: purpose @ (Purpose::Restore | Purpose::Save), .. }) => {
            let doing = purpose.as_str();
            Err(Denied::Precondition(format!("volume {name} is being {doing}: wait until that is done")))
        }
        Some(moving) => Err(Denied::Precondition(format!(
            "volume {name} is being moved from node {} to {}",
            draft.node_name(&moving.from),
            draft.node_name(&moving.to)
        ))),
        None => Ok(Arc::unwrap_or_clone(volume)),
    }
}

/// Returns the tasks that run with a volume, or are about to; writers first.
pub fn users(view: &View, name: &str) -> Vec<Arc<Task>> {
    let has_it = |task: &&Arc<Task>| volumes(&task.spec, Owner::of(task)).any(|volume| volume.name == name);
    let Some(volume) = view.volume_by_name(name) else { return Vec::new() };
    let tasks = volume.nodes.iter().flat_map(|node| view.tasks_on_node(node)).filter(|task| task.is_live());
    let mut users: Vec<Arc<Task>> = tasks.filter(has_it).cloned().collect();
    users.sort_by_key(|task| !writes(task, name));
    users
}

fn wanted(name: &str, mount: &VolumeMount) -> VolumeSpec {
    VolumeSpec {
        annotations: Annotations { name: name.to_owned(), labels: mount.labels.clone() },
        driver: mount.driver.clone(),
        options: mount.options.clone(),
        backup: None,
        snapshots: false,
        standby: 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control;
    use swarm_types::container::{Mount, MountKind};
    use swarm_types::id::{IdSource, Seed};
    use swarm_types::service::ServiceSpec;
    use swarm_types::testing::service;
    use swarm_types::time::Timestamp;

    fn mounting(name: &str, options: &[(&str, &str)]) -> ServiceSpec {
        let options = options.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let kind = MountKind::Volume(VolumeMount { options, ..VolumeMount::default() });
        let mount = Mount { kind, source: "data".into(), target: "/data".into(), read_only: false };
        service(name).with(|_, task| task.container.mounts = vec![mount]).build()
    }

    fn add(draft: &mut Draft, spec: ServiceSpec) -> Result<(), Denied> {
        let mut ids = IdSource::new(Seed(draft.len() as u64 + 1));
        let now = draft.now();
        let mut ctx = crate::context::Context { now, ids: &mut ids };
        control::service::create(draft, spec, &mut ctx).map(drop)
    }

    #[test]
    fn every_node_makes_the_same_of_a_name() {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        let nfs = [("type", "nfs"), ("device", ":/x")];
        add(&mut draft, mounting("a", &nfs)).unwrap();
        assert!(draft.volume_by_name("data").unwrap().spec.is_shared());
        add(&mut draft, mounting("b", &[])).unwrap();
        let b = draft.service_by_name("b").unwrap();
        let MountKind::Volume(volume) = &b.spec.task.container.mounts[0].kind else { panic!("a volume") };
        assert_eq!(volume.options.get("device").map(String::as_str), Some(":/x"));
        let refused = add(&mut draft, mounting("c", &[("type", "nfs"), ("device", ":/y")])).unwrap_err();
        assert!(refused.to_string().contains("with the options device=:/x type=nfs"), "{refused}");
    }

    #[test]
    fn what_is_in_use_stays() {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        add(&mut draft, mounting("a", &[])).unwrap();
        let id = draft.volume_by_name("data").unwrap().id;
        assert_eq!(
            remove(&mut draft, &id, &BTreeSet::new()).unwrap_err().to_string(),
            "volume data is in use by service a"
        );
        let service = draft.service_by_name("a").unwrap().id;
        control::service::remove(&mut draft, &service).unwrap();
        remove(&mut draft, &id, &BTreeSet::new()).unwrap();
        assert_eq!(draft.volumes().count(), 0);
    }

    #[test]
    fn nodes_that_may_have_data_are_to_remove_it() {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        for (id, state) in [("up", NodeState::Ready), ("has", NodeState::Ready), ("away", NodeState::Down)] {
            let mut node = swarm_types::testing::node(id);
            node.status.state = state;
            draft.put_node(node);
        }
        let spec = VolumeSpec {
            annotations: Annotations { name: "data".into(), ..Annotations::default() },
            ..VolumeSpec::default()
        };
        let id = create(&mut draft, spec).unwrap();
        let generation = draft.volume(&id).unwrap().generation;
        assert!(generation > 0);
        remove(&mut draft, &id, &["has".into()].into()).unwrap();
        let removals = |draft: &Draft| -> Vec<(String, u64)> {
            let nodes = draft.nodes().filter(|node| node.removed_volumes.contains_key("data"));
            nodes.map(|node| (node.id.to_string(), node.removed_volumes["data"])).collect()
        };
        assert_eq!(removals(&draft), [("away".to_owned(), generation), ("has".to_owned(), generation)]);
        removed(&mut draft, &"has".into(), &[("data".into(), generation)].into());
        removed(&mut draft, &"away".into(), &[("data".into(), generation - 1)].into());
        assert_eq!(removals(&draft).len(), 1, "it was removed again since");
    }

    #[test]
    fn a_ready_holder_must_respond_before_its_standby_copy_is_deleted() {
        use swarm_types::volume::standby::{Standby, StandbyCopy};

        let to_confirm = |holder: NodeState, copy: Option<StandbyCopy>, copies: Option<u32>| {
            let mut draft = Draft::new(View::default(), Timestamp(1));
            let mut node = swarm_types::testing::node("w1");
            node.status.state = holder;
            draft.put_node(node);
            let state = Standby { holder: "w1".into(), node: "w2".into(), copy, ..Standby::default() };
            let volume = Volume { standby: Some(Box::new(state)), ..Volume::default() };
            standby_node_to_confirm(&draft, &volume, Settings { snapshots: None, standby: copies })
        };
        let copy = Some(StandbyCopy::default());
        assert_eq!(to_confirm(NodeState::Ready, copy, Some(0)), Some(NodeId::from("w2")));
        assert_eq!(to_confirm(NodeState::Ready, None, Some(0)), None, "there is no copy yet");
        assert_eq!(to_confirm(NodeState::Down, copy, Some(0)), None, "the update is denied");
        for copies in [None, Some(1)] {
            assert_eq!(to_confirm(NodeState::Ready, copy, copies), None, "the copy stays");
        }
    }
}
