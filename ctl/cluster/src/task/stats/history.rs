//! `swarmctl stats --since`: what tasks and nodes used in the last day, with small curves.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_proto::v1::{GetUsageHistoryRequest, ListNodesRequest, UsageSeries, UsageStep};
use swarm_types::node::{Node, NodeState};
use swarm_types::time::Timestamp;

/// Time limit for a node's answer. Nodes that do not answer are left out.
const PATIENCE: Duration = Duration::from_secs(10);
const MINUTE_MS: u64 = 60_000;
/// Most steps, and so letters, of a curve.
const CURVE: u64 = 30;
/// Most steps in JSON.
const STEPS: u64 = 360;

/// Prints the usage since a time: of the slots of the referenced services and tasks, or of all services and nodes.
pub(super) async fn run(
    client: &Client,
    since: Timestamp,
    references: &[String],
    format: &Format,
) -> Outcome {
    let now = system::now();
    let most = if format.format.is_none() { CURVE } else { STEPS };
    let span = Span::new(since, now, most);
    let nodes = client.control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
    let nodes = nodes.into_iter().filter_map(|entry| Node::try_from(entry.node?).ok());
    let (ready, away): (Vec<Node>, Vec<Node>) = nodes.partition(|node| node.status.state == NodeState::Ready);
    let answers = join_all(ready.iter().map(|node| request(client, node, &span, references))).await;
    let (mut all, mut left_out) = (Vec::new(), Vec::new());
    for (node, answer) in ready.iter().zip(answers) {
        match answer {
            Ok(series) => all.extend(series),
            Err(why) => left_out.push((node.display_name(), why)),
        }
    }
    left_out.extend(away.iter().map(|node| (node.display_name(), "not ready".to_owned())));
    if all.is_empty() && !references.is_empty() && left_out.is_empty() {
        return Err(Failure::NotFound(format!("no usage data for {} in that period", references.join(", "))));
    }
    output::text(&listing(&span, all, !references.is_empty()).render(format)?);
    for (node, why) in left_out {
        output::note(&format!("warning: skipping node {node}: {why}"));
    }
    Ok(())
}

async fn request(
    client: &Client,
    node: &Node,
    span: &Span,
    references: &[String],
) -> Result<Vec<UsageSeries>, String> {
    let mut api = client.node_api(node.id.as_str());
    let references = references.to_vec();
    let request = GetUsageHistoryRequest { since_ms: span.since.0, step_ms: span.step_ms, references };
    match tokio::time::timeout(PATIENCE, api.get_usage_history(request)).await {
        Ok(Ok(answer)) => Ok(answer.into_inner().series),
        Ok(Err(status)) => Err(status.message().to_owned()),
        Err(_) => Err("not responding".into()),
    }
}

/// The requested time in equal steps.
struct Span {
    since: Timestamp,
    now: Timestamp,
    step_ms: u64,
}

impl Span {
    fn new(since: Timestamp, now: Timestamp, most_steps: u64) -> Span {
        let minutes = now.0.saturating_sub(since.0).div_ceil(MINUTE_MS);
        Span { since, now, step_ms: minutes.div_ceil(most_steps).max(1) * MINUTE_MS }
    }

    /// Returns the ends of all steps, as nodes compute them.
    fn ends(&self) -> impl Iterator<Item = u64> {
        let step = self.step_ms;
        (self.since.0 / step + 1..=self.now.0.div_ceil(step)).map(move |n| n * step)
    }
}

/// Steps by their end.
type Steps = BTreeMap<u64, UsageStep>;

