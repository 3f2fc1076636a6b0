//! Saves volumes when they are due, and tests a copy each week, while this manager leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::volume::backup::schedule::{Job, Pauses, due, test_due};
use swarm_manager_core::volume::backup::timetable::Timetable;
use swarm_manager_core::volume::backup::{Saved, forget, tested};
use swarm_proto::v1;
use swarm_types::id::VolumeId;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use tokio::task::{Id, JoinSet};
use tonic::{Code, Status};

use super::save::{remove_outdated, save};
use super::{Report, copies, next, ready_nodes, repository};
use crate::shared::Shared;
use crate::volume::moving::{connect, lost};

/// Interval at which due backups are looked for.
const LOOK: Duration = Duration::from_secs(5);
/// Most jobs at the same time.
const AT_ONCE: usize = 3;

/// Pause before another attempt to remove outdated copies.
const TIDY_PAUSE: Duration = Duration::from_secs(600);

/// Kind of a piece of work.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Save,
    Test,
    Tidy,
}

/// Work in progress, with its volumes.
type Busy = BTreeMap<Id, (Vec<VolumeId>, Kind)>;

/// Performs what is due. Dropped when another manager leads, which goes on: what is not recorded is due again.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let (mut work, mut busy) = (JoinSet::new(), Busy::new());
    let (mut pauses, mut test_pauses) = (Pauses::default(), Pauses::default());
    // None: no copy was made since the last removal.
    let mut tidy_at: Option<Timestamp> = None;
    loop {
        tokio::time::sleep(LOOK).await;
        let (view, now) = (shared.state.view(), shared.now());
        while let Some(ended) = work.try_join_next_with_id() {
            let (id, is_done) = ended.unwrap_or_else(|e| (e.id(), false));
            match busy.remove(&id) {
                Some((volumes, Kind::Save)) => {
                    pauses.note(&volumes, is_done, now);
                    tidy_at = tidy_at.or(Some(now));
                }
                Some((volumes, Kind::Test)) => test_pauses.note(&volumes, is_done, now),
                Some((_, Kind::Tidy)) if !is_done => tidy_at = Some(now.plus(TIDY_PAUSE)),
                Some((_, Kind::Tidy)) | None => {}
            }
        }
        for job in due(&view, now) {
            let is_busy = busy.values().any(|(ids, _)| ids.iter().any(|id| job.volumes.contains(id)));
            if busy.len() < AT_ONCE && !is_busy && pauses.allow(&job.volumes, now) {
                let volumes = job.volumes.clone();
                let started = work.spawn(perform(Arc::clone(shared), job));
                busy.insert(started.id(), (volumes, Kind::Save));
            }
        }
        if busy.is_empty() && tidy_at.is_some_and(|at| at <= now) {
            tidy_at = None;
            let started = work.spawn(tidy(Arc::clone(shared)));
            busy.insert(started.id(), (Vec::new(), Kind::Tidy));
        }
        if busy.is_empty()
            && let Some(copy) = test_due(&view, now)
            && test_pauses.allow(&[copy.0], now)
        {
            let volumes = vec![copy.0];
            let started = work.spawn(test(Arc::clone(shared), copy));
            busy.insert(started.id(), (volumes, Kind::Test));
        }
    }
}

/// Returns true if the volumes were saved.
async fn perform(shared: Arc<Shared>, job: Job) -> bool {
    match save(&shared, &job, &Report(None)).await {
        Ok(()) => true,
        Err(e) => {
            tracing::warn!(error = e.message(), "volumes were not saved, will retry");
            false
        }
    }
}

/// Reads a copy back and records the result. Returns false if the next test of the volume has to wait.
async fn test(shared: Arc<Shared>, copy: Saved) -> bool {
    let damage = match read_back(&shared, &copy.1).await {
        Ok(()) => None,
        Err(e) if matches!(e.code(), Code::DataLoss | Code::NotFound) => {
            if is_gone(&shared, &copy.1).await {
                return forgotten(&shared, &copy).await;
            }
            let text = format!("the copy {} cannot be read back: {}", copy.1, e.message());
            tracing::warn!(error = text, "backup of a volume is damaged: backing it up again");
            Some(text)
        }
        Err(e) => {
            tracing::info!(error = e.message(), "backup of a volume cannot be tested yet, will retry");
            return false;
        }
    };
    let recorded = shared
        .write(|draft, _| {
            tested(draft, &copy, damage.as_deref());
            Ok(())
        })
        .await
        .is_ok();
    // The copy that replaces a damaged one is tested soon, and may be damaged too.
    recorded && damage.is_none()
}

/// True if a copy was removed with another program, such as `restic forget`.
async fn is_gone(shared: &Arc<Shared>, snapshot: &str) -> bool {
    let found = copies(shared).await;
    found.is_ok_and(|found| found.volumes.iter().all(|copy| copy.snapshot_id != snapshot))
}

async fn forgotten(shared: &Arc<Shared>, (volume, snapshot): &Saved) -> bool {
    tracing::info!(copy = snapshot, "backup of a volume was removed by another program");
    let forget = shared.write(|draft, _| {
        forget(draft, volume, std::slice::from_ref(snapshot));
        Ok(())
    });
    forget.await.is_ok()
}

/// Removes outdated copies again that could not be removed after their backup, because others used the repository for long.
async fn tidy(shared: Arc<Shared>) -> bool {
    let view = shared.state.view();
    let has_schedule = |volume: &&Arc<Volume>| Timetable::of(&view, volume).is_some();
    let all: Vec<Saved> =
        view.volumes().filter(has_schedule).map(|volume| (volume.id, String::new())).collect();
    let Some(node) = ready_nodes(&shared).into_iter().next() else { return false };
    let removed = remove_outdated(&shared, node, &all).await;
    removed.inspect_err(|e| tracing::warn!(error = e.message(), "remove outdated copies of volumes")).is_ok()
}

async fn read_back(shared: &Arc<Shared>, snapshot: &str) -> Result<(), Status> {
    let repository = Some(repository(&shared.state.view())?);
    let node = ready_nodes(shared).into_iter().next();
    let node = node.ok_or_else(|| Status::unavailable("no node is ready"))?;
    let (mut client, _open) = connect(shared, node).await?;
    let request = v1::CheckSavedVolumeRequest { repository, snapshot_id: snapshot.to_owned() };
    let answers = client.check_saved_volume(request).await;
    let mut answers = answers.map_err(lost)?.into_inner();
    while next(&mut answers).await?.is_some() {}
    Ok(())
}
