//! `swarmctl volume backup`: saves volumes now. Also prints the progress of `volume restore`.

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::{self, human};
use swarm_proto::v1::volume_backup_progress::Step;
use swarm_proto::v1::{SaveVolumesNowRequest, VolumeBackup, VolumeBackupProgress};
use swarm_types::time::Timestamp;
use tonic::Streaming;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n\
             \x20 swarmctl volume backup db-data\n\
             \x20 swarmctl volume backup db-data db-log      both at the same instant, if they are on one node\n\
             \n\
             `swarmctl backup target set` sets the backup target. An interrupted backup is discarded.")]
pub struct Args {
    #[command(flatten)]
    shown: Shown,
    #[command(flatten)]
    together: super::together::TogetherFlags,
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
}

/// Format of the progress.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Shown {
    /// text, or json for one line per step
    #[arg(long, value_name = "FORMAT", value_parser = ["text", "json"], default_value = "text", hide_default_value = true)]
    pub(super) format: String,
    /// Print only the names of the volumes
    #[arg(short, long, conflicts_with = "format")]
    quiet: bool,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let others = args.together.others(client, &args.volumes).await?;
    let request = SaveVolumesNowRequest { volumes: [&args.volumes[..], &others].concat() };
    let steps = client.control().save_volumes_now(request).await?.into_inner();
    let done = follow(steps, &args.shown, "saving", &others).await?;
    // As many as there are different volumes: one may have been named twice.
    match done {
        0 => Err(Failure::Refused(
            "lost the connection to the manager before the volumes were backed up: try again".into(),
        )),
        _ => Ok(()),
    }
}

/// Prints the steps until they end, and returns the number of volumes that are done. `unnamed`: those that `--quiet` omits.
pub(super) async fn follow(
    mut steps: Streaming<VolumeBackupProgress>,
    shown: &Shown,
    doing: &str,
    unnamed: &[String],
) -> Outcome<usize> {
    let (mut done, mut last, mut replaced) = (0, None, Vec::new());
    loop {
        let step = steps.message().await;
        let Some(progress) = step.inspect_err(|_| output::progress(""))? else { break };
        if !progress.warning.is_empty() {
            output::progress("");
            output::warnings(&[progress.warning]);
            continue;
        }
        let is_new = last.replace((progress.step, progress.volume.clone()))
            != Some((progress.step, progress.volume.clone()));
        if shown.format == "json" {
            output::line(&as_json(&progress, doing));
        } else if is_new && !shown.quiet {
            output::progress("");
            output::note(&describe(&progress, doing));
        } else if !shown.quiet {
            output::progress(&amount(&progress));
        }
        if progress.step() == Step::Done {
            done += 1;
            if !progress.replaced.is_empty() || !progress.replaced_snapshot_id.is_empty() {
                replaced.push(progress.clone());
            }
            if shown.format != "json" && !(shown.quiet && unnamed.contains(&progress.volume)) {
                output::line(&progress.volume);
            }
        }
    }
    if shown.format != "json" && !shown.quiet {
        print_way_back(&replaced);
    }
    Ok(done)
}

/// Prints how to bring back the data that a restore has replaced.
fn print_way_back(replaced: &[VolumeBackupProgress]) {
    let id = |one: &VolumeBackupProgress| format!("{}{}", one.replaced, one.replaced_snapshot_id);
    match replaced {
        [] => return,
        [one] => output::note(&way_back(one)),
        several => output::note(&way_back_together(several.iter().map(|one| (one.volume.as_str(), id(one))))),
    }
    let first = &replaced[0];
    let node = if first.replaced.is_empty() { "" } else { &first.node };
    output::message::send("replaced", &json!({ "volume": first.volume, "id": id(first), "node": node }));
}

/// Returns where the replaced data is, and the command that brings it back.
fn way_back(progress: &VolumeBackupProgress) -> String {
    let VolumeBackupProgress { volume, node, replaced, replaced_snapshot_id: id, .. } = progress;
    if !id.is_empty() {
        return in_snapshot(volume, node, id);
    }
    format!(
        "{volume}: the previous data is kept on {node} for 7 days, as volume {replaced}. To return to it:\n\
         \x20 swarmctl volume restore --node {node} --id {replaced} {volume}"
    )
}

/// Returns the command that brings back the replaced data of several volumes, each given with the ID of that data.
pub(crate) fn way_back_together<'a>(all: impl Iterator<Item = (&'a str, String)>) -> String {
    let (volumes, ids): (Vec<&str>, Vec<String>) =
        all.map(|(volume, id)| (volume, format!("--id {id}"))).unzip();
    let (volumes, ids) = (volumes.join(" "), ids.join(" "));
    format!(
        "The replaced data is kept for 7 days. To return to it:\n  swarmctl volume restore {ids} {volumes}"
    )
}

/// Returns the snapshot that has the replaced data of a volume, and the command that brings it back.
pub(crate) fn in_snapshot(volume: &str, node: &str, id: &str) -> String {
    format!(
        "{volume}: the previous data is kept on {node} for 7 days, as a snapshot. To return to it:\n\
         \x20 swarmctl volume restore --id {id} {volume}"
    )
}

