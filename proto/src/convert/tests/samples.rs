//! Objects in which no field has its default value.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_types::service::gate::{Dependencies, Need};
use swarm_types::service::phase::{Outcome, Successor};
use swarm_types::service::releases::{Ended, Previous, Release, ReleaseId, Releases, Standing};
use swarm_types::stack::writer::EarlierWriter;
use swarm_types::task::listening::{AwaitedPorts, DeclaredPorts, Listening, Route};
use swarm_types::volume::directory;

use swarm_types::alert::{Alert, AlertKey, AlertKind, Alerts, MessageFormat, Receiver, Trouble};
use swarm_types::container::health::{HealthSpec, HealthState, HealthStatus, HealthTest};
use swarm_types::container::{
    ContainerNetwork, Device, HostName, LogDriver, Mount, MountKind, Privileges, Propagation, Ulimit,
    VolumeMount,
};
use swarm_types::data::{DataKind, DataObject, DataReference, DataSpec};
use swarm_types::meta::Annotations;
use swarm_types::network::endpoint::{
    Balance, Endpoint, EndpointMode, EndpointSpec, Listener, Port, Protocol, PublishMode,
};
use swarm_types::network::floating::FloatingStatus;
use swarm_types::network::site::{SiteKind, SitePrefix};
use swarm_types::network::{Attachment, AttachmentSpec, NetworkConfig, SubnetSpec};
use swarm_types::node::{
    Availability, ManagerMembership, NetworkDescription, Node, NodeReason, NodeState, Role,
};
use swarm_types::service::{Mode, Service, ServiceSpec, UpdateState, UpdateStatus};
use swarm_types::standalone::isolation::{Ipc, Isolation};
use swarm_types::standalone::kernel_limits::{DeviceValue, KernelLimits};
use swarm_types::standalone::settings::StandaloneSettings;
use swarm_types::standalone::{StandalonePlace, StandalonePlaces, StandaloneRequest};
use swarm_types::task::generic::NamedResource;
use swarm_types::task::placement::{Constraint, Platform, Subject};
use swarm_types::task::policy::{FailureAction, RestartCondition, UpdateOrder};
use swarm_types::task::reason::TaskReason;
use swarm_types::task::resources::{Limits, Resources};
use swarm_types::task::state::TaskState;
use swarm_types::task::{Attempt, ContainerStatus, Task, TaskSpec, TaskStatus};
use swarm_types::time::Timestamp;
use swarm_types::time::schedule::Schedule;
use swarm_types::volume::backup::{BackupMethod, BackupPolicy, Keep, VolumeBackups};
use swarm_types::volume::snapshot::DeploySnapshot;
use swarm_types::volume::standby::{Failover, Standby, StandbyCopy};
use swarm_types::volume::{MoveStep, Purpose, Volume, VolumeCopy, VolumeMove, VolumeSpec};

