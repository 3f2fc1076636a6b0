//! `swarmctl ui`: serves the web interface on loopback, with the user's own certificate or socket.

use std::io::{self, BufRead};
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::time::Duration;

use futures::future::BoxFuture;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use swarm_proto::v1::GetClusterRequest;
use swarm_web::{Cluster, KEY_LIFETIME, Server, Settings};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tonic::transport::Channel;

use crate::client::Client;
use crate::command::service::history;
use crate::endpoint::Globals;
use crate::error::{Failure, Outcome};
use crate::{output, own_certificate};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Prints a link that logs in one browser. The page has your permissions, and changes nothing.\n\
                        \n\
                        Examples:\n\
                        \x20 swarmctl ui\n\
                        \x20 ssh -L 7000:127.0.0.1:7000 m1 swarmctl ui --port 7000"
)]
pub(crate) struct Args {
    /// Port on 127.0.0.1 [default: a free one]
    #[arg(long, short)]
    port: Option<u16>,
    /// Serve the page from this directory, for development
    #[arg(long, hide = true, value_name = "DIR")]
    directory: Option<PathBuf>,
}

impl Cluster for Client {
    fn connect(&self) -> Result<Channel, String> {
        self.new_channel().map_err(|e| e.to_string())
    }

    fn versions<'a>(&'a self, service: &'a str) -> BoxFuture<'a, Result<serde_json::Value, String>> {
        Box::pin(async { history::as_json(self, service).await.map_err(|e| e.to_string()) })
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
    let (user, rights) = own_certificate::user(&globals.target()?).unwrap_or_default();
    let settings = Settings { title: title(globals, &client).await, user, rights, directory: args.directory };
    let failed = |e: io::Error| Failure::Refused(format!("serve the web interface: {e}"));
    let server = Server::new(client, settings).map_err(failed)?;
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
    let links = async {
        loop {
            output::line(&server.link(port).map_err(failed)?);
            if !matches!(events.recv().await, Some(Event::Enter)) {
                return Ok(());
            }
        }
    };
    tokio::select! {
        never = server.clone().serve(listener) => match never {},
        result = links => result,
    }
}

/// Returns the name of the context, or else that of the connected node.
async fn title(globals: &Globals, client: &Client) -> String {
    let has_address = globals.host.is_some() || Globals::variable() == Some("SWARM_HOST");
    match globals.context().filter(|name| !has_address && name != "default") {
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
