//! Requests of `docker run`, which create a standalone container.

mod device;
mod device_request;
mod field;
mod isolation;
mod kernel_limit;
mod limit;
mod mount;
mod network;
mod port;
mod security;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use swarm_proto::v1;
use swarm_types::container::security_label::LabelOptions;
use swarm_types::container::user_namespace::Userns;
use swarm_types::container::{
    ContainerNetwork, ContainerSpec, DnsSettings, HOST_GATEWAY, HostName, LogDriver, Mount, Privileges,
};
use swarm_types::meta::Annotations;
use swarm_types::network::AttachmentSpec;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::valid;

use super::create::{Create, DeviceField, Host, Restart, UlimitField};
use super::{Refused, invalid};
use crate::container_setting;
use crate::standalone::restart;
use field::Sent;
pub use isolation::Joined;
pub(crate) use limit::limits_sent;
pub use limit::{cpu_limit, limits};
pub use mount::VolumesFrom;
use mount::mounts;
use network::Own;
pub use network::{DEVICE, Link, connect, disconnect};
pub use port::add_exposed;
use port::ports;
use security::Security;

/// A requested container, with references to other objects that are still to be resolved.
#[derive(Debug, Clone, PartialEq)]
pub struct Wanted {
    /// The container without its id and networks.
    pub container: v1::StandaloneContainer,
    /// Networks of the node or the cluster by name or id, each with the links to other containers on it. Without any, the
    /// container is on the default bridge.
    pub networks: BTreeMap<String, (AttachmentSpec, Vec<Link>)>,
    /// Name or id of the container whose network namespace is to be shared.
    pub network_of: Option<String>,
    /// Containers whose other namespaces are to be shared.
    pub joined: Joined,
    /// Containers whose volumes are to be mounted too.
    pub volumes_from: Vec<VolumesFrom>,
    /// Publishes all exposed ports of the image on free ports of the node.
    pub publish_all: bool,
    /// AppArmor profile and SELinux labels of the container, which nodes without these ignore.
    pub labels: LabelOptions,
    /// `Config` and `HostConfig` as sent by the client, returned by `inspect`.
    pub settings: Value,
    /// Messages for the user about settings without effect.
    pub warnings: Vec<String>,
}

/// Reads the body of `POST /containers/create`.
///
/// # Errors
/// The body is malformed, or has a setting that is not supported.
pub fn read(mut body: Value, name: &str) -> Result<Wanted, Refused> {
    network::fill(&mut body);
    let sent = Sent::read(&body);
    let mut warnings = sent.check()?;
    let settings = container_setting::of_host_config(&body)?;
    let mut create: Create = super::read(body)?;
    create.host_config.settings = settings;
    let mut wanted = create.read(name)?;
    warnings.append(&mut wanted.warnings);
    Ok(Wanted { settings: sent.into_settings(), warnings, ..wanted })
}

/// Reads the restart policy of `POST /containers/{id}/update`. Returns `None` if it stays unchanged.
///
/// # Errors
/// The policy is unknown.
pub fn restart_policy(body: Value) -> Result<Option<(v1::standalone_container::Restart, u32)>, Refused> {
    let Some(policy) = body.get("RestartPolicy").filter(|policy| !policy.is_null()) else { return Ok(None) };
    let policy: Restart = super::read(policy.clone())?;
    if policy.name.is_empty() { Ok(None) } else { policy.read().map(Some) }
}

impl Restart {
    fn read(&self) -> Result<(v1::standalone_container::Restart, u32), Refused> {
        match restart(&self.name) {
            Some(known) => Ok((known, self.maximum_retry_count)),
            None => invalid(format!("invalid restart policy: unknown policy '{}'", self.name)),
        }
    }
}

impl Host {
    fn privileges(&mut self, security: &Security) -> Privileges {
        Privileges {
            userns: if self.userns_mode == "host" { Userns::Host } else { Userns::Unset },
            no_new_privileges: security.no_new_privileges,
            no_seccomp: security.no_seccomp,
            labels: LabelOptions { relabel: mount::relabelled(&self.binds), ..security.labels.clone() },
            cap_add: std::mem::take(&mut self.cap_add),
            cap_drop: std::mem::take(&mut self.cap_drop),
            privileged: self.privileged,
            devices: std::mem::take(&mut self.devices).into_iter().map(DeviceField::read).collect(),
            host_pid: self.pid_mode == "host",
            host_ipc: self.ipc_mode == "host",
        }
    }
}

