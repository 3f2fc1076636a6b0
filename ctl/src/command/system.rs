//! `swarmctl system …`: shows the disk usage of the nodes; other commands with the names that Docker has for them.

use std::fs::File;
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use clap::Subcommand;
use futures::future::join_all;
use swarm_ctl_admin::info;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::docker_api::DockerApi;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_cluster::events;
use swarm_ctl_container::image_node::{Nodes, chosen};
use swarm_ctl_docker::system as docker;
use swarm_proto::v1::{DiskUsage, GetDiskUsageRequest};

#[derive(Debug, Subcommand)]
pub(crate) enum SystemCommand {
    /// Show the disk usage of images, containers, volumes and the build cache
    Df(Args),
    /// Proxy standard input and output to the daemon, for clients that connect over SSH
    #[command(hide = true)]
    DialStdio,
    /// The same as `swarmctl events`
    Events(events::Args),
    /// The same as `swarmctl info`
    Info(info::Args),
    /// Remove this node's stopped containers, and unused networks, images and build cache
    Prune(docker::PruneArgs),
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Shows totals for all nodes; `--node NODE` shows one. `swarmctl image prune -a --build-cache --stopped-tasks` frees disk space."
)]
pub(crate) struct Args {
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    nodes: Nodes,
}

pub(crate) async fn run(command: SystemCommand, globals: &Globals) -> Outcome {
    let args = match command {
        SystemCommand::Df(args) => args,
        SystemCommand::DialStdio => return dial_stdio(globals),
        SystemCommand::Events(args) => return events::run(args, &Client::connect(globals).await?).await,
        SystemCommand::Info(args) => return info::run(args, globals).await,
        SystemCommand::Prune(args) => return docker::prune(args, &DockerApi::new(globals)?).await,
    };
    let client = Client::connect(globals).await?;
    let nodes = chosen(&client, &args.nodes).await?;
    let asked = nodes.iter().map(|node| {
        let client = &client;
        async move { (node, client.node_api(&node.id).get_disk_usage(GetDiskUsageRequest {}).await) }
    });
    let mut sums = [DiskUsage::default(); 4];
    let mut has_failed = false;
    for (node, answer) in join_all(asked).await {
        match answer {
            Ok(answer) => {
                let usage = answer.into_inner();
                let kinds = [usage.images, usage.containers, usage.volumes, usage.build_cache];
                sums.iter_mut().zip(kinds).for_each(|(sum, more)| add(sum, more.unwrap_or_default()));
            }
            Err(status) => {
                has_failed = true;
                output::error(&format!("{}: {}", node.name, status.message()));
            }
        }
    }
    output::text(&listing(&sums).render(&args.format)?);
    if has_failed { Err(Failure::Exit(1)) } else { Ok(()) }
}

/// Carries bytes in both directions until the daemon closes the connection.
fn dial_stdio(globals: &Globals) -> Outcome {
    let target = globals.target()?;
    let Some(path) = target.url.strip_prefix("unix://") else {
        return Err(Failure::Usage("only a local daemon is supported: -H unix:///PATH".into()));
    };
    let failed = |e: std::io::Error| Failure::io(format!("connect to {path}"), &e);
    let socket = UnixStream::connect(path).map_err(failed)?;
    let mut answers = socket.try_clone().map_err(failed)?;
    std::thread::spawn(move || {
        // After an error or the end of the input, the daemon closes the connection.
        let _ended = carry(&mut std::io::stdin().lock(), &mut &socket);
        let _closed = socket.shutdown(Shutdown::Write);
    });
    // Standard output itself would keep bytes until the end of a line.
    let output = std::io::stdout().as_fd().try_clone_to_owned().map_err(failed)?;
    carry(&mut answers, &mut File::from(output)).map_err(failed)
}

/// Copies bytes until the end. `std::io::copy` would use splice(2) if it knew the types: that locks a pipe while it waits
/// for a socket, so the program behind the pipe would get each answer only when the next one comes.
fn carry(from: &mut dyn Read, to: &mut dyn Write) -> std::io::Result<()> {
    std::io::copy(from, to).map(drop)
}

fn add(sum: &mut DiskUsage, more: DiskUsage) {
    sum.total += more.total;
    sum.active += more.active;
    sum.size_bytes += more.size_bytes;
    sum.reclaimable_bytes += more.reclaimable_bytes;
}

fn listing(sums: &[DiskUsage; 4]) -> Listing {
    let names = ["Images", "Containers", "Local Volumes", "Build Cache"];
    Listing::of(&Vec::from_iter(names.into_iter().zip(sums)))
        .column("Type", "TYPE", |(name, _)| name)
        .column("TotalCount", "TOTAL", |(_, usage)| usage.total)
        .column("Active", "ACTIVE", |(_, usage)| usage.active)
        .column("Size", "SIZE", |(_, usage)| human::size(usage.size_bytes))
        .column("Reclaimable", "RECLAIMABLE", |(_, usage)| {
            let share = (usage.reclaimable_bytes * 100).checked_div(usage.size_bytes).unwrap_or(0);
            format!("{} ({share}%)", human::size(usage.reclaimable_bytes))
        })
        .finish()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn each_answer_passes_a_pipe_before_the_next_one_comes() {
        let (mut daemon, mut socket) = UnixStream::pair().unwrap();
        let (mut from_pipe, mut to_pipe) = std::io::pipe().unwrap();
        std::thread::spawn(move || carry(&mut socket, &mut to_pipe));
        let (read, answers) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let mut answer = [0];
            while from_pipe.read_exact(&mut answer).is_ok() && read.send(answer[0]).is_ok() {}
        });
        for number in 0..200 {
            daemon.write_all(&[number]).unwrap();
            assert_eq!(answers.recv_timeout(Duration::from_secs(60)), Ok(number));
        }
    }

    #[test]
    fn nodes_are_added_up() {
        let mut sums = [DiskUsage::default(); 4];
        for _ in 0..2 {
            add(&mut sums[0], DiskUsage { total: 2, active: 1, size_bytes: 1000, reclaimable_bytes: 250 });
        }
        let format = Format {
            format: Some("{{.Type}} {{.TotalCount}} {{.Size}} {{.Reclaimable}}".into()),
            quiet: false,
        };
        let text = listing(&sums).render(&format).unwrap();
        assert!(text.starts_with("Images 4 2kB 500B (25%)\nContainers 0 0B 0B (0%)\n"), "{text}");
    }
}
