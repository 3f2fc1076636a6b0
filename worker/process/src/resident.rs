//! [`Resident`]: a process that outlives the daemon, and that the next daemon finds by its folder.
//!
//! ```text
//! daemon                                       process
//! start   binds DIR/socket, runs the program ─▶ forks, so that the daemon has no child to wait for
//!                                               listen   standard input: the socket; standard error: DIR/log
//!                                               drops its privileges
//!         waits until the pipe is closed     ◀─ Ready    standard output: the pipe
//! find    connects, checks the user, greets  ─▶ answers, to one daemon after the other
//!         kills it if there is no answer
//! ```
//!
//! All of this is the same in all versions: during an upgrade, daemon and process are of different ones.

use std::ffi::{CStr, OsStr};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::mem::ManuallyDrop;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl;
use nix::sys::socket::{Backlog, SockType, getsockopt, sockopt};
use nix::unistd::{dup2_stdin, dup2_stdout, geteuid, setsid};
use swarm_sys::process::{pidfd_open, pidfd_send_signal};
use swarm_sys::unix_socket;

use crate::last_line;

/// Time limit for the start, which takes milliseconds if the machine is not busy.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for a process to end after a request or a signal.
const END_TIMEOUT: Duration = Duration::from_secs(3);
/// Name of the log in the folder.
const LOG: &str = "log";
/// Length from which the next start replaces the log by a new one.
const LONG_LOG_BYTES: u64 = 1 << 20;

/// Settings of the socket between daemon and process.
#[derive(Debug, Clone, Copy)]
pub struct Transport {
    /// Type of the Unix socket.
    pub kind: SockType,
    /// Time limit for each send and receive.
    pub timeout: Duration,
}

/// A connection to a process. Dropping it does not end the process.
#[derive(Debug)]
pub struct Resident {
    socket: UnixStream,
    pid: i32,
    pidfd: OwnedFd,
}

impl Resident {
    /// Runs `program` and returns its process, as [`Resident::find`] does. `dir` is for its socket and log only; a process
    /// that listened there before continues, but is not found any more.
    ///
    /// # Errors
    /// If the process does not start. The text has the last line of its log.
    pub fn start<T>(
        dir: &Path,
        transport: Transport,
        program: &Path,
        arguments: &[impl AsRef<OsStr>],
        greet: impl FnOnce(&Resident) -> io::Result<T>,
    ) -> io::Result<(Resident, T)> {
        let socket = unix_socket::bind(dir, transport.kind)?;
        let (mut ready, write_end) = io::pipe()?;
        let log = dir.join(LOG);
        let mut command = Command::new(program);
        command.args(arguments).env_clear().current_dir("/");
        command.stdin(socket).stdout(write_end).stderr(open_log(&log)?);
        let mut child = command.spawn()?;
        drop(command); // closes the daemon's copies of the socket and of the pipe's write end
        child.wait()?; // the program forks and exits
        wait_until_closed(&mut ready)?;
        Resident::find(dir, transport, greet)?.ok_or_else(|| {
            let cause = last_line(&log).unwrap_or_else(|| "it exited immediately".to_owned());
            io::Error::other(format!("{cause} (its log: {})", log.display()))
        })
    }

    /// Returns the process of a folder with the result of `greet`, the first exchange with it; `None` if there is no
    /// process. If `greet` fails the process is killed, because it has sockets or devices that the next one needs.
    ///
    /// # Errors
    /// If the folder cannot be used, or the process belongs to another user or cannot be killed.
    pub fn find<T>(
        dir: &Path,
        transport: Transport,
        greet: impl FnOnce(&Resident) -> io::Result<T>,
    ) -> io::Result<Option<(Resident, T)>> {
        let Some(resident) = Resident::connect(dir, transport)? else { return Ok(None) };
        match greet(&resident) {
            Ok(answer) => Ok(Some((resident, answer))),
            Err(_) => resident.kill().map(|()| None),
        }
    }

