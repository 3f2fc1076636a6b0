//! `swarmctl node ls`: lists nodes.

use std::collections::BTreeMap;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::node::{LIST, NodeFilter};
use swarm_proto::v1::{GetClusterRequest, ListNodesRequest, ManagerStatus, NextRoot};
use swarm_types::cluster::version::{self, Version};
use swarm_types::node::{Node, NodeState};

use crate::backup;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Filter nodes: id, name, label (of the engine), node.label, membership or role
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: Format,
}

type Entry = (Node, Option<ManagerStatus>);

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let filter = NodeFilter::new(Filters::from_flags(&args.filter, LIST)?)?;
    let nodes = client.control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
    let nodes = nodes.into_iter().map(super::entry).collect::<Outcome<Vec<_>>>()?;
    let own = client.own_node().await;
    let mut warnings = shared_names(&nodes);
    let answer = client.control().get_cluster(GetClusterRequest {}).await?.into_inner();
    warnings.extend(version_warnings(&nodes, Version(answer.level.map_or(0, |level| level.level))));
    let cluster = answer.cluster.unwrap_or_default();
    if backup::is_key_unseen(&cluster) {
        warnings.push(backup::UNSEEN_KEY.into());
    }
    let shows_rotation = args.format.format.as_deref().is_some_and(|format| format.contains("TLSStatus"));
    let next_root = cluster.next_root.filter(|_| shows_rotation);
    listing(nodes, &filter, own.as_deref(), next_root.as_ref()).print(&args.format)?;
    output::warnings(&warnings);
    Ok(())
}

/// Returns a warning for each node that the cluster refuses, and one for an upgrade that is not finished.
fn version_warnings(nodes: &[Entry], cluster: Version) -> Vec<String> {
    let nodes = || nodes.iter().map(|(node, _)| node);
    let has_begun = nodes().any(|node| node.description.version == Version::CURRENT);
    let is_unfinished = has_begun && cluster < Version::CURRENT && nodes().any(version::holds_back);
    let unfinished = is_unfinished
        .then(|| version::too_early("the upgrade is not finished, and each new setting", nodes()));
    nodes().filter_map(|node| version::refusal(node, cluster)).chain(unfinished).collect()
}

/// Returns warnings about host names shared by several ready nodes. Other nodes do not count, because a reinstalled
/// machine keeps its name and leaves its old entry behind.
fn shared_names(nodes: &[Entry]) -> Vec<String> {
    let mut count: BTreeMap<&str, usize> = BTreeMap::new();
    for (node, _) in nodes.iter().filter(|(node, _)| node.status.state == NodeState::Ready) {
        *count.entry(&node.description.hostname).or_default() += 1;
    }
    let shared = count.into_iter().filter(|(name, count)| !name.is_empty() && *count > 1);
    let words = |(name, count)| {
        format!(
            "{count} nodes are named {name}: the constraint node.hostname=={name} matches all of them; use node.id or node.labels instead"
        )
    };
    shared.map(words).collect()
}

fn listing(
    mut nodes: Vec<Entry>,
    filter: &NodeFilter,
    own: Option<&str>,
    next_root: Option<&NextRoot>,
) -> Listing {
    nodes.retain(|(node, _)| filter.fits(node));
    nodes.sort_by(|(a, _), (b, _)| a.description.hostname.cmp(&b.description.hostname).then(a.id.cmp(&b.id)));
    let is_self = |node: &Node| own == Some(node.id.as_str());
    Listing::of(&nodes)
        .column("ID", "ID", |(node, _)| node.id.as_str())
        .shown_as(|(node, _)| node.id.to_string() + if is_self(node) { " *" } else { "" })
        .column("Hostname", "HOSTNAME", |(node, _)| &node.description.hostname)
        .column("Status", "STATUS", |(node, _)| human::capital(node.status.state.as_str()))
        .column("Availability", "AVAILABILITY", |(node, _)| human::capital(node.spec.availability.as_str()))
        .column("ManagerStatus", "MANAGER STATUS", |(_, manager)| manager_status(manager.as_ref()))
        .column("EngineVersion", "ENGINE VERSION", |(node, _)| &node.description.engine_version)
        .column("EngineBuild", "BUILD", |(node, _)| node.description.engine_build.split(' ').next())
        .field("Self", |(node, _)| is_self(node))
        .field("TLSStatus", |(node, _)| tls_status(node, next_root))
        .finish()
}

