//! Starts a container, waits for its end, and then restarts or removes it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::TaskId;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;
use swarm_worker_core::standalone::Next;
use swarm_worker_executor::{ExecError, Exit, Found, FoundState, Missing};

use super::record::Loaded;
use super::{All, Container, Entry, REMEMBERED, Refusal, SETTLES, Shared, State, lock};

/// Delay before another attempt after a temporary failure.
const RETRY: Duration = Duration::from_secs(1);

impl Shared {
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let mut runs = lock(&self.runs);
        while runs.try_join_next().is_some() {}
        runs.spawn(work);
    }

    pub(super) fn keep(&self, container: &Container) -> Result<(), Refusal> {
        self.records.keep(container).map_err(|e| Refusal::Failed(format!("save the container record: {e}")))
    }

    pub(super) fn look<T>(&self, container_id: &str, look: impl FnOnce(&Entry) -> T) -> Result<T, Refusal> {
        let all = lock(&self.all);
        let entry = all.by_id.values().find(|entry| entry.container.container_id == container_id);
        entry.map(look).ok_or_else(|| Refusal::Missing(format!("No such container: {container_id}")))
    }

    /// Changes a container and writes its record.
    pub(super) fn change<T>(
        &self,
        container_id: &str,
        change: impl FnOnce(&mut Entry) -> T,
    ) -> Result<T, Refusal> {
        let id = self.look(container_id, |entry| entry.container.task.id)?;
        let missing = || Refusal::Missing(format!("No such container: {container_id}"));
        self.change_id(id, change).ok_or_else(missing)
    }

    fn change_id<T>(&self, id: TaskId, change: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        let mut all = lock(&self.all);
        let entry = all.by_id.get_mut(&id)?;
        let before = entry.container.clone();
        let changed = change(entry);
        if entry.container != before
            && let Err(e) = self.keep(&entry.container)
        {
            tracing::warn!(
                container.id = %id,
                error = %e,
                "cannot write a container record, a restarted daemon will use the old one"
            );
        }
        self.send_difference(&before, &entry.container);
        drop(all);
        self.changes.send_replace(());
        Some(changed)
    }

    /// Waits until `find` returns a value.
    pub(super) async fn until<T>(&self, find: impl Fn(&All) -> Option<T>) -> T {
        let mut changes = self.changes.subscribe();
        loop {
            changes.borrow_and_update();
            if let Some(found) = find(&lock(&self.all)) {
                return found;
            }
            changes.changed().await.expect("the sender is in self");
        }
    }

    /// Creates and starts a container.
    pub(super) async fn begin(&self, id: TaskId) -> Result<(), ExecError> {
        let container_id = lock(&self.all).by_id.get(&id).map(|entry| entry.container.container_id.clone());
        // Log drivers name the container by the ID that users see.
        let with_id = |mut task: swarm_types::task::Task| {
            task.status.container.get_or_insert_default().container_id = container_id.unwrap_or_default();
            task
        };
        let begun = match self.with_links(id).map(with_id) {
            Ok(task) => match self.executor.prepare(&task).await {
                Ok(()) => self.executor.start(&task).await,
                Err(e) => Err(e),
            },
            Err(e) => Err(e),
        };
        let now = self.clock.now();
        self.change_id(id, |entry| {
            entry.starts = false;
            let container = &mut entry.container;
            let status = &mut container.task.status;
            match &begun {
                Ok(begun) => {
                    let mut begun = begun.clone();
                    begun.container_id.clone_from(&container.container_id);
                    (status.container, status.state) = (Some(begun), TaskState::Running);
                    (status.at, status.running_since) = (now, now);
                    status.err.clear();
                    (container.state, container.started) = (State::Running, now);
                }
                Err(e) => {
                    (status.err, status.state, status.at) = (e.to_string(), TaskState::Failed, now);
                    status.container.get_or_insert_default().exit_code = refusal_code(e);
                }
            }
        });
        if begun.is_ok() {
            self.tell_linked(id);
        }
        begun.map(drop)
    }

    /// Waits for the end of a running container, and handles its restarts.
    pub(super) async fn watch(&self, id: TaskId) {
        let exit = self.end_of(id).await;
        let next = self.ended(id, &exit);
        self.go_on(id, next).await;
    }

    /// Handles a failed first start: there is no restart, as in Docker.
    pub(super) async fn never_ran(&self, id: TaskId) {
        let next = self.change_id(id, |entry| {
            entry.container.life.is_wanted = false;
            entry.container.state = State::Created;
            entry.ends += 1;
            entry.container.life.auto_remove
        });
        if next == Some(true) {
            self.go_on(id, Some(Next::Remove)).await;
        }
    }

    async fn go_on(&self, id: TaskId, mut next: Option<Next>) {
        loop {
            let exit = match next {
                None | Some(Next::Rest) => return,
                Some(Next::Remove) => {
                    let marked = self.change_id(id, |entry| entry.container.state = State::Removing);
                    if marked.is_some()
                        && let Err(e) = self.remove(id).await
                    {
                        tracing::warn!(container.id = %id, error = %e, "cannot remove an exited container");
                    }
                    return;
                }
                Some(Next::Start(after)) => {
                    if !self.rest(id, after).await {
                        return;
                    }
                    match self.begin(id).await {
                        Ok(()) => self.end_of(id).await,
                        Err(e) => Exit {
                            code: refusal_code(&e),
                            interrupted: Some(e.to_string()),
                            ..Exit::default()
                        },
                    }
                }
            };
            next = self.ended(id, &exit);
        }
    }

    /// Waits before a restart; returns false if the container was stopped or removed meanwhile.
    async fn rest(&self, id: TaskId, pause: Duration) -> bool {
        let stopped = self.until(|all| {
            let entry = all.by_id.get(&id);
            let waits = entry.is_some_and(|entry| entry.container.state == State::Restarting);
            (!waits).then_some(())
        });
        tokio::time::timeout(pause, stopped).await.is_err()
    }

    async fn end_of(&self, id: TaskId) -> Exit {
        loop {
            let waited = tokio::select! {
                waited = self.executor.wait(id) => waited,
                never = self.watch_health(id) => match never {},
            };
            match waited {
                Ok(exit) => return exit,
                Err(error) if error.is_temporary() => {
                    tracing::warn!(container.id = %id, %error, "cannot wait for a container to exit, trying again");
                    tokio::time::sleep(RETRY).await;
                }
                // The container's files were removed by another program.
                Err(error) => {
                    return Exit { code: 255, interrupted: Some(error.to_string()), ..Exit::default() };
                }
            }
        }
    }

    /// Records the end of a container and returns the next action; `None` if it is being removed.
    fn ended(&self, id: TaskId, exit: &Exit) -> Option<Next> {
        let now = self.clock.now();
        self.change_id(id, |entry| {
            let container = &mut entry.container;
            note(container, exit, now);
            entry.ends += 1;
            if container.state == State::Removing {
                return None;
            }
            let next = container.life.ended(exit.code, now.since(container.started));
            container.state = match next {
                Next::Start(_) => State::Restarting,
                Next::Rest | Next::Remove => State::Exited,
            };
            Some(next)
        })?
    }

    /// Removes a container that is marked for removal.
    pub(super) async fn remove(&self, id: TaskId) -> Result<(), Refusal> {
        if let Err(e) = self.executor.remove(id).await {
            self.change_id(id, |entry| entry.container.state = State::Exited);
            return Err(e.into());
        }
        // Another task records the end of the container; clients have to receive that event before `destroy`.
        let is_noted = |all: &All| {
            let container = all.by_id.get(&id).map(|entry| &entry.container);
            container.is_none_or(|container| container.finished >= container.started).then_some(())
        };
        let _late = tokio::time::timeout(SETTLES, self.until(is_noted)).await;
        let forgotten = self.records.forget(id);
        let mut all = lock(&self.all);
        if let Some(entry) = all.by_id.remove(&id) {
            self.tell("destroy", &entry.container);
            if all.gone.len() >= REMEMBERED {
                all.gone.pop_front();
            }
            all.gone.push_back((id, entry.container.ended()));
        }
        drop(all);
        self.changes.send_replace(());
        forgotten.map_err(|e| Refusal::Failed(format!("remove the container's record: {e}")))
    }

    /// Loads the containers of an earlier daemon, and removes those without a record.
    pub(super) async fn restore(self: &Arc<Self>) {
        let loaded = self.records.load().inspect_err(|e| {
            tracing::error!(error = %e, "cannot read the records of standalone containers: all are kept, but none is listed");
        });
        let mut found: BTreeMap<TaskId, Found> = loop {
            match self.executor.recover_standalone().await {
                Ok(found) => break found.into_iter().collect(),
                Err(e) => {
                    tracing::warn!(error = %e, "cannot list the standalone containers, trying again")
                }
            }
            tokio::time::sleep(RETRY).await;
        };
        let Ok(Loaded { containers, recorded }) = loaded else { return };
        for id in found.keys().filter(|id| !recorded.contains(id)) {
            if let Err(e) = self.executor.remove(*id).await {
                tracing::warn!(container.id = %id, error = %e, "cannot remove a container without a record");
            }
        }
        for container in containers {
            let id = container.task.id;
            self.resume(container, found.remove(&id));
        }
    }

    fn resume(self: &Arc<Self>, mut container: Container, found: Option<Found>) {
        let (id, now, shared) = (container.task.id, self.clock.now(), Arc::clone(self));
        let (is_running, next) = match found.as_ref().map(|found| &found.state) {
            _ if container.state == State::Removing => {
                // No task waits for its end any more, so that end counts as recorded.
                container.finished = container.finished.max(container.started);
                (false, Next::Remove)
            }
            Some(FoundState::Running) => {
                // The record counts: the earlier daemon may have ended during a pause, a stop or a commit.
                let is_paused = container.state == State::Paused;
                let is_applied = self.executor.pause(id, is_paused).is_ok();
                container.state = if is_paused && is_applied { State::Paused } else { State::Running };
                (true, Next::Rest)
            }
            Some(FoundState::Exited(exit)) => {
                if matches!(container.state, State::Running | State::Paused) {
                    note(&mut container, exit, now);
                }
                (false, container.life.found(Some(exit.code)))
            }
            Some(FoundState::Created) | None => {
                let ran = (!container.started.is_zero()).then_some(255);
                (false, container.life.found(ran))
            }
        };
        if !is_running {
            container.state = match next {
                Next::Start(_) => State::Restarting,
                Next::Rest | Next::Remove if container.started.is_zero() => State::Created,
                Next::Rest | Next::Remove => State::Exited,
            };
        }
        if let Err(e) = self.keep(&container) {
            tracing::warn!(
                container.id = %id,
                error = %e,
                "cannot write a container record, a restarted daemon will use the old one"
            );
        }
        lock(&self.all)
            .by_id
            .insert(id, Entry { container, ends: 0, starts: false, resolvers: BTreeMap::new() });
        match is_running {
            true => self.spawn(async move { shared.watch(id).await }),
            false => self.spawn(async move { shared.go_on(id, Some(next)).await }),
        }
    }
}

/// Records exit code, time and status of a container that ended.
fn note(container: &mut Container, exit: &Exit, now: Timestamp) {
    container.finished = now;
    let status = &mut container.task.status;
    let known = status.container.get_or_insert_default();
    (known.exit_code, known.oom_killed, known.pid) = (exit.code, exit.oom_killed, 0);
    known.health.clone_from(&exit.health);
    known.ports.clear();
    known.attachments.clear();
    status.state = if exit.code == 0 { TaskState::Complete } else { TaskState::Failed };
    status.at = now;
    status.err = exit.interrupted.clone().unwrap_or_default();
}

/// Returns the exit code for a failed start, as in shells and Docker. 127: the program does not exist; 126:
/// it cannot be run; 128: any other error.
fn refusal_code(error: &ExecError) -> i32 {
    match error {
        ExecError::Missing(Missing::File | Missing::Device, _) => 127,
        ExecError::NotPermitted(_) => 126,
        _ => 128,
    }
}
