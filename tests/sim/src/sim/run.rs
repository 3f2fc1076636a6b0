//! Run of a seed: a cluster with a user and faults for a while, then without them.

use std::time::Duration;

use swarm_manager_core::allocator::address::free_again;
use swarm_manager_core::store::View;
use swarm_types::cluster::ClusterSpec;
use swarm_types::cluster::version::Version;
use swarm_types::service::{Service, UpdateState};
use swarm_types::task::Task;
use swarm_types::time::Timestamp;

use super::command::Command;
use super::containers::Container;
use super::event::What;
use super::{Broken, Sim};
use crate::invariants::{no_status_lost, settles};

/// Duration of the faults in milliseconds.
const STORM_MS: u64 = 60_000;
/// Longest time until the cluster must be at rest.
const CALM_MS: u64 = 180_000;
/// Time in which a cluster at rest must plan nothing.
const REST_MS: u64 = 20_000;

/// Result of a run.
#[derive(Debug, Clone)]
pub struct Outcome {
    pub seed: u64,
    /// Hash of the trace.
    pub hash: u64,
    /// Violated invariant.
    pub broken: Option<Broken>,
    /// Number of events.
    pub steps: u64,
    /// Last part of the trace, if it was recorded.
    pub story: Vec<String>,
    /// Number of acknowledged commands.
    pub done: usize,
    /// Number of times that an agent missed a message of assignments and requested a complete set.
    pub resyncs: u64,
    /// Number of machines that joined during the faults.
    pub joined: usize,
    /// Number of tasks prepared with a secret.
    pub with_secrets: u64,
    /// Number of reports that a task waits for an earlier one with the same volume.
    pub waits_for_volume: u64,
    /// Number of tasks that rebalancing has moved.
    pub moved: u64,
    /// Number of times that the floating address was announced by another host.
    pub takeovers: u64,
    /// Number of tasks that ran, and failed during a trial.
    pub failed_trials: u64,
}

/// Runs a seed. Records the trace as text if `is_told`.
pub fn run(seed: u64, is_told: bool) -> Outcome {
    let mut sim = Sim::new(seed);
    sim.is_told = is_told;
    sim.spread_ms = if seed.is_multiple_of(3) { 200 } else { 0 };
    play(&mut sim, if seed % 4 == 1 { Version::PREVIOUS } else { Version::CURRENT });
    if sim.broken.is_some() && is_told {
        note_managers(&mut sim);
        tell_state(&mut sim);
    }
    let done = sim.user.asked.values().filter(|a| a.fate == super::user::Fate::Done).count();
    let joins = |a: &&super::user::Asked| matches!(a.command, Command::Join { .. });
    let done_joins = |a: &&super::user::Asked| joins(a) && a.fate == super::user::Fate::Done;
    let joined = sim.user.asked.values().filter(done_joins).count();
    Outcome {
        seed,
        hash: sim.hash(),
        broken: sim.broken.clone(),
        steps: sim.steps(),
        story: sim.story().map(str::to_owned).collect(),
        done,
        resyncs: sim.resyncs,
        joined,
        with_secrets: sim.with_secrets,
        waits_for_volume: sim.waits_for_volume,
        moved: sim.invariants.moves.moved,
        takeovers: sim.subnet.takeovers,
        failed_trials: sim.invariants.trials.failures,
    }
}

/// Adds the state of each running manager to the trace.
fn note_managers(sim: &mut Sim) {
    for host in 0..sim.hosts.len() {
        let Some(core) = sim.running(host).map(|running| &running.core) else { continue };
        let (id, role, term) = (core.id(), core.role(), core.term());
        let log =
            format!("applied {}, committed {}, last {}", core.applied(), core.committed(), core.last_index());
        let line = format!(
            "{host} is manager {id}: {role:?} in term {term}, {log}, voters {:?}",
            core.members().voters()
        );
        sim.note(|| line);
    }
}

/// Adds the services and tasks to the trace.
fn tell_state(sim: &mut Sim) {
    let view = sim.view().clone();
    for service in view.services() {
        let (spec, status) = (&service.spec, service.update_status());
        let update = status.map(|u| format!("{} since {}: {}", u.state.as_str(), u.started_at.0, u.message));
        let (mode, version) = (spec.mode, service.spec_version);
        sim.note(|| format!("{} {mode:?} v{version} {:?} {update:?}", spec.annotations.name, spec.update));
        for task in view.tasks_of_service(&service.id) {
            sim.note(|| {
                let (made, at) = (task.meta.created_at.0, task.status.applied_at.0);
                let (id, name, v) = (task.id.short(), task.name(), task.spec_version);
                let (state, desired, err) = (task.status.state, task.desired_state, &task.status.err);
                format!("  {id} {name} v{v} {} {state}/{desired} made {made} at {at} {err}", task.node)
            });
        }
    }
}

