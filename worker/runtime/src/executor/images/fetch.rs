//! [`Fetcher`]: fetches images that a task needs and this node lacks, from their registry or from other nodes.
//!
//! A name with a digest identifies the same image everywhere: it comes from a node that has or fetches it, and else from the
//! registry. If that fails or does not answer for a moment, all nodes are searched. A name without a digest means the image
//! that the managers have under this name: a registry may not have it, or have another one by now.
//!
//! Where no direct [`Transfer`] is possible, the leader passes the image on.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use swarm_types::image::name::{HUB, ImageName};
use swarm_worker_executor::{ExecError, OtherNodes};
use swarm_worker_image::{Flights, Image, ImageStore, PullError, PullProgress, Pulled, Reference};
use tokio::sync::Mutex;
use tokio_util::io::StreamReader;

use super::super::{fatal, temporary};
use super::registry::{login, no_space, refused};
use super::transfer::Transfer;

/// Time without an answer from a registry, after which other nodes are tried as well.
const SILENCE: Duration = Duration::from_secs(3);

pub(super) struct Fetcher {
    images: ImageStore,
    others: RwLock<Option<Arc<dyn OtherNodes>>>,
    /// Running fetches, by name and `no_pull`: tasks that start together mostly need the same image.
    fetches: Flights<(String, bool), Result<Image, ExecError>>,
    /// Held while an image comes through the leader.
    turn: Mutex<()>,
}

impl Fetcher {
    pub(super) fn new(images: ImageStore) -> Self {
        Fetcher { images, others: RwLock::default(), fetches: Flights::default(), turn: Mutex::default() }
    }

    pub(super) fn set_other_nodes(&self, others: Arc<dyn OtherNodes>) {
        *self.others.write().unwrap_or_else(PoisonError::into_inner) = Some(others);
    }

    /// Returns the images that services of the cluster need.
    pub(super) async fn service_images(&self) -> Result<Vec<String>, ExecError> {
        let others = self.others.read().unwrap_or_else(PoisonError::into_inner).clone();
        let others = others.ok_or_else(|| ExecError::Temporary("this node is not in a cluster".into()))?;
        others.service_images().await
    }

    /// Fetches an image from any source; with `no_pull`, only from other nodes.
    pub(super) async fn get(&self, reference: &str, no_pull: bool) -> Result<Image, ExecError> {
        let key = (reference.to_owned(), no_pull);
        self.fetches.join(&key, || Box::pin(self.get_and_report(reference, no_pull))).await.0
    }

    async fn get_and_report(&self, reference: &str, no_pull: bool) -> Result<Image, ExecError> {
        let name = Reference::parse(reference).map_err(fatal)?;
        if let Some(image) = self.images.resolve(reference) {
            return Ok(image);
        }
        let others = self.others.read().unwrap_or_else(PoisonError::into_inner).clone();
        let transfer = Transfer::new(&self.images, others, reference, &name);
        let direct = match name.digest().is_some() && !no_pull {
            true => Box::pin(transfer.fetch(true)).await,
            false => None,
        };
        let image = match direct {
            Some(image) => Ok(image),
            None => Box::pin(self.get_elsewhere(&transfer, reference, &name, no_pull)).await,
        };
        transfer.end(image.is_ok()).await;
        image
    }

    /// Fetches an image that no node is known to have or to fetch, or whose name has no digest.
    async fn get_elsewhere(
        &self,
        transfer: &Transfer<'_>,
        reference: &str,
        name: &Reference,
        no_pull: bool,
    ) -> Result<Image, ExecError> {
        let others = || Box::pin(self.get_from_others(transfer, reference, name));
        if no_pull {
            return others().await.map_err(|why| never_pulled(reference, why));
        }
        let has_digest = name.digest().is_some();
        let mut why = None;
        if !has_digest {
            match others().await {
                Ok(image) => return Ok(image),
                Err(e) if e.is_disk_full() => return Err(e),
                Err(e) => why = Some(e),
            }
        }
        let has_answered = AtomicBool::new(false);
        let note = |_: PullProgress| has_answered.store(true, Ordering::Relaxed);
        let mut pull = Box::pin(async {
            tokio::select! {
                done = self.pull(reference, name, &note) => done,
                never = transfer.report_pull() => match never {},
            }
        });
        let mut pulled = tokio::select! {
            done = &mut pull => Some(done),
            () = silence(&has_answered) => None,
        };
        if has_digest && pulled.is_none() {
            // The first result is used, as the registry may still answer.
            tokio::select! {
                image = others() => match image {
                    Ok(image) => return Ok(image),
                    Err(e) => why = Some(e),
                },
                done = &mut pull => pulled = Some(done),
            }
        }
        let pulled = match pulled {
            Some(done) => done,
            None => pull.await,
        };
        let Err(e) = pulled else {
            return self.images.resolve(reference).ok_or_else(|| super::missing(reference));
        };
        if e.is_disk_full() {
            return Err(refused(reference, &e));
        }
        if has_digest && why.is_none() {
            match others().await {
                Ok(image) => return Ok(image),
                Err(e) => why = Some(e),
            }
        }
        if let Some(full) = why.take_if(|why| why.is_disk_full()) {
            return Err(full);
        }
        let advice = if e.is_refusal() { login_advice(name) } else { String::new() };
        Err(self.explain(refused(reference, &e), advice, why, name))
    }

