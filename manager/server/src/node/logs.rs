//! Logs of services and tasks: requested from every node that has one of the tasks, and merged into one stream. Without
//! `follow` the lines are sorted by time, with it they are sent as they arrive.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::stream::{self, Stream, StreamExt};
use swarm_manager_core::store::{Event, Object, View};
use swarm_proto::v1;
use swarm_types::id::{NodeId, ServiceId, TaskId};
use swarm_types::task::Task;
use swarm_types::task::log_cursor::LogCursor;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;
use tokio::sync::broadcast;
use tonic::Status;

use crate::monitoring::watch::Notification;
use crate::node::client::{Failure, Messages};
use crate::node::commands::NotConnected;
use crate::shared::Shared;

/// Response to a request for logs.
pub type LogStream = Pin<Box<dyn Stream<Item = Result<v1::LogsMessage, Status>> + Send>>;

/// Time without any message after which a node counts as unreachable (without `follow`).
const SILENCE: Duration = Duration::from_secs(10);
/// Interval of the attempts to reach a node that has disconnected.
const AGAIN: Duration = Duration::from_millis(200);
/// Without `follow`: time limit for its return, and most disconnections in a row without new lines.
const RETURN: Duration = Duration::from_secs(5);
const MAX_LOSSES: u32 = 3;
/// Time for which a node may be disconnected without a warning: its daemon restarts, or has not found a new leader yet.
const UNMENTIONED: Duration = Duration::from_secs(3);

/// The requested logs.
pub struct Selection {
    /// All tasks of these services; with `follow` also those that are created later.
    pub services: BTreeSet<ServiceId>,
    /// Single tasks.
    pub tasks: BTreeSet<TaskId>,
    /// Options for the selection of lines.
    pub options: v1::LogOptions,
    /// Text that lines must contain.
    pub grep: String,
    /// Text that lines must contain in any letter case.
    pub grep_any_case: String,
    /// Time of the request.
    pub requested_at: Timestamp,
}

impl Selection {
    /// Returns the options for a repeated request to a node that disconnected before it sent any line. "From now on"
    /// then means since the first request.
    fn again(&self) -> v1::LogOptions {
        match self.options {
            options if options.follow && options.tail == 0 => {
                v1::LogOptions { tail: -1, since_ms: options.since_ms.max(self.requested_at.0), ..options }
            }
            options => options,
        }
    }
}

/// Streams the logs of `selection`.
pub(crate) fn stream(
    shared: &Arc<Shared>,
    view: &View,
    notifications: broadcast::Receiver<Notification>,
    selection: Selection,
) -> LogStream {
    let (sources, warnings) = open_all(shared, view, &selection);
    let shared = Arc::clone(shared);
    let warnings = stream::iter(warnings.into_iter().map(|w| Ok(warning(w))));
    if selection.options.follow {
        let first = sources.into_iter().map(|s| s.lines_as_they_come(Arc::clone(&shared))).collect();
        Box::pin(warnings.chain(follow(shared, view.clone(), notifications, selection, first)))
    } else {
        Box::pin(warnings.chain(merge(shared, sources)))
    }
}

/// Requests the logs from every node that has one of the tasks.
fn open_all(shared: &Arc<Shared>, view: &View, selection: &Selection) -> (Vec<Source>, Vec<String>) {
    let of_services = selection.services.iter().flat_map(|s| view.tasks_of_service(s));
    let single = selection.tasks.iter().filter_map(|t| view.task(t));
    let mut by_node: BTreeMap<NodeId, BTreeSet<TaskId>> = BTreeMap::new();
    // The logs of a removed node are lost for good, so they do not count as missing.
    for task in of_services.chain(single).filter(|t| was_started(t) && view.node(&t.node).is_some()) {
        by_node.entry(task.node).or_default().insert(task.id);
    }
    let mut sources = Vec::new();
    let mut warnings = Vec::new();
    for (node, tasks) in by_node {
        let mut source = Source::new(view, node, tasks, selection.again(), selection);
        match source.open(shared, selection.options) {
            Err(e) if !selection.options.follow => {
                warnings.push(format!("logs are incomplete: node {} is not responding ({e})", source.name));
            }
            Ok(()) | Err(_) => sources.push(source),
        }
    }
    (sources, warnings)
}

/// True if the task was assigned to a node, and may have written something.
fn was_started(task: &Task) -> bool {
    !task.node.is_empty() && task.status.state >= TaskState::Assigned
}

