//! `docker network …`: networks of the called node and of its cluster.

use std::net::IpAddr;

use clap::Subcommand;
use ipnet::IpNet;
use serde_json::{Value, json};
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::inspect::{Found, InspectFlags};
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_container::image_row::short_id;
use swarm_ctl_flags::label;
use swarm_ctl_flags::standalone::{pairs, set};
use swarm_gateway_model::summary::NetworkSummary;

use super::state::deleted;

#[derive(Debug, Subcommand)]
pub enum NetworkCommand {
    /// Connect a container to a network
    Connect(ConnectArgs),
    /// Create a network on this node, or across the cluster with `-d overlay`
    Create(Box<CreateArgs>),
    /// Disconnect a container from a network
    Disconnect {
        /// Disconnect even if the network no longer exists
        #[arg(short, long)]
        force: bool,
        network: String,
        container: String,
    },
    /// Show the details of networks
    Inspect {
        #[command(flatten)]
        flags: InspectFlags,
        /// Also show the services on the network
        #[arg(short, long)]
        verbose: bool,
        #[arg(required = true, value_name = "NETWORK")]
        networks: Vec<String>,
    },
    /// List networks
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Remove unused networks
    Prune {
        /// Only networks that match: label, label! (without this label), until (created before; 24h: ago)
        #[arg(long, value_name = "KEY=VALUE")]
        filter: Vec<String>,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        force: bool,
    },
    /// Remove networks
    #[command(visible_alias = "remove")]
    Rm {
        /// Do not fail for networks that do not exist
        #[arg(short, long)]
        force: bool,
        #[arg(required = true, value_name = "NETWORK")]
        networks: Vec<String>,
    },
}

#[derive(Debug, clap::Args)]
pub struct ConnectArgs {
    /// Add a network alias for the container
    #[arg(long, value_name = "NAME")]
    alias: Vec<String>,
    /// Set a network driver option
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    driver_opt: Vec<(String, String)>,
    /// Gateway priority: the network with the highest value provides the default gateway
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    gw_priority: Option<i64>,
    /// IPv4 address of the container
    #[arg(long, value_name = "IP", default_value = "", hide_default_value = true)]
    ip: String,
    /// IPv6 address of the container
    #[arg(long, value_name = "IP", default_value = "", hide_default_value = true)]
    ip6: String,
    /// Add a link to another container: CONTAINER[:NAME]
    #[arg(long, value_name = "CONTAINER")]
    link: Vec<String>,
    /// Link-local address of the container
    #[arg(long, value_name = "IP")]
    link_local_ip: Vec<String>,
    network: String,
    container: String,
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  docker network create shop\n  docker network create -d overlay --attachable front"
)]
pub struct CreateArgs {
    /// Network driver: bridge (this node) or overlay (the cluster)
    #[arg(short, long, value_name = "DRIVER", default_value = "bridge")]
    driver: String,
    /// Allow standalone containers to attach to a cluster network
    #[arg(long)]
    attachable: bool,
    /// Create the ingress network, which carries published ports
    #[arg(long)]
    ingress: bool,
    /// Block outbound access from the network
    #[arg(long)]
    internal: bool,
    /// Enable IPv4; use =false to disable it
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    ipv4: Option<bool>,
    /// Enable IPv6
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    ipv6: Option<bool>,
    /// Subnet, e.g. 10.1.0.0/24
    #[arg(long, value_name = "SUBNET")]
    subnet: Vec<IpNet>,
    /// Gateway address for a subnet
    #[arg(long, value_name = "IP")]
    gateway: Vec<IpAddr>,
    /// Allocate container addresses from this range of a subnet
    #[arg(long, value_name = "SUBNET")]
    ip_range: Vec<IpNet>,
    /// Reserve an address so that no container gets it: NAME=IP
    #[arg(long, value_name = "NAME=IP", value_parser = label::parse)]
    aux_address: Vec<(String, String)>,
    /// IPAM driver: default
    #[arg(long, value_name = "DRIVER", default_value = "default")]
    ipam_driver: String,
    /// Set an IPAM driver option
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    ipam_opt: Vec<(String, String)>,
    /// Set a label on the network
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    label: Vec<(String, String)>,
    /// Set a network driver option
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = label::parse)]
    opt: Vec<(String, String)>,
    /// local or swarm [default: the driver's scope]
    #[arg(long, value_name = "SCOPE", default_value = "", hide_default_value = true)]
    scope: String,
    /// Copy the configuration from this config-only network
    #[arg(long, value_name = "NETWORK", default_value = "", hide_default_value = true)]
    config_from: String,
    /// Create a config-only network, for --config-from
    #[arg(long)]
    config_only: bool,
    #[arg(value_name = "NETWORK")]
    name: String,
}

