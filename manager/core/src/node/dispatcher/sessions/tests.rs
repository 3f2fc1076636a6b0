mod large;
mod overload;

use super::*;
use crate::store::Draft;
use swarm_types::id::{IdSource, Seed};
use swarm_types::network::site::{SiteKind, SitePrefix};
use swarm_types::node::{Availability, Node};
use swarm_types::testing;

const START: Timestamp = Timestamp(1_000_000);

fn at(ms: u64) -> Timestamp {
    Timestamp(START.0 + ms)
}

fn view(nodes: &[(&str, NodeState)]) -> View {
    let mut draft = Draft::new(View::default(), START);
    for (name, state) in nodes {
        let mut node = testing::node(name);
        node.status.state = *state;
        node.status.since = START;
        let net = "10.0.0.1/24".parse().unwrap();
        node.description.network.site = vec![SitePrefix { kind: SiteKind::Address, net }];
        draft.put_node(node);
    }
    View::clone(&draft)
}

fn registration(view: &View, node: &str, session: &str) -> Registration {
    let description = view.node(&node.into()).unwrap().description.clone();
    Registration { session: session.into(), description, addr: "10.0.0.1".into() }
}

/// Makes a plan, and treats it as committed.
fn commit(sessions: &mut Sessions, view: &mut View, now: Timestamp) -> Vec<String> {
    let mut plan = Plan::new(view.clone(), now);
    sessions.plan(&mut plan, &mut Context { now, ids: &mut IdSource::new(Seed(1)) });
    for event in plan.fresh() {
        sessions.observe(event);
    }
    *view = View::clone(&plan);
    plan.to_string().lines().map(String::from).collect()
}

/// A node `n` with session `a`, registered at `START`.
fn registered() -> (Sessions, View) {
    let mut view = view(&[("n", NodeState::Unknown)]);
    let mut sessions = Sessions::new(&view, START);
    assert!(sessions.register(&view, "n".into(), registration(&view, "n", "a"), START));
    assert_eq!(commit(&mut sessions, &mut view, START), ["update node n: node registered"]);
    assert_eq!(view.node(&"n".into()).unwrap().status.state, NodeState::Ready);
    (sessions, view)
}

/// Makes the checks at their times, and returns when the first node is given up.
fn gives_up_at(sessions: &mut Sessions) -> Timestamp {
    let mut looks = std::iter::repeat_with(|| {
        let at = sessions.next_deadline().unwrap();
        sessions.expire(at).then_some(at)
    });
    looks.by_ref().take(1000).flatten().next().expect("somebody is given up")
}

#[test]
fn a_silent_node_is_down_after_the_grace() {
    let (mut sessions, mut view) = registered();
    for second in 1..=10 {
        assert!(sessions.seen("n".into(), "a".into(), at(second * 1000)));
        assert!(!sessions.expire(at(second * 1000)));
    }
    assert_eq!(gives_up_at(&mut sessions), at(14_000), "four periods of one second");
    let close = Close { node: "n".into(), session: "a".into(), reason: CloseReason::Silent };
    assert_eq!(sessions.take_closes(), [close]);
    assert_eq!(commit(&mut sessions, &mut view, at(14_000)), ["update node n: heartbeat failure"]);
    let status = &view.node(&"n".into()).unwrap().status;
    assert_eq!((status.state, status.since), (NodeState::Down, at(14_000)));
    assert!(commit(&mut sessions, &mut view, at(14_001)).is_empty());
}

#[test]
fn a_quicker_pace_counts_from_when_it_was_set() {
    let (mut sessions, _) = registered();
    let pace = |period, now: Timestamp| {
        let mut cluster = swarm_types::cluster::Cluster::default();
        cluster.spec.heartbeat_period = Duration::from_secs(period);
        cluster.meta.updated_at = now;
        Event::Created(Object::Cluster(std::sync::Arc::new(cluster)))
    };
    sessions.observe(&pace(10, at(0)));
    sessions.seen("n".into(), "a".into(), at(1000));
    sessions.observe(&pace(1, at(10_000)));
    assert!(!sessions.expire(at(10_500)), "its last beat is nine seconds old, as it was to be");
    assert!(gives_up_at(&mut sessions) < at(15_000), "and not forty seconds after that beat");
}

