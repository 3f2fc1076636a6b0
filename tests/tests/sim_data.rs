//! The contents of a volume with a standby copy in the simulator, under planned work and faults. The invariants about
//! writes are checked whenever another copy takes over or one is deleted. After each episode the service must run again, or
//! name a command that keeps the data.

use swarm_manager_core::control::standby::{absence, restored, unrecorded};
use swarm_manager_core::control::volume::{self, Choice};
use swarm_manager_core::control::volume_move;
use swarm_manager_core::store::Draft;
use swarm_tests::sim::Sim;
use swarm_tests::sim::command::{Change, Command, NodeChange};
use swarm_tests::sim::event::What;
use swarm_tests::sim::net::Host;
use swarm_types::cluster::{Cluster, ClusterSpec};
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::id::NodeId;
use swarm_types::node::{Availability, NodeState};
use swarm_types::standby::{FailoverRequest, Standby};
use swarm_types::task_state::TaskState;
use swarm_types::testing;
use swarm_types::volume::VolumeSpec;

const SEEDS: u64 = 24;
const ROUNDS: usize = 4;
const MANAGERS: usize = 3;
const PATIENCE_MS: u64 = 60_000;
/// More than half of a host's memory.
const RESERVED_MIB: u64 = 5000;

type Outcome<T = ()> = Result<T, String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Episode {
    Drain,
    DrainBoth,
    Reboot,
    RebootWithFullPool,
    MoveToStandby,
    PowerLoss,
    SilentDaemon,
    PowerLossAfterFailedCopies,
    PowerLossWithBusyStandby,
    PowerLossAfterStandaloneWrite,
    ClusterRestore,
    BothLost,
    NodeRemoval,
}

const PLANNED: [Episode; 5] = [
    Episode::Drain,
    Episode::DrainBoth,
    Episode::Reboot,
    Episode::RebootWithFullPool,
    Episode::MoveToStandby,
];
const FAULTS: [Episode; 5] = [
    Episode::PowerLoss,
    Episode::SilentDaemon,
    Episode::PowerLossAfterFailedCopies,
    Episode::PowerLossWithBusyStandby,
    Episode::PowerLossAfterStandaloneWrite,
];
/// Episodes that destroy the holder. A run has at most one.
const DISASTERS: [Episode; 3] = [Episode::ClusterRestore, Episode::BothLost, Episode::NodeRemoval];

struct World {
    sim: Sim,
}

impl World {
    fn new(seed: u64) -> Outcome<World> {
        let mut world = World { sim: Sim::new(seed) };
        let workers = 2 + usize::from(!seed.is_multiple_of(3)) + usize::from(seed.is_multiple_of(2));
        world.sim.found(MANAGERS, workers, ClusterSpec::default());
        world.sim.after(0, What::LeaseTick);
        world.until("the nodes are ready", World::are_nodes_ready)?;
        let mut spec = VolumeSpec { standby: 1, ..VolumeSpec::default() };
        spec.annotations.name = "data".into();
        world.until("the volume exists", |world| {
            world.propose(|draft| assert!(volume::create(draft, spec.clone()).is_ok()));
            world.sim.view().volume_by_name("data").is_some()
        })?;
        let db = testing::service("db").reserve(0, RESERVED_MIB).with(|_, task| {
            let kind = MountKind::Volume(VolumeMount::default());
            task.container.mounts =
                vec![Mount { kind, source: "data".into(), target: "/data".into(), read_only: false }];
        });
        world.sim.want(Command::Create(db.build()));
        Ok(world)
    }

    /// Runs until the condition holds, and returns whether it did in time.
    fn within(&mut self, ms: u64, mut condition: impl FnMut(&mut World) -> bool) -> Outcome<bool> {
        let end = self.sim.now_ms + ms;
        while !condition(self) {
            if self.sim.now_ms >= end {
                return Ok(false);
            }
            self.pass(100)?;
        }
        Ok(true)
    }

    fn until(&mut self, what: &str, condition: impl FnMut(&mut World) -> bool) -> Outcome {
        match self.within(PATIENCE_MS, condition)? {
            true => Ok(()),
            false => Err(format!(
                "service_returns: not in time: {what}: {}: {:?}",
                self.wait_reason(),
                self.state()
            )),
        }
    }

    fn pass(&mut self, ms: u64) -> Outcome {
        self.sim.run_until(self.sim.now_ms + ms);
        self.sim
            .broken
            .as_ref()
            .map_or(Ok(()), |broken| Err(format!("{}: {}", broken.invariant, broken.text)))
    }

    fn pass_up_to(&mut self, ms: u64) -> Outcome {
        let ms = self.sim.dice.below(ms);
        self.pass(ms)
    }

    fn propose(&mut self, change: impl FnOnce(&mut Draft)) {
        let leads =
            |host: &Host| self.sim.hosts[*host].manager.as_ref().is_some_and(|m| m.leading().is_some());
        if let Some(leader) = (0..MANAGERS).find(leads) {
            self.sim.propose_change(leader, change);
        }
    }

