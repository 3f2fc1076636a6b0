//! Forwards requests to tasks. A request that did not reach a task is sent to another one.

mod challenge;
mod login;
mod send;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use http::header::{
    CONNECTION, CONTENT_TYPE, HeaderMap, HeaderValue, LOCATION, RETRY_AFTER, UPGRADE, WWW_AUTHENTICATE,
};
use http::request::Parts;
use http::{Request, Response, StatusCode};
use hyper::body::{Body as _, Incoming};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use swarm_sys::lock;
use swarm_types::domain::access::Tls;
use swarm_types::domain::rule::Rules;
use tokio_util::task::TaskTracker;

use crate::access_log::Visit;
use crate::body::{self, Body};
use crate::connection::Connections;
use crate::early_response::Upload;
use crate::head::{self, Refusal};
use crate::route::{Route, Routes};

use crate::origin::{Origin, Peer};
use crate::password::{Passwords, Verdict};
use crate::{compress, path, request_rule, sticky};
use login::{Decision, Grant};
use send::{send, send_grpc};

/// Path for health checks, the same as Traefik's.
const PING: &str = "/ping";

/// Held by a request from the choice of a task until its connection is open.
pub(crate) type Choice = Arc<()>;

/// The routes of this node, and its connections to tasks.
#[derive(Debug, Default)]
pub(crate) struct Forwarder {
    /// Routes, and the requests that are choosing a task by them.
    routes: Mutex<(Arc<Routes>, Choice)>,
    pub(crate) connections: Connections,
    /// Connections with TLS. One serves only routes that check its certificate in the same way.
    secured: Mutex<BTreeMap<Tls, Arc<Connections>>>,
    /// Number of requests to login services so far.
    logins: AtomicUsize,
    /// Number of requests so far, which selects the next task.
    requests: AtomicU64,
    /// Connections that have switched to another protocol.
    switched: TaskTracker,
    passwords: Passwords,
}

impl Forwarder {
    /// Replaces the routes. Returns what the requests hold that still choose by the earlier ones.
    pub(crate) fn set_routes(&self, routes: Routes) -> Choice {
        let tasks: BTreeSet<SocketAddr> = routes.targets().collect();
        let avoided = routes.avoided.clone();
        let (_, before) = std::mem::replace(&mut *lock(&self.routes), (Arc::new(routes), Choice::default()));
        self.connections.keep_only(&tasks);
        self.connections.outliers.update(&tasks, avoided);
        lock(&self.secured).clear();
        before
    }

    pub(crate) fn routes(&self) -> Arc<Routes> {
        Arc::clone(&lock(&self.routes).0)
    }

    /// Answers a request on the port of HTTP: leads the client to HTTPS.
    pub(crate) fn redirect<B>(&self, request: &Request<B>) -> Response<Body> {
        let host = match head::check(request) {
            Ok(host) if self.routes().has_name(&host.name) => host,
            Ok(_) => return NO_ROUTE.into(),
            Err(refusal) => return refusal.into(),
        };
        let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
        let Ok(location) = HeaderValue::from_str(&format!("https://{}{path}", host.name)) else {
            return Refusal(StatusCode::BAD_REQUEST, "malformed path").into();
        };
        let mut response = Response::new(body::empty());
        *response.status_mut() = StatusCode::PERMANENT_REDIRECT;
        response.headers_mut().insert(LOCATION, location);
        response
    }

    /// True if a request is a balancer's health check of this node. A name that a service has keeps all of its paths.
    pub(crate) fn is_ping<B>(&self, request: &Request<B>) -> bool {
        request.uri().path() == PING
            && !head::check(request).is_ok_and(|host| self.routes().has_name(&host.name))
    }

    /// True if a request that came by HTTP is from a client that uses HTTPS: a trusted balancer has decrypted it.
    pub(crate) fn is_decrypted<B>(&self, request: &Request<B>, peer: IpAddr) -> bool {
        Origin::of(request.headers(), peer, false, self.routes().trusted_proxies()).is_https
    }

    /// Answers a request with the response of a task. `is_https`: it came to the port of HTTPS.
    pub(crate) async fn answer(
        &self,
        request: Request<Upload>,
        peer: Peer,
        is_https: bool,
        visit: &mut Visit,
    ) -> Response<Body> {
        self.forward(request, peer, is_https, visit).await.unwrap_or_else(Into::into)
    }

