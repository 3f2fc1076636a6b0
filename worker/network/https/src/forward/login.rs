//! Sends the head of a request to the login service of its domain, as Traefik's `forwardAuth` does. Only a status of 2xx lets the
//! request through; any other response goes to the client.

use std::sync::atomic::Ordering;
use std::time::Duration;

use http::header::{
    CONTENT_LENGTH, HOST, HeaderMap, HeaderName, HeaderValue, PROXY_AUTHORIZATION, SET_COOKIE,
};
use http::{Request, Response, StatusCode, Uri};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use swarm_types::domain::access::{Check, Tls};
use swarm_types::domain::login::Login;
use tokio::net::lookup_host;
use tokio::time::timeout;
use tracing::debug;

use super::send::send;
use super::{Choice, Forwarder};
use crate::body::{self, Body};
use crate::head::{self, Host, Refusal};
use crate::origin::Origin;
use crate::request_rule;
use crate::route::{Route, Routes, Target};

/// Time limit for the response, as in Traefik.
const PATIENCE: Duration = Duration::from_secs(30);
/// Time for the body of a response that lets a request through. It is read so that the connection can be used again.
const BODY_WITHIN: Duration = Duration::from_millis(100);
/// Address of a client whose real one is not established. That of a balancer could pass for one of a trusted network.
const UNKNOWN: &str = "0.0.0.0";
/// Headers of a response that describe only itself, and that tasks therefore never get.
const OWN: [HeaderName; 2] = [CONTENT_LENGTH, HOST];

/// Header of a request to a login service whose name may lead back to a node.
const MARK: &str = "swarm-login-request";

const LOOP: Refusal = Refusal(StatusCode::BAD_GATEWAY, "the authentication service has no domain");
const NO_ANSWER: Refusal = Refusal(StatusCode::BAD_GATEWAY, "the authentication service did not respond");
const MALFORMED: Refusal = Refusal(StatusCode::BAD_REQUEST, "malformed path");

/// Decision of a login service.
pub(super) enum Decision {
    Allow(Grant),
    /// The client gets this response.
    Deny(Box<Response<Body>>),
}

/// Headers with which a login service has let a request through.
pub(super) struct Grant {
    for_task: Vec<(HeaderName, HeaderValue)>,
    /// Values of `Set-Cookie` for the client.
    cookies: Vec<HeaderValue>,
}

/// Returns the head that the login service gets, without its own path, and removes from the request the headers that only the
/// login service may set.
pub(super) fn prepare<B>(
    request: &mut Request<B>,
    host: &Host,
    origin: &Origin,
    login: &Login,
) -> Result<Request<()>, Refusal> {
    // The login service may have another rule for `/public/../admin` than for `/admin`.
    if crate::path::leads_up(request.uri().path()) {
        return Err(Refusal(StatusCode::BAD_REQUEST, "the path is ambiguous"));
    }
    let mut headers = head::without_forged(request.headers());
    // It is meant for the proxy, and Authelia reads passwords in it. Tasks never get it.
    if let Some(credentials) = request.headers().get(PROXY_AUTHORIZATION) {
        headers.insert(PROXY_AUTHORIZATION, credentials.clone());
    }
    let is_wanted =
        |name: &str| login.request_headers.is_empty() || login.request_headers.iter().any(|own| own == name);
    // Authelia takes `X-Original-URL` for the address of the request.
    remove(&mut headers, |name| !is_wanted(name) || name.replace('_', "-").starts_with("x-original-"));
    headers.remove(CONTENT_LENGTH);
    let client = if origin.is_certain { origin.client.to_string() } else { UNKNOWN.to_owned() };
    let (client, authority) = (client.as_str(), login.url.authority());
    // Not the host or path that a balancer names: a client may have written them, and they select the rule of the login service.
    let forwarded_host = format!("{}{}", host.name, host.port());
    for (name, value) in [
        ("host", authority.as_str()),
        ("x-forwarded-for", client),
        ("x-real-ip", client),
        ("x-forwarded-method", request.method().as_str()),
        ("x-forwarded-proto", if origin.is_https { "https" } else { "http" }),
        ("x-forwarded-host", forwarded_host.as_str()),
        ("x-forwarded-uri", request.uri().path_and_query().map_or("/", |target| target.as_str())),
    ] {
        headers.insert(name, HeaderValue::from_bytes(value.as_bytes()).map_err(|_| MALFORMED)?);
    }
    remove(request.headers_mut(), |name| login.sets(name));
    let mut head = Request::new(());
    *head.headers_mut() = headers;
    Ok(head)
}

/// Refuses a request that a node has sent to a login service. The site of a wildcard would decide in its place, or call itself
/// without end.
pub(super) fn refuse_loop(headers: &HeaderMap) -> Result<(), Refusal> {
    if headers.contains_key(MARK) { Err(LOOP) } else { Ok(()) }
}

