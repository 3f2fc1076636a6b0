//! Questions to the user on the terminal.

use std::io::{IsTerminal, Read};

use nix::sys::signal::{Signal, raise};
use nix::sys::termios::{LocalFlags, SetArg, SpecialCharacterIndices, tcgetattr, tcsetattr};

use crate::error::{Failure, Outcome};
use crate::output;

/// Character of Ctrl-C.
const INTERRUPT: u8 = 3;

/// Reads a line that answers a question.
pub fn ask(question: &str) -> Outcome<String> {
    output::error_bytes(question.as_bytes());
    let mut line = Vec::new();
    for byte in std::io::stdin().lock().bytes() {
        line.push(byte.map_err(|e| Failure::io("read the answer", &e))?);
        if matches!(line.last(), Some(&(b'\n' | INTERRUPT))) {
            break;
        }
    }
    let line = String::from_utf8(line).map_err(|_| Failure::Refused("the answer is not UTF-8".into()))?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Requests a password on the terminal; `None` if there is no terminal.
pub fn hidden(question: &str) -> Option<Outcome<String>> {
    std::io::stdin().is_terminal().then(|| unseen(|| ask(question)))
}

/// Reads an answer with the terminal's echo switched off.
pub fn unseen(ask: impl FnOnce() -> Outcome<String>) -> Outcome<String> {
    let terminal = std::io::stdin();
    let failed = |e: nix::Error| Failure::io("disable terminal echo", &e.into());
    let before = tcgetattr(&terminal).map_err(failed)?;
    let mut quiet = before.clone();
    quiet.local_flags.remove(LocalFlags::ECHO | LocalFlags::ISIG);
    // Ctrl-C ends the answer, because its signal would end the program before the echo is back.
    quiet.control_chars[SpecialCharacterIndices::VEOL as usize] = INTERRUPT;
    tcsetattr(&terminal, SetArg::TCSANOW, &quiet).map_err(failed)?;
    let answer = ask();
    let restored = tcsetattr(&terminal, SetArg::TCSANOW, &before).map_err(failed);
    output::error_bytes(b"\n");
    if answer.as_ref().is_ok_and(|answer| answer.as_bytes().ends_with(&[INTERRUPT])) {
        let _ends = raise(Signal::SIGINT);
    }
    restored.and(answer)
}
