//! `swarmctl volume restore`: restores volumes from snapshots or backups.

use clap::builder::NonEmptyStringValueParser;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::system;
use swarm_ctl_flags::{since, time_of_day};
use swarm_proto::v1::{
    GetVolumeRequest, ListVolumeBackupsRequest, RestoreSource, RestoreVolumeRequest, VolumeBackup,
};
use swarm_types::time::Timestamp;
use tonic::Code;

use super::backup::{Shown, follow};
use crate::dry_run::{self, Command, StepFormat};

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n\
             \x20 swarmctl volume restore db-data                                 the newest backup\n\
             \x20 swarmctl volume restore --at 14:02 db-data                      the last snapshot or backup until then\n\
             \x20 swarmctl volume restore --as db-copy db-data                    into a new volume\n\
             \x20 swarmctl volume restore --at 14:02 --together db-data           also the volumes that were saved with it\n\
             \n\
             The tasks that use the volume stop, and start with the restored data. If anything fails before it is in place, they\n\
             continue with their previous data. The replaced data is kept on the node for 7 days, so there must be space for both.\n\
             `swarmctl volume history` lists the snapshots and backups.")]
pub struct Args {
    /// Latest snapshot or backup taken at or before this time, such as 14:02 (local), 2026-12-23T03:00:00Z or 24h (ago)
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Snapshot or backup with this ID or ID prefix, or kept data from `volume history`. Pass it once, or once for each volume
    #[arg(long, value_name = "ID", conflicts_with = "at", value_parser = NonEmptyStringValueParser::new())]
    id: Vec<String>,
    /// Newest backup of another cluster that uses the same backup target, by cluster ID prefix
    #[arg(long, value_name = "CLUSTER", conflicts_with = "id", value_parser = NonEmptyStringValueParser::new())]
    cluster: Option<String>,
    /// Restore into a new volume of this name, and leave the existing one unchanged
    #[arg(long = "as", value_name = "NEW", value_parser = NonEmptyStringValueParser::new())]
    new_name: Option<String>,
    /// Node that gets the data [default: the one that has the volume, or another one if that is down]
    #[arg(long, value_name = "NODE", value_parser = NonEmptyStringValueParser::new())]
    node: Option<String>,
    /// Also restore the other volumes of the same services that were saved together with these
    #[arg(long, conflicts_with = "new_name")]
    together: bool,
    /// Accept that the other volumes of the same services keep their current data
    #[arg(long, conflicts_with = "together")]
    separately: bool,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
    /// Only show the tasks that would start and stop, with their nodes, order and reasons
    #[arg(long, conflicts_with = "quiet")]
    dry_run: bool,
    #[command(flatten)]
    shown: Shown,
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
}

impl Args {
    /// Returns the volumes with their ids. Those without one get what was saved together with the first.
    fn sources(&self) -> Result<Vec<RestoreSource>, String> {
        if self.id.len() > 1 && self.id.len() != self.volumes.len() {
            return Err("pass --id once, or once for each volume".into());
        }
        if self.new_name.is_some() && self.volumes.len() > 1 {
            return Err("--as takes one volume: restore each into a new volume with its own command".into());
        }
        let ids = self.id.iter().cloned().chain(std::iter::repeat(String::new()));
        let source = |(volume, snapshot_id)| RestoreSource { volume, snapshot_id };
        Ok(self.volumes.iter().cloned().zip(ids).map(source).collect())
    }
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let mut volumes = args.sources().map_err(Failure::Usage)?;
    let until = args.at.as_deref().map(time).transpose().map_err(Failure::Usage)?.unwrap_or(Timestamp::ZERO);
    let node = match &args.node {
        Some(node) => client.node_reference(node).await?,
        None => String::new(),
    };
    if let Some((cluster, first)) = args.cluster.as_ref().zip(volumes.first_mut()) {
        first.snapshot_id = newest_of(client, &first.volume, cluster, until).await?;
    }
    let (volume, count) = (args.volumes.join(", "), volumes.len());
    if args.new_name.is_none() && !args.force && !args.dry_run && any_exists(client, &args.volumes).await? {
        let others = if args.together { " and of the volumes that were saved with it" } else { "" };
        let question = format!(
            "WARNING! This will replace the data of volume {volume}{others} with an earlier state, and temporarily stop the tasks that use it. The current data is kept for 7 days."
        );
        if !confirmed(&question)? {
            return Err(Failure::Refused("volume restore has been cancelled".into()));
        }
    }
    let single = if count == 1 { volumes.remove(0) } else { RestoreSource::default() };
    let request = RestoreVolumeRequest {
        volume: single.volume,
        snapshot_id: single.snapshot_id,
        volumes,
        until_ms: until.0,
        new_name: args.new_name.unwrap_or_default(),
        node,
        snapshots: args.cluster.is_none(),
        together: args.together,
        separately: args.separately,
    };
    if args.dry_run {
        let format = StepFormat::of_progress(&args.shown.format);
        return dry_run::run(client, vec![Command::RestoreVolume(request)], &format).await;
    }
    let steps = client.control().restore_volume(request).await?.into_inner();
    match follow(steps, &args.shown, "restoring", &[]).await? {
        0 if count > 1 || args.together => Err(Failure::Refused(format!(
            "lost the connection to the manager during the restore of volumes {volume}, whose tasks may stay stopped: try again"
        ))),
        0 => Err(Failure::Refused(format!(
            "lost the connection to the manager during the restore of volume {volume}, which is either unchanged or fully restored: try again"
        ))),
        _ => Ok(()),
    }
}

