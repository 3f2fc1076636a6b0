//! Types the commands of `docs/tutorial.md` on three hosts, and compares their output with the page.
//!
//! Hosts have no internet, so the page's images are stand-ins made of busybox (`tutorial/Dockerfile`). They use the same secrets,
//! config, volume, ports and names. The test shows that the cluster does what the page describes, not that Postgres and
//! PostgREST accept its settings. `cargo xtask prove machines` follows the page on booted machines, with real Postgres.

#[path = "../../../xtask/src/page.rs"]
mod page;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use swarm_tests::hosts::{Hosts, PATIENCE, Said, poll, run};

use page::{Step, steps};

/// Address of m1 in the page.
const ADDRESS: &str = "192.0.2.1";
/// Is not run: it would end this machine. The host loses power instead, and boots again for its next command.
const POWER_OFF: &str = "poweroff -f";
/// First words of the commands that are run. Hosts share the files of this machine, so a new one needs a look at what it changes.
const PROGRAMS: [&str; 8] = ["swarmctl", "cat", "curl", "echo", "mkdir", "openssl", "sed", "ssh-keygen"];
/// Stages of the Dockerfile, and their names in the page.
const IMAGES: [(&str, &str); 3] = [
    ("postgres", "postgres:17"),
    ("postgrest", "postgrest/postgrest:v12.2.8"),
    ("postgrest", "postgrest/postgrest:v12.2.12"),
];

#[test]
fn the_tutorial_works_as_it_is_written() {
    let page = std::fs::read_to_string(path("../docs/tutorial.md")).unwrap();
    let mut reader = Reader::new(Hosts::bare(3, 0));
    let steps = steps(&page.replace(ADDRESS, reader.hosts.address("m1").trim_end_matches(":2377")));
    assert!(
        steps.iter().any(|step| step.command.contains("volume restore")),
        "the page was not read: {steps:?}"
    );
    for step in &steps {
        reader.follow(step);
    }
    reader.hosts.expect_log(&["node is down"]);
    reader.hosts.end();
}

fn path(in_crate: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(in_crate)
}

/// The machines of a reader.
struct Reader {
    hosts: Hosts,
    /// Output of all commands so far.
    printed: String,
}

impl Reader {
    /// Gives the hosts what the page requires: the images, and an SSH server on m1.
    fn new(hosts: Hosts) -> Reader {
        let folder = path("tests/hosts/tutorial");
        hosts.ok("m1", &format!("load -i {}", hosts.image_file("demo:1").display()));
        for (stage, name) in IMAGES {
            hosts.ok(
                "m1",
                &format!("build -q --network none --target {stage} -t {name} {}", folder.display()),
            );
        }
        let archive = hosts.scratch().join("images.tar");
        let names = IMAGES.map(|(_, name)| name).join(" ");
        hosts.ok("m1", &format!("save -o {} {names}", archive.display()));
        // On m1 too: for an image that a manager has built, nodes would wait for the registry first.
        hosts.ok("m1", &format!("rmi {names}"));
        for host in ["m1", "m2", "m3"] {
            hosts.ok(host, &format!("load -i {}", archive.display()));
        }
        let reader = Reader { hosts, printed: String::new() };
        let started = reader.shell("m1", &format!("unshare --mount sh {}/sshd.sh", folder.display()));
        assert_eq!(started.code, 0, "start sshd: {started}");
        reader
    }

    fn follow(&mut self, step: &Step) {
        let host = step.host.as_str();
        if step.command == POWER_OFF {
            self.hosts.cluster.kill(host).unwrap();
            return;
        }
        if self.hosts.cluster.daemon_pid(host).is_none() {
            self.hosts.cluster.start(host).unwrap();
        }
        let command = step.complete(&self.printed);
        let command = command.unwrap_or_else(|| panic!("no command has printed `{}`", step.command));
        let is_as_shown = |output: &Said| step.is_as_shown(output.code, &output.out, &output.err);
        assert!(PROGRAMS.contains(&command.split(' ').next().unwrap()), "not in PROGRAMS: {command}");
        let mut output = self.shell(host, command);
        if !is_as_shown(&output) && step.is_query() {
            poll(PATIENCE, || {
                output = self.shell(host, command);
                is_as_shown(&output)
            });
        }
        println!("{host}# {command}\n{}{}", output.out, output.err);
        assert!(
            is_as_shown(&output),
            "{host}# {command}\n{output}\nthe page shows:\n{}",
            step.shown.join("\n")
        );
        self.printed += &output.out;
    }

    /// Runs a command in a home directory that only this host has.
    fn shell(&self, host: &str, line: &str) -> Said {
        let home = self.hosts.scratch().join(host);
        std::fs::create_dir_all(&home).unwrap();
        let argv = ["sh", "-ec", &format!("cd\n{line}")].map(OsString::from);
        let mut command = self.hosts.cluster.command(host, &argv).unwrap();
        let programs =
            format!("{}:{}", std::env::var("SWARM_BIN_DIR").unwrap(), std::env::var("PATH").unwrap());
        command.env("PATH", programs).env("HOME", &home).env("SWARM_CONFIG_DIR", home.join("config"));
        command.env_remove("SWARM_CONTEXT").stdin(Stdio::null());
        run(command, Duration::from_secs(180))
    }
}
