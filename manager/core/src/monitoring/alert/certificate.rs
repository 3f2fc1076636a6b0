//! Rules about the certificates with which nodes serve domains: those of an authority, those of users, and what clients get.
//!
//! Reads:   the cluster, services; the certificates of users, and those that nodes serve.
//! Writes:  nothing.
//! Never:   reads a certificate: the leader does.
//! Start:   [`conditions`].

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_types::alert::{AlertKey, AlertKind};
use swarm_types::domain::acme::CertificateOrder;
use swarm_types::time::Timestamp;

use super::Measured;
use super::rule::Condition;
use crate::domain::certificate::{for_nodes, wanted};
use crate::store::View;

/// Time before the end of a certificate of a user at which it should have been replaced.
const OWN_LEFT: Duration = Duration::from_secs(14 * 24 * 60 * 60);
/// Time for a node to get a new certificate.
const RENEWED_WITHIN: Duration = Duration::from_secs(300);
/// Time for which a first certificate may fail: DNS entries that were just made are not known everywhere.
const FAILING: Duration = Duration::from_secs(900);

/// A certificate that a user provides for a domain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OwnCertificate {
    /// Name of its secret.
    pub secret: String,
    /// End of the certificate.
    pub expires: Timestamp,
    /// Reason why clients refuse it, or why nodes cannot use it; empty: they accept it.
    pub problem: String,
}

/// A certificate with which a node serves a domain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Served {
    /// End of the certificate; zero: the node has none, and clients get no connection.
    pub expires: Timestamp,
    /// Id of the certificate as in [`for_nodes`]; empty: not known.
    pub id: String,
}

/// Returns the conditions about domains, at most one for each.
pub(super) fn conditions(view: &View, measured: &Measured, now: Timestamp) -> BTreeMap<AlertKey, Condition> {
    let mut found = BTreeMap::new();
    // The worst one last.
    for (name, text) in outdated(view, measured) {
        found.insert(name, (text, RENEWED_WITHIN));
    }
    let own = measured.own_certificates.iter();
    let own = own.filter_map(|(name, certificate)| Some((name.clone(), of_user(certificate, now)?)));
    for (name, text) in own.chain(faults(view, now)) {
        found.insert(name, (text, Duration::ZERO));
    }
    let condition = |(name, (text, patience)): (String, (String, Duration))| {
        let key = AlertKey { kind: AlertKind::CertificateEnds, subject: name.clone() };
        (key, Condition { name, text, patience, tasks: 0 })
    };
    found.into_iter().map(condition).collect()
}

/// Describes what is wrong with the certificate of a user; none if it is valid for long enough.
fn of_user(certificate: &OwnCertificate, now: Timestamp) -> Option<String> {
    let OwnCertificate { secret, expires, problem } = certificate;
    let remedy = format!("replace it with `swarmctl secret update {secret} FILE`");
    let left = expires.since(now);
    match () {
        () if !problem.is_empty() => {
            Some(format!("its certificate, in secret {secret}: {problem}: {remedy}"))
        }
        () if left <= OWN_LEFT => {
            let days = left.as_secs() / 86_400;
            let when = if days > 1 { format!("{days} days") } else { format!("{} h", left.as_secs() / 3600) };
            Some(format!("its certificate, in secret {secret}, expires in {when}: {remedy}"))
        }
        () => None,
    }
}

/// Returns the domains that nodes serve with another certificate than the present one, with the names of these nodes.
pub fn outdated(view: &View, measured: &Measured) -> BTreeMap<String, String> {
    let present = for_nodes(view);
    let mut nodes = BTreeMap::<&String, Vec<String>>::new();
    for (node, served) in &measured.served {
        let is_old = |(name, one): &(&String, &Served)| {
            one.expires.is_zero() || one.id != *present.stored.get(*name).unwrap_or(&present.issuer)
        };
        for (name, one) in served.iter().filter(is_old) {
            let until = match one.expires.is_zero() {
                true => "without a certificate".to_owned(),
                false => format!("until {}", one.expires),
            };
            nodes.entry(name).or_default().push(format!("{} ({until})", view.node_name(node)));
        }
    }
    let text = |(name, nodes): (&String, Vec<String>)| {
        let text = format!("these nodes do not serve its current certificate: {}", nodes.join(", "));
        (name.clone(), text)
    };
    nodes.into_iter().map(text).collect()
}

/// Returns the domains that lack a certificate, or lose it soon, each with a description.
fn faults(view: &View, now: Timestamp) -> BTreeMap<String, String> {
    let Some(cluster) = view.cluster().filter(|cluster| cluster.acme.is_some()) else {
        return BTreeMap::new();
    };
    let faults = cluster.certificates.iter().filter_map(|(name, order)| Some((name, fault(order, now)?)));
    let mut faults: BTreeMap<String, String> = faults.map(|(name, text)| (name.clone(), text)).collect();
    // Only now, because it reads all services.
    if !faults.is_empty() {
        let wanted = wanted(view);
        faults.retain(|name, _| wanted.contains(name.as_str()));
    }
    faults
}

fn fault(order: &CertificateOrder, now: Timestamp) -> Option<String> {
    let why = if order.error.is_empty() { String::new() } else { format!(": {}", order.error) };
    if order.expires.is_zero() {
        let is_failing = order.failures > 0 && now.since(order.failing_since) >= FAILING;
        return is_failing.then(|| format!("the CA has not issued a certificate for it{why}"));
    }
    // Authorities issue certificates for 6 to 90 days, so the limit is a share of the time that is left for the renewal.
    let left = order.expires.since(now);
    let is_late = left <= order.expires.since(order.renew_at) / 2;
    is_late.then(|| match left.as_secs() / 3600 {
        0 if left.is_zero() => format!("its certificate has expired{why}"),
        hours => format!("its certificate expires in {hours} h and has not been renewed{why}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);
    const NOW: Timestamp = Timestamp(1_790_000_000_000);

    #[test]
    fn a_certificate_of_a_user_is_missed_14_days_before_its_end() {
        let ends_in = |left: Duration| {
            let (expires, secret) = (NOW.plus(left), "shop-tls".into());
            of_user(&OwnCertificate { secret, expires, problem: String::new() }, NOW)
        };
        assert_eq!(ends_in(DAY * 14 + Duration::from_secs(1)), None);
        let text = "its certificate, in secret shop-tls, expires in 13 days: replace it with `swarmctl secret update shop-tls FILE`";
        assert_eq!(ends_in(DAY * 14 - Duration::from_secs(1)).as_deref(), Some(text));
        let ended = OwnCertificate { problem: "it has ended".into(), ..OwnCertificate::default() };
        assert!(of_user(&ended, NOW).unwrap().contains("it has ended"));
    }

    #[test]
    fn a_certificate_is_late_after_half_of_the_time_for_its_renewal() {
        let issued = |left: Duration, life: Duration| {
            let expires = NOW.plus(left);
            let renew_at = expires.minus(life / 3);
            fault(&CertificateOrder { expires, renew_at, ..CertificateOrder::default() }, NOW)
        };
        assert_eq!(issued(DAY * 16, DAY * 90), None);
        let text = "its certificate expires in 336 h and has not been renewed";
        assert_eq!(issued(DAY * 14, DAY * 90).as_deref(), Some(text));
        assert_eq!(issued(DAY * 2, DAY * 6), None);
        assert!(issued(DAY / 2, DAY * 6).is_some());
        assert_eq!(issued(Duration::ZERO, DAY * 6).as_deref(), Some("its certificate has expired"));
    }
}
