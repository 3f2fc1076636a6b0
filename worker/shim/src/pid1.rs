//! First process of a container with an init, as with Docker's `--init`: the program runs as its child.
//!
//! It forwards signals to the program, reaps orphaned processes, and ends together with the program, with its
//! exit code. A program that is the first process itself has to do all this, and the kernel discards signals
//! for which it has no handler.

use std::io;

use crate::sys;

/// Signal from the init to its child. It has the lowest number, so the child consumes no other pending signal before it.
const READY: i32 = libc::SIGHUP;

/// Forks. The parent keeps its pid; the child gets `None` and becomes the program.
pub(crate) fn split() -> io::Result<Option<i32>> {
    // Blocked before the fork, so that no signal is lost.
    sys::block_signals();
    let program = sys::split()?;
    if program.is_none() {
        sys::reset_signals();
    }
    Ok(program)
}

/// Like [`split`], but the child waits until [`run`] has set the init up: the program may open `/proc/1/fd/1` immediately.
pub(crate) fn split_and_wait() -> io::Result<Option<i32>> {
    sys::block_signals();
    let program = sys::split()?;
    if program.is_none() {
        while sys::next_signal() != READY {}
        sys::reset_signals();
    }
    Ok(program)
}

/// Forwards signals and reaps processes until the program ends.
pub(crate) fn run(program: i32) -> ! {
    // `execve` drops the capabilities of users other than root. This process executes no program, so it drops
    // them here.
    if !nix::unistd::geteuid().is_root() {
        let _dropped = sys::set_capabilities(0);
    }
    // Allow programs of the container to open `/proc/1/fd/1`, through which they write to the log.
    let _shown = sys::prctl(libc::PR_SET_DUMPABLE, 1);
    // Name of the process in the container's `ps`.
    let _named = nix::sys::prctl::set_name(c"init");
    sys::signal(program, READY);
    loop {
        match sys::next_signal() {
            libc::SIGCHLD => {
                while let Some((child, code)) = sys::collect() {
                    if child == program {
                        sys::leave(code);
                    }
                }
            }
            signal => sys::signal(program, signal),
        }
    }
}
