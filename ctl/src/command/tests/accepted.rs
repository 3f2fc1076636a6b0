//! Checks that `swarmctl` accepts the command lines that other programs make.

use std::ffi::OsString;

use swarm_web::ACTIONS;

/// One of each form in `manager/core/src/monitoring/why/`.
#[test]
fn the_commands_of_remedies_are_accepted() {
    for line in [
        "node update --availability active w1",
        "node update --label-add zone=a w1",
        "volume move --to w2 data",
        "network create --config-only --subnet 10.9.0.0/24 lan",
        "join-token worker",
        "service scale web=2",
        "service rollback web",
        "service restart web",
        "service update --reserve-cpu 0.5 --reserve-memory 0m --limit-memory 128m web",
        "service update --constraint-rm node.labels.zone!=a --replicas-max-per-node 2 web",
        "service update --generic-resource-add gpu=1 --generic-resource-rm fpga web",
        "service update --restart-delay 5s --restart-condition on-failure web",
        "service update --publish-rm published=8081,target=80,protocol=tcp,mode=host --publish-add \
         target=80,protocol=tcp,mode=host,ip=10.0.0.1 web",
    ] {
        let words: Vec<OsString> = ["swarmctl"].into_iter().chain(line.split(' ')).map(Into::into).collect();
        assert_eq!(crate::parse::parse(&words).err().map(|e| e.to_string()), None, "{line}");
    }
}

#[test]
fn the_commands_of_the_page_exist_with_their_flags_and_a_dry_run() {
    let mut root = crate::parse::command();
    for action in ACTIONS {
        let command =
            action.command.split(' ').fold(&root, |command, word| command.find_subcommand(word).unwrap());
        for flag in action.flags.iter().chain(action.confirmed_flags.unwrap_or_default()) {
            let name = flag.trim_start_matches('-').trim_end_matches('=');
            let argument = command.get_arguments().find(|argument| argument.get_long() == Some(name));
            let takes_value = argument.map(|argument| argument.get_action().takes_values());
            assert_eq!(takes_value, Some(flag.ends_with('=')), "{} {flag}", action.command);
        }
        let dry_run = if action.has_dry_run { "--dry-run --format=json" } else { "" };
        let (fixed, file) = (action.fixed_flags.join(" "), if action.has_file { "-" } else { "" });
        let line = format!("swarmctl {} {fixed} {dry_run} -- --name {file}", action.command);
        let line = line.replace("move", "move --to=w1");
        let words: Vec<OsString> = line.split_whitespace().map(Into::into).collect();
        assert!(crate::parse::parse_by(&mut root, &words).is_ok(), "{line}");
    }
}
