//! `ps` and `ls`: list the containers of a project, and all projects.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_ctl_container::container_row::ContainerRow;
use swarm_gateway_model::summary::{ContainerSummary, PortSummary};

use super::label;
use super::node::Node;
use super::project::Project;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Also list stopped containers, and those created by `run`
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    format: Format,
    /// Only containers that match: status=STATE
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Do not truncate commands
    #[arg(long)]
    no_trunc: bool,
    /// Also list containers of services not defined in the Compose files
    #[arg(long, action = clap::ArgAction::Set, default_value = "true", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    orphans: bool,
    /// Print only service names
    #[arg(long)]
    services: bool,
    /// Only containers in this state: created, running, paused, restarting, removing, exited or dead
    #[arg(long, value_name = "STATE")]
    status: Vec<String>,
    #[arg(value_name = "SERVICE")]
    pub(crate) names: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct LsArgs {
    /// Also list projects without a running container
    #[arg(short, long)]
    all: bool,
    /// Only projects that match: name=TEXT
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// table or json
    #[arg(long, value_name = "FORMAT", default_value = "table", value_parser = ["table", "json"])]
    format: String,
    /// Print only names
    #[arg(short, long)]
    quiet: bool,
}

pub(crate) async fn run(mut args: Args, project: Option<&Project>, node: &Node<'_>) -> Outcome {
    for filter in &args.filter {
        match filter.split_once('=') {
            Some(("status", state)) => args.status.push(state.to_owned()),
            _ => return Err(Failure::Refused(format!("unknown filter {filter}: expected status=STATE"))),
        }
    }
    let has_all = args.all || !args.status.is_empty();
    let is_chosen = |one: &ContainerSummary| {
        let (service, state) = (one.label(label::SERVICE), one.state.as_str());
        let is_known = project.is_none_or(|project| project.model.services.contains_key(service));
        let is_own = args.names.is_empty() || args.names.iter().any(|name| name == service);
        let is_shown = has_all
            || matches!(state, "running" | "restarting" | "paused") && one.label(label::ONE_OFF) != "True";
        let has_state = args.status.is_empty() || args.status.iter().any(|wanted| wanted == state);
        is_own && is_shown && has_state && (args.orphans || is_known)
    };
    let mut listed: Vec<ContainerSummary> = node.listed().await?.into_iter().filter(is_chosen).collect();
    listed.sort_by(|a, b| a.name().cmp(b.name()));
    if args.services {
        let services = listed.iter().filter_map(|one| one.labels.get(label::SERVICE));
        services.collect::<BTreeSet<_>>().iter().for_each(|name| output::line(name));
        return Ok(());
    }
    if args.format.quiet {
        listed.iter().for_each(|one| output::line(&one.id));
        return Ok(());
    }
    listing(&listed, args.no_trunc).print(&args.format)?;
    Ok(())
}

fn listing(containers: &[ContainerSummary], is_whole: bool) -> Listing {
    let now = system::now();
    let rows: Vec<_> = containers.iter().map(|one| (one, ContainerRow::new(one, is_whole, now))).collect();
    Listing::of(&rows)
        .column("Name", "NAME", |(_, row)| &row.names)
        .column("Image", "IMAGE", |(_, row)| &row.image)
        .column("Command", "COMMAND", |(_, row)| &row.command)
        .column("Service", "SERVICE", |(one, _)| one.labels.get(label::SERVICE))
        .column("RunningFor", "CREATED", |(_, row)| &row.running_for)
        .column("Status", "STATUS", |(_, row)| &row.status)
        .column("Ports", "PORTS", |(_, row)| &row.ports)
        .field("CreatedAt", |(_, row)| human::time(&row.created.to_string()))
        .field("ExitCode", |(one, _)| exit_code(&one.status).unwrap_or_default())
        .field("Health", |(one, _)| health(&one.status).unwrap_or_default())
        .field("ID", |(_, row)| &row.id)
        .field("Labels", |(_, row)| &row.labels)
        .field("LocalVolumes", |(_, row)| &row.local_volumes)
        .field("Mounts", |(_, row)| &row.mounts)
        .field("Names", |(_, row)| &row.names)
        .field("Networks", |(_, row)| &row.networks)
        .field("Project", |(one, _)| one.labels.get(label::PROJECT))
        .field("Publishers", |(one, _)| Vec::from_iter(one.ports.iter().map(publisher)))
        .field("Size", |(_, row)| &row.size)
        .field("State", |(_, row)| &row.state)
        .finish()
}

/// Docker's list has the health only in the text of the status.
fn health(status: &str) -> Option<&str> {
    let (_, rest) = status.rsplit_once('(')?;
    let health = rest.trim_end_matches(')').trim_start_matches("health: ");
    matches!(health, "healthy" | "unhealthy" | "starting").then_some(health)
}

/// The same holds for the exit code.
fn exit_code(status: &str) -> Option<i64> {
    let (code, _) = status.strip_prefix("Exited (")?.split_once(')')?;
    code.parse().ok()
}

fn publisher(port: &PortSummary) -> Value {
    json!({
        "URL": port.ip, "TargetPort": port.private_port,
        "PublishedPort": port.public_port.unwrap_or_default(), "Protocol": port.protocol,
    })
}

/// Lists the projects with containers on the node.
pub(crate) async fn projects(args: &LsArgs, api: &DockerApi) -> Outcome {
    let mut wanted = Vec::new();
    for filter in &args.filter {
        match filter.split_once('=') {
            Some(("name", text)) => wanted.push(text),
            _ => return Err(Failure::Refused(format!("unknown filter {filter}: expected name=TEXT"))),
        }
    }
    let filter = [format!("label={}", label::PROJECT)];
    let route = Route::new(&["containers", "json"]).when("all", args.all).filtered(&filter)?;
    let listed: Vec<ContainerSummary> = api.list(route).await?;
    let mut projects: BTreeMap<&str, (BTreeMap<&str, u32>, &str)> = BTreeMap::new();
    for one in &listed {
        let label = |name: &str| one.label(name);
        if label(label::ONE_OFF) == "True" {
            continue;
        }
        let (states, files) = projects.entry(label(label::PROJECT)).or_default();
        *states.entry(&one.state).or_default() += 1;
        *files = label(label::FILES);
    }
    projects.retain(|name, _| wanted.iter().all(|text| name.contains(text)));
    let status = |states: &BTreeMap<&str, u32>| {
        states.iter().map(|(state, number)| format!("{state}({number})")).collect::<Vec<_>>().join(", ")
    };
    let rows = projects
        .iter()
        .map(|(name, (states, files))| [(*name).to_owned(), status(states), (*files).to_owned()]);
    if args.quiet {
        rows.for_each(|[name, ..]| output::line(&name));
    } else if args.format == "json" {
        let object = |[name, status, files]: [String; 3]| json!({"Name": name, "Status": status, "ConfigFiles": files});
        output::line(&Value::Array(rows.map(object).collect()).to_string());
    } else {
        let header = ["NAME", "STATUS", "CONFIG FILES"].map(str::to_owned);
        let rows: Vec<Vec<String>> = std::iter::once(header).chain(rows).map(Vec::from).collect();
        output::text(&output::table::render(&rows));
    }
    Ok(())
}
