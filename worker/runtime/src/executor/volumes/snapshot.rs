//! Takes snapshots of volumes at one time: their files are cloned while containers run, and the last changes while these are frozen.

use std::collections::BTreeMap;
use std::time::Duration;

use async_stream::stream;
use futures::future::{BoxFuture, Either, ready, select};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use swarm_sys::error::chain;
use swarm_types::id::SnapshotId;
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};
use swarm_worker_executor::ExecError;
use swarm_worker_executor::snapshot::{
    Replaced, RestoreSnapshot, SnapshotService, TakeEvent, TakeSnapshots, TakenSnapshots,
};
use swarm_worker_volume::snapshot::{Pinned, Taking};
use swarm_worker_volume::{Reason, VolumeError};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::super::{blocking, fatal, temporary};
use super::NodeVolumes;
use super::frozen::Writers;

/// Longest time for which containers are frozen.
const FROZEN_MAX: Duration = Duration::from_secs(5);
const _: () = assert!(FROZEN_MAX.as_millis() < swarm_worker_shim::thaw::LIMIT_MS as u128);
/// Longest time for which containers cannot start, if none runs.
const STOPPED_MAX: Duration = Duration::from_secs(30);
/// Length of a freeze from which its work is logged as a warning.
const FROZEN_LONG: Duration = Duration::from_secs(1);
/// Pause between passes while other nodes are not ready for the freeze.
const PASS_PAUSE: Duration = Duration::from_millis(500);
/// Passes before the freeze from which on each must be shorter than the one before.
const PASSES: usize = 3;
/// Length of a pass after which so little has changed that the freeze can follow.
const SHORT_PASS: Duration = Duration::from_millis(20);

/// Snapshots that are taken together.
#[derive(Default)]
struct Group {
    takings: Vec<Taking>,
    /// Volumes that have dropped out, each with the reason.
    refused: BTreeMap<String, String>,
    /// Length of the last pass while the containers ran.
    last_pass: Duration,
}

/// Describes an error without the name of the volume, which the caller adds.
fn reason(error: &VolumeError) -> String {
    match error {
        VolumeError::Disk { source, .. } => chain(source),
        other => chain(other),
    }
}

/// True if another pass is likely to shorten the freeze. `lengths`: those of the passes so far.
fn needs_another_pass(lengths: &[Duration]) -> bool {
    match lengths {
        [.., last] if *last < SHORT_PASS => false,
        // So all further passes together take at most four times as long as the last one.
        [.., before, last] if lengths.len() >= PASSES => *last <= *before * 3 / 4,
        _ => true,
    }
}

/// A group, when the pass that may be running has ended.
type Passing = BoxFuture<'static, Result<Group, ExecError>>;

/// Repeats passes until the next step, as the changes of that time would be left for the freeze. Does not wait for the last pass:
/// containers of other nodes are frozen by then. None: there is no further step.
async fn pass_until_step(
    mut group: Group,
    steps: &mut BoxStream<'static, ()>,
) -> Result<Option<Passing>, ExecError> {
    // The freeze may begin with a pass, and must have time for it and for its own.
    while group.last_pass <= FROZEN_MAX / 2 {
        if let Ok(step) = timeout(PASS_PAUSE, steps.next()).await {
            return Ok(step.map(|()| ready(Ok(group)).boxed()));
        }
        let passing: Passing = Box::pin(blocking(move || {
            group.pass_running();
            Ok(group)
        }));
        group = match select(passing, steps.next()).await {
            Either::Left((passed, _)) => passed?,
            Either::Right((step, passing)) => return Ok(step.map(|()| passing)),
        };
    }
    Ok(steps.next().await.map(|()| ready(Ok(group)).boxed()))
}

impl Group {
    fn names(&self) -> Vec<String> {
        self.takings.iter().map(|taking| taking.name().to_owned()).collect()
    }

    /// Refuses the volumes for which `step` fails.
    fn keep_if(&mut self, step: impl Fn(&mut Taking) -> Result<(), String>) {
        for mut taking in std::mem::take(&mut self.takings) {
            match step(&mut taking) {
                Ok(()) => self.takings.push(taking),
                Err(why) => {
                    self.refused.insert(taking.name().to_owned(), why);
                }
            }
        }
    }

