//! [`HealthChecks`]: runs commands in the containers, at the times given by [`swarm_worker_core::health`].

use std::collections::BTreeMap;
use std::sync::RwLock;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_sys::error::chain;
use swarm_types::container::health::{HealthState, HealthStatus};
use swarm_types::id::TaskId;
use swarm_types::task::ContainerStatus;
use swarm_worker_core::health::{Checked, Health, HealthCheck, OUTPUT};
use swarm_worker_shim::config;
use swarm_worker_shim::enter::ExecConfig;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Child;
use tokio::sync::watch;
use tokio::time::Instant;

use super::containers::NodeContainers;
use crate::container::Containers;

/// Size limit in bytes of a check's output, of which only the end is kept.
const MOST_OUTPUT: usize = 4096;
/// Time to wait for the rest of the output after a check has ended, as in containerd.
const OUTPUT_PATIENCE: Duration = Duration::from_secs(2);
/// Time for a check to end after SIGTERM. The kernel may block a process that waits for a disk.
const END_PATIENCE: Duration = Duration::from_secs(5);

/// Returns true if others can reach the program of a container: see [`Health::skips`].
pub(super) type IsReachable<'a> = &'a (dyn Fn() -> bool + Sync);

/// Last known health of a container.
#[derive(Debug, Clone)]
struct Known {
    health: Health,
    /// Time from which the age of the container counts.
    began: Instant,
    /// Reason why the container was stopped.
    failure: Option<String>,
}

impl Known {
    fn from_now(health: Health) -> Known {
        Known { health, began: Instant::now(), failure: None }
    }

    fn state(&self) -> HealthState {
        self.health.status().state
    }
}

/// Health checks of this node's containers, with their last results.
pub(super) struct HealthChecks {
    containers: NodeContainers,
    known: RwLock<BTreeMap<TaskId, Known>>,
    /// Number of results so far.
    results: watch::Sender<u64>,
}

impl HealthChecks {
    pub(super) fn new(containers: NodeContainers) -> Self {
        HealthChecks { containers, known: RwLock::default(), results: watch::Sender::new(0) }
    }

    /// Returns the health check of a container, if it has one.
    pub(super) fn check(&self, task: TaskId) -> Option<HealthCheck> {
        self.containers.with(task.as_str()).config(task.as_str())?.health.map(from_config)
    }

    /// True if a container runs, but its health check has never passed, as the earlier daemon ended before.
    pub(super) fn is_unproven(&self, task: TaskId) -> bool {
        !self.containers.standalone.has(task.as_str())
            && self.check(task).is_some()
            && !self.containers.tasks.was_healthy(task.as_str())
    }

    /// Returns the health of a task's container that an earlier daemon has left running.
    pub(super) fn resumed(&self, task: TaskId) -> Option<HealthStatus> {
        let check = self.check(task).filter(|_| !self.containers.standalone.has(task.as_str()))?;
        Some(Health::resumed(check).status().clone())
    }

    /// Returns true when a container is healthy, and false if it has ended, or was stopped because it is unhealthy.
    pub(super) async fn until_healthy(
        &self,
        task: TaskId,
        check: HealthCheck,
        container: &mut ContainerStatus,
        is_reachable: IsReachable<'_>,
    ) -> bool {
        let mut known = Known::from_now(Health::new(check));
        let ended = self.containers.tasks.wait(task.as_str());
        let checked = async {
            while known.state() == HealthState::Starting {
                self.check_once(&self.containers.tasks, task, &mut known, is_reachable).await;
            }
        };
        tokio::select! {
            _ = ended => return false,
            () = checked => {}
        }
        container.health = Some(known.health.status().clone());
        if known.state() == HealthState::Unhealthy {
            self.fail(task, known);
            // It has never had connections, so nothing needs to be withdrawn.
            if let Err(e) = self.containers.stop(task.as_str(), None, None).await {
                tracing::warn!(task.id = %task, error = %e, "an unhealthy task cannot be stopped yet");
            }
            return false;
        }
        if let Err(e) = self.containers.tasks.set_healthy(task.as_str()) {
            tracing::warn!(task.id = %task, error = %e, "health of a task cannot be recorded: it is checked again after a restart");
        }
        true
    }

    /// Checks a healthy container until it is unhealthy. The agent stops it then. Never returns.
    pub(super) async fn watch(
        &self,
        task: TaskId,
        is_reachable: IsReachable<'_>,
    ) -> std::convert::Infallible {
        let Some(check) = self.check(task) else { std::future::pending().await };
        if self.containers.standalone.has(task.as_str()) {
            // As in Docker, the health is only shown, and has no other effect.
            let mut known = Known::from_now(Health::new(check));
            self.note(task, known.clone());
            loop {
                self.check_once(&self.containers.standalone, task, &mut known, is_reachable).await;
            }
        }
        let since_start =
            self.read(task, Known::clone).filter(|known| known.state() != HealthState::Starting);
        let mut known = since_start.unwrap_or_else(|| Known::from_now(Health::resumed(check)));
        while known.state() == HealthState::Healthy {
            self.check_once(&self.containers.tasks, task, &mut known, is_reachable).await;
        }
        self.fail(task, known);
        std::future::pending().await
    }

    /// Waits until the next check is due, runs it, and publishes the result.
    async fn check_once(
        &self,
        containers: &Containers,
        task: TaskId,
        known: &mut Known,
        is_reachable: IsReachable<'_>,
    ) {
        tokio::time::sleep_until(known.began + known.health.next()).await;
        let at = known.began.elapsed();
        // Before the check: afterwards, the port may be that of another server than the one that has passed it.
        if known.health.skips(at, is_reachable) {
            return;
        }
        let HealthCheck { command, timeout, .. } = known.health.check();
        let program = ExecConfig { args: command.clone(), ends_whole: true, ..ExecConfig::default() };
        let checked = run(containers, task.as_str(), &program, *timeout).await;
        self.containers.work.checked(checked.exit_code == Some(0));
        known.health.checked(at, known.began.elapsed(), checked);
        self.note(task, known.clone());
    }