/// A spec in which no field has its default value.
pub(super) fn full_spec() -> TaskSpec {
    let mut spec = TaskSpec { force_update: 3, ..TaskSpec::default() };
    let c = &mut spec.container;
    c.image = "r:5000/a/b:1".into();
    c.entrypoint = vec!["/bin/sh".into()];
    c.args = vec!["-c".into(), "true".into()];
    c.env = vec!["A=1".into()];
    c.hostname = "{{.Task.Slot}}".into();
    c.dir = "/x".into();
    c.user = "1:2".into();
    c.labels.insert("k".into(), "v".into());
    c.stop_signal = "SIGINT".into();
    c.stop_grace_period = Some(Duration::from_secs(3));
    c.read_only = true;
    c.hosts = vec![HostName { name: "db".into(), ip: [10, 0, 0, 5].into() }];
    c.network = ContainerNetwork::Host;
    c.data = vec![full_reference()];
    c.health = HealthSpec {
        test: HealthTest::Shell("exit 1".into()),
        interval: Duration::from_millis(1),
        timeout: Duration::from_millis(2),
        retries: 3,
        start_period: Duration::from_millis(4),
        start_interval: Duration::from_millis(5),
    };
    c.groups = vec!["video".into()];
    (c.tty, c.init) = (true, true);
    c.privileges = Privileges {
        userns: swarm_types::container::user_namespace::Userns::Private,
        cap_add: vec!["CAP_NET_ADMIN".into()],
        cap_drop: vec!["ALL".into()],
        no_new_privileges: true,
        no_seccomp: true,
        labels: full_label_options(),
        privileged: true,
        devices: vec![Device { source: "/dev/a".into(), target: "/dev/b".into(), access: "rw".into() }],
        host_pid: true,
        host_ipc: true,
    };
    c.ulimits = vec![Ulimit { name: "nofile".into(), soft: 1, hard: u64::MAX }];
    swarm_types::testing::set_all(c);
    c.log = LogDriver { name: "syslog".into(), options: [("tag".into(), "x".into())].into() };
    let propagation = Propagation::RSlave;
    let bind = MountKind::Bind {
        propagation,
        recursive: false,
        writable_below: true,
        make_source: true,
        follow: swarm_types::container::Follow::Prefer,
    };
    let tmpfs = MountKind::Tmpfs { size_bytes: 5, mode: 0o700, options: vec!["exec".into()] };
    c.mounts = vec![
        Mount { kind: bind, source: "/a".into(), target: "/b".into(), read_only: true },
        Mount { kind: tmpfs, source: String::new(), target: "/t".into(), read_only: false },
        Mount { kind: full_volume_mount(), source: "data".into(), target: "/v".into(), read_only: true },
    ];
    spec.resources.limits = Limits { nano_cpus: 1, memory_bytes: 2, pids: 3 };
    spec.resources.reservations = Resources { nano_cpus: 4, memory_bytes: 5 };
    spec.restart.condition = RestartCondition::OnFailure;
    spec.restart.delay = Duration::from_millis(6);
    spec.restart.max_attempts = 7;
    spec.restart.max_delay = Some(Duration::ZERO);
    spec.restart.window = Duration::from_millis(8);
    spec.placement.constraints = vec![Constraint::parse("node.labels.zone!=a").unwrap()];
    spec.placement.platforms = vec![Platform { os: "linux".into(), architecture: "arm64".into() }];
    spec.placement.max_replicas_per_node = 9;
    spec.networks = vec![AttachmentSpec {
        network: "net".into(),
        aliases: vec!["db".into()],
        options: [("o".into(), "p".into())].into(),
        addrs: vec![[10, 0, 9, 7].into()],
    }];
    spec.host_ports = full_ports();
    spec.gateway = true;
    spec.node_bridge = true;
    spec.job = true;
    spec.generic = [("gpu".into(), 2)].into();
    let of_device = |value| vec![DeviceValue { path: "/dev/sda".into(), value }];
    spec.standalone = StandaloneSettings {
        domain_name: "lab".into(),
        cpu_shares: 1,
        cpus: "0-2".into(),
        memory_nodes: "0".into(),
        memory_reservation_bytes: 2,
        memory_and_swap_bytes: -1,
        isolation: Isolation {
            pid_of: Some("first".into()),
            ipc: Ipc::Container("second".into()),
            host_uts: true,
            host_cgroups: true,
            device_rules: vec!["c 1:3 rwm".into()],
            masked_paths: Some(vec![]),
            read_only_paths: Some(vec!["/proc/sys".into()]),
            seccomp_profile: "{}".into(),
            cgroup_parent: "/batch".into(),
            cdi_devices: vec!["nvidia.com/gpu=0".into()],
        },
        kernel_limits: KernelLimits {
            io_weight: 10,
            io_weights: of_device(1),
            read_bytes: of_device(2),
            write_bytes: of_device(3),
            read_operations: of_device(4),
            write_operations: of_device(5),
            swappiness: Some(0),
            no_oom_kill: true,
            real_time_period_us: 6,
            real_time_runtime_us: 7,
        },
        disk_bytes: 8 << 20,
    };
    spec.placement.spread = vec![Subject::NodeLabel("zone".into())];
    spec
}

