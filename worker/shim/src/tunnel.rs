//! `swarmd-shim --tunnel`: the process that carries this node's encrypted tunnel. Started by `swarmd`.
//!
//! Like a supervisor, it leaves the daemon's session. It then drops all privileges and executes the daemon's
//! commands from the socket that it was given ([`swarm_worker_network_wireguard::helper`]). The daemon sends
//! the tunnel's device and UDP socket over it, already open.

mod log;

use std::fs;
use std::io;
use std::os::unix::net::UnixListener;
use std::process::ExitCode;

use swarm_worker_network_wireguard::helper::{Ended, serve};
use swarm_worker_process::resident;
use tracing::{error, info};

use crate::seccomp;
use crate::sys;

/// First argument of `swarmd-shim` for this process.
pub const ARGUMENT: &str = "--tunnel";

/// System calls that the threads of this process use. All others are blocked: it opens no file, connects to
/// nothing and executes no program.
const CALLS: &[i64] = &[
    // packets and the daemon
    libc::SYS_read,
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_sendmsg,
    libc::SYS_recvmsg,
    libc::SYS_sendto,
    libc::SYS_recvfrom,
    libc::SYS_ppoll,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_poll,
    libc::SYS_accept4,
    libc::SYS_getsockname,
    libc::SYS_getsockopt,
    libc::SYS_setsockopt,
    libc::SYS_shutdown,
    libc::SYS_eventfd2,
    libc::SYS_close,
    libc::SYS_fcntl,
    libc::SYS_fstat,
    // memory
    libc::SYS_brk,
    libc::SYS_mmap,
    libc::SYS_munmap,
    libc::SYS_mremap,
    libc::SYS_mprotect,
    libc::SYS_madvise,
    // threads, time, random numbers
    libc::SYS_futex,
    libc::SYS_set_robust_list,
    libc::SYS_rseq,
    libc::SYS_sigaltstack,
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_restart_syscall,
    libc::SYS_sched_yield,
    libc::SYS_sched_getaffinity,
    libc::SYS_prctl,
    libc::SYS_gettid,
    libc::SYS_getpid,
    libc::SYS_geteuid,
    libc::SYS_tgkill,
    libc::SYS_clock_gettime,
    libc::SYS_clock_nanosleep,
    libc::SYS_nanosleep,
    libc::SYS_getrandom,
    // exit
    libc::SYS_exit,
    libc::SYS_exit_group,
];

/// Entry point. Standard input, output and error are those of a [`resident`].
pub fn main() -> ExitCode {
    sys::close_from(3);
    match sys::fork() {
        Ok(sys::Fork::Parent) => return ExitCode::SUCCESS,
        Ok(sys::Fork::Child) => {}
        Err(e) => {
            eprintln!("fork: {e}");
            return ExitCode::FAILURE;
        }
    }
    log::install();
    let listener = match begin() {
        Ok(listener) => listener,
        Err(e) => {
            eprintln!("start the tunnel process: {e}");
            return ExitCode::FAILURE;
        }
    };
    match serve(&listener) {
        Ok(Ended::Requested) => info!("tunnel process was stopped by the daemon"),
        Ok(Ended::Tunnel) => info!("tunnel has stopped: its device was removed, or it failed"),
        Err(e) => {
            error!(error = %e, "tunnel process failed");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

fn begin() -> io::Result<UnixListener> {
    let (listener, ready) = resident::listen(c"swarmd-tunnel")?;
    // If this is not allowed, the kernel is only more likely to kill this process when memory runs out.
    let _hardened = fs::write("/proc/self/oom_score_adj", "-999");
    give_up_rights()?;
    info!(program = env!("CARGO_PKG_VERSION"), "tunnel process started");
    ready.send()?;
    Ok(listener)
}

/// Drops all privileges: from here on, this process can only transfer data between open descriptors.
pub(crate) fn give_up_rights() -> io::Result<()> {
    let attempted = |what: &'static str| move |e: io::Error| io::Error::other(format!("{what}: {e}"));
    let whole = |option, value| sys::prctl(option, value);
    // Its memory contains keys.
    whole(libc::PR_SET_DUMPABLE, 0).map_err(attempted("disable core dumps"))?;
    whole(libc::PR_SET_NO_NEW_PRIVS, 1).map_err(attempted("set no_new_privs"))?;
    sys::set_capabilities(0).map_err(attempted("drop capabilities"))?;
    sys::install_filter(&seccomp::only(CALLS)).map_err(attempted("filter system calls"))
}
