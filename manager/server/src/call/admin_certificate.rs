//! The certificate with which an admin calls: passed on with calls that another manager answers.

pub(crate) mod usage;

use http::{Extensions, HeaderMap, HeaderValue};
use swarm_identity::ca::BACKDATE;
use swarm_identity::peer::PeerIdentity;
use swarm_identity::role::Role;
use swarm_types::cluster::admin_certificate::Validity;
use swarm_types::id::ClusterId;
use swarm_types::rights::Rights;
use swarm_types::time::Timestamp;

use crate::call::peer::Peer;

/// Header of a forwarded call: the certificate of the admin that made it.
const CERTIFICATE: &str = "swarm-certificate";

/// Returns the certificate of the admin that makes a call, which another manager may have forwarded. `None` for nodes, and for
/// users of the managers' machines.
pub(crate) fn of_call(extensions: &Extensions, headers: &HeaderMap) -> Option<PeerIdentity> {
    let identity = extensions.get::<Peer>()?.identity.as_ref()?;
    match identity.role {
        Role::Admin => Some(identity.clone()),
        // The header of another manager is trusted: that manager has authenticated the caller.
        Role::Manager => parse(headers.get(CERTIFICATE)?.to_str().ok()?, identity.cluster),
        Role::Worker => None,
    }
}

/// Adds the certificate to the headers of a call that is forwarded.
pub(crate) fn pass_on(certificate: Option<&PeerIdentity>, headers: &mut HeaderMap) {
    headers.remove(CERTIFICATE);
    if let Some(text) = certificate.map(written).and_then(|text| HeaderValue::try_from(text).ok()) {
        headers.insert(CERTIFICATE, text);
    }
}

fn written(certificate: &PeerIdentity) -> String {
    let PeerIdentity { node, serial, not_before, expires, rights, .. } = certificate;
    format!("{node} {serial} {} {} {rights}", not_before.as_millis(), expires.as_millis())
}

fn parse(text: &str, cluster: ClusterId) -> Option<PeerIdentity> {
    let mut words = text.split(' ');
    let (node, serial) = (words.next()?.parse().ok()?, words.next()?.to_owned());
    let mut time = || words.next()?.parse().ok().map(Timestamp);
    let (not_before, expires) = (time()?, time()?);
    // An admin has no limits.
    let rights = words.next().map_or(Ok(Rights::default()), str::parse).ok()?;
    Some(PeerIdentity { node, role: Role::Admin, cluster, not_before, expires, serial, rights })
}

/// Returns the rights of a certificate as they are listed.
pub(crate) fn listed_rights(certificate: &PeerIdentity) -> String {
    if certificate.rights.is_limited() { certificate.rights.to_string() } else { String::new() }
}

/// Returns the time in which a certificate is valid.
pub(crate) fn validity(certificate: &PeerIdentity) -> Validity {
    Validity { issued: certificate.not_before.plus(BACKDATE), expires: certificate.expires }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_call_keeps_the_certificate_of_its_caller() {
        let identity = |role, name: &str| PeerIdentity {
            node: name.into(),
            role,
            cluster: "c".into(),
            not_before: Timestamp(5000),
            expires: Timestamp(90_000),
            serial: "5a".into(),
            rights: "viewer,stack=shop".parse().unwrap(),
        };
        let from = |identity| {
            let mut extensions = Extensions::new();
            extensions.insert(Peer::remote(([127, 0, 0, 1], 1).into(), Some(identity), Timestamp(6000)));
            extensions
        };
        let alice = identity(Role::Admin, "alice");
        let mut headers = HeaderMap::new();
        headers.insert(CERTIFICATE, HeaderValue::from_static("forged 1 2 3"));
        let called = of_call(&from(alice.clone()), &headers);
        assert_eq!(called.as_ref(), Some(&alice), "a header of the client counts for nothing");
        pass_on(called.as_ref(), &mut headers);
        assert_eq!(of_call(&from(identity(Role::Manager, "m2")), &headers), Some(alice));
        assert_eq!(of_call(&from(identity(Role::Worker, "w1")), &headers), None);
        pass_on(None, &mut headers);
        assert!(headers.is_empty(), "of a user on the manager's machine");
    }
}
