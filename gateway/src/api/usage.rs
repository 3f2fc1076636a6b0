//! Processes and resource usage of a container (`docker top` and `docker stats`).

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use swarm_proto::v1;
use swarm_types::time::Timestamp;

use super::container::{Found, find};
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Broken, Reply};

/// Time between two measurements of a stream, as in Docker.
const INTERVAL: Duration = Duration::from_secs(1);

async fn running(daemon: &Daemon, id: &str) -> Outcome<Found> {
    let found = find(daemon, id).await?;
    match found.is_running() {
        true => Ok(found),
        false => {
            let id = &found.container.container_id;
            Err(Problem::new(http::StatusCode::CONFLICT, format!("container {id} is not running")))
        }
    }
}

/// Docker's default arguments for `ps`. The node lists the processes itself then, so that it does not need the program.
const PS_ARGS: &str = "-ef";

pub(crate) async fn processes(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let found = running(daemon, id).await?;
    let ps_args = Some(call.text("ps_args")).filter(|args| *args != PS_ARGS).unwrap_or_default();
    let ps_args = ps_args.split_whitespace().map(str::to_owned).collect();
    let request = v1::ListProcessesRequest { task_id: found.task.id.to_string(), ps_args };
    let answer = daemon.node(found.route.as_str())?.list_processes(request).await?.into_inner();
    if !answer.titles.is_empty() {
        let rows: Vec<Vec<String>> = answer.rows.into_iter().map(|row| row.values).collect();
        return Ok(reply::json(&json!({"Titles": answer.titles, "Processes": rows})));
    }
    let row = |p: &v1::Process| {
        let started = Timestamp(p.started_at_ms).to_string();
        let seconds = p.cpu_ms / 1000;
        let time = format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
        let time_of_day = started.get(11..16).unwrap_or_default().to_owned();
        let (pid, parent) = (p.pid.to_string(), p.parent_pid.to_string());
        json!([p.user, pid, parent, "0", time_of_day, p.terminal, time, p.command])
    };
    Ok(reply::json(&json!({
        "Titles": ["UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD"],
        "Processes": answer.processes.iter().map(row).collect::<Vec<_>>(),
    })))
}

/// A measurement on the container's node, with its time. Counters are totals since the container's start.
#[derive(Debug, Clone, Default)]
struct Sample {
    node: v1::GetUsageResponse,
    task: v1::TaskUsage,
    at: Timestamp,
}

async fn sample(daemon: &Daemon, found: &Found) -> Outcome<Sample> {
    let mut node = daemon.node(found.route.as_str())?.get_usage(v1::GetUsageRequest {}).await?.into_inner();
    let is_it = |task: &v1::TaskUsage| task.task_id == found.task.id.as_str();
    let place = node.tasks.iter().position(is_it);
    let Some(place) = place else {
        return Err(Problem::missing(format!("No such container: {}", found.container.container_id)));
    };
    let task = node.tasks.swap_remove(place);
    Ok(Sample { node, task, at: daemon.now() })
}

/// Returns one measurement or a stream of them. Each contains the previous one, from which clients calculate rates.
pub(crate) async fn stats(daemon: &std::sync::Arc<Daemon>, call: &Call, id: &str) -> Outcome<Reply> {
    let found = running(daemon, id).await?;
    let first = sample(daemon, &found).await?;
    let cpus = cpus(daemon, &found).await?;
    // Defaults to true.
    let is_stream = call.text("stream").is_empty() || call.is_on("stream");
    if call.is_on("one-shot") && !is_stream {
        return Ok(reply::json(&measured(&found, &Sample::default(), &first, cpus)));
    }
    let daemon = std::sync::Arc::clone(daemon);
    let samples = async_stream::stream! {
        let mut before = first;
        loop {
            tokio::time::sleep(INTERVAL).await;
            // The stream ends when the container has ended or its node is unreachable.
            let Ok(now) = sample(&daemon, &found).await else { return };
            let text = format!("{}\n", measured(&found, &before, &now, cpus));
            yield Ok::<_, Broken>(Bytes::from(text));
            if !is_stream {
                return;
            }
            before = now;
        }
    };
    Ok(reply::stream("application/json", samples))
}

async fn cpus(daemon: &Daemon, found: &Found) -> Outcome<u64> {
    if found.route.is_empty() {
        return Ok(daemon.info().await?.cpus.max(1));
    }
    let request = v1::GetNodeRequest { reference: found.route.to_string() };
    let node = daemon.control().get_node(request).await?.into_inner().entry.and_then(|entry| entry.node);
    let resources = node.and_then(|node| node.description).and_then(|about| about.resources);
    Ok(resources.map_or(1, |resources| (resources.nano_cpus / swarm_types::task::resources::NANO_CPU).max(1)))
}

fn measured(found: &Found, before: &Sample, now: &Sample, cpus: u64) -> Value {
    let cpu = |sample: &Sample| {
        json!({
            "cpu_usage": {"total_usage": sample.task.cpu_ns, "usage_in_kernelmode": 0, "usage_in_usermode": sample.task.cpu_ns},
            "system_cpu_usage": sample.node.at_ns.saturating_mul(cpus), "online_cpus": cpus,
            "throttling_data": {"periods": 0, "throttled_periods": 0, "throttled_time": 0},
        })
    };
    let usage = &now.task;
    let limit = if usage.memory_limit_bytes > 0 { usage.memory_limit_bytes } else { now.node.memory_bytes };
    let disk = |op: &str, value: u64| json!({"major": 0, "minor": 0, "op": op, "value": value});
    let time = |at: Timestamp| if at.is_zero() { "0001-01-01T00:00:00Z".to_owned() } else { at.to_string() };
    json!({
        "id": found.container.container_id, "name": format!("/{}", found.task.full_name()),
        "read": time(now.at), "preread": time(before.at), "num_procs": 0,
        "pids_stats": {"current": usage.processes},
        "cpu_stats": cpu(now), "precpu_stats": cpu(before),
        "memory_stats": {"usage": usage.memory_bytes, "limit": limit, "stats": {}},
        "blkio_stats": {"io_service_bytes_recursive": [disk("read", usage.read_bytes), disk("write", usage.written_bytes)]},
        "storage_stats": {},
        "networks": {"eth0": {
            "rx_bytes": usage.received_bytes, "rx_packets": 0, "rx_errors": 0, "rx_dropped": 0,
            "tx_bytes": usage.sent_bytes, "tx_packets": 0, "tx_errors": 0, "tx_dropped": 0,
        }},
    })
}
