//! [`Instruction`]: one parsed line of a Dockerfile, in which variables are not yet replaced.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_types::container::health::{HealthSpec, HealthTest};
use swarm_types::text::duration::{self, Units};

use super::DockerfileError;
use super::flags::Flags;
use super::lines::{Line, named};
use super::words;

mod mount;

pub use mount::{Mount, MountKind};

/// An instruction with its position in the Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// Line number, from 1.
    pub line: usize,
    /// Text as written, joined to one line.
    pub text: String,
    /// Parsed form of the text.
    pub instruction: Instruction,
}

/// One instruction of the Dockerfile reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Instruction {
    From {
        image: String,
        platform: String,
        name: String,
    },
    Arg(Vec<(String, Option<String>)>),
    Env(Vec<(String, String)>),
    Label(Vec<(String, String)>),
    Run(Run),
    Copy(Copy),
    Cmd(Command),
    Entrypoint(Command),
    Workdir(String),
    User(String),
    Expose(Vec<String>),
    Volume(Vec<String>),
    Shell(Vec<String>),
    StopSignal(String),
    Healthcheck(HealthSpec),
    /// An instruction that runs in builds of images based on this one.
    Onbuild(String),
    Maintainer(String),
}

/// A program and its arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// A command line for the shell.
    Shell(String),
    /// A program that runs without a shell, and its arguments.
    Exec(Vec<String>),
}

/// A here-document of the Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HereDoc {
    pub name: String,
    pub content: String,
    /// True if variables are replaced: the name has no quotes.
    pub expands: bool,
    /// True if tabs at the start of its lines were removed.
    pub strips_tabs: bool,
}

/// `RUN`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    pub command: Command,
    /// True if the command is a here-document whose first line, `#!`, names its interpreter.
    pub is_script: bool,
    /// Values of `--mount`, in the syntax of [`Mount::parse`].
    pub mounts: Vec<String>,
    pub network: RunNetwork,
}

/// Network of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum RunNetwork {
    /// The one that all steps of the build have.
    #[default]
    Default,
    None,
    /// The network of the node, which the user has to allow.
    Host,
}

/// `COPY` or `ADD`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Copy {
    pub is_add: bool,
    pub sources: Vec<String>,
    pub here_docs: Vec<HereDoc>,
    pub target: String,
    /// Stage or image with the sources; empty for the build context.
    pub from: String,
    pub chown: String,
    pub chmod: String,
    pub excludes: Vec<String>,
    /// True to keep the parent directories of the sources.
    pub keeps_parents: bool,
    /// Expected checksum of a downloaded file.
    pub checksum: String,
    /// True to keep the folder `.git` of a repository.
    pub keeps_history: bool,
    /// Value of `--unpack`. Unless it is false, `ADD` unpacks local archives.
    pub unpacks: Option<bool>,
}

const NAMES: &[&str] = &[
    "ADD",
    "ARG",
    "CMD",
    "COPY",
    "ENTRYPOINT",
    "ENV",
    "EXPOSE",
    "FROM",
    "HEALTHCHECK",
    "LABEL",
    "MAINTAINER",
    "ONBUILD",
    "RUN",
    "SHELL",
    "STOPSIGNAL",
    "USER",
    "VOLUME",
    "WORKDIR",
];

pub(super) fn parse(line: &Line, escape: char) -> Result<Step, DockerfileError> {
    let instruction = read(line, escape).map_err(|why| DockerfileError::new(line.number, why))?;
    Ok(Step { line: line.number, text: line.text.clone(), instruction })
}

