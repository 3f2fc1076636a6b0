//! `docker volume …`: volumes as Docker's API shows them, on a manager those of the cluster.

use clap::Subcommand;
use serde_json::{Value, json};
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::inspect::{Found, InspectFlags};
use swarm_ctl_base::output;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_flags::label;
use swarm_ctl_flags::standalone::{pairs, set};
use swarm_gateway_model::summary::{VolumeList, VolumeSummary};

use super::state::{deleted, reclaimed};

#[derive(Debug, Subcommand)]
pub enum VolumeCommand {
    /// Create a volume
    Create(Box<CreateArgs>),
    /// Show the details of volumes
    Inspect {
        #[command(flatten)]
        flags: InspectFlags,
        #[arg(required = true, value_name = "VOLUME")]
        volumes: Vec<String>,
    },
    /// List volumes
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Remove unused volumes
    Prune(PruneArgs),
    /// Update a storage plugin volume (there are none)
    Update {
        /// active, pause or drain
        #[arg(id = "availability", long = "availability", value_name = "WORD", default_value = "active")]
        _availability: String,
        volume: String,
    },
    /// Remove volumes
    #[command(visible_alias = "remove")]
    Rm {
        /// Do not fail for volumes that do not exist
        #[arg(short, long)]
        force: bool,
        #[arg(required = true, value_name = "VOLUME")]
        volumes: Vec<String>,
    },
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: docker volume create -o type=nfs -o o=addr=10.0.0.9 -o device=:/srv data")]
pub struct CreateArgs {
    /// Driver: local
    #[arg(short, long, value_name = "DRIVER", default_value = "local")]
    driver: String,
    /// Set a label on the volume
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    label: Vec<(String, String)>,
    /// Driver option: type, o or device
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = label::parse)]
    opt: Vec<(String, String)>,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[arg(value_name = "VOLUME", default_value = "", hide_default_value = true)]
    name: String,
}