    /// Pulls an image, with the cluster's login for the registry if there is one.
    async fn pull(
        &self,
        reference: &str,
        name: &Reference,
        note: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<Pulled, PullError> {
        let others = self.others.read().unwrap_or_else(PoisonError::into_inner).clone();
        let auth = match others {
            Some(others) => others.registry_login(reference.to_owned()).await,
            None => Ok(None),
        };
        let auth = auth.unwrap_or_else(|error| {
            tracing::warn!(image.reference = reference, %error, "cannot fetch registry credentials: pulling without them");
            None
        });
        let auth = auth.map(login);
        let refused = match self.images.pull(name, auth.as_ref(), note).await {
            Err(e) if auth.is_some() && e.is_refusal() => e,
            done => return done,
        };
        // A public image can be pulled without the login, which may be outdated.
        self.images.pull(name, None, note).await.map_err(|e| if e.is_disk_full() { e } else { refused })
    }

    async fn get_from_others(
        &self,
        transfer: &Transfer<'_>,
        reference: &str,
        name: &Reference,
    ) -> Result<Image, ExecError> {
        if let Some(image) = Box::pin(transfer.fetch(false)).await {
            return Ok(image);
        }
        let others = self.others.read().unwrap_or_else(PoisonError::into_inner).clone();
        let others = others.ok_or_else(|| ExecError::Temporary("this node is not in a cluster".into()))?;
        let _turn = self.turn.lock().await;
        if let Some(image) = self.images.resolve(reference) {
            return Ok(image);
        }
        let archive = others.fetch_image(reference.to_owned()).await?;
        let loaded = self.images.load_only(StreamReader::new(archive), name).await;
        loaded.map_err(|e| if e.is_disk_full() { no_space(reference, &e) } else { temporary(e) })?;
        let image = self.images.resolve(reference);
        let image = image.ok_or_else(|| ExecError::Temporary("received a different image".into()))?;
        tracing::info!(image.reference = reference, image.id = %image.id, "image fetched through the leader");
        Ok(image)
    }

    /// Adds to the registry's error: advice, the error of the other nodes, and similar images on this node.
    fn explain(
        &self,
        error: ExecError,
        advice: String,
        others: Option<ExecError>,
        name: &Reference,
    ) -> ExecError {
        let mut more = advice;
        more.extend(others.map(|why| format!(", and {why}")));
        let is_like = |tag: &String| ImageName::split(tag).repository == name.familiar_name();
        let alike: Vec<String> = self
            .images
            .list()
            .into_iter()
            .flat_map(|image| image.repo_tags)
            .filter(is_like)
            .take(3)
            .collect();
        if !alike.is_empty() {
            more.push_str(&format!(". It has {}", alike.join(", ")));
        }
        more.push_str("; add others with swarmctl image load");
        let tag = name.tagged().filter(|_| name.digest().is_some()).map(|tag| tag.familiar());
        if let Some(tag) = tag.filter(|tag| self.images.resolve(tag).is_some()) {
            more.push_str(&format!(
                "; to run the {tag} that is here: swarmctl service update --no-resolve-image --image {tag} SERVICE"
            ));
        }
        error.with_suffix(&more)
    }
}

fn never_pulled(reference: &str, why: ExecError) -> ExecError {
    if why.is_disk_full() {
        return why;
    }
    ExecError::Temporary(format!(
        "image {reference} is not on this node, and its service never pulls: {why}; add it with swarmctl image load"
    ))
}

/// Returns advice for a registry that requires another login.
fn login_advice(name: &Reference) -> String {
    let host = if name.domain() == HUB { String::new() } else { format!(" {}", name.domain()) };
    format!(
        " (run `swarmctl login{host}`, then `swarmctl service update --with-registry-auth` to send the \
         credentials to the nodes)"
    )
}

/// Returns when the registry has not answered for too long, and never if it has answered.
async fn silence(has_answered: &AtomicBool) {
    tokio::time::sleep(SILENCE).await;
    if has_answered.load(Ordering::Relaxed) {
        std::future::pending().await
    }
}
