//! `swarmctl service create`: creates a service.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, system, text_file};
use swarm_ctl_flags::create::CreateFlags;
use swarm_gateway_model::name;
use swarm_proto::v1::{CreateServiceRequest, cluster_change::Change};

use super::image::{self, Looked};
use super::registry_login;
use crate::progress::{self, Wait};
use crate::volume::anonymous;
use crate::{domain, dry_run, network};

#[derive(Debug, clap::Args)]
#[command(
    override_usage = "swarmctl service create [OPTIONS] IMAGE [ARG]...",
    after_help = "Prints the new service's ID, then shows its tasks starting. Succeeds when all tasks have run for\n\
             --update-monitor, and fails if they keep failing or no node is suitable; the service is created either way.\n\
             With --domain it waits until every node serves the domain over HTTPS, or prints the DNS record to create.\n\
             \n\
             Examples:\n\
             \x20 swarmctl service create --name web --replicas 3 -p 8080:80 --network front demo:1\n\
             \x20 swarmctl service create --name web --domain app.example.com demo:1\n\
             \x20 swarmctl service create --constraint node.labels.disk==ssd --limit-memory 256m demo:1 sleep 1d"
)]
pub struct Args {
    /// Daemon address. Use `--host` before `service` for this; after `service create` it is a different flag, as in Docker
    // Only for the help text: the value is parsed together with the other global flags.
    #[arg(id = "host", short = 'H', value_name = "URL", help_heading = "Global Options")]
    _daemon: Option<String>,
    #[command(flatten)]
    wait: progress::WaitFlags,
    #[command(flatten)]
    flags: CreateFlags,
    /// Do not query the registry to resolve the image tag to a digest
    #[arg(long)]
    no_resolve_image: bool,
    /// Store your registry credentials in the cluster, so that nodes can pull the image
    #[arg(long)]
    with_registry_auth: bool,
    /// Only show the fields that would change, and the tasks that would start and stop
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let name = match &args.flags.name {
        Some(name) => name.clone(),
        None => name::name(system::random().map_err(|e| Failure::io("read /dev/urandom", &e))?),
    };
    let mut files = Vec::new();
    for path in &args.flags.env_file {
        files.push((path.display().to_string(), text_file::read(path)?));
    }
    let known = network::resolve(client, args.flags.network.iter().map(|wish| wish.name.as_str())).await?;
    let own = |name: &str| std::env::var(name).ok();
    let mut spec =
        args.flags.spec(&name, &files, &own, &|n| network::id(&known, n)).map_err(Failure::Refused)?;
    let looked = match args.no_resolve_image {
        true => Looked::default(),
        false => image::look(client, &spec.task.container.image).await,
    };
    let warning = looked.warning(&spec.task.container.image, "");
    image::pin(&mut spec, &looked, "");
    if args.dry_run {
        output::warnings(&Vec::from_iter(warning));
        let change = Change::CreateService(CreateServiceRequest { spec: Some((&spec).into()) });
        return dry_run::run(client, vec![dry_run::apply(vec![change])], &args.format).await;
    }
    // Not refused: programs such as certbot have this flag too.
    if spec.task.container.args.iter().any(|word| word == "--dry-run") {
        let text = "--dry-run after the image is passed to the container, so the service will be created: for a dry run, put it before the image";
        output::warnings(&[text.to_owned()]);
    }
    if args.with_registry_auth {
        registry_login::share(client, &[&spec.task.container.image]).await?;
    }
    let request = CreateServiceRequest { spec: Some((&spec).into()) };
    let answer = client.control().create_service(request).await?.into_inner();
    output::line(&answer.service_id);
    client.warnings.print(&answer.warnings);
    output::warnings(&Vec::from_iter(warning));
    let wait = Wait::created();
    progress::follow(client, &answer.service_id, &args.wait, wait).await?;
    if !spec.endpoint.ports.is_empty() {
        network::closed_port::warn(client, &[&answer.service_id], &[]).await;
    }
    if !args.wait.detach {
        if !spec.task.container.mounts.is_empty() {
            anonymous::print_for(client, &name).await;
        }
        let unclear = domain::warnings(client, &name, &spec.domains).await;
        output::warnings(&unclear);
        if unclear.is_empty() {
            domain::served::wait(client, &[name.clone()].into(), &[], args.wait.quiet).await;
        }
        if !spec.endpoint.ports.is_empty() {
            output::warnings(&network::unanswered::warnings(client, &name).await);
        } else if !spec.domains.is_empty() {
            output::warnings(&network::unanswered::of_services(client, &[name]).await);
        }
    }
    Ok(())
}