impl Create {
    fn read(mut self, name: &str) -> Result<Wanted, Refused> {
        let mut host = std::mem::take(&mut self.host_config);
        let (restart, max_restarts) = host.restart_policy.read()?;
        if host.auto_remove && restart != v1::standalone_container::Restart::No {
            return invalid("can't create 'AutoRemove' container with restart policy");
        }
        is_absolute_or_empty(&self.working_dir)?;
        let security = Security::read(&host.security_opt)?;
        let mut warnings = security.warnings.clone();
        if self.healthcheck.has_shell() && self.shell.first().is_some_and(|shell| shell != "/bin/sh") {
            warnings.push("Shell has no effect here: the health check runs in /bin/sh.".into());
        }
        let log = LogDriver { name: host.log_config.r#type.clone(), options: host.log_config.config.clone() };
        warnings.extend(swarm_types::container::syslog::warnings(&log));
        let mounts = mounts(&self, &mut host)?;
        let (own, networks) = std::mem::take(&mut self.networking_config).read(
            &host.network_mode,
            &host.links,
            &self.mac_address,
        )?;
        let (network, network_of) = match own {
            Own::Network(_) if self.network_disabled => (ContainerNetwork::Loopback, None),
            Own::Network(network) => (network, None),
            Own::Of(container) => {
                self.fits_into(&host)?;
                (ContainerNetwork::Loopback, Some(container))
            }
        };
        let volumes_from =
            host.volumes_from.iter().map(|text| VolumesFrom::read(text)).collect::<Result<_, _>>()?;
        let (limits, mut standalone) = (host.limits(), host.standalone(&self.domainname));
        let (mut isolation, joined) = host.isolation(&self.hostname)?;
        isolation.seccomp_profile.clone_from(&security.seccomp_profile);
        (standalone.isolation, standalone.kernel_limits) = (isolation, host.kernel_limits());
        standalone.disk_bytes = host.disk_bytes()?;
        standalone.check(limits.memory_bytes).map_err(|why| Refused::Invalid(why.into()))?;
        let host_ports = ports(&host.port_bindings)?;
        let (auto_remove, publish_all) = (host.auto_remove, host.publish_all_ports);
        let exposed = std::mem::take(&mut self.exposed_ports);
        let container = self.container(host, mounts, network, &security)?;
        let mut spec = TaskSpec { container, host_ports, standalone, ..TaskSpec::default() };
        spec.resources.limits = limits;
        if publish_all {
            add_exposed(&mut spec.host_ports, exposed.keys())?;
        }
        let annotations = Annotations { name: name.to_owned(), ..Annotations::default() };
        let task =
            Task { service_annotations: Arc::new(annotations), spec: Arc::new(spec), ..Task::default() };
        Ok(Wanted {
            container: v1::StandaloneContainer {
                task: Some((&task).into()),
                restart: restart.into(),
                max_restarts,
                auto_remove,
                ..v1::StandaloneContainer::default()
            },
            networks,
            network_of,
            joined,
            volumes_from,
            publish_all,
            labels: security.labels,
            settings: Value::Null,
            warnings,
        })
    }

    /// Refuses network settings of a container that shares another one's network namespace, and with it the names and
    /// ports.
    fn fits_into(&self, host: &Host) -> Result<(), Refused> {
        let conflicts = [
            ("hostname", !self.hostname.is_empty()),
            ("mac-address", !self.mac_address.is_empty()),
            ("dns", host.settings.dns != DnsSettings::default()),
            ("custom host-to-IP mapping", !host.extra_hosts.is_empty()),
            ("port publishing", !host.port_bindings.is_empty() || host.publish_all_ports),
            ("links", !host.links.is_empty()),
        ];
        match conflicts.iter().find(|(_, is_given)| *is_given) {
            None => Ok(()),
            Some((what, _)) => {
                invalid(format!("conflicting options: {what} and the container type network mode"))
            }
        }
    }

    fn container(
        self,
        mut host: Host,
        mounts: Vec<Mount>,
        network: ContainerNetwork,
        security: &Security,
    ) -> Result<ContainerSpec, Refused> {
        let privileges = host.privileges(security);
        let log = LogDriver { name: host.log_config.r#type, options: host.log_config.config };
        if !log.name.is_empty() && !swarm_types::container::log::DRIVERS.contains(&log.name.as_str()) {
            return invalid(format!("logger: no log driver named '{}' is registered", log.name));
        }
        valid::log(&log).map_err(|e| Refused::Invalid(e.to_string()))?;
        port::refuse_sources(&self.labels)?;
        Ok(ContainerSpec {
            image: self.image,
            entrypoint: self.entrypoint.unwrap_or_default().0,
            args: self.cmd.unwrap_or_default().0,
            env: self.env,
            hostname: self.hostname,
            dir: self.working_dir,
            user: self.user,
            labels: self.labels,
            mounts,
            stop_signal: self.stop_signal,
            // Docker waits without limit if the value is -1.
            stop_grace_period: self.stop_timeout.map(|seconds| match u64::try_from(seconds) {
                Ok(seconds) => Duration::from_secs(seconds),
                Err(_) => Duration::from_secs(u32::MAX.into()),
            }),
            read_only: host.readonly_rootfs,
            network,
            hosts: hosts(&host.extra_hosts)?,
            health: self.healthcheck.read()?,
            groups: host.group_add,
            tty: self.tty,
            open_stdin: self.open_stdin,
            init: host.init,
            privileges,
            ulimits: host.ulimits.into_iter().map(UlimitField::read).collect(),
            log,
            ..host.settings
        })
    }
}

fn is_absolute_or_empty(dir: &str) -> Result<(), Refused> {
    match dir.is_empty() || dir.starts_with('/') {
        true => Ok(()),
        false => {
            invalid(format!("the working directory '{dir}' is invalid, it needs to be an absolute path"))
        }
    }
}

/// Parses lines in the format `NAME:IP`.
fn hosts(lines: &[String]) -> Result<Vec<HostName>, Refused> {
    let host = |line: &String| {
        let parts = line.split_once([':', '=']);
        let addr = parts.and_then(|(name, addr)| match addr {
            "host-gateway" => Some((name, HOST_GATEWAY)),
            addr => Some((name, addr.trim_matches(['[', ']']).parse().ok()?)),
        });
        match addr {
            Some((name, ip)) => Ok(HostName { name: name.to_owned(), ip }),
            None => invalid(format!("bad format for add-host: \"{line}\"")),
        }
    };
    lines.iter().map(host).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarm_types::container::MountKind;

    use super::*;

    /// Request of Docker 28.2 for `docker run -d --name box -e X=1 -v vol:/v -v /srv:/s:ro -p 127.0.0.1:18080:80
    /// --restart on-failure:3 --network front --ip 10.0.9.7`.
    #[test]
    fn what_docker_run_sends_is_read() {
        let body = json!({
            "Hostname": "", "User": "", "AttachStdin": false, "Tty": false, "OpenStdin": false, "StdinOnce": false,
            "ExposedPorts": {"80/tcp": {}}, "Env": ["X=1"], "Cmd": ["httpd"], "Image": "busybox:1", "Volumes": {},
            "WorkingDir": "", "Entrypoint": null, "OnBuild": null, "Labels": {},
            "HostConfig": {
                "Binds": ["vol:/v", "/srv:/s:ro"], "NetworkMode": "front", "PidsLimit": 0, "Memory": 0,
                "PortBindings": {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "18080"}]},
                "RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 3}, "AutoRemove": false,
                "LogConfig": {"Type": "", "Config": {}}, "MaskedPaths": null, "ConsoleSize": [24, 80],
            },
            "NetworkingConfig": {"EndpointsConfig": {"front": {"Aliases": ["db"], "IPAMConfig": {"IPv4Address": "10.0.9.7"}}}},
        });
        let wanted = read(body, "box").unwrap();
        let place = AttachmentSpec {
            aliases: vec!["db".into()],
            addrs: vec![[10, 0, 9, 7].into()],
            ..AttachmentSpec::default()
        };
        assert_eq!(wanted.networks, BTreeMap::from([("front".to_owned(), (place, vec![]))]));
        let (task, standalone) = crate::standalone::read(wanted.container).unwrap();
        assert_eq!((standalone.restart, standalone.max_restarts), ("on-failure", 3));
        assert_eq!(task.service_annotations.name, "box");
        let [port] = task.spec.host_ports.as_slice() else { panic!("{:?}", task.spec.host_ports) };
        assert_eq!((port.target, port.published, port.host_ip), (80, 18080, Some([127, 0, 0, 1].into())));
        let makes = |kind: &MountKind| matches!(kind, MountKind::Bind { make_source: true, .. });
        let mounts = task.spec.container.mounts.iter();
        let mounts: Vec<_> = mounts.map(|m| (m.source.as_str(), m.read_only, makes(&m.kind))).collect();
        assert_eq!(mounts, [("vol", false, false), ("/srv", true, true)]);
        assert_eq!(task.spec.container.network, ContainerNetwork::Bridge);
    }

