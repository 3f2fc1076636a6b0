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

use swarm_types::container::{Mount, MountKind};
use swarm_types::data::{DataObject, DataReference};
use swarm_types::id::{DataId, NodeId, SessionId, TaskId};
use swarm_types::node::NodeDescription;
use swarm_types::task::Task;
use swarm_types::task::assignment::{AssignmentChange, AssignmentsKind, AssignmentsMessage};
use swarm_types::task::state::TaskState;
use swarm_types::template::task as template;
use swarm_types::time::Timestamp;

use super::writer_order::WriterOrder;
use crate::store::{Event, Object, View};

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
}

/// True if the task belongs to the set of the node in `task.node`.
pub fn is_assigned(task: &Task) -> bool {
    let state = task.status.state;
    !task.node.is_empty() && state >= TaskState::Assigned && state != TaskState::Orphaned
}

impl Assignments {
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
        let mut stream = Stream { session, sent: 1, ..Stream::default() };
        let tasks = || view.tasks_on_node(&node).filter(|task| is_assigned(task));
        tasks().filter(|task| kept_back(&task.id)).for_each(|task| stream.writers.keep_back(task));
        for task in tasks() {
            stream.need(task);
            if kept_back(&task.id) {
                kept.push(task.clone());
                let mut running = Task { desired_state: TaskState::Running, ..Task::clone(task) };
                running.status.unhealthy_since = Timestamp::ZERO;
                changes.push(AssignmentChange::Update(as_sent(view, Arc::new(running))));
            } else {
                let task = stream.writers.as_sent(task.clone());
                changes.push(AssignmentChange::Update(as_sent(view, task)));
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
        for task in stream.writers.take_released() {
            stream.changes.insert(task.id, AssignmentChange::Update(task));
        }
        let completed = |change| match change {
            AssignmentChange::Update(task) => {
                AssignmentChange::Update(as_sent(view, stream.writers.as_sent(task)))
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

/// Returns a task as its node gets it.
fn as_sent(view: &View, task: Arc<Task>) -> Arc<Task> {
    with_generations(view, with_options(view, task))
}

/// Adds the options of the volumes whose names are templates. Other mounts have them from the service's spec.
fn with_options(view: &View, mut task: Arc<Task>) -> Arc<Task> {
    let node = view.node(&task.node);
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
fn with_generations(view: &View, mut task: Arc<Task>) -> Arc<Task> {
    let has_pool = view.cluster().is_some_and(|cluster| cluster.spec.volume_pool == Some(true));
    for at in 0..task.spec.container.mounts.len() {
        let mount = &task.spec.container.mounts[at];
        let MountKind::Volume(volume) = &mount.kind else { continue };
        let name = template::name(&mount.source, &task.service, &task.service_annotations, task.slot);
        let known = name.and_then(|name| view.volume_by_name(&name));
        let generation = known.map_or(0, |known| known.generation);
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
        for (source, slot, expected) in [
            ("data-{{.Task.Slot}}", 1, Some("/data-1")),
            ("data-{{.Task.Slot}}", 2, None),
            ("data-{{.Node.Hostname}}", 0, Some("/data-n")),
        ] {
            let mut task = Task { id: "t".into(), node: "n".into(), slot, ..Task::default() };
            let kind = MountKind::Volume(VolumeMount::default());
            let mount = Mount { kind, source: source.into(), target: "/data".into(), read_only: false };
            Arc::make_mut(&mut task.spec).container.mounts.push(mount);
            let sent = as_sent(&draft, Arc::new(task));
            let MountKind::Volume(volume) = &sent.spec.container.mounts[0].kind else { panic!("a volume") };
            assert_eq!(volume.options.get("device").map(String::as_str), expected, "{source} {slot}");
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
