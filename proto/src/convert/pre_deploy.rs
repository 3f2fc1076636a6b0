//! The step before a release, and its runs.

use std::time::Duration;

use swarm_types::service::gate::{AwaitedStep, Dependencies};
use swarm_types::service::pre_deploy::{Migration, PendingRelease, PreDeploy, Run, RunState, TIMEOUT};
use swarm_types::time::Timestamp;

use super::release::release_id;
use super::{Malformed, id, ms, nested};
use crate::v1;
use v1::step_run::State;

impl From<&PreDeploy> for v1::PreDeploy {
    fn from(p: &PreDeploy) -> Self {
        v1::PreDeploy {
            command: p.command.clone(),
            timeout_ms: ms(p.timeout),
            on_rollback: p.on_rollback.clone(),
        }
    }
}

impl From<v1::PreDeploy> for PreDeploy {
    fn from(p: v1::PreDeploy) -> Self {
        let timeout = if p.timeout_ms == 0 { TIMEOUT } else { Duration::from_millis(p.timeout_ms) };
        PreDeploy { command: p.command, timeout, on_rollback: p.on_rollback }
    }
}

impl From<&Run> for v1::StepRun {
    fn from(r: &Run) -> Self {
        let state = match r.state {
            RunState::Waiting => State::Waiting,
            RunState::Running => State::Running,
            RunState::Succeeded => State::Succeeded,
            RunState::Failed => State::Failed,
            RunState::Cancelled => State::Cancelled,
        };
        v1::StepRun {
            state: state.into(),
            task_id: r.task.to_string(),
            since_ms: r.since.as_millis(),
            message: r.message.clone(),
        }
    }
}

impl TryFrom<v1::StepRun> for Run {
    type Error = Malformed;
    fn try_from(r: v1::StepRun) -> Result<Self, Malformed> {
        let state = match State::try_from(r.state).map_err(|e| Malformed::new("state", e))? {
            State::Waiting => RunState::Waiting,
            State::Running => RunState::Running,
            State::Succeeded => RunState::Succeeded,
            State::Failed => RunState::Failed,
            State::Cancelled => RunState::Cancelled,
        };
        Ok(Run { state, task: id(&r.task_id, "task_id")?, since: Timestamp(r.since_ms), message: r.message })
    }
}

impl From<&PendingRelease> for v1::PendingRelease {
    fn from(p: &PendingRelease) -> Self {
        v1::PendingRelease {
            spec: Some((&p.spec).into()),
            is_first: false,
            has_step: p.has_step,
            dependencies: p.dependencies.as_ref().map(Into::into),
            awaits: p.awaits.iter().map(|step| step.service.to_string()).collect(),
            awaited_releases: p.awaits.iter().map(|step| step.release.unwrap_or_default().0).collect(),
            awaited_failure: p.awaited_failure.clone(),
            run: Some((&p.run).into()),
        }
    }
}

impl TryFrom<v1::PendingRelease> for PendingRelease {
    type Error = Malformed;
    fn try_from(p: v1::PendingRelease) -> Result<Self, Malformed> {
        let step = |(at, text): (usize, &String)| {
            let release = p.awaited_releases.get(at).copied().and_then(release_id);
            Ok(AwaitedStep { service: id(text, "pending.awaits")?, release })
        };
        Ok(PendingRelease {
            awaits: p.awaits.iter().enumerate().map(step).collect::<Result<_, Malformed>>()?,
            spec: nested(p.spec, "pending.spec")?,
            has_step: p.has_step,
            dependencies: p.dependencies.map(Dependencies::try_from).transpose()?,
            awaited_failure: p.awaited_failure,
            run: nested(p.run, "pending.run")?,
            ..PendingRelease::default()
        })
    }
}

impl From<&Migration> for v1::Migration {
    fn from(m: &Migration) -> Self {
        v1::Migration {
            spec: Some((&m.spec).into()),
            spec_version: m.spec_version,
            at_ms: m.at.as_millis(),
            is_rolled_back: m.is_rolled_back,
            undo: m.undo.as_ref().map(Into::into),
        }
    }
}

impl TryFrom<v1::Migration> for Migration {
    type Error = Malformed;
    fn try_from(m: v1::Migration) -> Result<Self, Malformed> {
        Ok(Migration {
            spec: nested(m.spec, "migration.spec")?,
            spec_version: m.spec_version,
            at: Timestamp(m.at_ms),
            is_rolled_back: m.is_rolled_back,
            undo: m.undo.map(Run::try_from).transpose().map_err(|e| e.within("migration.undo"))?,
        })
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::service::releases::ReleaseId;
    use swarm_types::service::rollout::{Cause, Rollout, RolloutFailure};
    use swarm_types::service::{Service, ServiceSpec};

    use super::*;

    #[test]
    fn a_service_keeps_its_pending_release_and_its_migration() {
        let step = PreDeploy { on_rollback: vec!["down".into()], ..PreDeploy::new(vec!["up".into()]) };
        let spec = ServiceSpec { pre_deploy: Some(Box::new(step)), ..ServiceSpec::default() };
        let run = Run { state: RunState::Failed, task: "t".into(), since: Timestamp(7), message: "m".into() };
        let pending = PendingRelease {
            spec: spec.clone(),
            id: ReleaseId(2),
            deploy: 3,
            dependencies: Some(Dependencies { since: Timestamp(4), needs: None }),
            has_step: true,
            awaits: vec![AwaitedStep { service: "other".into(), release: Some(ReleaseId(5)) }],
            awaited_failure: "other has failed".into(),
            run: run.clone(),
        };
        let migration =
            Migration { spec, spec_version: 2, at: Timestamp(5), is_rolled_back: true, undo: Some(run) };
        let mut service = Service::default();
        service.releases.next = Some(Box::new(pending));
        service.releases.migration = Some(Box::new(migration));
        assert_eq!(Service::try_from(v1::Service::from(&service)).unwrap(), service);
    }

    #[test]
    fn released_clients_read_a_failed_step_as_a_paused_update() {
        let failure =
            RolloutFailure { cause: Cause::PreDeploy, task: "t".into(), attempts: 1, message: "m".into() };
        let rollout = Rollout::Failed(failure);
        let wire = v1::Rollout::from(&rollout);
        assert_eq!(wire.state(), v1::rollout::State::Paused);
        assert_eq!(Rollout::try_from(wire).unwrap(), rollout);
    }
}
