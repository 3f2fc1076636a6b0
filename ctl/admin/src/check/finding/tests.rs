//! Tests each check with a cluster in which one thing is wrong.

use swarm_proto::v1::{NetworkDifference, NetworkProblem as Problem};
use swarm_types::alert::{Alert, AlertKey, AlertKind, Trouble};
use swarm_types::network::published_ports::OPEN_PORTS;
use swarm_types::network::site::{SiteKind, SitePrefix};
use swarm_types::node::NodeReason;
use swarm_types::testing;

use super::*;

const DAY: Duration = Duration::from_secs(86_400);
const NOW: Timestamp = Timestamp(1_795_232_523_000);

fn facts(name: &str, leader: bool) -> NodeFacts {
    let is_manager = name.starts_with('m');
    let mut node = if is_manager { testing::manager(name) } else { testing::node(name) };
    node.description.engine_version = "0.2.0".into();
    let status = ManagerStatus { leader, reachable: true, addr: format!("{name}:2377") };
    let machine = Machine {
        log_collectors: Vec::new(),
        clock: Clock { ahead_ms: 3, doubt_ms: 2 },
        now: NOW,
        disk_bytes: 100 << 30,
        free_disk_bytes: 50 << 30,
        cert_ends: NOW.plus(DAY * 50),
        served: [("a.example".into(), NOW.plus(DAY * 50))].into(),
    };
    NodeFacts { node, manager: is_manager.then_some(status), machine: Ok(machine) }
}

/// Returns a cluster in which all is right. The first node leads.
fn cluster(names: &[&str]) -> Cluster {
    let nodes: Vec<NodeFacts> = names.iter().map(|name| facts(name, *name == names[0])).collect();
    let check = |name: &&str| {
        let check = NodeNetworkCheck {
            node_id: (*name).into(),
            node_name: (*name).into(),
            ..NodeNetworkCheck::default()
        };
        ((*name).to_owned(), check)
    };
    Cluster {
        closed: Ok(Vec::new()),
        has_leader: true,
        has_new_leader: false,
        is_limited: false,
        nodes,
        networks: Ok(names.iter().map(check).collect()),
        cert_life: DAY * 90,
        has_autolock: false,
        is_key_unseen: false,
        backup_obstacles: Vec::new(),
        alerts: Ok(Alerts::default()),
        place: Some(String::new()),
    }
}

fn five() -> Cluster {
    cluster(&["m1", "m2", "m3", "w1", "w2"])
}

fn machine<'a>(cluster: &'a mut Cluster, name: &str) -> &'a mut Machine {
    let found = cluster.nodes.iter_mut().find(|facts| facts.node.id.as_str() == name);
    found.unwrap().machine.as_mut().ok().unwrap()
}

fn check<'a>(cluster: &'a mut Cluster, name: &str) -> &'a mut NodeNetworkCheck {
    cluster.networks.as_mut().unwrap().get_mut(name).unwrap()
}

/// Returns the wrong lines as `check node: found (remedy)`.
fn complaints(cluster: &Cluster) -> Vec<String> {
    let wrong = findings(cluster).into_iter().filter(|finding| finding.result == Verdict::Wrong);
    wrong.map(|f| format!("{} {}: {} ({})", f.check, f.node, f.found, f.remedy)).collect()
}

/// Returns the lines whose result is unknown as `check node: found`.
fn unknown(cluster: &Cluster) -> Vec<String> {
    let unknown = findings(cluster).into_iter().filter(|finding| finding.result == Verdict::Unknown);
    unknown.map(|f| format!("{} {}: {}", f.check, f.node, f.found)).collect()
}

fn only_complaint(cluster: &Cluster) -> String {
    let mut all = complaints(cluster);
    assert_eq!(all.len(), 1, "{all:?}");
    all.remove(0)
}

