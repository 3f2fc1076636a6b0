//! Opens the container runtime of this machine with the daemon's settings.

use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use swarm_sys::error::chain;
use swarm_types::network::set::NetworkProblem;
use swarm_types::task::generic::Declared;
use swarm_types::task::resources::{NANO_CPU, Resources};
use swarm_types::time::Clock;
use swarm_worker_executor::{NetworkStatus, NoNetworks, TaskNetworks};
use swarm_worker_image::OpenError;
use swarm_worker_network_node::{DataPlane, Settings as NetworkSettings};
use swarm_worker_runtime::executor::{ExecutorError, Rules, RuntimeExecutor, Settings, machine_resources};

use crate::args::Args;
use crate::entropy;
use crate::state_dir::{LOOK_AGAIN, PATIENCE};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Opens the runtime. Waits if the previous daemon still uses it.
pub(crate) async fn open(
    args: &Args,
    hostname: &str,
    clock: Arc<dyn Clock>,
) -> anyhow::Result<Arc<RuntimeExecutor>> {
    let selinux = crate::security_module::selinux_policy(args.selinux_enabled)?;
    make_folder(&args.state_dir)?;
    crate::user_namespaces::set_up(&args.state_dir, args.user_namespaces)?;
    let shim = shim(args)?;
    let reserve = host_reserve(args, machine_resources())?;
    for warning in Declared::warnings(&args.generic_resources) {
        tracing::warn!(warning, "check --generic-resource");
    }
    let settings = Settings {
        dir: args.state_dir.clone(),
        cgroup_parent: args.cgroup_parent.clone(),
        shim: shim.clone(),
        socket: args.socket.clone(),
        docker_socket: args.docker_socket.clone(),
        hostname: hostname.to_owned(),
        engine_labels: args.engine_labels(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        insecure_registries: args.insecure_registries.clone(),
        registry_mirrors: args.registry_mirrors.clone(),
        allow_host_access: args.allow_host_access,
        generic_resources: Declared::of(&args.generic_resources)
            .map_err(|why| anyhow::anyhow!("--generic-resource: {why}"))?,
        image_rules: Rules {
            disk_percent: args.image_disk_limit,
            max_age: args.image_keep_days.map(|days| DAY.saturating_mul(days)),
        },
    };
    let end = tokio::time::Instant::now() + PATIENCE;
    loop {
        let (settings, clock) = (settings.clone(), clock.clone());
        let opened = tokio::task::spawn_blocking(move || RuntimeExecutor::open(settings, clock)).await;
        match opened.context("open the runtime")? {
            Ok(executor) => {
                let executor = executor.with_networks(networks(args, hostname, &shim)).with_selinux(selinux);
                return Ok(Arc::new(
                    executor.with_metrics_addr(args.metrics_addr).with_host_reserve(reserve),
                ));
            }
            // A daemon that was killed locks its images until the kernel has cleaned up the process.
            Err(ExecutorError::Images(OpenError::InUse { .. })) if tokio::time::Instant::now() < end => {
                tokio::time::sleep(LOOK_AGAIN).await;
            }
            Err(e) => return Err(e.into()),
        }
    }
}

/// Opens the networks of this node. If that fails, the node runs only containers that need none.
fn networks(args: &Args, hostname: &str, shim: &Path) -> Arc<dyn TaskNetworks> {
    let state_dir = args.state_dir.join("network");
    let mut settings = NetworkSettings::new(&args.run_dir, state_dir, shim, entropy::fill);
    settings.docker_user = args.docker_socket.is_some();
    hostname.clone_into(&mut settings.hostname);
    match DataPlane::open(settings) {
        Ok(networks) => Arc::new(networks),
        Err(e) => {
            let text = format!("this node has no networks: {}", chain(&e));
            tracing::warn!(
                error = text,
                "no networks: only containers without networks or with the host network can run"
            );
            let problems = vec![NetworkProblem { subject: "networks".into(), text, target: None }];
            Arc::new(NoNetworks::because(NetworkStatus { problems, ..NetworkStatus::default() }))
        }
    }
}

/// Not readable for other users: container layers contain set-user-id programs.
fn make_folder(dir: &Path) -> anyhow::Result<()> {
    let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
    made.with_context(|| format!("create the directory {}", dir.display()))
}

fn shim(args: &Args) -> anyhow::Result<PathBuf> {
    if let Some(path) = &args.shim {
        return Ok(path.clone());
    }
    let own = std::env::current_exe().context("find this binary")?;
    let shim = own.with_file_name("swarmd-shim");
    anyhow::ensure!(
        shim.exists(),
        "the supervisor {} is missing; specify its path with --shim",
        shim.display()
    );
    Ok(shim)
}

/// Returns the resources to keep for the host. A reserve that leaves nothing is a typing error, and would stop every task
/// that has a reservation.
fn host_reserve(args: &Args, machine: Resources) -> anyhow::Result<Resources> {
    let (nano_cpus, memory_bytes) = (args.reserve_cpu.unwrap_or(0), args.reserve_memory.unwrap_or(0));
    anyhow::ensure!(
        nano_cpus == 0 || nano_cpus < machine.nano_cpus,
        "--reserve-cpu leaves nothing for tasks: it must be less than the {} CPUs of this machine",
        machine.nano_cpus / NANO_CPU
    );
    anyhow::ensure!(
        memory_bytes == 0 || memory_bytes < machine.memory_bytes,
        "--reserve-memory leaves nothing for tasks: it must be less than the {} MiB of this machine",
        machine.memory_bytes >> 20
    );
    Ok(Resources { nano_cpus, memory_bytes })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn a_reserve_must_leave_something_for_tasks() {
        let machine = Resources { nano_cpus: 2 * NANO_CPU, memory_bytes: 4 << 30 };
        let reserve = |flags: &str| {
            let args = Args::try_parse_from(["swarmd"].into_iter().chain(flags.split_whitespace())).unwrap();
            host_reserve(&args, machine).map_err(|e| e.to_string())
        };
        assert_eq!(reserve(""), Ok(Resources::default()));
        let kept = Resources { nano_cpus: NANO_CPU / 2, memory_bytes: 1 << 30 };
        assert_eq!(reserve("--reserve-cpu 0.5 --reserve-memory 1G"), Ok(kept));
        assert!(reserve("--reserve-cpu 2").unwrap_err().contains("the 2 CPUs"));
        assert!(reserve("--reserve-memory 64g").unwrap_err().contains("the 4096 MiB"));
    }
}
