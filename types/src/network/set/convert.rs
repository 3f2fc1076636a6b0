//! Conversion of stored networks, services and tasks to the parts of a `NetworkSet`. Managers send these parts to
//! nodes, and `swarmctl network trace` uses them to explain a connection.

use std::collections::BTreeMap;

use super::{NetworkPart, ServiceEndpoint, TaskEndpoint};
use crate::meta::STACK_LABEL;
use crate::network::Network;
use crate::network::port_source::PortSources;
use crate::node::{Node, NodeState};
use crate::service::Service;
use crate::task::Task;
use crate::task::state::TaskState;
use crate::template::task as template;

impl NetworkPart {
    /// Returns the settings of a network.
    pub fn of(network: &Network) -> Self {
        Self {
            id: network.id,
            name: network.spec.annotations.name.clone(),
            driver: network.spec.driver,
            vni: network.vni,
            subnets: network.subnets.iter().map(|subnet| (subnet.net, subnet.gateway)).collect(),
            internal: network.spec.internal,
            ingress: network.spec.ingress,
            encrypted: network.spec.encrypted,
            mtu: network.spec.mtu,
            options: network.spec.options.clone(),
            config_from: network.spec.config_from.clone(),
            details: super::NetworkDetails {
                created_at: network.meta.created_at,
                labels: network.spec.annotations.labels.clone(),
                attachable: network.spec.attachable,
                ipam_options: network.spec.ipam_options.clone(),
            },
        }
    }

    /// Returns the network as far as a node knows it: without address ranges and reserved addresses.
    pub fn to_network(&self) -> Network {
        let mut network = Network { id: self.id, vni: self.vni, ..Network::default() };
        network.meta.created_at = self.details.created_at;
        network.subnets = self
            .subnets
            .iter()
            .map(|&(net, gateway)| crate::network::Subnet { net, gateway, range: net, reserved: Vec::new() })
            .collect();
        network.spec = crate::network::NetworkSpec {
            annotations: crate::meta::Annotations {
                name: self.name.clone(),
                labels: self.details.labels.clone(),
            },
            driver: self.driver,
            internal: self.internal,
            attachable: self.details.attachable,
            encrypted: self.encrypted,
            ingress: self.ingress,
            mtu: self.mtu,
            options: self.options.clone(),
            config_from: self.config_from.clone(),
            ipam_options: self.details.ipam_options.clone(),
            ..network.spec
        };
        network
    }
}

impl ServiceEndpoint {
    /// True if nodes need the address of the service on this network. On the ingress network they need only those of
    /// services with published ports or domains: others have an address there for outbound access alone.
    pub fn is_on(service: &Service, network: &Network) -> bool {
        match network.spec.ingress {
            true => !service.endpoint.ports.is_empty() || !service.spec.domains.is_empty(),
            false => service.spec.task.networks.iter().any(|spec| spec.network == network.id),
        }
    }

    /// Returns the endpoint of a service on a network; none if nodes do not need it.
    pub fn of(service: &Service, network: &Network) -> Option<Self> {
        Self::is_on(service, network).then(|| Self::needed(service, network))
    }

    /// Returns the endpoint of a service that nodes need regardless of [`ServiceEndpoint::is_on`].
    pub fn needed(service: &Service, network: &Network) -> Self {
        let attachment = service.spec.task.networks.iter().find(|spec| spec.network == network.id);
        Self {
            service: service.id,
            name: service.spec.annotations.name.clone(),
            stack: service.spec.annotations.labels.get(STACK_LABEL).cloned().unwrap_or_default(),
            aliases: attachment.map(|spec| spec.aliases.clone()).unwrap_or_default(),
            mode: service.spec.endpoint.mode,
            balance: service.spec.endpoint.balance,
            vips: service.endpoint.vips.get(&network.id).cloned().unwrap_or_default(),
            ports: if network.spec.ingress { service.endpoint.ports.clone() } else { Vec::new() },
            sources: if network.spec.ingress {
                PortSources::of_service(service)
            } else {
                PortSources::default()
            },
            domains: if network.spec.ingress { service.spec.domains.clone() } else { Vec::new() },
        }
    }
}