#[test]
fn a_goodbye_is_down_at_once_and_a_lost_connection_is_not() {
    let (mut sessions, mut view) = registered();
    assert!(sessions.ended("n".into(), "a".into(), false));
    assert!(commit(&mut sessions, &mut view, at(1)).is_empty());
    assert!(sessions.register(&view, "n".into(), registration(&view, "n", "b"), at(10)));
    assert!(commit(&mut sessions, &mut view, at(10)).is_empty(), "nothing changed: nothing written");
    assert!(!sessions.ended("n".into(), "a".into(), true), "an old session's good-bye");
    assert!(sessions.ended("n".into(), "b".into(), true));
    assert_eq!(commit(&mut sessions, &mut view, at(20)), ["update node n: node left"]);
}

#[test]
fn a_node_that_shuts_down_takes_no_tasks_and_is_down_when_its_session_ends() {
    let (mut sessions, mut view) = registered();
    let node = |view: &View| view.node(&"n".into()).unwrap().clone();
    let mut announced = registration(&view, "n", "b");
    announced.description.is_shutting_down = true;
    assert!(sessions.register(&view, "n".into(), announced, at(10)));
    commit(&mut sessions, &mut view, at(10));
    assert_eq!((node(&view).takes_tasks(), node(&view).status.since), (false, at(10)));
    assert!(sessions.ended("n".into(), "b".into(), false));
    assert_eq!(commit(&mut sessions, &mut view, at(20)), ["update node n: node shut down"]);
    assert!(!crate::node::absence::has_left(&node(&view)));
    assert!(sessions.register(&view, "n".into(), registration(&view, "n", "c"), at(30)));
    commit(&mut sessions, &mut view, at(30));
    assert!(node(&view).takes_tasks());
}

#[test]
fn the_second_registration_replaces_the_first() {
    let (mut sessions, view) = registered();
    sessions.register(&view, "n".into(), registration(&view, "n", "b"), at(1));
    let close = Close { node: "n".into(), session: "a".into(), reason: CloseReason::Replaced };
    assert_eq!(sessions.take_closes(), [close]);
    assert!(!sessions.seen("n".into(), "a".into(), at(2)));
    assert_eq!(sessions.take_closes()[0].reason, CloseReason::UnknownSession);
}

#[test]
fn a_new_leader_writes_nothing_and_waits() {
    let mut view = view(&[("a", NodeState::Ready), ("b", NodeState::Ready), ("c", NodeState::Down)]);
    let mut sessions = Sessions::new(&view, START);
    assert!(commit(&mut sessions, &mut view, START).is_empty());
    sessions.register(&view, "a".into(), registration(&view, "a", "s"), at(3000));
    commit(&mut sessions, &mut view, at(3000));
    sessions.seen("a".into(), "s".into(), at(4500));
    assert_eq!(gives_up_at(&mut sessions), at(5000));
    let planned = commit(&mut sessions, &mut view, at(5000));
    assert_eq!(planned, ["update node b: node did not come back in time"]);
}

#[test]
fn the_grace_of_the_former_leader_counts_from_its_last_contact() {
    let names = ["old", "other", "a", "b", "c"];
    let view = view(&names.map(|name| (name, NodeState::Ready)));
    let down_at = |last_contact: Timestamp| {
        let mut sessions = Sessions::new(&view, START);
        for name in &names[2..] {
            assert!(sessions.register(&view, (*name).into(), registration(&view, name, "s"), at(2500)));
        }
        sessions.succeed("old".into(), last_contact, START);
        gives_up_at(&mut sessions)
    };
    assert_eq!(down_at(Timestamp(START.0 - 900)), at(3100), "four periods after it was heard");
    assert_eq!(down_at(Timestamp(START.0 - 60_000)), at(5000), "nobody was heard for long");
    assert_eq!(down_at(START), at(4000));
    assert_eq!(down_at(at(9000)), at(5000), "never later than others");
}

