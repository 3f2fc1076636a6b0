//! Enforces the rights of users by the table in `swarm_proto::rights`. The manager that gets a call checks its row; the
//! one that answers it also keeps it within the user's stacks or away from the hosts, and removes secrets from the response.

mod host;
mod redact;
mod request;
mod response;

use std::convert::Infallible;
use std::sync::Arc;

use futures::future::Either;
use http::{Extensions, HeaderValue, Uri};
use swarm_manager_core::control::{host_limit, stack_limit};
use swarm_manager_core::store::{Draft, View};
use swarm_proto::callers::Caller;
use swarm_proto::rights::{self, InStacks};
use swarm_types::rights::Rights;
use swarm_types::time::Timestamp;
use tonic::Status;
use tower::{Service, ServiceExt, service_fn};

use crate::call::authorize::Membership;
use crate::call::gate::{Keeper, Request, Response};
use crate::call::peer::Peer;
use crate::call::serve::Calls;
use crate::monitoring::task_access::first_message;
use crate::raft::state::ClusterState;
pub(crate) use redact::without_arguments;

/// Beginning of the path of a forwarded call with limited rights, which follow it. Unlike a header, it cannot be
/// overlooked: an unknown path is refused.
const LIMITED: &str = "/limited/";
/// Arguments can make `ps` print the environments of processes.
const LIST_PROCESSES: &str = "/swarm.v1.NodeApi/ListProcesses";
/// Header of a forwarded call without [`KeepsLabels`]. A client that sends it only gets less.
const REDACT_LABELS: &str = "swarm-redact-labels";

/// Marks a call from the socket for viewers. A Traefik there needs the labels with the hashes of passwords.
#[derive(Clone, Copy)]
struct KeepsLabels;

tokio::task_local! {
    /// Rights of the user whose command runs, if they are limited to stacks or kept from the hosts. A task that the command spawns
    /// has them only with [`inherit`].
    static CONFINED: Rights;
}

/// Returns the rights of a caller if they are limited: by its socket, the manager that has forwarded it, or its certificate.
fn of_call(extensions: &Extensions) -> Option<&Rights> {
    let identity = extensions.get::<Peer>().and_then(|peer| peer.identity.as_ref());
    let rights = extensions.get::<Rights>().or(identity.map(|identity| &identity.rights));
    rights.filter(|rights| rights.is_limited())
}

/// Checks the row of a call.
pub(crate) fn check(request: &Request) -> Result<(), Status> {
    check_path(request.extensions(), request.uri().path())
}

/// Checks that the caller of a request with these extensions may call the RPC with this path.
pub(crate) fn check_path(extensions: &Extensions, path: &str) -> Result<(), Status> {
    let Some(limited) = of_call(extensions) else { return Ok(()) };
    rights::check(path, limited).map(drop).map_err(Status::permission_denied)
}

/// Returns the rights of the user whose call runs in this task, if they are limited to stacks.
pub(crate) fn stacks() -> Option<Rights> {
    confinement().filter(|rights| !rights.stacks().is_empty())
}

/// Returns the rights of the user whose call runs in this task, if its changes need a [check](confine).
pub(crate) fn confinement() -> Option<Rights> {
    CONFINED.try_with(Rights::clone).ok()
}

/// Returns `work` with the rights of the user whose call runs in this task, for another task.
pub(crate) fn inherit<T>(work: impl Future<Output = T>) -> impl Future<Output = T> {
    match confinement() {
        Some(rights) => Either::Left(CONFINED.scope(rights, work)),
        None => Either::Right(work),
    }
}

/// Completes and checks the changes of a user with these rights. Returns the reason for a refusal.
pub(crate) fn confine(draft: &mut Draft, rights: &Rights) -> Result<(), String> {
    let checked = match rights.is_kept_from_hosts() {
        true => host_limit::check(draft),
        false => {
            stack_limit::mark(draft);
            stack_limit::name_rule::label_volumes(draft, rights);
            stack_limit::check(draft, rights)
        }
    };
    checked.map_err(|why| refusal(rights, &why))
}

/// Returns an empty draft for the command that runs in this task.
pub(crate) fn draft(state: &ClusterState, now: Timestamp) -> Draft {
    let mut draft = Draft::new(state.view(), now);
    if stacks().is_some() {
        draft.set_by_stack_user();
    }
    draft
}

