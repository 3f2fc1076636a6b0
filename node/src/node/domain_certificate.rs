//! Requests the certificates with which this node serves the domains of services, and renews them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_identity::credentials::certs_from_pem;
use swarm_identity::csr::NodeKey;
use swarm_proto::v1::IssueDomainCertificateRequest;
use swarm_proto::v1::ca_client::CaClient;
use swarm_sys::error::chain;
use swarm_types::domain::certificate_end;
use swarm_types::time::Timestamp;
use swarm_worker_executor::{CertificateState, DomainCertificate};
use tonic::transport::Channel;

use super::{Node, Phase};

/// Pause after a failure, which doubles with each one that follows.
const RETRY: Duration = Duration::from_secs(1);
/// Longest of these pauses.
const LONGEST_RETRY: Duration = Duration::from_secs(60);
/// Interval of checks for certificates that are due.
const LOOK_EVERY: Duration = Duration::from_secs(3600);
/// Failures in a row, within three seconds, that are no trouble yet: the managers may be electing a leader, or this node's
/// own one starts or stops.
const ELECTION: u32 = 2;
/// Time limit for the answer of one manager.
const PATIENCE: Duration = Duration::from_secs(5);

impl Node {
    /// Keeps a valid certificate for each name that this node serves. Runs until the daemon stops.
    pub(crate) async fn certify_domains(self: Arc<Self>) {
        let networks = self.machine.executor.networks();
        let mut names = networks.certificates();
        let mut retry = RETRY;
        // Names without a certificate, each with the number of failures and the reason that was logged.
        let mut failed = BTreeMap::<String, (u32, String)>::new();
        loop {
            let now = self.machine.clock.wall();
            // Later certificates of the cluster's own authority end later, so these are due.
            let ends = |state: &CertificateState| !state.is_shared && state.end < certificate_end(now);
            let is_due = |state: &CertificateState| state.end.is_zero() || state.is_outdated || ends(state);
            let due = names.borrow_and_update().clone().into_iter().filter(|(_, state)| is_due(state));
            failed.retain(|name, _| names.borrow().contains_key(name));
            let mut pause = LOOK_EVERY;
            for (name, _) in due {
                let certified = match self.domain_certificate(&name).await {
                    Ok(certificate) => networks.certify(certificate).await.map_err(|e| e.to_string()),
                    Err(why) => Err(why),
                };
                let Err(why) = certified else {
                    failed.remove(&name);
                    continue;
                };
                let (failures, logged) = failed.entry(name.clone()).or_default();
                *failures += 1;
                if *failures > ELECTION && *logged != why {
                    tracing::warn!(domain = name, error = why, "no certificate for a domain, will retry");
                    *logged = why;
                }
                pause = retry;
            }
            retry = if pause == retry { (retry * 2).min(LONGEST_RETRY) } else { RETRY };
            // A manager that is a little behind has sent the one before.
            if names.borrow().iter().any(|(name, state)| state.is_outdated && !failed.contains_key(name)) {
                pause = RETRY;
            }
            tokio::select! {
                changed = names.changed() => match changed {
                    // A new domain does not wait for one that failed many times.
                    Ok(()) => retry = RETRY,
                    Err(_) => return,
                },
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Requests a certificate from the managers, one after the other.
    async fn domain_certificate(&self, name: &str) -> Result<DomainCertificate, String> {
        let authorities = match &*self.phase.lock().await {
            Phase::Member(active) => active.authority_channels(),
            Phase::Inactive | Phase::Pending(_) | Phase::Locked(_) | Phase::Failed(_) => Vec::new(),
        };
        let mut failures = Vec::new();
        for (addr, channel) in authorities {
            match tokio::time::timeout(PATIENCE, request(channel, name)).await {
                Ok(Ok(certificate)) => return Ok(certificate),
                Ok(Err(why)) => failures.push(format!("{addr}: {why}")),
                Err(_) => failures.push(format!("{addr}: no response")),
            }
        }
        Err(if failures.is_empty() { "no manager is known".into() } else { failures.join("; ") })
    }
}

/// Creates a key, and requests a certificate for it. The key never leaves this node. If all nodes use the same certificate,
/// the managers send that one with its key instead.
async fn request(channel: Channel, name: &str) -> Result<DomainCertificate, String> {
    let key = NodeKey::generate().map_err(|e| chain(&e))?;
    let csr = key.request().map_err(|e| chain(&e))?.into();
    let request = IssueDomainCertificateRequest { name: name.to_owned(), csr };
    let answer = CaClient::new(channel).issue_domain_certificate(request).await;
    let answer = answer.map_err(|status| status.message().to_owned())?.into_inner();
    let chain = certs_from_pem(&answer.cert_pem).map_err(|e| chain(&e))?;
    Ok(DomainCertificate {
        name: name.to_owned(),
        chain: chain.iter().map(|certificate| certificate.to_vec()).collect(),
        key: if answer.key.is_empty() { key.to_pkcs8().to_vec() } else { answer.key.to_vec() },
        expires: Timestamp(answer.expires_ms),
        id: answer.id,
    })
}
