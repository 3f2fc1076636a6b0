//! The author of a call: determined by the manager that the caller is connected to, passed on to the leader in a header,
//! and stored with each entry of the log that the call writes.

use std::sync::Arc;

use http::HeaderValue;
use prost::Message;
use swarm_manager_core::control::history;
use swarm_manager_core::store::{Draft, View};
use swarm_manager_core::web::login;
use swarm_proto::callers::Caller;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::service::version::Author;
use swarm_types::time::Timestamp;
use tower::{Service, ServiceExt};

use crate::call::gate::{Keeper, Request, Response};
use crate::call::peer::Peer;
use crate::call::serve::Calls;
use crate::codec;
use crate::monitoring::task_access::USER;
use crate::shared::Shared;

/// Header of a forwarded call: its author as a message, in hexadecimal, because names of accounts may have any letter.
const HEADER: &str = "swarm-author";
/// Calls that have an author.
const PATHS: [&str; 4] =
    ["/swarm.v1.Control/", "/swarm.v1.NodeApi/", "/swarm.v1.Ca/JoinCluster", "/swarm.v1.WebAdmin/"];
/// Machine of the users of the web interface. The record of a login has the address of its browser.
const WEB: &str = "web";

tokio::task_local! {
    /// Author of the call that the task answers.
    static AUTHOR: Author;
    /// True if a login of the web interface has made it. The author cannot tell: a node may be named like [`WEB`].
    static IS_OF_LOGIN: bool;
}

/// Name of the account of a client on a local socket.
#[derive(Clone)]
struct LocalUser(String);

/// Name of the user whose login has made a call. Its certificate only has the ID of the login.
#[derive(Clone)]
pub(crate) struct WebUser(pub(crate) String);

/// Returns services whose calls count as those of this account of the machine.
pub fn calls_of_local_user(name: String, calls: Calls) -> Calls {
    let user = LocalUser(name);
    Calls::new(calls.map_request(move |mut request: Request| {
        request.extensions_mut().insert(user.clone());
        request
    }))
}

/// Returns the author of the present call; an empty one in the manager's own work.
fn current() -> Author {
    AUTHOR.try_with(Author::clone).unwrap_or_default()
}

/// True if a login of the web interface has made the present call.
pub(crate) fn is_web_login() -> bool {
    IS_OF_LOGIN.try_with(|is_of_login| *is_of_login).unwrap_or(false)
}

/// Returns `work` with the author of the present call, for another task.
pub(crate) fn inherit<F: Future>(work: F) -> tokio::task::futures::TaskLocalFuture<Author, F> {
    AUTHOR.scope(current(), work)
}

/// Returns `work` as that of a user of the web interface.
pub(crate) fn as_web_user<F: Future>(
    user: &str,
    work: F,
) -> tokio::task::futures::TaskLocalFuture<Author, F> {
    AUTHOR.scope(Author { user: user.to_owned(), machine: WEB.into() }, work)
}

/// Encodes the result of a command as an entry of the log, with its author and the new versions of services.
pub(crate) fn entry(mut draft: Draft) -> Vec<u8> {
    history::record(&mut draft, &current(), |spec| v1::ServiceSpec::from(spec).encoded_len());
    attach(codec::encode(&draft.into_transaction()))
}

/// Adds the author of the present call to an entry of the log.
pub(crate) fn attach(mut entry: Vec<u8>) -> Vec<u8> {
    let author = current();
    if author != Author::default() {
        // Protocol Buffers merge messages that follow one another.
        let more = v1::Transaction { author: Some((&author).into()), ..Default::default() };
        entry.extend(more.encode_to_vec());
    }
    entry
}

/// Determines the author of each call.
#[derive(Clone)]
pub(crate) struct Identify(pub(crate) Arc<Shared>);

impl Keeper for Identify {
    async fn answer<S>(self, mut service: S, mut request: Request) -> Result<Response, S::Error>
    where
        S: Service<Request, Response = Response, Future: Send, Error: Send> + Send,
    {
        if !PATHS.iter().any(|prefix| request.uri().path().starts_with(prefix)) {
            return service.call(request).await;
        }
        let author = identify(&mut request, &self.0.state.view(), &self.0.node);
        let certificate = super::admin_certificate::of_call(request.extensions(), request.headers());
        let is_of_login = certificate.is_some_and(|one| swarm_types::web::login_id(&one.node).is_some());
        let answer = service.call(request);
        AUTHOR.scope(author, IS_OF_LOGIN.scope(is_of_login, answer)).await
    }
}

