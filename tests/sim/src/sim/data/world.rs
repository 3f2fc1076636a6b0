//! The cluster of a run, and the commands of its user.

use swarm_manager_core::store::Draft;
use swarm_manager_core::volume;
use swarm_manager_core::volume::control::Choice;
use swarm_manager_core::volume::standby::{absence, unrecorded};
use swarm_types::cluster::ClusterSpec;
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::id::NodeId;
use swarm_types::node::{Availability, NodeState};
use swarm_types::task::state::TaskState;
use swarm_types::testing;
use swarm_types::volume::standby::{FailoverRequest, Standby};
use swarm_types::volume::{Volume, VolumeSpec};

use super::Outcome;
use crate::sim::Sim;
use crate::sim::command::{Change, Command, NodeChange};
use crate::sim::contents::Writes;
use crate::sim::event::What;
use crate::sim::net::Host;
use crate::sim::user::Fate;

const PATIENCE_MS: u64 = 60_000;
/// Time between two checks of a condition.
const POLL_MS: u64 = 100;
/// More than half of a host's memory.
pub(super) const RESERVED_MIB: u64 = 5000;

pub(super) struct World {
    pub(super) sim: Sim,
    /// Number of managers, which are the first hosts.
    pub(super) managers: usize,
    /// True if a manager can be the holder or the standby node.
    pub(super) managers_run_tasks: bool,
}

impl World {
    pub(super) fn new(seed: u64) -> Outcome<World> {
        let mut world = World { sim: Sim::new(seed), managers: 1, managers_run_tasks: false };
        world.managers = if world.one_in(3) { 3 } else { 1 };
        world.managers_run_tasks = world.one_in(4);
        let workers = if world.managers_run_tasks { 1 } else { 2 } + world.below(2);
        world.sim.found(world.managers, workers, ClusterSpec::default());
        world.sim.after(0, What::LeaseTick);
        world.until("the nodes are ready", World::are_nodes_ready)?;
        world.activate_nodes()?;
        let mut spec = VolumeSpec { standby: 1, ..VolumeSpec::default() };
        spec.annotations.name = "data".into();
        world.until("the volume exists", |world| {
            world.propose(|draft| assert!(volume::control::create(draft, spec.clone()).is_ok()));
            world.sim.view().volume_by_name("data").is_some()
        })?;
        let db = testing::service("db").reserve(0, RESERVED_MIB).with(|_, task| {
            let kind = MountKind::Volume(VolumeMount::default());
            task.container.mounts =
                vec![Mount { kind, source: "data".into(), target: "/data".into(), read_only: false }];
        });
        world.command(&Command::Create(db.build()))?;
        Ok(world)
    }

