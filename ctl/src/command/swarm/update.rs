//! `swarmctl update`: changes the cluster's settings.

use swarm_proto::v1::GetClusterRequest;

use super::settings::{self, Settings};
use super::unlock_key;
use crate::client::Client;
use crate::command::task::user_namespace;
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
        return Err(Failure::Usage("nothing to change: name a setting (see --help)".into()));
    }
    let client = Client::connect(globals).await?;
    if args.settings.closes_ports() {
        let cluster = client.control().get_cluster(GetClusterRequest {}).await?.into_inner().cluster;
        // A manager of a release would ignore the setting.
        if cluster.and_then(|cluster| cluster.spec).is_none_or(|spec| spec.published_ports.is_empty()) {
            return Err(Failure::Refused(
                "the managers do not have --published-ports yet: upgrade all nodes first".into(),
            ));
        }
    }
    if args.settings.volume_pool == Some(true) {
        Box::pin(crate::command::volume::check_managers(&client)).await?;
    }
    settings::change(&client, |spec| args.settings.set(spec)).await?;
    if args.settings.user_namespaces == Some(true) && !user_namespace::are_on(&client).await? {
        return Err(Failure::Refused(
            "turn user namespaces on: the leader runs an older swarmd: upgrade all managers first".into(),
        ));
    }
    output::line("Swarm updated.");
    if args.settings.locks() {
        output::text(&unlock_key::instructions(&unlock_key::read(&client).await?, globals));
    }
    Ok(())
}