pub(super) fn full_reference() -> DataReference {
    DataReference {
        kind: DataKind::Config,
        id: "d".into(),
        name: "nginx".into(),
        target: "/etc/nginx.conf".into(),
        uid: 1,
        gid: 2,
        mode: 0o440,
        is_pinned: true,
    }
}

fn full_label_options() -> swarm_types::container::security_label::LabelOptions {
    use swarm_types::container::security_label::{LabelOptions, Relabel};
    let relabel = [("/a".to_owned(), Relabel::Shared), ("data".to_owned(), Relabel::Private)].into();
    let mut all = LabelOptions { apparmor: "web".into(), relabel, ..LabelOptions::default() };
    for option in ["disable", "user:u", "role:r", "type:p", "filetype:f", "level:s0"] {
        all.set(&format!("label={option}")).unwrap();
    }
    all
}

pub(super) fn full_volume_mount() -> MountKind {
    MountKind::Volume(VolumeMount {
        no_copy: true,
        subpath: "a/b".into(),
        driver: "local".into(),
        options: [("type".into(), "nfs".into())].into(),
        labels: [("k".into(), "v".into())].into(),
        generation: 9,
        needs_reflinks: true,
        needs_lease: true,
        follow: swarm_types::container::Follow::Require,
    })
}

pub(super) fn full_data() -> DataObject {
    let annotations = Annotations { name: "db".into(), labels: [("k".into(), "v".into())].into() };
    let spec = DataSpec { annotations, content: vec![0, 255, 10].into(), is_template: true };
    DataObject {
        id: "d".into(),
        kind: DataKind::Config,
        spec,
        revision: 2,
        is_superseded: true,
        ..Default::default()
    }
}

pub(super) fn full_volume() -> Volume {
    let annotations = Annotations { name: "data".into(), ..Default::default() };
    let options = [("type".into(), "nfs".into())].into();
    let policy = BackupPolicy {
        has_default_schedule: false,
        schedule: Some(Schedule::parse("30 2 * * 1-5").unwrap()),
        keep: Keep::parse("24h,2y").unwrap(),
        method: BackupMethod::Dump("pg_dump app".into()),
    };
    let spec = VolumeSpec {
        annotations,
        driver: "local".into(),
        options,
        backup: Some(policy),
        snapshots: true,
        standby: 1,
    };
    let copy = VolumeCopy { task: "t".into(), started_at: Timestamp(5), ended_at: Timestamp(6) };
    Volume {
        id: "v".into(),
        spec,
        nodes: ["n".into()].into(),
        copies: [("n".into(), copy), ("o".into(), VolumeCopy { task: Default::default(), ..copy })].into(),
        generation: 3,
        emptied_at: Timestamp(7),
        left_at: Timestamp(9),
        moving: Some(VolumeMove {
            from: "n".into(),
            to: "o".into(),
            began_at: Timestamp(8),
            step: MoveStep::Returning,
            step_at: Timestamp(10),
            purpose: Purpose::Save,
        }),
        backups: VolumeBackups {
            since: Timestamp(11),
            newest: Timestamp(12),
            error: "full".into(),
            copies: [("abc".into(), Timestamp(13))].into(),
        },
        standby: Some(Box::new(full_standby())),
        failovers: [(
            "o".into(),
            Failover {
                to: "n".into(),
                at: Timestamp(18),
                missing: Duration::from_secs(3),
                kept_as: Some("data.before".into()),
            },
        )]
        .into(),
        restore_error: "interrupted".into(),
        deploy_snapshot: Some(Box::new(DeploySnapshot {
            id: "s".into(),
            node: "n".into(),
            taken_at: Timestamp(19),
            stack: "shop".into(),
            revision: 4,
            error: "full".into(),
            restoring: Some("r".into()),
        })),
        ..Volume::default()
    }
}

