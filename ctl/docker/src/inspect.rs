//! `container inspect`, `image inspect`, `container port` and `container top`: details of containers and images of the
//! called node.

use serde_json::Value;
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::inspect::{Found, InspectFlags};
use swarm_ctl_base::output;
use swarm_ctl_base::output::table;
use swarm_ctl_container::port;

use super::image::{check_platform, of_platform};

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl container inspect -f '{{.State.Status}}' cache")]
pub struct Args {
    #[command(flatten)]
    flags: InspectFlags,
    /// Show the size of the container's writable layer
    #[arg(short, long)]
    size: bool,
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct ImageArgs {
    #[command(flatten)]
    flags: InspectFlags,
    /// Image platform, e.g. linux/amd64; must match the node's
    #[arg(long, value_name = "PLATFORM", default_value = "", hide_default_value = true)]
    platform: String,
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct AnyArgs {
    #[command(flatten)]
    flags: InspectFlags,
    /// Show the size of each container's writable layer
    #[arg(short, long)]
    size: bool,
    /// Only objects of this kind
    #[arg(long = "type", value_name = "KIND", value_enum)]
    kind: Option<Kind>,
    #[arg(required = true, value_name = "NAME|ID")]
    references: Vec<String>,
}

/// The kinds of objects, in the order in which a name is searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Kind {
    Container,
    Image,
    Network,
    Volume,
    Service,
    Task,
    Node,
    Secret,
    Config,
}

const KINDS: [Kind; 9] = [
    Kind::Container,
    Kind::Image,
    Kind::Network,
    Kind::Volume,
    Kind::Service,
    Kind::Task,
    Kind::Node,
    Kind::Secret,
    Kind::Config,
];

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples: swarmctl port cache; swarmctl port cache 6379/tcp")]
pub struct PortArgs {
    #[arg(value_name = "CONTAINER")]
    container: String,
    /// Only this port of the container
    #[arg(value_name = "PORT[/PROTOCOL]")]
    port: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct TopArgs {
    #[arg(value_name = "CONTAINER")]
    container: String,
    /// Options for ps(1), such as -o pid,comm; the output must include the PID column
    #[arg(value_name = "OPTIONS", trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

async fn container(api: &DockerApi, name: &str, has_size: bool) -> Outcome<Value> {
    api.get_raw(Route::new(&["containers", name, "json"]).when("size", has_size)).await
}

pub(crate) async fn containers(args: Args, api: &DockerApi) -> Outcome {
    let mut found = Found::new("container");
    for name in &args.containers {
        if let Some(object) = found.note(name, container(api, name, args.size).await)? {
            found.object(object);
        }
    }
    found.print(&args.flags, false)
}

pub(crate) async fn images(args: ImageArgs, api: &DockerApi) -> Outcome {
    let mut found = Found::new("image");
    for name in &args.images {
        check_platform(api, name, &args.platform).await?;
        if let Some(object) = found.note(
            name,
            api.get_raw(of_platform(Route::new(&["images", name, "json"]), &args.platform)).await,
        )? {
            found.object(object);
        }
    }
    found.print(&args.flags, false)
}

/// Shows objects of any kind, as `docker inspect` does.
pub async fn any(args: AnyArgs, api: &DockerApi) -> Outcome {
    let mut found = Found::new("object");
    for name in &args.references {
        let kinds = args.kind.as_ref().map_or(&KINDS[..], std::slice::from_ref);
        if let Some(object) = found.note(name, first(api, kinds, name, args.size).await)? {
            found.object(object);
        }
    }
    found.print(&args.flags, false)
}

async fn first(api: &DockerApi, kinds: &[Kind], name: &str, has_size: bool) -> Outcome<Value> {
    for kind in kinds {
        let object = match kind {
            Kind::Container => container(api, name, has_size).await,
            Kind::Image => api.get_raw(Route::new(&["images", name, "json"])).await,
            Kind::Network => api.get_raw(Route::new(&["networks", name])).await,
            Kind::Volume => api.get_raw(Route::new(&["volumes", name])).await,
            Kind::Service => api.get_raw(Route::new(&["services", name])).await,
            Kind::Task => api.get_raw(Route::new(&["tasks", name])).await,
            Kind::Node => api.get_raw(Route::new(&["nodes", name])).await,
            Kind::Secret => api.get_raw(Route::new(&["secrets", name])).await,
            Kind::Config => api.get_raw(Route::new(&["configs", name])).await,
        };
        match object {
            // Only managers know the kinds of the cluster.
            Err(Failure::Daemon { status: 404 | 503, .. }) => {}
            other => return other,
        }
    }
    Err(Failure::NotFound(format!("no such object: {name}")))
}

pub(crate) async fn port(args: PortArgs, api: &DockerApi) -> Outcome {
    port::port(api, &args.container, args.port).await
}

pub(crate) async fn top(args: TopArgs, api: &DockerApi) -> Outcome {
    let route = Route::new(&["containers", &args.container, "top"]).with("ps_args", args.options.join(" "));
    let found = api.get_raw(route).await?;
    let words = |row: &Value| {
        let words = row.as_array().into_iter().flatten().filter_map(Value::as_str);
        words.map(str::to_owned).collect::<Vec<_>>()
    };
    let processes = found["Processes"].as_array().into_iter().flatten();
    let rows: Vec<Vec<String>> = std::iter::once(&found["Titles"]).chain(processes).map(words).collect();
    output::text(&table::render(&rows));
    Ok(())
}
