//! `swarmctl network create`: creates a network.

use std::collections::BTreeMap;

use swarm_ctl_base::client::{Client, on_this_machine};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_flags::ipam::IpamFlags;
use swarm_ctl_flags::label;
use swarm_proto::v1::{CreateNetworkRequest, PutNetworkConfigRequest};
use swarm_types::network::{NetworkConfig, NetworkDriver, NetworkSpec};

/// Docker's name of the MTU option.
pub(crate) const MTU: &str = "com.docker.network.driver.mtu";

#[derive(Debug, clap::Args)]
#[command(after_help = "Prints the new network's ID.\n\
             \n\
             Examples:\n\
             \x20 swarmctl network create front\n\
             \x20 swarmctl network create --subnet 10.9.0.0/24 --internal --opt encrypted=false back\n\
             \x20 swarmctl network create -d macvlan -o parent=eth0 --subnet 192.168.1.0/24 lan\n\
             \n\
             A configuration on each node, then a network that uses it:\n\
             \x20 swarmctl network create --config-only -o parent=eth1 --subnet 10.7.1.0/24 rack\n\
             \x20 swarmctl network create -d macvlan --config-from rack lan")]
pub struct Args {
    #[command(flatten)]
    flags: Flags,
}

#[derive(Debug, clap::Args)]
struct Flags {
    /// overlay (one network across all nodes), bridge (a separate network on each node) or macvlan
    #[arg(short, long, value_name = "DRIVER", default_value = "overlay", value_parser = driver)]
    driver: NetworkDriver,
    #[command(flatten)]
    ipam: IpamFlags,
    /// Also assign an IPv6 subnet
    #[arg(long)]
    ipv6: bool,
    /// Block all traffic between the network's tasks and other networks
    #[arg(long)]
    internal: bool,
    /// Allow standalone containers to connect
    #[arg(long)]
    attachable: bool,
    /// Create the network for published ports; there can be only one
    #[arg(long)]
    ingress: bool,
    /// Use the subnets and options that each node has stored under this name with --config-only (macvlan)
    #[arg(long, value_name = "NAME")]
    config_from: Option<String>,
    /// Only store subnets and options on this node, for networks with --config-from
    #[arg(long, conflicts_with_all = ["config_from", "driver", "ipv6", "internal", "attachable", "ingress", "label"])]
    config_only: bool,
    /// Set a label on the network
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    label: Vec<(String, String)>,
    /// Driver option: encrypted[=false], overlap, com.docker.network.driver.mtu=BYTES, parent=DEVICE
    #[arg(short, long = "opt", value_name = "KEY[=VALUE]", value_parser = label::parse)]
    opt: Vec<(String, String)>,
    /// Only `swarm` is supported
    #[arg(long, value_name = "SCOPE", value_parser = ["swarm"])]
    scope: Option<String>,
    /// Only `default` is supported
    #[arg(long, value_name = "DRIVER", value_parser = ["default"], hide = true)]
    ipam_driver: Option<String>,
    /// Name of the network
    #[arg(value_name = "NETWORK")]
    name: String,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    if args.flags.config_only {
        let (name, config) = args.flags.config().map_err(Failure::Refused)?;
        let request = PutNetworkConfigRequest { name: name.clone(), config: Some((&config).into()) };
        on_this_machine(client.local().put_network_config(request).await)?;
        output::line(&name);
        return Ok(());
    }
    let spec = args.flags.spec().map_err(Failure::Refused)?;
    let request = CreateNetworkRequest { spec: Some((&spec).into()) };
    let answer = client.control().create_network(request).await?.into_inner();
    output::line(&answer.network_id);
    output::warnings(&answer.warnings);
    Ok(())
}

impl Flags {
    /// Returns the name and settings of a `--config-only` network.
    fn config(&self) -> Result<(String, NetworkConfig), String> {
        let config =
            NetworkConfig { subnets: self.ipam.subnets()?, options: self.opt.iter().cloned().collect() };
        swarm_types::valid::network_config(&self.name, &config).map_err(|e| e.to_string())?;
        Ok((self.name.clone(), config))
    }

    fn spec(&self) -> Result<NetworkSpec, String> {
        let mut spec = NetworkSpec {
            driver: self.driver,
            subnets: self.ipam.subnets()?,
            ipv6: self.ipv6,
            internal: self.internal,
            attachable: self.attachable,
            // True by default for overlay networks. Other drivers do not support encryption.
            encrypted: self.driver == NetworkDriver::Overlay,
            ingress: self.ingress,
            options: BTreeMap::new(),
            config_from: self.config_from.clone().unwrap_or_default(),
            ..NetworkSpec::default()
        };
        spec.annotations.name.clone_from(&self.name);
        spec.annotations.labels = self.label.iter().cloned().collect();
        for (key, value) in &self.opt {
            match key.as_str() {
                "encrypted" => spec.encrypted = boolean(key, value)?,
                "overlap" => spec.overlap = boolean(key, value)?,
                MTU => {
                    let mtu = value.parse();
                    spec.mtu = mtu.map_err(|_| format!("--opt {MTU}: `{value}` is not a number of bytes"))?;
                }
                _ => drop(spec.options.insert(key.clone(), value.clone())),
            }
        }
        swarm_types::valid::network(&spec).map_err(|e| e.to_string())?;
        Ok(spec)
    }
}