    #[test]
    fn profile_and_labels_reach_the_container() {
        let host = json!({"SecurityOpt": ["apparmor=web"], "Binds": ["/a:/a:ro,z", "db:/b:Z", "/c:/c"]});
        let wanted = read(json!({"Image": "i", "HostConfig": host}), "n").unwrap();
        let (task, _) = crate::standalone::read(wanted.container).unwrap();
        let labels = &task.spec.container.privileges.labels;
        let relabel: Vec<_> =
            labels.relabel.iter().map(|(source, how)| (source.as_str(), how.as_str())).collect();
        assert_eq!((labels.apparmor.as_str(), relabel), ("web", vec![("/a", "z"), ("db", "Z")]));
    }

    #[test]
    fn what_cannot_be_is_refused() {
        for (host, why) in [
            (json!({"RestartPolicy": {"Name": "sometimes"}}), "unknown policy"),
            (json!({"AutoRemove": true, "RestartPolicy": {"Name": "always"}}), "AutoRemove"),
            (json!({"NetworkMode": "container:x", "Dns": ["10.0.0.1"]}), "dns"),
            (json!({"NetworkMode": "container:"}), "container format"),
            (json!({"VolumesFrom": ["db:x"]}), "volumes-from"),
            (json!({"NetworkMode": "host", "Links": ["db"]}), "host type networking"),
            (json!({"Binds": ["a"]}), "volume specification"),
            (json!({"Binds": ["src/conf:/etc/conf"]}), "use absolute path"),
            (json!({"Mounts": [{"Source": "../x", "Target": "/x"}]}), "not a valid volume name"),
            (json!({"Mounts": [{"Type": "bind", "Source": "x", "Target": "/x"}]}), "must be absolute"),
            (json!({"Binds": ["data:x"]}), "must be absolute"),
            (json!({"Binds": ["/srv:/"]}), "can't be '/'"),
            (json!({"Binds": ["data:/x"], "Tmpfs": {"/x/": ""}}), "Duplicate mount point: /x"),
            (json!({"PortBindings": {"x/tcp": [{}]}}), "invalid port `x/tcp`"),
            (json!({"ExtraHosts": ["x"]}), "add-host"),
        ] {
            let refused = read(json!({"Image": "i", "HostConfig": host}), "n").unwrap_err();
            assert!(refused.to_string().contains(why), "{refused}");
        }
        let refused = read(json!({"Image": "i", "WorkingDir": "app"}), "n").unwrap_err();
        assert!(refused.to_string().contains("absolute path"), "{refused}");
    }

