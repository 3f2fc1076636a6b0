//! Creates the configuration of a container for its supervisor, from the plan, the image and the network links.

use swarm_types::container::{self, ContainerNetwork, LogDriver, Privileges};
use swarm_types::text::size;
use swarm_worker_core::container::ContainerPlan;
use swarm_worker_core::health::HealthCheck;
use swarm_worker_core::image_config::{ImageConfig, Process};
use swarm_worker_executor::TaskLinks;
use swarm_worker_image::Image;
use swarm_worker_shim::capability::Set;
use swarm_worker_shim::config::container_limits;
use swarm_worker_shim::config::{
    ContainerConfig, FileMount, LogSettings, Mount, Network, Propagation, old_labels,
};

use super::health;
use super::volumes::VolumeMounts;

pub(super) fn image_config(image: &Image) -> ImageConfig {
    let config = &image.config;
    ImageConfig {
        entrypoint: config.entrypoint.clone(),
        cmd: config.cmd.clone(),
        env: config.env.clone(),
        dir: config.working_dir.clone(),
        user: config.user.clone(),
        labels: config.labels.clone(),
        stop_signal: config.stop_signal.clone().unwrap_or_default(),
        health: config.healthcheck.clone().unwrap_or_default(),
        volumes: config.volumes.clone(),
    }
}

/// Adds to the settings of the spec those that come from the image, the networks and the node.
pub(super) fn config(
    plan: &ContainerPlan,
    process: Process,
    image: &Image,
    files: Vec<FileMount>,
    volumes: VolumeMounts,
    links: TaskLinks,
) -> Result<ContainerConfig, String> {
    let spec = &plan.spec.container;
    let mut labels = process.labels;
    old_labels::remove(&mut labels);
    let health = HealthCheck::of(&spec.health, &image_config(image).health);
    let mut mounts: Vec<Mount> = plan.mounts.iter().filter_map(Mount::of).collect();
    mounts.extend(volumes.into_values());
    if spec.privileges.host_ipc {
        mounts.push(shared_memory());
    }
    let mut config = ContainerConfig {
        capabilities: capabilities(&spec.privileges)?,
        log: log_settings(&spec.log),
        layers: image.layers.iter().rev().cloned().collect(),
        args: process.args,
        env: process.env,
        cwd: process.dir,
        user: process.user,
        hostname: plan.hostname.clone(),
        mounts,
        files,
        domain_name: plan.spec.standalone.domain_name.clone(),
        limits: container_limits(plan.spec.resources.limits, &plan.spec.standalone),
        network: match spec.network {
            ContainerNetwork::Loopback | ContainerNetwork::Bridge => {
                links.namespace.map_or(Network::None, Network::Namespace)
            }
            // Without a namespace, the other container uses the host's network.
            ContainerNetwork::Container(_) => links.namespace.map_or(Network::Host, Network::Namespace),
            ContainerNetwork::Host => Network::Host,
        },
        // Checked when the spec was accepted, but the image may contain an invalid one.
        stop_signal: container::signal::number(&process.stop_signal).unwrap_or(15),
        health: health.map(health::to_config),
        labels,
        ..ContainerConfig::of(spec)
    };
    // Those of a standalone container take precedence: `update` changes them.
    if config.limits.cpu_shares == 0 {
        config.limits.cpu_shares = u64::try_from(spec.cpu_shares).unwrap_or(0);
    }
    Ok(config)
}

fn capabilities(privileges: &Privileges) -> Result<Vec<String>, String> {
    let set = match privileges.privileged {
        true => Set::of(&["ALL"], &[]),
        false => Set::of(&privileges.cap_add, &privileges.cap_drop),
    };
    set.map(Set::names).map_err(|name| format!("unknown capability {name}"))
}

/// Mount of the host's `/dev/shm`, for a container that shares it.
pub(super) fn shared_memory() -> Mount {
    Mount::Bind {
        source: "/dev/shm".into(),
        target: "/dev/shm".into(),
        read_only: false,
        propagation: Propagation::default(),
        non_recursive: false,
        writable_below: false,
        subpath: String::new(),
        fill: false,
        options: Vec::new(),
    }
}

/// Parses Docker's `max-size` (`10m`) and `max-file`. Invalid values are refused earlier; in services of older versions they
/// count as not set.
fn log_settings(log: &LogDriver) -> LogSettings {
    let mut settings = LogSettings::default();
    let option = |name: &str| {
        log.options.get(&format!("cache-{name}")).or_else(|| log.options.get(name)).map(|value| value.trim())
    };
    let size = option("max-size").and_then(|text| size::parse_decimal(text).ok());
    if let Some(bytes) = size.filter(|bytes| *bytes > 0) {
        settings.max_size = bytes;
    }
    if let Some(files) = option("max-file").and_then(|text| text.parse().ok()) {
        settings.max_files = std::cmp::max(files, 1);
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_have_the_size_that_was_asked_for() {
        let settings = |options: [(&str, &str); 2]| {
            let options = options.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
            let LogSettings { max_size, max_files } =
                log_settings(&LogDriver { name: "json-file".into(), options });
            (max_size, max_files)
        };
        assert_eq!(settings([("max-size", "10.5M"), ("max-file", "5")]), (10_500_000, 5));
        let default = LogSettings::default();
        assert_eq!(settings([("max-size", "lots"), ("max-file", "")]), (default.max_size, default.max_files));
    }
}
