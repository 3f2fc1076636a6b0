//! [`Process`]: the daemon's side of the work on a repository.

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use swarm_sys::tree;
use swarm_sys::walk::size;
use swarm_types::id::NodeId;
use swarm_worker_executor::ExecError;
use swarm_worker_executor::saved_volume::Repository;
use swarm_worker_process::job::{self, Cgroups, Job, Limits, Stderr};
use swarm_worker_repository::{Access, RepositoryError};
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;

use super::message::{Message, Request, Work};
use super::program::ARGUMENT;
use super::watchdog;

/// Size in bytes from which the cache of the index is deleted and made anew.
const CACHE_MAX: u64 = 1 << 30;
const TASKS_MAX: u64 = 500;
/// Start of the names of files with dumps.
pub const DUMP: &str = "dump-";
/// Space that stays free: a part of the disk, and at most this many bytes.
const FREE_PART: u64 = 20;
const FREE_MAX: u64 = 2 << 30;
/// Least memory of the process.
const MEMORY_MIN: u64 = 512 << 20;

/// Settings of all processes that work on repositories. Cheap to clone.
#[derive(Clone)]
pub struct Saving {
    /// ID of the node for locks, set as soon as it exists.
    pub node: Arc<RwLock<NodeId>>,
    /// Program that calls [`main`](super::main) when its first argument is [`ARGUMENT`].
    pub program: PathBuf,
    /// Hostname in the copies.
    pub hostname: String,
    /// Folder for the cache, dumps and records.
    pub dir: PathBuf,
    /// Source of their control groups.
    pub cgroups: Arc<dyn Cgroups>,
    /// Next result of [`Saving::number`].
    pub next: Arc<AtomicU64>,
}

/// Process that works on a repository. It ends when this is dropped.
pub struct Process {
    job: Job,
    /// The process ends when this is closed.
    input: ChildStdin,
}

impl Saving {
    /// Returns a number for a file or a control group.
    pub fn number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    /// Starts the work. `output` receives the archive of a copy that is restored.
    pub async fn start(
        &self,
        repository: Repository,
        work: Work,
        output: Stdio,
    ) -> Result<Process, ExecError> {
        let failed = |e: io::Error| ExecError::Temporary(format!("start the backup process: {e}"));
        let cache = self.dir.join("cache");
        let bounded = cache.clone();
        let bound = move || if size(&bounded) > CACHE_MAX { tree::remove(&bounded) } else { Ok(()) };
        tokio::task::spawn_blocking(bound).await.map_err(io::Error::other).flatten().map_err(failed)?;
        let memory_bytes = (swarm_sys::machine::memory().0 / 4).max(MEMORY_MIN);
        let limits = Limits { memory_bytes, pids: TASKS_MAX };
        let id = format!("backup-{}", self.number());
        let cgroup = self.cgroups.create(&id, limits).map_err(ExecError::Temporary)?;
        let (job, mut input) =
            Job::start(&self.program, ARGUMENT, cgroup, output, Stderr::Messages).map_err(failed)?;
        let access = Access { url: repository.url, password: repository.password, login: repository.login };
        let node = self.node.read().unwrap_or_else(PoisonError::into_inner).to_string();
        let request = Request { access, hostname: self.hostname.clone(), node, cache, work };
        let line = job::line(&request).map_err(failed)?;
        // If the process has ended, it has sent the reason.
        let _sent = input.write_all(&line).await;
        Ok(Process { job, input })
    }
}

impl Process {
    /// Returns the next message; none when the work is done.
    pub async fn next(&mut self) -> Result<Option<Message>, ExecError> {
        let Some(message) = self.job.next_message::<Message>().await else {
            return Err(self.early_end().await);
        };
        match message {
            Message::Done(Ok(())) => Ok(None),
            Message::Done(Err(RepositoryError::Temporary(why))) => Err(ExecError::Temporary(why)),
            Message::Done(Err(RepositoryError::Permanent(why))) => Err(ExecError::Fatal(why)),
            other => Ok(Some(other)),
        }
    }

    async fn early_end(&mut self) -> ExecError {
        ExecError::Temporary(match self.job.out_of_memory() {
            Some(out_of_memory) => format!("the backup process is {out_of_memory}"),
            None => {
                let end = self.job.early_end().await;
                format!("the backup process {end}")
            }
        })
    }

    /// Sets the files `cgroup.freeze` by which the process thaws containers if this daemon ends or hangs.
    pub async fn set_freezers(&mut self, freezers: &[PathBuf]) {
        self.send(&watchdog::line(freezers)).await;
    }

    /// Sends a line to the process.
    pub async fn send(&mut self, line: &str) {
        // If the process has ended, it has sent the reason.
        let _sent = self.input.write_all(format!("{line}\n").as_bytes()).await;
    }
}

/// Returns the space that must stay free on a disk, in bytes.
pub fn reserve(size_bytes: u64) -> u64 {
    (size_bytes / FREE_PART).min(FREE_MAX)
}

/// Creates the folder of these processes, and removes the dumps of an earlier daemon.
pub fn open_folder(dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    for entry in fs::read_dir(dir)?.flatten() {
        if entry.file_name().to_string_lossy().starts_with(DUMP) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
