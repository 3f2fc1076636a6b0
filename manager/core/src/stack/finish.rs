//! Deploys: the control loop that finishes what a deploy, a rollback or the removal of a stack has begun.
//!
//! Reads:   the records of stacks, their services and tasks; networks that are removed.
//! Writes:  the result of the last deploy of a stack, and its removals; the earlier writers of releases; deletes those networks, and
//!          the records of stacks without services.
//! Never:   removes anything for a deploy that has not succeeded.
//! Start:   [`Deploys::plan`].

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use swarm_types::id::{NetworkId, ServiceId, StackId};
use swarm_types::meta::{Labels, STACK_LABEL};
use swarm_types::network::Network;
use swarm_types::service::Service;
use swarm_types::stack::{DeployState, Stack};
use swarm_types::task::TaskSpec;
use swarm_types::time::Timestamp;

use super::{is_emptied, outcome, removal, writer};
use crate::context::Context;
use crate::control::network;
use crate::control_loop::{ControlLoop, Wake};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Draft, Event, Object, View};

/// Shortest time between two writes that only add results of single services: each one has the whole record.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// The control loop.
#[derive(Debug, Clone, Default)]
pub struct Deploys {
    /// Stacks whose last deploy can still succeed, each with the time at which its result changes without an event.
    open: BTreeMap<StackId, Option<Timestamp>>,
    /// Those of them whose deploy is running. They may wait for any service, so each pass checks them. A deploy that has failed
    /// can stay open for weeks, and is checked only when its own services change.
    running: BTreeSet<StackId>,
    dirty: BTreeSet<StackId>,
    /// Services with earlier writers. They have them only for a short time, so each pass checks all.
    takers: BTreeSet<ServiceId>,
    /// Networks that are removed, and those of them that may have lost their last user.
    networks: BTreeSet<NetworkId>,
    dirty_networks: BTreeSet<NetworkId>,
}

impl ControlLoop for Deploys {
    fn restore(view: &View) -> Self {
        let networks: BTreeSet<_> = view.networks().filter(|one| one.is_removed).map(|one| one.id).collect();
        Deploys {
            open: BTreeMap::new(),
            running: BTreeSet::new(),
            dirty: view.stacks().map(|stack| stack.id).collect(),
            takers: view
                .services()
                .filter(|one| !one.releases.current.writers.is_empty())
                .map(|one| one.id)
                .collect(),
            dirty_networks: networks.clone(),
            networks,
        }
    }

    fn observe(&mut self, event: &Event) {
        match event.latest() {
            Object::Stack(stack) => {
                self.dirty.insert(stack.id);
            }
            Object::Service(service) => {
                self.dirty.extend(stack_of(&service.spec.annotations.labels));
                if let Some(Object::Service(old)) = event.before() {
                    self.dirty.extend(stack_of(&old.spec.annotations.labels));
                }
                self.takers.extend((!service.releases.current.writers.is_empty()).then_some(service.id));
                self.notice_networks(&service.newest_spec().task);
            }
            Object::Task(task) => {
                if !self.open.is_empty() {
                    self.dirty.extend(
                        stack_of(&task.service_annotations.labels).filter(|id| self.open.contains_key(id)),
                    );
                }
                if !task.is_live() || event.now().is_none() {
                    self.notice_networks(&task.spec);
                }
            }
            // Nodes decide where global services belong, and list the containers on networks.
            Object::Node(_) => {
                self.dirty.extend(self.open.keys());
                self.dirty_networks.extend(&self.networks);
            }
            Object::Network(network) if network.is_removed => {
                self.networks.insert(network.id);
                self.dirty_networks.insert(network.id);
            }
            Object::Cluster(_) | Object::Network(_) | Object::Data(_) | Object::Volume(_) => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        let due = self.open.iter().filter(|(_, at)| at.is_some_and(|at| at <= ctx.now));
        self.dirty.extend(due.map(|(id, _)| *id).chain(self.running.iter().copied()));
        for id in self.takers.clone() {
            if plan.is_full() {
                return Wake::Now;
            }
            if !forget_writers(plan, &id) {
                self.takers.remove(&id);
            }
        }
        while let Some(id) = self.dirty.first().copied() {
            if plan.is_full() {
                return Wake::Now;
            }
            self.dirty.remove(&id);
            self.advance(plan, ctx, &id);
        }
        while let Some(id) = self.dirty_networks.first().copied() {
            if plan.is_full() {
                return Wake::Now;
            }
            self.dirty_networks.remove(&id);
            if !remove_network(plan, &id) {
                self.networks.remove(&id);
            }
        }
        self.open.values().flatten().min().map_or(Wake::Never, |at| Wake::At(*at))
    }
}

fn stack_of(labels: &Labels) -> Option<StackId> {
    labels.get(STACK_LABEL).map(|name| Stack::id_of(name))
}

impl Deploys {
    fn notice_networks(&mut self, template: &TaskSpec) {
        let used = template.networks.iter().map(|attachment| attachment.network);
        self.dirty_networks.extend(used.filter(|id| self.networks.contains(id)));
    }

