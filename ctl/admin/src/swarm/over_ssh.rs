//! `swarmctl init --ssh` and `join --ssh`: make another machine a node, and keep the way to it in a context.

use std::sync::Arc;
use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::{Context, Contexts, Globals, local_cluster};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::ssh::Destination;
use swarm_identity::credentials::Credentials;
use swarm_proto::v1;
use swarm_types::cluster::ClusterSpec;
use swarm_types::defaults;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::unlock_key;
use crate::admin_cert;
use crate::remote::install::Programs;
use crate::remote::package::Release;
use crate::remote::{Host, look};

/// Time limit for a daemon that was just installed.
const START_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for a connection from this machine to a manager.
const REACH_LIMIT: Duration = Duration::from_secs(3);

/// Flags of `init` and `join` for another machine.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct SshFlags {
    /// Run on a remote machine, using your ssh client: check it, install swarmd there, and save a context here
    #[arg(long, value_name = "[USER@]HOST[:PORT]", help_heading = "Another machine")]
    pub(super) ssh: Option<String>,
    /// SSH option in ssh_config format, such as Port=2222 or IdentityFile=FILE; may be repeated
    #[arg(
        long = "ssh-option",
        value_name = "NAME=VALUE",
        requires = "ssh",
        allow_hyphen_values = true,
        help_heading = "Another machine"
    )]
    options: Vec<String>,
    /// Package from `cargo xtask dist` to install: a file, directory or URL [default: the binaries next to swarmctl]
    #[arg(long, value_name = "FILE", requires = "ssh", help_heading = "Another machine")]
    package: Option<String>,
    /// Continue even if the preflight checks fail
    #[arg(long, requires = "ssh", help_heading = "Another machine")]
    skip_checks: bool,
}

/// A machine whose daemon answers.
struct Prepared {
    host: Arc<Host>,
    client: Client,
    info: v1::InfoResponse,
}

impl SshFlags {
    fn destination(&self) -> Destination {
        Destination {
            host: self.ssh.clone().unwrap_or_default().trim().to_owned(),
            options: self.options.clone(),
        }
    }

    /// Looks the machine over, and installs and starts the daemon unless it belongs to a cluster already.
    async fn prepare(&self, managers: &[String], ports: look::Ports) -> Outcome<Prepared> {
        // Before anything happens there: it may be missing.
        let release = match &self.package {
            Some(place) => Some(Release::open(place).await?),
            None => None,
        };
        let host = Arc::new(Host::connect(&self.destination(), managers).await?);
        let is_member = host.facts.is_running() && state(&host).await? != "inactive";
        if !is_member {
            self.accept(&host, ports)?;
            let programs = match &release {
                Some(release) => Programs::packed(release, &host).await?,
                None => Programs::beside()?,
            };
            programs.install(&host).await?;
        }
        let (client, info) = daemon(&host).await?;
        Ok(Prepared { host, client, info })
    }

    /// Reports what is wrong with the machine, which ends the command unless the user wants to go on.
    fn accept(&self, host: &Host, ports: look::Ports) -> Outcome {
        let troubles = look::troubles(&host.facts, ports);
        if troubles.is_empty() {
            output::note(&format!("{}: preflight checks passed", host.name));
            return Ok(());
        }
        if self.skip_checks {
            output::warnings(
                &troubles.iter().map(|text| format!("{}: {text}", host.name)).collect::<Vec<_>>(),
            );
            return Ok(());
        }
        let list: String = troubles.iter().map(|text| format!("\n  - {text}")).collect();
        Err(Failure::Refused(format!(
            "{} cannot become a node yet, and nothing was changed there:{list}\nThen run the same command again.",
            host.name
        )))
    }
}

/// Returns the state of the machine's daemon in its cluster. Daemons of all versions report it.
async fn state(host: &Host) -> Outcome<String> {
    let line = format!("{} info --format '{{{{.Swarm.LocalNodeState}}}}'", look::SWARMCTL);
    Ok(host.run_as_root(&line).await?.trim().to_owned())
}

