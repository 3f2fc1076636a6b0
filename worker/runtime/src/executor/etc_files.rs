//! `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf` of a container: written on the node, and mounted over those of
//! the image.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use swarm_sys::file::if_exists;
use swarm_types::container::{ContainerNetwork, DnsSettings, HOST_GATEWAY, HostName};
use swarm_worker_core::container::ContainerPlan;
use swarm_worker_shim::config::FileMount;

use crate::hosts_file::{networked_hosts, own_hosts};
use crate::resolv_conf::{NODE_SERVER, host_resolv_conf, of_host, resolv_conf, without_loopback};

/// The DNS servers of a container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum Resolvers {
    /// The DNS server of the node, at 127.0.0.11.
    #[default]
    Node,
    /// The servers of the host.
    Host,
    /// These servers.
    These(Vec<IpAddr>),
}

const FILES: [&str; 3] = ["hosts", "hostname", "resolv.conf"];

/// Directory of these files, with a subdirectory for each container.
#[derive(Debug)]
pub(super) struct EtcFiles(PathBuf);

impl EtcFiles {
    pub(super) fn open(dir: PathBuf) -> io::Result<EtcFiles> {
        fs::create_dir_all(&dir)?;
        Ok(EtcFiles(dir))
    }

    /// Writes the files of a container. `host` is the address at which it reaches this machine, and `resolvers` are its
    /// DNS servers on a network.
    pub(super) fn make(
        &self,
        id: &str,
        plan: &ContainerPlan,
        host: IpAddr,
        resolvers: Resolvers,
    ) -> io::Result<Vec<FileMount>> {
        if let ContainerNetwork::Container(other) = plan.spec.container.network {
            return Ok(self.of_other(other.as_ref(), plan));
        }
        let dir = self.0.join(id);
        fs::create_dir_all(&dir)?;
        let name = &plan.hostname;
        let names = match plan.spec.standalone.domain_name.as_str() {
            "" => name.clone(),
            domain => format!("{name}.{domain} {name}"),
        };
        let dns = &plan.spec.container.dns;
        let (mut hosts, resolv) = match plan.spec.container.network {
            ContainerNetwork::Loopback | ContainerNetwork::Bridge if plan.addrs.is_empty() => {
                (own_hosts(&names), String::new())
            }
            ContainerNetwork::Loopback | ContainerNetwork::Bridge => {
                let text = match &resolvers {
                    Resolvers::Node => resolv_conf(&host_resolv_conf(), dns),
                    Resolvers::Host => of_host(without_loopback(&host_resolv_conf()), dns),
                    Resolvers::These(all) => of_network(all, dns),
                };
                // Addresses of a container without networks are only for outgoing traffic: their IPv6 does not count.
                let has_v6 = !plan.spec.networks.is_empty() && plan.addrs.iter().any(IpAddr::is_ipv6);
                (networked_hosts(&names, &plan.addrs, has_v6), text)
            }
            // `Container` is handled above.
            ContainerNetwork::Host | ContainerNetwork::Container(_) => {
                (read("/etc/hosts")?, of_host(read("/etc/resolv.conf")?, dns))
            }
        };
        if !hosts.is_empty() && !hosts.ends_with('\n') {
            hosts.push('\n');
        }
        hosts.extend(plan.spec.container.hosts.iter().map(|line| {
            let addr = if line.ip == HOST_GATEWAY { host } else { line.ip };
            format!("{addr}\t{}\n", line.name)
        }));
        let contents = [hosts, format!("{name}\n"), resolv];
        FILES
            .into_iter()
            .zip(contents)
            .map(|(file, text)| {
                let source = dir.join(file);
                fs::write(&source, text)?;
                // All users in the container must be able to read the files, whatever the daemon's umask is.
                fs::set_permissions(&source, Permissions::from_mode(0o644))?;
                Ok(FileMount {
                    source,
                    target: format!("/etc/{file}"),
                    read_only: plan.spec.container.read_only,
                })
            })
            .collect()
    }

    /// Changes the DNS server of a container to the node, which answers at 127.0.0.11, or back to those of the host. The file
    /// stays the same one, because it is mounted.
    pub(super) fn use_node_names(&self, id: &str, dns: &DnsSettings, has_names: bool) -> io::Result<()> {
        let path = self.0.join(id).join("resolv.conf");
        if fs::read_to_string(&path)?.contains(NODE_SERVER) == has_names {
            return Ok(());
        }
        let host = host_resolv_conf();
        fs::write(
            path,
            if has_names { resolv_conf(&host, dns) } else { of_host(without_loopback(&host), dns) },
        )
    }

