//! `swarmctl volume create`: defines a volume in the cluster.

use swarm_gateway_model::name;
use swarm_proto::v1::CreateVolumeRequest;
use swarm_types::meta::Annotations;
use swarm_types::volume::VolumeSpec;

use crate::client::Client;
use crate::error::{Failure, Outcome};
use crate::flags::label;
use crate::flags::volume_backup::BackupFlags;
use crate::output;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: a folder of a file server, the same from every node\n\
             \x20 swarmctl volume create -o type=nfs -o o=addr=10.0.0.9,rw -o device=:/srv/data data")]
pub(crate) struct Args {
    /// Driver; only `local` is supported
    #[arg(short, long, value_name = "DRIVER", default_value = "local", hide_default_value = true)]
    driver: String,
    /// Option of mount(8): type=nfs, o=addr=10.0.0.9,rw or device=:/srv/data
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = label::parse)]
    opt: Vec<(String, String)>,
    /// Label
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    label: Vec<(String, String)>,
    #[command(flatten)]
    backup: BackupFlags,
    /// Name [default: a generated one]
    name: Option<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let name = match args.name {
        Some(name) => name,
        None => name::name(crate::system::random().map_err(|e| Failure::io("read /dev/urandom", &e))?),
    };
    let spec = VolumeSpec {
        annotations: Annotations { name: name.clone(), labels: args.label.into_iter().collect() },
        driver: args.driver,
        options: args.opt.into_iter().collect(),
        backup: args.backup.clone().policy()?,
        snapshots: false,
        standby: 0,
    };
    swarm_types::valid::volume(&spec)?;
    client.control().create_volume(CreateVolumeRequest { spec: Some((&spec).into()) }).await?;
    super::schedule::warn(client, &name, &args.backup).await;
    output::line(&name);
    Ok(())
}