fn read(line: &Line, escape: char) -> Result<Instruction, String> {
    let (name, rest) = line.text.split_once(char::is_whitespace).unwrap_or((&line.text, ""));
    let name = name.to_ascii_uppercase();
    let rest = rest.trim();
    if !NAMES.contains(&name.as_str()) {
        let near = NAMES.iter().find(|known| is_near(known, &name));
        let hint = near.map(|known| format!(" (did you mean {known}?)")).unwrap_or_default();
        return Err(format!("unknown instruction: {name}{hint}"));
    }
    if rest.is_empty() {
        return Err(format!("{name} requires at least one argument"));
    }
    let mut flags = match name.as_str() {
        "FROM" | "RUN" | "COPY" | "ADD" | "HEALTHCHECK" => Flags::take(rest, escape),
        _ => Flags::take("", escape),
    };
    Ok(match name.as_str() {
        "FROM" => from(flags, escape)?,
        "ARG" => Instruction::Arg(args(rest, escape)),
        "ENV" => Instruction::Env(pairs("ENV", rest, escape)?),
        "LABEL" => Instruction::Label(pairs("LABEL", rest, escape)?),
        "RUN" => Instruction::Run(run(flags, &line.here_docs)?),
        "COPY" | "ADD" => Instruction::Copy(copy(flags, name == "ADD", &line.here_docs)?),
        "CMD" => Instruction::Cmd(command(rest)),
        "ENTRYPOINT" => Instruction::Entrypoint(command(rest)),
        "WORKDIR" => Instruction::Workdir(rest.to_owned()),
        "USER" => Instruction::User(rest.to_owned()),
        "EXPOSE" => Instruction::Expose(list(rest)),
        "VOLUME" => Instruction::Volume(list(rest)),
        "SHELL" => match command(rest) {
            Command::Exec(words) if !words.is_empty() => Instruction::Shell(words),
            _ => {
                return Err("SHELL requires the arguments to be in JSON form: [\"/bin/bash\", \"-c\"]".into());
            }
        },
        "STOPSIGNAL" => Instruction::StopSignal(rest.to_owned()),
        "HEALTHCHECK" => Instruction::Healthcheck(health(&mut flags)?),
        "ONBUILD" => onbuild(rest, &line.here_docs)?,
        _ => Instruction::Maintainer(rest.to_owned()),
    })
}

/// True if the names differ in one letter, or only in the order of their letters.
fn is_near(known: &str, given: &str) -> bool {
    let sorted = |text: &str| {
        let mut letters: Vec<char> = text.chars().collect();
        letters.sort_unstable();
        letters
    };
    if sorted(known) == sorted(given) {
        return true;
    }
    let same_start = known.chars().zip(given.chars()).take_while(|(a, b)| a == b).count();
    let same_end = known.chars().rev().zip(given.chars().rev()).take_while(|(a, b)| a == b).count();
    known.len().abs_diff(given.len()) <= 1 && same_start + same_end + 1 >= known.len().max(given.len())
}

fn from(mut flags: Flags<'_>, escape: char) -> Result<Instruction, String> {
    let platform = flags.value("platform");
    let words = words::split(flags.done("FROM")?, escape);
    match words.as_slice() {
        [image] => Ok(Instruction::From { image: image.clone(), platform, name: String::new() }),
        [image, as_, name] if as_.eq_ignore_ascii_case("as") => {
            let name = name.to_ascii_lowercase();
            let is_name = name.starts_with(|c: char| c.is_ascii_lowercase())
                && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
            match is_name {
                true => Ok(Instruction::From { image: image.clone(), platform, name }),
                false => Err(format!(
                    "invalid name for build stage: {name}: it must begin with a letter and contain only \
                     letters, digits, `-`, `_` and `.`"
                )),
            }
        }
        _ => Err("FROM requires either one or three arguments: FROM IMAGE [AS NAME]".into()),
    }
}

fn args(rest: &str, escape: char) -> Vec<(String, Option<String>)> {
    let arg = |word: String| match word.split_once('=') {
        Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
        None => (word, None),
    };
    words::split(rest, escape).into_iter().map(arg).collect()
}

/// Parses `a=b c="d e"`, or the old syntax of one name followed by its value.
fn pairs(instruction: &str, rest: &str, escape: char) -> Result<Vec<(String, String)>, String> {
    let words = words::split(rest, escape);
    if !words[0].contains('=') {
        let old = rest.split_once(char::is_whitespace);
        let (name, value) =
            old.ok_or_else(|| format!("{instruction} must have two arguments: {instruction} NAME=VALUE"))?;
        return Ok(vec![(name.to_owned(), value.trim().to_owned())]);
    }
    let pair = |word: &String| match word.split_once('=') {
        Some(("", _)) => Err(format!("{instruction} names can not be blank")),
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => Err(format!("can't find = in {word:?}: {instruction} NAME=VALUE, with quotes around spaces")),
    };
    words.iter().map(pair).collect()
}

/// Parses a JSON array as a program, and anything else as a line for the shell.
fn command(rest: &str) -> Command {
    serde_json::from_str(rest).map_or_else(|_| Command::Shell(rest.to_owned()), Command::Exec)
}

fn list(rest: &str) -> Vec<String> {
    serde_json::from_str(rest).unwrap_or_else(|_| rest.split_whitespace().map(str::to_owned).collect())
}

