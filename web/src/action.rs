//! The commands of `swarmctl` that a page may run, and the check of its requests.

use serde::Deserialize;
use swarm_types::rights::Rights;

/// A command that a page may run. It has `--dry-run`, and exactly one argument.
pub struct Action {
    /// Such as `service scale`.
    pub command: &'static str,
    /// The RPC of `Control` whose right it needs.
    call: &'static str,
    /// Its permitted flags; those that take a value end with `=`. None may read a local file or variable, or select a daemon.
    pub flags: &'static [&'static str],
    /// If it loses data: the flags that replace its own prompt, after the user has typed the name.
    pub confirmed_flags: Option<&'static [&'static str]>,
}

const fn action(command: &'static str, call: &'static str, flags: &'static [&'static str]) -> Action {
    Action { command, call, flags, confirmed_flags: None }
}

/// The image, and the flags in the remedies of `why`.
const UPDATE_FLAGS: &[&str] = &[
    "--constraint-rm=",
    "--detach",
    "--domain-add=",
    "--generic-resource-add=",
    "--generic-resource-rm=",
    "--image=",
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
    action("stack rollback", "Apply", &[]),
    action("node update", "UpdateNode", &["--availability=", "--label-add=", "--move-volumes"]),
    action("volume move", "MoveVolume", &["--to="]),
    Action { confirmed_flags: Some(&[]), ..action("node rm", "RemoveNode", &[]) },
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
            _ if self.is_dry_run => &["--dry-run", "--format=json"],
            Some(_) if self.confirmation != *subject => {
                return Err(format!("`{command}` loses data: type the name {subject} to confirm"));
            }
            flags => flags.unwrap_or_default(),
        };
        arguments.extend(last_flags.iter().chain(&["--", subject]).map(ToString::to_string));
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
            ("service rm web", "may not run `service rm`"),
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
    fn a_viewer_may_run_nothing_and_an_operator_of_a_stack_only_changes_services() {
        let permitted = |rights: Rights| {
            let is_permitted = |command: &&str| {
                Request { is_dry_run: true, ..request(&format!("{command} x")) }.arguments(&rights).is_ok()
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
                "stack rollback"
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
