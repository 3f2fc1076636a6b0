//! `swarmd-shim --thaw FILE…`: thaws containers if the daemon ends or hangs while it has frozen them for a snapshot.
//!
//! The files are their `cgroup.freeze`. The daemon holds the pipe of the standard input open, and kills this process when it has
//! thawed them itself.

use std::io;
use std::os::fd::AsFd;
use std::process::ExitCode;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};

/// First argument of `swarmd-shim` for this.
pub const ARGUMENT: &str = "--thaw";
/// Time in milliseconds after which the containers are thawed, although the daemon has not ended.
pub const LIMIT_MS: u16 = 15_000;

/// Entry point.
pub fn main() -> ExitCode {
    let input = io::stdin();
    while poll(&mut [PollFd::new(input.as_fd(), PollFlags::POLLIN)], LIMIT_MS) == Err(Errno::EINTR) {}
    for file in std::env::args_os().skip(2) {
        // The container has ended, or the next daemon tries again.
        let _thawed = std::fs::write(file, "0");
    }
    ExitCode::SUCCESS
}
