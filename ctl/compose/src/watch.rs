//! `watch` and `up --watch`: update the containers of services when their files change.

mod apply;
mod change;
mod rule;

use std::collections::BTreeSet;
use std::path::Path;

use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_container::build::ignore_text;
use swarm_stack::model::Service;
use tokio::sync::watch;

use self::change::Changes;
use self::rule::{Rule, Work};
use super::build::{BuildArgs, build_one};
use super::follow::{INTERRUPTED, Signals};
use super::node::Node;
use super::plan::Replace;
use super::project::Project;
use super::start;
use super::up::MakeFlags;

#[derive(Debug, clap::Args)]
#[command(after_help = "Rules are defined in each service's `develop.watch`. Example:\n\
                  \n  develop:\n    watch:\n      - {action: sync, path: ./src, target: /app/src}\n      \
                  - {action: rebuild, path: package.json}")]
pub(crate) struct Args {
    /// Do not build and start the services before watching
    #[arg(long)]
    no_up: bool,
    /// Remove images replaced by a rebuild
    #[arg(long, action = clap::ArgAction::Set, default_value = "true", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    prune: bool,
    /// Suppress build output
    #[arg(long)]
    quiet: bool,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

/// Watched files of services, with the rules for their changes.
pub(crate) struct Watcher<'a> {
    node: &'a Node<'a>,
    project: &'a Project,
    rules: Vec<Rule<'a>>,
    changes: Changes,
    /// Beginning of printed lines.
    mark: String,
    is_quiet: bool,
    /// True if images are removed that a new build has replaced.
    prunes: bool,
    /// True while containers are replaced or restarted.
    is_changing: watch::Sender<bool>,
}

pub(crate) async fn run(args: Args, project: &Project, node: &Node<'_>) -> Outcome {
    let services = project.chosen(&args.services, true)?;
    let mut signals = Signals::listen()?;
    let mut watcher = Watcher::new(node, project, &services)?;
    (watcher.is_quiet, watcher.prunes) = (args.quiet, args.prune);
    let watching = async {
        if !args.no_up {
            up(&args, project, node, &services).await?;
        }
        watcher.begin(String::new()).await?;
        Err(watcher.run().await)
    };
    tokio::select! {
        ended = watching => ended,
        () = signals.next() => Err(Failure::Exit(INTERRUPTED)),
    }
}

/// Builds and starts services. Those that are watched are built even if the node has an image.
async fn up(args: &Args, project: &Project, node: &Node<'_>, services: &BTreeSet<String>) -> Outcome {
    for name in services {
        let service = &project.model.services[name];
        if let Some(build) = service.build.as_ref().filter(|_| service.develop.is_some()) {
            build_one(node, project, name, service, build, &BuildArgs::of_service(args.quiet)).await?;
        }
    }
    let replace = |name: &str| match args.services.is_empty() || args.services.iter().any(|own| own == name) {
        true => Replace::IfChanged,
        false => Replace::Never,
    };
    let make = MakeFlags { quiet_build: args.quiet, quiet_pull: args.quiet, ..MakeFlags::default() };
    make.make(node, project, services, &replace, (None, true)).await?;
    start::start(node, project, services, &|_| ()).await
}

/// Returns the text of the `.dockerignore` that applies to the build context of a service.
fn ignored(service: &Service) -> Outcome<String> {
    let build = service.build.as_ref();
    let context = build.and_then(|build| build.context.as_ref()).filter(|context| context.starts_with('/'));
    let Some(context) = context else { return Ok(String::new()) };
    let file = build.and_then(|build| build.dockerfile.as_deref()).unwrap_or("Dockerfile");
    ignore_text(Path::new(context), Some(&Path::new(context).join(file)))
}

impl<'a> Watcher<'a> {
    /// Begins to watch the files of services.
    ///
    /// # Errors
    /// No service has rules, or one of them is not complete.
    pub(crate) fn new(
        node: &'a Node<'a>,
        project: &'a Project,
        services: &BTreeSet<String>,
    ) -> Outcome<Watcher<'a>> {
        let mut rules = Vec::new();
        for (name, service) in project.model.services.iter().filter(|(name, _)| services.contains(*name)) {
            for rule in Rule::all(name, service, &ignored(service)?).map_err(Failure::Refused)? {
                if rule.is_mounted(service) {
                    let path = rule.path.display();
                    output::warnings(&[format!(
                        "path '{path}' also declared by a bind mount volume, this path won't be monitored!"
                    )]);
                } else {
                    rules.push(rule);
                }
            }
        }
        if rules.is_empty() {
            return Err(Failure::Refused(
                "none of the selected services is configured for watch, consider setting a 'develop' section"
                    .into(),
            ));
        }
        let changes = Changes::of(rules.iter().map(|rule| rule.path.to_owned()).collect());
        let changes = changes.map_err(|e| Failure::io("watch files", &e))?;
        let (is_changing, mark) = (watch::Sender::new(false), String::new());
        Ok(Watcher { node, project, rules, changes, mark, is_quiet: false, prunes: false, is_changing })
    }

    /// Returns a receiver of true while containers are replaced or restarted.
    pub(crate) fn is_changing(&self) -> watch::Receiver<bool> {
        self.is_changing.subscribe()
    }

    /// Copies the files of rules with `initial_sync`. `mark`: beginning of printed lines.
    pub(crate) async fn begin(&mut self, mark: String) -> Outcome {
        self.mark = mark;
        for rule in self.rules.iter().filter(|rule| rule.copies_first()) {
            let work = Work::new(std::slice::from_ref(rule), &change::files(rule.path));
            for (service, files) in &work.copied {
                self.copy(service, files).await?;
            }
        }
        self.print("Watch enabled");
        Ok(())
    }

    /// Updates the containers after each burst of changes. Returns only if the files cannot be watched any more.
    pub(crate) async fn run(&mut self) -> Failure {
        loop {
            let changed = match self.changes.next().await {
                Ok(changed) => changed,
                Err(e) => return Failure::io("watch files", &e),
            };
            let work = Work::new(&self.rules, &changed);
            if work.is_empty() {
                continue;
            }
            self.is_changing.send_replace(true);
            let applied = Box::pin(self.apply(&work)).await;
            self.is_changing.send_replace(false);
            if let Err(failure) = applied {
                output::warnings(&[format!("Error handling changed files: {failure}")]);
            }
        }
    }

    fn print(&self, text: &str) {
        output::styled(&format!("{}{}\n", self.mark, output::harmless(text)));
    }
}