    async fn forward(
        &self,
        mut request: Request<Upload>,
        peer: Peer,
        is_https: bool,
        visit: &mut Visit,
    ) -> Result<Response<Body>, Refusal> {
        let host = head::check(&request)?;
        login::refuse_loop(request.headers())?;
        let (routes, choice) = lock(&self.routes).clone();
        let mut origin = Origin::of(request.headers(), peer.addr, is_https, routes.trusted_proxies());
        origin.is_certain &= !peer.is_guessed;
        let route = route_of(&routes, &host.name, request.uri().path())?;
        visit.leads_to(&route.service, &host.name, origin.client);
        let rules = &route.rules;
        if rules.is_restricted() {
            Box::pin(self.admit(request.headers(), rules, &origin)).await?;
        }
        let mut grant = None;
        if let Some(service) = rules.login.as_deref() {
            let head = login::prepare(&mut request, &host, &origin, service)?;
            // In a box, so that other requests need no memory for it.
            match Box::pin(self.decide(head, service, route, &routes)).await? {
                Decision::Allow(given) => grant = Some(given),
                Decision::Deny(response) => return Ok(*response),
            }
        }
        if !rules.redirect.is_empty() {
            // Nodes may have another port for their clients, such as that of `swarmctl dev forward`.
            return Ok(lead_to(&format!("{}{}", rules.redirect, host.port()), &request));
        }
        if route.tasks.is_empty() {
            return Err(Refusal(StatusCode::SERVICE_UNAVAILABLE, "no healthy task serves this address"));
        }
        let protocol = head::upgrade(&request);
        let switching = protocol.is_some().then(|| hyper::upgrade::on(&mut request));
        let (parts, sent) = request.into_parts();
        let head = || {
            let mut head = head::for_task(&parts, &host, &origin, protocol.as_ref(), route)?;
            grant.iter().for_each(|grant| grant.add_to_request(head.headers_mut(), route));
            Ok(head)
        };
        let secured = rules.task_tls.as_deref().map(|tls| self.secured(tls));
        let connections = secured.as_deref().unwrap_or(&self.connections);
        let stays = if route.sticky { sticky::task(&parts.headers, route) } else { None };
        let others = route.order(self.draw(route, origin.client)).filter(|task| Some(*task) != stays);
        let tasks = connections.outliers.candidates(stays.into_iter().chain(others), route.sticky);
        let (task, response) = if head::is_grpc(&parts) {
            let (head, body) = (head::for_http2(head()?)?, body::of_grpc_client(sent));
            Box::pin(send_grpc(connections, tasks, choice, head, body)).await?
        } else {
            // Only such a request may be sent again if the connection breaks: the task may have received it.
            let is_repeatable = parts.method.is_safe() && sent.is_end_stream() && protocol.is_none();
            let body = if is_repeatable { None } else { Some(body::of_client(sent)) };
            send(connections, tasks, choice, head, body).await?
        };
        visit.task = Some(task);
        let mut response = self.respond(response, switching);
        if route.sticky && stays.is_none_or(|stays| stays.addr != task) {
            sticky::set(response.headers_mut(), route, task);
        }
        Ok(for_client(response, grant, rules, &parts))
    }

    /// Checks the address and the password of a client.
    async fn admit(&self, headers: &HeaderMap, rules: &Rules, origin: &Origin) -> Result<(), Refusal> {
        if !rules.sources.is_empty() && !origin.is_certain {
            return Err(Refusal(StatusCode::FORBIDDEN, "the client address could not be determined"));
        }
        if !rules.sources.is_empty() && !rules.sources.iter().any(|net| net.contains(&origin.client)) {
            return Err(Refusal(StatusCode::FORBIDDEN, "this client address is not allowed"));
        }
        if rules.users.is_empty() {
            return Ok(());
        }
        match self.passwords.check(headers, &rules.users, origin.client).await {
            Verdict::Right => Ok(()),
            Verdict::Wrong => Err(NOT_ALLOWED),
            Verdict::Busy => Err(BUSY),
        }
    }

    /// Returns the connections with this TLS.
    fn secured(&self, tls: &Tls) -> Arc<Connections> {
        let mut all = lock(&self.secured);
        Arc::clone(all.entry(tls.clone()).or_insert_with(|| Arc::new(self.connections.with_tls(tls.clone()))))
    }

    /// Returns the number that selects the first task of a request.
    fn draw(&self, route: &Route, client: IpAddr) -> u64 {
        if !route.sticky {
            return self.requests.fetch_add(1, Ordering::Relaxed);
        }
        let mut hasher = DefaultHasher::new();
        client.to_canonical().hash(&mut hasher);
        hasher.finish()
    }

