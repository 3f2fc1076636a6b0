//! Authorization of calls, by the table in `swarm_proto::callers` and the list of removed nodes. It is checked for every
//! single call, because connections outlive certificates, roles and memberships.

use std::sync::Arc;

use futures::future::BoxFuture;
use swarm_identity::ca::BACKDATE;
use swarm_identity::peer::PeerIdentity;
use swarm_manager_core::store::View;
use swarm_manager_core::web::login;
use swarm_proto::REMOVED_METADATA;
use swarm_proto::callers::{self, Caller};
use swarm_types::id::{ClusterId, NodeId};
use swarm_types::node::Role;
use swarm_types::time::Timestamp;
use swarm_types::web::login_id;
use tonic::Status;
use tonic::metadata::MetadataValue;
use tower::Service;

use crate::call::gate::{Keeper, Request, Response};
use crate::call::peer::Peer;
use crate::call::{admin_certificate, user_rights};

/// Calls whose result would outlive the login of the caller.
const NOT_FOR_LOGINS: [&str; 6] = [
    "/swarm.v1.Control/GetBackupKeys",
    "/swarm.v1.Control/GetJoinTokens",
    "/swarm.v1.Control/GetUnlockKey",
    "/swarm.v1.Control/IssueAdminCertificate",
    "/swarm.v1.Control/RenewAdminCertificate",
    "/swarm.v1.WebAdmin/",
];

/// Facts about the cluster that authorization depends on.
pub trait Membership: Send + Sync + 'static {
    /// The cluster whose certificates are valid.
    fn cluster(&self) -> ClusterId;
    /// Time of the machine's clock.
    fn wall(&self) -> Timestamp;
    /// True if the node was removed from the cluster: its certificate is no longer valid.
    fn is_removed(&self, node: &NodeId) -> bool;
    /// Time at which the certificates of an admin were revoked; `None` if they were not.
    fn admin_revoked(&self, name: &NodeId) -> Option<Timestamp>;
    /// The present role of a node; `None` if this manager does not know the node yet.
    fn role(&self, node: &NodeId) -> Option<Role>;
    /// The state of the cluster on this manager.
    fn view(&self) -> View;
    /// True if the cluster has so many nodes that their connections would delay others.
    fn is_large(&self) -> bool {
        swarm_manager_core::node::dispatcher::size::is_large(&self.view())
    }
    /// Called with the certificate of an admin whose call is accepted.
    fn used(&self, certificate: &PeerIdentity);
    /// Waits until a manager that has just started has the changes that were made while it was away. Gives up after a few
    /// seconds without a leader.
    fn caught_up(&self) -> BoxFuture<'_, ()>;
}

/// Checks that the client may make this call, and that an admin whose call another manager has forwarded may.
///
/// # Errors
/// The status to answer with, if it may not.
pub fn admit(request: &Request, members: &dyn Membership) -> Result<(), Status> {
    let Some(peer) = request.extensions().get::<Peer>() else {
        return Err(Status::unauthenticated("the connection has no client identity"));
    };
    check(peer, request.uri().path(), members)?;
    user_rights::check(request)?;
    let Some(certificate) = admin_certificate::of_call(request.extensions(), request.headers()) else {
        return Ok(());
    };
    if peer.caller != Caller::Admin {
        // The other manager may not have received the revocation yet.
        let admin = Peer { caller: Caller::Admin, identity: Some(certificate.clone()), ..peer.clone() };
        check_certificate(&admin, members)?;
    }
    if login_id(&certificate.node).is_none() {
        members.used(&certificate);
    } else if NOT_FOR_LOGINS.iter().any(|prefix| request.uri().path().starts_with(prefix)) {
        return Err(Status::permission_denied(
            "a login of the web interface cannot create or manage credentials",
        ));
    }
    Ok(())
}

/// True if the call comes from an admin on another machine, whose certificate may have been revoked.
pub fn is_remote_admin(request: &Request) -> bool {
    request.extensions().get::<Peer>().is_some_and(|peer| peer.access.is_some())
}

/// Checks that `peer` may call `path`.
///
/// # Errors
/// The status to answer with, if it may not.
pub fn check(peer: &Peer, path: &str, members: &dyn Membership) -> Result<(), Status> {
    let is_allowed = callers::allowed(path, peer.caller);
    // The node of an expired certificate may have been removed: it must get that answer, because its agent stops its
    // containers then.
    if !is_allowed && peer.caller != Caller::Expired {
        return Err(refusal(peer, path));
    }
    check_certificate(peer, members)?;
    if !is_allowed {
        return Err(refusal(peer, path));
    }
    // A demoted manager has its old certificate until it gets a new one: check the permissions of its present role.
    let role = peer.identity.as_ref().and_then(|identity| members.role(&identity.node));
    let demoted = peer.caller == Caller::Manager && role == Some(Role::Worker);
    if demoted && !callers::allowed(path, Caller::Worker) {
        let node = peer.identity.as_ref().map(|identity| identity.node).unwrap_or_default();
        return Err(Status::permission_denied(format!("node {node} is no longer a manager")));
    }
    Ok(())
}