#[test]
fn the_host_of_the_former_leader_can_answer_a_probe_after_a_slow_election() {
    let view = view(&[("old", NodeState::Ready)]);
    let mut sessions = Sessions::new(&view, START);
    sessions.succeed("old".into(), Timestamp(START.0 - 3000), START);
    assert_eq!(gives_up_at(&mut sessions), at(1500), "half a period after the first probe");
}

#[test]
fn a_leader_that_still_greets_nodes_gives_up_none() {
    let names: Vec<String> = (0..200).map(|n| format!("n{n}")).collect();
    let nodes: Vec<_> = names.iter().map(|name| (name.as_str(), NodeState::Ready)).collect();
    let view = view(&nodes);
    let mut sessions = Sessions::new(&view, START);
    let mut back = 0;
    // A node returns every 100 ms, and sends heartbeats from then on.
    for ms in (0..10_000).step_by(100) {
        assert!(sessions.register(
            &view,
            names[back].as_str().into(),
            registration(&view, &names[back], "s"),
            at(ms)
        ));
        back += 1;
        for name in &names[..back] {
            assert!(sessions.seen(name.as_str().into(), "s".into(), at(ms)));
        }
        assert!(!sessions.expire(at(ms + 50)), "after {ms} ms, with {back} back");
    }
    let down = overload::run(&mut sessions, &view, 10_000..45_000, |n, _| n < back);
    assert_eq!(down.len(), 100, "those that did not return");
}

#[test]
fn a_leader_that_slept_gives_everybody_time_once() {
    let (mut sessions, mut view) = registered();
    assert!(!sessions.expire(at(60_000)), "a minute's leap says nothing of the node");
    assert_eq!(gives_up_at(&mut sessions), at(64_000));
    assert_eq!(commit(&mut sessions, &mut view, at(64_000)).len(), 1);
}

#[test]
fn after_a_leap_who_speaks_stays() {
    let (mut sessions, _) = registered();
    assert!(!sessions.expire(at(60_000)));
    assert!(sessions.seen("n".into(), "a".into(), at(61_000)));
    assert_eq!(gives_up_at(&mut sessions), at(65_000));
}

/// The stall was shorter than the grace period: the heartbeats of that time had not been read yet.
#[test]
fn a_leader_that_stalled_for_some_seconds_reads_first() {
    let (mut sessions, _) = registered();
    assert!(sessions.seen("n".into(), "a".into(), at(900)));
    assert!(!sessions.expire(at(900)));
    assert!(!sessions.expire(at(4950)), "its deadline has passed while this leader stood still");
    assert!(sessions.seen("n".into(), "a".into(), at(4960)));
    assert_eq!(gives_up_at(&mut sessions), at(8960));
}

/// Regression: a short stall used up the time that the long one needed.
#[test]
fn each_stall_counts_for_itself() {
    let (mut sessions, _) = registered();
    assert!(!sessions.expire(at(1300)));
    assert!(sessions.seen("n".into(), "a".into(), at(1300)));
    assert!(!sessions.expire(at(2200)), "awake again");
    assert!(!sessions.expire(at(62_000)), "and asleep for a minute");
    assert!(sessions.seen("n".into(), "a".into(), at(62_010)));
    assert_eq!(gives_up_at(&mut sessions), at(66_010));
}

#[test]
fn a_lost_plan_is_made_again() {
    let (mut sessions, mut view) = registered();
    sessions.ended("n".into(), "a".into(), true);
    let before = view.clone();
    assert_eq!(commit(&mut sessions, &mut view, at(1)).len(), 1);
    let mut view = before;
    let mut sessions = {
        let mut fresh = Sessions::new(&view, at(1));
        fresh.register(&view, "n".into(), registration(&view, "n", "b"), at(1));
        fresh.ended("n".into(), "b".into(), true);
        let mut lost = Plan::new(view.clone(), at(1));
        fresh.plan(&mut lost, &mut Context { now: at(1), ids: &mut IdSource::new(Seed(1)) });
        assert!(!lost.is_empty());
        fresh
    };
    assert!(commit(&mut sessions, &mut view, at(2)).is_empty());
    sessions.replan();
    assert_eq!(commit(&mut sessions, &mut view, at(3)), ["update node n: node left"]);
}

