//! Networks of a service, and its names on them.

use std::collections::BTreeMap;

use swarm_types::container::ContainerNetwork;
use swarm_types::id::NetworkId;
use swarm_types::network::AttachmentSpec;

use super::Scope;
use super::network::{DEFAULT, of_node};
use crate::model::Service;
use crate::node::quoted;
use crate::value::Context;

/// Networks of a service's tasks.
#[derive(Default)]
pub(super) struct Attachments {
    /// Network namespace of the container.
    pub(super) container: ContainerNetwork,
    /// Attachments to networks of the cluster.
    pub(super) specs: Vec<AttachmentSpec>,
    /// Names of these networks, in the same order.
    pub(super) names: Vec<String>,
}

impl Scope<'_> {
    pub(super) fn attachments(
        &self,
        name: &str,
        service: &Service,
        context: &mut Context<'_>,
    ) -> Attachments {
        let mut found = Attachments::default();
        let of_node = |name: &str| of_node(name, self.project.networks.get(name)?);
        match service.network_mode.as_deref().unwrap_or(DEFAULT) {
            "host" => found.container = ContainerNetwork::Host,
            "bridge" => found.container = ContainerNetwork::Bridge,
            "none" => {}
            DEFAULT if service.networks.is_empty() => match of_node(DEFAULT) {
                Some(container) => found.container = container,
                None => self.attach(&mut found, DEFAULT, name, service, &[], BTreeMap::new()),
            },
            DEFAULT => {}
            other => {
                let text = format!(
                    "network_mode: unsupported mode {}: use host, bridge or none, or list networks in `networks`",
                    quoted(other)
                );
                context.error(service.at, text);
            }
        }
        for (network, own) in service.networks.iter() {
            match of_node(network) {
                Some(container) => found.container = container,
                None => {
                    self.attach(&mut found, network, name, service, &own.aliases, own.driver_opts.clone());
                }
            }
        }
        if found.container == ContainerNetwork::Host && !found.specs.is_empty() {
            context.error(service.at, "networks: the host network cannot be combined with other networks");
        }
        found
    }

    fn attach(
        &self,
        found: &mut Attachments,
        network: &str,
        name: &str,
        service: &Service,
        aliases: &[String],
        options: BTreeMap<String, String>,
    ) {
        let declared = self.project.networks.get(network);
        let external = declared.is_some_and(|network| network.external);
        found.names.push(match declared.and_then(|network| network.name.clone()) {
            None if external => network.to_owned(),
            given => self.scoped(network, given.as_ref()),
        });
        let links = self.links.get(name).into_iter().flatten().copied();
        let own = [name].into_iter().chain(service.container_name.as_deref());
        let mut all: Vec<String> = Vec::new();
        for alias in own.chain(aliases.iter().map(String::as_str)).chain(links) {
            if !all.iter().any(|known| known.eq_ignore_ascii_case(alias)) {
                all.push(alias.to_owned());
            }
        }
        let number = found.names.len().to_string();
        found.specs.push(AttachmentSpec {
            network: NetworkId::new(number),
            aliases: all,
            options,
            ..AttachmentSpec::default()
        });
    }
}