/// Checks that the certificate of `peer` still counts. It did when the connection was made.
///
/// # Errors
/// The status with which its calls end, if it does not.
pub fn check_certificate(peer: &Peer, members: &dyn Membership) -> Result<(), Status> {
    let Some(identity) = &peer.identity else { return Ok(()) };
    if identity.cluster != members.cluster() {
        return Err(Status::permission_denied(format!("node {} belongs to another cluster", identity.node)));
    }
    let (is_admin, name) = (peer.caller == Caller::Admin, identity.node);
    if is_admin && login_id(&name).is_some() {
        let (view, now) = (members.view(), members.wall());
        return match login::of_certificate(&view, &name, now).filter(|_| now <= identity.expires) {
            Some(_) => Ok(()),
            None => Err(Status::unauthenticated("the login has expired or was revoked")),
        };
    }
    if peer.caller != Caller::Expired && members.wall() > identity.expires {
        if is_admin {
            return Err(Status::unauthenticated(format!(
                "the certificate of admin {name} has expired: issue a new one on a manager with `swarmctl \
                 admin-cert {name}`"
            )));
        }
        // A node that is still in the cluster has renewed its certificate since, and may go on using the connection.
        if members.role(&name).is_none() {
            return Err(Status::unauthenticated(format!("the certificate of node {name} has expired")));
        }
    }
    let issued = identity.not_before.plus(BACKDATE);
    if is_admin {
        return check_user(&name, issued, members);
    }
    if members.is_removed(&name) {
        let words = format!(
            "node {name} was removed from the cluster: after `swarmctl leave` on it, it can join again"
        );
        let mut refused = Status::permission_denied(words);
        refused.metadata_mut().insert(REMOVED_METADATA, MetadataValue::from_static("1"));
        return Err(refused);
    }
    Ok(())
}

fn check_user(name: &NodeId, issued: Timestamp, members: &dyn Membership) -> Result<(), Status> {
    if members.admin_revoked(name).is_some_and(|at| issued <= at) {
        return Err(Status::permission_denied(format!("the certificate of admin {name} was revoked")));
    }
    let view = members.view();
    match view
        .cluster()
        .and_then(|cluster| cluster.suspension.as_ref())
        .is_some_and(|all| all.applies(name, issued))
    {
        true => Err(Status::permission_denied(format!(
            "the certificate of {name} is suspended, because the cluster was restored from a backup: an admin must \
             run `swarmctl admin-cert --confirm {name}` on a manager"
        ))),
        false => Ok(()),
    }
}

fn refusal(peer: &Peer, path: &str) -> Status {
    match peer.caller {
        Caller::Anyone => Status::unauthenticated(format!("{path} needs a certificate of this cluster")),
        Caller::Expired => Status::unauthenticated(
            "the certificate of this node has expired: it must be renewed first, which swarmd does \
             automatically",
        ),
        Caller::Worker => Status::permission_denied(format!("role worker is not allowed to call {path}")),
        Caller::Manager => Status::permission_denied(format!("role manager is not allowed to call {path}")),
        Caller::Admin => Status::permission_denied(format!("{path} is not for users")),
        Caller::WebServer => Status::permission_denied(format!("{path} needs the certificate of a login")),
    }
}

/// Passes on the calls that [`admit`] allows.
#[derive(Clone)]
pub(crate) struct Authorize {
    pub(crate) members: Arc<dyn Membership>,
}

