//! Parses the command line of `swarmctl`, and gives advice about unknown commands and flags.

mod hint;

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory, Error, FromArgMatches};
use swarm_ctl_base::arguments::{is_host, names_a_flag, switch_value, takes_next, walk};
use swarm_ctl_docker::missing;

use crate::command::Cli;

/// Parses the command line. The last value of a repeated flag applies, and switches accept `=true` and `=false`.
///
/// # Errors
/// The message from clap, also for `--help` and `--version`.
pub(crate) fn parse(words: &[OsString]) -> Result<Cli, Error> {
    parse_by(&mut command(), words)
}

/// Returns the description of all commands for [`parse_by`].
pub(crate) fn command() -> Command {
    Cli::command().args_override_self(true)
}

/// Does the same as [`parse`] with a description that can be used again, because making one takes longer than parsing.
pub(crate) fn parse_by(command: &mut Command, words: &[OsString]) -> Result<Cli, Error> {
    // `walk` builds every command, which takes as long as the rest of the start. As the first argument, `--host` is the daemon's.
    let is_special = |(index, word)| switch_value(word).is_some() || (index > 1 && is_host(word));
    let plain = match words.iter().enumerate().any(is_special) {
        true => walk(command.clone(), words).plain,
        false => words.to_vec(),
    };
    let matches = command.try_get_matches_from_mut(plain);
    Cli::from_arg_matches(&matches.map_err(|said| advised(said, command.clone(), words))?)
}

/// Returns the subcommands of a command line, such as `service create`.
pub(crate) fn path(words: &[OsString]) -> String {
    walk(command(), words).path
}

/// Returns the command line with the word `docker` before its command.
pub(crate) fn with_docker(words: &[OsString]) -> Vec<OsString> {
    let mut command = Cli::command();
    command.build();
    let mut place = 1;
    while let Some(text) =
        words.get(place).and_then(|word| word.to_str()).filter(|text| text.starts_with('-'))
    {
        place += if takes_next(&command, text) { 2 } else { 1 };
    }
    let (before, after) = words.split_at(place.min(words.len()));
    before.iter().cloned().chain(["docker".into()]).chain(after.iter().cloned()).collect()
}

/// Replaces the message for flags and commands that only Docker's client has. Removes clap's suggestion to pass an
/// unknown flag after `--`, which would make it the name of an image.
fn advised(mut said: Error, command: Command, words: &[OsString]) -> Error {
    let text = |kind| match said.get(kind) {
        Some(ContextValue::String(text)) => text.clone(),
        _ => String::new(),
    };
    match said.kind() {
        ErrorKind::UnknownArgument if names_a_flag(&said) => {
            let flag = text(ContextKind::InvalidArg);
            let path = walk(command.clone(), words).path;
            if let Some(why) = missing::flag_of(&path, &flag).or_else(|| hint::flag(&command, &path, &flag)) {
                let mut refused = Error::raw(said.kind(), format!("{why}\n"));
                refused.insert(ContextKind::InvalidArg, ContextValue::String(flag));
                return refused;
            }
            said.remove(ContextKind::Suggested);
        }
        ErrorKind::InvalidSubcommand => {
            let name = text(ContextKind::InvalidSubcommand);
            let path = walk(command.clone(), words).path;
            if let Some(why) =
                missing::command(&path, &name).or_else(|| hint::command(&command, &path, &name))
            {
                return Error::raw(said.kind(), format!("{why}\n"));
            }
        }
        _ => {}
    }
    said
}

#[cfg(test)]
mod tests {
    use swarm_ctl_base::arguments::exit_code;

    use super::*;

    fn read(line: &str) -> Result<String, u8> {
        let words: Vec<_> = line.split(' ').map(Into::into).collect();
        parse(&words).map(|cli| format!("{cli:?}")).map_err(|said| exit_code(&said))
    }

    #[test]
    fn switches_take_values_and_the_last_flag_counts() {
        let create = |flags: &str| read(&format!("swarmctl service create {flags} demo:1"));
        assert_eq!(create("--detach=true -q").unwrap(), create("-d -q").unwrap());
        assert_eq!(
            create("--detach=false").unwrap(),
            create("--replicas 1").unwrap().replace("replicas: Some(1)", "replicas: None")
        );
        assert_eq!(create("--replicas 2 --replicas 3 -d -d").unwrap(), create("--replicas 3 -d").unwrap());
        assert_eq!(create("-d=0 --env A=1 --env B=2").unwrap(), create("--env A=1 --env B=2").unwrap());
        assert_eq!(create("--tty --detach=true").unwrap(), create("-td").unwrap());
        assert_eq!(create("--detach=perhaps"), Err(125));
        assert_eq!(create("--detach=false --help"), Err(0));
        assert_eq!(read("swarmctl service create --detach=true"), Err(1));
        let command = "swarmctl service create demo:1 tool --detach=true";
        assert!(read(command).unwrap().contains("--detach=true"), "it is the container's");
        assert!(read("swarmctl service inspect --pretty=false --format {{.ID}} x").is_ok());
    }

