//! Access to the containers of a simulated node.

use futures::future::BoxFuture;
use swarm_types::id::TaskId;

use swarm_worker_executor::task_access::{
    ChangedFile, FoundFiles, NodeUsage, PortConnection, Process, ProcessTable, ReadFiles, Work, WriteFiles,
};
use swarm_worker_executor::usage::{Counters, UsageHistory};
use swarm_worker_executor::{ArchiveStream, ExecError, TaskAccess};

/// Implementation for executors without containers: every call fails, except that the usage is empty.
pub(super) struct NoAccess;

fn no_access<T: Send + 'static>() -> BoxFuture<'static, Result<T, ExecError>> {
    Box::pin(std::future::ready(Err(ExecError::Fatal("access a task: not supported on this node".into()))))
}

impl TaskAccess for NoAccess {
    fn open_port(&self, _: TaskId, _: u16, _: bool) -> BoxFuture<'_, Result<PortConnection, ExecError>> {
        no_access()
    }
    fn read_files(&self, _: TaskId, _: ReadFiles) -> BoxFuture<'_, Result<Option<FoundFiles>, ExecError>> {
        no_access()
    }
    fn write_files(
        &self,
        _: TaskId,
        _: WriteFiles,
        _: ArchiveStream,
    ) -> BoxFuture<'_, Result<bool, ExecError>> {
        no_access()
    }
    fn changed_files(&self, _: TaskId) -> BoxFuture<'_, Result<Vec<ChangedFile>, ExecError>> {
        no_access()
    }
    fn processes(&self, _: TaskId) -> BoxFuture<'_, Result<Vec<Process>, ExecError>> {
        no_access()
    }
    fn process_table(&self, _: TaskId, _: Vec<String>) -> BoxFuture<'_, Result<ProcessTable, ExecError>> {
        no_access()
    }
    fn usage(&self) -> BoxFuture<'_, Result<NodeUsage, ExecError>> {
        Box::pin(std::future::ready(Ok(NodeUsage::default())))
    }
    fn machine_usage(&self) -> BoxFuture<'_, Result<Counters, ExecError>> {
        no_access()
    }
    fn history(&self) -> Option<&dyn UsageHistory> {
        None
    }
    fn work(&self) -> Work {
        Work::default()
    }
}