fn run(mut flags: Flags<'_>, here_docs: &[HereDoc]) -> Result<Run, String> {
    let mounts = flags.values("mount");
    mounts.iter().try_for_each(|mount| Mount::parse(mount).map(drop))?;
    let network = match flags.value("network").as_str() {
        "none" => RunNetwork::None,
        "" | "default" => RunNetwork::Default,
        "host" => RunNetwork::Host,
        other => return Err(format!("RUN --network={other}: must be default, host or none")),
    };
    let security = flags.value("security");
    if !matches!(security.as_str(), "" | "sandbox") {
        return Err(format!("RUN --security={security} is not supported: steps run confined, like tasks"));
    }
    let line = flags.done("RUN")?;
    let command = match here_docs {
        [] => command(line),
        // The document is the script.
        [only] if named(line).is_some() => Command::Shell(only.content.clone()),
        // The shell reads the documents itself.
        all => Command::Shell(with_documents(line, all)),
    };
    let is_script = matches!(here_docs, [only] if named(line).is_some() && only.content.starts_with("#!"));
    Ok(Run { command, is_script, mounts, network })
}

/// Returns a line and its here-documents, as they were written.
fn with_documents(line: &str, here_docs: &[HereDoc]) -> String {
    let docs = here_docs.iter().map(|doc| format!("\n{}{}", doc.content, doc.name));
    std::iter::once(line.to_owned()).chain(docs).collect()
}

fn copy(mut flags: Flags<'_>, is_add: bool, here_docs: &[HereDoc]) -> Result<Copy, String> {
    let name = if is_add { "ADD" } else { "COPY" };
    let mut copy = Copy {
        is_add,
        from: if is_add { String::new() } else { flags.value("from") },
        chown: flags.value("chown"),
        chmod: flags.value("chmod"),
        excludes: flags.values("exclude"),
        keeps_parents: flags.is_set("parents"),
        checksum: if is_add { flags.value("checksum") } else { String::new() },
        ..Copy::default()
    };
    if is_add {
        copy.keeps_history = flags.is_set("keep-git-dir");
        copy.unpacks = match flags.value("unpack").as_str() {
            "" => None,
            value => Some(value == "true"),
        };
    }
    // `--link` has no effect: each step has a layer of its own anyway.
    let _is_set = flags.is_set("link");
    let rest = flags.done(name)?;
    let mut words = list(rest);
    let target = words.pop().unwrap_or_default();
    if words.is_empty() {
        return Err(format!("{name} requires at least two arguments: {name} SOURCE... TARGET"));
    }
    copy.target = target;
    copy.here_docs = here_docs.to_vec();
    copy.sources = words.into_iter().filter(|word| here_docs.is_empty() || named(word).is_none()).collect();
    Ok(copy)
}

fn health(flags: &mut Flags<'_>) -> Result<HealthSpec, String> {
    let mut time = |name: &str| -> Result<Duration, String> {
        let text = flags.value(name);
        if text.is_empty() {
            return Ok(Duration::ZERO);
        }
        let time =
            duration::parse(&text, Units::Go).map_err(|_| format!("--{name}: invalid duration {text}"))?;
        match time.is_zero() || time >= Duration::from_millis(1) {
            true => Ok(time),
            false => Err(format!("--{name} {text} cannot be less than 1ms")),
        }
    };
    let (interval, timeout) = (time("interval")?, time("timeout")?);
    let (start_period, start_interval) = (time("start-period")?, time("start-interval")?);
    let retries = match flags.value("retries").as_str() {
        "" => 0,
        text => text.parse().map_err(|_| format!("--retries: invalid number {text}"))?,
    };
    let flags = std::mem::replace(flags, Flags::take("", '\\'));
    let rest = flags.done("HEALTHCHECK")?;
    let (kind, rest) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
    let test = match (kind.to_ascii_uppercase().as_str(), rest.trim()) {
        ("NONE", "") => HealthTest::Off,
        ("NONE", _) => return Err("HEALTHCHECK NONE takes no arguments".into()),
        ("CMD", "") => return Err("missing command after HEALTHCHECK CMD".into()),
        ("CMD", rest) => match command(rest) {
            Command::Shell(line) => HealthTest::Shell(line),
            Command::Exec(words) => HealthTest::Exec(words),
        },
        (other, _) => return Err(format!("unknown type {other} in HEALTHCHECK: must be CMD or NONE")),
    };
    Ok(HealthSpec { test, interval, timeout, start_period, start_interval, retries })
}

fn onbuild(rest: &str, here_docs: &[HereDoc]) -> Result<Instruction, String> {
    let name = rest.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
    match name.as_str() {
        "ONBUILD" => Err("chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed".into()),
        "FROM" | "MAINTAINER" => Err(format!("{name} isn't allowed as an ONBUILD trigger")),
        _ => Ok(Instruction::Onbuild(with_documents(rest, here_docs))),
    }
}

#[cfg(test)]
mod tests;
