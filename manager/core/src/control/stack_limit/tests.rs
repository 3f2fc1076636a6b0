//! Changes of an operator of the stack `shop`.

use swarm_types::container::user_namespace::Userns;
use swarm_types::container::{ContainerNetwork, Mount, MountKind, Propagation, VolumeMount};
use swarm_types::data::{DataReference, DataSpec};
use swarm_types::network::endpoint::Port;
use swarm_types::service::Mode;
use swarm_types::service::pre_deploy::{PendingRelease, PreDeploy, RunState};
use swarm_types::task::TaskSpec;
use swarm_types::time::Timestamp;
use swarm_types::volume::VolumeSpec;

use super::*;

fn of(stack: &str, name: &str) -> Annotations {
    Annotations {
        name: format!("{stack}_{name}"),
        labels: [(STACK_LABEL.to_owned(), stack.to_owned())].into(),
    }
}

fn web(stack: &str, change: impl FnOnce(&mut TaskSpec)) -> Service {
    let mut task = TaskSpec::default();
    change(&mut task);
    let spec = ServiceSpec { annotations: of(stack, "web"), task: Arc::new(task), ..ServiceSpec::default() };
    Service { id: stack.into(), spec, ..Service::default() }
}

fn secret(stack: &str) -> DataObject {
    let spec = DataSpec { annotations: of(stack, "key"), ..DataSpec::default() };
    DataObject { id: stack.into(), spec, ..DataObject::default() }
}

fn stored(stack: &str) -> Volume {
    let spec = VolumeSpec { annotations: of(stack, "data"), ..VolumeSpec::default() };
    Volume { id: stack.into(), spec, ..Volume::default() }
}

/// Returns the refusal of a change, in a cluster with the stack `blog` and with `before`; empty: it is allowed.
fn verdict(before: Option<Service>, change: impl FnOnce(&mut Draft) -> bool) -> String {
    let mut world = Draft::new(View::default(), Timestamp(1));
    let mut blog = web("blog", |_| {});
    blog.spec.domains = vec!["*.blog.example".parse().unwrap()];
    for service in before.into_iter().chain([blog]) {
        world.put_service(service);
    }
    for stack in ["blog", "shop"] {
        world.put_data(secret(stack));
        world.put_volume(stored(stack));
    }
    let mut draft = Draft::new(View::clone(&world), Timestamp(2));
    assert!(change(&mut draft));
    check(&draft, &"operator,stack=shop".parse().unwrap()).err().unwrap_or_default()
}

fn created(change: impl FnOnce(&mut TaskSpec)) -> String {
    verdict(None, |draft| draft.put_service(web("shop", change)))
}

fn mounted(source: &str, kind: MountKind) -> String {
    created(|task| {
        task.container.mounts.push(Mount {
            kind,
            source: source.into(),
            target: "/m".into(),
            read_only: true,
        })
    })
}

#[test]
fn a_service_gets_nothing_of_the_host() {
    assert_eq!(created(|_| {}), "");
    let changes: [fn(&mut TaskSpec); 8] = [
        |task| task.container.privileges.privileged = true,
        |task| task.container.privileges.cap_add.push("CAP_SYS_ADMIN".into()),
        |task| task.container.privileges.no_seccomp = true,
        |task| task.container.privileges.labels.apparmor = "unconfined".into(),
        |task| task.container.privileges.host_pid = true,
        |task| task.container.privileges.host_ipc = true,
        |task| task.container.privileges.userns = Userns::Host,
        |task| task.container.network = ContainerNetwork::Host,
    ];
    for (number, change) in changes.into_iter().enumerate() {
        assert!(created(change).starts_with("service shop_web may not have "), "{number}");
    }
    let bind = MountKind::Bind {
        propagation: Propagation::default(),
        recursive: true,
        writable_below: false,
        make_source: false,
        follow: Default::default(),
    };
    assert_eq!(
        mounted("/run/swarmd.sock", bind),
        "service shop_web may not have the host path /run/swarmd.sock"
    );
    let options = [("device".to_owned(), "/".to_owned())].into();
    let disguised = MountKind::Volume(VolumeMount { options, ..VolumeMount::default() });
    for name in ["", "shop_data", "shop_{{.Task.Slot}}"] {
        assert!(mounted(name, disguised.clone()).contains("has options"), "{name}");
    }
}

