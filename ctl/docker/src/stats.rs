//! `container stats`: shows the resource usage of containers.

use std::io::IsTerminal;

use futures::future::join_all;
use serde_json::{Value, json};
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::Listing;
use swarm_ctl_base::output::{self, human};
use swarm_ctl_container::image_row::short_id;
use swarm_gateway_model::summary::ContainerSummary;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Also show stopped containers
    #[arg(short, long)]
    pub all: bool,
    /// table, json, a Go template of fields ({{.Name}}), or `table TEMPLATE`
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Print one table and exit
    #[arg(long)]
    no_stream: bool,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
}

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub flags: Flags,
    /// Containers [default: all running]
    #[arg(value_name = "CONTAINER")]
    pub containers: Vec<String>,
}

pub async fn run(args: Args, api: &DockerApi) -> Outcome {
    let Args { flags, containers } = args;
    let is_live = !flags.no_stream && std::io::stdout().is_terminal() && flags.format.is_none();
    let format = output::listing::Format { format: flags.format.clone(), quiet: false };
    loop {
        let names = match containers.is_empty() {
            true => running(api, flags.all).await?,
            false => containers.clone(),
        };
        // The daemon measures for a second.
        let measured = join_all(names.iter().map(|name| measure(api, name, flags.all)));
        let measured = tokio::select! {
            measured = measured => measured,
            _ = tokio::signal::ctrl_c() => return Ok(()),
        };
        let mut rows = Vec::new();
        for (name, usage) in names.iter().zip(measured) {
            rows.push(row(name, &usage?));
        }
        let text = listing(&rows, flags.no_trunc).render(&format)?;
        if is_live {
            output::replace_screen(&text)
        } else {
            output::text(&text)
        }
        if flags.no_stream {
            return Ok(());
        }
        if names.is_empty() {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
    }
}

async fn running(api: &DockerApi, all: bool) -> Outcome<Vec<String>> {
    let listed: Vec<ContainerSummary> =
        api.list(Route::new(&["containers", "json"]).when("all", all)).await?;
    Ok(listed.into_iter().map(|container| container.id).collect())
}

/// Returns the usage of a container; without numbers if it does not run and `all` is set.
async fn measure(api: &DockerApi, name: &str, all: bool) -> Outcome<Value> {
    let usage = api.get_raw(Route::new(&["containers", name, "stats"]).with("stream", 0)).await;
    match usage {
        Err(swarm_ctl_base::error::Failure::Daemon { status: 409, .. }) if all => {
            let about = api.get_raw(Route::new(&["containers", name, "json"])).await?;
            Ok(json!({"id": about["Id"], "name": about["Name"]}))
        }
        other => other,
    }
}

/// The usage of a container.
struct Row {
    /// The name or id by which it was requested.
    reference: String,
    id: String,
    name: String,
    cpu_percent: f64,
    memory: String,
    memory_percent: f64,
    network: String,
    disk: String,
    processes: u64,
}

fn listing(rows: &[Row], is_whole: bool) -> Listing {
    Listing::of(rows)
        .column("ID", "CONTAINER ID", |row| short_id(&row.id, is_whole))
        .column("Name", "NAME", |row| &row.name)
        .column("CPUPerc", "CPU %", |row| format!("{:.2}%", row.cpu_percent))
        .column("MemUsage", "MEM USAGE / LIMIT", |row| &row.memory)
        .column("MemPerc", "MEM %", |row| format!("{:.2}%", row.memory_percent))
        .column("NetIO", "NET I/O", |row| &row.network)
        .column("BlockIO", "BLOCK I/O", |row| &row.disk)
        .column("PIDs", "PIDS", |row| row.processes.to_string())
        .field(
            "Container",
            |row| if row.reference == row.id { short_id(&row.id, false) } else { &row.reference },
        )
        .finish()
}

#[allow(clippy::cast_precision_loss)] // for people
fn row(name: &str, usage: &Value) -> Row {
    let number = |place: &str| usage.pointer(place).and_then(Value::as_u64).unwrap_or_default();
    let grown = |field: &str| {
        number(&format!("/cpu_stats/{field}")).saturating_sub(number(&format!("/precpu_stats/{field}")))
            as f64
    };
    let (used, passed) = (grown("cpu_usage/total_usage"), grown("system_cpu_usage"));
    let cpu =
        if passed > 0.0 { used / passed * number("/cpu_stats/online_cpus") as f64 * 100.0 } else { 0.0 };
    let (memory, limit) = (number("/memory_stats/usage"), number("/memory_stats/limit"));
    let share = if limit > 0 { memory as f64 * 100.0 / limit as f64 } else { 0.0 };
    let networks = usage["networks"].as_object().into_iter().flatten().map(|(_, network)| network);
    let sum = |field: &str| networks.clone().filter_map(|network| network[field].as_u64()).sum::<u64>();
    let disks = usage.pointer("/blkio_stats/io_service_bytes_recursive").and_then(Value::as_array);
    let disk = |op: &str| {
        let fits = |entry: &&Value| entry["op"].as_str().is_some_and(|found| found.eq_ignore_ascii_case(op));
        disks.into_iter().flatten().filter(fits).filter_map(|entry| entry["value"].as_u64()).sum::<u64>()
    };
    let id = usage["id"].as_str().unwrap_or_default();
    let pair = |a, b| format!("{} / {}", human::size(a), human::size(b));
    Row {
        reference: name.to_owned(),
        id: id.to_owned(),
        name: usage["name"].as_str().unwrap_or_default().trim_start_matches('/').to_owned(),
        cpu_percent: cpu,
        memory: format!("{} / {}", human::binary(memory), human::binary(limit)),
        memory_percent: share,
        network: pair(sum("rx_bytes"), sum("tx_bytes")),
        disk: pair(disk("read"), disk("write")),
        processes: number("/pids_stats/current"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_calculated_as_in_docker() {
        let usage = json!({
            "id": "ab", "name": "/web", "pids_stats": {"current": 2},
            "cpu_stats": {"cpu_usage": {"total_usage": 300}, "system_cpu_usage": 2000, "online_cpus": 2},
            "precpu_stats": {"cpu_usage": {"total_usage": 200}, "system_cpu_usage": 1000},
            "memory_stats": {"usage": 1024, "limit": 4096}, "networks": {"eth0": {"rx_bytes": 1000, "tx_bytes": 2000}},
            "blkio_stats": {"io_service_bytes_recursive": [{"op": "read", "value": 3000}, {"op": "write", "value": 0}]},
        });
        let object = listing(&[row("web", &usage)], false).objects().next().unwrap();
        let shown: Vec<String> = object.as_object().unwrap().values().map(ToString::to_string).collect();
        let expected = [
            r#""ab""#,
            r#""web""#,
            r#""20.00%""#,
            r#""1KiB / 4KiB""#,
            r#""25.00%""#,
            r#""1kB / 2kB""#,
            r#""3kB / 0B""#,
            r#""2""#,
            r#""web""#,
        ];
        assert_eq!(shown, expected);
    }
}
