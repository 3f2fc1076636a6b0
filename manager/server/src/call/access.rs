//! [`Access`]: ends the open calls of an admin whom the cluster refuses from now on, because the certificate was revoked or
//! has ended. Without it, a shell or a log would go on for as long as its connection.

use std::sync::Arc;

use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;
use tower::{ServiceExt, service_fn};

use crate::call::gate::Request;
use crate::call::peer::Peer;
use crate::call::serve::Calls;
use crate::call::streamed;

/// Access of one connection. Copies belong to the same connection.
#[derive(Debug, Clone, Default)]
pub struct Access(Arc<watch::Sender<Option<Status>>>);

impl Access {
    /// Ends all calls of the connection with this status, and refuses further ones.
    pub fn end(&self, status: Status) {
        self.0.send_replace(Some(status));
    }

    /// Returns the status when the access has ended.
    async fn ended(self) -> Status {
        let mut status = self.0.subscribe();
        loop {
            let ended = status.borrow_and_update().clone();
            if let Some(ended) = ended {
                return ended;
            }
            if status.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

/// Returns services whose calls count as those of `peer`, and end with its access.
pub fn calls_of(peer: Peer, calls: Calls) -> Calls {
    let Some(access) = peer.access.clone() else {
        return Calls::new(calls.map_request(move |request| with(&peer, request)));
    };
    Calls::new(service_fn(move |request: Request| {
        let mut ended = Box::pin(access.clone().ended());
        let answer = calls.clone().oneshot(with(&peer, request));
        async move {
            tokio::select! {
                biased;
                status = &mut ended => Ok(status.into_http()),
                response = answer => response.map(|response| streamed::until(response, ended)),
            }
        }
    }))
}

fn with(peer: &Peer, mut request: Request) -> http::Request<Body> {
    request.extensions_mut().insert(peer.clone());
    request
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::stream;
    use http_body_util::{BodyExt, StreamBody};
    use hyper::body::Frame;
    use swarm_identity::peer::PeerIdentity;
    use swarm_identity::role::Role;
    use swarm_types::time::Timestamp;

    use super::*;

    fn admin() -> Peer {
        let identity = PeerIdentity {
            node: "mal".into(),
            role: Role::Admin,
            cluster: "c".into(),
            not_before: Timestamp(0),
            expires: Timestamp(200),
            serial: "1".into(),
            rights: swarm_types::rights::Rights::default(),
        };
        Peer::remote(([127, 0, 0, 1], 1).into(), Some(identity), Timestamp(50))
    }

    /// Answers `/silent` never, and other calls with output that never pauses.
    fn services() -> Calls {
        Calls::new(service_fn(|request: Request| async move {
            if request.uri().path() == "/silent" {
                std::future::pending::<()>().await;
            }
            let endless =
                stream::repeat_with(|| Ok::<_, Status>(Frame::data(bytes::Bytes::from_static(b"x"))));
            Ok::<_, Infallible>(http::Response::new(Body::new(StreamBody::new(endless))))
        }))
    }

    fn call(path: &str) -> Request {
        http::Request::builder().uri(path).body(Body::empty()).unwrap()
    }

    #[tokio::test]
    async fn the_end_of_the_access_ends_all_calls() {
        let peer = admin();
        let access = peer.access.clone().expect("an admin on another machine has one");
        let calls = calls_of(peer, services());
        let mut output = calls.clone().oneshot(call("/logs")).await.unwrap().into_body();
        assert!(output.frame().await.unwrap().unwrap().is_data());
        let end = async {
            tokio::task::yield_now().await;
            access.end(Status::permission_denied("revoked"));
        };
        let (silent, ()) = tokio::join!(calls.clone().oneshot(call("/silent")), end);
        assert_eq!(silent.unwrap().headers()["grpc-status"], "7");
        let last = output.frame().await.unwrap().unwrap();
        assert_eq!(last.trailers_ref().expect("the output ends")["grpc-status"], "7");
        assert!(output.frame().await.is_none());
        let later = calls.oneshot(call("/logs")).await.unwrap();
        assert_eq!(later.headers()["grpc-status"], "7", "a call on the same connection");
    }

    #[test]
    fn clients_of_the_local_socket_keep_their_access() {
        assert!(Peer::local().access.is_none());
    }
}
