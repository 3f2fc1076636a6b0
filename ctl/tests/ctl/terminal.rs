//! Questions on a terminal.

use std::fs::File;
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nix::pty::openpty;
use nix::sys::termios::{LocalFlags, tcgetattr};

const BACKUP: &[u8] =
    b"swarm-backup 1 {\"program\":\"swarmd 0.1.0\",\"cluster_id\":\"c\",\"cluster\":\"c\",\"made_at_ms\":1,\"term\":1,\"key\":\"age1\"}\n";

#[test]
fn an_interrupted_question_for_a_key_leaves_the_echo_on() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("file"), BACKUP).unwrap();
    let terminal = openpty(None, None).unwrap();
    let has_echo = || tcgetattr(&terminal.slave).unwrap().local_flags.contains(LocalFlags::ECHO);
    let mut command = Command::new(env!("CARGO_BIN_EXE_swarmctl"));
    command.args(["--host", "unix:///none", "backup", "check", "file"]).current_dir(dir.path());
    command.env("SWARM_CONFIG_DIR", dir.path()).env_remove("SWARM_CONTEXT");
    command.stdin(terminal.slave.try_clone().unwrap()).stderr(Stdio::null());
    let mut program = command.spawn().unwrap();
    let began = Instant::now();
    while has_echo() {
        assert!(program.try_wait().unwrap().is_none() && began.elapsed() < Duration::from_secs(60));
        std::thread::sleep(Duration::from_millis(5));
    }
    File::from(terminal.master.try_clone().unwrap()).write_all(b"half a key\x03").unwrap();
    assert_eq!(program.wait().unwrap().signal(), Some(2));
    assert!(has_echo());
}
