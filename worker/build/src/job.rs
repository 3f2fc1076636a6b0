//! [`Job`]: one build, from its Dockerfile to the image.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use futures::FutureExt;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarm_sys::error::chain;
use swarm_types::text::file::decode;
use swarm_worker_executor::build::{Build, HostNetwork};
use swarm_worker_image::{Digest, LayerError, Reference, layer_files, prepare_layer};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::context::NamedContext;
use super::host::{Base, Done, Host, Progress, Request, Session};
use super::layer::LayerWriter;
use super::limits::StepLimits;
use super::run::HOSTNAME;
use super::runtime::StepNetwork;
use super::state::State;
use super::steps::Stages;
use super::{BuildError, Builder, blocking, check_platform, dockerfile, names, platform, source};
use crate::dockerfile::{Dockerfile, Instruction, RunNetwork};

/// Parameters of a build, and the directories that it uses.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct BuildSpec {
    /// ID of the build, and prefix of the IDs of its containers.
    pub(super) id: String,
    /// The node's directory for all builds.
    pub(super) dir: PathBuf,
    /// Root directory of the node's image store.
    images: PathBuf,
    /// Directory of this build, with the build context in `context`.
    pub(super) files: PathBuf,
    layers: PathBuf,
    began: u64,
    /// Text of the Dockerfile. Empty: the build uses `file` of its context.
    pub(super) dockerfile: String,
    pub(super) file: String,
    tags: Vec<String>,
    pub(super) args: BTreeMap<String, String>,
    pub(super) target: String,
    no_cache: bool,
    platform: String,
    /// Network of steps that choose none themselves.
    pub(super) network: RunNetwork,
    pub(super) allows_host_network: bool,
    labels: BTreeMap<String, String>,
    pub(super) secrets: BTreeMap<String, Vec<u8>>,
    pub(super) keep_owners: bool,
    /// True if the files of the context are kept for the next build.
    keeps_context: bool,
    pub(super) context_folder: String,
    pub(super) context_url: String,
    pub(super) contexts: BTreeMap<String, String>,
    pub(super) hosts: BTreeMap<String, String>,
    /// Content of `/etc/hosts` without `hosts`, for steps that do not have the network of the node.
    pub(super) hosts_file: String,
    sends_files: bool,
    pub(super) lists_settings: bool,
    comment: String,
    pub(super) limits: StepLimits,
    pub(super) report: String,
    pub(super) cache_from: Vec<String>,
    inline_cache: bool,
}

impl BuildSpec {
    pub(super) fn new(builder: &Builder, session: &Session, build: Build) -> Result<BuildSpec, BuildError> {
        let limits = StepLimits::of(&build);
        let name = if build.file.is_empty() { "Dockerfile" } else { &build.file };
        let text = decode(&build.dockerfile).map_err(|e| BuildError::Refused(e.in_file(name)))?;
        Ok(BuildSpec {
            id: session.id.clone(),
            dir: builder.dir.clone(),
            images: builder.images.root().to_owned(),
            files: session.files.0.clone(),
            layers: session.layers.0.clone(),
            began: builder.clock.now().as_millis() / 1000,
            hosts_file: builder.runtime.hosts_file(HOSTNAME),
            dockerfile: text,
            file: build.file,
            tags: build.tags,
            args: build.args,
            target: build.target,
            no_cache: build.no_cache,
            platform: build.platform,
            network: match build.host_network {
                _ if build.no_network => RunNetwork::None,
                HostNetwork::Used => RunNetwork::Host,
                HostNetwork::Allowed | HostNetwork::Refused => RunNetwork::Default,
            },
            allows_host_network: build.host_network != HostNetwork::Refused,
            labels: build.labels,
            secrets: build.secrets.into_iter().map(|(id, secret)| (id, secret.0.into())).collect(),
            keep_owners: build.keep_owners,
            keeps_context: !build.context_key.is_empty(),
            context_folder: build.context_folder,
            context_url: build.context_url,
            contexts: build.contexts,
            hosts: build.hosts,
            sends_files: build.sends_files,
            lists_settings: build.lists_settings,
            comment: build.comment,
            limits,
            report: build.report,
            cache_from: build.cache_from,
            inline_cache: build.inline_cache,
        })
    }
}