/// Flags for volumes of storage plugins (CSI), which the daemon refuses.
#[derive(Debug, Default, PartialEq, clap::Args)]
#[command(next_help_heading = "Storage plugin (CSI) volumes, not supported")]
pub(crate) struct ClusterFlags {
    /// active, pause or drain
    #[arg(long, value_name = "WORD", hide_short_help = true)]
    availability: Option<String>,
    /// Volume group
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    group: Option<String>,
    /// Maximum size
    #[arg(long, value_name = "BYTES", hide_short_help = true)]
    limit_bytes: Option<String>,
    /// Minimum size
    #[arg(long, value_name = "BYTES", hide_short_help = true)]
    required_bytes: Option<String>,
    /// single or multi
    #[arg(long, value_name = "WORD", hide_short_help = true)]
    scope: Option<String>,
    /// Secret for the plugin
    #[arg(long, value_name = "KEY=SECRET", hide_short_help = true)]
    secret: Vec<String>,
    /// none, readonly, onewriter or all
    #[arg(long, value_name = "WORD", hide_short_help = true)]
    sharing: Option<String>,
    /// Preferred topology
    #[arg(long, value_name = "KEY=VALUE", hide_short_help = true)]
    topology_preferred: Vec<String>,
    /// Required topology
    #[arg(long, value_name = "KEY=VALUE", hide_short_help = true)]
    topology_required: Vec<String>,
    /// mount or block
    #[arg(long = "type", value_name = "WORD", hide_short_help = true)]
    kind: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct LsArgs {
    /// Only storage plugin (CSI) volumes (there are none)
    #[arg(long, hide_short_help = true)]
    cluster: bool,
    /// Only volumes that match: name, driver, label, dangling (true: not in use), node
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: Format,
}

#[derive(Debug, clap::Args)]
pub struct PruneArgs {
    /// Also remove named volumes
    #[arg(short, long)]
    all: bool,
    /// Only volumes that match: label, label! (without this label), all (true: named ones too)
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
}

/// Value of the fields that Docker has for volumes of storage plugins, or only in `system df`.
const NOT_KNOWN: &str = "N/A";

pub async fn run(command: VolumeCommand, api: &DockerApi) -> Outcome {
    match command {
        VolumeCommand::Create(args) => create(*args, api).await,
        VolumeCommand::Inspect { flags, volumes } => {
            let mut found = Found::new("volume");
            for name in &volumes {
                if let Some(object) = found.note(name, api.get_raw(Route::new(&["volumes", name])).await)? {
                    found.object(object);
                }
            }
            found.print(&flags, false)
        }
        VolumeCommand::Ls(args) => ls(args, api).await,
        VolumeCommand::Prune(args) => prune(args, api).await,
        VolumeCommand::Update { volume, .. } => {
            api.get_raw(Route::new(&["volumes", &volume])).await?;
            Err(Failure::Refused("can only update cluster volumes".into()))
        }
        VolumeCommand::Rm { force, volumes } => {
            let mut several = Several::new();
            for name in &volumes {
                let removed = api.delete(Route::new(&["volumes", name]).when("force", force)).await;
                if several.note(removed).is_some() {
                    output::line(name);
                }
            }
            several.finish()
        }
    }
}

async fn create(args: CreateArgs, api: &DockerApi) -> Outcome {
    if args.cluster != ClusterFlags::default() {
        return Err(Failure::Refused(
            "volumes from storage plugins (CSI) are not supported: for a file server, use -o type=nfs".into(),
        ));
    }
    let mut body = json!({"Driver": args.driver});
    set(&mut body, "Name", args.name);
    set(&mut body, "DriverOpts", pairs(&args.opt));
    set(&mut body, "Labels", pairs(&args.label));
    let made = api.post(Route::new(&["volumes", "create"]), &body).await?;
    output::line(made["Name"].as_str().unwrap_or_default());
    Ok(())
}

async fn ls(args: LsArgs, api: &DockerApi) -> Outcome {
    let listed: VolumeList = api.get(Route::new(&["volumes"]).filtered(&args.filter)?).await?;
    print(
        listed.volumes.iter().filter(|volume| !args.cluster || volume.cluster_volume.is_some()),
        args.format,
    )
}

/// Prints volumes as the API lists them.
pub fn print<'a>(volumes: impl Iterator<Item = &'a VolumeSummary>, format: Format) -> Outcome {
    // `--quiet` prints names: volumes have no id.
    let format = match format.quiet {
        true => Format { format: Some("{{.Name}}".into()), quiet: false },
        false => format,
    };
    Listing::of(volumes)
        .column("Driver", "DRIVER", |volume| &volume.driver)
        .column("Name", "VOLUME NAME", |volume| &volume.name)
        .field("Mountpoint", |volume| &volume.mountpoint)
        .field("Scope", |volume| &volume.scope)
        .field("Labels", |volume| volume.labels.as_ref().map(output::human::labels).unwrap_or_default())
        .field("Availability", |_| NOT_KNOWN)
        .field("Group", |_| NOT_KNOWN)
        .field("Links", |_| NOT_KNOWN)
        .field("Size", |_| NOT_KNOWN)
        .field("Status", |_| NOT_KNOWN)
        .print(&format)?;
    Ok(())
}

async fn prune(args: PruneArgs, api: &DockerApi) -> Outcome {
    let mut filter = args.filter;
    if args.all {
        filter.push("all=true".into());
    }
    let route = Route::new(&["volumes", "prune"]).filtered(&filter)?;
    let what = if args.all { "volumes" } else { "anonymous local volumes" };
    let question = format!("WARNING! This will remove {what} not used by at least one container.");
    if !args.force && !confirmed(&question)? {
        return Ok(());
    }
    let pruned = api.post(route, &Value::Null).await?;
    deleted(&pruned, "Volumes");
    reclaimed(&pruned);
    Ok(())
}