    fn said(line: &str) -> String {
        let words: Vec<_> = line.split(' ').map(Into::into).collect();
        parse(&words).unwrap_err().to_string()
    }

    #[test]
    fn flags_that_are_not_known_get_good_advice() {
        let said = |flag: &str| said(&format!("swarmctl service create {flag} demo:1"));
        assert!(said("--credential-spec").contains("--credential-spec is not supported yet"));
        assert!(said("--credential-spec").contains("Windows") && said("--volume").contains("--mount"));
        assert!(said("--replica").contains("--replicas"));
        assert!(!said("--quux-xyzzy").contains("tip"), "{}", said("--quux-xyzzy"));
    }

    #[test]
    fn the_verbose_disk_usage_is_not_taken_for_a_volume() {
        let advice = said("swarmctl system df -v");
        assert!(advice.contains("swarmctl docker system df -v") && !advice.contains("--mount"), "{advice}");
    }

    #[test]
    fn what_follows_the_image_is_the_programs() {
        let create = |line: &str| read(&format!("swarmctl service create {line}"));
        for args in [
            "--name infra0 --data-dir /d",
            "--user=mysql",
            "-l 0.0.0.0",
            "--help",
            "-H x --host y",
            "-- -d",
            "-d=true",
        ] {
            let cli = create(&format!("-d --name etcd demo:1 {args}")).unwrap();
            let program: Vec<_> = ["demo:1"].into_iter().chain(args.split(' ')).collect();
            assert!(cli.contains(&format!("program: {program:?}")), "{args}: {cli}");
            assert!(cli.contains(r#"name: Some("etcd")"#), "{args}: {cli}");
        }
        assert!(
            create("-dp 80:80 -q=true demo:1 -q=true").unwrap().contains(r#"program: ["demo:1", "-q=true"]"#)
        );
        assert!(create("-d -- demo:1 --name x").unwrap().contains(r#"program: ["demo:1", "--name", "x"]"#));
    }

    #[test]
    fn host_is_dockers_where_docker_has_it() {
        let daemon = |line: &str| {
            let words: Vec<_> = line.split(' ').map(Into::into).collect();
            let cli = parse(&words).map_err(|said| said.to_string()).unwrap();
            (cli.daemon().map(str::to_owned), format!("{cli:?}").contains("10.0.0.5"))
        };
        let socket = Some("unix:///s".to_owned());
        for (line, there) in [
            ("swarmctl --host unix:///s service create --host db:10.0.0.5 demo:1", true),
            ("swarmctl service create --host db:10.0.0.5 -H unix:///s demo:1", true),
            // The format that older scripts use.
            ("swarmctl service create --host unix:///s demo:1", false),
            ("swarmctl service create --host=unix:///s --host=db:10.0.0.5 demo:1", true),
            ("swarmctl service ls --host unix:///s", false),
        ] {
            assert_eq!(daemon(line), (socket.clone(), there), "{line}");
        }
        assert_eq!(daemon("swarmctl service create --host db:10.0.0.5 demo:1"), (None, true));
    }

    #[test]
    fn docker_stands_before_the_command() {
        for (line, expected) in [
            ("swarmctl exec cache sh", "swarmctl docker exec cache sh"),
            (
                "swarmctl -H unix:///x --stale logs -f cache",
                "swarmctl -H unix:///x --stale docker logs -f cache",
            ),
            ("swarmctl --context=a top cache", "swarmctl --context=a docker top cache"),
        ] {
            let words: Vec<OsString> = line.split(' ').map(Into::into).collect();
            let expected: Vec<OsString> = expected.split(' ').map(Into::into).collect();
            assert_eq!(with_docker(&words), expected);
        }
    }

    #[test]
    fn commands_of_docker_are_known() {
        for (line, part) in
            [("swarmctl manifest inspect x", "platform"), ("swarmctl trust inspect x", "not signed")]
        {
            let said = said(line);
            assert!(said.contains(part) && !said.contains("similar"), "{line}: {said}");
            assert_eq!(read(line), Err(1), "{line}");
        }
        assert!(said("swarmctl servise").contains("similar"));
    }

    #[test]
    fn exit_codes_are_dockers() {
        for (line, code) in [
            ("swarmctl --help", 0),
            ("swarmctl --version", 0),
            ("swarmctl service", 0),
            ("swarmctl service frobnicate", 1),
            ("swarmctl service create", 1),
            ("swarmctl service rm", 1),
            ("swarmctl join-token boss", 1),
            ("swarmctl service ls extra", 1),
            ("swarmctl service ls --frobnicate", 125),
            ("swarmctl service create --replicas many demo:1", 125),
        ] {
            assert_eq!(read(line), Err(code), "{line}");
        }
    }
}
