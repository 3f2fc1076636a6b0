//! Connects a program in a task to this process's input and output.

use std::cell::Cell;
use std::time::Duration;

use futures::stream;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_proto::v1::exec_request::Message as Input;
use swarm_proto::v1::exec_response::Message as Output;
use swarm_proto::v1::{ExecRequest, ExecStart, TerminalSize};
use tokio::signal::unix::{Signal, SignalKind};
use tokio::sync::mpsc;
use tonic::Status;

use super::Exec;
use crate::detach_keys::DetachKeys;
use crate::signal::{Interrupts, listen};
use crate::task::RunningTask;
use crate::terminal::{self, Raw};

/// Maximum number of messages that wait for the network. While a program reads slowly, this process reads no further
/// input.
const WINDOW: usize = 4;
/// Time limit for the node to end the call after the user has detached.
const GOODBYE: Duration = Duration::from_secs(1);

/// Options for the input and output of a program.
struct Session {
    /// Sends standard input to the program.
    is_interactive: bool,
    has_terminal: bool,
    detach_keys: DetachKeys,
}

/// Runs a program and returns its exit code.
pub(super) async fn run(client: &Client, task: &RunningTask, exec: Exec) -> Outcome<i32> {
    let (is_interactive, has_terminal) = (exec.has_input(), exec.has_terminal && !exec.is_detached);
    let session = Session { is_interactive, has_terminal, detach_keys: exec.detach_keys };
    let start = ExecStart {
        task_id: task.id.clone(),
        args: exec.command,
        env: exec.env,
        user: exec.user,
        dir: exec.dir,
        privileged: exec.is_privileged,
        tty: has_terminal.then(terminal::size).map(|(rows, columns)| TerminalSize { rows, columns }),
        detach: exec.is_detached,
        image: exec.image,
        attach: false,
    };
    let (requests, received) = mpsc::channel(WINDOW);
    // Never waits, because the channel is still empty.
    send(&requests, Input::Start(start)).await;
    let requests_stream = stream::unfold(received, async |mut received: mpsc::Receiver<ExecRequest>| {
        received.recv().await.map(|request| (request, received))
    });
    let mut api = client.node_api(&task.node);
    let answers = api.exec(requests_stream).await.map_err(|status| lost(task, status))?.into_inner();
    let raw = (session.has_terminal && session.is_interactive).then(Raw::new).transpose()?;
    let code = transfer(session, task, requests, answers).await;
    drop(raw);
    code
}

async fn send(requests: &mpsc::Sender<ExecRequest>, message: Input) -> bool {
    requests.send(ExecRequest { message: Some(message) }).await.is_ok()
}

async fn transfer(
    session: Session,
    task: &RunningTask,
    requests: mpsc::Sender<ExecRequest>,
    mut answers: tonic::Streaming<swarm_proto::v1::ExecResponse>,
) -> Outcome<i32> {
    let is_leaving = Cell::new(false);
    let typing = feed(session, requests, &is_leaving);
    tokio::pin!(typing);
    let mut is_typing = true;
    loop {
        let answer = tokio::select! {
            biased;
            answer = answers.message() => answer.map_err(|status| lost(task, status))?,
            end = &mut typing, if is_typing => match end? {
                End::Input => {
                    is_typing = false;
                    continue;
                }
                End::Detached => return Ok(0),
            },
        };
        match answer.and_then(|answer| answer.message) {
            Some(Output::Stdout(bytes)) => output::bytes(&bytes),
            Some(Output::Stderr(bytes)) => output::error_bytes(&bytes),
            Some(Output::ExitCode(code)) => return Ok(code),
            None if is_leaving.get() => return Ok(0),
            None => return Err(Failure::Refused(format!("{} ended without an exit code", task.name))),
        }
    }
}

/// Returns the error for a connection that broke before the program's exit code arrived.
fn lost(task: &RunningTask, status: Status) -> Failure {
    match Failure::from(status) {
        Failure::Refused(text) => Failure::Refused(format!("{} on {}: {text}", task.name, task.node_name)),
        other => other,
    }
}

enum End {
    Input,
    Detached,
}

/// Signals that are forwarded to the program instead of ending this process.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    window: Signal,
}

impl Signals {
    fn new() -> Outcome<Signals> {
        Ok(Signals {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            window: listen(SignalKind::window_change())?,
        })
    }

    /// Waits for the next signal and returns the message for the program.
    async fn next(&mut self, has_terminal: bool) -> Input {
        loop {
            tokio::select! {
                _ = self.interrupt.recv() => return Input::Signal(2),
                _ = self.terminate.recv() => return Input::Signal(15),
                _ = self.window.recv() => if has_terminal {
                    let (rows, columns) = terminal::size();
                    return Input::Size(TerminalSize { rows, columns });
                }
            }
        }
    }
}

/// Sends input and signals to the program.
async fn feed(
    session: Session,
    requests: mpsc::Sender<ExecRequest>,
    is_leaving: &Cell<bool>,
) -> Outcome<End> {
    let Session { is_interactive, has_terminal, mut detach_keys } = session;
    let mut signals = Signals::new()?;
    let mut stdin = is_interactive.then(terminal::input);
    let mut interrupts = Interrupts::default();
    if stdin.is_none() && !has_terminal {
        send(&requests, Input::StdinEnd(true)).await;
    }
    loop {
        let typed = async {
            match &mut stdin {
                Some(stdin) => stdin.recv().await,
                None => std::future::pending().await,
            }
        };
        let message = tokio::select! {
            message = signals.next(has_terminal) => message,
            typed = typed => match typed {
                Some(bytes) if has_terminal => match detach_keys.pass(&bytes) {
                    Some(bytes) => Input::Stdin(bytes.into()),
                    None => {
                        is_leaving.set(true);
                        send(&requests, Input::Detach(true)).await;
                        // The node ends the call when it has received the message.
                        tokio::time::sleep(GOODBYE).await;
                        return Ok(End::Detached);
                    }
                },
                Some(bytes) => Input::Stdin(bytes.into()),
                None => {
                    stdin = None;
                    Input::StdinEnd(true)
                }
            },
        };
        if message == Input::Signal(2) {
            interrupts.count()?;
        }
        if !send(&requests, message).await {
            return Ok(End::Input);
        }
    }
}
