//! Moves the data of a volume to another node: copies it between the steps that `core::volume::moving` decides on.
//!
//! The steps are in the store, so the next leader continues a move ([`resume`]).

mod destination;
mod transfer;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{join_all, pending};
use futures::stream::BoxStream;
use swarm_manager_core::context::Context;
use swarm_manager_core::control::{self, Denied};
use swarm_manager_core::store::{Draft, View};
use swarm_manager_core::volume;
use swarm_manager_core::volume::control::users;
use swarm_manager_core::volume::moving::Action;
use swarm_proto::v1;
use swarm_types::id::{NodeId, VolumeId};
use swarm_types::time::Timestamp;
use swarm_types::volume::{MoveStep, Volume, VolumeMove};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};
use v1::move_volume_progress::Step;

use crate::call::status::denied;
use crate::shared::Shared;
pub(crate) use transfer::{AGAIN, Route, connect, lost, pulls};
use transfer::{Pass, Transfer};

/// Most messages that wait for a slow receiver; beyond that the sender has to wait.
const WINDOW: usize = 8;

pub(crate) type MoveStream = BoxStream<'static, Result<v1::MoveVolumeProgress, Status>>;

/// A move that this leader carries out.
struct Move {
    shared: Arc<Shared>,
    id: VolumeId,
    name: String,
    moving: VolumeMove,
    /// Receiver of the progress; none if a former leader began the move.
    caller: Option<mpsc::Sender<Result<v1::MoveVolumeProgress, Status>>>,
    /// Time at which the tasks were stopped; none if there were none, or a former leader did it.
    stopped: Option<Instant>,
}

/// Begins a move and returns its progress. If the caller disconnects before all data has arrived, the move is cancelled. If
/// the same move is in progress, its steps are returned.
pub(crate) async fn start(
    shared: &Arc<Shared>,
    request: v1::MoveVolumeRequest,
) -> Result<MoveStream, Status> {
    shared.barrier().await?;
    let view = shared.state.view();
    let volume = control::resolve::volume(&view, &request.reference).map_err(|e| denied(&e))?.clone();
    let to = control::resolve::node(&view, &request.to_node).map_err(|e| denied(&e))?.id;
    if let Some(moving) = volume.moving.filter(|moving| moving.to == to) {
        return Ok(follow(Arc::clone(shared), volume.id, moving));
    }
    let name = &volume.spec.annotations.name;
    let is_there = volume.newest().is_some_and(|(node, _)| node == to);
    if is_there && volume::moving::needs_reflinks(&view, &volume) && has_reflinks(shared, to, name).await? {
        let node = view.node_name(&to);
        return Err(Status::failed_precondition(format!("volume {name} is already on node {node}")));
    }
    let over = shared.leader.over();
    let moving = shared.write(|draft, _| volume::moving::begin(draft, &volume.id, to)).await?;
    let (progress, messages) = mpsc::channel(WINDOW);
    spawn(Move::new(shared, &volume, moving, Some(progress)), over);
    Ok(ReceiverStream::new(messages).boxed())
}

/// True if a node has the volume on a file system with reflinks.
async fn has_reflinks(shared: &Shared, node: NodeId, name: &str) -> Result<bool, Status> {
    let request = v1::ListOwnVolumesRequest { name: name.to_owned(), without_sizes: true };
    let list = async { shared.node_api(node).await?.list_own_volumes(request).await };
    // Not the code of the error: `unavailable` is for a manager that no longer leads.
    let listed = Box::pin(list)
        .await
        .map_err(|e| Status::failed_precondition(format!("move volume {name}: {}", lost(e).message())))?;
    Ok(listed.into_inner().volumes.iter().any(|volume| volume.name == name && volume.reflinks))
}

/// Carries out a move until this manager no longer leads. Not owned by the caller's connection: the end of the move must be
/// recorded even if the caller disconnects.
fn spawn(this: Move, over: impl Future<Output = ()> + Send + 'static) {
    #[allow(clippy::disallowed_methods)]
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = over => {}
            () = this.run() => {}
        }
    });
}

