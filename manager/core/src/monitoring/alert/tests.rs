//! Alerts of a simulated cluster, whose conditions are checked every 15 seconds.

mod domains;
mod logs;
mod services;

use std::sync::Arc;

use swarm_types::alert::{Alerts, MessageFormat, Receiver};
use swarm_types::cluster::Cluster;
use swarm_types::domain::acme::{AcmeAccount, CertificateOrder};
use swarm_types::id::ServiceId;
use swarm_types::node::{Availability, NodeReason, NodeState};
use swarm_types::task::Task;
use swarm_types::task::policy::FailureAction;
use swarm_types::task::state::TaskState;
use swarm_types::testing;

use super::*;
use crate::control::alert as control;
use crate::testbed::Testbed;

const PERIOD: Duration = Duration::from_secs(15);
const HOUR: Duration = Duration::from_secs(3600);

struct Trial {
    world: Testbed,
    watcher: Watcher,
    measured: Measured,
    /// Messages to the only receiver.
    sent: Vec<String>,
}

impl Trial {
    fn new() -> Trial {
        let mut world = Testbed::new(&["w1", "w2"]);
        for name in ["m1", "m2", "m3"] {
            world.node(testing::manager(name));
        }
        let receiver = Receiver { format: MessageFormat::Json, url: "http://x".into(), smtp: String::new() };
        world.change(|draft| {
            draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() });
            control::put_receiver(draft, "ops", receiver).unwrap();
        });
        let machine = Machine {
            disk_bytes: 100 << 30,
            free_disk_bytes: 50 << 30,
            files: 1000,
            free_files: 900,
            memory_bytes: 8 << 30,
            free_memory_bytes: 4 << 30,
            clock_off: Duration::from_millis(3),
            cert_ends: world.now.plus(HOUR * 24 * 80),
            cert_life: HOUR * 24 * 90,
        };
        let machines = ["w1", "w2", "m1", "m2", "m3"].map(|name| (NodeId::new(name), machine)).into();
        let managers = ["m1", "m2", "m3"].map(|name| (NodeId::new(name), true)).into();
        let measured = Measured { machines, managers, ..Measured::default() };
        Trial { world, watcher: Watcher::default(), measured, sent: Vec::new() }
    }

    fn machine(&mut self, name: &str) -> &mut Machine {
        self.measured.machines.get_mut(&NodeId::new(name)).unwrap()
    }

    /// Lets time pass, and sends all messages.
    fn pass(&mut self, time: Duration) {
        let end = self.world.now.plus(time);
        while self.world.now < end {
            self.world.settle(PERIOD);
            let changes = self.watcher.look(&self.world.view(), &self.measured, self.world.now);
            if !changes.is_empty() {
                self.world.change(|draft| control::note(draft, &changes).unwrap());
            }
            for message in control::unsent(&self.world.view(), self.world.now) {
                self.world.change(|draft| assert_eq!(mark(draft, &message, true), [true]));
                let over = if message.alert.ended.is_zero() { "" } else { "over: " };
                let (kind, name) = (message.key.kind.as_str(), &message.alert.name);
                self.sent.push(format!("{over}{kind} {name}: {}", message.alert.text));
            }
        }
    }

    /// Returns the messages since the last call.
    fn sent(&mut self) -> Vec<String> {
        std::mem::take(&mut self.sent)
    }
}

fn mark(draft: &mut crate::store::Draft, message: &control::Message, is_sent: bool) -> Vec<bool> {
    control::mark(draft, std::slice::from_ref(message), is_sent).unwrap()
}

#[test]
fn a_quiet_day_has_no_alert() {
    let mut trial = Trial::new();
    let spec = |image: &str, replicas| testing::service("web").replicas(replicas).image(image).build();
    trial.world.service(testing::service("agent").global().build());
    for hour in 0..24 {
        // Updates, scaling and maintenance are part of it.
        trial.world.service(spec(if hour % 2 == 0 { "a" } else { "b" }, 3 + hour % 5));
        trial.world.edit_node("w1", |node| {
            node.spec.availability = if hour % 3 == 0 { Availability::Drain } else { Availability::Active };
        });
        trial.machine("w2").free_disk_bytes -= 100 << 20;
        trial.pass(HOUR);
    }
    assert_eq!(trial.sent(), [""; 0]);
}