    /// Changes the DNS servers of a container to those of a network of the cluster, or back to the host's if there is none.
    pub(super) fn use_resolvers(&self, id: &str, dns: &DnsSettings, servers: &[IpAddr]) -> io::Result<()> {
        let path = self.0.join(id).join("resolv.conf");
        if fs::read_to_string(&path)?.contains(NODE_SERVER) {
            return Ok(());
        }
        let of_host = || of_host(without_loopback(&host_resolv_conf()), dns);
        fs::write(path, if servers.is_empty() { of_host() } else { of_network(servers, dns) })
    }

    /// Changes the addresses of these names in a container's `/etc/hosts`, which stays the same file, too.
    pub(super) fn put_hosts(&self, id: &str, hosts: &[HostName]) -> io::Result<()> {
        let path = self.0.join(id).join("hosts");
        let text = fs::read_to_string(&path)?;
        let mut lines = hosts.iter().map(|host| format!("{}\t{}", host.ip, host.name));
        // A program that reads the file while it is written could miss names.
        if lines.all(|wanted| text.lines().any(|line| line == wanted)) {
            return Ok(());
        }
        let is_new = |line: &&str| {
            let name = line.split_once('\t').map(|(_, name)| name);
            !hosts.iter().any(|host| name == Some(&host.name))
        };
        let mut text: String = text.lines().filter(is_new).map(|line| format!("{line}\n")).collect();
        text.extend(hosts.iter().map(|host| format!("{}\t{}\n", host.ip, host.name)));
        fs::write(path, text)
    }

    /// Returns the files of the container `id`, whose network this one shares.
    fn of_other(&self, id: &str, plan: &ContainerPlan) -> Vec<FileMount> {
        let mount = |file: &str| FileMount {
            source: self.0.join(id).join(file),
            target: format!("/etc/{file}"),
            read_only: plan.spec.container.read_only,
        };
        FILES.map(mount).to_vec()
    }

    /// Removes the files of a container, if it has any.
    pub(super) fn remove(&self, id: &str) -> io::Result<()> {
        if_exists(fs::remove_dir_all(self.0.join(id)))?;
        Ok(())
    }

    /// Removes the files of all containers but these.
    pub(super) fn keep_only(&self, ids: &BTreeSet<String>) -> io::Result<()> {
        for entry in fs::read_dir(&self.0)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if !ids.contains(&name) {
                self.remove(&name)?;
            }
        }
        Ok(())
    }
}

/// Reads a file of the host; a missing one is empty.
/// Returns `resolv.conf` with the servers of a network of the cluster, unless the container has its own.
fn of_network(servers: &[IpAddr], dns: &DnsSettings) -> String {
    let servers = if dns.servers.is_empty() { servers.to_vec() } else { dns.servers.clone() };
    of_host(host_resolv_conf(), &DnsSettings { servers, ..dns.clone() })
}

