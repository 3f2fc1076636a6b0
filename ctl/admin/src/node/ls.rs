//! `swarmctl node ls`: lists nodes.

use std::collections::BTreeMap;

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::level;
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
use swarm_ctl_base::output::{self, human};
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::node::{LIST, NodeFilter};
use swarm_proto::v1::{GetClusterRequest, ListNodesRequest, ManagerStatus, NextRoot};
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

const COLUMNS: &[Column] = &[
    Column { field: "ID", header: "ID" },
    Column { field: "Hostname", header: "HOSTNAME" },
    Column { field: "Status", header: "STATUS" },
    Column { field: "Availability", header: "AVAILABILITY" },
    Column { field: "ManagerStatus", header: "MANAGER STATUS" },
    Column { field: "EngineVersion", header: "ENGINE VERSION" },
    Column { field: "EngineBuild", header: "BUILD" },
    Column { field: "Self", header: "" },
    Column { field: "TLSStatus", header: "" },
];

type Entry = (Node, Option<ManagerStatus>);

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let filter = NodeFilter::new(Filters::from_flags(&args.filter, LIST)?)?;
    let nodes = client.control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
    let nodes = nodes.into_iter().map(super::entry).collect::<Outcome<Vec<_>>>()?;
    let own = client.own_node().await;
    let mut warnings = shared_names(&nodes);
    let answer = client.control().get_cluster(GetClusterRequest {}).await?.into_inner();
    if let Some(advice) = answer.level.as_ref().and_then(level::held_back) {
        warnings.push(Box::pin(level::with_demotions(client, advice)).await);
    }
    let cluster = answer.cluster.unwrap_or_default();
    if backup::is_key_unseen(&cluster, &nodes) {
        warnings.push(backup::UNSEEN_KEY.into());
    }
    let mut listing = listing(nodes, &filter, own.as_deref());
    if args.format.format.as_deref().is_some_and(|format| format.contains("TLSStatus")) {
        mark_old_certificates(&mut listing, cluster.next_root);
    }
    output::text(&listing.render(&args.format)?);
    output::warnings(&warnings);
    Ok(())
}

/// Marks the nodes that do not trust the next certificate authority yet, while the authority changes.
fn mark_old_certificates(listing: &mut Listing, next: Option<NextRoot>) {
    let Some(next) = next else { return };
    for row in &mut listing.rows {
        if let [id, .., status] = row.values.as_mut_slice()
            && !next.trusted_by.iter().any(|node| *id == json!(node))
        {
            *status = json!("Needs Rotation");
        }
    }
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

fn listing(mut nodes: Vec<Entry>, filter: &NodeFilter, own: Option<&str>) -> Listing {
    nodes.retain(|(node, _)| filter.fits(node));
    nodes.sort_by(|(a, _), (b, _)| a.description.hostname.cmp(&b.description.hostname).then(a.id.cmp(&b.id)));
    let rows = nodes.iter().map(|(node, manager)| row(node, manager.as_ref(), own)).collect();
    Listing { columns: COLUMNS, rows }
}

fn row(node: &Node, manager: Option<&ManagerStatus>, own: Option<&str>) -> Row {
    let is_self = own == Some(node.id.as_str());
    let manager = match manager {
        Some(m) if m.leader => "Leader",
        Some(m) if m.reachable => "Reachable",
        Some(_) => "Unreachable",
        None => "",
    };
    Row {
        values: vec![
            json!(node.id.as_str()),
            json!(node.description.hostname),
            json!(human::capital(node.status.state.as_str())),
            json!(human::capital(node.spec.availability.as_str())),
            json!(manager),
            json!(node.description.engine_version),
            json!(node.description.engine_build.split(' ').next()),
            json!(is_self),
            json!("Ready"),
        ],
        shown: is_self.then(|| (0, format!("{} *", node.id))),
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
        let table = listing(nodes(), &NodeFilter::default(), Some("m1"));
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
        assert_eq!(listing(nodes(), &filter("role=worker"), None).render(&quiet).unwrap(), "w1\n");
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
            assert_eq!(listing(labelled(), &filter(text), None).render(&quiet).unwrap(), ids, "{text}");
        }
    }
}
