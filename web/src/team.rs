//! Login at a domain: a cookie with a token that the managers check, under a [mask]. The server stores nothing, so any of its tasks serves any browser.

pub(crate) mod mask;
mod refusal;
mod sso;

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use futures::future::BoxFuture;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use serde_json::json;
use swarm_types::web::sso::CALLBACK;
use tonic::{Code, Status};

use crate::User;
use crate::limit::{self, Attempts, Slot, Slots};
use crate::request::{Response, refuse, respond};
use mask::Masked;
use refusal::Refusal;
pub use sso::Callback;

/// Beginning of the paths that [`Team::answer`] serves.
pub(crate) const PATHS: &str = "/login/";
/// With this prefix, a browser lets no sibling domain set the cookie.
const COOKIE: &str = "__Host-swarmd";
const MOST_BODY_BYTES: usize = 1024;
/// Time limit for the body of a request, and for the managers' answer.
const PATIENCE: Duration = Duration::from_secs(30);
/// Most requests of one address and of all addresses whose login is not verified yet.
const MOST_UNVERIFIED: (usize, usize) = (64, 1024);
/// Most tabs of one user and of all users.
pub(crate) const MOST_TABS: (usize, usize) = (32, 1024);

/// A login that the managers have created.
pub struct NewLogin {
    /// Its secret.
    pub token: String,
    /// Time until it expires.
    pub lifetime: Duration,
}

/// The managers, as the server reaches them without a login. `Unauthenticated` means that they refuse the token.
pub trait Logins: Send + Sync + 'static {
    /// Uses up an invitation.
    fn accept<'a>(&'a self, invitation: &'a str, address: IpAddr) -> BoxFuture<'a, Result<NewLogin, Status>>;

    /// True if there is an identity provider.
    fn has_sso(&self) -> BoxFuture<'_, Result<bool, Status>>;

    /// Returns the provider's URL for the browser that keeps this secret.
    fn begin_sso<'a>(&'a self, secret: &'a str) -> BoxFuture<'a, Result<String, Status>>;

    /// Logs in a browser that returns from the provider.
    fn finish_sso(&self, callback: Callback, address: IpAddr) -> BoxFuture<'_, Result<NewLogin, Status>>;

    /// Returns the user of a token, with a new certificate.
    fn user<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<User, Status>>;

    /// Ends the login of a token.
    fn log_out<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<(), Status>>;
}

/// What a request says about its browser.
#[derive(Debug, Clone)]
pub(crate) struct Visitor {
    /// The domain, with a port if the browser uses one.
    pub(crate) host: String,
    pub(crate) cookie: String,
    pub(crate) address: IpAddr,
}

impl Visitor {
    pub(crate) fn of(headers: &HeaderMap) -> Visitor {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        Visitor {
            host: text("host").to_owned(),
            cookie: cookie(headers, COOKIE).unwrap_or_default().to_owned(),
            // The node's proxy overwrites this header.
            address: text("x-real-ip").parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
        }
    }
}

/// Returns the value of a cookie. Those of sibling domains arrive in the same header, and may have any bytes.
fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let pairs = headers.get_all(header::COOKIE).iter().flat_map(|line| line.as_bytes().split(|b| *b == b';'));
    pairs
        .filter_map(|pair| str::from_utf8(pair.trim_ascii()).ok())
        .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

fn with_cookie(mut response: Response, name: &str, value: &str, lifetime: Duration) -> Response {
    let text =
        format!("{name}={value}; Max-Age={}; Path=/; Secure; HttpOnly; SameSite=Lax", lifetime.as_secs());
    if let Ok(value) = HeaderValue::try_from(text) {
        response.headers_mut().append(header::SET_COOKIE, value);
    }
    response
}

/// Refuses requests of other sites. Browsers send the cookie with those of sibling domains, whatever `SameSite` is.
pub(crate) fn check_source(
    headers: &HeaderMap,
    visitor: &Visitor,
    needs_origin: bool,
) -> Result<(), &'static str> {
    // A port of its own is open on every node, so the interface has more addresses than the one in its links.
    let hosts = [&visitor.host, &Visitor::of(headers).host];
    match headers.get(header::ORIGIN) {
        Some(origin) if hosts.iter().any(|host| *origin == format!("https://{host}")) => Ok(()),
        None if !needs_origin => Ok(()),
        _ => Err("Requests from other origins are not allowed."),
    }
}

/// The logins of a server, with their limits.
pub(crate) struct Team {
    logins: Box<dyn Logins>,
    /// See [`Server::for_team`](crate::Server::for_team).
    own_host: Option<String>,
    attempts: Attempts,
    unverified: Slots,
    tabs: Slots,
}

