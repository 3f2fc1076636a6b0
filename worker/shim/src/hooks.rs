//! Runs the hooks of a container, as in the OCI runtime specification. Containers with GPUs have some: NVIDIA's make links
//! to the libraries of the driver, and list them in the cache of the dynamic linker.
//!
//! The supervisor runs those for the namespaces of the host, and the first process the others. When the container's
//! files are ready, the first process waits for the supervisor, see [`Turn`].

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::memfd::{MFdFlags, memfd_create};
use serde_json::json;
use swarm_sys::process::pidfd_open;

use crate::bundle::Bundle;
use crate::config::{ContainerConfig, Hook, Stage};
use crate::exec::DEFAULT_PATH;
use crate::host_root::HostRoot;
use crate::record::StartFailure;
use crate::sys;

/// Version of the OCI runtime specification that state and bundle follow.
const OCI_VERSION: &str = "1.2.0";
/// Most bytes of a hook's output that an error contains.
const LAST_WORDS: usize = 500;

/// State of the container that a hook reads from its standard input.
struct State<'a> {
    id: &'a str,
    status: &'static str,
    /// First process of the container, in the PID namespace of the hook; 0: none.
    pid: i32,
    bundle: PathBuf,
}

impl State<'_> {
    fn to_json(&self) -> String {
        let mut state = json!({
            "ociVersion": OCI_VERSION, "id": self.id, "status": self.status, "bundle": self.bundle,
        });
        if self.pid > 0 {
            state["pid"] = self.pid.into();
        }
        state.to_string()
    }
}

/// Writes the bundle that hooks read, if the container has hooks.
pub(crate) fn write_bundle(bundle: &Bundle, config: &ContainerConfig) -> io::Result<()> {
    if config.hooks.is_empty() {
        return Ok(());
    }
    let root = Path::new("..").join(bundle.rootfs().file_name().unwrap_or_default());
    let cwd = if config.cwd.is_empty() { "/" } else { &config.cwd };
    let text = json!({
        "ociVersion": OCI_VERSION, "root": {"path": root, "readonly": config.read_only},
        "process": {"args": config.args, "env": config.env, "cwd": cwd, "terminal": config.tty},
    });
    fs::create_dir_all(bundle.oci())?;
    fs::write(bundle.oci().join("config.json"), text.to_string())
}

/// One end of the connection between supervisor and first process. A byte passes the turn on to the other one.
pub(crate) struct Turn(UnixStream);

impl Turn {
    /// Connects both, if the supervisor has hooks to run while the container is created.
    pub(crate) fn pair(config: &ContainerConfig) -> io::Result<(Option<Turn>, Option<Turn>)> {
        let is_early = |hook: &Hook| matches!(hook.stage, Stage::Prestart | Stage::CreateRuntime);
        if !config.hooks.iter().any(is_early) {
            return Ok((None, None));
        }
        let (ours, its) = UnixStream::pair()?;
        Ok((Some(Turn(ours)), Some(Turn(its))))
    }

    /// Runs the supervisor's hooks as soon as the container's files are ready.
    pub(crate) fn take(
        mut self,
        bundle: &Bundle,
        config: &ContainerConfig,
        pid: i32,
    ) -> Result<(), StartFailure> {
        let mut turn = [0];
        if self.0.read_exact(&mut turn).is_err() {
            return Ok(()); // the first process has failed, and reports that itself
        }
        // The container's files are mounted only in its mount namespace, where this path leads.
        let dir = bundle.oci();
        let seen =
            Path::new("/proc").join(pid.to_string()).join("root").join(dir.strip_prefix("/").unwrap_or(&dir));
        let state = State { id: &config.id, status: "creating", pid, bundle: seen };
        run_all(config, Stage::Prestart, &state)?;
        run_all(config, Stage::CreateRuntime, &state)?;
        // Fails only if the first process has ended, which the caller notices.
        let _passed = self.0.write_all(&turn);
        Ok(())
    }

