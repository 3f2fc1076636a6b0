//! `swarmctl dev`: manages local clusters of network namespaces, for trying out commands.

mod table;
mod up;

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use swarm_ctl_base::endpoint::Contexts;
use swarm_ctl_base::error::Failure;
use swarm_ctl_base::output;
use swarm_deploy_dev::{
    Cluster, DownError, HostError, ImageError, OpenError, Places, Step, UpError, demo_image, mark,
};
use swarm_types::domain::HTTPS;

#[derive(Debug, Subcommand)]
pub enum DevCommand {
    /// Create a cluster of hosts on this machine and select its context, dev-NAME
    Up(UpArgs),
    /// List the hosts of a cluster and their states
    Ls(LsArgs),
    /// Remove a cluster with all its processes and files
    #[command(mut_arg("name", |name| name.help("Name of the cluster [default: that of the current context]")))]
    Down(ClusterArgs),
    /// Run a command in a host's network namespace
    Exec(ExecArgs),
    /// Make a cluster's domains reachable from local browsers, until Ctrl-C
    Forward(ForwardArgs),
    /// Simulate a power failure: immediately kill a host's daemon and containers
    Kill(HostArgs),
    /// Boot a host again from its existing disk
    Start(HostArgs),
    /// Pause a host's daemon (SIGSTOP)
    Pause(HostArgs),
    /// Resume a paused daemon (SIGCONT)
    Resume(HostArgs),
    /// Disconnect a host from the network
    Cut(HostArgs),
    /// Reconnect a host to the network
    Heal(HostArgs),
    /// Write the demo image to a file for `image load`
    Image(ImageArgs),
}

#[derive(Debug, Args)]
pub struct UpArgs {
    /// Number of managers: m1, m2, ...
    #[arg(long, default_value_t = 3)]
    managers: usize,
    /// Number of workers: w1, w2, ...
    #[arg(long, default_value_t = 2)]
    workers: usize,
    /// Name of the cluster, up to eight characters of a-z and 0-9 [default: the first free number]
    #[arg(long)]
    name: Option<String>,
    /// Additional argument for every swarmd, e.g. --daemon-arg=--allow-host-access; may be repeated
    #[arg(long = "daemon-arg", value_name = "ARGUMENT", allow_hyphen_values = true)]
    daemon_args: Vec<String>,
    /// Start the daemons without forming a cluster, to run `init` and `join` yourself
    #[arg(long)]
    no_init: bool,
    /// Keep an incomplete cluster after a failure
    #[arg(long)]
    keep_failed: bool,
}

#[derive(Debug, Args)]
pub struct ClusterArgs {
    /// Name of the cluster [default: that of the current context, or the only cluster]
    #[arg(long)]
    name: Option<String>,
}

#[derive(Debug, Args)]
pub struct LsArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format: a table, or one JSON object per line
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Table,
    Json,
}

#[derive(Debug, Args)]
pub struct ExecArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// m1, w1, ..., or client
    host: String,
    /// Command and its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<OsString>,
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n\
                        \x20 swarmctl service create --name shop --domain shop.localhost demo:1\n\
                        \x20 swarmctl dev forward     # then open https://shop.localhost:8443")]
pub struct ForwardArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Local port, bound to the loopback address only
    #[arg(long, default_value_t = FORWARDED)]
    port: u16,
    /// Port on the host
    #[arg(long, default_value_t = HTTPS)]
    to: u16,
    /// m1, w1, ...
    #[arg(default_value = "m1")]
    host: String,
}

#[derive(Debug, Args)]
pub struct HostArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// m1, w1, ..., or client; multiple hosts are handled in order
    #[arg(value_name = "HOST", required = true)]
    hosts: Vec<String>,
}

#[derive(Debug, Args)]
pub struct ImageArgs {
    /// Output file
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Name of the image
    #[arg(long, default_value = "demo:1")]
    name: String,
    /// Path to a static busybox binary
    #[arg(long, default_value = "/bin/busybox")]
    busybox: PathBuf,
}

