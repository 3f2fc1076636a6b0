//! Checks that the published ports are free, and names those that open or close for some clients.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::node::Node;
use swarm_worker_network_plan::address::INGRESS;

use super::super::firewall::{Change, Effect};
use super::super::site::Facts;
use super::{Plan, World};

pub(super) fn check(world: World<'_, '_>, plan: &mut Plan<'_>) {
    let Some(facts) = world.facts else { return };
    let (mut opening, mut closing, mut taken) = (Vec::new(), Vec::new(), Vec::new());
    for service in &plan.services {
        for port in service.old.ports() {
            let subject = format!("port {} of service {}", name(&port), service.old.name);
            let excludes = |own: &Port| own.excludes(&port);
            let mut others = facts.cluster.services.iter();
            if let Some(other) = others.find(|other| other.endpoint.ports.iter().any(excludes)) {
                let other = &other.spec.annotations.name;
                taken.push(format!("{subject} is in use by service {other} of this cluster"));
            }
            let changes = facts.firewalls.changes.iter();
            let changes: Vec<&Change> =
                changes.filter(|one| one.service == service.old.id && one.port == port).collect();
            for (rule, hosts) in by_rule(&changes, Effect::Opens) {
                opening.push(format!(
                    "{subject} opens on {hosts}: {rule} no longer closes it. If it names Docker's bridge or addresses, add a copy \
                     with `-o {INGRESS}` instead"
                ));
            }
            for (rule, hosts) in by_rule(&changes, Effect::Closes) {
                closing.push(format!("{subject} closes on {hosts} for the clients that {rule} drops"));
            }
            opening.extend(on_other_hosts(facts, &changes).map(|why| format!("{subject} {why}")));
        }
    }
    if plan.services.iter().any(|service| !service.old.ports().is_empty()) {
        opening.extend(facts.nodes.iter().filter_map(|node| unchecked(facts, node)));
    }
    plan.problems.extend(taken);
    plan.notes.extend(closing);
    if world.choices.allows_open_ports {
        plan.notes.extend(opening);
    } else {
        plan.problems.extend(
            opening.into_iter().map(|text| format!("{text}. To accept that, add --allow-open-ports")),
        );
    }
}

fn name(port: &Port) -> String {
    let number = if port.published == 0 { port.target } else { port.published };
    format!("{number}/{}", port.protocol.as_str())
}

/// Returns the rules with an effect, each with its hosts.
fn by_rule(changes: &[&Change], effect: Effect) -> BTreeMap<String, String> {
    let mut hosts: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for change in changes.iter().filter(|change| change.effect == effect) {
        let rule = format!("{}{}", change.rule, if change.is_ipv6 { " (IPv6)" } else { "" });
        hosts.entry(rule).or_default().insert(&change.host);
    }
    hosts.into_iter().map(|(rule, hosts)| (rule, Vec::from_iter(hosts).join(", "))).collect()
}

/// A port of the mesh is also published on the nodes that are not in Docker's swarm, which may lack its rules.
fn on_other_hosts(facts: &Facts, changes: &[&Change]) -> Option<String> {
    let is_closed =
        |change: &&&Change| change.effect == Effect::IsClosed && change.port.mode == PublishMode::Ingress;
    let closed =
        changes.iter().find(|change| is_closed(change) && !facts.failures.contains_key(&change.host))?;
    let lacks = |host: &&String| !changes.iter().filter(is_closed).any(|change| change.host == **host);
    let hosts: Vec<&str> = facts.failures.keys().filter(lacks).map(String::as_str).collect();
    (!hosts.is_empty()).then(|| {
        format!(
            "may open on {}, where no rule was found like {} on {}: add one there",
            hosts.join(", "),
            closed.rule,
            closed.host
        )
    })
}

/// Returns why the ports may open on a node.
fn unchecked(facts: &Facts, node: &Node) -> Option<String> {
    let name = &node.description.hostname;
    let why = facts.firewalls.failures.get(name)?;
    Some(format!("ports may open on {name}, whose firewall cannot be checked: {why}"))
}
