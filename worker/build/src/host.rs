//! [`Host`]: connection of a build to its node, for images, containers and progress events.
//!
//! A build has its own process and sends requests to the daemon over a socket; `commit` runs within the daemon. A
//! [`Session`] answers both.

mod cached_step;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileTypeExt;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{BufMut, BytesMut};
use futures::StreamExt;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarm_sys::error::chain;
use swarm_types::id::NetworkId;
use swarm_worker_executor::build::{Build, BuildClient, BuildEvent, BuildEventKind};
use swarm_worker_executor::{ExecError, LogStream, RegistryAuth as Login};
use swarm_worker_image::{
    Digest, Ingest, JSON_MAX, LayerMeta, PullProgress, Reference, RegistryAuth, StepUses, Temp, private_dir,
};
use swarm_worker_shim::config::ContainerConfig;
use tokio::sync::mpsc;

use super::disk::has_room;
use super::kept_context::KeptContext;
use super::program::Connection;
use super::runtime::{Ended, StepId};
use super::source::Dir;
use super::step_list::listed_steps;
use super::{BuildError, Builder, image_files, names};

/// Channel for the events of a build.
pub(super) type Events = mpsc::Sender<Result<BuildEvent, ExecError>>;

/// A request of a build to its node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Returns a [`Base`]: the image of this name, from this node or from its registry.
    Base(String),
    /// Returns the cached result of a step, as `Option<Done>`.
    FindStep(Digest),
    /// Caches the result of a step.
    KeepStep(Digest, Done),
    /// Uses the steps that an image lists, in this build only.
    ImportSteps(String),
    /// Returns true if the store has a layer, and keeps the layer for this build.
    HasLayer(Digest),
    /// Stores a layer: its unpacked files in the format of the store, and its packed archive.
    KeepLayer { diff_id: Digest, about: LayerMeta, unpacked: PathBuf, packed: PathBuf },
    /// Returns a socket that leads to an SSH agent of the client, as `Option<PathBuf>`.
    SshAgent(String),
    /// Returns the network of the steps, as `StepNetwork`.
    Network,
    /// Runs the container of a step, and returns its result as [`Ended`].
    Run(u32, Box<ContainerConfig>),
    /// Removes the container of a step.
    Remove(u32),
    /// Returns a secret of the client as `Option<Vec<u8>>`.
    Secret(String),
    /// Makes an image of a configuration whose layers are all stored, and returns its ID. `may_exist`: returns an earlier
    /// image that differs only in its times, if there is one.
    Finish { config: String, tags: Vec<String>, may_exist: bool },
}

/// A base image.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Base {
    /// Diff ids, bottom first.
    pub(super) layers: Vec<Digest>,
    /// Directories of these layers, in the same order; there may be one more on top (see `parents.rs`).
    pub(super) dirs: Vec<PathBuf>,
    /// Configuration of the image, as JSON.
    pub(super) config: String,
}

/// Result of a step.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Done {
    /// None if the step changed no file.
    pub(super) layer: Option<Digest>,
}

/// Progress of a build, except for the output of its steps.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Progress {
    Step(String),
    StepDone {
        cached: bool,
        duration_ms: u64,
    },
    StepFailed(String),
    /// Program of the step, and its exit code, which is an error.
    Exited(Vec<String>, i32),
    Warning(String),
    /// Line of the Dockerfile, from 1.
    FailedAt(usize),
    /// Report on the Dockerfile, as JSON.
    Report(String),
}

/// Destination of a build's requests.
pub(super) enum Host {
    /// The daemon itself, in the same process.
    Here(Box<Session>),
    /// The daemon, over the socket of the build's process.
    There(Arc<Connection>),
}

impl Host {
    pub(super) async fn ask<T: DeserializeOwned>(&self, request: Request) -> Result<T, BuildError> {
        let answer = match self {
            Host::Here(session) => session.answer(request).await,
            Host::There(connection) => connection.ask(request).await,
        };
        let read = |e| BuildError::Refused(format!("read the daemon's response: {e}"));
        serde_json::from_value(answer.map_err(BuildError::Refused)?).map_err(read)
    }

    pub(super) async fn tell(&self, step: u32, progress: Progress) {
        match self {
            Host::Here(session) => session.tell(step, progress).await,
            Host::There(connection) => connection.tell(step, progress).await,
        }
    }
}

