//! Writes `docs/commands.md` and `docs/commands/` from the commands, and compares them with those of Docker 29.5 and Compose 5.5.

use std::fmt::Write;

use clap::{Arg, Command, CommandFactory};
use expect_test::{expect, expect_file};

use super::Cli;
use crate::help::TOPICS;

/// Commands of Docker 29.5 with their flags, as `docker COMMAND --help` prints them. In its client, `build` has more
/// flags if the plugin buildx is there.
const DOCKER: &str = include_str!("docker/flags.txt");

/// Commands of Compose 5.5 with their flags, as `docker compose COMMAND --help` prints them. The first line has those of all
/// commands.
const COMPOSE: &str = include_str!("docker/compose.txt");

/// Returns all commands with their words, except those below `docker`, which are described elsewhere.
fn commands(command: &Command, path: &str, found: &mut Vec<(String, Command)>) {
    for sub in command.get_subcommands().filter(|sub| !sub.is_hide_set() && sub.get_name() != "help") {
        let words = format!("{path} {}", sub.get_name());
        match sub.has_subcommands() {
            true if sub.get_name() == "docker" => {}
            _ if words.trim() == "compose" => {
                let mut compose = swarm_ctl_compose::Line::command();
                compose.build();
                commands(&compose, &words, found);
            }
            true => commands(sub, &words, found),
            false => found.push((words.trim_start().to_owned(), sub.clone())),
        }
    }
}

fn flags(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_own = |arg: &&Arg| {
        !arg.is_positional() && !arg.is_hide_set() && !arg.is_global_set() && arg.get_id() != "help"
    };
    command.get_arguments().filter(is_own).filter(|arg| arg.get_long().is_some())
}

/// Returns a flag with its short form and the name of its value.
fn shown(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
    let value = arg.get_value_names().filter(|_| arg.get_action().takes_values());
    let value = value.map(|names| format!(" {}", names.join(" "))).unwrap_or_default();
    format!("{short}`--{}{value}`", arg.get_long().unwrap_or_default())
}

/// Returns a help text for a cell of a table.
fn cell(help: Option<&clap::builder::StyledStr>) -> String {
    let text = help.map(ToString::to_string).unwrap_or_default();
    text.replace('\n', " ").replace('|', "\\|").replace('<', "\\<")
}

/// Returns the page with the flags of all commands, and a link for each topic.
fn index(cli: &Command) -> String {
    let mut text = "# Commands\n\nThese pages list every command of `swarmctl` with its flags, and are written by `cargo xtask gen`. \
                    `swarmctl COMMAND --help` shows examples too.\n\n| Topic | Commands |\n|---|---|\n"
        .to_owned();
    for (topic, names) in TOPICS {
        writeln!(text, "| [{topic}](commands/{topic}.md) | `{}` |", names.join("`, `")).unwrap();
    }
    text += "\nCommands below `swarmctl docker` have Docker's meaning also where `swarmctl` has another command of that name, \
             for example `swarmctl docker ps`.\n\n| Flag of all commands | Effect |\n|---|---|\n";
    for arg in cli.get_arguments().filter(|arg| arg.is_global_set()) {
        writeln!(text, "| {} | {} |", shown(arg), cell(arg.get_help())).unwrap();
    }
    text
}

fn section(words: &str, command: &mut Command) -> String {
    let usage = command.render_usage().to_string();
    let usage = usage.lines().map(str::trim).find(|line| line.contains("swarmctl")).unwrap_or_default();
    let usage = usage.trim_start_matches("Usage: ");
    let mut text = format!("\n## {words}\n\n{}: `{usage}`\n", cell(command.get_about()));
    let flags: Vec<&Arg> = flags(command).collect();
    if !flags.is_empty() {
        text.push_str("\n| Flag | Effect |\n|---|---|\n");
    }
    for arg in flags {
        writeln!(text, "| {} | {} |", shown(arg), cell(arg.get_help())).unwrap();
    }
    text
}

