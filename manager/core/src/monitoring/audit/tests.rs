//! Records of changes: what they have, and what they must not have.

use std::sync::Arc;

use swarm_types::alert::Receiver;
use swarm_types::cluster::Cluster;
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::data::Content;
use swarm_types::job::run::{Run, Runs};
use swarm_types::node::{Availability, NodeState};
use swarm_types::service::UpdateState;
use swarm_types::service::pre_deploy::{PendingRelease, RunState};
use swarm_types::testing;
use swarm_types::time::Timestamp;
use swarm_types::volume::VolumeMove;

use super::*;

fn updated(old: Object, new: Object) -> Vec<Record> {
    describe(&[Event::Updated { old, new }], &View::default(), true)
}

fn lines(record: &Record) -> Vec<String> {
    let old = record.old.iter().map(|(key, value)| format!("- {key}: {value}"));
    old.chain(record.new.iter().map(|(key, value)| format!("+ {key}: {value}"))).collect()
}

fn web(password: &str) -> Object {
    let pairs = |key: &str| BTreeMap::from([(key.to_owned(), password.to_owned())]);
    let spec = testing::service("web").with(|spec, task| {
        spec.sent = password.into();
        spec.annotations.labels = pairs("traefik.http.middlewares.a.basicauth.users");
        spec.domains = vec!["a.example".parse().unwrap()];
        spec.domains[0].rules.users = vec![password.into()];
        task.container.env = vec!["SAME=1".into(), format!("DB={password}")];
        task.container.args = vec!["--requirepass".into(), password.into()];
        task.container.labels = [("db".to_owned(), format!("pg://app:{password}@db"))].into();
        task.container.log.options = pairs("splunk-token");
        let volume = VolumeMount { options: pairs("o"), ..VolumeMount::default() };
        let (kind, target) = (MountKind::Volume(volume), "/data".to_owned());
        task.container.mounts = vec![Mount { kind, target, ..Mount::default() }];
    });
    Object::Service(Arc::new(Service { id: "s".into(), spec: spec.build(), ..Service::default() }))
}

#[test]
fn passwords_in_a_service_are_hidden() {
    let records = updated(web("hunter2"), web("hunter3"));
    let changed: Vec<_> = records[0].new.iter().map(|(key, value)| format!("{key} {value}")).collect();
    let expected = [
        "command (changed)",
        "deploy.labels.traefik.http.middlewares.a.basicauth.users (changed)",
        "environment.DB (changed)",
        "labels.db (changed)",
        "logging.options.splunk-token (changed)",
        "volumes./data.driver_opts.o (changed)",
        "x-domains.a.example.user (changed)",
    ];
    assert_eq!(changed, expected);
    assert_eq!(records[0].new_spec.as_ref().unwrap().task.container.image, "image:1");
    let others =
        describe(&[Event::Created(web("hunter2")), Event::Deleted(web("hunter2"))], &View::default(), true);
    assert_eq!((others[0].action, others[1].action), ("create", "remove"));
    assert!(!format!("{records:?}{others:?}").contains("hunter"), "{records:?}{others:?}");
    assert!(updated(web("hunter2"), web("hunter2")).is_empty());
}

#[test]
fn keys_of_the_cluster_are_hidden() {
    let mut new = Cluster::default();
    new.spec.task_history_limit = -1;
    new.join_tokens.worker = "hunter2".into();
    new.backup_target.password = "hunter2".into();
    new.middlewares.0.insert("traefik.http.middlewares.a.b".into(), "hunter2".into());
    new.alerts.receivers.insert("chat".into(), Receiver { url: "hunter2".into(), ..Receiver::default() });
    let records = updated(Object::Cluster(Arc::default()), Object::Cluster(Arc::new(new)));
    let expected = [
        "+ backup-target.password: (hidden)",
        "+ join-token.worker: (hidden)",
        "+ receivers.chat: json",
        "+ receivers.chat.url: (hidden)",
        "+ task-history-limit: -1",
        "+ traefik.http.middlewares.a.b: (hidden)",
    ];
    assert_eq!(lines(&records[0])[1..], expected);
}

#[test]
fn the_state_of_a_node_is_no_change() {
    let node = |state, availability| {
        let mut node = testing::node("n");
        (node.status.state, node.spec.availability) = (state, availability);
        Object::Node(Arc::new(node))
    };
    let old = node(NodeState::Ready, Availability::Active);
    assert!(updated(old.clone(), node(NodeState::Down, Availability::Active)).is_empty());
    let records = updated(old, node(NodeState::Ready, Availability::Drain));
    assert_eq!(lines(&records[0]), ["- availability: active", "+ availability: drain"]);
}

#[test]
fn a_new_version_of_a_secret_is_one_update() {
    let secret = |id: &str, revision, is_superseded| {
        let mut data = DataObject { id: id.into(), revision, is_superseded, ..DataObject::default() };
        data.spec.content = Content::from(id.as_bytes().to_vec());
        Object::Data(Arc::new(data))
    };
    let events = [
        Event::Updated { old: secret("a", 1, false), new: secret("a", 1, true) },
        Event::Created(secret("b", 2, false)),
    ];
    let records = describe(&events, &View::default(), true);
    assert_eq!((records.len(), records[0].kind, records[0].action), (1, "secret", "update"));
    assert_eq!(lines(&records[0]), ["- version: 1", "+ version: 2"]);
    assert!(describe(&[Event::Deleted(secret("a", 1, true))], &View::default(), false).is_empty());
}

