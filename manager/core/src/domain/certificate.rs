//! Certificates of domains: the one that nodes use for each name, and the next step to get one from the authority.
//!
//! Reads:   the cluster, services, secrets.
//! Writes:  `Cluster.acme`, `Cluster.certificates`; the secrets with the certificates that the authority has issued.
//! Never:   contacts the authority; generates a key.
//! Start:   [`due`], [`for_nodes`].

pub mod queue;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::data::{Content, DataKind, DataObject, DataSpec};
use swarm_types::domain::acme::{AcmeAccount, CertificateOrder, DomainCertificates};
use swarm_types::domain::{Domain, is_port_of_domains};
use swarm_types::hash::fnv;
use swarm_types::meta::{Annotations, Labels, STACK_LABEL};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::time::Timestamp;
use swarm_types::time::doubled;

use crate::context::Context;
use crate::control::{Denied, cluster, data, registry_login};
use crate::store::{Draft, Key, View};

/// Label with the name that the certificate in a secret is for.
pub const LABEL: &str = "swarm.certificate";
/// Time after which a name is ordered although this cluster cannot reach itself by it: some routers prevent that.
const PATIENCE: Duration = Duration::from_secs(600);

/// Next step for the certificate of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Order a certificate, or go on with the open order.
    Obtain,
    /// Read the renewal window of the present certificate.
    ReadWindow,
    /// Forget the certificate: it has ended, and no service has the name any more.
    Forget,
}

/// Place to which a name leads, as this cluster sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reach {
    /// The nodes of this cluster.
    Here,
    /// Nowhere: there is no such entry in DNS.
    Nowhere,
    /// Somewhere, but its entries in DNS do not allow the authority to certify it (CAA).
    Forbidden,
    /// Another server, or one that does not answer; perhaps only for this cluster.
    Elsewhere,
}

/// Kind of a failure, which determines the time until the next attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setback {
    /// The name does not lead here yet. Nothing was ordered.
    NotReady,
    /// The authority does not answer, or not as it should. The order stays open.
    Unavailable,
    /// The authority has refused: the order is over.
    Refused,
}

impl Setback {
    /// Returns the shortest and the longest time until the next attempt. Let's Encrypt allows five refusals in an hour.
    fn pauses(self) -> (Duration, Duration) {
        let (first, longest) = match self {
            Setback::NotReady => (5, 300),
            Setback::Unavailable => (10, 3600),
            Setback::Refused => (720, 86_400),
        };
        (Duration::from_secs(first), Duration::from_secs(longest))
    }
}

/// A failed step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// Kind of the failure.
    pub setback: Setback,
    /// Reason, for users.
    pub text: String,
    /// Time that the authority has requested until the next attempt; zero: none.
    pub retry_after: Duration,
}

/// A certificate that the authority has issued.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issued {
    /// Certificates and key, PEM.
    pub pem: String,
    /// Beginning of the certificate.
    pub begins: Timestamp,
    /// End of the certificate.
    pub expires: Timestamp,
}

/// Returns the steps that are due, by name.
pub fn due(view: &View, now: Timestamp) -> BTreeMap<String, Step> {
    let Some(cluster) = view.cluster().filter(|cluster| cluster.acme.is_some()) else {
        return BTreeMap::new();
    };
    let wanted = wanted(view);
    if wanted.is_empty() && cluster.certificates.is_empty() {
        return BTreeMap::new();
    }
    let issued = issued(view);
    let none = CertificateOrder::default();
    let step = |name: &&str| {
        let order = cluster.certificates.get(*name).unwrap_or(&none);
        let has_one = order.expires != Timestamp::ZERO && issued.contains_key(*name);
        match () {
            () if order.retry_at > now => None,
            () if !has_one || !order.url.is_empty() || order.renew_at <= now => Some(Step::Obtain),
            () if order.window_at <= now => Some(Step::ReadWindow),
            () => None,
        }
    };
    let steps = wanted.iter().filter_map(|name| Some(((*name).to_owned(), step(name)?)));
    let left = cluster.certificates.iter().filter(|(name, order)| {
        !wanted.contains(name.as_str()) && order.expires <= now && order.retry_at <= now
    });
    steps.chain(left.map(|(name, _)| (name.clone(), Step::Forget))).collect()
}

/// True if the authority is to be requested now for the certificate of a name that leads to this place.
pub fn may_order(order: &CertificateOrder, reach: &Reach, now: Timestamp) -> bool {
    match reach {
        Reach::Here => true,
        Reach::Nowhere | Reach::Forbidden => false,
        Reach::Elsewhere => {
            order.failing_since != Timestamp::ZERO && now.since(order.failing_since) >= PATIENCE
        }
    }
}

