//! Outcome: whether a deploy has succeeded, from the rollouts of its services.
//!
//! Reads:   a deploy, its services and their tasks.
//! Writes:  nothing.
//! Never:   blames a deploy for a change before it, or for a task that ends after its service has succeeded.
//! Start:   [`judge`], [`has_worked`].

use swarm_types::service::Service;
use swarm_types::service::rollout::{Cause, Rollout};
use swarm_types::stack::{Deploy, DeployState, DeployedService};
use swarm_types::time::Timestamp;

use super::is_in;
use crate::service::rollout::{self, Since};
use crate::service::versions;
use crate::store::View;

/// A deploy with its results so far.
pub(super) struct Judged {
    pub(super) deploy: Deploy,
    /// Time at which they change without any event.
    pub(super) changes_at: Option<Timestamp>,
}

/// Result of one service.
enum Verdict {
    Open(Option<Timestamp>),
    Succeeded,
    Failed(Failure),
}

struct Failure {
    /// True if it only follows from the failure of another service.
    is_consequence: bool,
    message: String,
}

/// Judges a deploy that is running or has failed.
pub(super) fn judge(view: &View, stack: &str, stored: &Deploy, now: Timestamp) -> Judged {
    let (mut deploy, mut times, mut failures) = (stored.clone(), Vec::new(), Vec::new());
    for member in &mut deploy.services {
        let service = view.service(&member.id).filter(|one| is_in(&one.spec.annotations.labels, stack));
        let verdict = of_service(view, stored, member, service.map(AsRef::as_ref), now);
        member.has_succeeded = matches!(verdict, Verdict::Succeeded);
        match verdict {
            Verdict::Open(at) => times.extend(at),
            Verdict::Failed(failure) => failures.push(failure),
            Verdict::Succeeded => {}
        }
    }
    let first = failures.into_iter().min_by_key(|failure| failure.is_consequence);
    if deploy.services.iter().all(|member| member.has_succeeded) {
        (deploy.state, deploy.ended_at, deploy.cause) = (DeployState::Succeeded, now, String::new());
    } else if let Some(failure) = first.filter(|_| deploy.state == DeployState::Running) {
        (deploy.state, deploy.ended_at, deploy.cause) = (DeployState::Failed, now, failure.message);
    }
    Judged { deploy, changes_at: times.into_iter().min() }
}

fn of_service(
    view: &View,
    deploy: &Deploy,
    member: &DeployedService,
    service: Option<&Service>,
    now: Timestamp,
) -> Verdict {
    let failed = |is_consequence, why: &str| {
        Verdict::Failed(Failure { is_consequence, message: format!("{}: {why}", member.name) })
    };
    let Some(service) = service else {
        // A user who removes a broken replacement does not want the old service to go too.
        return if member.is_changed { failed(false, "the service was removed") } else { Verdict::Succeeded };
    };
    let is_withdrawn = is_withdrawn(deploy, member, service);
    if member.has_succeeded && !is_withdrawn {
        return Verdict::Succeeded;
    }
    let since = Since { version: deploy.attempted_after, at: deploy.attempted_at };
    let (rollout, changes_at) = rollout::read(view, service, since, now);
    // The update of a superseded deploy may fail later. This one has relied on it then.
    let was_rolled_back = service.update_status().is_some_and(|status| status.started_at <= since.at);
    let is_earlier = |cause| {
        !member.is_changed && was_rolled_back && matches!(cause, Cause::RolledBack | Cause::PreDeploy)
    };
    match rollout {
        Rollout::InProgress => Verdict::Open(changes_at),
        Rollout::Failed(failure) if !is_earlier(failure.cause) => {
            let only_waits = service.pending().is_some_and(|pending| !pending.has_step);
            failed(only_waits || failure.cause == Cause::Dependency, &failure.message)
        }
        _ if is_withdrawn => failed(false, "the service was rolled back or replaced"),
        Rollout::Succeeded | Rollout::Failed(_) => Verdict::Succeeded,
    }
}

fn is_withdrawn(deploy: &Deploy, member: &DeployedService, service: &Service) -> bool {
    member.is_changed && versions::requested(service).revision() != deploy.number
}

/// True if all services have the versions of a deploy, and these have worked. It may have failed all the same, for example
/// because some replicas find no node.
pub(super) fn has_worked(view: &View, deploy: &Deploy) -> bool {
    let works = |member: &DeployedService| {
        view.service(&member.id).is_none_or(|service| {
            let versions = versions::list(view, service);
            !is_withdrawn(deploy, member, service) && versions.last().is_some_and(|last| !last.is_unproven)
        })
    };
    deploy.services.iter().all(works)
}
