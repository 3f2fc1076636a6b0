//! Summaries of secrets, configs and volumes.

use swarm_types::data::{DataKind, DataObject};
use swarm_types::time::Timestamp;
use swarm_types::volume::backup::{BackupMethod, BackupPolicy};
use swarm_types::volume::{LOCAL, Volume};

use super::Sheet;

/// Returns the summary of a secret or config in Docker's format, followed by the services that use it and its versions.
pub fn data(object: &DataObject, services: &[String], versions: &[DataObject]) -> String {
    let mut out = Sheet(String::new());
    out.line("ID:", object.id);
    out.line("Name:", &object.spec.annotations.name);
    out.labels(&object.spec.annotations.labels);
    if object.kind == DataKind::Secret {
        out.title("Driver:");
    }
    if object.spec.is_template {
        out.line("Template Driver:", "golang");
    }
    out.line("Created at:", object.meta.created_at);
    out.line("Updated at:", object.meta.updated_at);
    let others = versions.iter().filter(|other| other.id != object.id);
    let others: Vec<_> = others.map(|other| format!("{} ({})", other.revision, other.id)).collect();
    out.line("Version:", object.revision);
    out.some("Other Versions:", &others.join(", "));
    out.some("Used by:", &services.join(" "));
    if object.kind == DataKind::Config {
        out.title("Data:");
        // The last part, and a file with lines of its own.
        return format!("{}{}\n", out.0, String::from_utf8_lossy(&object.spec.content.0));
    }
    out.0
}

/// Returns the summary of a volume. `nodes`: names of the nodes that may have a copy. `copies`: a line for each copy of
/// known age, newest first. `services`: names of the services that use it. `default_at`: its next backup by the cluster's default.
pub fn volume(
    volume: &Volume,
    nodes: &[String],
    copies: &[String],
    services: &[String],
    default_at: Option<Timestamp>,
) -> String {
    let mut out = Sheet(String::new());
    let spec = &volume.spec;
    out.line("Name:", &spec.annotations.name);
    out.labels(&spec.annotations.labels);
    out.line("Driver:", if spec.driver.is_empty() { LOCAL } else { &spec.driver });
    for (key, value) in &spec.options {
        out.line(" Option:", format!("{key}={value}"));
    }
    out.line("Created at:", volume.meta.created_at);
    match nodes {
        _ if spec.is_shared() => out.line("Data on:", "a file server"),
        [] => out.line("Data on:", "no node yet"),
        nodes => out.line("Data on:", nodes.join(" ")),
    }
    if let Some(ways) = volume.moving {
        out.line("Moving since:", ways.began_at);
    }
    for copy in copies {
        out.line(" Copy:", copy);
    }
    out.some("Used by:", &services.join(" "));
    let policy = spec
        .backup
        .clone()
        .or(default_at.map(|_| BackupPolicy { method: BackupMethod::Freeze, ..BackupPolicy::undecided() }));
    if let Some(BackupPolicy { schedule, keep, method, has_default_schedule: _ }) = &policy {
        let schedule = match (schedule, default_at) {
            (Some(schedule), _) => schedule.to_string(),
            (None, Some(at)) => format!("daily by default, due at {at}"),
            (None, None) => "on request".to_owned(),
        };
        let method = match method {
            BackupMethod::Labelled => "freeze, unless a label requests stop",
            method => method.as_str(),
        };
        out.line("Backup:", format!("{schedule}, keep {keep}, {method}"));
    }
    if !volume.backups.newest.is_zero() {
        out.line("Last backup:", volume.backups.newest);
    }
    out.some("Backup error:", &volume.backups.error);
    out.0
}