#[test]
fn strangers_and_removed_nodes_are_turned_away() {
    let (mut sessions, view) = registered();
    let with = registration(&view, "n", "x");
    assert!(!sessions.register(&view, "stranger".into(), with, at(1)));
    sessions.observe(&Event::Deleted(Object::Node(view.node(&"n".into()).unwrap().clone())));
    let reasons: Vec<_> = sessions.take_closes().iter().map(|c| c.reason).collect();
    assert_eq!(reasons, [CloseReason::NodeRemoved, CloseReason::NodeRemoved]);
}

#[test]
fn a_node_that_joins_has_a_minute_for_its_first_session() {
    let mut draft = Draft::new(View::default(), START);
    let mut node = testing::node("n");
    node.status.state = NodeState::Unknown;
    node.spec.availability = Availability::Pause;
    let mut sessions = Sessions::new(&draft, START);
    draft.put_node(node);
    sessions.observe(&Event::Created(Object::Node(draft.node(&"n".into()).unwrap().clone())));
    assert_eq!(gives_up_at(&mut sessions), at(60_000));
}

/// Makes the checks at their times until `until` (milliseconds after the start); returns what was written, and when.
/// Probed hosts answer if `hosts_live`.
fn watch(sessions: &mut Sessions, view: &mut View, until: u64, hosts_live: bool) -> Vec<String> {
    let mut log = Vec::new();
    while let Some(now) = sessions.next_deadline().filter(|now| *now <= at(until)) {
        let is_changed = sessions.expire(now);
        for (node, _) in sessions.hosts_to_probe(view) {
            if hosts_live {
                sessions.host_answered(node, now);
            }
        }
        if is_changed {
            let lines = commit(sessions, view, now);
            log.extend(lines.iter().map(|line| format!("{} {line}", now.since(START).as_millis())));
        }
    }
    log
}

const AWAY: &str = "4000 update node n: its daemon is not responding, but its host is reachable";

#[test]
fn a_silent_daemon_is_not_a_dead_host() {
    let (mut sessions, mut view) = registered();
    assert_eq!(watch(&mut sessions, &mut view, 100_000, true), [AWAY]);
    assert_eq!(view.node(&"n".into()).unwrap().status.state, NodeState::Unknown);
    // Another leader continues from there.
    let mut next = Sessions::new(&view, at(100_000));
    for leader in [&mut sessions, &mut next] {
        let log = watch(leader, &mut view.clone(), 1_000_000, true);
        assert_eq!(
            log,
            ["304000 update node n: node did not come back in time"],
            "five minutes after it was away"
        );
    }
}

#[test]
fn a_daemon_that_comes_back_finds_its_node_as_it_was() {
    let (mut sessions, mut view) = registered();
    assert_eq!(watch(&mut sessions, &mut view, 60_000, true), [AWAY]);
    assert!(sessions.register(&view, "n".into(), registration(&view, "n", "b"), at(60_100)));
    assert_eq!(commit(&mut sessions, &mut view, at(60_100)), ["update node n: node registered"]);
}

#[test]
fn when_the_host_is_silent_too_the_node_is_down() {
    let (mut sessions, mut view) = registered();
    assert_eq!(watch(&mut sessions, &mut view, 20_000, true), [AWAY]);
    let log = watch(&mut sessions, &mut view, 60_000, false);
    assert_eq!(
        log,
        ["24000 update node n: node did not come back in time"],
        "four periods after its last answer"
    );
}

#[test]
fn no_host_is_probed_if_tasks_are_not_to_stay() {
    let (mut sessions, mut view) = registered();
    let mut cluster = swarm_types::cluster::Cluster::default();
    cluster.spec.node_down_grace = Duration::ZERO;
    cluster.meta.updated_at = START;
    sessions.observe(&Event::Created(Object::Cluster(std::sync::Arc::new(cluster))));
    assert_eq!(watch(&mut sessions, &mut view, 10_000, true), ["4000 update node n: heartbeat failure"]);
}

