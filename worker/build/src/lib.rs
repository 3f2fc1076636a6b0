//! Builds images from Dockerfiles. Each step runs on the layers of the steps before it.
//!
//! [`Builder`] is the builder of the node. A build runs in a [`process`] of its own, whose [`program`] runs a [`job`]
//! and requests images and containers from the daemon, its [`host`]. [`steps`] implements the instructions, [`state`]
//! is the unfinished image, and [`layer`] writes archives of changes. The result of each step is cached under a digest
//! of all that it depends on (`build-cache.json` of the image store).
//!
//! This crate starts no container: its caller implements [`Runtime`] for the `RUN` steps, and [`Container`] for a commit. It
//! reads Dockerfiles ([`mod@dockerfile`]), contexts and the files of steps as root, and trusts none of them.
//!
//! ```text
//! build/tmp/<n>/        context and files of one build  }  removed when the daemon starts
//! build/secrets/        secrets, in memory              }
//! build/cache/<id>/     RUN --mount=type=cache
//! build/contexts/<id>/  files of contexts, of which the next build gets only the changes
//! ```

mod commit;
mod context;
mod copy;
mod disk;
pub mod dockerfile;
mod gzip;
mod host;
mod image_files;
mod job;
mod kept_context;
mod layer;
mod limits;
mod mode;
mod owner;
mod process;
mod program;
mod remote;
mod repository;
mod run;
mod runtime;
mod source;
mod state;
mod step_list;
mod steps;
mod stubs;

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use futures::StreamExt;
use futures::stream::BoxStream;
use nix::mount::{MsFlags, mount};
use nix::sys::statfs::{FsType, statfs};
use swarm_sys::error::chain;
use swarm_sys::tree;
use swarm_types::time::Clock;
use swarm_worker_executor::build::{Build, BuildEvent};
use swarm_worker_executor::{ArchiveStream, ExecError, OtherNodes};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

pub use process::ProcessSettings;
pub use program::{ARGUMENT, main};
pub use runtime::{Container, Ended, Runtime, StepId, StepNetwork};

use swarm_sys::walk::size;
use swarm_worker_image::unpack::UnpackError;
use swarm_worker_image::{ImageStore, Reference, StoreError};

use dockerfile::{Dockerfile, DockerfileError};
use process::Process;

/// `RAMFS_MAGIC` of linux/magic.h.
const RAMFS: FsType = FsType(0x8584_58f6);