#[derive(Debug, clap::Args)]
pub struct LsArgs {
    /// Only networks that match: name, id, driver, label, scope, type (custom or builtin), dangling (true: not in use)
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: Format,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
}

pub async fn run(command: NetworkCommand, api: &DockerApi) -> Outcome {
    match command {
        NetworkCommand::Connect(args) => connect(args, api).await,
        NetworkCommand::Create(args) => {
            let made = api.post(Route::new(&["networks", "create"]), &body(&args)?).await?;
            let warning = made["Warning"].as_str().unwrap_or_default();
            output::warnings(&Vec::from_iter(Some(warning.to_owned()).filter(|text| !text.is_empty())));
            output::line(made["Id"].as_str().unwrap_or_default());
            Ok(())
        }
        NetworkCommand::Disconnect { force, network, container } => {
            let body = json!({"Container": container, "Force": force});
            api.post(Route::new(&["networks", &network, "disconnect"]), &body).await.map(drop)
        }
        NetworkCommand::Inspect { flags, verbose, networks } => {
            let mut found = Found::new("network");
            for name in &networks {
                let route = Route::new(&["networks", name]).when("verbose", verbose);
                if let Some(object) = found.note(name, api.get_raw(route).await)? {
                    found.object(object);
                }
            }
            found.print(&flags, false)
        }
        NetworkCommand::Ls(args) => ls(args, api).await,
        NetworkCommand::Prune { filter, force } => prune(&filter, force, api).await,
        NetworkCommand::Rm { force, networks } => {
            let mut several = Several::new();
            for name in &networks {
                match api.delete(Route::new(&["networks", name])).await {
                    Err(failure) if force && failure.is_missing() => failure.print(),
                    removed => {
                        if several.note(removed).is_some() {
                            output::line(name);
                        }
                    }
                }
            }
            several.finish()
        }
    }
}

async fn connect(args: ConnectArgs, api: &DockerApi) -> Outcome {
    let route = Route::new(&["networks", &args.network, "connect"]);
    api.post(route, &connection(args)).await.map(drop)
}

/// Returns the request to connect a container.
fn connection(args: ConnectArgs) -> Value {
    let mut addrs = json!({});
    set(&mut addrs, "IPv4Address", args.ip);
    set(&mut addrs, "IPv6Address", args.ip6);
    set(&mut addrs, "LinkLocalIPs", args.link_local_ip);
    let mut endpoint = json!({});
    set(&mut endpoint, "Aliases", args.alias);
    set(&mut endpoint, "Links", args.link);
    set(&mut endpoint, "DriverOpts", pairs(&args.driver_opt));
    set(&mut endpoint, "GwPriority", args.gw_priority);
    set(&mut endpoint, "IPAMConfig", addrs);
    json!({"Container": args.container, "EndpointConfig": endpoint})
}

/// Returns the request for a new network. Gateways, ranges and reserved addresses belong to the subnet that contains
/// them.
fn body(args: &CreateArgs) -> Outcome<Value> {
    let mut subnets: Vec<(IpNet, Value)> =
        args.subnet.iter().map(|net| (*net, json!({"Subnet": net.to_string()}))).collect();
    let mut put = |flag: &str, addr: IpAddr, put: &dyn Fn(&mut Value)| {
        let subnet = subnets.iter_mut().find(|(net, _)| net.contains(&addr));
        let subnet = subnet.ok_or_else(|| Failure::Usage(format!("no matching subnet for {flag} {addr}")))?;
        put(&mut subnet.1);
        Ok::<_, Failure>(())
    };
    for ip in &args.gateway {
        put("gateway", *ip, &|subnet| subnet["Gateway"] = ip.to_string().into())?;
    }
    for range in &args.ip_range {
        put("range", range.addr(), &|subnet| subnet["IPRange"] = range.to_string().into())?;
    }
    for (name, ip) in &args.aux_address {
        let addr = ip
            .parse()
            .map_err(|_| Failure::Usage(format!("--aux-address {name}={ip}: not an IP address")))?;
        put("aux-address", addr, &|subnet| subnet["AuxiliaryAddresses"][name] = ip.as_str().into())?;
    }
    let subnets: Vec<Value> = subnets.into_iter().map(|(_, subnet)| subnet).collect();
    let mut ipam = json!({"Driver": args.ipam_driver});
    set(&mut ipam, "Config", subnets);
    set(&mut ipam, "Options", pairs(&args.ipam_opt));
    let mut body = json!({"Name": args.name, "Driver": args.driver, "IPAM": ipam});
    set(&mut body, "Attachable", args.attachable);
    set(&mut body, "Ingress", args.ingress);
    set(&mut body, "Internal", args.internal);
    body["EnableIPv4"] = args.ipv4.unwrap_or(true).into();
    set(&mut body, "EnableIPv6", args.ipv6);
    set(&mut body, "Labels", pairs(&args.label));
    set(&mut body, "Options", pairs(&args.opt));
    set(&mut body, "Scope", args.scope.as_str());
    set(&mut body, "ConfigOnly", args.config_only);
    if !args.config_from.is_empty() {
        body["ConfigFrom"] = json!({"Network": args.config_from});
    }
    Ok(body)
}

