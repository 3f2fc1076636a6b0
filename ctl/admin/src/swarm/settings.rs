//! Flags for the cluster's settings, shared by `init` and `update`.

use std::time::Duration;

use swarm_ctl_flags::{decimal, duration, label};
use swarm_types::cluster::ClusterSpec;
use swarm_types::container::LogDriver;
use swarm_types::container::user_namespace::Userns;
use swarm_types::domain::trusted_proxy::TrustedProxy;
use swarm_types::network::published_ports::{ModeOrigin, PublishedPorts};
use swarm_types::valid::Invalid;

#[derive(Debug, Clone, Default, PartialEq, clap::Args)]
pub(crate) struct Settings {
    /// Number of terminated tasks to keep in each slot; -1 keeps all [default: 5]
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    task_history_limit: Option<i64>,
    /// Interval between the heartbeats of a node [default: 1s, longer above 200 nodes]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    dispatcher_heartbeat: Option<Duration>,
    /// Time after which the tasks of a node are replaced when its daemon does not respond but its host does; 0s replaces them
    /// immediately [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    node_down_grace: Option<Duration>,
    /// Double the restart delay up to this limit while tasks keep failing, for services without their own; 0s keeps it constant
    /// [default: 0s]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    restart_max_delay: Option<Duration>,
    /// With auto, running tasks move to a node with fewer tasks once it has been ready for five minutes [default: off]
    #[arg(long, value_name = "auto|off", value_parser = auto_or_off)]
    rebalance: Option<bool>,
    /// Validity period of node certificates, at least 1h [default: 2160h]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    cert_expiry: Option<Duration>,
    /// Give containers a user namespace, in which root is not the host's root; existing services get one at the next update
    /// that replaces their tasks. With require, tasks of new and changed services do not start without one [default: on; off in
    /// a cluster created with an older version]
    #[arg(long, value_name = "on|off|require", num_args = 0..=1, default_missing_value = "on", value_parser = userns)]
    pub(super) user_namespaces: Option<Userns>,
    /// Enable snapshots for all new volumes: nodes whose state directory does not support reflinks create them in a pool [default: off]
    #[arg(long, value_name = "on|off", num_args = 0..=1, default_missing_value = "on", value_parser = on_or_off)]
    pub(super) volume_pool: Option<bool>,
    /// Log driver of new tasks whose service names none; "" removes it [default: local]
    #[arg(long, value_name = "DRIVER")]
    log_driver: Option<String>,
    /// Option of that log driver, e.g. gelf-address=udp://graylog.example:12201
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    log_opt: Vec<(String, String)>,
    /// Number of Raft log entries between two snapshots [default: 10000]
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = decimal::count)]
    snapshot_interval: Option<u64>,
    /// Number of old snapshots to keep besides the newest [default: 0]
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = decimal::count)]
    max_snapshots: Option<u64>,
    /// Interval at which the keys of encrypted networks are rotated, at least 1s [default: 12h]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    key_rotation: Option<Duration>,
    /// Host firewall rules that apply to published ports: open (none), firewall (rules that match a port or a source), strict
    /// (also a default deny policy) [default: strict, except for adopted ports]
    #[arg(long, value_name = "MODE")]
    published_ports: Option<PublishedPorts>,
    /// Address or subnet of a load balancer in front of the nodes that is trusted to report client addresses for domains; add
    /// ,sends=proxy-protocol or ,sends=x-forwarded-for; repeat for several, "" removes all
    #[arg(long, value_name = "CIDR", value_parser = proxy)]
    trust_proxy: Vec<Option<TrustedProxy>>,
    /// Encrypt the keys of managers on disk: after a restart, a manager needs the key shown by `swarmctl unlock-key`
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    autolock: Option<bool>,
}

fn userns(text: &str) -> Result<Userns, String> {
    match text {
        "require" => Ok(Userns::Required),
        other => on_or_off(other).map(Userns::of_setting).map_err(|_| "expected on, off or require".into()),
    }
}

fn auto_or_off(text: &str) -> Result<bool, String> {
    match text {
        "auto" => Ok(true),
        "off" => Ok(false),
        _ => Err("expected auto or off".into()),
    }
}

fn on_or_off(text: &str) -> Result<bool, String> {
    match text {
        "on" | "true" => Ok(true),
        "off" | "false" => Ok(false),
        _ => Err("expected on or off".into()),
    }
}

