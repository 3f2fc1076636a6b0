//! The daemon from its start to its end.

use std::sync::Arc;

use anyhow::Context;
use arc_swap::ArcSwap;
use swarm_identity::key_store::Unlocked;
use swarm_manager_server::Calls;
use swarm_manager_server::call::observe::traced;
use swarm_manager_server::call::serve::calls;
use swarm_proto::MAX_MESSAGE_BYTES;
use swarm_proto::v1::local_node_server::LocalNodeServer;
use swarm_proto::v1::standalone_server::StandaloneServer;
use swarm_sys::essential;
use swarm_sys::file::remove_if_exists;
use swarm_types::time::Clock;
use swarm_worker_agent::node_api;
use swarm_worker_agent::standalone::StandaloneContainers;
use swarm_worker_agent::task_containers::TaskContainers;
use swarm_worker_executor::Executor;
use tokio::net::UnixListener;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use crate::api_router::{ApiRouter, ManagerCalls};
use crate::args::Args;
use crate::clock::SystemClock;
use crate::docker_api::{self, DockerApi, RemoteDockerApi};
use crate::listen::{bind_local, serve_local};
use crate::local_api::LocalApi;
use crate::member::Machine;
use crate::metrics::{self, Metrics, RequestCounters};
use crate::node::Node;
use crate::sd_notify;
use crate::settings::Settings;
use crate::shutdown;
use crate::standalone_api::StandaloneApi;
use crate::state_dir::StateDir;
use crate::usage_recorder;
use crate::viewer_socket;

/// Runs the daemon until SIGTERM or SIGINT.
pub(crate) fn main(args: &Args) -> anyhow::Result<()> {
    // Before the executor opens its stores, which deletes entries that it does not know.
    StateDir::check_version(&args.state_dir)?;
    swarm_sys::tls::install_provider();
    let metrics = args.metrics()?;
    let agent_runtime = runtime("swarmd-agent")?;
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
    let hostname = hostname(args)?;
    let executor = agent_runtime.block_on(crate::executor::open(args, &hostname, clock.clone()))?;
    // Dropped first: its tasks use timers and sockets of the agent's runtime.
    let runtime = runtime("swarmd")?;
    let agent_handle = agent_runtime.handle().clone();
    let ended = runtime.block_on(async move {
        let stop = CancellationToken::new();
        let settings = Settings {
            state_dir: args.state_dir.clone(),
            socket: args.socket.clone(),
            socket_group: args.socket_group.clone(),
            docker_socket: args.docker_socket.clone(),
            hostname,
            metrics,
            agent_runtime: agent_handle,
        };
        let mut signals = JoinSet::new();
        let stopping = stop.clone();
        signals.spawn(async move {
            let waited = wait_for_signal().await;
            stopping.cancel();
            waited
        });
        let ended = run(settings, executor.clone(), clock, stop).await;
        shutdown::stop_containers(&executor).await;
        ended
    });
    drop(runtime);
    // A thread may wait for a file server, or measure a large volume.
    agent_runtime.shutdown_timeout(std::time::Duration::from_secs(10));
    ended
}

pub(crate) fn runtime(thread_name: &str) -> anyhow::Result<Runtime> {
    let threads = std::thread::available_parallelism().map_or(2, |n| n.get().clamp(2, 8));
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(threads).thread_name(thread_name).enable_all().build().context("start the runtime")
}

fn hostname(args: &Args) -> anyhow::Result<String> {
    match &args.hostname {
        Some(name) => Ok(name.clone()),
        None => Ok(nix::unistd::gethostname().context("read the host name")?.to_string_lossy().into_owned()),
    }
}