    /// Returns the response for the client. `switching`: the client's connection, if it wants to switch protocols.
    fn respond(&self, mut response: Response<Incoming>, switching: Option<OnUpgrade>) -> Response<Body> {
        let protocol = response.headers().get(UPGRADE).cloned();
        head::for_one_hop(response.headers_mut());
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let (Some(client), Some(protocol)) = (switching, protocol) else {
                return Refusal(StatusCode::BAD_GATEWAY, "the task switched protocols unexpectedly").into();
            };
            let task = hyper::upgrade::on(&mut response);
            self.switched.spawn(async move {
                if let (Ok(client), Ok(task)) = tokio::join!(client, task) {
                    let (mut client, mut task) = (TokioIo::new(client), TokioIo::new(task));
                    // Ends when either side closes the connection, or fails.
                    drop(tokio::io::copy_bidirectional(&mut client, &mut task).await);
                }
            });
            response.headers_mut().insert(UPGRADE, protocol);
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("upgrade"));
        }
        response.map(body::of_task)
    }

    /// Waits until no connection that has switched protocols is open.
    pub(crate) async fn drained(&self) {
        self.switched.close();
        self.switched.wait().await;
    }
}

const NO_ROUTE: Refusal = Refusal(StatusCode::NOT_FOUND, "no service has this address");
const NOT_ALLOWED: Refusal = Refusal(StatusCode::UNAUTHORIZED, "a user name and password are required");
const BUSY: Refusal = Refusal(StatusCode::TOO_MANY_REQUESTS, "too many concurrent password checks");

/// Applies the rules of a domain to the response of a task. `request`: the head that the client has sent.
fn for_client(
    mut response: Response<Body>,
    grant: Option<Grant>,
    rules: &Rules,
    request: &Parts,
) -> Response<Body> {
    if let Some(grant) = grant {
        grant.add_to_response(response.headers_mut());
    }
    request_rule::change(response.headers_mut(), &rules.response_headers);
    match rules.compress && compress::is_accepted(&request.method, &request.headers) {
        true => compress::compress(response),
        false => response,
    }
}

/// Returns the route of a request. A path that a task could take for that of another route is refused.
fn route_of<'a>(routes: &'a Routes, host: &str, path: &str) -> Result<&'a Route, Refusal> {
    let route = routes.find(host, &path::plain(path)).ok_or(NO_ROUTE)?;
    let is_same = |path: String| routes.find(host, &path).is_some_and(|other| std::ptr::eq(other, route));
    match path::lenient(path).is_none_or(is_same) {
        true => Ok(route),
        false => Err(Refusal(StatusCode::BAD_REQUEST, "the path is ambiguous")),
    }
}

/// Leads a client to the same path of a host, by HTTPS.
fn lead_to<B>(host: &str, request: &Request<B>) -> Response<Body> {
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
    let Ok(location) = HeaderValue::from_str(&format!("https://{host}{path}")) else {
        return Refusal(StatusCode::BAD_REQUEST, "malformed path").into();
    };
    let mut response = Response::new(body::empty());
    *response.status_mut() = StatusCode::PERMANENT_REDIRECT;
    response.headers_mut().insert(LOCATION, location);
    response
}

impl From<Refusal> for Response<Body> {
    fn from(Refusal(status, text): Refusal) -> Self {
        let mut response = Response::new(body::text(format!("{status}: {text}\n")));
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        match status {
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => {
                headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
            }
            StatusCode::UNAUTHORIZED => {
                let ask = HeaderValue::from_static("Basic realm=\"restricted\", charset=\"UTF-8\"");
                headers.insert(WWW_AUTHENTICATE, ask);
            }
            _ => {}
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_protected_path_has_no_other_spelling() {
        let route = |path: &str| Route { path: path.into(), service: path.into(), ..Route::default() };
        let routes = Routes::of_name("a.example", vec![route("/admin"), route("")]);
        let find = |path: &str| route_of(&routes, "a.example", path).map(|route| route.service.as_str());
        let refused = Err(Refusal(StatusCode::BAD_REQUEST, "the path is ambiguous"));
        for (path, service) in [
            ("/admin", Ok("/admin")),
            ("/%61dmin/x", Ok("/admin")),
            ("/admin//x%2Fy;z", Ok("/admin")),
            ("/proxy/https://b.example/%2e", Ok("")),
            ("//admin", refused),
            ("/x/..;/admin", refused),
            ("/admin%2Fx", refused),
            ("/admin/../x", refused),
        ] {
            assert_eq!(find(path), service, "{path}");
        }
        let only = Routes::of_name("a.example", vec![route("/api")]);
        assert!(route_of(&only, "a.example", "/api/../x").is_err(), "the rest of the task is not served");
    }
}