fn full_standby() -> Standby {
    Standby {
        holder: "n".into(),
        longest: Duration::from_secs(9),
        extended_until: Timestamp(15),
        unleased: ["t".into()].into(),
        node: "o".into(),
        copy: Some(StandbyCopy { snapshot: "s".into(), taken_at: Timestamp(16), is_current: true }),
        previous: Some((
            "n9".into(),
            StandbyCopy { snapshot: "r".into(), taken_at: Timestamp(15), is_current: false },
        )),
        since: Timestamp(17),
        error: "slow".into(),
        obstacle: "full".into(),
        absence: Some(swarm_types::volume::standby::HolderAbsence {
            last_contact: Timestamp(18),
            is_planned: true,
            leases_end_at: Timestamp(19),
            request: Some(swarm_types::volume::standby::FailoverRequest::Immediately),
        }),
    }
}

pub(super) fn full_ports() -> Vec<Port> {
    let port = |protocol, mode, host_ip| Port {
        protocol,
        target: 80,
        published: 8080,
        mode,
        host_ip,
        ..Port::default()
    };
    vec![
        port(Protocol::Udp, PublishMode::Host, Some("10.0.0.1".parse().unwrap())),
        port(Protocol::Sctp, PublishMode::Ingress, Some("fd00::1".parse().unwrap())),
        port(Protocol::Tcp, PublishMode::Ingress, None),
    ]
}

pub(super) fn full_task() -> Task {
    let mut task = Task { id: "t".into(), service: "s".into(), slot: 4, ..Task::default() };
    task.meta.version = 8;
    task.node = "n".into();
    task.service_annotations =
        Arc::new(swarm_types::meta::Annotations { name: "web".into(), ..Default::default() });
    task.spec = Arc::new(full_spec());
    task.spec_version = 2;
    task.release_number = 1;
    task.desired_state = TaskState::Remove;
    task.attempt = Attempt {
        count: 3,
        window_start: Timestamp(9),
        failures: 2,
        rejections: 1,
        failing_since: Timestamp(8),
    };
    task.assigned_at = Timestamp(8);
    task.start_after = Timestamp(11);
    task.origin.cause = swarm_types::task::origin::Cause::NodeDrained;
    let criterion = swarm_types::task::origin::Criterion::Tasks;
    task.origin.choice = swarm_types::task::origin::Choice { criterion, fitting: 3, chosen: 1, second: 2 };
    task.relieves = "t0".into();
    task.notice = "far away".into();
    task.named_resources = vec![NamedResource { kind: "gpu".into(), name: "GPU-1".into() }];
    task.default_log =
        Some(Arc::new(LogDriver { name: "fluentd".into(), options: [("tag".into(), "x".into())].into() }));
    let routes =
        [Route::Port { protocol: Protocol::Udp, published: 53 }, Route::Domain("a.example/api".into())];
    let ports = DeclaredPorts { routes: routes.into(), exposed: [443].into() };
    task.filled_directories = [("/srv".into(), 9)].into();
    task.awaited = Some(Box::new(AwaitedPorts { ports: ports.clone(), is_required: true }));
    task.status = TaskStatus {
        state: TaskState::Failed,
        at: Timestamp(1),
        applied_at: Timestamp(2),
        running_since: Timestamp(1),
        confirmed_at: Timestamp(3),
        unhealthy_since: Timestamp(4),
        message: "m".into(),
        err: "e".into(),
        reason: TaskReason::NoBindSource,
        container: Some(ContainerStatus {
            without_userns: "it is privileged".into(),
            container_id: "c".into(),
            pid: 1,
            exit_code: -1,
            oom_killed: true,
            security: Some(Box::new(swarm_types::container::security_label::SecurityLabels {
                apparmor_profile: "web".into(),
                process_label: "u:r:p:s0".into(),
                mount_label: "u:r:f:s0".into(),
            })),
            ports: full_ports(),
            attachments: vec![Attachment {
                network: "site".into(),
                addrs: vec!["10.2.0.3".parse().unwrap()],
                aliases: vec![],
            }],
            health: Some(HealthStatus {
                state: HealthState::Unhealthy,
                failing_streak: 3,
                exit_code: Some(-1),
                output: "no answer".into(),
                is_provisional: true,
            }),
            exposed: vec![80, 443],
            listening: Some(Box::new(Listening { is_open: true, ports })),
            image_volumes: vec!["/data".into()],
            changed_mounts: vec!["/srv".into()],
        }),
    };
    task.attachments = vec![Attachment {
        network: "net".into(),
        addrs: vec!["10.1.0.3".parse().unwrap(), "fd00::3".parse().unwrap()],
        aliases: vec!["db".into()],
    }];
    task
}

