//! `swarmctl join`: adds this node to a cluster.

use std::convert::Infallible;
use std::time::Duration;

use swarm_ctl_base::client::{Client, on_this_machine};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_proto::v1::{InfoRequest, JoinRequest};
use swarm_types::node::Availability;

use super::over_ssh::{self, SshFlags};

/// Time between two checks of a pending join.
const CHECK_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n\
                  \x20 swarmctl join --token SWMTKN-1-… 10.0.0.1:2377\n\
                  \x20 swarmctl join --ssh root@host2     # from your own machine, into the cluster of its context")]
pub struct Args {
    /// Token shown by `swarmctl join-token` on a manager
    #[arg(long, value_name = "TOKEN", default_value = "", hide_default_value = true, conflicts_with = "ssh")]
    token: String,
    /// Address at which other nodes reach this one: IP or interface, with an optional :port
    #[arg(long, value_name = "ADDR", default_value = "", hide_default_value = true)]
    advertise_addr: String,
    /// Address to listen on [default: 0.0.0.0:2377]
    #[arg(long, value_name = "ADDR", default_value = "", hide_default_value = true)]
    listen_addr: String,
    /// Address for the traffic between containers: IP or interface [default: the advertised one]
    #[arg(long, value_name = "ADDR", default_value = "", hide_default_value = true)]
    data_path_addr: String,
    /// Availability of this node for tasks: active, pause or drain
    #[arg(long, value_name = "WORD", default_value = "active", value_parser = super::availability)]
    availability: Availability,
    /// Address of a manager; several are tried in turn. The default port is 2377
    #[arg(required_unless_present = "ssh", conflicts_with = "ssh", value_name = "HOST[:PORT]")]
    managers: Vec<String>,
    /// Add the remote machine as a manager
    #[arg(long, requires = "ssh", help_heading = "Another machine")]
    manager: bool,
    #[command(flatten)]
    other: SshFlags,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    if args.token.is_empty() && args.other.ssh.is_none() {
        return Err(Failure::Refused(
            "a join token is necessary to join a cluster: `swarmctl join-token worker` on a manager shows it"
                .into(),
        ));
    }
    let request = JoinRequest {
        token: args.token,
        remote_addrs: args.managers,
        advertise_addr: args.advertise_addr,
        listen_addr: args.listen_addr,
        availability: swarm_proto::v1::Availability::from(args.availability).into(),
        data_path_addr: args.data_path_addr,
    };
    if args.other.ssh.is_some() {
        return Box::pin(over_ssh::join(&args.other, args.manager, request, globals)).await;
    }
    let client = Client::connect(globals).await?;
    let (mut local, mut cause) = (client.local(), String::new());
    let answer = tokio::select! {
        answer = local.join(request) => on_this_machine(answer)?,
        never = report_attempts(&client, &mut cause) => match never {},
    };
    if !answer.joined {
        let cause = if cause.is_empty() { cause } else { format!("\nLast error: {cause}") };
        return Err(Failure::Refused(format!(
            "Timeout was reached before node joined. The attempt to join the swarm will continue in the background. \
             Use the \"swarmctl info\" command to see the current swarm status of your node.{cause}\n\
             If the address is wrong, run \"swarmctl join\" again with the right one."
        )));
    }
    let role = if answer.is_manager { "manager" } else { "worker" };
    output::line(&format!("This node joined a swarm as a {role}."));
    output::warnings(&answer.warnings);
    Ok(())
}

/// Prints each reason why attempts to join fail once, and keeps the last one in `cause`.
async fn report_attempts(client: &Client, cause: &mut String) -> Infallible {
    let mut printed = std::collections::BTreeSet::new();
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let Ok(info) = client.local().info(InfoRequest {}).await else { continue };
        let info = info.into_inner();
        if info.state == "pending" && !info.error.is_empty() {
            if printed.insert(info.error.clone()) {
                output::note(&format!("Cannot join yet, retrying: {}", info.error));
            }
            *cause = info.error;
        }
    }
}
