//! Assignments: the tasks, secrets and configs that each node must have.
//!
//! Reads:   tasks, volumes.
//! Writes:  nothing in the store; messages to agents.
//! Never:   scans tasks for a change: sends a complete set once a session, then changes from events.
//! Start:   [`Assignments::register`], [`Assignments::observe`].
//!
//! A task is in its node's set from ASSIGNED until it is *deleted from the store*, ended tasks included. An agent keeps
//! the container of an ended task, for its logs and for inspection, while the task is in the set. It deletes the
//! container after an [`AssignmentChange::Remove`], or when a complete set lacks the task. Nodes therefore keep the
//! same history as the store. ORPHANED tasks are in no set: a node that returns after so long deletes them.
//!
//! A change of status alone causes no message: the agent has reported it itself. The exception is `unhealthy_since`, which tells
//! the node that the task is withdrawn.
//!
//! Secrets and configs are sent to a node with the first task that needs them, and removed when the last such task has
//! ended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::container::{CONTAINER_LEVEL, Mount, MountKind};
use swarm_types::data::{DataObject, DataReference};
use swarm_types::id::{DataId, NodeId, SessionId, TaskId};
use swarm_types::network::port_source::{self, PortSources};
use swarm_types::node::NodeDescription;
use swarm_types::task::assignment::{AssignmentChange, AssignmentsKind, AssignmentsMessage};
use swarm_types::task::placement::Constraint;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::template::task as template;
use swarm_types::time::Timestamp;
use swarm_types::volume;

use super::writer_order::WriterOrder;
use crate::backup::restore::VERSIONS_AHEAD;
use crate::store::{Event, Object, View};

/// Feature level of the first release whose nodes keep the data of a volume that a restored cluster creates again.
const KEEPS_DATA_LEVEL: u32 = 4;
/// Feature level of the first release whose nodes do not mount over the files that tasks wrote without the volume's options.
const KEEPS_FILES_LEVEL: u32 = 5;

/// A message for one session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    /// Node that gets the message.
    pub node: NodeId,
    /// Session on which it is sent.
    pub session: SessionId,
    /// Content of the message.
    pub message: AssignmentsMessage,
}

#[derive(Debug, Clone, Default)]
struct Stream {
    session: SessionId,
    sent: u64,
    changes: BTreeMap<TaskId, AssignmentChange>,
    /// Secrets and configs on the node, with the tasks that need them.
    data: BTreeMap<DataId, BTreeSet<TaskId>>,
    /// Secrets and configs that the next message must add or remove.
    dirty_data: BTreeSet<DataId>,
    writers: WriterOrder,
}

impl Stream {
    /// Records the secrets and configs that a task needs now.
    fn need(&mut self, task: &Task) {
        let needs = if needs_data(task) { &task.spec.container.data[..] } else { &[] };
        self.release(&task.id, needs);
        for reference in needs {
            let users = self.data.entry(reference.id).or_default();
            if users.is_empty() {
                self.dirty_data.insert(reference.id);
            }
            users.insert(task.id);
        }
    }
    /// Records that a task needs no secrets and configs except those in `but`.
    fn release(&mut self, task: &TaskId, but: &[DataReference]) {
        for (id, users) in &mut self.data {
            if !but.iter().any(|reference| reference.id == *id) && users.remove(task) && users.is_empty() {
                self.dirty_data.insert(*id);
            }
        }
    }
    /// Returns the secrets and configs to send, and those to remove. One that was deleted from the store cannot be
    /// sent: its task reports the error.
    fn take_data(&mut self, view: &View) -> (Vec<Arc<DataObject>>, Vec<DataId>) {
        let (mut put, mut remove) = (Vec::new(), Vec::new());
        for id in std::mem::take(&mut self.dirty_data) {
            match self.data.get(&id).is_some_and(|users| !users.is_empty()) {
                true => put.extend(view.data_object(&id).cloned()),
                false => {
                    self.data.remove(&id);
                    remove.push(id);
                }
            }
        }
        (put, remove)
    }
}

/// True if the task may still be started, or runs.
fn needs_data(task: &Task) -> bool {
    !task.spec.container.data.is_empty() && task.is_wanted() && task.is_live()
}

/// Assignments of each node with a session.
#[derive(Debug, Clone, Default)]
pub struct Assignments {
    streams: BTreeMap<NodeId, Stream>,
    /// Nodes whose stream has changes to be sent.
    touched: BTreeSet<NodeId>,
    /// Feature levels of the sessions. The stored description of a node can be older than its session.
    levels: BTreeMap<NodeId, u32>,
}

