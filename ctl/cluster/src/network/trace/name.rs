//! The path of a connection to a service's name, from tasks on the service's networks. No I/O.

use std::fmt::Write;
use std::sync::Arc;

use serde_json::{Value, json};
use swarm_ctl_base::output::table;
use swarm_types::network::endpoint::EndpointMode;
use swarm_types::network::set::{ServiceEndpoint, TaskEndpoint};
use swarm_types::network::{Network, NetworkDriver};
use swarm_types::task::Task;

use super::path::World;
use super::rules::{self, Chain};

/// All networks on which the service has a name.
pub(super) struct Names {
    service: String,
    mode: &'static str,
    balance: &'static str,
    networks: Vec<Named>,
    rules: Vec<Chain>,
}

/// A network on which the service has a name.
struct Named {
    network: String,
    /// True for a bridge network, on which the name only leads to tasks on the caller's node.
    is_bridge: bool,
    /// Virtual addresses. Empty if DNS returns the addresses of the tasks.
    vips: Vec<String>,
    targets: Vec<Target>,
}

/// A task that receives connections to the name.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    task: String,
    node: String,
    addrs: Vec<String>,
    /// Share of new connections in thousandths. `None` if DNS returns all addresses and the client chooses one.
    share: Option<u64>,
}

impl Names {
    /// Returns the networks, or an error if the service has no name on any.
    pub(super) fn find(world: &World<'_>) -> Result<Names, String> {
        let spec = &world.service.spec;
        let has_names = world.networks.iter().filter(|network| !network.spec.ingress);
        let networks: Vec<_> = has_names.filter_map(|network| Named::of(world, network)).collect();
        let name = &spec.annotations.name;
        if networks.is_empty() {
            return Err(format!(
                "service {name} is not attached to any network: its name cannot be resolved"
            ));
        }
        Ok(Names {
            service: name.clone(),
            mode: spec.endpoint.mode.as_str(),
            balance: spec.endpoint.balance.as_str(),
            networks,
            rules: rules::by_name(world.service, world.networks),
        })
    }

    pub(super) fn json(&self) -> Value {
        json!({
            "Service": self.service, "EndpointMode": self.mode, "Balance": self.balance,
            "Networks": self.networks.iter().map(Named::json).collect::<Vec<_>>(),
            "Rules": self.rules.iter().map(Chain::json).collect::<Vec<_>>(),
        })
    }

    pub(super) fn text(&self) -> String {
        let mut out = format!("{:<18}{} ({}, {})\n", "Service:", self.service, self.mode, self.balance);
        self.networks.iter().for_each(|named| out += &named.text(&self.service));
        if self.rules.is_empty() { out } else { out + "\n" + &rules::text(&self.rules) }
    }
}

impl Named {
    /// Returns the service's entry for a network, or `None` if it is not on the network.
    fn of(world: &World<'_>, network: &Network) -> Option<Named> {
        let told = ServiceEndpoint::of(world.service, network)?;
        let is_bridge = network.spec.driver == NetworkDriver::Bridge;
        let vips = if told.mode == EndpointMode::Vip { told.vips } else { Vec::new() };
        let serving = world.serving(network);
        let shares = world.shares(&serving, is_bridge);
        let target = |(_, told): &(&Task, Arc<TaskEndpoint>)| Target {
            task: told.name.clone(),
            node: world.node_name(told.node),
            addrs: told.addrs.iter().map(ToString::to_string).collect(),
            share: (!vips.is_empty()).then(|| shares.get(&told.task).copied().unwrap_or_default()),
        };
        let mut targets: Vec<_> = serving.iter().map(target).collect();
        targets.sort();
        let vips = vips.iter().map(ToString::to_string).collect();
        Some(Named { network: network.spec.annotations.name.clone(), is_bridge, vips, targets })
    }

    fn json(&self) -> Value {
        let target =
            |t: &Target| json!({"Task": t.task, "Node": t.node, "Addrs": t.addrs, "SharePermille": t.share});
        json!({
            "Network": self.network, "SameNodeOnly": self.is_bridge, "VirtualIPs": self.vips,
            "Backends": self.targets.iter().map(target).collect::<Vec<_>>(),
        })
    }