/// Reason why a build has failed.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// The Dockerfile is invalid.
    #[error(transparent)]
    Dockerfile(#[from] DockerfileError),
    /// A step has failed.
    #[error("Dockerfile:{line}: {instruction}: {why}")]
    Step { line: usize, instruction: String, why: String },
    /// The context cannot be read.
    #[error("read the build context")]
    Context(#[source] UnpackError),
    /// Any other failure; the text names the operation.
    #[error("{0}")]
    Refused(String),
    /// The image store cannot be read or written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A thread of the build has ended early.
    #[error("the build was interrupted")]
    Interrupted,
}

impl BuildError {
    /// Returns the line of the Dockerfile at which the error occurred, from 1.
    fn line(&self) -> Option<usize> {
        match self {
            BuildError::Dockerfile(DockerfileError { line, .. }) | BuildError::Step { line, .. } => {
                Some(*line)
            }
            _ => None,
        }
    }

    /// Adds the line and the instruction at which the error occurred.
    fn at(self, line: usize, instruction: &str) -> Self {
        match self {
            BuildError::Refused(why) => BuildError::Step { line, instruction: instruction.into(), why },
            BuildError::Store(e) => {
                BuildError::Step { line, instruction: instruction.into(), why: chain(&e) }
            }
            other => other,
        }
    }
}

/// Builds images on this node.
pub struct Builder {
    images: ImageStore,
    runtime: Arc<dyn Runtime>,
    dir: PathBuf,
    clock: Arc<dyn Clock>,
    process: ProcessSettings,
    /// Locked while the directory of secrets is mounted.
    secrets: Mutex<()>,
    next: AtomicU64,
    /// Each running build holds a read lock.
    running: tokio::sync::RwLock<()>,
    /// Source of the steps that other nodes have cached; none: this node is in no cluster.
    others: RwLock<Option<Arc<dyn OtherNodes>>>,
}

impl Builder {
    /// Creates the builder with its files in `dir`. `process` configures the processes of its builds.
    pub fn new(
        images: ImageStore,
        dir: PathBuf,
        runtime: Arc<dyn Runtime>,
        process: ProcessSettings,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Builder {
            images,
            runtime,
            dir,
            clock,
            process,
            secrets: Mutex::default(),
            next: AtomicU64::new(1),
            others: RwLock::default(),
            running: tokio::sync::RwLock::default(),
        }
    }

    /// True if user namespaces are on for this node, whose state folder contains the builder's.
    pub fn are_user_namespaces_on(&self) -> bool {
        self.dir.parent().is_some_and(swarm_worker_executor::user_namespaces::are_on)
    }

    /// Sets the source of the steps that other nodes have cached.
    pub fn set_other_nodes(&self, others: Arc<dyn OtherNodes>) {
        *self.others.write().unwrap_or_else(PoisonError::into_inner) = Some(others);
    }

    /// Removes the remains of builds of an earlier daemon. Must run before the first build.
    ///
    /// # Errors
    /// If a container or a file cannot be removed.
    pub async fn recover(&self) -> std::io::Result<()> {
        self.runtime.recover().await?;
        for dir in ["tmp", "secrets"] {
            let Ok(entries) = fs::read_dir(self.dir.join(dir)) else { continue };
            for path in entries.flatten().map(|entry| entry.path()) {
                if path.is_dir() { tree::remove(&path)? } else { fs::remove_file(path)? }
            }
        }
        Ok(())
    }

    /// Returns the directories with files that only make later builds faster.
    fn caches(&self) -> [PathBuf; 2] {
        [self.dir.join("cache"), self.dir.join(kept_context::FOLDER)]
    }

    /// Removes the caches of `RUN --mount=type=cache` and the files of contexts, and returns the freed bytes.
    pub fn clear_caches(&self) -> u64 {
        let clear = |dir: PathBuf| {
            let bytes = size(&dir);
            if tree::remove(&dir).is_ok() { bytes } else { 0 }
        };
        self.caches().into_iter().map(clear).sum()
    }

    /// Removes the whole build cache, unless a build runs, and returns the freed bytes. Blocks on the disk.
    pub fn clear_if_idle(&self) -> Result<u64, StoreError> {
        let Ok(_idle) = self.running.try_write() else { return Ok(0) };
        let (files, layers) = (self.clear_caches(), self.images.layer_bytes());
        self.images.clear_build_cache(swarm_types::time::Timestamp::ZERO, 0)?;
        self.images.collect()?;
        Ok(files + layers.saturating_sub(self.images.layer_bytes()))
    }

    /// Returns the size of the caches of `RUN --mount=type=cache` and of the files of contexts, in bytes.
    pub fn cache_bytes(&self) -> u64 {
        self.caches().iter().map(|dir| size(dir)).sum()
    }

    /// Builds an image. Dropping the stream stops the build, of which only cached steps remain.
    pub fn build(
        self: &Arc<Self>,
        build: Build,
        context: ArchiveStream,
    ) -> BoxStream<'static, Result<BuildEvent, ExecError>> {
        let (events, receiver) = mpsc::channel(64);
        let builder = Arc::clone(self);
        let work = async move {
            let _running = builder.running.read().await;
            let (id, sends_files) = (builder.next_id(), build.sends_files);
            let has_user_namespace = build.user_namespaces && !build.host_userns;
            let needs_user_namespace = build.needs_user_namespace;
            let mut process = match Process::start(&builder, &id, build, events.clone()) {
                Ok(process) => process,
                Err(e) => return drop(events.send(Err(ExecError::Fatal(chain(&e)))).await),
            };
            let lack = has_user_namespace.then(|| builder.runtime.use_user_namespace(&id).err()).flatten();
            lack.iter().for_each(|error| tracing::warn!(build = id, error, "a build has no user namespace"));
            let done = match lack.filter(|_| needs_user_namespace) {
                Some(why) => Some(Err(format!("this build needs a user namespace: {why}"))),
                None => tokio::select! {
                    done = Box::pin(process.run(context)) => Some(done),
                    () = events.closed() => None,
                },
            };
            if sends_files && let Some(Ok(image)) = &done {
                process.send_files(image).await;
            }
            process.end().await;
            // The client can go on with the image while the files of the build are removed. The stream ends after that.
            if let Some(Ok(image)) = &done
                && !sends_files
            {
                process.send_image(image).await;
            }
            drop(blocking(move || drop(process)).await); // fails only if the daemon stops
            builder.clean(&id).await;
            if let Some(Err(why)) = done {
                drop(events.send(Err(ExecError::Fatal(why))).await); // an error: the receiver is gone
            }
        };
        // Detached on purpose: the client may disconnect while the build's container is removed.
        #[allow(clippy::disallowed_methods)]
        drop(tokio::spawn(work));
        ReceiverStream::new(receiver).boxed()
    }

    fn next_id(&self) -> String {
        format!("b{}", self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Removes the containers and secrets of a build that has ended.
    async fn clean(&self, id: &str) {
        self.runtime.clean(id).await;
        let of_build = format!("{id}-");
        for entry in fs::read_dir(self.dir.join("secrets")).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(&of_build) {
                drop(fs::remove_file(entry.path())); // in memory, and removed at the next start
            }
        }
    }

    /// Mounts the directory of secrets as a ramfs, which is never swapped out.
    fn open_secrets(&self) -> io::Result<()> {
        let _turn = self.secrets.lock().unwrap_or_else(PoisonError::into_inner);
        let dir = self.dir.join("secrets");
        fs::create_dir_all(&dir)?;
        if statfs(&dir)?.filesystem_type() != RAMFS {
            let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
            mount(Some("ramfs"), &dir, Some("ramfs"), flags, Some("mode=0700"))?;
        }
        Ok(())
    }
}

/// Operating system and architecture for which this node builds.
fn platform() -> (&'static str, &'static str) {
    ("linux", swarm_worker_image::architecture())
}

fn check_platform(wanted: &str) -> Result<(), BuildError> {
    let (os, architecture) = platform();
    let mut parts = wanted.split('/');
    let fits = wanted.is_empty()
        || (parts.next() == Some(os) && parts.next().is_none_or(|wanted| wanted == architecture));
    match fits {
        true => Ok(()),
        false => Err(BuildError::Refused(format!(
            "this node builds for {os}/{architecture}, not for {wanted}: choose a matching node with --node"
        ))),
    }
}

fn dockerfile(text: &str) -> Result<Dockerfile, BuildError> {
    Ok(Dockerfile::parse(text)?)
}

fn names(tags: &[String]) -> Result<Vec<Reference>, BuildError> {
    let name = |tag: &String| match Reference::parse(tag) {
        Ok(name) if name.digest().is_none() => Ok(name),
        Ok(_) => Err(BuildError::Refused(format!("invalid tag {tag:?}: a tag cannot contain a digest"))),
        Err(e) => Err(BuildError::Refused(format!("invalid tag {tag:?}: {e}"))),
    };
    tags.iter().map(name).collect()
}

/// Runs blocking disk operations outside of the async threads.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, BuildError> {
    tokio::task::spawn_blocking(work).await.map_err(|_| BuildError::Interrupted)
}
