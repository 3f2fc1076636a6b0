//! `swarmctl stats`: shows the resource usage of tasks on all nodes.

mod history;

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::Duration;

use futures::future::join_all;
use swarm_ctl_base::client::{Client, Tasks, task_name};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_ctl_flags::since;
use swarm_proto::v1::{GetUsageRequest, GetUsageResponse, TaskUsage};
use swarm_types::id::is_prefix;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Print one table and exit
    #[arg(long)]
    no_stream: bool,
    /// Show usage since this time, within the last day: 6h (ago) or 2026-01-02T15:04:05Z. Without names, shows services and nodes
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Sort by the highest cpu, memory, network or disk usage, or by name
    #[arg(long, value_enum, default_value_t = Sort::Cpu)]
    sort: Sort,
    #[command(flatten)]
    format: Format,
    /// Services, tasks or nodes [default: all tasks]
    #[arg(value_name = "SERVICE|TASK|NODE")]
    pub(super) references: Vec<String>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Sort {
    Cpu,
    Memory,
    Network,
    Disk,
    Name,
}

/// Time between two measurements.
const PERIOD: Duration = Duration::from_secs(1);
/// Time limit for a node's answer. Nodes that do not answer are left out.
const PATIENCE: Duration = Duration::from_secs(3);

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    if let Some(text) = &args.since {
        let since = since::parse(text, system::now()).map_err(Failure::Usage)?;
        return history::run(client, since, &args.references, &args.format).await;
    }
    let is_live = !args.no_stream && std::io::stdout().is_terminal() && args.format.format.is_none();
    let mut before = look(client, &args.references).await?;
    loop {
        tokio::select! {
            () = tokio::time::sleep(PERIOD) => {}
            _ = tokio::signal::ctrl_c() => return Ok(()),
        }
        let now = look(client, &args.references).await?;
        let text = listing(&before, &now, args.sort).render(&args.format)?;
        // Clears the screen, so that the new table replaces the previous one.
        if is_live {
            output::replace_screen(&text)
        } else {
            output::text(&text)
        }
        for (node, why) in &now.silent {
            output::note(&format!("warning: skipping node {node}: {why}"));
        }
        if args.no_stream {
            return Ok(());
        }
        before = now;
    }
}

/// The measurements of all nodes at one time.
#[derive(Default)]
struct Look {
    /// Measurements with the names of task and node, by task id.
    tasks: BTreeMap<String, Entry>,
    silent: Vec<(String, String)>,
}

struct Entry {
    name: String,
    node: String,
    at_ns: u64,
    node_memory: u64,
    usage: TaskUsage,
}

async fn look(client: &Client, references: &[String]) -> Outcome<Look> {
    let Tasks { tasks, node_names: names } = client.tasks(None).await?;
    let runs = |task: &&Task| matches!(task.status.state, TaskState::Running | TaskState::Starting);
    let wanted: BTreeMap<String, &Task> = tasks
        .iter()
        .filter(runs)
        .filter(|task| references.is_empty() || references.iter().any(|r| is_meant(task, &names, r)))
        .map(|task| (task.id.to_string(), task))
        .collect();
    if let Some(unknown) = references.iter().find(|r| !tasks.iter().any(|task| is_meant(task, &names, r))) {
        return Err(Failure::NotFound(format!("no such service, task or node with tasks: {unknown}")));
    }
    let mut nodes: Vec<String> = wanted.values().map(|task| task.node.to_string()).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let answers = join_all(nodes.iter().map(|node| ask(client, node))).await;
    let mut look = Look::default();
    for (node, answer) in nodes.iter().zip(answers) {
        let node_name = names.get(node).unwrap_or(node);
        match answer {
            Err(why) => look.silent.push((node_name.clone(), why)),
            Ok(answer) => {
                for usage in answer.tasks {
                    let Some(task) = wanted.get(&usage.task_id) else { continue };
                    let entry = Entry {
                        name: task_name(task, &names, false),
                        node: node_name.clone(),
                        at_ns: answer.at_ns,
                        node_memory: answer.memory_bytes,
                        usage,
                    };
                    look.tasks.insert(entry.usage.task_id.clone(), entry);
                }
            }
        }
    }
    Ok(look)
}

fn is_meant(task: &Task, nodes: &BTreeMap<String, String>, reference: &str) -> bool {
    let node = nodes.get(task.node.as_str()).map(String::as_str);
    task.service_annotations.name == reference
        || task_name(task, nodes, false) == reference
        || node == Some(reference)
        || [task.id.as_str(), task.service.as_str(), task.node.as_str()]
            .iter()
            .any(|id| is_prefix(reference, id))
}

async fn ask(client: &Client, node: &str) -> Result<GetUsageResponse, String> {
    let mut api = client.node_api(node);
    match tokio::time::timeout(PATIENCE, api.get_usage(GetUsageRequest {})).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => Err(status.message().to_owned()),
        Err(_) => Err("not responding".into()),
    }
}

