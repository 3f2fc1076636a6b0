//! [`Http`]: sends requests to one registry, with the authentication that it requires: none, a password, or a token.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use reqwest::header::{ACCEPT, CONTENT_TYPE, DATE, HeaderMap, RANGE, RETRY_AFTER, WWW_AUTHENTICATE};
use reqwest::{Certificate, Client, RequestBuilder, Response, StatusCode, Url};
use serde::Deserialize;

use swarm_types::image::name::{HUB, HUB_REGISTRY};

use super::challenge::Challenge;
use super::{RegistrySettings, trust};
use crate::auth::RegistryAuth;
use crate::reference::Reference;

/// Username in Docker's logins with an identity token instead of a password.
const IDENTITY: &str = "<token>";
/// Size limit in bytes of an error answer.
const WORDS_MAX: usize = 64 << 10;

/// Failure of a request.
#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    /// There was no answer, or it was interrupted.
    #[error(transparent)]
    Broken(#[from] reqwest::Error),
    /// The answer ended too early.
    #[error("the response ended after {0} bytes")]
    Short(u64),
    /// The answer has an error status.
    #[error("{who} answered {status}{words}")]
    Status { who: &'static str, status: StatusCode, words: String, retry_after: Option<Duration> },
    /// The server requires credentials, or others than it received.
    #[error("{who} refused the request{words}")]
    Refused { who: &'static str, words: String },
}

/// Access that a client requests from the token service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// No repository: some services reject a scope that does not exist.
    Login,
    Pull,
    /// For all requests of a push: some registries create the repository with the token.
    Push,
}

pub(super) struct Http {
    client: Client,
    root: String,
    base: String,
    auth: Option<RegistryAuth>,
    repository: String,
    access: Access,
    /// Authentication that is used for requests, once known.
    shown: Mutex<Option<Shown>>,
}

/// Authentication of a request.
#[derive(Clone)]
enum Shown {
    Password,
    Token(String),
}

impl Http {
    pub(super) fn new(
        settings: &RegistrySettings,
        reference: &Reference,
        (auth, access): (Option<&RegistryAuth>, Access),
        (checks, has_tls): (&trust::Trust, bool),
    ) -> Result<Http, reqwest::Error> {
        let host = reference.domain();
        let own = trust::certificates(settings, host);
        let mut trusted = Vec::new();
        for pem in settings.ca_pems.iter().chain(&own) {
            trusted.extend(Certificate::from_pem_bundle(pem)?);
        }
        let builder = match checks {
            trust::Trust::At(addrs) => Client::builder().resolve_to_addrs(trust::without_port(host), addrs),
            trust::Trust::Verified | trust::Trust::Named => Client::builder(),
        };
        let client = builder
            .tls_certs_merge(trusted)
            .tls_danger_accept_invalid_certs(checks.is_insecure())
            .connect_timeout(settings.connect())
            .user_agent(concat!("swarmd/", env!("CARGO_PKG_VERSION")))
            .build()?;
        let host = if host == HUB { HUB_REGISTRY } else { host };
        let root = format!("{}://{host}", if has_tls { "https" } else { "http" });
        Ok(Http {
            client,
            base: format!("{root}/v2/{}", reference.path()),
            root,
            auth: auth.cloned(),
            repository: reference.path().to_owned(),
            access,
            shown: Mutex::new(None),
        })
    }

    /// Returns the URL of `path` in the repository, or in the registry if `path` begins with a slash.
    pub(super) fn url(&self, path: &str) -> String {
        if path.starts_with('/') { format!("{}{path}", self.root) } else { format!("{}/{path}", self.base) }
    }

    /// Requests `path`, from byte `from` on if the registry supports that.
    pub(super) async fn get(&self, path: &str, accept: &str, from: u64) -> Result<Response, Fault> {
        let url = self.url(path);
        let request = |client: &Client| {
            let request = client.get(&url).header(ACCEPT, accept);
            if from > 0 { request.header(RANGE, format!("bytes={from}-")) } else { request }
        };
        self.send(&request).await
    }

    /// Sends a request. If the registry requires authentication, or a token has expired, the request is repeated once
    /// with the authentication of the challenge.
    pub(super) async fn send(
        &self,
        make: &(dyn Fn(&Client) -> RequestBuilder + Send + Sync),
    ) -> Result<Response, Fault> {
        let mut is_second = false;
        loop {
            let request = make(&self.client);
            let shown = self.shown().clone();
            let request = match shown {
                Some(Shown::Token(token)) => request.bearer_auth(token),
                Some(Shown::Password) => self.with_password(request),
                None => request,
            };
            let request = request.build()?;
            let origin = request.url().origin();
            let response = self.client.execute(request).await?;
            // The target of a redirect must not name a token service: that would get the password.
            if response.status() != StatusCode::UNAUTHORIZED || is_second || response.url().origin() != origin
            {
                return good("it", response).await;
            }
            is_second = true;
            let said = response.headers().get_all(WWW_AUTHENTICATE);
            let challenge = Challenge::of(said.iter().filter_map(|value| value.to_str().ok()));
            let show = match challenge {
                Some(Challenge::Bearer { realm, service, scope }) => {
                    Shown::Token(self.token(&realm, service.as_deref(), scope.as_deref()).await?)
                }
                Some(Challenge::Basic) | None if self.auth.is_some() => Shown::Password,
                Some(Challenge::Basic) | None => return good("it", response).await,
            };
            *self.shown() = Some(show);
        }
    }

    fn shown(&self) -> MutexGuard<'_, Option<Shown>> {
        self.shown.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with_password(&self, request: RequestBuilder) -> RequestBuilder {
        match &self.auth {
            Some(RegistryAuth { username, password }) => request.basic_auth(username, Some(password)),
            None => request,
        }
    }

    async fn token(&self, realm: &str, service: Option<&str>, scope: Option<&str>) -> Result<String, Fault> {
        #[derive(Deserialize)]
        struct Token {
            token: Option<String>,
            access_token: Option<String>,
        }
        let scope = match (self.access, scope) {
            (Access::Login, _) => None,
            (Access::Pull, Some(scope)) => Some(scope.to_owned()),
            (Access::Pull, None) => Some(format!("repository:{}:pull", self.repository)),
            (Access::Push, _) => Some(format!("repository:{}:pull,push", self.repository)),
        };
        let mut asked = Vec::from_iter(scope.as_deref().map(|scope| ("scope", scope)));
        asked.extend(service.map(|service| ("service", service)));
        let request = match &self.auth {
            // A login by browser has no password, but a refresh token, with which tokens are requested.
            Some(RegistryAuth { username, password }) if username == IDENTITY => {
                asked.extend([
                    ("grant_type", "refresh_token"),
                    ("refresh_token", password),
                    ("client_id", "swarmd"),
                ]);
                let form = Url::parse_with_params("http://form", &asked).ok();
                let form = form.as_ref().and_then(Url::query).unwrap_or_default().to_owned();
                self.client.post(realm).header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(form)
            }
            _ => self.with_password(self.client.get(realm).query(&asked)),
        };
        let who = "its token service";
        let response = good(who, request.send().await?).await?;
        let status = response.status();
        let unreadable = |why: String| Fault::Status {
            who,
            status,
            words: format!(" and no token: {why}"),
            retry_after: None,
        };
        let Token { token, access_token } =
            serde_json::from_slice(&response.bytes().await?).map_err(|e| unreadable(e.to_string()))?;
        let token = token.filter(|t| !t.is_empty()).or(access_token);
        token.ok_or_else(|| unreadable("the response contains none".into()))
    }
}

/// Returns the answer if its status is a success.
async fn good(who: &'static str, response: Response) -> Result<Response, Fault> {
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let retry_after = retry_after(response.headers());
    let words = words(response).await;
    match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(Fault::Refused { who, words }),
        _ => Err(Fault::Status { who, status, words, retry_after }),
    }
}

