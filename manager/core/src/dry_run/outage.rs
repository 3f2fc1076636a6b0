//! Outage: the services that a drain leaves without a running task.
//!
//! Reads:   tasks, their nodes and services.
//! Writes:  nothing.
//! Never:   reports a job, or a service that was down before.
//! Start:   [`Outages::observe`].

use std::collections::BTreeSet;

use swarm_types::id::ServiceId;
use swarm_types::node::Availability;

use crate::store::{Event, Object, View};

/// A service that would be down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    /// Name of the service.
    pub service: String,
    /// The warning for the user.
    pub text: String,
}

/// The services whose last running task has left a drained node.
#[derive(Debug, Default)]
pub(super) struct Outages(BTreeSet<ServiceId>);

impl Outages {
    /// Records an event of the transaction that has led to `view`.
    pub(super) fn observe(&mut self, view: &View, event: &Event) {
        let Event::Updated { old: Object::Task(old), new: Object::Task(new) } = event else { return };
        let is_drained =
            || view.node(&old.node).is_some_and(|node| node.spec.availability == Availability::Drain);
        if old.is_up() && !new.is_up() && !old.spec.job && is_drained() && !runs(view, &old.service) {
            self.0.insert(old.service);
        }
    }

    /// Returns the outages, with the `view` at the end of the dry run.
    pub(super) fn into_list(self, view: &View) -> Vec<Outage> {
        let outage = |id: &ServiceId| {
            let service = view.service(id)?.spec.annotations.name.clone();
            let text = match runs(view, id) {
                true => format!(
                    "service {service} will be down until its next task runs: all of its tasks stop before that"
                ),
                false => format!("service {service} will be down: no other node takes its tasks"),
            };
            Some(Outage { service, text })
        };
        self.0.iter().filter_map(outage).collect()
    }
}

fn runs(view: &View, service: &ServiceId) -> bool {
    view.tasks_of_service(service).any(|task| task.is_up())
}