/// Parses the value of `--at`.
fn time(text: &str) -> Result<Timestamp, String> {
    let now = system::now();
    if let Some(second) = time_of_day::parse(text) {
        return time_of_day::last(second, &system::time_zone()?, now);
    }
    // As in `volume history`, which names the zone.
    if let Some(local) = time_of_day::dated(text, &system::time_zone().unwrap_or_default()) {
        return local;
    }
    let at = since::parse(text, now)?;
    // Lists show no milliseconds, so a date without them includes its whole second.
    Ok(if text.contains(':') && !text.contains('.') { Timestamp(at.0 + 999) } else { at })
}

/// Returns the id of the newest backup that another cluster has made of a volume.
async fn newest_of(client: &Client, volume: &str, cluster: &str, until: Timestamp) -> Outcome<String> {
    let backups =
        client.control().list_volume_backups(ListVolumeBackupsRequest {}).await?.into_inner().backups;
    chosen(&backups, volume, cluster, until).map(str::to_owned).map_err(Failure::NotFound)
}

fn chosen<'a>(
    backups: &'a [VolumeBackup],
    volume: &str,
    cluster: &str,
    until: Timestamp,
) -> Result<&'a str, String> {
    let fits = |backup: &&VolumeBackup| {
        backup.volume == volume
            && backup.cluster_id.starts_with(cluster)
            && (until.is_zero() || backup.taken_at_ms <= until.0)
    };
    let missing = || {
        format!(
            "cluster {cluster} has no such backup of volume {volume}: `swarmctl backup ls {volume}` lists them with their clusters"
        )
    };
    let newest = backups.iter().filter(fits).max_by_key(|backup| backup.taken_at_ms).ok_or_else(missing)?;
    match backups.iter().filter(fits).find(|backup| backup.cluster_id != newest.cluster_id) {
        Some(other) => Err(format!(
            "{cluster} matches multiple clusters: {} and {}",
            newest.cluster_id, other.cluster_id
        )),
        None => Ok(&newest.snapshot_id),
    }
}

async fn any_exists(client: &Client, names: &[String]) -> Outcome<bool> {
    for name in names {
        match client.control().get_volume(GetVolumeRequest { reference: name.clone() }).await {
            Ok(_) => return Ok(true),
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) => return Err(status.into()),
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn a_cluster_is_chosen_by_the_beginning_of_its_id() {
        let backup = |id: &str, cluster: &str, taken_at_ms| VolumeBackup {
            snapshot_id: id.into(),
            volume: "db".into(),
            taken_at_ms,
            cluster_id: cluster.into(),
            ..VolumeBackup::default()
        };
        let all = [backup("a", "c1x", 1), backup("b", "c1x", 2), backup("c", "c2", 3), backup("d", "", 4)];
        let of = |cluster, until| chosen(&all, "db", cluster, Timestamp(until));
        assert_eq!([of("c1", 0), of("c1x", 1), of("c2", 0)], [Ok("b"), Ok("a"), Ok("c")]);
        assert!(of("c", 0).unwrap_err().contains("multiple clusters"));
        assert!(of("c3", 0).is_err() && chosen(&all, "web", "c1", Timestamp::ZERO).is_err());
    }

    #[test]
    fn an_id_is_for_the_first_volume_or_there_is_one_for_each() {
        let ids = |line: &str| {
            let sources = Line::parse_from(line.split(' ')).args.sources().ok()?;
            Some(sources.into_iter().map(|source| source.snapshot_id).collect::<Vec<_>>().join(","))
        };
        assert_eq!(ids("restore --id x a b").as_deref(), Some("x,"));
        assert_eq!(ids("restore --id x --id y a b").as_deref(), Some("x,y"));
        assert_eq!([ids("restore --id x --id y a"), ids("restore --as c a b")], [None, None]);
    }

    #[test]
    fn an_empty_name_does_not_replace_the_volume() {
        let parse = |flag, value| Line::try_parse_from(["restore", flag, value, "db"]).map(|line| line.args);
        assert_eq!(parse("--as", "copy").unwrap().new_name.as_deref(), Some("copy"));
        // Of a variable of the shell that is not set.
        assert!(["--as", "--id", "--node"].into_iter().all(|flag| parse(flag, "").is_err()));
    }
}
