//! The steps of tasks on a [`FakeExecutor`].

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use swarm_types::container::health::HealthStatus;
use swarm_types::container::{self, HostName};
use swarm_types::data::DataObject;
use swarm_types::id::{DataId, NodeId, TaskId};
use swarm_types::node::NodeDescription;
use swarm_types::standalone::kernel_limits::KernelLimits;
use swarm_types::standalone::settings::StandaloneSettings;
use swarm_types::task::listening::Listening;
use swarm_types::task::resources::Limits;
use swarm_types::task::{ContainerStatus, Task};
use swarm_types::volume::directory::PathReport;
use swarm_worker_core::container::ContainerPlan;
use swarm_worker_executor::{
    CollectorState, ExecError, ExecSession, ExecStart, Executor, Exit, Found, FoundState, ImageService,
    Inspected, LeaseService, LogLine, LogOptions, LogStream, MachineState, NetworkService, OtherNodes,
    TaskAccess, VolumeService,
};
use tokio::sync::{broadcast, watch};

use super::task_access::NoAccess;
use super::volumes::NoVolumes;
use super::{FakeContainer, FakeExecutor, lock};

impl Executor for FakeExecutor {
    fn set_node(&self, _: NodeId) {}
    fn describe(&self) -> BoxFuture<'_, NodeDescription> {
        async {
            let network = self.networks.status().borrow().description.clone();
            NodeDescription { network, ..self.lock().description.clone() }
        }
        .boxed()
    }

    fn set_other_nodes(&self, others: Arc<dyn OtherNodes>) {
        self.change(|inner| inner.other_nodes = Some(others));
    }

    fn recover(&self) -> BoxFuture<'_, Result<Vec<(TaskId, Found)>, ExecError>> {
        let found = |(id, c): (&TaskId, &FakeContainer)| {
            let container = ContainerStatus { container_id: id.to_string(), ..ContainerStatus::default() };
            (*id, Found { container, state: c.state.clone() })
        };
        let of_cluster = |(_, c): &(&TaskId, &FakeContainer)| !c.task.is_standalone();
        async move { Ok(self.lock().containers.iter().filter(of_cluster).map(found).collect()) }.boxed()
    }

    fn inspect(&self, task: TaskId) -> Result<Option<Inspected>, ExecError> {
        let Some(FakeContainer { state, starts, health, .. }) = self.lock().containers.get(&task).cloned()
        else {
            return Ok(None);
        };
        let container =
            ContainerStatus { container_id: task.to_string(), health, ..ContainerStatus::default() };
        let started = swarm_types::time::Timestamp(starts.into());
        Ok(Some(Inspected { found: Found { container, state }, started, stop_signal: 15 }))
    }
    fn recover_standalone(&self) -> BoxFuture<'_, Result<Vec<(TaskId, Found)>, ExecError>> {
        let found = |(id, c): (&TaskId, &FakeContainer)| {
            (*id, Found { container: ContainerStatus::default(), state: c.state.clone() })
        };
        let of_users = |(_, c): &(&TaskId, &FakeContainer)| c.task.is_standalone();
        async move { Ok(self.lock().containers.iter().filter(of_users).map(found).collect()) }.boxed()
    }

    fn make_files<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), ExecError>> {
        async move { self.script_of(task).files_error.map_or(Ok(()), Err) }.boxed()
    }

    fn health(&self, task: TaskId) -> Option<HealthStatus> {
        self.lock().containers.get(&task)?.health.clone()
    }

    fn health_changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn prepare<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), ExecError>> {
        async move {
            let script = self.script_of(task);
            self.pause(script.prepare_takes).await;
            if let Some(e) = script.prepare_error {
                return Err(e);
            }
            let new = FakeContainer {
                state: FoundState::Created,
                starts: 0,
                is_paused: false,
                log: vec![],
                health: None,
                task: Arc::new(task.clone()),
            };
            self.change(|inner| {
                inner.containers.entry(task.id).or_insert(new);
            });
            Ok(())
        }
        .boxed()
    }

    fn start<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<ContainerStatus, ExecError>> {
        async move {
            let script = self.script_of(task);
            self.pause(script.start_takes).await;
            if let Some(e) = script.start_error {
                return Err(e);
            }
            self.change(|inner| inner.start(task, &script))
        }
        .boxed()
    }

    fn wait(&self, task: TaskId) -> BoxFuture<'_, Result<Exit, ExecError>> {
        async move {
            let known = self.lock().containers.get(&task).map(|c| Arc::clone(&c.task));
            let exits = known.and_then(|task| self.script_of(&task).exits);
            let by_itself = async {
                match exits {
                    Some((after, code)) => {
                        tokio::time::sleep(after).await;
                        self.exit(task, code);
                    }
                    None => std::future::pending().await,
                }
            };
            let ended = self.until(|inner| match inner.containers.get(&task) {
                None => Some(Err(ExecError::Fatal("container is gone".into()))),
                Some(FakeContainer { state: FoundState::Exited(exit), .. }) => Some(Ok(exit.clone())),
                Some(_) => None,
            });
            tokio::pin!(ended);
            tokio::select! {
                exit = &mut ended => exit,
                () = by_itself => ended.await,
            }
        }
        .boxed()
    }

    fn shutdown(&self, task: TaskId) -> BoxFuture<'_, Result<Exit, ExecError>> {
        async move {
            let known = self.lock().containers.get(&task).map(|c| Arc::clone(&c.task));
            let Some(known) = known else { return Ok(Exit::default()) };
            let spec = &known.spec.container;
            let grace = spec.stop_grace_period.unwrap_or(swarm_types::defaults::STOP_GRACE_PERIOD);
            let takes = self.script_of(&known).stop_takes;
            self.pause(takes.min(grace)).await;
            let asked = container::signal::number(&spec.stop_signal).unwrap_or(15);
            let code = 128 + if takes > grace { 9 } else { asked };
            self.exit(task, code);
            Ok(match self.lock().containers.get(&task).map(|c| c.state.clone()) {
                Some(FoundState::Exited(exit)) => exit,
                _ => Exit::default(),
            })
        }
        .boxed()
    }

    fn pause(&self, task: TaskId, paused: bool) -> Result<(), ExecError> {
        self.lock().containers.entry(task).and_modify(|container| container.is_paused = paused);
        Ok(())
    }

    fn remove(&self, task: TaskId) -> BoxFuture<'_, Result<(), ExecError>> {
        async move {
            self.pause(Duration::ZERO).await;
            self.vanish(task);
            Ok(())
        }
        .boxed()
    }

    fn logs(&self, task: TaskId, options: LogOptions) -> BoxStream<'static, Result<LogLine, ExecError>> {
        let LogOptions { since, stdout, stderr, .. } = options;
        let wanted = move |line: &LogLine| {
            line.at_ns / 1_000_000 >= since.0
                && match line.stream {
                    LogStream::Stdout => stdout,
                    LogStream::Stderr => stderr,
                }
        };
        let inner = Arc::clone(&self.inner);
        let mut changes = self.changes.subscribe();
        async_stream::stream! {
            let (lines, mut more) = lock(&inner).lines(task, 0);
            let mut seen = lines.len();
            let lines: Vec<LogLine> = lines.into_iter().filter(&wanted).collect();
            let tail = options.tail.and_then(|tail| usize::try_from(tail).ok()).unwrap_or(usize::MAX);
            for line in lines.iter().skip(lines.len().saturating_sub(tail)) {
                yield Ok(line.clone());
            }
            while options.follow && more {
                if changes.changed().await.is_err() {
                    break;
                }
                let (lines, still) = lock(&inner).lines(task, seen);
                seen += lines.len();
                more = still;
                for line in lines.into_iter().filter(&wanted) {
                    yield Ok(line);
                }
            }
        }
        .boxed()
    }

    fn leases(&self) -> Option<&dyn LeaseService> {
        Some(&self.leases)
    }
    fn images(&self) -> &dyn ImageService {
        self
    }
    fn networks(&self) -> &dyn NetworkService {
        &self.networks
    }

    // A simulated node has none of the following.

    fn obstacle(&self, _task: TaskId) -> Option<String> {
        None
    }

    fn changed_mounts(&self, _: TaskId) -> Vec<String> {
        Vec::new()
    }

    fn listening(&self, _: &Task) -> Option<Listening> {
        None
    }

    fn has_files(&self, _: TaskId) -> bool {
        true
    }

    fn plan(&self, _: &Task) -> Option<ContainerPlan> {
        None
    }

    fn container_changes(&self) -> broadcast::Receiver<TaskId> {
        broadcast::channel(1).1
    }

    fn remove_files(&self, task: TaskId) -> BoxFuture<'_, Result<(), ExecError>> {
        Executor::remove(self, task)
    }

    fn shutdown_with(
        &self,
        task: TaskId,
        _signal: Option<i32>,
        _grace: Option<Duration>,
    ) -> BoxFuture<'_, Result<Exit, ExecError>> {
        self.shutdown(task)
    }

    fn signal(&self, task: TaskId, _signal: i32) -> Result<(), ExecError> {
        Err(ExecError::Fatal(format!("send a signal to {task}: not supported on this node")))
    }

    fn limit(&self, task: TaskId, _: Limits, _: &StandaloneSettings) -> Result<(), ExecError> {
        Err(ExecError::Fatal(format!("change the limits of {task}: not supported on this node")))
    }

    fn unsupported(&self, _: Limits, _: &KernelLimits) -> Vec<String> {
        Vec::new()
    }

    fn exec(&self, task: TaskId, _: ExecStart) -> BoxFuture<'_, Result<ExecSession, ExecError>> {
        let err = format!("run a program in task {task}: not supported on this node");
        Box::pin(std::future::ready(Err(ExecError::Fatal(err))))
    }

    fn tasks(&self) -> &dyn TaskAccess {
        &NoAccess
    }

    fn use_node_names(&self, _: &Task, _has_names: bool) -> Result<(), ExecError> {
        Ok(())
    }

    fn use_resolvers(&self, _: &Task, _: &[std::net::IpAddr]) -> Result<(), ExecError> {
        Ok(())
    }

    fn put_hosts(&self, _: TaskId, _: &[HostName]) -> Result<(), ExecError> {
        Ok(())
    }

    fn volumes(&self) -> &dyn VolumeService {
        &NoVolumes
    }

    fn machine_state(&self) -> Result<MachineState, ExecError> {
        Err(ExecError::Fatal("read the machine state: not supported on this node".into()))
    }

    fn security_modules(&self) -> Vec<String> {
        Vec::new()
    }

    fn cdi_devices(&self) -> Vec<String> {
        Vec::new()
    }

    fn log_collectors(&self) -> Vec<CollectorState> {
        Vec::new()
    }

    fn put_data(&self, _: Vec<Arc<DataObject>>) {}

    fn drop_data(&self, _: &[DataId]) {}

    fn disk_error(&self) -> watch::Receiver<String> {
        watch::channel(String::new()).1
    }

    fn disk_pressure(&self) -> watch::Receiver<String> {
        watch::channel(String::new()).1
    }

    fn survey_path<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Option<PathReport>> {
        Box::pin(async { None })
    }

    fn keep_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}