/// The daemon's side of one build, with all resources that the build uses.
pub(super) struct Session {
    builder: Arc<Builder>,
    /// ID of the build, and prefix of the IDs of its containers.
    pub(super) id: String,
    /// Directory of the build context and of the steps' files.
    pub(super) files: Dir,
    /// Directory of unfinished layers, on the same disk as the images.
    pub(super) layers: Temp,
    /// Keeps the layers of the build in the store until the image refers to them.
    ingest: Arc<Ingest>,
    events: Events,
    pulls: bool,
    has_default_profile: bool,
    logins: BTreeMap<String, Login>,
    /// Answers questions about secrets and logins.
    client: Option<BuildClient>,
    /// Network of this node for the steps; none: its default bridge.
    network: Option<NetworkId>,
    kept_context: Option<KeptContext>,
    /// Results of steps from other images. Only this build uses them, because an image must not change other builds.
    imported: Mutex<BTreeMap<Digest, Done>>,
    uses: StepUses,
    /// False once a search for a step on other nodes was of no use.
    searches_builders: AtomicBool,
}

impl Session {
    pub(super) fn new(
        builder: &Arc<Builder>,
        build: &Build,
        id: &str,
        events: Events,
    ) -> Result<Session, BuildError> {
        let fail = |e: std::io::Error| BuildError::Refused(format!("create a directory for the build: {e}"));
        let files = Dir(builder.dir.join("tmp").join(id));
        let context = files.0.join("context");
        fs::create_dir_all(&context).map_err(fail)?;
        let kept_context = KeptContext::take(&builder.dir, &build.context_key, &context).map_err(fail)?;
        let ingest = Arc::new(Ingest::new(&builder.images));
        let layers = ingest.temp();
        private_dir(&layers.0)?;
        let (builder, id, logins) = (Arc::clone(builder), id.to_owned(), build.logins.clone());
        let (client, network) = (build.client.clone(), build.network);
        let (imported, uses) = (Mutex::default(), StepUses::since(builder.clock.now()));
        Ok(Session {
            builder,
            id,
            files,
            layers,
            ingest,
            events,
            pulls: build.pull,
            has_default_profile: build.user_namespaces,
            logins,
            client,
            network,
            kept_context,
            imported,
            uses,
            searches_builders: AtomicBool::new(true),
        })
    }

    /// Sends the list of files that were kept of the last context, if the client wants it.
    pub(super) async fn send_context_files(&self) {
        if let Some(kept) = self.kept_context.clone() {
            let events = self.events.clone();
            drop(blocking(move || kept.send_list(&events)).await); // fails if the daemon stops
        }
    }

    /// Sends the files of the finished image.
    pub(super) async fn send_files(&self) {
        let (dir, events) = (self.files.0.clone(), self.events.clone());
        let sent = blocking(move || image_files::send(&dir, &events)).await;
        if let Err(why) = sent.and_then(|sent| sent.map_err(|e| format!("read the files of the image: {e}")))
        {
            drop(self.events.send(Err(ExecError::Fatal(why))).await); // an error: the receiver is gone
        }
    }

    /// Keeps the files of the context for the next build.
    pub(super) fn keep_context(&self) {
        let Some(kept) = &self.kept_context else { return };
        let has_room = has_room(&self.files.0);
        if let Err(error) = kept.put_back(&self.files.0, self.builder.clock.now(), has_room) {
            tracing::warn!(build = self.id, %error, "the next build gets the whole context again");
        }
    }

    pub(super) async fn tell(&self, step: u32, progress: Progress) {
        let kind = match progress {
            Progress::Step(text) => BuildEventKind::Step(text),
            Progress::StepDone { cached, duration_ms } => BuildEventKind::StepDone { cached, duration_ms },
            Progress::StepFailed(why) => BuildEventKind::StepFailed(why),
            Progress::Exited(args, code) => BuildEventKind::Exited { args, code },
            Progress::Warning(text) => BuildEventKind::Warning(text),
            Progress::FailedAt(line) => BuildEventKind::FailedAt(u32::try_from(line).unwrap_or(u32::MAX)),
            Progress::Report(json) => BuildEventKind::Report(json),
        };
        self.send(step, kind).await;
    }

    pub(super) async fn send(&self, step: u32, kind: BuildEventKind) {
        // An error means that the receiver is gone: the build is stopped soon.
        drop(self.events.send(Ok(BuildEvent { step, kind })).await);
    }