    /// Lets the supervisor run its hooks, and waits for it.
    fn pass(mut self) -> Result<(), StartFailure> {
        let mut turn = [0];
        let passed = self.0.write_all(&turn).and_then(|()| self.0.read_exact(&mut turn));
        passed.map_err(|e| StartFailure::of("wait for hooks", &e))
    }
}

/// Copies the host's mounts, if hooks need them later.
pub(crate) fn open_host(config: &ContainerConfig) -> Result<Option<HostRoot>, StartFailure> {
    let needs_host =
        |hook: &Hook| matches!(hook.stage, Stage::Prestart | Stage::CreateRuntime | Stage::CreateContainer);
    let host = config.hooks.iter().any(needs_host).then(HostRoot::open).transpose();
    host.map_err(|e| StartFailure::of("open the host's root for hooks", &e))
}

/// Runs the hooks that change the container's files before its program starts. Called by the first process, when all
/// mounts are there and none is read-only or masked yet.
pub(crate) fn create(
    bundle: &Bundle,
    config: &ContainerConfig,
    host: Option<HostRoot>,
    turn: Option<Turn>,
) -> Result<(), StartFailure> {
    let Some(host) = host else { return Ok(()) };
    host.show(bundle, || {
        turn.map_or(Ok(()), Turn::pass)?;
        run_all(config, Stage::CreateContainer, &own_state(bundle, config, "creating"))
    })
}

/// Runs the hooks in the container, just before its program.
pub(crate) fn start(bundle: &Bundle, config: &ContainerConfig) -> Result<(), StartFailure> {
    run_all(config, Stage::StartContainer, &own_state(bundle, config, "created"))
}

/// Runs the hooks for a program that has just started.
pub(crate) fn started(bundle: &Bundle, config: &ContainerConfig, pid: i32) -> Result<(), StartFailure> {
    let state = State { id: &config.id, status: "running", pid, bundle: bundle.oci() };
    run_all(config, Stage::Poststart, &state)
}

/// Runs the hooks for a container that has ended. Failures only get into the supervisor's log.
pub(crate) fn stopped(bundle: &Bundle, hooks: &[Hook]) {
    let id = bundle.dir().file_name().unwrap_or_default().to_string_lossy();
    let state = State { id: &id, status: "stopped", pid: 0, bundle: bundle.oci() };
    for hook in hooks.iter().filter(|hook| hook.stage == Stage::Poststop) {
        if let Err(StartFailure { message: why, .. }) = run(hook, &state) {
            eprintln!("{why}");
        }
    }
}

/// Returns the state as the first process sees it.
fn own_state<'a>(bundle: &Bundle, config: &'a ContainerConfig, status: &'static str) -> State<'a> {
    State { id: &config.id, status, pid: nix::unistd::getpid().as_raw(), bundle: bundle.oci() }
}

fn run_all(config: &ContainerConfig, stage: Stage, state: &State<'_>) -> Result<(), StartFailure> {
    let mut hooks = config.hooks.iter().filter(|hook| hook.stage == stage);
    hooks.try_for_each(|hook| run(hook, state))
}

/// Runs one hook until it ends.
fn run(hook: &Hook, state: &State<'_>) -> Result<(), StartFailure> {
    let name = format!("{} hook {}", hook.stage.as_str(), hook.path.display());
    let fail = |e: io::Error| StartFailure::of(&name, &e);
    let output = memfd_create(c"hook", MFdFlags::MFD_CLOEXEC).map(File::from).map_err(|e| fail(e.into()))?;
    let child = spawn(hook, state, &output).map_err(fail)?;
    match wait(child, hook.timeout_s).map_err(fail)? {
        Some(status) if status.success() => Ok(()),
        Some(status) => {
            let how = match (status.code(), status.signal()) {
                (Some(code), _) => format!("exit code {code}"),
                (None, signal) => format!("killed by signal {}", signal.unwrap_or_default()),
            };
            Err(StartFailure::setup(format!("{name}: {how}{}", last_words(output))))
        }
        None => {
            let limit = hook.timeout_s.unwrap_or_default();
            Err(StartFailure::setup(format!("{name}: timed out after {limit} s{}", last_words(output))))
        }
    }
}

