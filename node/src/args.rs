//! The daemon's command line.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use clap::{CommandFactory, FromArgMatches, Parser};
use swarm_types::text::{decimal, size};

use crate::metrics::Settings as MetricsSettings;

/// The warnings of rustls are about its peers, so any client can cause them. gRPC's C library does with each connection to an
/// IP address.
const QUIET_TLS: &str = "rustls=error";

/// Runs containers for a cluster and, on managers, stores the cluster state.
///
/// Does not create a cluster automatically: run `swarmctl init` or `swarmctl join` over the local socket.
#[derive(Debug, Parser)]
#[command(name = "swarmd", version = swarm_sys::build::with_version(env!("CARGO_PKG_VERSION")))]
pub(crate) struct Args {
    /// Directory for persistent state: keys, the Raft log, images, containers and volumes.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/swarm", env = "SWARMD_STATE_DIR")]
    pub(crate) state_dir: PathBuf,
    /// Directory for runtime state, such as network namespaces. Each daemon needs its own.
    #[arg(long, value_name = "DIR", default_value = "/run/swarmd", env = "SWARMD_RUN_DIR")]
    pub(crate) run_dir: PathBuf,
    /// Path of the local socket, accessible to root and the group set by --socket-group.
    #[arg(long, value_name = "PATH", default_value = "/run/swarmd.sock", env = "SWARMD_SOCKET")]
    pub(crate) socket: PathBuf,
    /// Group allowed to use the local socket, in addition to root.
    #[arg(long, value_name = "GROUP", default_value = "swarm")]
    pub(crate) socket_group: String,
    /// Additional path for the local socket, e.g. `/var/run/docker.sock`, where Docker clients expect it. Both serve
    /// the Docker API, with the same permissions.
    #[arg(long, value_name = "PATH", env = "SWARMD_DOCKER_SOCKET")]
    pub(crate) docker_socket: Option<PathBuf>,
    /// Node name; defaults to the host name.
    #[arg(long, value_name = "NAME")]
    pub(crate) hostname: Option<String>,
    /// Parent control group of all containers.
    #[arg(long, value_name = "PATH", default_value = "/swarmd")]
    pub(crate) cgroup_parent: String,
    /// Path of the container supervisor; defaults to `swarmd-shim` in the same directory as this binary.
    #[arg(long, value_name = "PATH")]
    pub(crate) shim: Option<PathBuf>,
    /// Engine label, for constraints on engine.labels.KEY; can be repeated.
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub(crate) labels: Vec<(String, String)>,
    /// Allow plain HTTP and unverified certificates for this registry or subnet; always allowed on loopback.
    #[arg(long = "insecure-registry", value_name = "HOST[:PORT]|NETWORK")]
    pub(crate) insecure_registries: Vec<String>,
    /// Registry to try first for Docker Hub images; can be repeated.
    #[arg(long = "registry-mirror", value_name = "URL")]
    pub(crate) registry_mirrors: Vec<String>,
    /// Usage of disk space or inodes above which unused pulled images, files of stopped tasks and the build cache are
    /// removed; 100 disables this
    #[arg(long, value_name = "PERCENT", default_value_t = 85, value_parser = clap::value_parser!(u8).range(1..=100),
          env = "SWARMD_IMAGE_DISK_LIMIT")]
    pub(crate) image_disk_limit: u8,
    /// Remove pulled images that were not used for this many days, regardless of disk usage
    #[arg(long, value_name = "DAYS")]
    pub(crate) image_keep_days: Option<u32>,
    /// Allow tasks with access to the host: --privileged, --device, --pid host, --ipc host
    #[arg(long)]
    pub(crate) allow_host_access: bool,
    /// Give new containers and builds a user namespace while this node is not in a cluster: on or off. The value
    /// persists across restarts; it is on for new installations
    #[arg(long, value_name = "on|off", num_args = 0..=1, default_missing_value = "on", value_parser = on_or_off)]
    pub(crate) user_namespaces: Option<bool>,
    /// Resource of this machine for `service create --generic-resource`: a number, or the name of a single one, such as gpu=UUID
    #[arg(long = "generic-resource", value_name = "KIND=VALUE", value_parser = generic)]
    pub(crate) generic_resources: Vec<(String, String)>,
    /// Memory to keep for the host, such as 1g: the reservations of tasks can only use the rest
    #[arg(long, value_name = "BYTES", value_parser = memory, env = "SWARMD_RESERVE_MEMORY")]
    pub(crate) reserve_memory: Option<u64>,
    /// CPUs to keep for the host, such as 0.5: the reservations of tasks can only use the rest
    #[arg(long, value_name = "CPUS", value_parser = cpus, env = "SWARMD_RESERVE_CPU")]
    pub(crate) reserve_cpu: Option<u64>,
    /// Give containers SELinux labels, if SELinux is active on this machine
    #[arg(long)]
    pub(crate) selinux_enabled: bool,
    /// Serve Prometheus metrics at this address, such as 127.0.0.1:9323; off by default. If other machines can reach it,
    /// --metrics-token-file is required
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = metrics_addr, env = "SWARMD_METRICS_ADDR")]
    pub(crate) metrics_addr: Option<SocketAddr>,
    /// File containing the token that metrics requests must send (Authorization: Bearer TOKEN)
    #[arg(long, value_name = "FILE", env = "SWARMD_METRICS_TOKEN_FILE")]
    pub(crate) metrics_token_file: Option<PathBuf>,
    /// Container label to add to container metrics; can be repeated
    #[arg(long = "metrics-label", value_name = "NAME")]
    pub(crate) metrics_labels: Vec<String>,
    /// Check that this machine meets the requirements, print any that are missing, and exit.
    #[arg(long)]
    pub(crate) check_host: bool,
    /// Test containers, networks, builds and volumes on this machine in a temporary cluster, print the results, and exit.
    #[arg(long, conflicts_with = "check_host")]
    pub(crate) self_test: bool,
    /// Output format of --self-test.
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t, requires = "self_test")]
    pub(crate) format: LogFormat,
    /// Print the manual page and exit.
    #[arg(long, hide = true)]
    pub(crate) man_page: bool,
    /// Log format.
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t)]
    pub(crate) log_format: LogFormat,
    /// Log filter, e.g. `info` or `swarm_manager_server=debug,warn`.
    #[arg(long, value_name = "FILTER", default_value = "info", env = "SWARMD_LOG")]
    pub(crate) log: String,
}

