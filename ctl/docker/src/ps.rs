//! `container ls`: lists the containers that the called node knows.

use serde_json::{Map, Value, json};
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_types::image::name::without_digest;
use swarm_types::text::human::duration;
use swarm_types::time::Timestamp;

#[derive(Debug, Default, clap::Args)]
#[command(after_help = "On a manager, this includes task containers on all nodes.")]
pub struct Args {
    /// Also list stopped containers
    #[arg(short, long)]
    pub(crate) all: bool,
    /// Only containers that match: name, id, ancestor (image), label, status, exited (code), health, network, publish or
    /// expose (port), volume, is-task, service, node, before or since (a container)
    #[arg(short, long, value_name = "KEY=VALUE")]
    pub(crate) filter: Vec<String>,
    #[command(flatten)]
    format: Format,
    /// Only the N newest containers, including stopped ones
    #[arg(short = 'n', long, value_name = "N", allow_hyphen_values = true)]
    pub(crate) last: Option<i64>,
    /// Only the newest container
    #[arg(short, long)]
    latest: bool,
    /// Do not truncate IDs and commands
    #[arg(long)]
    pub(crate) no_trunc: bool,
    /// Show the size of each container's writable layer
    #[arg(short, long)]
    size: bool,
}

const COLUMNS: &[Column] = &[
    Column { field: "ID", header: "CONTAINER ID" },
    Column { field: "Image", header: "IMAGE" },
    Column { field: "Command", header: "COMMAND" },
    Column { field: "CreatedAt", header: "" },
    Column { field: "RunningFor", header: "CREATED" },
    Column { field: "Status", header: "STATUS" },
    Column { field: "State", header: "" },
    Column { field: "Ports", header: "PORTS" },
    Column { field: "Names", header: "NAMES" },
    Column { field: "Labels", header: "" },
    Column { field: "Mounts", header: "" },
    Column { field: "LocalVolumes", header: "" },
    Column { field: "Networks", header: "" },
    Column { field: "Size", header: "" },
];

/// Place of the time in the columns.
const CREATED_AT: usize = 3;

const WITH_SIZE: &[Column] = &[
    Column { field: "ID", header: "CONTAINER ID" },
    Column { field: "Image", header: "IMAGE" },
    Column { field: "Command", header: "COMMAND" },
    Column { field: "CreatedAt", header: "" },
    Column { field: "RunningFor", header: "CREATED" },
    Column { field: "Status", header: "STATUS" },
    Column { field: "State", header: "" },
    Column { field: "Ports", header: "PORTS" },
    Column { field: "Names", header: "NAMES" },
    Column { field: "Labels", header: "" },
    Column { field: "Mounts", header: "" },
    Column { field: "LocalVolumes", header: "" },
    Column { field: "Networks", header: "" },
    Column { field: "Size", header: "SIZE" },
];

pub async fn run(args: Args, api: &DockerApi) -> Outcome {
    let last = if args.latest { Some(1) } else { args.last.filter(|last| *last > 0) };
    // The node measures the sizes only if they are shown.
    let format = args.format.format.as_deref().unwrap_or_default();
    let has_sizes = args.size || format.contains(".Size") || format.contains("json .}}");
    let route = Route::new(&["containers", "json"])
        .when("all", args.all)
        .when("size", has_sizes)
        .with("limit", last.map(|last| last.to_string()).unwrap_or_default())
        .filtered(&args.filter)?;
    let listed = api.get(route).await?;
    let now = system::now();
    let rows = listed.as_array().into_iter().flatten();
    let row = |container: &Value| {
        let mut row = row(container, args.no_trunc, now);
        row.values[CREATED_AT] = json!(human::time(row.values[CREATED_AT].as_str().unwrap_or_default()));
        row
    };
    let rows = rows.map(row).collect();
    let columns = if args.size { WITH_SIZE } else { COLUMNS };
    output::text(&Listing { columns, rows }.render(&args.format)?);
    Ok(())
}

/// Returns a container's values by the names of their columns.
pub fn fields(container: &Value, is_whole: bool, now: Timestamp) -> Map<String, Value> {
    let names = COLUMNS.iter().map(|column| column.field.to_owned());
    names.zip(row(container, is_whole, now).values).collect()
}

/// Returns a field of a container as text.
fn text<'a>(container: &'a Value, field: &str) -> &'a str {
    container[field].as_str().unwrap_or_default()
}

