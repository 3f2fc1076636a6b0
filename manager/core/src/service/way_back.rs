//! Way back: to which spec `service rollback` returns.
//!
//! Reads:   the releases and the history of a service, its tasks.
//! Writes:  nothing.
//! Never:   returns to a release that has not worked, or undoes nothing but a restart that has not failed.
//! Start:   [`find`].

use std::sync::Arc;

use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::releases::Standing;
use swarm_types::service::version::ServiceVersion;
use swarm_types::service::{Service, ServiceSpec};

use super::versions;
use crate::store::View;

/// What a rollback to the last good release does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum WayBack {
    /// The same as Docker's: it cancels a pending release, or returns to the previous spec.
    Previous,
    /// It returns to this spec from the history.
    Earlier(Box<ServiceSpec>),
    /// Nothing: a rollback has undone the last release already.
    Undone,
    /// It is refused, because no release before the current one is known to have worked.
    Closed,
}

/// Returns the way to the newest good release before the current one.
pub(crate) fn find(view: &View, service: &Service) -> WayBack {
    if service.is_unreleased() || service.pending().is_some_and(|next| next.run.state != RunState::Cancelled)
    {
        return WayBack::Previous;
    }
    let Some(previous) = service.releases.previous.as_deref() else {
        let current = &service.releases.current;
        let has_returned = service.is_rolled_back_automatically() || current.base < current.id;
        return if has_returned { WayBack::Undone } else { WayBack::Previous };
    };
    match previous.standing {
        Standing::TakenBack => WayBack::Undone,
        _ if previous.spec.task == service.spec.task => WayBack::Previous,
        Standing::Good if service.is_paused() || !is_restart(&previous.spec, &service.spec) => {
            WayBack::Previous
        }
        Standing::Good | Standing::Unproven => {
            let versions = versions::list(view, service);
            let earlier = last_good(&versions, &service.spec).map(|at| versions[at].spec.clone());
            earlier.map_or(WayBack::Closed, |spec| WayBack::Earlier(Box::new(keeping_tasks(spec, service))))
        }
    }
}

/// Returns the position of the newest version that has worked, and from which `spec` differs by more than restarts.
pub(crate) fn last_good(versions: &[Arc<ServiceVersion>], spec: &ServiceSpec) -> Option<usize> {
    versions.iter().rposition(|version| !version.is_unproven && !is_restart(&version.spec, spec))
}

fn is_restart(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.task.is_restarted_by(&new.task)
        && versions::is_same(&ServiceSpec { task: new.task.clone(), ..old.clone() }, new)
}

/// Undoing a change of the scale or of a label replaces no task, whichever restarts have followed it.
fn keeping_tasks(mut spec: ServiceSpec, service: &Service) -> ServiceSpec {
    if spec.task.is_restarted_by(&service.spec.task) {
        spec.task = service.spec.task.clone();
    }
    spec
}

#[cfg(test)]
mod tests;