#[test]
fn a_line_for_each_check_when_all_is_right() {
    let text: Vec<String> = findings(&five()).iter().map(|f| format!("{}: {}", f.check, f.found)).collect();
    let expected = [
        "nodes: 5 nodes ready",
        "managers: 3 managers, of which 1 can fail",
        "versions: swarmd 0.2.0 everywhere",
        "clocks: less than 5 s apart",
        "disks: at least 53.7GB free",
        "domains: no domain is disabled by its labels",
        "certificates: renewed in time",
        "ports: no port is blocked or in use",
        "networks: all nodes are in the desired state",
        "backups: after each change, on each manager",
        "alerts: none that the other checks do not report",
    ];
    assert_eq!(text, expected);
    assert_eq!(complaints(&five()), [""; 0]);
}

#[test]
fn a_backup_key_that_no_user_has_seen() {
    let lost = Cluster { is_key_unseen: true, ..five() };
    assert!(only_complaint(&lost).ends_with("(store the key outside the cluster: swarmctl backup key)"));
}

#[test]
fn a_site_that_its_labels_have_closed() {
    let line = "a.example of service web is not served: no label describes the middleware auth";
    let closed = Cluster { closed: Ok(vec![line.into()]), ..five() };
    assert!(only_complaint(&closed).starts_with(&format!("domains : {line} (fix the labels")));
    assert!(only_complaint(&closed).contains("--domain-rm"), "the site may have no labels");
}

#[test]
fn a_node_that_is_down_or_silent() {
    let mut down = five();
    down.nodes[4].node.status.state = NodeState::Down;
    down.nodes[4].machine = Err(NoMachine::Down);
    // The others cannot reach it, which is no further problem.
    check(&mut down, "w1").problems =
        vec![Problem { subject: "way to node w2".into(), text: "silent".into(), target: None }];
    check(&mut down, "w2").error = "the node is down".into();
    assert!(only_complaint(&down).starts_with("nodes w2: Down (start it"), "{:?}", complaints(&down));
    assert!(only_complaint(&down).contains("open TCP port 2377 on the managers"));
    // A machine that was reinstalled has the name of its former node.
    down.nodes[4].node.description.hostname = "w1".into();
    let complaints = complaints(&down);
    assert!(complaints[0].ends_with("swarmctl node rm --force w2)"), "{complaints:?}");
    down.nodes[4].node.status.reason = NodeReason::Left;
    assert_eq!(only_complaint(&down), "nodes w1: Down: it has left the cluster (swarmctl node rm w2)");
    let mut silent = five();
    silent.nodes[3].machine = Err(NoMachine::Silent("no answer in time".into()));
    assert!(only_complaint(&silent).starts_with("nodes w1: not responding: no answer in time"));
    assert!(only_complaint(&silent).contains("open TCP port 2377 on the managers"));
}

#[test]
fn a_worker_of_an_earlier_release_is_not_proposed_as_a_manager() {
    let mut two = cluster(&["m1", "m2", "w1", "w2"]);
    two.nodes[2].node.description.engine_version = "0.1.0".into();
    let shown = complaints(&two);
    assert!(shown.iter().any(|line| line.ends_with("promote w2)")), "{shown:?}");
}

#[test]
fn managers_that_could_be_lost() {
    let alone = only_complaint(&cluster(&["m1", "w1", "w2"]));
    assert!(
        alone.starts_with("managers m1: the only manager") && alone.ends_with("promote w1 w2)"),
        "{alone}"
    );
    assert_eq!(complaints(&cluster(&["m1", "w1"])), [""; 0], "there are no three nodes");
    let two = only_complaint(&cluster(&["m1", "m2", "w1"]));
    assert!(two.starts_with("managers : 2 managers") && two.ends_with("promote w1)"), "{two}");
    let mut lost = five();
    lost.nodes[1].manager.as_mut().unwrap().reachable = false;
    (lost.nodes[1].node.status.state, lost.nodes[1].machine) = (NodeState::Down, Err(NoMachine::Down));
    let shown = complaints(&lost);
    assert!(
        shown[0].ends_with("lost: swarmctl node demote m2, then swarmctl node rm --force m2)"),
        "{shown:?}"
    );
    assert!(shown[1].starts_with("managers m2: unreachable at m2:2377 (start it, and"), "{shown:?}");
    assert!(shown[2].starts_with("managers : one more manager failure loses quorum"), "{shown:?}");
    lost.has_autolock = true;
    let shown = complaints(&lost);
    assert!(shown[1].contains("(start it, run swarmctl unlock there, and open TCP port"), "{shown:?}");
    let mut headless = five();
    headless.has_leader = false;
    assert!(only_complaint(&headless).starts_with("managers : no leader responds, although 3 of 3"));
}

