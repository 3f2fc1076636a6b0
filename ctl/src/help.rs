//! Help of `swarmctl` itself: the first commands on one screen, all others by topic. Also the short help of commands with many flags.

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use crate::parse;

/// The commands of the first day, in the order in which they are used.
const FIRST: &[&str] =
    &["init", "join-token", "service", "stack", "domain", "ps", "logs", "exec", "check", "ui"];

/// All commands by topic. No topic has the name of a command, because `swarmctl help NAME` takes both.
pub(crate) const TOPICS: &[(&str, &[&str])] = &[
    (
        "cluster",
        &[
            "init",
            "join",
            "join-token",
            "leave",
            "node",
            "update",
            "info",
            "check",
            "ui",
            "alert",
            "events",
            "upgrade",
            "adopt",
            "version",
            "system",
            "dev",
        ],
    ),
    ("services", &["service", "stack", "schedule", "domain", "address", "network", "inspect", "why"]),
    ("storage", &["secret", "config", "volume", "backup", "restore"]),
    ("access", &["context", "admin-cert", "ca", "unlock", "unlock-key", "login", "logout", "completion"]),
    (
        "tasks",
        &[
            "task",
            "ps",
            "logs",
            "exec",
            "attach",
            "cp",
            "stats",
            "top",
            "diff",
            "commit",
            "debug",
            "port-forward",
            "wait",
        ],
    ),
    (
        "containers",
        &[
            "run",
            "create",
            "start",
            "stop",
            "restart",
            "kill",
            "rm",
            "pause",
            "unpause",
            "port",
            "rename",
            "export",
            "container",
            "compose",
            "docker",
        ],
    ),
    (
        "builds",
        &[
            "build", "image", "images", "pull", "push", "tag", "history", "save", "load", "import", "rmi",
            "search",
        ],
    ),
];

/// Command with so many flags that `-h` shows only the common ones.
struct Brief {
    path: &'static str,
    flags: &'static str,
    example: &'static str,
}

const BRIEF: [Brief; 2] = [
    Brief {
        path: "service create",
        flags: "name replicas mode publish domain network env env-file secret config mount constraint \
                limit-memory health-cmd update-order with-registry-auth detach dry-run",
        example: "--name web --replicas 3 -p 8080:80 -e MODE=prod nginx:1",
    },
    Brief {
        path: "service update",
        flags: "image replicas publish-add publish-rm domain-add domain-rm env-add env-rm secret-add secret-rm \
                mount-add constraint-add limit-memory update-order with-registry-auth detach dry-run",
        example: "--image nginx:2 --env-add MODE=prod web",
    },
];

/// Name after `help` for one list of all commands.
const ALL: &str = "all";
const WIDTH: usize = 80;

/// Returns the page for `swarmctl --help`, `swarmctl help`, `swarmctl help TOPIC` and the `-h` of a [`Brief`]; `None` for any
/// other help of a command, and for messages that are no help.
pub(crate) fn page(message: &clap::Error, words: &[std::ffi::OsString]) -> Option<String> {
    let path = parse::path(words);
    let is_short =
        words.iter().find(|word| *word == "-h" || *word == "--help").is_some_and(|word| word == "-h");
    let brief = BRIEF.iter().find(|brief| is_short && brief.path == path);
    match message.kind() {
        ErrorKind::DisplayHelp if brief.is_some() => brief?.render(),
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let is_own = path.is_empty() || path == "help";
            is_own.then(|| short(&message.render().to_string(), &parse::command()))
        }
        ErrorKind::InvalidSubcommand if path == "help" => {
            let Some(ContextValue::String(name)) = message.get(ContextKind::InvalidSubcommand) else {
                return None;
            };
            topic(name, &mut parse::command())
        }
        _ => None,
    }
}

impl Brief {
    fn render(&self) -> Option<String> {
        let mut root = parse::command();
        root.build();
        let command = self.path.split(' ').try_fold(&root, |command, word| command.find_subcommand(word))?;
        let is_common = |long: &str| self.flags.split(' ').any(|flag| flag == long);
        let mut command = command.clone().mut_args(|arg| {
            let is_shown = arg.is_positional() || arg.get_long().is_some_and(is_common);
            arg.hide(!is_shown)
        });
        let Brief { path, example, .. } = self;
        command = command.after_help(format!(
            "Example:\n  swarmctl {path} {example}\n\nThese are the common flags. `swarmctl {path} --help` shows all."
        ));
        Some(command.render_help().to_string())
    }
}