#[test]
fn only_an_admin_chooses_a_collector() {
    let sending = |driver: &str, options: &str| {
        web("shop", |task| {
            let options = options.split(' ').filter_map(|option| option.split_once('='));
            task.container.log.name = driver.into();
            task.container.log.options = options.map(|(key, value)| (key.into(), value.into())).collect();
            task.container.image = format!("web:{}", task.container.log.option("tag"));
        })
    };
    let of_admin = sending("syslog", "syslog-address=tcp+tls://logs syslog-tls-ca-cert=/ca");
    let change = |new: Service| verdict(Some(of_admin.clone()), |draft| draft.put_service(new));
    assert_eq!(change(sending("syslog", "syslog-address=tcp+tls://logs syslog-tls-ca-cert=/ca tag=2")), "");
    assert_eq!(change(sending("", "")), "");
    for (driver, options) in [
        ("syslog", "syslog-address=tcp+tls://other syslog-tls-ca-cert=/ca"),
        ("syslog", "syslog-address=tcp+tls://logs"),
        ("gelf", "syslog-address=tcp+tls://logs syslog-tls-ca-cert=/ca"),
    ] {
        assert!(change(sending(driver, options)).ends_with("the log option syslog-address"), "{options}");
    }
    assert!(verdict(None, |draft| draft.put_service(of_admin.clone())).contains("the log option"));
}

#[test]
fn settings_that_grant_nothing_are_allowed() {
    let adding =
        |name: &'static str| created(|task| task.container.privileges.cap_add.push(name.into())).is_empty();
    assert_eq!(["net_bind_service", "CAP_CHOWN", "MKNOD", "ALL"].map(adding), [true, true, false, false]);
    let labeled = |key: &'static str| {
        created(|task| drop(task.container.labels.insert(key.into(), "1".into()))).is_empty()
    };
    assert_eq!(["swarm.autoscaler", "swarm.registry", "swarmd.later"].map(labeled), [true, false, false]);
    let volume = MountKind::Volume(VolumeMount::default());
    assert_eq!(mounted("{{ .Service.Name }}-{{.Task.Slot}}", volume), "");
}

#[test]
fn a_service_gets_nothing_of_another_stack() {
    let may_mount = |name: &str| mounted(name, MountKind::Volume(VolumeMount::default())).is_empty();
    assert_eq!(["", "shop_data", "shop_{{ .Task.Slot }}"].map(may_mount), [true; 3]);
    assert_eq!(
        ["blog_data", "data", "{{.Task.Slot}}", "shop_{{.Service.Labels.x}}"].map(may_mount),
        [false; 4]
    );
    let with = |id: &str| {
        created(|task| task.container.data.push(DataReference { id: id.into(), ..DataReference::default() }))
    };
    assert_eq!(with("shop"), "");
    assert!(with("blog").contains("the secret blog_key"));
    let mut site = web("shop", |_| {});
    site.spec.domains = vec!["www.blog.example/login".parse().unwrap()];
    assert!(verdict(None, |draft| draft.put_service(site)).contains("the domain www.blog.example"));
}

#[test]
fn objects_of_others_are_not_changed_or_taken() {
    let taken = Service { id: "blog".into(), ..web("shop", |_| {}) };
    for refusal in [
        verdict(None, |draft| draft.put_service(taken)),
        verdict(None, |draft| draft.delete_service(&"blog".into())),
        verdict(None, |draft| draft.delete_data(&"blog".into())),
        verdict(None, |draft| draft.delete_volume(&"blog".into())),
    ] {
        assert!(refusal.contains("another stack"), "{refusal}");
    }
    assert!(verdict(None, |draft| draft.put_service(web("wiki", |_| {}))).contains("begins with `shop_`"));
    let mut login = secret("shop");
    login
        .spec
        .annotations
        .labels
        .insert(crate::control::registry_login::LABEL.into(), "registry.example".into());
    assert!(verdict(None, |draft| draft.put_data(login)).contains("the label swarm.registry"));
    assert_eq!(verdict(None, |draft| draft.delete_volume(&"shop".into())), "");
}

#[test]
fn backups_may_be_turned_off_unless_an_admin_has_scheduled_them() {
    use swarm_types::volume::backup::BackupPolicy;
    let daily = BackupPolicy {
        schedule: swarm_types::time::schedule::Schedule::parse("daily").ok(),
        ..Default::default()
    };
    let with = |backup: Option<&BackupPolicy>| {
        let mut volume = stored("shop");
        volume.spec.backup = backup.cloned();
        volume
    };
    let off = BackupPolicy::default();
    assert_eq!(verdict(None, |draft| draft.put_volume(with(Some(&off)))), "");
    assert!(verdict(None, |draft| draft.put_volume(with(Some(&daily)))).contains("ask an admin"));
    assert!(!super::opts_out(&with(Some(&daily)), &with(Some(&off))));
}

