//! When a floating address moves, and when it stays. The times are simulated.
#![allow(clippy::unwrap_used)]

use swarm_tests_sim::invariants::settles;
use swarm_tests_sim::sim::Sim;
use swarm_types::cluster::ClusterSpec;

/// The shortest time in which VRRP, with its default timers, replaces a master.
const VRRP_MS: u64 = 2600;

/// Returns the holder once the cluster is at rest.
fn settle(sim: &mut Sim) -> Option<usize> {
    sim.run_while(120_000, |sim| settles::check(sim).is_ok());
    assert_eq!((settles::check(sim), &sim.broken), (Ok(()), &None));
    sim.subnet.next_hop
}

/// Returns a cluster with the address on a worker, or on the leader if there is none.
fn cluster(seed: u64, workers: usize) -> (Sim, usize) {
    let mut sim = Sim::new(seed);
    sim.found(3, workers, ClusterSpec::default());
    settle(&mut sim);
    if workers == 0 {
        sim.add_address(&[&format!("node.hostname=={}", sim.hosts[settles::leader(&sim).unwrap()].name)]);
        settle(&mut sim);
    }
    sim.add_address(&[]);
    let holder = settle(&mut sim).unwrap();
    sim.run_until(sim.now_ms + 10_000 + seed * 50);
    (sim, holder)
}

fn assert_stays(sim: &mut Sim, holder: usize, ms: u64) {
    assert!(!sim.run_while(ms, |sim| sim.address_holders() != [holder]), "{:?}", sim.address_holders());
}

#[test]
fn the_address_moves_before_its_node_is_down_and_does_not_return() {
    for (seed, workers) in (0..20).flat_map(|seed| [(seed, 0), (seed, 2)]) {
        let (mut sim, holder) = cluster(seed, workers);
        // `kill` would end the sessions of a leader, which a host without power cannot do.
        sim.sleep(holder, None);
        assert!(
            sim.run_while(VRRP_MS, |sim| sim.subnet.next_hop != Some(holder)),
            "{seed}, {workers} workers"
        );
        let next = sim.subnet.next_hop.unwrap();
        sim.kill(holder, true);
        sim.boot(holder);
        assert_stays(&mut sim, next, 40_000);
    }
}

#[test]
fn the_address_stays_without_its_daemon_and_moves_without_a_gap_after_the_grace_period() {
    for (seed, workers) in [(1, 0), (2, 2), (190, 2)] {
        let (mut sim, holder) = cluster(seed, workers);
        sim.kill(holder, false);
        assert_stays(&mut sim, holder, 60_000);
        sim.boot(holder);
        assert_stays(&mut sim, holder, 19_900);
        sim.kill(holder, false);
        assert!(!sim.run_while(330_000, |sim| sim.address_holders().is_empty()));
        assert!(matches!(sim.address_holders()[..], [next] if next != holder));
    }
}

#[test]
fn the_address_stays_without_managers() {
    let (mut sim, holder) = cluster(1, 2);
    (0..3).for_each(|manager| sim.kill(manager, true));
    sim.kill(holder, false);
    sim.boot(holder);
    assert_stays(&mut sim, holder, 900_000);
    (0..3).for_each(|manager| sim.boot(manager));
    assert_stays(&mut sim, holder, 60_000);
}

#[test]
fn a_holder_that_reaches_no_manager_yields_to_its_successor() {
    let (mut sim, holder) = cluster(1, 2);
    for manager in 0..3 {
        sim.net.cut(holder, manager);
        sim.net.cut(manager, holder);
    }
    sim.run_until(sim.now_ms + 3000);
    let next = sim.subnet.next_hop.unwrap();
    assert_ne!(next, holder);
    assert_stays(&mut sim, next, 60_000);
}
