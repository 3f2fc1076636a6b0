//! `swarmctl volume ls`: lists volumes.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::volume::{LIST, Listed, VolumeFilter};
use swarm_proto::v1::OwnVolume;
use swarm_types::id::NodeId;
use swarm_types::node::Node;
use swarm_types::time::Timestamp;
use swarm_types::volume::LOCAL;

use super::Known;
use super::node::{self, NodeVolumes};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Filter volumes: dangling (true: not used by any service), driver, label, name or node
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: Format,
    /// Request the volumes and their sizes from the nodes, including anonymous volumes
    #[arg(short, long)]
    size: bool,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let filter = VolumeFilter::new(Filters::from_flags(&args.filter, LIST)?)?;
    let volumes = super::list(client).await?;
    let mut warnings = Vec::new();
    let listing = match args.size {
        true => on_nodes(&node::ask(client).await?, &volumes, &filter, system::now(), &mut warnings),
        false => {
            let has_standby = volumes.iter().any(|known| known.volume.standby.is_some());
            let nodes = if has_standby { Box::pin(super::nodes(client)).await? } else { Vec::new() };
            listing(&volumes, &filter, &nodes, system::now())
        }
    };
    output::text(&listing.render(&args.format)?);
    output::warnings(&warnings);
    Ok(())
}

/// Returns a volume of the cluster for the filters. `nodes`: ids and names of the nodes that may have data of it.
fn listed<'a>(known: &'a Known, nodes: Vec<(&'a str, &'a str)>) -> Listed<'a> {
    let annotations = &known.volume.spec.annotations;
    let is_used = !known.services.is_empty();
    Listed { name: &annotations.name, labels: &annotations.labels, is_used, nodes }
}

fn listing(volumes: &[Known], filter: &VolumeFilter, nodes: &[Node], now: Timestamp) -> Listing {
    let fits = |known: &&Known| {
        let nodes = known.volume.nodes.iter().map(NodeId::as_str);
        filter.fits(&listed(known, nodes.zip(known.nodes.iter().map(String::as_str)).collect()))
    };
    Listing::of(volumes.iter().filter(fits))
        .column("Driver", "DRIVER", |_| LOCAL)
        .column("Name", "VOLUME NAME", |known| &known.volume.spec.annotations.name)
        .column("Nodes", "NODES", |known| {
            if known.volume.spec.is_shared() { "(shared)".to_owned() } else { known.nodes().join(",") }
        })
        .column("Services", "SERVICES", |known| known.services.join(","))
        .column("Standby", "STANDBY", |known| output::pretty::standby_copy(&known.volume, nodes, now))
        .field("Labels", |known| human::labels(&known.volume.spec.annotations.labels))
        .field("Scope", |_| "swarm")
        // The id for `--quiet`: volumes are identified by their names.
        .field("ID", |known| &known.volume.spec.annotations.name)
        .finish()
}

