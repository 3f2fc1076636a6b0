//! Verifies an image before its next task, after a container of it has failed as it would with damaged files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use swarm_sys::lock;
use swarm_types::time::Timestamp;
use swarm_worker_image::{Digest, Image};

use super::NodeImages;

/// Exit codes of a program that cannot be executed or loaded, or that gets SIGILL, SIGBUS or SIGSEGV.
const CRASHES: [i32; 5] = [126, 127, 132, 135, 139];
/// Shortest time between two verifications of an image: each unpacks it, and most crashes have other causes.
const PAUSE: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct Suspects {
    images: Mutex<BTreeSet<Digest>>,
    verified_at: Mutex<BTreeMap<Digest, Timestamp>>,
    /// Held during a verification, so that other tasks of a suspect image wait for its result.
    turn: tokio::sync::Mutex<()>,
}

impl NodeImages {
    /// Records the exit code of a container.
    pub(in crate::executor) fn note_exit(&self, container: &str, code: i32) {
        if CRASHES.contains(&code) {
            self.suspect(container);
        }
    }

    /// Marks the image of a container, unless it was verified recently.
    pub(in crate::executor) fn suspect(&self, container: &str) {
        let (mut verified_at, now) = (lock(&self.suspects.verified_at), self.clock.now());
        verified_at.retain(|_, at| now.since(*at) < PAUSE);
        let image = self.store.leased(container).filter(|image| !verified_at.contains_key(&image.id));
        lock(&self.suspects.images).extend(image.map(|image| image.id));
    }

    /// Repairs an image if it is marked. If that fails, the task is tried all the same: the image may be intact.
    pub(in crate::executor) async fn repair_if_suspect(&self, image: &Image) {
        let is_suspect = || lock(&self.suspects.images).contains(&image.id);
        if !is_suspect() {
            return;
        }
        let _turn = self.suspects.turn.lock().await;
        if !is_suspect() {
            return;
        }
        let (store, id) = (self.store.clone(), image.id.clone());
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || store.repair(&id)).await {
            tracing::warn!(image.id = %image.id, error, "image cannot be verified: if it is damaged, load it again");
        }
        lock(&self.suspects.verified_at).insert(image.id.clone(), self.clock.now());
        lock(&self.suspects.images).remove(&image.id);
    }
}
