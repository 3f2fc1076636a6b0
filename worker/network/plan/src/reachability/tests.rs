use proptest::prelude::*;

use super::*;
use crate::testing::{World, addr, node};

const PEER: u16 = 2;

/// A path to one peer, whose kernel answers probes.
#[derive(Default)]
struct Link {
    state: Reachability,
    /// Whole steps that an answer takes.
    delay: usize,
    is_broken: bool,
    /// Answers to probes, by the step that reads them.
    answers: BTreeMap<usize, Packet>,
    now: usize,
    probes: usize,
}

impl Link {
    /// Takes a step with this traffic. True if the peer is unreachable.
    fn step(&mut self, traffic: &[Packet]) -> bool {
        self.now += 1;
        let seen = traffic.iter().copied().filter(|_| !self.state.busy().contains(&PEER));
        let packets: Vec<_> =
            self.answers.remove(&self.now).into_iter().chain(seen).map(|p| (PEER, p)).collect();
        let actions = self.state.step(&[(PEER, node(PEER))].into(), &packets, true);
        self.probes += actions.probes.len();
        if !actions.probes.is_empty() && !self.is_broken {
            self.answers.insert(self.now + 1 + self.delay, Packet::ProbeAnswer(actions.number));
        }
        self.state.unreachable().eq([PEER])
    }

    /// Returns the number of steps until the verdict is `unreachable`; none if that takes more than 1 000.
    fn until(&mut self, unreachable: bool, traffic: &[Packet]) -> Option<usize> {
        (1..1000).find(|_| self.step(traffic) == unreachable)
    }
}

#[test]
fn answered_traffic_needs_no_probe() {
    let mut link = Link::default();
    let exchange = [Packet::Connect, Packet::Answer, Packet::Request, Packet::Data, Packet::Other];
    assert_eq!(link.until(true, &exchange), None);
    assert!(link.probes == 0 && link.state.is_idle());
}

#[test]
fn one_unanswered_packet_finds_a_break_and_probes_find_its_end() {
    let mut link = Link { is_broken: true, ..Link::default() };
    link.step(&[Packet::Request]);
    assert_eq!(link.until(true, &[]), Some(7));
    assert_eq!(link.until(false, &[]), None);
    assert!(link.probes < 210, "two a second: {}", link.probes);
    link.is_broken = false;
    assert!(link.until(false, &[]).unwrap() <= 6 && link.state.is_idle());
}

#[test]
fn packets_from_the_peer_do_not_hide_a_one_way_break() {
    let mut link = Link { is_broken: true, ..Link::default() };
    link.step(&[Packet::Connect]);
    assert_eq!(link.until(true, &[Packet::Data]), Some(7));
    assert_eq!(link.until(false, &[Packet::Data]), None);
}

#[test]
fn a_busy_peer_is_probed_until_its_traffic_ends() {
    let mut link = Link::default();
    assert_eq!(link.until(true, &[Packet::Request; 100]), None);
    assert!(link.state.busy().contains(&PEER));
    link.is_broken = true;
    assert!(link.until(true, &[Packet::Request; 100]).unwrap() <= 8);
    link.is_broken = false;
    link.until(false, &[]).unwrap();
    assert!(link.until(true, &[]).is_none() && link.state.is_idle());
}

#[test]
fn steps_with_dropped_packets_do_not_count() {
    let (mut state, nodes) = (Reachability::default(), [(PEER, node(PEER))].into());
    for _ in 0..50 {
        state.step(&nodes, &[(PEER, Packet::Connect)], false);
    }
    assert_eq!(state.unreachable().count(), 0);
}

#[test]
fn a_suspect_is_probed_without_traffic_and_forgotten_with_its_tasks() {
    let mut link = Link { is_broken: true, ..Link::default() };
    link.state.suspect(PEER);
    assert_eq!(link.until(true, &[]), Some(7));
    link.state.step(&BTreeMap::new(), &[], true);
    assert!(link.state.is_idle());
}

#[test]
fn probes_have_a_source_that_peers_route_back() {
    let mut world = World::new(&["192.0.2.1", "192.0.2.2", "192.0.2.3"], &["10.255.0.0/16"]);
    world.network("ingress", 4096, &["10.255.0.0/16"], |network| network.ingress = true);
    world.network("app", 4097, &["fd00::/64", "10.0.1.0/24"], |_| {});
    world.task("a", "web", 1, &[("app", "fd00::5,10.0.1.5")]);
    world.task("b", "web", 2, &[("app", "fd00::6,10.0.1.6"), ("ingress", "10.255.0.6")]);
    for (network, source, to) in [("app", "10.0.1.5", "10.0.1.0"), ("ingress", "10.255.3.233", "10.255.0.0")]
    {
        let expected =
            Targets { nodes: [(2, node(2))].into(), sources: vec![addr(source)], destination: addr(to) };
        assert_eq!(Targets::of(&world.set(1), network.into()), Some(expected));
    }
    assert_eq!(Targets::of(&world.set(3), "app".into()), None);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Up to 200 ms of delay and 2 % loss in each direction, with traffic that is never answered.
    #[test]
    fn loss_and_delay_are_no_break(
        delay in 0..=4_usize,
        steps in prop::collection::vec((0..65_usize, prop::bool::weighted(0.04)), 1000),
    ) {
        let mut link = Link { delay, ..Link::default() };
        for (at, (packets, is_lost)) in steps.into_iter().enumerate() {
            // The first probe measures the delay.
            link.is_broken = is_lost && link.probes > 0;
            prop_assert!(!link.step(&vec![Packet::Request; packets]), "step {at}");
        }
    }
}