/// Starts a hook. It gets nothing that the image determines, neither variables nor the working directory: it has the
/// rights of the host's root.
fn spawn(hook: &Hook, state: &State<'_>, output: &File) -> io::Result<Child> {
    let (stdin, mut input) = io::pipe()?;
    // Far less than a pipe holds.
    input.write_all(state.to_json().as_bytes())?;
    drop(input);
    let mut command = Command::new(&hook.path);
    if let Some((name, arguments)) = hook.args.split_first() {
        command.arg0(name).args(arguments);
    }
    command.env_clear().current_dir("/");
    if hook.env.is_empty() {
        command.env("PATH", DEFAULT_PATH);
    }
    command.envs(hook.env.iter().filter_map(|pair| pair.split_once('=')));
    command.stdin(stdin).stdout(output.try_clone()?).stderr(output.try_clone()?);
    sys::with_default_signals(&mut command);
    command.spawn()
}

/// Waits for the end of a program. Kills it after the time limit, and returns `None`.
fn wait(mut child: Child, timeout_s: Option<u64>) -> io::Result<Option<ExitStatus>> {
    if let Some(seconds) = timeout_s {
        let ended = pidfd_open(i32::try_from(child.id()).map_err(io::Error::other)?)?;
        let limit = PollTimeout::try_from(seconds.saturating_mul(1000)).unwrap_or(PollTimeout::MAX);
        let mut fds = [PollFd::new(ended.as_fd(), PollFlags::POLLIN)];
        let ready = loop {
            match poll(&mut fds, limit) {
                Err(Errno::EINTR) => {}
                other => break other?,
            }
        };
        if ready == 0 {
            child.kill()?;
            child.wait()?;
            return Ok(None);
        }
    }
    child.wait().map(Some)
}

/// Returns the end of a program's output, to be appended to an error.
fn last_words(mut output: File) -> String {
    let mut text = Vec::new();
    let read = io::Seek::rewind(&mut output).and_then(|()| output.read_to_end(&mut text));
    let text = String::from_utf8_lossy(&text[text.len().saturating_sub(LAST_WORDS)..]);
    match read {
        Ok(_) if !text.trim().is_empty() => format!(": {}", text.trim()),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hook(script: &str, timeout_s: Option<u64>) -> Hook {
        let args = ["sh", "-c", script].map(str::to_owned).to_vec();
        Hook { stage: Stage::Poststop, path: "/bin/sh".into(), args, env: vec![], timeout_s }
    }

    fn result(script: &str, timeout_s: Option<u64>) -> Result<(), String> {
        run(&hook(script, timeout_s), &State { id: "a", status: "stopped", pid: 7, bundle: "/b".into() })
            .map_err(|failure| failure.message)
    }

    #[test]
    fn a_hook_reads_the_state_and_has_a_clean_environment() {
        let script = r#"read -r state; [ "$state" = '{"ociVersion":"1.2.0","id":"a","status":"stopped","bundle":"/b","pid":7}' ] &&
            [ "$PWD" = / ] && [ -n "$PATH" ] && [ -z "$CARGO_MANIFEST_DIR" ]"#;
        assert_eq!(result(script, Some(60)), Ok(()));
    }

    #[test]
    fn a_failed_hook_is_named_with_its_output() {
        let failed = result("echo no driver >&2; exit 3", None).unwrap_err();
        assert_eq!(failed, "poststop hook /bin/sh: exit code 3: no driver");
        assert_eq!(result("kill -9 $$", None).unwrap_err(), "poststop hook /bin/sh: killed by signal 9");
        let missing = Hook { path: "/no/hook".into(), ..hook("", None) };
        let failed = run(&missing, &State { id: "a", status: "stopped", pid: 0, bundle: "/b".into() });
        assert_eq!(failed.unwrap_err().message, "poststop hook /no/hook: no such file or directory");
    }

    #[test]
    fn a_hook_that_takes_too_long_is_killed() {
        let failed = result("echo waiting; exec sleep 1000", Some(1)).unwrap_err();
        assert_eq!(failed, "poststop hook /bin/sh: timed out after 1 s: waiting");
    }
}