#[test]
fn versions_that_differ() {
    let mut mixed = five();
    mixed.nodes[3].node.description.engine_version = "0.1.0".into();
    assert_eq!(
        only_complaint(&mixed),
        "versions w1: swarmd 0.1.0; others have 0.2.0 (swarmctl upgrade FILE)"
    );
}

#[test]
fn clocks_are_compared_with_the_managers_whatever_this_machine_shows() {
    let mut wrong = five();
    for facts in &mut wrong.nodes {
        facts.machine.as_mut().ok().unwrap().clock.ahead_ms = -7_200_000;
    }
    assert_eq!(complaints(&wrong), [""; 0]);
    machine(&mut wrong, "w1").clock.ahead_ms = 0;
    assert!(only_complaint(&wrong).starts_with("clocks w1: 2 hours ahead of the managers"));
    machine(&mut wrong, "w1").clock = Clock { ahead_ms: -7_190_000, doubt_ms: 9_000 };
    assert_eq!(complaints(&wrong), [""; 0], "the answer took too long to know");
    let read = Clock::read(Timestamp(900), Timestamp(1_000), Timestamp(1_200));
    assert_eq!(read, Clock { ahead_ms: -200, doubt_ms: 100 });
}

#[test]
fn disks_that_are_full() {
    let mut full = five();
    machine(&mut full, "w2").free_disk_bytes = 200 << 20;
    assert!(only_complaint(&full).starts_with("disks w2: 210MB of 107GB free (swarmctl system df --node w2"));
    machine(&mut full, "w2").free_disk_bytes = 9 << 30;
    assert_eq!(complaints(&full).len(), 1, "less than a tenth");
    machine(&mut full, "w2").disk_bytes = 20 << 30;
    assert_eq!(complaints(&full), [""; 0]);
}

#[test]
fn certificates_that_were_not_renewed() {
    let mut old = five();
    machine(&mut old, "w1").cert_ends = NOW.plus(DAY * 8);
    assert!(only_complaint(&old).starts_with("certificates w1: not renewed; expires in 8 days"));
    machine(&mut old, "w1").cert_ends = NOW.minus(DAY * 3);
    assert!(only_complaint(&old).starts_with("certificates w1: expired 3 days ago"));
    machine(&mut old, "w1").cert_ends = Timestamp::ZERO;
    assert_eq!(complaints(&old), [""; 0], "the node does not report it");
}

#[test]
fn a_silent_peer_is_found_by_its_name() {
    let mut cut = five();
    cut.nodes[4].node.description.hostname = "edge".into();
    check(&mut cut, "w1").problems =
        vec![Problem { subject: "way to node edge".into(), text: "silent".into(), target: None }];
    assert_eq!(only_complaint(&cut), "ports w1: path to edge: silent ()");
}

#[test]
fn ports_and_networks() {
    let mut troubled = five();
    check(&mut troubled, "w1").problems = vec![
        Problem { subject: "port 80/tcp".into(), text: "held by nginx (pid 12)".into(), target: None },
        Problem {
            subject: "way to node w2".into(),
            text: "10.0.0.5:4790/udp does not answer".into(),
            target: None,
        },
        Problem { subject: "network front".into(), text: "no room".into(), target: None },
    ];
    check(&mut troubled, "m1").differences =
        vec![NetworkDifference { place: "host".into(), what: "route x".into(), how: "missing".into() }];
    check(&mut troubled, "m2").error = "no answer within 5s".into();
    let found = complaints(&troubled);
    let begins = [
        "ports w1: port 80/tcp: held by nginx (pid 12)",
        "ports w1: path to w2: 10.0.0.5:4790/udp does not answer",
        "networks w1: network front: no room",
        "networks m1: 1 difference, such as host: route x missing",
    ];
    assert_eq!(found.len(), begins.len(), "{found:?}");
    assert!(found.iter().zip(begins).all(|(text, begin)| text.starts_with(begin)), "{found:?}");
    assert_eq!(unknown(&troubled), ["networks m2: cannot be checked: no answer within 5s"]);
    troubled.networks = Err("the network is gone".into());
    let expected =
        ["ports", "networks"].map(|check| format!("{check} : cannot be checked: the network is gone"));
    assert_eq!(unknown(&troubled), expected);
}