    fn state(&self) -> Standby {
        let volume = self.sim.view().volume_by_name("data");
        volume.and_then(|volume| volume.standby.as_deref().cloned()).unwrap_or_default()
    }

    fn host_of(&self, node: NodeId) -> Host {
        self.sim.hosts.iter().position(|host| host.node == node).expect("every node has a host")
    }

    fn are_nodes_ready(&mut self) -> bool {
        self.sim.view().nodes().all(|node| node.status.state == NodeState::Ready)
    }

    /// Returns the host on which the database runs, also as far as the store shows.
    fn writer(&self) -> Option<Host> {
        let view = self.sim.view();
        let tasks = view.tasks_of_service(&view.service_by_name("db")?.id);
        let mut running = tasks.filter(|task| task.is_wanted() && task.status.state == TaskState::Running);
        running.find_map(|task| (0..self.sim.hosts.len()).find(|host| self.sim.is_running(*host, &task.id)))
    }

    fn wait_reason(&self) -> String {
        let waiting = self.sim.view().tasks().filter(|task| task.is_wanted() && task.node.is_empty());
        waiting.map(|task| task.status.err.as_str()).collect()
    }

    fn set_availability(&mut self, host: Host, availability: Availability) {
        let name = self.sim.hosts[host].name.clone();
        self.sim.want(Command::Node { name, change: NodeChange::Availability(availability) });
    }

    fn scale(&mut self, replicas: u64) {
        self.sim.want(Command::Update { name: "db".into(), change: Change::Replicas(replicas) });
    }

    fn remove_node(&mut self, host: Host) {
        self.sim.want(Command::RemoveNode { name: self.sim.hosts[host].name.clone(), force: true });
    }

    fn fill_pools(&mut self, is_full: bool) {
        (0..self.sim.hosts.len()).for_each(|host| self.sim.contents.on(host).is_full = is_full);
    }

    /// Waits until the database runs and could fail over; returns its host and the standby host.
    fn at_rest(&mut self) -> Outcome<(Host, Host)> {
        let since = self.sim.local_now(0);
        self.until("the cluster is at rest", |world| {
            let (state, view) = (world.state(), world.sim.view().clone());
            world.writer().is_some()
                && world.are_nodes_ready()
                && state.obstacle.is_empty()
                && state.copy.is_some_and(|copy| copy.taken_at > since)
                && view
                    .volumes()
                    .all(|v| v.moving.is_none() && v.failovers.values().all(|f| f.kept_as.is_some()))
        })?;
        self.pass_up_to(4000)?;
        let state = self.state();
        Ok((self.host_of(state.holder), self.host_of(state.node)))
    }

    fn until_moved(&mut self, holder: Host) -> Outcome {
        self.until("the task runs on another node", |world| world.writer().is_some_and(|host| host != holder))
    }

    fn planned_work(&mut self, episode: Episode, holder: Host, standby: Host) -> Outcome {
        match episode {
            Episode::Drain => {
                self.set_availability(holder, Availability::Drain);
                self.until_moved(holder)?;
            }
            Episode::DrainBoth => {
                self.set_availability(standby, Availability::Drain);
                self.pass_up_to(1000)?;
                self.set_availability(holder, Availability::Drain);
                self.pass_up_to(10_000)?;
            }
            Episode::MoveToStandby => {
                let to = self.sim.hosts[standby].node;
                self.propose(|draft| {
                    let id = draft.volume_by_name("data").expect("it was created").id;
                    volume_move::begin(draft, &id, to).expect("the cluster is at rest");
                });
                self.until_moved(holder)?;
            }
            Episode::RebootWithFullPool => {
                self.fill_pools(true);
                self.sim.shut_down(holder, None);
                self.pass(45_000)?;
            }
            _ => {
                self.sim.shut_down(holder, None);
                self.until_moved(holder)?;
                self.until("the host is off", |world| !world.sim.hosts[holder].up)?;
            }
        }
        self.pass(500)?;
        [holder, standby].into_iter().for_each(|host| self.set_availability(host, Availability::Active));
        Ok(())
    }

    fn fault(&mut self, episode: Episode, holder: Host, standby: Host) -> Outcome {
        match episode {
            Episode::SilentDaemon => self.sim.pause(holder, None),
            Episode::PowerLossAfterFailedCopies => {
                self.fill_pools(true);
                self.pass(40_000)?;
                self.pass_up_to(60_000)?;
                self.sim.kill(holder, true);
            }
            Episode::PowerLossWithBusyStandby => {
                let on_standby = format!("node.hostname=={}", self.sim.hosts[standby].name);
                let other = testing::service("other").reserve(0, RESERVED_MIB).constraint(&on_standby);
                self.sim.want(Command::Create(other.build()));
                self.pass(6000)?;
                self.sim.kill(holder, true);
            }
            Episode::PowerLossAfterStandaloneWrite => {
                self.scale(0);
                self.pass(10_000)?;
                self.sim.write_data(holder);
                self.pass_up_to(8000)?;
                self.sim.kill(holder, true);
                // Usually after the node is down, so that no task is assigned to it.
                self.pass_up_to(30_000)?;
                self.scale(1);
            }
            _ => {
                self.sim.kill(holder, true);
                if self.sim.dice.below(2) == 0 {
                    self.pass_up_to(10_000)?;
                    let manager = usize::try_from(self.sim.dice.below(3)).expect("below 3");
                    self.sim.kill(manager, true);
                }
            }
        }
        self.pass(5000)?;
        self.pass_up_to(25_000)
    }