/// Format of log lines, and of the results of the self-test.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// JSON, one object per line.
    Json,
}

impl Args {
    /// Parses the command line and the environment, in which an empty variable counts as not set. Exits after an error.
    pub(crate) fn read() -> Args {
        let is_empty = |name| std::env::var_os(name).is_some_and(|value| value.is_empty());
        let command = Args::command().mut_args(|arg| {
            match arg.get_env().map(ToOwned::to_owned).is_some_and(is_empty) {
                true => arg.env(None),
                false => arg,
            }
        });
        Args::from_arg_matches(&command.get_matches()).unwrap_or_else(|error| error.exit())
    }

    /// Returns the labels; of several with the same key, the last.
    pub(crate) fn engine_labels(&self) -> BTreeMap<String, String> {
        self.labels.iter().cloned().collect()
    }

    /// Returns the filter for log lines. One without a default level keeps the warnings and errors of all modules, because a
    /// word such as `warning` counts as the name of a module.
    pub(crate) fn log_filter(&self) -> String {
        use tracing::level_filters::LevelFilter;
        let words = self.log.split(',').filter(|word| !word.is_empty());
        match words.filter_map(|word| word.parse::<LevelFilter>().ok()).next_back() {
            None => format!("warn,{QUIET_TLS},{}", self.log),
            Some(LevelFilter::WARN | LevelFilter::INFO) => format!("{QUIET_TLS},{}", self.log),
            Some(_) => self.log.clone(),
        }
    }

    /// Returns the settings of the metrics, if there are to be any.
    ///
    /// # Errors
    /// Other machines could read them without a token.
    pub(crate) fn metrics(&self) -> anyhow::Result<Option<MetricsSettings>> {
        let Some(addr) = self.metrics_addr else { return Ok(None) };
        anyhow::ensure!(
            addr.ip().is_loopback() || self.metrics_token_file.is_some(),
            "serve metrics at {addr}: any machine that can reach this address could read them. Write a \
             token to a file and pass it with --metrics-token-file, or use 127.0.0.1:{}",
            addr.port()
        );
        let (token_file, labels) = (self.metrics_token_file.clone(), self.metrics_labels.clone());
        Ok(Some(MetricsSettings { addr, token_file, labels, run_dir: self.run_dir.clone() }))
    }
}