/// Replaces the list of all commands in clap's text by the first ones and the topics.
fn short(text: &str, command: &Command) -> String {
    let parts =
        text.split_once("\nCommands:\n").and_then(|(head, rest)| Some((head, rest.split_once("\n\n")?.1)));
    let Some((head, options)) = parts else { return text.to_owned() };
    let first = list(FIRST, command);
    let mut topics = String::new();
    for (name, commands) in TOPICS {
        let mut line = format!("  {name:<12}");
        for command in *commands {
            if line.len() + command.len() > WIDTH {
                topics += line.trim_end();
                line = format!("\n{:14}", "");
            }
            line += command;
            line += " ";
        }
        topics += line.trim_end();
        topics += "\n";
    }
    format!(
        "{head}\nFirst steps:\n{first}\nAll commands by topic (swarmctl help TOPIC describes them, swarmctl help {ALL} lists \
         all):\n{topics}\n{options}"
    )
}

/// Returns the commands of a topic with their descriptions, or all in clap's own list.
fn topic(name: &str, command: &mut Command) -> Option<String> {
    if name == ALL {
        return Some(command.render_help().to_string());
    }
    let (_, commands) = TOPICS.iter().find(|(topic, _)| *topic == name)?;
    Some(format!("{}\nswarmctl COMMAND --help shows flags and examples.\n", list(commands, command)))
}

fn list(names: &[&str], command: &Command) -> String {
    let about = |name: &str| {
        let about = command.find_subcommand(name).and_then(Command::get_about).map(ToString::to_string);
        format!("  {name:<12}  {}\n", about.unwrap_or_default())
    };
    names.iter().map(|name| about(name)).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::ffi::OsString;

    use super::*;

    fn help(line: &str) -> String {
        let words: Vec<OsString> = line.split(' ').map(Into::into).collect();
        page(&parse::parse(&words).unwrap_err(), &words).unwrap_or_default()
    }

    #[test]
    fn every_command_has_a_topic_of_another_name() {
        let command = parse::command();
        let visible = command.get_subcommands().filter(|sub| !sub.is_hide_set()).map(Command::get_name);
        let listed: Vec<&str> = TOPICS.iter().flat_map(|(_, commands)| commands.iter().copied()).collect();
        let once: BTreeSet<&str> = listed.iter().copied().collect();
        assert_eq!(once.len(), listed.len(), "each command has one topic");
        assert_eq!(once, visible.collect());
        for (topic, _) in TOPICS {
            assert!(command.find_subcommand(topic).is_none(), "{topic} is a command");
        }
        assert!(command.find_subcommand(ALL).is_none());
    }

    #[test]
    fn the_first_page_fits_a_screen() {
        for line in ["swarmctl --help", "swarmctl help", "swarmctl -h", "swarmctl"] {
            let text = help(line);
            assert!(text.contains("First steps:\n  init") && text.contains("--context"), "{line}: {text}");
            assert!(text.lines().count() <= 50, "{line}: {text}");
        }
    }

    #[test]
    fn the_short_help_has_the_common_flags_on_two_screens() {
        for Brief { path, flags, example } in BRIEF {
            let text = help(&format!("swarmctl {path} -h"));
            assert!(text.lines().count() <= 100 && text.contains(example), "{text}");
            for flag in flags.split(' ') {
                assert!(
                    text.contains(&format!("  --{flag}")) || text.contains(&format!(", --{flag}")),
                    "{flag}: {text}"
                );
            }
            assert!(!text.contains("--ulimit"), "{text}");
            assert_eq!(help(&format!("swarmctl {path} --help")), "", "clap prints all flags");
            let words: Vec<OsString> =
                format!("swarmctl {path} {example}").split(' ').map(Into::into).collect();
            parse::parse(&words).unwrap();
        }
    }

    #[test]
    fn help_describes_topics_and_commands() {
        assert!(help("swarmctl help containers").contains("rename        Rename a container"));
        assert!(help("swarmctl help all").contains("\nCommands:\n"));
        for line in [
            "swarmctl service --help",
            "swarmctl help service",
            "swarmctl help nothing",
            "swarmctl docker --help",
        ] {
            assert_eq!(help(line), "", "{line}");
        }
    }
}
