//! [`Registry`]: client of one registry, with time limits and limited attempts (OCI distribution-spec, "Pull").

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use reqwest::{Response, StatusCode};

use swarm_sys::error::chain;

use super::archive::JSON_MAX;
use super::auth::RegistryAuth;
use super::digest::Digest;
use super::error::{ErrorClass, PullError};
use super::manifest::{DOCKER_LIST, DOCKER_MANIFEST, OCI_INDEX, OCI_MANIFEST};
use super::reference::Reference;

mod cause;
mod challenge;
mod http;
mod manifest;
mod push;
mod settings;
mod trust;

use self::cause::{causes, innermost};
pub(crate) use self::http::Access;
use self::http::{Fault, Http};
pub use settings::RegistrySettings;

/// Time after which a failed attempt to connect is not repeated within a pull.
const LONG: Duration = Duration::from_secs(2);
/// Longest pause requested by a registry that a pull waits for.
const SHORT_PAUSE: Duration = Duration::from_secs(5);

/// Registries that have requested a pause, with the end of the pause.
#[derive(Default)]
pub(crate) struct Pauses(Mutex<BTreeMap<String, Instant>>);

impl Pauses {
    fn until(&self, registry: &str, until: Instant) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(registry.to_owned(), until);
    }

    fn left(&self, registry: &str) -> Option<Duration> {
        let mut pauses = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        pauses.retain(|_, until| *until > Instant::now());
        pauses.get(registry).map(|until| until.saturating_duration_since(Instant::now()))
    }
}

/// Client of one registry, for one pull.
pub(crate) struct Registry<'a> {
    settings: &'a RegistrySettings,
    pauses: &'a Pauses,
    reference: &'a Reference,
    auth: Option<&'a RegistryAuth>,
    access: Access,
    trust: trust::Trust,
    http: Mutex<Arc<Http>>,
}

/// Failure of one attempt.
enum Failed {
    Stalled,
    Answer(Fault),
}

impl<'a> Registry<'a> {
    pub(crate) async fn new(
        settings: &'a RegistrySettings,
        pauses: &'a Pauses,
        reference: &'a Reference,
        auth: Option<&'a RegistryAuth>,
        access: Access,
    ) -> Result<Self, PullError> {
        swarm_sys::tls::install_provider();
        let trust = trust::of(settings, reference.domain()).await;
        let http = Http::new(settings, reference, (auth, access), (&trust, true));
        let http = http.map_err(|e| match missing_roots(&e) {
            Some(why) => {
                PullError::Unreached { registry: reference.domain().to_owned(), why: why.to_owned() }
            }
            None => wrap(reference, "set up TLS", e.into()),
        })?;
        let http = Mutex::new(Arc::new(http));
        Ok(Registry { settings, pauses, reference, auth, access, trust, http })
    }

