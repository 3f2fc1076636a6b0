//! Decides for each test whether it runs, is skipped because this machine lacks something, or is left to `--all`.
//!
//! A test that plain `cargo test` would select names its needs in `#[ignore = "needs root, mkfs.xfs"]`. Those of the other
//! test binaries are in [`table::NEEDS`].

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};

use super::table::{self, Tier};
use crate::workspace::TestBinary;
use crate::{package, program};

pub struct Test {
    pub name: String,
    /// Reason in its `ignore` attribute.
    pub ignored: Option<String>,
}

impl Test {
    pub fn new(name: &str) -> Test {
        Test { name: name.to_owned(), ignored: None }
    }
}

#[derive(Debug, PartialEq)]
pub enum Decision {
    Run,
    /// What this machine lacks.
    Skip(String),
    LeftToAll,
    /// A long form, or a process that another test starts.
    NotInARing,
}

/// What this machine offers.
pub struct Machine {
    /// Why containers cannot run.
    pub obstacle: Option<String>,
    pub has_program: fn(&str) -> bool,
}

impl Machine {
    pub fn new(obstacle: Option<String>) -> Machine {
        Machine { obstacle, has_program: package::has_program }
    }

    /// Returns the first of these needs that is not met, as the reason for a skip. A need is `root` or a program.
    pub fn lack<'a>(&self, needs: impl IntoIterator<Item = &'a str>) -> Option<String> {
        needs.into_iter().find_map(|need| match need {
            "root" => self.obstacle.as_ref().map(|obstacle| format!("needs privileges, and {obstacle}")),
            program => {
                (!(self.has_program)(program)).then(|| format!("needs {}", package::describe(program)))
            }
        })
    }
}

pub fn decide(binary: &str, test: &Test, tier: Tier, machine: &Machine) -> Decision {
    let own_needs = match test.ignored.as_deref().map(|reason| reason.strip_prefix("needs ")) {
        Some(None) => return Decision::NotInARing,
        reason => reason.flatten().into_iter().flat_map(|needs| needs.split(", ")),
    };
    if !tier.has(binary, &test.name) {
        return Decision::LeftToAll;
    }
    let needs = table::needs(binary, &test.name).chain(own_needs);
    machine.lack(needs).map_or(Decision::Run, Decision::Skip)
}

/// Returns the tests of a binary.
pub fn list(binary: &TestBinary) -> Result<Vec<Test>> {
    let output = |args: &[&str]| -> Result<String> {
        let mut command = binary.command();
        let output = command.args(args).output().with_context(|| format!("run {}", binary.name))?;
        ensure!(output.status.success(), "`{}` failed: {}", program::line(&command), output.status);
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let names = |listed: &str| -> Vec<String> {
        listed.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect()
    };
    let ignored = names(&output(&["--list", "--ignored"])?);
    let mut reasons = BTreeMap::new();
    if !ignored.is_empty() {
        // The list has no reasons, but a run of the ignored tests prints them and runs nothing.
        let options = ["--color", "never", "--exact"].into_iter();
        reasons =
            parse_reasons(&output(&options.chain(ignored.iter().map(String::as_str)).collect::<Vec<_>>())?);
        ensure!(reasons.len() == ignored.len(), "each ignored test of {} needs a reason", binary.name);
    }
    let all = names(&output(&["--list"])?);
    Ok(all.into_iter().map(|name| Test { ignored: reasons.remove(&name), name }).collect())
}

fn parse_reasons(output: &str) -> BTreeMap<String, String> {
    let parse = |line: &str| {
        let (name, reason) = line.strip_prefix("test ")?.split_once(" ... ignored, ")?;
        Some((name.split(' ').next()?.to_owned(), reason.to_owned()))
    };
    output.lines().filter_map(parse).collect()
}

/// Fails if a row of the tables matches no test, which means that a test was renamed, or if the gate lacks a quick test.
pub fn check_tables(binaries: &[(TestBinary, Vec<Test>)]) -> Result<()> {
    for (name, prefix) in table::rows() {
        let mut tests =
            binaries.iter().filter(|(binary, _)| binary.name == name).flat_map(|(_, tests)| tests);
        ensure!(
            tests.any(|test| test.name.starts_with(prefix)),
            "no test of {name} begins with `{prefix}`: update xtask/src/rings/table.rs"
        );
    }
    for (TestBinary { name, .. }, tests) in binaries {
        for test in tests.iter().map(|test| &test.name).filter(|test| Tier::Quick.has(name, test)) {
            ensure!(Tier::Gate.has(name, test), "{name}::{test} is a quick test: remove it from FULL_ONLY");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decided(binary: &str, name: &str, ignored: Option<&str>, tier: Tier, machine: &Machine) -> Decision {
        decide(binary, &Test { name: name.into(), ignored: ignored.map(Into::into) }, tier, machine)
    }

    #[test]
    fn a_test_runs_only_if_its_needs_are_met() {
        let root = Machine { obstacle: None, has_program: |program| program != "restic" };
        let user = Machine { obstacle: Some("you are not root".into()), ..root };
        let no_root = || Decision::Skip("needs privileges, and you are not root".into());
        assert_eq!(decided("swarm_sys", "a", None, Tier::Quick, &user), Decision::Run);
        assert_eq!(decided("swarm_sys", "a", Some("needs root"), Tier::Quick, &user), no_root());
        assert_eq!(decided("swarm_sys", "a", Some("needs root, ip"), Tier::Quick, &root), Decision::Run);
        assert_eq!(
            decided("swarm_sys", "a", Some("needs root, restic"), Tier::Quick, &root),
            Decision::Skip("needs restic (Debian package restic)".into())
        );
        assert_eq!(decided("runtime", "container::a", None, Tier::Quick, &user), no_root());
        assert_eq!(decided("hosts", "a", Some("takes minutes"), Tier::All, &root), Decision::NotInARing);
    }

    #[test]
    fn each_tier_adds_slower_tests() {
        let root = Machine { obstacle: None, has_program: |_| true };
        for (binary, name, expected) in [
            ("hosts", "scaling::a", [true, true, true]),
            ("sim", "schedule::no_due_run_is_lost_or_repeated", [false, true, true]),
            ("hosts", "upgrade::a_release_is_upgraded_node_by_node", [false, true, true]),
            ("hosts", "a_new_test", [false, true, true]),
            ("hosts", "network_churn::a", [false, false, true]),
        ] {
            let found =
                [Tier::Quick, Tier::Gate, Tier::All].map(|tier| decided(binary, name, None, tier, &root));
            assert_eq!(
                found,
                expected.map(|runs| if runs { Decision::Run } else { Decision::LeftToAll }),
                "{name}"
            );
        }
    }

    #[test]
    fn reasons_are_read_from_a_run() {
        let output = "running 2 tests\ntest a::b ... ignored, needs root, ip\n\
                      test c - should panic ... ignored, slow\ntest result: ok. 0 passed; 2 ignored";
        let expected = [("a::b", "needs root, ip"), ("c", "slow")].map(|(a, b)| (a.to_owned(), b.to_owned()));
        assert_eq!(parse_reasons(output), expected.into());
    }
}
