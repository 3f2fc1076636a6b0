//! Calls of the simulator to the invariants.

use swarm_manager_core::store::{Event, Object, View};
use swarm_manager_raft::core::Entry;
use swarm_types::hash::fnv;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use super::{
    Planned, broken_slots_use_the_budget, data_is_followed, drains_take_turns, living_hosts_keep_tasks,
    named_resource_is_exclusive, no_acknowledged_write_lost, node_not_oversubscribed, one_writer_per_volume,
    ports_are_unique, quorum_never_given_away, releases_agree, releases_wait_their_turn,
    rotation_repeats_nothing, slots_within_spec, state_only_grows, step_comes_first,
    stopped_before_forgotten, task_keeps_its_node, version_follows_nodes, working_tasks_stay,
};
use crate::sim::Sim;

/// Effect of a transaction.
#[derive(Debug)]
pub struct Done<'a> {
    /// Store before the transaction.
    pub before: &'a View,
    /// Store after the transaction.
    pub view: &'a View,
    /// Changes of the transaction.
    pub events: &'a [Event],
    /// The transaction changed nothing, because the store had changed since the decision.
    pub refused: bool,
}

impl Sim {
    fn must(&mut self, invariant: &'static str, found: Result<(), String>) {
        if let Err(text) = found {
            self.broken(invariant, text);
        }
    }

    /// A manager was elected.
    pub fn check_elected(&mut self, host: usize, term: u64) {
        let found = self.invariants.leaders.elected(term, host);
        self.must("one_leader_per_term", found);
    }

    /// An agent accepts a message from the leader of this term.
    pub fn check_told(&mut self, host: usize, term: u64) {
        let life = self.hosts[host].life;
        let found = self.invariants.obeyed.told(host, life, term);
        self.must("newest_leader_obeyed", found);
    }

    /// A manager applied an entry; `done` is set if it was a transaction.
    pub fn check_applied(&mut self, host: usize, entry: &Entry, done: Option<Done<'_>>) {
        let first = entry.index > self.invariants.logs.newest();
        let data = fnv(&entry.data);
        self.mix_applied(host, entry.index, data);
        let found = self.invariants.logs.applied(host, entry.index, entry.term, data);
        self.must("logs_agree", found);
        let Some(Done { before, view, events, refused }) = done else { return };
        let found = self.invariants.stores.applied(host, entry.index, view);
        self.must("same_log_same_store", found);
        if first && !refused {
            let plan = self.invariants.plans.get(&(entry.term, entry.index)).copied();
            self.set_newest(view);
            let found = self.invariants.addresses.check(view);
            self.must("addresses_are_unique", found);
            self.must("ports_are_unique", ports_are_unique::check(view));
            for event in events {
                self.check_event(before, view, event, plan);
            }
        }
    }

    fn check_event(&mut self, before: &View, view: &View, event: &Event, plan: Option<Planned>) {
        let base = plan.map(|plan| plan.base);
        self.must("step_comes_first", step_comes_first::check(before, view, event));
        self.must("version_follows_nodes", version_follows_nodes::check(self, before, view, event));
        let found = self.invariants.moves.check(view, event, base == Some(before.version()));
        self.must("moves_are_safe", found);
        let found = self.invariants.trials.check(before, view, event, base);
        self.must("trial_comes_first", found);
        self.must("releases_agree", releases_agree::check(event));
        match event {
            Event::Created(Object::Task(task)) => {
                let removal = self.invariants.removals.get(&task.service).copied();
                let found = slots_within_spec::check(before, view, task, base, removal);
                self.must("slots_within_spec", found);
                let found = broken_slots_use_the_budget::check(before, view, task, base);
                self.must("broken_slots_use_the_budget", found);
                self.must(
                    "releases_wait_their_turn",
                    releases_wait_their_turn::check(before, view, task, base),
                );
                self.check_placed(view, None, task);
            }
            Event::Updated { old: Object::Task(old), new: Object::Task(new) } => {
                self.must("state_only_grows", state_only_grows::check(old, new));
                self.must("task_keeps_its_node", task_keeps_its_node::check(old, new));
                self.must("working_tasks_stay", working_tasks_stay::check(view, old, new));
                self.must("drains_take_turns", drains_take_turns::check(before, view, old, new).map(drop));
                self.check_placed(view, Some(old), new);
            }
            Event::Updated { old: Object::Node(old), new: Object::Node(new) } => {
                let decided_ms = plan.map_or(self.now_ms, |plan| plan.at_ms);
                let found = living_hosts_keep_tasks::check(self, old, new, decided_ms);
                self.must("living_hosts_keep_tasks", found);
            }
            Event::Deleted(Object::Task(task)) => {
                let host = self.hosts.iter().position(|h| h.node == task.node);
                let known = host.filter(|_| view.node(&task.node).is_some());
                let found = stopped_before_forgotten::check(self, task, known);
                self.must("stopped_before_forgotten", found);
            }
            Event::Deleted(Object::Service(service)) => {
                self.invariants.removals.insert(service.id, view.version());
            }
            Event::Created(Object::Data(data)) => {
                self.must("rotation_repeats_nothing", rotation_repeats_nothing::check(before, view, data));
            }
            Event::Created(_) | Event::Updated { .. } | Event::Deleted(_) => {}
        }
    }

    fn check_placed(&mut self, view: &View, old: Option<&Task>, new: &Task) {
        let given = new.status.state == TaskState::Assigned
            && old.is_none_or(|o| o.status.state < TaskState::Assigned);
        if given {
            self.must("node_not_oversubscribed", node_not_oversubscribed::check(view, &new.node));
            self.must("named_resource_is_exclusive", named_resource_is_exclusive::check_placed(view, new));
            self.must("data_is_followed", data_is_followed::check(view, new));
        }
    }

    /// A container was started.
    pub fn check_started(&mut self, host: usize, task: swarm_types::id::TaskId, starts: u32) {
        let found = self.invariants.containers.started(host, task, starts);
        self.must("no_container_twice", found);
        let found = one_writer_per_volume::check(&self.hosts[host].worker.containers, task);
        self.must("one_writer_per_volume", found);
        let found = named_resource_is_exclusive::check_started(&self.hosts[host].worker.containers, task);
        self.must("named_resource_is_exclusive", found);
        let node = self.hosts[host].node;
        if self.view().task(&task).is_some_and(|t| t.node != node) {
            self.broken("task_keeps_its_node", format!("task {task} runs on {node}, which is not its node"));
        }
    }

    /// A leader removes a member from the group.
    pub fn check_removal(&mut self, host: usize, raft_id: u64) {
        let found = quorum_never_given_away::check(self, host, raft_id);
        self.must("quorum_never_given_away", found);
    }

    /// Checks at the end that all acknowledged commands are in the store.
    pub fn check_acknowledged(&mut self) {
        let lost =
            self.invariants.acknowledged.iter().find(|index| !self.invariants.logs.has(**index)).copied();
        if let Some(index) = lost {
            self.broken("no_acknowledged_write_lost", format!("no manager has entry {index} in its log"));
        }
        let found = no_acknowledged_write_lost::check(&self.user, self.view());
        self.must("no_acknowledged_write_lost", found);
    }
}
