//! Parses words for any description of commands, with those features of Docker's CLI that scripts need and clap lacks.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, Command, Error};

use crate::error::{Failure, Outcome, USAGE};
use crate::output;

/// Does the same as [`parse_as`]. Prints the message from clap, also for `--help`.
pub fn parse_own<T: clap::Parser>(words: &[OsString]) -> Outcome<T> {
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
pub fn parse_as<T: clap::Parser>(words: &[OsString]) -> Result<T, Error> {
    let command = T::command().args_override_self(true);
    let plain = walk(command.clone(), words).plain;
    T::from_arg_matches(&command.try_get_matches_from(plain)?)
}

/// Parses the arguments of one command.
pub fn parse_flags<T: clap::Args>(
    words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
) -> Result<T, Error> {
    let command = T::augment_args(Command::new("swarmctl").no_binary_name(true));
    T::from_arg_matches(&command.try_get_matches_from(words)?)
}

/// Splits `--name=true` into name and value. Accepts the same words as Go's `strconv.ParseBool`.
pub fn switch_value(word: &OsString) -> Option<(&str, bool)> {
    let (name, value) = word.to_str().filter(|word| word.starts_with('-'))?.split_once('=')?;
    match value {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some((name, true)),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some((name, false)),
        _ => None,
    }
}

/// True for `--host`, with or without a value.
pub fn is_host(word: &OsString) -> bool {
    word.to_str().is_some_and(|word| word == "--host" || word.starts_with("--host="))
}

/// A command line whose flags and subcommands were converted for clap.
pub struct Walk {
    /// The converted words.
    pub plain: Vec<OsString>,
    /// The subcommands, such as `service create`.
    pub path: String,
}

/// Converts switches with a value: `=true` becomes the switch alone, `=false` removes it. Leaves the command of a
/// container and the values of other flags unchanged.
pub fn walk(mut command: Command, words: &[OsString]) -> Walk {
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
pub fn takes_next(command: &Command, text: &str) -> bool {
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
pub fn exit_code(said: &Error) -> u8 {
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
pub fn names_a_flag(said: &Error) -> bool {
    matches!(said.get(ContextKind::InvalidArg), Some(ContextValue::String(arg)) if arg.starts_with('-'))
}
