//! Types the commands of a documentation page on test hosts, and compares their output with the page.
//!
//! Hosts have no internet, so the images are stand-ins made of busybox (`reader/Dockerfile`). They use the same secrets, configs,
//! volumes, ports and names. A test shows that the cluster does what the page describes, not that Postgres accepts its settings.

#[path = "../../../xtask/src/page.rs"]
mod page;

use std::collections::VecDeque;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use swarm_deploy_dev::Role;
use swarm_tests::hosts::{Hosts, PATIENCE, Said, poll, run};

use page::{Step, steps};

/// Is not run: it would end this machine. The host loses power instead, and boots again for its next command.
const POWER_OFF: &str = "poweroff -f";
/// First words of the commands that are run. Hosts share the files of this machine, so a new one needs a look at what it changes.
const PROGRAMS: [&str; 9] =
    ["swarmctl", "cat", "curl", "echo", "mkdir", "openssl", "printf", "sed", "ssh-keygen"];
/// Languages of code blocks that contain no commands.
const DATA: [&str; 3] = ["yaml", "text", "mermaid"];
/// Read-only commands that only the guides use. They are repeated like those of [`Step::is_query`].
const GUIDE_QUERIES: [&str; 2] = ["swarmctl --stale node ls", "swarmctl domain ls"];

fn path(in_crate: &str) -> PathBuf {
    std::path::absolute(in_crate).unwrap()
}

/// The commands of a page that have not been typed yet.
pub(crate) struct Guide(VecDeque<Step>);

impl Guide {
    /// Reads a page of `docs`.
    pub(crate) fn page(name: &str) -> Guide {
        Guide::parse(&Guide::read(name))
    }

    /// Reads the part of a page from this heading to the next one of any level.
    pub(crate) fn section(name: &str, heading: &str) -> Guide {
        let text = Guide::read(name);
        let found = text.split_once(&format!("# {heading}\n"));
        let (_, rest) = found.unwrap_or_else(|| panic!("{name} has no heading `{heading}`"));
        Guide::parse(rest.split("\n#").next().unwrap())
    }

    fn read(name: &str) -> String {
        std::fs::read_to_string(path("../docs").join(name)).unwrap()
    }

    /// Fails on a block whose commands would be skipped.
    fn parse(text: &str) -> Guide {
        let mut all = VecDeque::new();
        for block in text.split("```").skip(1).step_by(2) {
            let (language, body) = block.split_once('\n').unwrap();
            if !DATA.contains(&language) {
                let found = steps(&format!("```{block}```"));
                let has_prompt =
                    found.first().is_some_and(|step| body.starts_with(&format!("{}# ", step.host)));
                assert!(
                    has_prompt,
                    "not a `console` block that begins with a prompt such as `m1# `:\n{block}"
                );
                all.extend(found);
            }
        }
        assert!(!all.is_empty(), "no commands in:\n{text}");
        Guide(all)
    }

    /// Replaces an example value in the remaining commands and their output.
    pub(crate) fn replace(&mut self, example: &str, actual: &str) {
        let texts = self.0.iter_mut().flat_map(|step| step.shown.iter_mut().chain([&mut step.command]));
        let found: Vec<_> = texts.filter(|text| text.contains(example)).collect();
        assert!(!found.is_empty(), "the page no longer has `{example}`");
        for text in found {
            *text = text.replace(example, actual);
        }
    }

    /// Runs the commands with this prompt on another host.
    pub(crate) fn replace_host(&mut self, prompt: &str, host: &str) {
        self.0.iter_mut().filter(|step| step.host == prompt).for_each(|step| host.clone_into(&mut step.host));
    }

    fn position(&self, start: &str) -> usize {
        let found = self.0.iter().position(|step| step.command.starts_with(start));
        found.unwrap_or_else(|| panic!("the page has no further command `{start}`"))
    }
}

/// The machines of a reader.
pub(crate) struct Reader {
    pub(crate) hosts: Hosts,
    /// Output of all commands so far.
    printed: String,
}

impl Reader {
    /// Loads images on hosts that are in no cluster yet. Each is a stage of the Dockerfile and its name in the page.
    pub(crate) fn new(hosts: Hosts, images: &[(&str, &str)]) -> Reader {
        if !images.is_empty() {
            load_images(&hosts, images);
        }
        Reader { hosts, printed: String::new() }
    }

    /// Starts an SSH server that accepts the keys in this host's `~/.ssh/authorized_keys`, and has its own `/srv`.
    pub(crate) fn start_sshd(&self, host: &str) {
        self.ok(host, &format!("unshare --mount sh {}", path("tests/hosts/reader/sshd.sh").display()));
    }

    /// Types all remaining commands.
    pub(crate) fn follow(&mut self, guide: Guide) {
        guide.0.iter().for_each(|step| self.type_command(step));
    }

