//! `swarmctl backup key`: shows the key that opens the cluster's backups.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_proto::v1::GetBackupKeysRequest;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n\
             \x20 swarmctl backup key\n\
             \x20 swarmctl backup key -q > backup.key       # for --key of init --restore, backup check and others\n\
             \n\
             After --rotate, existing backups still need the key they were encrypted with. Up to eight keys are shown.")]
pub struct Args {
    /// Print only the keys, newest first
    #[arg(short, long)]
    quiet: bool,
    /// Print only the restic password of the volume backup repository
    #[arg(long, conflicts_with = "rotate")]
    repository: bool,
    /// Generate a new key for future backups first
    #[arg(long)]
    rotate: bool,
}

pub(crate) async fn run(args: Args, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    let request = GetBackupKeysRequest { rotate: args.rotate, shown: true };
    let answer = client.control().get_backup_keys(request).await?.into_inner();
    let (keys, password) = (answer.keys, answer.repository_password);
    if args.repository {
        if password.is_empty() {
            let text = "no repository exists yet: set its location with `swarmctl backup target set URL`";
            return Err(Failure::NotFound(text.into()));
        }
        output::line(&password);
        return Ok(());
    }
    output::text(&if args.quiet { keys.join("\n") + "\n" } else { explained(&keys, &password) });
    Ok(())
}

fn explained(keys: &[String], password: &str) -> String {
    let (newest, older) =
        keys.split_first().map_or(("", &[][..]), |(newest, older)| (newest.as_str(), older));
    let mut text = format!(
        "This key decrypts the cluster's backups. Store it outside the cluster, for example in a password manager:\n\n    \
         {newest}\n\n"
    );
    if !older.is_empty() {
        text += &format!("Older backups need one of these:\n\n    {}\n\n", older.join("\n    "));
    }
    if !password.is_empty() {
        text += &format!(
            "Volume backups are stored in a restic repository. Keep its password in the same safe place:\n\n    \
             {password}\n\n"
        );
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn older_keys_are_shown_if_there_are_any() {
        let text = super::explained(&["NEW".into()], "");
        assert!(text.contains("\n    NEW\n") && !text.contains("Older"), "{text}");
        assert!(!text.contains("restic"), "{text}");
        let text = super::explained(&["NEW".into()], "p4ss");
        assert!(text.ends_with("\n    p4ss\n\n"), "{text}");
        let text = super::explained(&["NEW".into(), "OLD".into()], "");
        assert!(text.contains("\n    NEW\n") && text.ends_with("one of these:\n\n    OLD\n\n"), "{text}");
    }
}
