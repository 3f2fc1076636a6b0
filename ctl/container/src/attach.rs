//! Starts the program of a container of the called node, and connects this process to it.

use http::Method;
use serde_json::Value;
use swarm_ctl_base::docker_api::{DockerApi, Route, empty, objects, request};
use swarm_ctl_base::error::{Failure, Outcome, exit_with};
use swarm_ctl_flags::standalone::Attached;

use super::detach_keys::DetachKeys;
use super::session::{End, Session, Signals};
use super::terminal;

/// Exit codes for a container that could not be started.
pub const FAILED: u8 = 125;
pub(crate) const NOT_EXECUTABLE: u8 = 126;
const NO_PROGRAM: u8 = 127;

/// Connects to the program of a container that exists. Returns its exit code as an error unless that is 0.
pub async fn connect(
    api: &DockerApi,
    container: &str,
    has_input: bool,
    has_signals: bool,
    keys: DetachKeys,
    start: Start,
) -> Outcome {
    let about = api.get_raw(Route::new(&["containers", container, "json"])).await?;
    let is = |place: &str| about.pointer(place).and_then(Value::as_bool).unwrap_or_default();
    if start == Start::No && !is("/State/Running") {
        return Err(Failure::Refused("You cannot attach to a stopped container, start it first".into()));
    }
    let has_terminal = is("/Config/Tty");
    let stdin = has_input && is("/Config/OpenStdin");
    terminal::check(has_terminal, stdin)?;
    let program = Program {
        id: about["Id"].as_str().unwrap_or(container),
        has_terminal,
        is_removed: is("/HostConfig/AutoRemove"),
        attached: Attached { stdin, stdout: true, stderr: true },
        has_signals,
    };
    let start = if is("/State/Running") { Start::No } else { start };
    program.run(api, keys, start).await
}

/// A container that is started while this process is connected to it.
pub struct Program<'a> {
    pub id: &'a str,
    pub has_terminal: bool,
    /// True if the container is removed when it ends.
    pub is_removed: bool,
    pub attached: Attached,
    pub has_signals: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// The container was just created.
    New,
    /// The container exists, and runs perhaps.
    Again,
    /// The container runs already.
    No,
}

impl Program<'_> {
    /// Connects to the container, starts it, and waits for its end. Returns its exit code as an error unless that is 0.
    pub async fn run(self, api: &DockerApi, keys: DetachKeys, start: Start) -> Outcome {
        let route = Route::new(&["containers", self.id, "attach"])
            .with("stream", 1)
            .when("stdin", self.attached.stdin)
            .when("stdout", self.attached.stdout)
            .when("stderr", self.attached.stderr)
            .with("detachKeys", &keys.text);
        let connection = api.upgrade(route, &Value::Null).await?;
        let condition = match (self.is_removed, start) {
            (true, _) => "removed",
            (false, Start::No) => "not-running",
            (false, _) => "next-exit",
        };
        let route = Route::new(&["containers", self.id, "wait"]).with("condition", condition);
        // The daemon answers as soon as it waits, so the end of a short program is not missed.
        let waiting = api.send(request(Method::POST, route, empty())).await?;
        // A terminal sends its keys to the program, and the program's terminal makes signals of them.
        let has_signals = self.has_signals && !self.has_terminal;
        let signals = if has_signals { Signals::catch()? } else { Signals::default() };
        if start != Start::No {
            self::start(api, self.id).await?;
        }
        let session = Session {
            api,
            connection,
            program: ("containers", self.id),
            has_terminal: self.has_terminal,
            is_interactive: self.attached.stdin,
            signals,
            detach_keys: keys,
        };
        if session.run().await? == End::Detached {
            return Ok(());
        }
        let mut code = None;
        objects(waiting, |end| {
            code = end["StatusCode"].as_i64();
            Ok(())
        })
        .await?;
        match code {
            Some(code) => exit_with(code),
            None => Err(Failure::Refused(format!("the exit status of container {} is unknown", self.id))),
        }
    }
}

/// Starts a container. The exit code of an error shows the reason to scripts.
pub async fn start(api: &DockerApi, id: &str) -> Outcome {
    let started = api.post(Route::new(&["containers", id, "start"]), &Value::Null).await;
    started.map(drop).map_err(|failure| {
        let code = code_of(&failure.to_string());
        failure.with_code(code)
    })
}

/// Returns the exit code for an error, by the same words as Docker's client.
pub(crate) fn code_of(text: &str) -> u8 {
    let has = |words: &[&str]| words.iter().any(|word| text.to_ascii_lowercase().contains(word));
    if has(&["executable file not found", "no such file or directory"]) {
        NO_PROGRAM
    } else if has(&["permission denied", "is a directory"]) {
        NOT_EXECUTABLE
    } else {
        FAILED
    }
}

#[cfg(test)]
mod tests {
    use super::code_of;

    #[test]
    fn a_start_that_fails_has_a_code_for_its_reason() {
        for (text, code) in [
            ("exec: \"nope\": executable file not found in $PATH", 127),
            ("run /etc: Permission denied", 126),
            ("port 80 is in use", 125),
        ] {
            assert_eq!(code_of(text), code, "{text}");
        }
    }
}
