//! Stacks: records each deploy with its transaction, and finishes it without its client.
//!
//! Reads:   services, the records of stacks.
//! Writes:  see the files.
//! Never:   reads a stack file: clients plan the commands.
//! Start:   [`control::apply`], [`finish::Deploys`].
//!
//! Files in reading order: `control.rs`, `record.rs`, `staging.rs`, `removal.rs`, `writer.rs`, `outcome.rs`, `finish.rs`,
//! `unrecorded.rs`, `migration.rs`.
//! In other crates: `types/src/stack/mod.rs`, `manager/server/src/control_api/stack.rs`, `stack/src/plan.rs`.

pub mod control;
pub mod finish;
pub mod migration;
mod outcome;
pub(crate) mod record;
pub(crate) mod removal;
pub(crate) mod staging;
mod unrecorded;
pub(crate) mod writer;

use std::sync::Arc;

use swarm_types::meta::{Labels, STACK_LABEL};
use swarm_types::service::Service;
use swarm_types::stack::Stack;

use crate::store::View;

/// Returns the record of a stack; none if it has none, or another client has removed all of its services.
pub fn record_of<'a>(view: &'a View, name: &str) -> Option<&'a Arc<Stack>> {
    view.stack_by_name(name).filter(|stack| !is_emptied(view, stack))
}

/// Returns the number of the last deploy of a stack, even if it was rolled back; 0 without one.
pub fn last_deploy(view: &View, name: &str) -> u64 {
    let recorded = record_of(view, name).map_or(0, |stack| stack.last_number());
    recorded.max(unrecorded::last_deploy(view, name))
}

fn is_emptied(view: &View, stack: &Stack) -> bool {
    let members = stack.deploys.last().map_or(&[][..], |deploy| &deploy.services);
    !members.is_empty()
        && members.iter().all(|member| view.service(&member.id).is_none())
        && services_of(view, &stack.name).next().is_none()
}

/// True if the labels contain the name of this stack.
pub(crate) fn is_in(labels: &Labels, stack: &str) -> bool {
    labels.get(STACK_LABEL).is_some_and(|name| name == stack)
}

/// Returns the services of a stack.
pub(crate) fn services_of<'a>(view: &'a View, stack: &'a str) -> impl Iterator<Item = &'a Arc<Service>> {
    view.services().filter(move |service| is_in(&service.spec.annotations.labels, stack))
}

#[cfg(test)]
mod tests;