#[test]
fn a_move_is_recorded_when_it_begins() {
    let volume = |moving| Object::Volume(Arc::new(Volume { moving, ..Volume::default() }));
    let moving = Some(VolumeMove { to: "w2".into(), ..VolumeMove::default() });
    let records = updated(volume(None), volume(moving));
    assert_eq!((records[0].action, lines(&records[0])), ("move", vec!["+ node: w2".to_owned()]));
    assert!(updated(volume(moving), volume(None)).is_empty());
}

#[test]
fn a_run_is_recorded_if_a_user_has_requested_it() {
    let job = |runs: &[(u64, bool)]| {
        let run = |(due, is_requested): &(u64, bool)| Run {
            due: Timestamp(*due),
            is_requested: *is_requested,
            ..Run::default()
        };
        let runs = Some(Box::new(Runs { all: runs.iter().map(run).collect(), ..Runs::default() }));
        Object::Service(Arc::new(Service { runs, ..Service::default() }))
    };
    let records = updated(Object::Service(Arc::default()), job(&[(1001, true)]));
    assert_eq!((records.len(), records[0].action), (1, "run"));
    assert_eq!(lines(&records[0]), ["+ run: 1970-01-01T00:00:01.001Z"]);
    assert!(updated(job(&[(1001, true)]), job(&[(1001, true), (2000, false)])).is_empty());
}

#[test]
fn a_resumed_update_and_a_repeated_release_are_recorded() {
    let paused =
        Object::Service(Arc::new(swarm_types::testing::with_update(Service::default(), UpdateState::Paused)));
    assert_eq!(lines(&updated(paused, Object::Service(Arc::default()))[0]), ["- update: paused"]);
    let release = |state| {
        let mut pending = PendingRelease::default();
        pending.run.state = state;
        Object::Service(Arc::new(swarm_types::testing::with_pending(Service::default(), pending)))
    };
    let records = updated(release(RunState::Failed), release(RunState::Waiting));
    assert_eq!(lines(&records[0]), ["- release: failed", "+ release: waiting"]);
    let by_loop = Event::Updated { old: release(RunState::Waiting), new: release(RunState::Running) };
    assert!(describe(&[by_loop], &View::default(), false).is_empty());
}

#[test]
fn a_removed_copy_and_a_restore_under_a_new_name_are_recorded() {
    let on = |nodes: &[&str]| {
        let nodes = nodes.iter().map(|node| (*node).into()).collect();
        Object::Volume(Arc::new(Volume { nodes, ..Volume::default() }))
    };
    assert_eq!(lines(&updated(on(&["w1", "w2"]), on(&["w1"]))[0]), ["- copies: w1 w2", "+ copies: w1"]);
    let by_task = Event::Updated { old: on(&[]), new: on(&["w1"]) };
    assert!(describe(&[by_task], &View::default(), false).is_empty());
    let moving = Some(VolumeMove { purpose: Purpose::Restore, ..VolumeMove::default() });
    let created = Event::Created(Object::Volume(Arc::new(Volume { moving, ..Volume::default() })));
    assert_eq!(describe(&[created], &View::default(), true)[0].action, "restore");
}

#[test]
fn a_secret_that_goes_to_another_stack_is_recorded() {
    let of = |stack: &str| {
        let mut data = DataObject::default();
        data.spec.annotations.labels.insert(swarm_types::meta::STACK_LABEL.into(), stack.into());
        Object::Data(Arc::new(data))
    };
    let expected = ["- labels.com.docker.stack.namespace: shop", "+ labels.com.docker.stack.namespace: blog"];
    assert_eq!(lines(&updated(of("shop"), of("blog"))[0]), expected);
}

#[test]
fn the_settings_of_a_standby_copy_and_a_rollback_are_recorded_but_no_copy() {
    let with = |change: fn(&mut Volume)| {
        let mut volume = Volume::default();
        change(&mut volume);
        updated(Object::Volume(Arc::default()), Object::Volume(Arc::new(volume)))
    };
    let records = with(|volume| (volume.spec.snapshots, volume.spec.standby) = (true, 1));
    assert_eq!(lines(&records[0]), ["+ x-snapshots: true", "+ x-standby: 1"]);
    assert!(with(|volume| volume.standby = Some(Box::default())).is_empty());
    let records = with(|volume| {
        volume.moving = Some(VolumeMove { purpose: Purpose::Restore, ..VolumeMove::default() });
        let snapshot = volume.deploy_snapshot.get_or_insert_default();
        (snapshot.stack, snapshot.restoring) = ("shop".into(), Some("r".into()));
    });
    assert_eq!((records[0].action, records[0].new["rollback"].as_str()), ("restore", "shop"));
}
