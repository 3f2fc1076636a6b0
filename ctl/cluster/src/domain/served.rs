//! Waits until nodes serve the domains of services that have just changed. For names without a DNS entry, prints the
//! entries to make.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;

use futures::future::join_all;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::output;
use swarm_ctl_base::output::human;
use swarm_proto::v1::{ListNodesRequest, ListServedDomainsRequest};
use swarm_types::domain::{Domain, HTTPS};
use swarm_types::node::{Node, NodeState};
use swarm_types::service::Service;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::network::unanswered;
use crate::service;

/// Time limit for all nodes to serve a domain. They need a certificate first.
const PATIENCE: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(200);
/// Time limits for the answer of one node, and of DNS.
const ANSWER: Duration = Duration::from_secs(2);
const DNS_ANSWER: Duration = Duration::from_secs(5);
/// Most DNS entries that are printed for one name.
const MOST_ENTRIES: usize = 8;

/// Waits until the domains of these services answer on all nodes, and prints their addresses. Failures are warnings: the
/// services themselves run. `old`: domains that were there before, which are left out. So are those whose tasks do not
/// listen, about which the caller warns.
pub async fn wait(client: &Client, names: &BTreeSet<String>, old: &[Domain], is_quiet: bool) {
    let Ok(services) = service::list(client).await else { return };
    let of_names = |service: &&Service| names.contains(&service.spec.annotations.name);
    let domains = services.iter().filter(of_names).flat_map(|service| service.spec.domains.iter().cloned());
    let domains: Vec<Domain> = domains.filter(|domain| !old.contains(domain)).collect();
    if domains.is_empty() {
        return;
    }
    let Ok(nodes) = client.control().list_nodes(ListNodesRequest {}).await else { return };
    let nodes = nodes.into_inner().nodes.into_iter().filter_map(|entry| Node::try_from(entry.node?).ok());
    let nodes: Vec<Node> = nodes.filter(|node| node.status.state == NodeState::Ready).collect();
    if nodes.is_empty() {
        return;
    }
    let hosts: BTreeSet<&String> = domains.iter().map(|domain| &domain.name).collect();
    let looked_up =
        join_all(hosts.into_iter().map(|host| async move { (host.clone(), has_entry(host).await) })).await;
    let looked_up: BTreeMap<String, Option<bool>> = looked_up.into_iter().collect();
    let with = |result| domains.iter().filter(|domain| looked_up[&domain.name] == result).collect::<Vec<_>>();
    let (known, unknown) = (with(Some(true)), with(Some(false)));
    let missing = until_served(client, &known, &nodes).await;
    output::warnings(&missing.iter().map(|(domain, nodes)| not_served(domain, nodes)).collect::<Vec<_>>());
    if is_quiet {
        return;
    }
    let nodes_named = match nodes.len() {
        1 => "the node".to_owned(),
        count => format!("all {count} nodes"),
    };
    let listed = client.control().list_nodes(ListNodesRequest {}).await;
    let problems = listed.map(|answer| unanswered::problems(&answer.into_inner().nodes)).unwrap_or_default();
    let is_broken = |domain: &Domain| {
        let mut owners = services.iter().filter(|service| service.spec.domains.contains(domain));
        owners.any(|service| problems.iter().any(|problem| problem.breaks(&service.spec, domain)))
    };
    for domain in known.iter().filter(|domain| !missing.contains_key(&place(domain)) && !is_broken(domain)) {
        output::note(&format!("https://{} is served on {nodes_named}", place(domain)));
    }
    let unknown: BTreeSet<String> = unknown.iter().map(|domain| domain.name.clone()).collect();
    let addrs: BTreeSet<IpAddr> = nodes.iter().filter_map(|node| node.status.addr.parse().ok()).collect();
    if !unknown.is_empty() {
        output::note(&entries(&Vec::from_iter(unknown), &addrs));
    }
    for name in looked_up.iter().filter(|(_, result)| result.is_none()).map(|(name, _)| name) {
        let text = format!("{name} may have no DNS record yet. DNS did not answer; the record should be:");
        output::note(&with_records(text, std::slice::from_ref(name), &addrs));
    }
}

