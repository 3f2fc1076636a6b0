//! The step before a release: a command that must succeed with the new template before a service gets it.

use std::time::Duration;

use crate::id::{ServiceId, TaskId};
use crate::service::gate::{AwaitedStep, Dependencies};
use crate::service::phase::Event;
use crate::service::releases::{Release, ReleaseId};
use crate::service::{Service, ServiceSpec, UpdateState, UpdateStatus};
use crate::time::Timestamp;
use crate::time::zone::TimeZone;
use crate::valid::{Invalid, invalid};

/// Default time limit of a step, as in uncloud.
pub const TIMEOUT: Duration = Duration::from_secs(300);

/// Words that only a shell would act on.
const SHELL_WORDS: [&str; 6] = ["&&", "||", "|", ">", "<", ";"];

/// Splits the command of a step into words.
///
/// # Errors
/// Fails for an open quote, and for a word such as `&&`: half of a migration could succeed, and the release would go on.
/// The error is a message for the user.
pub fn split_command(text: &str) -> Result<Vec<String>, String> {
    let words = crate::text::words::split(text).map_err(|why| format!("`{text}` {why}"))?;
    if let Some(word) = words.iter().find(|word| SHELL_WORDS.contains(&word.as_str())) {
        return Err(format!(
            "this command is not run by a shell, so `{word}` is passed as a literal argument: use sh -c \"…\""
        ));
    }
    Ok(words)
}

/// Settings of the step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreDeploy {
    /// Replaces the container's command; its entrypoint stays.
    pub command: Vec<String>,
    /// Time limit of each command, from the creation of its task.
    pub timeout: Duration,
    /// Command that runs after a rollback of the release; empty: none.
    pub on_rollback: Vec<String>,
}

impl PreDeploy {
    /// Returns a step with the default time limit.
    pub fn new(command: Vec<String>) -> PreDeploy {
        PreDeploy { command, timeout: TIMEOUT, on_rollback: Vec::new() }
    }
}

/// Checks the step of a spec.
///
/// # Errors
/// Fails if it has no command or no time, or cannot run as the service's tasks do.
pub fn check(spec: &ServiceSpec) -> Result<(), Invalid> {
    let Some(step) = &spec.pre_deploy else { return Ok(()) };
    let problem = if step.command.is_empty() {
        "the command is empty"
    } else if step.timeout.is_zero() {
        "the timeout must be longer than 0s"
    } else if spec.mode.is_job() {
        "a job has no tasks to replace: make the step a job that this one depends on"
    } else if crate::job::cronjob_label::read(spec, &TimeZone::default()).is_some() {
        // Any other schedule belongs to a job.
        "a service with the labels of swarm-cronjob has no tasks to replace: remove the step or the labels"
    } else if spec.task.container.mounts.iter().any(|mount| mount.source.contains(".Service.ID")) {
        "the step has its own ID and would get a different volume: use .Service.Name in the mount"
    } else {
        return Ok(());
    };
    invalid("pre-deploy", problem)
}

/// Kind of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Runs before a release.
    PreDeploy,
    /// Runs after its rollback.
    OnRollback,
}

impl Step {
    /// All kinds.
    pub const ALL: [Step; 2] = [Step::PreDeploy, Step::OnRollback];

    /// Returns the name in those of tasks, such as `web.pre-deploy`.
    pub fn as_str(self) -> &'static str {
        match self {
            Step::PreDeploy => "pre-deploy",
            Step::OnRollback => "on-rollback",
        }
    }
    fn prefix(self) -> &'static str {
        match self {
            Step::PreDeploy => "pre-",
            Step::OnRollback => "undo-",
        }
    }
    /// Returns [`Task::service`](crate::task::Task::service) of this step's tasks. No service has this id, so they fill
    /// no slot, are not restarted, and belong to no virtual address, DNS name or port, on nodes of any version.
    pub fn service_id(self, owner: &ServiceId) -> ServiceId {
        ServiceId::new(format!("{}{owner}", self.prefix()))
    }
    /// Returns the step with this [`Step::service_id`]; none for the id of a service.
    pub fn of(id: &ServiceId) -> Option<Step> {
        Step::ALL.into_iter().find(|step| id.as_str().starts_with(step.prefix()))
    }
}

/// State of one run of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RunState {
    /// It has no task yet.
    #[default]
    Waiting,
    /// Its task exists, and has not ended.
    Running,
    /// Its task has ended with exit code 0.
    Succeeded,
    /// It has failed, or the release cannot take effect.
    Failed,
    /// A user has rolled the release back before it took effect.
    Cancelled,
}

impl RunState {
    /// Returns the name in events.
    pub fn as_str(self) -> &'static str {
        match self {
            RunState::Waiting => "waiting",
            RunState::Running => "running",
            RunState::Succeeded => "succeeded",
            RunState::Failed => "failed",
            RunState::Cancelled => "cancelled",
        }
    }
}

/// One run of a step.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Run {
    /// State of the run.
    pub state: RunState,
    /// Its only task; empty: none yet.
    pub task: TaskId,
    /// Time at which it got this state.
    pub since: Timestamp,
    /// Reason of the state, for users.
    pub message: String,
}

