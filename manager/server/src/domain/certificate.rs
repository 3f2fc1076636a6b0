//! Obtains the certificates of domains from the authority that a user has chosen, while this manager leads.
//! [`swarm_manager_core::domain::certificate`] decides on each step.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use swarm_identity::credentials::key_to_pem;
use swarm_identity::csr::NodeKey;
use swarm_identity::server_certificate::ServerCertificate;
use swarm_manager_acme::{Authority, Method};
use swarm_manager_core::domain::certificate::queue::{self, Budget};
use swarm_manager_core::domain::certificate::{self, Failure, Issued, Reach, Setback, Step};
use swarm_manager_core::store::View;
use swarm_sys::lock;
use swarm_types::data::{Content, DataKind};
use swarm_types::domain::acme::{AcmeAccount, CertificateOrder};
use swarm_types::time::Timestamp;
use tokio::task::{Id, JoinSet};
use tonic::Status;

use crate::domain;
use crate::shared::Shared;

/// Interval at which due steps are looked for.
const LOOK: Duration = Duration::from_secs(1);
/// Longest time until nodes show a new challenge by TLS, and the pause between two looks.
const SHOWN_WITHIN: (Duration, Duration) = (Duration::from_secs(15), Duration::from_millis(200));
/// Time until a renewal window that could not be read is tried again.
const WINDOW_RETRY: Duration = Duration::from_secs(3600);

/// Performs the steps that are due. Dropped when another manager leads, which goes on with the same orders.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut steps = JoinSet::new();
    let mut busy = BTreeMap::<Id, String>::new();
    let budget = Arc::new(Mutex::new(Budget::default()));
    loop {
        tokio::time::sleep(LOOK).await;
        while let Some(ended) = steps.try_join_next_with_id() {
            let id = ended.map_or_else(|e| e.id(), |(id, ())| id);
            busy.remove(&id);
        }
        let next =
            queue::next(&shared.state.view(), shared.now(), &busy.values().map(String::as_str).collect());
        for (name, step) in next {
            let started = steps.spawn(perform(shared.clone(), budget.clone(), name.clone(), step));
            busy.insert(started.id(), name);
        }
    }
}

async fn perform(shared: Arc<Shared>, budget: Arc<Mutex<Budget>>, name: String, step: Step) {
    let Some(account) = shared.state.view().cluster().and_then(|cluster| cluster.acme.clone()) else {
        return;
    };
    let done = match step {
        Step::Obtain => obtain(&shared, &budget, &account, &name).await,
        Step::ReadWindow => read_window(&shared, &account, &name).await,
        Step::Forget => shared.write(|draft, _| certificate::forget(draft, &name)).await.map_err(unwritten),
    };
    let Err(failure) = done else { return };
    let why = &failure.text;
    let present = shared.state.view().cluster().and_then(|cluster| cluster.acme.clone());
    if present.is_none_or(|present| present.thumbprint != account.thumbprint) {
        tracing::info!(
            domain = name,
            why,
            "domain certificate was not issued: the CA was changed in the meantime"
        );
        return;
    }
    match failure.setback {
        Setback::NotReady => {
            tracing::info!(domain = name, why, "domain is not ready for a certificate, will retry")
        }
        Setback::Unavailable | Setback::Refused if shared.hands_over() => {
            tracing::info!(
                domain = name,
                why,
                "domain certificate was not issued: the next leader will retry"
            );
        }
        Setback::Unavailable | Setback::Refused => {
            tracing::warn!(domain = name, error = why, "domain certificate was not issued, will retry");
        }
    }
    let noted =
        shared.write(|draft, _| certificate::failed(draft, &account.thumbprint, &name, &failure)).await;
    if let Err(status) = noted {
        // Another manager leads, or the account has changed.
        tracing::debug!(domain = name, error = status.message(), "failure was not recorded");
    }
}

