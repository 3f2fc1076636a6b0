//! WriterOrder: a node learns that a task must stop before it may start another one with the same volume.
//!
//! Reads:   the mounts of one node's tasks.
//! Writes:  only its own records.
//! Never:   shortens a withdrawal; delays the preparation of a task.
//! Start:   [`WriterOrder::as_sent`].
//!
//! The request to stop a task is kept back until no node sends it connections. Meanwhile its node would take the task for one
//! that shares the volume on purpose, and start the successor beside it (`worker/core/src/writer.rs`). The successor is
//! therefore sent with the desired state READY until then.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::container::{Mount, MountKind};
use swarm_types::id::TaskId;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

/// Tasks of one node whose desired state there differs from the stored one.
#[derive(Debug, Clone, Default)]
pub(super) struct WriterOrder {
    /// Tasks with a writable mount whose request to stop is kept back.
    stopping: BTreeMap<TaskId, Arc<Task>>,
    /// Tasks that were sent as READY, in their stored version.
    delayed: BTreeMap<TaskId, Arc<Task>>,
    /// True if a task has left `stopping` since the last [`WriterOrder::take_released`].
    is_due: bool,
}

impl WriterOrder {
    /// Records that the request to stop a task is kept back.
    pub(super) fn keep_back(&mut self, task: &Arc<Task>) {
        self.delayed.remove(&task.id);
        if writable(task).next().is_some() {
            self.stopping.insert(task.id, task.clone());
        }
    }

    /// Records that the next message has a newer version of the task, or its removal.
    pub(super) fn forget(&mut self, task: &TaskId) {
        self.delayed.remove(task);
        self.is_due |= self.stopping.remove(task).is_some();
    }

    /// Returns a task as its node gets it.
    pub(super) fn as_sent(&mut self, mut task: Arc<Task>) -> Arc<Task> {
        let is_to_start = task.desired_state == TaskState::Running && task.status.state < TaskState::Running;
        if is_to_start && must_wait(&self.stopping, &task) {
            self.delayed.insert(task.id, task.clone());
            Arc::make_mut(&mut task).desired_state = TaskState::Ready;
        }
        task
    }

    /// Returns the delayed tasks that must now be sent again.
    pub(super) fn take_released(&mut self) -> Vec<Arc<Task>> {
        if !std::mem::take(&mut self.is_due) {
            return Vec::new();
        }
        let released = self.delayed.extract_if(.., |_, task| !must_wait(&self.stopping, task));
        released.map(|(_, task)| task).collect()
    }
}

fn must_wait(stopping: &BTreeMap<TaskId, Arc<Task>>, new: &Task) -> bool {
    // Only the node can expand every template, and a needless wait ends with the withdrawal.
    let may_be_same = |a: &str, b: &str| a == b || a.contains("{{") || b.contains("{{");
    writable(new)
        .any(|mine| stopping.values().any(|old| writable(old).any(|theirs| may_be_same(mine, theirs))))
}

/// Returns the named volumes and folders to which a task may write.
fn writable(task: &Task) -> impl Iterator<Item = &str> {
    let is_writable = |mount: &&Mount| {
        !mount.read_only && matches!(mount.kind, MountKind::Volume(_) | MountKind::Bind { .. })
    };
    let sources = task.spec.container.mounts.iter().filter(is_writable).map(|mount| mount.source.as_str());
    sources.filter(|source| !source.is_empty())
}
