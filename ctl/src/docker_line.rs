//! The command line of `swarmctl` when it is called as `docker`, by a link of that name. All commands then have Docker's
//! meaning: they are those of `swarmctl docker`.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use swarm_ctl_base::docker_name::{Called, DOCKER, VERSION, renamed};
use swarm_ctl_base::endpoint::Globals;

/// Docker's global flags with a value that have no effect here.
const IGNORED: [&str; 2] = ["-l", "--log-level"];
/// Docker's global flags without a value that have no effect here.
const IGNORED_SWITCHES: [&str; 4] = ["-D", "--debug", "--tls", "--tlsverify"];
/// The files of a certificate for Docker's clients, with the flags that name other ones.
const CERTIFICATE: [(&str, &str); 3] =
    [("--tlscacert", "ca.pem"), ("--tlscert", "cert.pem"), ("--tlskey", "key.pem")];

/// Docker's global flags, in place of those of `swarmctl`.
const GLOBALS: &str = "Global Options:
      --config DIR        Directory with credentials and plugins (also DOCKER_CONFIG) [default: ~/.docker]
  -c, --context NAME      Context to use, or NAME@HOST for one of its hosts (also DOCKER_CONTEXT)
  -D, --debug             No effect
  -H, --host URL          Address of the daemon: unix:///PATH or tcp://HOST:PORT (also DOCKER_HOST)
  -l, --log-level LEVEL   No effect
      --tls               No effect: connections to other machines always use TLS
      --tlscacert FILE    Certificate of the cluster, for tcp:// [default: ca.pem in DOCKER_CERT_PATH]
      --tlscert FILE      Your certificate, for tcp:// [default: cert.pem in DOCKER_CERT_PATH]
      --tlskey FILE       Your key, for tcp:// [default: key.pem in DOCKER_CERT_PATH]
      --tlsverify         No effect: managers are always verified
  -v, --version           Print the version
";

/// A command line in the form of `swarmctl`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Line {
    Words(Vec<OsString>, Called),
    /// Only the version is to be printed.
    Version,
    /// The rest of the line, to be run with this folder for Docker's configuration (`--config`).
    Config(OsString, Vec<OsString>),
}

/// Converts the command line of `docker`. `env`: returns an environment variable.
pub(crate) fn converted(words: &[OsString], env: &dyn Fn(&str) -> Option<OsString>) -> Line {
    let env = |name: &str| env(name).filter(|value| !value.is_empty());
    let mut line: Vec<OsString> = vec!["swarmctl".into()];
    let mut certificate = certificate(&env);
    let mut has_daemon = false;
    let mut rest = words.iter().skip(1).peekable();
    while let Some(word) = rest.peek().copied() {
        let text = word.to_str().unwrap_or_default();
        let (flag, value) = text.split_once('=').map_or((text, None), |(flag, value)| (flag, Some(value)));
        if !text.starts_with('-') || matches!(flag, "--help" | "-h") {
            break;
        }
        rest.next();
        let mut value = || value.map(OsString::from).or_else(|| rest.next().cloned()).unwrap_or_default();
        match flag {
            "-v" | "--version" => return Line::Version,
            "--config" => {
                let folder = value();
                return Line::Config(folder, words.iter().take(1).chain(rest).cloned().collect());
            }
            "-H" | "--host" => line.extend(["-H".into(), value()]),
            "-c" | "--context" => line.extend(context(value(), &env)),
            flag if IGNORED.contains(&flag) => drop(value()),
            flag if IGNORED_SWITCHES.contains(&flag) => {}
            flag => match CERTIFICATE.iter().position(|(name, _)| *name == flag) {
                Some(place) => certificate[place] = value().into(),
                // Unknown: clap prints the message.
                None => line.push(word.clone()),
            },
        }
        has_daemon |= matches!(flag, "-H" | "--host" | "-c" | "--context");
    }
    let from_env = [("DOCKER_HOST", "-H"), ("DOCKER_CONTEXT", "--context")];
    let from_env = from_env.iter().find_map(|(name, flag)| Some([OsString::from(flag), env(name)?]));
    line.extend(from_env.filter(|_| !has_daemon).into_iter().flatten());
    line.push(DOCKER.into());
    line.extend(rest.cloned());
    Line::Words(line, Called { certificate })
}