fn read(path: &str) -> io::Result<String> {
    Ok(if_exists(fs::read_to_string(path))?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use swarm_types::container::ContainerSpec;
    use swarm_types::network::AttachmentSpec;
    use swarm_types::task::TaskSpec;

    const HOST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

    fn plan(container: ContainerSpec) -> ContainerPlan {
        let spec = Arc::new(TaskSpec { container, ..TaskSpec::default() });
        ContainerPlan { spec, ..ContainerPlan::default() }
    }

    #[test]
    fn host_gateway_is_the_node() {
        let dir = tempfile::tempdir().unwrap();
        let files = EtcFiles::open(dir.path().join("files")).unwrap();
        let hosts = vec![HostName { name: "host.docker.internal".into(), ip: HOST_GATEWAY }];
        let plan = plan(ContainerSpec { hosts, ..ContainerSpec::default() });
        let mounts = files.make("a", &plan, HOST, Resolvers::Node).unwrap();
        let text = fs::read_to_string(&mounts[0].source).unwrap();
        assert!(text.ends_with("192.0.2.1\thost.docker.internal\n"), "{text}");
    }

    #[test]
    fn names_of_others_change_while_a_container_runs() {
        let dir = tempfile::tempdir().unwrap();
        let files = EtcFiles::open(dir.path().join("files")).unwrap();
        let host = |name: &str, last| HostName { name: name.into(), ip: [172, 17, 0, last].into() };
        let plan = plan(ContainerSpec {
            hosts: vec![host("pg", 2), host("pgadmin", 3)],
            ..ContainerSpec::default()
        });
        let mounts = files.make("a", &plan, HOST, Resolvers::Host).unwrap();
        files.put_hosts("a", &[host("pg", 9)]).unwrap();
        let text = fs::read_to_string(&mounts[0].source).unwrap();
        assert!(
            text.ends_with("172.17.0.3\tpgadmin\n172.17.0.9\tpg\n") && !text.contains("172.17.0.2"),
            "{text}"
        );
        for has_names in [true, false] {
            files.use_node_names("a", &DnsSettings::default(), has_names).unwrap();
            let text = fs::read_to_string(&mounts[2].source).unwrap();
            assert_eq!(text.starts_with(NODE_SERVER), has_names, "{text}");
        }
    }

    #[test]
    fn files_come_and_go() {
        let dir = tempfile::tempdir().unwrap();
        let files = EtcFiles::open(dir.path().join("files")).unwrap();
        let plan = ContainerPlan { hostname: "h".into(), ..ContainerPlan::default() };
        let mounts = files.make("a", &plan, HOST, Resolvers::Node).unwrap();
        assert_eq!(fs::read_to_string(&mounts[1].source).unwrap(), "h\n");
        files.make("b", &plan, HOST, Resolvers::Node).unwrap();
        files.keep_only(&["b".to_owned()].into()).unwrap();
        assert!(!mounts[0].source.exists());
        files.remove("b").unwrap();
        files.remove("b").unwrap();

        let addrs = vec!["10.0.1.5".parse().unwrap(), "fd00::5".parse().unwrap()];
        let hosts = vec![HostName { name: "db".into(), ip: [10, 0, 0, 9].into() }];
        let spec = ContainerSpec { hosts, network: ContainerNetwork::Host, ..ContainerSpec::default() };
        let more = self::plan(spec);
        let mounts = files.make("d", &more, HOST, Resolvers::Node).unwrap();
        assert!(fs::read_to_string(&mounts[0].source).unwrap().ends_with("10.0.0.9\tdb\n"));
        let plan = ContainerPlan { addrs, ..plan };
        let mounts = files.make("c", &plan, HOST, Resolvers::Node).unwrap();
        let text = fs::read_to_string(&mounts[0].source).unwrap();
        assert!(text.ends_with("10.0.1.5\th\nfd00::5\th\n") && !text.contains("localhost h"), "{text}");
        assert!(text.contains("\n::1\tip6-localhost "), "they are its way out: {text}");
        let text = fs::read_to_string(&mounts[2].source).unwrap();
        assert!(text.starts_with("nameserver 127.0.0.11\noptions "), "{text}");
    }

    #[test]
    fn localhost_is_the_programs_own_address() {
        let dir = tempfile::tempdir().unwrap();
        let files = EtcFiles::open(dir.path().join("files")).unwrap();
        let spec = Arc::new(TaskSpec { networks: vec![AttachmentSpec::default()], ..TaskSpec::default() });
        for (addrs, line) in [
            (vec!["10.0.1.5"], "::1\tip6-localhost ip6-loopback"),
            (vec!["10.0.1.5", "fd00::5"], "::1\tlocalhost ip6-localhost ip6-loopback"),
            (vec![], "::1\tip6-localhost ip6-loopback"),
        ] {
            let addrs = addrs.iter().map(|addr| addr.parse().unwrap()).collect();
            let plan = ContainerPlan { addrs, spec: spec.clone(), ..ContainerPlan::default() };
            let mounts = files.make("a", &plan, HOST, Resolvers::Node).unwrap();
            let text = fs::read_to_string(&mounts[0].source).unwrap();
            assert!(text.lines().any(|found| found == line), "{text}");
        }
    }

    #[test]
    fn everybody_in_the_container_reads_them() {
        let dir = tempfile::tempdir().unwrap();
        let files = EtcFiles::open(dir.path().join("files")).unwrap();
        let mounts = crate::testing::with_umask(0o077, || {
            files.make("a", &ContainerPlan::default(), HOST, Resolvers::Node).unwrap()
        });
        for mount in mounts {
            let mode = fs::metadata(&mount.source).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o644, "{}", mount.target);
        }
    }
}
