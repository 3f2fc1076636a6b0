//! `swarmctl address add`: adds a floating address, and waits until a node serves it.

use std::net::IpAddr;
use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::retry::Retry;
use swarm_ctl_flags::create::constraint;
use swarm_proto::v1::address_entry::State;
use swarm_proto::v1::{AddAddressRequest, AddressEntry};
use swarm_types::network::floating::{self, FloatingSpec};
use swarm_types::task::placement::Constraint;
use tokio::time::{Instant, sleep};

/// Longer than the time limit of a hook.
const TIMEOUT: Duration = Duration::from_secs(75);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Published ports and domains respond on the address. Point DNS or your router at it.\n\
                        Example: swarmctl address add 192.0.2.50 --constraint node.labels.edge==true"
)]
pub struct Args {
    /// Unused IPv4 or IPv6 address in a subnet of the nodes, or a provider's floating IP with --hook
    #[arg(value_parser = floating::parse)]
    address: IpAddr,
    /// Constraint that the holder must satisfy, as for services
    #[arg(long, value_name = "EXPRESSION", value_parser = constraint)]
    constraint: Vec<Constraint>,
    /// Program on the managers that assigns a provider's floating IP; called as `PROGRAM assign ADDRESS HOSTNAME`
    #[arg(long, value_name = "PROGRAM")]
    hook: Option<String>,
    /// Do not wait until a node serves the address
    #[arg(short, long)]
    detach: bool,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let address = args.address.to_string();
    let spec =
        FloatingSpec { constraints: args.constraint, hook: args.hook.unwrap_or_default().trim().to_owned() };
    let request = AddAddressRequest { address: address.clone(), spec: Some((&spec).into()) };
    client.control().add_address(request).await?;
    if args.detach {
        output::line(&address);
        return Ok(());
    }
    let entry = wait(client, &address).await;
    output::progress("");
    let entry = entry?;
    if entry.state() != State::Active {
        let remedy = if entry.remedy.is_empty() { "see `swarmctl address ls`" } else { &entry.remedy };
        return Err(Failure::Refused(format!(
            "{address} was added, but is not active: {}: {remedy}",
            entry.problem
        )));
    }
    output::line(&super::summary(&entry));
    output::warnings(Some(entry.warning).filter(|text| !text.is_empty()).as_slice());
    Ok(())
}

/// Returns the address when it is no longer pending, or the time is over.
async fn wait(client: &Client, address: &str) -> Outcome<AddressEntry> {
    let (end, mut retry) = (Instant::now() + TIMEOUT, Retry::new());
    loop {
        sleep(POLL_INTERVAL).await;
        let all = match super::list(client).await {
            Ok(all) => all,
            Err(status) => {
                retry.after(status).await?;
                continue;
            }
        };
        let entry = all.into_iter().find(|entry| entry.address == address);
        let entry =
            entry.ok_or_else(|| Failure::Refused(format!("{address} was removed in the meantime")))?;
        if entry.state() != State::Pending || Instant::now() >= end {
            return Ok(entry);
        }
        output::progress(&super::summary(&entry));
    }
}
