//! Lets the tasks of a lost or leaving node continue with standby copies, and has a lost node rename its data when it is back.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use swarm_manager_core::volume::standby::failover::{self, FailoverJob, Returned};
use swarm_manager_core::volume::standby::previous::{self, Unverified};
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use tonic::Status;

use crate::shared::Shared;
use crate::volume::snapshot::list_on;
use crate::volume::standby::choice::restore;
use crate::volume::standby::lease;

/// Time between two checks while a volume has a standby copy.
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// Time between two checks otherwise.
const IDLE_CHECK_EVERY: Duration = Duration::from_secs(1);
/// Pause before a failed request to a node is repeated.
const AGAIN: Duration = Duration::from_secs(2);

/// Names of volumes, each with the node that is called about it.
type Calls = Vec<(String, NodeId)>;

/// Runs as long as this manager leads.
pub(crate) async fn run(shared: Arc<Shared>) {
    let shared = &*shared;
    let mut running: FuturesUnordered<BoxFuture<'_, Calls>> = FuturesUnordered::new();
    running.push(Box::pin(maintain(shared)));
    running.push(Box::pin(verify_copies(shared)));
    let mut busy: BTreeSet<(String, NodeId)> = BTreeSet::new();
    loop {
        let (jobs, returned, pause) = work(shared);
        for job in jobs {
            let calls: Calls = job.volumes.iter().map(|name| (name.clone(), job.to)).collect();
            if calls.iter().all(|call| !busy.contains(call)) {
                busy.extend(calls.iter().cloned());
                running.push(Box::pin(async move {
                    fail_over(shared, &job).await;
                    calls
                }));
            }
        }
        for data in returned {
            let call = (data.name.clone(), data.node);
            if busy.insert(call.clone()) {
                running.push(Box::pin(async move {
                    set_aside(shared, &data).await;
                    vec![call]
                }));
            }
        }
        tokio::select! {
            Some(calls) = running.next() => busy.retain(|call| !calls.contains(call)),
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// Returns the failovers and the renamings that can begin, and the time until the next check.
fn work(shared: &Shared) -> (Vec<FailoverJob>, Vec<Returned>, Duration) {
    let view = shared.state.view();
    // The restore takes its time while the leases run out, unless only the daemon is silent: that is often back at once.
    let may_begin = |job: &FailoverJob| {
        view.node(&job.from).is_none_or(|node| node.status.state == NodeState::Down)
            || lease::with(shared, |leases, view, uptime| leases.have_ended(view, job, uptime)) == Some(true)
    };
    let is_lost = |job: &FailoverJob| !expects_holder(shared, job);
    let jobs = failover::due(&view).into_iter().filter(is_lost).filter(may_begin).collect();
    (jobs, failover::returned(&view), check_every(shared))
}

fn expects_holder(shared: &Shared, job: &FailoverJob) -> bool {
    failover::expects_holder(job, shared.sessions.connected_for(&job.to))
}

fn has_standby(shared: &Shared) -> bool {
    shared.state.view().volumes().any(|volume| volume.standby.is_some())
}

fn check_every(shared: &Shared) -> Duration {
    if has_standby(shared) { CHECK_EVERY } else { IDLE_CHECK_EVERY }
}

/// Writes the changes that wait for the end of leases. Never returns.
async fn maintain(shared: &Shared) -> Calls {
    loop {
        tokio::time::sleep(check_every(shared)).await;
        if !has_standby(shared) {
            continue;
        }
        let written = shared.write(|draft, _| {
            lease::with(shared, |leases, _, uptime| leases.maintain(draft, uptime));
            Ok(())
        });
        if let Err(e) = written.await {
            tracing::debug!(error = e.message(), "state of leases was not written, will retry");
        }
    }
}

/// Checks once that each former holder has the snapshot that is on record as the standby copy. Never returns.
async fn verify_copies(shared: &Shared) -> Calls {
    let mut verified: BTreeSet<Unverified> = BTreeSet::new();
    loop {
        tokio::time::sleep(check_every(shared)).await;
        let mut copies = previous::unverified(&shared.state.view());
        verified.retain(|copy| copies.contains(copy));
        copies.retain(|copy| !verified.contains(copy));
        for copy in copies {
            let Ok((snapshots, _)) = list_on(shared, copy.node, &copy.volume, None).await else {
                tokio::time::sleep(AGAIN).await;
                continue;
            };
            let written = shared.write(|draft, _| {
                previous::verify(draft, &copy, &snapshots);
                Ok(())
            });
            if written.await.is_ok() {
                verified.insert(copy);
            }
        }
    }
}

async fn fail_over(shared: &Shared, job: &FailoverJob) {
    let names = job.volumes.join(", ");
    let done = match restore(shared, job.to, &job.volumes, job.snapshot).await {
        Ok(()) => change_holder(shared, job).await,
        Err(e) => Err(e),
    };
    match done {
        Ok(true) if job.is_planned => {
            tracing::info!(volume.name = names, node.id = %job.from, standby.node.id = %job.to, "volume switched over");
        }
        Ok(true) => tracing::warn!(
            volume.name = names,
            node.id = %job.from,
            standby.node.id = %job.to,
            "node is lost: its tasks continue with the standby copy"
        ),
        Ok(false) => tracing::info!(volume.name = names, node.id = %job.from, "failover is no longer needed"),
        Err(e) => {
            tracing::warn!(volume.name = names, error = e.message(), "failover failed, will retry");
            let why =
                format!("fail over to node {}: {}", shared.state.view().node_name(&job.to), e.message());
            let written = shared.write(|draft, _| {
                failover::failed(draft, job, &why);
                Ok(())
            });
            // The log has the reason, and the next attempt writes it again.
            drop(written.await);
            tokio::time::sleep(AGAIN).await;
        }
    }
}

/// Waits for the end of the leases and writes the failover. Returns false if it has ceased to be due.
async fn change_holder(shared: &Shared, job: &FailoverJob) -> Result<bool, Status> {
    while failover::due(&shared.state.view()).contains(job) {
        let written = shared.write(|draft, _| {
            // The standby node may have reconnected since the failover began.
            Ok(!expects_holder(shared, job)
                && lease::with(shared, |leases, _, uptime| leases.fail_over(draft, job, uptime))
                    == Some(true))
        });
        if written.await? {
            return Ok(true);
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
    Ok(false)
}

async fn set_aside(shared: &Shared, data: &Returned) {
    match rename(shared, data).await {
        Ok(kept_as) => tracing::info!(
            volume.name = data.name,
            node.id = %data.node,
            kept_as,
            "node is back after a failover: its data is kept as another volume"
        ),
        Err(e) => {
            tracing::warn!(
                volume.name = data.name,
                node.id = %data.node,
                error = e.message(),
                "data from before a failover cannot be renamed, will retry"
            );
            tokio::time::sleep(5 * AGAIN).await;
        }
    }
}

async fn rename(shared: &Shared, data: &Returned) -> Result<String, Status> {
    let mut client = shared.node_api(data.node).await?;
    let request = v1::SetOwnVolumeAsideRequest { name: data.name.clone(), at_ms: data.at.as_millis() };
    let kept_as = client.set_own_volume_aside(request).await?.into_inner().kept_as;
    let written = shared.write(|draft, _| {
        failover::set_aside(draft, data, &kept_as);
        Ok(())
    });
    written.await?;
    Ok(kept_as)
}