    fn pass(&mut self, until: Option<std::time::Instant>) {
        self.keep_if(|taking| taking.pass(until).map_err(|e| reason(&e)));
    }

    /// Makes a pass while the containers run, and prepares the next one.
    fn pass_running(&mut self) {
        let began = std::time::Instant::now();
        self.pass(None);
        self.keep_if(|taking| taking.prepare().map_err(|e| reason(&e)));
        self.last_pass = began.elapsed();
    }

    /// Logs the work that was done in a freeze, if that was long.
    fn log_if_long(&self, frozen: Duration) {
        for taking in self.takings.iter().filter(|_| frozen >= FROZEN_LONG) {
            let work = taking.work();
            tracing::warn!(
                volume.name = taking.name(),
                frozen_ms = frozen.as_millis(),
                extents = work.extents,
                ranges = work.ranges,
                cloned_bytes = work.cloned_bytes,
                "tasks were frozen for a long time for a snapshot"
            );
        }
    }

    /// Fails if a volume was refused.
    fn whole(self) -> Result<Group, ExecError> {
        if let Some((name, why)) = self.refused.first_key_value() {
            return Err(ExecError::Temporary(format!("take a snapshot of volume {name}: {why}")));
        }
        Ok(self)
    }
}

impl NodeVolumes {
    /// Takes snapshots of all these volumes at one time. Returns them in the order of `names`, and the length of the freeze; zero: no
    /// container ran.
    pub(super) async fn take_snapshots(
        &self,
        names: &[String],
        kind: SnapshotKind,
        freeze_limit: Duration,
    ) -> Result<(Vec<Pinned>, Duration), ExecError> {
        let (id, taken_at) = (self.store.new_snapshot_id(), self.store.written_now());
        let take = TakeSnapshots { volumes: names.to_vec(), id, kind, taken_at, keep: Duration::ZERO };
        let group = self.clone_running(take).await?.whole()?;
        let (names, limit) = (group.names(), freeze_limit.min(FROZEN_MAX));
        let (group, frozen) =
            self.clone_frozen(names, ready(Ok(group)).boxed(), limit, || (), ready(())).await?;
        let group = group.whole()?;
        let finish = |taking: Taking| taking.finish(Duration::ZERO).map_err(temporary);
        let all =
            blocking(move || group.takings.into_iter().map(finish).collect::<Result<Vec<_>, _>>()).await?;
        Ok((all, frozen))
    }

    /// Does the work of [`SnapshotService::take_together`].
    async fn take_in_steps(
        self,
        take: TakeSnapshots,
        mut steps: BoxStream<'static, ()>,
        report: impl Fn(TakeEvent) + Send + Sync,
    ) -> Result<TakenSnapshots, ExecError> {
        let (kind, keep) = (take.kind, take.keep);
        let group = self.clone_running(take).await?;
        report(TakeEvent::Prepared);
        let names = group.names();
        let Some(group) = pass_until_step(group, &mut steps).await? else {
            return Err(ExecError::Temporary("take snapshots: the call ended before the freeze".into()));
        };
        let ended = async move { while steps.next().await.is_some() {} };
        let (mut group, frozen) =
            self.clone_frozen(names, group, FROZEN_MAX, || report(TakeEvent::Frozen), ended).await?;
        blocking(move || {
            // Again, as a task may have started meanwhile.
            group.keep_if(|taking| self.check_leases(taking.name(), kind));
            let mut taken = TakenSnapshots { snapshots: Vec::new(), refused: group.refused, frozen };
            for taking in group.takings {
                let name = taking.name().to_owned();
                match taking.finish(keep) {
                    Ok(pinned) => taken.snapshots.push(pinned.about().clone()),
                    Err(e) => {
                        taken.refused.insert(name, reason(&e));
                    }
                }
            }
            Ok(taken)
        })
        .await
    }