    fn fail(&self, task: TaskId, known: Known) {
        let failure = known.health.failure();
        tracing::info!(task.id = %task, failure, "stopping an unhealthy task");
        self.note(task, Known { failure: Some(failure), ..known });
    }

    fn note(&self, task: TaskId, known: Known) {
        let summary = |known: &Known| (known.state(), known.health.status().is_provisional);
        let now = summary(&known);
        let before = self.known.write().expect("no code panics while it holds them").insert(task, known);
        if before.as_ref().map(summary) != Some(now) {
            let _no_agent = self.containers.changes.send(task);
        }
        self.results.send_modify(|count| *count += 1);
    }

    fn read<T>(&self, task: TaskId, part: impl FnOnce(&Known) -> T) -> Option<T> {
        self.known.read().expect("no code panics while it holds them").get(&task).map(part)
    }

    /// Returns a receiver that is notified of each result.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.results.subscribe()
    }

    /// Returns the last known health of a container, and the failure for which it was stopped, if any.
    pub(super) fn last(&self, task: TaskId) -> (Option<HealthStatus>, Option<String>) {
        self.read(task, |known| (Some(known.health.status().clone()), known.failure.clone()))
            .unwrap_or_default()
    }

    /// Returns the reason why a container does not count as running yet.
    pub(super) fn obstacle(&self, task: TaskId) -> Option<String> {
        self.read(task, |known| known.health.obstacle())?
    }

    pub(super) fn forget(&self, task: TaskId) {
        self.known.write().expect("no code panics while it holds them").remove(&task);
    }
}

/// Converts a check for the configuration of its container, where the next daemon finds it.
pub(super) fn to_config(check: HealthCheck) -> config::HealthCheck {
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    config::HealthCheck {
        interval_ms: ms(check.interval),
        timeout_ms: ms(check.timeout),
        start_period_ms: ms(check.start_period),
        start_interval_ms: ms(check.start_interval),
        retries: check.retries,
        command: check.command,
    }
}

fn from_config(check: config::HealthCheck) -> HealthCheck {
    HealthCheck {
        interval: Duration::from_millis(check.interval_ms),
        timeout: Duration::from_millis(check.timeout_ms),
        start_period: Duration::from_millis(check.start_period_ms),
        start_interval: Duration::from_millis(check.start_interval_ms),
        retries: check.retries,
        command: check.command,
    }
}

/// Runs a program in a container for a limited time, and returns the end of its output.
pub(super) async fn run(containers: &Containers, id: &str, program: &ExecConfig, limit: Duration) -> Checked {
    let mut child = match containers.enter(id, program) {
        Ok(child) => child,
        Err(e) => return Checked { exit_code: None, output: chain(&e) },
    };
    drop(child.stdin.take());
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let ended = {
        let output = async { tokio::join!(read(stdout, &mut out), read(stderr, &mut err)) };
        tokio::pin!(output);
        let mut is_read = false;
        let work = async {
            loop {
                tokio::select! {
                    _ = &mut output, if !is_read => is_read = true,
                    status = child.wait() => return status,
                }
            }
        };
        let ended = tokio::time::timeout(limit, work).await;
        if ended.is_ok() && !is_read {
            // Processes that the check has started may continue, and keep the output open.
            let _open = tokio::time::timeout(OUTPUT_PATIENCE, output).await;
        }
        ended
    };
    let Ok(status) = ended else {
        end(child).await;
        return Checked { exit_code: None, output: format!("timed out after {limit:?}") };
    };
    out.extend(err);
    let exit_code = status.ok().and_then(|status| status.code());
    Checked { exit_code, output: String::from_utf8_lossy(&out).into_owned() }
}

/// Ends a check with all processes that it has started.
async fn end(mut child: Child) {
    let pid = child.id().and_then(|pid| i32::try_from(pid).ok());
    if let Some(pid) = pid {
        // Fails if the check has ended.
        let _gone = kill(Pid::from_raw(pid), Signal::SIGTERM);
    }
    // Dropping the child kills the process.
    let _ended = tokio::time::timeout(END_PATIENCE, child.wait()).await;
}

/// Reads all output, and keeps only its last bytes.
async fn read(from: Option<impl AsyncRead + Unpin>, kept: &mut Vec<u8>) {
    let Some(mut from) = from else { return };
    let mut buffer = [0; MOST_OUTPUT];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        kept.extend_from_slice(&buffer[..length]);
        let surplus = kept.len().saturating_sub(MOST_OUTPUT.max(OUTPUT));
        kept.drain(..surplus);
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::container::health::{HealthSpec, HealthTest};

    use super::*;

    #[test]
    fn the_next_daemon_finds_the_same_check() {
        let spec = HealthSpec {
            test: HealthTest::Shell("curl -f \"http://localhost\"".into()),
            interval: Duration::from_millis(1500),
            ..HealthSpec::default()
        };
        let check = HealthCheck::of(&spec, &HealthSpec::default()).unwrap();
        assert_eq!(from_config(to_config(check.clone())), check);
    }

    #[tokio::test]
    async fn only_the_end_of_the_output_is_kept() {
        let output = "x".repeat(1 << 20) + "end";
        let mut kept = Vec::new();
        read(Some(output.as_bytes()), &mut kept).await;
        assert_eq!(kept.len(), MOST_OUTPUT.max(OUTPUT));
        assert!(kept.ends_with(b"end"));
    }
}