/// Adds up the series of each task or service, and makes a row of them, those with the highest CPU usage first.
fn listing(span: &Span, all: Vec<UsageSeries>, is_by_task: bool) -> Listing {
    // By service and name. Tasks of the same name replaced each other: their times add up.
    let mut tasks: BTreeMap<(String, String), Steps> = BTreeMap::new();
    for UsageSeries { task_id, service, name, steps } in all {
        let name = if task_id.is_empty() { format!("node {name}") } else { name };
        let sum = tasks.entry((service, name)).or_default();
        for step in steps {
            let to = sum.entry(step.at_ms).or_default();
            let length_ms = (to.length_ms + step.length_ms).min(span.step_ms);
            let memory_bytes = to.memory_bytes.max(step.memory_bytes);
            *to = UsageStep { length_ms, memory_bytes, ..added(to, &step) };
        }
    }
    // Tasks of a service ran at the same time.
    let mut sums: BTreeMap<String, Steps> = BTreeMap::new();
    for ((service, name), steps) in tasks {
        let sum = sums.entry(if is_by_task || service.is_empty() { name } else { service }).or_default();
        for (at, step) in steps {
            let to = sum.entry(at).or_default();
            *to = UsageStep { length_ms: to.length_ms.max(step.length_ms), ..added(to, &step) };
        }
    }
    let total = |steps: &Steps| steps.values().map(|step| step.cpu_ms).sum::<u64>();
    let mut sums: Vec<_> = sums.into_iter().collect();
    sums.sort_by_key(|(name, steps)| (name.starts_with("node "), std::cmp::Reverse(total(steps))));
    columns(span, &sums)
}

/// Adds up all values but the length.
fn added(a: &UsageStep, b: &UsageStep) -> UsageStep {
    UsageStep {
        at_ms: b.at_ms,
        length_ms: 0,
        cpu_ms: a.cpu_ms + b.cpu_ms,
        memory_bytes: a.memory_bytes + b.memory_bytes,
        received_bytes: a.received_bytes + b.received_bytes,
        sent_bytes: a.sent_bytes + b.sent_bytes,
        read_bytes: a.read_bytes + b.read_bytes,
        written_bytes: a.written_bytes + b.written_bytes,
    }
}

/// Returns a CPU time as a percentage of one processor.
#[allow(clippy::cast_precision_loss)] // for people
fn percent(cpu_ms: u64, of_ms: u64) -> f64 {
    if of_ms == 0 { 0.0 } else { cpu_ms as f64 * 100.0 / of_ms as f64 }
}

fn columns(span: &Span, sums: &[(String, Steps)]) -> Listing {
    type Measure = fn(&UsageStep) -> u64;
    let cpu: Measure = |one| one.cpu_ms;
    let memory: Measure = |one| one.memory_bytes;
    let sum = |steps: &Steps, value: Measure| steps.values().map(value).sum::<u64>();
    let share = |one: &UsageStep| percent(one.cpu_ms, one.length_ms);
    let curve = |steps: &Steps, value: Measure| {
        curve(&span.ends().map(|end| steps.get(&end).map(value)).collect::<Vec<_>>())
    };
    let pair = |steps, a, b| format!("{} / {}", human::size(sum(steps, a)), human::size(sum(steps, b)));
    let json = |(at, one): (&u64, &UsageStep)| -> Value {
        json!({
            "At": Timestamp(*at).to_string(), "CPUPerc": share(one), "MemBytes": one.memory_bytes,
            "ReceivedBytes": one.received_bytes, "SentBytes": one.sent_bytes,
            "ReadBytes": one.read_bytes, "WrittenBytes": one.written_bytes,
        })
    };
    Listing::of(sums)
        .column("Name", "NAME", |(name, _)| name)
        .column("CPUPerc", "CPU %", |(_, steps)| {
            format!("{:.2}%", percent(sum(steps, cpu), sum(steps, |one| one.length_ms)))
        })
        .column("CPUPeak", "PEAK", |(_, steps)| {
            format!("{:.2}%", steps.values().map(share).fold(0.0, f64::max))
        })
        .column("CPUCurve", "CPU", |(_, steps)| curve(steps, cpu))
        .column("MemPeak", "MEM PEAK", |(_, steps)| {
            human::binary(steps.values().map(memory).max().unwrap_or(0))
        })
        .column("MemCurve", "MEMORY", |(_, steps)| curve(steps, memory))
        .column("NetIO", "NET I/O", |(_, steps)| pair(steps, |one| one.received_bytes, |one| one.sent_bytes))
        .column("BlockIO", "BLOCK I/O", |(_, steps)| {
            pair(steps, |one| one.read_bytes, |one| one.written_bytes)
        })
        .field("Steps", |(_, steps)| Vec::from_iter(steps.iter().map(json)))
        .finish()
}