/// Writes a change that may begin moves, and carries those out. Not owned by the caller's connection: a move that was
/// stored must not be left alone if the caller disconnects at that moment.
pub(crate) async fn begin_with(
    shared: &Arc<Shared>,
    change: impl Fn(&mut Draft) -> Result<Vec<(VolumeId, VolumeMove)>, Denied> + Send + Sync + 'static,
) -> Result<(), Status> {
    let shared = Arc::clone(shared);
    let write = crate::call::author::inherit(async move {
        let over = || shared.leader.over();
        let moves = shared.write(|draft, _| change(draft)).await?;
        let view = shared.state.view();
        for (id, moving) in moves {
            if let Some(volume) = view.volume(&id) {
                spawn(Move::new(&shared, volume, moving, None), over());
            }
        }
        Ok(())
    });
    #[allow(clippy::disallowed_methods)]
    let written = tokio::spawn(write);
    written.await.unwrap_or_else(|e| Err(Status::internal(e.to_string())))
}

/// Continues the moves that a former leader began, `before` this manager led. Dropped when it no longer leads.
pub(crate) async fn resume(shared: Arc<Shared>, before: Timestamp) {
    if shared.state.view().volumes().all(|volume| volume.moving.is_none()) {
        return;
    }
    let resumed = loop {
        match shared.write(|draft, _| Ok(volume::moving::resume(draft, before))).await {
            Ok(resumed) => break resumed,
            Err(e) if shared.is_change_of_leader(&e) => {
                tracing::info!(error = e.message(), "volume moves of the previous leader have to wait");
            }
            Err(e) => {
                let why = e.message();
                tracing::warn!(
                    error = why,
                    "volume moves of the previous leader cannot be continued yet, will retry"
                );
            }
        }
        tokio::time::sleep(AGAIN).await;
    };
    let view = shared.state.view();
    let moves =
        resumed.iter().filter_map(|(id, moving)| Some(Move::new(&shared, view.volume(id)?, *moving, None)));
    join_all(moves.map(Move::run)).await;
}

/// Returns the steps of a move that was begun by another call.
fn follow(shared: Arc<Shared>, id: VolumeId, began: VolumeMove) -> MoveStream {
    Box::pin(async_stream::try_stream! {
        let (mut view, mut notifications) = shared.state.watch();
        let mut last = None;
        loop {
            let volume = view.volume(&id).ok_or_else(|| Status::not_found("the volume was removed"))?;
            let Some(now) = volume.moving.filter(|now| now.began_at == began.began_at) else {
                let has_arrived = match began.from == began.to {
                    true => has_reflinks(&shared, began.to, &volume.spec.annotations.name).await?,
                    false => volume.newest().is_some_and(|(node, _)| node == began.to),
                };
                if !has_arrived {
                    let place = view.node_name(&began.from);
                    Err(Status::aborted(format!("the move failed: tasks continue with the data on {place}")))?;
                }
                yield progress(&view, &began, Step::Done);
                return;
            };
            if last != Some(now.step) {
                last = Some(now.step);
                yield progress(&view, &now, match now.step {
                    MoveStep::Copying => Step::Copying,
                    MoveStep::Stopped => Step::Stopping,
                    MoveStep::Starting => Step::Starting,
                    MoveStep::Returning => Step::Returning,
                });
            }
            if matches!(notifications.recv().await, Err(RecvError::Closed)) {
                Err(Status::unavailable("this manager is stopping"))?;
            }
            view = shared.state.view();
        }
    })
}

fn progress(view: &View, moving: &VolumeMove, step: Step) -> v1::MoveVolumeProgress {
    let (from, to) = (view.node_name(&moving.from), view.node_name(&moving.to));
    v1::MoveVolumeProgress { step: step.into(), from, to, ..Default::default() }
}

