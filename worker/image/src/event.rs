//! Events about images, for clients that watch them.

use futures::{Stream, stream};
use tokio::sync::broadcast::{self, error::RecvError};

use super::digest::Digest;
use super::index::Index;
use super::reference::Reference;
use super::store::ImageStore;

/// Number of buffered events. A slow reader loses the oldest ones.
const KEPT: usize = 1024;

/// A change of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Type of the event as in Docker: pull, tag, untag, delete.
    pub action: &'static str,
    /// ID of the image.
    pub image: Digest,
    /// Name that was added or removed, in familiar form.
    pub name: String,
}

/// Returns the sender of events. An error of `send` only means that there is no receiver.
pub(crate) fn channel() -> broadcast::Sender<Event> {
    broadcast::Sender::new(KEPT)
}

impl ImageStore {
    /// Returns the events of all images from now on.
    pub fn events(&self) -> impl Stream<Item = Event> + Send + use<> {
        let next = |mut events: broadcast::Receiver<Event>| async move {
            loop {
                match events.recv().await {
                    Ok(event) => return Some((event, events)),
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return None,
                }
            }
        };
        stream::unfold(self.inner.events.subscribe(), next)
    }
}

/// Returns the events that correspond to the differences between two indexes.
pub(crate) fn between(before: &Index, after: &Index) -> Vec<Event> {
    let event = |action, name: &str, image: &Digest| {
        let name = Reference::parse(name).ok().filter(|name| name.digest().is_none())?;
        Some(Event { action, image: image.clone(), name: name.familiar() })
    };
    let new = after.references.iter().filter(|(name, image)| before.references.get(*name) != Some(image));
    let gone = before.references.iter().filter(|(name, _)| !after.references.contains_key(*name));
    let deleted = before.images.keys().filter(|image| !after.images.contains_key(*image));
    let deleted =
        deleted.map(|image| Event { action: "delete", image: image.clone(), name: image.to_string() });
    new.filter_map(|(name, image)| event("tag", name, image))
        .chain(gone.filter_map(|(name, image)| event("untag", name, image)))
        .chain(deleted)
        .collect()
}