impl Team {
    pub(crate) fn new(logins: impl Logins, own_host: Option<String>) -> Team {
        let (attempts, unverified, tabs) = Default::default();
        Team { logins: Box::new(logins), own_host, attempts, unverified, tabs }
    }

    /// Returns the browser of a request that `peer` has sent.
    pub(crate) fn visitor(&self, headers: &HeaderMap, peer: Option<IpAddr>) -> Visitor {
        let claimed = Visitor::of(headers);
        let Some(host) = self.own_host.clone() else { return claimed };
        // No proxy of ours has checked the headers, and that of the team may have replaced the host.
        Visitor { host, address: peer.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), ..claimed }
    }

    /// Returns the permission for a request whose login is not verified yet.
    pub(crate) fn begin(&self, visitor: &Visitor) -> Option<Slot> {
        self.unverified.take(
            &limit::client(visitor.address).to_string(),
            MOST_UNVERIFIED.0,
            MOST_UNVERIFIED.1,
        )
    }

    /// Returns the user of a new tab, and the tab's slot.
    pub(crate) async fn admit(&self, visitor: &Visitor, mask: &str) -> Result<(User, Slot), Status> {
        let token = mask::token(&visitor.cookie, mask).ok_or_else(|| Status::unauthenticated(""))?;
        let user = within(self.logins.user(&token)).await?;
        let tab = self.tabs.take(&user.name, MOST_TABS.0, MOST_TABS.1);
        Ok((user, tab.ok_or_else(|| Status::resource_exhausted("Too many tabs are open: close some"))?))
    }

    /// Answers a request under [`PATHS`], whose origin has been checked.
    pub(crate) async fn answer(&self, request: Request<Incoming>, visitor: &Visitor) -> Response {
        // Each login screen asks this.
        let is_free = request.uri().path() == "/login/methods";
        let Some(_slot) = self.begin(visitor).filter(|_| is_free || self.attempts.admit(visitor.address))
        else {
            return too_many();
        };
        let is_navigation = request.method() == Method::GET && !is_free;
        let done = || respond(StatusCode::NO_CONTENT, "text/plain", Default::default());
        let result = match (request.method().clone(), request.uri().path()) {
            (Method::POST, "/login/invitation") => within(self.accept(request, visitor.address)).await,
            (Method::POST, "/login/end") => {
                // The browser may be another person's, so it loses its cookie in any case.
                let answer = match within(self.log_out(request, visitor)).await {
                    Err(status) if status.code() != Code::Unauthenticated => refuse(
                        StatusCode::ACCEPTED,
                        "This browser is logged out. The managers are not responding, so they list its login until it expires.",
                    ),
                    _ => done(),
                };
                Ok(with_cookie(answer, COOKIE, "", Duration::ZERO))
            }
            (Method::GET, "/login/methods") => within(self.logins.has_sso()).await.map(|has_sso| {
                respond(StatusCode::OK, "application/json", json!({ "hasSso": has_sso }).to_string().into())
            }),
            (Method::GET, "/login/sso") => within(sso::begin(&*self.logins, request.uri())).await,
            (Method::GET, CALLBACK) => {
                within(sso::finish(&*self.logins, request.uri(), request.headers(), visitor)).await
            }
            _ => Ok(refuse(StatusCode::NOT_FOUND, "No such file.")),
        };
        result.unwrap_or_else(|status| match is_navigation {
            true => Refusal::of(&status).page(&visitor.host),
            false => Refusal::of(&status).text(),
        })
    }

    /// Answers with the mask of the new login.
    async fn accept(&self, request: Request<Incoming>, address: IpAddr) -> Result<Response, Status> {
        let invitation =
            body(request).await.ok_or_else(|| Status::unauthenticated("the link is too long"))?;
        let login = self.logins.accept(&invitation, address).await?;
        let Masked { cookie, mask } = Masked::new(&login.token)?;
        Ok(with_cookie(respond(StatusCode::OK, "text/plain", mask.into()), COOKIE, &cookie, login.lifetime))
    }

    async fn log_out(&self, request: Request<Incoming>, visitor: &Visitor) -> Result<(), Status> {
        let token = body(request).await.and_then(|mask| mask::token(&visitor.cookie, &mask));
        self.logins.log_out(&token.ok_or_else(|| Status::unauthenticated(""))?).await
    }
}

async fn body(request: Request<Incoming>) -> Option<String> {
    let body = Limited::new(request.into_body(), MOST_BODY_BYTES).collect().await.ok()?;
    Some(String::from_utf8_lossy(&body.to_bytes()).into_owned())
}

pub(crate) fn too_many() -> Response {
    refuse(StatusCode::TOO_MANY_REQUESTS, "Too many attempts from your address. Try again in a minute.")
}

async fn within<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    tokio::time::timeout(PATIENCE, call)
        .await
        .unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")))
}
