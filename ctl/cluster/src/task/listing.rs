//! Task lists of `service ps`, `node ps` and `task ls`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_ctl_base::client::{Client, task_name};
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::task::{LIST, TaskFilter};
use swarm_proto::v1::ListTasksResponse;
use swarm_types::id::TaskId;
use swarm_types::image::name::without_digest;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::user_namespace;
use crate::service;

#[derive(Debug, Clone, Default, clap::Args)]
pub struct TaskFlags {
    /// Filter tasks: id, name, node, service, label (of the service), desired-state or runtime
    #[arg(short, long, value_name = "KEY=VALUE")]
    pub(crate) filter: Vec<String>,
    #[command(flatten)]
    pub(crate) format: Format,
    /// Do not truncate errors and IDs
    #[arg(long)]
    pub(crate) no_trunc: bool,
    /// Print IDs of nodes instead of names
    #[arg(long)]
    pub(crate) no_resolve: bool,
}

/// Prints the tasks in an answer to `ListTasks`.
pub async fn print(client: &Client, answer: ListTasksResponse, flags: TaskFlags) -> Outcome {
    print_with_sources(client, answer, flags, &[]).await
}

/// Does the same as [`print()`], with the sources of the ports of the services `owners`.
pub(crate) async fn print_with_sources(
    client: &Client,
    answer: ListTasksResponse,
    flags: TaskFlags,
    owners: &[Service],
) -> Outcome {
    let mut filters = Filters::from_flags(&flags.filter, LIST)?;
    for node in filters.take("node") {
        filters.add("node", &client.node_reference(&node).await?);
    }
    let filter = TaskFilter::new(filters)?;
    let services = if filter.needs_services() { service::list(client).await? } else { Vec::new() };
    let mut tasks = answer.tasks.into_iter().map(Task::try_from).collect::<Result<Vec<_>, _>>()?;
    tasks.retain(|task| filter.fits(task, node_name(task, &answer.node_names), &services));
    let is_table = flags.format.format.is_none() && !flags.format.quiet;
    let noted = if is_table { tasks.clone() } else { Vec::new() };
    let listing = listing(tasks, owners, &answer.node_names, &flags, system::now());
    output::text(&listing.render(&flags.format)?);
    user_namespace::print_exceptions(&noted);
    Ok(())
}

fn node_name<'a>(task: &Task, names: &'a BTreeMap<String, String>) -> Option<&'a str> {
    names.get(task.node.as_str()).map(String::as_str)
}

fn listing(
    mut tasks: Vec<Task>,
    owners: &[Service],
    names: &BTreeMap<String, String>,
    flags: &TaskFlags,
    now: Timestamp,
) -> Listing {
    let slot = |t: &Task| {
        (t.service_annotations.name.clone(), t.service, t.slot, if t.slot == 0 { t.node } else { "".into() })
    };
    let newest = |t: &Task| std::cmp::Reverse((t.meta.created_at, t.meta.version, t.id));
    tasks.sort_by_cached_key(|t| (slot(t), newest(t)));
    let pairs = tasks.windows(2).filter(|pair| slot(&pair[0]) == slot(&pair[1]));
    let replaced: BTreeSet<TaskId> = pairs.map(|pair| pair[1].id).collect();
    let whole = flags.no_trunc;
    let name = |task| task_name(task, names, flags.no_resolve);
    Listing::of(&tasks)
        // As in Docker, so that scripts get whole ids.
        .column(
            "ID",
            "ID",
            |task| if whole || flags.format.quiet { task.id.as_str() } else { task.id.short() },
        )
        .column("Name", "NAME", name)
        .shown_as(
            |task| if replaced.contains(&task.id) { format!(" \\_ {}", name(task)) } else { name(task) },
        )
        .column("Image", "IMAGE", |task| {
            let image = &task.spec.container.image;
            if whole { image } else { without_digest(image) }
        })
        .column("Node", "NODE", |task| match names.get(task.node.as_str()) {
            Some(name) if !flags.no_resolve => name.as_str(),
            _ => task.node.as_str(),
        })
        .column("DesiredState", "DESIRED STATE", |task| human::capital(task.desired_state.as_str()))
        .column("CurrentState", "CURRENT STATE", |task| current_state(task, now))
        .column("Error", "ERROR", |task| error(task, whole))
        .column("Ports", "PORTS", |task| ports(task, owners))
        .field("Health", |task| {
            let health = task.status.container.as_ref().and_then(|container| container.health.as_ref());
            health.map_or("", |health| health.state.as_str())
        })
        .field("WithoutUserns", |task| user_namespace::reason(task).unwrap_or_default())
        .finish()
}