fn boolean(key: &str, text: &str) -> Result<bool, String> {
    match text {
        "" | "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(format!("--opt {key}: `{text}` is neither true nor false")),
    }
}

fn driver(text: &str) -> Result<NetworkDriver, String> {
    let all = [NetworkDriver::Overlay, NetworkDriver::Bridge, NetworkDriver::Macvlan];
    all.into_iter().find(|d| d.as_str() == text).ok_or_else(|| "expected overlay, bridge or macvlan".into())
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use expect_test::expect;
    use swarm_types::network::Network;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: Flags,
    }

    fn spec(line: &str) -> Result<NetworkSpec, String> {
        let line = Line::try_parse_from(std::iter::once("create").chain(line.split_whitespace()));
        line.map_err(|e| e.to_string())?.flags.spec()
    }

    #[test]
    fn every_flag_reaches_the_spec() {
        let spec = spec(
            "--subnet 10.9.0.0/24 --gateway 10.9.0.254 --ip-range 10.9.0.128/25 --aux-address router=10.9.0.1 \
             --subnet fd00:9::/64 --ipv6 --internal --attachable --label a=1 --label b -o encrypted=false \
             -o com.docker.network.driver.mtu=1400 --scope swarm mynet",
        );
        let network = Network { id: "n1".into(), spec: spec.unwrap(), vni: 4097, ..Network::default() };
        let text = output::json::pretty(&serde_json::json!(output::network::network(&network, "swarm")));
        expect![[r#"
            {
                "Name": "mynet",
                "Id": "n1",
                "Created": "1970-01-01T00:00:00.000Z",
                "Scope": "swarm",
                "Driver": "overlay",
                "EnableIPv4": true,
                "EnableIPv6": true,
                "IPAM": {
                    "Driver": "default",
                    "Options": null,
                    "Config": [
                        {
                            "Subnet": "10.9.0.0/24",
                            "IPRange": "10.9.0.128/25",
                            "Gateway": "10.9.0.254",
                            "AuxiliaryAddresses": {
                                "router": "10.9.0.1"
                            }
                        },
                        {
                            "Subnet": "fd00:9::/64"
                        }
                    ]
                },
                "Internal": true,
                "Attachable": true,
                "Ingress": false,
                "ConfigFrom": {
                    "Network": ""
                },
                "ConfigOnly": false,
                "Containers": {},
                "Options": {
                    "com.docker.network.driver.mtu": "1400",
                    "com.docker.network.driver.overlay.vxlanid_list": "4097",
                    "encrypted": "false"
                },
                "Labels": {
                    "a": "1",
                    "b": ""
                }
            }"#]]
        .assert_eq(&text);
    }

    #[test]
    fn overlays_are_encrypted_unless_said_otherwise() {
        for (line, encrypted) in [
            ("n", true),
            ("-o encrypted n", true),
            ("-o encrypted= n", true),
            ("--opt encrypted=true n", true),
            ("--opt encrypted=false n", false),
            ("-d bridge n", false),
            ("-d macvlan -o parent=eth0 n", false),
        ] {
            assert_eq!(spec(line).unwrap().encrypted, encrypted, "{line}");
        }
        assert_eq!(spec("-d macvlan -o parent=eth0 n").unwrap().options["parent"], "eth0");
    }

    #[test]
    fn refusals_name_the_flag() {
        for (line, part) in [
            ("-d ipvlan n", "--driver"),
            ("--scope local n", "--scope"),
            ("-d bridge -o encrypted n", "invalid opt: encrypted"),
            ("-o encrypted=maybe n", "--opt encrypted"),
            ("-o com.docker.network.driver.mtu=x n", "--opt com.docker.network.driver.mtu"),
            ("-o com.docker.network.driver.mtu=67 n", "invalid opt: mtu 67"),
            ("-o colour=red n", "invalid opt: colour"),
            ("-d macvlan n", "parent=eth0"),
            ("--subnet 10.9.0.0/30 n", "invalid subnet: 10.9.0.0/30 is too small"),
            ("--subnet 10.9.0.1/24 n", "it should be 10.9.0.0/24"),
            ("--subnet 10.9.0.0/24 --gateway 10.9.0.0 n", "invalid gateway"),
            ("--ingress --internal n", "invalid ingress"),
            ("--config-from rack n", "invalid config-from: only macvlan"),
            ("-d macvlan --config-from rack -o parent=eth0 n", "invalid config-from: subnets and options"),
            ("--config-only --attachable n", "--attachable"),
            ("host", "invalid name: `host` is a pre-defined network"),
            ("a/b", "invalid name: `a/b`"),
            ("", "NETWORK"),
        ] {
            let error = spec(line).unwrap_err();
            assert!(error.contains(part), "{line}: {error}");
        }
    }
}