#[test]
fn a_dead_node_is_one_alert() {
    let mut trial = Trial::new();
    for name in ["a", "b", "c"] {
        trial.world.service(testing::service(name).replicas(6).reserve(1, 1).build());
    }
    trial.pass(HOUR);
    assert_eq!(trial.sent(), [""; 0]);
    // The others have no room for all of its tasks.
    trial.world.set_state("w1", NodeState::Down);
    trial.measured.machines.remove(&NodeId::new("w1"));
    trial.pass(HOUR);
    let sent = trial.sent();
    assert!(sent.iter().any(|one| one.starts_with("node-down w1: the node is down; it had ")), "{sent:?}");
    assert_eq!(sent.iter().filter(|one| !one.starts_with("over: ")).count(), 1, "{sent:?}");
    // A new leader knows of the alert from the store.
    trial.watcher = Watcher::default();
    trial.pass(HOUR);
    assert_eq!(trial.sent(), [""; 0]);
    trial.world.set_state("w1", NodeState::Ready);
    trial.pass(Duration::from_secs(120));
    assert!(trial.sent().iter().any(|one| one.starts_with("over: node-down w1")));
    assert!(!trial.world.view().cluster().unwrap().alerts.all.keys().any(|key| key.subject == "w1"));
}

#[test]
fn a_backup_of_the_cluster_that_is_not_copied_is_an_alert() {
    let mut trial = Trial::new();
    trial.measured.backup_error = Some("the target is gone".into());
    trial.pass(HOUR);
    let sent = trial.sent();
    assert!(sent.iter().any(|one| one.starts_with("cluster-backup") && one.contains("is gone")), "{sent:?}");
}

#[test]
fn a_node_that_left_is_no_alert() {
    let mut trial = Trial::new();
    trial.world.edit_node("w1", |node| {
        (node.status.state, node.status.reason) = (NodeState::Down, NodeReason::Left);
    });
    trial.pass(HOUR);
    assert_eq!(trial.sent(), [""; 0]);
}

