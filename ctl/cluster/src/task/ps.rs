//! `swarmctl ps`: lists tasks, and the containers of the called node, with the columns and filters of `docker ps`.

mod known;

use std::collections::BTreeMap;

use serde_json::Value;
use swarm_ctl_base::client::{Client, Tasks, standalone, task_name};
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_ctl_container::container_row::{self, ContainerRow};
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::container::{ContainerFilter, LIST, Listed};
use swarm_gateway_model::summary::{ContainerSummary, PortSummary};
use swarm_types::id::TaskId;
use swarm_types::id::is_prefix;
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

const TASK_LABEL: &str = "com.docker.swarm.task.id";

pub(crate) async fn run(args: Args, client: &Client, globals: &Globals) -> Outcome {
    let filters = Filters::from_flags(&args.filter, LIST)?;
    let containers = async { Ok(containers(&args, &filters, globals).await) };
    let (Tasks { tasks, node_names }, containers) = tokio::try_join!(client.tasks(None), containers)?;
    let known = Known::read(client, &tasks, node_names, &filters).await?;
    let now = system::now();
    let tasks = selected(tasks, &known, filters, &args)?;
    let row = |task: &Task| row(task, containers.get(task.id.as_str()), &known, args.no_trunc, now);
    let mut rows: Vec<ContainerRow> = tasks.iter().map(row).collect();
    if !client.standalone_containers(globals).await.is_empty() {
        let all = args.all || args.last.is_some();
        // Fails if the called node is not a manager and a filter is about the cluster.
        let containers = standalone(globals, &args.filter, all).await.unwrap_or_default();
        let node = client.own_node_name().await;
        let row = |one| ContainerRow { node: node.clone(), ..ContainerRow::new(one, args.no_trunc, now) };
        rows.extend(containers.iter().map(row));
        rows.sort_by_key(|row| std::cmp::Reverse(row.created));
        rows.truncate(args.last.unwrap_or(usize::MAX));
    }
    Ok(listing(&rows).print(&args.format)?)
}

/// Returns the entries of `container ls` by task id. They have the parts of commands and ports that come from images and
/// services.
async fn containers(args: &Args, filters: &Filters, globals: &Globals) -> BTreeMap<String, ContainerSummary> {
    // Docker's API waits for a leader.
    if args.format.quiet || globals.stale {
        return BTreeMap::new();
    }
    let all = args.all || args.last.is_some() || filters.has("status") || filters.has("exited");
    let listed =
        async { DockerApi::new(globals)?.list(Route::new(&["containers", "json"]).when("all", all)).await };
    // The tasks are listed also without these details.
    let listed: Vec<ContainerSummary> = listed.await.unwrap_or_default();
    listed.into_iter().map(|one| (one.label(TASK_LABEL).to_owned(), one)).collect()
}

fn listing(rows: &[ContainerRow]) -> Listing {
    container_row::columns(rows, "TASK ID", |at| at.to_string())
        .column("Node", "NODE", |row| &row.node)
        .field("Labels", |row| &row.labels)
        .finish()
}

