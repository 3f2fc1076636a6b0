//! `swarmctl ps`: lists tasks, and the containers of the called node, with the columns and filters of `docker ps`.

mod known;

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarm_ctl_base::client::{Client, Tasks, standalone, task_name};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_ctl_docker::ps;
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::container::{ContainerFilter, LIST, Listed};
use swarm_types::id::TaskId;
use swarm_types::id::is_prefix;
use swarm_types::image::name::without_digest;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use known::Known;

#[derive(Debug, Default, clap::Args)]
pub struct Args {
    /// Also list exited tasks
    #[arg(short, long)]
    all: bool,
    /// Only tasks that match: name, id, service, node, ancestor (image), label, status, exited (code), health, network,
    /// publish or expose (port), volume, is-task, before or since (a task)
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: Format,
    /// Only the N newest tasks, including exited ones
    #[arg(short = 'n', long, value_name = "N")]
    last: Option<usize>,
    /// Do not truncate IDs and commands
    #[arg(long)]
    no_trunc: bool,
}

const COLUMNS: &[Column] = &[
    Column { field: "ID", header: "TASK ID" },
    Column { field: "Image", header: "IMAGE" },
    Column { field: "Command", header: "COMMAND" },
    Column { field: "CreatedAt", header: "" },
    Column { field: "RunningFor", header: "CREATED" },
    Column { field: "Status", header: "STATUS" },
    Column { field: "State", header: "" },
    Column { field: "Ports", header: "PORTS" },
    Column { field: "Names", header: "NAMES" },
    Column { field: "Node", header: "NODE" },
    Column { field: "Labels", header: "" },
];

pub(crate) async fn run(args: Args, client: &Client, globals: &Globals) -> Outcome {
    let filters = Filters::from_flags(&args.filter, LIST)?;
    let Tasks { tasks, node_names } = client.tasks(None).await?;
    let known = Known::read(client, &tasks, node_names, &filters).await?;
    let now = system::now();
    let mut listing = listing(tasks, &known, filters, &args, now)?;
    if !client.standalone_containers(globals).await.is_empty() {
        let all = args.all || args.last.is_some();
        // Fails if the called node is not a manager and a filter is about the cluster.
        let containers = standalone(globals, &args.filter, all).await.unwrap_or_default();
        let node = client.own_node_name().await;
        listing.rows.extend(containers.iter().map(|one| container_row(one, &node, args.no_trunc, now)));
        listing.rows.sort_by_key(|row| std::cmp::Reverse(row.values[CREATED].to_string()));
        listing.rows.truncate(args.last.unwrap_or(usize::MAX));
    }
    output::text(&listing.render(&args.format)?);
    Ok(())
}

/// Column with the time of creation, whose text sorts like the time.
const CREATED: usize = 3;

/// Returns the row of a container that a user started on the called node.
fn container_row(container: &Value, node: &str, is_whole: bool, now: Timestamp) -> Row {
    let mut fields = ps::fields(container, is_whole, now);
    fields.insert("Node".into(), node.into());
    let value = |column: &Column| fields.get(column.field).cloned().unwrap_or_default();
    Row { shown: None, values: COLUMNS.iter().map(value).collect() }
}

/// Returns the newest tasks that match the filters, as in Docker.
fn listing(
    mut tasks: Vec<Task>,
    known: &Known,
    filters: Filters,
    args: &Args,
    now: Timestamp,
) -> Outcome<Listing> {
    tasks.sort_by_cached_key(|task| std::cmp::Reverse(age(task)));
    let names = &known.node_names;
    let filter = ContainerFilter::new(filters, known.images.clone(), |name| find(&tasks, names, name))?;
    let all = args.all || args.last.is_some() || filter.is_of_all();
    let is_shown = |(place, task): &(usize, &Task)| {
        let (id, name, state) = (task.id.as_str(), task_name(task, names, false), state(task));
        !task.node.is_empty()
            && (all || state == "running")
            && filter.fits(*place, &Listed { container: known.container(task), id, name: &name, state })
    };
    let shown = tasks.iter().enumerate().filter(is_shown).take(args.last.unwrap_or(usize::MAX));
    let rows = shown.map(|(_, task)| row(task, names, args.no_trunc, now)).collect();
    Ok(Listing { columns: COLUMNS, rows })
}

/// Sort key for the order in which tasks were created.
fn age(task: &Task) -> (Timestamp, String, TaskId) {
    (task.meta.created_at, task.name(), task.id)
}

/// Returns the position of the task with the name or id from a filter.
fn find(tasks: &[Task], nodes: &BTreeMap<String, String>, wanted: &str) -> Outcome<usize> {
    let is_it = |task: &Task| {
        [task_name(task, nodes, false), task.full_name()].iter().any(|name| name == wanted)
            || is_prefix(wanted, task.id.as_str())
    };
    tasks.iter().position(is_it).ok_or_else(|| Failure::Refused(format!("no such task: {wanted}")))
}

/// Returns Docker's name of the container's state.
fn state(task: &Task) -> &'static str {
    match task.status.state {
        TaskState::Running | TaskState::Starting => "running",
        TaskState::Orphaned | TaskState::Remove => "dead",
        state if state.is_terminal() => "exited",
        _ => "created",
    }
}

