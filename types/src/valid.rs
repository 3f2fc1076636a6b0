//! Validation of specs, without I/O. The command line runs the checks before it sends a spec, and the managers before
//! they accept it.

mod certificate;
mod confinement;
mod data;
mod domain;
mod endpoint;
mod image;
mod log;
mod network;

use std::time::Duration;

pub use data::{content, data, data_name, volume, volume_name};
pub use endpoint::{aliases, endpoint};
pub use log::{is_log_option, log, log_rotation};
pub use network::{
    DATA_PATH_PORTS, LEAST_MTU_V6, LONGEST_PREFIX_V4, LONGEST_PREFIX_V6, MTU, PREDEFINED, SHORTEST_PREFIX,
    network, network_config, network_name,
};

use crate::cluster::ClusterSpec;
use crate::container::{ContainerSpec, Mount, MountKind, tmpfs};
use crate::defaults;
use crate::meta::Labels;
use crate::node::NodeSpec;
use crate::service::{Mode, ServiceSpec};
use crate::task::policy::RestartPolicy;
use crate::task::resources::Requirements;
use crate::template::{TemplateError, task as template};

/// Error of an invalid spec, with the field and the reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid {field}: {problem}")]
pub struct Invalid {
    /// Path of the field, e.g. `resources.limits.memory`.
    pub field: String,
    /// Problem and remedy.
    pub problem: String,
}

/// Returns the error for one field.
pub fn invalid<T>(field: impl Into<String>, problem: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid { field: field.into(), problem: problem.into() })
}

/// Checks the name of a service: `^[a-zA-Z0-9](?:[-_]*[A-Za-z0-9]+)*$`, at most 63 characters (Docker Swarm).
pub fn service_name(name: &str) -> Result<(), Invalid> {
    object_name(name)
}

/// Checks the name of a standalone container. The rules are those of services, because both are resolved on the same
/// networks.
pub fn container_name(name: &str) -> Result<(), Invalid> {
    object_name(name)
}

fn object_name(name: &str) -> Result<(), Invalid> {
    if name.is_empty() {
        return invalid("name", "a name must be provided");
    }
    if name.len() > 63 {
        return invalid(
            "name",
            format!("`{name}` has {} characters, but at most 63 are allowed", name.len()),
        );
    }
    let inner = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
    let ends = |b: Option<u8>| b.is_some_and(|b| b.is_ascii_alphanumeric());
    let good = name.bytes().all(inner) && ends(name.bytes().next()) && ends(name.bytes().last());
    match good {
        true => Ok(()),
        false => invalid(
            "name",
            format!("`{name}`: use letters, digits, `-` and `_`, starting and ending with a letter or digit"),
        ),
    }
}

/// Checks the spec of a service.
pub fn service(spec: &ServiceSpec) -> Result<(), Invalid> {
    service_name(&spec.annotations.name)?;
    labels("labels", &spec.annotations.labels)?;
    if let Mode::Replicated { replicas } = spec.mode
        && replicas > defaults::MAX_REPLICAS
    {
        return invalid("replicas", format!("{replicas} is more than {}", defaults::MAX_REPLICAS));
    }
    if spec.update.max_failure_permille > 1000 {
        return invalid("update-max-failure-ratio", "must be between 0 and 1");
    }
    if spec.mode.is_per_node() && spec.task.placement.max_replicas_per_node > 0 {
        return invalid("replicas-max-per-node", "can only be used with replicated services");
    }
    mode(spec.mode)?;
    crate::job::schedule::check(spec).or_else(|why| invalid("schedule", why))?;
    if spec.mode.is_job() && spec.rollback.is_some() {
        return invalid("rollback", "a job is not rolled back: each update starts a new run");
    }
    container(&spec.task.container)?;
    resources(&spec.task.resources)?;
    restart(&spec.task.restart)?;
    endpoint(&spec.endpoint)?;
    crate::network::port_source::check(spec).or_else(|why| invalid("labels", why))?;
    certificate::certificates(spec)?;
    domain::domains(spec)?;
    crate::service::pre_deploy::check(spec)?;
    crate::volume::standby::failover_after(&spec.annotations.labels)?;
    crate::volume::standby::max_lag(&spec.annotations.labels)?;
    endpoint::attachments(&spec.task, &spec.endpoint.ports)
}