fn remove(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    let names: Vec<HeaderName> = headers.keys().filter(|name| is_unwanted(name.as_str())).cloned().collect();
    for name in names {
        headers.remove(name);
    }
}

impl Forwarder {
    /// Returns the decision of the login service of a route on a head from [`prepare`].
    pub(super) async fn decide(
        &self,
        head: Request<()>,
        login: &Login,
        route: &Route,
        routes: &Routes,
    ) -> Result<Decision, Refusal> {
        let response = timeout(PATIENCE, self.call(head, login, route, routes)).await.ok().flatten();
        let mut response =
            response.filter(|response| !response.status().is_informational()).ok_or(NO_ANSWER)?;
        head::for_one_hop(response.headers_mut());
        if !response.status().is_success() {
            return Ok(Decision::Deny(Box::new(response.map(body::of_task))));
        }
        let grant = Grant::of(response.headers(), login);
        let mut rest = response.into_body();
        let _read = timeout(BODY_WITHIN, async { while let Some(Ok(_)) = rest.frame().await {} }).await;
        Ok(Decision::Allow(grant))
    }

    async fn call(
        &self,
        mut head: Request<()>,
        login: &Login,
        route: &Route,
        routes: &Routes,
    ) -> Option<Response<Incoming>> {
        let url = &login.url;
        let check = if login.is_insecure { Check::Insecure } else { Check::Authority };
        let mut tls = url.is_https.then(|| Tls { name: url.host.clone(), check });
        let mut target = url.target.clone();
        let path = url.target.split('?').next().unwrap_or_default();
        let mut tasks: Vec<Target> = if url.service().is_some() {
            route.login_tasks.clone()
        } else if let Some(own) = routes.find_exact(&url.host, path).filter(|_| url.has_usual_port()) {
            // The path of the login service is missing, and the site itself would answer. The tasks of a redirect get no
            // requests by this name.
            if own.rules.login.is_some() || !own.rules.redirect.is_empty() {
                return None;
            }
            // On the way through a node, the headers that describe the request would be replaced.
            tls = own.rules.task_tls.as_deref().cloned();
            target = request_rule::target(own, &url.target, &mut HeaderMap::new());
            own.tasks.clone()
        } else {
            if routes.has_name(&url.host) {
                head.headers_mut().insert(MARK, HeaderValue::from_static("1"));
            }
            let addrs = lookup_host((url.host.clone(), url.port)).await.ok()?;
            addrs.map(|addr| Target { addr, weight: 1 }).collect()
        };
        let first = self.logins.fetch_add(1, Ordering::Relaxed).checked_rem(tasks.len()).unwrap_or(0);
        tasks.rotate_left(first);
        let tasks = self.connections.outliers.candidates(tasks.into_iter(), false);
        *head.uri_mut() = target.parse::<Uri>().ok()?;
        let secured = tls.map(|tls| self.secured(&tls));
        let connections = secured.as_deref().unwrap_or(&self.connections);
        match send(connections, tasks, Choice::default(), || Ok(head.clone()), None).await {
            Ok((_, response)) => Some(response),
            Err(Refusal(_, reason)) => {
                debug!(login.host = url.host.as_str(), reason, "authentication service did not respond");
                None
            }
        }
    }
}

impl Grant {
    fn of(headers: &HeaderMap, login: &Login) -> Grant {
        let for_task = headers.iter().filter(|(name, _)| login.sets(name.as_str()) && !OWN.contains(name));
        let cookies = headers.get_all(SET_COOKIE).iter();
        let cookies =
            cookies.filter(|value| login.cookies.iter().any(|name| name.as_bytes() == cookie_name(value)));
        Grant {
            for_task: for_task.map(|(name, value)| (name.clone(), value.clone())).collect(),
            cookies: cookies.cloned().collect(),
        }
    }

    /// Adds the headers to those that a task gets.
    pub(super) fn add_to_request(&self, headers: &mut HeaderMap, route: &Route) {
        for (name, _) in &self.for_task {
            headers.remove(name);
        }
        for (name, value) in &self.for_task {
            headers.append(name.clone(), value.clone());
        }
        // `request-header=` has the last word.
        request_rule::change(headers, &route.rules.request_headers);
    }

    /// Adds the cookies to the response of a task, in the place of its own with the same names.
    pub(super) fn add_to_response(self, headers: &mut HeaderMap) {
        if self.cookies.is_empty() {
            return;
        }
        let is_other =
            |own: &&HeaderValue| self.cookies.iter().all(|new| cookie_name(new) != cookie_name(own));
        let kept: Vec<HeaderValue> = headers.get_all(SET_COOKIE).iter().filter(is_other).cloned().collect();
        headers.remove(SET_COOKIE);
        for cookie in kept.into_iter().chain(self.cookies) {
            headers.append(SET_COOKIE, cookie);
        }
    }
}

fn cookie_name(value: &HeaderValue) -> &[u8] {
    value.as_bytes().split(|b| *b == b'=').next().unwrap_or_default().trim_ascii()
}
