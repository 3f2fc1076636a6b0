//! `swarmctl update`: changes the cluster's settings.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_cluster::settings;
use swarm_types::cluster::ClusterSpec;
use swarm_types::cluster::adoption::AdoptedPort;

use super::settings::Settings;
use super::unlock_key;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl update --task-history-limit 2")]
pub struct Args {
    #[command(flatten)]
    settings: Settings,
    /// Apply the hosts' firewall rules to this published port as Docker Swarm did; `swarmctl adopt` adds the ports that it moves
    #[arg(long, value_name = "PORT[/PROTOCOL]")]
    adopted_port_add: Vec<AdoptedPort>,
    /// Treat this port like any other published port, which may open it to more clients
    #[arg(long, value_name = "PORT[/PROTOCOL]")]
    adopted_port_rm: Vec<AdoptedPort>,
}

impl Args {
    fn changes_ports(&self) -> bool {
        !self.adopted_port_add.is_empty() || !self.adopted_port_rm.is_empty()
    }

    fn set(&self, spec: &mut ClusterSpec) {
        self.settings.set(spec);
        if self.changes_ports() {
            let ports = &mut spec.adoption.get_or_insert_default().ports;
            ports.retain(|port| !self.adopted_port_rm.contains(port));
            ports.extend(&self.adopted_port_add);
        }
    }
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    if args.settings.is_empty() && !args.changes_ports() {
        return Err(Failure::Usage("nothing to change: specify a setting (see --help)".into()));
    }
    let client = Client::connect(globals).await?;
    settings::change(&client, |spec| args.set(spec)).await?;
    output::line("Swarm updated.");
    if args.settings.locks() {
        output::text(&unlock_key::instructions(&unlock_key::read(&client).await?, globals));
    }
    Ok(())
}