    /// Returns the answer to a request, or the reason for its failure.
    pub(super) async fn answer(&self, request: Request) -> Result<Value, String> {
        let images = &self.builder.images;
        match request {
            Request::Base(name) => json(self.base(&name).await?),
            Request::FindStep(step) => json(self.find_step(step).await?),
            Request::ImportSteps(image) => {
                let base = self.base(&image).await?;
                self.imported().extend(listed_steps(&base.config)?);
                json(())
            }
            Request::KeepStep(step, done) => {
                json(images.keep_step(step, done.layer, self.uses.next()).map_err(|e| chain(&e))?)
            }
            Request::HasLayer(layer) => json(self.ingest.has_layer(&layer)),
            Request::KeepLayer { diff_id, about, unpacked, packed } => {
                let ingest = Arc::clone(&self.ingest);
                let kept = move || ingest.keep_layer(&diff_id, about, &unpacked, &packed);
                json(blocking(kept).await?.map_err(|e| chain(&e))?)
            }
            Request::SshAgent(id) => {
                let socket = match &self.client {
                    Some(client) => client.ssh_agent(&id).await?,
                    None => None,
                };
                let is_socket = |path: &PathBuf| {
                    fs::symlink_metadata(path).is_ok_and(|about| about.file_type().is_socket())
                };
                match socket.iter().find(|path| !is_socket(path)) {
                    Some(path) => Err(format!("open the SSH agent {id}: {} is not a socket", path.display())),
                    None => json(socket),
                }
            }
            Request::Network => json(self.builder.runtime.connect(&self.id, self.network).await?),
            Request::Run(step, config) => json(self.run(step, *config).await?),
            Request::Remove(step) => json(self.builder.runtime.remove(self.step(step)).await?),
            Request::Secret(id) => {
                let secret = match &self.client {
                    Some(client) => client.secret(&id).await?,
                    None => None,
                };
                json(secret.map(|secret| Vec::from(secret.0)))
            }
            Request::Finish { config, tags, may_exist } => json(self.finish(config, &tags, may_exist).await?),
        }
    }

    fn imported(&self) -> MutexGuard<'_, BTreeMap<Digest, Done>> {
        self.imported.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn step(&self, number: u32) -> StepId<'_> {
        StepId { build: &self.id, number }
    }

    async fn base(&self, name: &str) -> Result<Base, String> {
        let images = &self.builder.images;
        // An id stands for an image of this node, which no registry knows.
        let is_id = name.starts_with("sha256:");
        if self.pulls && !is_id || images.resolve(name).is_none() {
            let reference = Reference::parse(name).map_err(|e| format!("{name}: {e}"))?;
            let login = match (self.logins.get(reference.domain()), &self.client) {
                (Some(login), _) => Some(login.clone()),
                (None, Some(client)) => client.login(reference.domain()).await?,
                (None, None) => None,
            };
            let login = login.map(|l| RegistryAuth { username: l.username, password: l.password });
            let quiet = |_: PullProgress| {};
            let pulled = images.pull(&reference, login.as_ref(), &quiet).await;
            pulled.map_err(|e| format!("{name}: {}", chain(&e)))?;
        }
        let missing = || format!("No such image: {name}");
        let (image, config, layers) = images.details(name).map_err(|e| chain(&e))?.ok_or_else(missing)?;
        let layers: Vec<Digest> = layers.into_iter().map(|(layer, _)| layer).collect();
        if !layers.iter().all(|layer| self.ingest.has_layer(layer)) {
            return Err(missing());
        }
        let config = String::from_utf8(config);
        let config = config.map_err(|_| format!("the configuration of {name} is not valid UTF-8"))?;
        Ok(Base { layers, dirs: image.layers, config })
    }

    /// Runs the container of a step, and sends its output as events.
    async fn run(&self, step: u32, config: ContainerConfig) -> Result<Ended, String> {
        let runtime = &self.builder.runtime;
        let mut lines = runtime.start(self.step(step), config, self.has_default_profile).await?;
        while let Some(line) = lines.next().await {
            let mut text = BytesMut::from(&line.data[..]);
            if !line.partial {
                text.put_u8(b'\n');
            }
            let text = text.freeze();
            let kind = match line.stream {
                LogStream::Stdout => BuildEventKind::Output(text),
                LogStream::Stderr => BuildEventKind::ErrorOutput(text),
            };
            self.send(step, kind).await;
        }
        runtime.wait(self.step(step)).await
    }

    /// Stores the complete image with all its names, or nothing.
    async fn finish(&self, config: String, tags: &[String], may_exist: bool) -> Result<Digest, String> {
        if config.len() as u64 > JSON_MAX {
            return Err(format!(
                "the image's configuration is larger than {} MiB, which no node would load: shorten its \
                 variables and labels",
                JSON_MAX >> 20
            ));
        }
        let (ingest, tags) = (Arc::clone(&self.ingest), names(tags).map_err(|e| e.to_string())?);
        let made = move || {
            let earlier = may_exist.then(|| ingest.built_before(&config)).flatten();
            ingest.commit_built(earlier.as_ref().unwrap_or(&config).as_bytes(), tags)
        };
        blocking(made).await?.map_err(|e| chain(&e))
    }
}

fn json(answer: impl Serialize) -> Result<Value, String> {
    serde_json::to_value(answer).map_err(|e| format!("reply to the build: {e}"))
}

/// Runs blocking disk operations outside of the async threads.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|_| "the daemon is shutting down".to_owned())
}
