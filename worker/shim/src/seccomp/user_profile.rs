//! System call filter from a profile of the user (`--security-opt seccomp=FILE`), in Docker's format.
//!
//! Rules mean the same as with runc and libseccomp: a rule without conditions on arguments replaces those with conditions,
//! rules with the default action are skipped, and so are unknown names.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::condition::{Argument, all_of};
use super::{ENOSYS, Instruction, NARROW, NATIVE, RETURN, op, ranges, tree, whole};
use crate::capability::Set;

/// Most instructions that the kernel accepts.
const LONGEST: usize = 4096;
/// First number of the x32 calls of x86-64, which kernels rarely have. They would bypass a list of refused calls.
const X32: u32 = 0x4000_0000;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Profile {
    default_action: Action,
    default_errno_ret: Option<u32>,
    architectures: Option<Vec<String>>,
    arch_map: Option<Vec<Architecture>>,
    syscalls: Option<Vec<Rule>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Architecture {
    architecture: String,
    sub_architectures: Option<Vec<String>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    name: Option<String>,
    names: Option<Vec<String>>,
    action: Action,
    errno_ret: Option<u32>,
    args: Option<Vec<Argument>>,
    includes: Option<Filter>,
    excludes: Option<Filter>,
}

/// Conditions under which a rule belongs to the profile, or not.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Filter {
    caps: Option<Vec<String>>,
    arches: Option<Vec<String>>,
    min_kernel: Option<String>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
enum Action {
    #[serde(rename = "SCMP_ACT_ALLOW")]
    Allow,
    #[serde(rename = "SCMP_ACT_ERRNO")]
    Errno,
    #[serde(rename = "SCMP_ACT_KILL", alias = "SCMP_ACT_KILL_THREAD")]
    KillThread,
    #[serde(rename = "SCMP_ACT_KILL_PROCESS")]
    KillProcess,
    #[serde(rename = "SCMP_ACT_TRAP")]
    Trap,
    #[serde(rename = "SCMP_ACT_TRACE")]
    Trace,
    #[serde(rename = "SCMP_ACT_LOG")]
    Log,
}

impl Action {
    /// Returns the value that a filter returns to the kernel.
    fn code(self, errno: Option<u32>) -> u32 {
        let data = errno.unwrap_or(libc::EPERM.cast_unsigned()) & 0xffff;
        match self {
            Action::Allow => super::ALLOW,
            Action::Errno => super::FAIL | data,
            Action::KillThread => 0,
            Action::KillProcess => super::KILL,
            Action::Trap => 0x0003_0000,
            Action::Trace => 0x7ff0_0000 | data,
            Action::Log => 0x7ffc_0000,
        }
    }
}

/// Machine on which the filter runs.
struct Machine {
    capabilities: Set,
    kernel: (u32, u32),
}

impl Rule {
    fn applies(&self, machine: &Machine) -> Result<bool, String> {
        let (mut applies, go) = (true, if cfg!(target_arch = "x86_64") { "amd64" } else { "arm64" });
        if let Some(Filter { caps, arches, min_kernel }) = &self.includes {
            applies &= caps.iter().flatten().all(|name| machine.capabilities.has(name));
            applies &= arches.as_ref().is_none_or(|all| all.is_empty() || all.iter().any(|one| one == go));
            if let Some(least) = min_kernel {
                applies &= machine.kernel >= version(least)?;
            }
        }
        if let Some(Filter { caps, arches, min_kernel }) = &self.excludes {
            applies &= !caps.iter().flatten().any(|name| machine.capabilities.has(name));
            applies &= !arches.iter().flatten().any(|one| one == go);
            if let Some(least) = min_kernel {
                applies &= machine.kernel < version(least)?;
            }
        }
        Ok(applies)
    }
}

/// Parses the first two numbers of a kernel's version.
fn version(text: &str) -> Result<(u32, u32), String> {
    let number = |text: &str| text.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
    let mut parts = text.split('.').map(number);
    match (parts.next().flatten(), parts.next().flatten()) {
        (Some(major), Some(minor)) => Ok((major, minor)),
        _ => Err(format!("invalid kernel version `{text}`")),
    }
}

/// Results for one call: the first whose conditions hold, else the last one.
#[derive(Debug, Clone, Default, PartialEq)]
struct Results {
    conditional: Vec<(Vec<Argument>, u32)>,
    always: Option<u32>,
}

impl Results {
    fn add(&mut self, arguments: &[Argument], code: u32) {
        let indexes: BTreeSet<u32> = arguments.iter().map(|argument| argument.index).collect();
        match arguments {
            [] => self.always = self.always.or(Some(code)),
            _ if indexes.len() == arguments.len() => self.conditional.push((arguments.to_vec(), code)),
            // Several conditions on one argument are alternatives.
            _ => self.conditional.extend(arguments.iter().map(|argument| (vec![argument.clone()], code))),
        }
    }

    fn program(&self, default: u32) -> Vec<Instruction> {
        let mut program = Vec::new();
        if self.always.is_none() {
            program.extend(self.conditional.iter().flat_map(|(arguments, code)| all_of(arguments, *code)));
        }
        program.push(op(RETURN, self.always.unwrap_or(default)));
        program
    }
}

/// Returns the number of a call on the machine's own architecture, or on the one for 32-bit programs.
fn number(name: &str, is_native: bool) -> Option<u32> {
    #[cfg(target_arch = "aarch64")]
    use syscalls::{aarch64 as native, arm as narrow};
    #[cfg(target_arch = "x86_64")]
    use syscalls::{x86 as narrow, x86_64 as native};
    let id = match is_native {
        true => name.parse::<native::Sysno>().ok()?.id(),
        false => name.parse::<narrow::Sysno>().ok()?.id(),
    };
    u32::try_from(id).ok()
}

impl Profile {
    fn parse(text: &str) -> Result<Self, String> {
        let profile: Profile =
            serde_json::from_str(text).map_err(|e| format!("Decoding seccomp profile failed: {e}"))?;
        let has = |list: Option<usize>| list.is_some_and(|length| length > 0);
        if has(profile.architectures.as_ref().map(Vec::len)) && has(profile.arch_map.as_ref().map(Vec::len)) {
            return Err(
                "'architectures' and 'archMap' were specified in the seccomp profile, use either of them"
                    .into(),
            );
        }
        Ok(profile)
    }

    /// True if 32-bit programs may run. The kernel kills them otherwise.
    fn has_narrow(&self) -> bool {
        let (native, narrow) = match cfg!(target_arch = "x86_64") {
            true => ("SCMP_ARCH_X86_64", "SCMP_ARCH_X86"),
            false => ("SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"),
        };
        let own = self.arch_map.iter().flatten().filter(|one| one.architecture == native);
        let mut all = own.flat_map(|one| one.sub_architectures.iter().flatten());
        all.any(|name| name == narrow) || self.architectures.iter().flatten().any(|name| name == narrow)
    }

    fn tree(&self, is_native: bool, machine: &Machine) -> Result<Vec<Instruction>, String> {
        let default = self.default_action.code(self.default_errno_ret);
        let mut results: BTreeMap<u32, Results> = BTreeMap::new();
        for rule in self.syscalls.iter().flatten() {
            let code = rule.action.code(rule.errno_ret);
            if code == default || !rule.applies(machine)? {
                continue;
            }
            let arguments = rule.args.as_deref().unwrap_or_default();
            if let Some(argument) = arguments.iter().find(|argument| argument.index > 5) {
                return Err(format!("seccomp profile: a call has no argument {}", argument.index));
            }
            let names = rule.name.iter().filter(|name| !name.is_empty()).chain(rule.names.iter().flatten());
            for number in names.filter_map(|name| number(name, is_native)) {
                results.entry(number).or_default().add(arguments, code);
            }
        }
        let mut bounds: BTreeSet<u32> = results.keys().flat_map(|number| [*number, number + 1]).collect();
        if is_native {
            bounds.insert(X32);
        }
        let result = |number: u32| match results.get(&number) {
            Some(known) => known.clone(),
            None if is_native && number >= X32 => Results { always: Some(ENOSYS), ..Results::default() },
            None => Results::default(),
        };
        Ok(tree(&ranges(bounds, result), &|results: &Results| results.program(default)))
    }
}

/// Returns the filter program of a profile for a container with these capabilities.
///
/// # Errors
/// The profile is malformed, or too long for the kernel.
pub(super) fn compile(text: &str, capabilities: Set) -> Result<Vec<Instruction>, String> {
    let profile = Profile::parse(text)?;
    let release = nix::sys::utsname::uname().map_err(|e| format!("read the version of the kernel: {e}"))?;
    let machine = Machine { capabilities, kernel: version(&release.release().to_string_lossy())? };
    let mut trees = vec![(NATIVE.arch, profile.tree(true, &machine)?)];
    if profile.has_narrow() {
        trees.push((NARROW.arch, profile.tree(false, &machine)?));
    }
    let program = whole(&trees);
    match program.len() <= LONGEST {
        true => Ok(program),
        false => Err("the seccomp profile is too long for the kernel: remove rules with arguments".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::answer;
    use super::super::{ALLOW, EPERM, FAIL, KILL};
    use super::*;

    fn compiled(text: &str, capabilities: &[&str]) -> Vec<Instruction> {
        compile(text, Set::parse(capabilities).unwrap()).unwrap()
    }

    #[test]
    fn a_list_of_refused_calls_allows_the_others() {
        let program = compiled(
            r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
                {"names": ["mkdirat", "no_such_call"], "action": "SCMP_ACT_ERRNO", "errnoRet": 13},
                {"name": "chroot", "action": "SCMP_ACT_KILL_PROCESS", "args": null}]}"#,
            &[],
        );
        assert_eq!(answer(&program, libc::SYS_mkdirat, 0), FAIL | 13);
        assert_eq!(answer(&program, libc::SYS_chroot, 0), KILL);
        assert_eq!(answer(&program, libc::SYS_read, 0), ALLOW);
        assert_eq!(answer(&program, libc::SYS_mkdirat | 0x4000_0000, 0), ENOSYS, "no way around it");
    }

    #[test]
    fn arguments_and_capabilities_decide() {
        let text = r#"{"defaultAction": "SCMP_ACT_ERRNO", "defaultErrnoRet": 1, "archMap": [], "syscalls": [
            {"names": ["clone"], "action": "SCMP_ACT_ALLOW", "excludes": {"caps": ["CAP_SYS_ADMIN"]},
             "args": [{"index": 0, "value": 2114060288, "valueTwo": 0, "op": "SCMP_CMP_MASKED_EQ"}]},
            {"names": ["clone", "mount"], "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_SYS_ADMIN"]}},
            {"names": ["personality"], "action": "SCMP_ACT_ALLOW",
             "args": [{"index": 0, "value": 0, "op": "SCMP_CMP_EQ"}, {"index": 0, "value": 8, "op": "SCMP_CMP_EQ"}]},
            {"names": ["ptrace"], "action": "SCMP_ACT_ALLOW", "includes": {"minKernel": "4.8"}},
            {"names": ["bpf"], "action": "SCMP_ACT_ALLOW", "includes": {"minKernel": "99.0"}}]}"#;
        let (plain, admin) = (compiled(text, &[]), compiled(text, &["CAP_SYS_ADMIN"]));
        let new_user = libc::CLONE_NEWUSER.cast_unsigned();
        for (call, argument, expected, of_admin) in [
            (libc::SYS_clone, 17, ALLOW, ALLOW),
            (libc::SYS_clone, new_user, EPERM, ALLOW),
            (libc::SYS_mount, 0, EPERM, ALLOW),
            (libc::SYS_personality, 0, ALLOW, ALLOW),
            (libc::SYS_personality, 8, ALLOW, ALLOW),
            (libc::SYS_personality, 4, EPERM, EPERM),
            (libc::SYS_ptrace, 0, ALLOW, ALLOW),
            (libc::SYS_bpf, 0, EPERM, EPERM),
        ] {
            assert_eq!(answer(&plain, call, argument), expected, "{call} {argument}");
            assert_eq!(answer(&admin, call, argument), of_admin, "{call} {argument}");
        }
    }

    #[test]
    fn malformed_profiles_are_refused() {
        for (text, why) in [
            ("", "Decoding"),
            (r#"{"defaultAction": "SCMP_ACT_NOTIFY"}"#, "SCMP_ACT_NOTIFY"),
            (
                r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
                    {"names": ["bpf"], "action": "SCMP_ACT_ERRNO", "args": [{"index": 6, "value": 0, "op": "SCMP_CMP_EQ"}]}]}"#,
                "argument 6",
            ),
            (
                r#"{"defaultAction": "SCMP_ACT_ALLOW", "architectures": ["SCMP_ARCH_X86"],
                    "archMap": [{"architecture": "SCMP_ARCH_X86_64"}]}"#,
                "either",
            ),
        ] {
            let error = compile(text, Set::parse::<&str>(&[]).unwrap()).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