/// Selects the daemon in `DOCKER_HOST` or `DOCKER_CONTEXT`, with the certificate of Docker's clients, unless a flag selects one.
pub(crate) fn select_daemon(globals: &mut Globals, env: &dyn Fn(&str) -> Option<OsString>) {
    if globals.host.is_some() || globals.context.is_some() {
        return;
    }
    let env = |name: &str| env(name).filter(|value| !value.is_empty());
    let text = |name: &str| env(name).map(|value| value.to_string_lossy().into_owned());
    match text("DOCKER_HOST") {
        Some(host) => {
            globals.host = Some(host);
            globals.docker = Some(Called { certificate: certificate(&env) });
        }
        None => globals.context = text("DOCKER_CONTEXT"),
    }
}

/// Returns the flags that select a context. The one with the name `default` is the daemon in `DOCKER_HOST`, if that is set.
fn context(name: OsString, env: &dyn Fn(&str) -> Option<OsString>) -> [OsString; 2] {
    match env("DOCKER_HOST").filter(|_| name == "default") {
        Some(host) => ["-H".into(), host],
        None => ["--context".into(), name],
    }
}

/// Returns the files in the folder that Docker's clients use.
fn certificate(env: &dyn Fn(&str) -> Option<OsString>) -> Vec<PathBuf> {
    let home = || env("HOME").map(|home| Path::new(&home).join(".docker"));
    let folder = env("DOCKER_CERT_PATH").or_else(|| env("DOCKER_CONFIG")).map(PathBuf::from).or_else(home);
    CERTIFICATE.iter().map(|(_, name)| folder.as_deref().unwrap_or(Path::new("")).join(name)).collect()
}

/// Runs the rest of a command line with another folder for Docker's configuration. Returns only after an error.
pub(crate) fn run_again(folder: &OsStr, words: &[OsString]) -> std::io::Error {
    let program = match std::env::current_exe() {
        Ok(program) => program,
        Err(e) => return e,
    };
    Command::new(program).arg0(&words[0]).args(&words[1..]).env("DOCKER_CONFIG", folder).exec()
}

/// Returns the text of `docker --version`, in Docker's format.
pub(crate) fn version() -> String {
    format!("Docker version {VERSION}, build swarmctl-{}", env!("CARGO_PKG_VERSION"))
}

