//! AppArmor: chooses the profile of a container, and loads the default profile into the kernel with `apparmor_parser`.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use swarm_types::container::Privileges;
use swarm_types::container::security_label::{DEFAULT_PROFILE, DOCKER_PROFILE, UNCONFINED};
use swarm_types::container::user_namespace::Userns;

const PROFILE: &str = include_str!("apparmor/profile.txt");
const ENABLED: &str = "/sys/module/apparmor/parameters/enabled";
/// Loaded profiles, one `NAME (MODE)` in each line.
const PROFILES: &str = "/sys/kernel/security/apparmor/profiles";
const PARSERS: [&str; 3] = ["/usr/sbin/apparmor_parser", "/sbin/apparmor_parser", "/usr/bin/apparmor_parser"];
/// Features of AppArmor 3.0. With those of version 4, a profile forbids user namespaces and message queues unless it
/// has rules for them, which older parsers refuse.
const ABI: &str = "/etc/apparmor.d/abi/3.0";

/// Support for AppArmor on this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// The kernel does not have it, or it is switched off.
    Off,
    /// Profiles that are loaded apply, but the default profile cannot be loaded, for this reason.
    WithoutDefault(&'static str),
    /// All profiles apply.
    Full,
}

impl Support {
    /// Checks the kernel and the installed programs.
    pub fn probe() -> Self {
        if !fs::read(ENABLED).is_ok_and(|enabled| enabled.starts_with(b"Y")) {
            Support::Off
        } else if parser().is_none() {
            Support::WithoutDefault("apparmor_parser is missing: install the package apparmor")
        } else if !Path::new(PROFILES).exists() {
            Support::WithoutDefault("securityfs is not mounted at /sys/kernel/security")
        } else {
            Support::Full
        }
    }
}

/// Returns the profile of a container; empty: none. The default profile is loaded if that is the result.
pub(crate) async fn profile(privileges: &Privileges) -> Result<String, String> {
    let profile = choose(privileges, Support::probe())?;
    if profile == DEFAULT_PROFILE {
        let loaded = tokio::task::spawn_blocking(load).await.unwrap_or_else(|e| Err(io::Error::other(e)));
        loaded.map_err(|e| {
            format!("load the AppArmor profile {DEFAULT_PROFILE}: {e}; --security-opt apparmor=unconfined runs without it")
        })?;
    }
    Ok(profile.to_owned())
}

/// Returns the profile of a build's step. `is_on`: the setting for user namespaces, with which the default profile comes.
pub(crate) async fn of_step(is_on: bool) -> Result<String, String> {
    let userns = if is_on { Userns::Private } else { Userns::Unset };
    profile(&Privileges { userns, ..Privileges::default() }).await
}

fn choose(privileges: &Privileges, support: Support) -> Result<&str, String> {
    match (privileges.labels.apparmor.as_str(), support) {
        (_, Support::Off) | ("", Support::WithoutDefault(_)) => Ok(""),
        ("", Support::Full) if privileges.userns == Userns::Unset => Ok(""),
        ("", Support::Full) if privileges.privileged => Ok(UNCONFINED),
        ("" | DOCKER_PROFILE | DEFAULT_PROFILE, Support::Full) => Ok(DEFAULT_PROFILE),
        (DOCKER_PROFILE | DEFAULT_PROFILE, Support::WithoutDefault(why)) => {
            Err(format!("load the AppArmor profile {DEFAULT_PROFILE}: {why}"))
        }
        (profile, _) => Ok(profile),
    }
}

fn parser() -> Option<PathBuf> {
    PARSERS.into_iter().map(PathBuf::from).find(|path| path.exists())
}

/// Loads the default profile once in each daemon, which replaces that of another version, and again if it was unloaded.
fn load() -> io::Result<()> {
    static WAS_LOADED: Mutex<bool> = Mutex::new(false);
    let mut was_loaded = WAS_LOADED.lock().unwrap_or_else(PoisonError::into_inner);
    if *was_loaded && is_listed(&fs::read_to_string(PROFILES)?) {
        return Ok(());
    }
    let mut command = Command::new(parser().ok_or(io::ErrorKind::NotFound)?);
    command.args(["--replace", "--skip-cache"]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let abi = if Path::new(ABI).exists() { "abi <abi/3.0>,\n" } else { "" };
    let written = child.stdin.take().map_or(Ok(()), |mut stdin| write!(stdin, "{abi}{PROFILE}"));
    let output = child.wait_with_output()?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
    }
    written?;
    *was_loaded = true;
    Ok(())
}

fn is_listed(profiles: &str) -> bool {
    profiles.lines().any(|line| line.rsplit_once(" (").is_some_and(|(name, _)| name == DEFAULT_PROFILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_profile_depends_on_the_container_and_the_machine() {
        let (full, partial) = (Support::Full, Support::WithoutDefault("no parser"));
        for (option, userns, privileged, support, expected) in [
            ("", Userns::Private, false, full, Some(DEFAULT_PROFILE)),
            ("", Userns::Host, false, full, Some(DEFAULT_PROFILE)),
            ("", Userns::Unset, false, full, Some("")),
            ("", Userns::Private, true, full, Some(UNCONFINED)),
            ("", Userns::Private, false, partial, Some("")),
            (UNCONFINED, Userns::Private, false, full, Some(UNCONFINED)),
            (DOCKER_PROFILE, Userns::Unset, true, full, Some(DEFAULT_PROFILE)),
            (DOCKER_PROFILE, Userns::Private, false, partial, None),
            ("web", Userns::Unset, false, partial, Some("web")),
            ("web", Userns::Private, false, Support::Off, Some("")),
        ] {
            let mut privileges = Privileges { userns, privileged, ..Privileges::default() };
            privileges.labels.apparmor = option.into();
            assert_eq!(choose(&privileges, support).ok(), expected, "{privileges:?} {support:?}");
        }
    }

    #[test]
    fn the_default_profile_is_found_by_its_whole_name() {
        assert!(PROFILE.contains(&format!("\nprofile {DEFAULT_PROFILE} ")));
        assert!(is_listed("ping (complain)\nswarmd-default (enforce)\n"));
        assert!(!is_listed("swarmd-default-2 (enforce)\n"));
    }
}