fn listing(before: &Look, now: &Look, sort: Sort) -> Listing {
    let cpu = |entry: &Entry| {
        let before = before.tasks.get(&entry.usage.task_id);
        before.map_or(0.0, |before| percent(before, entry))
    };
    let mut entries: Vec<(&Entry, f64)> = now.tasks.values().map(|entry| (entry, cpu(entry))).collect();
    entries.sort_by(|(a, a_cpu), (b, b_cpu)| {
        let (x, y) = (&a.usage, &b.usage);
        let order = match sort {
            Sort::Cpu => b_cpu.total_cmp(a_cpu),
            Sort::Memory => y.memory_bytes.cmp(&x.memory_bytes),
            Sort::Network => (y.received_bytes + y.sent_bytes).cmp(&(x.received_bytes + x.sent_bytes)),
            Sort::Disk => (y.read_bytes + y.written_bytes).cmp(&(x.read_bytes + x.written_bytes)),
            Sort::Name => std::cmp::Ordering::Equal,
        };
        order.then_with(|| a.name.cmp(&b.name))
    });
    let pair = |a, b| format!("{} / {}", human::size(a), human::size(b));
    Listing::of(&entries)
        .column("Name", "NAME", |(entry, _)| &entry.name)
        .column("Node", "NODE", |(entry, _)| &entry.node)
        .column("CPUPerc", "CPU %", |(_, cpu)| format!("{cpu:.2}%"))
        .column("MemUsage", "MEM USAGE / LIMIT", |(entry, _)| {
            format!("{} / {}", human::binary(entry.usage.memory_bytes), human::binary(memory_limit(entry)))
        })
        .column("MemPerc", "MEM %", |(entry, _)| format!("{:.2}%", memory_percent(entry)))
        .column("NetIO", "NET I/O", |(entry, _)| pair(entry.usage.received_bytes, entry.usage.sent_bytes))
        .column("BlockIO", "BLOCK I/O", |(entry, _)| pair(entry.usage.read_bytes, entry.usage.written_bytes))
        .column("PIDs", "PIDS", |(entry, _)| entry.usage.processes)
        .field("ID", |(entry, _)| &entry.usage.task_id)
        .finish()
}

/// Returns the CPU usage as a percentage of one processor.
#[allow(clippy::cast_precision_loss)] // for people
fn percent(before: &Entry, now: &Entry) -> f64 {
    let passed = now.at_ns.saturating_sub(before.at_ns);
    let used = now.usage.cpu_ns.saturating_sub(before.usage.cpu_ns);
    if passed == 0 { 0.0 } else { used as f64 * 100.0 / passed as f64 }
}

#[allow(clippy::cast_precision_loss)] // for people
fn memory_percent(entry: &Entry) -> f64 {
    match memory_limit(entry) {
        0 => 0.0,
        limit => entry.usage.memory_bytes as f64 * 100.0 / limit as f64,
    }
}

fn memory_limit(entry: &Entry) -> u64 {
    match entry.usage.memory_limit_bytes {
        0 => entry.node_memory,
        limit => limit,
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn look(at_ns: u64, tasks: &[(&str, u64, u64)]) -> Look {
        let entry = |(id, cpu_ns, memory_bytes): &(&str, u64, u64)| {
            let usage = TaskUsage {
                task_id: (*id).to_owned(),
                cpu_ns: *cpu_ns,
                memory_bytes: *memory_bytes,
                processes: 1,
                sent_bytes: 2000,
                ..TaskUsage::default()
            };
            let name = format!("web.{id}");
            ((*id).to_owned(), Entry { name, node: "w1".into(), at_ns, node_memory: 8 << 30, usage })
        };
        Look { tasks: tasks.iter().map(entry).collect(), silent: Vec::new() }
    }

    #[test]
    fn rates_come_from_two_looks() {
        let before = look(1_000_000_000, &[("1", 0, 0), ("2", 500_000_000, 0)]);
        let now = look(3_000_000_000, &[("1", 0, 2 << 30), ("2", 3_500_000_000, 1 << 20), ("3", 9, 0)]);
        let show = |sort| listing(&before, &now, sort).render(&Format::default()).unwrap();
        expect![[r#"
            NAME      NODE      CPU %     MEM USAGE / LIMIT   MEM %     NET I/O    BLOCK I/O   PIDS
            web.2     w1        150.00%   1MiB / 8GiB         0.01%     0B / 2kB   0B / 0B     1
            web.1     w1        0.00%     2GiB / 8GiB         25.00%    0B / 2kB   0B / 0B     1
            web.3     w1        0.00%     0B / 8GiB           0.00%     0B / 2kB   0B / 0B     1
        "#]]
        .assert_eq(&show(Sort::Cpu));
        assert!(show(Sort::Memory).lines().nth(1).unwrap().starts_with("web.1"));
    }
}
