//! Compares a program's command line with `commands.txt` of the previous release: every line that it accepted must still be
//! accepted. The tests of `ctl` and `node` include this file, because only those crates have the command lines.

use std::fs;

use clap::{Arg, Command};
use swarm_types::cluster::version::Version;

/// Returns the lines that `program` no longer accepts, each with the reason.
pub(crate) fn refused(mut program: Command) -> Vec<String> {
    program.build();
    let mut refused = Vec::new();
    let mut count = 0;
    let path = format!("../tests/releases/{}/commands.txt", Version::PREVIOUS);
    let text = fs::read_to_string(path).expect("the previous release is recorded");
    for line in text.lines() {
        let (command, rest) = line.split_once(": ").expect("a command and what it takes");
        let mut words = command.split(' ');
        if words.next() != Some(program.get_name()) {
            continue;
        }
        count += 1;
        let found = words.try_fold(&program, |command, word| command.find_subcommand(word));
        let why = match found {
            None => Some("no such command".to_owned()),
            Some(found) if rest.starts_with("--") && !rest.contains('<') => flag(found, rest),
            Some(found) => arguments(found, rest),
        };
        refused.extend(why.map(|why| format!("{line}: {why}")));
    }
    assert!(count > 0, "the release has no line for {}", program.get_name());
    refused
}

/// Parses `--long`, optionally followed by `-s`, by `VALUE` or `[VALUE]`, and by `of` with the values.
fn flag(command: &Command, line: &str) -> Option<String> {
    let mut words = line.split(' ').peekable();
    let long = words.next()?.trim_start_matches("--");
    let is_it = |arg: &&Arg| {
        arg.get_long() == Some(long) || arg.get_all_aliases().is_some_and(|all| all.contains(&long))
    };
    let Some(arg) = command.get_arguments().find(is_it) else { return Some("no such flag".to_owned()) };
    if let Some(short) = words.next_if(|word| word.starts_with('-')) {
        let short = short.chars().nth(1)?;
        if arg.get_short() != Some(short)
            && !arg.get_all_short_aliases().is_some_and(|all| all.contains(&short))
        {
            return Some(format!("-{short} is not the same"));
        }
    }
    let takes = arg.get_action().takes_values();
    let may_be_bare = !takes || arg.get_num_args().is_some_and(|values| values.min_values() == 0);
    let fits = match words.next_if(|word| *word != "of") {
        None => may_be_bare,
        Some("VALUE") => takes,
        Some(_) => takes && may_be_bare,
    };
    let values = arg.get_possible_values();
    let gone = words
        .skip(1)
        .find(|word| !values.is_empty() && !values.iter().any(|value| value.matches(word, false)));
    match gone {
        _ if !fits => Some("it takes a value, or none, where it did not".to_owned()),
        gone => gone.map(|value| format!("not with {value}")),
    }
}

/// Parses `--required <VALUE>`, `<ONE>`, `[PERHAPS]` and `<SOME>...`, or `no arguments`.
fn arguments(command: &Command, line: &str) -> Option<String> {
    if command.has_subcommands() {
        return None;
    }
    let flags: Vec<&str> = line.split(' ').filter_map(|word| word.strip_prefix("--")).collect();
    let new = command
        .get_opts()
        .find(|arg| arg.is_required_set() && !arg.get_long().is_some_and(|l| flags.contains(&l)));
    if let Some(new) = new {
        return Some(format!("it demands {new}"));
    }
    let then = line.split(' ').filter(|word| word.starts_with(['<', '['])).skip(flags.len());
    let mut now = command.get_positionals();
    let mut takes_the_rest = false;
    for word in then {
        let Some(arg) = now.next() else {
            if takes_the_rest {
                continue;
            }
            return Some(format!("it does not take {word}"));
        };
        takes_the_rest = arg.get_num_args().is_some_and(|values| values.max_values() > 1);
        if arg.is_required_set() && word.starts_with('[') {
            return Some(format!("it demands {arg}"));
        }
        if word.ends_with("...") && arg.get_num_args().is_some_and(|values| values.max_values() == 1) {
            return Some(format!("it takes one {arg} only"));
        }
    }
    now.find(|arg| arg.is_required_set()).map(|new| format!("it demands {new}"))
}
