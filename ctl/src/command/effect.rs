//! Shows the effect of each flag of Docker's commands: runs the command with and without the flag, and compares the
//! requests to the daemon, the output, the exit code and the written files.

mod daemon;
mod leaf;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use swarm_ctl_base::error::Failure;
use swarm_ctl_base::output::printed;
use swarm_ctl_base::{arguments, docker_name};
use tokio::runtime::{Builder, Runtime};

use crate::docker_line::{self, Line};
use crate::parse;
use daemon::Daemon;
use table::{Effect, Row};

/// Commands of Docker 29.5 with their flags, as `docker COMMAND --help` prints them.
const DOCKER: &str = include_str!("docker/flags.txt");
const TABLE: &str = include_str!("docker/effects.txt");
/// Answers of Docker's API by method and path, where `*` stands for any name.
const ANSWERS: &str = include_str!("effect/answers.json");
/// Creates the service `full`, whose settings `service update` changes.
const SETUP: &str = include_str!("effect/full.txt");
/// Creates the service `job`.
const JOB: &str = "service create -d --no-resolve-image --name job --mode replicated-job demo:1";
/// Flags that the help of Docker's client shows only with a daemon on Windows, or with experimental features.
const HIDDEN: [&str; 7] = [
    "--checkpoint",
    "--checkpoint-dir",
    "--cpu-count",
    "--cpu-percent",
    "--io-maxbandwidth",
    "--io-maxiops",
    "--squash",
];
/// Flags that Docker has deprecated and left out of its help. Scripts still have them, so their rows stay.
const DEPRECATED: [&str; 3] = ["--disable-content-trust", "--kernel-memory", "--pause"];
/// Part of the flags whose effect the table has to show, in percent.
const SHARE: usize = 95;

/// Set in the process that runs the commands, which needs an environment, a working directory and an input of its own.
const FOLDER: &str = "SWARM_EFFECT_FOLDER";
/// Files in the working directory.
const FILES: &[(&str, &str)] = &[
    ("env.txt", "FROM=file\n"),
    ("labels.txt", "from=file\n"),
    ("compose.yaml", "services:\n  web:\n    image: reg:5000/demo:${TAG-1}\n"),
    ("shop/compose.yaml", SHOP),
    ("Dockerfile", "FROM demo:1\n"),
    ("other/Dockerfile", "FROM other:1\n"),
    ("archive.tar", "archive"),
    ("home/.docker/config.json", r#"{"auths":{"reg:5000":{"auth":"Ym9iOnB3"}}}"#),
    ("swarm/current-context", "prod\n"),
    ("swarm/contexts/prod.json", r#"{"Name":"prod","Endpoint":"unix:///prod"}"#),
];
/// Project for the commands of Compose.
const SHOP: &str = "
services:
  web: {image: 'demo:${TAG:-1}', cap_drop: [KILL], volumes: ['data:/data']}
  app: {build: {context: .., dockerfile: Dockerfile}, image: 'reg:5000/app:1', profiles: [build]}
volumes: {data: , other: }
";
/// Limit for a command, so that one that waits for something ends the test with a message.
const LIMIT: Duration = Duration::from_secs(20);

struct Runner {
    runtime: Runtime,
    command: clap::Command,
    daemon: Arc<Daemon>,
    socket: PathBuf,
    folder: PathBuf,
    files: BTreeMap<PathBuf, Vec<u8>>,
}

impl Runner {
    fn new(folder: &Path) -> Runner {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let socket = folder.join("socket");
        let daemon = {
            let _inside = runtime.enter();
            Daemon::start(&socket, folder)
        };
        let folder = folder.join("work");
        let files = files(&folder);
        Runner { runtime, command: parse::command(), daemon, socket, folder, files }
    }

    /// Runs a command of `docker`. Returns everything that it did, in lines.
    fn run(&mut self, line: &str) -> Vec<String> {
        let words = swarm_types::text::words::split(line).unwrap_or_else(|why| panic!("{line}: {why}"));
        let socket = format!("unix://{}", self.socket.display());
        let words = ["docker".into(), "-H".into(), socket].into_iter().chain(words).map(OsString::from);
        let Line::Words(words, called) = docker_line::converted(&Vec::from_iter(words), &|_| None) else {
            panic!("{line}: not a command");
        };
        self.daemon.take();
        printed::take();
        let failure = match parse::parse_by(&mut self.command, &words) {
            Err(said) => Some(Failure::Program(arguments::exit_code(&said), said.to_string())),
            Ok(cli) => {
                let running = Box::pin(super::run(cli.called_as(Some(called))));
                let ended = self.runtime.block_on(async { tokio::time::timeout(LIMIT, running).await });
                ended.unwrap_or_else(|_| panic!("{line}: no end")).err()
            }
        };
        let (mut lines, printed) = (self.daemon.take(), printed::take());
        let text = |sign: &str, text: &[u8]| {
            String::from_utf8_lossy(text).lines().map(|line| format!("{sign} {line}")).collect::<Vec<_>>()
        };
        lines.extend(text(">", &printed.out).into_iter().chain(text("!", &printed.err)));
        if let Some(failure) = failure {
            let line = docker_name::renamed(&failure.line().unwrap_or_default());
            lines.extend(text("!", line.as_bytes()));
            lines.push(format!("exit {}", failure.exit_code()));
        }
        lines.extend(self.changed_files());
        lines
    }

    /// Lists the content of new and changed files, and puts all files back.
    fn changed_files(&self) -> Vec<String> {
        let (now, mut lines) = (files(&self.folder), Vec::new());
        for (path, content) in now.iter().filter(|(path, content)| self.files.get(*path) != Some(content)) {
            let name = path.strip_prefix(&self.folder).unwrap().display();
            lines.push(format!("wrote {name}"));
            match serde_json::from_slice(content) {
                Ok(json) => leaf::of_json("", &json, &mut lines),
                Err(_) => {
                    lines.push(format!("wrote {name}: {}", String::from_utf8_lossy(content).trim_end()))
                }
            }
            std::fs::remove_file(path).unwrap();
        }
        for (path, content) in self.files.iter().filter(|(path, content)| now.get(*path) != Some(content)) {
            if !now.contains_key(path) {
                lines.push(format!("removed {}", path.strip_prefix(&self.folder).unwrap().display()));
            }
            std::fs::write(path, content).unwrap();
        }
        lines
    }
}

/// Returns the content of all files below a folder.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        match entry.is_dir() {
            true => found.append(&mut files(&entry)),
            false => drop(found.insert(entry.clone(), std::fs::read(&entry).unwrap())),
        }
    }
    found
}