/// Completes and checks the changes of the command that runs in this task.
pub(crate) fn check_changes(draft: &mut Draft) -> Result<(), Status> {
    if let Some(rights) = confinement() {
        confine(draft, &rights).map_err(Status::permission_denied)?;
    }
    if super::author::is_web_login() {
        swarm_manager_core::web::harm::check(draft).map_err(|e| super::status::denied(&e))?;
    }
    Ok(())
}

fn refusal(rights: &Rights, why: &str) -> String {
    let advice = ": ask an admin to do it, or for a certificate with --host-access";
    format!("with the permissions `{rights}`, {why}{}", if rights.is_kept_from_hosts() { advice } else { "" })
}

fn beyond(rights: &Rights, why: &str) -> Status {
    Status::permission_denied(refusal(rights, why))
}

/// Adds the caller's rights to a call that is forwarded.
pub(crate) fn pass_on(request: &mut Request) -> Result<(), Status> {
    let Some(rights) = of_call(request.extensions()) else { return Ok(()) };
    let uri = format!("{LIMITED}{rights}{}", request.uri().path()).parse::<Uri>();
    *request.uri_mut() =
        uri.map_err(|e| Status::internal(format!("forward the caller's permissions: {e}")))?;
    if request.extensions().get::<KeepsLabels>().is_none() {
        request.headers_mut().insert(REDACT_LABELS, HeaderValue::from_static("1"));
    }
    Ok(())
}

/// Takes the rights out of a call that a manager has forwarded. Any other call keeps its path, which is in no table.
pub(crate) fn receive(request: &mut Request) {
    let is_manager = request.extensions().get::<Peer>().is_some_and(|peer| peer.caller == Caller::Manager);
    if is_manager && let Some((rights, uri)) = split(request.uri().path()) {
        request.extensions_mut().insert(rights);
        *request.uri_mut() = uri;
        if !request.headers().contains_key(REDACT_LABELS) {
            request.extensions_mut().insert(KeepsLabels);
        }
    }
}

/// Returns the path of the RPC, also for a forwarded call whose rights have not been taken out yet. Checks nothing.
pub(crate) fn rpc_path(path: &str) -> &str {
    parts(path).map_or(path, |(_, rpc)| rpc)
}

fn parts(path: &str) -> Option<(&str, &str)> {
    let rest = path.strip_prefix(LIMITED)?;
    Some(rest.split_at(rest.find('/')?))
}

fn split(path: &str) -> Option<(Rights, Uri)> {
    let (rights, path) = parts(path)?;
    Some((rights.parse().ok()?, path.parse().ok()?))
}

/// Returns services whose callers have the rights of a viewer.
pub fn as_viewer(calls: Calls) -> Calls {
    Calls::new(service_fn(move |mut request: Request| {
        request.extensions_mut().insert(Rights::viewer());
        request.extensions_mut().insert(KeepsLabels);
        confined(calls.clone(), request, None)
    }))
}

/// Lets `calls` answer a call within the rights of its caller. Without `members`, no object belongs to a stack.
///
/// # Errors
/// None: a refusal is a response.
pub async fn confined(
    calls: Calls,
    request: Request,
    members: Option<Arc<dyn Membership>>,
) -> Result<Response, Infallible> {
    within(request, members, Some(calls.clone()), move |request| calls.oneshot(request)).await
}

/// `own`: the API of this node, if that answers the call.
async fn within<E, F>(
    request: Request,
    members: Option<Arc<dyn Membership>>,
    own: Option<Calls>,
    call: impl FnOnce(Request) -> F,
) -> Result<Response, E>
where
    F: Future<Output = Result<Response, E>>,
{
    let limited = of_call(request.extensions()).cloned();
    let Some(rights) = limited else { return call(request).await };
    let scope = Scope { rights, members };
    let admitted = async {
        let (request, filter) = scope.admit(request).await?;
        Ok::<_, Status>((Box::pin(host::admit(&scope, own, request)).await?, filter))
    };
    let (request, filter) = match admitted.await {
        Ok(admitted) => admitted,
        Err(status) => return Ok(status.into_http()),
    };
    let keeps_labels = request.extensions().get::<KeepsLabels>().is_some();
    let redaction = redact::filter(request.uri().path(), &scope.rights, keeps_labels);
    // The renewal of the user's own certificate changes the cluster's list of them.
    let is_whole =
        scope.rights.stacks().is_empty() || request.uri().path().ends_with("/RenewAdminCertificate");
    let mut response = match is_whole && !scope.rights.is_kept_from_hosts() {
        true => call(request).await?,
        false => CONFINED.scope(scope.rights.clone(), call(request)).await?,
    };
    if let Some(filter) = filter.filter(|_| !is_whole) {
        response = response::filtered(response, move |message| filter(&scope, message));
    }
    Ok(match redaction {
        Some(redaction) => response::filtered(response, redaction),
        None => response,
    })
}

