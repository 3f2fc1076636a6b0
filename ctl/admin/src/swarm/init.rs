//! `swarmctl init`: creates a cluster.

use std::path::PathBuf;

use ipnet::IpNet;
use swarm_ctl_base::client::{Client, on_this_machine};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_proto::v1::InitRequest;
use swarm_types::cluster::ClusterSpec;
use swarm_types::node::Availability;

use super::over_ssh::{self, SshFlags};
use super::settings::Settings;
use super::{restore, unlock_key};
use crate::backup::source::KeyFlag;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n\
                  \x20 swarmctl init --advertise-addr eth0\n\
                  \x20 swarmctl init --default-addr-pool 20.20.0.0/16 --default-addr-pool-mask-length 26\n\
                  \x20 swarmctl init --ssh root@host1     # from your own machine; --context names the new context\n\
                  \x20 swarmctl init --restore cluster.swb --key backup.key     # a lost cluster, on a machine with any address\n\
                  \x20 swarmctl init --restore sftp://backup@storage/srv/cluster --ssh-key id_ed25519 --key backup.key")]
pub struct Args {
    /// Address at which other nodes reach this one: IP or interface, with an optional :port
    #[arg(long, value_name = "ADDR", default_value = "", hide_default_value = true)]
    advertise_addr: String,
    /// Address to listen on [default: 0.0.0.0:2377]
    #[arg(long, value_name = "ADDR", default_value = "", hide_default_value = true)]
    listen_addr: String,
    /// Address for the traffic between containers: IP or interface [default: the advertised one]
    #[arg(long, value_name = "ADDR", default_value = "", hide_default_value = true)]
    data_path_addr: String,
    /// UDP port for the traffic between containers, 1024 to 49151, the same on all nodes; encrypted networks, which are
    /// the default, use the next port [default: 4789]
    #[arg(long, value_name = "PORT")]
    data_path_port: Option<u16>,
    /// Address pool for networks without a subnet of their own [default: 10.0.0.0/8]
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    default_addr_pool: Vec<IpNet>,
    /// Prefix length of the subnets from this pool, at most 29 [default: 24]
    #[arg(long, value_name = "BITS")]
    default_addr_pool_mask_length: Option<u8>,
    /// Availability of this node for tasks: active, pause or drain
    #[arg(long, value_name = "WORD", default_value = "active", value_parser = super::availability)]
    availability: Availability,
    /// Create a new cluster from this manager's state after a permanent loss of quorum; services, networks, tokens and
    /// certificates are kept
    #[arg(long, conflicts_with_all = ["data_path_addr", "data_path_port", "default_addr_pool",
          "default_addr_pool_mask_length", "availability", "Settings", "ssh"])]
    force_new_cluster: bool,
    /// Restore a lost cluster from this backup, with this node as its first manager: a file, or a backup target, for its
    /// newest backup; - is standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["force_new_cluster", "data_path_port",
          "default_addr_pool", "default_addr_pool_mask_length", "Settings", "ssh"])]
    restore: Option<PathBuf>,
    #[command(flatten)]
    key: KeyFlag,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    other: SshFlags,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let spec = args.spec()?;
    let request = InitRequest {
        advertise_addr: args.advertise_addr,
        listen_addr: args.listen_addr,
        availability: swarm_proto::v1::Availability::from(args.availability).into(),
        spec: spec.as_ref().map(Into::into),
        data_path_addr: args.data_path_addr,
        force_new_cluster: args.force_new_cluster,
    };
    if args.restore.is_none() && args.key.is_given() {
        return Err(Failure::Usage(
            "--key and the credentials apply to a backup: use them with --restore".into(),
        ));
    }
    if args.other.ssh.is_some() {
        return Box::pin(over_ssh::init(&args.other, request, globals)).await;
    }
    if let Some(path) = &args.restore {
        return Box::pin(restore::run(path, &args.key, request, globals)).await;
    }
    let client = Client::connect(globals).await?;
    let locks = args.settings.locks();
    let answer = on_this_machine(client.local().init(request).await)?;
    output::text(&globals.worded(&format!(
        "Swarm initialized: current node ({}) is now a manager.\n\n\
         To add a worker to this swarm, run the following command:\n\n    \
         swarmctl join --token {} {}\n\n\
         To add a manager to this swarm, run 'swarmctl join-token manager' and follow the instructions.\n",
        answer.node_id, answer.worker_token, answer.manager_addr
    )));
    if locks {
        let key = unlock_key::read(&client).await?;
        output::text(&format!("\n{}", unlock_key::instructions(&key, globals)));
    }
    output::warnings(&answer.warnings);
    Ok(())
}

impl Args {
    /// Returns the cluster's settings, or `None` if all have their default values.
    fn spec(&self) -> Outcome<Option<ClusterSpec>> {
        let mut spec = ClusterSpec::default();
        self.settings.apply(&mut spec)?;
        spec.data_path_port = self.data_path_port.unwrap_or(spec.data_path_port);
        spec.subnet_size = self.default_addr_pool_mask_length.unwrap_or(spec.subnet_size);
        if !self.default_addr_pool.is_empty() {
            spec.address_pools.clone_from(&self.default_addr_pool);
        }
        swarm_types::valid::cluster(&spec)?;
        Ok(Some(spec).filter(|spec| *spec != ClusterSpec::default()))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    fn spec(line: &str) -> Result<Option<ClusterSpec>, String> {
        let line = Line::try_parse_from(std::iter::once("init").chain(line.split_whitespace()));
        line.map_err(|e| e.to_string())?.args.spec().map_err(|e| e.to_string())
    }

    #[test]
    fn pools_and_ports_are_set_once() {
        assert_eq!(spec("--advertise-addr eth0"), Ok(None));
        let line = "--default-addr-pool 20.20.0.0/16 --default-addr-pool 30.30.0.0/16,40.40.0.0/16 \
                    --default-addr-pool-mask-length 26 --data-path-port 7777";
        let spec = spec(line).unwrap().unwrap();
        assert_eq!(spec.address_pools.len(), 3);
        assert_eq!((spec.subnet_size, spec.data_path_port), (26, 7777));
    }

    #[test]
    fn refusals_name_the_flag() {
        for (line, part) in [
            ("--data-path-port 80", "invalid data-path-port: 80 is not in the range 1024 to 49151"),
            ("--data-path-port 70000", "--data-path-port"),
            ("--default-addr-pool x", "--default-addr-pool"),
            ("--default-addr-pool-mask-length 30", "subnet size is out of range: 30"),
            ("--default-addr-pool 20.20.0.0/16 --default-addr-pool-mask-length 8", "too small for pool: 8"),
        ] {
            let error = spec(line).unwrap_err();
            assert!(error.contains(part), "{line}: {error}");
        }
    }
}
