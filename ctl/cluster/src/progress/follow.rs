//! Watches a service until its change has succeeded or failed. Uses the managers' event stream, without polling.

use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::retry::Retry;
use swarm_ctl_base::{output, system};
use swarm_proto::v1::logs_message::Message;
use swarm_proto::v1::{ListNodesRequest, LogOptions, LogsRequest, WatchMessage, WatchRequest};
use swarm_types::node::Node;
use swarm_types::task::state::TaskState;
use tokio::time::Instant;
use tonic::Streaming;

use super::screen::Screen;
use super::trouble::{Details, Trouble, What};
use super::{Progress, Seen, Verdict, Wait, pre_deploy};

/// Time for which all tasks may wait for a suitable node before the command stops waiting.
const PATIENCE: Duration = Duration::from_secs(10);
/// Time limit for the report about a failed task, which may arrive after the end of the update.
const REPORT_LIMIT: Duration = Duration::from_secs(1);
/// Time limit for the log of a failed task.
const LOG_LIMIT: Duration = Duration::from_secs(3);
/// Number of lines of a failed step that are shown.
const STEP_LINES: i64 = 10;

#[derive(Debug, Clone, Default, clap::Args)]
pub struct WaitFlags {
    /// Exit when the managers have accepted the change, without waiting for the tasks
    #[arg(short, long)]
    pub detach: bool,
    /// Wait without showing progress
    #[arg(short, long)]
    pub quiet: bool,
}

/// Shows the progress until the change of the service has succeeded. Returns the reason if it fails.
pub async fn follow(client: &Client, service: &str, flags: &WaitFlags, wait: Wait) -> Outcome {
    if flags.detach {
        return Ok(());
    }
    let mut watcher = Watcher::new(client, service, Screen::new(flags.quiet), wait, nodes(client).await);
    tokio::select! {
        outcome = watcher.run() => outcome,
        _ = tokio::signal::ctrl_c() => {
            output::note(&format!(
                "Operation continuing in background.\nUse `swarmctl service ps {service}` to check progress."
            ));
            Err(Failure::Exit(130))
        }
    }
}

/// Returns the nodes of the cluster. Without them, their names are missing and all earlier tasks count as outdated.
pub(super) async fn nodes(client: &Client) -> Vec<Node> {
    let answer = client.control().list_nodes(ListNodesRequest {}).await;
    let entries = answer.map(|answer| answer.into_inner().nodes).unwrap_or_default();
    entries.into_iter().filter_map(|entry| Node::try_from(entry.node?).ok()).collect()
}

pub(super) struct Watcher {
    client: Client,
    service: String,
    progress: Progress,
    screen: Screen,
    /// The current verdict, and the time at which it becomes final unless it changes.
    due: Option<(Verdict, Instant)>,
}

impl Watcher {
    pub(super) fn new(
        client: &Client,
        service: &str,
        screen: Screen,
        wait: Wait,
        nodes: Vec<Node>,
    ) -> Watcher {
        Watcher {
            client: client.clone(),
            service: service.to_owned(),
            progress: Progress::new(wait, nodes),
            screen,
            due: None,
        }
    }

    /// Returns when the change has succeeded or failed.
    pub(super) async fn run(&mut self) -> Outcome {
        let mut retry = Retry::new();
        loop {
            self.progress.restart();
            let request = WatchRequest { service: self.service.clone(), rollout: true, brief_tasks: false };
            let failure = match self.client.control().watch(request).await {
                Ok(stream) => match self.read(stream.into_inner(), &mut retry).await? {
                    None => return Ok(()),
                    Some(status) => status,
                },
                Err(status) => status,
            };
            // A watch that fell behind begins again with the present state.
            if failure.code() != tonic::Code::DataLoss {
                retry.after(failure).await?;
            }
        }
    }

    /// True if a task of the service runs, so that services which depend on it do not wait.
    pub(super) fn is_serving(&self) -> bool {
        let runs = |task: &Seen| task.wanted && task.state == TaskState::Running;
        !self.progress.is_job() && self.progress.tasks.values().any(runs)
    }

    /// True if the change waits for another service that cannot become ready.
    pub(super) fn is_held(&self) -> bool {
        matches!(self.progress.verdict(), Verdict::Failed(trouble) if matches!(trouble.what, What::Dependency { .. }))
    }

    /// True if the change has failed only because the programs of a new service keep ending.
    pub(super) fn keeps_ending(&self) -> bool {
        let Verdict::Failed(trouble) = self.progress.verdict() else { return false };
        let has_run = trouble.task.as_ref().is_none_or(|task| task.state != TaskState::Rejected);
        let is_restarted = matches!(trouble.what, What::Failed { times: 2.. } | What::Completed { .. });
        self.progress.wait.is_new && is_restarted && has_run
    }