/// Notices are shown in the column for errors, where users look for problems.
fn error(task: &Task, whole: bool) -> String {
    match if task.status.err.is_empty() { task.notice.as_str() } else { &task.status.err } {
        "" => String::new(),
        err if whole => format!("\"{err}\""),
        err => format!("\"{}\"", human::cut(err, 30)),
    }
}

fn ports(task: &Task, owners: &[Service]) -> String {
    let opened = task.status.container.as_ref().map(|c| c.ports.as_slice()).unwrap_or_default();
    match owners.iter().find(|owner| owner.id == task.service) {
        Some(owner) if task.status.state == TaskState::Running => output::port::with_sources(opened, owner),
        _ => output::port::host(opened),
    }
}

/// Returns the state with its age, and the time until the next attempt of a task whose restart delay can grow.
fn current_state(task: &Task, now: Timestamp) -> String {
    let ago = human::duration(now.since(task.status.at)).to_lowercase();
    let state = format!("{} {ago} ago", human::capital(task.status.state.as_str()));
    if task.attempt.failures == 0 || !task.is_wanted() || task.start_after <= now {
        return state;
    }
    let left = Duration::from_secs((task.start_after.0 - now.0).div_ceil(1000));
    format!("{state}, next attempt in {}", human::go_duration(left))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use expect_test::expect;
    use swarm_types::container::health::{HealthState, HealthStatus};
    use swarm_types::meta::Annotations;
    use swarm_types::task::ContainerStatus;

    use super::*;

    fn task(id: &str, slot: u64, created: u64, state: TaskState, err: &str) -> Task {
        let mut task = Task { id: id.into(), slot, node: "n1".into(), ..Task::default() };
        task.service_annotations = Arc::new(Annotations { name: "web".into(), ..Annotations::default() });
        Arc::make_mut(&mut task.spec).container.image = "nginx:1@sha256:abc".into();
        task.meta.created_at = Timestamp(created);
        task.status.state = state;
        task.status.at = Timestamp(created);
        task.status.err = err.into();
        task.desired_state = if state.is_terminal() { TaskState::Shutdown } else { TaskState::Running };
        task
    }
    #[test]
    fn a_growing_delay_shows_the_next_attempt() {
        let mut waiting = task("a", 1, 1000, TaskState::Ready, "");
        waiting.start_after = Timestamp(83_500);
        assert_eq!(current_state(&waiting, Timestamp(4000)), "Ready 3 seconds ago");
        waiting.attempt.failures = 5;
        assert_eq!(current_state(&waiting, Timestamp(4000)), "Ready 3 seconds ago, next attempt in 1m20s");
        assert!(!current_state(&waiting, Timestamp(84_000)).contains("next"));
    }
    fn show(flags: &TaskFlags) -> String {
        let mut tasks = vec![
            task("task2aaaaaaaaaaaaaaaaaaaa", 2, 60_000, TaskState::Running, ""),
            task(
                "task1oldaaaaaaaaaaaaaaaaa",
                1,
                0,
                TaskState::Failed,
                "task: non-zero exit (137): out of memory",
            ),
            task("task1newaaaaaaaaaaaaaaaaa", 1, 90_000, TaskState::Running, ""),
        ];
        let names = BTreeMap::from([("n1".to_owned(), "m1".to_owned())]);
        let filter = TaskFilter::new(Filters::from_flags(&flags.filter, LIST).unwrap()).unwrap();
        tasks.retain(|task| filter.fits(task, node_name(task, &names), &[]));
        listing(tasks, &[], &names, flags, Timestamp(240_000)).render(&flags.format).unwrap()
    }

    #[test]
    fn history_hangs_below_its_slot() {
        expect![[r#"
            ID             NAME        IMAGE     NODE      DESIRED STATE   CURRENT STATE           ERROR                              PORTS
            task1newaaaa   web.1       nginx:1   m1        Running         Running 2 minutes ago
            task1oldaaaa    \_ web.1   nginx:1   m1        Shutdown        Failed 4 minutes ago    "task: non-zero exit (137): ou…"
            task2aaaaaaa   web.2       nginx:1   m1        Running         Running 3 minutes ago
        "#]].assert_eq(&show(&TaskFlags::default()));
        let format = Format { format: Some("json".into()), quiet: false };
        expect![[r#"
            {"ID":"task1newaaaaaaaaaaaaaaaaa","Name":"web.1","Image":"nginx:1@sha256:abc","Node":"m1","DesiredState":"Running","CurrentState":"Running 2 minutes ago","Error":"","Ports":"","Health":"","WithoutUserns":""}
            {"ID":"task1oldaaaaaaaaaaaaaaaaa","Name":"web.1","Image":"nginx:1@sha256:abc","Node":"m1","DesiredState":"Shutdown","CurrentState":"Failed 4 minutes ago","Error":"\"task: non-zero exit (137): out of memory\"","Ports":"","Health":"","WithoutUserns":""}
            {"ID":"task2aaaaaaaaaaaaaaaaaaaa","Name":"web.2","Image":"nginx:1@sha256:abc","Node":"m1","DesiredState":"Running","CurrentState":"Running 3 minutes ago","Error":"","Ports":"","Health":"","WithoutUserns":""}
        "#]].assert_eq(&show(&TaskFlags { format, no_trunc: true, ..TaskFlags::default() }));
    }

    #[test]
    fn ports_are_those_of_the_node() {
        let mut one = task("t1", 1, 0, TaskState::Running, "");
        let ports = swarm_ctl_flags::publish::parse("published=8081,target=80,mode=host").unwrap().0;
        one.status.container = Some(swarm_types::task::ContainerStatus { ports, ..Default::default() });
        let format = Format { format: Some("{{.Ports}}".into()), quiet: false };
        let flags = TaskFlags::default();
        let list = listing(vec![one], &[], &BTreeMap::new(), &flags, Timestamp(0));
        assert_eq!(list.render(&format).unwrap(), "*:8081->80/tcp\n");
    }

    #[test]
    fn running_tasks_have_the_sources_of_their_service() {
        let port = |text| swarm_ctl_flags::publish::parse(text).unwrap().0[0];
        let direct = port("published=8081,target=80,mode=host");
        let mut owner = Service { id: "s1".into(), ..Service::default() };
        owner.spec.endpoint.ports = vec![port("8080:80"), direct, port("8082:80")];
        for (name, list) in [("swarm.from.8080:80", "10.0.0.0/8"), ("swarm.from.8081:80", "fd00::/8")] {
            owner.spec.annotations.labels.insert(name.into(), list.into());
        }
        swarm_types::network::port_source::mark(&mut owner.spec);
        owner.endpoint.ports.clone_from(&owner.spec.endpoint.ports);
        let mut one = task("t1", 1, 0, TaskState::Running, "");
        one.service = owner.id;
        one.status.container = Some(ContainerStatus { ports: vec![direct], ..ContainerStatus::default() });
        assert_eq!(ports(&one, &[owner]), "*:8081->80/tcp from fd00::/8,*:8080->80/tcp from 10.0.0.0/8");
    }

    #[test]
    fn health_and_notices_are_told() {
        let mut one = task("t1", 1, 0, TaskState::Running, "");
        one.notice = "volume data has its data on m2".into();
        let health = HealthStatus { state: HealthState::Healthy, ..HealthStatus::default() };
        one.status.container = Some(ContainerStatus { health: Some(health), ..ContainerStatus::default() });
        let format = Format { format: Some("{{.Health}} {{.Error}}".into()), quiet: false };
        let flags = TaskFlags { no_trunc: true, ..TaskFlags::default() };
        let list = listing(vec![one], &[], &BTreeMap::new(), &flags, Timestamp(0));
        assert_eq!(list.render(&format).unwrap(), "healthy \"volume data has its data on m2\"\n");
    }

    #[test]
    fn ids_for_scripts_are_whole() {
        let format = Format { format: None, quiet: true };
        let ids = show(&TaskFlags { format, ..TaskFlags::default() });
        assert_eq!(ids.lines().map(str::len).collect::<Vec<_>>(), [25, 25, 25], "{ids}");
    }

    #[test]
    fn filters() {
        let format = Format { format: Some("{{.Name}}".into()), quiet: false };
        let flags =
            |f: &str| TaskFlags { filter: vec![f.into()], format: format.clone(), ..TaskFlags::default() };
        assert_eq!(show(&flags("desired-state=running")), "web.1\nweb.2\n");
        assert_eq!(show(&flags("node=m1")).lines().count(), 3);
        assert_eq!(show(&flags("name=web.2")), "web.2\n");
        assert_eq!(show(&flags("id=task1")), "web.1\nweb.1\n");
    }
}