/// Connects to the machine's daemon, which may still be starting.
async fn daemon(host: &Arc<Host>) -> Outcome<(Client, v1::InfoResponse)> {
    let end = Instant::now() + START_LIMIT;
    // The socket is there before a call over ssh could fail with less useful words.
    while host.run("[ -S /run/swarmd.sock ]").await.is_err() {
        if !host.facts.has_systemd() {
            return Err(Failure::Refused(format!(
                "{0} has no systemd, so swarmd was installed but not started: start /usr/local/bin/swarmd with its init system, and run the same command again",
                host.name
            )));
        }
        if Instant::now() > end {
            return Err(Failure::Refused(format!(
                "swarmd on {} failed to start: check `journalctl -u swarmd` on that host. Then run the same command again",
                host.name
            )));
        }
        sleep(Duration::from_millis(300)).await;
    }
    let dialled = Arc::clone(host);
    let dial = move || {
        let host = Arc::clone(&dialled);
        async move { host.dial().await }
    };
    let client = Client::through(&host.name, dial).await?;
    let info = client.local().info(v1::InfoRequest {}).await.map_err(|status| {
        Failure::Refused(format!(
            "connect to swarmd on {}: {}. If its binaries are from an older version, upgrade them: --package, or `swarmctl upgrade`",
            host.name,
            status.message()
        ))
    })?;
    Ok((client, info.into_inner()))
}

/// Creates a cluster on another machine, and a context for it here.
pub(super) async fn init(flags: &SshFlags, request: v1::InitRequest, globals: &Globals) -> Outcome {
    let contexts = Contexts::open()?;
    let destination = flags.destination();
    let name = globals.context.clone().unwrap_or_else(|| context_name(&destination.host));
    check_context(&contexts, &name, &destination)?;
    let ports = ports(&request.listen_addr, request.spec.as_ref(), true);
    let Prepared { host, client, info } = flags.prepare(&[], ports).await?;
    let locks = request.spec.as_ref().and_then(|spec| spec.autolock).unwrap_or_default();
    let node = if info.state == "inactive" {
        client.local().init(request).await?.into_inner().node_id
    } else if info.is_manager {
        output::note(&format!("{}: already a manager", host.name));
        info.node_id
    } else {
        return Err(Failure::Refused(format!(
            "{} is a worker in another cluster: run `swarmctl leave` there first",
            host.name
        )));
    };
    let user = std::env::var("USER").ok().filter(|user| !user.is_empty()).unwrap_or_else(|| "admin".into());
    let request = v1::IssueAdminCertificateRequest { name: user, ..Default::default() };
    let (credentials, managers) = admin_cert::issue(request, &client).await?;
    let endpoint = reachable(&host, managers, ports.listen).await;
    let ssh = [(node.clone(), destination)].into();
    let local_cluster = endpoint.split(',').find_map(local_cluster);
    let context = Context { name: name.clone(), endpoint, local_cluster, ssh, ..Context::default() };
    keep(&contexts, context, &credentials)?;
    output::text(&format!(
        "Swarm initialized: {} ({node}) is its first manager, and the context {name} is selected here.\n\n\
         To add another machine to this swarm, run:\n\n    swarmctl join --ssh USER@HOST [--manager]\n",
        host.name
    ));
    if locks {
        let key = unlock_key::read(&client).await?;
        output::text(&format!("\n{}", unlock_key::instructions(&key, globals)));
    }
    Ok(())
}

