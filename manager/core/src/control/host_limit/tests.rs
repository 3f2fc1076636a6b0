//! Changes of an operator without host access, in a cluster whose service `agent` mounts a directory of its host.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::cluster::admin_certificate::{AdminCertificate, Validity};
use swarm_types::cluster::{Cluster, ClusterSpec};
use swarm_types::container::user_namespace::Userns;
use swarm_types::container::{ContainerNetwork, Mount, MountKind, Propagation, VolumeMount};
use swarm_types::data::{DataObject, DataReference, DataSpec};
use swarm_types::defaults::VIEWER_SOCKET;
use swarm_types::meta::Annotations;
use swarm_types::network::{AttachmentSpec, Network, NetworkDriver};
use swarm_types::service::Mode;
use swarm_types::task::TaskSpec;
use swarm_types::time::Timestamp;
use swarm_types::volume::{Volume, VolumeSpec};
use swarm_types::web::sso::Rule;

use super::grant::Grant;
use super::*;
use crate::control::{admin_certificate, cluster, registry_login};
use crate::store::View;

fn named(name: &str) -> Annotations {
    Annotations { name: name.into(), ..Annotations::default() }
}

fn service(name: &str, change: impl FnOnce(&mut TaskSpec)) -> Service {
    let mut task = TaskSpec::default();
    task.container.image = format!("{name}:1");
    change(&mut task);
    let spec = ServiceSpec { annotations: named(name), task: Arc::new(task), ..ServiceSpec::default() };
    Service { id: name.into(), spec, ..Service::default() }
}

fn bind(task: &mut TaskSpec, source: &str) {
    let kind = MountKind::Bind {
        propagation: Propagation::default(),
        recursive: true,
        writable_below: false,
        make_source: false,
        follow: Default::default(),
    };
    task.container.mounts.push(Mount {
        kind,
        source: source.into(),
        target: "/host".into(),
        read_only: true,
    });
}

fn mount(task: &mut TaskSpec, source: &str, options: &[(&str, &str)]) {
    let kind = MountKind::Volume(VolumeMount { options: pairs(options), ..VolumeMount::default() });
    task.container.mounts.push(Mount {
        kind,
        source: source.into(),
        target: "/data".into(),
        read_only: false,
    });
}

