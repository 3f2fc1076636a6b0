//! Commands that wait for their releases while the team makes further changes. Each exit code must be true.

use std::collections::BTreeMap;

use swarm_manager_core::store::Event;
use swarm_tests_sim::invariants::releases_agree;
use swarm_types::id::ServiceId;
use swarm_types::service::phase::Outcome;
use swarm_types::service::releases::ReleaseId;
use swarm_types::service::rollout::Rollout;
use swarm_types::service::{Mode, Service, ServiceSpec};

use super::Model;

/// The commands that have followed a release.
#[derive(Default)]
pub(super) struct Commands {
    /// Those that still wait, each with the spec that it has requested.
    waiting: BTreeMap<(ServiceId, ReleaseId), ServiceSpec>,
    last: BTreeMap<ServiceId, ReleaseId>,
}

/// End of such a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Exit {
    Success,
    Failure,
    /// Its release was superseded or undone.
    Replaced,
}

impl Model {
    /// Lets a command wait for each release that has begun.
    pub(super) fn follow_releases(&mut self) {
        for service in self.world.view().services() {
            let Some(release) = service.releases.in_progress() else { continue };
            if self.commands.last.insert(service.id, release) < Some(release) {
                self.commands
                    .waiting
                    .entry((service.id, release))
                    .or_insert_with(|| service.newest_spec().clone());
            }
        }
    }

    /// Decides as `swarmctl` does.
    fn exit(&self, service: &Service, release: ReleaseId) -> Option<Exit> {
        match service.result_of(release) {
            Some(Outcome::Good | Outcome::Untried) => Some(Exit::Success),
            Some(Outcome::Superseded(_) | Outcome::Undone) => Some(Exit::Replaced),
            Some(Outcome::Failed) => Some(Exit::Failure),
            None => match self.world.result(service) {
                Rollout::InProgress => None,
                Rollout::Succeeded => Some(Exit::Success),
                Rollout::Failed(_) => Some(Exit::Failure),
            },
        }
    }

    pub(super) fn check_results(&mut self, events: &[Event]) {
        for event in events {
            let result = releases_agree::check(event);
            if result.is_err() {
                self.check(false, &format!("the log has the releases whole\n{result:?}"));
            }
        }
        let (view, mut waiting) = (self.world.view(), std::mem::take(&mut self.commands.waiting));
        waiting.retain(|(id, release), spec| {
            let Some(service) = view.service(id) else { return false };
            let exit = self.exit(service, *release);
            exit.inspect(|exit| self.check_exit(*exit, service, spec)).is_none()
        });
        self.commands.waiting = waiting;
    }

    fn check_exit(&self, exit: Exit, service: &Service, spec: &ServiceSpec) {
        let image = &spec.task.container.image;
        let is_stopped = service.spec.mode == Mode::Replicated { replicas: 0 };
        self.check_if(
            exit == Exit::Success && !is_stopped,
            self.seen.worked.contains(image),
            &format!("a command succeeds only if its own release has worked\n{image}"),
        );
        self.check_if(
            exit == Exit::Replaced,
            service.newest_spec() != spec,
            &format!("only another spec supersedes a release\n{image}"),
        );
    }

    pub(super) fn check_no_command_waits(&self) {
        let view = self.world.view();
        let waiting = Vec::from_iter(
            self.commands.waiting.keys().filter_map(|(id, _)| view.service(id)).map(|one| &one.releases),
        );
        self.check(waiting.is_empty(), &format!("each command gets a result\n{waiting:?}"));
    }
}
