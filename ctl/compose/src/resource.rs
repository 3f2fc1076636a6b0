//! Makes the networks and volumes of a project.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use swarm_ctl_base::docker_api::Route;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_flags::standalone::set;
use swarm_stack::model::{Network, Volume};

use super::node::Node;
use super::project::Project;
use super::{label, mount, network};

/// Release of Compose whose commands these are. Scripts compare it. In a label, it shows that a hash is one of ours.
pub(crate) const VERSION: &str = "2.40.3+swarmd";

/// Makes the missing networks and volumes of services.
pub(crate) async fn make(node: &Node<'_>, project: &Project, services: &BTreeSet<String>) -> Outcome {
    let own =
        || project.model.services.iter().filter(|(name, _)| services.contains(*name)).map(|(_, own)| own);
    let networks = own().filter(|service| service.network_mode.as_deref().unwrap_or_default().is_empty());
    let networks: BTreeSet<&str> = networks.flat_map(network::keys).collect();
    for key in networks {
        let default = Network::default();
        let network = project.model.networks.get(key).unwrap_or(&default);
        let name = project.network_name(key);
        let body = network_body(&name, network);
        let object =
            Object { kind: "Network", path: "networks", key, name, is_external: network.external, body };
        object.make(node, label::NETWORK).await?;
    }
    for key in own().flat_map(mount::volumes).collect::<BTreeSet<_>>() {
        let default = Volume::default();
        let volume = project.model.volumes.get(key).unwrap_or(&default);
        let name = project.volume_name(key);
        let body = volume_body(&name, volume);
        let object =
            Object { kind: "Volume", path: "volumes", key, name, is_external: volume.external, body };
        object.make(node, label::VOLUME).await?;
    }
    Ok(())
}

/// A network or volume.
struct Object<'a> {
    kind: &'static str,
    path: &'static str,
    key: &'a str,
    name: String,
    is_external: bool,
    /// Request that makes it, without the labels of Compose.
    body: Value,
}

impl Object<'_> {
    async fn make(mut self, node: &Node<'_>, key_label: &str) -> Outcome {
        let kind = self.kind.to_lowercase();
        let existing = match node.api.get_raw(Route::new(&[self.path, &self.name])).await {
            Ok(existing) => Some(existing),
            Err(failure) if failure.is_missing() => None,
            Err(failure) => return Err(failure),
        };
        let hash = hex::encode(Sha256::digest(self.body.to_string()));
        if let Some(existing) = existing {
            let label = |name: &str| existing["Labels"][name].as_str().unwrap_or_default();
            if self.is_external {
                return Ok(());
            }
            if self.body["Internal"] == true && existing["Internal"] != true {
                return Err(Failure::Refused(format!(
                    "network {} exists and is not internal, and a network cannot be changed: run `down` first, or give it \
                     another `name`",
                    self.name
                )));
            }
            if label(label::PROJECT) != node.project {
                output::warnings(&[format!(
                    "the {kind} {} already exists and does not belong to this project: using it unchanged. Set `external: true` \
                     if this is intended",
                    self.name
                )]);
            } else if label(label::VERSION) == VERSION && label(label::HASH) != hash {
                let advice = if kind == "volume" { "`down -v`, which removes its data," } else { "`down`" };
                output::warnings(&[format!(
                    "the {kind} {} was created with different settings than the file specifies: run {advice} and then `up` to apply them",
                    self.name
                )]);
            }
            return Ok(());
        }
        if self.is_external {
            // A worker lists none of the cluster's networks. It requests one when a container on it starts.
            if self.path == "networks" && is_worker(node).await? {
                return Ok(());
            }
            return Err(Failure::Refused(format!(
                "{kind} {} declared as external, but could not be found: create it with `swarmctl docker {kind} create {}`",
                self.name, self.name
            )));
        }
        let labels = [
            (label::PROJECT, node.project.as_str()),
            (key_label, self.key),
            (label::VERSION, VERSION),
            (label::HASH, hash.as_str()),
        ];
        if self.body["Labels"].is_null() {
            self.body["Labels"] = json!({});
        }
        labels.into_iter().for_each(|(label, value)| self.body["Labels"][label] = value.into());
        node.api.post(Route::new(&[self.path, "create"]), &self.body).await?;
        node.event(self.kind, &self.name, "Created");
        Ok(())
    }
}

async fn is_worker(node: &Node<'_>) -> Outcome<bool> {
    let info = node.api.get_raw(Route::new(&["info"])).await?;
    Ok(info["Swarm"]["LocalNodeState"] == "active" && info["Swarm"]["ControlAvailable"] != true)
}

type Pairs = std::collections::BTreeMap<String, String>;

fn fields(pairs: &Pairs) -> Map<String, Value> {
    pairs.iter().map(|(key, value)| (key.clone(), value.as_str().into())).collect()
}

fn network_body(name: &str, network: &Network) -> Value {
    let mut body = json!({"Name": name, "Driver": network.driver.as_deref().unwrap_or("bridge")});
    set(&mut body, "Options", fields(&network.driver_opts));
    set(&mut body, "Internal", network.internal);
    set(&mut body, "Attachable", network.attachable);
    set(&mut body, "Labels", fields(&network.labels.0));
    for (field, flag) in [("EnableIPv4", network.enable_ipv4), ("EnableIPv6", network.enable_ipv6)] {
        if let Some(flag) = flag {
            body[field] = flag.0.into();
        }
    }
    let Some(ipam) = &network.ipam else { return body };
    let subnet = |subnet: &swarm_stack::model::IpamConfig| {
        let mut one = json!({});
        set(&mut one, "Subnet", subnet.subnet.as_deref());
        set(&mut one, "IPRange", subnet.ip_range.as_deref());
        set(&mut one, "Gateway", subnet.gateway.as_deref());
        set(&mut one, "AuxiliaryAddresses", fields(&subnet.aux_addresses));
        one
    };
    body["IPAM"] = json!({"Driver": ipam.driver.as_deref().unwrap_or("default")});
    set(&mut body["IPAM"], "Config", ipam.config.iter().map(subnet).collect::<Vec<_>>());
    set(&mut body["IPAM"], "Options", fields(&ipam.options));
    body
}

fn volume_body(name: &str, volume: &Volume) -> Value {
    let mut body = json!({"Name": name});
    set(&mut body, "Driver", volume.driver.as_deref());
    set(&mut body, "DriverOpts", fields(&volume.driver_opts));
    set(&mut body, "Labels", fields(&volume.labels.0));
    body
}