/// Returns the lines that `all` has more often than `others`.
fn only_in<'a>(all: &'a [String], others: &[String]) -> Vec<&'a str> {
    let mut others: Vec<&String> = others.iter().collect();
    let is_new = |line: &&String| match others.iter().position(|other| other == line) {
        Some(place) => {
            others.swap_remove(place);
            false
        }
        None => true,
    };
    all.iter().filter(is_new).map(String::as_str).collect()
}

/// True if a line is the expected one. `…` at its end stands for the rest of the line.
fn is_line(expected: &str, line: &str) -> bool {
    match expected.strip_suffix('…') {
        Some(start) => !start.is_empty() && line.starts_with(start),
        None => line == expected,
    }
}

/// Returns the reason why a row is wrong for one of its commands.
fn check(row: &Row, without: &[String], with: &[String]) -> Result<(), String> {
    let (added, missing) = (only_in(with, without), only_in(without, with));
    let has_failed = |lines: &[String]| lines.iter().any(|line| line.starts_with("exit "));
    let fails = has_failed(with) && !has_failed(without);
    let is_right = match &row.effect {
        // An error would also add and remove lines.
        Effect::Added(_) | Effect::Missing(_) if fails => false,
        Effect::Added(line) => added.iter().any(|found| is_line(line, found)),
        Effect::Missing(line) => missing.iter().any(|found| is_line(line, found)),
        Effect::Refused(why) | Effect::Checked(why) | Effect::Windows(why) => {
            has_failed(with)
                && added.iter().any(|found| found.starts_with('!') && found.contains(why.as_str()))
        }
        // There may be a warning, and `inspect` returns what was sent.
        Effect::Nothing | Effect::Obsolete => {
            missing.is_empty()
                && added.iter().all(|found| found.starts_with('!') || found.starts_with("inspect."))
        }
        Effect::Test(..) => true,
    };
    match is_right {
        true => Ok(()),
        false => Err(format!("  only with it: {added:#?}\n  only without it: {missing:#?}")),
    }
}