/// A change of a service that has not taken effect. The service keeps its spec meanwhile, and if the change fails.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PendingRelease {
    /// Identity of its release. That is the current one if the change only amends it.
    pub id: ReleaseId,
    /// See [`Release::deploy`].
    pub deploy: u64,
    /// Spec that the service gets. An [unreleased](Service::is_unreleased) one has it already.
    pub spec: ServiceSpec,
    /// The wait of its step for other services. Without a step, the release waits for them after it has taken effect.
    pub dependencies: Option<Dependencies>,
    /// False if it only waits for the steps of other services.
    pub has_step: bool,
    /// Steps of the same deploy that must succeed too.
    pub awaits: Vec<AwaitedStep>,
    /// Failure of one of those while its own step ran, with which it ends after that step; empty: none.
    pub awaited_failure: String,
    /// Progress of the release.
    pub run: Run,
}

impl PendingRelease {
    /// True if it may still take effect.
    pub fn is_open(&self) -> bool {
        !matches!(self.run.state, RunState::Failed | RunState::Cancelled)
    }

    /// Returns its release, with the result of its run.
    pub fn release(&self) -> Release {
        let dependencies = Some(Dependencies::default());
        let mut release = Release { dependencies, ..Release::first(self.id, self.deploy) };
        match self.run.state {
            RunState::Waiting | RunState::Running | RunState::Succeeded => {}
            RunState::Failed => release.note(Event::Failed),
            RunState::Cancelled => release.note(Event::RolledBack),
        }
        release
    }
}

/// The last step of a service that has succeeded.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Migration {
    /// Spec of its release.
    pub spec: ServiceSpec,
    /// [`Service::spec_version`] of that release; 0: it has not taken effect.
    pub spec_version: u64,
    /// End of the step.
    pub at: Timestamp,
    /// True if the service has returned to the spec before it.
    pub is_rolled_back: bool,
    /// Run of [`PreDeploy::on_rollback`], from the rollback on.
    pub undo: Option<Run>,
}

impl Service {
    /// True while a change waits for a step.
    pub fn has_open_release(&self) -> bool {
        self.pending().is_some_and(PendingRelease::is_open)
    }
    /// Returns the spec that the service has once a change that waits for a step has taken effect.
    pub fn newest_spec(&self) -> &ServiceSpec {
        self.pending().filter(|pending| pending.is_open()).map_or(&self.spec, |pending| &pending.spec)
    }
    /// True if the service gets no tasks, because the step of its first release has not succeeded.
    pub fn is_unreleased(&self) -> bool {
        self.releases.current.id == ReleaseId::NONE
    }
    /// Returns the run of `on_rollback`, if there is one.
    pub fn undo_run(&self) -> Option<&Run> {
        self.releases.migration.as_ref()?.undo.as_ref()
    }
    /// Returns the state of the data as a clause for users, if a release was rolled back after its step.
    pub fn migration_note(&self) -> Option<String> {
        let migration = self.releases.migration.as_ref().filter(|migration| migration.is_rolled_back)?;
        let undo = migration.undo.as_ref().map_or("there is no on_rollback", |run| run.message.as_str());
        Some(format!("the pre-deploy step has migrated the data at {}; {undo}", migration.at))
    }
    /// Returns the status of the last change for Docker's clients: that of a pending release, if there is one.
    pub fn shown_update_status(&self) -> Option<UpdateStatus> {
        let Some(PendingRelease { run, .. }) = self.pending() else {
            return self.update_status();
        };
        let (state, completed_at) = match run.state {
            RunState::Waiting | RunState::Running | RunState::Succeeded => {
                (UpdateState::Updating, Timestamp::ZERO)
            }
            RunState::Failed => (UpdateState::Paused, Timestamp::ZERO),
            RunState::Cancelled => (UpdateState::RollbackCompleted, run.since),
        };
        Some(UpdateStatus { state, started_at: run.since, completed_at, message: run.message.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::Mode;

    #[test]
    fn steps_that_cannot_run_are_refused() {
        let step = PreDeploy::new(vec!["migrate".into()]);
        let spec = |step: PreDeploy, mode: Mode| ServiceSpec {
            pre_deploy: Some(Box::new(step)),
            mode,
            ..ServiceSpec::default()
        };
        assert_eq!(check(&spec(step.clone(), Mode::Global)), Ok(()));
        let mut labelled = spec(step.clone(), Mode::Global);
        labelled.annotations.labels.insert("swarm.cronjob.enable".into(), "true".into());
        for (spec, problem) in [
            (labelled, "a service with the labels of swarm-cronjob"),
            (spec(PreDeploy::new(Vec::new()), Mode::Global), "the command is empty"),
            (spec(PreDeploy { timeout: Duration::ZERO, ..step.clone() }, Mode::Global), "the timeout"),
            (spec(step, Mode::GlobalJob), "a job"),
        ] {
            assert!(check(&spec).unwrap_err().problem.starts_with(problem), "{problem}");
        }
    }

    #[test]
    fn the_id_of_a_step_shows_its_kind() {
        let owner = ServiceId::new("0123456789abcdefghijklmno");
        assert_eq!(Step::of(&owner), None);
        for step in Step::ALL {
            assert_eq!(Step::of(&step.service_id(&owner)), Some(step));
        }
    }
}