/// Returns a service that publishes a port of the domains, such as Traefik. Until it is removed, nodes do not serve domains
/// from labels.
pub fn publisher(view: &View) -> Option<&Arc<Service>> {
    view.services().find(|service| {
        service.spec.endpoint.ports.iter().chain(&service.endpoint.ports).any(is_port_of_domains)
    })
}

/// Returns the names that the authority certifies: those of services, except wildcards if it cannot check them by DNS, those
/// whose certificate the user provides, and those from labels while the authority's calls would reach a service that publishes a
/// port of the domains.
pub(crate) fn wanted(view: &View) -> BTreeSet<&str> {
    let serves_labels = publisher(view).is_none();
    let acme = view.cluster().and_then(|cluster| cluster.acme.as_ref());
    let by_dns = acme.is_some_and(|acme| !acme.dns_hook.is_empty());
    let names = view.services().flat_map(|service| {
        let is_wanted = |domain: &&Domain| {
            (by_dns || !domain.name.starts_with('*'))
                && !service.spec.certificates.contains_key(&domain.name)
                && (by_dns || serves_labels || !domain.is_from_label)
        };
        service.spec.domains.iter().filter(is_wanted).map(|domain| domain.name.as_str())
    });
    names.filter(|name| !is_localhost(name)).collect()
}

/// True for names that lead each computer to itself (RFC 6761, section 6.3), so that no authority can verify them.
pub fn is_localhost(name: &str) -> bool {
    name == "localhost" || name.ends_with(".localhost")
}

/// Returns the secrets with certificates that an authority has issued, by name.
fn issued(view: &View) -> BTreeMap<&str, &Arc<DataObject>> {
    // Earlier releases let the users of a stack set the label. The next key must not be stored in their secret.
    let is_of_stack = |Annotations { name, labels }: &Annotations| {
        labels.get(STACK_LABEL).is_some_and(|stack| name.starts_with(&format!("{stack}_")))
    };
    let current = view.data().filter(|data| {
        data.kind == DataKind::Secret && !data.is_superseded && !is_of_stack(&data.spec.annotations)
    });
    current.filter_map(|data| Some((data.spec.annotations.labels.get(LABEL)?.as_str(), data))).collect()
}

/// Returns the secrets with the certificates that all nodes use, by name: those of users, and those that the authority
/// has issued.
pub fn stored(view: &View) -> BTreeMap<&str, &Arc<DataObject>> {
    let is_on = view.cluster().is_some_and(|cluster| cluster.acme.is_some());
    let mut all = if is_on { issued(view) } else { BTreeMap::new() };
    // A router that is not served is enough to have a certificate, but not to give it to the site of another stack.
    let counts = |spec: &ServiceSpec, name: &str| {
        let has_name = |spec: &ServiceSpec| spec.domains.iter().any(|domain| domain.name == name);
        let stack = spec.annotations.labels.get(STACK_LABEL);
        let is_foreign = |other: &ServiceSpec| other.annotations.labels.get(STACK_LABEL) != stack;
        has_name(spec) || !view.services().any(|other| has_name(&other.spec) && is_foreign(&other.spec))
    };
    let own = view.services().flat_map(|service| {
        service.spec.certificates.iter().filter(move |(name, _)| counts(&service.spec, name))
    });
    // A former name keeps its certificate, unless someone else has created a secret of that name since.
    let former = view.services().flat_map(|service| {
        let is_unused =
            |name: &str| view.services().flat_map(|one| &one.spec.domains).all(|domain| domain.name != name);
        let is_same = |secret: &str| {
            let stack = service.spec.annotations.labels.get(STACK_LABEL);
            view.data_by_name(DataKind::Secret, secret).is_some_and(|data| {
                data.meta.version <= service.spec_at || data.spec.annotations.labels.get(STACK_LABEL) == stack
            })
        };
        let certificates = service.proven_spec().into_iter().flat_map(|spec| &spec.certificates);
        certificates.filter(move |(name, secret)| is_unused(name) && is_same(secret))
    });
    let own = former
        .chain(own)
        .filter_map(|(name, secret)| Some((name.as_str(), view.data_by_name(DataKind::Secret, secret)?)));
    all.extend(own);
    all
}

/// Checks that the secrets exist with which a service provides certificates.
///
/// # Errors
/// Fails if there is no such secret.
pub(crate) fn admit(draft: &mut Draft, spec: &ServiceSpec) -> Result<(), Denied> {
    for (name, secret) in &spec.certificates {
        let Some(id) = draft.data_by_name(DataKind::Secret, secret).map(|data| data.id) else {
            return Err(Denied::Precondition(format!(
                "certificate of {name}: there is no secret {secret}: {}",
                remedy(draft, spec, secret)
            )));
        };
        // The transaction must fail if the secret is removed in the meantime.
        draft.require_unchanged(Key::Data(id));
    }
    Ok(())
}