fn alert(kind: AlertKind, subject: &str, name: &str, text: &str) -> (AlertKey, Alert) {
    let alert = Alert { name: name.into(), text: text.into(), ..Alert::default() };
    (AlertKey { kind, subject: subject.into() }, alert)
}

#[test]
fn alerts_that_no_other_check_explains() {
    let mut cluster = five();
    let all = [
        alert(AlertKind::TasksMissing, "s", "web", "0 of 2 tasks run"),
        alert(AlertKind::NodeDown, "n", "w1", "the node is down"),
        alert(AlertKind::NoBackupTarget, "", "", "there is no backup target"),
    ];
    cluster.alerts = Ok(Alerts { all: all.into(), ..Alerts::default() });
    assert_eq!(
        complaints(&cluster),
        [
            "alerts : web: 0 of 2 tasks run (swarmctl why web shows the reasons)",
            "alerts : there is no backup target (swarmctl backup target set)",
        ]
    );
    cluster.alerts = Err("there is no leader".into());
    assert_eq!(
        unknown(&cluster),
        ["backups", "alerts"].map(|check| format!("{check} : cannot be read: there is no leader"))
    );
}

#[test]
fn receivers_that_do_not_get_their_messages() {
    let mut cluster = five();
    let trouble = |refused| Trouble { text: "node-down w1: 400".into(), refused, ..Trouble::default() };
    let troubles = [("ops".into(), trouble(0)), ("team".into(), trouble(2))].into();
    cluster.alerts = Ok(Alerts { troubles, ..Alerts::default() });
    let found = complaints(&cluster);
    assert!(found[0].contains(
        "receiver ops is not accepting notifications; delivery is being retried: node-down w1: 400"
    ));
    assert!(
        found[1].contains("receiver team rejected 2 notifications") && found[1].contains("alert test team")
    );
}

#[test]
fn certificates_that_clients_get() {
    let mut cluster = five();
    let served = |name: &str, end| (name.to_owned(), end);
    machine(&mut cluster, "w1").served =
        [served("a.example", NOW.minus(DAY * 3)), served("b.example", Timestamp::ZERO)].into();
    let text = "certificates w1: serves a.example with a certificate that expired 3 days ago (swarmctl domain check a.example)";
    assert_eq!(only_complaint(&cluster), text);
    let ends = alert(AlertKind::CertificateEnds, "a.example", "a.example", "it has ended");
    cluster.alerts = Ok(Alerts { all: [ends].into(), ..Alerts::default() });
    assert_eq!(
        only_complaint(&cluster),
        "certificates : a.example: it has ended (swarmctl domain check a.example)"
    );
}

#[test]
fn backups_that_are_not_where_they_should_be() {
    let gone = Cluster { place: Some("there is no repository".into()), ..five() };
    let text = "backups : the backup target cannot be read: there is no repository";
    assert!(only_complaint(&gone).starts_with(text));
    let all = [alert(AlertKind::ClusterBackup, "", "", "it is not copied")].into();
    let known = Cluster { alerts: Ok(Alerts { all, ..Alerts::default() }), ..gone };
    assert!(only_complaint(&known).starts_with("backups : it is not copied"), "one line for one cause");
}

#[test]
fn a_manager_that_does_not_start_on_a_node_that_works() {
    let mut damaged = five();
    damaged.nodes[1].manager.as_mut().unwrap().reachable = false;
    assert!(
        complaints(&damaged)[0].contains("node demote m2, then swarmctl node promote m2"),
        "{:?}",
        complaints(&damaged)
    );
}