fn mode(mode: Mode) -> Result<(), Invalid> {
    let Mode::ReplicatedJob { completions, concurrent } = mode else { return Ok(()) };
    if completions > defaults::MAX_REPLICAS {
        return invalid("replicas", format!("{completions} is more than {}", defaults::MAX_REPLICAS));
    }
    match concurrent == 0 && completions > 0 {
        true => invalid("max-concurrent", "at least one task must be allowed to run"),
        false => Ok(()),
    }
}

/// Checks the spec of a node.
pub fn node(spec: &NodeSpec) -> Result<(), Invalid> {
    labels("labels", &spec.annotations.labels)
}

/// Checks the settings of a cluster.
pub fn cluster(spec: &ClusterSpec) -> Result<(), Invalid> {
    if let Some(driver) = &spec.log_driver {
        if driver.name.is_empty() && !driver.options.is_empty() {
            return invalid("log-opt", "the cluster has no default log driver: name one, such as local");
        }
        log(driver)?;
    }
    if spec.cert_expiry < defaults::MIN_CERT_EXPIRY {
        return invalid("cert-expiry", "a certificate must be valid for at least 1h0m0s");
    }
    if !defaults::HEARTBEAT_PERIODS.contains(&spec.heartbeat_period) {
        return invalid("dispatcher-heartbeat", "must be at least 100ms and at most 1h0m0s");
    }
    if spec.snapshot_interval == 0 {
        return invalid("snapshot-interval", "must be at least 1");
    }
    if spec.slow_follower_entries > defaults::MAX_SLOW_FOLLOWER_ENTRIES {
        return invalid(
            "log entries for slow followers",
            format!("must be at most {}", defaults::MAX_SLOW_FOLLOWER_ENTRIES),
        );
    }
    if spec.key_rotation < defaults::MIN_KEY_ROTATION {
        return invalid("key-rotation", "a tunnel key must be valid for at least 1s");
    }
    restart_time("restart-max-delay", spec.restart_max_delay)?;
    network::pools(spec)?;
    network::data_path_port(spec.data_path_port)
}

fn container(spec: &ContainerSpec) -> Result<(), Invalid> {
    image::image(&spec.image)?;
    labels("container-label", &spec.labels)?;
    for env in &spec.env {
        if env.is_empty() || env.starts_with('=') {
            return invalid("env", format!("`{env}` has no name"));
        }
    }
    for text in spec.env.iter().chain(&spec.args).chain(&spec.entrypoint) {
        no_nul("command or env", text)?;
    }
    let hostname = template::check(&spec.hostname).or_else(|e| unusable("hostname", &e))?;
    if !hostname.is_empty() && !is_hostname(&hostname) {
        return invalid("hostname", format!("{:?} {HOSTNAME}", spec.hostname));
    }
    for text in &spec.env {
        template::check(text).or_else(|e| unusable("env", &e))?;
    }
    if let Some(host) = spec.hosts.iter().find(|host| !is_hostname(&host.name)) {
        return invalid("host", format!("{:?} {HOSTNAME}", host.name));
    }
    no_nul("user", &spec.user)?;
    if !spec.dir.is_empty() && !spec.dir.starts_with('/') {
        return invalid("workdir", format!("`{}` is not an absolute path", spec.dir));
    }
    no_nul("workdir", &spec.dir)?;
    signal(&spec.stop_signal)?;
    data::references(&spec.data)?;
    confinement::confinement(spec)?;
    mounts(&spec.mounts)
}

/// Returns the error for a field with a wrong template.
fn unusable<T>(field: &str, error: &TemplateError) -> Result<T, Invalid> {
    invalid(field, error.to_string())
}

