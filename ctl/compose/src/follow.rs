//! `up` without `--detach`: starts the services and shows their output until they end, and stops them on Ctrl-C.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use serde_json::Value;
use swarm_ctl_base::docker_api::Route;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch::Sender;

use super::follower::{Follower, Seen, Updates};
use super::logs::Printer;
use super::node::Node;
use super::plan::Found;
use super::project::Project;
use super::start;
use super::watch::Watcher;

/// Exit code after Ctrl-C.
pub(crate) const INTERRUPTED: u8 = 130;
/// Longest time in which the output of stopped containers is shown.
const LAST_OUTPUT: Duration = Duration::from_secs(30);

#[derive(Debug, Default, clap::Args)]
pub(crate) struct FollowFlags {
    /// Stop all containers when one exits
    #[arg(long)]
    abort_on_container_exit: bool,
    /// Stop all containers when one fails
    #[arg(long, conflicts_with = "abort_on_container_exit")]
    abort_on_container_failure: bool,
    /// Return the exit code of this service; implies --abort-on-container-exit
    #[arg(long, value_name = "SERVICE")]
    exit_code_from: Option<String>,
    /// Only show the output of this service
    #[arg(long, value_name = "SERVICE")]
    attach: Vec<String>,
    /// Do not show the output of this service
    #[arg(long, value_name = "SERVICE")]
    no_attach: Vec<String>,
    /// Also show the output of dependencies
    #[arg(long, conflicts_with = "attach")]
    attach_dependencies: bool,
    /// Disable colored output
    #[arg(long)]
    no_color: bool,
    /// Do not prefix lines with container names
    #[arg(long)]
    no_log_prefix: bool,
    /// Show timestamps
    #[arg(long)]
    timestamps: bool,
}

impl FollowFlags {
    pub(crate) fn check(&self, is_detached: bool, is_watched: bool) -> Outcome {
        let is_attached = is_watched
            || self.abort_on_container_exit
            || self.abort_on_container_failure
            || self.attach_dependencies
            || !self.attach.is_empty();
        if is_detached && is_attached {
            return Err(Failure::Refused(
                "--detach cannot be combined with --abort-on-container-exit, --abort-on-container-failure, --attach, \
                 --attach-dependencies or --watch"
                    .into(),
            ));
        }
        Ok(())
    }

    /// True if the end of one container may end the others.
    fn may_abort(&self) -> bool {
        self.abort_on_container_exit || self.abort_on_container_failure || self.exit_code_from.is_some()
    }

    /// True if the output of a service is shown.
    fn shows(&self, project: &Project, name: &String, named: &BTreeSet<String>) -> bool {
        let is_attached = project.model.services[name].attach.is_none_or(|attach| attach.0);
        let is_chosen = match self.attach.is_empty() {
            true => is_attached && (self.attach_dependencies || named.contains(name)),
            false => self.attach.contains(name),
        };
        is_chosen && !self.no_attach.contains(name) || self.exit_code_from.as_ref() == Some(name)
    }
}

/// Reason why the output is no longer shown.
enum End {
    /// All containers have ended.
    All,
    /// A container has ended with this code, and the others are to stop.
    One(i64),
    Interrupted,
}

/// The signals that stop the services.
pub(crate) struct Signals([Signal; 2]);

impl Signals {
    pub(crate) fn listen() -> Outcome<Signals> {
        let listen = |kind| signal(kind).map_err(|e| Failure::io("listen for signals", &e));
        Ok(Signals([listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?]))
    }

