//! A volume with a standby copy in the simulator. `invariants::one_node_per_standby_volume` checks all containers ten times
//! a second.

use std::collections::BTreeSet;

use swarm_manager_core::volume::standby;
use swarm_tests_sim::sim::Sim;
use swarm_tests_sim::sim::command::Command;
use swarm_tests_sim::sim::event::What;
use swarm_tests_sim::sim::net::Host;
use swarm_types::cluster::ClusterSpec;
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::node::NodeState;
use swarm_types::task::state::TaskState;
use swarm_types::testing;
use swarm_types::volume::standby::{FAILOVER_LABEL, MANAGER_EXTENSION};
use swarm_types::volume::{Volume, VolumeSpec};

const SEEDS: u64 = 8;
const MANAGERS: usize = 3;
const PATIENCE_MS: u64 = 120_000;

fn until(sim: &mut Sim, what: &str, condition: impl FnMut(&mut Sim) -> bool) {
    let came = sim.run_while(PATIENCE_MS, condition);
    assert!(sim.broken.is_none(), "{what}: {:?}", sim.broken);
    assert!(came, "{what}: {:?}", sim.view().volume_by_name("data"));
}

fn pass(sim: &mut Sim, ms: u64) {
    sim.run_until(sim.now_ms + ms);
    assert_eq!(sim.broken, None);
}

fn leader(sim: &Sim) -> Option<Host> {
    (0..MANAGERS).find(|host| sim.hosts[*host].manager.as_ref().is_some_and(|m| m.leading().is_some()))
}

fn volume(sim: &Sim) -> &Volume {
    sim.view().volume_by_name("data").expect("it was created")
}

/// Returns the host whose container of the database runs, also as far as the store shows.
fn writer(sim: &Sim) -> Option<Host> {
    let mut tasks =
        sim.view().tasks().filter(|task| task.is_wanted() && task.status.state == TaskState::Running);
    tasks.find_map(|task| (0..sim.hosts.len()).find(|host| sim.is_running(*host, &task.id)))
}

/// Waits until the database runs, has a copy, and all nodes are back; returns its host.
fn at_rest(sim: &mut Sim) -> Host {
    until(sim, "rest", |sim| {
        leader(sim).is_some()
            && writer(sim).is_some()
            && sim.view().nodes().all(|node| node.status.state == NodeState::Ready)
            && volume(sim).standby.as_ref().is_some_and(|standby| standby.copy.is_some())
            && volume(sim).failovers.values().all(|failover| failover.kept_as.is_some())
    });
    writer(sim).expect("it runs")
}

fn cluster(seed: u64, failover_after: &str) -> Sim {
    let mut sim = Sim::new(seed);
    sim.found(MANAGERS, 3, ClusterSpec::default());
    sim.after(0, What::LeaseTick);
    until(&mut sim, "the nodes", |sim| sim.view().nodes().all(|node| node.status.state == NodeState::Ready));
    let mut spec = VolumeSpec { standby: 1, ..VolumeSpec::default() };
    spec.annotations.name = "data".into();
    until(&mut sim, "the volume", |sim| {
        if let Some(host) = leader(sim) {
            sim.propose_change(host, |draft| {
                swarm_manager_core::volume::control::create(draft, spec.clone()).expect("the spec is valid");
            });
        }
        sim.view().volume_by_name("data").is_some()
    });
    let db = testing::service("db").with(|spec, task| {
        spec.annotations.labels.insert(FAILOVER_LABEL.into(), failover_after.into());
        let kind = MountKind::Volume(VolumeMount::default());
        task.container.mounts =
            vec![Mount { kind, source: "data".into(), target: "/data".into(), read_only: false }];
    });
    sim.want(Command::Create(db.build()));
    sim
}