fn mounts(mounts: &[Mount]) -> Result<(), Invalid> {
    let mut targets = std::collections::BTreeSet::new();
    for mount in mounts {
        let target = template::check(&mount.target).or_else(|e| unusable("mount", &e))?;
        let source = template::check(&mount.source).or_else(|e| unusable("mount", &e))?;
        if !target.starts_with('/') || target.trim_end_matches('/').is_empty() {
            return invalid("mount", format!("target `{}` must be an absolute path below /", mount.target));
        }
        no_nul("mount", &mount.target)?;
        no_nul("mount", &mount.source)?;
        match &mount.kind {
            MountKind::Bind { .. } if !source.starts_with('/') => {
                return invalid("mount", format!("bind source `{}` must be an absolute path", mount.source));
            }
            MountKind::Tmpfs { .. } if !mount.source.is_empty() => {
                return invalid("mount", "a tmpfs has no source");
            }
            MountKind::Tmpfs { mode, .. } if *mode > 0o7777 => {
                return invalid("mount", format!("tmpfs-mode {mode:o} is not a file mode"));
            }
            MountKind::Tmpfs { options, .. } if !options.iter().all(|option| tmpfs::is_option(option)) => {
                return invalid("mount", format!("invalid tmpfs options `{}`", options.join(",")));
            }
            MountKind::Volume(volume) => data::volume_mount(&mount.source, volume)?,
            MountKind::Bind { .. } | MountKind::Tmpfs { .. } => {}
        }
        if !targets.insert(mount.target.trim_end_matches('/')) {
            return invalid("mount", format!("duplicate mount point: {}", mount.target));
        }
    }
    Ok(())
}

fn signal(name: &str) -> Result<(), Invalid> {
    match name.is_empty() || crate::container::signal::number(name).is_some() {
        true => Ok(()),
        false => invalid("stop-signal", format!("`{name}` is not a signal")),
    }
}

fn resources(r: &Requirements) -> Result<(), Invalid> {
    // Docker's minimum: 0.001 CPU and 4 MiB.
    for (field, nano) in [("limit-cpu", r.limits.nano_cpus), ("reserve-cpu", r.reservations.nano_cpus)] {
        if nano != 0 && nano < 1_000_000 {
            return invalid(field, "must be at least 0.001");
        }
        if nano > 1_000_000 * crate::task::resources::NANO_CPU {
            return invalid(field, "more than a million CPUs");
        }
    }
    for (field, bytes) in
        [("limit-memory", r.limits.memory_bytes), ("reserve-memory", r.reservations.memory_bytes)]
    {
        if bytes != 0 && bytes < 4 << 20 {
            return invalid(field, "must be at least 4MiB");
        }
        if bytes > 1 << 60 {
            return invalid(field, "more than 1 EiB");
        }
    }
    if r.limits.pids > 1 << 22 {
        return invalid("limit-pids", "more than the kernel allows (4194304)");
    }
    Ok(())
}

fn restart(policy: &RestartPolicy) -> Result<(), Invalid> {
    restart_time("restart-delay", policy.delay.max(policy.window))?;
    restart_time("restart-max-delay", policy.max_delay.unwrap_or_default())
}

fn restart_time(field: &str, time: Duration) -> Result<(), Invalid> {
    if time > Duration::from_secs(100 * 365 * 24 * 3600) {
        return invalid(field, "longer than a century");
    }
    Ok(())
}

fn labels(field: &str, labels: &Labels) -> Result<(), Invalid> {
    for key in labels.keys() {
        if key.is_empty() {
            return invalid(field, "a label needs a name");
        }
        no_nul(field, key)?;
    }
    Ok(())
}

/// Error text for names that [`is_hostname`] rejects. The name precedes it.
pub const HOSTNAME: &str = "is not a valid host name: use at most 64 letters, digits, `-`, `_` and `.`, starting with a letter or digit";

/// True if a container may have this host name. It appears in `/etc/hosts`, and Linux limits its length
/// (`__NEW_UTS_LEN`).
pub fn is_hostname(name: &str) -> bool {
    let all = name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
    all && name.len() <= 64 && name.starts_with(|c: char| c.is_ascii_alphanumeric())
}

