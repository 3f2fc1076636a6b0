//! Pushes blobs and manifests to a registry (OCI distribution-spec, "Push").

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{TryFutureExt, TryStreamExt};
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use reqwest::{Body, Client, RequestBuilder, Response, StatusCode, Url};
use tokio_util::io::ReaderStream;

use super::http::Fault;
use super::{Registry, Tries};
use crate::digest::Digest;
use crate::error::{PullError, StoreError};

/// Time limit for a registry to check a complete blob.
const CHECKS: Duration = Duration::from_secs(300);
const CHUNK: usize = 256 << 10;

impl Registry<'_> {
    /// Checks that the registry accepts the login. Must come first, as it determines if the registry uses TLS.
    pub(crate) async fn ping(&self) -> Result<(), PullError> {
        self.small("log in", "/v2/").await.map(drop)
    }

    /// True if the repository has this blob.
    pub(crate) async fn has_blob(&self, digest: &Digest) -> Result<bool, PullError> {
        let url = self.http().url(&format!("blobs/{digest}"));
        match self.ask(&|client| client.head(&url)).await? {
            Ok(_) => Ok(true),
            Err(Fault::Status { status: StatusCode::NOT_FOUND, .. }) => Ok(false),
            Err(fault) => Err(self.failed(&format!("look for blob {digest}"), fault)),
        }
    }

    /// Sends a blob; `sent` counts its bytes.
    pub(crate) async fn put_blob(
        &self,
        digest: &Digest,
        file: &std::path::Path,
        sent: &Arc<AtomicU64>,
    ) -> Result<(), PullError> {
        let what = format!("push blob {digest}");
        let mut tries = Tries::new(self.settings);
        loop {
            match self.put_blob_once(digest, file, sent, &what).await? {
                None => return Ok(()),
                Some(fault) if self.is_worth_another(&fault, &mut tries, false).await => {}
                Some(fault) => return Err(self.failed(&what, fault)),
            }
        }
    }

    /// Makes one attempt to send a blob. Returns the fault if the registry has not accepted it.
    async fn put_blob_once(
        &self,
        digest: &Digest,
        file: &std::path::Path,
        sent: &Arc<AtomicU64>,
        what: &str,
    ) -> Result<Option<Fault>, PullError> {
        let start = self.http().url("blobs/uploads/");
        let begun = self.ask(&|client| client.post(&start).header(CONTENT_LENGTH, 0)).await?;
        let begun = match begun {
            Ok(answer) => answer,
            Err(fault) => return Ok(Some(fault)),
        };
        let place = self.place(&begun, what)?;
        tokio::fs::File::open(file).await.map_err(StoreError::of(format!("read blob {digest}")))?;
        // The request is repeated if the token has expired.
        let request = |client: &Client| {
            let request = client.patch(place.clone()).header(CONTENT_TYPE, "application/octet-stream");
            request.body(body(file, sent))
        };
        let http = self.http();
        let answer = tokio::select! {
            answer = http.send(&request) => answer,
            () = stalls(sent, self.settings.stall) => return Err(self.stalled(what, self.settings.stall)),
        };
        let place = match answer {
            Ok(answer) => self.place(&answer, what)?,
            Err(fault) => return Ok(Some(fault)),
        };
        let done = |client: &Client| {
            client.put(place.clone()).query(&[("digest", digest.as_str())]).header(CONTENT_LENGTH, 0)
        };
        match tokio::time::timeout(CHECKS, http.send(&done)).await {
            Ok(Ok(_)) => Ok(None),
            Ok(Err(fault)) => Ok(Some(fault)),
            Err(_) => Err(self.stalled(what, CHECKS)),
        }
    }

    /// Sends the manifest under the tag of the image.
    pub(crate) async fn put_manifest(&self, bytes: &[u8], media_type: &str) -> Result<(), PullError> {
        let tag = self.reference.tag().unwrap_or("latest");
        let url = self.http().url(&format!("manifests/{tag}"));
        let put = |client: &Client| client.put(&url).header(CONTENT_TYPE, media_type).body(bytes.to_vec());
        let answer = self.ask(&put).await?;
        answer.map(drop).map_err(|fault| self.failed("push the image's description", fault))
    }

    /// Sends a short request, with several attempts if necessary.
    async fn ask(
        &self,
        make: &(dyn Fn(&Client) -> RequestBuilder + Send + Sync),
    ) -> Result<Result<Response, Fault>, PullError> {
        let mut tries = Tries::new(self.settings);
        loop {
            self.check_pause()?;
            let http = self.http();
            match tokio::time::timeout(self.settings.stall, http.send(make)).await {
                Ok(Ok(answer)) => return Ok(Ok(answer)),
                Ok(Err(fault)) if self.is_worth_another(&fault, &mut tries, false).await => {}
                Ok(Err(fault)) => return Ok(Err(fault)),
                Err(_) => return Err(self.stalled("push to it", self.settings.stall)),
            }
        }
    }

    /// Returns the URL for the next part of a blob. It must be on the same host, as the request contains the login.
    fn place(&self, answer: &Response, what: &str) -> Result<Url, PullError> {
        let location =
            answer.headers().get(LOCATION).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let place = answer.url().join(location).ok();
        let place = place.filter(|place| !location.is_empty() && place.host_str() == answer.url().host_str());
        place.ok_or_else(|| {
            let (status, words) = (answer.status(), format!(", and no valid upload location ({location})"));
            self.failed(what, Fault::Status { who: "it", status, words, retry_after: None })
        })
    }
}

/// Returns the content of a file, and counts its bytes in `sent`.
fn body(file: &std::path::Path, sent: &Arc<AtomicU64>) -> Body {
    sent.store(0, Ordering::Relaxed);
    let sent = Arc::clone(sent);
    let count = move |piece: &bytes::Bytes| {
        sent.fetch_add(piece.len() as u64, Ordering::Relaxed);
    };
    let opened =
        tokio::fs::File::open(file.to_owned()).map_ok(|file| ReaderStream::with_capacity(file, CHUNK));
    Body::wrap_stream(opened.try_flatten_stream().inspect_ok(count))
}

/// Returns when no data has been sent for the time `patience`.
async fn stalls(sent: &AtomicU64, patience: Duration) {
    let mut before = sent.load(Ordering::Relaxed);
    loop {
        tokio::time::sleep(patience).await;
        let now = sent.load(Ordering::Relaxed);
        if now == before {
            return;
        }
        before = now;
    }
}