#[test]
fn only_the_host_itself_is_probed() {
    let mut node = Node::clone(view(&[("n", NodeState::Ready)]).node(&"n".into()).unwrap());
    assert_eq!(HostAddrs::of(&node), None, "nobody knows where it is");
    node.status.addr = "10.0.0.1".into();
    let direct = Some("10.0.0.1".parse().unwrap());
    assert_eq!(HostAddrs::of(&node), Some(HostAddrs { direct, tunnel: None }));
    node.status.addr = "192.0.2.1".into();
    assert_eq!(HostAddrs::of(&node), None, "that is a router, which answers for the dead");
    (node.index, node.description.network.tunnel_port) = (258, 4790);
    let tunnel = Some("240.83.1.2".parse().unwrap());
    assert_eq!(HostAddrs::of(&node), Some(HostAddrs { direct: None, tunnel }));
}

#[test]
fn when_most_nodes_fall_silent_at_once_the_leader_doubts_itself_first() {
    let names: Vec<String> = (0..40).map(|n| format!("n{n}")).collect();
    let nodes: Vec<_> = names.iter().map(|name| (name.as_str(), NodeState::Ready)).collect();
    let mut view = view(&nodes);
    let mut sessions = Sessions::new(&view, START);
    for (nth, name) in (0..).zip(&names) {
        assert!(sessions.register(&view, name.as_str().into(), registration(&view, name, "s"), at(nth * 20)));
    }
    commit(&mut sessions, &mut view, at(800));
    assert_eq!(watch(&mut sessions, &mut view, 7900, false), [""; 0]);
    assert_eq!(sessions.take_doubt(), Some(ManySilent { silent: 40, nodes: 40 }));
    let log = watch(&mut sessions, &mut view, 8100, false);
    assert_eq!(log.len(), 4, "and then few at a time: {log:?}");
    assert_eq!(watch(&mut sessions, &mut view, 30_000, false).len(), 36);
    assert_eq!(sessions.take_doubt(), None, "said once");
}

/// Adds the node `new` at this time, with the source address of `n`: that of its host, or of a router in front of it.
fn joins(sessions: &mut Sessions, view: &mut View, now: u64, is_own_addr: bool) {
    let mut draft = Draft::new(view.clone(), at(now));
    draft.put_node(Node { id: "new".into(), ..Node::default() });
    *view = View::clone(&draft);
    sessions.observe(&Event::Created(Object::Node(view.node(&"new".into()).unwrap().clone())));
    let mut with = registration(view, "n", "s");
    if !is_own_addr {
        with.description.network.site.clear();
    }
    assert!(sessions.register(view, "new".into(), with, at(now)));
    commit(sessions, view, at(now));
}

fn watch_beside(sessions: &mut Sessions, view: &mut View, until: u64, tunnel_answers: bool) -> Vec<String> {
    let mut log = Vec::new();
    while let Some(now) = sessions.next_deadline().filter(|now| *now <= at(until)) {
        sessions.record_heartbeat(&"new".into(), "s".into(), now);
        let is_changed = sessions.expire(now);
        for (node, host) in sessions.hosts_to_probe(view) {
            if host.direct.is_some() || tunnel_answers {
                sessions.host_answered(node, now);
            }
        }
        if is_changed {
            let lines = commit(sessions, view, now);
            log.extend(lines.iter().map(|line| format!("{} {line}", now.since(START).as_millis())));
        }
    }
    log
}

#[test]
fn a_machine_that_was_installed_anew_does_not_answer_for_its_old_node() {
    let (mut sessions, mut view) = registered();
    assert_eq!(watch(&mut sessions, &mut view, 60_000, true), [AWAY]);
    let mut next = Sessions::new(&view, at(60_100));
    for leader in [&mut sessions, &mut next] {
        let mut view = view.clone();
        joins(leader, &mut view, 60_200, true);
        let log = watch_beside(leader, &mut view, 600_000, false);
        assert_eq!(log.len(), 1, "{log:?}");
        let (when, what) = log[0].split_once(' ').unwrap();
        assert_eq!(what, "update node n: another node has joined from its host");
        assert!((62_000..66_000).contains(&when.parse::<u64>().unwrap()), "some seconds later: {when}");
    }
}