impl Keeper for Authorize {
    async fn answer<S>(self, mut service: S, mut request: Request) -> Result<Response, S::Error>
    where
        S: Service<Request, Response = Response, Future: Send, Error: Send> + Send,
    {
        user_rights::receive(&mut request);
        if is_remote_admin(&request) {
            self.members.caught_up().await;
        }
        let admitted = admit(&request, self.members.as_ref());
        match admitted {
            Ok(()) => service.call(request).await,
            Err(status) => Ok(status.into_http()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct World {
        removed: bool,
        role: Option<Role>,
    }

    impl Membership for World {
        fn cluster(&self) -> ClusterId {
            "c".into()
        }
        fn wall(&self) -> Timestamp {
            Timestamp(100)
        }
        fn is_removed(&self, _: &NodeId) -> bool {
            self.removed
        }
        fn admin_revoked(&self, name: &NodeId) -> Option<Timestamp> {
            (name.as_str() == "lost").then(|| Timestamp(0).plus(BACKDATE))
        }
        fn role(&self, _: &NodeId) -> Option<Role> {
            self.role
        }
        fn view(&self) -> View {
            View::default()
        }
        fn used(&self, _: &PeerIdentity) {}
        fn caught_up(&self) -> BoxFuture<'_, ()> {
            Box::pin(std::future::ready(()))
        }
    }

    fn peer(role: swarm_identity::role::Role, cluster: &str, expires: u64) -> Peer {
        let identity = PeerIdentity {
            node: "n".into(),
            role,
            cluster: cluster.into(),
            not_before: Timestamp(0),
            expires: Timestamp(expires),
            serial: "1".into(),
            rights: swarm_types::rights::Rights::default(),
        };
        Peer::remote(([127, 0, 0, 1], 1).into(), Some(identity), Timestamp(50))
    }

    const STEP: &str = "/swarm.v1.Raft/Step";
    const SESSION: &str = "/swarm.v1.Dispatcher/Session";

    #[test]
    fn the_role_counts_for_every_rpc() {
        use swarm_identity::role::Role::{Manager, Worker};
        let world = World { removed: false, role: None };
        for (path, _) in callers::ROLES {
            for (role, caller) in [(Worker, Caller::Worker), (Manager, Caller::Manager)] {
                let verdict = check(&peer(role, "c", 200), path, &world);
                assert_eq!(verdict.is_ok(), callers::allowed(path, caller), "{path} {caller:?}");
            }
        }
        assert!(check(&peer(Worker, "c", 200), "/swarm.v1.New/Rpc", &world).is_err());
    }

    #[test]
    fn strangers_and_the_removed_are_refused() {
        use swarm_identity::role::Role::Manager;
        let world = World { removed: false, role: Some(Role::Manager) };
        assert!(check(&peer(Manager, "c", 200), STEP, &world).is_ok());
        assert!(check(&peer(Manager, "other", 200), STEP, &world).is_err(), "another cluster");
        assert!(
            check(&peer(Manager, "c", 99), STEP, &world).is_ok(),
            "it has another one for its next connection"
        );
        let unknown = World { removed: false, role: None };
        assert!(check(&peer(Manager, "c", 99), STEP, &unknown).is_err(), "expired");
        let removed = World { removed: true, role: None };
        let refused = check(&peer(Manager, "c", 200), STEP, &removed).unwrap_err();
        assert!(refused.metadata().contains_key(REMOVED_METADATA), "{refused}");
    }

    #[test]
    fn an_expired_certificate_is_good_for_another_one() {
        use swarm_identity::role::Role::{Manager, Worker};
        let world = |removed| World { removed, role: Some(Role::Worker) };
        for peer in [peer(Worker, "c", 49), peer(Manager, "c", 49)] {
            for (path, _) in callers::ROLES {
                let call = path.strip_prefix("/swarm.v1.Ca/").unwrap_or_default();
                let may = ["GetRootCertificate", "JoinCluster", "RenewCertificate"].contains(&call);
                assert_eq!(check(&peer, path, &world(false)).is_ok(), may, "{path}");
                let refused = check(&peer, path, &world(true)).unwrap_err();
                assert!(refused.metadata().contains_key(REMOVED_METADATA), "{path}: {refused}");
            }
        }
        assert!(check(&peer(Worker, "other", 49), "/swarm.v1.Ca/RenewCertificate", &world(false)).is_err());
    }

    #[test]
    fn revoked_admins_are_refused_until_they_have_another_certificate() {
        let world = World { removed: false, role: None };
        let admin = |name: &str, later: u64| {
            let mut peer = peer(swarm_identity::role::Role::Admin, "c", 10_000);
            if let Some(identity) = &mut peer.identity {
                (identity.node, identity.not_before) = (name.into(), Timestamp(later));
            }
            check(&peer, "/swarm.v1.Control/ListNodes", &world)
        };
        assert!(admin("alice", 0).is_ok());
        let refused = admin("lost", 0).unwrap_err();
        assert_eq!(refused.message(), "the certificate of admin lost was revoked");
        assert!(admin("lost", 1000).is_ok());
    }

    #[test]
    fn a_demoted_manager_is_a_worker_at_once() {
        let world = World { removed: false, role: Some(Role::Worker) };
        let demoted = peer(swarm_identity::role::Role::Manager, "c", 200);
        assert!(check(&demoted, STEP, &world).is_err());
        assert!(check(&demoted, SESSION, &world).is_ok());
        assert!(check(&demoted, "/swarm.v1.Ca/RenewCertificate", &world).is_ok());
    }
}
