//! [`Transfer`]: fetches one image directly from the nodes that the leader names, and reports its progress to the leader,
//! which names this node to the next one (ADR 47).

use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use swarm_sys::error::chain;
use swarm_worker_executor::layer::{FetchState, FindImageSourceRequest, SourceNode};
use swarm_worker_executor::{ExecError, OtherNodes};
use tracing::{debug, info};

use swarm_worker_image::{Digest, Expectation, Image, ImageStore, Ingest, ReceiveError, Receiver, Reference};

/// Interval of reports. The leader may answer each with another source.
const PERIOD: Duration = Duration::from_secs(1);
/// Most sources that may fail before this node does without them.
const FAILURES_MAX: u32 = 3;
/// Time limit for the last report, for which a task waits.
const END_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Transfer<'a> {
    store: &'a ImageStore,
    others: Option<Arc<dyn OtherNodes>>,
    /// Name of the image, as the task has it.
    image: &'a str,
    name: &'a Reference,
    expectation: Expectation,
    /// Digest of the image, once the leader has named it.
    digest: Mutex<Option<Digest>>,
    /// Held while the image is fetched from nodes. A pull from a silent registry may run beside that, and is not reported then.
    fetching: tokio::sync::Mutex<()>,
}

/// End of the use of one source.
enum Outcome {
    Stored,
    /// The leader has named another source. None: it has named none, or the registry is faster.
    Replaced(Option<SourceNode>),
    Failed(FetchState, String),
    /// This node cannot store the image.
    Stopped,
}

impl<'a> Transfer<'a> {
    pub(super) fn new(
        store: &'a ImageStore,
        others: Option<Arc<dyn OtherNodes>>,
        image: &'a str,
        name: &'a Reference,
    ) -> Self {
        let (expectation, fetching) = (Expectation::new(store, name), tokio::sync::Mutex::default());
        Transfer { store, others, image, name, expectation, digest: Mutex::default(), fetching }
    }

    /// Fetches the image from other nodes. None: the leader names none, is too old for it, or they have failed. With
    /// `may_pull` the leader may prefer the registry. What has arrived stays for the next source.
    pub(super) async fn fetch(&self, may_pull: bool) -> Option<Image> {
        let _fetching = self.fetching.lock().await;
        let ingest = Arc::new(Ingest::new(self.store));
        let mut source = self.report(FetchState::Searching, "", may_pull).await.ok()??;
        let mut failures = 0;
        while failures < FAILURES_MAX {
            let outcome = tokio::select! {
                outcome = Box::pin(self.receive(&ingest, &source, may_pull)) => outcome,
                next = self.until_replaced(&source.node_id, may_pull) => Outcome::Replaced(next),
            };
            let id = source.node_id;
            source = match outcome {
                Outcome::Stored => {
                    info!(image.reference = self.image, source.id = id, "image fetched from another node");
                    return self.store.resolve(self.image);
                }
                Outcome::Replaced(next) => next?,
                Outcome::Failed(state, error) => {
                    info!(image.reference = self.image, source.id = id, error, "image source failed");
                    failures += 1;
                    self.report(state, &id, may_pull).await.ok()??
                }
                Outcome::Stopped => {
                    drop(ingest);
                    self.store.make_room().await;
                    return None;
                }
            };
        }
        None
    }

    /// Reports the progress of a pull from the registry. Never returns.
    pub(super) async fn report_pull(&self) -> Infallible {
        loop {
            tokio::time::sleep(PERIOD).await;
            // A tag may mean another image in the registry than on the managers.
            if self.name.digest().is_some() && self.digest().is_some() && self.fetching.try_lock().is_ok() {
                drop(self.report(FetchState::Pulling, "", true).await);
            }
        }
    }

    /// Reports the result. Without this report, the leader drops this node as a source after a few seconds.
    pub(super) async fn end(&self, has_image: bool) {
        let state = if has_image { FetchState::Complete } else { FetchState::Ended };
        if self.digest().is_some() {
            drop(tokio::time::timeout(END_TIMEOUT, self.report(state, "", false)).await);
        }
    }

