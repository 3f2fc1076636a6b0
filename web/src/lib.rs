//! The server of `swarmctl ui`: serves the page on loopback, and relays its calls to a daemon with the user's own
//! credentials. The daemon checks the rights of each call, as it does for every other client.
//!
//! In reading order: `request` (HTTP), `keys` (login), `session` (the WebSocket), `frame` (its messages), `relay` (one call),
//! `action` (the permitted commands), `process` (one command).
//! The page is in `web/page`, and its bundle in `web/gen`.

mod action;
mod assets;
mod frame;
mod keys;
mod process;
mod relay;
mod request;
mod session;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_types::rights::Rights;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tonic::transport::Channel;

pub use action::{ACTIONS, Action};
pub use keys::KEY_LIFETIME;
use keys::Keys;
use process::Processes;

/// Most connections at a time. Further ones wait in the listener's queue.
const MOST_CONNECTIONS: usize = 512;

/// Access to the cluster.
pub trait Cluster: Send + Sync + 'static {
    /// Returns a new channel, which connects when it is used. Each tab gets its own: in a shared HTTP/2 connection, the unread
    /// streams of suspended tabs would use up the window of all.
    ///
    /// # Errors
    /// The credentials cannot be read.
    fn connect(&self) -> Result<Channel, String>;

    /// Returns the versions of a service with the differences between them, which the API does not compute.
    fn versions<'a>(&'a self, service: &'a str) -> BoxFuture<'a, Result<serde_json::Value, String>>;

    /// Returns `swarmctl` for this cluster, without the arguments of a command.
    ///
    /// # Errors
    /// The context has changed or is gone.
    fn program(&self) -> Result<std::process::Command, String>;
}

/// Settings of a [`Server`].
pub struct Settings {
    /// Name of the cluster in the page's title.
    pub title: String,
    /// Name in the user's certificate; empty for a local socket.
    pub user: String,
    /// Rights of the user. The page leaves out what they do not permit.
    pub rights: Rights,
    /// Directory to serve in place of the embedded bundle, for development.
    pub directory: Option<PathBuf>,
}

/// The web server.
pub struct Server {
    cluster: Box<dyn Cluster>,
    settings: Settings,
    keys: Keys,
    processes: Processes,
}

impl Server {
    /// Returns a server to which no browser is logged in.
    pub fn new(cluster: impl Cluster, settings: Settings) -> Arc<Server> {
        let (keys, processes) = Default::default();
        Arc::new(Server { cluster: Box::new(cluster), settings, keys, processes })
    }

    /// Waits for the commands that pages have started. Dropping the server interrupts them instead.
    pub async fn finish_commands(&self) {
        self.processes.finish().await;
    }

    /// Returns a link that logs in one browser. The key is in the fragment, which browsers send to no server or proxy.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn link(&self, port: u16) -> io::Result<String> {
        Ok(format!("http://127.0.0.1:{port}/#key={}", self.keys.issue()?))
    }

    /// Serves until the future is dropped.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) -> Infallible {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if connections.len() < MOST_CONNECTIONS => match accepted {
                    Ok((stream, _)) => {
                        stream.set_nodelay(true).ok();
                        connections.spawn(request::serve(Arc::clone(&self), stream));
                    }
                    // Out of file descriptors, until a connection ends.
                    Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
                },
                Some(_) = connections.join_next() => {}
            }
        }
    }
}