/// One build.
pub(super) struct Job {
    pub(super) host: Host,
    pub(super) spec: BuildSpec,
    steps: AtomicU32,
    folders: AtomicU32,
    /// Network of the steps, once the first of them has needed it.
    pub(super) network: OnceCell<StepNetwork>,
    /// Creation time of the image, as in RFC 3339.
    pub(super) created: String,
    /// `SOURCE_DATE_EPOCH` in seconds since 1970: makes the result the same whenever it is built.
    epoch: Option<u64>,
    /// Results of all steps so far, if the image will list them.
    done: Mutex<BTreeMap<Digest, Done>>,
}

/// Builds an image, with the build context from standard input.
pub(super) async fn run(host: Host, spec: BuildSpec) -> Result<Digest, BuildError> {
    // Errors in the parameters are reported before the context is read.
    let given = (!spec.dockerfile.is_empty()).then(|| dockerfile(&spec.dockerfile)).transpose()?;
    let tags = names(&spec.tags)?;
    check_platform(&spec.platform)?;
    let mut job = Job::new(host, spec)?;
    let context = job.spec.files.join("context");
    let replaced = job.spec.keeps_context.then(|| job.spec.files.join("replaced"));
    let loaded = blocking(move || source::context(&context, replaced.as_deref()));
    let loaded = async { loaded.await?.map(|()| ((), false)) };
    job.timed("[internal] load build context", |_| loaded).await?;
    job.fetch_contexts().await?;
    let file = match given {
        Some(file) => file,
        None => {
            let file = job.own_dockerfile()?;
            job.remove_ignored()
                .map_err(|e| BuildError::Refused(format!("apply .dockerignore of the context: {e}")))?;
            file
        }
    };
    if !job.spec.report.is_empty() {
        return job.report(&file).await;
    }
    job.import_steps().await;
    for warning in &file.warnings {
        job.host.tell(0, Progress::Warning(warning.clone())).await;
    }
    let target = file.target(&job.spec.target).map_err(BuildError::Refused)?;
    let args = file.global_args(&job.given_args())?;
    job.warn_of_unused(&file).await;
    let needed = file.needed(target, &args)?;
    let mut done: BTreeMap<usize, State> = BTreeMap::new();
    while !done.contains_key(&target) {
        // Stages that do not depend on an unfinished stage are built in parallel.
        let is_ready = |(stage, needs): &(&usize, &BTreeSet<usize>)| {
            !done.contains_key(stage) && needs.iter().all(|other| done.contains_key(other))
        };
        let ready: Vec<usize> = needed.iter().filter(is_ready).map(|(stage, _)| *stage).collect();
        let all = ready.iter().map(|number| {
            let stages = Stages { file: &file, number: *number, done: &done, args: &args };
            let job = &job;
            async move { job.stage(&stages).await.map(|state| (*number, state)) }.boxed()
        });
        let built = futures::future::try_join_all(all).await?;
        done.extend(built);
    }
    let state = done.remove(&target).ok_or(BuildError::Interrupted)?;
    let files = state.view();
    let image = job.finish(state, tags).await?;
    if job.spec.sends_files {
        job.write_files(files).await?;
    }
    Ok(image)
}

fn date(seconds: u64) -> String {
    let at = i64::try_from(seconds).ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    at.unwrap_or(jiff::Timestamp::UNIX_EPOCH).to_string()
}

impl Job {
    fn new(host: Host, spec: BuildSpec) -> Result<Job, BuildError> {
        let epoch = spec.args.get("SOURCE_DATE_EPOCH").map(|text| {
            text.parse().map_err(|_| {
                BuildError::Refused(format!("invalid SOURCE_DATE_EPOCH={text}: expected a number of seconds"))
            })
        });
        let epoch: Option<u64> = epoch.transpose()?;
        let created = date(epoch.unwrap_or(spec.began));
        let (steps, folders, network) = (AtomicU32::new(0), AtomicU32::new(0), OnceCell::new());
        let done = Mutex::default();
        Ok(Job { host, spec, steps, folders, network, created, epoch, done })
    }