/// Returns the author of a call to the manager `own`, and puts it in the place of the headers that a client has sent.
fn identify(request: &mut Request, view: &View, own: &NodeId) -> Author {
    let Some(peer) = request.extensions().get::<Peer>().cloned() else { return Author::default() };
    let address = peer.remote.map(|addr| addr.ip().to_canonical().to_string());
    let author = match (peer.caller, &peer.identity, address) {
        (Caller::Manager, Some(manager), _) => forwarded(request, view, &manager.node),
        (Caller::Admin, Some(admin), Some(machine)) => {
            match login::of_certificate(view, &admin.node, Timestamp::ZERO) {
                Some(login) => {
                    request.extensions_mut().insert(WebUser(login.user.clone()));
                    Author { user: login.user.clone(), machine: WEB.into() }
                }
                None => Author { user: admin.node.to_string(), machine },
            }
        }
        (_, _, Some(machine)) => Author { user: String::new(), machine },
        (_, _, None) => {
            let user = request.extensions().get::<LocalUser>().map(|user| user.0.clone());
            Author { user: user.unwrap_or_default(), machine: view.node_name(own) }
        }
    };
    if peer.caller != Caller::Manager {
        request.headers_mut().remove(USER);
    }
    let text = hex::encode(v1::Author::from(&author).encode_to_vec());
    let value = HeaderValue::try_from(text).expect("hexadecimal digits are valid in a header");
    request.headers_mut().insert(HEADER, value);
    author
}

/// Returns the author of a call that `manager` has forwarded.
fn forwarded(request: &Request, view: &View, manager: &NodeId) -> Author {
    let bytes = request.headers().get(HEADER).and_then(|text| hex::decode(text.as_bytes()).ok());
    if let Some(author) = bytes.and_then(|bytes| v1::Author::decode(&bytes[..]).ok()) {
        return author.into();
    }
    let user = request.headers().get(USER).and_then(|user| user.to_str().ok()).unwrap_or_default();
    Author { user: user.to_owned(), machine: format!("via {}", view.node_name(manager)) }
}

#[cfg(test)]
mod tests {
    use swarm_identity::peer::PeerIdentity;
    use swarm_identity::role::Role;
    use swarm_types::testing;
    use tonic::body::Body;

    use super::*;

    fn remote(role: Role, name: &str) -> Peer {
        let identity = PeerIdentity {
            node: name.into(),
            role,
            cluster: "c".into(),
            not_before: Timestamp(0),
            expires: Timestamp(200),
            serial: "1".into(),
            rights: swarm_types::rights::Rights::default(),
        };
        Peer::remote(([127, 0, 0, 9], 1).into(), Some(identity), Timestamp(50))
    }

    #[test]
    fn only_the_header_of_a_manager_counts() {
        let mut view = Draft::new(View::default(), Timestamp(1));
        view.put_node(testing::manager("m2"));
        let mut request = Request::new(Body::empty());
        request.headers_mut().insert(USER, HeaderValue::from_static("forged"));
        request.extensions_mut().insert(LocalUser("jürgen".into()));
        let mut from = |peer: Peer| {
            request.extensions_mut().insert(peer);
            let Author { user, machine } = identify(&mut request, &view, &"m1".into());
            format!("{user}@{machine}")
        };
        assert_eq!(from(Peer::local()), "jürgen@m1");
        assert_eq!(from(remote(Role::Manager, "m2")), "jürgen@m1");
        assert_eq!(from(remote(Role::Admin, "alice")), "alice@127.0.0.9");
        assert_eq!(from(remote(Role::Manager, "m2")), "alice@127.0.0.9");
        assert_eq!(from(remote(Role::Worker, "w1")), "@127.0.0.9");
    }

    #[tokio::test]
    async fn an_entry_has_the_author_of_its_call() {
        let plain = || v1::Transaction { at_ms: 5, ..Default::default() }.encode_to_vec();
        assert_eq!(attach(plain()), plain());
        let alice = Author { user: "alice".into(), machine: "m1".into() };
        let later = AUTHOR.sync_scope(alice.clone(), || inherit(async { attach(plain()) }));
        let (transaction, _, author) = codec::decode_entry(&later.await).unwrap();
        assert_eq!((transaction.at, author), (Timestamp(5), alice));
    }
}
