//! Runs a program in a task's container: the requests contain its input, the responses its output.

use futures::StreamExt;
use swarm_proto::v1;
use swarm_worker_executor::{ExecInput, ExecOutput, ExecStart, Executor, LogStream};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};
use v1::exec_request::Message as Input;
use v1::exec_response::Message as Output;

use super::{Answers, status, task};

pub(super) async fn run(
    executor: &dyn Executor,
    mut requests: Streaming<v1::ExecRequest>,
) -> Result<Answers<v1::ExecResponse>, Status> {
    let Some(Input::Start(start)) = requests.message().await?.and_then(|first| first.message) else {
        return Err(Status::invalid_argument("the first message must specify the command"));
    };
    let session = executor.exec(task(&start.task_id)?, start_in(start)).await.map_err(status)?;
    let (input, mut output) = (session.input, session.output);
    Ok(Box::pin(async_stream::stream! {
        let fed = feed(requests, input);
        tokio::pin!(fed);
        let mut is_fed = false;
        loop {
            tokio::select! {
                end = &mut fed, if !is_fed => match end {
                    End::Input => is_fed = true,
                    End::Detached(input) => {
                        // The caller has disconnected; the program continues and ends by itself.
                        #[allow(clippy::disallowed_methods)]
                        tokio::spawn(async move {
                            let _open = input;
                            while output.next().await.is_some() {}
                        });
                        return;
                    }
                },
                piece = output.next() => match piece {
                    Some(piece) => yield piece.map(output_out).map_err(status),
                    None => return,
                },
            }
        }
    }))
}

fn size(size: v1::TerminalSize) -> (u16, u16) {
    let short = |n: u32| u16::try_from(n).unwrap_or(u16::MAX);
    (short(size.rows), short(size.columns))
}

fn start_in(start: v1::ExecStart) -> ExecStart {
    ExecStart {
        args: start.args,
        env: start.env,
        user: start.user,
        dir: start.dir,
        privileged: start.privileged,
        tty: start.tty.map(size),
        detach: start.detach,
        image: start.image,
        attach: start.attach,
    }
}

/// End of a caller's input.
enum End {
    /// The input has ended, or the program reads no more.
    Input,
    /// The program continues without the caller.
    Detached(mpsc::Sender<ExecInput>),
}

/// Forwards the caller's input to the program.
async fn feed(mut requests: Streaming<v1::ExecRequest>, input: mpsc::Sender<ExecInput>) -> End {
    while let Ok(Some(request)) = requests.message().await {
        let next = match request.message {
            Some(Input::Stdin(bytes)) => ExecInput::Stdin(bytes),
            Some(Input::Size(window)) => {
                let (rows, columns) = size(window);
                ExecInput::Size(rows, columns)
            }
            Some(Input::Signal(signal)) => ExecInput::Signal(i32::try_from(signal).unwrap_or(0)),
            Some(Input::StdinEnd(_)) => ExecInput::End,
            Some(Input::Detach(_)) => return End::Detached(input),
            Some(Input::Start(_)) | None => continue,
        };
        if input.send(next).await.is_err() {
            break;
        }
    }
    End::Input
}

fn output_out(output: ExecOutput) -> v1::ExecResponse {
    let message = match output {
        ExecOutput::Output(LogStream::Stdout, bytes) => Output::Stdout(bytes),
        ExecOutput::Output(LogStream::Stderr, bytes) => Output::Stderr(bytes),
        ExecOutput::Exit(code) => Output::ExitCode(code),
    };
    v1::ExecResponse { message: Some(message) }
}