    fn http(&self) -> Arc<Http> {
        Arc::clone(&self.http.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the answer of the registry's own API, which belongs to no repository. `path` begins with a slash.
    pub(crate) async fn own_api(&self, what: &str, path: &str) -> Result<Vec<u8>, PullError> {
        self.small(what, path).await
    }

    /// Returns a document. `path`: below the repository.
    pub(crate) async fn small(&self, what: &str, path: &str) -> Result<Vec<u8>, PullError> {
        let get =
            |http: Arc<Http>| async move { read_small(http.get(path, &manifest_types(), 0).await?).await };
        self.first(what, get)
            .await?
            .ok_or_else(|| PullError::Size { what: "manifest".into(), wanted: JSON_MAX })
    }

    /// Sends the first request to a registry, which also determines if it uses TLS.
    async fn first<T, F>(&self, what: &str, request: impl Fn(Arc<Http>) -> F) -> Result<T, PullError>
    where
        F: Future<Output = Result<T, Fault>>,
    {
        let mut tries = Tries::new(self.settings);
        let mut may_be_plain = self.trust.is_insecure();
        let patience = self.settings.first_answer.min(self.settings.stall);
        let end = Instant::now() + patience;
        // After a long wait, the error is returned at once, and the caller tries again.
        let is_late = |fault: &Fault, begun: Instant| {
            Instant::now() > end
                || begun.elapsed() > LONG && matches!(fault, Fault::Broken(e) if e.is_connect())
        };
        loop {
            self.check_pause()?;
            let begun = Instant::now();
            let Ok(answer) = tokio::time::timeout(patience, request(self.http())).await else {
                return Err(self.stalled(what, patience));
            };
            match answer {
                Ok(answer) => return Ok(answer),
                Err(fault) if may_be_plain && self.has_no_tls(&fault) => {
                    may_be_plain = false;
                    self.go_plain()?;
                }
                Err(fault)
                    if is_late(&fault, begun) || !self.is_worth_another(&fault, &mut tries, false).await =>
                {
                    return Err(self.failed(what, fault));
                }
                Err(_) => {}
            }
        }
    }

    /// Reads the rest of a blob into `sink`. An interrupted stream continues where it ended, as long as that brings
    /// progress, so `sink` receives the offset of each piece. The caller must check the digest.
    pub(crate) async fn blob(
        &self,
        digest: &Digest,
        size: u64,
        sink: &mut dyn BlobSink,
    ) -> Result<(), PullError> {
        let what = format!("get blob {digest}");
        let mut tries = Tries::new(self.settings);
        let (mut offset, mut furthest) = (sink.offset(), sink.offset());
        while offset < size {
            self.check_pause()?;
            let failed = self.blob_once(digest, size, &mut offset, sink).await?;
            // Starting again at the first byte is no progress.
            let progressed = offset > furthest;
            furthest = furthest.max(offset);
            match failed {
                None => return Ok(()),
                Some(Failed::Stalled) if !(progressed && tries.wait(progressed).await) => {
                    return Err(self.stalled(&what, self.settings.stall));
                }
                Some(Failed::Answer(fault))
                    if !self.is_worth_another(&fault, &mut tries, progressed).await =>
                {
                    return Err(self.failed(&what, fault));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    async fn blob_once(
        &self,
        digest: &Digest,
        size: u64,
        offset: &mut u64,
        sink: &mut dyn BlobSink,
    ) -> Result<Option<Failed>, PullError> {
        let http = self.http();
        let path = format!("blobs/{digest}");
        let opened = tokio::time::timeout(self.settings.stall, http.get(&path, "*/*", *offset)).await;
        let mut response = match opened {
            Ok(Ok(response)) => response,
            Ok(Err(fault)) => return Ok(Some(Failed::Answer(fault))),
            Err(_) => return Ok(Some(Failed::Stalled)),
        };
        if response.status() != StatusCode::PARTIAL_CONTENT {
            *offset = 0; // the registry does not support ranges
        }
        loop {
            let Ok(next) = tokio::time::timeout(self.settings.stall, response.chunk()).await else {
                return Ok(Some(Failed::Stalled));
            };
            match next {
                Ok(None) if *offset < size => return Ok(Some(Failed::Answer(Fault::Short(*offset)))),
                Ok(None) => return Ok(None),
                Err(e) => return Ok(Some(Failed::Answer(e.into()))),
                Ok(Some(bytes)) => {
                    if *offset + bytes.len() as u64 > size {
                        return Err(PullError::Size { what: format!("blob {digest}"), wanted: size });
                    }
                    sink.write(*offset, &bytes).await?;
                    *offset += bytes.len() as u64;
                }
            }
        }
    }

    /// Waits before the next attempt; false if there is none.
    async fn is_worth_another(&self, fault: &Fault, tries: &mut Tries, progressed: bool) -> bool {
        if let Fault::Status { status: StatusCode::TOO_MANY_REQUESTS, retry_after: Some(pause), .. } = fault {
            self.pauses.until(self.reference.domain(), Instant::now() + *pause);
            if *pause > SHORT_PAUSE {
                return false;
            }
            tokio::time::sleep(*pause).await;
        }
        classify(fault) == ErrorClass::Temporary && tries.wait(progressed).await
    }

    fn check_pause(&self) -> Result<(), PullError> {
        let registry = self.reference.domain();
        self.pauses.left(registry).map_or(Ok(()), |left| Err(too_many(registry, left)))
    }

    /// True if the connection with TLS has failed, and one without TLS may work: the server uses another protocol, or
    /// has another port for HTTP.
    fn has_no_tls(&self, fault: &Fault) -> bool {
        let Fault::Broken(e) = fault else { return false };
        let port = self.reference.domain().rsplit(':').next();
        let is_closed = causes::<io::Error>(e).any(|cause| cause.kind() == io::ErrorKind::ConnectionRefused);
        let is_refused = is_closed && port.is_some_and(|port| port.parse::<u16>().is_ok());
        e.is_connect() && !e.is_timeout() && !is_refused && !e.is_dns()
    }

    fn go_plain(&self) -> Result<(), PullError> {
        let plain = Http::new(self.settings, self.reference, (self.auth, self.access), (&self.trust, false));
        let plain = plain.map_err(|e| wrap(self.reference, "set up HTTP", e.into()))?;
        *self.http.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(plain);
        Ok(())
    }

    fn stalled(&self, what: &str, patience: Duration) -> PullError {
        let (registry, what) = (self.reference.domain().to_string(), what.to_string());
        PullError::Stalled { registry, what, seconds: patience.as_secs() }
    }

    fn failed(&self, what: &str, fault: Fault) -> PullError {
        let registry = self.reference.domain().to_owned();
        match &fault {
            Fault::Broken(e) if e.is_connect() => self.unreached(e),
            Fault::Refused { .. } => match self.auth {
                None => PullError::Denied { name: self.reference.familiar_name() },
                Some(auth) => PullError::Unauthorized { registry, username: auth.username.clone() },
            },
            Fault::Status { status: StatusCode::TOO_MANY_REQUESTS, retry_after: Some(pause), .. } => {
                too_many(&registry, *pause)
            }
            Fault::Broken(_) | Fault::Short(_) | Fault::Status { .. } => wrap(self.reference, what, fault),
        }
    }

    fn unreached(&self, error: &reqwest::Error) -> PullError {
        let registry = self.reference.domain().to_owned();
        if error.is_dns() {
            return PullError::Unresolved { registry };
        }
        if error.is_timeout() {
            return self.stalled("connect to it", self.settings.connect());
        }
        let why = innermost(error);
        let why = match causes::<rustls::Error>(error).next() {
            Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
                // The server does not use TLS.
                "it uses HTTP, not HTTPS: if that is intended, start swarmd with --insecure-registry on every node".into()
            }
            Some(rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented) => {
                let place = self.settings.certificates.join(&registry).join("ca.crt");
                format!("{why}: put its CA certificate into {} on every node", place.display())
            }
            _ => why,
        };
        PullError::Unreached { registry, why }
    }
}

/// Returns the reason and the remedy if an HTTP client cannot be created because the host trusts no CA. The TLS library
/// reports that only as text.
pub fn missing_roots(error: &reqwest::Error) -> Option<&'static str> {
    let why = "this node has no CA certificates: install the package ca-certificates";
    chain(error).contains("No CA certificates").then_some(why)
}

/// Receiver of a blob.
pub(crate) trait BlobSink: Send {
    /// Returns the number of bytes that it has already.
    fn offset(&self) -> u64 {
        0
    }

    /// Receives `bytes` at `offset`: the end of the previous piece, or 0 to start again.
    fn write<'a>(
        &'a mut self,
        offset: u64,
        bytes: &'a [u8],
    ) -> futures::future::BoxFuture<'a, Result<(), PullError>>;
}

/// Counts attempts, and waits between them.
struct Tries {
    left: u32,
    backoff: Duration,
    /// Initial values of both.
    first: (u32, Duration),
}

impl Tries {
    fn new(settings: &RegistrySettings) -> Tries {
        let first = (settings.attempts, settings.backoff);
        Tries { left: first.0, backoff: first.1, first }
    }

    /// Waits for the next attempt; false if there is none. Progress resets the count.
    async fn wait(&mut self, progressed: bool) -> bool {
        if progressed {
            // Includes the attempt that made the progress.
            (self.left, self.backoff) = (self.first.0.saturating_add(1), self.first.1);
        }
        self.left = self.left.saturating_sub(1);
        if self.left == 0 {
            return false;
        }
        tokio::time::sleep(self.backoff).await;
        self.backoff = (self.backoff * 2).min(Duration::from_secs(5));
        true
    }
}

/// Reads a manifest. None if it is too large.
async fn read_small(mut response: Response) -> Result<Option<Vec<u8>>, Fault> {
    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        bytes.extend_from_slice(&chunk);
        if bytes.len() as u64 > JSON_MAX {
            return Ok(None);
        }
    }
    Ok(Some(bytes))
}

fn manifest_types() -> String {
    [OCI_INDEX, DOCKER_LIST, OCI_MANIFEST, DOCKER_MANIFEST].join(", ")
}

fn wrap(reference: &Reference, what: &str, fault: Fault) -> PullError {
    let class = classify(&fault);
    PullError::Registry {
        registry: reference.domain().into(),
        what: what.into(),
        class,
        source: Box::new(fault),
    }
}

fn too_many(registry: &str, left: Duration) -> PullError {
    PullError::TooManyRequests { registry: registry.to_owned(), seconds: left.as_secs().max(1) }
}

fn classify(fault: &Fault) -> ErrorClass {
    let temporary = match fault {
        Fault::Broken(e) => !e.is_builder(),
        Fault::Short(_) => true,
        Fault::Status { status, .. } => status.is_server_error() || matches!(status.as_u16(), 408 | 429),
        Fault::Refused { .. } => false,
    };
    if temporary { ErrorClass::Temporary } else { ErrorClass::Fatal }
}
