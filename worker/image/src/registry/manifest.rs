//! Requests manifests, and their digests, from a registry.

use reqwest::StatusCode;
use reqwest::header::ACCEPT;

use super::http::Fault;
use super::{Registry, manifest_types};
use crate::digest::Digest;
use crate::error::PullError;

impl Registry<'_> {
    /// Returns the manifest's bytes, unchanged, and their digest.
    pub(crate) async fn manifest(&self, digest: Option<&Digest>) -> Result<(Vec<u8>, Digest), PullError> {
        let named = digest.or(self.reference.digest());
        let tag = self.reference.tag().unwrap_or("latest");
        let path = format!("manifests/{}", named.map_or(tag, Digest::as_str));
        let what =
            format!("get manifest {}", digest.map_or_else(|| self.reference.familiar(), Digest::to_string));
        let bytes = match self.small(&what, &path).await {
            Err(PullError::Registry { source, .. })
                if matches!(
                    source.downcast_ref(),
                    Some(Fault::Status { status: StatusCode::NOT_FOUND, .. })
                ) =>
            {
                return Err(PullError::ManifestUnknown { reference: self.reference.familiar() });
            }
            other => other?,
        };
        let actual = Digest::of(&bytes);
        match named.filter(|named| **named != actual) {
            Some(wanted) => {
                Err(PullError::Digest { what: "manifest".into(), wanted: wanted.clone(), actual })
            }
            None => Ok((bytes, actual)),
        }
    }

    /// Returns the digest of the manifest without a download, which registries would count as a pull. None if the registry
    /// does not name it or refuses: only the answer to a download has the reason.
    pub(crate) async fn manifest_digest(&self) -> Result<Option<Digest>, PullError> {
        let name = self.reference.digest().map(Digest::as_str).or(self.reference.tag()).unwrap_or_default();
        let (what, path) =
            (format!("get manifest {}", self.reference.familiar()), format!("manifests/{name}"));
        let path = path.as_str();
        self.first(&what, |http| async move {
            match http.send(&|client| client.head(http.url(path)).header(ACCEPT, manifest_types())).await {
                Ok(response) => {
                    let named = response.headers().get("docker-content-digest");
                    Ok(named.and_then(|digest| Digest::parse(digest.to_str().ok()?).ok()))
                }
                Err(Fault::Refused { .. } | Fault::Status { .. }) => Ok(None),
                Err(fault) => Err(fault),
            }
        })
        .await
    }
}
