//! `container ls`: lists the containers that the called node knows.

use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::human;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::system;
use swarm_ctl_container::container_row::{self, ContainerRow};
use swarm_gateway_model::summary::ContainerSummary;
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
    let containers = api.list(route).await?;
    listing(&containers, &args, system::now()).print(&args.format)?;
    Ok(())
}

fn listing(containers: &[ContainerSummary], args: &Args, now: Timestamp) -> Listing {
    let rows: Vec<_> = containers.iter().map(|one| ContainerRow::new(one, args.no_trunc, now)).collect();
    container_row::columns(&rows, "CONTAINER ID", |at| human::time(&at.to_string()))
        .field("Labels", |row| &row.labels)
        .field("Mounts", |row| &row.mounts)
        .field("LocalVolumes", |row| &row.local_volumes)
        .field("Networks", |row| &row.networks)
        .column("Size", if args.size { "SIZE" } else { "" }, |row| &row.size)
        .finish()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::*;

    #[test]
    fn looks_as_dockers() {
        let container = json!({
            "Id": "0a".repeat(32), "Names": ["/web"], "Image": "nginx:1", "ImageID": "", "Created": 60, "Status": "Up 2 minutes",
            "Command": "nginx -g daemon off; -v", "State": "running", "Labels": {"a": "b"},
            "Ports": [{"IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp"}, {"PrivatePort": 53, "Type": "udp"}],
            "Mounts": [{"Type": "volume", "Name": "data", "Destination": "/data", "RW": true}], "NetworkSettings": {"Networks": {"front": {}}},
            "SizeRw": 4096, "SizeRootFs": 2_430_000,
        });
        let container = serde_json::from_value(container).unwrap();
        let listing = listing(&[container], &Args { size: true, ..Args::default() }, Timestamp(240_000));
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