/// Returns what to do about a missing secret. The secrets of a stack file, and those of a user who is limited to stacks, have the stack's
/// prefix and label.
fn remedy(draft: &Draft, spec: &ServiceSpec, secret: &str) -> String {
    let mut arguments = secret.to_owned();
    if let Some(stack) = spec.annotations.labels.get(STACK_LABEL) {
        let prefix = format!("{stack}_");
        let full = format!("{prefix}{}", secret.strip_prefix(&prefix).unwrap_or(secret));
        let found = draft.data_by_name(DataKind::Secret, &full);
        if found.is_some_and(|data| data.spec.annotations.labels.get(STACK_LABEL) == Some(stack)) {
            return format!("did you mean {full}?");
        }
        if draft.is_by_stack_user() {
            arguments = format!("--label {STACK_LABEL}={stack} {full}");
        }
    }
    format!(
        "create it with `swarmctl secret create {arguments} FILE`, from a PEM file with the certificate, its chain and its key"
    )
}

/// Returns the domain whose certificate is in the secret of this name, and its service.
pub(crate) fn user_of<'a>(view: &'a View, secret: &str) -> Option<(&'a str, &'a str)> {
    view.services().find_map(|service| {
        let mut own = service.spec.certificates.iter();
        let (name, _) = own.find(|(_, used)| used.eq_ignore_ascii_case(secret))?;
        Some((name.as_str(), service.spec.annotations.name.as_str()))
    })
}

/// Returns the names that nodes may serve.
pub fn names(view: &View) -> BTreeSet<&str> {
    let domains = view
        .services()
        .flat_map(|service| service.spec.domains.iter().chain(super::former::removed(service)));
    domains.map(|domain| domain.name.as_str()).collect()
}

/// Returns the settings of nodes for the certificates of domains.
pub fn for_nodes(view: &View) -> DomainCertificates {
    let names = names(view);
    let Some(cluster) = view.cluster().filter(|_| !names.is_empty()) else {
        return DomainCertificates::default();
    };
    let stored = stored(view).into_iter().filter(|(name, _)| names.contains(name));
    let challenges = cluster.certificates.iter().filter(|(_, order)| !order.tls_challenge.is_empty());
    let issuer = cluster.next_root.as_ref().map_or(&cluster.root_ca, |next| &next.ca);
    DomainCertificates {
        challenge_key: cluster.acme.as_ref().map_or(cluster.id.to_string(), |acme| acme.thumbprint.clone()),
        tls_challenges: challenges.map(|(name, o)| (name.clone(), o.tls_challenge.clone())).collect(),
        stored: stored.map(|(name, data)| (name.to_owned(), data.id.to_string())).collect(),
        issuer: format!("{:016x}", fnv(issuer.cert_pem.as_bytes())),
    }
}

/// Replaces the account; `None`: the cluster's own authority issues the certificates of domains again. Another
/// authority issues new certificates at once, and the old ones are used until then. With the same account, the state of all
/// certificates stays, and those that have failed are tried again. Another mail address needs no new certificates.
///
/// # Errors
/// Fails if there is no cluster.
pub fn set_account(draft: &mut Draft, account: Option<AcmeAccount>) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    let thumbprint = |account: &Option<AcmeAccount>| account.as_ref().map(|acme| acme.thumbprint.clone());
    let is_same = thumbprint(&cluster.acme) == thumbprint(&account);
    let has_new_mail = cluster.acme.iter().zip(&account).any(|(old, new)| old.has_other_mail_than(new));
    // The names stay, so that certificates that no service needs are removed.
    for (name, order) in &mut cluster.certificates {
        if is_same {
            order.retry_at = Timestamp::ZERO;
            continue;
        }
        // A wildcard may get no other certificate without a program that sets entries in DNS.
        let expires = if has_new_mail || name.starts_with('*') { order.expires } else { Timestamp::ZERO };
        let renew_at = if has_new_mail { order.renew_at } else { Timestamp::ZERO };
        *order = CertificateOrder { expires, renew_at, ..CertificateOrder::default() };
    }
    cluster.acme = account;
    draft.put_cluster(cluster);
    Ok(())
}

