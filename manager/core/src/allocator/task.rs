//! Task: the network addresses of a new task, assigned before it gets a node.
//!
//! Reads:   new tasks, their services, networks.
//! Writes:  Task.attachments with Task.status NEW -> PENDING; Task.status.err of a task that waits; the cause
//!          [`Cause::AddressNeeded`] for a running task that has the address which its successor needs.
//! Never:   gives a task only some of its addresses.
//! Start:   [`Allocator::look_at_tasks`].

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use swarm_types::container::ContainerNetwork;
use swarm_types::id::{NetworkId, TaskId};
use swarm_types::network::{Attachment, AttachmentSpec, Network};
use swarm_types::task::Task;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;

use super::waiting::Blocker;
use super::{Allocator, Full, is_new};
use crate::context::Context;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::slot::state::{is_move, slot_of};
use crate::slot::{self, Cause};
use crate::store::{Key, View};

/// Returns the error for a subnet without a free address.
pub(super) fn exhausted(network: &Network, subnet: &IpNet) -> String {
    let family = if subnet.addr().is_ipv4() { "IPv4" } else { "IPv6" };
    format!("no available {family} addresses on network {} ({subnet})", network.spec.annotations.name)
}

/// A network, and how a task is attached to it.
type Wanted = (Arc<Network>, AttachmentSpec);

/// Returns the networks of a task; the ingress network comes last, if the task needs it.
///
/// # Errors
/// Returns the missing network and the reason for the task to wait.
fn networks(view: &View, task: &Task) -> Result<Vec<Wanted>, (Blocker, String)> {
    let mut all = Vec::with_capacity(task.spec.networks.len() + 1);
    for spec in &task.spec.networks {
        let id = spec.network;
        let Some(network) = view.network(&id) else {
            return Err((Blocker::Network(id), format!("network {id} not found")));
        };
        all.push((network.clone(), spec.clone()));
    }
    if !task.spec.gateway {
        return Ok(all);
    }
    match view.ingress_network() {
        Some(ingress) => {
            all.push((ingress.clone(), AttachmentSpec { network: ingress.id, ..AttachmentSpec::default() }));
        }
        None if publishes(view, task) => {
            return Err((
                Blocker::Ingress,
                "published ports and domains need an ingress network, and there is none".into(),
            ));
        }
        // Such a task has no other network: without this one it would be isolated.
        None if task.spec.container.network == ContainerNetwork::Bridge => {
            let why = "the network `bridge` needs an ingress network for outbound access, and there is \
                       none: run `network create --ingress`";
            return Err((Blocker::Ingress, why.into()));
        }
        None => {}
    }
    Ok(all)
}

fn publishes(view: &View, task: &Task) -> bool {
    let service = view.service(&task.service).map(|service| &service.spec);
    service.is_some_and(|spec| !spec.endpoint.ports.is_empty() || !spec.domains.is_empty())
        || !task.spec.host_ports.is_empty()
}

impl Allocator {
    /// Assigns addresses to new tasks in order of their ids: those not checked yet, and those whose wait may be over.
    pub(super) fn look_at_tasks(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Result<(), Full> {
        loop {
            let (new, again) = (self.dirty.tasks.first().copied(), self.waiting.first());
            let Some(id) = new.into_iter().chain(again).min() else { break };
            if plan.is_full() {
                return Err(Full);
            }
            match plan.task(&id).filter(|task| is_new(task)).cloned() {
                Some(task) => self.look_at_task(plan, ctx, &task),
                None => self.waiting.forget(&id),
            }
            self.dirty.tasks.remove(&id);
        }
        for network in self.addresses.take_taken() {
            self.waiting.close_network(&network);
        }
        while let Some(blocker) = self.waiting.closed() {
            // Also required if no task is left to check: the result must not depend on the tasks checked before.
            if plan.is_full() {
                return Err(Full);
            }
            self.make_way(plan, ctx, blocker);
            self.waiting.answer(&blocker);
        }
        Ok(())
    }

    fn look_at_task(&mut self, plan: &mut Plan, ctx: &Context<'_>, task: &Arc<Task>) {
        let attachments = match self.attachments(plan, task) {
            Ok(attachments) => attachments,
            Err((blocker, why)) => {
                self.waiting.put(task.id, blocker);
                return set_wait_reason(plan, task, why);
            }
        };
        self.waiting.forget(&task.id);
        for attachment in attachments.iter().filter(|a| !a.addrs.is_empty()) {
            plan.require_unchanged(Key::Network(attachment.network));
            self.give(attachment.network, &attachment.addrs);
        }
        let mut task = Task::clone(task);
        task.attachments = attachments;
        task.status.state = TaskState::Pending;
        task.status.at = ctx.now;
        task.status.applied_at = ctx.now;
        task.status.message = "pending task scheduling".into();
        task.status.set_err(TaskReason::Other, "");
        if !task.attachments.is_empty() {
            self.addresses.put_task(&task);
        }
        plan.put_task(task, Reason::Allocated);
    }

    /// Stops an old task whose reliever needs its address, because their service fills the network and both cannot run
    /// at once, as with stop-first. One pair at a time: the next one follows when this reliever has got its address.
    fn make_way(&self, plan: &mut Plan, ctx: &mut Context<'_>, blocker: Blocker) {
        let Blocker::Address(network, _) = blocker else { return };
        if !plan.network(&network).is_some_and(|network| self.addresses.is_full(network)) {
            return;
        }
        let is_there =
            |old: &&Arc<Task>| old.is_live() && old.attachments.iter().any(|a| a.network == network);
        let beside = |id: &TaskId| {
            // Rebalancing is optional, so it gives its move up instead.
            let task = plan.task(id).filter(|task| !is_move(task))?;
            plan.task(&task.relieves).filter(is_there).cloned()
        };
        let holders: Vec<Arc<Task>> = self.waiting.behind(&blocker).filter_map(beside).collect();
        let Some(old) = holders.first().filter(|_| holders.iter().all(|old| old.is_wanted())) else {
            return;
        };
        slot::change(plan, ctx, slot_of(old), Cause::AddressNeeded);
    }

    /// Returns the attachments of a task, or what it has to wait for and why.
    fn attachments(&self, view: &View, task: &Task) -> Result<Vec<Attachment>, (Blocker, String)> {
        if task.spec.networks.is_empty() && !task.spec.gateway {
            return Ok(Vec::new());
        }
        if let Some(why) = self.blocked.get(&task.service) {
            return Err((Blocker::Service(task.service), why.clone()));
        }
        let attach = |(network, spec): (Arc<Network>, AttachmentSpec)| {
            let addrs: Result<Vec<IpAddr>, IpNet> = self.addresses.free(&network, Some(&task.service));
            let id: NetworkId = network.id;
            let addrs =
                addrs.map_err(|subnet| (Blocker::Address(id, task.service), exhausted(&network, &subnet)))?;
            Ok(Attachment { network: id, addrs, aliases: spec.aliases })
        };
        networks(view, task)?.into_iter().map(attach).collect()
    }
}

/// Stores why a task waits, but only once: the reason may change, and a full cluster must not rewrite a million tasks
/// each time.
fn set_wait_reason(plan: &mut Plan, task: &Task, why: String) {
    if task.status.wait().is_none() {
        let mut task = task.clone();
        task.status.message = "pending network allocation".into();
        task.status.set_err(TaskReason::WaitsForNetwork, why);
        plan.put_task(task, Reason::NothingFree);
    }
}
