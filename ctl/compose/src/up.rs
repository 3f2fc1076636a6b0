//! `up` and `create`: make the containers of a project as its files have them, and start them.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;

use super::create::{Settings, converge};
use super::node::Node;
use super::plan::{Replace, orphans};
use super::project::Project;
use super::watch::Watcher;
use super::{body, follow, image, resource, start};

/// Flags of `up` and `create` about images and containers.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct MakeFlags {
    /// Build images before starting, even if the node already has them
    #[arg(long)]
    pub(crate) build: bool,
    /// Do not build images
    #[arg(long, conflicts_with = "build")]
    pub(crate) no_build: bool,
    /// Recreate all containers, even unchanged ones
    #[arg(long)]
    pub(crate) force_recreate: bool,
    /// Do not recreate existing containers
    #[arg(long, conflicts_with = "force_recreate")]
    pub(crate) no_recreate: bool,
    /// Pull images: always, missing or never [default: missing]
    #[arg(long, value_name = "POLICY", value_parser = ["always", "missing", "never", "build"])]
    pub(crate) pull: Option<String>,
    /// Suppress build output
    #[arg(long)]
    pub(crate) quiet_build: bool,
    /// Suppress pull progress
    #[arg(long)]
    pub(crate) quiet_pull: bool,
    /// Remove containers of services no longer defined in the Compose files
    #[arg(long)]
    pub(crate) remove_orphans: bool,
    /// Set the number of containers for a service
    #[arg(long, value_name = "SERVICE=N", value_parser = scale)]
    pub(crate) scale: Vec<(String, u64)>,
    /// Accepted for compatibility with Docker: there are no prompts
    #[arg(short, long)]
    pub(crate) yes: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  swarmctl compose up -d\n  swarmctl compose up --build --scale worker=3")]
pub(crate) struct Args {
    /// Start the containers in the background
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    make: MakeFlags,
    /// Do not start dependencies
    #[arg(long)]
    no_deps: bool,
    /// Also recreate unchanged containers of dependencies
    #[arg(long, conflicts_with = "no_recreate")]
    always_recreate_deps: bool,
    /// Only create the containers
    #[arg(long, conflicts_with = "detach")]
    no_start: bool,
    /// Recreate anonymous volumes instead of keeping their data
    #[arg(short = 'V', long)]
    renew_anon_volumes: bool,
    /// Wait until all containers are running and healthy; implies --detach
    #[arg(long)]
    wait: bool,
    /// Timeout for --wait, in seconds
    #[arg(long, value_name = "SECONDS")]
    wait_timeout: Option<u64>,
    /// Seconds to wait before killing a container [default: the container's stop timeout, or 10]
    #[arg(short, long, value_name = "SECONDS", allow_hyphen_values = true)]
    timeout: Option<i64>,
    #[command(flatten)]
    follow: follow::FollowFlags,
    /// Accepted for compatibility with Docker: there is no shortcut menu
    #[arg(long, hide_short_help = true)]
    menu: bool,
    /// Update the containers when files change, as `watch` does
    #[arg(short, long, conflicts_with = "no_build")]
    watch: bool,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    make: MakeFlags,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ScaleArgs {
    /// Do not start dependencies
    #[arg(long)]
    no_deps: bool,
    #[arg(required = true, value_name = "SERVICE=N", value_parser = scale)]
    scale: Vec<(String, u64)>,
}

fn scale(text: &str) -> Result<(String, u64), String> {
    let number =
        text.split_once('=').and_then(|(name, number)| Some((name.to_owned(), number.parse().ok()?)));
    number
        .filter(|(name, _)| !name.is_empty())
        .ok_or_else(|| format!("invalid scale \"{text}\": expected SERVICE=NUMBER, e.g. worker=3"))
}

impl MakeFlags {
    /// Makes networks, volumes, images and containers. `replace`: see [`Settings::replace`].
    pub(crate) async fn make(
        &self,
        node: &Node<'_>,
        project: &Project,
        services: &BTreeSet<String>,
        replace: &dyn Fn(&str) -> Replace,
        (seconds, keeps_volumes): (Option<i64>, bool),
    ) -> Outcome {
        if services.is_empty() {
            return Err(Failure::Refused("no service selected".into()));
        }
        let scales = project.scales(&self.scale)?;
        // Refuses what is not supported before anything changes.
        for (name, service) in project.built_first(services) {
            body::request(project, name, service, 1).map_err(Failure::Refused)?;
        }
        let images = image::ensure(node, project, services, &self.images()).await?;
        resource::make(node, project, services).await?;
        self.orphans(node, project, seconds).await?;
        let settings = Settings { scales, images, replace, seconds, keeps_volumes };
        converge(node, project, services, &settings).await
    }

