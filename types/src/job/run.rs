//! [`Runs`]: the state of a job with a schedule, which managers write.

use crate::time::Timestamp;

/// Variable in which the tasks of a run find its due time, as in RFC 3339.
pub const SCHEDULED_AT: &str = "SWARM_SCHEDULED_AT";

/// Runs of a job, and the due times that had none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Runs {
    /// Text of the schedule that is followed; empty after it was removed.
    pub times: String,
    /// Time since which it is followed.
    pub since: Timestamp,
    /// Due times up to this one are decided. Never decreases, so no time is due twice.
    pub decided_until: Timestamp,
    /// Version of the job's template when it last had a schedule.
    pub spec_version: u64,
    /// Number of due times whose deadline passed without a leader.
    pub missed: u64,
    /// Number of due times without a run because an earlier one had not ended.
    pub skipped: u64,
    /// Number of those since the last run began.
    pub skipped_in_a_row: u64,
    /// True if the last due time was missed, and no run has begun since.
    pub is_last_missed: bool,
    /// Runs that have not ended and the history, in the order in which they began.
    pub all: Vec<Run>,
}

impl Runs {
    /// Returns the run with this due time.
    pub fn get(&self, due: Timestamp) -> Option<&Run> {
        self.all.iter().find(|run| run.due == due)
    }

    /// Returns the runs that have not ended.
    pub fn open(&self) -> impl Iterator<Item = &Run> {
        self.all.iter().filter(|run| run.is_open())
    }
}

/// One run of a job.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Run {
    /// Due time, which is the name of the run; for a requested run the time of the request.
    pub due: Timestamp,
    /// True if a user has requested it.
    pub is_requested: bool,
    /// Time at which it began.
    pub started_at: Timestamp,
    /// Time at which its last task had ended; zero until then.
    pub ended_at: Timestamp,
    /// Its slots follow this number, which is not 0 only beside another run.
    pub slot_offset: u64,
    /// Number of tasks that must succeed. In a global job it is set when they are created.
    pub tasks: u64,
    /// Number of slots that have got their first task.
    pub begun: u64,
    /// Result. A run that has one and has not ended is being stopped.
    pub result: RunResult,
    /// Exit code of the task that failed; 0 if there is none.
    pub exit_code: i32,
    /// Reason of a result other than success.
    pub message: String,
}

impl Run {
    /// True until the run has ended.
    pub fn is_open(&self) -> bool {
        self.ended_at.is_zero()
    }

    /// Returns the result with its reason: `failed: task: non-zero exit (3)`.
    pub fn outcome(&self) -> String {
        match self.message.is_empty() {
            true => self.result.as_str().to_owned(),
            false => format!("{}: {}", self.result.as_str(), self.message),
        }
    }
}

/// Result of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RunResult {
    /// There is none yet.
    #[default]
    Running,
    /// All tasks have ended with exit code 0.
    Succeeded,
    /// A task has failed or was stopped, and is not tried again.
    Failed,
    /// The run was stopped after its timeout.
    TimedOut,
    /// The run was stopped for a later one.
    Replaced,
}

impl RunResult {
    /// Returns the name for users.
    pub fn as_str(self) -> &'static str {
        match self {
            RunResult::Running => "running",
            RunResult::Succeeded => "succeeded",
            RunResult::Failed => "failed",
            RunResult::TimedOut => "timed out",
            RunResult::Replaced => "replaced",
        }
    }
}
