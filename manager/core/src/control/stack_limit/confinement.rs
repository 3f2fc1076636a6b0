//! Confinement: marks the services that a limited user has written, so that nodes and later changes keep them confined.
//!
//! Reads:   the services of a draft, before and after its changes.
//! Writes:  `Service.is_stack_scoped`, and the user namespace in templates.
//! Never:   restarts tasks that the command would leave running.
//! Start:   [`mark`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::service::{Service, ServiceSpec, UpdateState};

use super::domain_rule;
use crate::control::user_namespace;
use crate::store::{Change, Draft};

/// Confines the services that a user who is limited to stacks has written in a draft. New templates require a user namespace, and
/// new middlewares and aliases count only within the stack.
pub fn mark(draft: &mut Draft) {
    if draft.is_by_stack_user() {
        confine(draft, Confinement::Stack);
    }
}

/// What the services of a limited user are kept from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::control) enum Confinement {
    /// Their hosts.
    Hosts,
    /// Also everything outside of their stack.
    Stack,
}

pub(in crate::control) fn confine(draft: &mut Draft, confinement: Confinement) {
    let written = |change: &Change| if let Change::PutService(put, _) = change { Some(put.id) } else { None };
    for id in draft.changes().iter().filter_map(written).collect::<BTreeSet<_>>() {
        let Some(mut new) = draft.service(&id).map(|service| Service::clone(service)) else { continue };
        let old = draft.base().service(&id).cloned();
        let stored = old.as_ref().map(|old| &old.spec);
        let waiting = old.as_ref().and_then(|old| old.pending()).map(|pending| &pending.spec);
        // Tasks of the previous spec still run, so a rollback to it starts nothing new.
        let is_unfinished = |old: &&Arc<Service>| {
            old.update_status()
                .is_some_and(|status| matches!(status.state, UpdateState::Updating | UpdateState::Paused))
        };
        let running = old.as_ref().filter(is_unfinished).and_then(|old| old.previous_spec());
        let pending = new.releases.next.as_deref_mut().map(|pending| (&mut pending.spec, waiting));
        for (spec, waiting) in [(&mut new.spec, None)].into_iter().chain(pending) {
            let known = || stored.into_iter().chain(waiting);
            new.is_stack_scoped |= confinement == Confinement::Stack
                && !known().any(|old| domain_rule::shares_the_same(old, spec));
            // A rollback can undo the restart with which the tasks got their namespace.
            let has_own = |spec: &ServiceSpec| spec.task.container.privileges.userns.is_own();
            let loses_namespace = stored.is_some_and(has_own) && !has_own(spec);
            let is_restart =
                !loses_namespace && known().any(|old| user_namespace::is_restart(&old.task, &spec.task));
            // A step runs with the settings of the tasks.
            let has_new_step = spec.pre_deploy.is_some()
                && known().chain(running).all(|old| old.pre_deploy != spec.pre_deploy);
            if has_new_step || !is_restart && running.is_none_or(|old| old.task != spec.task) {
                user_namespace::require(draft, stored, spec);
            }
        }
        draft.put_service(new);
    }
}