/// Causes a fault of the database's host, of the leader, or of both.
fn disturb(sim: &mut Sim, fault: u64, host: Host) {
    let (hosts, first) = (sim.hosts.len(), leader(sim).expect("the cluster is at rest"));
    match fault {
        0 => sim.net.cut_off(host, hosts),
        1 => sim.pause(host, None),
        2 => sim.sleep(host, None),
        3 => sim.kill(host, false),
        4 => sim.kill(host, true),
        // The former leader stays in contact with the database.
        5 => sim.net.split(&BTreeSet::from([host, first]), hosts),
        6 => (0..MANAGERS).for_each(|manager| sim.net.cut(manager, host)),
        7 => {
            sim.net.cut_off(host, hosts);
            let delay = sim.dice.below(10_000);
            pass(sim, delay);
            sim.kill(first, true);
        }
        _ => {
            sim.net.cut_off(host, hosts);
            let delay = sim.dice.below(10_000);
            pass(sim, delay);
            sim.pause(first, Some(6000));
        }
    }
}

#[test]
fn one_node_writes_through_cuts_pauses_and_returns() {
    let (mut changes, mut kills) = (0, 0);
    for seed in 0..SEEDS {
        let sim = &mut cluster(seed, "9s");
        for round in 0..4 {
            let before = at_rest(sim);
            disturb(sim, (seed * 4 + round) % 9, before);
            // The fault ends before the leases, around their end, or long after it.
            let lasts = [2000, 7000, 7000, 25_000][usize::try_from(sim.dice.below(4)).expect("below 4")];
            let lasts = lasts + sim.dice.below(4000);
            pass(sim, lasts);
            sim.mend_all();
            pass(sim, 3000);
            changes += u64::from(at_rest(sim) != before);
        }
        kills += sim.leases.kills;
    }
    assert!(changes >= 3 && kills >= 3, "{changes} failovers, {kills} containers killed");
}

#[test]
fn the_task_starts_with_the_copy_soon_after_a_power_loss() {
    let sim = &mut cluster(1, "9s");
    let lost = at_rest(sim);
    let (old, lost_at) = (sim.hosts[lost].node, sim.now_ms);
    sim.kill(lost, true);
    until(sim, "the failover", |sim| writer(sim).is_some());
    assert!((8000..=15_000).contains(&(sim.now_ms - lost_at)), "after {} ms", sim.now_ms - lost_at);
    let failover = volume(sim).failovers[&old].clone();
    // The age of the copy, and the lease: the leader cannot know that the task ended with the power.
    assert!((8..=14).contains(&failover.missing.as_secs()) && failover.kept_as.is_none(), "{failover:?}");
    sim.boot(lost);
    let host = at_rest(sim);
    assert_eq!(sim.hosts[host].node, failover.to);
    assert_eq!(Vec::from_iter(volume(sim).copies.keys()), [&failover.to]);
}

#[test]
fn without_managers_the_task_stops_unless_the_leases_were_extended() {
    for is_extended in [false, true] {
        let sim = &mut cluster(2, "9s");
        let host = at_rest(sim);
        if is_extended {
            let (first, id) = (leader(sim).expect("the cluster is at rest"), volume(sim).id);
            sim.propose_change(first, |draft| standby::extend(draft, &id, MANAGER_EXTENSION));
            pass(sim, 1000);
        }
        (0..MANAGERS).for_each(|manager| sim.kill(manager, false));
        pass(sim, 60_000);
        assert_eq!(writer(sim), is_extended.then_some(host));
        sim.mend_all();
        assert_eq!(at_rest(sim), host);
        assert_eq!(sim.leases.kills, u64::from(!is_extended));
    }
}

#[test]
fn a_leader_that_does_not_wait_for_the_leases_makes_two_writers() {
    for skips_wait in [false, true] {
        let sim = &mut cluster(3, "40s");
        let host = at_rest(sim);
        sim.leases.skips_wait = skips_wait;
        sim.net.cut_off(host, sim.hosts.len());
        sim.run_until(sim.now_ms + 60_000);
        let broken = sim.broken.as_ref().map(|broken| broken.invariant);
        assert_eq!(broken, skips_wait.then_some("one_node_per_standby_volume"), "{:?}", sim.broken);
        assert_eq!(volume(sim).failovers.len(), 1);
    }
}
