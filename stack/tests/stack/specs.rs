//! Conversion of a project to specs for the cluster.

use std::time::Duration;

use swarm_stack::{Specs, StackService, StackSpec, specs};
use swarm_types::container::health::HealthTest;
use swarm_types::container::{ContainerNetwork, MountKind};
use swarm_types::data::DataKind;
use swarm_types::network::NetworkDriver;
use swarm_types::network::endpoint::PublishMode;
use swarm_types::service::{DependencyCondition, Mode};
use swarm_types::task::policy::{FailureAction, RestartCondition};

use super::{Machine, lines};

impl Machine {
    pub(crate) fn specs(&self) -> Specs {
        let loaded = self.load(&["compose.yaml"]);
        assert!(loaded.project.is_some(), "{}", lines(&loaded.errors));
        specs(&loaded, "shop", self)
    }
    pub(crate) fn stack(&self) -> StackSpec {
        let specs = self.specs();
        specs.stack.unwrap_or_else(|| panic!("{}", lines(&specs.errors)))
    }
}

/// Returns the stack of one file.
pub(crate) fn stack(text: &str) -> StackSpec {
    Machine::new(text).stack()
}

fn service<'a>(stack: &'a StackSpec, name: &str) -> &'a StackService {
    stack.services.iter().find(|service| service.spec.annotations.name == name).expect(name)
}