fn manager_status(manager: Option<&ManagerStatus>) -> &'static str {
    match manager {
        Some(m) if m.leader => "Leader",
        Some(m) if m.reachable => "Reachable",
        Some(_) => "Unreachable",
        None => "",
    }
}

/// During a rotation of the CA, marks the nodes that do not trust the new one yet.
fn tls_status(node: &Node, next_root: Option<&NextRoot>) -> &'static str {
    match next_root {
        Some(next) if !next.trusted_by.iter().any(|id| id == node.id.as_str()) => "Needs Rotation",
        _ => "Ready",
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use swarm_types::testing;

    use super::*;

    fn filter(text: &str) -> NodeFilter {
        NodeFilter::new(Filters::from_flags(&[text.to_owned()], LIST).unwrap()).unwrap()
    }

    #[test]
    fn managers_and_workers() {
        let leader = ManagerStatus { leader: true, reachable: true, addr: "10.0.0.1:2377".into() };
        let nodes = || vec![(testing::node("w1"), None), (testing::manager("m1"), Some(leader.clone()))];
        let table = listing(nodes(), &NodeFilter::default(), Some("m1"), None);
        let json = Format { format: Some("json".into()), quiet: false };
        let text = table.render(&Format::default()).unwrap() + &table.render(&json).unwrap();
        expect![[r#"
            ID        HOSTNAME   STATUS    AVAILABILITY   MANAGER STATUS   ENGINE VERSION   BUILD
            m1 *      m1         Ready     Active         Leader
            w1        w1         Ready     Active
            {"ID":"m1","Hostname":"m1","Status":"Ready","Availability":"Active","ManagerStatus":"Leader","EngineVersion":"","EngineBuild":"","Self":true,"TLSStatus":"Ready"}
            {"ID":"w1","Hostname":"w1","Status":"Ready","Availability":"Active","ManagerStatus":"","EngineVersion":"","EngineBuild":"","Self":false,"TLSStatus":"Ready"}
        "#]].assert_eq(&text);
        let quiet = Format { format: None, quiet: true };
        assert_eq!(listing(nodes(), &filter("role=worker"), None, None).render(&quiet).unwrap(), "w1\n");
    }

    #[test]
    fn names_that_several_nodes_have_are_told() {
        let named = |id: &str, name: &str, state| {
            let mut node = testing::node(id);
            (node.description.hostname, node.status.state) = (name.into(), state);
            (node, None)
        };
        let (up, down) = (NodeState::Ready, NodeState::Down);
        let nodes = [named("1", "a", up), named("2", "a", down), named("3", "b", up), named("4", "b", up)];
        let told = shared_names(&nodes);
        assert!(told.len() == 1 && told[0].starts_with("2 nodes are named b: "), "{told:?}");
    }

    #[test]
    fn every_filter_chooses() {
        let labelled = || {
            let (mut one, two) = (testing::node("w1"), testing::manager("m1"));
            one.description.engine_labels.insert("disk".into(), "ssd".into());
            one.spec.annotations.labels.insert("zone".into(), "a".into());
            vec![(one, None), (two, None)]
        };
        let quiet = Format { format: None, quiet: true };
        for (text, ids) in [
            ("id=w", "w1\n"),
            ("name=m", "m1\n"),
            ("role=manager", "m1\n"),
            ("label=disk", "w1\n"),
            ("label=disk=hdd", ""),
            ("node.label=zone=a", "w1\n"),
            ("node.label=disk", ""),
            ("membership=accepted", "m1\nw1\n"),
            ("membership=pending", ""),
        ] {
            assert_eq!(listing(labelled(), &filter(text), None, None).render(&quiet).unwrap(), ids, "{text}");
        }
    }
}
