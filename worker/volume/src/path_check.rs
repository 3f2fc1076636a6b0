//! [`PathChecks`]: checks in a separate process what is at a path. On a file server that does not answer, the check
//! would block a thread of the daemon, and delay the daemon's end.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::volume::directory::PathReport;
use swarm_worker_shim::{LOOK, STALE, survey};
use tokio::process::{Child, Command};
use tokio::sync::Mutex;

/// Time limit for a check.
const PATIENCE: Duration = Duration::from_secs(10);

/// Result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathState {
    Present,
    Missing,
    /// Its file system must be mounted again.
    Stale,
    /// Its file server does not respond.
    Hung,
}

/// Arguments of a check.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Question {
    argument: &'static str,
    path: PathBuf,
}

/// Process that checks a path, if one is running.
type Check = Arc<Mutex<Option<Child>>>;

/// Checks of paths: for each path, only one process at a time, for any number of tasks.
pub struct PathChecks {
    program: PathBuf,
    checks: std::sync::Mutex<BTreeMap<Question, Check>>,
}

impl PathChecks {
    /// Creates the checks; `program` is the path of `swarmd-shim`.
    pub fn new(program: PathBuf) -> Self {
        Self { program, checks: std::sync::Mutex::default() }
    }

    pub async fn state(&self, path: &Path) -> io::Result<PathState> {
        let question = Question { argument: LOOK, path: path.to_owned() };
        let Ok(output) = tokio::time::timeout(PATIENCE, self.run(question)).await else {
            return Ok(PathState::Hung);
        };
        let answer = output?.status;
        match answer.code() {
            Some(0) => Ok(PathState::Present),
            Some(1) => Ok(PathState::Missing),
            Some(code) if code == i32::from(STALE) => Ok(PathState::Stale),
            _ => Err(io::Error::other(format!("the check of {} ended with {answer}", path.display()))),
        }
    }

    /// Returns what is at a path; none if that cannot be read. The caller limits the time.
    pub async fn survey(&self, path: &Path) -> Option<PathReport> {
        let question = Question { argument: survey::ARGUMENT, path: path.to_owned() };
        survey::parse(&self.run(question).await.ok()?.stdout)
    }

    async fn run(&self, question: Question) -> io::Result<Output> {
        let check = self.check(&question);
        let mut check = check.lock().await;
        // A process may still wait, although its caller has given up: it is used instead of a second one.
        let child = match &mut *check {
            Some(child) => child,
            none => none.insert(self.start(&question)?),
        };
        child.wait().await?;
        check.take().expect("it was just awaited").wait_with_output().await
    }

    fn start(&self, Question { argument, path }: &Question) -> io::Result<Child> {
        let mut command = Command::new(&self.program);
        command.arg(argument).arg(path).env_clear().current_dir("/");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()
    }

    fn check(&self, question: &Question) -> Check {
        let mut checks = self.checks.lock().expect("no code panics while it holds the checks");
        let ended = |child: &mut Child| !matches!(child.try_wait(), Ok(None));
        checks.retain(|_, check| {
            Arc::strong_count(check) > 1
                || check.try_lock().is_ok_and(|mut check| check.as_mut().is_some_and(|child| !ended(child)))
        });
        Arc::clone(checks.entry(question.clone()).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_path_that_does_not_answer_is_asked_about_once() {
        let dir = tempfile::tempdir().unwrap();
        let program = dir.path().join("look");
        let runs = dir.path().join("runs");
        // The first process hangs until the file `answer` exists.
        let script = format!(
            "#!/bin/sh\necho run >> {runs}\nwhile ! test -e {dir}/answer; do sleep 0.01; done\ntest -e \"$2\"\n",
            runs = runs.display(),
            dir = dir.path().display()
        );
        std::fs::write(&program, script).unwrap();
        std::fs::set_permissions(&program, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        let checks = PathChecks::new(program);
        tokio::time::pause();
        assert_eq!(checks.state(dir.path()).await.unwrap(), PathState::Hung);
        assert_eq!(checks.state(dir.path()).await.unwrap(), PathState::Hung);
        tokio::time::resume();
        std::fs::write(dir.path().join("answer"), "").unwrap();
        assert_eq!(checks.state(dir.path()).await.unwrap(), PathState::Present);
        assert_eq!(std::fs::read_to_string(&runs).unwrap().lines().count(), 1);
        assert_eq!(checks.state(Path::new("/does/not/exist")).await.unwrap(), PathState::Missing);
        assert!(checks.checks.lock().unwrap().len() <= 2);
    }
}
