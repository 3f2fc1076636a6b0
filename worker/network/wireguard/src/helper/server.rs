//! The helper's side: one thread that serves the daemon, beside the threads of the tunnel.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{getsockopt, sockopt};
use nix::unistd::geteuid;
use swarm_worker_process::frame::{self, FrameError};
use tracing::{debug, info, warn};

use super::message::{About, PROTOCOL, Reply, Request, Running, Secret, Start};
use crate::device::Opened;
use crate::socket::Socket;
use crate::sys::Offload;
use crate::tunnel::Tunnel;

/// Time limit for the rest of a message that has begun.
const PATIENCE: Duration = Duration::from_secs(5);

/// Reason why a helper ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// The daemon requested it.
    Requested,
    /// The device was deleted, or the tunnel failed.
    Tunnel,
}

/// Error of waiting for the daemon.
#[derive(Debug, thiserror::Error)]
#[error("listen to the daemon")]
pub struct ServeError(#[from] io::Error);

/// Handles requests of the daemon until the helper must end. Daemons may be replaced meanwhile: only the newest
/// connection is served.
///
/// # Errors
/// If waiting for requests fails.
pub fn serve(listener: &UnixListener) -> Result<Ended, ServeError> {
    let mut server = Server { tunnel: None };
    let mut daemon: Option<UnixStream> = None;
    loop {
        let woken = wait(listener, daemon.as_ref(), server.tunnel.as_ref().map(|(_, tunnel)| tunnel))?;
        if woken.tunnel {
            return Ok(Ended::Tunnel);
        }
        if woken.daemon
            && let Some(stream) = &daemon
        {
            match server.answer(stream) {
                Ok(Some(ended)) => return Ok(ended),
                Ok(None) => {}
                Err(FrameError::Gone) => daemon = None,
                Err(err) => {
                    warn!(error = %err, "message of the daemon cannot be read, closing the connection");
                    daemon = None;
                }
            }
        }
        if woken.listener {
            match accept(listener) {
                Ok(stream) => daemon = Some(stream),
                Err(err) => warn!(error = %err, "connection to the tunnel process rejected"),
            }
        }
    }
}

/// Sources of the event that ended a wait.
struct Woken {
    listener: bool,
    daemon: bool,
    tunnel: bool,
}

fn wait(listener: &UnixListener, daemon: Option<&UnixStream>, tunnel: Option<&Tunnel>) -> io::Result<Woken> {
    // the listener takes the place of a missing descriptor, whose result is ignored below
    let daemon_fd = daemon.map_or(listener.as_fd(), AsFd::as_fd);
    let tunnel_fd = tunnel.map_or(listener.as_fd(), Tunnel::ended);
    let mut fds = [listener.as_fd(), daemon_fd, tunnel_fd].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
    loop {
        match poll(&mut fds, PollTimeout::NONE) {
            Ok(_) => break,
            Err(Errno::EINTR) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
    let [listening, speaking, ending] = fds.map(|fd| fd.revents().is_some_and(|r| !r.is_empty()));
    Ok(Woken {
        listener: listening,
        daemon: daemon.is_some() && speaking,
        tunnel: tunnel.is_some() && ending,
    })
}

fn accept(listener: &UnixListener) -> io::Result<UnixStream> {
    let stream = listener.accept()?.0;
    let who = getsockopt(&stream, sockopt::PeerCredentials)?;
    if who.uid() != geteuid().as_raw() {
        return Err(io::Error::other(format!("process {} of user {}", who.pid(), who.uid())));
    }
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    Ok(stream)
}

struct Server {
    tunnel: Option<(Running, Tunnel)>,
}

impl Server {
    /// Handles one message. Returns the reason if the helper must end.
    fn answer(&mut self, daemon: &UnixStream) -> Result<Option<Ended>, FrameError> {
        let (request, files) = match frame::receive(daemon) {
            // perhaps from a later version: the message is complete, so the next one can be read
            Err(err @ FrameError::Unreadable(_)) => {
                debug!(error = %err, "rejected an unreadable request");
                frame::send(daemon, &Reply::Refused(err.to_string()), &[])?;
                return Ok(None);
            }
            other => other?,
        };
        let ended = matches!(request, Request::Stop).then_some(Ended::Requested);
        let reply = self.act(request, files).unwrap_or_else(Reply::Refused);
        match frame::send(daemon, &reply, &[]) {
            // the daemon need not wait for the answer to a stop
            Err(_) if ended.is_some() => Ok(ended),
            sent => sent.map(|()| ended),
        }
    }

    fn act(&mut self, request: Request, files: Vec<OwnedFd>) -> Result<Reply, String> {
        match request {
            Request::Hello { version } => {
                debug!(version, "daemon connected");
                let tunnel = self.tunnel.as_ref().map(|(running, _)| running.clone());
                let program = env!("CARGO_PKG_VERSION").to_owned();
                Ok(Reply::Hello(About { version: PROTOCOL, program, tunnel }))
            }
            Request::Stop => {
                self.tunnel = None;
                Ok(Reply::Done)
            }
            Request::Start(start) => self.start(start, files),
            Request::SetOwnKeys(own) => {
                let own = own.iter().map(Secret::pair).collect();
                self.running()?.set_own_keys(own).map_err(|e| e.to_string())?;
                Ok(Reply::Done)
            }
            Request::SetPeers(peers) => {
                self.running()?.set_peers(peers).map_err(|e| e.to_string())?;
                Ok(Reply::Done)
            }
            Request::Peers => Ok(Reply::Peers(self.running()?.peers())),
        }
    }

    fn running(&self) -> Result<&Tunnel, String> {
        self.tunnel.as_ref().map(|(_, tunnel)| tunnel).ok_or_else(|| "there is no tunnel yet".to_owned())
    }

    fn start(&mut self, start: Start, files: Vec<OwnedFd>) -> Result<Reply, String> {
        if self.tunnel.is_some() {
            return Err("a tunnel already exists".to_owned());
        }
        let count = files.len();
        let Ok([tun, socket]) = <[OwnedFd; 2]>::try_from(files) else {
            return Err(format!(
                "a tunnel needs a device and a socket, but {count} file descriptors were received"
            ));
        };
        let text = |e: &dyn std::error::Error| e.to_string();
        let socket = Socket::adopt(socket.into()).map_err(|e| text(&e))?;
        let listen = socket.local_addr().map_err(|e| text(&e))?;
        let opened = Opened { tun: tun.into(), offload: Offload { udp: start.joins_udp }, socket };
        let own = start.own.iter().map(Secret::pair).collect();
        let running = Running { device: start.device, listen, addresses: start.addresses.clone() };
        let tunnel = Tunnel::run(opened, start.addresses, own).map_err(|e| text(&e))?;
        info!(device = running.device, listen = %listen, "tunnel started");
        self.tunnel = Some((running, tunnel));
        Ok(Reply::Done)
    }
}