/// True if the task belongs to the set of the node in `task.node`.
pub fn is_assigned(task: &Task) -> bool {
    let state = task.status.state;
    !task.node.is_empty() && state >= TaskState::Assigned && state != TaskState::Orphaned
}

impl Assignments {
    /// Records the feature level of the session that begins next.
    pub fn set_level(&mut self, node: NodeId, level: u32) {
        self.levels.insert(node, level);
    }

    /// Begins a session: returns the complete set, which has number 1. Tasks that are kept back are sent as still
    /// running; they are also returned, for [`Assignments::update`] when they are released.
    pub fn register(
        &mut self,
        view: &View,
        node: NodeId,
        session: SessionId,
        kept_back: impl Fn(&TaskId) -> bool,
    ) -> (Delivery, Vec<Arc<Task>>) {
        let (mut changes, mut kept) = (Vec::new(), Vec::new());
        let level = self.levels.get(&node).copied();
        let mut stream = Stream { session, sent: 1, ..Stream::default() };
        let tasks = || view.tasks_on_node(&node).filter(|task| is_assigned(task));
        tasks().filter(|task| kept_back(&task.id)).for_each(|task| stream.writers.keep_back(task));
        for task in tasks() {
            stream.need(task);
            if kept_back(&task.id) {
                kept.push(task.clone());
                let mut running = Task { desired_state: TaskState::Running, ..Task::clone(task) };
                running.status.unhealthy_since = Timestamp::ZERO;
                changes.push(AssignmentChange::Update(as_sent(view, level, Arc::new(running))));
            } else {
                let task = stream.writers.as_sent(task.clone());
                changes.push(AssignmentChange::Update(as_sent(view, level, task)));
            }
        }
        let (put_data, remove_data) = stream.take_data(view);
        self.streams.insert(node, stream);
        let kind = AssignmentsKind::Complete;
        let message = AssignmentsMessage { kind, results_in: 1, changes, put_data, remove_data };
        (Delivery { node, session, message }, kept)
    }

    /// Ends a session.
    pub fn ended(&mut self, node: &NodeId, session: SessionId) {
        if self.streams.get(node).is_some_and(|stream| stream.session == session) {
            self.streams.remove(node);
            self.levels.remove(node);
        }
    }

    /// Records the change for a node that a committed event causes, unless `keep_back` takes the task.
    pub fn observe(&mut self, event: &Event, mut keep_back: impl FnMut(&Arc<Task>) -> bool) {
        let task = |object: Option<&Object>| match object {
            Some(Object::Task(task)) if is_assigned(task) => Some(task.clone()),
            _ => None,
        };
        match (task(event.before()), task(event.now())) {
            (None, None) => {}
            (Some(old), None) => {
                if let Some(stream) = self.streams.get_mut(&old.node) {
                    stream.release(&old.id, &[]);
                }
                self.note(&old.node, old.id, AssignmentChange::Remove(old.id));
            }
            (None, Some(new)) => self.update(new),
            (Some(old), Some(new)) => {
                if needs_data(&old) && !needs_data(&new) {
                    self.release(&new);
                }
                if !concerns_agent(&old, &new) {
                    return;
                }
                if !keep_back(&new) {
                    self.update(new);
                } else if let Some(stream) = self.streams.get_mut(&new.node) {
                    stream.writers.keep_back(&new);
                }
            }
        }
    }

    /// Requests that a node deletes a task which it has reported, but which is not in the store (any more).
    pub fn forget(&mut self, node: &NodeId, task: TaskId) {
        self.note(node, task, AssignmentChange::Remove(task));
    }

    /// Releases the secrets and configs of a task that no longer needs them.
    fn release(&mut self, task: &Task) {
        let Some(stream) = self.streams.get_mut(&task.node) else { return };
        stream.release(&task.id, &[]);
        if !stream.dirty_data.is_empty() {
            self.touched.insert(task.node);
        }
    }

    /// Records that a node must get the task in this version.
    pub fn update(&mut self, task: Arc<Task>) {
        let node = task.node;
        if let Some(stream) = self.streams.get_mut(&node) {
            stream.need(&task);
        }
        self.note(&node, task.id, AssignmentChange::Update(task));
    }

