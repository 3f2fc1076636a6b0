//! `swarmctl volume update`: changes how volumes are saved, and whether they have snapshots and a standby copy.

use std::io::IsTerminal;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output;
use swarm_ctl_flags::volume_backup::BackupFlags;
use swarm_proto::v1::{SetVolumeBackupRequest, UpdateVolumeRequest, UpdateVolumeResponse};

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n\
             \x20 swarmctl volume update --backup daily --keep 7d,4w db-data\n\
             \x20 swarmctl volume update --backup \"30 2 * * 1-5\" --dump \"pg_dump -U app app\" db-data\n\
             \x20 swarmctl volume update --backup off db-data\n\
             \x20 swarmctl volume update --standby 1 db-data")]
pub struct Args {
    #[command(flatten)]
    backup: BackupFlags,
    /// Store the data where snapshots are supported; data on a file system without reflinks moves into its node's pool
    #[arg(long, num_args = 0..=1, default_missing_value = "true", require_equals = true, value_name = "BOOL")]
    snapshots: Option<bool>,
    /// Number of standby copies on other nodes, 0 or 1; with one, tasks stop when the managers are unreachable
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=1))]
    standby: Option<u32>,
    /// Do not prompt for confirmation on a terminal
    #[arg(short, long)]
    yes: bool,
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
}

impl Args {
    /// Returns the request for the flags of backups; none without such a flag.
    fn backup_request(&self, reference: &str) -> Option<SetVolumeBackupRequest> {
        let BackupFlags { backup: schedule, keep, backup_method: method, dump } = self.backup.clone();
        let is_given = [&schedule, &keep, &method, &dump].into_iter().any(Option::is_some);
        is_given.then(|| SetVolumeBackupRequest {
            reference: reference.to_owned(),
            schedule,
            keep,
            method,
            dump,
        })
    }

    /// Returns the request for `--snapshots` and `--standby`; none without them.
    fn request(&self, reference: &str, dry_run: bool) -> Option<UpdateVolumeRequest> {
        let (snapshots, standby) = (self.snapshots, self.standby);
        let request = UpdateVolumeRequest { reference: reference.to_owned(), snapshots, standby, dry_run };
        (snapshots.is_some() || standby.is_some()).then_some(request)
    }

    /// True if something is turned on. Only then is data moved.
    fn turns_on(&self) -> bool {
        self.snapshots == Some(true) || self.standby.is_some_and(|count| count > 0)
    }
}

pub(crate) async fn run(args: &Args, client: &Client) -> Outcome {
    if args.backup_request("").is_none() && args.request("", true).is_none() {
        return Err(Failure::Usage(
            "volume update needs --backup, --keep, --backup-method, --dump, --snapshots or --standby".into(),
        ));
    }
    let mut several = Several::new();
    for reference in &args.volumes {
        if several.note(Box::pin(update(args, reference, client)).await).is_some() {
            output::line(reference);
        }
    }
    several.finish()
}

async fn update(args: &Args, reference: &str, client: &Client) -> Outcome {
    let mut warnings = Vec::new();
    if let Some(request) = args.request(reference, true) {
        let preview = client.control().update_volume(request).await?.into_inner();
        warnings = consequences(args, reference, preview);
        output::warnings(&warnings);
        let prompts = !warnings.is_empty() && !args.yes && std::io::stdin().is_terminal();
        if prompts && !confirmed(&format!("This will change volume {reference}."))? {
            return Err(Failure::Refused(format!("the update of volume {reference} has been cancelled")));
        }
    }
    if client.is_limited() && args.backup.clone().policy()?.is_some_and(|policy| policy.is_off()) {
        super::schedule::turn_off(client, reference).await?;
    } else if let Some(request) = args.backup_request(reference) {
        client.control().set_volume_backup(request).await?;
        super::schedule::warn(client, reference, &args.backup).await;
    }
    let Some(request) = args.request(reference, false) else { return Ok(()) };
    let answer = client.control().update_volume(request).await?.into_inner();
    let UpdateVolumeResponse { warnings: mut later, needs_move_on: node } = answer;
    later.retain(|warning| !warnings.contains(warning));
    output::warnings(&later);
    if node.is_empty() || !args.turns_on() {
        return Ok(());
    }
    Box::pin(super::move_to(client, reference, &node)).await.map_err(|failure| {
        Failure::Refused(format!(
            "volume {reference} has the setting, which has no effect until `swarmctl volume move {reference} {node}` \
             has moved its data into the pool: {failure}"
        ))
    })
}

/// Returns the warnings that precede the change.
fn consequences(args: &Args, reference: &str, preview: UpdateVolumeResponse) -> Vec<String> {
    let UpdateVolumeResponse { mut warnings, needs_move_on: node } = preview;
    if args.turns_on() && !node.is_empty() {
        warnings.push(format!(
            "the data of volume {reference} is copied into the pool of {node}, and the tasks that use it restart"
        ));
    }
    warnings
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

    fn parse(line: &str) -> Option<Args> {
        Line::try_parse_from(std::iter::once("update").chain(line.split(' '))).ok().map(|line| line.args)
    }

    #[test]
    fn only_given_settings_are_sent() {
        let sent = |line: &str| {
            parse(line).unwrap().request("db", false).map(|request| (request.snapshots, request.standby))
        };
        assert_eq!(sent("--snapshots db"), Some((Some(true), None)));
        assert_eq!(sent("--snapshots=false --standby 0 db"), Some((Some(false), Some(0))));
        assert_eq!(sent("--backup daily db"), None);
        assert_eq!(parse("--standby 1 db").unwrap().backup_request("db"), None);
        assert!(parse("--standby 2 db").is_none());
    }

    #[test]
    fn data_moves_only_for_what_is_turned_on() {
        let preview = || UpdateVolumeResponse { warnings: vec!["first".into()], needs_move_on: "w1".into() };
        assert_eq!(
            consequences(&parse("--standby 1 db").unwrap(), "db", preview()),
            [
                "first",
                "the data of volume db is copied into the pool of w1, and the tasks that use it restart"
            ]
        );
        assert_eq!(consequences(&parse("--standby 0 db").unwrap(), "db", preview()), ["first"]);
    }
}