    fn digest(&self) -> Option<Digest> {
        self.digest.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Sends a report, and returns the source that the leader names.
    async fn report(
        &self,
        state: FetchState,
        source_id: &str,
        may_pull: bool,
    ) -> Result<Option<SourceNode>, ExecError> {
        let Some(others) = &self.others else { return Ok(None) };
        let (received_bytes, size_bytes) = self.expectation.progress();
        let request = FindImageSourceRequest {
            session_id: String::new(),
            image: self.image.to_owned(),
            digest: self.digest().map(String::from).unwrap_or_default(),
            state: state.into(),
            source_id: source_id.to_owned(),
            received_bytes,
            size_bytes,
            may_pull,
        };
        let response = others.find_source(request).await.inspect_err(|error| {
            debug!(image.reference = self.image, %error, "leader returned no source for an image");
        })?;
        let digest = self.name.digest().cloned().or_else(|| Digest::parse(&response.digest).ok());
        *self.digest.lock().unwrap_or_else(PoisonError::into_inner) = digest;
        Ok(response.source)
    }

    /// Reports until the leader names another source, or none. Without a leader the source stays.
    async fn until_replaced(&self, source_id: &str, may_pull: bool) -> Option<SourceNode> {
        loop {
            tokio::time::sleep(PERIOD).await;
            if let Ok(next) = self.report(FetchState::Fetching, source_id, may_pull).await
                && next.as_ref().is_none_or(|next| next.node_id != source_id)
            {
                return next;
            }
        }
    }

    async fn receive(&self, ingest: &Arc<Ingest>, source: &SourceNode, may_pull: bool) -> Outcome {
        let (Some(others), Some(digest)) = (&self.others, self.digest()) else {
            return Outcome::Replaced(None);
        };
        let reader = match others.connect(source.clone()).await {
            Ok(reader) => reader,
            Err(error) => return Outcome::Failed(FetchState::Unreachable, error.to_string()),
        };
        let receiver = Receiver::new(ingest, &*reader, self.image).with_registry(may_pull);
        match receiver.receive_image(self.name, &digest).await {
            Ok(()) => Outcome::Stored,
            Err(ReceiveError::Source(why)) => Outcome::Failed(FetchState::Broken, why),
            // It is not reported as failed, because other nodes may need all of its layers.
            Err(ReceiveError::Behind) => Outcome::Replaced(None),
            Err(ReceiveError::Here(e)) => {
                info!(
                    image.reference = self.image,
                    error = chain(&e),
                    "image of another node cannot be stored"
                );
                Outcome::Stopped
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use futures::future::BoxFuture;
    use swarm_worker_executor::ArchiveStream;
    use swarm_worker_executor::RegistryAuth;
    use swarm_worker_executor::layer::FindBuildStepResponse;
    use swarm_worker_executor::layer::{FindImageSourceResponse, LayerReader, LayerStore, Presence};
    use swarm_worker_image::Compression;
    use swarm_worker_image::testing::{Tar, oci_archive};

    use super::*;

    /// Names these sources, one for each request. `holder` has the image, `empty` does not, and all others are unreachable.
    struct Leader {
        sources: Mutex<VecDeque<&'static str>>,
        reports: Mutex<Vec<(FetchState, String)>>,
        holder: ImageStore,
        empty: ImageStore,
    }

    impl OtherNodes for Leader {
        fn find_build_step(&self, _step: String) -> BoxFuture<'_, Result<FindBuildStepResponse, ExecError>> {
            Box::pin(std::future::ready(Ok(FindBuildStepResponse::default())))
        }

        fn registry_login(&self, _image: String) -> BoxFuture<'_, Result<Option<RegistryAuth>, ExecError>> {
            Box::pin(std::future::ready(Ok(None)))
        }

        fn find_source(
            &self,
            request: FindImageSourceRequest,
        ) -> BoxFuture<'_, Result<FindImageSourceResponse, ExecError>> {
            let Presence::Complete(digest) = self.holder.presence(&request.image) else {
                panic!("no holder")
            };
            let state = request.state();
            // Their number depends on the speed of the machine.
            let source = if state == FetchState::Fetching {
                Some(request.source_id)
            } else {
                self.reports.lock().unwrap().push((state, request.source_id));
                self.sources.lock().unwrap().pop_front().map(str::to_owned)
            };
            let source = source.map(|node_id| SourceNode { node_id, addr: String::new() });
            Box::pin(std::future::ready(Ok(FindImageSourceResponse { digest, source })))
        }

        fn connect(&self, source: SourceNode) -> BoxFuture<'_, Result<Box<dyn LayerReader>, ExecError>> {
            let reader: Result<Box<dyn LayerReader>, ExecError> = match source.node_id.as_str() {
                "holder" => Ok(Box::new(self.holder.clone())),
                "empty" => Ok(Box::new(self.empty.clone())),
                _ => Err(ExecError::Temporary("refused".into())),
            };
            Box::pin(std::future::ready(reader))
        }

        fn fetch_image(&self, _: String) -> BoxFuture<'_, Result<ArchiveStream, ExecError>> {
            panic!("a transfer passes nothing through the leader")
        }

        fn service_images(&self) -> BoxFuture<'_, Result<Vec<String>, ExecError>> {
            Box::pin(std::future::ready(Ok(Vec::new())))
        }
    }

    /// Returns whether the image arrives from these sources, and the reports on the way.
    async fn fetch_from(sources: &[&'static str]) -> (bool, Vec<String>) {
        let dir = tempfile::tempdir().unwrap();
        let [own, holder, empty] =
            ["a", "b", "c"].map(|name| ImageStore::open(dir.path().join(name)).unwrap());
        let archive = oci_archive("app:1", &[Tar::default().file("f", "a").end()], Compression::Gzip);
        holder.load_archive(&archive[..]).await.unwrap();
        let sources = Mutex::new(sources.iter().copied().collect());
        let leader = Arc::new(Leader { sources, reports: Mutex::default(), holder, empty });
        let others: Arc<dyn OtherNodes> = leader.clone();
        let name = Reference::parse("app:1").unwrap();
        let transfer = Transfer::new(&own, Some(others), "app:1", &name);
        let has_image = Box::pin(transfer.fetch(false)).await.is_some();
        transfer.end(has_image).await;
        let reports = leader.reports.lock().unwrap();
        (has_image, reports.iter().map(|(state, source)| format!("{state:?}({source})")).collect())
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn failed_sources_are_reported_and_three_are_enough() {
        let (has_image, reports) = fetch_from(&["closed", "empty", "holder"]).await;
        assert!(has_image);
        assert_eq!(reports, ["Searching()", "Unreachable(closed)", "Broken(empty)", "Complete()"]);
        let (has_image, reports) = fetch_from(&["x", "y", "z", "holder"]).await;
        assert!(!has_image);
        assert_eq!(reports, ["Searching()", "Unreachable(x)", "Unreachable(y)", "Unreachable(z)", "Ended()"]);
    }
}
