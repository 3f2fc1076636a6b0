//! Pushes an image of this node to its registry, without the parts that the registry has.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use swarm_types::image::name::{HUB, login_host};

use super::auth::RegistryAuth;
use super::digest::Digest;
use super::error::{PullError, PushError, StoreError};
use super::ingest::Ingest;
use super::manifest::Document;
use super::reference::Reference;
use super::registry::{Access, Registry};
use super::store::ImageStore;

/// Content that is sent to the registry.
struct Parcel {
    id: Digest,
    manifest: Vec<u8>,
    media_type: String,
    /// Layers, followed by the configuration.
    blobs: Vec<Digest>,
}

impl ImageStore {
    /// Checks whether a registry accepts a login.
    pub async fn check_login(&self, registry: &str, auth: &RegistryAuth) -> Result<(), PullError> {
        let host = login_host(registry);
        // The repository does not matter: only the registry's own API is used.
        let reference = Reference::parse(&format!("{host}/swarmctl/login"))?;
        let settings = &self.inner.settings.registry;
        let auth = Some(auth).filter(|auth| !auth.username.is_empty());
        Registry::new(settings, &self.inner.pauses, &reference, auth, Access::Login).await?.ping().await
    }

    /// Pushes `reference`, and returns the digest of the manifest. `tell` receives output for the user.
    pub async fn push(
        &self,
        reference: &Reference,
        auth: Option<&RegistryAuth>,
        tell: &(dyn Fn(String) + Send + Sync),
    ) -> Result<Digest, PushError> {
        let Some(tag) = reference.tag().filter(|_| reference.digest().is_none()) else {
            return Err(PushError::Digest(reference.familiar()));
        };
        let ingest = Ingest::new(self);
        let parcel = self.parcel(reference, &ingest)?;
        tell(format!("The push refers to repository [{}]", reference.name()));
        let settings = &self.inner.settings.registry;
        let sent = async {
            let registry = Registry::new(settings, &self.inner.pauses, reference, auth, Access::Push).await?;
            registry.ping().await?;
            self.send(&registry, &parcel, tell).await
        };
        sent.await.map_err(|e| match e {
            PullError::Denied { name } => {
                let host = if reference.domain() == HUB {
                    String::new()
                } else {
                    format!(" {}", reference.domain())
                };
                PushError::Denied { name, host }
            }
            e => PushError::Registry(e),
        })?;
        let digest = Digest::of(&parcel.manifest);
        tell(format!("{tag}: digest: {digest} size: {}", parcel.manifest.len()));
        ingest.put_bytes(&digest, &parcel.manifest)?;
        self.know_digest(&parcel.id, reference, &digest)?;
        Ok(digest)
    }

    async fn send(
        &self,
        registry: &Registry<'_>,
        parcel: &Parcel,
        tell: &(dyn Fn(String) + Send + Sync),
    ) -> Result<(), PullError> {
        let sent = Arc::new(AtomicU64::new(0));
        for blob in &parcel.blobs {
            if registry.has_blob(blob).await? {
                tell(format!("{}: Layer already exists", blob.short()));
                continue;
            }
            registry.put_blob(blob, &self.inner.blob_path(blob), &sent).await?;
            tell(format!("{}: Pushed", blob.short()));
        }
        registry.put_manifest(&parcel.manifest, &parcel.media_type).await
    }

    fn parcel(&self, reference: &Reference, ingest: &Ingest) -> Result<Parcel, PushError> {
        let (id, record, metas) = {
            let state = self.inner.state();
            let id = state.find(&reference.to_string());
            let id = id.ok_or_else(|| PushError::NoSuchImage(reference.familiar()))?;
            let record = state.index.images[&id].clone();
            let metas: Vec<_> = record.layers.iter().filter_map(|l| state.layers.get(l).cloned()).collect();
            (id, record, metas)
        };
        record.layers.iter().chain(&record.documents).chain([&id]).for_each(|d| ingest.pin(d));
        let here: BTreeSet<Digest> = metas.iter().map(|meta| meta.blob.clone()).collect();
        let mut seen = BTreeSet::new();
        let mut once = |blob: &Digest| seen.insert(blob.clone());
        for document in &record.documents {
            let bytes = fs::read(self.inner.blob_path(document))
                .map_err(StoreError::of(format!("read manifest {document}")))?;
            let Ok(parsed) = Document::parse(&bytes) else { continue };
            let media_type = parsed.media_type().to_owned();
            let Document::Manifest(manifest) = parsed else { continue };
            // A manifest for other compressed layers cannot be sent, as these layers are not stored here.
            if manifest.layers.iter().all(|layer| here.contains(&layer.digest)) {
                let layers = manifest.layers.into_iter().map(|layer| layer.digest);
                let blobs = layers.chain([id.clone()]).filter(|blob| once(blob)).collect();
                return Ok(Parcel { id, manifest: bytes, media_type, blobs });
            }
        }
        let manifest = self.fresh_manifest(&id, &metas)?;
        let media_type = super::manifest::OCI_MANIFEST.to_owned();
        let blobs =
            metas.into_iter().map(|meta| meta.blob).chain([id.clone()]).filter(|blob| once(blob)).collect();
        Ok(Parcel { id, manifest, media_type, blobs })
    }

    /// Records the digest that the image now has in the registry.
    fn know_digest(&self, id: &Digest, reference: &Reference, digest: &Digest) -> Result<(), StoreError> {
        let mut state = self.inner.state();
        let mut index = state.index.clone();
        let Some(record) = index.images.get_mut(id) else { return Ok(()) };
        record.documents.insert(digest.clone());
        index.built.remove(id);
        index.loaded.remove(id);
        index.references.insert(reference.with_digest(digest.clone()).to_string(), id.clone());
        self.inner.save(&mut state, index)
    }
}

#[cfg(test)]
mod tests;
