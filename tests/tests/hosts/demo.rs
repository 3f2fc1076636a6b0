//! `cargo xtask demo`, without its build. The demo itself fails if the cluster does not do what a caption claims.

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

fn xtask() -> PathBuf {
    PathBuf::from(std::env::var_os("SWARM_BIN_DIR").unwrap()).join("xtask")
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[output.stdout.as_slice(), &output.stderr].concat()).into_owned()
}

#[test]
fn the_demo_runs_and_its_update_loses_no_request() {
    let mut printed = String::new();
    for step in [&["prepare"][..], &["start", "remove"]] {
        let output = Command::new(xtask()).arg("demo-step").args(step).stdin(Stdio::null()).output().unwrap();
        printed = text(&output);
        assert!(output.status.success(), "{printed}");
    }
    let row = printed.lines().find_map(|line| line.strip_prefix("rolling update")).unwrap();
    let [_time, "s", answered, failed, ..] = row.split_whitespace().collect::<Vec<_>>()[..] else {
        panic!("{printed}");
    };
    assert!(answered.parse::<u32>().unwrap() > 0 && failed == "0", "{printed}");
}

#[test]
fn without_privileges_the_demo_stops_before_it_builds() {
    let run = |words: &[&str]| {
        // Like root in a container. A build would fail with another message.
        let mut command = Command::new("setpriv");
        command.args(["--bounding-set", "-sys_admin"]).arg(xtask()).args(words).env("CARGO", "false");
        let output = command.stdin(Stdio::null()).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{}", text(&output));
        text(&output)
    };
    let demo = run(&["demo"]);
    assert!(demo.contains("cannot create namespaces") && demo.contains("cargo xtask test cluster"), "{demo}");
    let all = run(&["test", "--all"]);
    assert!(all.contains("--all runs containers, but `unshare` cannot"), "{all}");
}
