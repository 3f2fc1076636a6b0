//! Connects a program's input and output with those of this process, over a raw connection of Docker's API.

use std::cell::Cell;

use futures::future::select_all;
use serde_json::Value;
use swarm_ctl_base::docker_api::{self, DockerApi, Frames, Route};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::signal::unix::{Signal, SignalKind};

use super::detach_keys::DetachKeys;
use super::signal::{Interrupts, listen};
use super::terminal::{self, Raw};

const PIECE_BYTES: usize = 32 << 10;

/// Signals that are passed on to a container's program.
const SIGNALS: [(&str, SignalKind); 6] = [
    ("HUP", SignalKind::hangup()),
    ("INT", SignalKind::interrupt()),
    ("QUIT", SignalKind::quit()),
    ("TERM", SignalKind::terminate()),
    ("USR1", SignalKind::user_defined1()),
    ("USR2", SignalKind::user_defined2()),
];

/// A connected program.
pub(crate) struct Session<'a> {
    pub(crate) api: &'a DockerApi,
    pub(crate) connection: docker_api::Raw,
    /// `containers` or `exec`, and the program's id there.
    pub(crate) program: (&'static str, &'a str),
    pub(crate) has_terminal: bool,
    /// Sends standard input to the program.
    pub(crate) is_interactive: bool,
    pub(crate) signals: Signals,
    pub(crate) detach_keys: DetachKeys,
}

/// Signals of this process that are passed on to a program.
#[derive(Default)]
pub(crate) struct Signals(Vec<(&'static str, Signal)>);

impl Signals {
    /// Catches the signals from now on. Called before the program starts: a signal that comes as soon as the program
    /// prints something would otherwise end this process alone.
    pub(crate) fn catch() -> Outcome<Signals> {
        let caught = SIGNALS.iter().map(|(name, kind)| Ok((*name, listen(*kind)?)));
        caught.collect::<Outcome<_>>().map(Signals)
    }

    async fn next(&mut self) -> &'static str {
        if self.0.is_empty() {
            return std::future::pending().await;
        }
        let each = self.0.iter_mut().map(|(name, signal)| {
            Box::pin(async move {
                signal.recv().await;
                *name
            })
        });
        select_all(each).await.0
    }
}

/// Reason why a session ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The program closed its output.
    Output,
    /// The user disconnected with the key sequence. The program goes on.
    Detached,
}

impl Session<'_> {
    /// Transfers input and output until the program closes its output, or the user disconnects.
    pub(crate) async fn run(self) -> Outcome<End> {
        let Session { api, connection, program, has_terminal, is_interactive, signals, detach_keys } = self;
        let raw = (has_terminal && is_interactive).then(Raw::new).transpose()?;
        let is_leaving = Cell::new(false);
        let (from_program, to_program) = tokio::io::split(connection);
        let keys = has_terminal.then_some(detach_keys);
        let ended = tokio::select! {
            ended = print(from_program, has_terminal) => ended,
            // Neither returns without an error.
            ended = feed(to_program, is_interactive, keys, &is_leaving) => ended,
            ended = forward(api, program, has_terminal, signals) => ended,
        };
        drop(raw);
        ended?;
        Ok(if is_leaving.get() { End::Detached } else { End::Output })
    }
}

/// Prints the program's output until it ends.
async fn print(mut from_program: impl AsyncRead + Unpin, has_terminal: bool) -> Outcome {
    let (mut buffer, mut frames) = (vec![0; PIECE_BYTES], Frames::default());
    loop {
        let length = match from_program.read(&mut buffer).await {
            Ok(0) => return Ok(()),
            Ok(length) => length,
            Err(e) => return Err(Failure::io("read the program's output", &e)),
        };
        if has_terminal {
            output::bytes(&buffer[..length]);
            continue;
        }
        frames.add(&buffer[..length]);
        while let Some((is_error, bytes)) = frames.pop() {
            if is_error { output::error_bytes(&bytes) } else { output::bytes(&bytes) }
        }
    }
}

/// Sends standard input to the program. Sets `is_leaving` when the key sequence is complete: the daemon, which gets the
/// same keys, then closes the connection.
async fn feed(
    mut to_program: impl AsyncWrite + Unpin,
    is_interactive: bool,
    mut keys: Option<DetachKeys>,
    is_leaving: &Cell<bool>,
) -> Outcome {
    if is_interactive {
        let mut input = terminal::input();
        while let Some(typed) = input.recv().await {
            if keys.as_mut().is_some_and(|keys| keys.pass(&typed).is_none()) {
                is_leaving.set(true);
            }
            // Fails if the program has ended, whose output ends then too.
            if to_program.write_all(&typed).await.is_err() {
                break;
            }
        }
        let _ended = to_program.shutdown().await;
    }
    std::future::pending().await
}

/// Sends the size of the terminal, and the signals that this process gets.
async fn forward(
    api: &DockerApi,
    program: (&'static str, &str),
    has_terminal: bool,
    mut signals: Signals,
) -> Outcome {
    let mut window = listen(SignalKind::window_change())?;
    if has_terminal {
        resize(api, program).await;
    }
    let mut interrupts = Interrupts::default();
    loop {
        tokio::select! {
            _ = window.recv(), if has_terminal => resize(api, program).await,
            name = signals.next() => {
                if name == "INT" {
                    interrupts.count()?;
                }
                let route = Route::new(&[program.0, program.1, "kill"]).with("signal", name);
                // Fails if the program has just ended.
                let _ended = api.post(route, &Value::Null).await;
            }
        }
    }
}

/// Gives the program's terminal the size of the user's. Ignores errors: the program may not have started yet, or have
/// ended.
async fn resize(api: &DockerApi, (kind, id): (&'static str, &str)) {
    let (rows, columns) = terminal::size();
    let route = Route::new(&[kind, id, "resize"]).with("h", rows).with("w", columns);
    let _unsized = api.post(route, &Value::Null).await;
}
