//! Tests of commands, moves and states. `tests/sim/tests/sim/floating.rs` has those that depend on timing.

use std::net::Ipv4Addr;

use swarm_types::id::Seed;
use swarm_types::network::floating::{FloatingSpec, FloatingStatus, MAX_ADDRESSES};
use swarm_types::network::site::{SiteKind, SitePrefix};
use swarm_types::node::{Availability, Node, NodeState};
use swarm_types::task::placement::Constraint;
use swarm_types::testing;
use swarm_types::time::Timestamp;

use super::holder::{Liveness, RETURN_DELAY};
use super::status::Status;
use super::*;
use crate::dry_run::{Action, DryRun};
use crate::plan::Plan;
use crate::store::{Draft, Store};

const ADDR: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 50));

struct World {
    store: Store,
    now: Timestamp,
}

fn spec(constraints: &[&str], hook: &str) -> FloatingSpec {
    FloatingSpec {
        constraints: constraints.iter().map(|c| Constraint::parse(c).unwrap()).collect(),
        hook: hook.into(),
    }
}

impl World {
    /// Names that begin with `m` are managers.
    fn new(names: &str, spec: &FloatingSpec) -> World {
        let mut world = World { store: Store::default(), now: Timestamp(1) };
        world.write(|draft| {
            draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() });
            for (host, name) in (1..).zip(names.split(' ')) {
                let mut node =
                    if name.starts_with('m') { testing::manager(name) } else { testing::node(name) };
                let net = format!("192.0.2.{host}/24").parse().unwrap();
                node.description.network.site = vec![SitePrefix { kind: SiteKind::Address, net }];
                draft.put_node(node);
            }
            control::add(draft, ADDR, spec).unwrap();
        });
        world
    }

    /// Commits a change and the plan that follows it.
    fn write<T>(&mut self, change: impl FnOnce(&mut Draft) -> T) -> T {
        let mut draft = Draft::new(self.store.view(), self.now);
        let result = change(&mut draft);
        self.store.apply(self.store.view().version() + 1, &draft.into_transaction()).unwrap();
        for is_repeated in [false, true] {
            let mut plan = Plan::new(self.store.view(), self.now);
            holder::plan(&mut plan, &|_| Liveness::Responsive);
            assert!(!is_repeated || plan.is_empty(), "the address moves twice");
            self.store.apply(self.store.view().version() + 1, &plan.into_parts().0).unwrap();
        }
        result
    }

    /// Changes a node, and returns the holder afterwards.
    fn change(&mut self, name: &str, change: impl FnOnce(&mut Node)) -> String {
        let mut node = Node::clone(self.store.view().node(&name.into()).unwrap());
        change(&mut node);
        self.write(|draft| draft.put_node(node));
        self.address().holder.to_string()
    }

    fn address(&self) -> FloatingAddress {
        self.store.view().cluster().unwrap().addresses[&ADDR].clone()
    }

    fn status(&self) -> Status {
        status::of(&self.store.view(), ADDR, &self.address())
    }

    fn warning(&self) -> String {
        status::warning(&self.store.view(), ADDR, &self.address()).unwrap_or_default()
    }
}

fn reported(node: &mut Node) -> &mut FloatingStatus {
    node.description.network.floating.entry(ADDR).or_default()
}

fn drain(node: &mut Node) {
    node.spec.availability = Availability::Drain;
}

#[test]
fn an_unusable_address_is_refused_with_the_reason() {
    let mut world = World::new("m1 w1", &spec(&[], ""));
    for (addr, spec, reason) in [
        ("192.0.2.2", spec(&[], ""), "node w1 already has"),
        ("192.0.2.2", spec(&[], "/hook"), "node w1 already has"),
        ("192.0.2.255", spec(&[], ""), "broadcast address of 192.0.2.0/24"),
        ("198.51.100.1", spec(&[], ""), "in no node's subnet (192.0.2.0/24)"),
        ("2001:db8::1", spec(&[], ""), "none of this IP version"),
        ("192.0.2.51", spec(&["node.labels.a==b"], ""), "satisfies node.labels.a==b"),
        ("192.0.2.51", spec(&[], "hook"), "absolute path"),
    ] {
        let error = world.write(|draft| control::add(draft, addr.parse().unwrap(), &spec)).unwrap_err();
        assert!(error.to_string().contains(reason), "{addr}: {error}");
    }
}

