//! Layers of a [`FakeExecutor`]: the only manifest and the only layer of an image are its reference as text. Each image also
//! counts as a cached build step, whose digest and diff ID are that reference.

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use futures::stream::{self, StreamExt};
use swarm_worker_executor::ExecError;
use swarm_worker_executor::layer::{
    GetManifestsRequest, LayerChunk, LayerReader, LayerStore, LayerStream, Presence, ReadLayerRequest,
    StepResult,
};

use super::FakeExecutor;

impl FakeExecutor {
    fn content_of(&self, image: String) -> Result<Bytes, ExecError> {
        match self.lock().images.contains_key(&image) {
            true => Ok(Bytes::from(image)),
            false => Err(ExecError::Fatal(format!("no such image: {image}"))),
        }
    }
}

impl LayerReader for FakeExecutor {
    fn manifests(&self, request: GetManifestsRequest) -> BoxFuture<'_, Result<Vec<Bytes>, ExecError>> {
        std::future::ready(self.content_of(request.image).map(|content| vec![content])).boxed()
    }

    fn read_layer(&self, request: ReadLayerRequest) -> LayerStream {
        let name = if request.image.is_empty() { request.diff_id } else { request.image };
        let chunk = self.content_of(name).map(|data| LayerChunk { data, ..LayerChunk::default() });
        stream::iter([chunk]).boxed()
    }
}

impl LayerStore for FakeExecutor {
    fn presence(&self, image: &str) -> Presence {
        let id = self.lock().images.get(image).map(|stored| stored.id.clone());
        let named = image.rsplit_once('@').map(|(_, digest)| digest.to_owned());
        id.map_or(Presence::Absent, |id| Presence::Complete(named.unwrap_or(id)))
    }

    fn step_result(&self, step: &str) -> Option<StepResult> {
        let is_cached = self.lock().images.contains_key(step);
        is_cached.then(|| StepResult { diff_id: step.to_owned(), ..StepResult::default() })
    }
}