fn run_rows(folder: &Path) {
    let mut runner = Runner::new(folder);
    let read = |name: &str| std::fs::read_to_string(folder.join(name)).unwrap();
    for line in [read("full.txt").replace('\n', " "), JOB.to_owned()] {
        let setup = runner.run(&line);
        assert!(!setup.iter().any(|line| line.starts_with("exit")), "{setup:#?}");
    }
    let (mut plain, mut wrong) = (BTreeMap::new(), Vec::new());
    for row in table::read(&read("effects.txt")) {
        if matches!(row.effect, Effect::Test(..)) {
            continue;
        }
        for (command, rest) in &row.commands {
            let line =
                |flag: &str| format!("{command} {}", rest.replace('%', &format!("{} {flag}", row.with)));
            let without = plain.entry(line("")).or_insert_with_key(|line| runner.run(line));
            if let Err(why) = check(&row, without, &runner.run(&line(&row.flag))) {
                wrong.push(format!(
                    "effects.txt:{}: {}: {:?}\n{why}",
                    row.number,
                    line(&row.flag),
                    row.effect
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{} rows are wrong:\n{}", wrong.len(), wrong.join("\n"));
}

/// Prepares a folder with the answers of a release, and runs itself there.
#[test]
fn each_flag_has_its_effect() {
    if let Some(folder) = std::env::var_os(FOLDER) {
        return run_rows(Path::new(&folder));
    }
    let folder = tempfile::tempdir().unwrap();
    let recorded = "../tests/releases/0.6.0/recorded.tar.gz";
    let unpacked =
        Command::new("tar").args(["-xzf", recorded, "-C"]).arg(folder.path()).arg("./answers").status();
    assert!(unpacked.unwrap().success());
    for (name, text) in [("effects.txt", TABLE), ("answers.json", ANSWERS), ("full.txt", SETUP)] {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    let work = folder.path().join("work");
    for (name, text) in FILES {
        std::fs::create_dir_all(work.join(name).parent().unwrap()).unwrap();
        std::fs::write(work.join(name), text).unwrap();
    }
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["command::effect::each_flag_has_its_effect", "--exact", "--nocapture"]).current_dir(&work);
    test.env_clear().env(FOLDER, folder.path()).env("HOME", work.join("home"));
    test.env("PATH", "/usr/bin:/bin").env("SWARM_CONFIG_DIR", work.join("swarm"));
    // A plugin of this machine would replace the process.
    test.env("SWARM_PLUGIN_PATH", "");
    let done = test.stdin(Stdio::null()).output().unwrap();
    let has_run = String::from_utf8_lossy(&done.stdout).contains("1 passed");
    assert!(done.status.success() && has_run, "{}", String::from_utf8_lossy(&done.stderr));
}

#[test]
fn the_table_has_almost_all_flags_of_docker() {
    let (mut shown, mut named, mut obsolete) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    // Compose's flags are compared in `reference.rs`.
    for row in table::read(TABLE).into_iter().filter(|row| !row.commands[0].0.starts_with("compose")) {
        if let Effect::Test(file, name) = &row.effect {
            let path = Path::new("..").join(file);
            let text = std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
            assert!(
                text.contains(&format!("fn {name}(")),
                "effects.txt:{}: {file} has no {name}",
                row.number
            );
        }
        for (command, _) in &row.commands {
            let pair = (command.clone(), row.name().to_owned());
            match row.effect {
                Effect::Added(_) | Effect::Missing(_) | Effect::Test(..) => drop(shown.insert(pair.clone())),
                Effect::Obsolete => drop(obsolete.insert(pair.clone())),
                // A refusal is no effect, whatever its reason.
                Effect::Refused(_) | Effect::Checked(_) | Effect::Windows(_) | Effect::Nothing => {}
            }
            named.insert(pair);
        }
    }
    let (mut all, mut there, mut lacks, mut idle) = (0, 0, String::new(), String::new());
    for line in DOCKER.lines() {
        let (command, flags) = line.split_once(':').unwrap();
        for flag in flags.split_whitespace() {
            let long = flag.rsplit(',').next().unwrap();
            let pair = (command.to_owned(), long.to_owned());
            let counts = !HIDDEN.contains(&long) && !obsolete.contains(&pair);
            all += usize::from(counts);
            there += usize::from(counts && shown.contains(&pair));
            if counts && !shown.contains(&pair) {
                idle += &format!("{command} {long}\n");
            }
            if !named.remove(&pair) {
                lacks += &format!("{command} {long}\n");
            }
        }
    }
    named.retain(|(_, flag)| !DEPRECATED.contains(&flag.as_str()));
    assert!(named.is_empty(), "Docker does not have {named:?}");
    assert!(lacks.is_empty(), "flags without a row:\n{lacks}");
    eprintln!("{there} of {all} flags have an effect, not:\n{idle}");
    assert!(there * 100 >= all * SHARE, "{there} of {all} flags have an effect, not:\n{idle}");
}
