//! Request to build an image, and the progress of the build ([`ImageService::build`](super::ImageService::build)).

use std::collections::BTreeMap;
use std::path::PathBuf;

use bytes::Bytes;
pub use swarm_proto::v1::BuildContextFile;
use swarm_types::container::Ulimit;
use swarm_types::id::NetworkId;
use swarm_types::standalone::settings::StandaloneSettings;
use tokio::sync::{mpsc, oneshot};

use super::RegistryAuth;

/// Request to build an image.
#[derive(Debug, Clone, Default)]
pub struct Build {
    /// Content of the Dockerfile; empty: the context contains it at `file`.
    pub dockerfile: Bytes,
    /// Path of the Dockerfile in the context; empty: `Dockerfile`.
    pub file: String,
    /// Names for the image.
    pub tags: Vec<String>,
    /// Values for `ARG` instructions.
    pub args: BTreeMap<String, String>,
    /// Name or number of the target stage; empty: the last one.
    pub target: String,
    /// True to run every step without the build cache.
    pub no_cache: bool,
    /// True to check registries for newer base images.
    pub pull: bool,
    /// True to run the steps in the host's user namespace, whatever the setting of this node is.
    pub host_userns: bool,
    /// True to fail if this node has user namespaces on, and cannot give the build one.
    pub needs_user_namespace: bool,
    /// Target platform, for example `linux/amd64`; empty: this node's.
    pub platform: String,
    /// True to run the steps without network.
    pub no_network: bool,
    /// Use of this node's own network by the steps.
    pub host_network: HostNetwork,
    /// Network of this node for the steps; none: its default bridge.
    pub network: Option<NetworkId>,
    /// True to list and cache steps that only change settings like the others.
    pub lists_settings: bool,
    /// True to run the steps in a user namespace, unless they cannot work in one.
    pub user_namespaces: bool,
    /// Comment of the image.
    pub comment: String,
    /// Additional labels for the image.
    pub labels: BTreeMap<String, String>,
    /// Secrets for `RUN --mount=type=secret`, by id. Never printed and never written to a disk.
    pub secrets: BTreeMap<String, Secret>,
    /// Registry logins for base images, by registry.
    pub logins: BTreeMap<String, RegistryAuth>,
    /// Receives questions about secrets and logins that are not in this request.
    pub client: Option<BuildClient>,
    /// Key under which the files of the context are kept for the next build; empty: none are kept.
    pub context_key: String,
    /// Folder of the context for `COPY`; empty: all of it.
    pub context_folder: String,
    /// Address of a Git repository, an archive or a Dockerfile, which is fetched into that folder; empty: none.
    pub context_url: String,
    /// Named contexts: `docker-image://NAME`, or `folder:PATH` for another folder of the context.
    pub contexts: BTreeMap<String, String>,
    /// More entries for `/etc/hosts` of the steps, by name.
    pub hosts: BTreeMap<String, String>,
    /// True to send the files of the image after [`BuildEventKind::Done`].
    pub sends_files: bool,
    /// True if files from the context keep their owners instead of belonging to root.
    pub keep_owners: bool,
    /// Resource limits of the steps' processes.
    pub ulimits: Vec<Ulimit>,
    /// Size of `/dev/shm` in the steps; 0: 64 MiB.
    pub shm_bytes: u64,
    /// Memory limit of each step; 0: none.
    pub memory_bytes: u64,
    /// Limit of each step in billionths of a processor; 0: none.
    pub nano_cpus: u64,
    /// Further limits of each step: of its processors, memory nodes and swap. Other settings have no effect.
    pub step_settings: StandaloneSettings,
    /// Report on the Dockerfile to send instead of building it: `lint`, `outline` or `targets`; empty: none.
    pub report: String,
    /// Images that list the results of their steps, which this build uses as well as those of the node.
    pub cache_from: Vec<String>,
    /// True to list the image's steps in its configuration, for [`Build::cache_from`] on other nodes.
    pub inline_cache: bool,
}

/// Use of the node's own network by the steps of a build, in which they reach all its local services.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum HostNetwork {
    /// Steps have a network of their own, with a way out.
    #[default]
    Refused,
    /// The same, except for those with `RUN --network=host`.
    Allowed,
    /// All steps have the network of the node.
    Used,
}

