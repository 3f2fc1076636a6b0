//! Backups of a volume: the key `x-backup`, and the labels of docker-volume-backup.

use swarm_types::time::schedule::Schedule;
use swarm_types::volume::backup::{BackupMethod, BackupPolicy, Keep};
use swarm_types::volume::backup_command::{PREFIX, STOP, ignored, is_stopped};

use super::Scope;
use crate::extension::Extension;
use crate::model::{MountKind, Service, Volume};
use crate::node::{Kind, Node};
use crate::value::Context;

const KEY: &str = Extension::Backup.name();
const KEYS: [&str; 4] = ["schedule", "keep", "method", "dump"];

/// Label of a service, and whether it is one of the service only, not of its containers.
struct Label<'a> {
    name: &'a str,
    value: &'a str,
    is_of_deploy: bool,
}

impl Scope<'_> {
    /// Returns how the volume `name` is saved; none if the files have no `x-backup`.
    pub(super) fn backup(
        &self,
        name: &str,
        volume: &Volume,
        context: &mut Context<'_>,
    ) -> Option<BackupPolicy> {
        let labels = self.backup_labels(name);
        let Some(node) = volume.extensions.node(Extension::Backup) else {
            if let Some(Label { name, .. }) = labels.first() {
                let text = format!(
                    "the label `{name}` has no effect without `{KEY}: daily` or another schedule here"
                );
                context.warning(volume.at, text);
            }
            return None;
        };
        let policy = match read(node) {
            Ok(read) => read,
            Err(error) => {
                context.error(volume.at, format!("{KEY}: {error}"));
                return None;
            }
        };
        let is_dump = matches!(policy.method, BackupMethod::Dump(_));
        for Label { name, is_of_deploy, .. } in &labels {
            let why = match (ignored(name), *name) {
                (Some(why), _) => why,
                (None, STOP) => continue,
                _ if *is_of_deploy => "containers do not get the labels of `deploy`: write it under `labels`",
                _ if is_dump => "with `dump`, the output of that command is the whole backup",
                _ => continue,
            };
            context.warning(volume.at, format!("the label `{name}` has no effect: {why}"));
        }
        let stops =
            labels.iter().any(|label| is_stopped(&[(label.name.to_owned(), label.value.to_owned())].into()));
        let method = match policy.method {
            BackupMethod::Labelled if stops => BackupMethod::Stop,
            BackupMethod::Labelled => BackupMethod::Freeze,
            method => method,
        };
        Some(BackupPolicy { method, ..policy })
    }

    /// Returns the labels of docker-volume-backup on the services that mount a volume.
    fn backup_labels(&self, name: &str) -> Vec<Label<'_>> {
        let has_it = |service: &&Service| {
            let mut mounts = service.volumes.iter().filter(|mount| mount.kind() == MountKind::Volume);
            mounts.any(|mount| mount.source.as_deref() == Some(name))
        };
        let users = self.project.services.values().filter(has_it);
        let labels = users.flat_map(|service| {
            let of_deploy = service.deploy.iter().flat_map(|deploy| deploy.labels.iter());
            service.labels.iter().map(|label| (label, false)).chain(of_deploy.map(|label| (label, true)))
        });
        let own = labels.filter(|((name, _), _)| name.starts_with(PREFIX));
        own.map(|((name, value), is_of_deploy)| Label { name, value, is_of_deploy }).collect()
    }
}

fn read(node: &Node) -> Result<BackupPolicy, String> {
    let mut policy = BackupPolicy::default();
    let schedule = |text: &str| match text.eq_ignore_ascii_case("off") {
        true => Ok(None),
        false => Schedule::parse(text).map(Some),
    };
    let entries = match &node.kind {
        // `x-backup: daily`; YAML 1.1 reads `off` as false.
        Kind::Scalar { text, .. } => {
            policy.schedule = schedule(if text == "false" { "off" } else { text })?;
            return Ok(policy);
        }
        Kind::Map(entries) => entries,
        Kind::List(_) | Kind::Invalid => return Err("expected a schedule, or a mapping".into()),
    };
    if let Some(odd) = entries.keys().find(|key| !KEYS.contains(&key.as_str())) {
        return Err(format!("unknown key `{odd}`: valid keys are {}", KEYS.join(", ")));
    }
    let text = |key: &str| match node.get(key) {
        None => Ok(None),
        Some(value) => value.as_text().map(Some).ok_or_else(|| format!("{key}: expected a string")),
    };
    policy.has_default_schedule = node.get("schedule").is_none();
    if let Some(text) = text("schedule")? {
        policy.schedule = schedule(if text == "false" { "off" } else { text })?;
    }
    if let Some(text) = text("keep")? {
        policy.keep = Keep::parse(text)?;
    }
    let (method, dump) = (text("method")?, text("dump")?);
    policy.method = BackupMethod::parse(method.unwrap_or_default(), dump.unwrap_or_default())?;
    Ok(policy)
}