/// Limited rights, and the state in which their objects are looked up.
struct Scope {
    rights: Rights,
    members: Option<Arc<dyn Membership>>,
}

impl Scope {
    fn view(&self) -> View {
        self.members.as_ref().map(|members| members.view()).unwrap_or_default()
    }

    /// Returns the call if it is allowed, with the filter for its response.
    async fn admit(&self, call: Request) -> Result<(Request, Option<response::Filter>), Status> {
        let path = call.uri().path().to_owned();
        let in_stacks = rights::check(&path, &self.rights).map_err(Status::permission_denied)?;
        let rpc = path.strip_prefix("/swarm.v1.").unwrap_or_default();
        let filter = response::filter(rpc);
        if in_stacks == InStacks::Listed && filter.is_none() {
            return Err(request::no_rule(rpc));
        }
        // A watch or a list of tasks may name a service.
        let is_named = in_stacks == InStacks::Named
            || (in_stacks == InStacks::Listed && ["Control/Watch", "Control/ListTasks"].contains(&rpc));
        if !is_named && path != LIST_PROCESSES {
            return Ok((call, filter));
        }
        let (parts, body) = call.into_parts();
        let (first, body) = first_message(body).await?;
        if path == LIST_PROCESSES {
            request::check_ps(&self.rights, &first)?;
        }
        if is_named {
            request::check(self, rpc, &first)?;
        }
        Ok((Request::from_parts(parts, body), filter))
    }
}

/// Keeps the calls that this manager answers within the rights of their callers.
#[derive(Clone)]
pub(crate) struct Confine {
    pub(crate) members: Arc<dyn Membership>,
}

impl Keeper for Confine {
    async fn answer<S>(self, mut service: S, request: Request) -> Result<Response, S::Error>
    where
        S: Service<Request, Response = Response, Future: Send, Error: Send> + Send,
    {
        within(request, Some(self.members), None, move |request| service.call(request)).await
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use swarm_proto::callers;
    use swarm_proto::rights::RIGHTS;
    use tonic::body::Body;

    use super::*;

    #[test]
    fn every_row_for_stacks_has_its_rule() {
        let scope = Scope { rights: "operator,stack=shop".parse().unwrap(), members: None };
        for (path, _, in_stacks) in RIGHTS {
            let rpc = path.strip_prefix("/swarm.v1.").unwrap();
            let refusal = request::check(&scope, rpc, &Bytes::new()).err();
            let has_rule = refusal.is_none_or(|status| status.message() != request::no_rule(rpc).message());
            assert!(*in_stacks != InStacks::Named || has_rule, "{path} is not in request::check");
            assert!(
                *in_stacks != InStacks::Listed || response::filter(rpc).is_some(),
                "{path} has no filter"
            );
        }
    }

    #[test]
    fn forwarded_rights_are_in_a_path_that_no_table_has() {
        const PATH: &str = "/swarm.v1.Control/ListServices";
        let rights: Rights = "operator,no-exec,stack=shop".parse().unwrap();
        let mut request = http::Request::builder().uri(PATH).body(Body::empty()).unwrap();
        request.extensions_mut().insert(rights.clone());
        pass_on(&mut request).unwrap();
        assert!(!callers::allowed(request.uri().path(), Caller::Manager));
        request.extensions_mut().clear();
        request.extensions_mut().insert(Peer::local());
        receive(&mut request);
        assert_ne!(request.uri().path(), PATH, "only managers forward");
        request.extensions_mut().insert(Peer { caller: Caller::Manager, ..Peer::local() });
        receive(&mut request);
        assert_eq!((request.uri().path(), of_call(request.extensions())), (PATH, Some(&rights)));
    }
}