    pub(crate) async fn next(&mut self) {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

/// Starts the services and shows their output. `named`: the services that the user has named. `seconds`: see `--timeout`.
pub(crate) async fn run(
    flags: FollowFlags,
    project: &Project,
    node: &Node<'_>,
    services: &BTreeSet<String>,
    named: &BTreeSet<String>,
    (seconds, mut watcher): (Option<i64>, Option<Watcher<'_>>),
) -> Outcome {
    flags.exit_code_from.iter().try_for_each(|name| project.service(name).map(drop))?;
    let mut signals = Signals::listen()?;
    let mut shown = node.containers().await?;
    shown.retain(|one| !one.is_one_off && services.contains(&one.service));
    shown.retain(|one| flags.shows(project, &one.service, named));
    let printer =
        Printer::new(&node.project, &shown, node.has_colours && !flags.no_color, !flags.no_log_prefix);
    let starts: Vec<_> = shown.iter().map(|one| Sender::new(one.is_running())).collect();
    let mut following = Following { running: FuturesUnordered::new(), ended: BTreeSet::new() };
    for (place, one) in shown.iter().enumerate() {
        let seen = Seen::before(&node.inspect(&one.id).await?);
        let updates = watcher.as_ref().map(|watcher| Updates::new(watcher.is_changing(), !flags.may_abort()));
        let follower = Follower { node, one, printer: &printer, place, has_times: flags.timestamps, updates };
        following.running.push(follower.follow(&starts[place], seen));
    }
    let names: Vec<&str> = shown.iter().map(|one| short_name(node, one)).collect();
    output::note(&format!("Attaching to {}", names.join(", ")));
    let place_of = |one: &Found| shown.iter().position(|shown| shown.id == one.id);
    let has_started = |place: &usize| *starts[*place].borrow();
    let note_start = |one: &Found| {
        if let Some(place) = place_of(one) {
            starts[place].send_replace(true);
        }
    };
    if let Some(watcher) = &mut watcher {
        watcher.begin(printer.mark()).await?;
    }
    let starting = start::start(node, project, services, &note_start);
    let end = tokio::select! {
        end = following.until_end(&flags, starting) => end,
        () = signals.next() => Ok(End::Interrupted),
        failure = watch(watcher) => Err(failure),
    };
    let code = match end {
        Ok(End::All) => return Ok(()),
        Ok(End::One(code)) => {
            output::note("Aborting on container exit...");
            stop(node, services, seconds, &mut signals).await?;
            let from = shown.iter().position(|one| Some(&one.service) == flags.exit_code_from.as_ref());
            let from = from.filter(has_started).map(|place| &shown[place]);
            code_of(node, from).await?.unwrap_or(code)
        }
        Ok(End::Interrupted) => {
            output::note("Gracefully Stopping... press Ctrl+C again to force");
            // Dependencies of the named services keep running: others may use them.
            let is_named = |place: &usize| named.contains(&shown[*place].service);
            let started = (0..shown.len()).filter(has_started).filter(is_named).collect();
            let stopping = stop(node, named, seconds, &mut signals);
            let (stopped, ()) = futures::join!(stopping, following.last_output(started));
            stopped?;
            INTERRUPTED.into()
        }
        Err(failure) => {
            // The last lines of a container that others need may contain the reason.
            let found = node.containers().await.unwrap_or_default();
            let ended = found.iter().filter(|one| !one.is_running()).filter_map(place_of);
            following.last_output(ended.filter(has_started).collect()).await;
            return Err(failure);
        }
    };
    if code == 0 { Ok(()) } else { Err(Failure::Exit(u8::try_from(code).unwrap_or(1))) }
}

/// Returns the exit code of a container that has ended.
async fn code_of(node: &Node<'_>, container: Option<&Found>) -> Outcome<Option<i64>> {
    let Some(one) = container else { return Ok(None) };
    let about = node.inspect(&one.name).await?;
    Ok(Some(about["State"]["ExitCode"].as_i64().unwrap_or(1)))
}

/// Updates the containers when files change. Never ends without a watcher. Its end also ends the wait for updates of
/// containers that do not run.
async fn watch(watcher: Option<Watcher<'_>>) -> Failure {
    match watcher {
        Some(mut watcher) => watcher.run().await,
        None => std::future::pending().await,
    }
}

/// Stops the services; kills them at the next signal.
async fn stop(
    node: &Node<'_>,
    services: &BTreeSet<String>,
    seconds: Option<i64>,
    signals: &mut Signals,
) -> Outcome {
    let mut running = node.containers().await?;
    running.retain(|one| !one.is_one_off && services.contains(&one.service));
    tokio::select! {
        stopped = node.stop_all(&running, seconds) => stopped,
        () = signals.next() => {
            kill(node, &running).await;
            Ok(())
        }
    }
}

async fn kill(node: &Node<'_>, running: &[Found]) {
    let kill = |one: &Found| {
        let route = Route::new(&["containers", &one.id, "kill"]);
        // Fails for a container that has just ended.
        async { drop(node.api.post(route, &Value::Null).await) }
    };
    join_all(running.iter().map(kill)).await;
}

/// Containers whose output is shown, by their places in a list.
struct Following<F> {
    /// Each returns the place and the exit code of a container when it ends.
    running: FuturesUnordered<F>,
    ended: BTreeSet<usize>,
}

impl<F: Future<Output = Outcome<(usize, i64)>>> Following<F> {
    /// Shows the output while the services start, and until all containers end, or one that ends the others.
    async fn until_end(
        &mut self,
        flags: &FollowFlags,
        starting: impl Future<Output = Outcome>,
    ) -> Outcome<End> {
        tokio::pin!(starting);
        tokio::select! {
            started = &mut starting => started?,
            end = self.end(flags) => match end? {
                // Services whose output is not shown may still have to start.
                End::All => return starting.await.map(|()| End::All),
                end => return Ok(end),
            },
        }
        self.end(flags).await
    }

    async fn end(&mut self, flags: &FollowFlags) -> Outcome<End> {
        let ends_all = flags.abort_on_container_exit || flags.exit_code_from.is_some();
        while let Some(ended) = self.running.next().await {
            let (place, code) = ended?;
            self.ended.insert(place);
            if ends_all || flags.abort_on_container_failure && code != 0 {
                return Ok(End::One(code));
            }
        }
        Ok(End::All)
    }

    /// Shows the rest of the output of containers that have ended or are about to.
    async fn last_output(&mut self, containers: BTreeSet<usize>) {
        let rest = async {
            while !containers.is_subset(&self.ended)
                && let Some(Ok((place, _))) = self.running.next().await
            {
                self.ended.insert(place);
            }
        };
        // After the time, the end of the command is more important.
        let _is_complete = tokio::time::timeout(LAST_OUTPUT, rest).await.is_ok();
    }
}

/// Returns a container's name without that of the project.
pub(crate) fn short_name<'a>(node: &Node<'_>, one: &'a Found) -> &'a str {
    let rest = one.name.strip_prefix(node.project.as_str()).and_then(|rest| rest.strip_prefix('-'));
    rest.unwrap_or(&one.name)
}

#[cfg(test)]
mod tests {
    use futures::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn a_container_may_end_before_others_start() {
        let until_end = async |flags: &FollowFlags| {
            let running = [3, 0].into_iter().enumerate().map(|ended| ready(Ok(ended))).collect();
            let mut following = Following { running, ended: BTreeSet::new() };
            let starting = async { if flags.abort_on_container_failure { pending().await } else { Ok(()) } };
            following.until_end(flags, starting).await.unwrap()
        };
        let end =
            until_end(&FollowFlags { abort_on_container_failure: true, ..FollowFlags::default() }).await;
        assert!(matches!(end, End::One(3)));
        assert!(matches!(until_end(&FollowFlags::default()).await, End::All));
    }
}