/// Returns a help text or a message of clap for `docker`. `plugins`: returns the commands of the installed plugins, which
/// only the list of all commands needs.
pub(crate) fn help(text: &str, plugins: &dyn Fn() -> BTreeMap<String, String>) -> String {
    const USAGE: &str = "Usage: docker [OPTIONS] <COMMAND>";
    const LAST: &str = "\n  help ";
    let text = renamed(text);
    let parts = text.split_once(USAGE).and_then(|(_, rest)| rest.split_once("Global Options:"));
    let Some((commands, _)) = parts else { return text };
    let (commands, rest) = commands.split_once(LAST).unwrap_or((commands, ""));
    let (mut commands, mut others) = (commands.to_owned(), String::new());
    for (name, about) in plugins() {
        // As in Docker's help, a `*` marks a plugin. It takes the place of a command of that name.
        let line = format!("\n  {:<9}  {about}", name.clone() + "*");
        match commands.find(&format!("\n  {name} ")) {
            Some(start) => {
                let end = commands[start + 1..].find('\n').map_or(commands.len(), |end| start + 1 + end);
                commands.replace_range(start..end, &line);
            }
            None => others += &line,
        }
    }
    format!(
        "Runs containers on this machine and in its cluster\n\n{USAGE}{commands}{others}{LAST}{rest}{GLOBALS}"
    )
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;
    use swarm_ctl_base::docker_name::{SAME, SWARM, is_docker};

    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(Into::into).collect()
    }

    #[test]
    fn global_flags_are_converted() {
        let env = |name: &str| (name == "DOCKER_HOST").then(|| "unix:///env".into());
        for (line, expected) in [
            ("docker ps -a", "swarmctl -H unix:///env docker ps -a"),
            ("/usr/bin/docker -H unix:///x ps", "swarmctl -H unix:///x docker ps"),
            ("docker --host=unix:///x -D ps", "swarmctl -H unix:///x docker ps"),
            ("docker -c prod -l debug run -H x", "swarmctl --context prod docker run -H x"),
            ("docker --context default ps", "swarmctl -H unix:///env docker ps"),
            ("docker --help", "swarmctl -H unix:///env docker --help"),
        ] {
            assert!(
                matches!(converted(&words(line), &env), Line::Words(found, _) if found == words(expected)),
                "{line}"
            );
        }
        assert_eq!(converted(&words("docker --version"), &env), Line::Version);
        let config = converted(&words("docker --config /c ps"), &env);
        assert_eq!(config, Line::Config("/c".into(), words("docker ps")));
        assert!(is_docker(&words("/usr/bin/docker ps")) && !is_docker(&words("swarmctl ps")));
        let env = |name: &str| (name == "DOCKER_CONTEXT").then(|| "prod".into());
        let chosen = converted(&words("docker ps"), &env);
        assert!(
            matches!(chosen, Line::Words(found, _) if found == words("swarmctl --context prod docker ps"))
        );
    }

    #[test]
    fn dockers_variable_selects_the_daemon_of_swarmctl_docker() {
        let env = |name: &str| (name == "DOCKER_HOST").then(|| "unix:///env".into());
        for (line, expected) in [
            ("swarmctl docker system prune", Some("unix:///env")),
            ("swarmctl -H unix:///x docker ps", Some("unix:///x")),
            ("swarmctl --context prod docker ps", None),
            ("swarmctl service ls", None),
        ] {
            let cli = crate::parse::parse(&words(line)).unwrap().with_docker_variables(&env);
            assert_eq!(cli.daemon(), expected, "{line}");
        }
    }

    #[test]
    fn the_certificate_is_in_dockers_folder_unless_flags_name_it() {
        let env = |name: &str| (name == "DOCKER_CERT_PATH").then(|| "/c".into());
        let found = |line: &str| match converted(&words(line), &env) {
            Line::Words(_, called) => called.certificate,
            other => panic!("{other:?}"),
        };
        assert_eq!(found("docker ps"), ["/c/ca.pem", "/c/cert.pem", "/c/key.pem"].map(PathBuf::from));
        let named = found("docker --tlsverify --tlscacert /a --tlskey=/k ps");
        assert_eq!(named, ["/a", "/c/cert.pem", "/k"].map(PathBuf::from));
    }

    #[test]
    fn texts_name_the_commands_of_docker() {
        for (text, expected) in [
            (
                "swarmctl join --token T; swarmctl join-token",
                "docker swarm join --token T; docker swarm join-token",
            ),
            ("Use \"swarmctl leave\"", "Use \"docker swarm leave\""),
            ("`swarmctl docker ps`, `swarmctl service ls`", "`docker ps`, `docker service ls`"),
            ("`swarmctl image ls` and `swarmctl check`", "`swarmctl image ls` and `swarmctl check`"),
            ("run swarmctl there", "run swarmctl there"),
        ] {
            assert_eq!(renamed(text), expected);
        }
        let cli = crate::command::Cli::command();
        let docker = cli.find_subcommand(DOCKER).unwrap();
        for word in SAME {
            assert!(cli.find_subcommand(word).is_some() && docker.find_subcommand(word).is_some(), "{word}");
        }
        let swarm = docker.find_subcommand("swarm").unwrap();
        for word in SWARM {
            assert!(cli.find_subcommand(word).is_some() && swarm.find_subcommand(word).is_some(), "{word}");
        }
    }

    #[test]
    fn the_help_has_dockers_global_flags() {
        let said = crate::parse::parse(&words("swarmctl docker --help")).unwrap_err().to_string();
        let plugins =
            || BTreeMap::from(["buildx", "hello"].map(|name| (name.to_owned(), "Say hello".to_owned())));
        let help = help(&said, &plugins);
        assert!(help.starts_with("Runs containers") && help.contains("\n  run "), "{help}");
        assert!(help.contains("\n  -c, --context NAME") && !help.contains("--stale"), "{help}");
        assert!(help.contains("\n  hello*     Say hello\n  help       Print"), "{help}");
        assert!(help.contains("\n  buildx*    Say hello\n") && !help.contains("\n  buildx "), "{help}");
    }
}