#[test]
fn all_has_the_stacks_name_and_label() {
    let text = "
services:
  web:
    image: nginx:1.27
    networks: {front: {aliases: [www]}, other: }
    container_name: shop-web
    volumes: [data:/data, cache:/cache]
    secrets: [key]
    configs: [{source: site, target: /etc/site, mode: 0440, uid: \"101\"}]
  db: {image: postgres}
networks: {front: , other: {external: true, name: proxy}}
volumes: {data: , cache: {name: own-name}}
secrets: {key: {file: key.txt}}
configs: {site: {content: hello}}
";
    let stack = Machine::new(text).file("/app/key.txt", "hunter2").stack();
    let names = |networks: &[swarm_types::network::NetworkSpec]| {
        networks.iter().map(|network| network.annotations.name.clone()).collect::<Vec<_>>()
    };
    assert_eq!(names(&stack.networks), ["shop_front", "shop_default"]);
    assert_eq!(stack.networks[0].driver, NetworkDriver::Overlay);
    let volumes: Vec<&str> = stack.volumes.iter().map(|volume| volume.annotations.name.as_str()).collect();
    assert_eq!(volumes, ["own-name", "shop_data"]);
    let data: Vec<_> = stack
        .data
        .iter()
        .map(|(kind, spec)| (*kind, spec.annotations.name.as_str(), &*spec.content.0))
        .collect();
    assert_eq!(
        data,
        [(DataKind::Secret, "shop_key", b"hunter2".as_slice()), (DataKind::Config, "shop_site", b"hello")]
    );
    let web = service(&stack, "shop_web");
    assert_eq!(web.networks, ["shop_front", "proxy"]);
    assert_eq!(web.spec.task.networks[0].aliases, ["web", "shop-web", "www"]);
    let labels = &web.spec.annotations.labels;
    assert_eq!(labels["com.docker.stack.namespace"], "shop");
    assert_eq!(labels["com.docker.stack.image"], "nginx:1.27");
    let container = &web.spec.task.container;
    assert_eq!(container.labels["com.docker.stack.namespace"], "shop");
    let paths: Vec<String> = container.data.iter().map(swarm_types::data::DataReference::path).collect();
    assert_eq!(paths, ["/run/secrets/key", "/etc/site"]);
    assert_eq!((container.data[1].uid, container.data[1].mode), (101, 0o440));
    let mounts: Vec<&str> = container.mounts.iter().map(|mount| mount.source.as_str()).collect();
    assert_eq!(mounts, ["shop_data", "own-name"]);
    assert_eq!(service(&stack, "shop_db").networks, ["shop_default"]);
}

#[test]
fn profile_and_labels_are_read() {
    let stack = stack(
        "
services:
  web:
    image: nginx
    security_opt: [\"apparmor:web\", \"label=level:s0:c1,c2\"]
    volumes: [\"/a:/a:ro,Z\", \"/b:/b\"]
",
    );
    let labels = &service(&stack, "shop_web").spec.task.container.privileges.labels;
    assert_eq!(labels.options(), ["apparmor=web", "label=level:s0:c1,c2"]);
    let relabel: Vec<_> =
        labels.relabel.iter().map(|(source, how)| (source.as_str(), how.as_str())).collect();
    assert_eq!(relabel, [("/a", "Z")]);
}

#[test]
fn how_a_service_runs() {
    let stack = stack(
        "
services:
  web:
    image: nginx
    entrypoint: [sh, -c]
    command: exec nginx
    environment: {A: 1, EMPTY: \"\"}
    ports: [\"8080:80\", {target: 53, published: 53, protocol: udp, mode: host}, \"127.0.0.1:9:9\"]
    healthcheck: {test: curl localhost, interval: 5s, retries: 2}
    ulimits: {nofile: 1024, core: -1}
    cap_add: [net_admin]
    security_opt: [no-new-privileges:true]
    shm_size: 128m
    cpu_shares: 512
    init: true
    stop_grace_period: 1m
    tmpfs: /run:size=1m,exec,uid=1000
    dns: 1.1.1.1
    extra_hosts: [db:10.0.0.2]
    mem_limit: 64m
    deploy:
      replicas: 3
      update_config: {parallelism: 0, failure_action: rollback, max_failure_ratio: 0.25}
      rollback_config: {parallelism: 2}
      restart_policy: {condition: on-failure, max_attempts: 3, x-max_delay: 2m}
      placement: {constraints: [node.role==worker], preferences: [spread: node.labels.zone], max_replicas_per_node: 2}
      resources: {reservations: {cpus: 0.5, generic_resources: [discrete_resource_spec: {kind: gpu, value: 2}]}}
",
    );
    let web = &service(&stack, "shop_web").spec;
    let (task, container) = (&web.task, &web.task.container);
    assert_eq!(
        (container.entrypoint.join(" "), container.args.join(" ")),
        ("sh -c".into(), "exec nginx".into())
    );
    assert_eq!(container.env, ["A=1", "EMPTY="]);
    assert_eq!(task.restart.max_delay, Some(Duration::from_secs(120)));
    assert_eq!(web.mode, Mode::Replicated { replicas: 3 });
    let ports = &web.endpoint.ports;
    assert_eq!((ports[0].published, ports[0].target, ports[1].mode), (8080, 80, PublishMode::Host));
    assert_eq!(ports[2].host_ip, Some([127, 0, 0, 1].into()));
    assert_eq!(container.health.test, HealthTest::Shell("curl localhost".into()));
    assert_eq!((container.health.interval, container.health.retries), (Duration::from_secs(5), 2));
    let limits: Vec<_> = container.ulimits.iter().map(|limit| (limit.name.as_str(), limit.soft)).collect();
    assert_eq!(limits, [("core", u64::MAX), ("nofile", 1024)]);
    assert_eq!(container.privileges.cap_add, ["CAP_NET_ADMIN"]);
    assert!(container.privileges.no_new_privileges && container.init);
    assert_eq!((container.shm_bytes, container.cpu_shares), (128 << 20, 512));
    let options = vec!["exec".into(), "uid=1000".into()];
    assert_eq!(container.mounts[0].kind, MountKind::Tmpfs { size_bytes: 1_048_576, mode: 0, options });
    assert_eq!((web.update.parallelism, web.update.failure_action), (0, FailureAction::Rollback));
    assert_eq!(
        (web.update.max_failure_permille, web.rollback.map(|policy| policy.parallelism)),
        (250, Some(2))
    );
    assert_eq!((task.restart.condition, task.restart.max_attempts), (RestartCondition::OnFailure, 3));
    assert_eq!((task.placement.constraints.len(), task.placement.max_replicas_per_node), (1, 2));
    assert_eq!(task.placement.spread[0].to_string(), "node.labels.zone");
    assert_eq!(
        (task.resources.limits.memory_bytes, task.resources.reservations.nano_cpus),
        (64 << 20, 500_000_000)
    );
    assert_eq!(task.generic["gpu"], 2);
}

#[test]
fn a_step_before_a_release_has_commands_and_a_time_limit() {
    let file = |step: &str| format!("services:\n  web:\n    image: web\n    x-pre_deploy: {step}\n");
    let stack = stack(&file("{command: migrate --all, timeout: 10m, on_rollback: [undo, a b]}"));
    let step = service(&stack, "shop_web").spec.pre_deploy.as_deref().unwrap();
    assert_eq!(step.command, ["migrate", "--all"]);
    assert_eq!(step.on_rollback, ["undo", "a b"]);
    assert_eq!(step.timeout, Duration::from_secs(600));
    for (step, error) in [
        ("migrate", "expected a mapping"),
        ("{timeout: 1m}", "the command is empty"),
        ("{command: a, timeout: soon}", "expected a duration"),
        ("{command: a && b}", "not run by a shell"),
        ("{command: a, privileged: true}", "unknown key `privileged`"),
    ] {
        let errors = lines(&Machine::new(&file(step)).specs().errors);
        assert!(errors.contains(error), "{step}: {errors}");
    }
}

#[test]
fn what_others_wait_for_is_not_started_again() {
    let stack = stack(
        "
services:
  web: {image: web, depends_on: {migrate: {condition: service_completed_successfully}, db: {condition: service_healthy}}}
  migrate: {image: web, restart: always}
  db: {image: postgres}
  once: {image: web, deploy: {mode: replicated-job, replicas: 2}}
",
    );
    let restart = |name: &str| service(&stack, name).spec.task.restart.condition;
    assert_eq!(restart("shop_migrate"), RestartCondition::OnFailure);
    assert_eq!(restart("shop_db"), RestartCondition::Any);
    assert_eq!(restart("shop_once"), RestartCondition::OnFailure);
    let waits: Vec<_> = service(&stack, "shop_web")
        .spec
        .depends_on
        .iter()
        .map(|d| (d.service.as_str(), d.condition))
        .collect();
    assert_eq!(
        waits,
        [("shop_db", DependencyCondition::Running), ("shop_migrate", DependencyCondition::Completed)]
    );
}

#[test]
fn networks_of_the_node() {
    let stack = stack(
        "
services:
  a: {image: x, network_mode: host}
  b: {image: x, networks: [outside]}
  c: {image: x, network_mode: none}
  d: {image: x, networks: [host]}
networks: {outside: {external: true, name: host}, host: {external: true}}
",
    );
    let network = |name: &str| service(&stack, name).spec.task.container.network;
    assert_eq!((network("shop_a"), network("shop_b")), (ContainerNetwork::Host, ContainerNetwork::Host));
    assert_eq!((network("shop_c"), network("shop_d")), (ContainerNetwork::Loopback, ContainerNetwork::Host));
    assert!(stack.networks.is_empty() && stack.external.is_empty());
}

#[test]
fn services_without_networks_take_the_default_one() {
    let stack = stack("services: {a: {image: x}}\nnetworks: {default: {external: true, name: host}}\n");
    assert_eq!(service(&stack, "shop_a").spec.task.container.network, ContainerNetwork::Host);
    assert!(stack.networks.is_empty() && stack.external.is_empty());
}

#[test]
fn a_network_that_is_too_small_for_its_services_is_named() {
    let warnings = |replicas: u32, rest: &str| {
        let text = format!("services: {{a: {{image: x, deploy: {{replicas: {replicas}}}}}}}\n{rest}");
        lines(&Machine::new(&text).specs().warnings)
    };
    assert!(warnings(253, "").contains("network shop_default needs 254 addresses"), "{}", warnings(253, ""));
    assert!(!warnings(252, "").contains("addresses"));
    let subnet = "networks: {default: {ipam: {config: [{subnet: 10.128.0.0/16}]}}}\n";
    assert!(!warnings(253, subnet).contains("addresses"));
}

#[test]
fn a_stack_may_have_secrets_and_configs_only() {
    let stack = stack("secrets: {old: {external: true}}\nconfigs: {site: {content: hello}}\n");
    assert_eq!((stack.services.len(), stack.data.len(), stack.external.len()), (0, 1, 1));
}

/// A missing folder is created for the short form, but not in place of a file.
#[test]
fn folders_are_created_on_nodes() {
    let text = "services: {a: {image: x, volumes: [./data:/data, ./my.cnf:/my.cnf, /run/docker.sock:/s, \
                {type: bind, source: /b, target: /b}]}}\n";
    let stack = Machine::new(text).file("/app/my.cnf", "x").stack();
    let is_made = |mount: &swarm_types::container::Mount| {
        matches!(mount.kind, MountKind::Bind { make_source: true, .. }).then(|| mount.source.clone())
    };
    let mounts = &service(&stack, "shop_a").spec.task.container.mounts;
    assert_eq!(mounts.iter().filter_map(is_made).collect::<Vec<_>>(), ["/app/data"]);
}

#[test]
fn what_docker_takes() {
    let machine = Machine::new(
        "
services:
  a:
    image: x
    environment: [A=1, NOPE]
    secrets: [{source: key, pinned: true}]
    deploy: {placement: {preferences: [{spread: node.hostname}, {spread: node.labels.zone}, {spread: zone}]}}
secrets: {key: {external: true}}
",
    );
    let stack = machine.stack();
    let task = &service(&stack, "shop_a").spec.task;
    assert_eq!(task.container.env, ["A=1", "NOPE"], "a name alone removes the image's variable");
    assert!(task.container.data[0].is_pinned);
    let spread: Vec<String> = task.placement.spread.iter().map(ToString::to_string).collect();
    assert_eq!(spread, ["node.labels.zone"]);
    let warnings = lines(&machine.specs().warnings);
    assert!(
        warnings.contains("preferences: `zone` has no effect") && !warnings.contains("hostname"),
        "{warnings}"
    );
}

#[test]
fn what_cannot_be_kept_is_told_with_its_place() {
    let machine = Machine::new(
        "
services:
  web:
    build: .
  api:
    image: x
    secrets: [gone]
  log:
    image: x
    mem_limit: 1k
    logging: {driver: splunk, options: {splunk-url: https://x}}
    extra_hosts: [\"host.docker.internal:host-gateway\"]
    security_opt: [systempaths:unconfined]
networks:
  default: {driver: bridge}
  unused: {}
secrets: {gone: {file: nowhere.txt}}
",
    );
    let specs = machine.specs();
    assert!(specs.stack.is_none());
    let (errors, warnings) = (lines(&specs.errors), lines(&specs.warnings));
    for part in [
        "compose.yaml:4:5: service web: `build` needs an image that nodes can pull: add `image: REGISTRY/shop/web:1`, then run \
         `docker compose build --push web`",
        "service log: invalid limit-memory: must be at least 4MiB",
        "secret gone: read /app/nowhere.txt: no such file",
    ] {
        assert!(errors.contains(part), "{part}\n---\n{errors}");
    }
    for part in [
        "network default: `driver: bridge` would only connect tasks on the same node",
        "network unused: no service uses it",
        "service log: logging: `splunk`: use json-file",
        "service log: security_opt: `systempaths:unconfined` has no effect",
    ] {
        assert!(warnings.contains(part), "{part}\n---\n{warnings}");
    }
}

#[test]
fn a_secret_may_come_from_a_variable_of_the_file_beside() {
    let stack = Machine::new("services: {a: {image: x, secrets: [s]}}\nsecrets: {s: {environment: TOKEN}}\n")
        .file("/app/.env", "TOKEN=abc\n")
        .stack();
    assert_eq!(&*stack.data[0].1.content.0, b"abc");
}

#[test]
fn names_of_stacks() {
    for good in ["shop", "my-shop_2", "2"] {
        assert_eq!(swarm_stack::valid_name(good), Ok(()), "{good}");
    }
    for bad in ["", "a b", "-a", "a.b", "'a'", "ä", &"a".repeat(51)] {
        assert!(swarm_stack::valid_name(bad).unwrap_err().starts_with("invalid stack name"), "{bad}");
    }
}

#[test]
fn a_volume_of_each_task_is_made_by_its_node() {
    let text = "
services: {db: {image: postgres, volumes: [data:/data]}}
volumes: {data: {name: '{{.Service.Name}}-{{.Task.Slot}}-data', driver_opts: {type: nfs, device: ':/x', o: addr=1.2.3.4}}}
";
    let stack = stack(text);
    assert_eq!(stack.volumes, []);
    let mount = &service(&stack, "shop_db").spec.task.container.mounts[0];
    assert_eq!(mount.source, "{{.Service.Name}}-{{.Task.Slot}}-data");
    let MountKind::Volume(volume) = &mount.kind else { panic!("{mount:?}") };
    assert_eq!((&*volume.options["device"], &*volume.labels["com.docker.stack.namespace"]), (":/x", "shop"));
}

#[test]
fn keys_for_snapshots_without_an_effect_are_named() {
    for (keys, expected) in [
        ("x-standby: 2", "x-standby: expected 0 or 1"),
        ("x-snapshots: [a]", "x-snapshots: expected false or true"),
        ("x-standby: 0", "does not disable it"),
        ("x-standby: 1, external: true", "`x-standby` has no effect on an external volume"),
        ("x-snapshots: true, driver_opts: {type: tmpfs, device: tmpfs}", "not on a mounted file system"),
    ] {
        let text = format!(
            "services: {{db: {{image: db, volumes: ['data:/data']}}}}\nvolumes: {{data: {{{keys}}}}}"
        );
        let specs = Machine::new(&text).specs();
        let messages = format!("{}{}", lines(&specs.errors), lines(&specs.warnings));
        assert!(messages.contains(expected), "{keys}: {messages}");
    }
}

#[test]
fn backups_of_a_volume() {
    let backup = |labels: &str, text: &str| {
        let machine = Machine::new(&format!(
            "services: {{db: {{image: db, volumes: ['data:/data'], labels: {{{labels}}}}}}}\nvolumes: {{data: {{{text}}}}}"
        ));
        let specs = machine.specs();
        let Some(stack) = specs.stack else { return lines(&specs.errors) };
        let Some(policy) = &stack.volumes[0].backup else { return lines(&specs.warnings) };
        let schedule = policy.schedule.as_ref().map_or_else(|| "off".into(), ToString::to_string);
        format!("{schedule} {} {} {}", policy.keep, policy.method.as_str(), lines(&specs.warnings))
    };
    assert_eq!(backup("", "x-backup: daily"), "daily 7d,4w,6m freeze ");
    assert_eq!(backup("", "x-backup: off"), "off 7d,4w,6m freeze ");
    let long = "x-backup: {schedule: '0 2 * * *', keep: 3d, dump: pg_dump app}";
    assert_eq!(backup("", long), "0 2 * * * 3d dump ");
    let stop = "docker-volume-backup.stop-during-backup: 'true'";
    assert_eq!(backup(stop, "x-backup: weekly"), "weekly 7d,4w,6m stop ");
    assert_eq!(backup(stop, long), "0 2 * * * 3d dump ", "the key is more precise");
    let schedule = "docker-volume-backup.stop-during-backup: service1";
    assert_eq!(
        backup(schedule, "x-backup: daily"),
        "daily 7d,4w,6m stop ",
        "each volume has its own schedule"
    );
    assert_eq!(backup(schedule, "x-backup: {method: freeze}"), "off 7d,4w,6m freeze ");
    let for_good = backup("docker-volume-backup.stop-during-backup-no-restart: 'true'", "x-backup: daily");
    assert!(for_good.contains("has no effect: tasks always start again"), "{for_good}");
    assert!(backup(stop, "").contains("has no effect without `x-backup: daily`"), "{}", backup(stop, ""));
    let pre = "docker-volume-backup.archive-pre: x, docker-volume-backup.exec-label: db";
    assert_eq!(backup(pre, "x-backup: daily"), "daily 7d,4w,6m freeze ");
    assert!(backup(pre, long).contains("`docker-volume-backup.archive-pre` has no effect: with `dump`"));
    let odd = backup("docker-volume-backup.archive-before: x", "x-backup: daily");
    assert!(
        odd.contains("`docker-volume-backup.archive-before` has no effect: there is no such label"),
        "{odd}"
    );
    assert!(backup("", "x-backup: often").contains("x-backup: invalid schedule `often`"));
    assert!(backup("", "x-backup: {every: 1d}").contains("unknown key `every`"));
    assert!(backup("", "x-backup: [daily]").contains("expected a schedule"));
}

#[test]
fn a_service_with_a_schedule_is_a_job() {
    let specs =
        |text: &str| Machine::new(&format!("services: {{dump: {{image: app, x-schedule: {text}}}}}")).specs();
    let spec = |text: &str| service(&specs(text).stack.unwrap(), "shop_dump").spec.clone();
    let short = spec("'@daily'");
    assert_eq!(short.mode, Mode::ReplicatedJob { completions: 1, concurrent: 1 });
    assert_eq!(short.task.restart.condition, RestartCondition::None);
    assert_eq!(short.schedule.unwrap().times.to_string(), "0 0 * * *");
    let long =
        spec("{cron: '30 2 * * *', time_zone: Europe/Berlin, overlap: replace, history: 2, timeout: 1m}");
    let long = long.schedule.unwrap();
    assert_eq!(long.times.to_string(), "CRON_TZ=Europe/Berlin 30 2 * * *");
    assert_eq!((long.overlap.as_str(), long.history, long.timeout), ("replace", 2, Duration::from_secs(60)));
    assert!(lines(&specs("{cron: hourly, zone: UTC}").errors).contains("x-schedule: unknown key `zone`"));
    assert!(lines(&specs("{cron: hourly, history: 0}").errors).contains("1 to 100 runs"));
}

#[test]
fn a_login_service_of_the_same_file_gets_its_name_in_the_cluster() {
    let domains = "['a.example,forward-auth=http://sso:9091/x', 'b.example,forward-auth=http://other']";
    let machine = Machine::new(&format!(
        "services: {{sso: {{image: sso}}, web: {{image: nginx, x-domains: {domains}}}}}"
    ));
    let stack = machine.specs().stack.unwrap();
    let domains = &service(&stack, "shop_web").spec.domains;
    assert_eq!(domains[0].with_rules(), "a.example,forward-auth=http://shop_sso:9091/x");
    assert_eq!(domains[1].with_rules(), "b.example,forward-auth=http://other/");
}

#[test]
fn domains_of_a_service() {
    let domains = |text: &str| {
        let machine = Machine::new(&format!("services: {{web: {{image: nginx, x-domains: {text}}}}}"));
        let specs = machine.specs();
        match specs.stack {
            Some(stack) => {
                let domains = &service(&stack, "shop_web").spec.domains;
                domains.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
            }
            None => lines(&specs.errors),
        }
    };
    assert_eq!(
        domains("[App.example.com, \"example.com/api:9000\"]"),
        "app.example.com example.com/api:9000"
    );
    assert_eq!(domains("app.example.com"), "app.example.com");
    assert_eq!(domains(""), "", "no value, no domain");
    assert!(domains("[10.0.0.1]").contains("x-domains: `10.0.0.1` is an IP address"));
    assert!(domains("[{name: a}]").contains("expected a name, or a list of names"));
    assert!(domains("[a.example, a.example]").contains("a.example is given twice"));
}

#[test]
fn mistakes_of_real_files_name_the_remedy() {
    let errors = |services: &str| lines(&Machine::new(&format!("services: {{{services}}}")).specs().errors);
    let split = errors("web: {image: a, x-domains: [a.test,compress]}");
    assert!(split.contains("`compress` is an option, and YAML splits lists at commas"), "{split}");
    assert_eq!(errors("web: {image: a, x-domains: ['a.test,compress', intranet]}"), "");
    let dot = errors("wazuh.manager: {image: a}");
    assert!(dot.contains("rename it to wazuh-manager, and add wazuh.manager to its `aliases`"), "{dot}");
}

#[test]
fn an_empty_name_is_the_default_one() {
    let stack =
        stack("services: {web: {image: a, networks: [back]}}\nnetworks: {back: {name: '${UNSET:-}'}}");
    assert_eq!(service(&stack, "shop_web").networks, ["shop_back"]);
}

#[test]
fn log_drivers_keep_their_options_and_an_unusable_one_is_a_warning() {
    for (logging, driver, options, warning) in [
        ("{driver: gelf, options: {gelf-address: 'udp://a:1', gelf-compression-level: 9}}", "gelf", 2, ""),
        ("{driver: fluentd, options: {fluentd-async: true, odd: x}}", "fluentd", 1, "`odd` has no effect"),
        ("{driver: gelf, options: {tag: a}}", "", 0, "gelf-address is required"),
    ] {
        let specs = Machine::new(&format!("services: {{a: {{image: x, logging: {logging}}}}}")).specs();
        let (warnings, stack) = (lines(&specs.warnings), specs.stack.unwrap());
        let log = &stack.services[0].spec.task.container.log;
        assert_eq!((log.name.as_str(), log.options.len()), (driver, options), "{logging}");
        assert!(warnings.contains(warning) && warnings.is_empty() == warning.is_empty(), "{warnings}");
    }
}

#[test]
fn reserved_gpus_are_generic_resources() {
    let both = "generic_resources: [discrete_resource_spec: {kind: NVIDIA-GPU, value: 1}],";
    for (other, device, expected, warning) in [
        ("", "capabilities: [gpu], driver: nvidia, count: 2", "gpu=2", ""),
        ("", "capabilities: [gpu], count: all", "gpu=1", "set `count`"),
        ("", "capabilities: [gpu], device_ids: ['0', '3']", "gpu=2", "the scheduler chooses"),
        ("", "capabilities: [tpu], count: 1", "", "has no effect"),
        (both, "capabilities: [gpu], count: all", "NVIDIA-GPU=1", ""),
    ] {
        let deploy = format!("{{resources: {{reservations: {{{other} devices: [{{{device}}}]}}}}}}");
        let specs = Machine::new(&format!("services: {{a: {{image: x, deploy: {deploy}}}}}")).specs();
        let (warnings, stack) = (lines(&specs.warnings), specs.stack.unwrap());
        let generic = &stack.services[0].spec.task.generic;
        assert_eq!(String::from_iter(generic.iter().map(|(kind, n)| format!("{kind}={n}"))), expected);
        assert!(warnings.contains(warning) && warnings.is_empty() == warning.is_empty(), "{warnings}");
    }
}