/// Folder of a context with the files that were kept of the last one. Hard links to them stand for unchanged files.
pub const PREVIOUS_FOLDER: &str = "previous";

/// Question of a build to its client. The error of an answer is the reason why there is none.
#[derive(Debug)]
pub enum BuildQuestion {
    /// Requests a secret by id. None: there is no such secret.
    Secret(String, oneshot::Sender<Result<Option<Secret>, String>>),
    /// Requests the login for a registry. None: there is none.
    Login(String, oneshot::Sender<Result<Option<RegistryAuth>, String>>),
    /// Requests the path of a socket on this node that leads to an SSH agent, by id. None: there is no such agent.
    SshAgent(String, oneshot::Sender<Result<Option<PathBuf>, String>>),
}

/// Client that answers the questions of its build.
#[derive(Debug, Clone)]
pub struct BuildClient(mpsc::Sender<BuildQuestion>);

impl BuildClient {
    /// Creates a client, and the receiver of the questions to it.
    pub fn channel() -> (BuildClient, mpsc::Receiver<BuildQuestion>) {
        let (sender, questions) = mpsc::channel(16);
        (BuildClient(sender), questions)
    }

    /// Returns a secret of the client; none if it has no secret with this id.
    ///
    /// # Errors
    /// If the client cannot read the secret, or is gone; the text is the reason.
    pub async fn secret(&self, id: &str) -> Result<Option<Secret>, String> {
        let (answer, receiver) = oneshot::channel();
        self.question(BuildQuestion::Secret(id.to_owned(), answer), receiver).await
    }

    /// Returns the client's login for a registry; none if it has none.
    ///
    /// # Errors
    /// The same as those of [`BuildClient::secret`].
    pub async fn login(&self, registry: &str) -> Result<Option<RegistryAuth>, String> {
        let (answer, receiver) = oneshot::channel();
        self.question(BuildQuestion::Login(registry.to_owned(), answer), receiver).await
    }

    /// Returns the path of a socket that leads to an SSH agent of the client; none if it has no agent with this id.
    ///
    /// # Errors
    /// The same as those of [`BuildClient::secret`].
    pub async fn ssh_agent(&self, id: &str) -> Result<Option<PathBuf>, String> {
        let (answer, receiver) = oneshot::channel();
        self.question(BuildQuestion::SshAgent(id.to_owned(), answer), receiver).await
    }

    async fn question<T>(
        &self,
        question: BuildQuestion,
        answer: oneshot::Receiver<Result<T, String>>,
    ) -> Result<T, String> {
        let gone = || "the build client disconnected".to_owned();
        self.0.send(question).await.map_err(|_| gone())?;
        answer.await.map_err(|_| gone())?
    }
}

/// Secret bytes, which debug output replaces by their number.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(pub Bytes);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "({} bytes)", self.0.len())
    }
}

/// Progress of a build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BuildEvent {
    /// Number of the step, from 1; 0 if the event belongs to no step.
    pub step: u32,
    /// Kind of the event.
    pub kind: BuildEventKind,
}

/// Kind of a build event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BuildEventKind {
    /// A step begins; the text is for example `[build 2/4] RUN make`.
    Step(String),
    /// Output of the step.
    Output(Bytes),
    /// Output of the step to standard error.
    ErrorOutput(Bytes),
    /// The program of the step has ended with an error. The reason follows.
    Exited {
        /// The program with its arguments.
        args: Vec<String>,
        /// Exit code of the program.
        code: i32,
    },
    /// The step is complete.
    StepDone {
        /// True if the result came from the build cache.
        cached: bool,
        /// Duration of the step.
        duration_ms: u64,
    },
    /// The step has failed, for this reason.
    StepFailed(String),
    /// Warning about the Dockerfile.
    Warning(String),
    /// The build has failed at this line of the Dockerfile, from 1.
    FailedAt(u32),
    /// Some of the files that were kept under [`Build::context_key`], by their paths below [`PREVIOUS_FOLDER`];
    /// with the last ones true.
    ContextFiles(Vec<BuildContextFile>, bool),
    /// The build is complete; id of the image. Last event, except for [`BuildEventKind::Files`].
    Done(String),
    /// Next bytes of a tar archive with the files of the image.
    Files(Bytes),
    /// The report of [`Build::report`], as JSON. Its digest follows instead of the id of an image.
    Report(String),
}