#[test]
fn a_service_with_privileges_is_only_scaled_and_restarted() {
    let before = web("shop", |task| task.container.privileges.host_pid = true);
    let mut after = before.clone();
    after.spec.mode = Mode::Replicated { replicas: 7 };
    Arc::make_mut(&mut after.spec.task).force_update = 1;
    assert_eq!(verdict(Some(before.clone()), |draft| draft.put_service(after.clone())), "");
    Arc::make_mut(&mut after.spec.task).container.image = "other".into();
    assert!(verdict(Some(before), |draft| draft.put_service(after)).contains("a host namespace"));
}

/// Returns the plain service of `shop`, with a pending release of this spec.
fn with_pending(spec: &ServiceSpec, state: RunState) -> Service {
    let mut pending = PendingRelease { spec: spec.clone(), has_step: true, ..PendingRelease::default() };
    pending.run.state = state;
    swarm_types::testing::with_pending(web("shop", |_| {}), pending)
}

#[test]
fn a_pending_release_has_the_limits_of_a_spec() {
    let put = |before: Service, after: Service| verdict(Some(before), |draft| draft.put_service(after));
    let requested = |spec: &ServiceSpec| put(web("shop", |_| {}), with_pending(spec, RunState::Waiting));
    assert_eq!(requested(&web("shop", |task| task.container.image = "web:2".into()).spec), "");
    let privileged = web("shop", |task| task.container.privileges.privileged = true).spec;
    assert_eq!(requested(&privileged), "service shop_web may not have all privileges");
    assert!(requested(&web("wiki", |_| {}).spec).contains("begins with `shop_`"));

    let of_admin = |state: RunState| with_pending(&privileged, state);
    assert_eq!(put(of_admin(RunState::Running), of_admin(RunState::Cancelled)), "");
    assert!(put(of_admin(RunState::Failed), of_admin(RunState::Waiting)).contains("all privileges"));
}

#[test]
fn a_service_with_privileges_gets_no_other_step() {
    let before = web("shop", |task| task.container.privileges.host_pid = true);
    let mut after = before.clone();
    after.spec.pre_deploy = Some(Box::new(PreDeploy::new(vec!["sh".into()])));
    assert!(verdict(Some(before), |draft| draft.put_service(after)).contains("a host namespace"));
}

#[test]
fn a_service_does_not_take_over_the_labels_of_all_stacks() {
    let mut idle = web("shop", |task| task.container.image = "registry.example/swarm-cronjob:1".into());
    // It could be scaled later.
    idle.spec.mode = Mode::Replicated { replicas: 0 };
    assert!(verdict(None, |draft| draft.put_service(idle)).contains("the image swarm-cronjob"));
    assert!(created(|task| task.container.image = "traefik:v3".into()).contains("of Traefik"));
    assert!(created(|task| task.container.args = vec!["--providers.swarm".into()]).contains("of Traefik"));
    assert_eq!(created(|task| task.container.image = "traefik/whoami".into()), "");
}

/// Returns the service with a label for the middleware `guard`, such as `basicauth.users`.
fn with_middleware(mut service: Service, option: &str, value: &str) -> Service {
    let key = format!("traefik.http.middlewares.guard.{option}");
    service.spec.annotations.labels.insert(key, value.into());
    service
}

#[test]
fn a_domain_has_no_login_service_outside_of_the_stack() {
    let site = |url: &str, is_from_label: bool| {
        let domain: Domain = format!("shop.example,forward-auth={url}").parse().unwrap();
        let mut site = web("shop", |_| {});
        site.spec.domains = vec![Domain { is_from_label, ..domain }];
        site
    };
    let put = |service: Service| verdict(None, |draft| draft.put_service(service));
    assert_eq!(put(site("http://shop_login:9091/", false)), "");
    for url in ["http://192.0.2.1:9091/", "http://blog_web:9091/", "https://login.example/"] {
        assert!(put(site(url, false)).contains("a service in its stack"), "{url}");
        assert_eq!(put(site(url, true)), "", "{url} is in no label of the stack");
        let labelled = with_middleware(site(url, true), "forwardAuth.address", &format!("'{url}'"));
        assert!(put(labelled).contains("a service in its stack"), "{url}");
    }
    let of_admin = site("http://blog_web:9091/", false);
    let mut updated = of_admin.clone();
    Arc::make_mut(&mut updated.spec.task).container.image = "web:2".into();
    assert_eq!(verdict(Some(of_admin), |draft| draft.put_service(updated)), "");
}

