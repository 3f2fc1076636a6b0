//! Hints for common slips, for which the most similar flag or command is the wrong one.

use clap::Command;

/// Groups whose commands users type without the group.
const GROUPS: [&str; 4] = ["service", "stack", "node", "volume"];

fn find<'a>(root: &'a Command, path: &str) -> Option<&'a Command> {
    path.split_whitespace().try_fold(root, |command, word| command.find_subcommand(word))
}

/// Returns the message for a flag of `create`, such as `--env` or `-e`, in a command that has `--env-add` instead.
pub(super) fn flag(root: &Command, path: &str, given: &str) -> Option<String> {
    let of_short = || {
        let is_given = |short: char| given == format!("-{short}");
        let create = find(root, "service create")?;
        create.get_arguments().find(|arg| arg.get_short().is_some_and(is_given))?.get_long()
    };
    let name = given.strip_prefix("--").or_else(of_short)?;
    let add = format!("{name}-add");
    find(root, path)?.get_arguments().find(|arg| arg.get_long() == Some(&add))?;
    Some(format!("unexpected argument '{given}' found\n\n  tip: to add or change a value, use '--{add}'"))
}

/// Returns the message for a command that lacks its group, or that is a flag of `node update`.
pub(super) fn command(root: &Command, path: &str, name: &str) -> Option<String> {
    let availability = match name {
        "drain" | "pause" => Some(name),
        "cordon" => Some("pause"),
        "activate" | "uncordon" => Some("active"),
        _ => None,
    };
    let commands: Vec<String> = match (path, availability) {
        ("" | "node", Some(word)) => vec![format!("'swarmctl node update --availability {word} NODE'")],
        ("", None) => {
            let full = GROUPS.iter().map(|group| format!("{group} {name}"));
            full.filter(|full| find(root, full).is_some()).map(|full| format!("'swarmctl {full}'")).collect()
        }
        _ => Vec::new(),
    };
    (!commands.is_empty())
        .then(|| format!("unrecognized subcommand '{name}'\n\n  tip: use {}", commands.join(" or ")))
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use swarm_ctl_base::arguments::exit_code;

    use crate::parse::{command, parse_by};

    #[test]
    fn a_slip_gets_the_command_that_was_meant() {
        let mut root = command();
        let mut check = |line: &str, tip: &str, code: u8| {
            let words: Vec<OsString> = format!("swarmctl {line}").split(' ').map(Into::into).collect();
            let error = parse_by(&mut root, &words).unwrap_err();
            let text = error.to_string();
            assert!(text.trim_end().ends_with(tip) && !text.contains("-rm"), "{line}: {text}");
            assert_eq!(exit_code(&error), code, "{line}");
        };
        for name in ["env", "publish", "label", "mount", "constraint", "secret", "network"] {
            check(&format!("service update --{name} a web"), &format!("'--{name}-add'"), 125);
        }
        check("service update --env=A=1 web", "'--env-add'", 125);
        check("service update -p 80:80 web", "'--publish-add'", 125);
        check("node update --label a=1 w1", "'--label-add'", 125);
        check("scale web=3", "use 'swarmctl service scale'", 1);
        check("rollback web", "'swarmctl service rollback' or 'swarmctl stack rollback'", 1);
        check("node drain w1", "'swarmctl node update --availability drain NODE'", 1);
        check("node activate w1", "'swarmctl node update --availability active NODE'", 1);
    }
}