fn amount(progress: &VolumeBackupProgress) -> String {
    let done = human::size(progress.done_bytes);
    match progress.total_bytes {
        0 => done,
        total => format!("{done} of {}", human::size(total)),
    }
}

fn describe(progress: &VolumeBackupProgress, doing: &str) -> String {
    let VolumeBackupProgress { volume, node, backup, .. } = progress;
    match (progress.step(), backup) {
        (Step::Stopping, _) => format!("{volume}: stopping the tasks that use it"),
        (Step::Copying, _) => format!("{volume}: {doing} on {node}"),
        (Step::Done, Some(backup)) if doing == "saving" => {
            let (size, added) = (human::size(backup.size_bytes), human::size(backup.added_bytes));
            let after = if backup.prepared { " after running the commands in their labels" } else { "" };
            format!("{volume}: {size} saved, {added} of it new; the tasks were {}{after}", tasks(backup))
        }
        (Step::Done, backup) => {
            let (taken, source) = match (&progress.snapshot, backup) {
                (Some(snapshot), _) => (snapshot.taken_at_ms, format!(" (snapshot {})", snapshot.id)),
                (None, backup) => (backup.as_ref().map_or(0, |backup| backup.taken_at_ms), String::new()),
            };
            format!(
                "{volume}: data on {node} restored as of {}{source}; tasks start with it",
                Timestamp(taken)
            )
        }
    }
}

/// Returns the state of the tasks while the last changes were read.
fn tasks(backup: &VolumeBackup) -> &str {
    match backup.method.as_str() {
        "dumped" => "running, and one wrote the dump",
        method => method,
    }
}

fn as_json(progress: &VolumeBackupProgress, doing: &str) -> String {
    let step = match progress.step() {
        Step::Copying => doing,
        Step::Stopping => "stopping",
        Step::Done => "done",
    };
    let mut line = json!({ "Volume": progress.volume, "Step": step, "Node": progress.node });
    if progress.done_bytes > 0 {
        line["Bytes"] = json!(progress.done_bytes);
    }
    if let Some(backup) = &progress.backup {
        line["Snapshot"] = json!(backup.snapshot_id);
        line["TakenAt"] = json!(Timestamp(backup.taken_at_ms).to_string());
        line["Size"] = json!(backup.size_bytes);
        line["NewData"] = json!(backup.added_bytes);
    }
    if let Some(snapshot) = &progress.snapshot {
        line["Snapshot"] = json!(snapshot.id);
        line["TakenAt"] = json!(Timestamp(snapshot.taken_at_ms).to_string());
        line["Size"] = json!(snapshot.size_bytes);
    }
    if !progress.replaced_snapshot_id.is_empty() {
        line["Replaced"] = json!(progress.replaced_snapshot_id);
    }
    if !progress.replaced.is_empty() {
        line["Replaced"] = json!(progress.replaced);
    }
    line.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_snapshot_and_the_replaced_data_are_named() {
        let snapshot =
            swarm_proto::v1::VolumeSnapshot { id: "s1".into(), taken_at_ms: 1000, ..Default::default() };
        let done = VolumeBackupProgress {
            step: Step::Done.into(),
            volume: "db".into(),
            node: "w1".into(),
            snapshot: Some(snapshot),
            replaced_snapshot_id: "s2".into(),
            ..VolumeBackupProgress::default()
        };
        assert_eq!(
            describe(&done, "restoring"),
            "db: data on w1 restored as of 1970-01-01T00:00:01.000Z (snapshot s1); tasks start with it"
        );
        assert!(way_back(&done).ends_with("swarmctl volume restore --id s2 db"));
        assert!(as_json(&done, "restoring").ends_with(r#""Size":0,"Replaced":"s2"}"#));
    }

    #[test]
    fn each_step_is_described() {
        let at = |step: Step, backup| VolumeBackupProgress {
            step: step.into(),
            volume: "db".into(),
            node: "w1".into(),
            done_bytes: 0,
            total_bytes: 0,
            backup,
            ..VolumeBackupProgress::default()
        };
        let backup = VolumeBackup {
            snapshot_id: "ab12".into(),
            taken_at_ms: 1000,
            size_bytes: 5_000_000,
            added_bytes: 20_000,
            method: "frozen".into(),
            ..VolumeBackup::default()
        };
        assert_eq!(describe(&at(Step::Copying, None), "saving"), "db: saving on w1");
        let done = at(Step::Done, Some(backup));
        assert_eq!(describe(&done, "saving"), "db: 5MB saved, 20kB of it new; the tasks were frozen");
        assert_eq!(
            describe(&done, "restoring"),
            "db: data on w1 restored as of 1970-01-01T00:00:01.000Z; tasks start with it"
        );
        assert_eq!(
            as_json(&done, "saving"),
            r#"{"Volume":"db","Step":"done","Node":"w1","Snapshot":"ab12","TakenAt":"1970-01-01T00:00:01.000Z","Size":5000000,"NewData":20000}"#
        );
    }
}