/// Returns the domains that some nodes do not serve when the time is over, with these nodes.
async fn until_served(client: &Client, domains: &[&Domain], nodes: &[Node]) -> BTreeMap<String, Vec<String>> {
    let end = Instant::now() + PATIENCE;
    loop {
        let served = join_all(nodes.iter().map(|node| served(client, node))).await;
        let mut missing = BTreeMap::<String, Vec<String>>::new();
        for domain in domains {
            for (node, served) in nodes.iter().zip(&served) {
                if !served.iter().any(|served| served.clashes(domain)) {
                    missing.entry(place(domain)).or_default().push(node.display_name().to_owned());
                }
            }
        }
        if missing.is_empty() || Instant::now() >= end {
            return missing;
        }
        sleep(PAUSE).await;
    }
}

async fn served(client: &Client, node: &Node) -> Vec<Domain> {
    let mut api = client.node_api(node.id.as_str());
    let answer = timeout(ANSWER, api.list_served_domains(ListServedDomainsRequest {})).await;
    let domains = answer.ok().and_then(Result::ok).map(|answer| answer.into_inner().domains);
    domains.unwrap_or_default().into_iter().filter_map(|domain| domain.try_into().ok()).collect()
}

fn not_served(domain: &str, nodes: &[String]) -> String {
    format!(
        "{domain} is not served yet on {}: `swarmctl node inspect --pretty {}` shows the node's problems",
        human::list(nodes),
        nodes[0]
    )
}

/// True if this machine finds an address for a host name; none if DNS does not answer in time.
async fn has_entry(host: &str) -> Option<bool> {
    if host == "localhost" || host.ends_with(".localhost") {
        return Some(true);
    }
    // Any name fits a wildcard.
    let host = host.replacen('*', "any", 1);
    let (send, answer) = oneshot::channel();
    // Not a task of the runtime, which would wait for it at the end of the command.
    std::thread::spawn(move || {
        let found = (host, HTTPS).to_socket_addrs().is_ok_and(|mut found| found.next().is_some());
        // Fails if the command no longer waits.
        let _late = send.send(found);
    });
    timeout(DNS_ANSWER, answer).await.ok()?.ok()
}

/// Returns the DNS entries that lead names to the nodes.
fn entries(names: &[String], nodes: &BTreeSet<IpAddr>) -> String {
    let text = match names {
        [name] => format!("{name} has no DNS record yet. It will be served as soon as it has one:"),
        _ => format!(
            "{} have no DNS record yet. Each will be served as soon as it has one:",
            human::list(names)
        ),
    };
    with_records(text, names, nodes)
}

fn with_records(mut text: String, names: &[String], nodes: &BTreeSet<IpAddr>) -> String {
    for name in names {
        for addr in nodes.iter().take(MOST_ENTRIES) {
            let kind = if addr.is_ipv4() { "A" } else { "AAAA" };
            text += &format!("\n  {name}.  {kind}  {addr}");
        }
    }
    let is_private = |addr: &IpAddr| match addr {
        IpAddr::V4(addr) => addr.is_private(),
        IpAddr::V6(addr) => addr.is_unique_local(),
    };
    if nodes.iter().all(is_private) {
        text += "\nFor clients outside this network, use the public address that routes to these nodes.";
    }
    text
}

fn place(domain: &Domain) -> String {
    format!("{}{}", domain.name, domain.path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_entries_are_printed_as_dns_has_them() {
        let addrs = ["2001:db8::7", "192.0.2.10", "192.0.2.7"].map(|addr| addr.parse().unwrap()).into();
        assert_eq!(
            entries(&["app.example.com".into()], &addrs),
            "app.example.com has no DNS record yet. It will be served as soon as it has one:\n  \
             app.example.com.  A  192.0.2.7\n  app.example.com.  A  192.0.2.10\n  \
             app.example.com.  AAAA  2001:db8::7"
        );
        let two = ["a.example", "b.example"].map(str::to_owned);
        assert_eq!(
            entries(&two, &["10.0.0.1".parse().unwrap()].into()),
            "a.example and b.example have no DNS record yet. Each will be served as soon as it has one:\n  \
             a.example.  A  10.0.0.1\n  b.example.  A  10.0.0.1\n\
             For clients outside this network, use the public address that routes to these nodes."
        );
    }

    #[tokio::test]
    async fn names_of_this_machine_need_no_entry() {
        assert_eq!([has_entry("shop.localhost").await, has_entry("localhost").await], [Some(true); 2]);
    }
}
