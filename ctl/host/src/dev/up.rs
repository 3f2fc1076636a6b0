//! `swarmctl dev up`: creates a local cluster and selects its context.

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use swarm_ctl_base::endpoint::{Context, Contexts, Globals};
use swarm_deploy_dev::{Cluster, Places, Programs, Role, Settings, Step, mark};

use super::{DevError, FORWARDED, UpArgs, show};

/// Creates the cluster on a separate thread. After an interrupt, cancels it and removes what was created.
pub(super) async fn up(args: UpArgs, places: Places, out: &mut (dyn Write + Send)) -> Result<(), DevError> {
    let name = args.name.unwrap_or_else(|| free_number(&places));
    let programs = Programs { swarmd: program("swarmd")?, swarmctl: program("swarmctl")? };
    let mut settings = Settings::new(&name, programs);
    (settings.managers, settings.workers) = (args.managers, args.workers);
    (settings.places, settings.keep_failed) = (places, args.keep_failed);
    settings.daemon_args = args.daemon_args;
    let cancel = settings.cancel.clone();
    let (said, mut steps) = tokio::sync::mpsc::unbounded_channel::<Step>();
    let made = tokio::task::spawn_blocking(move || {
        // fails if the receiver is gone, which does not stop the creation
        let start = if args.no_init { Cluster::hosts_up } else { Cluster::up };
        start(&settings, &mut |step| drop(said.send(step.clone())))
    });
    let stop = interrupted(cancel);
    tokio::pin!(stop);
    loop {
        tokio::select! {
            step = steps.recv() => match step {
                Some(step) => show(out, &step)?,
                None => break,
            },
            () = &mut stop => {}
        }
    }
    let cluster = made.await.map_err(DevError::Panicked)??;
    let context = context(&cluster, mark::mark(&Places::from_env(), cluster.name()));
    let contexts = Contexts::open()?;
    contexts.write(context.clone(), None)?;
    contexts.choose(Some(&context.name))?;
    let next = if args.no_init { "init" } else { "node ls" };
    match Globals::variable() {
        None => writeln!(out, "context {} is selected: try `swarmctl {next}`", context.name)?,
        Some(name) => writeln!(
            out,
            "context {} is selected, but {name} is set and overrides it: `unset {name}`, or use --context {}",
            context.name, context.name
        )?,
    }
    if args.no_init {
        writeln!(out, "it is the host m1; use --context {}@HOST for another one", context.name)?;
        return Ok(());
    }
    writeln!(
        out,
        "a service with `--domain shop.localhost` opens in a browser at https://shop.localhost:{FORWARDED} while \
         `swarmctl dev forward` runs"
    )?;
    Ok(())
}

/// Sets the flag at the first SIGINT or SIGTERM. Never returns.
async fn interrupted(cancel: Arc<AtomicBool>) {
    use tokio::signal::unix::{SignalKind, signal};
    if let (Ok(mut int), Ok(mut term)) = (signal(SignalKind::interrupt()), signal(SignalKind::terminate())) {
        tokio::select! { _ = int.recv() => {}, _ = term.recv() => {} }
        cancel.store(true, Ordering::Relaxed);
    }
    std::future::pending().await
}

/// Returns the context of a cluster. Its endpoint lists all nodes, managers first, so that commands still work when a
/// manager is killed or demoted. `hosts` contains each node by name.
fn context(cluster: &Cluster, local_cluster: Option<String>) -> Context {
    let url = |host: &str| format!("unix://{}", cluster.socket(host).display());
    let of_role = |role: Role| cluster.hosts().iter().filter(move |host| host.role == role);
    let all = of_role(Role::Manager).chain(of_role(Role::Worker));
    let all: Vec<String> = all.map(|host| url(&host.name)).collect();
    let nodes = cluster.hosts().iter().filter(|host| host.role != Role::Client);
    Context {
        name: format!("dev-{}", cluster.name()),
        endpoint: all.join(","),
        hosts: nodes.map(|host| (host.name.clone(), url(&host.name))).collect(),
        local_cluster,
        ..Context::default()
    }
}

fn free_number(places: &Places) -> String {
    let taken = Cluster::names(places);
    (1..).map(|n: u32| n.to_string()).find(|n| !taken.contains(n)).expect("numbers do not end")
}

/// Returns the path of swarmd or swarmctl.
fn program(name: &'static str) -> Result<PathBuf, DevError> {
    let set = std::env::var_os("SWARM_BIN_DIR").filter(|dir| !dir.is_empty()).map(PathBuf::from);
    let beside = std::env::current_exe().ok().and_then(|own| Some(own.parent()?.to_owned()));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = set.into_iter().chain(beside).chain(std::env::split_paths(&path));
    dirs.map(|dir| dir.join(name)).find(|file| file.is_file()).ok_or(DevError::Program(name))
}