    /// Creates a job within the daemon, for `commit`, which has neither a context nor steps that run.
    pub(super) fn here(builder: &Arc<Builder>) -> Result<Job, BuildError> {
        let (events, _) = tokio::sync::mpsc::channel(1);
        // Each commit makes a new image.
        let build = Build { no_cache: true, ..Build::default() };
        let session = Session::new(builder, &build, &builder.next_id(), events)?;
        let spec = BuildSpec::new(builder, &session, build)?;
        Job::new(Host::Here(Box::new(session)), spec)
    }

    /// Reports the start and the end of a step. `work` also returns true if its result was cached.
    pub(super) async fn timed<T, F: Future<Output = Result<(T, bool), BuildError>>>(
        &self,
        text: &str,
        work: impl FnOnce(u32) -> F,
    ) -> Result<T, BuildError> {
        let step = self.steps.fetch_add(1, Ordering::Relaxed) + 1;
        self.host.tell(step, Progress::Step(text.to_owned())).await;
        let begun = Instant::now();
        let (made, cached) = match Box::pin(work(step)).await {
            Ok(done) => done,
            Err(e) => {
                self.host.tell(step, Progress::StepFailed(chain(&e))).await;
                return Err(e);
            }
        };
        let duration_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.host.tell(step, Progress::StepDone { cached, duration_ms }).await;
        Ok(made)
    }

    /// True if the request has the text of the Dockerfile, so that the context needs none.
    pub(super) fn has_dockerfile(&self) -> bool {
        !self.spec.dockerfile.is_empty()
    }

    pub(super) fn now_s(&self) -> u64 {
        self.epoch.unwrap_or(self.spec.began)
    }

    /// Creates a directory that is removed with the build.
    pub(super) fn folder(&self) -> Result<PathBuf, BuildError> {
        let dir = self.spec.files.join(self.folders.fetch_add(1, Ordering::Relaxed).to_string());
        fs::create_dir_all(&dir)
            .map_err(|e| BuildError::Refused(format!("create a directory for the build: {e}")))?;
        Ok(dir)
    }

    /// Returns the values for `ARG`s: those of the user, and those of the platform.
    pub(super) fn given_args(&self) -> BTreeMap<String, String> {
        let (os, architecture) = platform();
        let mut all = BTreeMap::new();
        for kind in ["TARGET", "BUILD"] {
            all.insert(format!("{kind}PLATFORM"), format!("{os}/{architecture}"));
            all.insert(format!("{kind}OS"), os.to_owned());
            all.insert(format!("{kind}ARCH"), architecture.to_owned());
            all.insert(format!("{kind}VARIANT"), String::new());
        }
        all.extend(self.spec.args.clone());
        all
    }

    async fn warn_of_unused(&self, file: &Dockerfile) {
        let steps = file.args.iter().chain(file.stages.iter().flat_map(|stage| &stage.steps));
        let args =
            steps.filter_map(
                |step| if let Instruction::Arg(args) = &step.instruction { Some(args) } else { None },
            );
        let known: BTreeSet<&str> = args.flatten().map(|(name, _)| name.as_str()).collect();
        let is_own = |name: &str| {
            name.to_ascii_lowercase().ends_with("_proxy")
                || name.starts_with("BUILDKIT_")
                || name == "SOURCE_DATE_EPOCH"
        };
        let unused = self.spec.args.keys().filter(|name| !known.contains(name.as_str()) && !is_own(name));
        let unused: Vec<&str> = unused.map(String::as_str).collect();
        if !unused.is_empty() {
            let text =
                format!("build arguments not declared by any ARG in the Dockerfile: {}", unused.join(", "));
            self.host.tell(0, Progress::Warning(text)).await;
        }
    }

    /// Returns a base image, from this node or from its registry. A named context may replace it.
    pub(super) async fn base(&self, name: &str) -> Result<State, BuildError> {
        let name = match self.named_context(name) {
            None => name,
            Some(NamedContext::Image(image)) => image,
            Some(NamedContext::Folder(folder)) => return Box::pin(self.base_of_folder(name, folder)).await,
        };
        let base: Base = self.host.ask(Request::Base(name.to_owned())).await?;
        State::of_image(base).map_err(BuildError::Refused)
    }