    /// Clones the volumes while their containers run, and then what these have changed meanwhile.
    async fn clone_running(&self, take: TakeSnapshots) -> Result<Group, ExecError> {
        let volumes = self.clone();
        blocking(move || {
            let mut group = Group::default();
            for name in &take.volumes {
                if group.takings.iter().any(|taking| taking.name() == name.as_str()) {
                    continue;
                }
                let begin = |()| {
                    volumes
                        .store
                        .begin_snapshot(name, take.id, take.kind, take.taken_at)
                        .map_err(|e| reason(&e))
                };
                match volumes.check_leases(name, take.kind).and_then(begin) {
                    Ok(taking) => group.takings.push(taking),
                    Err(why) => {
                        group.refused.insert(name.clone(), why);
                    }
                }
            }
            let mut lengths = Vec::new();
            while needs_another_pass(&lengths) {
                group.pass_running();
                lengths.push(group.last_pass);
                if group.takings.iter().all(|taking| taking.work().is_small()) {
                    break;
                }
            }
            Ok(group)
        })
        .await
    }

    /// Freezes the containers, calls `on_frozen`, clones the last changes, and thaws them when `may_thaw` is ready. Returns the length
    /// of the freeze too.
    async fn clone_frozen(
        &self,
        names: Vec<String>,
        group: Passing,
        freeze_limit: Duration,
        on_frozen: impl FnOnce() + Send,
        may_thaw: impl Future<Output = ()> + Send,
    ) -> Result<(Group, Duration), ExecError> {
        if names.is_empty() {
            on_frozen();
            return Ok((group.await?, Duration::ZERO));
        }
        let failed =
            |why: &str| ExecError::Temporary(format!("freeze the containers of {}: {why}", names.join(", ")));
        let writers = self.freeze(&names, None).await?;
        let (since, limit) = match &writers {
            Writers::Frozen(frozen) => (Some(frozen.since), freeze_limit),
            Writers::Stopped(_) => (None, STOPPED_MAX),
            Writers::Running => return Err(failed("they have not stopped: see the log of this node")),
        };
        on_frozen();
        let until = since.unwrap_or_else(Instant::now) + limit;
        let too_long = |why: &str| failed(&format!("{why} within {} s: try again", limit.as_secs()));
        let pass = async move {
            let mut group = group.await?;
            blocking(move || {
                group.pass(Some(until.into_std()));
                Ok(group)
            })
            .await
        };
        let group =
            timeout_at(until, pass).await.map_err(|_| too_long("the last changes were not cloned"))??;
        timeout_at(until, may_thaw)
            .await
            .map_err(|_| too_long("other nodes have not frozen their containers"))?;
        // A daemon that hung finds the pass done, but the watchdog may have thawed the containers during it.
        if Instant::now() > until {
            return Err(too_long("the last changes were not cloned"));
        }
        writers.check()?;
        drop(writers);
        let frozen = since.map_or(Duration::ZERO, |since| since.elapsed());
        group.log_if_long(frozen);
        Ok((group, frozen))
    }

    /// Refuses a standby copy while a task writes to the volume that would go on after a failover.
    fn check_leases(&self, name: &str, kind: SnapshotKind) -> Result<(), String> {
        if kind != SnapshotKind::Standby {
            return Ok(());
        }
        let writers = self.writers(&[name.to_owned()]).map_err(|e| e.to_string())?;
        let is_unleased =
            |id: &String| self.containers.tasks.config(id).is_some_and(|config| !config.has_lease);
        match writers.into_iter().find(is_unleased) {
            Some(id) => Err(format!(
                "task {id} writes to it without a lease: replace the task with `swarmctl service restart`"
            )),
            None => Ok(()),
        }
    }

    /// Runs `change` in a thread, while no container runs or starts with the volume. `what`: the operation, for messages.
    async fn change_unused<T: Send + 'static>(
        &self,
        what: &'static str,
        name: String,
        change: impl FnOnce(&NodeVolumes) -> Result<T, ExecError> + Send + 'static,
    ) -> Result<T, ExecError> {
        let volumes = self.clone();
        blocking(move || {
            let _turn = volumes.store.hold_for_copy(&name).map_err(temporary)?;
            let users = volumes.running_with(&name, false)?.join(", ");
            if !users.is_empty() {
                return Err(ExecError::Fatal(format!(
                    "{what} volume {name}: it is in use by {users}: stop that first"
                )));
            }
            change(&volumes)
        })
        .await
    }
}

