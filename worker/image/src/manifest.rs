//! Manifests and indexes: JSON that refers to a configuration and its layers (OCI image-spec v1, Docker schema 2).

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::platform;

pub(crate) const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub(crate) const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub(crate) const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
pub(crate) const DOCKER_LIST: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
pub(crate) const OCI_CONFIG: &str = "application/vnd.oci.image.config.v1+json";
/// Annotation with the complete name of an image in a layout.
pub(crate) const NAME_ANNOTATION: &str = "io.containerd.image.name";
/// Annotation of the standard, with the name or only its tag.
pub(crate) const REF_ANNOTATION: &str = "org.opencontainers.image.ref.name";
/// Annotation with the names of an image that have a digest, separated by commas. They are not entries of the index, because
/// some tools read only archives with one entry.
pub(crate) const DIGESTS_ANNOTATION: &str = "swarmd.image.digests";

/// Reference to a blob.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Descriptor {
    #[serde(default)]
    pub(crate) media_type: String,
    pub(crate) digest: Digest,
    pub(crate) size: u64,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) annotations: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) platform: Option<Platform>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Platform {
    #[serde(default)]
    pub(crate) architecture: String,
    #[serde(default)]
    pub(crate) os: String,
    /// Variant of the processor that the image requires, such as `v3`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) variant: String,
}

impl Platform {
    /// Returns how well the platform fits this machine (higher is better); none if it does not fit.
    pub(crate) fn fit(&self) -> Option<u32> {
        platform::fit(&self.os, &self.architecture, &self.variant)
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [&self.os, &self.architecture, &self.variant].into_iter().filter(|part| !part.is_empty());
        f.write_str(&parts.map(String::as_str).collect::<Vec<_>>().join("/"))
    }
}

/// One image for one platform.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Manifest {
    pub(crate) schema_version: u32,
    #[serde(default)]
    pub(crate) media_type: String,
    pub(crate) config: Descriptor,
    pub(crate) layers: Vec<Descriptor>,
}

/// Several manifests under one digest.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Index {
    pub(crate) schema_version: u32,
    #[serde(default)]
    pub(crate) media_type: String,
    pub(crate) manifests: Vec<Descriptor>,
}

/// A parsed manifest or index.
#[derive(Debug, Clone)]
pub(crate) enum Document {
    Manifest(Manifest),
    Index(Index),
}

impl Document {
    /// Parses a document. Its type is determined by the fields, as the media type inside is optional.
    pub(crate) fn parse(json: &[u8]) -> Result<Document, serde_json::Error> {
        #[derive(Deserialize)]
        struct Probe {
            manifests: Option<serde::de::IgnoredAny>,
            layers: Option<serde::de::IgnoredAny>,
        }
        let probe: Probe = serde_json::from_slice(json)?;
        // Other tools could take the same digest for another image.
        if probe.manifests.is_some() && probe.layers.is_some() {
            return Err(serde::de::Error::custom("it has both `manifests` and `layers`"));
        }
        if probe.manifests.is_some() {
            Ok(Document::Index(serde_json::from_slice(json)?))
        } else {
            Ok(Document::Manifest(serde_json::from_slice(json)?))
        }
    }

    pub(crate) fn media_type(&self) -> &str {
        match self {
            Document::Manifest(m) if m.media_type == DOCKER_MANIFEST => DOCKER_MANIFEST,
            Document::Manifest(_) => OCI_MANIFEST,
            Document::Index(i) if i.media_type == DOCKER_LIST => DOCKER_LIST,
            Document::Index(_) => OCI_INDEX,
        }
    }
}

impl Index {
    /// Returns the platforms of the images, without those of build attestations, which have none.
    pub(crate) fn platforms(&self) -> impl Iterator<Item = &Platform> {
        let named = |p: &&Platform| !p.architecture.is_empty() && p.architecture != "unknown";
        self.manifests.iter().filter_map(|d| d.platform.as_ref()).filter(named)
    }

    /// Returns the entries that run on this machine, the best ones first. Those without a platform come last.
    pub(crate) fn for_this_machine(&self) -> Vec<&Descriptor> {
        let fit = |d: &Descriptor| d.platform.as_ref().map_or(Some(0), Platform::fit);
        let mut fitting: Vec<_> = self.manifests.iter().filter_map(|d| Some((fit(d)?, d))).collect();
        fitting.sort_by_key(|(fit, _)| std::cmp::Reverse(*fit));
        fitting.into_iter().map(|(_, descriptor)| descriptor).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_gives_what_fits_best_first() {
        let arch = platform::architecture();
        let entry = |letter: &str, os: &str, variant: &str| {
            let platform = serde_json::json!({"os": os, "architecture": arch, "variant": variant});
            let mut entry = serde_json::json!({"size": 1, "digest": format!("sha256:{}", letter.repeat(64))});
            if !os.is_empty() {
                entry["platform"] = platform;
            }
            entry
        };
        // No processor has such a high level, and each one runs an image without a variant.
        let entries = [
            entry("a", "", ""),
            entry("b", "windows", ""),
            entry("c", "linux", if arch == "amd64" { "v99" } else { "v9" }),
            entry("d", "linux", ""),
        ];
        let json = serde_json::json!({"schemaVersion": 2, "manifests": entries}).to_string();
        let Document::Index(index) = Document::parse(json.as_bytes()).unwrap() else { panic!("an index") };
        let got: Vec<_> = index.for_this_machine().iter().map(|x| x.digest.hex()[..1].to_owned()).collect();
        assert_eq!(got, if arch == "amd64" { vec!["d", "a"] } else { vec!["d", "c", "a"] });
    }

    #[test]
    fn a_document_is_not_both_an_index_and_a_manifest() {
        assert!(Document::parse(br#"{"schemaVersion": 2, "manifests": []}"#).is_ok());
        let both = br#"{"schemaVersion": 2, "manifests": [], "layers": []}"#;
        assert!(Document::parse(both).unwrap_err().to_string().contains("both `manifests` and `layers`"));
    }
}