/// Returns the error messages of the registry, each after a colon; empty if there are none, or they cannot be parsed.
async fn words(mut response: Response) -> String {
    #[derive(Deserialize)]
    struct Errors {
        errors: Vec<Error>,
    }
    #[derive(Deserialize)]
    struct Error {
        #[serde(default)]
        code: String,
        #[serde(default)]
        message: String,
    }
    let mut text = Vec::new();
    while let Ok(Some(chunk)) = response.chunk().await {
        text.extend_from_slice(&chunk);
        if text.len() > WORDS_MAX {
            return String::new();
        }
    }
    let Ok(Errors { errors }) = serde_json::from_slice(&text) else { return String::new() };
    let said = errors.iter().map(|e| if e.message.is_empty() { &e.code } else { &e.message });
    said.take(3).map(|words| format!(": {words}")).collect()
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

    #[test]
    fn a_registry_says_when_it_may_be_asked_again() {
        let after = |until: &'static str| {
            let date = "Wed, 21 Oct 2015 07:28:00 GMT";
            let headers =
                [(RETRY_AFTER, until), (DATE, date)].map(|(name, value)| (name, value.parse().unwrap()));
            retry_after(&headers.into_iter().collect())
        };
        assert_eq!(after("120"), Some(Duration::from_secs(120)));
        assert_eq!(after("Wed, 21 Oct 2015 07:29:30 GMT"), Some(Duration::from_secs(90)));
        assert_eq!(after("Wed, 21 Oct 2015 07:00:00 GMT"), None);
        assert_eq!(after("soon"), None);
    }
}