pub(super) fn full_service() -> Service {
    let mut spec = ServiceSpec { task: Arc::new(full_spec()), mode: Mode::Global, ..ServiceSpec::default() };
    spec.annotations.name = "web".into();
    spec.update.order = UpdateOrder::StartFirst;
    spec.sent = "{}".into();
    spec.domains = vec!["a.example/b:9000".parse().unwrap()];
    spec.update.failure_action = FailureAction::Rollback;
    spec.update.max_failure_permille = 5;
    spec.domains[0].rules = ",strip-path=/b,user=ann:$2y$05$x,user-header=x-user".parse().unwrap();
    spec.domains[0].ends_within_word = true;
    spec.rollback = Some(swarm_types::task::policy::UpdatePolicy { parallelism: 7, ..Default::default() });
    spec.certificates = [("a.example".into(), "tls".into())].into();
    spec.endpoint = EndpointSpec {
        mode: EndpointMode::Dnsrr,
        balance: Balance::Sticky,
        weight_label: "weight".into(),
        ports: full_ports(),
    };
    let vips = [("net".into(), vec!["10.1.0.2".parse().unwrap()])].into();
    Service {
        id: "s".into(),
        spec_version: 9,
        follows_changes: true,
        is_repeated: true,
        releases: full_releases(ServiceSpec { mode: Mode::Replicated { replicas: 4 }, ..spec.clone() }),
        last_deploy: 4,
        spec,
        endpoint: Endpoint { ports: full_ports(), vips },
        ..Service::default()
    }
}

fn full_releases(spec: ServiceSpec) -> Releases {
    let need = Need { service: "db".into(), release: ReleaseId(2), first_joint: ReleaseId(6) };
    let mut current = Release {
        base: ReleaseId(1),
        number: 6,
        dependencies: Some(Dependencies { since: Timestamp(3), needs: Some(vec![need]) }),
        writers: vec![EarlierWriter { service: "s0".into(), name: "db".into(), place: "data".into() }],
        opened: vec!["port 80".into()],
        ..Release::first(ReleaseId(3), 4)
    };
    current.set_status(Some(UpdateStatus {
        state: UpdateState::RollbackCompleted,
        started_at: Timestamp(1),
        completed_at: Timestamp(2),
        message: "m".into(),
    }));
    let previous =
        Previous { spec, base: ReleaseId(2), number: 5, version: 8, standing: Standing::TakenBack };
    let outcome = Outcome::Superseded(Successor { version: 7, deploy: 4 });
    let ended = vec![Ended { id: ReleaseId(2), deploy: 3, outcome }];
    Releases { previous: Some(Box::new(previous)), ended, ..Releases::of(current) }
}

pub(super) fn full_account() -> swarm_types::domain::acme::AcmeAccount {
    swarm_types::domain::acme::AcmeAccount {
        directory: "https://a.example/dir".into(),
        mail: "ops@a.example".into(),
        roots_pem: "root".into(),
        credentials: "{}".into(),
        thumbprint: "print".into(),
        caa_names: vec!["a.example".into()],
        dns_hook: "/bin/txt".into(),
    }
}

