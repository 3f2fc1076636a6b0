//! [`Https`]: the requests of the ACME client, and the failures that their errors stand for.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::header::{DATE, HeaderMap, RETRY_AFTER, USER_AGENT};
use http_body_util::{BodyExt, Full};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use reqwest::{Certificate, Client};
use swarm_manager_core::domain::certificate::{Failure, Setback};
use swarm_sys::error::chain;
use swarm_sys::lock;

use crate::dns::HookError;
use crate::{setback, words};

/// Time limit for one answer of the authority.
const PATIENCE: Duration = Duration::from_secs(30);
/// Time limit for connecting to it.
const CONNECT: Duration = Duration::from_secs(10);
/// Longest answer in bytes. A chain of certificates has a few thousand.
const LONGEST: usize = 1 << 20;

pub(crate) type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Sends the requests of the ACME client.
#[derive(Clone)]
pub(crate) struct Https {
    pub(crate) client: Client,
    last_refusal: Arc<Mutex<Refusal>>,
}

/// The parts of a refusal that the client does not pass on.
#[derive(Default)]
struct Refusal {
    /// True for an HTTP status of 500 or above. The body need not repeat it.
    is_of_server: bool,
    /// Time until the next attempt that it has requested.
    retry_after: Duration,
}

impl Https {
    pub(crate) fn new(roots_pem: &str) -> Result<Self, reqwest::Error> {
        swarm_sys::tls::install_provider();
        let client = Client::builder()
            .tls_certs_merge(Certificate::from_pem_bundle(roots_pem.as_bytes())?)
            .https_only(true)
            // Required in every request (RFC 8555, section 6.1).
            .user_agent(concat!("swarmd/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT)
            .timeout(PATIENCE)
            .build()?;
        Ok(Self { client, last_refusal: Arc::default() })
    }

    async fn send(
        self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Result<http::Response<Full<Bytes>>, Cause> {
        let (mut parts, body) = request.into_parts();
        let Ok(body) = body.collect().await;
        parts.headers.remove(USER_AGENT);
        let request = self.client.request(parts.method, parts.uri.to_string()).headers(parts.headers);
        let mut answer = request.body(body.to_bytes()).send().await?;
        let mut response = http::Response::new(());
        *response.status_mut() = answer.status();
        response.headers_mut().clone_from(answer.headers());
        self.note(answer.status(), answer.headers());
        let content = content(&mut answer).await?;
        Ok(response.map(|()| Full::new(content.into())))
    }

    fn note(&self, status: http::StatusCode, headers: &HeaderMap) {
        if !status.is_success() {
            let retry_after = retry_after(headers).unwrap_or_default();
            *lock(&self.last_refusal) = Refusal { is_of_server: status.is_server_error(), retry_after };
        }
    }

    /// Returns the failure that an error of the client stands for.
    pub(crate) fn failure(&self, error: &Error) -> Failure {
        let Refusal { is_of_server, retry_after: requested } = std::mem::take(&mut *lock(&self.last_refusal));
        let (setback, text, retry_after) = match error {
            Error::Api(problem) => {
                let setback = if is_of_server { Setback::Unavailable } else { setback(problem) };
                (setback, format!("the CA returned an error: {}", words(problem)), requested)
            }
            Error::Json(e) => {
                (Setback::Unavailable, format!("invalid ACME response from the CA: {e}"), requested)
            }
            Error::Timeout(until) => {
                let wait = until.map(|until| until.saturating_duration_since(Instant::now()));
                (Setback::Unavailable, "the CA has not finished yet".into(), wait.unwrap_or_default())
            }
            Error::Other(e) if e.is::<HookError>() => (Setback::Unavailable, e.to_string(), requested),
            other => (Setback::Unavailable, format!("connect to the CA: {}", chain(other)), requested),
        };
        Failure { setback, text, retry_after }
    }
}

impl HttpClient for Https {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let this = self.clone();
        Box::pin(async move { this.send(request).await.map(BytesResponse::from).map_err(Error::Other) })
    }
}

/// Reads the body of an answer.
pub(crate) async fn content(answer: &mut reqwest::Response) -> Result<Vec<u8>, Cause> {
    let mut content = Vec::new();
    while let Some(part) = answer.chunk().await? {
        content.extend_from_slice(&part);
        if content.len() > LONGEST {
            return Err("the response is larger than 1 MB".into());
        }
    }
    Ok(content)
}

/// Parses `Retry-After`: seconds, or a date, which is compared with the date of the answer.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let until = text(RETRY_AFTER)?;
    if let Ok(seconds) = until.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = |text: &str| httpdate::parse_http_date(text).ok();
    date(until)?.duration_since(date(text(DATE)?)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_busy_authority_has_not_refused() {
        let body =
            r#"{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "Service busy; retry later."}"#;
        for (status, expected) in [(503, Setback::Unavailable), (429, Setback::Refused)] {
            let https = Https::new("").unwrap();
            let response =
                http::Response::builder().status(status).header(RETRY_AFTER, "7").body(()).unwrap();
            https.note(response.status(), response.headers());
            let failure = https.failure(&Error::Api(serde_json::from_str(body).unwrap()));
            assert_eq!((failure.setback, failure.retry_after.as_secs()), (expected, 7));
        }
    }
}
