//! Tests of late heartbeats: an overload replaces no tasks, and dead hosts are still found.

use std::ops::Range;

use super::*;

const NODES: usize = 40;

fn name(n: usize) -> NodeId {
    format!("n{n}").as_str().into()
}

fn cluster() -> (Sessions, View) {
    let names: Vec<String> = (0..NODES).map(|n| name(n).to_string()).collect();
    let view = view(&names.iter().map(|name| (name.as_str(), NodeState::Ready)).collect::<Vec<_>>());
    (Sessions::new(&view, START), view)
}

/// Lets these milliseconds pass. Node `n` is in contact whenever `responds(n, ms)`, and no host answers a probe. Returns
/// the times at which nodes were given up.
pub(super) fn run(
    sessions: &mut Sessions,
    view: &View,
    time: Range<u64>,
    responds: impl Fn(usize, u64) -> bool,
) -> Vec<u64> {
    let mut down = Vec::new();
    for ms in time.step_by(500) {
        sessions.look(at(ms));
        for node in (0..view.nodes().count()).filter(|n| responds(*n, ms)).map(name) {
            if !sessions.record_heartbeat(&node, "s".into(), at(ms)) {
                assert!(sessions.register(view, node, registration(view, node.as_str(), "s"), at(ms)));
            }
        }
        let before = sessions.gone.len();
        sessions.expire(at(ms));
        down.extend(std::iter::repeat_n(ms, sessions.gone.len() - before));
    }
    down
}

/// True at the start and then every 7 to 26 seconds.
fn rarely(n: usize, ms: u64) -> bool {
    ms.is_multiple_of(7000 + 500 * n as u64)
}

#[test]
fn nodes_that_are_late_together_are_not_given_up() {
    for late in [NODES / 4, NODES] {
        let (mut sessions, view) = cluster();
        let down = run(&mut sessions, &view, 0..300_000, |n, ms| n >= late || rarely(n / 4, ms));
        assert_eq!(down, [0; 0], "{late} are late");
        assert_eq!(sessions.overload().map(|signs| signs.late_nodes), Some(late));
        assert_eq!(run(&mut sessions, &view, 300_000..320_000, |_, _| true), [0; 0]);
        assert_eq!(sessions.overload(), None);
        let down = run(&mut sessions, &view, 320_000..330_000, |n, _| n > 0);
        assert_eq!(down, [323_500], "a dead host in a calm cluster: 4 s after its last heartbeat");
    }
}

#[test]
fn hosts_that_die_in_an_overload_are_given_up_late_and_one_at_a_time() {
    let (mut sessions, view) = cluster();
    let down = run(&mut sessions, &view, 0..100_000, |n, ms| rarely(n / 4, ms) && (n < 37 || ms == 0));
    assert_eq!(down, [64_000, 65_000, 66_000]);
}

#[test]
fn a_dead_zone_is_no_overload() {
    let (mut sessions, view) = cluster();
    let down = run(&mut sessions, &view, 0..30_000, |n, ms| n >= 12 || ms == 0);
    assert_eq!(down, [[8000; 4], [9000; 4], [10_000; 4]].concat());
    assert_eq!(sessions.take_doubt(), Some(ManySilent { silent: 12, nodes: NODES }));
}

#[test]
fn a_leader_that_stalls_again_and_again_waits_longer() {
    let (mut sessions, view) = cluster();
    let mut down = Vec::new();
    // It runs for one of three seconds.
    for ms in (0..60_000).step_by(3000) {
        down.extend(run(&mut sessions, &view, ms..ms + 1500, |n, ms| n > 0 || ms == 0));
    }
    assert_eq!(down, [0; 0]);
    assert_eq!(sessions.overload().map(|signs| signs.late_nodes), Some(0));
    assert_eq!(run(&mut sessions, &view, 60_000..80_000, |n, _| n > 0).len(), 1, "once it is on time again");
}

#[test]
fn hosts_that_answer_for_late_daemons_are_signs_once() {
    let (mut sessions, mut view) = cluster();
    run(&mut sessions, &view, 0..500, |_, _| true);
    commit(&mut sessions, &mut view, START);
    for n in 0..NODES {
        sessions.ended(name(n), "s".into(), false);
    }
    watch(&mut sessions, &mut view, 10_000, true);
    assert_eq!(sessions.overload().map(|signs| signs.late_nodes), Some(NODES));
    watch(&mut sessions, &mut view, 30_000, true);
    assert_eq!(sessions.overload(), None);
}