fn pairs(all: &[(&str, &str)]) -> std::collections::BTreeMap<String, String> {
    all.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn read(task: &mut TaskSpec, kind: DataKind, name: &str) {
    task.container.data.push(DataReference {
        kind,
        id: name.into(),
        name: name.into(),
        ..DataReference::default()
    });
}

fn join(task: &mut TaskSpec, network: &str) {
    task.networks.push(AttachmentSpec { network: network.into(), ..AttachmentSpec::default() });
}

fn object(kind: DataKind, name: &str) -> DataObject {
    DataObject {
        id: name.into(),
        kind,
        spec: DataSpec { annotations: named(name), ..DataSpec::default() },
        ..DataObject::default()
    }
}

fn stored(name: &str, options: &[(&str, &str)]) -> Volume {
    let spec = VolumeSpec { annotations: named(name), options: pairs(options), ..VolumeSpec::default() };
    Volume { id: name.into(), spec, ..Volume::default() }
}

fn network(name: &str) -> Network {
    let mut network = Network { id: name.into(), ..Network::default() };
    network.spec.annotations = named(name);
    network
}

const DIRECTORY: &[(&str, &str)] = &[("type", "none"), ("o", "bind"), ("device", "/")];
const NFS: &[(&str, &str)] = &[("type", "nfs"), ("o", "addr=192.0.2.1"), ("device", ":/files")];

fn world() -> Draft {
    let mut world = Draft::new(View::default(), Timestamp(1));
    let spec = ClusterSpec { user_namespaces: Some(true), ..ClusterSpec::default() };
    world.put_cluster(Cluster { id: "c".into(), spec, ..Cluster::default() });
    for name in ["admin", "front"] {
        world.put_network(network(name));
    }
    let mut login = object(DataKind::Secret, "login");
    login.spec.annotations.labels.insert(registry_login::LABEL.into(), "reg.example".into());
    for one in [object(DataKind::Secret, "key"), object(DataKind::Config, "script"), login] {
        world.put_data(one);
    }
    for one in [stored("state", &[]), stored("root", DIRECTORY), stored("files", NFS)] {
        world.put_volume(one);
    }
    world.put_service(service("agent", |task| {
        bind(task, "/");
        mount(task, "state", &[]);
        mount(task, "{{.Service.Name}}-{{.Task.Slot}}", &[]);
        read(task, DataKind::Secret, "key");
        read(task, DataKind::Config, "script");
        join(task, "admin");
    }));
    world.put_service(service("proxy", |task| {
        bind(task, VIEWER_SOCKET);
        join(task, "front");
    }));
    world.put_service(service("neighbour", |task| join(task, "admin")));
    Draft::new(View::clone(&world), Timestamp(2))
}

/// Returns the refusal of a change; empty: it is allowed.
fn verdict<T>(change: impl FnOnce(&mut Draft) -> T) -> String {
    let mut draft = world();
    change(&mut draft);
    assert!(!draft.is_empty());
    check(&mut draft).err().unwrap_or_default()
}

fn changed(name: &str, change: impl FnOnce(&mut ServiceSpec)) -> String {
    verdict(|draft| {
        let mut service = Service::clone(draft.service(&name.into()).unwrap());
        change(&mut service.spec);
        draft.put_service(service)
    })
}

#[test]
fn a_new_service_reaches_neither_its_host_nor_what_has_host_access() {
    type Change = fn(&mut TaskSpec);
    let cases: [(Change, &str); 17] = [
        (|task| bind(task, "/etc"), "the host path /etc"),
        (|task| bind(task, VIEWER_SOCKET), "the host path"),
        (|task| task.container.privileges.privileged = true, "all privileges"),
        (|task| task.container.privileges.userns = Userns::Host, "a host namespace"),
        (|task| task.container.network = ContainerNetwork::Host, "the network of the host"),
        (
            |task| drop(task.container.log.options.insert("syslog-address".into(), "unix:///run/x".into())),
            "the log option",
        ),
        (|task| mount(task, "new", DIRECTORY), "a path or disk of the host"),
        (|task| mount(task, "root", &[]), "a path or disk of the host"),
        (|task| mount(task, "ro{{.Node.Hostname}}", &[]), "a path or disk of the host"),
        (|task| mount(task, "new", NFS), "options for the volume new"),
        (|task| mount(task, "state", &[]), "the volume state, which belongs to service agent"),
        (|task| mount(task, "agent-1", &[]), "belongs to service agent"),
        (|task| mount(task, "sta{{ .Node.Hostname }}", &[]), "belongs to service agent"),
        (|task| read(task, DataKind::Secret, "key"), "the secret key, which belongs to service agent"),
        (|task| read(task, DataKind::Secret, "login"), "belongs to the cluster"),
        (|task| join(task, "admin"), "the network admin, which belongs to service agent"),
        (|task| task.standalone.isolation.host_cgroups = true, "a host namespace"),
    ];
    for (change, part) in cases {
        let refusal = verdict(|draft| draft.put_service(service("web", change)));
        assert!(
            refusal.starts_with("service web may not have ") && refusal.contains(part),
            "{part}: {refusal}"
        );
    }
}

#[test]
fn any_other_service_is_allowed_and_requires_a_user_namespace() {
    let mut draft = world();
    draft.put_service(service("web", |task| {
        task.container.image = "agent:1".into();
        mount(task, "data-{{.Task.Slot}}", &[]);
        read(task, DataKind::Config, "script");
        join(task, "front");
    }));
    draft.put_service(service("uploads", |task| mount(task, "files", NFS)));
    assert_eq!(check(&mut draft), Ok(()));
    let web = draft.service(&"web".into()).unwrap();
    assert_eq!((web.spec.task.container.privileges.userns, web.is_stack_scoped), (Userns::Required, false));
}

#[test]
fn a_service_with_host_access_and_its_objects_stay_as_they_are() {
    let scale = |spec: &mut ServiceSpec| spec.mode = Mode::Global;
    let edit = |spec: &mut ServiceSpec| Arc::make_mut(&mut spec.task).container.args.push("sh".into());
    let next_version = |kind, name| DataObject { id: "next".into(), ..object(kind, name) };
    for refusal in [
        changed("agent", scale),
        changed("agent", |spec| spec.task = Arc::default()),
        verdict(|draft| draft.delete_service(&"agent".into())),
        verdict(|draft| draft.put_data(next_version(DataKind::Config, "script"))),
        verdict(|draft| draft.put_data(next_version(DataKind::Secret, "key"))),
        verdict(|draft| draft.delete_volume(&"state".into())),
        verdict(|draft| draft.put_volume(stored("agent-2", &[]))),
        changed("neighbour", edit),
    ] {
        assert!(refusal.contains("service agent") && refusal.contains("host access"), "{refusal}");
    }
    assert_eq!(changed("neighbour", scale), "");
    assert!(changed("proxy", edit).contains("the host path"));
    let protected = Protected::of(&world());
    let is_protected = |image| protected.refusal(Object::Image(image)).is_some();
    assert_eq!(["docker.io/library/agent:1", "agent:2", "proxy:1"].map(is_protected), [true, false, false]);
}

#[test]
fn new_objects_reach_no_host() {
    let mut macvlan = network("lan");
    macvlan.spec.driver = NetworkDriver::Macvlan;
    assert!(verdict(|draft| draft.put_network(macvlan)).contains("a driver other than overlay"));
    assert!(verdict(|draft| draft.put_volume(stored("new", DIRECTORY))).contains("may not have options"));
    assert!(
        verdict(|draft| draft.put_data(object(DataKind::Secret, "login"))).contains("belongs to the cluster")
    );
    let plain = |draft: &mut Draft| {
        (
            draft.put_network(network("back")),
            draft.put_volume(stored("new", &[])),
            draft.put_data(object(DataKind::Secret, "new")),
        )
    };
    assert_eq!(verdict(plain), "");
}

#[test]
fn a_name_keeps_its_host_access_until_it_is_revoked() {
    let granted = |draft: &Draft, grant: Grant, name: &str| {
        grant.to_name(draft.cluster().unwrap(), name, "operator".parse().unwrap()).to_string()
    };
    let certificate = |name: &str, rights: &str, now: Timestamp| {
        let validity = Validity { issued: now, expires: now.plus(Duration::from_secs(9)) };
        AdminCertificate { name: name.into(), rights: rights.into(), validity, ..AdminCertificate::default() }
    };
    let mut draft = world();
    admin_certificate::issue(&mut draft, "1", certificate("alice", "operator", Timestamp(2))).unwrap();
    admin_certificate::issue(&mut draft, "2", certificate("root", "", Timestamp(2))).unwrap();
    assert_eq!(
        ["alice", "root", "bob"].map(|name| granted(&draft, Grant::AsBefore, name)),
        ["operator", "operator,no-host", "operator,no-host"]
    );
    assert_eq!(granted(&draft, Grant::Requested, "bob"), "operator");

    let mut later = Draft::new(View::clone(&draft), Timestamp(60_000));
    admin_certificate::issue(&mut later, "3", certificate("bob", "viewer", Timestamp(60_000))).unwrap();
    assert_eq!(later.cluster().unwrap().admin_certificates.len(), 1);
    assert_eq!(granted(&later, Grant::AsBefore, "alice"), "operator", "after her certificate has expired");
    cluster::revoke_admin(&mut later, "alice".into()).unwrap();
    assert_eq!(granted(&later, Grant::AsBefore, "alice"), "operator,no-host");
}

#[test]
fn a_rule_keeps_its_host_access() {
    let rules = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect::<Vec<Rule>>();
    let given = rules(&["group=ops,role=operator", "group=dev,role=operator", "group=it,role=admin"]);
    let mut limited = given.clone();
    Grant::AsBefore.to_rules(&given[..1], &mut limited);
    assert_eq!(
        limited,
        rules(&["group=ops,role=operator", "group=dev,role=operator,no-host", "group=it,role=admin"])
    );
    let mut requested = given.clone();
    Grant::Requested.to_rules(&[], &mut requested);
    assert_eq!(requested, given);
}
