//! Passes http-01 challenges to tasks that run an ACME client of their own.
//!
//! Nodes do not know the tokens of the cluster's orders. So a token belongs to the task if the task has an answer to it.

use std::net::IpAddr;
use std::time::Duration;

use http::{Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use swarm_sys::lock;

use super::Forwarder;
use super::send::send;
use crate::origin::Origin;
use crate::{challenge, head};

/// Time limit for the task. The managers' check of a name waits longer for the node.
const PATIENCE: Duration = Duration::from_secs(2);
/// Most bytes of a response that are read.
const LONGEST: usize = 512;

impl Forwarder {
    /// Returns the answer to a request, if it is a challenge: that of the domain's task, or else the cluster's.
    pub(crate) async fn answer_challenge(&self, request: &Request<()>, client: IpAddr) -> Option<String> {
        let path = request.uri().path();
        let token = challenge::token(path)?;
        let of_task = async {
            let answer = self.task_answer(request, path, client).await?;
            // A task that answers every token would also take those of the cluster.
            let first = if token.starts_with('0') { '1' } else { '0' };
            let unknown = format!("{}{first}{}", path.strip_suffix(token)?, token.get(1..)?);
            self.task_answer(request, &unknown, client).await.is_none().then_some(answer)
        };
        tokio::time::timeout(PATIENCE, of_task).await.ok().flatten().or_else(|| challenge::answer(path))
    }

    /// Requests `path` from a task, without the client's headers. Routes with access control pass on nothing.
    async fn task_answer(&self, request: &Request<()>, path: &str, client: IpAddr) -> Option<String> {
        let host = head::check(request).ok()?;
        let (routes, choice) = lock(&self.routes).clone();
        let route = routes.find(&host.name, path)?;
        if route.rules.is_restricted() || !route.rules.redirect.is_empty() {
            return None;
        }
        let (parts, ()) = Request::get(path).body(()).ok()?.into_parts();
        let origin = Origin::of(&parts.headers, client, false, &[]);
        let head = head::for_task(&parts, &host, &origin, None, route).ok()?;
        let secured = route.rules.task_tls.as_deref().map(|tls| self.secured(tls));
        let connections = secured.as_deref().unwrap_or(&self.connections);
        let tasks = connections.outliers.candidates(route.order(0), false);
        let (_, response) = send(connections, tasks, choice, || Ok(head.clone()), None).await.ok()?;
        let body = (response.status() == StatusCode::OK).then(|| response.into_body())?;
        let bytes = Limited::new(body, LONGEST).collect().await.ok()?.to_bytes();
        let text = std::str::from_utf8(&bytes).ok()?.trim_end();
        challenge::is_answer(path, text).then(|| text.to_owned())
    }
}
