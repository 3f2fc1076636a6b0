use std::sync::Arc;

use swarm_types::network::set::{NetworkChange, NetworkPart, NetworksMessage, ServiceEndpoint};
use swarm_types::network::{Network, NetworkSpec};
use swarm_types::service::Service;
use swarm_types::task::assignment::AssignmentsKind;
use swarm_types::text::port::publish;

use super::*;

fn tcp(numbers: &[u16]) -> OpenPorts {
    numbers.iter().copied().map(ContainerPort::tcp).collect()
}

/// Returns the entrances of a release with these published ports and domains, whose image exposes these ports.
fn release(routes: &[&str], exposed: &[u16]) -> Entrances {
    let mut service = Service::default();
    for route in routes {
        match publish(route) {
            Ok(ports) => service.endpoint.ports.extend(ports),
            Err(_) => service.spec.domains.push(route.parse().unwrap()),
        }
    }
    let ingress =
        Network { spec: NetworkSpec { ingress: true, ..NetworkSpec::default() }, ..Network::default() };
    let changes = vec![
        NetworkChange::PutNetwork(Arc::new(NetworkPart::of(&ingress))),
        NetworkChange::PutService(ingress.id, Arc::new(ServiceEndpoint::needed(&service, &ingress))),
    ];
    let mut set = NetworkSet::default();
    set.take(&NetworksMessage { kind: AssignmentsKind::Complete, results_in: 1, changes });
    Entrances::of(&Task::default(), &set, tcp(exposed))
}

/// Returns the task of an update whose predecessor had these open ports.
fn successor(before: &Entrances, open: &[u16]) -> Task {
    let awaited = AwaitedPorts { ports: before.listening(&tcp(open)).ports, is_required: true };
    Task { awaited: Some(Box::new(awaited)), ..Task::default() }
}

/// Returns the second at which the wait for a task with these open ports ends, and true if the task runs then.
fn end(now: &Entrances, task: &Task, open: &[u16]) -> (u64, bool) {
    let ended = |second| match now.verdict(task, &tcp(open), Duration::from_secs(second)) {
        Verdict::Waits(_) => None,
        verdict => Some((second, verdict == Verdict::Runs)),
    };
    (0..1000).find_map(ended).unwrap()
}

#[test]
fn without_a_predecessor_that_listened_a_task_waits_ten_seconds_at_most() {
    for (routes, exposed, open, second) in [
        (&[][..], &[][..], &[][..], 1),
        (&[], &[], &[9000], 0),
        (&[], &[80], &[], 10),
        (&["8080:80"], &[], &[81], 10),
        (&["8080:80", "8443:443"], &[], &[443], 0),
        (&["a.example:3000"], &[], &[81], 10),
        (&["a.example"], &[], &[], 1),
    ] {
        let now = release(routes, exposed);
        for task in [Task::default(), successor(&now, &[])] {
            assert_eq!(end(&now, &task, open), (second, true), "{routes:?} {exposed:?} {open:?}");
        }
    }
}

#[test]
fn a_task_must_listen_on_the_current_target_of_each_route_that_its_predecessor_answered() {
    for (before, now) in
        [("8080:80", "8080:3000"), ("a.example:80", "a.example:3000"), ("a.example", "a.example")]
    {
        let task = successor(&release(&[before, "9000:9000", "9100:9100"], &[80]), &[80, 9000]);
        let now = release(&[now, "9000:9000", "9100:9100"], &[80, 3000][usize::from(before == now)..]);
        assert_eq!(end(&now, &task, &[3000, 9000]), (0, true), "{before}");
        for open in [&[80, 9000][..], &[3000], &[]] {
            assert_eq!(end(&now, &task, open), (300, false), "{before} {open:?}");
        }
    }
}

#[test]
fn a_route_that_was_removed_is_not_awaited_and_a_move_does_not_fail() {
    let before = release(&["8080:80"], &[]);
    let mut task = successor(&before, &[80]);
    assert_eq!(end(&release(&[], &[]), &task, &[]), (1, true));
    task.awaited.as_mut().unwrap().is_required = false;
    assert_eq!(end(&before, &task, &[]), (300, true));
}

#[test]
fn a_port_that_is_only_exposed_delays_a_task_by_a_minute_at_most() {
    let now = release(&[], &[80, 443]);
    let task = successor(&now, &[80, 9000]);
    assert_eq!(end(&now, &task, &[80]), (0, true));
    assert_eq!(end(&now, &task, &[443, 9000]), (60, true));
    assert_eq!(end(&release(&[], &[443]), &task, &[443]), (0, true), "the new image does not expose it");
}

#[test]
fn the_wait_and_the_failure_name_the_ports() {
    let now = release(&["8080:80"], &[]);
    let at = |second| now.verdict(&successor(&now, &[80]), &tcp(&[81]), Duration::from_secs(second));
    let why = "port 8080/tcp leads to port 80, but the program listens on 81";
    assert_eq!(
        [at(9), at(10)],
        [Verdict::Waits(None), Verdict::Waits(Some(format!("not listening yet: {why}")))]
    );
    assert!(
        matches!(at(300), Verdict::Fails(text) if text.contains(why) && text.contains("add a health check"))
    );
}

#[test]
fn a_task_is_open_on_a_target_or_without_one_on_any_port_of_a_server() {
    let is_open = |routes, open: OpenPorts| release(routes, &[]).listening(&open).is_open;
    let udp = |number| OpenPorts::from([ContainerPort { protocol: Protocol::Udp, number }]);
    assert!(is_open(&["8080:80"], tcp(&[80])) && is_open(&[], tcp(&[0xD431])) && is_open(&[], udp(53)));
    assert!(!is_open(&["8080:80"], tcp(&[81])) && !is_open(&["8080:80"], udp(80)));
    assert!(!is_open(&[], udp(0xD431)), "a client of DNS");
}

#[test]
fn pauses_grow_with_the_age() {
    let ms = Duration::from_millis;
    assert_eq!(
        [0, 8, 600, 8000, 90_000].map(|age| pause_while_starting(ms(age))),
        [1, 8, 50, 400, 1000].map(ms)
    );
}

#[test]
fn an_early_health_check_needs_a_declared_port_only_if_the_image_exposes_one() {
    let is_reachable =
        |exposed, open| release(&["8080:3000"], exposed).is_reachable(&Task::default(), &tcp(open));
    assert!(is_reachable(&[], &[]) && is_reachable(&[80, 443], &[443]) && is_reachable(&[80], &[3000]));
    assert!(!is_reachable(&[80], &[]) && !is_reachable(&[80], &[9010]));
}

#[test]
fn an_early_health_check_of_a_worker_needs_no_port_until_its_service_has_a_route() {
    let worker = release(&[], &[3000]);
    assert!(worker.is_reachable(&successor(&worker, &[]), &tcp(&[])));
    assert!(!worker.is_reachable(&successor(&worker, &[3000]), &tcp(&[])));
    assert!(!release(&["8080:3000"], &[3000]).is_reachable(&successor(&worker, &[]), &tcp(&[])));
}