impl SnapshotService for NodeVolumes {
    fn take_together(
        &self,
        take: TakeSnapshots,
        steps: BoxStream<'static, ()>,
    ) -> BoxStream<'static, Result<TakeEvent, ExecError>> {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let (volumes, mut work) = (self.clone(), JoinSet::new());
        // Goes on while the reader of the stream stands still, which would keep containers frozen otherwise.
        work.spawn(async move {
            let taken = volumes.take_in_steps(take, steps, |event| drop(sender.send(Ok(event)))).await;
            drop(sender.send(taken.map(TakeEvent::Taken)));
        });
        Box::pin(stream! {
            while let Some(event) = receiver.recv().await {
                yield event;
            }
            drop(work); // ends with this stream
        })
    }

    fn list_of(&self, volume: String) -> BoxFuture<'_, Result<Vec<VolumeSnapshot>, ExecError>> {
        let store = self.store.clone();
        Box::pin(blocking(move || match volume.is_empty() {
            true => store
                .standby_snapshots()
                .map_err(|e| ExecError::Temporary(format!("list the standby copies: {e}"))),
            false => store.snapshots(&volume).map_err(temporary),
        }))
    }

    fn changed_bytes(&self, volume: String, id: SnapshotId) -> BoxFuture<'_, Result<Option<u64>, ExecError>> {
        let store = self.store.clone();
        Box::pin(blocking(move || {
            let snapshot = store.pin_snapshot(&volume, &id).map_err(temporary)?;
            snapshot.map(|snapshot| store.changed_bytes(&snapshot).map_err(temporary)).transpose()
        }))
    }

    fn are_unchanged(&self, volumes: Vec<String>, id: SnapshotId) -> BoxFuture<'_, Result<bool, ExecError>> {
        let store = self.store.clone();
        Box::pin(blocking(move || Ok(volumes.iter().all(|name| store.is_unchanged(name, &id)))))
    }

    fn restore_from(&self, restore: RestoreSnapshot) -> BoxFuture<'_, Result<Option<Replaced>, ExecError>> {
        let name = restore.name.clone();
        // Errors are permanent: the leader repeats the call after others, while the tasks are stopped.
        Box::pin(self.change_unused("restore", name, move |volumes| {
            volumes.store.restore_snapshot(&restore).map_err(fatal)
        }))
    }

    fn remove_by_id(&self, volume: String, ids: Vec<SnapshotId>) -> BoxFuture<'_, Result<(), ExecError>> {
        let store = self.store.clone();
        Box::pin(blocking(move || {
            ids.iter()
                .try_for_each(|id| store.delete_snapshot(&volume, id, Reason::Requested))
                .map_err(temporary)
        }))
    }

    fn set_aside(&self, name: String, at: Timestamp) -> BoxFuture<'_, Result<Option<String>, ExecError>> {
        Box::pin(self.change_unused("rename", name.clone(), move |volumes| {
            volumes.store.set_aside(&name, at).map_err(temporary)
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_are_repeated_while_they_become_shorter() {
        let passes = |all: &[u64]| {
            let all: Vec<Duration> = all.iter().copied().map(Duration::from_millis).collect();
            (0..=all.len()).find(|done| !needs_another_pass(&all[..*done]))
        };
        assert_eq!(passes(&[5, 5]), Some(1));
        assert_eq!(passes(&[20_000, 8000, 3000, 1200, 600, 500, 500]), Some(6));
        assert_eq!(passes(&[100, 900, 300, 19, 1]), Some(4));
        assert_eq!(passes(&[1000, 2000, 4000, 8000]), Some(3), "the writer is faster than the disk");
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_pass_that_fits_into_the_freeze_twice_is_repeated_until_the_step() {
        for (last_pass, is_repeated) in [(FROZEN_MAX / 2, true), (FROZEN_MAX * 3 / 5, false)] {
            let mut steps = futures::stream::once(tokio::time::sleep(PASS_PAUSE * 3 / 2)).boxed();
            let group = Group { last_pass, ..Group::default() };
            let passing = pass_until_step(group, &mut steps).await.unwrap().unwrap();
            assert_eq!(passing.await.unwrap().last_pass != last_pass, is_repeated);
        }
    }
}
