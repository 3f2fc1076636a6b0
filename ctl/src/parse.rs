//! Parses the command line with those features of Docker's CLI that scripts need and clap lacks.

mod hint;

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, Command, CommandFactory, Error, FromArgMatches};

use crate::command::Cli;
use crate::docker;
use crate::error::{Failure, Outcome, USAGE};
use crate::output;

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

/// Does the same as [`parse_as`]. Prints the message from clap, also for `--help`.
pub(crate) fn parse_own<T: clap::Parser>(words: &[OsString]) -> Outcome<T> {
    parse_as(words).map_err(|said| {
        let text = said.render().to_string();
        if said.use_stderr() {
            output::error_bytes(text.as_bytes())
        } else {
            output::text(&text)
        }
        Failure::Exit(exit_code(&said))
    })
}

/// Parses the words of a command that has a description of its own, such as that of a plugin. Its name is the first one.
pub(crate) fn parse_as<T: clap::Parser>(words: &[OsString]) -> Result<T, Error> {
    let command = T::command().args_override_self(true);
    let plain = walk(command.clone(), words).plain;
    T::from_arg_matches(&command.try_get_matches_from(plain)?)
}

/// Parses the arguments of one command.
pub(crate) fn arguments<T: clap::Args>(
    words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
) -> Result<T, Error> {
    let command = T::augment_args(Command::new("swarmctl").no_binary_name(true));
    T::from_arg_matches(&command.try_get_matches_from(words)?)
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
            if let Some(why) = docker::flag_of(&path, &flag).or_else(|| hint::flag(&command, &path, &flag)) {
                let mut refused = Error::raw(said.kind(), format!("{why}\n"));
                refused.insert(ContextKind::InvalidArg, ContextValue::String(flag));
                return refused;
            }
            said.remove(ContextKind::Suggested);
        }
        ErrorKind::InvalidSubcommand => {
            let name = text(ContextKind::InvalidSubcommand);
            let path = walk(command.clone(), words).path;
            if let Some(why) = docker::command(&path, &name).or_else(|| hint::command(&command, &path, &name))
            {
                return Error::raw(said.kind(), format!("{why}\n"));
            }
        }
        _ => {}
    }
    said
}

/// Splits `--name=true` into name and value. Accepts the same words as Go's `strconv.ParseBool`.
fn switch_value(word: &OsString) -> Option<(&str, bool)> {
    let (name, value) = word.to_str().filter(|word| word.starts_with('-'))?.split_once('=')?;
    match value {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some((name, true)),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some((name, false)),
        _ => None,
    }
}

/// True for `--host`, with or without a value.
fn is_host(word: &OsString) -> bool {
    word.to_str().is_some_and(|word| word == "--host" || word.starts_with("--host="))
}

/// A command line whose flags and subcommands were converted for clap.
struct Walk {
    /// The converted words.
    plain: Vec<OsString>,
    /// The subcommands, such as `service create`.
    path: String,
}

/// Converts switches with a value: `=true` becomes the switch alone, `=false` removes it. Leaves the command of a
/// container and the values of other flags unchanged.
fn walk(mut command: Command, words: &[OsString]) -> Walk {
    command.build();
    let (mut command, mut places, mut path) = (&command, 0, Vec::new());
    let mut words = words.iter().peekable();
    let mut plain: Vec<OsString> = words.next().cloned().into_iter().collect();
    while let Some(word) = words.next() {
        let text = word.to_str().unwrap_or_default();
        if let Some((name, on)) = switch_value(word).filter(|(name, _)| is_switch(command, name)) {
            plain.extend(on.then(|| name.into()));
            continue;
        }
        plain.push(
            match is_host(word) && flag(command, "--host").is_some_and(|arg| arg.get_id() != "host") {
                true => {
                    daemon(text, words.peek().and_then(|next| next.to_str())).unwrap_or_else(|| word.clone())
                }
                false => word.clone(),
            },
        );
        if text == "--" {
            break;
        } else if text.starts_with('-') {
            if takes_next(command, text) {
                plain.extend(words.next().cloned());
            }
        } else if let Some(sub) = command.find_subcommand(text).filter(|_| places == 0) {
            command = sub;
            path.push(sub.get_name());
        } else {
            places += 1;
            let mut near = command
                .get_positionals()
                .filter(|arg| arg.get_index().is_some_and(|index| index == places || index == places + 1));
            if near.any(Arg::is_trailing_var_arg_set) {
                break;
            }
        }
    }
    let path = path.join(" ");
    plain.extend(words.cloned());
    Walk { plain, path }
}

/// Converts `--host` to `-H` if its value is a URL. Some commands have another flag `--host`, as in Docker, but scripts
/// use it there for the daemon too. `-H` always selects the daemon.
fn daemon(word: &str, next: Option<&str>) -> Option<OsString> {
    let given = word.strip_prefix("--host=");
    let value = given.or(next).filter(|value| value.starts_with('/') || value.contains("://"))?;
    Some(if given.is_some() { format!("-H{value}") } else { "-H".into() }.into())
}

/// True if the next word is the value of the last one of these flags.
fn takes_next(command: &Command, text: &str) -> bool {
    // `--tty` accepts a value only after `=`.
    let takes = |name: &str| {
        flag(command, name).is_some_and(|arg| arg.get_action().takes_values() && !arg.is_require_equals_set())
    };
    if text.starts_with("--") {
        return !text.contains('=') && takes(text);
    }
    // In `-dp 80:80`, the rest of the word after the first flag with a value is that value.
    let mut letters = text.chars().skip(1);
    letters.find(|letter| takes(&format!("-{letter}"))).is_some() && letters.next().is_none()
}

fn is_switch(command: &Command, name: &str) -> bool {
    flag(command, name).is_some_and(|arg| matches!(arg.get_action(), ArgAction::SetTrue))
}

/// Returns the flag for `--name` or `-n`.
fn flag<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    let is_long = |arg: &&Arg, long: &str| {
        arg.get_long() == Some(long) || arg.get_all_aliases().is_some_and(|all| all.contains(&long))
    };
    let mut all = command.get_arguments();
    match name.strip_prefix("--") {
        Some(long) => all.find(|arg| is_long(arg, long)),
        None => all.find(|arg| {
            arg.get_short().is_some_and(|short| name.strip_prefix('-') == Some(&short.to_string()))
        }),
    }
}

/// Returns the exit code. Like Docker, uses 1 for a wrong number of arguments or an unknown command, and 125 for an
/// unknown flag.
pub(crate) fn exit_code(said: &Error) -> u8 {
    match said.kind() {
        // Help and version are not errors. A command group without a command shows its help.
        _ if !said.use_stderr() => 0,
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => 0,
        ErrorKind::MissingRequiredArgument | ErrorKind::InvalidSubcommand => 1,
        ErrorKind::UnknownArgument | ErrorKind::InvalidValue if !names_a_flag(said) => 1,
        _ => USAGE,
    }
}

/// True if the error is about a flag, false if it is about an argument.
fn names_a_flag(said: &Error) -> bool {
    matches!(said.get(ContextKind::InvalidArg), Some(ContextValue::String(arg)) if arg.starts_with('-'))
}

#[cfg(test)]
mod tests {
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
