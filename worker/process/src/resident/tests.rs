//! Tests with a process that is killed or stopped at each step of its life.

use super::*;

const TRANSPORT: Transport = Transport { kind: SockType::Stream, timeout: Duration::from_secs(20) };

/// A process that returns what it receives, and kills itself at the step in its argument. Like some released ones, it
/// writes nothing to the pipe.
const ECHO: &str = r#"
import os, signal, socket, sys
def step(name):
    if sys.argv[1] == name:
        print("killed after", name, file=sys.stderr, flush=True)
        os.kill(os.getpid(), signal.SIGKILL)
step("exec")
if os.fork():
    os._exit(0)
signal.alarm(120)
step("fork")
listener = socket.socket(fileno=0)
listener.listen()
step("listen")
os.close(1)
step("ready")
while True:
    daemon, _ = listener.accept()
    step("accept")
    while data := daemon.recv(1):
        step("request")
        daemon.send(data)
"#;

fn greet(resident: &Resident) -> io::Result<()> {
    let mut socket = resident.socket();
    socket.write_all(b"?")?;
    socket.read_exact(&mut [0])
}

fn start(dir: &Path, killed_after: &str) -> io::Result<Resident> {
    let arguments = ["python3", "-c", ECHO, killed_after];
    Ok(Resident::start(dir, TRANSPORT, Path::new("/usr/bin/env"), &arguments, greet)?.0)
}

fn find(dir: &Path) -> Option<Resident> {
    Resident::find(dir, TRANSPORT, greet).unwrap().map(|(resident, ())| resident)
}

#[test]
#[ignore = "needs python3"]
fn a_process_that_is_killed_while_it_starts_is_an_error_and_the_next_one_starts() {
    let dir = tempfile::tempdir().unwrap();
    for step in ["exec", "fork", "listen", "ready", "accept", "request"] {
        let error = start(dir.path(), step).unwrap_err().to_string();
        assert_eq!(error, format!("killed after {step} (its log: {}/log)", dir.path().display()));
        assert!(find(dir.path()).is_none(), "{step}");
    }
    start(dir.path(), "never").unwrap().kill().unwrap();
}

#[test]
#[ignore = "needs python3"]
fn a_process_is_found_by_each_daemon_until_it_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    assert!(find(&dir.path().join("missing")).is_none());
    let pid = start(dir.path(), "never").unwrap().pid();
    let found = find(dir.path()).unwrap();
    assert_eq!((found.pid(), found.is_running(), found.is_connected()), (pid, true, true));
    found.kill().unwrap();
    assert!(greet(&found).is_err());
    assert_eq!((found.is_running(), found.is_connected()), (false, false));
    found.kill().expect("a process that has ended is no error");
    assert!(find(dir.path()).is_none());
}

#[test]
#[ignore = "needs python3"]
fn a_process_that_does_not_answer_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let stopped = start(dir.path(), "never").unwrap();
    pidfd_send_signal(stopped.pidfd(), libc::SIGSTOP).unwrap();
    let transport = Transport { timeout: Duration::from_millis(50), ..TRANSPORT };
    assert!(Resident::find(dir.path(), transport, greet).unwrap().is_none());
    assert!(!stopped.is_running());
}

#[test]
fn only_a_long_log_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(LOG);
    for (before, after) in [(LONG_LOG_BYTES, LONG_LOG_BYTES), (LONG_LOG_BYTES + 1, 0)] {
        File::create(&path).unwrap().set_len(before).unwrap();
        assert_eq!(open_log(&path).unwrap().metadata().unwrap().len(), after);
    }
}
