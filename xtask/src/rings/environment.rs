//! What tests need beyond Debian's packages: programs from conda-forge, and the binaries of the previous release. Tests find them through
//! variables, and a variable that is already set takes precedence.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::{package, program};

/// Variable with the directory of the previous release's programs, plain or compressed by `xz`.
const RELEASE: &str = "SWARM_OLD_RELEASE";
/// The name and the commit of each release, oldest first.
const COMMITS: &str = include_str!("../../../tests/releases/commits.txt");

pub struct Tool {
    /// Name of its directory in the user's cache.
    directory: &'static str,
    packages: &'static [&'static str],
    /// Variables, and the programs that they name.
    programs: &'static [(&'static str, &'static str)],
    /// Binary and beginning of the names of the tests for which it is installed.
    pub tests: (&'static str, &'static str),
}

/// Debian has docker 20.10 and Compose 1.
pub const DOCKER_CLIENTS: Tool = Tool {
    directory: "swarmd-docker-29.5",
    packages: &["docker-cli=29.5", "docker-buildx=0.34", "docker-compose=5.5"],
    programs: &[
        ("SWARM_DOCKER", "docker"),
        ("SWARM_BUILDX", "docker-buildx"),
        ("SWARM_COMPOSE", "docker-compose"),
    ],
    tests: ("hosts", "docker_"),
};

pub const TOOLS: &[Tool] = &[
    DOCKER_CLIENTS,
    Tool {
        directory: "swarmd-s3",
        packages: &["minio-server"],
        programs: &[("SWARM_S3_SERVER", "minio")],
        tests: ("swarm_worker_repository", "two_clusters::two_clusters_use_an_s3_server"),
    },
];

impl Tool {
    fn prefix(&self) -> PathBuf {
        let in_home = || Path::new(&variable("HOME").unwrap_or_default()).join(".cache");
        variable("XDG_CACHE_HOME").map_or_else(in_home, PathBuf::from).join(self.directory)
    }

    /// Returns the variables that are not set, with the paths of their programs.
    fn unset(&self) -> impl Iterator<Item = (&'static str, PathBuf)> {
        let unset = self.programs.iter().filter(|(name, _)| variable(name).is_none());
        unset.map(|(name, program)| (*name, self.prefix().join("bin").join(program)))
    }

    pub fn install(&self) -> Result<()> {
        if self.unset().all(|(_, path)| path.exists()) {
            return Ok(());
        }
        let names = self.packages.join(" ");
        ensure!(package::find("micromamba").is_some(), "cannot install {names} without micromamba");
        println!("installing {names} in {}", self.prefix().display());
        let mut create = Command::new("micromamba");
        program::show(
            create.args(["create", "-qy", "-c", "conda-forge", "-p"]).arg(self.prefix()).args(self.packages),
        )
    }
}

fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

/// True if a missing tool or release is an error, and not a reason to skip a test.
pub fn is_strict() -> bool {
    variable("SWARM_TEST_STRICT").is_some()
}

/// Returns the variables for the installed tools and the previous release.
pub fn variables() -> Vec<(&'static str, PathBuf)> {
    let tools = TOOLS.iter().flat_map(Tool::unset).filter(|(_, path)| path.exists());
    tools.chain(previous_release().ok().map(|dir| (RELEASE, dir))).collect()
}

/// Returns the directory in the variable, or else that of the previous release beside the checkout.
pub fn previous_release() -> Result<PathBuf> {
    let beside = || previous_in(&program::repository().with_file_name("shared"));
    variable(RELEASE).map_or_else(beside, |dir| Ok(dir.into()))
}

fn previous_in(shared: &Path) -> Result<PathBuf> {
    let (name, commit) = recorded().last().context("no release is recorded")?;
    let places = ["newest-release", "releases"].map(|dir| shared.join(dir).join(commit));
    places.into_iter().find(|dir| dir.is_dir()).with_context(|| {
        format!(
            "release {name} is missing: put its binaries in ../shared/releases/{commit}, or set {RELEASE}"
        )
    })
}

fn recorded() -> impl Iterator<Item = (&'static str, &'static str)> {
    COMMITS.lines().filter_map(|line| line.split_once(' '))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use super::*;

    #[test]
    fn every_recorded_release_has_its_commit() {
        let entries = fs::read_dir(program::repository().join("tests/releases")).unwrap().map(Result::unwrap);
        let dirs: BTreeSet<_> =
            entries.filter(|entry| entry.path().is_dir()).map(|entry| entry.file_name()).collect();
        assert_eq!(
            dirs,
            recorded().map(|(name, _)| name.into()).collect(),
            "update tests/releases/commits.txt"
        );
    }

    #[test]
    fn a_missing_release_is_an_error_with_its_name() {
        let shared = std::env::temp_dir().join(format!("xtask-releases-{}", std::process::id()));
        let (name, commit) = recorded().last().unwrap();
        let (without, place) = (previous_in(&shared), shared.join("newest-release").join(commit));
        fs::create_dir_all(&place).unwrap();
        let with = previous_in(&shared);
        fs::remove_dir_all(shared).unwrap();
        assert!(without.unwrap_err().to_string().starts_with(&format!("release {name} is missing")));
        assert_eq!(with.unwrap(), place);
    }
}