/// Orders a certificate, or goes on with the open order, and stores the certificate.
async fn obtain(
    shared: &Shared,
    budget: &Mutex<Budget>,
    account: &AcmeAccount,
    name: &str,
) -> Result<(), Failure> {
    let order = order_of(shared, name);
    let order =
        if order.url.is_empty() { place(shared, budget, account, name, &order).await? } else { order };
    let broken = |e: &dyn std::error::Error| refused(format!("use the key of the order: {e}"));
    let key = NodeKey::from_pkcs8(&order.key.0).map_err(|e| broken(&e))?;
    let csr = key.request_for(name).map_err(|e| broken(&e))?;
    let method = method(account, name, &order).await?;
    let pem = Authority::open(account).await?.complete(&order.url, &csr, method).await? + &key_to_pem(&key);
    let wrong = |e: &dyn std::error::Error| refused(format!("use the issued certificate: {e}"));
    let read = ServerCertificate::from_pem(pem.as_bytes()).map_err(|e| wrong(&e))?;
    let issued = Issued { pem, begins: read.begins, expires: read.expires };
    let stored =
        shared.write(|draft, ctx| certificate::store(draft, &account.thumbprint, name, &issued, ctx)).await;
    stored.map_err(unwritten)?;
    tracing::info!(domain = name, issuer = read.issuer, until = %read.expires, "domain certificate issued");
    Ok(())
}

/// Returns the way in which the authority is to verify the name of an order, as soon as the nodes are ready for it.
async fn method<'a>(
    account: &'a AcmeAccount,
    name: &str,
    order: &CertificateOrder,
) -> Result<Method<'a>, Failure> {
    if !account.dns_hook.is_empty() {
        return Ok(Method::Dns(&account.dns_hook));
    }
    let mut digest = [0; 32];
    if hex::decode_to_slice(&order.tls_challenge, &mut digest).is_err() {
        return Ok(Method::Http);
    }
    let until_shown = async {
        while !domain::check::shows(name, &digest).await {
            tokio::time::sleep(SHOWN_WITHIN.1).await;
        }
    };
    let shown = tokio::time::timeout(SHOWN_WITHIN.0, until_shown).await;
    shown.map(|()| Method::Tls).map_err(|_| {
        let text = "nodes do not respond to the CA's challenge on port 443".to_owned();
        Failure { setback: Setback::NotReady, text, retry_after: Duration::ZERO }
    })
}

fn order_of(shared: &Shared, name: &str) -> CertificateOrder {
    let view = shared.state.view();
    view.cluster().and_then(|cluster| cluster.certificates.get(name).cloned()).unwrap_or_default()
}

/// Places an order, and stores it with the key for its certificate: a leader that takes over goes on with both.
async fn place(
    shared: &Shared,
    budget: &Mutex<Budget>,
    account: &AcmeAccount,
    name: &str,
    before: &CertificateOrder,
) -> Result<CertificateOrder, Failure> {
    let view = shared.state.view();
    let found = match account.dns_hook.is_empty() {
        true => domain::check::check(&view, name, &shared.new_id()).await,
        false => domain::check::check_caa(&view, name).await,
    };
    let is_verified = found.by_tls || found.reach == Reach::Here;
    let now = shared.now();
    if !(is_verified || certificate::may_order(before, &found.reach, now) && lock(budget).take(now)) {
        let problem = found.findings.into_iter().find(|finding| !finding.good);
        let text = problem
            .map_or_else(|| "the domain does not point to this cluster".into(), |finding| finding.text);
        return Err(Failure { setback: Setback::NotReady, text, retry_after: Duration::ZERO });
    }
    let key = NodeKey::generate().map_err(|e| refused(e.to_string()))?;
    let key = Content::from(key.to_pkcs8().to_vec());
    let present = if before.expires.is_zero() { None } else { present(shared, name) };
    let authority = Authority::open(account).await?;
    let url = authority.order(name, present.as_ref().and_then(|present| present.chain.first())).await?;
    let mut order = CertificateOrder { url, key, ..CertificateOrder::default() };
    // Stored at once, so that the next leader goes on with it.
    store_order(shared, account, name, &order).await?;
    if account.dns_hook.is_empty() {
        let is_reachable = found.reach == Reach::Here || !found.by_tls;
        if let Some(digest) = authority.tls_challenge(&order.url, is_reachable).await? {
            order.tls_challenge = hex::encode(digest);
            store_order(shared, account, name, &order).await?;
        }
    }
    Ok(order)
}

