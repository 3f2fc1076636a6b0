//! `swarmctl adopt`: moves stacks from a Docker swarm on the same hosts to this cluster, and back.
//!
//! `docker`, `site` and `firewall` read both clusters, `old` interprets Docker's services, `plan` decides and `report` prints that.
//! `objects`, `secrets`, `images` and `volumes` copy while the old services run. `switch` stops one side and starts the other, `back`
//! reverses that, and `file` writes the stack files. The state of a move is a label of each old service, so any manager can
//! continue it. `adoption` records in this cluster what must outlast the move.

mod adoption;
mod back;
mod file;
mod firewall;
mod images;
mod objects;
mod old;
mod plan;
mod report;
mod secrets;
mod site;
mod switch;
#[cfg(test)]
mod tests;
mod volumes;

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::PathBuf;
use std::time::Duration;

use swarm_ctl_admin::dockerd;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_flags::duration;
use swarm_types::defaults::DOCKER_SOCKETS;

use dockerd::Docker;
use old::Swarm;
use plan::{Choices, Plan};
use site::{Direction, Facts, Site};
use switch::Signals;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Run it on a manager of the Docker swarm, with swarmd beside Docker on every host. Data is copied while the old\n\
                  services run, and they stop only for the last changes. An interrupted command can be repeated.\n\
                  \n\
                  Examples:\n\
                  \x20 swarmctl adopt --dry-run\n\
                  \x20 swarmctl adopt shop proxy\n\
                  \x20 swarmctl adopt --back shop proxy"
)]
pub struct Args {
    /// Only show what would move, and what prevents it; needs no swarmd cluster
    #[arg(long)]
    dry_run: bool,
    /// Output of --dry-run: table or json
    #[arg(long, value_name = "FORMAT", value_parser = ["table", "json"], requires = "dry_run")]
    format: Option<String>,
    /// Remove the adopted services and start those of Docker again, with the data from before the move
    #[arg(long, conflicts_with_all = ["dry_run", "volume_from", "discard_anonymous_volumes", "allow_open_ports", "with_registry_auth"])]
    back: bool,
    /// With --back: do not contact this cluster; only if none of its containers can still run
    #[arg(long, requires = "back")]
    docker_only: bool,
    /// Copy a volume from this node, if several have data of it and no task uses it; may be repeated
    #[arg(long, value_name = "VOLUME=NODE", value_parser = volume_and_node)]
    volume_from: Vec<(String, String)>,
    /// Continue even if anonymous volumes contain data, which Docker deletes with their tasks
    #[arg(long)]
    discard_anonymous_volumes: bool,
    /// Continue even if a port that a firewall closes in Docker would open
    #[arg(long)]
    allow_open_ports: bool,
    /// Store your registry credentials in the cluster, so that nodes can pull the images
    #[arg(long)]
    with_registry_auth: bool,
    /// Time for which a service may keep exiting after the other services have started
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration::parse)]
    start_timeout: Duration,
    /// Directory for the stack files
    #[arg(short, long, value_name = "DIR", default_value = ".")]
    output_dir: PathBuf,
    /// Path of Docker's socket on every host
    #[arg(long, value_name = "PATH", default_value = DOCKER_SOCKETS[0])]
    docker_socket: String,
    /// Stacks, or services that are in no stack [default with --dry-run: all]
    #[arg(value_name = "STACK", required_unless_present = "dry_run")]
    names: Vec<String>,
}

fn volume_and_node(text: &str) -> Result<(String, String), String> {
    let (volume, node) = text.split_once('=').ok_or("expected VOLUME=NODE")?;
    Ok((volume.to_owned(), node.to_owned()))
}

impl Args {
    fn choices(&self) -> Choices {
        Choices {
            volume_from: self.volume_from.iter().cloned().collect(),
            discards_anonymous: self.discard_anonymous_volumes,
            allows_open_ports: self.allow_open_ports,
        }
    }
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let docker = Docker::local(args.docker_socket.trim_start_matches("unix://")).await?;
    if args.dry_run {
        return Box::pin(dry_run(&args, &docker, globals)).await;
    }
    let _lock = lock()?;
    let swarm = Swarm::new(docker.read_swarm().await?);
    swarm.check_names(&args.names)?;
    file::check_directory(&args.output_dir)?;
    if args.back {
        let client = match args.docker_only {
            true => None,
            false => Some(Client::connect(globals).await.map_err(|failure| back::without_cluster(&failure))?),
        };
        return Box::pin(back::run(&args, &swarm, &docker, client.as_ref())).await;
    }
    let client = Client::connect(globals).await?;
    output::note("Inspecting the hosts");
    let site = Box::pin(inspect(&args, &client, &docker, &swarm)).await?;
    let plan = plan::plan(&swarm, Some(&site.facts), &args.names, &args.choices());
    output::warnings(&plan.notes);
    if !plan.problems.is_empty() {
        return Err(refusal(&format!("adopt {}", args.names.join(", ")), &plan.problems));
    }
    Box::pin(adopt(&args, &swarm, plan, &site)).await
}