fn warning(text: String) -> v1::LogsMessage {
    v1::LogsMessage { message: Some(v1::logs_message::Message::Warning(text)) }
}

fn line(line: v1::LogLine) -> v1::LogsMessage {
    v1::LogsMessage { message: Some(v1::logs_message::Message::Line(line)) }
}

/// The lines of one node.
struct Source {
    node: NodeId,
    name: String,
    tasks: BTreeSet<TaskId>,
    /// Options for a repeated request.
    again: v1::LogOptions,
    /// The texts of the [`Selection`].
    grep: String,
    grep_any_case: String,
    /// `None` when the node has sent everything, or is not connected.
    running: Option<Messages<v1::ReadLogsResponse>>,
    /// True if the node has disconnected and may have more lines.
    lost: bool,
    buffered: VecDeque<v1::LogLine>,
    warnings: VecDeque<String>,
    /// The last error that the node reported.
    refusal: String,
    /// Position of the last line that was passed on: a repeated request returns some lines again.
    cursor: LogCursor,
}

impl Source {
    fn new(
        view: &View,
        node: NodeId,
        tasks: BTreeSet<TaskId>,
        again: v1::LogOptions,
        selection: &Selection,
    ) -> Source {
        let (grep, grep_any_case) = (selection.grep.clone(), selection.grep_any_case.clone());
        let name = view.node(&node).map_or_else(|| node.to_string(), |n| n.display_name().to_owned());
        let (buffered, warnings, refusal) = (VecDeque::new(), VecDeque::new(), String::new());
        let cursor = LogCursor::default();
        Source {
            node,
            name,
            tasks,
            again,
            grep,
            grep_any_case,
            running: None,
            lost: true,
            buffered,
            warnings,
            refusal,
            cursor,
        }
    }

    /// Requests the logs from the node.
    fn open(&mut self, shared: &Arc<Shared>, options: v1::LogOptions) -> Result<(), NotConnected> {
        let task_ids = self.tasks.iter().map(ToString::to_string).collect();
        let (grep, grep_any_case) = (self.grep.clone(), self.grep_any_case.clone());
        let request = v1::ReadLogsRequest { task_ids, options: Some(options), grep, grep_any_case };
        self.running = Some(shared.node_client(self.node)?.read_logs(request));
        self.lost = false;
        Ok(())
    }

    /// Processes the next answer. Returns false if there are no more for now.
    async fn fill(&mut self, patience: Option<Duration>) -> bool {
        let Some(running) = &mut self.running else { return false };
        let next = running.next();
        let answer = match patience {
            Some(limit) => tokio::time::timeout(limit, next).await,
            None => Ok(next.await),
        };
        match answer {
            Ok(Some(Ok(batch))) => {
                let (cursor, node_id) = (&mut self.cursor, self.node.to_string());
                let new = batch.lines.into_iter().filter(|line| cursor.is_new(&line.task_id, line.at_ns));
                self.buffered.extend(new.map(|line| v1::LogLine { node_id: node_id.clone(), ..line }));
                self.warnings.extend(batch.warnings);
            }
            Ok(Some(Err(failure))) => {
                (self.running, self.lost) = (None, true);
                // An error that repeats is reported only once.
                if let Failure::Refused(why) = failure
                    && self.refusal != why
                {
                    self.warnings.push_back(format!("node {} cannot send its logs: {why}", self.name));
                    self.refusal = why;
                }
            }
            Ok(None) => self.running = None,
            Err(_) => {
                self.running = None;
                self.warnings.push_back(format!("logs are incomplete: node {} is not responding", self.name));
            }
        }
        true
    }

    /// Returns when the node is connected again and sends the remaining lines.
    async fn resume(&mut self, shared: &Arc<Shared>) {
        let mut options = self.again;
        if let Some(since_ms) = self.cursor.since_ms() {
            options.since_ms = since_ms;
            // Without `follow`, "the last n lines" still selects the same lines.
            options.tail = if options.follow { -1 } else { options.tail };
        }
        loop {
            tokio::time::sleep(AGAIN).await;
            if self.open(shared, options).is_ok() {
                break;
            }
        }
        self.cursor.restart();
    }

    /// Waits for more lines, if there are any. Requests the remaining ones if the node has disconnected meanwhile.
    async fn refill(&mut self, shared: &Arc<Shared>) {
        let mut losses = 0;
        while self.buffered.is_empty() {
            if self.fill(Some(SILENCE)).await {
                continue;
            }
            if !std::mem::take(&mut self.lost) {
                return;
            }
            losses += 1;
            if losses > MAX_LOSSES || tokio::time::timeout(RETURN, self.resume(shared)).await.is_err() {
                return self
                    .warnings
                    .push_back(format!("logs are incomplete: node {} disconnected", self.name));
            }
        }
    }