/// Port of this machine that leads to the domains of a cluster. Users other than root may open it.
const FORWARDED: u16 = 8443;

/// Errors of the `dev` commands.
#[derive(Debug, thiserror::Error)]
pub enum DevError {
    #[error(transparent)]
    Up(#[from] UpError),
    #[error(transparent)]
    Down(#[from] DownError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Host(#[from] HostError),
    #[error(transparent)]
    Image(#[from] ImageError),
    #[error(transparent)]
    Context(#[from] Failure),
    #[error("find {0}: not found in SWARM_BIN_DIR, next to swarmctl, or in PATH")]
    Program(&'static str),
    #[error("list the hosts: only root can see local clusters; try sudo")]
    Hidden,
    #[error("write the output")]
    Write(#[from] io::Error),
    #[error("wait for the cluster")]
    Panicked(#[source] tokio::task::JoinError),
}

impl DevCommand {
    /// Runs the command. Returns the exit code, which for `exec` is that of the executed program. `selected`: the
    /// current context.
    pub async fn run(
        mut self,
        selected: Option<&str>,
        out: &mut (dyn Write + Send),
    ) -> Result<i32, DevError> {
        let places = Places::from_env();
        if let Some(cluster) = self.cluster() {
            cluster.prefer(selected, &places);
        }
        match self {
            DevCommand::Up(args) => up::up(args, places, out).await.map(|()| 0),
            DevCommand::Ls(args) => {
                let none = args.cluster.name.is_none() && Cluster::names(&places).is_empty();
                if none
                    && std::fs::read_dir(&places.run)
                        .is_err_and(|e| e.kind() == io::ErrorKind::PermissionDenied)
                {
                    return Err(DevError::Hidden);
                }
                let rows = if none { Vec::new() } else { args.cluster.open(&places)?.list() };
                match args.format {
                    Format::Table => table::table(&rows, out)?,
                    Format::Json => table::json(&rows, out)?,
                }
                Ok(0)
            }
            DevCommand::Down(args) => down(&args, &places, out).map(|()| 0),
            DevCommand::Exec(args) => Ok(args.cluster.open(&places)?.exec(&args.host, &args.command)?),
            DevCommand::Forward(args) => {
                let (host, port) = (&args.host, args.port);
                let ready = || {
                    output::note(&format!(
                        "https://NAME.localhost:{port} forwards to {host} until Ctrl-C, for services with `--domain \
                         NAME.localhost`. The browser warns about the certificate unless it trusts `swarmctl domain ca`"
                    ));
                };
                args.cluster.open(&places)?.forward(host, port, args.to, ready)?;
                Ok(0)
            }
            DevCommand::Kill(args) => args.on(&places, Cluster::kill),
            DevCommand::Start(args) => args.on(&places, Cluster::start),
            DevCommand::Pause(args) => args.on(&places, Cluster::pause),
            DevCommand::Resume(args) => args.on(&places, Cluster::resume),
            DevCommand::Cut(args) => args.on(&places, Cluster::cut),
            DevCommand::Heal(args) => args.on(&places, Cluster::heal),
            DevCommand::Image(args) => {
                demo_image(&args.busybox, &args.file, &args.name)?;
                writeln!(out, "{}", args.name)?;
                Ok(0)
            }
        }
    }
}

impl DevCommand {
    /// Returns the flags for selecting an existing cluster, if the command has them.
    fn cluster(&mut self) -> Option<&mut ClusterArgs> {
        match self {
            DevCommand::Up(_) | DevCommand::Image(_) => None,
            DevCommand::Ls(args) => Some(&mut args.cluster),
            DevCommand::Down(args) => Some(args),
            DevCommand::Exec(args) => Some(&mut args.cluster),
            DevCommand::Forward(args) => Some(&mut args.cluster),
            DevCommand::Kill(args)
            | DevCommand::Start(args)
            | DevCommand::Pause(args)
            | DevCommand::Resume(args)
            | DevCommand::Cut(args)
            | DevCommand::Heal(args) => Some(&mut args.cluster),
        }
    }
}

impl ClusterArgs {
    /// Uses the cluster of the current context unless `--name` is given, so that `kill` does not hit another cluster by
    /// mistake.
    fn prefer(&mut self, context: Option<&str>, places: &Places) {
        let name = context.and_then(|context| context.split('@').next()?.strip_prefix("dev-"));
        let there = name.filter(|name| Cluster::names(places).iter().any(|known| known == name));
        self.name = self.name.take().or_else(|| there.map(str::to_owned));
    }

    fn open(&self, places: &Places) -> Result<Cluster, OpenError> {
        Cluster::open(places, self.name.as_deref())
    }
}

impl HostArgs {
    fn on(
        &self,
        places: &Places,
        action: impl Fn(&Cluster, &str) -> Result<(), HostError>,
    ) -> Result<i32, DevError> {
        let cluster = self.cluster.open(places)?;
        // Checks all names first, so that a typo has no partial effect.
        self.hosts.iter().try_for_each(|host| cluster.knows(host))?;
        self.hosts.iter().try_for_each(|host| action(&cluster, host))?;
        Ok(0)
    }
}

fn down(args: &ClusterArgs, places: &Places, out: &mut dyn Write) -> Result<(), DevError> {
    // Requires a name even if there is only one cluster: it may belong to another user, and a removal cannot be undone.
    let name = args.name.clone().ok_or_else(|| OpenError::unnamed(Cluster::names(places)))?;
    let mut written = Ok(());
    let was_there = Cluster::down_step_by_step(places, &name, &mut |step| {
        // The cluster is removed even if the output cannot be written.
        written = show(out, step);
    })?;
    forget_contexts(&name)?;
    written?;
    let outcome = if was_there { "was removed" } else { "does not exist" };
    writeln!(out, "cluster {name} {outcome}")?;
    Ok(())
}

fn show(out: &mut dyn Write, step: &Step) -> io::Result<()> {
    writeln!(out, "{:>6.2} s  {}", step.elapsed.as_secs_f64(), step.text)?;
    out.flush()
}

/// Removes the contexts of a removed cluster: the one that `up` created, and imported ones.
fn forget_contexts(cluster: &str) -> Result<(), Failure> {
    let contexts = Contexts::open()?;
    let own = format!("dev-{cluster}");
    for context in contexts.list()? {
        let marked = context.local_cluster.as_deref().map(mark::name) == Some(cluster);
        if marked || context.name == own {
            if contexts.current().as_deref() == Some(&context.name) {
                contexts.choose(None)?;
            }
            contexts.remove(&context.name)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(subcommand)]
        dev: DevCommand,
    }

    fn parse(line: &str) -> Result<DevCommand, clap::Error> {
        Line::try_parse_from(std::iter::once("dev").chain(line.split(' '))).map(|line| line.dev)
    }

    #[test]
    fn the_commands_of_a_users_day() {
        let up = parse("up --managers 1 --workers 0 --name demo").unwrap();
        assert!(
            matches!(up, DevCommand::Up(UpArgs { managers: 1, workers: 0, name: Some(n), .. }) if n == "demo")
        );
        assert!(matches!(parse("up").unwrap(), DevCommand::Up(UpArgs { managers: 3, workers: 2, .. })));
        let DevCommand::Exec(exec) = parse("exec m1 -- ip -4 address --name x").unwrap() else {
            panic!("not exec");
        };
        assert_eq!((exec.host.as_str(), exec.command.len()), ("m1", 5));
        for line in [
            "kill w1",
            "start w1 m1",
            "pause m2",
            "resume m2",
            "cut w2",
            "heal w2 --name 2",
            "ls --format json",
        ] {
            parse(line).unwrap();
        }
        assert!(parse("exec m1").is_err());
        assert!(parse("kill").is_err());
    }

    #[tokio::test]
    async fn a_cluster_that_is_not_there() {
        let mut out = Vec::new();
        let error = parse("kill w1 --name nothere").unwrap().run(None, &mut out).await.unwrap_err();
        assert_eq!(error.to_string(), "open cluster `nothere`: no such cluster");
    }
}