#[test]
fn a_domain_gets_no_passwords_of_another_stack() {
    const USER: &str = "bob:$apr1$salt$hash";
    let wiki = with_middleware(web("wiki", |_| {}), "basicauth.users", USER);
    let put = |service: Service| verdict(Some(wiki.clone()), |draft| draft.put_service(service));
    let mut domain = Domain { name: "shop.example".into(), is_from_label: true, ..Domain::default() };
    domain.rules.users.push(USER.into());
    let mut site = web("shop", |_| {});
    site.spec.domains = vec![domain];
    assert!(put(site.clone()).contains("a middleware of another stack"));
    assert_eq!(put(with_middleware(site, "basicauth.users", USER)), "");
}

#[test]
fn a_domain_gets_no_passwords_of_a_removed_traefik() {
    const USER: &str = "bob:$apr1$salt$hash";
    let mut domain = Domain { name: "shop.example".into(), is_from_label: true, ..Domain::default() };
    domain.rules.users.push(USER.into());
    let rights: Rights = "operator,stack=shop".parse().unwrap();
    let mut world = Draft::new(View::default(), Timestamp(1));
    assert_eq!(domain_rule::secret(&world, &rights, &domain), None);
    let labels = [(label_domain::LABEL.to_owned(), "proxy".to_owned())].into();
    let spec = DataSpec {
        annotations: Annotations { name: "traefik.proxy".into(), labels },
        content: format!("traefik.http.middlewares.guard.basicauth.users={USER}").into_bytes().into(),
        is_template: false,
    };
    world.put_data(DataObject { id: "kept".into(), kind: DataKind::Config, spec, ..DataObject::default() });
    assert!(domain_rule::secret(&world, &rights, &domain).is_some());
}

#[test]
fn a_domain_gets_no_query_of_the_authentication_service_of_another_stack() {
    for (url, is_refused) in
        [("http://shop_sso:80/verify?t=token", true), ("http://shop_sso:80/verify", false)]
    {
        let wiki = with_middleware(web("wiki", |_| {}), "forwardauth.address", &url.replace("shop_", ""));
        let domain: Domain = format!("shop.example,forward-auth={url}").parse().unwrap();
        let mut site = web("shop", |_| {});
        site.spec.domains = vec![Domain { is_from_label: true, ..domain }];
        let refusal = verdict(Some(wiki.clone()), |draft| draft.put_service(site.clone()));
        assert_eq!(refusal.contains("a middleware of another stack"), is_refused, "{refusal}");

        // The same, if the managers restore the labels.
        let mut world = Draft::new(View::default(), Timestamp(1));
        let now = Service { is_stack_scoped: true, ..web("shop", |_| {}) };
        world.put_service(wiki);
        world.put_service(now.clone());
        assert_eq!(check_rollback(&world, &now, &site.spec).is_err(), is_refused, "{url}");
    }
}

#[test]
fn an_automatic_rollback_gives_no_recreated_secret_to_a_service_with_privileges() {
    let with = |id: &str| {
        let service = web("shop", |task| {
            task.container.privileges.host_pid = true;
            task.container.data.push(DataReference { id: id.into(), ..DataReference::default() });
        });
        service.spec
    };
    let releases = swarm_types::testing::releases_after(with("first"));
    let now = Service { is_stack_scoped: true, releases, ..web("shop", |_| {}) };
    let mut world = Draft::new(View::default(), Timestamp(1));
    world.put_service(now.clone());
    assert_eq!(check_rollback(&world, &now, &with("first")), Ok(()));
    let refusal = check_rollback(&world, &now, &with("second")).unwrap_err().to_string();
    assert!(refusal.contains("a host namespace"), "{refusal}");
}

#[test]
fn a_service_does_not_take_the_ports_of_the_domains_of_others() {
    let publishing = |published| {
        let mut service = web("shop", |task| task.container.image = "my-traefik".into());
        service.spec.endpoint.ports.push(Port { published, target: 80, ..Port::default() });
        verdict(None, |draft| draft.put_service(service))
    };
    assert_eq!(publishing(8443), "");
    assert!(publishing(443).contains("port 443, on which nodes serve"));
}

#[test]
fn the_services_of_a_limited_user_require_a_user_namespace() {
    let mut world = Draft::new(View::default(), Timestamp(1));
    let mut cluster = swarm_types::cluster::Cluster::default();
    cluster.spec.user_namespaces = Some(true);
    world.put_cluster(cluster);
    let mut draft = Draft::new(View::clone(&world), Timestamp(2));
    draft.set_by_stack_user();
    draft.put_service(web("shop", |_| {}));
    mark(&mut draft);
    assert_eq!(
        draft.service(&"shop".into()).unwrap().spec.task.container.privileges.userns,
        Userns::Required
    );
}