    /// Connects to the process of a folder, without a message; `None` if there is none.
    ///
    /// # Errors
    /// If the folder cannot be used, or the process belongs to another user.
    pub fn connect(dir: &Path, transport: Transport) -> io::Result<Option<Resident>> {
        let Some(socket) = unix_socket::connect(dir, transport.kind, transport.timeout)? else {
            return Ok(None);
        };
        let peer = getsockopt(&socket, sockopt::PeerCredentials)?;
        if peer.uid() != geteuid().as_raw() {
            let text = format!("the process in {} belongs to user {}", dir.display(), peer.uid());
            return Err(io::Error::other(text));
        }
        match pidfd_open(peer.pid()) {
            Ok(pidfd) => Ok(Some(Resident { socket: UnixStream::from(socket), pid: peer.pid(), pidfd })),
            Err(e) if e.raw_os_error() == Some(libc::ESRCH) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Returns the socket. It has the type of its [`Transport`], although that of the standard library is for streams.
    pub fn socket(&self) -> &UnixStream {
        &self.socket
    }

    /// Returns the id of the process.
    pub fn pid(&self) -> i32 {
        self.pid
    }

    /// Returns the pidfd of the process, readable when it has ended.
    pub fn pidfd(&self) -> BorrowedFd<'_> {
        self.pidfd.as_fd()
    }

    /// True if the process runs, even if it does not answer.
    pub fn is_running(&self) -> bool {
        !is_readable(self.pidfd(), Duration::ZERO).unwrap_or(false)
    }

    /// True if the connection can take a request: the process has not closed it, and no late answer is unread.
    pub fn is_connected(&self) -> bool {
        !is_readable(self.socket.as_fd(), Duration::ZERO).unwrap_or(true)
    }

    /// Waits some seconds for the end of the process. False if it still runs.
    pub fn wait(&self) -> bool {
        is_readable(self.pidfd(), END_TIMEOUT).unwrap_or(false)
    }

    /// Kills the process if it still runs, and waits for its end.
    ///
    /// # Errors
    /// If the process does not end.
    pub fn kill(&self) -> io::Result<()> {
        drop(pidfd_send_signal(self.pidfd(), libc::SIGKILL)); // fails if the process has ended already
        if self.wait() {
            Ok(())
        } else {
            Err(io::Error::other(format!("process {} cannot be killed", self.pid)))
        }
    }
}

fn open_log(path: &Path) -> io::Result<File> {
    if fs::metadata(path).is_ok_and(|file| file.len() > LONG_LOG_BYTES) {
        fs::remove_file(path)?;
    }
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)
}

/// Waits until the process is ready or has ended. The text in the pipe does not count.
fn wait_until_closed(pipe: &mut io::PipeReader) -> io::Result<()> {
    while is_readable(pipe.as_fd(), START_TIMEOUT)? {
        if pipe.read(&mut [0; 512])? == 0 {
            return Ok(());
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

/// Waits until a descriptor is readable or closed; continues after signals. False after `timeout`.
///
/// # Errors
/// If `poll` fails.
pub fn is_readable(fd: BorrowedFd<'_>, timeout: Duration) -> io::Result<bool> {
    let timeout = PollTimeout::try_from(timeout).unwrap_or(PollTimeout::MAX);
    loop {
        match poll(&mut [PollFd::new(fd, PollFlags::POLLIN)], timeout) {
            Err(Errno::EINTR) => {}
            other => return Ok(other? > 0),
        }
    }
}

/// The pipe on which the daemon waits for the process. After a failure it stays open until the process exits, so that the
/// daemon finds the error in the log.
#[derive(Debug)]
pub struct Ready(ManuallyDrop<File>);

impl Ready {
    /// Lets the daemon connect. Only writes and closes, which a seccomp filter must allow.
    ///
    /// # Errors
    /// If the daemon does not wait any more.
    pub fn send(self) -> io::Result<()> {
        ManuallyDrop::into_inner(self.0).write_all(b"ready\n")
    }
}

/// The first step of the process, after the fork: leaves the daemon's session, takes `name` for `ps`, and listens. It must
/// still have the daemon's user, because the daemon gets the credentials of the process that called `listen`.
///
/// # Errors
/// If the process was not started by [`Resident::start`].
pub fn listen(name: &CStr) -> io::Result<(UnixListener, Ready)> {
    setsid()?;
    let socket = io::stdin().as_fd().try_clone_to_owned()?;
    let ready = Ready(ManuallyDrop::new(File::from(io::stdout().as_fd().try_clone_to_owned()?)));
    let null = File::options().read(true).write(true).open("/dev/null")?;
    dup2_stdin(&null)?;
    dup2_stdout(&null)?;
    prctl::set_name(name)?;
    nix::sys::socket::listen(&socket, Backlog::new(16)?)?;
    Ok((UnixListener::from(socket), ready))
}

#[cfg(test)]
mod tests;