/// Changes the state of a name. `account`: thumbprint of the account by which the step was made.
fn change(
    draft: &mut Draft,
    account: &str,
    name: &str,
    change: impl FnOnce(&mut CertificateOrder),
) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    if cluster.acme.as_ref().is_none_or(|acme| acme.thumbprint != account) {
        return Err(Denied::Precondition("the CA for domains was changed in the meantime".into()));
    }
    change(cluster.certificates.entry(name.to_owned()).or_default());
    draft.put_cluster(cluster);
    Ok(())
}

/// Records an order, with the key for its certificate. The next leader goes on with it.
///
/// # Errors
/// Fails if the account was changed.
pub fn ordered(
    draft: &mut Draft,
    account: &str,
    name: &str,
    placed: &CertificateOrder,
) -> Result<(), Denied> {
    change(draft, account, name, |order| {
        let CertificateOrder { url, key, tls_challenge, .. } = placed.clone();
        (order.url, order.key, order.tls_challenge) = (url, key, tls_challenge);
    })
}

/// Records a failure, and the time of the next attempt.
///
/// # Errors
/// Fails if the account was changed.
pub fn failed(draft: &mut Draft, account: &str, name: &str, failure: &Failure) -> Result<(), Denied> {
    let now = draft.now();
    change(draft, account, name, |order| {
        if order.failures == 0 {
            order.failing_since = now;
        }
        let (first, longest) = failure.setback.pauses();
        let pause = match failure.setback {
            // Not counted: a name that got its DNS entry late must not wait for a day after the first refusal.
            Setback::NotReady => {
                order.failures = order.failures.max(1);
                first.max(now.since(order.failing_since))
            }
            Setback::Unavailable | Setback::Refused => {
                order.failures = order.failures.saturating_add(1);
                doubled(first, order.failures - 1, longest)
            }
        };
        order.retry_at = now.plus(pause.min(longest).max(failure.retry_after.min(LONGEST_PAUSE)));
        order.error.clone_from(&failure.text);
        if failure.setback == Setback::Refused {
            (order.url, order.key, order.tls_challenge) = Default::default();
        }
    })
}

/// Longest pause that an authority can request.
const LONGEST_PAUSE: Duration = Duration::from_secs(7 * 86_400);

/// Stores a certificate. It is renewed at two thirds of its life, unless the authority has a window for it.
///
/// # Errors
/// Fails if the account was changed, or the certificate is too long for a secret.
pub fn store(
    draft: &mut Draft,
    account: &str,
    name: &str,
    certificate: &Issued,
    ctx: &mut Context<'_>,
) -> Result<(), Denied> {
    let Issued { pem, begins, expires } = certificate;
    let (begins, expires, now) = (*begins, *expires, draft.now());
    change(draft, account, name, |order| {
        let renew_at = begins.plus(expires.since(begins) / 3 * 2);
        *order = CertificateOrder { expires, renew_at, window_at: now, ..CertificateOrder::default() };
    })?;
    let content = Content::from(pem.clone().into_bytes());
    let labels: Labels = [(LABEL.to_owned(), name.to_owned())].into();
    if let Some(id) = issued(draft).get(name).map(|secret| secret.id) {
        return data::update(draft, &id, Some(content), labels, ctx).map(drop);
    }
    let mut secret = registry_login::secret_name("certificate-", name);
    if draft.data_by_name(DataKind::Secret, &secret).is_some() {
        // A user has taken the name.
        secret = format!("certificate-{:016x}", fnv(name.as_bytes()));
    }
    let annotations = Annotations { name: secret, labels };
    let spec = DataSpec { annotations, content, is_template: false };
    data::create(draft, DataKind::Secret, spec, ctx).map(drop)
}

/// Records the time at which the present certificate is to be renewed, as the authority suggests it, if it does, and the
/// time at which that is read again.
///
/// # Errors
/// Fails if the account was changed.
pub fn set_window(
    draft: &mut Draft,
    account: &str,
    name: &str,
    renew_at: Option<Timestamp>,
    again: Duration,
) -> Result<(), Denied> {
    let now = draft.now();
    change(draft, account, name, |order| {
        order.renew_at = renew_at.unwrap_or(order.renew_at);
        order.window_at = now.plus(again);
    })
}

/// Forgets a name that no service has any more. Its secret stays if a service uses it.
///
/// # Errors
/// Fails if there is no cluster.
pub fn forget(draft: &mut Draft, name: &str) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    cluster.certificates.remove(name);
    draft.put_cluster(cluster);
    let secret = issued(draft).get(name).map(|secret| secret.id);
    match secret.map(|id| data::remove(draft, &id)) {
        None | Some(Ok(()) | Err(Denied::InUse(_))) => Ok(()),
        Some(Err(denied)) => Err(denied),
    }
}

#[cfg(test)]
mod tests;