fn ports(listen_addr: &str, cluster: Option<&v1::ClusterSpec>, is_first: bool) -> look::Ports {
    // An IPv6 address has a port only after its brackets.
    let listen = listen_addr.rsplit_once(':').filter(|(host, _)| !host.contains(':') || host.ends_with(']'));
    let listen = listen.and_then(|(_, port)| port.parse().ok()).unwrap_or(defaults::LISTEN_PORT);
    let spec = cluster.and_then(|spec| ClusterSpec::try_from(spec.clone()).ok()).unwrap_or_default();
    look::Ports { listen, data_path: spec.data_path_port, is_first }
}

fn keep(contexts: &Contexts, context: Context, credentials: &Credentials) -> Outcome {
    let name = context.name.clone();
    contexts.write(context, Some(&credentials.to_pem()))?;
    contexts.choose(Some(&name))
}

/// Refuses a name that a context of another cluster has, before anything happens on the machine.
fn check_context(contexts: &Contexts, name: &str, to: &Destination) -> Outcome {
    match contexts.read(name) {
        Ok(known) if !known.ssh.values().any(|known| known.host == to.host) => {
            Err(Failure::Refused(format!(
                "context {name} already exists: choose another name with --context NAME, or remove it with `swarmctl context rm \
             {name}`"
            )))
        }
        Ok(_) | Err(Failure::NotFound(_)) => Ok(()),
        Err(failure) => Err(failure),
    }
}

/// Returns the name of the machine without its domain and port, as the name of a context.
fn context_name(host: &str) -> String {
    let host = host.trim_start_matches("ssh://").rsplit('@').next().unwrap_or_default();
    let host = match host.rsplit_once(':') {
        Some((name, port)) if !name.contains(':') && port.parse::<u16>().is_ok() => name,
        _ => host,
    };
    let is_address = host.parse::<std::net::IpAddr>().is_ok();
    let host = if is_address { host } else { host.split('.').next().unwrap_or_default() };
    host.chars().map(|c| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '-' }).collect()
}

/// Returns the URLs of the managers, first those that this machine reaches. Their own addresses may be private ones, while
/// the one for ssh works.
async fn reachable(host: &Host, managers: Vec<String>, port: u16) -> String {
    let by_ssh = host.address().await.map(|name| format!("{name}:{port}"));
    let mut candidates = managers;
    candidates.extend(by_ssh.filter(|addr| !candidates.contains(addr)));
    let mut found = Vec::new();
    for addr in &candidates {
        if matches!(timeout(REACH_LIMIT, TcpStream::connect(addr)).await, Ok(Ok(_))) {
            found.push(addr.clone());
        }
    }
    if found.is_empty() {
        output::warnings(&[format!(
            "this machine cannot reach TCP port {port} of {}: open the port in its firewall, or run swarmctl there",
            host.name
        )]);
        found = candidates;
    }
    found.iter().map(|addr| format!("tcp://{addr}")).collect::<Vec<_>>().join(",")
}

/// Adds another machine to the cluster of the selected context.
pub(super) async fn join(
    flags: &SshFlags,
    is_manager: bool,
    mut request: v1::JoinRequest,
    globals: &Globals,
) -> Outcome {
    let cluster = Client::connect(globals).await?;
    let tokens = cluster.control().get_join_tokens(v1::GetJoinTokensRequest {}).await?.into_inner();
    let settings = cluster.control().get_cluster(v1::GetClusterRequest {}).await?.into_inner().cluster;
    let ports = ports(&request.listen_addr, settings.and_then(|cluster| cluster.spec).as_ref(), false);
    let Prepared { host, client, info } = flags.prepare(&tokens.manager_addrs, ports).await?;
    let node = if info.state == "inactive" {
        request.token = if is_manager { tokens.manager } else { tokens.worker };
        request.remote_addrs = tokens.manager_addrs;
        output::note(&format!("{}: joining", host.name));
        client.local().join(request).await?.into_inner().node_id
    } else if is_manager && !info.is_manager {
        return Err(Failure::Refused(format!(
            "{} is already a worker: `swarmctl node promote {}` makes it a manager",
            host.name, info.hostname
        )));
    } else {
        info.node_id
    };
    let entry = ready(&cluster, &host, &node, is_manager).await?;
    remember(globals, &node, flags.destination(), entry.manager.as_ref())?;
    let role = if entry.manager.is_some() { "manager" } else { "worker" };
    output::line(&format!("{} ({node}) is a {role} of this swarm.", host.name));
    let problems =
        entry.network_problems.iter().map(|problem| format!("{}: {}", problem.subject, problem.text));
    output::warnings(&problems.collect::<Vec<_>>());
    Ok(())
}