    fn note(&mut self, node: &NodeId, task: TaskId, change: AssignmentChange) {
        if let Some(stream) = self.streams.get_mut(node) {
            stream.writers.forget(&task);
            stream.changes.insert(task, change);
            self.touched.insert(*node);
        }
    }

    /// Returns the recorded changes, in one message for each node that has any.
    pub fn flush(&mut self, view: &View) -> Vec<Delivery> {
        let touched = std::mem::take(&mut self.touched);
        touched.into_iter().filter_map(|node| self.flush_node(view, node)).collect()
    }

    fn flush_node(&mut self, view: &View, node: NodeId) -> Option<Delivery> {
        let stream = self.streams.get_mut(&node)?;
        let level = self.levels.get(&node).copied();
        for task in stream.writers.take_released() {
            stream.changes.insert(task.id, AssignmentChange::Update(task));
        }
        let completed = |change| match change {
            AssignmentChange::Update(task) => {
                AssignmentChange::Update(as_sent(view, level, stream.writers.as_sent(task)))
            }
            AssignmentChange::Remove(id) => AssignmentChange::Remove(id),
        };
        let changes: Vec<_> = std::mem::take(&mut stream.changes).into_values().map(completed).collect();
        let (put_data, remove_data) = stream.take_data(view);
        if changes.is_empty() && put_data.is_empty() && remove_data.is_empty() {
            return None;
        }
        let kind = AssignmentsKind::Incremental { applies_to: stream.sent };
        stream.sent += 1;
        let message = AssignmentsMessage { kind, results_in: stream.sent, changes, put_data, remove_data };
        Some(Delivery { node, session: stream.session, message })
    }
}

/// Returns a task as its node gets it. A node that was downgraded after the task was scheduled would ignore its newer settings,
/// such as a required user namespace. It is to end the task instead of starting it, and the restart policy replaces it.
fn as_sent(view: &View, level: Option<u32>, task: Arc<Task>) -> Arc<Task> {
    let mut task = with_generations(view, level, with_options(view, level, task));
    let needs_lease = |mount: &Mount| matches!(&mount.kind, MountKind::Volume(volume) if volume.needs_lease);
    let needed = |spec: &TaskSpec| {
        let of_volumes =
            if spec.container.mounts.iter().any(needs_lease) { volume::snapshot::LEVEL } else { 0 };
        crate::task::rules::needed_level(spec).max(of_volumes)
    };
    let may_start = task.desired_state <= TaskState::Running && task.status.state < TaskState::Running;
    if may_start && level.is_some_and(|level| level < CONTAINER_LEVEL && level < needed(&task.spec)) {
        Arc::make_mut(&mut task).desired_state = TaskState::Shutdown;
    }
    let ignores_sources = level.is_some_and(|level| level < port_source::LEVEL);
    if ignores_sources && task.desired_state <= TaskState::Running && predates_sources(view, &task) {
        Arc::make_mut(&mut task).desired_state = TaskState::Shutdown;
    }
    if level == Some(0) {
        remove_unparsable(&mut task);
    }
    task
}

/// Removes the settings that 80a0fc7 cannot parse: it rejects a whole message for one of them, even in a finished task.
///
/// The node never starts a container without its volumes: [`as_sent`] has ended such a task unless it is already running.
/// Nodes do not evaluate constraints.
fn remove_unparsable(task: &mut Arc<Task>) {
    let parses_mount = |mount: &Mount| !matches!(mount.kind, MountKind::Volume(_));
    let parses_constraint = |constraint: &Constraint| {
        constraint.value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:/ *".contains(c))
    };
    if task.spec.container.mounts.iter().all(parses_mount)
        && task.spec.placement.constraints.iter().all(parses_constraint)
    {
        return;
    }
    let spec = Arc::make_mut(&mut Arc::make_mut(task).spec);
    spec.container.mounts.retain(parses_mount);
    spec.placement.constraints.retain(parses_constraint);
}

/// True if the service has restricted a host-mode port since the task was created. A 0.1.0 node keeps that port open to all clients
/// while the task runs, and cannot run its replacement. Labels alone do not count: an upgrade must not stop tasks.
fn predates_sources(view: &View, task: &Task) -> bool {
    let Some(service) = view.service(&task.service) else { return false };
    let declared = &service.spec.endpoint.ports;
    if !declared.iter().any(|port| port.is_restricted) {
        return false;
    }
    let sources = PortSources::of_service(service);
    task.spec.host_ports.iter().any(|port| !port.is_restricted && sources.admitted(port, declared).is_some())
}