#[test]
fn an_address_alone_gives_no_node_up() {
    let away = || {
        let (mut sessions, mut view) = registered();
        assert_eq!(watch(&mut sessions, &mut view, 60_000, true), [AWAY]);
        (sessions, view)
    };
    let grace_over = "304000 update node n: node did not come back in time";

    // The silent host is the router of the new node.
    let (mut sessions, mut view) = away();
    joins(&mut sessions, &mut view, 60_200, false);
    assert_eq!(watch_beside(&mut sessions, &mut view, 600_000, false), [grace_over]);

    // The silent host has another address now: its tunnel still answers.
    let (mut sessions, mut view) = away();
    let mut node = Node::clone(view.node(&"n".into()).unwrap());
    (node.index, node.description.network.tunnel_port) = (7, 4790);
    let mut draft = Draft::new(view, at(60_100));
    draft.put_node(node);
    view = View::clone(&draft);
    joins(&mut sessions, &mut view, 60_200, true);
    assert_eq!(watch_beside(&mut sessions, &mut view, 600_000, true), [grace_over]);

    // A second daemon runs on the host, and had joined before the first one fell silent.
    let (mut sessions, mut view) = registered();
    joins(&mut sessions, &mut view, 500, true);
    assert!(sessions.seen("n".into(), "a".into(), at(900)));
    let log = watch_beside(&mut sessions, &mut view, 600_000, false);
    assert_eq!(log.len(), 2, "{log:?}");
    assert!(log[0].ends_with("its daemon is not responding, but its host is reachable"), "{log:?}");
    assert!(log[1].ends_with("node did not come back in time"), "{log:?}");
}

#[test]
fn a_node_cannot_take_the_name_of_another() {
    let mut view = view(&[("a", NodeState::Ready), ("b", NodeState::Ready)]);
    let mut sessions = Sessions::new(&view, START);
    let rename = |sessions: &mut Sessions, view: &mut View, session: &str, name: &str| {
        let mut with = registration(view, "b", session);
        with.description.hostname = name.into();
        sessions.register(view, "b".into(), with, START);
        commit(sessions, view, START);
        let node = view.node(&"b".into()).unwrap();
        (node.description.hostname.clone(), node.status.message.clone())
    };
    let (name, message) = rename(&mut sessions, &mut view, "1", "a");
    assert_eq!(name, "b");
    assert_eq!(message, "its host was renamed to a, which another node uses: it is still listed as b");
    assert_eq!(rename(&mut sessions, &mut view, "2", "c"), ("c".into(), String::new()));
    assert_eq!(rename(&mut sessions, &mut view, "3", "a").0, "c");
    // When the other node is removed, the name is free.
    let mut draft = Draft::new(view.clone(), START);
    draft.delete_node(&"a".into());
    sessions.observe(&Event::Deleted(Object::Node(view.node(&"a".into()).unwrap().clone())));
    view = View::clone(&draft);
    commit(&mut sessions, &mut view, START);
    assert_eq!(view.node(&"b".into()).unwrap().description.hostname, "a");
}

#[test]
fn descriptions_that_change_all_the_time_are_written_now_and_then() {
    let (mut sessions, mut view) = registered();
    let mut written = 0;
    for n in 0..100 {
        let mut with = registration(&view, "n", &format!("s{n}"));
        with.description.engine_labels = [("l".to_owned(), format!("{n}{}", "x".repeat(60_000)))].into();
        assert!(sessions.register(&view, "n".into(), with, at(100)));
        written += commit(&mut sessions, &mut view, at(100)).len();
    }
    assert_eq!(written, 17, "a megabyte");
    let mut plan = Plan::new(view.clone(), at(100));
    let wake = sessions.plan(&mut plan, &mut Context { now: at(100), ids: &mut IdSource::new(Seed(1)) });
    let Wake::At(next) = wake else { panic!("{wake:?}") };
    assert_eq!(commit(&mut sessions, &mut view, next), ["update node n: node registered"]);
    let labels = &view.node(&"n".into()).unwrap().description.engine_labels;
    assert!(labels["l"].starts_with("99x"), "the newest");
}