async fn store_order(
    shared: &Shared,
    account: &AcmeAccount,
    name: &str,
    order: &CertificateOrder,
) -> Result<(), Failure> {
    let stored = shared.write(|draft, _| certificate::ordered(draft, &account.thumbprint, name, order)).await;
    stored.map_err(unwritten)
}

/// Returns the certificate that nodes use for a name, if the managers have it.
fn present(shared: &Shared, name: &str) -> Option<ServerCertificate> {
    let view = shared.state.view();
    let secret = certificate::stored(&view).get(name).map(|secret| secret.spec.content.clone())?;
    ServerCertificate::from_pem(&secret.0).ok()
}

async fn read_window(shared: &Shared, account: &AcmeAccount, name: &str) -> Result<(), Failure> {
    let window = match present(shared, name).as_ref().and_then(|present| present.chain.first()) {
        Some(certificate) => match Authority::open(account).await {
            Ok(authority) => authority.window(certificate).await,
            Err(failure) => Err(failure),
        },
        None => Ok((None, WINDOW_RETRY)),
    };
    // Without a window, the certificate is renewed by its age.
    let (window, again) = window.unwrap_or_else(|failure| {
        tracing::info!(
            domain = name,
            why = failure.text,
            "renewal window of a certificate cannot be read, will retry"
        );
        (None, WINDOW_RETRY)
    });
    let draw = shared.new_seed().0;
    let renew_at = window.map(|(begin, end)| {
        let length = end.0.saturating_sub(begin.0).max(1);
        Timestamp(begin.0.saturating_add(draw % length))
    });
    let stored = shared
        .write(|draft, _| certificate::set_window(draft, &account.thumbprint, name, renew_at, again))
        .await;
    stored.map_err(unwritten)
}

/// Checks the certificates that a user provides for domains.
///
/// # Errors
/// If one of the secrets that exist contains no certificate for its domain, or one that has ended.
pub(crate) fn check_own(shared: &Shared, certificates: &BTreeMap<String, String>) -> Result<(), Status> {
    let (view, now) = (shared.state.view(), shared.now());
    for (name, secret) in certificates {
        // A missing one is refused by core.
        if let Some(data) = view.data_by_name(DataKind::Secret, secret) {
            check_one(name, secret, &data.spec.content, now)?;
        }
    }
    Ok(())
}

/// Checks the new content of a secret for the domains whose certificate it is.
///
/// # Errors
/// If it contains no certificate for one of them, or one that has ended.
pub(crate) fn check_content(
    view: &View,
    kind: DataKind,
    secret: &str,
    content: &Content,
    now: Timestamp,
) -> Result<(), Status> {
    let certificates = view.services().flat_map(|service| &service.spec.certificates);
    let mut own =
        certificates.filter(|(_, used)| kind == DataKind::Secret && used.eq_ignore_ascii_case(secret));
    own.try_for_each(|(name, _)| check_one(name, secret, content, now))
}

fn check_one(name: &str, secret: &str, content: &Content, now: Timestamp) -> Result<(), Status> {
    usable(name, content, now).map(drop).map_err(|why| {
        Status::invalid_argument(format!("secret {secret} cannot be the certificate of {name}: {why}"))
    })
}

/// Returns the reason why the content of a secret is no certificate for a domain.
pub(crate) fn usable(name: &str, content: &Content, now: Timestamp) -> Result<ServerCertificate, String> {
    let read = ServerCertificate::from_pem(&content.0).and_then(|read| read.check(name, now).map(|()| read));
    read.map_err(|e| swarm_sys::error::chain(&e))
}

fn refused(text: String) -> Failure {
    Failure { setback: Setback::Refused, text, retry_after: Duration::ZERO }
}

fn unwritten(status: Status) -> Failure {
    let text = format!("store the state of the certificate: {}", status.message());
    Failure { setback: Setback::Unavailable, text, retry_after: Duration::ZERO }
}
