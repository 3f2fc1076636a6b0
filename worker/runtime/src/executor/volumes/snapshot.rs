//! Takes snapshots of volumes at one time: their files are cloned while containers run, and the last changes while these are frozen.

use std::collections::BTreeMap;
use std::time::Duration;

use async_stream::stream;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use swarm_sys::error::chain;
use swarm_types::id::SnapshotId;
use swarm_types::time::Timestamp;
use swarm_types::volume_snapshot::{SnapshotKind, VolumeSnapshot};
use swarm_worker_agent::executor::ExecError;
use swarm_worker_agent::executor::snapshot::{
    Replaced, RestoreSnapshot, SnapshotService, TakeEvent, TakeSnapshots, TakenSnapshots,
};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::super::{blocking, fatal, temporary};
use super::NodeVolumes;
use super::frozen::Writers;
use crate::volume::VolumeError;
use crate::volume::snapshot::{Pinned, Taking};

/// Longest time for which containers are frozen.
const FROZEN_MAX: Duration = Duration::from_secs(5);
/// Longest time for which containers cannot start, if none runs.
const STOPPED_MAX: Duration = Duration::from_secs(30);
/// Most passes before the freeze.
const PASSES: usize = 3;
/// Length of a pass after which so little has changed that the freeze can follow.
const SHORT_PASS: Duration = Duration::from_millis(20);

/// Snapshots that are taken together.
#[derive(Default)]
struct Group {
    takings: Vec<Taking>,
    /// Volumes that have dropped out, each with the reason.
    refused: BTreeMap<String, String>,
}

/// Describes an error without the name of the volume, which the caller adds.
fn reason(error: &VolumeError) -> String {
    match error {
        VolumeError::Disk { source, .. } => chain(source),
        other => chain(other),
    }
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
    ) -> Result<(Vec<Pinned>, Duration), ExecError> {
        let (id, taken_at) = (self.store.new_snapshot_id(), self.store.written_now());
        let take = TakeSnapshots { volumes: names.to_vec(), id, kind, taken_at, keep: Duration::ZERO };
        let group = self.clone_running(take).await?.whole()?;
        let (group, frozen) = self.clone_frozen(group, || (), std::future::ready(())).await?;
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
        if steps.next().await.is_none() {
            return Err(ExecError::Temporary("take snapshots: the call has ended before the freeze".into()));
        }
        let ended = async move { while steps.next().await.is_some() {} };
        let (mut group, frozen) = self.clone_frozen(group, || report(TakeEvent::Frozen), ended).await?;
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
            for _ in 0..PASSES {
                let began = std::time::Instant::now();
                group.pass(None);
                if began.elapsed() < SHORT_PASS {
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
        mut group: Group,
        on_frozen: impl FnOnce() + Send,
        may_thaw: impl Future<Output = ()> + Send,
    ) -> Result<(Group, Duration), ExecError> {
        let names = group.names();
        if names.is_empty() {
            on_frozen();
            return Ok((group, Duration::ZERO));
        }
        let failed =
            |why: &str| ExecError::Temporary(format!("freeze the containers of {}: {why}", names.join(", ")));
        let writers = self.freeze(&names, None).await?;
        let (since, limit) = match &writers {
            Writers::Frozen(frozen) => (Some(frozen.since), FROZEN_MAX),
            Writers::Stopped(_) => (None, STOPPED_MAX),
            Writers::Running => return Err(failed("they have not stopped: see the log of this node")),
        };
        on_frozen();
        let until = since.unwrap_or_else(Instant::now) + limit;
        let too_long = |why: &str| failed(&format!("{why} within {} s: try again", limit.as_secs()));
        let pass = blocking(move || {
            group.pass(Some(until.into_std()));
            Ok(group)
        });
        let group =
            timeout_at(until, pass).await.map_err(|_| too_long("the last changes were not cloned"))??;
        timeout_at(until, may_thaw)
            .await
            .map_err(|_| too_long("other nodes have not frozen their containers"))?;
        writers.check()?;
        drop(writers);
        Ok((group, since.map_or(Duration::ZERO, |since| since.elapsed())))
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
                "task {id} writes to it without a lease: `swarmctl service update --force` replaces it"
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
            ids.iter().try_for_each(|id| store.remove_snapshot(&volume, id)).map_err(temporary)
        }))
    }

    fn set_aside(&self, name: String, at: Timestamp) -> BoxFuture<'_, Result<Option<String>, ExecError>> {
        Box::pin(self.change_unused("rename", name.clone(), move |volumes| {
            volumes.store.set_aside(&name, at).map_err(temporary)
        }))
    }
}