/// Reads `ADDRESS:PORT`; `PORT` alone is for this machine only, and `:PORT` for all, as in Docker.
fn metrics_addr(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim();
    let at = |ip: Ipv4Addr, port: &str| Some(SocketAddr::new(IpAddr::V4(ip), port.parse().ok()?));
    let parsed = match text.rsplit_once(':') {
        None => at(Ipv4Addr::LOCALHOST, text),
        Some(("", port)) => at(Ipv4Addr::UNSPECIFIED, port),
        Some((host, port)) if host.eq_ignore_ascii_case("localhost") => at(Ipv4Addr::LOCALHOST, port),
        Some(_) => text.parse().ok(),
    };
    let valid = parsed.filter(|addr| addr.port() != 0);
    valid.ok_or_else(|| format!("`{text}` is not ADDRESS:PORT, e.g. 127.0.0.1:9323"))
}

fn memory(text: &str) -> Result<u64, String> {
    size::parse(text).map_err(|why| format!("it {why}; expected a size such as 512m or 1g"))
}

fn cpus(text: &str) -> Result<u64, String> {
    decimal::cpus(text).map_err(|why| format!("it {why}; expected a number such as 0.5"))
}

fn on_or_off(text: &str) -> Result<bool, String> {
    match text {
        "on" | "true" => Ok(true),
        "off" | "false" => Ok(false),
        _ => Err("expected on or off".to_owned()),
    }
}

fn label(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}

fn generic(text: &str) -> Result<(String, String), String> {
    // Tasks get their names as a list with commas.
    let is_word = |word: &str| !word.is_empty() && !word.starts_with('-') && !word.contains([',', '=']);
    let parts = text.split_once('=').filter(|(kind, value)| !kind.is_empty() && is_word(value.trim()));
    let parts = parts.map(|(kind, value)| (kind.to_owned(), value.trim().to_owned()));
    parts.ok_or_else(|| {
        format!("`{text}` is not KIND=NUMBER or KIND=NAME, e.g. gpu=2; repeat the flag for each name")
    })
}

#[cfg(test)]
#[path = "../../tests/releases/grammar.rs"]
mod grammar;

#[cfg(test)]
mod reference;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flag_of_a_release_is_accepted() {
        assert_eq!(grammar::refused(Args::command()), [""; 0]);
    }

    #[test]
    fn metrics_for_other_machines_need_a_token() {
        for (text, expected) in [
            ("9323", Some("127.0.0.1:9323")),
            (" localhost:9323 ", Some("127.0.0.1:9323")),
            (":9323", Some("0.0.0.0:9323")),
            ("[::1]:9323", Some("[::1]:9323")),
            ("", None),
            ("10.0.0.1", None),
            ("10.0.0.1:0", None),
            ("host:9323", None),
        ] {
            assert_eq!(metrics_addr(text).ok(), expected.map(|addr| addr.parse().unwrap()), "{text}");
        }
        let settings = |args: &[&str]| {
            let all = ["swarmd"].iter().chain(args);
            Args::try_parse_from(all).unwrap().metrics().map(|metrics| metrics.map(|m| m.addr.port()))
        };
        assert_eq!(settings(&[]).unwrap(), None);
        assert_eq!(settings(&["--metrics-addr", "9323"]).unwrap(), Some(9323));
        let refused = settings(&["--metrics-addr", ":9323"]).unwrap_err().to_string();
        assert!(refused.contains("--metrics-token-file"), "{refused}");
        assert_eq!(settings(&["--metrics-addr", ":9323", "--metrics-token-file", "/t"]).unwrap(), Some(9323));
    }

    #[test]
    fn the_format_belongs_to_the_self_test() {
        assert!(Args::try_parse_from(["swarmd", "--self-test", "--format", "json"]).is_ok());
        assert!(Args::try_parse_from(["swarmd", "--format", "json"]).is_err());
    }

    #[test]
    fn labels_are_pairs() {
        let args = Args::try_parse_from(["swarmd", "--label", "zone=a", "--label", "zone=b"]).unwrap();
        assert_eq!(args.engine_labels().get("zone").map(String::as_str), Some("b"));
        assert!(Args::try_parse_from(["swarmd", "--label", "zone"]).is_err());
        assert!(Args::try_parse_from(["swarmd", "--label", "=x"]).is_err());
    }

    #[test]
    fn a_log_filter_without_a_level_keeps_warnings() {
        for (given, filter) in [
            ("warning", "warn,rustls=error,warning"),
            ("a=debug", "warn,rustls=error,a=debug"),
            ("a=debug,off", "a=debug,off"),
            ("info", "rustls=error,info"),
            ("debug", "debug"),
        ] {
            assert_eq!(<Args as clap::Parser>::parse_from(["swarmd", "--log", given]).log_filter(), filter);
        }
    }
}
