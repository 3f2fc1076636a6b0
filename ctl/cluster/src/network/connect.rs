//! `swarmctl network connect`: connects a container that belongs to no task to a network of the cluster.

use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use serde_json::json;
use swarm_ctl_base::client::{Client, on_this_machine};
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_proto::v1::{ConnectContainerRequest, ConnectContainerResponse};

/// Directory in which `ip netns` stores its namespaces.
const NAMED: &str = "/run/netns";
/// Length of the IDs that `ps` prints. A shorter number may be a process ID.
const SHORT_ID: usize = 12;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The container can belong to any engine: only its network namespace is connected. It resolves service\n\
             names through the network's gateway, which is printed, and services resolve its name. It leaves the\n\
             network when it exits.\n\
             \n\
             Examples:\n\
             \x20 swarmctl network create --attachable back\n\
             \x20 swarmctl network connect --name tool back $(docker inspect -f '{{.State.Pid}}' tool)\n\
             \x20 swarmctl network disconnect back tool"
)]
pub struct Args {
    /// Host name of the container on the network [default: derived from its program name and process ID]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Additional host name; may be repeated
    #[arg(long, value_name = "NAME")]
    alias: Vec<String>,
    /// IPv4 address of the container
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<Ipv4Addr>,
    /// IPv6 address of the container
    #[arg(long, value_name = "ADDRESS")]
    ip6: Option<Ipv6Addr>,
    /// Name or ID of the network
    #[arg(value_name = "NETWORK")]
    network: String,
    /// Name or ID of a container of `run`. For another engine: its process ID, or its network namespace as a file or a name listed by `ip netns`
    #[arg(value_name = "CONTAINER")]
    container: String,
}

pub(crate) async fn run(args: Args, client: &Client, globals: &Globals) -> Outcome {
    if find(&args.container).is_err() && is_standalone(client, globals, &args.container).await {
        return connect_standalone(args, globals).await;
    }
    let (namespace, name) = find(&args.container)?;
    let addrs = args.ip.map(|ip| ip.to_string()).into_iter().chain(args.ip6.map(|ip| ip.to_string()));
    let request = ConnectContainerRequest {
        network: args.network,
        name: args.name.unwrap_or(name),
        namespace: namespace.display().to_string(),
        addrs: addrs.collect(),
        aliases: args.alias,
    };
    let connected = ask(client, request).await?;
    connected.addrs.iter().for_each(|addr| output::line(addr));
    let ConnectContainerResponse { device, resolvers, .. } = connected;
    output::note(&format!("Its device is {device}; its DNS server is {}.", resolvers.join(", ")));
    Ok(())
}

/// True for the name or ID of a container that `run` has created on the called node.
pub(super) async fn is_standalone(client: &Client, globals: &Globals, reference: &str) -> bool {
    let is_it = |(id, name): &(String, String)| {
        name == reference || reference.len() >= SHORT_ID && id.starts_with(reference)
    };
    client.standalone_containers(globals).await.iter().any(is_it)
}

/// Connects it as `docker network connect` does, so that it stays connected when it is started again.
async fn connect_standalone(args: Args, globals: &Globals) -> Outcome {
    let aliases: Vec<String> = args.name.into_iter().chain(args.alias).collect();
    let addrs = json!({"IPv4Address": args.ip.map(|ip| ip.to_string()), "IPv6Address": args.ip6.map(|ip| ip.to_string())});
    let body =
        json!({"Container": args.container, "EndpointConfig": {"Aliases": aliases, "IPAMConfig": addrs}});
    DockerApi::new(globals)?.post(Route::new(&["networks", &args.network, "connect"]), &body).await.map(drop)
}

pub(super) async fn ask(
    client: &Client,
    request: ConnectContainerRequest,
) -> Outcome<ConnectContainerResponse> {
    on_this_machine(client.local().connect_container(request).await)
}

/// Returns the path of the selected network namespace, and a default name for the container.
fn find(container: &str) -> Outcome<(PathBuf, String)> {
    let found = if container.bytes().all(|b| b.is_ascii_digit()) {
        let process = Path::new("/proc").join(container);
        let program = fs::read_to_string(process.join("comm")).unwrap_or_default();
        (process.join("ns/net"), format!("{}-{container}", plain(program.trim())))
    } else if container.contains('/') {
        let file = Path::new(container).file_name().unwrap_or_default();
        // Resolves the directory, because the daemon has another working directory and another `/proc/self`. The last
        // component stays, because it links to a namespace, which has no path.
        let folder = Path::new(container).parent().and_then(|folder| fs::canonicalize(folder).ok());
        (folder.unwrap_or_default().join(file), plain(&file.to_string_lossy()))
    } else {
        (Path::new(NAMED).join(container), plain(container))
    };
    match found.0.is_file() {
        true => Ok(found),
        false => Err(Failure::NotFound(format!(
            "no container, process, file or network namespace `{container}` on this machine: for a container of another engine, specify the PID of one of its processes (`docker inspect -f '{{{{.State.Pid}}}}' NAME`)"
        ))),
    }
}

/// Replaces characters that are not allowed in a name.
fn plain(text: &str) -> String {
    let good = |c: char| if c.is_ascii_alphanumeric() || c == '-' || c == '_' { c } else { '-' };
    let text: String = text.chars().take(40).map(good).collect();
    match text.trim_matches(['-', '_']) {
        "" => "container".into(),
        text => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_a_process_a_file_or_a_name() {
        let own = std::process::id().to_string();
        let (namespace, name) = find(&own).unwrap();
        assert_eq!(namespace, Path::new("/proc").join(&own).join("ns/net"));
        assert!(name.ends_with(&format!("-{own}")) && name.starts_with(|c: char| c.is_ascii_alphanumeric()));
        assert_eq!(find("/proc/self/ns/net").unwrap().1, "net");
        let nobody = find("no-such-namespace").unwrap_err().to_string();
        assert!(nobody.contains("`no-such-namespace`") && nobody.contains("{{.State.Pid}}"), "{nobody}");
        assert!(find("").is_err() && find("99999999999").is_err());
    }

    #[test]
    fn names_have_what_names_may_have() {
        for (text, name) in
            [("sh", "sh"), ("(sd-pam)", "sd-pam"), ("kworker/0:1", "kworker-0-1"), ("--", "container")]
        {
            assert_eq!(plain(text), name);
        }
    }
}