/// Draws a curve with a letter for each value, relative to the highest one. A value that is not known is a space.
fn curve(values: &[Option<u64>]) -> String {
    const LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let highest = values.iter().flatten().copied().max().unwrap_or(0).max(1);
    let level = |value: u64| {
        let level = u128::from(value) * 7 / u128::from(highest);
        LEVELS[usize::try_from(level).unwrap_or(0).min(7)]
    };
    values.iter().map(|value| value.map_or(' ', level)).collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn series(task_id: &str, service: &str, name: &str, steps: &[(u64, u64, u64)]) -> UsageSeries {
        let step = |(minute, cpu_ms, memory_bytes): &(u64, u64, u64)| UsageStep {
            at_ms: minute * MINUTE_MS,
            cpu_ms: *cpu_ms,
            memory_bytes: *memory_bytes,
            sent_bytes: 1000,
            length_ms: MINUTE_MS,
            ..UsageStep::default()
        };
        let (task_id, service, name) = (task_id.into(), service.into(), name.into());
        UsageSeries { task_id, service, name, steps: steps.iter().map(step).collect() }
    }

    fn show(is_by_task: bool, format: Option<&str>) -> String {
        let span = Span::new(Timestamp(100 * MINUTE_MS), Timestamp(108 * MINUTE_MS), 30);
        let all = vec![
            series("a", "web", "web.1", &[(101, 60_000, 1 << 20), (102, 30_000, 1 << 21)]),
            // It replaced the first one.
            series("b", "web", "web.1", &[(104, 15_000, 1 << 20)]),
            series("c", "web", "web.2", &[(104, 15_000, 1 << 20)]),
            series("", "", "m1", &[(104, 90_000, 1 << 30)]),
        ];
        listing(&span, all, is_by_task)
            .render(&Format { format: format.map(str::to_owned), quiet: false })
            .unwrap()
    }

    #[test]
    fn tasks_add_up_to_their_service() {
        expect![[r#"
            NAME      CPU %     PEAK      CPU        MEM PEAK   MEMORY     NET I/O    BLOCK I/O
            web       66.67%    100.00%   █▄ ▄       2MiB       ▄█ █       0B / 4kB   0B / 0B
            node m1   150.00%   150.00%      █       1GiB          █       0B / 1kB   0B / 0B
        "#]]
        .assert_eq(&show(false, None));
        expect![[r#"
            NAME      CPU %     PEAK      CPU        MEM PEAK   MEMORY     NET I/O    BLOCK I/O
            web.1     58.33%    100.00%   █▄ ▂       2MiB       ▄█ ▄       0B / 3kB   0B / 0B
            web.2     25.00%    25.00%       █       1MiB          █       0B / 1kB   0B / 0B
            node m1   150.00%   150.00%      █       1GiB          █       0B / 1kB   0B / 0B
        "#]]
        .assert_eq(&show(true, None));
        let json = show(true, Some("json"));
        let second: Value = serde_json::from_str(json.lines().nth(1).unwrap()).unwrap();
        assert_eq!((&second["Name"], &second["Steps"][0]["CPUPerc"]), (&json!("web.2"), &json!(25.0)));
    }

    #[test]
    fn a_day_fits_into_a_curve() {
        let span = Span::new(Timestamp(0), Timestamp(24 * 60 * MINUTE_MS), CURVE);
        assert_eq!((span.step_ms / MINUTE_MS, span.ends().count()), (48, 30));
        assert_eq!(curve(&[Some(0), None, Some(50), Some(100)]), "▁ ▄█");
        assert_eq!(curve(&[Some(0)]), "▁");
    }
}
