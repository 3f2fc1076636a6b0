//! Outdated: a slot that an update has yet to reach, and whether it serves clients.
//!
//! Reads:   the old task of a slot, its node.
//! Writes:  nothing.
//! Never:   compares one slot with another.
//! Start:   [`Outdated::new`].

use std::sync::Arc;

use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use super::health::recovers;
use crate::node::absence::is_away;
use crate::store::View;

/// A slot with an outdated task.
#[derive(Debug)]
pub(super) struct Outdated {
    pub(super) old: Arc<Task>,
    /// True if the task serves no clients: it can be replaced regardless of the parallelism, unless it recovers.
    pub(super) is_idle: bool,
    /// See [`recovers`].
    pub(super) recovers: bool,
    /// See [`is_broken`](super::health::is_broken).
    pub(super) is_broken: bool,
    /// Relievers of the task, created because it must leave its node.
    pub(super) relievers: Vec<Arc<Task>>,
    /// Last task of this update that ended beside the old one, which continues.
    pub(super) failed: Option<Arc<Task>>,
}

impl Outdated {
    pub(super) fn new(
        view: &View,
        service: &Service,
        old: &Arc<Task>,
        is_broken: bool,
        relievers: Vec<Arc<Task>>,
        failed: Option<&Arc<Task>>,
    ) -> Outdated {
        let is_idle = old.status.state < TaskState::Running
            || old.desired_state == TaskState::Ready
            || (is_broken && old.status.state != TaskState::Running)
            || is_away(view, old);
        let recovers = is_idle && !is_broken && recovers(service, old);
        Outdated { old: old.clone(), is_idle, recovers, is_broken, relievers, failed: failed.cloned() }
    }
}
