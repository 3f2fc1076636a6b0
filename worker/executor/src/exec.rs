//! Programs that users start in the container of a task ([`Executor::exec`](super::Executor::exec)).

use bytes::Bytes;
use futures::stream::BoxStream;

use super::{ExecError, LogStream};

/// Program to start in a task's container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExecStart {
    /// Program and arguments.
    pub args: Vec<String>,
    /// Variables `NAME=value`, in addition to the container's.
    pub env: Vec<String>,
    /// User as `user[:group]`; empty: the container's.
    pub user: String,
    /// Working directory; empty: the container's.
    pub dir: String,
    /// True to give the program all capabilities.
    pub privileged: bool,
    /// Rows and columns of its terminal; `None`: no terminal.
    pub tty: Option<(u16, u16)>,
    /// True if the program continues without a reader of its output. For the caller, it has ended once it runs.
    pub detach: bool,
    /// Image whose files the program sees instead of the container's; empty: the container's.
    pub image: String,
    /// True to start no program, but to attach to the input and output of the container's own once it runs.
    pub attach: bool,
}

/// Input for a program that was started with [`Executor::exec`](super::Executor::exec).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExecInput {
    /// Data for its standard input.
    Stdin(Bytes),
    /// End of its standard input.
    End,
    /// New size of its terminal, in rows and columns.
    Size(u16, u16),
    /// Signal to send, by number.
    Signal(i32),
}

/// Output of a program that was started with [`Executor::exec`](super::Executor::exec).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExecOutput {
    /// Data from standard output or standard error.
    Output(LogStream, Bytes),
    /// Exit code; 128 + signal if a signal ended the program. Always the last message.
    Exit(i32),
}

/// Program that runs in a task's container. Dropping the output ends it.
pub struct ExecSession {
    /// Queue for its input. Dropping it ends the input.
    pub input: tokio::sync::mpsc::Sender<ExecInput>,
    /// Output of the program, then its exit code.
    pub output: BoxStream<'static, Result<ExecOutput, ExecError>>,
}