    /// Types the commands before the next one that begins with `start`.
    pub(crate) fn follow_until(&mut self, guide: &mut Guide, start: &str) {
        let count = guide.position(start);
        guide.0.drain(..count).for_each(|step| self.type_command(&step));
    }

    /// Removes a command that cannot run here from the guide, and checks that `swarmctl` accepts its subcommands, flags and values.
    pub(crate) fn only_parse(&self, guide: &mut Guide, command: &str, reason: &str) {
        let step = guide.0.remove(guide.position(command)).unwrap();
        assert_eq!(step.command, command);
        // Arguments are parsed from the left, so an invalid one fails before `--help` takes effect.
        let help = self.ok(&step.host, &format!("{command} --help"));
        assert!(help.contains("Usage: swarmctl "), "{command} --help\n{help}");
        println!("{}# {command}\n(not run: {reason})", step.host);
    }

    fn type_command(&mut self, step: &Step) {
        let (host, cluster) = (step.host.as_str(), &self.hosts.cluster);
        if step.command == POWER_OFF {
            cluster.kill(host).unwrap();
            return;
        }
        if nodes(&self.hosts).any(|node| node == host) && cluster.daemon_pid(host).is_none() {
            cluster.start(host).unwrap();
        }
        let command = step.complete(&self.printed);
        let command = command.unwrap_or_else(|| panic!("no command has printed `{}`", step.command));
        assert!(PROGRAMS.contains(&command.split(' ').next().unwrap()), "not in PROGRAMS: {command}");
        let is_as_shown = |output: &Said| step.is_as_shown(output.code, &output.out, &output.err);
        let is_query = step.is_query() || GUIDE_QUERIES.iter().any(|query| command.starts_with(query));
        let mut output = self.shell(host, command);
        if !is_as_shown(&output) && is_query {
            poll(PATIENCE, || {
                output = self.shell(host, command);
                is_as_shown(&output)
            });
        }
        println!("{host}# {command}\n{}", output.out);
        assert!(
            is_as_shown(&output),
            "{host}# {command}\n{output}\nthe page shows:\n{}",
            step.shown.join("\n")
        );
        self.printed += &output.out;
    }

    /// Returns the directory in which a host's commands run. No other host uses it.
    pub(crate) fn home(&self, host: &str) -> PathBuf {
        let home = self.hosts.scratch().join(host);
        std::fs::create_dir_all(&home).unwrap();
        home
    }

    /// Runs a command that is not in the page, and returns its output. Fails the test if the command fails.
    pub(crate) fn ok(&self, host: &str, line: &str) -> String {
        let output = self.shell(host, line);
        assert_eq!(output.code, 0, "{host}# {line}\n{output}");
        output.out
    }

    /// Runs a command. `out` has both streams, as a terminal does.
    pub(crate) fn shell(&self, host: &str, line: &str) -> Said {
        let home = self.home(host);
        let argv = ["sh", "-ec", &format!("exec 2>&1\ncd\n{line}")].map(OsString::from);
        let mut command = self.hosts.cluster.command(host, &argv).unwrap();
        let programs =
            format!("{}:{}", std::env::var("SWARM_BIN_DIR").unwrap(), std::env::var("PATH").unwrap());
        command.env("PATH", programs).env("HOME", &home).env("SWARM_CONFIG_DIR", home.join("config"));
        command.env_remove("SWARM_CONTEXT").stdin(Stdio::null());
        run(command, Duration::from_secs(180))
    }
}

/// Returns the hosts that have a daemon.
fn nodes(hosts: &Hosts) -> impl Iterator<Item = &str> {
    hosts.cluster.hosts().iter().filter(|host| host.role != Role::Client).map(|host| host.name.as_str())
}

fn load_images(hosts: &Hosts, images: &[(&str, &str)]) {
    let context = path("tests/hosts/reader");
    hosts.ok("m1", &format!("load -i {}", hosts.image_file("demo:1").display()));
    for (stage, name) in images {
        hosts.ok("m1", &format!("build -q --network none --target {stage} -t {name} {}", context.display()));
    }
    let archive = hosts.scratch().join("images.tar");
    let names = images.iter().map(|(_, name)| *name).collect::<Vec<_>>().join(" ");
    hosts.ok("m1", &format!("save -o {} {names}", archive.display()));
    // On m1 too: for an image that a manager has built, nodes would wait for the registry first.
    hosts.ok("m1", &format!("rmi {names}"));
    for host in nodes(hosts) {
        hosts.ok(host, &format!("load -i {}", archive.display()));
    }
}

#[test]
fn a_block_that_would_be_skipped_fails() {
    let page = |block: &str| format!("```console\nm1# swarmctl info\n```\n\n```{block}\n```\n");
    assert_eq!(Guide::parse(&page("yaml\nkey: value")).0.len(), 1);
    for block in ["console\nswarmctl info", "console\n$ swarmctl info\nm1# ls", "sh\nm1# swarmctl info"] {
        assert!(std::panic::catch_unwind(|| Guide::parse(&page(block))).is_err(), "{block}");
    }
}
