//! Converts answers to text. Only this file writes to the terminal.
#![allow(clippy::print_stdout)]

pub mod difference;
pub mod human;
pub mod json;
pub mod listing;
pub mod message;
pub mod port;
pub mod pretty;
#[cfg(any(test, feature = "testing"))]
pub mod printed;
pub mod schedule;
pub mod table;
pub mod template;
#[cfg(test)]
mod tests;

pub use swarm_gateway_model::{inspect, network};

use std::io::{IsTerminal, Write};

/// Exit code after a write to a closed pipe, the same as for a program killed by SIGPIPE: 128 + SIGPIPE.
const CLOSED_PIPE: i32 = 141;

/// Writes to standard output. After an error, such as a closed pipe (`| head`) or a full disk, exits with a code that
/// scripts do not take for success. A terminal gets control characters escaped; scripts get values unchanged.
pub fn text(text: &str) {
    match is_terminal() {
        true => bytes(harmless(text).as_bytes()),
        false => bytes(text.as_bytes()),
    }
}

/// Writes a text with swarmctl's own escape sequences. The caller has escaped the values in it.
pub fn styled(text: &str) {
    bytes(text.as_bytes());
}

/// Writes a text like [`text`] in place of the terminal's content.
pub fn replace_screen(content: &str) {
    styled(&format!("\x1b[H\x1b[2J{}", harmless(content)));
}

/// Writes a line like [`text`].
pub fn line(line: &str) {
    text(&format!("{line}\n"));
}

/// Writes bytes like [`text`], but unchanged: the output of a container's program, or a file.
pub fn bytes(bytes: &[u8]) {
    #[cfg(any(test, feature = "testing"))]
    if printed::keep(false, bytes) {
        return;
    }
    let mut out = std::io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Ok(()) => {}
        Err(e) if e.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(CLOSED_PIPE),
        Err(e) => {
            error(&format!("write the output: {e}"));
            std::process::exit(1);
        }
    }
}

/// Writes a line to standard error. Ignores errors, which could not be reported anywhere.
pub fn note(line: &str) {
    if !message::send_text("note", line) {
        error_bytes(format!("{}\n", harmless(line)).as_bytes());
    }
}

/// Escapes control characters, because names from outside (a file in an archive, an image) could contain terminal
/// escape sequences.
pub fn harmless(text: &str) -> String {
    escape(text, &['\n', '\t'])
}

/// Escapes like [`harmless`], and also line ends and tabs, with which a value could forge rows and columns.
pub fn one_line(text: &str) -> String {
    escape(text, &[])
}

/// True for the Unicode embeddings, overrides and isolates, which reorder the rest of a line.
fn is_bidi_control(c: char) -> bool {
    matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape(text: &str, kept: &[char]) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match (c.is_control() || is_bidi_control(c)) && !kept.contains(&c) {
            true => out.extend(c.escape_default()),
            false => out.push(c),
        }
    }
    out
}

/// Prints an error.
pub fn error(text: &str) {
    if !message::send_text("error", text) {
        note(&format!("Error: {text}"));
    }
}

/// Prints warnings.
pub fn warnings(texts: &[String]) {
    for text in texts {
        if !message::send_text("warning", text) {
            note(&format!("Warning: {text}"));
        }
    }
}

/// Warnings that a command can receive several times, as before and after a rollout.
#[derive(Debug, Default)]
pub struct Printed(std::sync::Mutex<std::collections::BTreeSet<String>>);

impl Printed {
    /// Prints the warnings that are new.
    pub fn print(&self, texts: &[String]) {
        let mut printed = swarm_sys::lock(&self.0);
        warnings(&Vec::from_iter(texts.iter().filter(|&text| printed.insert(text.clone())).cloned()));
    }
}

/// Shows the progress of a long step in the last line of the terminal, instead of the previous one. An empty text removes
/// it.
pub fn progress(text: &str) {
    if std::io::stderr().is_terminal() {
        error_bytes(format!("\r\x1b[K{}", one_line(text)).as_bytes());
    }
}

/// True if standard output is a terminal.
pub fn is_terminal() -> bool {
    std::io::stdout().is_terminal()
}

/// Writes bytes to standard error without escaping them.
pub fn error_bytes(bytes: &[u8]) {
    #[cfg(any(test, feature = "testing"))]
    if printed::keep(true, bytes) {
        return;
    }
    let mut err = std::io::stderr().lock();
    let _told = err.write_all(bytes).is_ok();
}
