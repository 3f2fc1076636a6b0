//! Flags of `run` and `create`, and their conversion to the request that creates a container of one node.

pub(crate) mod isolation;
pub mod limit;
pub(crate) mod mount;
pub mod network;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::{Map, Value};
use swarm_gateway_model::request::create::{Create, Host, Log, Restart, Words};
use swarm_gateway_model::{health, request};
use swarm_types::container::health::HealthSpec;

use super::env::{self, Lookup};
use super::health::HealthFlags;
use super::label;
use isolation::IsolationFlags;
use limit::{FixedLimitFlags, LimitFlags};
use mount::MountFlags;
use network::NetworkFlags;

/// Settings of a container.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct StandaloneFlags {
    /// Environment variable NAME=VALUE; without =VALUE, the value of your environment variable is used
    #[arg(short, long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// File with environment variables; --env takes precedence over it
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
    /// Set a label on the container
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = label::parse)]
    label: Vec<(String, String)>,
    /// File with one label per line
    #[arg(long, value_name = "FILE")]
    pub label_file: Vec<PathBuf>,
    /// Annotation for the container runtime, as KEY=VALUE
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    annotation: Vec<(String, String)>,
    /// Program to run instead of the image's entrypoint; empty: none
    #[arg(long, value_name = "PROGRAM", allow_hyphen_values = true)]
    entrypoint: Option<String>,
    /// Working directory of the program
    #[arg(short, long, value_name = "PATH", default_value = "", hide_default_value = true)]
    workdir: String,
    /// User that runs the program: name or number, optionally with a group
    #[arg(short, long, value_name = "USER[:GROUP]", default_value = "", hide_default_value = true)]
    user: String,
    /// Additional group of the user, by name or number
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// Host name of the container [default: its short ID]
    #[arg(short = 'h', long, value_name = "NAME", default_value = "", hide_default_value = true)]
    hostname: String,
    /// Domain name of the container
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    domainname: String,
    /// Keep standard input open and attach it to the container
    #[arg(short, long)]
    pub interactive: bool,
    /// Allocate a pseudo-TTY
    #[arg(short, long)]
    pub tty: bool,
    /// Run an init process in the container that forwards signals and reaps orphaned processes
    #[arg(long)]
    init: bool,
    /// Restart the container when it exits: no, on-failure[:N], always or unless-stopped [default: no]
    #[arg(long, value_name = "POLICY", value_parser = restart)]
    restart: Option<Restart>,
    /// Remove the container and its anonymous volumes when it exits
    #[arg(long)]
    pub rm: bool,
    /// Signal that stops the container [default: the image's, else SIGTERM]
    #[arg(long, value_name = "SIGNAL", default_value = "", hide_default_value = true)]
    stop_signal: String,
    /// Seconds between this signal and SIGKILL; -1: no limit [default: 10]
    #[arg(long, value_name = "SECONDS", allow_hyphen_values = true)]
    stop_timeout: Option<i64>,
    /// Log driver: json-file, local, journald, syslog, gelf, fluentd or none [default: json-file]
    #[arg(long, value_name = "DRIVER", default_value = "", hide_default_value = true)]
    log_driver: String,
    /// Log driver option, e.g. max-size=10m
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    log_opt: Vec<(String, String)>,
    #[command(flatten)]
    health: HealthFlags,
    #[command(flatten)]
    mounts: MountFlags,
    #[command(flatten)]
    networks: NetworkFlags,
    #[command(flatten)]
    limits: LimitFlags,
    #[command(flatten)]
    fixed_limits: FixedLimitFlags,
    #[command(flatten)]
    pub isolation: IsolationFlags,
}

/// Texts of the files that the flags name, each with its path.
#[derive(Debug, Default)]
pub struct Files {
    pub env: Vec<(String, String)>,
    pub labels: Vec<(String, String)>,
}

/// Streams of the container that the client is connected to while it runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attached {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
}

