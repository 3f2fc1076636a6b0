//! Access to running containers for users, with one file for each kind of access.

mod changes;
mod files;
mod machine;
mod port;
mod processes;
mod ps;
mod usage;

use futures::future::BoxFuture;
use swarm_types::id::TaskId;
use swarm_worker_executor::task_access::{
    ChangedFile, FoundFiles, NodeUsage, PortConnection, Process, ProcessTable, ReadFiles, TaskAccess, Work,
    WriteFiles,
};
use swarm_worker_executor::usage::{Counters, UsageHistory};
use swarm_worker_executor::{ArchiveStream, ExecError};
use swarm_worker_shim::record::Started;

use super::containers::NodeContainers;
use super::{blocking, temporary};
use crate::container::State;

pub(super) use usage::UsageMeter;

impl NodeContainers {
    /// Returns the first process of a running task.
    fn running(&self, task: TaskId) -> Result<Started, ExecError> {
        match self.with(task.as_str()).state(task.as_str()).map_err(temporary)? {
            Some(State::Running(started)) => Ok(started),
            Some(_) | None => Err(ExecError::Fatal(format!("task {task} is not running on this node"))),
        }
    }
}

impl TaskAccess for NodeContainers {
    fn open_port(
        &self,
        task: TaskId,
        port: u16,
        is_udp: bool,
    ) -> BoxFuture<'_, Result<PortConnection, ExecError>> {
        Box::pin(async move { port::open(self.running(task)?.init.pid, port, is_udp).await })
    }
    fn read_files(
        &self,
        task: TaskId,
        what: ReadFiles,
    ) -> BoxFuture<'_, Result<Option<FoundFiles>, ExecError>> {
        Box::pin(files::read(self.with(task.as_str()), task, what))
    }
    fn write_files(
        &self,
        task: TaskId,
        to: WriteFiles,
        archive: ArchiveStream,
    ) -> BoxFuture<'_, Result<bool, ExecError>> {
        Box::pin(files::write(self.with(task.as_str()), task, to, archive))
    }
    fn changed_files(&self, task: TaskId) -> BoxFuture<'_, Result<Vec<ChangedFile>, ExecError>> {
        let containers = self.with(task.as_str()).clone();
        Box::pin(blocking(move || changes::list(&containers, task)))
    }
    fn processes(&self, task: TaskId) -> BoxFuture<'_, Result<Vec<Process>, ExecError>> {
        let containers = self.with(task.as_str()).clone();
        Box::pin(async move {
            self.running(task)?;
            blocking(move || Ok(processes::list(&containers.processes(task.as_str())))).await
        })
    }
    fn process_table(
        &self,
        task: TaskId,
        ps_args: Vec<String>,
    ) -> BoxFuture<'_, Result<ProcessTable, ExecError>> {
        let containers = self.with(task.as_str()).clone();
        Box::pin(async move {
            self.running(task)?;
            blocking(move || ps::run(&ps_args, &containers.processes(task.as_str()))).await
        })
    }
    fn usage(&self) -> BoxFuture<'_, Result<NodeUsage, ExecError>> {
        let all = self.clone();
        Box::pin(blocking(move || all.usage.read(all.all(), swarm_sys::machine::memory().0)))
    }
    fn machine_usage(&self) -> BoxFuture<'_, Result<Counters, ExecError>> {
        Box::pin(blocking(|| Ok(machine::usage(&|path| std::fs::read_to_string(path).unwrap_or_default()))))
    }
    fn history(&self) -> Option<&dyn UsageHistory> {
        Some(self.history.as_deref()?)
    }
    fn work(&self) -> Work {
        self.work.get()
    }
}
