//! The user's terminal in raw mode, which sends every key to the program at once.

use std::io::{IsTerminal, Read};

use nix::sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use swarm_ctl_base::error::{Failure, Outcome};
use tokio::sync::mpsc;

/// Keeps the terminal in raw mode until dropped.
pub(crate) struct Raw(Termios);

impl Raw {
    pub(crate) fn new() -> Outcome<Raw> {
        let stdin = std::io::stdin();
        let fail = |e: nix::Error| Failure::io("set up the terminal", &e.into());
        let before = tcgetattr(&stdin).map_err(fail)?;
        let mut raw = before.clone();
        cfmakeraw(&mut raw);
        tcsetattr(&stdin, SetArg::TCSANOW, &raw).map_err(fail)?;
        Ok(Raw(before))
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        // Fails only if the terminal was closed.
        let _gone = tcsetattr(std::io::stdin(), SetArg::TCSADRAIN, &self.0);
    }
}

/// True if standard input is a terminal.
pub fn is_there() -> bool {
    std::io::stdin().is_terminal()
}

/// Refuses input that is no terminal for a program that has one, with Docker's message.
pub fn check(has_terminal: bool, is_interactive: bool) -> Outcome {
    match has_terminal && is_interactive && !is_there() {
        true => Err(Failure::Program(1, "the input device is not a TTY".into())),
        false => Ok(()),
    }
}

/// Returns the rows and columns of the terminal.
pub(crate) fn size() -> (u32, u32) {
    let size = terminal_size::terminal_size_of(std::io::stdout())
        .or_else(|| terminal_size::terminal_size_of(std::io::stdin()));
    size.map_or((24, 80), |(width, height)| (height.0.into(), width.0.into()))
}

/// Returns the bytes of standard input. A separate thread reads them, because a blocking read would delay the end of
/// the process.
pub(crate) fn input() -> mpsc::Receiver<Vec<u8>> {
    const PIECE: usize = 32 << 10;
    let (sender, receiver) = mpsc::channel(4);
    std::thread::spawn(move || {
        let mut stdin = std::io::stdin().lock();
        let mut buffer = vec![0; PIECE];
        while let Ok(length @ 1..) = stdin.read(&mut buffer) {
            if sender.blocking_send(buffer[..length].to_vec()).is_err() {
                return;
            }
        }
    });
    receiver
}