#[test]
fn all_commands_are_documented() {
    let mut cli = Cli::command().term_width(0);
    cli.build();
    expect_file!["../../../docs/commands.md"].assert_eq(&index(&cli));
    let mut all = Vec::new();
    commands(&cli, "", &mut all);
    all.sort_by(|(a, _), (b, _)| a.cmp(b));
    for (topic, names) in TOPICS {
        let mut text = format!(
            "# Commands: {topic}\n\nWritten by `cargo xtask gen`. See also the [other commands](../commands.md).\n"
        );
        for (words, command) in &mut all {
            if words.split(' ').next().is_some_and(|first| names.contains(&first)) {
                text += &section(words, command);
            }
        }
        expect_file![format!("../../../docs/commands/{topic}.md")].assert_eq(&text);
    }
}

/// Returns the command with these words below `command`.
fn find<'a>(command: &'a Command, words: &str) -> Option<&'a Command> {
    words.split(' ').try_fold(command, |command, word| command.find_subcommand(word))
}

/// True if a command accepts a flag such as `-q,--quiet`.
fn accepts(command: &Command, flag: &str) -> bool {
    let (short, long) = flag.split_once(',').unwrap_or(("", flag));
    command.get_arguments().any(|arg| {
        let is_it = |name: &str| long.strip_prefix("--") == Some(name);
        let has_short = short.is_empty() || arg.get_short().is_some_and(|own| short == format!("-{own}"));
        let aliases = arg.get_all_aliases().unwrap_or_default();
        arg.get_long().into_iter().chain(aliases).any(is_it) && has_short
    })
}

/// Returns the missing commands and flags of Docker, and the share of those that are there, in percent.
fn missing(below: &str) -> (String, usize) {
    let mut cli = Cli::command();
    cli.build();
    let (mut text, mut all, mut there) = (String::new(), 0, 0);
    for line in DOCKER.lines() {
        let (words, flags) = line.split_once(':').unwrap();
        let flags: Vec<&str> = flags.split_whitespace().collect();
        all += 1 + flags.len();
        let Some(command) = find(&cli, &format!("{below}{words}")) else {
            writeln!(text, "{words}: no such command").unwrap();
            continue;
        };
        let lacks: Vec<&str> = flags.iter().copied().filter(|flag| !accepts(command, flag)).collect();
        there += 1 + flags.len() - lacks.len();
        if !lacks.is_empty() {
            writeln!(text, "{words}: {}", lacks.join(" ")).unwrap();
        }
    }
    (text, there * 100 / all)
}

#[test]
fn almost_all_of_dockers_commands_and_flags_are_there() {
    let (lacking, share) = missing("docker ");
    assert!(share >= 99, "{share} %, without:\n{lacking}");
}

/// Without the word `docker`, some commands are about the cluster and have other flags.
#[test]
fn most_of_dockers_flags_are_there_without_the_word() {
    let (lacking, share) = missing("");
    assert!(share >= 92, "{share} %, without:\n{lacking}");
}

#[test]
fn almost_all_flags_of_compose_are_there() {
    let mut compose = swarm_ctl_compose::Line::command();
    compose.build();
    let mut lacking = String::new();
    for line in COMPOSE.lines() {
        let (name, flags) = line.split_once(':').unwrap();
        let command = if name.is_empty() { Some(&compose) } else { compose.find_subcommand(name) };
        let Some(command) = command else {
            writeln!(lacking, "{name}: no such command").unwrap();
            continue;
        };
        let lacks: Vec<&str> = flags.split_whitespace().filter(|flag| !accepts(command, flag)).collect();
        if !lacks.is_empty() {
            writeln!(lacking, "{name}: {}", lacks.join(" ")).unwrap();
        }
    }
    expect![[r#"
        bridge: no such command
        build: --check --ssh
        publish: no such command
        start: --wait --wait-timeout
    "#]]
    .assert_eq(&lacking);
}