fn row(task: &Task, nodes: &BTreeMap<String, String>, whole: bool, now: Timestamp) -> Row {
    let spec = &task.spec.container;
    let container = task.status.container.as_ref();
    let id = if whole { task.id.as_str() } else { task.id.short() };
    let image = if whole { spec.image.as_str() } else { without_digest(&spec.image) };
    let command = [spec.entrypoint.as_slice(), spec.args.as_slice()].concat().join(" ");
    let command = match (command.is_empty(), whole) {
        (true, _) => String::new(),
        (false, true) => format!("\"{command}\""),
        (false, false) => format!("\"{}\"", human::cut(&command, 20)),
    };
    let for_so_long = |since: Timestamp| human::duration(now.since(since)).to_lowercase();
    let status = match state(task) {
        "running" => {
            let health = container
                .and_then(|c| c.health.as_ref())
                .map(|h| format!(" ({})", h.state.as_str()))
                .unwrap_or_default();
            format!("Up {}{health}", for_so_long(task.status.at))
        }
        "exited" => {
            let code = container.map_or(0, |container| container.exit_code);
            format!("Exited ({code}) {} ago", for_so_long(task.status.at))
        }
        _ => human::capital(task.status.state.as_str()),
    };
    let labels: Vec<_> = spec.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    Row {
        shown: None,
        values: vec![
            json!(id),
            json!(image),
            json!(command),
            json!(task.meta.created_at.to_string()),
            json!(format!("{} ago", for_so_long(task.meta.created_at))),
            json!(status),
            json!(state(task)),
            json!(container.map(|c| output::port::host(&c.ports)).unwrap_or_default()),
            json!(task_name(task, nodes, false)),
            json!(nodes.get(task.node.as_str()).map_or(task.node.as_str(), String::as_str)),
            json!(labels.join(",")),
        ],
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use expect_test::expect;
    use swarm_types::meta::Annotations;
    use swarm_types::network::{Attachment, Network};

    use super::*;

    fn show(args: &Args) -> String {
        let task = |id: &str, slot, state| {
            let mut task = Task { id: id.into(), slot, node: "n1".into(), ..Task::default() };
            task.service_annotations = Arc::new(Annotations { name: "web".into(), ..Annotations::default() });
            let spec = Arc::make_mut(&mut task.spec);
            spec.container.image = format!("nginx:1@sha256:{}", "0a".repeat(32));
            spec.container.args = vec!["nginx".into(), "-g".into(), "daemon off;".into(), "-v".into()];
            task.meta.created_at = Timestamp(slot * 1000);
            (task.status.state, task.status.at) = (state, Timestamp(60_000));
            let network = format!("net{slot}").into();
            task.attachments.push(Attachment { network, ..Attachment::default() });
            task
        };
        let tasks = vec![
            task("task1aaaaaaaaaaaaaaaaaaaa", 1, TaskState::Running),
            task("task2aaaaaaaaaaaaaaaaaaaa", 2, TaskState::Failed),
            task("task3aaaaaaaaaaaaaaaaaaaa", 3, TaskState::Running),
        ];
        let nodes = BTreeMap::from([("n1".to_owned(), "w1".to_owned())]);
        let mut known = Known::new(nodes);
        let mut network = Network { id: "net3".into(), ..Network::default() };
        network.spec.annotations.name = "back".into();
        known.networks.push(network);
        let filters = Filters::from_flags(&args.filter, LIST).unwrap();
        listing(tasks, &known, filters, args, Timestamp(240_000)).unwrap().render(&args.format).unwrap()
    }

    #[test]
    fn looks_as_dockers() {
        expect![[r#"
            TASK ID        IMAGE     COMMAND                  CREATED         STATUS         PORTS     NAMES     NODE
            task3aaaaaaa   nginx:1   "nginx -g daemon off…"   3 minutes ago   Up 3 minutes             web.3     w1
            task1aaaaaaa   nginx:1   "nginx -g daemon off…"   3 minutes ago   Up 3 minutes             web.1     w1
        "#]]
        .assert_eq(&show(&Args::default()));
    }

    #[test]
    fn filters() {
        let format = Format { format: Some("{{.Names}}".into()), quiet: false };
        let names = |filter: &str| {
            show(&Args { filter: vec![filter.into()], format: format.clone(), ..Args::default() })
                .split_whitespace()
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        assert_eq!(names("name=eb.3"), ["web.3"]);
        assert_eq!(names("name=^web$"), [""; 0]);
        assert_eq!(names("ancestor=nginx:1"), ["web.3", "web.1"]);
        assert_eq!(names("ancestor=nginx"), [""; 0], "stands for nginx:latest, as in Docker");
        assert_eq!(names("status=exited"), ["web.2"]);
        assert_eq!(names("node=other"), [""; 0]);
        assert_eq!(
            (names("network=back"), names("network=net1")),
            (vec!["web.3".into()], vec!["web.1".into()])
        );
        assert_eq!(names("since=web.2"), ["web.3"]);
        assert_eq!(names("before=web.2"), ["web.1"]);
        assert_eq!(names("exited=0"), ["web.2"]);
        assert_eq!(names("exited=1"), [""; 0]);
        assert_eq!(names("label=com.docker.swarm.task.name=web.1.task1aaaaaaaaaaaaaaaaaaaa"), ["web.1"]);
    }
}