    fn text(&self, service: &str) -> String {
        let (network, has_vip) = (&self.network, !self.vips.is_empty());
        let stands_for = if has_vip { self.vips.join(" ") } else { "its tasks, in any order".to_owned() };
        let mut out = format!("\nFor tasks on {network}, {service} resolves to {stands_for}.\n");
        if self.is_bridge {
            out += "It routes to tasks on the caller's node only.\n";
        }
        if self.targets.is_empty() {
            let then = if has_vip { "connections are refused" } else { "the name has no address" };
            writeln!(out, "No task is serving: {then}.").expect("memory can be written to");
            return out;
        }
        let mut rows = vec![["TASK", "NODE", "ADDRESS"].map(String::from).to_vec()];
        rows.extend(self.targets.iter().map(|t| vec![t.task.clone(), t.node.clone(), t.addrs.join(" ")]));
        if has_vip {
            let shares = self.targets.iter().filter_map(|t| t.share);
            let shares = shares.map(|share| format!("{}.{}%", share / 10, share % 10));
            let column = std::iter::once("SHARE".to_owned()).chain(shares);
            rows.iter_mut().zip(column).for_each(|(row, cell)| row.push(cell));
        }
        out + &table::render(&rows)
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use swarm_types::network::{Attachment, AttachmentSpec};
    use swarm_types::service::Service;
    use swarm_types::task::state::TaskState;
    use swarm_types::testing;

    use super::*;

    fn world(driver: NetworkDriver, mode: EndpointMode, running: &[&str]) -> Result<(Value, String), String> {
        let mut network = Network { id: "front".into(), ..Network::default() };
        network.spec.annotations.name = "front".into();
        network.spec.driver = driver;
        let mut service =
            Service { id: "s1".into(), spec: testing::service("web").build(), ..Service::default() };
        service.spec.endpoint.mode = mode;
        let wish = AttachmentSpec { network: "front".into(), ..AttachmentSpec::default() };
        Arc::make_mut(&mut service.spec.task).networks = vec![wish];
        if mode == EndpointMode::Vip {
            let vips = ["10.0.1.100", "fd53:1::100"].map(|addr| addr.parse().unwrap());
            service.endpoint.vips.insert("front".into(), vips.to_vec());
        }
        let task = |(slot, node): (u64, &&str)| {
            let addrs = vec![IpAddr::from([10, 0, 1, u8::try_from(slot).unwrap()])];
            let mut task =
                Task { id: format!("t{slot}").into(), slot, node: (**node).into(), ..Task::default() };
            task.service_annotations = service.spec.annotations.clone().into();
            (task.status.state, task.desired_state) = (TaskState::Running, TaskState::Running);
            task.attachments = vec![Attachment { network: "front".into(), addrs, aliases: vec![] }];
            task
        };
        let tasks: Vec<_> = (1..).zip(running).map(task).collect();
        let nodes = ["m1", "w1"].map(testing::node);
        let networks = [network];
        let names = Names::find(&World {
            service: &service,
            tasks: &tasks,
            nodes: &nodes,
            problems: &[],
            networks: &networks,
        })?;
        Ok((names.json(), names.text()))
    }

    fn shares(json: &Value) -> Vec<Option<u64>> {
        let backends = json["Networks"][0]["Backends"].as_array().unwrap();
        backends.iter().map(|backend| backend["SharePermille"].as_u64()).collect()
    }

    #[test]
    fn a_virtual_address_leads_to_all_tasks_and_on_a_bridge_to_those_of_the_node() {
        let (json, text) = world(NetworkDriver::Overlay, EndpointMode::Vip, &["m1", "m1", "w1"]).unwrap();
        assert_eq!(shares(&json), [Some(333); 3]);
        assert!(text.contains("web resolves to 10.0.1.100 fd53:1::100.") && text.contains("33.3%"), "{text}");
        let rules =
            "ip sw_net s_s1\n  nsenter --net=/run/swarmd/netns/n-front nft list chain ip6 sw_net s_s1\n";
        assert!(text.ends_with(rules), "{text}");
        let (json, text) = world(NetworkDriver::Bridge, EndpointMode::Vip, &["m1", "m1", "w1"]).unwrap();
        assert_eq!(shares(&json), [Some(500), Some(500), Some(1000)]);
        assert!(text.contains("caller's node only"), "{text}");
    }

    #[test]
    fn without_a_virtual_address_the_caller_chooses() {
        let (json, text) = world(NetworkDriver::Overlay, EndpointMode::Dnsrr, &["m1", "w1"]).unwrap();
        assert_eq!(shares(&json), [None, None]);
        assert!(!text.contains("SHARE") && !text.contains("nft"), "{text}");
        let (_, text) = world(NetworkDriver::Overlay, EndpointMode::Dnsrr, &[]).unwrap();
        assert!(text.ends_with("No task is serving: the name has no address.\n"), "{text}");
        let (_, text) = world(NetworkDriver::Overlay, EndpointMode::Vip, &[]).unwrap();
        assert!(text.contains("No task is serving: connections are refused.\n"), "{text}");
    }
}
