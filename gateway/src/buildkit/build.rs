//! [`Builds`]: the builds of one client. Their calls arrive in any order, and wait for each other here.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::google::rpc;
use swarm_proto::v1;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::export::Output;
use super::progress::Log;
use super::{failure, proto};

/// Time that a call waits for the build that it names.
const PATIENCE: Duration = Duration::from_secs(6);

/// An image that was built for a client.
#[derive(Debug)]
pub(super) struct Built {
    /// Id of the image on this node.
    pub(super) image: String,
    /// Configuration of the image, as JSON.
    pub(super) config: Vec<u8>,
    /// Report on the Dockerfile as JSON, instead of an image; empty: there is none.
    pub(super) report: String,
    /// The files of the image follow here, if an output needs them.
    pub(super) files: Option<Streaming<v1::BuildImageResponse>>,
}

/// Answer of the client to its build: the id of the result, empty if there is none, or the reason of the failure.
type Returned = Result<String, rpc::Status>;

/// A build from the start to the end of its call of `Control/Solve`.
#[derive(Debug)]
pub(super) struct Build {
    pub(super) id: String,
    pub(super) session: String,
    pub(super) outputs: Vec<Output>,
    /// True if steps may use the network of the node.
    pub(super) allows_host_network: bool,
    /// True if the image lists its steps, for later builds on other nodes (`--cache-to type=inline`).
    pub(super) lists_steps: bool,
    pub(super) log: Log,
    /// Cancelled when the build ends in any way.
    pub(super) ended: CancellationToken,
    returned: watch::Sender<Option<Returned>>,
}

impl Build {
    pub(super) fn new(id: String, session: String, outputs: Vec<Output>, allows_host_network: bool) -> Build {
        let ((returned, _), log, ended) = (watch::channel(None), Log::default(), CancellationToken::new());
        let lists_steps = false;
        Build { id, session, outputs, allows_host_network, lists_steps, log, ended, returned }
    }

    pub(super) fn give_back(&self, returned: Returned) {
        self.returned.send_replace(Some(returned));
    }

    /// Waits until the client returns the result, and returns its id.
    pub(super) async fn returned(&self) -> Result<String, Status> {
        let mut receiver = self.returned.subscribe();
        let returned = receiver.wait_for(Option::is_some).await.map(|returned| returned.clone());
        match returned {
            Ok(Some(Ok(id))) => Ok(id),
            Ok(Some(Err(error))) => Err(failure::status(error)),
            Ok(None) | Err(_) => Err(Status::cancelled("the build has ended")),
        }
    }
}

/// Ends a build when this is dropped, also if the client has cancelled its call.
pub(super) struct Running(pub(super) Arc<Build>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.ended.cancel();
        self.0.log.close();
    }
}

/// Builds and results of one connection. They stay until it closes, because a call for the progress may come late.
#[derive(Debug, Default)]
pub(super) struct Builds {
    all: watch::Sender<BTreeMap<String, Arc<Build>>>,
    results: Mutex<BTreeMap<String, Built>>,
}

impl Builds {
    pub(super) fn begin(&self, build: Build) -> Result<Running, Status> {
        if build.id.is_empty() {
            return Err(Status::invalid_argument("start a build: missing build ID"));
        }
        let build = Arc::new(build);
        let is_new = self.all.send_if_modified(|all| {
            let is_new = !all.contains_key(&build.id);
            if is_new {
                all.insert(build.id.clone(), Arc::clone(&build));
            }
            is_new
        });
        match is_new {
            true => Ok(Running(build)),
            false => {
                Err(Status::already_exists(format!("start the build {}: the ID is already in use", build.id)))
            }
        }
    }

    /// Returns a build, which may begin a moment later.
    pub(super) async fn find(&self, id: &str) -> Result<Arc<Build>, Status> {
        let mut all = self.all.subscribe();
        let found = timeout(PATIENCE, all.wait_for(|all| all.contains_key(id))).await;
        let found = found.ok().and_then(Result::ok).and_then(|all| all.get(id).cloned());
        found.ok_or_else(|| Status::not_found(format!("no such job {id}")))
    }

    fn results(&self) -> MutexGuard<'_, BTreeMap<String, Built>> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add_result(&self, id: String, built: Built) {
        self.results().insert(id, built);
    }

    /// Returns the id of the image of a result.
    pub(super) fn image(&self, result: &str) -> Option<String> {
        self.results().get(result).map(|built| built.image.clone())
    }

    /// Returns a result whose files nothing else has read. It stays known without them.
    pub(super) fn take_result(&self, id: &str) -> Option<Built> {
        let mut results = self.results();
        let built = results.get_mut(id)?;
        let (image, config, report) = (built.image.clone(), built.config.clone(), built.report.clone());
        Some(Built { image, config, report, files: built.files.take() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn calls_wait_for_their_build() {
        let builds = Builds::default();
        let (found, running) = tokio::join!(builds.find("b1"), async {
            tokio::task::yield_now().await;
            builds.begin(Build::new("b1".into(), "s1".into(), Vec::new(), false)).unwrap()
        });
        let build = found.unwrap();
        assert_eq!(build.session, "s1");
        assert!(builds.begin(Build::new("b1".into(), "s2".into(), Vec::new(), false)).is_err());
        assert_eq!(builds.find("other").await.unwrap_err().code(), tonic::Code::NotFound);

        build.give_back(Ok("r1".into()));
        assert_eq!(build.returned().await.unwrap(), "r1");
        build.give_back(Err(rpc::Status { code: 2, message: "exit code: 1".into(), details: Vec::new() }));
        assert_eq!(build.returned().await.unwrap_err().message(), "exit code: 1");
        drop(running);
        assert!(build.ended.is_cancelled());
    }
}
