//! `extra_hosts`: host names with fixed addresses, which a container resolves without DNS.

use std::collections::BTreeMap;

use crate::node::{Entry, Kind, Map, Node, quoted};
use crate::value::object::merge_maps;
use crate::value::{Context, Value};

/// Host names with their addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExtraHosts(pub BTreeMap<String, Vec<String>>);

impl Value for ExtraHosts {
    fn normalize(node: &mut Node, context: &mut Context<'_>) {
        let hosts = match &node.kind {
            Kind::List(items) => from_list(items, context),
            Kind::Map(map) => map.clone(),
            _ if node.is_null() => Map::new(),
            _ => return context.refuse(node, "a list (`- NAME=ADDRESS`) or a mapping (`NAME: ADDRESS`)"),
        };
        node.kind = Kind::Map(hosts);
    }
    fn merge(base: &mut Node, over: Node) {
        merge_maps(base, over, |_| None);
    }
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        let mut hosts = BTreeMap::new();
        for (name, entry) in node.as_map()? {
            let addresses = match &entry.value.kind {
                Kind::List(items) => items.iter().collect(),
                _ => vec![&entry.value],
            };
            let read = addresses
                .into_iter()
                .filter_map(|address| context.below(name, |context| address_of(address, context)));
            hosts.insert(name.clone(), read.collect());
        }
        Some(ExtraHosts(hosts))
    }
    fn write(&self) -> Option<Node> {
        let pairs =
            self.0.iter().flat_map(|(name, all)| all.iter().map(move |address| format!("{name}={address}")));
        pairs.collect::<Vec<_>>().write()
    }
}

fn address_of(node: &Node, context: &mut Context<'_>) -> Option<String> {
    let text = String::read(node, context)?;
    let address = text.trim_matches(['[', ']']);
    if address.parse::<std::net::IpAddr>().is_ok() || address == "host-gateway" {
        return Some(address.to_owned());
    }
    context.error(node.at, format!("{} is not a valid IP address", quoted(&text)));
    None
}

/// Parses a list of `NAME=ADDRESS` or `NAME:ADDRESS`, in which a name may occur several times.
fn from_list(items: &[Node], context: &mut Context<'_>) -> Map {
    let mut hosts = Map::new();
    for item in items {
        let text = item.as_text().unwrap_or_default();
        let Some((name, address)) = text.split_once('=').or_else(|| text.split_once(':')) else {
            context.error(item.at, format!("expected NAME=ADDRESS, found {}", item.describe()));
            continue;
        };
        let fresh = || Entry::new(item.at, Node::list(item.at, Vec::new()));
        let entry = hosts.entry(name.trim().to_owned()).or_insert_with(fresh);
        if let Kind::List(addresses) = &mut entry.value.kind {
            addresses.push(Node::text(item.at, address.trim()));
        }
    }
    hosts
}
