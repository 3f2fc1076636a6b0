//! `swarmctl update`: changes the cluster's settings.

use super::settings::{self, Settings};
use super::unlock_key;
use crate::client::Client;
use crate::endpoint::Globals;
use crate::error::{Failure, Outcome};
use crate::output;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl update --task-history-limit 2")]
pub(crate) struct Args {
    #[command(flatten)]
    settings: Settings,
}

pub(crate) async fn run(args: Args, globals: &Globals) -> Outcome {
    if args.settings.is_empty() {
        return Err(Failure::Usage("nothing to change: specify a setting (see --help)".into()));
    }
    let client = Client::connect(globals).await?;
    settings::change(&client, |spec| args.settings.set(spec)).await?;
    output::line("Swarm updated.");
    if args.settings.locks() {
        output::text(&unlock_key::instructions(&unlock_key::read(&client).await?, globals));
    }
    Ok(())
}
