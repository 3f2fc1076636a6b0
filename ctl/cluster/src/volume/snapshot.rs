//! `swarmctl volume snapshot`: takes snapshots of volumes, or removes one.

use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output;
use swarm_ctl_flags::duration;
use swarm_proto::v1::{RemoveVolumeSnapshotRequest, SnapshotVolumesRequest, SnapshotVolumesResponse};
use swarm_types::time::Timestamp;
use tonic::Code;

use super::together::{self, TogetherFlags};

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n\
             \x20 swarmctl volume snapshot db-data\n\
             \x20 swarmctl volume snapshot --keep 3d db-data files      both at the same instant\n\
             \x20 swarmctl volume snapshot --rm 8f69i0us db-data\n\
             \n\
             Prints the ID. A snapshot is stored on the same disk as its volume, so it is not a backup.")]
pub struct Args {
    /// How long to keep the snapshots, unless their node runs out of space [default: 1d]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_long)]
    keep: Option<Duration>,
    /// Remove the snapshot with this ID or ID prefix
    #[arg(long, value_name = "ID", conflicts_with_all = ["keep", "together", "separately"], value_parser = NonEmptyStringValueParser::new())]
    rm: Option<String>,
    #[command(flatten)]
    together: TogetherFlags,
    /// Print only the ID
    #[arg(short, long)]
    quiet: bool,
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    if let Some(id) = &args.rm {
        return remove(id, args.volumes, client).await;
    }
    let taken = take(&args, client).await?;
    let Some(first) = taken.entries.iter().find_map(|entry| entry.snapshot.as_ref()) else {
        return Err(Failure::Refused("no snapshot was taken: no node has data for these volumes".into()));
    };
    if !args.quiet {
        describe(&taken).iter().for_each(|line| output::note(line));
    }
    output::line(&first.id);
    Ok(())
}

async fn take(args: &Args, client: &Client) -> Outcome<SnapshotVolumesResponse> {
    let keep_ms = u64::try_from(args.keep.unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
    let request =
        |others: &[String]| SnapshotVolumesRequest { volumes: [&args.volumes, others].concat(), keep_ms };
    let mut others = args.together.others(client, &args.volumes).await?;
    let refusal = match client.control().snapshot_volumes(request(&others)).await {
        Err(refusal) if refusal.code() == Code::FailedPrecondition => refusal,
        result => return Ok(result?.into_inner()),
    };
    let left_out = together::without_snapshots(client, &others).await?;
    if left_out.is_empty() {
        return Err(refusal.into());
    }
    others.retain(|name| !left_out.contains(name));
    let taken = client.control().snapshot_volumes(request(&others)).await?;
    together::warn(&left_out, refusal.message());
    Ok(taken.into_inner())
}

async fn remove(id: &str, volumes: Vec<String>, client: &Client) -> Outcome {
    let mut several = Several::new();
    for reference in volumes {
        let request = RemoveVolumeSnapshotRequest { reference, snapshot_id: id.to_owned() };
        let removed = client.control().remove_volume_snapshot(request).await.map_err(Failure::from);
        if let Some(removed) = several.note(removed) {
            output::line(&removed.into_inner().snapshot_id);
        }
    }
    several.finish()
}

fn describe(taken: &SnapshotVolumesResponse) -> Vec<String> {
    let volumes = taken.entries.iter().filter_map(|entry| {
        let snapshot = entry.snapshot.as_ref()?;
        let until = Timestamp(snapshot.kept_until_ms);
        Some(format!("{}: snapshot kept on {} until {until}", snapshot.volume, entry.node))
    });
    let frozen = (taken.frozen_ms > 0).then(|| format!("the tasks were frozen for {} ms", taken.frozen_ms));
    volumes.chain(frozen).collect()
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{VolumeSnapshot, VolumeSnapshotEntry};

    use super::*;

    #[test]
    fn the_node_the_end_and_the_freeze_are_shown() {
        let snapshot =
            VolumeSnapshot { volume: "db".into(), kept_until_ms: 1000, ..VolumeSnapshot::default() };
        let entries = vec![VolumeSnapshotEntry { snapshot: Some(snapshot), node: "w1".into() }];
        assert_eq!(
            describe(&SnapshotVolumesResponse { entries, frozen_ms: 12 }),
            ["db: snapshot kept on w1 until 1970-01-01T00:00:01.000Z", "the tasks were frozen for 12 ms"]
        );
    }

    #[test]
    fn snapshots_stay_for_days_but_not_for_no_time() {
        assert_eq!(duration::parse_long("3d"), Ok(Duration::from_secs(3 * 86_400)));
        assert!(duration::parse_long("0s").is_err() && duration::parse_long("long").is_err());
    }
}