/// Parses a restart policy.
pub fn restart(text: &str) -> Result<Restart, String> {
    let (name, most) = text.split_once(':').unwrap_or((text, ""));
    let count = match most {
        "" if !text.ends_with(':') => 0,
        most => most.parse::<u32>().map_err(|_| format!("invalid restart count `{most}`"))?,
    };
    match name {
        "on-failure" => {}
        "" | "no" | "always" | "unless-stopped" if most.is_empty() => {}
        "no" | "always" | "unless-stopped" => {
            return Err("maximum retry count can only be used with 'on-failure'".into());
        }
        _ => return Err("expected no, on-failure[:N], always or unless-stopped".into()),
    }
    let name = if name.is_empty() { "no" } else { name };
    Ok(Restart { name: name.to_owned(), maximum_retry_count: count })
}

/// Sets a field, unless the value is empty: the daemon's default applies to missing fields.
pub fn set(fields: &mut Value, name: &str, value: impl Into<Value>) {
    let value = value.into();
    let is_empty = match &value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) | Value::Number(_) => false,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    };
    if !is_empty {
        fields[name] = value;
    }
}

/// Returns pairs as a JSON object.
pub fn pairs<'a>(pairs: impl IntoIterator<Item = &'a (String, String)>) -> Value {
    pairs.into_iter().map(|(key, value)| (key.clone(), value.as_str().into())).collect::<Map<_, _>>().into()
}

impl StandaloneFlags {
    /// Returns the body of the request.
    pub fn body(
        &self,
        image: &str,
        command: &[String],
        files: &Files,
        own: Lookup<'_>,
        attached: Attached,
    ) -> Result<Value, String> {
        if self.rm && self.restart.as_ref().is_some_and(|policy| policy.name != "no") {
            return Err("conflicting options: cannot specify both --restart and --rm".into());
        }
        self.fixed_limits.check()?;
        let mut body = Create {
            image: image.to_owned(),
            cmd: (!command.is_empty()).then(|| Words(command.to_vec())),
            attach_stdin: attached.stdin,
            attach_stdout: attached.stdout,
            attach_stderr: attached.stderr,
            // The program's input ends with the client that is attached to it.
            stdin_once: self.interactive && attached.stdin,
            host_config: self.host(),
            ..self.program(files, own)?
        };
        self.mounts.apply(&mut body)?;
        self.networks.apply(&mut body)?;
        self.isolation.apply(&mut body.host_config)?;
        self.fixed_limits.apply(&mut body.host_config);
        Ok(body.to_json())
    }

    fn host(&self) -> Host {
        Host {
            auto_remove: self.rm,
            init: self.init,
            group_add: self.group_add.clone(),
            annotations: self.annotation.iter().cloned().collect(),
            log_config: Log {
                r#type: self.log_driver.clone(),
                config: self.log_opt.iter().cloned().collect(),
            },
            ..self.limits.host(self.restart.clone())
        }
    }

    fn program(&self, files: &Files, own: Lookup<'_>) -> Result<Create, String> {
        let env = env::merge(&files.env, &self.env, own)?;
        let labels = self.labels(files)?;
        let mut check = HealthSpec::default();
        self.health.apply(&mut check)?;
        Ok(Create {
            env,
            labels,
            entrypoint: self.entrypoint.clone().map(|program| Words(vec![program])),
            working_dir: self.workdir.clone(),
            user: self.user.clone(),
            hostname: self.hostname.clone(),
            domainname: self.domainname.clone(),
            open_stdin: self.interactive,
            tty: self.tty,
            stop_signal: self.stop_signal.clone(),
            stop_timeout: self.stop_timeout,
            healthcheck: request::read(health(&check)).map_err(|why| why.to_string())?,
            ..Create::default()
        })
    }

    fn labels(&self, files: &Files) -> Result<BTreeMap<String, String>, String> {
        let mut labels = Vec::new();
        for (path, text) in &files.labels {
            let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
            for line in lines {
                labels.push(label::parse(line).map_err(|why| format!("{path}: {why}"))?);
            }
        }
        Ok(labels.into_iter().chain(self.label.iter().cloned()).collect())
    }
}