impl Move {
    fn new(
        shared: &Arc<Shared>,
        volume: &Volume,
        moving: VolumeMove,
        caller: Option<mpsc::Sender<Result<v1::MoveVolumeProgress, Status>>>,
    ) -> Self {
        let name = volume.spec.annotations.name.clone();
        Move { shared: Arc::clone(shared), id: volume.id, name, moving, caller, stopped: None }
    }

    /// Carries out the move. Dropped when this manager no longer leads: the next leader continues.
    async fn run(mut self) {
        let copied = if self.moving.step == MoveStep::Copying { self.copy().await } else { Ok(()) };
        let moved = match copied {
            Ok(()) => self.start_tasks().await,
            Err(e) => Err(e),
        };
        // A task may still wait for the data of another volume.
        let has_tasks = !users(&self.shared.state.view(), &self.name).is_empty();
        let stopped = self.stopped.filter(|_| has_tasks);
        let away = stopped.map(|stopped| stopped.elapsed()).unwrap_or_default();
        let end = |draft: &mut Draft, _: &mut Context<'_>| {
            volume::moving::end(draft, &self.id, &self.moving);
            Ok(())
        };
        // Tasks and later moves depend on it.
        while let Err(e) = self.shared.write(end).await {
            let why = e.message();
            tracing::info!(
                volume.name = self.name,
                error = why,
                "end of a volume move cannot be stored yet, will retry"
            );
            tokio::time::sleep(AGAIN).await;
        }
        let (from, to) = (self.moving.from, self.moving.to);
        match moved {
            Ok(()) => {
                let stopped_ms = u64::try_from(away.as_millis()).unwrap_or(u64::MAX);
                tracing::info!(volume.name = self.name, node.from = %from, node.to = %to, stopped_ms, "volume moved");
                let done = progress(&self.shared.state.view(), &self.moving, Step::Done);
                self.send(Ok(v1::MoveVolumeProgress { stopped_ms, ..done })).await;
            }
            Err(e) => {
                let why = e.message();
                tracing::info!(volume.name = self.name, node.from = %from, node.to = %to, error = why, "volume not moved");
                let (from, name) = (self.shared.state.view().node_name(&from), &self.name);
                let text = format!("move volume {name}: {why}; its tasks continue with the data on {from}");
                // Not the code of the error: `unavailable` is for a manager that no longer leads.
                self.send(Err(Status::failed_precondition(text))).await;
            }
        }
    }

    async fn send(&self, message: Result<v1::MoveVolumeProgress, Status>) {
        if let Some(caller) = &self.caller {
            // The caller may have disconnected.
            let _gone = caller.send(message).await;
        }
    }

    /// Sends progress, unless earlier messages still wait: stopped tasks must not wait for a caller that does not read.
    fn report(&self, step: Step, bytes: u64) {
        let message = progress(&self.shared.state.view(), &self.moving, step);
        if let Some(caller) = &self.caller {
            let _skipped = caller.try_send(Ok(v1::MoveVolumeProgress { bytes, ..message }));
        }
    }

    /// Writes a step to the store.
    async fn write(
        &mut self,
        step: fn(&mut Draft, &VolumeId, &VolumeMove) -> Result<VolumeMove, Denied>,
    ) -> Result<(), Status> {
        let (id, moving) = (self.id, self.moving);
        self.moving = self.shared.write(|draft, _| step(draft, &id, &moving)).await?;
        Ok(())
    }

    /// Waits for a part of the copy, unless the caller disconnects. Steps are written outside of it: whether one was written
    /// must be known.
    async fn unless_left<T>(&self, work: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let left = async {
            match &self.caller {
                Some(caller) => caller.closed().await,
                None => pending().await,
            }
        };
        tokio::select! {
            done = work => done,
            () = left => Err(Status::cancelled("the move was interrupted")),
        }
    }

    /// Copies all data while tasks use it; to the standby node only the differences to its copy.
    async fn first_pass(&self, route: &Route) -> Result<Transfer, Status> {
        let view = self.shared.state.view();
        let volume = view.volume(&self.id).ok_or_else(|| Status::aborted("the volume was removed"))?;
        let needs_reflinks = volume::moving::needs_reflinks(&view, volume);
        let mut base = volume::moving::base(volume, &self.moving);
        drop(view);
        loop {
            let mut transfer = route.transfer(&self.name, needs_reflinks).await?;
            let pass = Pass { in_use: true, base, ..Pass::default() };
            match transfer.pass(pass, |bytes| self.report(Step::Copying, bytes)).await {
                Err(e) if e.code() == Code::NotFound && base.is_some() => base = None,
                done => return done.map(|()| transfer),
            }
        }
    }

    /// Copies all data, the last part of it while the tasks are stopped.
    async fn copy(&mut self) -> Result<(), Status> {
        // The images come first, which may take long.
        self.report(Step::Copying, 0);
        let route =
            self.unless_left(Box::pin(Route::open(&self.shared, self.moving.from, self.moving.to))).await?;
        self.unless_left(Box::pin(route.pull_images(&self.shared, &self.name))).await?;
        let began = Instant::now();
        let mut transfer = self.unless_left(Box::pin(self.first_pass(&route))).await?;
        let mut passes: Vec<Duration> = vec![began.elapsed()];
        while volume::moving::copies_again(&passes) {
            let (began, pass) = (Instant::now(), Pass { in_use: true, ..Pass::default() });
            self.unless_left(transfer.pass(pass, |bytes| self.report(Step::CopyingChanges, bytes))).await?;
            passes.push(began.elapsed());
        }
        let has_tasks = !users(&self.shared.state.view(), &self.name).is_empty();
        self.write(volume::moving::stop).await?;
        self.stopped = has_tasks.then(Instant::now);
        self.report(Step::Stopping, 0);
        let rest = async {
            match self.next_action().await? {
                Action::GiveUp(why) => return Err(Status::failed_precondition(why)),
                Action::Copy | Action::Wait(_) | Action::GoBack(_) | Action::End => {}
            }
            transfer.pass(Pass::default(), |bytes| self.report(Step::CopyingRest, bytes)).await?;
            Box::pin(self.keep_other_data()).await?;
            transfer.put().await
        };
        self.unless_left(rest).await?;
        self.write(volume::moving::arrive).await
    }

    /// Waits until tasks run with the data. Lets them return if they do not start.
    async fn start_tasks(&mut self) -> Result<(), Status> {
        let mut why = "its tasks did not start there".to_owned();
        loop {
            let is_back = self.moving.step == MoveStep::Returning;
            self.report(if is_back { Step::Returning } else { Step::Starting }, 0);
            match self.next_action().await? {
                Action::GoBack(reason) => {
                    why = reason + " (anything written on the new node stays only in its copy)";
                    self.write(volume::moving::go_back).await?;
                }
                Action::End if !is_back => return Ok(()),
                Action::End | Action::GiveUp(_) | Action::Copy | Action::Wait(_) => {
                    return Err(Status::failed_precondition(why));
                }
            }
        }
    }

    /// Waits until the move needs an action.
    async fn next_action(&self) -> Result<Action, Status> {
        let (mut view, mut notifications) = self.shared.state.watch();
        loop {
            let volume = view.volume(&self.id).filter(|volume| volume.moving == Some(self.moving));
            let volume = volume.ok_or_else(|| Status::aborted("the volume was removed"))?;
            let now = self.shared.now();
            let until = match volume::moving::next(&view, volume, &self.moving, now) {
                Action::Wait(until) => until,
                action => return Ok(action),
            };
            let over = async {
                match until {
                    Some(until) => tokio::time::sleep(until.since(now)).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                received = notifications.recv() => if matches!(received, Err(RecvError::Closed)) {
                    return Err(Status::unavailable("this manager is stopping"));
                },
                () = over => {}
            }
            view = self.shared.state.view();
        }
    }
}