/// Waits until the node is ready, and as a manager takes part in the decisions.
async fn ready(cluster: &Client, host: &Host, node: &str, is_manager: bool) -> Outcome<v1::NodeEntry> {
    let end = Instant::now() + START_LIMIT;
    loop {
        let answer = cluster.control().get_node(v1::GetNodeRequest { reference: node.to_owned() }).await;
        let entry = answer.map(|answer| answer.into_inner().entry.unwrap_or_default());
        let state = entry.as_ref().ok().and_then(|entry| entry.node.as_ref()?.status.as_ref());
        let is_ready = state.is_some_and(|status| status.state() == v1::node_status::State::Ready);
        let manager = entry.as_ref().ok().and_then(|entry| entry.manager.as_ref());
        if is_ready && (!is_manager || manager.is_some_and(|manager| manager.leader || manager.reachable)) {
            return entry.map_err(Failure::from);
        }
        if Instant::now() > end {
            let why = match entry {
                Err(status) if status.code() == tonic::Code::NotFound => {
                    "it belongs to another cluster: run `swarmctl leave` there first".to_owned()
                }
                _ => "run `swarmctl info` there for the reason".to_owned(),
            };
            return Err(Failure::Refused(format!(
                "{} is not a ready node of this cluster: {why}",
                host.name
            )));
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// Stores the way to a node in the selected context, and its address if it is a manager.
fn remember(globals: &Globals, node: &str, to: Destination, manager: Option<&v1::ManagerStatus>) -> Outcome {
    let contexts = Contexts::open()?;
    let selected =
        globals.context().filter(|_| globals.host.is_none() && std::env::var_os("SWARM_HOST").is_none());
    let name = selected.map(|name| name.split('@').next().unwrap_or_default().to_owned());
    let Some(mut context) = name.and_then(|name| contexts.read(&name).ok()) else { return Ok(()) };
    context.ssh.insert(node.to_owned(), to);
    if let Some(manager) = manager.filter(|_| context.endpoint.contains("tcp://")) {
        let url = format!("tcp://{}", manager.addr);
        if !context.endpoint.split(',').any(|known| known == url) {
            context.endpoint += &format!(",{url}");
        }
    }
    contexts.write(context, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contexts_are_named_after_the_machine() {
        for (host, name) in [
            ("root@host1.example.com", "host1"),
            ("host1:2222", "host1"),
            ("ssh://me@host1:22", "host1"),
            ("root@10.0.0.1", "10.0.0.1"),
            ("fd00::1", "fd00--1"),
        ] {
            assert_eq!(context_name(host), name);
        }
    }

    #[test]
    fn a_context_is_replaced_only_by_the_same_machine() {
        let dir = tempfile::tempdir().unwrap();
        let contexts = Contexts::at(dir.path().to_owned());
        let to = |host: &str| Destination { host: host.into(), options: Vec::new() };
        check_context(&contexts, "prod", &to("host1")).unwrap();
        let ssh = [("n1".to_owned(), to("host1"))].into();
        let context = Context { name: "prod".into(), ssh, ..Context::default() };
        contexts.write(context, None).unwrap();
        check_context(&contexts, "prod", &to("host1")).unwrap();
        let refused = check_context(&contexts, "prod", &to("host2")).unwrap_err().to_string();
        assert!(refused.contains("--context NAME"), "{refused}");
    }
}