fn play(sim: &mut Sim, version: Version) {
    let managers = [1, 3, 3, 5][usize::try_from(sim.dice.below(4)).unwrap_or(0)];
    let workers = 2 + usize::try_from(sim.dice.below(4)).unwrap_or(0);
    let history = i64::try_from(sim.dice.below(6)).unwrap_or(0);
    sim.snapshot_every = 10 + sim.dice.below(200);
    // Shorter than the calm time: a machine whose daemon cannot find the cluster is declared down by then.
    let node_down_grace = Duration::from_secs(sim.dice.below(60));
    let spec = ClusterSpec { task_history_limit: history, node_down_grace, ..ClusterSpec::default() };
    sim.found_at(version, managers, workers, spec);
    sim.add_spares(2);
    let timing = sim.dice.next_u64();
    for host in 0..sim.hosts.len() {
        sim.hosts[host].clock.offset_ms = i64::try_from(sim.dice.below(4000)).unwrap_or(0) - 2000;
        sim.hosts[host].worker.containers.pull_ms = 3000;
        sim.hosts[host].worker.containers.timing = Some(timing);
        sim.hosts[host].worker.containers.failing_permille = sim.dice.below(100);
    }
    sim.faults.on = true;
    sim.faults.every = Duration::from_millis(200 + sim.dice.below(6000));
    sim.after(1000, What::Idea);
    sim.after(2000, What::Fault);
    sim.run_until(STORM_MS);
    sim.mend_all();
    if sim.broken.is_none() {
        calm(sim);
    }
}

fn calm(sim: &mut Sim) {
    // The cluster has yet to notice the end of the faults.
    sim.run_until(sim.now_ms + 5000);
    let mut rest = Ok(());
    sim.run_while(CALM_MS, |sim| {
        rest = at_rest(sim);
        rest.is_ok()
    });
    if let Err(why) = rest {
        return sim.broken("settles", why);
    }
    // An update that waits for resources is still monitored, and its state may change.
    let watched = sim.view().services().any(|s| {
        let state = s.update_state();
        matches!(state, Some(UpdateState::Updating | UpdateState::RollbackStarted))
    });
    let planned = sim.proposals;
    sim.run_until(sim.now_ms + REST_MS);
    if sim.proposals != planned
        && !watched
        && sim.broken.is_none()
        && settles::restless(sim.view()).is_empty()
    {
        sim.broken("settles", format!("{} plans were made at rest", sim.proposals - planned));
    }
    sim.check_acknowledged();
}

/// Returns true if addresses will become free that waiting tasks need. Addresses of ended tasks are not in
/// [`Network::released`](swarm_types::network::Network::released) as long as the tasks are kept.
fn in_quarantine(view: &View, now: Timestamp) -> bool {
    // The leader checks shortly after the time.
    let free = |t: &Task| free_again(t.status.applied_at).plus(Duration::from_secs(1));
    let held = |t: &Task| !t.is_live() && !t.attachments.is_empty() && free(t) > now;
    view.networks().any(|n| !n.released.is_empty()) || view.tasks().any(|t| held(t))
}

/// Returns true if the monitoring period of a task is still running, at whose end the leader may record that its
/// template works.
fn is_monitored(view: &View, now: Timestamp) -> bool {
    let has_no_result =
        |service: &Service| service.is_unproven() || service.releases.current.outcome.is_none();
    view.services().filter(|service| has_no_result(service)).any(|service| {
        let period = service.spec.update.watch().max(service.spec.rollback_policy().watch());
        let began = |task: &Task| task.status.running_since.max(task.status.confirmed_at);
        let mut tasks = view.tasks_of_service(&service.id).filter(|task| task.is_live());
        tasks.any(|task| began(task).plus(period).plus(Duration::from_secs(1)) > now)
    })
}

fn at_rest(sim: &mut Sim) -> Result<(), String> {
    let leader = settles::leader(sim)?;
    let now = sim.manager_now(leader);
    let can_rest = settles::restless(sim.view()).is_empty();
    if can_rest && in_quarantine(sim.view(), now) {
        return Err("addresses are in quarantine".into());
    }
    if can_rest && is_monitored(sim.view(), now) {
        return Err("a task is still monitored".into());
    }
    // A shutdown that began during the faults ends with a boot.
    if let Some(host) =
        sim.hosts.iter().find(|host| host.worker.description.is_shutting_down && !host.leaving)
    {
        return Err(format!("{} is rebooting", host.name));
    }
    let mut containers = sim.hosts.iter().flat_map(|host| host.worker.containers.all.values());
    if containers.any(Container::awaits_confirmation) {
        return Err("a health check is still to be confirmed".into());
    }
    settles::check(sim)?;
    no_status_lost::check(sim)
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.broken {
            None => write!(
                f,
                "seed={} hash={:016x} steps={} done={}",
                self.seed, self.hash, self.steps, self.done
            ),
            Some(broken) => write!(
                f,
                "seed={} hash={:016x} commit={} step={} at={}ms invariant={}: {}",
                self.seed,
                self.hash,
                commit(),
                broken.step,
                broken.at_ms,
                broken.invariant,
                broken.text
            ),
        }
    }
}

/// Returns the commit of this code, because a seed means nothing on another one.
fn commit() -> String {
    let asked = std::process::Command::new("git").args(["rev-parse", "--short", "HEAD"]).output();
    let answer = asked.map(|o| String::from_utf8_lossy(&o.stdout).trim().to_owned()).unwrap_or_default();
    if answer.is_empty() { "unknown".into() } else { answer }
}