/// An alert, and the change of a machine that gives it.
type Fault = (&'static str, fn(&mut Machine));

#[test]
fn each_fault_of_a_machine_has_its_alert() {
    let faults: [Fault; 5] = [
        ("disk-full w1: its disk is 86 % full", |machine| machine.free_disk_bytes = 14 << 30),
        ("few-files-left w1: its disk has 95 % of its inodes in use", |machine| machine.free_files = 50),
        ("memory-low w1: it has 6 % of its memory left", |machine| machine.free_memory_bytes = 512 << 20),
        ("clock-differs w1: its clock differs by 70 ms from the leader's", |machine| {
            machine.clock_off = Duration::from_millis(70);
        }),
        ("certificate-ends w1: its certificate expires in ", |machine| {
            machine.cert_ends = machine.cert_ends.minus(HOUR * 24 * 70)
        }),
    ];
    for (expected, fault) in faults {
        let mut trial = Trial::new();
        let healthy = *trial.machine("w1");
        fault(trial.machine("w1"));
        trial.pass(Duration::from_secs(60));
        assert_eq!(trial.sent(), [""; 0], "too early: {expected}");
        trial.pass(Duration::from_secs(300));
        let sent = trial.sent();
        assert!(sent.len() == 1 && sent[0].starts_with(expected), "{expected}: {sent:?}");
        // A machine that does not answer is not better.
        let machine = trial.measured.machines.remove(&NodeId::new("w1"));
        trial.pass(HOUR);
        assert_eq!(trial.sent(), [""; 0], "{expected}");
        assert!(machine.is_some());
        trial.measured.machines.insert("w1".into(), healthy);
        trial.pass(Duration::from_secs(90));
        assert!(trial.sent().iter().all(|one| one.starts_with("over: ")), "{expected}");
    }
}

#[test]
fn a_disk_that_fills_up_is_an_alert_hours_before() {
    let mut trial = Trial::new();
    for _ in 0..12 {
        trial.machine("w1").free_disk_bytes -= 1 << 30;
        trial.pass(Duration::from_secs(300));
    }
    assert_eq!(trial.sent(), ["disk-full-soon w1: at this rate its disk will be full in 3 h"]);
}

#[test]
fn a_smaller_disk_does_not_fill_up() {
    let mut trial = Trial::new();
    trial.pass(HOUR);
    (trial.machine("w1").disk_bytes, trial.machine("w1").free_disk_bytes) = (10 << 30, 5 << 30);
    trial.pass(HOUR);
    assert_eq!(trial.sent(), [""; 0]);
}

#[test]
fn managers_that_are_away_put_the_quorum_at_risk() {
    let mut trial = Trial::new();
    trial.measured.managers.insert("m2".into(), false);
    trial.pass(PERIOD);
    let sent = trial.sent();
    assert!(
        sent.len() == 1 && sent[0].starts_with("quorum-at-risk : 2 of 3 managers are reachable"),
        "{sent:?}"
    );
    trial.world.set_state("m2", NodeState::Down);
    trial.pass(HOUR);
    assert_eq!(trial.sent(), [""; 0], "its node is in the text");
    trial.watcher = Watcher::default();
    trial.pass(HOUR);
    assert_eq!(trial.sent(), [""; 0], "a new leader");
    trial.measured.managers.insert("m2".into(), true);
    trial.world.set_state("m2", NodeState::Ready);
    trial.pass(Duration::from_secs(90));
    let sent = trial.sent();
    assert!(sent.len() == 1 && sent[0].starts_with("over: quorum-at-risk"), "{sent:?}");
}

#[test]
fn one_of_five_managers_is_no_risk() {
    let mut trial = Trial::new();
    for name in ["m4", "m5"] {
        trial.world.node(testing::manager(name));
        trial.measured.managers.insert(name.into(), true);
    }
    trial.measured.managers.insert("m2".into(), false);
    trial.world.edit_node("m2", |node| {
        (node.status.state, node.status.reason) = (NodeState::Unknown, NodeReason::DaemonSilent);
    });
    trial.pass(HOUR);
    assert_eq!(trial.sent(), ["manager-away m2: this manager does not respond to the leader"]);
    // Its host is lost as well.
    trial.world.set_state("m2", NodeState::Down);
    trial.pass(HOUR);
    let sent = trial.sent();
    assert!(sent.len() == 1 && sent[0].starts_with("node-down m2"), "{sent:?}");
    trial.measured.managers.insert("m2".into(), true);
    trial.world.set_state("m2", NodeState::Ready);
    trial.pass(Duration::from_secs(90));
    let sent = trial.sent();
    assert!(sent.len() == 2 && sent.iter().all(|one| one.starts_with("over: ")), "{sent:?}");
}

#[test]
fn each_fault_of_a_service_has_its_alert() {
    let mut trial = Trial::new();
    trial.world.broken.push("bad".into());
    let id = trial.world.service(testing::service("web").replicas(2).image("bad").build());
    trial.pass(Duration::from_secs(300));
    let sent = trial.sent();
    assert!(sent.len() == 1 && sent[0].starts_with("tasks-restart web: "), "one cause: {sent:?}");
    trial.world.service(testing::service("web").replicas(2).image("good").build());
    trial.pass(Duration::from_secs(900));
    let sent = trial.sent();
    assert!(sent.len() == 1 && sent[0].starts_with("over: tasks-restart web: "), "{sent:?}");
    let spec = |image: &str| {
        let spec = testing::service("web").replicas(2).image(image);
        spec.with(|spec, _| spec.update.failure_action = FailureAction::Pause).build()
    };
    trial.world.service(spec("bad"));
    trial.pass(Duration::from_secs(300));
    let sent = trial.sent();
    let text = "update-failed web: its update is paused";
    assert!(sent.len() == 1 && sent[0].starts_with(text), "one cause: {sent:?}");
    let task = trial
        .world
        .view()
        .tasks_of_service(&id)
        .find(|task| task.status.state == TaskState::Running)
        .cloned();
    let mut task = std::sync::Arc::unwrap_or_clone(task.unwrap());
    task.status.container =
        Some(swarm_types::task::ContainerStatus { oom_killed: true, ..Default::default() });
    (task.status.state, task.status.applied_at) = (TaskState::Failed, trial.world.now);
    trial.world.change(|draft| assert!(draft.put_task(task)));
    trial.pass(PERIOD);
    let sent = trial.sent();
    assert!(sent.iter().any(|one| one.starts_with("out-of-memory web: web.")), "{sent:?}");
}

#[test]
fn a_task_that_does_not_get_healthy_is_an_alert() {
    let mut trial = Trial::new();
    let web = trial.world.service(testing::service("web").replicas(2).build());
    trial.pass(PERIOD);
    let ids: Vec<TaskId> = trial.world.view().tasks_of_service(&web).map(|task| task.id).collect();
    // During an update, tasks start one after the other.
    for turn in 0..40 {
        trial.measured.starting = [(ids[turn % 2], String::new())].into();
        trial.pass(PERIOD);
    }
    assert_eq!(trial.sent(), [""; 0]);
    trial.measured.starting = [(ids[0], "port 80 does not answer".into())].into();
    trial.pass(Duration::from_secs(285));
    assert_eq!(trial.sent(), [""; 0], "too early");
    trial.pass(PERIOD * 3);
    assert_eq!(trial.sent(), ["unhealthy web: web.1 is not becoming healthy: port 80 does not answer"]);
    trial.measured.starting.clear();
    trial.pass(Duration::from_secs(90));
    assert!(trial.sent()[0].starts_with("over: unhealthy web"));
}

#[test]
fn tasks_that_replace_each_other_before_they_are_healthy_are_one_alert() {
    let mut trial = Trial::new();
    let web = trial.world.service(testing::service("web").replicas(2).build());
    trial.pass(PERIOD);
    let ids: Vec<TaskId> = trial.world.view().tasks_of_service(&web).map(|task| task.id).collect();
    for turn in 0..6 {
        trial.measured.starting = [(ids[turn % 2], String::new())].into();
        trial.pass(Duration::from_secs(360));
        // The next one is still being prepared.
        trial.measured.starting.clear();
        trial.pass(Duration::from_secs(30));
    }
    assert_eq!(trial.sent(), ["unhealthy web: web.1 is not becoming healthy"]);
    trial.pass(Duration::from_secs(60));
    assert_eq!(trial.sent(), ["over: unhealthy web: web.1 is not becoming healthy"]);
}

#[test]
fn a_manager_that_joins_is_no_risk_at_once() {
    let mut trial = Trial::new();
    trial.world.edit_node("m2", |node| node.description.hostname.clear());
    trial.measured.managers.insert("m2".into(), false);
    trial.pass(PERIOD * 3);
    assert_eq!(trial.sent(), [""; 0]);
    trial.pass(PERIOD * 3);
    let sent = trial.sent();
    assert!(sent.len() == 1 && sent[0].starts_with("quorum-at-risk"), "it has never answered: {sent:?}");
}

#[test]
fn a_domain_without_a_certificate_is_an_alert() {
    let mut trial = Trial::new();
    let spec = testing::service("web").with(|spec, _| spec.domains = vec!["a.example".parse().unwrap()]);
    let web = trial.world.service(spec.build());
    let put = |trial: &mut Trial, order: CertificateOrder| {
        trial.world.change(|draft| {
            let mut cluster = crate::control::cluster::get(draft).unwrap();
            cluster.acme = Some(AcmeAccount::default());
            cluster.certificates.insert("a.example".into(), order);
            draft.put_cluster(cluster);
        });
    };
    let refused = CertificateOrder {
        failures: 1,
        failing_since: trial.world.now,
        error: "no such host".into(),
        ..CertificateOrder::default()
    };
    put(&mut trial, refused.clone());
    trial.pass(Duration::from_secs(600));
    assert_eq!(trial.sent(), [""; 0], "DNS needs time");
    trial.pass(Duration::from_secs(600));
    let text = "certificate-ends a.example: the CA has not issued a certificate for it: no such host";
    assert_eq!(trial.sent(), [text]);
    let (expires, renew_at) = (trial.world.now.plus(HOUR * 24 * 90), trial.world.now.plus(HOUR * 24 * 60));
    put(&mut trial, CertificateOrder { expires, renew_at, ..CertificateOrder::default() });
    trial.pass(Duration::from_secs(120));
    assert_eq!(trial.sent(), [format!("over: {text}")]);
    // Without its service, the domain needs none.
    put(&mut trial, refused);
    trial.world.change(|draft| assert!(draft.delete_service(&web)));
    trial.pass(Duration::from_secs(120));
    assert_eq!(trial.sent(), [""; 0]);
}

#[test]
fn a_receiver_that_is_down_gets_its_message_later() {
    let mut trial = Trial::new();
    trial.world.set_state("w1", NodeState::Down);
    let changes = trial.watcher.look(&trial.world.view(), &trial.measured, trial.world.now);
    trial.world.change(|draft| control::note(draft, &changes).unwrap());
    let unsent = control::unsent(&trial.world.view(), trial.world.now);
    assert_eq!(unsent.len(), 1);
    let mut marked = |is_sent| {
        let mut marked = None;
        trial.world.change(|draft| marked = Some(mark(draft, &unsent[0], is_sent)[0]));
        let is_sent = control::is_sent(&trial.world.view(), &unsent[0]);
        (marked.unwrap(), is_sent, control::unsent(&trial.world.view(), trial.world.now).len())
    };
    assert_eq!(marked(true), (true, true, 0), "on its way: another leader does not send it too");
    assert_eq!(marked(true), (false, true, 0));
    assert_eq!(marked(false), (true, false, 1), "the receiver was down");
}

#[test]
fn a_receiver_that_was_down_for_all_of_an_alert_gets_one_message() {
    let mut trial = Trial::new();
    trial.world.set_state("w1", NodeState::Down);
    for is_back in [false, true] {
        if is_back {
            trial.world.set_state("w1", NodeState::Ready);
        }
        // An hour in which no message arrives.
        for _ in 0..240 {
            trial.world.settle(PERIOD);
            let changes = trial.watcher.look(&trial.world.view(), &trial.measured, trial.world.now);
            trial.world.change(|draft| control::note(draft, &changes).unwrap());
            let unsent = control::unsent(&trial.world.view(), trial.world.now);
            assert!(unsent.len() <= 1, "{unsent:?}");
        }
    }
    trial.pass(HOUR);
    assert_eq!(trial.sent(), ["over: node-down w1: the node is down"]);
    assert!(trial.world.view().cluster().unwrap().alerts.all.is_empty());
}

#[test]
fn certificates_of_any_life_are_renewed_without_an_alert() {
    for life in [HOUR, HOUR * 2, HOUR * 24 * 30, HOUR * 24 * 90] {
        let mut trial = Trial::new();
        trial.measured.machines.retain(|node, _| node.as_str() == "w1");
        trial.machine("w1").cert_life = life;
        // Nodes renew after 80 % of it at the latest.
        let renewed = trial.world.now.plus(life * 8 / 10);
        trial.machine("w1").cert_ends = trial.world.now.plus(life);
        trial.world.now = renewed.minus(PERIOD * 21);
        trial.pass(PERIOD * 22);
        assert_eq!(trial.sent(), [""; 0], "{life:?}");
        trial.world.now = renewed.plus(life / 20);
        trial.pass(Duration::from_secs(330));
        let sent = trial.sent();
        assert!(sent.len() == 1 && sent[0].starts_with("certificate-ends w1"), "{life:?}: {sent:?}");
    }
}

#[test]
fn an_effect_that_gets_worse_is_an_alert() {
    let mut trial = Trial::new();
    let spec = |image: &str| {
        let spec = testing::service("web").replicas(4).image(image);
        spec.with(|spec, _| spec.update.failure_action = FailureAction::Pause).build()
    };
    trial.world.service(spec("good"));
    trial.pass(HOUR);
    trial.world.broken.push("bad".into());
    trial.world.service(spec("bad"));
    trial.pass(HOUR);
    let sent = trial.sent();
    assert!(sent.len() == 1 && sent[0].starts_with("update-failed web"), "{sent:?}");
    // The tasks of the old version end too, and have no place any more.
    for name in ["w1", "w2", "m1", "m2", "m3"] {
        trial.world.edit_node(name, |node| node.spec.availability = Availability::Drain);
    }
    trial.pass(HOUR);
    let sent = trial.sent();
    assert!(sent.iter().any(|one| one.starts_with("tasks-missing web: 0 of 4 tasks run")), "{sent:?}");
}

#[test]
fn requests_that_fail_are_an_alert() {
    let mut trial = Trial::new();
    trial.world.service(testing::service("web").replicas(1).build());
    let answered = |trial: &mut Trial, all, errors| {
        let answers = [("web".to_owned(), Answers { all, errors })].into();
        trial.measured.requests = [(NodeId::new("w1"), answers)].into();
        trial.pass(PERIOD);
    };
    answered(&mut trial, 0, 0);
    answered(&mut trial, 150, 50);
    assert_eq!(trial.sent(), ["server-errors web: 50 of 150 requests within 2 min got a 5xx response"]);
    answered(&mut trial, 100_000, 51);
    trial.pass(Duration::from_secs(90));
    assert_eq!(trial.sent().len(), 1, "it is over");
}

#[test]
fn silenced_alerts_are_listed_and_not_sent() {
    let mut trial = Trial::new();
    trial.world.change(|draft| {
        let unknown = control::silence(draft, "w9", HOUR).unwrap_err().to_string();
        assert!(unknown.contains("w9 not found"), "{unknown}");
        control::silence(draft, "w1", HOUR).unwrap();
    });
    trial.world.set_state("w1", NodeState::Down);
    trial.pass(Duration::from_secs(60));
    assert_eq!(trial.sent(), [""; 0]);
    assert_eq!(trial.world.view().cluster().unwrap().alerts.all.len(), 1);
    trial.world.set_state("w1", NodeState::Ready);
    trial.pass(Duration::from_secs(120));
    assert_eq!(trial.sent(), [""; 0], "who did not get the beginning does not get the end");
    assert!(trial.world.view().cluster().unwrap().alerts.all.is_empty());

    trial.world.set_state("w1", NodeState::Down);
    trial.pass(HOUR);
    let sent = trial.sent();
    assert!(sent.len() == 1 && sent[0].starts_with("node-down w1"), "it outlasts the silence: {sent:?}");
}

#[test]
fn addresses_are_checked_and_shown_without_secrets() {
    let mut trial = Trial::new();
    let mut put = |format, url: &str, smtp: &str| {
        let receiver = Receiver { format, url: url.into(), smtp: smtp.into() };
        let mut result = Ok(());
        trial
            .world
            .change(|draft| result = control::put_receiver(draft, "r", receiver).map_err(|e| e.to_string()));
        result
    };
    assert!(put(MessageFormat::Slack, "ftp://x", "").unwrap_err().contains("https://"));
    assert!(put(MessageFormat::Slack, "https://x/a b", "").is_err());
    assert!(put(MessageFormat::Mail, "mailto:a@b.c", "").unwrap_err().contains("--smtp"));
    assert!(put(MessageFormat::Mail, "mailto:b.c", "smtp://x").is_err());
    put(MessageFormat::Mail, "mailto:a@b.c", "smtps://me:secret@mail.b.c:465").unwrap();
    let shown = control::public(&trial.world.view().cluster().unwrap().alerts);
    assert_eq!(
        (&*shown.receivers["r"].url, &*shown.receivers["r"].smtp),
        ("mailto:a@b.c", "smtps://mail.b.c:465/…")
    );
}

#[test]
fn secrets_of_addresses_are_not_shown_wherever_they_are() {
    for (url, smtp, expected) in [
        ("mailto:a@b.c", "smtp://me:sec/ret@mail.b.c", "mailto:a@b.c smtp://mail.b.c/…"),
        ("https://x.y?key=secret", "", "https://x.y/… "),
        ("https://me:secret@x.y/a@b", "", "https://x.y/… "),
    ] {
        let receiver = Receiver { format: MessageFormat::Json, url: url.into(), smtp: smtp.into() };
        let alerts = Alerts { receivers: [("r".into(), receiver)].into(), ..Alerts::default() };
        let shown = &control::public(&alerts).receivers["r"];
        assert_eq!(format!("{} {}", shown.url, shown.smtp), expected);
    }
}

/// Lets the scheduler fail on these managers, beginning with the leader `m1`. Returns the leaders of an hour.
fn leaders(trial: &mut Trial, failing: &[&str]) -> Vec<String> {
    let mut all = vec!["m1".to_owned()];
    for _ in 0..60 {
        let leader = all.last().unwrap().as_str();
        let failed = failing.contains(&leader).then(|| (NodeId::new(leader), vec!["scheduler".to_owned()]));
        trial.measured.failed_loops = failed;
        let changes = control_loop::begin(&trial.world.view(), &trial.measured);
        trial.world.change(|draft| control::note(draft, &changes).unwrap());
        match control_loop::successor(&trial.world.view(), &trial.measured) {
            Some(next) => {
                all.push(next.to_string());
                trial.watcher = Watcher::default();
            }
            None => trial.pass(Duration::from_secs(60)),
        }
    }
    all
}

#[test]
fn a_loop_that_panics_is_an_alert_and_each_manager_gets_one_chance() {
    let alert =
        |name| format!("control-loop-failed {name}: a control loop has panicked on this manager: scheduler");
    let mut trial = Trial::new();
    assert_eq!(leaders(&mut trial, &["m1"]), ["m1", "m2"]);
    assert_eq!(trial.sent(), [alert("m1"), format!("over: {}", alert("m1"))]);
    let mut trial = Trial::new();
    assert_eq!(leaders(&mut trial, &["m1", "m2", "m3"]), ["m1", "m2", "m3"]);
    assert_eq!(trial.sent(), ["m1", "m2", "m3"].map(alert));
    let mut trial = Trial::new();
    trial.measured.managers.insert("m2".into(), false);
    assert_eq!(leaders(&mut trial, &["m1"]), ["m1", "m3"]);
}

#[test]
fn late_heartbeats_are_an_alert_if_they_last() {
    let mut trial = Trial::new();
    for (looks, alerts) in [(2, 0), (3, 1)] {
        trial.measured.overload = Some(Overload { late_nodes: 12, stalls: 1 });
        trial.pass(PERIOD * looks);
        let sent = trial.sent();
        assert_eq!(sent.len(), alerts);
        assert!(
            sent.iter().all(|text| text.starts_with("heartbeats-late") && text.contains("late nodes: 12"))
        );
        trial.measured.overload = None;
        trial.pass(PERIOD * 8);
        assert_eq!(trial.sent().len(), alerts, "it is over");
    }
}

#[test]
fn a_slow_raft_disk_is_an_alert_if_it_lasts() {
    let mut trial = Trial::new();
    let syncs = [("m1", 499), ("m2", 800)].map(|(node, ms)| (node.into(), Duration::from_millis(ms)));
    trial.measured.log_syncs = syncs.into();
    trial.pass(PERIOD * 7);
    assert!(trial.sent().is_empty());
    trial.pass(PERIOD * 3);
    let sent = trial.sent();
    assert!(
        matches!(&sent[..], [text] if text.starts_with("raft-disk-slow m2") && text.contains("800 ms")),
        "{sent:?}"
    );
}

#[test]
fn a_node_under_disk_pressure_is_one_alert_and_gets_only_tasks_that_fit_nowhere_else() {
    use swarm_types::task::placement::Subject;
    let mut trial = Trial::new();
    trial.world.edit_node("w1", |node| {
        node.description.disk_pressure = "0 MB free".into();
        node.spec.annotations.labels.insert("zone".into(), "a".into());
    });
    trial.machine("w1").free_disk_bytes = 0;
    let spec = |name| testing::service(name).replicas(5);
    let spread =
        spec("spread").with(|_, task| task.placement.spread = vec![Subject::NodeLabel("zone".into())]);
    let apart = spec("apart").with(|_, task| task.placement.max_replicas_per_node = 1);
    let services = [spec("any"), spread, apart].map(|spec| trial.world.service(spec.build()));
    trial.pass(HOUR);
    assert_eq!(services.map(|id| trial.world.spread(&id).contains("w1:0")), [true, true, false]);
    assert_eq!(trial.sent(), ["disk-pressure w1: its disk is full, so new tasks avoid it: 0 MB free"]);
}

#[test]
fn a_node_with_a_failing_disk_is_an_alert_and_keeps_only_its_tasks() {
    let mut trial = Trial::new();
    let spec = |name| testing::service(name).replicas(5).build();
    let old = trial.world.service(spec("old"));
    trial.pass(PERIOD);
    trial.world.edit_node("w1", |node| node.description.disk_error = "I/O error".into());
    let new = trial.world.service(spec("new"));
    trial.pass(PERIOD);
    assert_eq!(trial.sent(), ["disk-errors w1: its disk is failing, so it accepts no new tasks: I/O error"]);
    assert!(trial.world.spread(&old).contains("w1:1") && trial.world.spread(&new).contains("w1:0"));
    trial.world.edit_node("w1", |node| node.description.disk_error.clear());
    trial.pass(HOUR);
    assert!(trial.sent()[0].starts_with("over: disk-errors w1"));
}

#[test]
fn an_outage_whose_alert_was_not_delivered_is_reported_once_afterwards() {
    let late =
        "over: quorum-lost : the cluster had no leader for 54 s, and no alert was delivered at the time";
    for (is_reported, expected) in [(false, vec![late]), (true, vec![])] {
        let (mut trial, length) = (Trial::new(), Duration::from_secs(54));
        // The second call is that of the next leader.
        for _ in 0..2 {
            trial.world.change(|draft| control::note_outage(draft, length, is_reported).unwrap());
            trial.pass(PERIOD);
        }
        assert_eq!(trial.sent(), expected);
        assert!(trial.world.view().cluster().unwrap().alerts.all.is_empty());
    }
}

#[test]
fn outages_do_not_overlap() {
    let mut trial = Trial::new();
    let last = |trial: &Trial| trial.world.view().cluster().unwrap().alerts.last_outage.unwrap();
    trial.pass(PERIOD * 8);
    trial.world.change(|draft| control::note_outage(draft, PERIOD * 4, true).unwrap());
    let first = last(&trial);
    trial.pass(PERIOD * 4);
    trial.world.change(|draft| control::note_outage(draft, PERIOD * 7, true).unwrap());
    assert_eq!(last(&trial).began, first.ended);
}

#[test]
fn a_heartbeat_gets_no_alerts_and_its_address_is_secret() {
    let mut trial = Trial::new();
    let url = "https://status.example/api/push/hunter2".to_owned();
    let receiver = Receiver { format: MessageFormat::Heartbeat, url, smtp: String::new() };
    trial.world.change(|draft| control::put_receiver(draft, "beat", receiver).unwrap());
    trial.world.set_state("w1", NodeState::Down);
    trial.pass(HOUR);
    assert_eq!(trial.sent(), ["node-down w1: the node is down"]);
    let shown = control::public(&trial.world.view().cluster().unwrap().alerts);
    assert_eq!(shown.receivers["beat"].url, "https://status.example/…");
}