#[test]
fn ports_that_would_close_are_named_and_a_skipped_rule_fails() {
    let mut cluster = five();
    let problem =
        |subject: &str, text: &str| Problem { subject: subject.into(), text: text.into(), target: None };
    check(&mut cluster, "w1").problems.push(problem(OPEN_PORTS, "5432/tcp would close"));
    assert_eq!(complaints(&cluster), Vec::<String>::new());
    let named: Vec<Finding> = findings(&cluster).into_iter().filter(|f| f.found.contains("5432")).collect();
    assert_eq!(named.iter().map(|f| (f.check, f.node.as_str())).collect::<Vec<_>>(), [("ports", "w1")]);
    assert!(named[0].remedy.ends_with("update --published-ports=firewall"), "{named:?}");
    check(&mut cluster, "w2").problems.push(problem("firewall", "rule 1 cannot be evaluated"));
    assert_eq!(only_complaint(&cluster), "ports w2: firewall: rule 1 cannot be evaluated ()");
}

/// Returns the facts of [`five`] without the nodes whose bits are set. `is_noticed`: the leader has declared them down.
fn outage(lost: u32, is_noticed: bool) -> (Cluster, Vec<String>) {
    let (mut cluster, mut names) = (five(), Vec::new());
    cluster.has_leader = (lost & 0b111).count_ones() < 2;
    let leader = (!lost).trailing_zeros();
    for (number, facts) in (0..).zip(&mut cluster.nodes) {
        let is_lost = lost >> number & 1 == 1;
        if let Some(status) = &mut facts.manager {
            (status.leader, status.reachable) = (cluster.has_leader && number == leader, !is_lost);
        }
        if is_lost {
            names.push(facts.node.display_name().to_owned());
            cluster.networks.as_mut().unwrap().remove(facts.node.id.as_str());
            facts.machine = Err(NoMachine::Silent("no response in time".into()));
        }
        if !cluster.has_leader {
            facts.machine = Err(NoMachine::Down);
        } else if is_lost && is_noticed {
            (facts.node.status.state, facts.machine) = (NodeState::Down, Err(NoMachine::Down));
        }
    }
    (cluster, names)
}

fn outages() -> impl Iterator<Item = (Cluster, Vec<String>)> {
    // One manager answers the command.
    (1..32).filter(|lost| lost & 0b111 != 0b111).flat_map(|lost| [outage(lost, false), outage(lost, true)])
}

#[test]
fn each_line_is_true_in_every_outage() {
    for (cluster, lost) in outages() {
        let lines = all(&cluster, Vec::new());
        let context = format!("{lost:?}: {lines:#?}");
        assert!(lines[0].result == Verdict::Wrong && lines.is_sorted_by_key(|line| line.result), "{context}");
        let blamed: Vec<&String> =
            lines.iter().filter(|line| line.check == "nodes").map(|line| &line.node).collect();
        if cluster.has_leader {
            assert_eq!(blamed, Vec::from_iter(&lost), "{context}");
        } else {
            let managers: Vec<&str> =
                lost.iter().map(String::as_str).filter(|name| name.starts_with('m')).collect();
            assert!(lines[0].found.ends_with(&format!("unreachable: {}", managers.join(", "))), "{context}");
            assert!(lines[0].remedy.contains("restore it (m1 m1:2377"), "{context}");
            assert!(lines[1..].iter().all(|line| line.result == Verdict::Unknown), "{context}");
        }
        for line in &lines {
            assert!(line.node.is_empty() || lost.contains(&line.node), "{context}");
            let is_measured = ["clocks", "disks", "certificates", "ports", "networks"].contains(&line.check);
            assert!(!is_measured || line.result == Verdict::Unknown, "{context}");
            assert_eq!(line.result == Verdict::Wrong, !line.remedy.is_empty(), "{context}");
            // The step that keeps all data comes first.
            let discards =
                ["rm --force", "demote", "force-new-cluster"].iter().any(|step| line.remedy.contains(step));
            assert!(!discards || line.remedy.starts_with("start "), "{context}");
            assert!(!line.remedy.contains("force-new-cluster") || !cluster.has_leader, "{context}");
        }
    }
}

#[test]
fn lines_fit_the_terminal_and_lose_no_text() {
    for (cluster, _) in outages() {
        let lines = all(&cluster, Vec::new());
        for width in [30, 60, 80, 120] {
            let text = super::super::screen::render(&lines, width);
            assert!(text.lines().all(|line| line.chars().count() <= width), "{text}");
            let letters = |text: &str| text.split_whitespace().collect::<String>();
            let shown = letters(&text);
            assert!(
                lines
                    .iter()
                    .all(|line| shown.contains(&letters(&line.found))
                        && shown.contains(&letters(&line.remedy)))
            );
        }
    }
}