#[test]
fn addresses_are_limited_and_spread() {
    let mut world = World::new("m1 w1 w2", &spec(&[], ""));
    let add = |draft: &mut Draft, host| control::add(draft, [198, 51, 100, host].into(), &spec(&[], "/hook"));
    assert_eq!(
        world.write(|draft| (1..100).filter(|host| add(draft, *host).is_ok()).count()),
        MAX_ADDRESSES - 1
    );
    assert_eq!(
        all(&world.store.view()).filter(|(_, one)| one.holder.as_str() == "w1").count(),
        MAX_ADDRESSES / 2
    );
}

#[test]
fn an_address_moves_only_to_a_fitter_node() {
    let faults: [fn(&mut Node); 4] = [
        drain,
        |node| reported(node).obstacle = "no carrier".into(),
        |node| node.description.is_shutting_down = true,
        |node| node.status.state = NodeState::Down,
    ];
    for fault in faults {
        let mut world = World::new("w1 w2", &spec(&[], ""));
        let first = world.address().generation;
        assert_eq!(world.change("w1", |node| node.spec.availability = Availability::Pause), "w1");
        assert_eq!(world.change("w1", fault), "w2");
        assert_eq!(world.change("w2", fault), "w2", "one holder is better than none");
        assert!(world.address().generation > first);
    }
}

#[test]
fn a_drained_holder_waits_for_a_node_that_has_just_booted() {
    let mut world = World::new("w1 w2", &spec(&[], ""));
    let booted = Timestamp(1000);
    world.now = booted;
    world.change("w2", |node| node.status.since = booted);
    assert_eq!(world.change("w1", drain), "w1");
    world.now = Timestamp(6000);
    assert_eq!(world.change("w1", |_| ()), "w2");
}

#[test]
fn constraints_hold_even_if_no_node_is_left() {
    let mut world = World::new("w1 w2", &spec(&["node.labels.edge!=no"], ""));
    let exclude = |node: &mut Node| drop(node.spec.annotations.labels.insert("edge".into(), "no".into()));
    assert_eq!(world.change("w1", exclude), "w2");
    assert!(world.warning().contains("no other ready node"));
    assert_eq!(world.change("w2", exclude), "");
    assert!(matches!(world.status(), Status::Failed(problem, _) if problem.contains("satisfies")));
}

#[test]
fn an_address_returns_to_a_worker_only_with_fewer_than_three_managers() {
    for (names, last) in [("m1 w1", "w1"), ("m1 m2 w1", "w1"), ("m1 m2 m3 w1", "m1")] {
        let mut world = World::new(names, &spec(&[], ""));
        assert_eq!(world.warning().contains("while a manager is down"), last == "w1");
        assert_eq!(world.change("w1", drain), "m1");
        assert_eq!(world.warning().contains("if m1 fails"), last == "w1");
        assert_eq!(world.change("w1", |node| node.spec.availability = Availability::Active), "m1");
        world.now = world.now.plus(RETURN_DELAY);
        assert_eq!(world.change("w1", |_| ()), last);
    }
}

#[test]
fn a_former_holder_keeps_the_address_until_the_hook_has_succeeded_for_the_new_one() {
    let mut world = World::new("w1 w2", &spec(&[], "/hook"));
    let record = |world: &mut World, address: &FloatingAddress, result| {
        world
            .write(|draft| control::record_hook(draft, ADDR, (address.holder, address.generation), &result))
            .unwrap();
        (
            for_node(world.store.view().cluster().unwrap(), std::time::Duration::from_secs(1), &"w1".into())
                [&ADDR]
                .role,
            world.status(),
        )
    };
    let first = world.address();
    world.change("w1", drain);
    world.change("w2", |node| reported(node).is_held = true);
    let second = world.address();
    assert!(matches!(record(&mut world, &first, Ok(())), (FloatingRole::Former, Status::Pending(_))));
    assert!(matches!(
        record(&mut world, &second, Err("denied".into())),
        (FloatingRole::Former, Status::Failed(..))
    ));
    assert_eq!(record(&mut world, &second, Ok(())), (FloatingRole::Standby, Status::Active));
}

#[test]
fn the_dry_run_of_a_drain_shows_the_move() {
    let world = World::new("w1 w2", &spec(&[], ""));
    let mut node = Node::clone(world.store.view().node(&"w1".into()).unwrap());
    drain(&mut node);
    let mut run = DryRun::new(world.store.view(), world.now, Seed(1));
    run.write(|draft, _| Ok(draft.put_node(node))).unwrap();
    let steps = run.finish(&|| true).steps;
    let found: Vec<_> = steps.iter().map(|step| (step.action, &*step.object, &*step.node)).collect();
    assert_eq!(found, [(Action::Move, "192.0.2.50", "w2")]);
}
