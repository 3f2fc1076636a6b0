//! `swarmctl ui`: serves the web interface on loopback, with the user's own certificate or socket.

use std::io::{self, BufRead};
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::{Globals, Target};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, own_certificate};
use swarm_ctl_cluster::service::history;
use swarm_proto::v1::GetClusterRequest;
use swarm_web::{Cluster, KEY_LIFETIME, Server, User};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tonic::transport::Channel;

#[derive(Debug, clap::Args)]
#[group(id = "local")]
pub(crate) struct Args {
    /// Port on 127.0.0.1 [default: a free one]
    #[arg(long, short)]
    port: Option<u16>,
    /// Serve the page from this directory, for development
    #[arg(long, hide = true, value_name = "DIR")]
    directory: Option<PathBuf>,
}

/// The variables that commands inherit. They locate contexts, registry logins with their helpers, and the time zone.
const VARIABLES: [&str; 8] = [
    "DBUS_SESSION_BUS_ADDRESS",
    "DOCKER_CONFIG",
    "GNUPGHOME",
    "HOME",
    "PATH",
    "SWARM_CONFIG_DIR",
    "SWARM_DEV_ROOT",
    "TZ",
];

/// The cluster that was selected at the start. A later `context use` does not redirect the page's commands.
struct Selected {
    client: Client,
    /// Either a context or an address.
    globals: Globals,
    target: Target,
}

impl Selected {
    fn new(globals: &Globals, client: Client) -> Outcome<Selected> {
        let target = globals.target()?;
        let context = context(globals).filter(|_| !target.credentials.is_empty());
        let host = context.is_none().then(|| target.url.clone());
        Ok(Selected { client, globals: Globals { host, context, ..Globals::default() }, target })
    }
}

impl Cluster for Selected {
    fn connect(&self) -> Result<Channel, String> {
        self.client.new_channel().map_err(|e| e.to_string())
    }

    fn versions<'a>(&'a self, service: &'a str) -> BoxFuture<'a, Result<serde_json::Value, String>> {
        Box::pin(async { history::as_json(&self.client, service).await.map_err(|e| e.to_string()) })
    }

    fn program(&self) -> Result<Command, String> {
        if self.globals.target().map_err(|e| e.to_string())?.url != self.target.url {
            return Err("the context has changed: start `swarmctl ui` again".into());
        }
        let mut program = super::program();
        program.envs(VARIABLES.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        program.args(self.globals.context.iter().map(|name| format!("--context={name}")));
        program.args(self.globals.host.iter().map(|url| format!("-H{url}")));
        Ok(program)
    }
}

enum Event {
    Enter,
    OutputClosed,
}

pub(crate) async fn run(args: Args, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    // Fails on a worker, or with a revoked certificate. Needs no quorum, because the page does not.
    client.stale().control().get_cluster(GetClusterRequest {}).await?;
    let (name, rights) = own_certificate::user(&globals.target()?).unwrap_or_default();
    let title = title(globals, &client).await;
    let failed = |e: io::Error| Failure::Refused(format!("serve the web interface: {e}"));
    let user = User { name, rights, cluster: Arc::new(Selected::new(globals, client)?) };
    let server = Server::local(user, title, args.directory);
    let port = args.port.unwrap_or(0);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(|e| {
        Failure::Refused(format!("listen on 127.0.0.1:{port}: {e}. Choose another port with --port"))
    })?;
    let port = listener.local_addr().map_err(failed)?.port();
    output::note(&format!(
        "Open this link within {} minutes. It works once: press Enter for another, or Ctrl-C to stop.",
        KEY_LIFETIME.as_secs() / 60
    ));
    let mut events = events();
    // The commands inherit the blocked signal, so a terminal that closes does not interrupt them. `events` notices it too.
    let _hangups = output::is_terminal().then(|| signal(SignalKind::hangup())).transpose().map_err(failed)?;
    SigSet::from(Signal::SIGHUP).thread_block().ok();
    let links = async {
        loop {
            output::line(&server.link(port).map_err(failed)?);
            if !matches!(events.recv().await, Some(Event::Enter)) {
                return Ok(());
            }
        }
    };
    let result = tokio::select! {
        never = server.clone().serve(listener) => match never {},
        result = links => result,
    };
    server.finish_commands().await;
    result
}

/// Returns the context that selects the daemon; none if an address does.
fn context(globals: &Globals) -> Option<String> {
    let has_address =
        globals.host.is_some() || (globals.context.is_none() && Globals::variable() == Some("SWARM_HOST"));
    globals.context().filter(|_| !has_address)
}

/// Returns the name of the context, or else that of the connected node.
async fn title(globals: &Globals, client: &Client) -> String {
    match context(globals).filter(|name| name != "default") {
        Some(name) => name,
        None => client.own_node_name().await,
    }
}

/// Watches standard input and output, on threads that end with the process.
fn events() -> mpsc::Receiver<Event> {
    let (sender, events) = mpsc::channel(1);
    let closed = sender.clone();
    std::thread::spawn(move || {
        // Reading the terminal would stop `swarmctl ui &`. With the signal blocked, it fails until the job is in the foreground.
        SigSet::from(Signal::SIGTTIN).thread_block().ok();
        for line in io::stdin().lock().split(b'\n') {
            match line {
                Ok(_) => sender.blocking_send(Event::Enter).unwrap_or_default(),
                Err(_) => std::thread::sleep(Duration::from_millis(500)),
            }
        }
    });
    // An SSH session without a terminal sends no signal when it ends. The server would stay, with its port and its logins.
    std::thread::spawn(move || {
        let output = io::stdout();
        while poll(&mut [PollFd::new(output.as_fd(), PollFlags::empty())], PollTimeout::NONE)
            == Err(Errno::EINTR)
        {}
        closed.blocking_send(Event::OutputClosed).ok();
    });
    events
}