    /// Returns the layer of a step and true if `key`, the digest of all that the step depends on, is cached. Otherwise
    /// runs `work` and caches its result.
    pub(super) async fn cached(
        &self,
        key: Digest,
        work: impl Future<Output = Result<Option<Digest>, BuildError>>,
    ) -> Result<(Option<Digest>, bool), BuildError> {
        let found = match self.spec.no_cache {
            true => None,
            false => self.host.ask::<Option<Done>>(Request::FindStep(key.clone())).await?,
        };
        let is_cached = found.is_some();
        let done = match found {
            Some(done) => done,
            None => {
                let done = Done { layer: Box::pin(work).await? };
                let () = self.host.ask(Request::KeepStep(key.clone(), done.clone())).await?;
                done
            }
        };
        if self.spec.inline_cache {
            self.done.lock().unwrap_or_else(PoisonError::into_inner).insert(key, done.clone());
        }
        Ok((done.layer, is_cached))
    }

    /// Makes a layer. None if it would be empty.
    pub(super) async fn layer(
        &self,
        write: impl FnOnce(&mut LayerWriter) -> Result<(), String> + Send + 'static,
    ) -> Result<Option<Digest>, BuildError> {
        let place = self.spec.layers.join(self.folders.fetch_add(1, Ordering::Relaxed).to_string());
        let (packed, unpacked, latest) = (place.with_extension("packed"), place, self.epoch);
        let file = packed.clone();
        let written = blocking(move || {
            let io = |e: std::io::Error| BuildError::Refused(format!("write the layer: {e}"));
            let mut layer = LayerWriter::create(&file, latest).map_err(io)?;
            write(&mut layer).map_err(BuildError::Refused)?;
            layer.finish().map_err(io)
        });
        let written = written.await??;
        let diff_id = written.diff_id;
        if written.is_empty {
            drop(fs::remove_file(&packed)); // removed with the build in any case
            return Ok(None);
        }
        if !self.host.ask(Request::HasLayer(diff_id.clone())).await? {
            let (id, file, dir) = (diff_id.clone(), packed.clone(), unpacked.clone());
            let about = blocking(move || prepare_layer(&id, &written.blob, &file, &dir, &Default::default()));
            let about = about.await?.map_err(not_kept)?;
            let () = self
                .host
                .ask(Request::KeepLayer { diff_id: diff_id.clone(), about, unpacked, packed })
                .await?;
        }
        Ok(Some(diff_id))
    }

    /// Returns the directory with the files of a layer.
    pub(super) fn layer_files(&self, layer: &Digest) -> PathBuf {
        layer_files(&self.spec.images, layer)
    }

    pub(super) async fn finish(&self, mut state: State, tags: Vec<Reference>) -> Result<Digest, BuildError> {
        let labels = self.spec.labels.iter().map(|(name, value)| (name.clone(), value.clone().into()));
        let labels: Vec<(String, Value)> = labels.collect();
        if !labels.is_empty() {
            state.add_to_map("Labels", labels);
        }
        state.set_comment(&self.spec.comment);
        if self.spec.inline_cache {
            state.list_steps(&self.done.lock().unwrap_or_else(PoisonError::into_inner));
        }
        let text = match tags.is_empty() {
            true => "exporting the image".to_owned(),
            false => {
                format!("naming to {}", tags.iter().map(Reference::familiar).collect::<Vec<_>>().join(", "))
            }
        };
        let tags = tags.iter().map(ToString::to_string).collect();
        let may_exist = !self.spec.no_cache && self.epoch.is_none();
        let request = Request::Finish { config: state.json(&self.created), tags, may_exist };
        let work = async { Ok((self.host.ask(request).await?, false)) };
        self.timed(&text, |_| work).await
    }
}

fn not_kept(error: LayerError) -> BuildError {
    match error {
        LayerError::Store(e) => BuildError::Store(e),
        LayerError::Unpack(e) => BuildError::Refused(format!("store the layer: {}", chain(&e))),
    }
}
