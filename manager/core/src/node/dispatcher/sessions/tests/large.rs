use super::*;

fn cluster_of(count: usize) -> View {
    let names: Vec<String> = (0..count).map(|n| format!("n{n}")).collect();
    view(&Vec::from_iter(names.iter().map(|name| (name.as_str(), NodeState::Ready))))
}

#[test]
fn the_grace_period_follows_the_size() {
    let mut sessions = Sessions::new(&cluster_of(size::LARGE), START);
    for (nodes, seconds) in [(size::LARGE + 1, 8), (5000, 20), (size::LARGE, 4)] {
        sessions.follow_size(&cluster_of(nodes), START);
        assert_eq!(sessions.grace().as_secs(), seconds);
    }
}

#[test]
fn a_new_leader_waits_while_thousands_of_nodes_return() {
    let view = cluster_of(5000);
    let (mut sessions, mut returned) = (Sessions::new(&view, START), 0);
    // The nodes notice the loss after 15 s, and return in bursts over another 100 s.
    for second in 1..115 {
        let now = at(second * 1000);
        sessions.look(now);
        let count = if second >= 15 && second % 2 == 1 { 100 } else { 0 };
        for name in (returned..returned + count).map(|n| format!("n{n}")) {
            assert!(sessions.register(&view, NodeId::new(&name), registration(&view, &name, "s"), now));
        }
        returned += count;
        (0..returned).for_each(|n| assert!(sessions.seen(NodeId::new(format!("n{n}")), "s".into(), now)));
        assert!(!sessions.expire(now), "a node was given up after {second} s");
    }
    assert_eq!(returned, 5000);
}
