//! The image without files.

use std::collections::BTreeSet;

use serde_json::json;

use super::config::ImageConfig;
use super::digest::Digest;
use super::error::StoreError;
use super::ingest::{Arrival, Ingest};
use super::store::ImageStore;
use super::{Image, platform};

impl ImageStore {
    /// Returns an image without layers, settings or a name, and stores it if necessary. Blocks.
    pub fn empty_image(&self) -> Result<Image, StoreError> {
        let json = json!({
            "os": "linux",
            "architecture": platform::architecture(),
            "config": {},
            "rootfs": { "type": "layers", "diff_ids": [] },
        })
        .to_string();
        let id = Digest::of(json.as_bytes());
        if let Some(image) = self.resolve(&id.to_string()) {
            return Ok(image);
        }
        let failed = StoreError::of("create an empty image");
        let config = ImageConfig::parse(json.as_bytes()).map_err(|e| failed(e.into()))?;
        let ingest = Ingest::new(self);
        ingest.put_bytes(&id, json.as_bytes())?;
        let arrival = Arrival { id: id.clone(), config, documents: BTreeSet::new(), names: Vec::new() };
        ingest.commit(vec![arrival], |_| {})?;
        let removed = || StoreError::of("create an empty image")(std::io::ErrorKind::NotFound.into());
        self.resolve(&id.to_string()).ok_or_else(removed)
    }
}
