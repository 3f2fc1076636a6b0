//! Tests of one node's decisions. The simulator runs several nodes on one subnet.

use FloatingRole::{Former, Holder, Standby};

use super::*;

struct Node {
    tenure: Tenure,
    part: FloatingPart,
    seen: Observation,
    now: Duration,
}

impl Node {
    fn new(role: FloatingRole) -> Node {
        let part = FloatingPart { role, is_routed: false, lifetime: Duration::from_secs(300) };
        let seen = Observation { is_confirmed: true, ..Observation::default() };
        Node { tenure: Tenure::default(), part, seen, now: Duration::ZERO }
    }

    /// Takes a step in which packets with these generations have arrived.
    fn step(&mut self, claims: &[u64]) -> Actions {
        self.now += STEP;
        self.seen.claims =
            claims.iter().map(|&generation| Claim { mac: "other".into(), generation }).collect();
        let actions = self.tenure.step(self.part, &self.seen, self.now);
        self.seen.is_configured = (self.seen.is_configured || actions.add) && !actions.remove;
        actions
    }

    fn run(&mut self, seconds: u32, claims: &[u64]) -> Vec<Actions> {
        (0..seconds * 5).map(|_| self.step(claims)).collect()
    }

    fn status(&self) -> FloatingStatus {
        self.tenure.status(self.seen.is_configured, self.now).unwrap_or_default()
    }
}

#[test]
fn a_holder_renews_and_repairs_its_address() {
    let mut node = Node::new(Holder(7));
    assert_eq!(node.step(&[]), Actions { add: true, remove: false, announce: Some(7), probe: Some(7) });
    let minute = node.run(60, &[]);
    assert_eq!(minute.iter().filter(|actions| actions.add).count(), 6);
    assert_eq!(minute.iter().filter(|actions| actions.announce.is_some()).count(), 10);
    node.seen.is_configured = false;
    assert!(matches!(node.step(&[]), Actions { add: true, announce: Some(7), .. }));
}

#[test]
fn a_stored_role_neither_adds_nor_removes_an_address() {
    for (role, is_configured) in [(Holder(7), false), (Holder(7), true), (Standby, true), (Former, false)] {
        let mut node = Node::new(role);
        node.seen = Observation { is_configured, ..Observation::default() };
        assert!(node.run(9, &[]).iter().all(|actions| actions.announce.is_none()), "{role:?}");
        let renews = node.run(60, &[]).iter().any(|actions| actions.add);
        assert_eq!((node.seen.is_configured, renews), (is_configured, is_configured && role == Holder(7)));
    }
}

#[test]
fn the_older_of_two_holders_yields_while_the_other_responds() {
    let mut node = Node::new(Holder(7));
    node.run(15, &[]);
    assert_eq!(node.step(&[6]).announce, Some(7));
    assert_eq!(node.step(&[8]), Actions { remove: true, probe: Some(7), ..Actions::default() });
    assert!(node.run(30, &[0]).iter().all(|actions| !actions.add && actions.probe.unwrap_or(0) == 0));
    node.run(4, &[]);
    assert!(node.status().is_held);
}

#[test]
fn a_former_holder_waits_for_the_new_one_but_not_forever() {
    for (seconds, claims) in [(1, [8]), (2, [0])] {
        let mut node = Node::new(Holder(7));
        node.step(&[]);
        node.part.role = Standby;
        assert!(node.run(4, &[]).iter().all(|actions| *actions == Actions::default()));
        assert!(node.status().is_releasing);
        node.run(seconds, &claims);
        assert!(!node.seen.is_configured && !node.tenure.is_active());
    }
}

#[test]
fn a_routed_address_is_not_announced_and_stays_until_the_hook_has_run() {
    let mut node = Node::new(Holder(7));
    node.part.is_routed = true;
    assert_eq!(node.step(&[]), Actions { add: true, ..Actions::default() });
    node.part.role = Former;
    assert!(node.run(600, &[]).iter().all(|actions| !actions.remove));
    node.part.role = Standby;
    node.run(6, &[]);
    assert!(!node.seen.is_configured);
}

#[test]
fn only_lasting_obstacles_and_conflicts_are_reported() {
    let (mut node, held) =
        (Node::new(Holder(7)), FloatingStatus { is_held: true, ..FloatingStatus::default() });
    node.seen.obstacle = Some("no carrier".into());
    node.run(1, &[0]);
    assert_eq!(node.status(), held);
    node.run(10, &[0]);
    assert_eq!(
        node.status(),
        FloatingStatus { obstacle: "no carrier".into(), conflict: "other".into(), ..held }
    );
    node.seen.obstacle = None;
    node.run(4, &[]);
    assert_eq!(node.status(), held);
}

/// Otherwise a node would look fitter than the holder after each restart, if all nodes have the same obstacle.
#[test]
fn other_nodes_report_an_obstacle_immediately() {
    let mut node = Node::new(Standby);
    node.seen.obstacle = Some("port 80 is closed".into());
    node.step(&[]);
    assert_eq!(node.status().obstacle, "port 80 is closed");
}

#[test]
fn a_series_of_moves_is_no_conflict() {
    let mut node = Node::new(Standby);
    for generation in (2..40).step_by(2) {
        node.part.role = Holder(generation);
        node.run(1, &[0]);
        assert_eq!(node.status().conflict, "");
        node.part.role = Standby;
        node.step(&[generation + 1]);
    }
}