/// Parses a value of `--trust-proxy`; none: no balancer.
fn proxy(text: &str) -> Result<Option<TrustedProxy>, String> {
    match text.trim() {
        "" => Ok(None),
        text => text.parse::<TrustedProxy>().map(Some).map_err(str::to_owned),
    }
}

impl Settings {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Settings::default()
    }
    /// True if autolock is to be turned on.
    pub(super) fn locks(&self) -> bool {
        self.autolock == Some(true)
    }
    pub(crate) fn apply(&self, spec: &mut ClusterSpec) -> Result<(), Invalid> {
        self.set(spec);
        swarm_types::valid::cluster(spec)
    }

    /// Sets the given values. The caller checks the result.
    pub(super) fn set(&self, spec: &mut ClusterSpec) {
        spec.task_history_limit = self.task_history_limit.unwrap_or(spec.task_history_limit);
        spec.heartbeat_period = self.dispatcher_heartbeat.unwrap_or(spec.heartbeat_period);
        spec.node_down_grace = self.node_down_grace.unwrap_or(spec.node_down_grace);
        spec.restart_max_delay = self.restart_max_delay.unwrap_or(spec.restart_max_delay);
        spec.auto_rebalance = self.rebalance.unwrap_or(spec.auto_rebalance);
        spec.cert_expiry = self.cert_expiry.unwrap_or(spec.cert_expiry);
        if let Some(userns) = self.user_namespaces {
            spec.user_namespaces = Some(userns.is_own());
            spec.user_namespaces_required = Some(userns == Userns::Required);
        }
        spec.volume_pool = self.volume_pool.or(spec.volume_pool);
        if let Some(name) = &self.log_driver {
            spec.log_driver =
                Some(LogDriver { name: name.trim().to_ascii_lowercase(), ..LogDriver::default() });
        }
        if !self.log_opt.is_empty() {
            spec.log_driver.get_or_insert_default().options.extend(self.log_opt.iter().cloned());
        }
        spec.snapshot_interval = self.snapshot_interval.unwrap_or(spec.snapshot_interval);
        spec.max_snapshots = self.max_snapshots.unwrap_or(spec.max_snapshots);
        if let Some(mode) = self.published_ports {
            (spec.published_ports, spec.published_ports_origin) = (mode, Some(ModeOrigin::User));
        }
        spec.key_rotation = self.key_rotation.unwrap_or(spec.key_rotation);
        spec.autolock = self.autolock.unwrap_or(spec.autolock);
        if !self.trust_proxy.is_empty() {
            spec.trusted_proxies = self.trust_proxy.iter().flatten().copied().collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_given_changes() {
        let mut spec = ClusterSpec::default();
        Settings { task_history_limit: Some(-1), ..Settings::default() }.apply(&mut spec).unwrap();
        assert_eq!(spec, ClusterSpec { task_history_limit: -1, ..ClusterSpec::default() });
        let [one, none] = ["10.1.2.3/8", ""].map(|text| vec![proxy(text).unwrap()]);
        Settings { trust_proxy: one, ..Settings::default() }.apply(&mut spec).unwrap();
        assert_eq!(spec.trusted_proxies, ["10.0.0.0/8".parse().unwrap()]);
        Settings { trust_proxy: none, ..Settings::default() }.apply(&mut spec).unwrap();
        assert_eq!((spec.trusted_proxies.len(), proxy("lb").is_err()), (0, true));
        for (given, kept) in [(Some(true), true), (None, true), (Some(false), false)] {
            Settings { autolock: given, ..Settings::default() }.apply(&mut spec).unwrap();
            assert_eq!(spec.autolock, kept);
        }
        for (given, kept) in [(None, "strict"), (Some(PublishedPorts::Open), "open"), (None, "open")] {
            Settings { published_ports: given, ..Settings::default() }.apply(&mut spec).unwrap();
            assert_eq!(spec.published_ports.as_str(), kept);
            assert_eq!(spec.port_mode_origin() == ModeOrigin::User, kept == "open");
        }
        for (given, kept) in
            [(None, None), (Some(true), Some(true)), (None, Some(true)), (Some(false), Some(false))]
        {
            Settings { volume_pool: given, ..Settings::default() }.apply(&mut spec).unwrap();
            assert_eq!(spec.volume_pool, kept);
        }
        let short = Settings { cert_expiry: Some(Duration::from_secs(60)), ..Settings::default() };
        assert_eq!(short.apply(&mut spec).unwrap_err().field, "cert-expiry");
    }
}
