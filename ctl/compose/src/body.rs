//! Converts a service to the request that makes one of its containers.

mod field_order;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use swarm_gateway_model::request::create::{Create, Health, Host, Log, Restart, Words};
use swarm_stack::model::{Condition, Healthcheck, RestartCondition, Service};

use super::mount::{self, Content};
use super::project::Project;
use super::{device, label, limit, network};

/// Request for a container, without the labels that identify it.
#[derive(Debug, Default)]
pub(crate) struct Request {
    pub(crate) create: Create,
    /// JSON of the service's own request, in the order that [`hash`] needs.
    body: Value,
    /// Files that are written into the container before its start.
    pub(crate) files: Vec<Content>,
}

/// Converts a service. `number` counts its containers from 1.
///
/// # Errors
/// The service has a key that would change how it runs and that is not supported.
pub(crate) fn request(
    project: &Project,
    name: &str,
    service: &Service,
    number: u64,
) -> Result<Request, String> {
    if let Some(key) = unsupported(service) {
        return Err(format!(
            "service {name}: `{key}` is not supported: remove it, or install Docker's Compose plugin, which is then used instead"
        ));
    }
    let of_service = |why: String| format!("service {name}: {why}");
    let mut create = program(project, name, service);
    let ports = network::ports(service)?;
    ports.apply(&mut create);
    let host = &mut create.host_config;
    limit::apply(service, host).map_err(of_service)?;
    device::apply(service, host).map_err(of_service)?;
    let files = mount::apply(project, service, host).map_err(of_service)?;
    network::apply(project, name, service, number, &mut create).map_err(of_service)?;
    let mut body = create.to_json();
    field_order::apply(project, service, &ports, files.len(), &mut body);
    Ok(Request { create, body, files })
}

/// Returns a key that would change how the service runs, and that is not supported.
fn unsupported(service: &Service) -> Option<&'static str> {
    let keys = [
        ("provider", service.provider.is_some()),
        ("models", !service.models.is_empty()),
        ("post_start", !service.post_start.is_empty()),
        ("pre_stop", !service.pre_stop.is_empty()),
        ("use_api_socket", service.use_api_socket),
        ("credential_spec", service.credential_spec.is_some()),
        ("cpu_rt_period", service.cpu_rt_period.is_some()),
        ("cpu_rt_runtime", service.cpu_rt_runtime.is_some()),
        ("cpu_count", service.cpu_count.is_some()),
        ("cpu_percent", service.cpu_percent.is_some()),
    ];
    keys.into_iter().find(|(_, is_given)| *is_given).map(|(key, _)| key)
}

/// Returns the settings of the program.
fn program(project: &Project, name: &str, service: &Service) -> Create {
    // A name without a value removes the image's variable.
    let variable = |(name, value): (&String, &Option<String>)| match value {
        Some(value) => format!("{name}={value}"),
        None => name.clone(),
    };
    // One empty word removes the image's entrypoint.
    let entrypoint = |words: Vec<String>| Words(if words.is_empty() { vec![String::new()] } else { words });
    let mut labels = service.labels.0.clone();
    labels.insert(label::DEPENDS_ON.into(), depends_on(service));
    Create {
        image: project.image(name, service),
        attach_stdout: true,
        attach_stderr: true,
        hostname: service.hostname.clone().unwrap_or_default(),
        domainname: service.domainname.clone().unwrap_or_default(),
        user: service.user.clone().unwrap_or_default(),
        working_dir: service.working_dir.clone().unwrap_or_default(),
        stop_signal: service.stop_signal.clone().unwrap_or_default(),
        mac_address: service.mac_address.clone().unwrap_or_default(),
        tty: service.tty,
        open_stdin: service.stdin_open,
        cmd: service.command.clone().map(|command| Words(command.0)),
        entrypoint: service.entrypoint.clone().map(|command| entrypoint(command.0)),
        env: service.environment.0.iter().map(variable).collect(),
        stop_timeout: service
            .stop_grace_period
            .map(|time| i64::try_from(time.0.as_secs()).unwrap_or(i64::MAX)),
        healthcheck: service.healthcheck.as_ref().map(health).unwrap_or_default(),
        labels,
        host_config: host(service),
        ..Create::default()
    }
}

/// Returns the value of the label with the dependencies.
fn depends_on(service: &Service) -> String {
    let dependency = |(name, dependency): (&String, &swarm_stack::model::Dependency)| {
        let condition = dependency.condition.unwrap_or(Condition::Started).as_str();
        format!("{name}:{condition}:{}", dependency.restart)
    };
    service.depends_on.iter().map(dependency).collect::<Vec<_>>().join(",")
}

