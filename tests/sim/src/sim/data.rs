//! Run of a seed with a database whose volume has a standby copy: episodes of planned work and faults. The invariants about
//! writes are checked whenever another copy takes over or one is deleted. After each episode the service must run again, or
//! name a command that keeps the data.

mod episode;
mod world;

use episode::{DISASTERS, Episode, FAULTS, PLANNED};
use world::World;

const ROUNDS: usize = 3;

type Outcome<T = ()> = Result<T, String>;

/// Plays the episodes of a seed, and returns how often another copy took over.
///
/// # Errors
/// Names the seed, the episode and the violated invariant.
pub fn run(seed: u64) -> Result<u64, String> {
    let mut world = World::new(seed).map_err(|text| format!("seed {seed}: {text}"))?;
    for round in 1..=ROUNDS {
        // A disaster destroys the holder, so it comes last, and spares managers.
        let is_disaster = round == ROUNDS && !world.managers_run_tasks && world.one_in(3);
        let episodes: &[Episode] = match is_disaster {
            true => &DISASTERS,
            false if world.one_in(2) => &PLANNED,
            false => &FAULTS,
        };
        let episode = episodes[world.below(episodes.len())];
        world.play(episode).map_err(|text| format!("seed {seed}, round {round}, {episode:?}: {text}"))?;
    }
    Ok(world.sim.contents.takeovers)
}