/// Returns the newest tasks that match the filters, as in Docker.
fn selected(mut tasks: Vec<Task>, known: &Known, filters: Filters, args: &Args) -> Outcome<Vec<Task>> {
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
    Ok(shown.map(|(_, task)| task.clone()).collect())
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

/// Returns the row that `container ls` has for the task's container, with the task's own id, name, state and labels.
/// `listed`: its entry there. Without one, the row has only what the task's spec says.
fn row(
    task: &Task,
    listed: Option<&ContainerSummary>,
    known: &Known,
    whole: bool,
    now: Timestamp,
) -> ContainerRow {
    let container = known.container(task);
    let opened = &container.container.ports;
    let mut summary = listed.cloned().unwrap_or_else(|| container.summary(now, "", &Value::Null));
    // Ports that the node opened for the task have the notation of `service ps`, which scripts read here too.
    let is_opened = |shown: &PortSummary| {
        opened
            .iter()
            .any(|port| shown.public_port == Some(port.published) && shown.protocol == port.protocol.as_str())
    };
    summary.ports.retain(|shown| !is_opened(shown));
    let shared = ContainerRow::new(&summary, whole, now);
    let mut ports = vec![output::port::host(opened), shared.ports.clone()];
    ports.retain(|text| !text.is_empty());
    let nodes = &known.node_names;
    ContainerRow {
        id: if whole { task.id.as_str() } else { task.id.short() }.to_owned(),
        command: if summary.command.is_empty() { String::new() } else { shared.command.clone() },
        created: task.meta.created_at,
        running_for: human::ago(task.meta.created_at, now).to_lowercase(),
        status: status(task, now),
        state: state(task).to_owned(),
        ports: ports.join(", "),
        names: task_name(task, nodes, false),
        labels: human::labels(&task.spec.container.labels),
        node: nodes.get(task.node.as_str()).map_or(task.node.as_str(), String::as_str).to_owned(),
        ..shared
    }
}

fn status(task: &Task, now: Timestamp) -> String {
    let container = task.status.container.as_ref();
    let time = human::duration(now.since(task.status.at)).to_lowercase();
    match state(task) {
        "running" => {
            let health = container.and_then(|container| container.health.as_ref());
            let health = health.map(|health| format!(" ({})", health.state.as_str()));
            format!("Up {time}{}", health.unwrap_or_default())
        }
        "exited" => format!("Exited ({}) {time} ago", container.map_or(0, |container| container.exit_code)),
        _ => human::capital(task.status.state.as_str()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use expect_test::expect;
    use swarm_types::meta::Annotations;
    use swarm_types::network::{Attachment, Network};
    use swarm_types::task::ContainerStatus;
    use swarm_types::text::port::publish;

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
        let tasks = selected(tasks, &known, filters, args).unwrap();
        let rows: Vec<_> =
            tasks.iter().map(|task| row(task, None, &known, args.no_trunc, Timestamp(240_000))).collect();
        listing(&rows).render(&args.format).unwrap()
    }

    #[test]
    fn looks_as_dockers() {
        expect![[r#"
            TASK ID        IMAGE     COMMAND                  CREATED         STATUS         PORTS     NAMES     NODE
            task3aaaaaaa   nginx:1   "nginx -g 'daemon of…"   3 minutes ago   Up 3 minutes             web.3     w1
            task1aaaaaaa   nginx:1   "nginx -g 'daemon of…"   3 minutes ago   Up 3 minutes             web.1     w1
        "#]]
        .assert_eq(&show(&Args::default()));
    }

    #[test]
    fn the_command_and_the_ports_are_those_of_container_ls() {
        let mut task = Task::default();
        let shown = |task: &Task, listed: Option<&ContainerSummary>| {
            let row = row(task, listed, &Known::default(), true, Timestamp(0));
            format!("{}|{}", row.command, row.ports)
        };
        assert_eq!(shown(&task, None), "|");

        let port = |published, protocol: &str| PortSummary {
            ip: "0.0.0.0".into(),
            private_port: 80,
            public_port: Some(published),
            protocol: protocol.into(),
        };
        let ports = vec![port(8080, "udp"), port(8080, "tcp")];
        let listed = ContainerSummary { command: "httpd".into(), ports, ..ContainerSummary::default() };
        assert_eq!(shown(&task, Some(&listed)), "\"httpd\"|0.0.0.0:8080->80/udp, 0.0.0.0:8080->80/tcp");

        let opened = publish("8080:80/udp").unwrap();
        task.status.container = Some(ContainerStatus { ports: opened, ..ContainerStatus::default() });
        assert_eq!(shown(&task, Some(&listed)), "\"httpd\"|*:8080->80/udp, 0.0.0.0:8080->80/tcp");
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