pub(super) fn admin_certificate() -> swarm_types::cluster::admin_certificate::AdminCertificate {
    swarm_types::cluster::admin_certificate::AdminCertificate {
        name: "alice".into(),
        validity: swarm_types::cluster::admin_certificate::Validity {
            issued: Timestamp(1),
            expires: Timestamp(2),
        },
        used: Timestamp(3),
        is_temporary: true,
        is_for_docker: true,
        renews: "59".into(),
        rights: "viewer".into(),
    }
}

pub(super) fn full_order() -> swarm_types::domain::acme::CertificateOrder {
    swarm_types::domain::acme::CertificateOrder {
        url: "https://a.example/1".into(),
        key: vec![1, 2].into(),
        failures: 3,
        failing_since: Timestamp(4),
        retry_at: Timestamp(5),
        error: "e".into(),
        expires: Timestamp(6),
        renew_at: Timestamp(7),
        window_at: Timestamp(8),
        tls_challenge: "09".into(),
    }
}

pub(super) fn full_places() -> StandalonePlaces {
    let place = |refused: &str| StandalonePlace {
        name: "tool".into(),
        network: "net".into(),
        addrs: vec!["10.1.0.9".parse().unwrap()],
        refused: refused.into(),
        aliases: vec!["also".into()],
    };
    [("c".into(), place("")), ("d".into(), place("because"))].into()
}

fn full_floating_status() -> FloatingStatus {
    FloatingStatus { is_held: true, is_releasing: true, obstacle: "down".into(), conflict: "mac".into() }
}

pub(super) fn full_listeners() -> BTreeSet<Listener> {
    [Listener { protocol: Protocol::Udp, port: 53, addr: "192.0.2.2".parse().unwrap() }].into()
}

pub(super) fn full_node() -> Node {
    let mut node = swarm_types::node::Node { id: "n".into(), role: Role::Manager, ..Node::default() };
    node.spec.role = Role::Manager;
    node.spec.availability = Availability::Drain;
    node.status.state = NodeState::Down;
    node.status.since = Timestamp(4);
    node.status.reason = NodeReason::Left;
    node.description.missing_controllers = vec!["pids".into()];
    (node.description.version, node.description.allows_host_access) =
        (swarm_types::cluster::version::Version(1), true);
    node.description.is_shutting_down = true;
    node.description.disk_error = "I/O error".into();
    node.description.disk_pressure = "0 MB of 40 MB free".into();
    node.description.host_reserve.memory_bytes = 1 << 29;
    let report = directory::PathReport {
        has_files: true,
        is_shared: true,
        identity: 7,
        is_volatile: true,
        file_system: 8,
    };
    node.directories = [(
        "/srv".into(),
        directory::DirectoryCopy { report, origin: directory::Origin::Copied, filled_on: 9 },
    )]
    .into();
    node.outdated_tags = [("web:1".into(), "sha256:aa".into())].into();
    node.description.generic = [("gpu".into(), 4)].into();
    node.description.named_resources = [NamedResource { kind: "gpu".into(), name: "GPU-1".into() }].into();
    node.description.metrics_addr = Some("[::]:9323".parse().unwrap());
    node.standalone = full_places();
    node.manager = Some(ManagerMembership { raft_id: 7, addr: "a:1".into() });
    node.removed_volumes = [("data".into(), 7)].into();
    (node.index, node.entry) = (65_000, vec!["10.255.0.3".parse().unwrap()]);
    node.description.network = NetworkDescription {
        keys: vec!["k1".into(), "k2".into()],
        tunnel_port: 4790,
        encryption: "user space".into(),
        data_addr: Some("192.0.2.1".parse().unwrap()),
        mtu: 9000,
        site: [(SiteKind::Resolver, "10.0.0.2/32"), (SiteKind::Route, "fd00::/48")]
            .map(|(kind, net)| SitePrefix { kind, net: net.parse().unwrap() })
            .to_vec(),
        standalone: vec![StandaloneRequest {
            id: "c".into(),
            name: "tool".into(),
            network: "back".into(),
            addrs: vec!["10.1.0.9".parse().unwrap()],
            aliases: vec!["also".into()],
        }],
        configs: [(
            "rack".into(),
            NetworkConfig { subnets: vec![full_subnet()], options: [("o".into(), "p".into())].into() },
        )]
        .into(),
        host_addrs: vec!["192.0.2.1".parse().unwrap(), "2001:db8::1".parse().unwrap()],
        listeners: full_listeners(),
        floating: [([192, 0, 2, 50].into(), full_floating_status())].into(),
    };
    node
}