fn refusal(attempt: &str, problems: &[String]) -> Failure {
    let list: String = problems.iter().map(|text| format!("\n  - {text}")).collect();
    Failure::Refused(format!("cannot {attempt}, and nothing was changed:{list}"))
}

/// Returns a plan for the named stacks, or one for each group of all stacks.
fn plans<'a>(args: &Args, swarm: &'a Swarm, facts: Option<&Facts>) -> Vec<Plan<'a>> {
    let groups = if args.names.is_empty() { swarm.groups() } else { vec![args.names.clone()] };
    groups.iter().map(|names| plan::plan(swarm, facts, names, &args.choices())).collect()
}

async fn inspect<'a>(args: &Args, client: &Client, docker: &'a Docker, swarm: &Swarm) -> Outcome<Site<'a>> {
    let mut site = Site::read(client, docker, swarm, Direction::Forward).await?;
    let volumes = plans(args, swarm, Some(&site.facts)).into_iter().flat_map(|plan| plan.volumes);
    site.measure(&Vec::from_iter(volumes.flat_map(|volume| volume.sources))).await;
    Ok(site)
}

async fn dry_run(args: &Args, docker: &Docker, globals: &Globals) -> Outcome {
    let swarm = Swarm::new(docker.read_swarm().await?);
    swarm.check_names(&args.names)?;
    let site = async { inspect(args, &Client::connect(globals).await?, docker, &swarm).await };
    let facts = site.await.map(|site| site.facts);
    let report = report::Report::new(&swarm, facts.as_ref(), plans(args, &swarm, facts.as_ref().ok()));
    match args.format.as_deref() {
        Some("json") => output::line(&report.json().to_string()),
        _ => output::text(&output::harmless(&report.text())),
    }
    if report.has_problems() { Err(Failure::Exit(1)) } else { Ok(()) }
}

async fn adopt(args: &Args, swarm: &Swarm, mut plan: Plan<'_>, site: &Site<'_>) -> Outcome {
    // An interrupted `--back` may have left tasks that are still stopping.
    switch::await_stopped(&site.client, &|one| plan.has_service(&one.name)).await?;
    adoption::add(site, swarm, &plan.names).await?;
    let mut signals = Signals::catch()?;
    if !plan.services.is_empty() {
        let copied = signals.unless_received(Box::pin(copy(args, swarm, &mut plan, site))).await;
        let removed = secrets::remove_helper(site.docker).await;
        let imports = copied.and_then(|imports| removed.map(|()| imports));
        Box::pin(switch::forward(args, swarm, &plan, site, imports, &mut signals)).await?;
    }
    if let Err(failure) = Box::pin(switch::complete(args, &plan, site, &mut signals)).await {
        // The user may repair the services with these files.
        for name in &plan.names {
            if let Ok((path, _)) = file::write(name, "stack", &args.output_dir, swarm, &site.client).await {
                output::note(&format!("The stack file of {name} is {}", path.display()));
            }
        }
        return Err(failure);
    }
    for name in &plan.names {
        let (path, warnings) = file::write(name, "stack", &args.output_dir, swarm, &site.client).await?;
        output::line(&format!("Adopted {name}. Its stack file is {}", path.display()));
        output::warnings(&Vec::from_iter(warnings.iter().map(|text| format!("{}: {text}", path.display()))));
    }
    output::note(&format!(
        "Deploy with swarmctl from now on: `docker stack deploy` would start the old services again.\n\
         To return to Docker, run `swarmctl adopt --back {}`.",
        plan.names.join(" ")
    ));
    Ok(())
}

/// Copies all that can be copied while the old services run.
async fn copy(args: &Args, swarm: &Swarm, plan: &mut Plan<'_>, site: &Site<'_>) -> Outcome<volumes::Imports> {
    objects::copy(plan, site).await?;
    secrets::copy(swarm, plan, site).await?;
    site.client.warnings.print(&objects::deploy(plan, &site.client, true).await?.warnings);
    images::copy(plan, site, args.with_registry_auth).await?;
    volumes::Imports::start(plan, site).await
}

/// Keeps a second command on this host from undoing the steps of the first. The kernel frees the name with the process.
fn lock() -> Outcome<UnixListener> {
    let bound =
        SocketAddr::from_abstract_name("swarmctl-adopt").and_then(|name| UnixListener::bind_addr(&name));
    bound.map_err(|_| {
        Failure::Refused("another `swarmctl adopt` is running on this host: wait until it has ended".into())
    })
}
