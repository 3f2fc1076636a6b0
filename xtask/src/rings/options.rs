//! The arguments of `test`: which tests run, and what may be installed for them.

use anyhow::{Result, bail, ensure};

use super::table::{self, Tier};
use super::{RINGS, Ring};
use crate::package::Need;

pub(super) const HELP: &str = "\
cargo xtask test [--gate | --all] [--lints] [RING...] [-- FILTER...]

Without arguments, runs the quick tests. Skips those that this machine cannot run, and installs at most small tools.

  RING       runs every test of a ring, except those that this machine cannot run
  FILTER     runs the tests whose BINARY::NAME contains it, however slow, and installs what they need
  --all      runs every test, of all rings unless some are named; needs root, and installs servers without starting them
  --gate     the same for the tests of `.ci/run`; lists those that it leaves to `.ci/full`
  --lints    also runs `cargo xtask check`

Rings:
  units      unit tests; as root also real containers and networks
  sim        the simulator, and the rules for the source tree
  cluster    managers and agents in one process
  kernel     kernel features, in an emulated machine; needs Debian and installs qemu
  hosts      daemons on hosts that are network namespaces; needs root
  machines   the package on a booted Debian; needs root and installs qemu";

#[derive(Default)]
pub(super) struct Options<'a> {
    /// Tier that a flag has selected.
    flag: Option<Tier>,
    pub with_lints: bool,
    pub names: Vec<&'a str>,
    pub filters: Vec<&'a str>,
}

impl<'a> Options<'a> {
    pub fn parse(words: &[&'a str]) -> Result<Options<'a>> {
        let mut options = Options::default();
        let mut words = words.iter().copied();
        while let Some(word) = words.next() {
            match word {
                "--all" | "--gate" if options.flag.is_some() => bail!("use either --gate or --all"),
                "--all" => options.flag = Some(Tier::All),
                "--gate" => options.flag = Some(Tier::Gate),
                "--lints" => options.with_lints = true,
                "--" => {
                    options.filters.extend(&mut words);
                    let are_names =
                        options.filters.iter().all(|filter| !filter.is_empty() && !filter.starts_with('-'));
                    ensure!(
                        are_names && options.has_filters(),
                        "expected parts of test names after `--`\n\n{HELP}"
                    );
                }
                _ if RINGS.iter().any(|ring| ring.name == word) => options.names.push(word),
                _ => bail!("unknown argument {word}\n\n{HELP}"),
            }
        }
        Ok(options)
    }

    pub fn tier(&self) -> Tier {
        self.flag.unwrap_or(if self.names.is_empty() && !self.has_filters() {
            Tier::Quick
        } else {
            Tier::All
        })
    }

    /// True with `--gate` and `--all`, which need root and install servers.
    pub fn is_complete(&self) -> bool {
        self.flag.is_some()
    }

    pub fn has_filters(&self) -> bool {
        !self.filters.is_empty()
    }

    /// True if there is no filter, or one matches.
    pub fn matches(&self, binary: &str, test: &str) -> bool {
        !self.has_filters() || self.filters.iter().any(|filter| is_match(filter, binary, test))
    }

    /// Returns the rings with tests in the tier, unless others are named.
    pub fn rings(&self) -> impl Iterator<Item = &'static Ring> {
        let named = RINGS.iter().filter(|ring| self.names.is_empty() || self.names.contains(&ring.name));
        named.filter(|ring| match self.tier() {
            Tier::Quick => !ring.is_emulated(),
            Tier::Gate => ring.name != table::FULL_ONLY_RING,
            Tier::All => true,
        })
    }

    /// Returns the packages that the run may install before it knows the tests.
    pub fn packages(&self) -> Vec<Need> {
        self.rings()
            .filter(|_| !self.has_filters())
            .flat_map(|ring| ring.packages(self.is_complete()))
            .collect()
    }
}

pub(super) fn is_match(filter: &str, binary: &str, test: &str) -> bool {
    format!("{binary}::{test}").contains(filter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_select_from_all_tests() {
        let options = Options::parse(&["--", "hosts::upgrade::", "churn"]).unwrap();
        assert_eq!((options.tier(), options.rings().count()), (Tier::All, RINGS.len()));
        assert!(
            options.matches("hosts", "upgrade::level::a") && options.matches("hosts", "network_churn::a")
        );
        assert!(!options.matches("swarm_ctl", "upgrade::a"));
        assert!(options.packages().is_empty());
        for words in [&["--"][..], &["--", ""], &["--", "a", "--nocapture"], &["--gate", "--all"]] {
            assert!(Options::parse(words).is_err(), "{words:?}");
        }
    }

    #[test]
    fn arguments_select_rings() {
        let rings =
            |words: &[&str]| Options::parse(words).unwrap().rings().map(|ring| ring.name).collect::<Vec<_>>();
        assert_eq!(rings(&[]), ["units", "sim", "cluster", "hosts"]);
        assert_eq!(rings(&["--lints", "--all"]).len(), RINGS.len());
        assert_eq!(rings(&["--gate"]), ["units", "sim", "cluster", "hosts", "machines"]);
        assert_eq!(rings(&["sim", "--all", "kernel"]), ["sim", "kernel"]);
        assert!(Options::parse(&["simulator"]).is_err());
    }

    #[test]
    fn only_the_gate_and_all_install_servers() {
        let programs = |words: &[&str]| {
            Options::parse(words).unwrap().packages().iter().map(Need::program).collect::<Vec<_>>()
        };
        assert!(programs(&["sim", "cluster"]).is_empty());
        for large in
            ["sshd", "nginx", "docker", "docker-registry", "/usr/bin/prometheus", "qemu-system-x86_64"]
        {
            assert!(
                programs(&["--all"]).contains(&large) && programs(&["--gate"]).contains(&large),
                "{large}"
            );
            assert!(
                !programs(&[]).contains(&large) && !programs(&["units", "hosts"]).contains(&large),
                "{large}"
            );
        }
    }
}
