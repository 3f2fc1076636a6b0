//! `swarmctl alert …`: what is wrong in the cluster, and where messages about it go.

mod ls;
mod receiver;

use std::time::Duration;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_flags::duration;
use swarm_proto::v1::{ChangeAlertsRequest, TestAlertsRequest};

#[derive(Debug, Subcommand)]
pub enum AlertCommand {
    /// List the active alerts
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    /// List the alert receivers
    Receivers(receiver::ListArgs),
    /// Send alert notifications to a chat, an email address or a webhook
    SendTo(receiver::Args),
    /// Temporarily silence alerts by service, node or kind
    Silence(SilenceArgs),
    /// Send a test notification
    Test(TestArgs),
}

#[derive(Debug, clap::Args)]
pub struct SilenceArgs {
    /// Duration of the silence; 0 ends it
    #[arg(long = "for", value_name = "TIME", default_value = "1h", value_parser = duration::parse)]
    time: Duration,
    /// Service name, node name or alert kind, as shown by `swarmctl alert ls`
    #[arg(value_name = "SERVICE|NODE|ALERT")]
    name: String,
}

#[derive(Debug, clap::Args)]
pub struct TestArgs {
    /// Name of a receiver [default: all]
    #[arg(value_name = "RECEIVER")]
    name: Option<String>,
}

pub async fn run(command: AlertCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        AlertCommand::Ls(args) => ls::run(args, &client).await,
        AlertCommand::Receivers(args) => receiver::list(args, &client).await,
        AlertCommand::SendTo(args) => receiver::run(args, &client).await,
        AlertCommand::Silence(SilenceArgs { time, name }) => {
            let silence_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
            let request = ChangeAlertsRequest { silence: name, silence_ms, ..ChangeAlertsRequest::default() };
            client.control().change_alerts(request).await?;
            Ok(())
        }
        AlertCommand::Test(TestArgs { name }) => test(&client, name.unwrap_or_default()).await,
    }
}

async fn test(client: &Client, receiver: String) -> Outcome {
    let sent = client.control().test_alerts(TestAlertsRequest { receiver }).await?.into_inner().sent;
    for one in &sent {
        let result = if one.error.is_empty() { "sent" } else { &one.error };
        output::line(&format!("{}: {result}", one.receiver));
    }
    if sent.iter().all(|one| one.error.is_empty()) { Ok(()) } else { Err(Failure::Exit(1)) }
}
