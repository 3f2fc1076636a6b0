//! [`Transport`]: brings snapshots to the standby node: directly from the holder, or else through this manager (ADR 47).

use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::image;
use swarm_manager_core::volume::standby::CopyJob;
use swarm_proto::v1;
use swarm_types::id::SnapshotId;
use tokio::time::{Instant, timeout};
use tonic::{Code, Status};

use crate::image::transfer::{OFFER_TIMEOUT, client};
use crate::shared::Shared;
use crate::volume::moving::Route;

/// Time for which the relay is used after a direct transfer has failed. Each attempt on a closed port delays a copy by seconds.
const DIRECT_AGAIN: Duration = Duration::from_secs(300);

/// The path between the two nodes of a group.
#[derive(Default)]
pub(super) struct Transport {
    /// Connections of the relay, which are reused until a copy fails.
    relay: Option<Route>,
    /// Last time at which the relay succeeded where a direct transfer had failed.
    direct_failed_at: Option<Instant>,
}

impl Transport {
    /// Gives the standby node the snapshot of each volume of the job.
    pub(super) async fn send(
        &mut self,
        shared: &Shared,
        job: &CopyJob,
        id: SnapshotId,
    ) -> Result<(), Status> {
        let (mut names, mut failure) = (job.volumes.clone(), None);
        let is_direct = self.direct_failed_at.is_none_or(|at| at.elapsed() >= DIRECT_AGAIN);
        if is_direct {
            let results = send_all(shared, job, None, &names, id).await;
            names.clear();
            for (name, result) in job.volumes.iter().zip(results) {
                if let Err(e) = result {
                    names.push(name.clone());
                    failure = Some(e);
                }
            }
        }
        if names.is_empty() {
            *self = Transport::default();
            return Ok(());
        }
        let route = match self.relay.take() {
            Some(route) => route,
            None => Box::pin(Route::open(shared, job.from, job.to)).await?,
        };
        send_all(shared, job, Some(&route), &names, id).await.into_iter().collect::<Result<(), Status>>()?;
        self.relay = Some(route);
        if let Some(e) = failure
            && self.direct_failed_at.replace(Instant::now()).is_none()
        {
            tracing::info!(
                volume.name = names.join(", "),
                node.id = %job.from,
                standby.node.id = %job.to,
                error = e.message(),
                "standby copy is relayed by the leader"
            );
        }
        Ok(())
    }
}

async fn send_all(
    shared: &Shared,
    job: &CopyJob,
    relay: Option<&Route>,
    names: &[String],
    id: SnapshotId,
) -> Vec<Result<(), Status>> {
    let mut transfers = Vec::new();
    for name in names {
        transfers.push(Box::pin(send_one(shared, job, relay, name, id)));
    }
    join_all(transfers).await
}

/// Sends the differences to the job's base, or all of the snapshot if a node lacks that.
async fn send_one(
    shared: &Shared,
    job: &CopyJob,
    relay: Option<&Route>,
    name: &str,
    id: SnapshotId,
) -> Result<(), Status> {
    let mut base = job.base;
    loop {
        let sent = match relay {
            Some(route) => {
                let mut transfer = route.transfer(name, true).await?;
                transfer.copy_snapshot(id, base).await
            }
            None => send_directly(shared, job, name, id, base).await,
        };
        match sent {
            Err(e) if e.code() == Code::NotFound && base.is_some() => base = None,
            done => return done,
        }
    }
}

/// Offers a snapshot to the standby node only, and has that node fetch it.
async fn send_directly(
    shared: &Shared,
    job: &CopyJob,
    name: &str,
    id: SnapshotId,
    base: Option<SnapshotId>,
) -> Result<(), Status> {
    let (volume, snapshot_id) = (name.to_owned(), id.to_string());
    let request = v1::OfferSnapshotRequest {
        volume: volume.clone(),
        snapshot_id: snapshot_id.clone(),
        node_id: job.to.to_string(),
    };
    let mut holder = client(shared, job.from).await?;
    let offer = timeout(OFFER_TIMEOUT, holder.offer_snapshot(request)).await;
    let offer =
        offer.map_err(|_| Status::deadline_exceeded("the volume's node does not respond"))??.into_inner();
    let addr = shared.state.view().node(&job.from).and_then(|node| image::source::address(node, &offer.addr));
    let addr = addr.ok_or_else(|| Status::unavailable("the address of the volume's node is unknown"))?;
    let request = v1::FetchSnapshotRequest {
        volume,
        snapshot_id,
        base_id: base.unwrap_or_default().to_string(),
        node_id: job.from.to_string(),
        addr: addr.to_string(),
    };
    client(shared, job.to).await?.fetch_snapshot(request).await.map(drop)
}