pub(crate) fn no_nul(field: &str, text: &str) -> Result<(), Invalid> {
    if text.contains('\0') { invalid(field, "contains a NUL byte") } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::HostName;
    use crate::task::TaskSpec;
    use std::sync::Arc;

    fn spec(change: impl FnOnce(&mut ServiceSpec, &mut TaskSpec)) -> ServiceSpec {
        let mut spec = ServiceSpec::default();
        let mut task = TaskSpec::default();
        spec.annotations.name = "web".into();
        task.container.image = "nginx:1".into();
        change(&mut spec, &mut task);
        spec.task = Arc::new(task);
        spec
    }
    fn field(change: impl FnOnce(&mut ServiceSpec, &mut TaskSpec)) -> String {
        service(&spec(change)).err().map(|e| e.field).unwrap_or_default()
    }

    #[test]
    fn the_plain_spec_is_valid() {
        assert_eq!(service(&spec(|_, _| ())), Ok(()));
        assert_eq!(cluster(&ClusterSpec::default()), Ok(()));
    }

    #[test]
    fn names_follow_swarm() {
        for good in ["a", "web", "a-b", "a_b", "9", "a--b", &"x".repeat(63)] {
            assert!(service_name(good).is_ok(), "{good}");
        }
        for bad in ["", "-a", "a-", "a b", "a.b", "ä", &"x".repeat(64)] {
            assert!(service_name(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn refusals_name_the_field() {
        assert_eq!(field(|s, _| s.mode = Mode::Replicated { replicas: u64::MAX }), "replicas");
        assert_eq!(field(|_, t| t.container.image.clear()), "image");
        assert_eq!(field(|_, t| t.container.image = "UPPER:1".into()), "image");
        assert_eq!(field(|_, t| t.container.env = vec!["=x".into()]), "env");
        assert_eq!(field(|_, t| t.container.env = vec!["A={{.Task.Slut}}".into()]), "env");
        assert_eq!(field(|_, t| t.container.hostname = "{{.Foo}}".into()), "hostname");
        assert_eq!(field(|_, t| t.container.hostname = "{{.Task.Slot".into()), "hostname");
        for bad in ["a b", "-a", "x\n1.2.3.4 evil", "{{.Task.Slot}} b", &"x".repeat(65)] {
            assert_eq!(field(|_, t| t.container.hostname = bad.into()), "hostname", "{bad}");
        }
        let host = HostName { name: "a b".into(), ip: std::net::Ipv4Addr::LOCALHOST.into() };
        assert_eq!(field(|_, t| t.container.hosts = vec![host]), "host");
        assert_eq!(field(|_, t| t.container.dir = "x".into()), "workdir");
        assert_eq!(field(|_, t| t.container.stop_signal = "SIGFOO".into()), "stop-signal");
        assert_eq!(field(|_, t| t.resources.limits.memory_bytes = 1), "limit-memory");
        assert_eq!(field(|_, t| t.resources.reservations.nano_cpus = 1), "reserve-cpu");
        assert_eq!(field(|_, t| t.container.mounts = vec![Mount::default()]), "mount");
        assert_eq!(
            field(|s, _| {
                s.annotations.labels.insert(String::new(), "x".into());
            }),
            "labels"
        );
    }

    #[test]
    fn nodes_have_time_to_answer() {
        for (millis, good) in [(0, false), (99, false), (100, true), (3_600_000, true), (3_600_001, false)] {
            let spec =
                ClusterSpec { heartbeat_period: Duration::from_millis(millis), ..ClusterSpec::default() };
            let refused = cluster(&spec).err().map(|e| e.field);
            assert_eq!(refused.as_deref(), (!good).then_some("dispatcher-heartbeat"), "{millis} ms");
        }
    }

    #[test]
    fn certificates_live_an_hour_at_least() {
        let spec = ClusterSpec { cert_expiry: Duration::from_secs(60), ..ClusterSpec::default() };
        assert_eq!(cluster(&spec).unwrap_err().field, "cert-expiry");
    }

    #[test]
    fn keys_live_a_second_at_least() {
        let spec = ClusterSpec { key_rotation: Duration::from_millis(999), ..ClusterSpec::default() };
        assert_eq!(cluster(&spec).unwrap_err().field, "key-rotation");
        let spec = ClusterSpec { key_rotation: Duration::from_secs(1), ..ClusterSpec::default() };
        assert_eq!(cluster(&spec), Ok(()));
    }
}
