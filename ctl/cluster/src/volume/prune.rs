//! `swarmctl volume prune`: removes unused volumes.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output::{self, human};
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::volume::{PRUNE, VolumePrune};
use swarm_proto::v1::OwnVolume;
use swarm_types::container::volume::{ANONYMOUS_LABEL, is_anonymous};

use super::{Known, node, rm};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Also remove named volumes, not only anonymous ones
    #[arg(short, long)]
    all: bool,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
    /// Filter volumes: label=KEY[=VALUE] or label!=KEY[=VALUE]; all=true is the same as --all
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let filter = VolumePrune::new(Filters::from_flags(&args.filter, PRUNE)?, args.all)?;
    let what = if filter.is_of_all() { "all volumes" } else { "anonymous volumes" };
    let question =
        format!("WARNING! This will remove {what} not used by at least one service, with their data.");
    if !args.force && !confirmed(&question)? {
        return Err(Failure::Refused("volume prune has been cancelled".into()));
    }
    let (mut several, mut removed, mut bytes) = (Several::new(), Vec::new(), 0u64);
    let mut warnings = Vec::new();
    let nodes = node::ask(client).await?;
    let named = super::list(client).await?;
    for known in named.iter().filter(|known| may_remove(known, &filter)) {
        let name = &known.volume.spec.annotations.name;
        if several.note(rm::remove(client, name, false).await).is_some() {
            let sizes = nodes.iter().flat_map(|node| node.volumes.iter().flatten());
            bytes += sizes.filter(|own| own.name == *name).map(|own| own.size_bytes).sum::<u64>();
            removed.push(name.clone());
        }
    }
    let may_go = |own: &&OwnVolume| is_left_over(own) && filter.fits(&own.labels, true);
    for node in &nodes {
        for own in node.read(&mut warnings).iter().filter(may_go) {
            if several.note(rm::remove_own(client, &node.id, &own.name).await).is_some() {
                bytes += own.size_bytes;
                removed.push(own.name.clone());
            }
        }
    }
    if !removed.is_empty() {
        output::text(&format!("Deleted Volumes:\n{}\n\n", removed.join("\n")));
    }
    output::line(&format!("Total reclaimed space: {}", human::size(bytes)));
    output::warnings(&warnings);
    several.finish()
}

fn may_remove(known: &Known, filter: &VolumePrune) -> bool {
    let labels = &known.volume.spec.annotations.labels;
    known.services.is_empty() && filter.fits(labels, labels.contains_key(ANONYMOUS_LABEL))
}

/// True for an unused anonymous volume. Nodes normally remove it together with its container.
fn is_left_over(own: &OwnVolume) -> bool {
    is_anonymous(&own.name) && own.tasks.is_empty() && own.error.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_made_for_a_task_is_left_over() {
        let own = |name: &str, tasks: &[&str]| OwnVolume {
            name: name.into(),
            tasks: tasks.iter().map(ToString::to_string).collect(),
            ..OwnVolume::default()
        };
        assert!(is_left_over(&own("7gumbocg6rg5aaaaaaaaaaaaa-0", &[])));
        assert!(!is_left_over(&own("7gumbocg6rg5aaaaaaaaaaaaa-0", &["t1"])));
        let unreadable =
            OwnVolume { error: "mount the pool".into(), ..own("7gumbocg6rg5aaaaaaaaaaaaa-0", &[]) };
        assert!(!is_left_over(&unreadable), "its labels are not known");
        for name in ["data", "data-1", "7gumbocg6rg5aaaaaaaaaaaaa-x", "7gumbocg6rg5aaaaaaaaaaaaa-"] {
            assert!(!is_left_over(&own(name, &[])), "{name}");
        }
    }
}
