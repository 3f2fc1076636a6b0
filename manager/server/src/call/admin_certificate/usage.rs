//! Records in the store when the certificate of an admin was last used.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use swarm_identity::peer::PeerIdentity;
use swarm_manager_core::control;
use swarm_proto::{Traffic, v1};
use swarm_types::cluster::admin_certificate::AdminCertificate;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};
use v1::control_client::ControlClient;

use super::{listed_rights, pass_on, validity};
use crate::call::forward::FORWARDED;
use crate::shared::Shared;

/// Most uses that wait to be recorded. More of them are recorded with a later call.
pub(crate) const WAITING: usize = 64;
/// Time after which a use is recorded again if the leader has not done it: it may be of a former release.
const AGAIN: Duration = Duration::from_secs(60);
/// Time limit for the leader's answer.
const PATIENCE: Duration = Duration::from_secs(5);

/// Records the certificates that are used, until `stop`.
pub(crate) async fn record(
    shared: Arc<Shared>,
    mut used: mpsc::Receiver<PeerIdentity>,
    stop: CancellationToken,
) {
    let mut tried: BTreeMap<String, Instant> = BTreeMap::new();
    loop {
        let certificate = tokio::select! {
            () = stop.cancelled() => return,
            certificate = used.recv() => match certificate {
                Some(certificate) => certificate,
                None => return,
            },
        };
        tried.retain(|_, at| at.elapsed() < AGAIN);
        if tried.contains_key(&certificate.serial) {
            continue;
        }
        tried.insert(certificate.serial.clone(), Instant::now());
        if let Err(e) = note(&shared, &certificate).await {
            tracing::debug!(admin = %certificate.node, error = %e, "use of a certificate is not recorded yet");
        }
    }
}

/// Writes the use of a certificate, or sends it to the leader, which records it as that of any forwarded call.
async fn note(shared: &Shared, certificate: &PeerIdentity) -> Result<(), Status> {
    if shared.raft.status().is_leader() {
        let entry = AdminCertificate {
            name: certificate.node,
            validity: validity(certificate),
            rights: listed_rights(certificate),
            ..AdminCertificate::default()
        };
        let serial = &certificate.serial;
        let written =
            shared.write(|draft, _| control::admin_certificate::note_use(draft, serial, entry.clone()));
        return written.await;
    }
    let leader = shared.leader_addr().ok_or_else(|| Status::unavailable("there is no leader"))?;
    let mut headers = HeaderMap::new();
    headers.insert(FORWARDED, HeaderValue::from_static("1"));
    pass_on(Some(certificate), &mut headers);
    let mut request = Request::new(v1::GetClusterRequest {});
    *request.metadata_mut() = MetadataMap::from_headers(headers);
    request.set_timeout(PATIENCE);
    let channel = shared.peers.channel(&leader, None, Traffic::Calls);
    ControlClient::new(channel).get_cluster(request).await.map(drop)
}