    #[test]
    fn what_is_of_other_containers_is_read() {
        let host = json!({"NetworkMode": "container:vpn", "VolumesFrom": ["db", "logs:ro"]});
        let wanted = read(json!({"Image": "i", "HostConfig": host}), "n").unwrap();
        assert_eq!(wanted.network_of.as_deref(), Some("vpn"));
        let from = wanted.volumes_from.iter().map(|from| (from.container.as_str(), from.read_only));
        assert_eq!(from.collect::<Vec<_>>(), [("db", false), ("logs", true)]);
        // As sent by docker-compose for `links: [db]`.
        let host = json!({"NetworkMode": "front", "Links": ["shop_db_1:db", "shop_db_1:db_1"]});
        let front = json!({"front": {"Aliases": ["web"]}});
        let body = json!({"Image": "i", "HostConfig": host, "NetworkingConfig": {"EndpointsConfig": front}});
        let wanted = read(body, "n").unwrap();
        let links =
            wanted.networks["front"].1.iter().map(|link| (link.container.as_str(), link.alias.as_str()));
        assert_eq!(links.collect::<Vec<_>>(), [("shop_db_1", "db"), ("shop_db_1", "db_1")]);
        // As sent by Docker's SDK for Python.
        let endpoints = json!({"back": null, "front": null});
        let body = json!({"Image": "i", "NetworkingConfig": {"EndpointsConfig": endpoints}});
        let wanted = read(body, "n").unwrap();
        assert_eq!(wanted.networks.keys().collect::<Vec<_>>(), ["back", "front"]);
    }

    #[test]
    fn the_default_bridge_is_named_beside_others_and_for_links() {
        let networks = |host: Value, endpoints: Value| {
            let body =
                json!({"Image": "i", "HostConfig": host, "NetworkingConfig": {"EndpointsConfig": endpoints}});
            let networks = read(body, "n").unwrap().networks;
            let shown = networks.into_iter().map(|(name, (_, links))| format!("{name} {}", links.len()));
            shown.collect::<Vec<_>>()
        };
        assert!(networks(json!({"NetworkMode": "bridge"}), json!({"bridge": {}})).is_empty());
        assert_eq!(
            networks(json!({"NetworkMode": "web"}), json!({"default": {}, "web": {}})),
            ["bridge 0", "web 0"]
        );
        assert_eq!(networks(json!({"Links": ["db:pg"]}), json!({})), ["bridge 1"]);
    }
}