    pub(super) fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.sim.dice.below(limit as u64)).expect("it is below a usize")
    }

    pub(super) fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    /// Runs until the condition holds, and returns whether it did in time.
    pub(super) fn within(&mut self, ms: u64, mut condition: impl FnMut(&mut World) -> bool) -> Outcome<bool> {
        let end = self.sim.now_ms + ms;
        while !condition(self) {
            if self.sim.now_ms >= end {
                return Ok(false);
            }
            self.pass(POLL_MS)?;
        }
        Ok(true)
    }

    pub(super) fn until(&mut self, what: &str, condition: impl FnMut(&mut World) -> bool) -> Outcome {
        match self.within(PATIENCE_MS, condition)? {
            true => Ok(()),
            false => Err(format!(
                "service_returns: not in time: {what}: {}: {:?}",
                self.wait_reason(),
                self.state()
            )),
        }
    }

    pub(super) fn pass(&mut self, ms: u64) -> Outcome {
        self.sim.run_until(self.sim.now_ms + ms);
        self.sim
            .broken
            .as_ref()
            .map_or(Ok(()), |broken| Err(format!("{}: {}", broken.invariant, broken.text)))
    }

    pub(super) fn pass_up_to(&mut self, ms: u64) -> Outcome {
        let ms = self.sim.dice.below(ms);
        self.pass(ms)
    }

    pub(super) fn leader(&self) -> Option<Host> {
        let leads =
            |host: &Host| self.sim.hosts[*host].manager.as_ref().is_some_and(|m| m.leading().is_some());
        (0..self.managers).find(leads)
    }

    pub(super) fn propose(&mut self, change: impl FnOnce(&mut Draft)) {
        if let Some(leader) = self.leader() {
            self.sim.propose_change(leader, change);
        }
    }

    /// Repeats a command until a manager has answered.
    pub(super) fn command(&mut self, command: &Command) -> Outcome {
        let mut number = self.sim.want(command.clone());
        self.until("a command is answered", |world| match world.sim.fate(number) {
            Fate::Done | Fate::Denied(_) => true,
            Fate::Open => false,
            Fate::Unknown => {
                number = world.sim.want(command.clone());
                false
            }
        })
    }

    pub(super) fn volume(&self) -> &Volume {
        self.sim.view().volume_by_name("data").expect("it was created")
    }

    pub(super) fn state(&self) -> Option<&Standby> {
        self.sim.view().volume_by_name("data")?.standby.as_deref()
    }

    fn host_of(&self, node: NodeId) -> Option<Host> {
        self.sim.hosts.iter().position(|host| host.node == node)
    }

    pub(super) fn holder(&self) -> Option<Host> {
        self.host_of(self.state()?.holder)
    }

    pub(super) fn is_ready(&self, host: Host) -> bool {
        self.sim
            .view()
            .node(&self.sim.hosts[host].node)
            .is_some_and(|node| node.status.state == NodeState::Ready)
    }

    fn are_nodes_ready(&mut self) -> bool {
        let hosts = self.sim.hosts.iter().enumerate();
        let mut members = hosts.filter(|(_, state)| state.joined);
        let is_connected = |host| {
            let leading = self.leader().and_then(|leader| self.sim.hosts[leader].manager.as_ref()?.leading());
            leading.is_some_and(|leading| leading.sessions.values().any(|(.., its)| *its == host))
        };
        members.all(|(host, _)| self.is_ready(host) && is_connected(host))
    }

    /// Returns the host on which the database runs, also as far as the store shows.
    pub(super) fn writer(&self) -> Option<Host> {
        let view = self.sim.view();
        let tasks = view.tasks_of_service(&view.service_by_name("db")?.id);
        let mut running = tasks.filter(|task| task.is_wanted() && task.status.state == TaskState::Running);
        running.find_map(|task| (0..self.sim.hosts.len()).find(|host| self.sim.is_running(*host, &task.id)))
    }

    pub(super) fn has_moved(&self, holder: Host) -> bool {
        self.writer().is_some_and(|host| host != holder)
    }

    pub(super) fn wait_reason(&self) -> String {
        let waiting = self.sim.view().tasks().filter(|task| task.is_wanted() && task.node.is_empty());
        waiting.map(|task| task.status.err.as_str()).collect()
    }

    /// Waits until the database runs and could fail over; returns its host and the standby host.
    pub(super) fn at_rest(&mut self) -> Outcome<(Host, Host)> {
        let since = self.sim.local_now(0);
        self.until("the cluster is at rest", |world| {
            let volume = world.volume();
            let is_new = |state: &Standby| state.copy.is_some_and(|copy| copy.taken_at > since);
            world.state().is_some_and(|state| state.obstacle.is_empty() && is_new(state))
                && volume.moving.is_none()
                && volume.failovers.values().all(|failover| failover.kept_as.is_some())
                && world.writer().is_some()
                && world.are_nodes_ready()
        })?;
        self.pass_up_to(4000)?;
        let standby = self.state().and_then(|state| self.host_of(state.node));
        self.holder().zip(standby).ok_or_else(|| "the cluster has not stayed at rest".to_owned())
    }

    pub(super) fn set_availability(&mut self, host: Host, availability: Availability) -> Outcome {
        let name = self.sim.hosts[host].name.clone();
        self.command(&Command::Node { name, change: NodeChange::Availability(availability) })
    }

    fn activate_nodes(&mut self) -> Outcome {
        for host in if self.managers_run_tasks { 0 } else { self.managers }..self.sim.hosts.len() {
            let node = self.sim.view().node(&self.sim.hosts[host].node);
            if node.is_some_and(|node| node.spec.availability != Availability::Active) {
                self.set_availability(host, Availability::Active)?;
            }
        }
        Ok(())
    }

    pub(super) fn scale(&mut self, replicas: u64) -> Outcome {
        self.command(&Command::Update { name: "db".into(), change: Change::Replicas(replicas) })
    }

    pub(super) fn fill_pools(&mut self, is_full: bool) {
        (0..self.sim.hosts.len()).for_each(|host| self.sim.contents.on(host).is_full = is_full);
    }

    /// Ends all faults, and all maintenance of nodes.
    pub(super) fn mend(&mut self) -> Outcome {
        let is_shutting_down = |world: &World| {
            world.sim.hosts.iter().any(|host| host.up && host.worker.description.is_shutting_down)
        };
        self.until("the hosts have shut down", |world| !is_shutting_down(world))?;
        self.sim.mend_all();
        self.fill_pools(false);
        self.until("the nodes are back", World::are_nodes_ready)?;
        self.activate_nodes()
    }

    /// Returns the contents of a backup that is made on a host now.
    pub(super) fn back_up(&mut self, host: Host) -> Writes {
        self.sim.contents.on(host).data.as_ref().map(|(writes, _)| writes.clone()).unwrap_or_default()
    }

    /// Does what `swarmctl volume restore` does, with data that has these contents.
    pub(super) fn restore(&mut self, writes: Writes, host: Option<Host>) -> Outcome {
        let node = host.map(|host| self.sim.hosts[host].node);
        self.sim.contents.restoring = Some(writes);
        let before = self.volume().standby.as_ref().map(|state| state.since);
        let mut has_begun = false;
        self.until("the volume is restored", |world| {
            let volume = world.volume();
            let is_moving = volume.moving.is_some();
            let is_replaced =
                world.state().is_some_and(|state| Some(state.since) > before && state.copy.is_none());
            has_begun |= is_moving;
            if !has_begun {
                // Refused while a node has not set its data aside.
                world.propose(|draft| drop(volume::backup::begin_restore(draft, "data", node, false)));
                has_begun =
                    world.sim.run_while(POLL_MS, |sim| sim.view().volumes().any(|v| v.moving.is_some()));
                return false;
            }
            !is_moving && is_replaced
        })
    }

    /// Does what `swarmctl volume use --node` does, for the host with the newest surviving write.
    pub(super) fn use_newest_copy(&mut self) -> Outcome {
        let contents = &self.sim.contents;
        let counts = |number: &&usize| !contents.lost.contains(*number);
        let newest = contents.hosts.iter().map(|(host, copies)| {
            (copies.all().filter_map(|writes| writes.iter().rfind(counts)).max().copied(), *host)
        });
        let (_, host) = newest.max().expect("some host has survived");
        let (node, id) = (self.sim.hosts[host].node, self.volume().id);
        self.sim.contents.is_chosen = true;
        self.until("the copy is chosen", |world| {
            if world.volume().newest().is_some_and(|(newest, _)| newest == node) {
                return true;
            }
            let mut is_requested = false;
            world.propose(|draft| {
                let notice = absence::request(draft, &id, &node, FailoverRequest::AfterLeases);
                is_requested = notice.expect("the node is ready").is_some();
            });
            if !is_requested {
                let now = world.sim.local_now(host);
                for snapshot in unrecorded::choose(&[world.sim.contents.on(host).holdings()]) {
                    world.sim.contents.restore(host, snapshot.id, now);
                }
                world.propose(|draft| {
                    volume::control::found_data(draft, &id, node);
                    volume::control::use_copy(draft, &id, Choice::Of(node)).expect("no task runs");
                });
            }
            false
        })
    }
}
