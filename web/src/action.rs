//! The commands of `swarmctl` that a page may run, and the check of its requests.

use serde::Deserialize;
use swarm_types::rights::Rights;

/// A command that a page may run. The page chooses exactly one argument.
pub struct Action {
    /// Such as `service scale`.
    pub command: &'static str,
    /// The RPC of `Control` whose right it needs.
    call: &'static str,
    /// Its permitted flags; those that take a value end with `=`. None may read a local file or variable, or select a daemon.
    pub flags: &'static [&'static str],
    /// If it loses data: the flags that replace its own prompt, after the user has typed the name.
    pub confirmed_flags: Option<&'static [&'static str]>,
    /// Flags that it always gets.
    pub fixed_flags: &'static [&'static str],
    /// True if a file follows the argument. That is always `-`, the input from the page.
    pub has_file: bool,
    /// False for a command that changes neither a spec nor a task.
    pub has_dry_run: bool,
}

const fn action(command: &'static str, call: &'static str, flags: &'static [&'static str]) -> Action {
    Action {
        command,
        call,
        flags,
        confirmed_flags: None,
        fixed_flags: &[],
        has_file: false,
        has_dry_run: true,
    }
}

const fn removal(command: &'static str, call: &'static str) -> Action {
    Action { confirmed_flags: Some(&[]), ..action(command, call, &[]) }
}

const fn with_file(action: Action) -> Action {
    Action { has_file: true, ..action }
}

/// The image, variables, limits, and the flags in the remedies of `why`. `--env-add NAME` would read a variable of the server.
const UPDATE_FLAGS: &[&str] = &[
    "--constraint-rm=",
    "--detach",
    "--domain-add=",
    "--env-rm=",
    "--env-stdin",
    "--generic-resource-add=",
    "--generic-resource-rm=",
    "--image=",
    "--limit-cpu=",
    "--limit-memory=",
    "--publish-add=",
    "--publish-rm=",
    "--replicas-max-per-node=",
    "--reserve-cpu=",
    "--reserve-memory=",
    "--restart-condition=",
    "--restart-delay=",
];

/// All commands that a page may run.
pub const ACTIONS: &[Action] = &[
    action("service scale", "UpdateService", &[]),
    action("service update", "UpdateService", UPDATE_FLAGS),
    action("service restart", "UpdateService", &[]),
    action("service rollback", "UpdateService", &["--to="]),
    action("service run", "RunService", &[]),
    removal("service rm", "RemoveService"),
    Action {
        fixed_flags: &["--upload", "--compose-file=-"],
        ..action("stack deploy", "Apply", &["--if-version=", "--prune", "--resolve-image="])
    },
    action("stack rollback", "Apply", &[]),
    removal("stack rm", "Apply"),
    with_file(action("secret create", "CreateData", &["--label="])),
    with_file(action("secret update", "UpdateData", &[])),
    removal("secret rm", "RemoveData"),
    with_file(action("config create", "CreateData", &["--label="])),
    with_file(action("config update", "UpdateData", &[])),
    removal("config rm", "RemoveData"),
    action(
        "node update",
        "UpdateNode",
        &["--availability=", "--label-add=", "--label-rm=", "--move-volumes"],
    ),
    action("volume move", "MoveVolume", &["--to="]),
    Action { has_dry_run: false, ..action("volume snapshot", "SnapshotVolumes", &["--together"]) },
    Action { has_dry_run: false, ..action("volume backup", "SaveVolumesNow", &["--together"]) },
    removal("node rm", "RemoveNode"),
    Action {
        confirmed_flags: Some(&["--force"]),
        ..action("volume restore", "RestoreVolume", &["--id=", "--node=", "--together"])
    },
];

impl Action {
    /// Fails with the reason for the user. The daemon checks each call again.
    pub(crate) fn check_rights(&self, rights: &Rights) -> Result<(), String> {
        swarm_proto::rights::check(&format!("/swarm.v1.Control/{}", self.call), rights).map(drop)
    }
}

/// A page's request to run a command.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct Request {
    /// The words after `swarmctl`: a command, its flags, and its argument last.
    pub(crate) words: Vec<String>,
    pub(crate) is_dry_run: bool,
    /// The name that the user has typed.
    pub(crate) confirmation: String,
}