async fn ls(args: LsArgs, api: &DockerApi) -> Outcome {
    let mut networks: Vec<NetworkSummary> =
        api.list(Route::new(&["networks"]).filtered(&args.filter)?).await?;
    networks.sort_by(|a, b| a.name.cmp(&b.name));
    Listing::of(&networks)
        .column("ID", "NETWORK ID", |network| short_id(&network.id, args.no_trunc))
        .column("Name", "NAME", |network| &network.name)
        .column("Driver", "DRIVER", |network| &network.driver)
        .column("Scope", "SCOPE", |network| &network.scope)
        .field("Internal", |network| network.internal.to_string())
        .field("IPv4", |network| network.has_ipv4.to_string())
        .field("IPv6", |network| network.has_ipv6.to_string())
        .field("Labels", |network| human::labels(&network.labels))
        .field("CreatedAt", |network| human::time(&network.created))
        .print(&args.format)?;
    Ok(())
}

async fn prune(filter: &[String], force: bool, api: &DockerApi) -> Outcome {
    let route = Route::new(&["networks", "prune"]).filtered(filter)?;
    let question = "WARNING! This will remove all custom networks not used by at least one container.";
    if !force && !confirmed(question)? {
        return Ok(());
    }
    let pruned = api.post(route, &Value::Null).await?;
    deleted(&pruned, "Networks");
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line<T: clap::Args> {
        #[command(flatten)]
        args: T,
    }

    fn read<T: clap::Args>(line: &str) -> T {
        Line::parse_from(std::iter::once("test").chain(line.split(' '))).args
    }

    fn sent(line: &str) -> Outcome<Value> {
        body(&read(line))
    }

    #[test]
    fn a_connection_has_the_settings_of_its_flags() {
        let line = "--alias db --link web:w --driver-opt com.docker.network.endpoint.ifname=lan0 --gw-priority -5 \
                    --ip 10.1.0.7 --ip6 fd00::7 --link-local-ip 169.254.1.1 shop box";
        let expected = json!({"Container": "box", "EndpointConfig": {
            "Aliases": ["db"], "Links": ["web:w"], "GwPriority": -5,
            "DriverOpts": {"com.docker.network.endpoint.ifname": "lan0"},
            "IPAMConfig": {
                "IPv4Address": "10.1.0.7", "IPv6Address": "fd00::7", "LinkLocalIPs": ["169.254.1.1"],
            },
        }});
        assert_eq!(connection(read(line)), expected);
        assert_eq!(connection(read("shop box")), json!({"Container": "box", "EndpointConfig": {}}));
    }

    #[test]
    fn options_go_to_the_driver_of_the_network_or_of_its_addresses() {
        let sent =
            sent("--ipam-driver default --ipam-opt zone=a --scope swarm --config-from net shop").unwrap();
        assert_eq!(sent["IPAM"], json!({"Driver": "default", "Options": {"zone": "a"}}));
        assert_eq!((&sent["Scope"], &sent["ConfigFrom"]["Network"]), (&json!("swarm"), &json!("net")));
    }

    #[test]
    fn addresses_belong_to_their_subnet() {
        let sent_body = sent(
            "--subnet 10.1.0.0/24 --subnet fd00::/64 --gateway fd00::1 --ip-range 10.1.0.128/25 --aux-address host=10.1.0.5 -o a=b shop",
        )
        .unwrap();
        let config = json!([
            {"Subnet": "10.1.0.0/24", "IPRange": "10.1.0.128/25", "AuxiliaryAddresses": {"host": "10.1.0.5"}},
            {"Subnet": "fd00::/64", "Gateway": "fd00::1"},
        ]);
        assert_eq!(sent_body["IPAM"]["Config"], config);
        assert_eq!((&sent_body["Driver"], &sent_body["Options"]["a"]), (&json!("bridge"), &json!("b")));
        assert!(sent("--gateway 10.1.0.1 shop").unwrap_err().to_string().contains("no matching subnet"));
    }
}
