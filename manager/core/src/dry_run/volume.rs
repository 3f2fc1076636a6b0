//! Volume: the steps of moves, backups and restores in a dry run, in which every copy of data succeeds.
//!
//! Reads:   volumes, the tasks that use them.
//! Writes:  the same as the leader between two copies.
//! Never:   decides on a step: `volume::moving` and `volume::backup` do.
//! Start:   [`advance`].

use swarm_types::time::Timestamp;
use swarm_types::volume::{MoveStep, Purpose, Volume, VolumeMove};

use super::{Action, Step};
use crate::store::{Draft, View};
use crate::volume;
use crate::volume::backup::Restore;
use crate::volume::moving::Action as Next;
use crate::volume::stack_data::failed;

/// Takes the next step for each volume that is being moved, saved or restored, unless it waits for tasks.
pub(super) fn advance(draft: &mut Draft) -> Vec<Step> {
    let view = draft.base().clone();
    let mut steps = Vec::new();
    for volume in view.volumes() {
        let Some(moving) = volume.moving.filter(|_| !failed::keeps_stopped(volume)) else { continue };
        let name = &volume.spec.annotations.name;
        let result = match moving.purpose {
            Purpose::Move => advance_move(draft, volume, &moving),
            Purpose::Restore | Purpose::Save if !volume::backup::running_users(&view, name).is_empty() => {
                None
            }
            Purpose::Restore => {
                let restore = Restore { id: volume.id, moving, is_new: false, generation: volume.generation };
                let restored = volume::backup::restored(draft, &restore).ok();
                restored.map(|()| (Action::Restore, "with its earlier data".to_owned()))
            }
            Purpose::Save => {
                volume::backup::release(draft, &[(volume.id, moving)]);
                None
            }
        };
        if let Some((action, reason)) = result {
            steps.push(Step { node: view.node_name(&moving.to), ..Step::new(action, name, reason) });
        }
    }
    steps
}

/// Takes the next step of a move. Returns the action and its reason if the data arrives, or the move fails.
fn advance_move(draft: &mut Draft, volume: &Volume, moving: &VolumeMove) -> Option<(Action, String)> {
    let (id, from) = (&volume.id, draft.node_name(&moving.from));
    let why = match volume::moving::next(draft, volume, moving, draft.now()) {
        Next::Wait(_) => return None,
        Next::End => {
            volume::moving::end(draft, id, moving);
            return None;
        }
        Next::Copy if moving.step == MoveStep::Copying => {
            volume::moving::stop(draft, id, moving).err()?.to_string()
        }
        Next::Copy => match volume::moving::arrive(draft, id, moving) {
            Ok(_) => return Some((Action::Move, format!("from {from}"))),
            Err(denied) => denied.to_string(),
        },
        Next::GoBack(why) | Next::GiveUp(why) => why,
    };
    if moving.step != MoveStep::Starting || volume::moving::go_back(draft, id, moving).is_err() {
        volume::moving::end(draft, id, moving);
    }
    Some((Action::GiveUp, format!("{why}; its tasks continue with the data on {from}")))
}

/// Returns the earliest time at which a move stops waiting for its tasks.
pub(super) fn next_deadline(view: &View, now: Timestamp) -> Option<Timestamp> {
    let deadlines = view.volumes().filter_map(|volume| {
        let moving = volume.moving.filter(|moving| moving.purpose == Purpose::Move)?;
        match volume::moving::next(view, volume, &moving, now) {
            Next::Wait(until) => until,
            Next::Copy | Next::GiveUp(_) | Next::GoBack(_) | Next::End => None,
        }
    });
    deadlines.min()
}
