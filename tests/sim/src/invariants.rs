//! Invariants of the simulator, one in each file. They must hold at every moment, whatever goes wrong.

pub mod addresses_are_unique;
pub mod broken_slots_use_the_budget;
pub mod data_is_followed;
pub mod discarded_writes_stay_away;
pub mod drains_take_turns;
pub mod living_hosts_keep_tasks;
pub mod logs_agree;
pub mod loss_is_reported;
pub mod moves_are_safe;
pub mod named_resource_is_exclusive;
pub mod newest_copy_is_kept;
pub mod newest_leader_obeyed;
pub mod no_acknowledged_write_lost;
pub mod no_container_twice;
pub mod no_status_lost;
pub mod node_not_oversubscribed;
pub mod one_holder_per_address;
pub mod one_leader_per_term;
pub mod one_node_per_standby_volume;
pub mod one_writer_per_volume;
pub mod planned_work_loses_nothing;
pub mod ports_are_unique;
pub mod quorum_never_given_away;
pub mod releases_agree;
pub mod releases_wait_their_turn;
pub mod rotation_repeats_nothing;
pub mod same_log_same_store;
pub mod settles;
pub mod slots_within_spec;
pub mod stale_copy_waits;
pub mod state_only_grows;
pub mod step_comes_first;
pub mod stopped_before_forgotten;
pub mod task_keeps_its_node;
pub mod told_the_truth;
pub mod trial_comes_first;
pub mod version_follows_nodes;
pub mod watch;
pub mod working_tasks_stay;

use std::collections::{BTreeMap, BTreeSet};

use addresses_are_unique::AddressesAreUnique;
use logs_agree::LogsAgree;
use newest_leader_obeyed::NewestLeaderObeyed;
use no_container_twice::NoContainerTwice;
use one_leader_per_term::OneLeaderPerTerm;
use same_log_same_store::SameLogSameStore;
use swarm_types::id::{ServiceId, TaskId};
use swarm_types::time::Timestamp;

/// Invariants that keep a state.
#[derive(Debug, Default)]
pub struct Invariants {
    leaders: OneLeaderPerTerm,
    logs: LogsAgree,
    stores: SameLogSameStore,
    obeyed: NewestLeaderObeyed,
    containers: NoContainerTwice,
    addresses: AddressesAreUnique,
    /// Also counts the moves.
    pub moves: moves_are_safe::MovesAreSafe,
    /// Also counts the failures during trials.
    pub trials: trial_comes_first::TrialComesFirst,
    acknowledged: BTreeSet<u64>,
    /// Version of the store that removed each service.
    removals: BTreeMap<ServiceId, u64>,
    /// Plans by term and index.
    plans: BTreeMap<(u64, u64), Planned>,
}

/// Circumstances of a leader's decision. Its commit can be much later, even under another leader.
#[derive(Debug, Clone, Copy)]
struct Planned {
    /// Version of the store that the plan was made from.
    base: u64,
    /// True time of the proposal.
    at_ms: u64,
}

impl Invariants {
    /// Records that a manager's store is that of a snapshot up to `index`.
    pub fn restarted(&mut self, host: usize, index: u64) {
        self.logs.restarted(host, index);
    }
    /// Records that a leader proposed a plan made from version `base` of the store.
    pub fn planned(&mut self, term: u64, index: u64, base: u64, at_ms: u64) {
        self.plans.insert((term, index), Planned { base, at_ms });
    }
    /// Records that the leader of `term` received the end of a task at its time `now`.
    pub fn end_reported(&mut self, task: TaskId, term: u64, now: Timestamp) {
        self.addresses.end_reported(task, term, now);
    }
    /// Records that a caller got the confirmation for this entry.
    pub fn acknowledged(&mut self, index: u64) {
        self.acknowledged.insert(index);
    }
}