    fn advance(&mut self, plan: &mut Plan, ctx: &mut Context<'_>, id: &StackId) {
        self.open.remove(id);
        self.running.remove(id);
        let Some(stored) = plan.stack(id).cloned() else { return };
        if is_emptied(plan, &stored) {
            return write(plan, Reason::StackRemoved, |draft| {
                draft.delete_stack(id);
            });
        }
        let Some(last) = stored.open_deploy() else { return };
        let outcome::Judged { deploy, changes_at } = outcome::judge(plan, &stored.name, last, ctx.now);
        let has_succeeded = deploy.state == DeployState::Succeeded;
        let writable_at = stored.meta.updated_at.plus(PROGRESS_EVERY);
        let is_too_soon = deploy != *last && deploy.state == last.state && ctx.now < writable_at;
        if !has_succeeded {
            self.open.insert(*id, changes_at.into_iter().chain(is_too_soon.then_some(writable_at)).min());
            self.running.extend((deploy.state == DeployState::Running).then_some(*id));
        }
        if deploy == *last || is_too_soon {
            return;
        }
        let mut stack = Stack::clone(&stored);
        stack.deploys.pop();
        stack.deploys.push(deploy);
        let start = plan.fresh().len();
        write(plan, if has_succeeded { Reason::DeploySucceeded } else { Reason::DeployJudged }, |draft| {
            if has_succeeded {
                removal::carry_out_waiting(draft, &mut stack, ctx);
            }
            draft.put_stack(stack);
        });
        // The networks that it has given up may be unused already.
        let networks =
            plan.fresh()[start..].iter().filter(|event| matches!(event.latest(), Object::Network(_)));
        networks.for_each(|event| self.observe(event));
    }
}

fn write(plan: &mut Plan, reason: Reason, change: impl FnOnce(&mut Draft)) {
    let Ok(()) = plan.command::<Infallible>(reason, |draft| {
        change(draft);
        Ok(())
    });
}

/// Forgets the earlier writers of a service that have stopped. Returns true if one remains.
fn forget_writers(plan: &mut Plan, id: &ServiceId) -> bool {
    let Some(stored) = plan.service(id).cloned() else { return false };
    let mut service = Service::clone(&stored);
    service.releases.current.writers.retain(|one| writer::is_writing(plan, one));
    let remains = !service.releases.current.writers.is_empty();
    if service.releases.current != stored.releases.current {
        plan.put_service(service, Reason::WriterStopped);
    }
    remains
}

/// Deletes a removed network, or takes the removal back if a service uses it. Returns true if it still waits for tasks or containers.
fn remove_network(plan: &mut Plan, id: &NetworkId) -> bool {
    let Some(stored) = plan.network(id).filter(|network| network.is_removed).cloned() else { return false };
    let specs = plan.services().flat_map(|service| [&service.spec, service.newest_spec()]);
    if specs.flat_map(|spec| &spec.task.networks).any(|attachment| attachment.network == *id) {
        plan.put_network(Network { is_removed: false, ..Network::clone(&stored) }, Reason::NetworkUsed);
        return false;
    }
    plan.command(Reason::StackRemoved, |draft| network::remove(draft, id)).is_err()
}
