//! Single sign-on: sends the browser to the identity provider, and afterwards to the page that it had opened.

use std::time::Duration;

use http::header::{HeaderMap, HeaderValue, LOCATION};
use http::{StatusCode, Uri};
use tonic::Status;

use super::mask::Masked;
use super::{COOKIE, Logins, PATHS, Visitor, cookie, with_cookie};
use crate::request::{Response, respond};

/// Has the secret of a login in progress, and the path to return to.
const PENDING: &str = "__Host-swarmd-sso";
/// Time for a login at the provider.
const PENDING_LIFETIME: Duration = Duration::from_secs(900);
/// Most bytes of the path. A cookie has at most 4096, and needs two for each.
const LONGEST_PATH: usize = 1800;

/// What a browser brings back from the provider.
pub struct Callback {
    /// The secret with which it began.
    pub secret: String,
    /// Parameter `state`.
    pub state: String,
    /// Parameter `code`.
    pub code: String,
    /// Parameter `error`.
    pub error: String,
    /// Parameter `error_description`.
    pub error_description: String,
}

fn parameter(uri: &Uri, name: &str) -> String {
    let mut pairs = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned()).unwrap_or_default()
}

/// Returns `path` if it is a screen of the page, and otherwise the first one.
fn screen(path: &str) -> &str {
    let is_plain = path.len() <= LONGEST_PATH && path.bytes().all(|b| b.is_ascii_graphic() && b != b'#');
    if is_plain && path.starts_with('/') && !path.starts_with(PATHS) { path } else { "/" }
}

fn redirect(url: &str) -> Result<Response, Status> {
    let mut response = respond(StatusCode::SEE_OTHER, "text/plain", Default::default());
    response
        .headers_mut()
        .insert(LOCATION, HeaderValue::try_from(url).map_err(|_| Status::internal("invalid URL"))?);
    Ok(response)
}

pub(super) async fn begin(logins: &dyn Logins, uri: &Uri) -> Result<Response, Status> {
    let secret = crate::keys::secret()?;
    let value = format!("{secret}.{}", hex::encode(screen(&parameter(uri, "next"))));
    Ok(with_cookie(redirect(&logins.begin_sso(&secret).await?)?, PENDING, &value, PENDING_LIFETIME))
}

pub(super) async fn finish(
    logins: &dyn Logins,
    uri: &Uri,
    headers: &HeaderMap,
    visitor: &Visitor,
) -> Result<Response, Status> {
    let (secret, path) = cookie(headers, PENDING).and_then(|value| value.split_once('.')).unwrap_or_default();
    let [state, code, error, error_description] =
        ["state", "code", "error", "error_description"].map(|name| parameter(uri, name));
    let login = logins
        .finish_sso(
            Callback { secret: secret.to_owned(), state, code, error, error_description },
            visitor.address,
        )
        .await?;
    let path = hex::decode(path).ok().and_then(|path| String::from_utf8(path).ok()).unwrap_or_default();
    let Masked { cookie, mask } = Masked::new(&login.token)?;
    // With the host, a path such as `//other.example` stays on this site.
    let response = redirect(&format!("https://{}{}#login={mask}", visitor.host, screen(&path)))?;
    Ok(with_cookie(with_cookie(response, PENDING, "", Duration::ZERO), COOKIE, &cookie, login.lifetime))
}