    fn lines_as_they_come(self, shared: Arc<Shared>) -> LogStream {
        Box::pin(async_stream::stream! {
            let mut source = self;
            loop {
                while let Some(text) = source.warnings.pop_front() {
                    yield Ok(warning(text));
                }
                while let Some(next) = source.buffered.pop_front() {
                    yield Ok(line(next));
                }
                if source.fill(None).await {
                    continue;
                }
                if !source.lost {
                    return;
                }
                if tokio::time::timeout(UNMENTIONED, source.resume(&shared)).await.is_err() {
                    let name = &source.name;
                    let text = format!("node {name} is not connected: its logs follow when it reconnects");
                    yield Ok(warning(text));
                    source.resume(&shared).await;
                }
            }
        })
    }
}

/// Merges the lines of all nodes, oldest first. Keeps one batch of each node in memory.
fn merge(shared: Arc<Shared>, mut sources: Vec<Source>) -> LogStream {
    Box::pin(async_stream::stream! {
        loop {
            // All at the same time: a node may have to open a connection first.
            let empty = sources.iter_mut().filter(|source| source.buffered.is_empty());
            join_all(empty.map(|source| source.refill(&shared))).await;
            for source in &mut sources {
                while let Some(text) = source.warnings.pop_front() {
                    yield Ok(warning(text));
                }
            }
            let oldest = sources.iter_mut().filter(|s| !s.buffered.is_empty());
            let Some(source) = oldest.min_by_key(|s| s.buffered.front().map(|l| l.at_ns)) else { return };
            if let Some(next) = source.buffered.pop_front() {
                yield Ok(line(next));
            }
        }
    })
}

/// Streams lines as they arrive, including those of tasks that start later.
fn follow(
    shared: Arc<Shared>,
    view: View,
    mut notifications: broadcast::Receiver<Notification>,
    selection: Selection,
    first: Vec<LogStream>,
) -> LogStream {
    let known = selection.services.iter().flat_map(|s| view.tasks_of_service(s)).filter(|t| was_started(t));
    let mut followed: BTreeSet<TaskId> = known.map(|t| t.id).collect();
    Box::pin(async_stream::stream! {
        let mut lines = stream::select_all(first);
        loop {
            tokio::select! {
                Some(next) = lines.next() => yield next,
                item = notifications.recv() => match item {
                    Ok(Notification::Committed(event)) => {
                        let Some(task) = started(&event, &selection, &mut followed) else { continue };
                        let mut options = selection.options;
                        options.tail = -1;
                        let mut source = Source::new(&view, task.node, [task.id].into(), options, &selection);
                        // If the node is disconnected, the request is repeated later.
                        let _away = source.open(&shared, options);
                        lines.push(source.lines_as_they_come(Arc::clone(&shared)));
                    }
                    Ok(Notification::Passing(_)) => {}
                    Err(broadcast::error::RecvError::Lagged(_)) => {
                        yield Ok(warning("logs may miss tasks that started just now".into()));
                    }
                    Err(broadcast::error::RecvError::Closed) => return,
                },
            }
        }
    })
}

/// Returns the task that this event adds to the selection, if any.
fn started(
    event: &Event,
    selection: &Selection,
    followed: &mut BTreeSet<TaskId>,
) -> Option<std::sync::Arc<Task>> {
    let (Event::Created(Object::Task(task)) | Event::Updated { new: Object::Task(task), .. }) = event else {
        return None;
    };
    let new = selection.services.contains(&task.service) && was_started(task) && followed.insert(task.id);
    new.then(|| task.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_wants_only_new_lines_gets_those_of_a_gap_too() {
        let again = |follow, tail, since_ms| {
            let options = v1::LogOptions { follow, tail, since_ms, ..v1::LogOptions::default() };
            let (services, tasks) = Default::default();
            let again = Selection {
                services,
                tasks,
                options,
                grep: String::new(),
                grep_any_case: String::new(),
                requested_at: Timestamp(7000),
            }
            .again();
            (again.tail, again.since_ms)
        };
        assert_eq!(again(true, 0, 0), (-1, 7000));
        assert_eq!(again(true, 0, 9000), (-1, 9000));
        assert_eq!(again(true, 5, 0), (5, 0));
        assert_eq!(again(false, 0, 0), (0, 0));
    }
}