fn row(container: &Value, is_whole: bool, now: Timestamp) -> Row {
    let id = text(container, "Id");
    let short = if is_whole { id } else { id.get(..12).unwrap_or(id) };
    let image = text(container, "Image");
    let image = if is_whole { image } else { without_digest(image) };
    let command = text(container, "Command");
    let command = if is_whole { command.to_owned() } else { human::cut(command, 20) };
    let created = Timestamp(container["Created"].as_u64().unwrap_or_default() * 1000);
    let names = container["Names"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let names: Vec<&str> = names.map(|name| name.trim_start_matches('/')).collect();
    let labels = container["Labels"].as_object().into_iter().flatten();
    let labels: Vec<String> =
        labels.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default())).collect();
    let mounts = container["Mounts"].as_array().into_iter().flatten();
    let source = |mount: &Value| {
        let name = if text(mount, "Name").is_empty() { text(mount, "Source") } else { text(mount, "Name") };
        if is_whole { name.to_owned() } else { human::cut(name, 15) }
    };
    let is_volume = |mount: &&Value| text(mount, "Type") == "volume";
    let volumes = mounts.clone().filter(is_volume).count();
    let networks = container.pointer("/NetworkSettings/Networks").and_then(Value::as_object);
    let networks: Vec<&str> = networks.into_iter().flatten().map(|(name, _)| name.as_str()).collect();
    let bytes = |field: &str| container[field].as_u64().unwrap_or_default();
    let size = match bytes("SizeRootFs") {
        0 => human::size(bytes("SizeRw")),
        whole => format!("{} (virtual {})", human::size(bytes("SizeRw")), human::size(whole)),
    };
    Row {
        shown: None,
        values: vec![
            json!(short),
            json!(image),
            json!(format!("\"{command}\"")),
            json!(created.to_string()),
            json!(format!("{} ago", duration(now.since(created)))),
            json!(text(container, "Status")),
            json!(text(container, "State")),
            json!(ports(&container["Ports"])),
            json!(names.join(",")),
            json!(labels.join(",")),
            json!(mounts.map(source).collect::<Vec<_>>().join(",")),
            json!(volumes.to_string()),
            json!(networks.join(",")),
            json!(size),
        ],
    }
}

/// Returns ports as Docker shows them: `0.0.0.0:8080->80/tcp, 53/udp`.
pub(crate) fn ports(ports: &Value) -> String {
    let one = |port: &Value| {
        let target = format!("{}/{}", port["PrivatePort"], text(port, "Type"));
        match port["PublicPort"].as_u64().unwrap_or_default() {
            0 => target,
            published => {
                let ip = text(port, "IP");
                let ip = if ip.contains(':') { format!("[{ip}]") } else { ip.to_owned() };
                format!("{ip}:{published}->{target}")
            }
        }
    };
    ports.as_array().into_iter().flatten().map(one).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn looks_as_dockers() {
        let container = json!({
            "Id": "0a".repeat(32), "Names": ["/web"], "Image": "nginx:1", "Created": 60, "Status": "Up 2 minutes",
            "Command": "nginx -g daemon off; -v", "State": "running", "Labels": {"a": "b"},
            "Ports": [{"IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp"}, {"PrivatePort": 53, "Type": "udp"}],
            "Mounts": [{"Type": "volume", "Name": "data"}], "NetworkSettings": {"Networks": {"front": {}}},
            "SizeRw": 4096, "SizeRootFs": 2_430_000,
        });
        let listing = Listing { columns: WITH_SIZE, rows: vec![row(&container, false, Timestamp(240_000))] };
        expect![[r#"
            CONTAINER ID   IMAGE     COMMAND                  CREATED         STATUS         PORTS                          NAMES     SIZE
            0a0a0a0a0a0a   nginx:1   "nginx -g daemon off…"   3 minutes ago   Up 2 minutes   0.0.0.0:8080->80/tcp, 53/udp   web       4.1kB (virtual 2.43MB)
        "#]].assert_eq(&listing.render(&Format::default()).unwrap());
        let format = Format {
            format: Some("{{.Networks}} {{.Mounts}} {{.LocalVolumes}} {{.Labels}}".into()),
            quiet: false,
        };
        assert_eq!(listing.render(&format).unwrap(), "front data 1 a=b\n");
    }
}
