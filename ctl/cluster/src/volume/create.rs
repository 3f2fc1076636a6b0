//! `swarmctl volume create`: defines a volume in the cluster.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, system};
use swarm_ctl_flags::label;
use swarm_ctl_flags::volume_backup::BackupFlags;
use swarm_gateway_model::name;
use swarm_proto::v1::CreateVolumeRequest;
use swarm_types::meta::Annotations;
use swarm_types::volume::VolumeSpec;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: a directory on a file server, shared by all nodes\n\
             \x20 swarmctl volume create -o type=nfs -o o=addr=10.0.0.9,rw -o device=:/srv/data data")]
pub struct Args {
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
    /// Store the data where snapshots are supported: in the node's pool if its state directory does not support reflinks
    #[arg(long)]
    snapshots: bool,
    /// Number of standby copies on other nodes, 0 or 1; with one, tasks stop when the managers are unreachable
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=1))]
    standby: u32,
    /// Name [default: generated]
    name: Option<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let name = match args.name {
        Some(name) => name,
        None => name::name(system::random().map_err(|e| Failure::io("read /dev/urandom", &e))?),
    };
    let spec = VolumeSpec {
        annotations: Annotations { name: name.clone(), labels: args.label.into_iter().collect() },
        driver: args.driver,
        options: args.opt.into_iter().collect(),
        backup: args.backup.clone().policy()?,
        snapshots: args.snapshots,
        standby: args.standby,
    };
    swarm_types::valid::volume(&spec)?;
    if spec.needs_reflinks(false) {
        // Its tasks may be replaced, and its data may have to move: `volume update` shows that first.
        let is_lacking = |old: &VolumeSpec| (spec.snapshots && !old.snapshots) || spec.standby > old.standby;
        let mut existing = Box::pin(super::list(client)).await?.into_iter().map(|known| known.volume.spec);
        if existing.any(|old| old.annotations.name == name && is_lacking(&old)) {
            return Err(Failure::Refused(format!(
                "volume {name} exists without these settings: `swarmctl volume update` has --snapshots and --standby"
            )));
        }
    }
    if spec.standby > 0 {
        output::warnings(&[swarm_stack::plan::standby_note(&name)]);
    }
    client.control().create_volume(CreateVolumeRequest { spec: Some((&spec).into()) }).await?;
    super::schedule::warn(client, &name, &args.backup).await;
    output::line(&name);
    Ok(())
}