/// Runs a node until `stop`; its containers keep running.
///
/// # Errors
/// If its folder or a socket cannot be used.
pub async fn run(
    settings: Settings,
    executor: Arc<dyn Executor>,
    clock: Arc<dyn Clock>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let (state, _lock) = StateDir::open_patiently(&settings.state_dir).await?;
    let manager_calls = ManagerCalls::default();
    let remote = ApiRouter { local: None, manager: manager_calls.clone() };
    let remote_docker = RemoteDockerApi::default();
    let records = settings.state_dir.join("standalone").join("records");
    let seed = crate::entropy::seed().context("read random numbers")?;
    let containers = StandaloneContainers::open(records, executor.clone(), clock.clone(), seed)
        .context("open the records of containers that users started")?;
    let task_containers = TaskContainers::new(executor.clone(), containers.events().clone());
    let machine = Machine {
        task_containers: task_containers.clone(),
        state,
        clock: clock.clone(),
        executor: executor.clone(),
        agent_runtime: settings.agent_runtime.clone(),
        hostname: settings.hostname.clone(),
        manager_calls: manager_calls.clone(),
        remote_calls: Arc::new(ArcSwap::from_pointee(calls(remote))),
        docker: remote_docker.clone(),
        unlocked: Unlocked::default(),
    };
    let node = Node::new(machine, stop.clone());
    let standalone = StandaloneApi { containers: containers.clone(), node: node.clone() };
    let own = Routes::new(LocalNodeServer::new(LocalApi(node.clone())))
        .add_service(StandaloneServer::new(standalone).max_decoding_message_size(MAX_MESSAGE_BYTES))
        .add_service(node_api(executor.clone(), task_containers.clone()));
    let own = Arc::new(traced(calls(own.prepare())));
    manager_calls.set_own(&own);
    let local = calls(ApiRouter { local: Some(own.as_ref().clone()), manager: manager_calls.clone() });
    let listeners = open_sockets(&settings)?;
    let docker = Arc::new(DockerApi::new(&settings, clock.clone(), local.clone(), task_containers)?);
    remote_docker.set(&docker);
    let turn = node.first_turn().await;
    let mut parts = JoinSet::new();
    viewer_socket::open(&settings, local.clone(), &docker, &mut parts, stop.clone());
    crate::web_sockets::open(&settings.socket, manager_calls, &mut parts);
    serve_sockets(listeners, local, &docker, &mut parts, &stop);
    let upkeep = essential::task("the disk maintenance", async move { executor.keep_up().await });
    parts.spawn_on(upkeep, &settings.agent_runtime);
    let recorder = usage_recorder::record(node.clone(), containers.clone(), clock.clone());
    parts.spawn_on(recorder, &settings.agent_runtime);
    if let Some(settings) = settings.metrics.clone() {
        let (node, standalone) = (node.clone(), containers.clone());
        let requests = RequestCounters::new(&settings.run_dir);
        parts.spawn(metrics::serve(Metrics { settings, node, standalone, requests, clock }));
    }
    tracing::info!(version = env!("CARGO_PKG_VERSION"), build = swarm_sys::build::commit(), socket = %settings.socket.display(), "swarmd started");
    sd_notify::tell();
    let resuming = node.clone();
    parts.spawn(essential::task("the node maintenance", async move {
        resuming.resume(turn).await;
        containers.restore().await;
        tokio::join!(resuming.clone().call_missing_nodes(), resuming.keep_up());
    }));
    parts.spawn(essential::task("the renewal of domain certificates", node.clone().certify_domains()));
    stop.cancelled().await;
    tracing::info!("swarmd stops");
    node.pause().await;
    parts.shutdown().await;
    remove_sockets(&settings)
}

fn serve_sockets(
    listeners: Vec<UnixListener>,
    calls: Calls,
    docker: &Arc<DockerApi>,
    parts: &mut JoinSet<()>,
    stop: &CancellationToken,
) {
    let calls = Arc::new(ArcSwap::from_pointee(calls));
    for listener in listeners {
        let serving = serve_local(listener, calls.clone(), docker.local(), stop.clone());
        parts.spawn(essential::task("the local socket", serving));
    }
}

fn open_sockets(settings: &Settings) -> anyhow::Result<Vec<UnixListener>> {
    let own = bind_local(&settings.socket, &settings.socket_group)
        .with_context(|| format!("open the local socket {}", settings.socket.display()))?;
    let docker = settings.docker_socket.as_ref().map(|path| docker_api::open(path, &settings.socket_group));
    Ok(std::iter::once(own).chain(docker.transpose()?).collect())
}

fn remove_sockets(settings: &Settings) -> anyhow::Result<()> {
    viewer_socket::remove(settings);
    for socket in settings.docker_socket.iter().chain([&settings.socket]) {
        remove_if_exists(socket).with_context(|| format!("remove the local socket {}", socket.display()))?;
    }
    Ok(())
}

async fn wait_for_signal() -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn nothing_is_opened_in_a_directory_of_a_newer_version() {
        let (state, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let level = swarm_types::cluster::version::Version::CURRENT.0 + 1;
        std::fs::write(state.path().join("node.json"), format!(r#"{{"requires_newer_swarmd": {level}}}"#))
            .unwrap();
        let args = Args::parse_from([
            "swarmd".to_owned(),
            format!("--state-dir={}", state.path().display()),
            format!("--run-dir={}", other.path().display()),
            format!("--socket={}", other.path().join("s.sock").display()),
        ]);
        let error = main(&args).unwrap_err().to_string();
        assert!(error.contains("written by a newer swarmd"), "{error}");
        assert_eq!(std::fs::read_dir(state.path()).unwrap().count(), 1);
    }
}