/// Returns the generation of a volume for a node at `level`; 0 deletes nothing.
///
/// Earlier releases delete all data of a lower generation. After a restore of the cluster, that includes the data of volumes that
/// are only missing from the backup. A pending removal needs the generation, or it would also delete the new data.
fn generation_for(view: &View, node: &NodeId, level: Option<u32>, name: &str) -> u64 {
    let generation = view.volume_by_name(name).map_or(0, |known| known.generation);
    let would_delete = generation >= VERSIONS_AHEAD && level.is_some_and(|level| level < KEEPS_DATA_LEVEL);
    let is_removed = view.node(node).is_some_and(|node| node.removed_volumes.contains_key(name));
    if would_delete && !is_removed { 0 } else { generation }
}

/// Adds the options of the volumes whose names are templates. Other mounts have them from the service's spec.
fn with_options(view: &View, level: Option<u32>, mut task: Arc<Task>) -> Arc<Task> {
    let node = view.node(&task.node).filter(|_| level.is_none_or(|level| level >= KEEPS_FILES_LEVEL));
    let Some(NodeDescription { hostname, platform, .. }) = node.map(|node| &node.description) else {
        return task;
    };
    for at in 0..task.spec.container.mounts.len() {
        let Mount { kind: MountKind::Volume(volume), source, .. } = &task.spec.container.mounts[at] else {
            continue;
        };
        if !volume.options.is_empty() || !source.contains("{{") {
            continue;
        }
        let name = template::with_fields(&task, &task.node, hostname, platform, |all| {
            template::setting(source, all)
        });
        let known = name.ok().and_then(|name| view.volume_by_name(&name));
        if let Some(known) = known.filter(|known| !known.spec.options.is_empty())
            && let MountKind::Volume(volume) =
                &mut Arc::make_mut(&mut Arc::make_mut(&mut task).spec).container.mounts[at].kind
        {
            volume.options.clone_from(&known.spec.options);
        }
    }
    task
}

/// Adds the generations of its volumes to a task: they show a node which data should have been removed while it was
/// away. Also sets whether the volumes need reflinks and leases.
fn with_generations(view: &View, level: Option<u32>, mut task: Arc<Task>) -> Arc<Task> {
    let has_pool = view.cluster().is_some_and(|cluster| cluster.spec.volume_pool == Some(true));
    for at in 0..task.spec.container.mounts.len() {
        let mount = &task.spec.container.mounts[at];
        let MountKind::Volume(volume) = &mount.kind else { continue };
        let name = template::name(&mount.source, &task.service, &task.service_annotations, task.slot);
        let generation = name.as_ref().map_or(0, |name| generation_for(view, &task.node, level, name));
        let known = name.and_then(|name| view.volume_by_name(&name));
        let by_default = has_pool && !mount.source.is_empty() && volume.options.is_empty();
        let needs_reflinks = known.map_or(by_default, |known| known.spec.needs_reflinks(has_pool));
        let values = (generation, needs_reflinks, known.is_some_and(|known| known.standby.is_some()));
        if values == (volume.generation, volume.needs_reflinks, volume.needs_lease) {
            continue;
        }
        let mount: &mut Mount = &mut Arc::make_mut(&mut Arc::make_mut(&mut task).spec).container.mounts[at];
        if let MountKind::Volume(volume) = &mut mount.kind {
            (volume.generation, volume.needs_reflinks, volume.needs_lease) = values;
        }
    }
    task
}

/// True if something has changed that the agent acts on.
fn concerns_agent(old: &Task, new: &Task) -> bool {
    let turns_unhealthy = new.is_live() && new.status.unhealthy_since > old.status.unhealthy_since;
    turns_unhealthy
        || old.desired_state != new.desired_state
        || old.start_after != new.start_after
        || old.spec != new.spec
}

#[cfg(test)]
mod tests {
    use swarm_types::container::VolumeMount;
    use swarm_types::container::user_namespace::Userns;
    use swarm_types::network::endpoint::{Port, PublishMode};
    use swarm_types::node::Node;
    use swarm_types::service::Service;
    use swarm_types::testing;
    use swarm_types::volume::Volume;

    use super::*;
    use crate::store::Draft;

