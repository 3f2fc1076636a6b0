//! `swarmctl backup …`: writes the cluster's state to a file, and reads such files. `swarmctl restore …` brings single
//! objects back.

mod contents;
mod create;
mod inspect;
mod key;
mod login;
mod ls;
pub mod restore;
pub(crate) mod source;
mod target;
mod volumes;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, system};
use swarm_proto::v1::{Cluster, GetClusterRequest};
use swarm_types::defaults::FIRST_BACKUP;
use swarm_types::time::Timestamp;

pub(crate) use ls::copies;
pub(crate) use swarm_backup::UNSEEN_KEY;

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Read an entire backup and verify its integrity
    Check(inspect::CheckArgs),
    /// Back up the cluster: services, networks, secrets, configs, tokens, certificates
    Create(create::Args),
    /// Show the contents of a backup, without secret values
    Inspect(inspect::Args),
    /// Show or rotate the backup key
    Key(key::Args),
    /// List the connected manager's automatic backups, or volume backups
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    /// Name the commands that restore: the most similar one here, `create`, would replace the file
    #[command(hide = true)]
    Restore {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Manage the backup target, which stores volume and cluster backups
    #[command(subcommand)]
    Target(target::TargetCommand),
}

pub async fn run(command: BackupCommand, globals: &Globals) -> Outcome {
    match command {
        BackupCommand::Check(args) => inspect::check(args, globals).await,
        BackupCommand::Create(args) => create::run(args, globals).await,
        BackupCommand::Inspect(args) => inspect::run(args, globals).await,
        BackupCommand::Key(args) => key::run(args, globals).await,
        BackupCommand::Ls(args) => ls::run(args, globals).await,
        BackupCommand::Restore { words } => Err(Failure::Usage(ways_to_restore(&words))),
        BackupCommand::Target(command) => target::run(command, globals).await,
    }
}

/// Returns the commands that restore the backup which the user has named.
fn ways_to_restore(words: &[String]) -> String {
    let file = words.iter().find(|word| !word.starts_with('-')).map_or("FILE", String::as_str);
    format!(
        "use `swarmctl init --restore {file}` on a machine without a cluster, or `swarmctl restore KIND NAME --from {file}` to \
         restore a single object"
    )
}

/// True if there are backups, and no user has seen the key that opens them.
pub(crate) fn is_key_unseen(cluster: &Cluster) -> bool {
    let created_at = Timestamp(cluster.meta.as_ref().map_or(0, |meta| meta.created_at_ms));
    !cluster.backup_key_shown && created_at.plus(FIRST_BACKUP) <= system::now()
}

/// Warns the user if the key that opens the backups is only in the cluster.
async fn warn_of_unseen_key(client: &Client) {
    let cluster = client.control().get_cluster(GetClusterRequest {}).await;
    // Without a cluster, or from a worker, the state of its key is unknown.
    let cluster = cluster.ok().and_then(|answer| answer.into_inner().cluster);
    if cluster.is_some_and(|cluster| !cluster.backup_key_shown) {
        output::warnings(&[UNSEEN_KEY.to_owned()]);
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(subcommand)]
        command: BackupCommand,
    }

    #[test]
    fn a_restore_is_not_taken_for_another_command() {
        let line = Line::try_parse_from(["backup", "restore", "cluster.swb", "--key", "backup.key"]).unwrap();
        let BackupCommand::Restore { words } = line.command else { panic!("another command") };
        assert!(ways_to_restore(&words).starts_with("use `swarmctl init --restore cluster.swb`"));
    }
}
