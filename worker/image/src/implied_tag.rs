//! Implied tags: an image that is fetched as `NAME:TAG@DIGEST` also gets the tag, because users search for it.
//!
//! Such a tag follows the image that the node last ran under it. Otherwise it would stay on the first release, and a later
//! task without a digest would run that. A tag that a user has set, or that a container has used without a digest, never
//! moves this way: another service must not change what that container runs.

use super::ImageStore;
use super::digest::Digest;
use super::index::Index;
use super::reference::Reference;

impl Index {
    /// Gives the tag in a stored name with a digest to its image, unless a user has set that tag.
    pub(super) fn imply_tag(&mut self, name: &Reference) {
        let Some(tag) = name.tagged().filter(|_| name.digest().is_some()) else { return };
        let Some(id) = self.references.get(&name.canonical().to_string()).cloned() else { return };
        let tag = tag.to_string();
        self.implied.retain(|known| self.references.contains_key(known));
        if self.implied.contains(&tag) || !self.references.contains_key(&tag) {
            self.references.insert(tag.clone(), id);
            self.implied.insert(tag);
        }
    }
}

impl ImageStore {
    /// Records that a container uses the image `id` as `reference`. A failure does not stop the container.
    pub async fn update_implied_tag(&self, reference: &str, id: &Digest) {
        let Ok(name) = Reference::parse(reference) else { return };
        let Some(tag) = name.tagged().map(|tag| tag.to_string()) else { return };
        let is_due = {
            let index = &self.inner.state().index;
            index.implied.contains(&tag)
                && (name.digest().is_none() || index.references.get(&tag) != Some(id))
        };
        if !is_due {
            return;
        }
        let store = self.clone();
        let saved = tokio::task::spawn_blocking(move || {
            let mut state = store.inner.state();
            let mut index = state.index.clone();
            match name.digest() {
                Some(_) => index.imply_tag(&name),
                None => drop(index.implied.remove(&tag)),
            }
            store.inner.save(&mut state, index)
        });
        if let Ok(Err(error)) = saved.await {
            tracing::warn!(image.reference = reference, %error, "cannot update the tag of an image");
        }
    }
}