    fn disaster(&mut self, episode: Episode, holder: Host, standby: Host) -> Outcome {
        if episode == Episode::BothLost {
            self.fill_pools(true);
            self.sim.kill(standby, true);
            self.pass_up_to(10_000)?;
        }
        self.sim.destroy(holder);
        match episode {
            // What the restore does to the store. The managers stay the same.
            Episode::ClusterRestore => {
                self.sim.kill(standby, false);
                self.propose(|draft| {
                    let cluster = Cluster::clone(draft.cluster().expect("it was founded"));
                    draft.put_cluster(Cluster { restored_at: draft.now(), ..cluster });
                    restored::mark(draft);
                });
            }
            Episode::NodeRemoval => self.remove_node(holder),
            _ => {}
        }
        self.pass(10_000)
    }

    /// Does what `swarmctl volume use --node` does, for the host with the newest surviving write.
    fn use_newest_copy(&mut self) {
        let newest =
            self.sim.contents.hosts.iter().map(|(host, copies)| {
                (copies.all().filter_map(|writes| writes.last()).max().copied(), *host)
            });
        let (_, host) = newest.max().expect("some host has survived");
        let (node, now) = (self.sim.hosts[host].node, self.sim.local_now(host));
        let id = self.sim.view().volume_by_name("data").expect("it was created").id;
        self.sim.contents.is_chosen = true;
        let mut is_requested = false;
        self.propose(|draft| {
            let notice = absence::request(draft, &id, &node, FailoverRequest::AfterLeases);
            is_requested = notice.expect("the node is ready").is_some();
        });
        if is_requested {
            return;
        }
        for snapshot in unrecorded::choose(&[self.sim.contents.on(host).holdings()]) {
            self.sim.contents.restore(host, snapshot.id, now);
        }
        self.propose(|draft| {
            volume::found_data(draft, &id, node);
            volume::use_copy(draft, &id, Choice::Of(node)).expect("no task runs");
        });
    }

    fn play(&mut self, episode: Episode) -> Outcome {
        let (holder, standby) = self.at_rest()?;
        let is_disaster = DISASTERS.contains(&episode);
        self.sim.contents.is_planned = PLANNED.contains(&episode);
        match is_disaster {
            true => self.disaster(episode, holder, standby)?,
            false if self.sim.contents.is_planned => self.planned_work(episode, holder, standby)?,
            false => self.fault(episode, holder, standby)?,
        }
        self.sim.mend_all();
        self.fill_pools(false);
        self.pass(3000)?;
        if is_disaster && !self.within(20_000, |world| world.writer().is_some())? {
            let reason = self.wait_reason();
            if !reason.contains("swarmctl volume use --node") || reason.contains("--empty") {
                return Err(format!("service_returns: no remedy that keeps the data: {reason}"));
            }
            self.use_newest_copy();
        }
        self.until("the task runs again", |world| world.writer().is_some())?;
        self.sim.want(Command::Remove("other".into()));
        if is_disaster {
            self.remove_node(holder);
        }
        self.pass(1000)
    }
}

/// Plays the episodes of a seed, and returns how often another copy took over.
fn run(seed: u64) -> Outcome<u64> {
    let mut world = World::new(seed)?;
    for round in 1..=ROUNDS {
        let disasters = DISASTERS.iter().filter(|_| round == ROUNDS);
        // The last round has an even chance of a disaster.
        let episodes: Vec<&Episode> =
            PLANNED.iter().chain(&FAULTS).chain(disasters.cycle().take(9)).collect();
        let episode =
            *episodes[usize::try_from(world.sim.dice.below(episodes.len() as u64)).expect("it is small")];
        world.play(episode).map_err(|text| format!("seed {seed}, round {round}, {episode:?}: {text}"))?;
    }
    Ok(world.sim.contents.takeovers)
}

#[test]
fn confirmed_writes_survive_planned_work_and_every_loss_is_reported() {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let (first, seeds) = (number("SIM_BASE").unwrap_or(0), number("SIM_DATA_SEEDS").unwrap_or(SEEDS));
    let outcomes: Vec<Outcome<u64>> = (first..first + seeds).map(run).collect();
    let failures: Vec<&str> =
        outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).map(String::as_str).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    let takeovers: u64 = outcomes.into_iter().flatten().sum();
    assert!(takeovers >= seeds, "only {takeovers} takeovers in {seeds} seeds");
}