impl Request {
    /// Returns the arguments for `swarmctl`. Each value is joined to its flag, and the argument follows `--`, so that no text of the page
    /// can become a flag.
    pub(crate) fn arguments(&self, rights: &Rights) -> Result<Vec<String>, String> {
        let [noun, verb, flags @ .., subject] = self.words.as_slice() else {
            return Err("expected a command and its argument".into());
        };
        let command = format!("{noun} {verb}");
        let action = ACTIONS.iter().find(|action| action.command == command);
        let action = action.ok_or_else(|| format!("the web interface may not run `{command}`"))?;
        action.check_rights(rights)?;
        let mut arguments = vec![noun.clone(), verb.clone()];
        let mut flags = flags.iter();
        while let Some(flag) = flags.next() {
            let known = action.flags.iter().find(|known| known.trim_end_matches('=') == flag);
            let known =
                known.ok_or_else(|| format!("the web interface may not pass `{flag}` to `{command}`"))?;
            let value = match known.ends_with('=') {
                true => flags.next().ok_or_else(|| format!("{flag} needs a value"))?,
                false => "",
            };
            arguments.push(format!("{known}{value}"));
        }
        let last_flags = match action.confirmed_flags {
            _ if self.is_dry_run && !action.has_dry_run => return Err(format!("`{command}` has no dry run")),
            _ if self.is_dry_run => &["--dry-run", "--format=json"],
            Some(_) if self.confirmation != *subject => {
                return Err(format!("`{command}` loses data: type the name {subject} to confirm"));
            }
            flags => flags.unwrap_or_default(),
        };
        arguments.extend(
            action.fixed_flags.iter().chain(last_flags).chain(&["--", subject]).map(ToString::to_string),
        );
        arguments.extend(action.has_file.then(|| "-".to_owned()));
        Ok(arguments)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use swarm_types::rights::UserRole;

    use super::*;

    fn request(line: &str) -> Request {
        Request { words: line.split(' ').map(Into::into).collect(), ..Request::default() }
    }

    fn checked(request: &Request) -> Result<String, String> {
        request.arguments(&Rights::default()).map(|arguments| arguments.join(" "))
    }

    #[test]
    fn only_listed_commands_and_flags_are_accepted() {
        assert_eq!(
            checked(&request("service update --image --env-file --detach --host")).unwrap(),
            "service update --image=--env-file --detach -- --host"
        );
        for (line, part) in [
            ("volume rm data", "may not run `volume rm`"),
            ("stack deploy --compose-file /etc/passwd shop", "may not pass `--compose-file`"),
            ("secret update key /etc/passwd", "may not pass `key`"),
            ("--host unix:///other service restart web", "may not run"),
            ("service update --env-add HOME web", "may not pass `--env-add`"),
            ("service update --image=a --context other web", "may not pass `--image=a`"),
            ("service update --image a -H unix:///other web", "may not pass `-H`"),
            ("service update --imag a web", "may not pass"),
            ("service scale web=1 api=2", "may not pass `web=1`"),
            ("node update --role manager w1", "may not pass `--role`"),
            ("volume restore --force data", "may not pass `--force`"),
            ("service update --image web", "--image needs a value"),
            ("service restart", "expected a command"),
        ] {
            let error = checked(&request(line)).unwrap_err();
            assert!(error.contains(part), "{line}: {error}");
        }
    }

    #[test]
    fn the_only_file_is_the_input_from_the_page() {
        assert_eq!(checked(&request("secret create /etc/passwd")).unwrap(), "secret create -- /etc/passwd -");
        assert_eq!(
            checked(&request("stack deploy --prune shop")).unwrap(),
            "stack deploy --prune --upload --compose-file=- -- shop"
        );
    }

    #[test]
    fn a_command_without_a_dry_run_does_not_run_as_one() {
        let error = checked(&Request { is_dry_run: true, ..request("volume backup data") }).unwrap_err();
        assert!(error.contains("no dry run"), "{error}");
    }

    #[test]
    fn a_loss_of_data_needs_the_name_but_its_dry_run_does_not() {
        let restore = |confirmation: &str, is_dry_run| {
            checked(&Request {
                confirmation: confirmation.into(),
                is_dry_run,
                ..request("volume restore data")
            })
        };
        assert!(restore("", false).is_err() && restore("other", false).is_err());
        assert_eq!(restore("data", false).unwrap(), "volume restore --force -- data");
        assert_eq!(restore("", true).unwrap(), "volume restore --dry-run --format=json -- data");
        assert!(checked(&request("node rm w1")).unwrap_err().contains("type the name w1"));
    }

    #[test]
    fn a_viewer_may_run_nothing_and_an_operator_of_a_stack_only_changes_that() {
        let permitted = |rights: Rights| {
            let is_permitted = |command: &&str| {
                Request { confirmation: "x".into(), ..request(&format!("{command} x")) }
                    .arguments(&rights)
                    .is_ok()
            };
            ACTIONS.iter().map(|action| action.command).filter(is_permitted).collect::<Vec<_>>()
        };
        assert_eq!(permitted(Rights::viewer()), [""; 0]);
        assert_eq!(
            permitted(Rights::new(UserRole::Operator, false, ["shop".to_owned()].into()).unwrap()),
            [
                "service scale",
                "service update",
                "service restart",
                "service rollback",
                "service run",
                "service rm",
                "stack deploy",
                "stack rollback",
                "stack rm",
                "secret create",
                "secret update",
                "secret rm",
                "config create",
                "config update",
                "config rm",
            ]
        );
    }

    proptest! {
        #[test]
        fn no_word_of_a_page_becomes_another_flag(
            rest in prop::collection::vec("--image|--detach|--|-H|--[a-z-]{1,8}|.{0,4}", 0..6),
        ) {
            let words = ["service".into(), "update".into()].into_iter().chain(rest).collect();
            if let Ok(arguments) = (Request { words, ..Request::default() }).arguments(&Rights::default()) {
                let (flags, end) = arguments[2..].split_at(arguments.len() - 4);
                prop_assert_eq!(&end[0], "--");
                prop_assert!(flags.iter().all(|flag| flag == "--detach" || flag.starts_with("--image=")));
            }
        }
    }
}