    #[test]
    fn a_mount_whose_name_is_a_template_gets_the_options_of_its_volume() {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        draft.put_node(testing::node("n"));
        for name in ["data-1", "data-n"] {
            let mut volume = Volume { id: name.into(), ..Volume::default() };
            volume.spec.annotations.name = name.into();
            volume.spec.options.insert("device".into(), format!("/{name}"));
            draft.put_volume(volume);
        }
        for (source, slot, level, expected) in [
            ("data-{{.Task.Slot}}", 1, CONTAINER_LEVEL, Some("/data-1")),
            ("data-{{.Task.Slot}}", 2, CONTAINER_LEVEL, None),
            ("data-{{.Node.Hostname}}", 0, CONTAINER_LEVEL, Some("/data-n")),
            ("data-{{.Task.Slot}}", 1, KEEPS_FILES_LEVEL - 1, None),
        ] {
            let mut task = Task { id: "t".into(), node: "n".into(), slot, ..Task::default() };
            let kind = MountKind::Volume(VolumeMount::default());
            let mount = Mount { kind, source: source.into(), target: "/data".into(), read_only: false };
            Arc::make_mut(&mut task.spec).container.mounts.push(mount);
            let sent = as_sent(&draft, Some(level), Arc::new(task));
            let MountKind::Volume(volume) = &sent.spec.container.mounts[0].kind else { panic!("a volume") };
            assert_eq!(volume.options.get("device").map(String::as_str), expected, "{source} {slot} {level}");
        }
    }

    #[test]
    fn a_downgraded_node_does_not_start_a_task_that_it_does_not_support() {
        for (level, state, desired) in [
            (3, TaskState::Assigned, TaskState::Shutdown),
            (3, TaskState::Running, TaskState::Running),
            (CONTAINER_LEVEL, TaskState::Assigned, TaskState::Running),
        ] {
            let mut task = Task { id: "t".into(), node: "n".into(), ..Task::default() };
            (task.status.state, task.desired_state) = (state, TaskState::Running);
            Arc::make_mut(&mut task.spec).container.privileges.userns = Userns::Required;
            let mut draft = Draft::new(View::default(), Timestamp(1));
            draft.put_task(task);
            let mut assignments = Assignments::default();
            assignments.set_level("n".into(), level);
            let (all, _) = assignments.register(&draft, "n".into(), "s".into(), |_| false);
            let [AssignmentChange::Update(sent)] = &all.message.changes[..] else { panic!("{all:?}") };
            assert_eq!(sent.desired_state, desired, "{state:?} at level {level}");
        }
    }

    #[test]
    fn the_first_release_gets_only_mounts_and_constraints_that_it_can_parse() {
        let tmpfs = MountKind::Tmpfs { size_bytes: 0, mode: 0, options: Vec::new() };
        let mounts =
            [tmpfs, MountKind::Volume(VolumeMount::default())].map(|kind| Mount { kind, ..Mount::default() });
        let constraints =
            ["node.labels.a!=b-1", "node.labels.a!=b(1)"].map(|text| Constraint::parse(text).unwrap());
        for (level, state, kept, desired) in [
            (0, TaskState::Assigned, 1, TaskState::Shutdown),
            (0, TaskState::Running, 1, TaskState::Running),
            (0, TaskState::Failed, 1, TaskState::Running),
            (1, TaskState::Assigned, 2, TaskState::Running),
        ] {
            let mut task = Task::default();
            (task.status.state, task.desired_state) = (state, TaskState::Running);
            let spec = Arc::make_mut(&mut task.spec);
            (spec.container.mounts, spec.placement.constraints) = (mounts.to_vec(), constraints.to_vec());
            let sent = as_sent(&View::default(), Some(level), Arc::new(task));
            assert_eq!(sent.spec.container.mounts, mounts[..kept], "{state:?} at level {level}");
            assert_eq!(sent.spec.placement.constraints, constraints[..kept], "{state:?} at level {level}");
            assert_eq!(sent.desired_state, desired, "{state:?} at level {level}");
        }
    }

