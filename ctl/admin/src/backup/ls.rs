//! `swarmctl backup ls`: lists the backups that a manager has made by itself, and their copies in the backup target.

use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_proto::v1::{GetBackupTargetRequest, ListBackupsRequest, ListVolumeBackupsRequest, OwnBackup};
use swarm_types::time::Timestamp;

use super::volumes;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Each manager creates a backup about a minute after a change, and at least every 12 hours. It keeps them for \
                        nine weeks, the older ones at longer intervals.\n\
                        The files stay on that machine even if the cluster is lost. The leader's are also copied to the backup \
                        target."
)]
pub struct Args {
    #[command(flatten)]
    format: Format,
    /// List volume backups instead
    #[arg(long)]
    volumes: bool,
    /// List only the backups of these volumes
    #[arg(value_name = "VOLUME")]
    names: Vec<String>,
}

/// Time for the place to answer.
const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) async fn run(args: Args, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    if args.volumes || !args.names.is_empty() {
        return volumes::list(&args.names, &args.format, &client).await;
    }
    let mut backups = client.local().list_backups(ListBackupsRequest {}).await?.into_inner().backups;
    match copies(&client).await {
        Ok(copies) => backups.extend(copies),
        Err(why) => output::warnings(&[format!("cannot list the copies in the backup target: {why}")]),
    }
    output::text(&listing(&backups, system::now()).render(&args.format)?);
    super::warn_of_unseen_key(&client).await;
    Ok(())
}

/// Returns the copies outside of the managers; none without a cluster or a place.
pub(crate) async fn copies(client: &Client) -> Result<Vec<OwnBackup>, String> {
    let target = client.control().get_backup_target(GetBackupTargetRequest {}).await;
    if target.is_ok_and(|target| !target.into_inner().url.is_empty()) {
        let mut control = client.control();
        let list = control.list_volume_backups(ListVolumeBackupsRequest {});
        let late = |_| format!("no response within {} s", PATIENCE.as_secs());
        let answer = tokio::time::timeout(PATIENCE, list).await.map_err(late)?;
        let found = answer.map_err(|e| e.message().to_owned())?.into_inner();
        output::warnings(&found.warnings);
        return Ok(found.cluster_backups);
    }
    Ok(Vec::new())
}

fn listing(backups: &[OwnBackup], now: Timestamp) -> Listing {
    Listing::of(backups)
        .column("File", "FILE", |backup| &backup.path)
        .column("Cluster", "CLUSTER", |backup| &backup.cluster_id)
        .column("Made", "MADE", |backup| human::ago(Timestamp(backup.made_at_ms), now))
        .column("Size", "SIZE", |backup| human::size(backup.size_bytes))
        .field("MadeAt", |backup| Timestamp(backup.made_at_ms).to_string())
        .finish()
}
