//! Labels of docker-volume-backup: commands that containers run before and after a backup of their volumes, and which are
//! stopped for it. `docs/docker-volume-backup.md` has all its words with their effects.

use crate::meta::Labels;
use crate::text::words::split;

/// Beginning of all these labels.
pub const PREFIX: &str = "docker-volume-backup.";
/// Label of containers that are stopped while their volumes are saved.
pub const STOP: &str = "docker-volume-backup.stop-during-backup";
/// Label of containers that are stopped, and not started again.
const STOP_FOR_GOOD: &str = "docker-volume-backup.stop-during-backup-no-restart";
/// Label whose value selects containers: only those with the value that the volume has run their commands.
pub const SELECTION: &str = "docker-volume-backup.exec-label";

/// Moment at which commands are run. Volumes are read, encrypted and sent at once, so these steps of docker-volume-backup are one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// Before volumes are read.
    BeforeBackup,
    /// After volumes were saved, or the backup has failed.
    AfterBackup,
    /// Before outdated copies are removed.
    BeforeRemoval,
    /// After outdated copies were removed, or could not be.
    AfterRemoval,
}

/// Names of labels for each moment, in the order in which their commands are run.
const NAMES: [(Moment, &[&str]); 4] = [
    (Moment::BeforeBackup, &["archive-pre", "process-pre", "copy-pre"]),
    (Moment::AfterBackup, &["archive-post", "process-post", "copy-post"]),
    (Moment::BeforeRemoval, &["prune-pre"]),
    (Moment::AfterRemoval, &["prune-post"]),
];
/// Former names of `archive-pre` and `archive-post`.
const FORMER: [(&str, &str); 2] = [("archive-pre", "exec-pre"), ("archive-post", "exec-post")];

/// Command of a label.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupCommand {
    /// Name of the label.
    pub label: String,
    /// Program and its arguments.
    pub args: Vec<String>,
    /// User as `user[:group]`; empty: the container's.
    pub user: String,
}

/// Returns the commands of a container for a moment. Labels without a value have none.
///
/// # Errors
/// A command has an open quote.
pub fn commands(labels: &Labels, moment: Moment) -> Result<Vec<BackupCommand>, String> {
    let mut found = Vec::new();
    let names = NAMES.iter().filter(|(at, _)| *at == moment).flat_map(|(_, names)| names.iter());
    for name in names {
        let former = FORMER.iter().find(|(now, _)| now == name).map(|(_, former)| *former);
        let mut labels_of = [Some(*name), former].into_iter().flatten().map(|name| format!("{PREFIX}{name}"));
        let Some(label) = labels_of.find(|label| labels.contains_key(label)) else { continue };
        // The text may contain a password.
        let args = split(&labels[&label]).map_err(|e| format!("the command of the label {label} {e}"))?;
        if !args.is_empty() {
            let user = labels.get(&format!("{PREFIX}{name}.user")).map(|user| user.trim().to_owned());
            found.push(BackupCommand { label, args, user: user.unwrap_or_default() });
        }
    }
    Ok(found)
}

/// True if containers with these labels are stopped while their volumes are saved. With docker-volume-backup, the value selects the
/// schedule that stops them. Here each volume has its own, so any value does it.
pub fn is_stopped(labels: &Labels) -> bool {
    let value = labels.get(STOP).map(|value| value.trim().to_ascii_lowercase()).unwrap_or_default();
    !matches!(value.as_str(), "" | "false" | "no" | "off" | "0")
}

/// Returns the reason why a label of docker-volume-backup has no effect; none if it has one.
pub fn ignored(label: &str) -> Option<&'static str> {
    match label {
        STOP | SELECTION => None,
        STOP_FOR_GOOD => Some("tasks always start again after the backup"),
        label if is_command(label) => None,
        _ => Some("there is no such label"),
    }
}

/// True if a label is the command of a moment, or its user.
pub fn is_command(label: &str) -> bool {
    let Some(name) = label.strip_prefix(PREFIX) else { return false };
    let name = name.strip_suffix(".user").unwrap_or(name);
    let known = NAMES.iter().flat_map(|(_, names)| names.iter()).copied();
    known.chain(FORMER.iter().map(|(_, former)| *former)).any(|known| known == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(all: &[(&str, &str)]) -> Labels {
        all.iter().map(|(name, value)| (format!("{PREFIX}{name}"), (*value).to_owned())).collect()
    }

    #[test]
    fn labels_become_commands_in_the_order_of_the_steps() {
        let all = labels(&[
            ("copy-pre", "sync"),
            ("archive-pre", "/bin/sh -c 'pg_dump app > /data/dump.sql'"),
            ("archive-pre.user", " postgres "),
            ("archive-post", "rm /data/dump.sql"),
            ("prune-pre", ""),
            ("exec-pre", "old"),
        ]);
        let shown = |moment| {
            let all = commands(&all, moment).unwrap();
            all.into_iter().map(|c| format!("{} {:?} {}", c.label, c.args, c.user)).collect::<Vec<_>>()
        };
        assert_eq!(
            shown(Moment::BeforeBackup),
            [
                r#"docker-volume-backup.archive-pre ["/bin/sh", "-c", "pg_dump app > /data/dump.sql"] postgres"#,
                r#"docker-volume-backup.copy-pre ["sync"] "#
            ]
        );
        assert_eq!(shown(Moment::AfterBackup).len(), 1);
        assert!(shown(Moment::BeforeRemoval).is_empty() && shown(Moment::AfterRemoval).is_empty());
    }

    #[test]
    fn former_names_are_read() {
        let found = commands(&labels(&[("exec-post", "a 'b c'")]), Moment::AfterBackup).unwrap();
        assert_eq!(
            (found[0].label.as_str(), &found[0].args[..]),
            ("docker-volume-backup.exec-post", &["a".to_owned(), "b c".to_owned()][..])
        );
        assert!(
            is_command("docker-volume-backup.exec-pre") && is_command("docker-volume-backup.copy-post.user")
        );
        assert!(
            !is_command(STOP) && !is_command("docker-volume-backup.archive") && !is_command("archive-pre")
        );
    }

    #[test]
    fn containers_are_stopped_for_any_schedule() {
        let stopped = |value| is_stopped(&labels(&[("stop-during-backup", value)]));
        assert!(["true", "service1", " TRUE "].into_iter().all(stopped));
        assert!(!["false", "", "0"].into_iter().any(stopped) && !is_stopped(&labels(&[])));
    }

    #[test]
    fn an_open_quote_is_refused_without_the_text() {
        let why =
            commands(&labels(&[("archive-pre", "mysqldump '-ps3cret")]), Moment::BeforeBackup).unwrap_err();
        assert!(why.contains("archive-pre has an unterminated quote") && !why.contains("s3cret"), "{why}");
    }
}