fn health(check: &Healthcheck) -> Health {
    if check.disable {
        return Health { test: vec!["NONE".into()], ..Health::default() };
    }
    let [interval, timeout, start_period, start_interval] =
        [check.interval, check.timeout, check.start_period, check.start_interval]
            .map(|time| time.map_or(0, |time| i64::try_from(time.0.as_nanos()).unwrap_or(i64::MAX)));
    Health {
        test: check.test.as_ref().map(|test| test.0.clone()).unwrap_or_default(),
        interval,
        timeout,
        start_period,
        start_interval,
        retries: u32::try_from(check.retries.unwrap_or_default()).unwrap_or(u32::MAX),
    }
}

/// Returns privileges, namespaces, the restart policy and the settings that stacks have in the same form.
fn host(service: &Service) -> Host {
    let log = service.logging.as_ref().map(|logging| Log {
        r#type: logging.driver.clone().unwrap_or_default(),
        config: logging.options.0.clone(),
    });
    Host {
        cap_add: service.cap_add.clone(),
        cap_drop: service.cap_drop.clone(),
        group_add: service.group_add.clone(),
        security_opt: service.security_opt.clone(),
        privileged: service.privileged,
        readonly_rootfs: service.read_only,
        annotations: service.annotations.0.clone(),
        init: service.init.is_some_and(|init| init.0),
        ipc_mode: service.ipc.clone().unwrap_or_default(),
        pid_mode: service.pid.clone().unwrap_or_default(),
        uts_mode: service.uts.clone().unwrap_or_default(),
        userns_mode: service.userns_mode.clone().unwrap_or_default(),
        cgroupns_mode: service
            .cgroup
            .as_ref()
            .or(service.cgroupns_mode.as_ref())
            .cloned()
            .unwrap_or_default(),
        cgroup_parent: service.cgroup_parent.clone().unwrap_or_default(),
        runtime: service.runtime.clone().unwrap_or_default(),
        isolation: service.isolation.clone().unwrap_or_default(),
        log_config: log.unwrap_or_default(),
        restart_policy: restart(service),
        settings: service.settings(),
        ..Host::default()
    }
}

fn restart(service: &Service) -> Restart {
    let own = service.deploy.as_ref().and_then(|deploy| deploy.restart_policy.as_ref());
    let (name, times) = match (own, service.restart.as_deref().filter(|restart| !restart.is_empty())) {
        (Some(policy), _) => {
            let name = match policy.condition {
                Some(RestartCondition::None) => "no",
                Some(RestartCondition::OnFailure) => "on-failure",
                Some(RestartCondition::Any) | None => "always",
            };
            (name, policy.max_attempts.unwrap_or_default())
        }
        (None, Some(text)) => {
            let (name, times) = text.split_once(':').unwrap_or((text, ""));
            (name, times.parse().unwrap_or_default())
        }
        (None, None) => return Restart::default(),
    };
    let name = if matches!(name, "none" | "false") { "no" } else { name };
    Restart { name: name.to_owned(), maximum_retry_count: u32::try_from(times).unwrap_or(u32::MAX) }
}

