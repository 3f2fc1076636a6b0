//! `ps` and `ls`: list the containers of a project, and all projects.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_ctl_docker::ps::fields;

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

const COLUMNS: &[Column] = &[
    Column { field: "Name", header: "NAME" },
    Column { field: "Image", header: "IMAGE" },
    Column { field: "Command", header: "COMMAND" },
    Column { field: "Service", header: "SERVICE" },
    Column { field: "RunningFor", header: "CREATED" },
    Column { field: "Status", header: "STATUS" },
    Column { field: "Ports", header: "PORTS" },
    Column { field: "CreatedAt", header: "" },
    Column { field: "ExitCode", header: "" },
    Column { field: "Health", header: "" },
    Column { field: "ID", header: "" },
    Column { field: "Labels", header: "" },
    Column { field: "LocalVolumes", header: "" },
    Column { field: "Mounts", header: "" },
    Column { field: "Names", header: "" },
    Column { field: "Networks", header: "" },
    Column { field: "Project", header: "" },
    Column { field: "Publishers", header: "" },
    Column { field: "Size", header: "" },
    Column { field: "State", header: "" },
];

pub(crate) async fn run(mut args: Args, project: Option<&Project>, node: &Node<'_>) -> Outcome {
    for filter in &args.filter {
        match filter.split_once('=') {
            Some(("status", state)) => args.status.push(state.to_owned()),
            _ => return Err(Failure::Refused(format!("unknown filter {filter}: expected status=STATE"))),
        }
    }
    let has_all = args.all || !args.status.is_empty();
    let is_chosen = |one: &Value| {
        let label = |name: &str| one["Labels"][name].as_str().unwrap_or_default();
        let (service, state) = (label(label::SERVICE), one["State"].as_str().unwrap_or_default());
        let is_known = project.is_none_or(|project| project.model.services.contains_key(service));
        let is_own = args.names.is_empty() || args.names.iter().any(|name| name == service);
        let is_shown = has_all
            || matches!(state, "running" | "restarting" | "paused") && label(label::ONE_OFF) != "True";
        let has_state = args.status.is_empty() || args.status.iter().any(|wanted| wanted == state);
        is_own && is_shown && has_state && (args.orphans || is_known)
    };
    let mut listed: Vec<Value> = node.listed().await?.into_iter().filter(is_chosen).collect();
    listed.sort_by_key(|one| one["Names"][0].as_str().unwrap_or_default().to_owned());
    if args.services {
        let services = listed.iter().filter_map(|one| one["Labels"][label::SERVICE].as_str());
        services.collect::<BTreeSet<_>>().iter().for_each(|name| output::line(name));
        return Ok(());
    }
    if args.format.quiet {
        listed.iter().for_each(|one| output::line(one["Id"].as_str().unwrap_or_default()));
        return Ok(());
    }
    let rows = listed.iter().map(|one| row(one, args.no_trunc)).collect();
    output::text(&Listing { columns: COLUMNS, rows }.render(&args.format)?);
    Ok(())
}

fn row(container: &Value, is_whole: bool) -> Row {
    let mut own = fields(container, is_whole, system::now());
    let status = own["Status"].as_str().unwrap_or_default().to_owned();
    let health =
        status.rsplit_once('(').map(|(_, rest)| rest.trim_end_matches(')').trim_start_matches("health: "));
    let health = health.filter(|health| matches!(*health, "healthy" | "unhealthy" | "starting"));
    let code = status.strip_prefix("Exited (").and_then(|rest| rest.split_once(')'));
    let code = code.and_then(|(code, _)| code.parse::<i64>().ok()).unwrap_or_default();
    let port = |port: &Value| {
        json!({
            "URL": port["IP"].as_str().unwrap_or_default(), "TargetPort": port["PrivatePort"],
            "PublishedPort": port["PublicPort"].as_u64().unwrap_or_default(), "Protocol": port["Type"],
        })
    };
    let ports: Vec<Value> = container["Ports"].as_array().into_iter().flatten().map(port).collect();
    let created = human::time(own["CreatedAt"].as_str().unwrap_or_default());
    own.insert("CreatedAt".into(), created.into());
    own.insert("Name".into(), own["Names"].clone());
    own.insert("Service".into(), container["Labels"][label::SERVICE].clone());
    own.insert("Project".into(), container["Labels"][label::PROJECT].clone());
    own.insert("Health".into(), health.unwrap_or_default().into());
    own.insert("ExitCode".into(), code.into());
    own.insert("Publishers".into(), ports.into());
    let values = COLUMNS.iter().map(|column| own.get(column.field).cloned().unwrap_or_default());
    Row { shown: None, values: values.collect() }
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
    let listed = api.get(route).await?;
    let mut projects: BTreeMap<&str, (BTreeMap<&str, u32>, &str)> = BTreeMap::new();
    for one in listed.as_array().into_iter().flatten() {
        let label = |name: &str| one["Labels"][name].as_str().unwrap_or_default();
        if label(label::ONE_OFF) == "True" {
            continue;
        }
        let (states, files) = projects.entry(label(label::PROJECT)).or_default();
        *states.entry(one["State"].as_str().unwrap_or_default()).or_default() += 1;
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