#[test]
fn a_user_of_stacks_sees_no_failure_for_what_it_may_not_read() {
    let limit = |mut cluster: Cluster| {
        let readable = cluster.nodes.iter_mut().filter(|facts| facts.machine.is_ok());
        readable.for_each(|facts| facts.machine = Err(NoMachine::Denied));
        Cluster { is_limited: true, networks: Err("denied".into()), alerts: Err("denied".into()), ..cluster }
    };
    let other = |check| Finding { result: Verdict::Right, ..wrong(check, "", "", "") };
    let lines = all(&limit(five()), vec![other("addresses"), other("services"), other("images")]);
    assert_eq!(
        lines.iter().map(|line| (line.check, line.result)).collect::<Vec<_>>(),
        FOR_STACKS.map(|check| (check, Verdict::Right))
    );
    for (cluster, _) in outages() {
        let lines = all(&limit(cluster), Vec::new());
        assert_eq!(lines[0].result, Verdict::Wrong);
        assert!(
            lines.iter().all(|line| ["", "contact a cluster administrator"].contains(&&*line.remedy)),
            "{lines:?}"
        );
    }
}

#[test]
fn a_manager_without_its_address_explains_the_missing_workers() {
    let mut moved = cluster(&["m1", "w1"]);
    moved.nodes[0].manager.as_mut().unwrap().addr = "192.0.2.1:2377".into();
    moved.nodes[0].node.description.network.site =
        vec![SitePrefix { net: "192.0.2.77/24".parse().unwrap(), kind: SiteKind::Address }];
    assert_eq!(complaints(&moved), [""; 0], "a router forwards it");
    (moved.nodes[1].node.status.state, moved.nodes[1].machine) = (NodeState::Unknown, Err(NoMachine::Down));
    let first = all(&moved, Vec::new()).remove(0);
    assert!(
        first.found.contains("192.0.2.1:2377 is not an address") && first.remedy.contains("--advertise-addr"),
        "{first:?}"
    );
}

#[test]
fn a_failing_disk_and_a_failed_control_loop() {
    let mut failing = five();
    failing.nodes[3].node.description.disk_error = "I/O error".into();
    assert!(
        only_complaint(&failing)
            .starts_with("disks w1: failing, so the node accepts no new tasks: I/O error")
    );
    let all = [alert(AlertKind::ControlLoopFailed, "n", "m1", "a control loop has panicked")].into();
    let panicked = Cluster { alerts: Ok(Alerts { all, ..Alerts::default() }), ..five() };
    assert!(only_complaint(&panicked).starts_with("alerts : m1: a control loop has panicked (journalctl"));
}

#[test]
fn an_election_does_not_blame_healthy_nodes() {
    // The former leader `m3` is lost. Without a new leader, the quorum has just returned.
    for (has_new_leader, connected) in [(true, 0), (true, 2), (false, 0)] {
        let mut cluster = Cluster { has_new_leader, ..five() };
        cluster.nodes[2].manager.as_mut().unwrap().reachable = false;
        for facts in &mut cluster.nodes[connected..] {
            facts.machine = Err(NoMachine::Silent("not connected".into()));
        }
        let lines = all(&cluster, Vec::new());
        let failed = lines.iter().filter(|line| line.result == Verdict::Wrong);
        let failed: Vec<_> = failed.map(|line| (line.check, line.node.as_str())).collect();
        assert_eq!(failed, [("managers", ""), ("nodes", "m3")]);
        assert!(unknown(&cluster).contains(&"nodes w1: not connected to the leader yet".to_owned()));
    }
}

#[test]
fn a_manager_that_hangs_is_the_only_failure() {
    let lines = all(&Cluster::unanswered(), Vec::new());
    assert_eq!(
        (lines[0].result, lines[0].found.as_str()),
        (Verdict::Wrong, "the manager did not respond in time")
    );
    assert!(lines.len() > 1 && lines[1..].iter().all(|line| line.result == Verdict::Unknown));
}