/// Returns a hash of everything that makes a container another one, apart from the content of its image.
pub(crate) fn hash(request: &Request) -> String {
    let mut body = request.body.clone();
    if let Some(labels) = body["Labels"].as_object_mut() {
        // Only the order of the start depends on it.
        labels.shift_remove(label::DEPENDS_ON);
    }
    let files: Vec<Value> = request
        .files
        .iter()
        .map(|file| json!([file.path, file.mode, file.uid, file.gid, file.text]))
        .collect();
    hex::encode(Sha256::digest(json!([body, files]).to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the request for a service of a file.
    fn made(text: &str, name: &str) -> Result<Request, String> {
        let project = Project::of(text);
        request(&project, name, &project.model.services[name], 1)
    }

    #[test]
    fn a_service_becomes_composes_request() {
        let text = "
services:
  web:
    build: .
    command: serve --port 80
    depends_on: {db: {condition: service_healthy}}
    environment: {MODE: live, HOME: null}
    ports: ['8080-8081:80', '127.0.0.1:9000:9000/udp']
    volumes: ['data:/data:ro', './site:/site', '/cache']
    networks: {front: {aliases: [shop], ipv4_address: 10.0.0.5}, default: {priority: 5}}
    restart: on-failure:3
    mem_limit: 64m
    deploy: {resources: {limits: {cpus: '0.5'}}}
    storage_opt: {size: 10G}
    healthcheck: {test: curl localhost, interval: 5s}
    secrets: [token]
    configs: [{source: page, target: /etc/page, mode: 0440}]
  db: {image: 'postgres:17'}
networks: {front: {external: true}}
volumes: {data: {}}
secrets: {token: {environment: TOKEN}}
configs: {page: {file: ./page.html}}
";
        let made = made(text, "web").unwrap();
        let host = &made.body["HostConfig"];
        for (found, expected) in [
            (&made.body["Image"], json!("shop-web")),
            (&made.body["Cmd"], json!(["serve", "--port", "80"])),
            (&made.body["Env"], json!(["HOME", "MODE=live"])),
            (&made.body["ExposedPorts"], json!({"80/tcp": {}, "9000/udp": {}})),
            (
                &made.body["Healthcheck"],
                json!({"Test": ["CMD-SHELL", "curl localhost"], "Interval": 5_000_000_000_u64}),
            ),
            (&made.body["Labels"], json!({"com.docker.compose.depends_on": "db:service_healthy:false"})),
            (
                &made.body["NetworkingConfig"]["EndpointsConfig"],
                json!({
                    "shop_default": {"Aliases": ["shop-web-1", "web"]},
                    "front": {"Aliases": ["shop-web-1", "web", "shop"], "IPAMConfig": {"IPv4Address": "10.0.0.5"}},
                }),
            ),
            (&host["NetworkMode"], json!("shop_default")),
            (
                &host["PortBindings"],
                json!({
                    "80/tcp": [{"HostIp": "", "HostPort": "8080-8081"}],
                    "9000/udp": [{"HostIp": "127.0.0.1", "HostPort": "9000"}],
                }),
            ),
            (&host["Binds"], json!(["shop_data:/data:ro", "/srv/shop/site:/site:rw"])),
            (
                &host["Mounts"],
                json!([
                    {"Type": "volume", "Target": "/cache"},
                    {"Type": "bind", "Source": "/srv/shop/page.html", "Target": "/etc/page", "ReadOnly": true},
                ]),
            ),
            (&host["RestartPolicy"], json!({"Name": "on-failure", "MaximumRetryCount": 3})),
            (&host["Memory"], json!(64 << 20)),
            (&host["NanoCpus"], json!(500_000_000)),
            (&host["StorageOpt"], json!({"size": "10G"})),
        ] {
            assert_eq!(found, &expected);
        }
        let token =
            Content { path: "/run/secrets/token".into(), mode: 0o444, uid: 0, gid: 0, text: "t0".into() };
        assert_eq!(made.files, [token]);
    }

    #[test]
    fn only_what_the_container_gets_changes_the_hash() {
        let hash = |service: &str| {
            hash(&made(&format!("services: {{db: {{image: a}}, web: {{{service}}}}}"), "web").unwrap())
        };
        let first = hash("image: a");
        for same in ["image: a, depends_on: [db]", "image: a, scale: 3", "image: a, profiles: []"] {
            assert_eq!(hash(same), first, "{same}");
        }
        for other in
            ["image: b", "image: a, command: x", "image: a, labels: [x]", "image: a, ports: ['80:80']"]
        {
            assert_ne!(hash(other), first, "{other}");
        }
    }

    /// Existing containers have this hash, and another one would recreate them.
    #[test]
    fn an_upgrade_replaces_no_container() {
        let text = "
services:
  web:
    image: a
    hostname: h
    command: serve
    entrypoint: []
    labels: {z: '1', a: '2'}
    depends_on: [db]
    expose: ['9']
    ports: ['8080-8081:80', '443:443']
    volumes: ['data:/data:ro', '/cache', {type: tmpfs, target: /t, tmpfs: {size: 1m}}]
    tmpfs: [/z, '/a:exec']
    networks: {front: {aliases: [shop], ipv4_address: 10.0.0.5}, z: {priority: 5}}
    configs: [{source: page, target: /etc/page}]
    secrets: [token]
    healthcheck: {test: 'true', interval: 5s, retries: 2}
    restart: always
    logging: {driver: local}
    cap_add: [NET_ADMIN]
    mem_limit: 64m
    cpu_shares: 512
    shm_size: 1m
    sysctls: {net.core.somaxconn: 9}
    dns: [10.0.0.9]
    ulimits: {nofile: 9}
    gpus: all
  db: {image: a}
networks: {front: {external: true}, z: {}}
volumes: {data: {}}
secrets: {token: {environment: TOKEN}}
configs: {page: {file: /srv/page.html}}
";
        let expected = "f1c5aa32ebc281d24f5253384c60cc6a175030bbb28b70e58cd955d90d6c2b82";
        assert_eq!(hash(&made(text, "web").unwrap()), expected);
    }

    #[test]
    fn a_key_that_would_be_ignored_is_refused() {
        let refused = made("services: {web: {image: a, post_start: [{command: x}]}}", "web").unwrap_err();
        assert!(refused.contains("`post_start` is not supported") && refused.contains("plugin"), "{refused}");
    }
}
