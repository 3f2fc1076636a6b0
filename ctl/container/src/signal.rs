//! Signals of this process that are passed on to a program.

use swarm_ctl_base::error::{Failure, Outcome};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Number of interrupts that are sent to a program. The next one ends this process.
const MOST_INTERRUPTS: u32 = 2;

/// Catches a signal from now on.
pub(crate) fn listen(kind: SignalKind) -> Outcome<Signal> {
    signal(kind).map_err(|e| Failure::io("listen for signals", &e))
}

/// Counts interrupts, so that Ctrl-C ends the command even if the program ignores it.
#[derive(Default)]
pub(crate) struct Interrupts(u32);

impl Interrupts {
    /// Counts one more. Returns the exit code of an interrupted process after too many.
    pub(crate) fn count(&mut self) -> Outcome {
        self.0 += 1;
        if self.0 > MOST_INTERRUPTS { Err(Failure::Exit(130)) } else { Ok(()) }
    }
}