    #[test]
    fn a_downgraded_node_stops_a_task_whose_host_port_was_restricted_since() {
        let open = Port { target: 80, published: 8081, mode: PublishMode::Host, ..Port::default() };
        let restricted = Port { is_restricted: true, ..open };
        for (level, of_service, of_task, desired) in [
            (2, restricted, open, TaskState::Shutdown),
            (3, restricted, open, TaskState::Running),
            (2, restricted, restricted, TaskState::Running),
            (2, restricted, Port { published: 8082, ..open }, TaskState::Running),
            (2, open, open, TaskState::Running),
        ] {
            let mut spec = testing::service("web").build();
            spec.endpoint.ports = vec![of_service];
            spec.annotations.labels.insert("swarm.from.8081:80".into(), "10.0.0.0/8".into());
            let mut draft = Draft::new(View::default(), Timestamp(1));
            draft.put_service(Service { id: "s".into(), spec, ..Service::default() });
            let mut task = Task { id: "t".into(), service: "s".into(), ..Task::default() };
            (task.status.state, task.desired_state) = (TaskState::Running, TaskState::Running);
            Arc::make_mut(&mut task.spec).host_ports = vec![of_task];
            let sent = as_sent(&draft, Some(level), Arc::new(task));
            assert_eq!(sent.desired_state, desired, "{of_service:?}, {of_task:?} at level {level}");
        }
    }

    /// Returns a task with a mount of `volume`, as a node at `level` gets it.
    fn sent_with(mut volume: Volume, mut node: Node, level: u32) -> Arc<Task> {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        (volume.id, node.id) = ("v".into(), "n".into());
        volume.spec.annotations.name = "data".into();
        draft.put_volume(volume);
        draft.put_node(node);
        let mut task = Task { id: "t".into(), node: "n".into(), ..Task::default() };
        (task.status.state, task.desired_state) = (TaskState::Assigned, TaskState::Running);
        let kind = MountKind::Volume(VolumeMount::default());
        Arc::make_mut(&mut task.spec).container.mounts =
            vec![Mount { kind, source: "data".into(), ..Mount::default() }];
        as_sent(&draft, Some(level), Arc::new(task))
    }

    #[test]
    fn a_node_without_leases_does_not_start_a_task_with_a_standby_copy() {
        for (level, desired) in [(2, TaskState::Shutdown), (3, TaskState::Running)] {
            let volume = Volume { standby: Some(Box::default()), ..Volume::default() };
            assert_eq!(sent_with(volume, testing::node("n"), level).desired_state, desired, "{level}");
        }
    }

    #[test]
    fn an_older_node_keeps_the_data_of_a_volume_that_a_restored_cluster_creates_again() {
        let late = VERSIONS_AHEAD + 7;
        for (generation, level, is_removed, expected) in
            [(late, 3, false, 0), (late, 3, true, late), (late, 4, false, late), (7, 3, false, 7)]
        {
            let mut node = testing::node("n");
            node.removed_volumes.extend(is_removed.then(|| ("data".to_owned(), 5)));
            let sent = sent_with(Volume { generation, ..Volume::default() }, node, level);
            let MountKind::Volume(mount) = &sent.spec.container.mounts[0].kind else { panic!("{sent:?}") };
            assert_eq!(mount.generation, expected, "{generation} at level {level}");
        }
    }

    #[test]
    fn assignments_have_the_generation_of_each_volume() {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        let mut volume = Volume { id: "v".into(), generation: 7, ..Volume::default() };
        volume.spec.annotations.name = "data".into();
        draft.put_volume(volume);
        let mut task = Task { id: "t".into(), node: "n".into(), ..Task::default() };
        task.status.state = TaskState::Assigned;
        let mount = |name: &str| Mount {
            // Only the leader may set the generation.
            kind: MountKind::Volume(VolumeMount { generation: 99, ..VolumeMount::default() }),
            source: name.into(),
            ..Mount::default()
        };
        Arc::make_mut(&mut task.spec).container.mounts =
            vec![mount("data"), mount("other"), mount("data{{.Service.Name}}")];
        draft.put_task(task.clone());
        let mut assignments = Assignments::default();
        let (all, _) = assignments.register(&draft, "n".into(), "s".into(), |_| false);
        assignments.update(Arc::new(task));
        for delivery in assignments.flush(&draft).into_iter().chain([all]) {
            let [AssignmentChange::Update(sent)] = &delivery.message.changes[..] else {
                panic!("{delivery:?}")
            };
            let generation = |mount: &Mount| match &mount.kind {
                MountKind::Volume(volume) => volume.generation,
                other => panic!("{other:?}"),
            };
            let sent: Vec<u64> = sent.spec.container.mounts.iter().map(generation).collect();
            assert_eq!(sent, [7, 0, 7]);
        }
    }
}
