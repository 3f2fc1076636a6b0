//! `swarmctl unlock-key`: shows or replaces the key that managers need after a restart.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_cluster::settings;
use swarm_proto::v1::{GetUnlockKeyRequest, UpdateClusterRequest};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Keep the old key for a few minutes after --rotate: a manager that is down during the rotation still needs it.\n\
                  \n\
                  Example: swarmctl unlock-key --quiet"
)]
pub struct Args {
    /// Print only the key
    #[arg(short, long)]
    quiet: bool,
    /// Rotate the key first
    #[arg(long)]
    rotate: bool,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    if args.rotate {
        let request = UpdateClusterRequest { rotate_unlock_key: true, ..UpdateClusterRequest::default() };
        settings::update(&client, |_| Ok(request.clone())).await?;
        if !args.quiet {
            output::line("Successfully rotated manager unlock key.\n");
        }
    }
    let key = read(&client).await?;
    if key.is_empty() {
        return Err(Failure::Refused("no unlock key is set".into()));
    }
    match args.quiet {
        true => output::line(&key),
        false => output::text(&instructions(&key, globals)),
    }
    Ok(())
}

/// Returns the unlock key of the cluster; empty: there is none.
pub(super) async fn read(client: &Client) -> Outcome<String> {
    Ok(client.control().get_unlock_key(GetUnlockKeyRequest {}).await?.into_inner().unlock_key)
}

/// Returns Docker's text for a new key.
pub(super) fn instructions(key: &str, globals: &Globals) -> String {
    globals.worded(&format!(
        "To unlock a swarm manager after it restarts, run the `swarmctl unlock`\n\
         command and provide the following key:\n\n    {key}\n\n\
         Please remember to store this key in a password manager, since without it you\n\
         will not be able to restart the manager.\n"
    ))
}