    /// Reads one stream. Returns `None` if the service has converged, or the error that ended the stream.
    async fn read(
        &mut self,
        mut stream: Streaming<WatchMessage>,
        retry: &mut Retry,
    ) -> Outcome<Option<tonic::Status>> {
        loop {
            let due = self.due.as_ref().map(|(_, at)| *at);
            let timer =
                tokio::time::sleep_until(due.unwrap_or_else(|| Instant::now() + Duration::from_secs(3600)));
            tokio::select! {
                message = stream.message() => match message {
                    Ok(Some(message)) => {
                        retry.reset();
                        self.progress.take(message)?;
                    }
                    Ok(None) => return Ok(Some(tonic::Status::unavailable("the manager ended the watch"))),
                    Err(status) => return Ok(Some(status)),
                },
                () = timer => {}
            }
            match self.judge()? {
                End::Not => {}
                End::Converged => return Ok(None),
                End::Failed(trouble) => return Err(self.explain(&trouble).await),
            }
        }
    }

    /// Returns the error message with the last line of the failed task's log.
    async fn explain(&self, trouble: &Trouble) -> Failure {
        let mut details = Details::default();
        if let Some(task) = &trouble.task {
            details.node = self.progress.node_name(&task.node);
            if task.exit.is_some() {
                let lines = tokio::time::timeout(LOG_LIMIT, last_lines(&self.client, &task.id, 5)).await;
                details.last_words = lines.unwrap_or_default().pop();
            }
        }
        let mut text = trouble.text(&details);
        if let What::Step { task, .. } = &trouble.what
            && !task.is_empty()
        {
            let lines = tokio::time::timeout(LOG_LIMIT, last_lines(&self.client, task, STEP_LINES)).await;
            text = pre_deploy::with_lines(text, task, &lines.unwrap_or_default());
        }
        if let What::RolledBack { .. } = &trouble.what {
            let notes = [self.progress.restored_version(), self.progress.migration_note()];
            text = notes.into_iter().flatten().fold(text, |text, note| format!("{text}; {note}"));
        }
        if let (What::RolledBack { .. }, Some(service)) = (&trouble.what, &self.progress.service) {
            output::warnings(service.rollback_warnings());
        }
        match trouble.exit_code() {
            Some(code) => Failure::Program(code, text),
            None => Failure::Refused(text),
        }
    }

    fn judge(&mut self) -> Outcome<End> {
        let verdict = self.progress.verdict();
        let is_replaced = matches!(&verdict, Verdict::Failed(trouble) if trouble.what.is_replaced());
        if let Some(text) = self.progress.runs_later(system::now()).filter(|_| !is_replaced) {
            self.screen.end(&text);
            return Ok(End::Converged);
        }
        if verdict != Verdict::Waiting || self.progress.synced {
            let watched = match self.progress.has_rollout() {
                true => self.progress.is_monitored(),
                false => verdict == Verdict::Converged && !self.progress.stable_after().is_zero(),
            };
            self.screen.show(&self.progress, watched);
        }
        let patience = match &verdict {
            Verdict::Waiting => {
                self.due = None;
                return Ok(End::Not);
            }
            Verdict::Failed(trouble) if trouble.is_known() => Duration::ZERO,
            Verdict::Failed(_) => REPORT_LIMIT,
            Verdict::Converged | Verdict::Stuck(_) if self.progress.has_rollout() => Duration::ZERO,
            Verdict::Converged => self.progress.stable_after(),
            Verdict::Stuck(_) => PATIENCE,
        };
        let same = self
            .due
            .take()
            .filter(|(before, _)| std::mem::discriminant(before) == std::mem::discriminant(&verdict));
        let soonest = Instant::now() + patience;
        let at = same.map_or(soonest, |(_, at)| at.min(soonest));
        if Instant::now() < at {
            self.due = Some((verdict, at));
            return Ok(End::Not);
        }
        match verdict {
            Verdict::Converged => {
                let job = self.progress.is_job();
                self.screen.end(if job { "job complete" } else { "verify: Service converged" });
                if let Some(note) = self.progress.migration_note().filter(|_| self.progress.wait.rollback) {
                    let name = self.progress.service_name().unwrap_or(&self.service);
                    output::note(&format!("Note: {name}: {note}"));
                }
                Ok(End::Converged)
            }
            Verdict::Failed(trouble) => Ok(End::Failed(trouble)),
            Verdict::Stuck(why) => Err(Failure::Refused(format!(
                "{why}. The service is waiting for {}; `swarmctl service ps {}` shows its progress.",
                self.progress.awaited(),
                self.progress.service_name().unwrap_or(&self.service)
            ))),
            Verdict::Waiting => Ok(End::Not),
        }
    }
}

/// Result of a verdict for the command.
enum End {
    Not,
    Converged,
    Failed(Box<Trouble>),
}

/// Returns those of the last `tail` lines of a task's log that have text, as far as they are still available.
async fn last_lines(client: &Client, task: &str, tail: i64) -> Vec<String> {
    let options = LogOptions { tail, since_ms: 0, follow: false, stdout: true, stderr: true };
    let request = LogsRequest {
        services: Vec::new(),
        tasks: vec![task.to_owned()],
        options: Some(options),
        ..LogsRequest::default()
    };
    let Ok(answer) = client.control().logs(request).await else { return Vec::new() };
    let (mut stream, mut lines) = (answer.into_inner(), Vec::new());
    while let Ok(Some(message)) = stream.message().await {
        if let Some(Message::Line(line)) = message.message {
            let text = String::from_utf8_lossy(&line.data).trim_end().to_owned();
            lines.extend(Some(text).filter(|text| !text.is_empty()));
        }
    }
    lines
}
