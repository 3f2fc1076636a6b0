//! Runs a program in a container, connected to this process's input and output.

pub mod flags;
mod stream;

use serde_json::json;
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::{Failure, Outcome, exit_with};
use swarm_ctl_base::text_file;
use swarm_ctl_flags::env;

use super::attach::{FAILED, NOT_EXECUTABLE, code_of};
use super::detach_keys::DetachKeys;
use super::session::{End, Session, Signals};
use super::subject::Subject;
use super::terminal;

/// A program, and options for its input and output.
#[derive(Debug, Default)]
pub struct Exec {
    pub command: Vec<String>,
    /// Variables, as [`variables`] returns them.
    pub env: Vec<String>,
    pub user: String,
    pub dir: String,
    pub is_privileged: bool,
    /// Sends standard input to the program.
    pub is_interactive: bool,
    pub has_terminal: bool,
    /// Starts the program in the background.
    pub is_detached: bool,
    pub detach_keys: DetachKeys,
    /// Image that contains the program, if that is not the container's. Only for tasks.
    pub image: String,
}

impl Exec {
    fn has_input(&self) -> bool {
        self.is_interactive && !self.is_detached
    }
}

/// Returns the variables of these files, and then `pairs`. A name alone has the value of this process.
pub fn variables(files: &[String], pairs: &[String]) -> Outcome<Vec<String>> {
    let read = |path: &String| Ok::<_, Failure>((path.clone(), text_file::read(path.as_ref())?));
    let files = files.iter().map(read).collect::<Outcome<Vec<_>>>()?;
    env::merge(&files, pairs, &|name: &str| std::env::var(name).ok()).map_err(Failure::Usage)
}

/// Runs a program. Returns its exit code as an error unless that is 0.
pub async fn exec(subject: &Subject<'_>, exec: Exec) -> Outcome {
    terminal::check(exec.has_terminal, exec.has_input())?;
    match subject {
        Subject::Task(client, task) => exit_with(Box::pin(stream::run(client, task, exec)).await?),
        Subject::Container(api, name) => exit_with(Box::pin(in_container(api, name, exec)).await?),
    }
}

async fn in_container(api: &DockerApi, name: &str, exec: Exec) -> Outcome<i64> {
    let (is_interactive, has_terminal) = (exec.has_input(), exec.has_terminal);
    let mut create = json!({
        "AttachStdin": is_interactive, "AttachStdout": !exec.is_detached, "AttachStderr": !exec.is_detached,
        "Tty": has_terminal, "Env": exec.env, "Cmd": exec.command, "Privileged": exec.is_privileged, "User": exec.user,
        "WorkingDir": exec.dir, "DetachKeys": exec.detach_keys.text,
    });
    if has_terminal {
        let (rows, columns) = terminal::size();
        create["ConsoleSize"] = json!([rows, columns]);
    }
    let created = api.post(Route::new(&["containers", name, "exec"]), &create).await?;
    let id = created["Id"].as_str().unwrap_or_default();
    let start = Route::new(&["exec", id, "start"]);
    let body = json!({"Detach": exec.is_detached, "Tty": has_terminal});
    if exec.is_detached {
        return api.post(start, &body).await.map(|_| 0);
    }
    let connection = api.upgrade(start, &body).await.map_err(|failure| {
        let code = code_of(&failure.to_string());
        failure.with_code(if code == FAILED { NOT_EXECUTABLE } else { code })
    })?;
    let (program, signals, detach_keys) = (("exec", id), Signals::default(), exec.detach_keys);
    let session = Session { api, connection, program, has_terminal, is_interactive, signals, detach_keys };
    if session.run().await? == End::Detached {
        return Ok(0);
    }
    let about = api.get_raw(Route::new(&["exec", id, "json"])).await?;
    about["ExitCode"].as_i64().ok_or_else(|| Failure::Refused("the program's exit code is unknown".into()))
}
