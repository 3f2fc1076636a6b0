//! `swarmctl completion`: prints a completion script for a shell. The one for bash also completes names of filters and
//! of objects, such as services and secrets.

use std::fmt::Write;

use clap_complete::Shell;
use swarm_ctl_admin::admin_cert;
use swarm_ctl_cluster::events;
use swarm_gateway_model::filter::{container, data, image, network, node, prune, service, task, volume};

const NAMES: &str = include_str!("completion/names.bash");

/// The filters of each command with `--filter`. Commands of one word come last, because they are parts of others.
const FILTERS: &[(&str, &[&str])] = &[
    ("config ls", data::LIST),
    ("container ls", container::LIST),
    ("container prune", prune::PRUNE),
    ("image ls", image::LIST),
    ("image prune", image::PRUNE),
    ("network ls", network::LIST),
    ("network prune", prune::PRUNE),
    ("node ls", node::LIST),
    ("node ps", task::LIST),
    ("secret ls", data::LIST),
    ("service ls", service::LIST),
    ("service ps", task::LIST),
    ("stack ps", task::LIST),
    ("stack services", service::LIST),
    ("system events", events::KEYS),
    ("system prune", prune::PRUNE),
    ("task ls", task::LIST),
    ("volume ls", volume::LIST),
    ("volume prune", volume::PRUNE),
    ("admin-cert", admin_cert::FILTERS),
    ("events", events::KEYS),
    ("images", image::LIST),
    ("ps", container::LIST),
    ("search", &["is-automated", "is-official", "stars"]),
];

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: source <(swarmctl completion bash)")]
pub(crate) struct Args {
    /// bash, elvish, fish, powershell or zsh
    shell: Shell,
}

/// Returns the script.
pub(crate) fn script(args: &Args) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut super::Cli::described(), "swarmctl", &mut script);
    if args.shell == Shell::Bash {
        script.extend_from_slice(filters().as_bytes());
        script.extend_from_slice(NAMES.as_bytes());
    }
    script
}

/// Returns a function for bash that prints the filters of the command in a line.
fn filters() -> String {
    let mut script = "\n_swarmctl_filters() {\n    case \"$1\" in\n".to_owned();
    for (command, names) in FILTERS {
        let names: String =
            names.iter().filter(|name| is_public(name)).map(|name| format!(" {name}=")).collect();
        let _written = writeln!(script, "        *\" {command} \"*) echo \"{}\" ;;", names.trim_start());
    }
    script + "    esac\n}\n"
}

/// False for filters that only Docker's client uses.
fn is_public(filter: &str) -> bool {
    !filter.starts_with('_')
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use clap::CommandFactory;

    use super::*;

    /// Returns the completions of bash for the last word of a line. The cluster has an object `db` and an object `web`
    /// of each kind.
    fn proposed(line: &str) -> String {
        let script = String::from_utf8(script(&Args { shell: Shell::Bash })).unwrap();
        let words = line.split(' ').map(|word| format!("'{word}'")).collect::<Vec<_>>();
        let ask = format!(
            "{script}\nswarmctl() {{ echo db; echo web; }}\nCOMP_WORDS=({})\nCOMP_CWORD={}\n_swarmctl_names swarmctl \
             \"${{COMP_WORDS[COMP_CWORD]}}\" \"${{COMP_WORDS[COMP_CWORD-1]}}\"\necho \"${{COMPREPLY[@]}}\"",
            words.join(" "),
            words.len() - 1,
        );
        // Exceeds the maximum length of an argument.
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), ask).unwrap();
        let said = Command::new("bash").arg("--norc").arg(file.path()).output().unwrap();
        String::from_utf8(said.stdout).unwrap().trim().to_owned()
    }

    #[test]
    fn bash_knows_names_and_words() {
        for (line, expected) in [
            ("swarmctl service inspect w", "web"),
            ("swarmctl secret rm ", "db web"),
            ("swarmctl service create --secret d", "db"),
            ("swarmctl upgrade --skip d", "db"),
            ("swarmctl volume ins", "inspect"),
            ("swarmctl compose up --no-st", "--no-start"),
            ("swarmctl service ls --filter m", "mode="),
            ("swarmctl volume list --filter no", "node="),
            ("swarmctl node ps --filter ", "desired-state= id= label= name= node= runtime= service="),
            ("swarmctl ps -a --filter ex", "exited= expose="),
            ("swarmctl docker ps --filter ex", "exited= expose="),
            ("swarmctl stop w", "web"),
            ("swarmctl container start w", "web"),
            ("swarmctl rmi d", "db"),
            ("swarmctl domain middleware rm d", "db"),
            ("swarmctl volume move d", "db"),
            ("swarmctl volume restore d", "db"),
            ("swarmctl volume history d", "db"),
            ("swarmctl volume move db w", "web"),
            ("swarmctl volume move --to w", "web"),
        ] {
            let found = proposed(line);
            assert!(found.ends_with(expected), "{line}: {found}");
        }
        assert!(!proposed("swarmctl service create --name w").contains("web"));
    }

    /// Adds the help of `--filter` of all commands below this one, by the words of the command. Those below `docker` have
    /// the names of others.
    fn helps(command: &clap::Command, path: &str, found: &mut Vec<(String, String)>) {
        let flag = command.get_arguments().find(|arg| arg.get_long() == Some("filter"));
        found.extend(flag.and_then(clap::Arg::get_help).map(|help| (path.to_owned(), help.to_string())));
        for sub in command.get_subcommands().filter(|sub| sub.get_name() != "docker") {
            helps(sub, format!("{path} {}", sub.get_name()).trim_start(), found);
        }
    }

    #[test]
    fn every_filter_is_in_the_help_of_its_command() {
        let mut found = Vec::new();
        helps(&super::super::Cli::command(), "", &mut found);
        let mut commands: Vec<&str> = found.iter().map(|(command, _)| command.as_str()).collect();
        let mut known: Vec<&str> = FILTERS.iter().map(|(command, _)| *command).collect();
        commands.sort_unstable();
        known.sort_unstable();
        assert_eq!(commands, known);
        for (command, help) in &found {
            let words: Vec<&str> =
                help.split(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '.' | '!')).collect();
            let names = FILTERS.iter().filter(|(of, _)| of == command).flat_map(|(_, names)| *names);
            for name in names.filter(|name| is_public(name)) {
                assert!(words.contains(name), "{command}: {name} is not in: {help}");
            }
        }
    }
}