pub(super) fn full_subnet() -> SubnetSpec {
    SubnetSpec {
        subnet: "10.1.0.0/24".parse().unwrap(),
        gateway: Some("10.1.0.9".parse().unwrap()),
        range: Some("10.1.0.128/25".parse().unwrap()),
        reserved: [("printer".into(), "10.1.0.200".parse().unwrap())].into(),
    }
}

pub(super) fn full_alerts() -> Alerts {
    let alert = Alert {
        name: "web".into(),
        text: "1 of 2 tasks run".into(),
        since: Timestamp(4),
        ended: Timestamp(5),
        unsent: ["ops".into()].into(),
        informed: ["ops".into(), "mail".into()].into(),
    };
    let receiver =
        Receiver { format: MessageFormat::Mail, url: "mailto:a@b.c".into(), smtp: "smtp://b.c".into() };
    Alerts {
        all: [(AlertKey { kind: AlertKind::TasksMissing, subject: "s".into() }, alert)].into(),
        receivers: [("ops".into(), receiver)].into(),
        silences: [("db".into(), Timestamp(6))].into(),
        troubles: [("ops".into(), Trouble { text: "gone".into(), since: Timestamp(7), refused: 8 })].into(),
        last_outage: Some(swarm_types::alert::Outage { began: Timestamp(9), ended: Timestamp(10) }),
    }
}

pub(super) fn full_directory() -> directory::Directory {
    let replica = |slot| directory::Replica { service: "db".into(), slot };
    let home = |node| directory::Home {
        node,
        node_name: "w1".into(),
        since: Timestamp(2),
        is_written: true,
        has_changed: true,
    };
    let homes = [(replica(1), home(Some("n".into()))), (replica(2), home(None))].into();
    directory::Directory { surveyed_at: Timestamp(3), homes, may_start_empty: true }
}

pub(super) fn full_rebalancing() -> swarm_types::cluster::rebalancing::Rebalancing {
    let failure = swarm_types::cluster::rebalancing::FailedMove { at: Timestamp(2), text: "failed".into() };
    swarm_types::cluster::rebalancing::Rebalancing {
        is_requested: true,
        requested_at: Timestamp(1),
        services: ["a".into()].into(),
        failures: [("b".into(), failure)].into(),
    }
}

pub(super) fn web_access() -> swarm_types::web::WebAccess {
    use swarm_types::web::{Login, LoginKind, WebAccess};
    let login = |kind| Login {
        user: "alice".into(),
        rights: "operator,no-exec,stack=shop".parse().unwrap(),
        kind,
        digest: "d".into(),
        created: Timestamp(3),
        expires: Timestamp(4),
        address: "192.0.2.9".into(),
    };
    let kinds = [
        LoginKind::Invitation,
        LoginKind::Invited,
        LoginKind::Sso { subject: "17".into(), aliases: vec!["sso:al".into()] },
    ];
    WebAccess {
        logins: kinds.map(|kind| (kind.as_str().to_owned(), login(kind))).into(),
        provider: Some(swarm_types::web::sso::Provider {
            issuer: "https://id.example".into(),
            client_id: "i".into(),
            client_secret: "s".into(),
            roots_pem: "r".into(),
            scopes: vec!["o".into()],
            groups_claim: "g".into(),
            rules: vec!["group=ops,role=viewer".parse().unwrap()],
            trust_email: Some(true),
            no_groups_scope: Some(true),
        }),
        site: "s ops.example".into(),
        blocked: [("mal@example.com".into(), "18".into())].into(),
    }
}