fn on_nodes(
    nodes: &[NodeVolumes],
    volumes: &[Known],
    filter: &VolumeFilter,
    now: Timestamp,
    warnings: &mut Vec<String>,
) -> Listing {
    let mut rows = Vec::new();
    for node in nodes.iter().filter(|node| filter.is_on(&node.id, &node.name)) {
        for own in node.read(warnings) {
            let here = vec![(node.id.as_str(), node.name.as_str())];
            let known = volumes.iter().find(|known| known.volume.spec.annotations.name == own.name);
            let is_used = !own.tasks.is_empty();
            let listed = match known {
                Some(known) => listed(known, here),
                None => Listed { name: &own.name, labels: &own.labels, is_used, nodes: here },
            };
            if filter.fits(&listed) {
                rows.push((node, own));
            }
        }
    }
    let if_read = |own: &OwnVolume, text: String| if own.error.is_empty() { text } else { "N/A".to_owned() };
    Listing::of(&rows)
        .column("Node", "NODE", |(node, _)| &node.name)
        .column("Name", "VOLUME NAME", |(_, own)| &own.name)
        .column("Size", "SIZE", |(_, own)| if_read(own, human::size(own.size_bytes)))
        .column("CreatedAt", "CREATED", |(_, own)| {
            if_read(own, human::ago(Timestamp(own.created_at_ms), now))
        })
        .column("Tasks", "TASKS", |(_, own)| own.tasks.join(","))
        .field("ID", |(_, own)| &own.name)
        .finish()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use swarm_ctl_base::error::Failure;
    use swarm_proto::v1::OwnVolume;
    use swarm_types::volume::{Volume, VolumeCopy};

    use super::*;

    fn volumes() -> Vec<Known> {
        let known = |name: &str, services: &[&str], nodes: &[&str]| {
            let mut volume = Volume::default();
            volume.spec.annotations.name = name.into();
            volume.spec.standby = u32::from(name == "data");
            if name == "shared" {
                volume.spec.options.insert("type".into(), "nfs".into());
            }
            let texts = |all: &[&str]| all.iter().map(ToString::to_string).collect();
            volume.nodes = nodes.iter().map(|node| (*node).into()).collect();
            // The copy on `w1` was used after the one on `m1`.
            let copy = |at| VolumeCopy { started_at: Timestamp(at), ..VolumeCopy::default() };
            volume.copies = [("m1".into(), copy(1)), ("w1".into(), copy(2))].into();
            Known { volume, services: texts(services), nodes: texts(nodes), default_backup_at: None }
        };
        vec![
            known("data", &["db"], &["m1", "w1"]),
            known("old", &[], &[]),
            known("shared", &["web"], &["w1"]),
        ]
    }
    fn filter(text: &str) -> VolumeFilter {
        let texts: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
        VolumeFilter::new(Filters::from_flags(&texts, LIST).unwrap()).unwrap()
    }

    #[test]
    fn volumes_and_where_their_data_is() {
        expect![[r#"
            DRIVER    VOLUME NAME   NODES      SERVICES   STANDBY
            local     data          w1,m1      db         none
            local     old
            local     shared        (shared)   web
        "#]]
        .assert_eq(
            &listing(&volumes(), &filter(""), &[], Timestamp::ZERO).render(&Format::default()).unwrap(),
        );
        let quiet = Format { quiet: true, format: None };
        for (text, names) in [("dangling=true", "old\n"), ("node=m1", "data\n"), ("name=a", "data\nshared\n")]
        {
            assert_eq!(
                listing(&volumes(), &filter(text), &[], Timestamp::ZERO).render(&quiet).unwrap(),
                names,
                "{text}"
            );
        }
    }

    #[test]
    fn nodes_say_what_lies_there() {
        let own = |name: &str, size_bytes, tasks: &[&str]| OwnVolume {
            name: name.into(),
            size_bytes,
            created_at_ms: 0,
            tasks: tasks.iter().map(ToString::to_string).collect(),
            ..OwnVolume::default()
        };
        let pooled = OwnVolume { error: "mount the pool".into(), ..own("pooled", 0, &[]) };
        let nodes = [
            NodeVolumes {
                id: "n1".into(),
                name: "m1".into(),
                volumes: Ok(vec![own("data", 7_950_000, &["t1"]), own("t1-0", 0, &[]), pooled]),
            },
            NodeVolumes {
                id: "n2".into(),
                name: "w1".into(),
                volumes: Err(Failure::Refused("the node is down".into())),
            },
        ];
        let mut warnings = Vec::new();
        let list = on_nodes(&nodes, &volumes(), &filter(""), Timestamp(60_000), &mut warnings);
        expect![[r#"
            NODE      VOLUME NAME   SIZE      CREATED              TASKS
            m1        data          7.95MB    About a minute ago   t1
            m1        t1-0          0B        About a minute ago
            m1        pooled        N/A       N/A
        "#]]
        .assert_eq(&list.render(&Format::default()).unwrap());
        assert_eq!(
            warnings,
            [
                "volume pooled on node m1 cannot be read: mount the pool",
                "volumes of node w1 are unknown: the node is down"
            ]
        );
    }
}