    /// Returns the cases in which images are built and pulled.
    pub(crate) fn images(&self) -> image::Wanted<'_> {
        image::Wanted {
            builds: self.build,
            may_build: !self.no_build,
            policy: self.pull.as_deref(),
            quiet_build: self.quiet_build,
            quiet_pull: self.quiet_pull,
        }
    }

    fn replace(&self) -> Replace {
        match (self.force_recreate, self.no_recreate) {
            (true, _) => Replace::Always,
            (_, true) => Replace::Never,
            _ => Replace::IfChanged,
        }
    }

    /// Removes the containers of services that the project no longer has and the ended ones of `run`, or names the former.
    pub(crate) async fn orphans(&self, node: &Node<'_>, project: &Project, seconds: Option<i64>) -> Outcome {
        let known = project.model.services.keys().chain(&project.left_out).map(String::as_str).collect();
        let found = node.containers().await?;
        let orphans = orphans(&found, &known);
        if self.remove_orphans {
            let ended_runs = found.iter().filter(|one| one.is_one_off && one.state == "exited");
            for one in orphans.into_iter().chain(ended_runs).collect::<Vec<_>>() {
                node.stop(one, seconds).await?;
                node.remove(one, false).await?;
            }
            return Ok(());
        }
        if orphans.is_empty() {
            return Ok(());
        }
        let names: Vec<&str> = orphans.iter().map(|one| one.name.as_str()).collect();
        output::warnings(&[format!(
            "Found orphan containers ([{}]) for this project: their services are not defined in the Compose files. Use --remove-orphans to remove them",
            names.join(" ")
        )]);
        Ok(())
    }
}

pub(crate) async fn run(args: Args, project: &Project, node: &Node<'_>) -> Outcome {
    let is_detached = args.detach || args.wait;
    args.follow.check(is_detached, args.watch)?;
    let services = project.chosen(&args.services, !args.no_deps)?;
    let watcher = args.watch.then(|| Watcher::new(node, project, &services)).transpose()?;
    let own = args.make.replace();
    let of_needed = match own {
        Replace::Always if !args.always_recreate_deps => Replace::IfChanged,
        _ if args.always_recreate_deps => Replace::Always,
        own => own,
    };
    let replace = |name: &str| {
        let is_named = args.services.is_empty() || args.services.iter().any(|own| own == name);
        if is_named { own } else { of_needed }
    };
    let (seconds, keeps_volumes) = (args.timeout, !args.renew_anon_volumes);
    args.make.make(node, project, &services, &replace, (seconds, keeps_volumes)).await?;
    if args.no_start {
        return Ok(());
    }
    if !is_detached {
        let named =
            if args.services.is_empty() { &services } else { &args.services.iter().cloned().collect() };
        return follow::run(args.follow, project, node, &services, named, (seconds, watcher)).await;
    }
    start::start(node, project, &services, &|_| ()).await?;
    match args.wait {
        true => start::wait_for_all(node, &services, args.wait_timeout.map(Duration::from_secs)).await,
        false => Ok(()),
    }
}

pub(crate) async fn create(args: CreateArgs, project: &Project, node: &Node<'_>) -> Outcome {
    let services = project.chosen(&args.services, true)?;
    let replace = args.make.replace();
    args.make.make(node, project, &services, &|_| replace, (None, true)).await
}

pub(crate) async fn set_scale(args: ScaleArgs, project: &Project, node: &Node<'_>) -> Outcome {
    let names: Vec<String> = args.scale.iter().map(|(name, _)| name.clone()).collect();
    let services = project.chosen(&names, !args.no_deps)?;
    let make = MakeFlags { scale: args.scale, ..MakeFlags::default() };
    make.make(node, project, &services, &|_| Replace::Never, (None, true)).await?;
    start::start(node, project, &services, &|_| ()).await
}
