//! Runs the commands of pages, and passes on their output.

use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader};
use tokio::process::Child;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Status;

use crate::limit::{Slot, Slots};

/// Most commands at a time, of all tabs.
const MOST_PROCESSES: usize = 32;
/// The same for one user and all users of a team.
pub(crate) const MOST_OF_TEAM: (usize, usize) = (12, 48);

/// The running commands. They belong to the server, so that closing a tab does not interrupt the move of a volume.
#[derive(Default)]
pub(crate) struct Processes {
    tasks: Mutex<JoinSet<()>>,
    slots: Slots,
}

impl Processes {
    /// Returns the permission for one command of a user.
    pub(crate) fn reserve(&self, user: &str, is_of_team: bool) -> Result<Slot, Status> {
        let (most, most_of_all) = if is_of_team { MOST_OF_TEAM } else { (MOST_PROCESSES, MOST_PROCESSES) };
        let slot = self.slots.take(user, most, most_of_all);
        slot.ok_or_else(|| Status::resource_exhausted("too many commands are still running: try again later"))
    }

    /// Starts a command with this standard input. The receiver gets `{"output": LINE}` for standard output, the objects that `swarmctl` writes to standard
    /// error (`{"note": LINE}` for other lines), and last `{"code": EXIT_CODE}`. `only_reads`: the command is killed when the receiver is dropped.
    /// `held` is dropped when the command has ended.
    pub(crate) fn start(
        &self,
        command: Command,
        input: Vec<u8>,
        only_reads: bool,
        held: impl Send + 'static,
    ) -> Result<mpsc::Receiver<Value>, Status> {
        let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        while tasks.try_join_next().is_some() {}
        let mut command = tokio::process::Command::from(command);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let child = command.spawn().map_err(|e| Status::internal(format!("start swarmctl: {e}")))?;
        let (sender, receiver) = mpsc::channel(64);
        tasks.spawn(async move {
            tokio::select! {
                () = follow(child, input, &sender) => {}
                () = sender.closed(), if only_reads => {}
            }
            drop(held);
        });
        Ok(receiver)
    }

    /// Waits for the running commands.
    pub(crate) async fn finish(&self) {
        let tasks = std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        tasks.join_all().await;
    }
}

async fn follow(mut child: Child, input: Vec<u8>, sender: &mpsc::Sender<Value>) {
    let (output, notes) = (child.stdout.take(), child.stderr.take());
    let mut pipe = child.stdin.take();
    // A command that does not read its input reports why.
    let write = async move { pipe.as_mut()?.write_all(&input).await.ok() };
    let of_output = |line: &str| json!({ "output": line });
    let of_error = |line: &str| {
        serde_json::from_str(line).ok().filter(Value::is_object).unwrap_or_else(|| json!({ "note": line }))
    };
    tokio::join!(write, send_lines(of_output, output, sender), send_lines(of_error, notes, sender));
    let code = child.wait().await.ok().and_then(|status| status.code());
    // Without a code, a signal has ended it.
    sender.send(json!({ "code": code.unwrap_or(-1) })).await.ok();
}

/// Reads to the end even if the page has gone, because a closed pipe would end the command.
async fn send_lines(
    message: fn(&str) -> Value,
    pipe: Option<impl AsyncRead + Unpin>,
    sender: &mpsc::Sender<Value>,
) {
    let Some(pipe) = pipe else { return };
    let mut lines = BufReader::new(pipe).split(b'\n');
    while let Ok(Some(line)) = lines.next_segment().await {
        sender.send(message(&String::from_utf8_lossy(&line))).await.ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[tokio::test]
    async fn lines_arrive_before_the_exit_code() {
        let processes = Processes::default();
        let mut messages = processes
            .start(shell(r#"printf '{"warning":"a"}\nno \377' >&2; exit 3"#), Vec::new(), false, ())
            .unwrap();
        assert_eq!(messages.recv().await, Some(json!({ "warning": "a" })));
        assert_eq!(messages.recv().await, Some(json!({ "note": "no \u{fffd}" })));
        assert_eq!(messages.recv().await, Some(json!({ "code": 3 })));
    }

    #[tokio::test]
    async fn a_command_gets_more_input_than_a_pipe_holds_and_its_end() {
        let processes = Processes::default();
        let mut messages = processes.start(shell("wc -c"), vec![0; 1 << 20], false, ()).unwrap();
        assert_eq!(messages.recv().await, Some(json!({ "output": "1048576" })));
    }

    #[tokio::test]
    async fn a_change_outlives_its_page_and_a_dry_run_does_not() {
        let (processes, folder) = (Processes::default(), tempfile::tempdir().unwrap());
        let done = folder.path().join("done");
        // More than a pipe holds.
        drop(
            processes
                .start(shell(&format!("seq 30000 && touch {}", done.display())), Vec::new(), false, ())
                .unwrap(),
        );
        drop(processes.start(shell("exec sleep 1000"), Vec::new(), true, ()).unwrap());
        tokio::time::timeout(std::time::Duration::from_secs(60), processes.finish()).await.unwrap();
        assert!(done.exists());
    }
}