/// Returns the host name in the spec of a task. It is empty if its template has an error, with which the task does not start.
fn hostname(task: &Task, node: &Node) -> String {
    let text = &task.spec.container.hostname;
    if !text.contains("{{") {
        return text.to_ascii_lowercase();
    }
    let render =
        |fields: &template::Fields<'_>| template::setting(text, fields).map(|name| name.to_ascii_lowercase());
    template::with_fields(task, &node.id, &node.description.hostname, &node.description.platform, render)
        .unwrap_or_default()
}

impl TaskEndpoint {
    /// Returns the endpoint of a task on a network; none if nodes do not need it. `node` is the task's node.
    pub fn of(
        task: &Task,
        service: Option<&Service>,
        node: Option<&Node>,
        network: &Network,
    ) -> Option<Self> {
        let leads = || service.is_some_and(|service| ServiceEndpoint::is_on(service, network));
        if network.spec.ingress && !leads() && !network.leaving.contains(&task.service) {
            return None;
        }
        Self::needed(task, service, node, network)
    }

    /// Returns the endpoint for a service in which `others_accept` connections or not: see [`Task::is_closed`].
    #[must_use]
    pub fn among_others(self, task: &Task, others_accept: bool) -> Self {
        let is_withheld = self.serving && others_accept && task.is_closed();
        Self { serving: self.serving && !is_withheld, starting: self.starting || is_withheld, ..self }
    }

    /// Does the same as [`TaskEndpoint::of`] for a task whose service nodes need in any case.
    pub fn needed(
        task: &Task,
        service: Option<&Service>,
        node: Option<&Node>,
        network: &Network,
    ) -> Option<Self> {
        let attachment = task.attachments.iter().find(|attachment| attachment.network == network.id)?;
        // Tasks of a node that is Down may still run. Other nodes get no endpoints for them, so that connections to
        // them are reset and do not hang.
        let node = node.filter(|node| node.status.state != NodeState::Down)?;
        let has_domains = network.spec.ingress && service.is_some_and(|s| !s.spec.domains.is_empty());
        let container = task.status.container.as_ref().filter(|_| has_domains);
        Some(Self {
            task: task.id,
            node: task.node,
            service: task.service,
            name: task.name(),
            hostname: if network.spec.ingress { String::new() } else { hostname(task, node) },
            addrs: task.addrs_on(attachment).to_vec(),
            serving: task.status.state == TaskState::Running
                && !task.is_stopping()
                && crate::service::pre_deploy::Step::of(&task.service).is_none(),
            starting: task.status.state < TaskState::Running && task.desired_state == TaskState::Running,
            avoided: false,
            weight: service.map_or(1, |s| s.spec.endpoint.weight(&node.spec.annotations.labels)),
            exposed: container.map(|container| container.exposed.clone()).unwrap_or_default(),
            targets: BTreeMap::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::Attachment;

    #[test]
    fn tasks_start_until_they_serve() {
        let (network, node) = (Network { id: "n".into(), ..Network::default() }, Node::default());
        for (state, desired, told) in [
            (TaskState::Assigned, TaskState::Ready, (false, false)),
            (TaskState::Assigned, TaskState::Running, (false, true)),
            (TaskState::Starting, TaskState::Running, (false, true)),
            (TaskState::Running, TaskState::Running, (true, false)),
            (TaskState::Running, TaskState::Shutdown, (false, false)),
            (TaskState::Starting, TaskState::Remove, (false, false)),
        ] {
            let mut task = Task { desired_state: desired, ..Task::default() };
            task.status.state = state;
            task.attachments = vec![Attachment { network: network.id, ..Attachment::default() }];
            let endpoint = TaskEndpoint::of(&task, None, Some(&node), &network).unwrap();
            assert_eq!((endpoint.serving, endpoint.starting), told, "{state:?}, wanted {desired:?}");
        }
    }
}
