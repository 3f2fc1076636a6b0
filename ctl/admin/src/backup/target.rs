//! `swarmctl backup target …`: the place for the backups of volumes.

use std::path::PathBuf;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, text_file};
use swarm_proto::v1::ListVolumesRequest;
use swarm_proto::v1::{GetBackupTargetRequest, SetBackupTargetRequest, UnlockBackupTargetRequest};
use swarm_types::time::Timestamp;

use super::login::LoginFlags;

#[derive(Debug, Subcommand)]
pub enum TargetCommand {
    /// Unset the backup target; volumes are no longer backed up
    None,
    /// Set the backup target; a node tests it first, and creates a repository if there is none
    Set(SetArgs),
    /// Show the backup target
    Show,
    /// Remove stale locks left by killed processes
    Unlock(UnlockArgs),
}

#[derive(Debug, clap::Args)]
pub struct UnlockArgs {
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n\
             \x20 swarmctl backup target set /mnt/backups                       a directory shared by all nodes\n\
             \x20 swarmctl backup target set --login AWS_ACCESS_KEY_ID --login AWS_SECRET_ACCESS_KEY s3://HOST/BUCKET/PREFIX\n\
             \x20 swarmctl backup target set --ssh-key id_ed25519 sftp://USER@HOST/PATH\n\
             \n\
             `swarmctl backup key` also shows the restic repository password.")]
pub struct SetArgs {
    #[command(flatten)]
    login: LoginFlags,
    /// Password file for an existing repository [default: the cluster's password]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// s3://HOST/BUCKET/PREFIX, sftp://USER@HOST/PATH, or a directory
    url: String,
}

pub(crate) async fn run(command: TargetCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        TargetCommand::Set(args) => set(args, &client).await,
        TargetCommand::Unlock(args) => unlock(&args, &client).await,
        TargetCommand::Show => {
            let target = client.control().get_backup_target(GetBackupTargetRequest {}).await?.into_inner();
            match (target.url.as_str(), target.refused) {
                ("", true) => output::line("none"),
                ("", false) => {
                    return Err(Failure::NotFound(
                        "no backup target is set: set one with `swarmctl backup target set URL`".into(),
                    ));
                }
                (url, _) => output::line(url),
            }
            Ok(())
        }
        TargetCommand::None => {
            client.control().set_backup_target(SetBackupTargetRequest::default()).await?;
            output::line("none");
            Ok(())
        }
    }
}

async fn unlock(args: &UnlockArgs, client: &Client) -> Outcome {
    let question = "WARNING! This will remove the locks of all processes that use the backup target. A process that is still running may damage the repository.";
    if !args.force && !confirmed(question)? {
        return Err(Failure::Refused("backup target unlock has been cancelled".into()));
    }
    let owners =
        client.control().unlock_backup_target(UnlockBackupTargetRequest {}).await?.into_inner().owners;
    match owners.is_empty() {
        true => output::note("No locks found."),
        false => owners.iter().for_each(|owner| output::line(owner)),
    }
    Ok(())
}

async fn set(args: SetArgs, client: &Client) -> Outcome {
    if args.url.trim().is_empty() {
        return Err(Failure::Usage("the URL is empty".into()));
    }
    let login = args.login.read()?;
    let password = args.password_file.as_deref().map(text_file::read).transpose()?.unwrap_or_default();
    let password = password.trim_matches(['\r', '\n']).to_owned();
    let request = SetBackupTargetRequest { url: args.url.clone(), login, password };
    let answer = client.control().set_backup_target(request).await?.into_inner();
    let (found, keys) = (answer.backups, fingerprints(&answer.host_keys));
    if !keys.is_empty() {
        output::note(&format!(
            "The server presented these host keys, and nodes will accept no others. Verify them against the server's keys:\n{}",
            keys.join("\n")
        ));
    }
    if found > 0 {
        let backups = if found == 1 { "backup is" } else { "backups are" };
        output::note(&format!("{found} {backups} there already: see `swarmctl backup ls --volumes`"));
    }
    // The target is set, even if this cannot be read.
    let listed =
        client.control().list_volumes(ListVolumesRequest {}).await.map(|list| list.into_inner().volumes);
    let by_default =
        listed.unwrap_or_default().into_iter().map(|entry| entry.default_backup_at_ms).filter(|at| *at > 0);
    if let Some(at) = by_default.min().map(Timestamp) {
        output::note(&format!(
            "Volumes without a schedule are backed up daily, next at {at}. To leave one out: swarmctl volume update --backup off VOLUME"
        ));
    }
    output::line(args.url.trim());
    Ok(())
}

/// Returns the kinds and fingerprints of keys, from lines of a file `known_hosts`.
fn fingerprints(host_keys: &str) -> Vec<String> {
    let shown = |line: &str| {
        let mut parts = line.split_whitespace().skip(1);
        Some(format!("  {} {}", parts.next()?, parts.nth(1)?))
    };
    host_keys.lines().filter_map(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_shown_by_their_fingerprints() {
        let keys = "nas ssh-ed25519 AAAA SHA256:x\nnas ssh-rsa BBBB SHA256:y\n";
        assert_eq!(fingerprints(keys), ["  ssh-ed25519 SHA256:x", "  ssh-rsa SHA256:y"]);
        assert!(fingerprints("").is_empty());
    }
}
