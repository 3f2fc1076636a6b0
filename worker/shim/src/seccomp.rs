//! System call filter: Docker's default profile, compiled to a BPF program.
//!
//! [`profile`] lists the allowed calls; all others fail with EPERM. `clone3` fails with ENOSYS, so that the C
//! library falls back to `clone`, whose flags a filter can check. Calls newer than the profile also fail with
//! ENOSYS, because programs have a fallback for them. 32-bit programs have a separate profile.
//!
//! The program is a binary search tree over the call numbers: ten steps instead of hundreds for a list. The
//! kernel evaluates the program once for every number when it is installed, so this shortens the start of a
//! container.

#[cfg(target_arch = "aarch64")]
mod arm;
mod condition;
#[cfg(target_arch = "x86_64")]
mod i386;
mod profile;
mod user_profile;

use std::collections::{BTreeMap, BTreeSet};

use crate::capability::Set;
use crate::config::ContainerConfig;
#[cfg(target_arch = "aarch64")]
use arm::PROFILE as NARROW;
#[cfg(target_arch = "x86_64")]
use i386::PROFILE as NARROW;
use profile::{NATIVE, Profile};

/// Instruction of a classic BPF program.
pub type Instruction = libc::sock_filter;

/// Offsets in the kernel's `struct seccomp_data`.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const FIRST_ARGUMENT: u32 = 16; // lower 32 bits; both architectures are little-endian

const LOAD: u16 = 0x20;
const JUMP: u16 = 0x05;
const IF_EQUAL: u16 = 0x15;
const IF_AT_LEAST: u16 = 0x35;
const IF_ANY_BIT: u16 = 0x45;
const RETURN: u16 = 0x06;

const KILL: u32 = 0x8000_0000;
const ALLOW: u32 = 0x7fff_0000;
const FAIL: u32 = 0x0005_0000;
const EPERM: u32 = FAIL | libc::EPERM.cast_unsigned();
const ENOSYS: u32 = FAIL | libc::ENOSYS.cast_unsigned();

/// Result of the filter for one call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Answer {
    Always(u32),
    /// Allowed if the first argument is one of the [`profile::PERSONALITIES`].
    KnownPersonality,
    /// Allowed unless the first argument is one of [`profile::REFUSED_FAMILIES`], or a newer address family.
    KnownFamily,
    /// Allowed if the first argument has none of [`profile::NAMESPACE_FLAGS`].
    NoNamespace,
}

/// Returns the filter program of a container: from the user's profile, or the default one. `None`: no filter.
///
/// # Errors
/// The profile is malformed.
pub fn of(config: &ContainerConfig, capabilities: Set) -> Result<Option<Vec<Instruction>>, String> {
    match config.isolation.seccomp_profile.as_str() {
        "" => Ok(config.seccomp.then(|| compile(capabilities))),
        profile => user_profile::compile(profile, capabilities).map(Some),
    }
}

/// Returns the filter program for a container with these capabilities.
pub fn compile(capabilities: Set) -> Vec<Instruction> {
    whole(&[&NATIVE, &NARROW].map(|profile| {
        let answers = answers(profile, capabilities);
        (profile.arch, tree(&ranges_of(&answers, Some(profile::NEWEST)), &leaf))
    }))
}

/// Returns the filter program for a process that may only use these calls and create threads.
pub fn only(calls: &[i64]) -> Vec<Instruction> {
    let mut answers: BTreeMap<u32, Answer> =
        calls.iter().map(|call| (number(*call), Answer::Always(ALLOW))).collect();
    answers.insert(number(NATIVE.clone), Answer::NoNamespace);
    answers.insert(number(NATIVE.clone3), Answer::Always(ENOSYS));
    whole(&[(NATIVE.arch, tree(&ranges_of(&answers, None), &leaf))])
}

/// Joins the trees of all architectures. A call of any other architecture kills the process.
fn whole(trees: &[(u32, Vec<Instruction>)]) -> Vec<Instruction> {
    let mut program = vec![op(LOAD, ARCHITECTURE)];
    for (arch, tree) in trees {
        let over = u32::try_from(tree.len() + 1).expect("a program is short");
        program.extend([branch(IF_EQUAL, *arch, 1, 0), op(JUMP, over), op(LOAD, NUMBER)]);
        program.extend(tree);
    }
    program.push(op(RETURN, KILL));
    program
}

fn number(call: i64) -> u32 {
    u32::try_from(call).expect("numbers of calls are small")
}

fn answers(profile: &Profile, capabilities: Set) -> BTreeMap<u32, Answer> {
    let mut answers: BTreeMap<u32, Answer> =
        profile.allowed.iter().map(|call| (number(*call), Answer::Always(ALLOW))).collect();
    answers.insert(number(profile.personality), Answer::KnownPersonality);
    answers.insert(number(profile.socket), Answer::KnownFamily);
    answers.insert(number(profile.clone), Answer::NoNamespace);
    answers.insert(number(profile.clone3), Answer::Always(ENOSYS));
    for (capability, calls) in profile.by_capability {
        if capabilities.has(capability) {
            answers.extend(calls.iter().map(|call| (number(*call), Answer::Always(ALLOW))));
        }
    }
    answers
}

/// Merges neighbouring numbers with the same result into ranges: the first number, and the result up to the
/// next range. Calls newer than `newest` get ENOSYS.
fn ranges_of(answers: &BTreeMap<u32, Answer>, newest: Option<u32>) -> Vec<(u32, Answer)> {
    let answer_to = |number: u32| match answers.get(&number) {
        Some(answer) => *answer,
        None if newest.is_some_and(|newest| number > newest) => Answer::Always(ENOSYS),
        None => Answer::Always(EPERM),
    };
    let mut bounds: BTreeSet<u32> = answers.keys().flat_map(|n| [*n, n + 1]).collect();
    bounds.extend(newest.map(|newest| newest + 1));
    ranges(bounds, answer_to)
}

/// Returns the ranges of numbers with the same result, which changes at some of the bounds.
fn ranges<A: PartialEq>(bounds: BTreeSet<u32>, answer_to: impl Fn(u32) -> A) -> Vec<(u32, A)> {
    let mut ranges = vec![(0, answer_to(0))];
    for number in bounds {
        let answer = answer_to(number);
        if ranges.last().is_some_and(|(_, last)| *last != answer) {
            ranges.push((number, answer));
        }
    }
    ranges
}

/// Builds a binary search tree over the ranges.
fn tree<A>(ranges: &[(u32, A)], leaf: &impl Fn(&A) -> Vec<Instruction>) -> Vec<Instruction> {
    if let [(_, answer)] = ranges {
        return leaf(answer);
    }
    let (low, high) = ranges.split_at(ranges.len() / 2);
    let (left, right) = (tree(low, leaf), tree(high, leaf));
    let begin = high[0].0;
    let over = u32::try_from(left.len()).expect("a program is short");
    let mut program = match u8::try_from(left.len()) {
        Ok(near) => vec![branch(IF_AT_LEAST, begin, near, 0)],
        Err(_) => vec![branch(IF_AT_LEAST, begin, 0, 1), op(JUMP, over)], // too far for a branch
    };
    program.extend(left);
    program.extend(right);
    program
}

fn leaf(answer: &Answer) -> Vec<Instruction> {
    let mut program = vec![op(LOAD, FIRST_ARGUMENT)];
    match answer {
        Answer::Always(answer) => return vec![op(RETURN, *answer)],
        Answer::KnownPersonality => {
            for personality in profile::PERSONALITIES {
                program.push(branch(IF_EQUAL, *personality, 0, 1));
                program.push(op(RETURN, ALLOW));
            }
            program.push(op(RETURN, EPERM));
        }
        Answer::KnownFamily => {
            for family in profile::REFUSED_FAMILIES {
                program.push(branch(IF_EQUAL, *family, 0, 1));
                program.push(op(RETURN, EPERM));
            }
            program.extend(unless(branch(IF_AT_LEAST, profile::FIRST_UNKNOWN_FAMILY, 0, 1)));
        }
        Answer::NoNamespace => program.extend(unless(branch(IF_ANY_BIT, profile::NAMESPACE_FLAGS, 0, 1))),
    }
    program
}

fn unless(condition: Instruction) -> [Instruction; 3] {
    [condition, op(RETURN, EPERM), op(RETURN, ALLOW)]
}

fn op(code: u16, k: u32) -> Instruction {
    Instruction { code, jt: 0, jf: 0, k }
}

/// Creates an instruction that skips `jt` instructions if the condition is true, else `jf`.
fn branch(code: u16, k: u32, jt: u8, jf: u8) -> Instruction {
    Instruction { code, jt, jf, k }
}

#[cfg(test)]
mod tests {
    use super::condition::AND;
    use super::*;
    use crate::capability::DEFAULT;

    fn default() -> Vec<Instruction> {
        compile(Set::parse(DEFAULT).expect("known"))
    }

    /// Evaluates a program as the kernel does. Returns the result and the number of steps.
    fn ask(program: &[Instruction], arch: u32, number: u32, argument: u32) -> (u32, usize) {
        let (mut at, mut accumulator) = (0, 0);
        for steps in 1.. {
            let i = program[at];
            at += 1;
            let jump = |holds: bool| usize::from(if holds { i.jt } else { i.jf });
            match i.code {
                LOAD if i.k == NUMBER => accumulator = number,
                LOAD if i.k == ARCHITECTURE => accumulator = arch,
                LOAD if i.k == FIRST_ARGUMENT => accumulator = argument,
                LOAD => accumulator = 0, // upper half
                AND => accumulator &= i.k,
                JUMP => at += usize::try_from(i.k).expect("small"),
                IF_EQUAL => at += jump(accumulator == i.k),
                IF_AT_LEAST => at += jump(accumulator >= i.k),
                IF_ANY_BIT => at += jump(accumulator & i.k != 0),
                RETURN => return (i.k, steps),
                code => panic!("unknown instruction {code:#x}"),
            }
        }
        unreachable!("every program returns");
    }

    pub(super) fn answer(program: &[Instruction], call: i64, argument: u32) -> u32 {
        ask(program, NATIVE.arch, number(call), argument).0
    }

    #[test]
    fn the_trees_say_what_the_tables_say() {
        for names in [DEFAULT, &["ALL"], &[]] {
            let capabilities = Set::parse(names).expect("known");
            let program = compile(capabilities);
            assert!(program.len() < 4096);
            for profile in [&NATIVE, &NARROW] {
                let table = answers(profile, capabilities);
                for number in (0..1000).chain([0xf_0001, 0x4000_0000, 0x4000_0001, u32::MAX]) {
                    let (answer, steps) = ask(&program, profile.arch, number, 0);
                    assert!(steps < 40, "{steps}");
                    match table.get(&number) {
                        None if number > profile::NEWEST => assert_eq!(answer, ENOSYS, "{number}"),
                        None => assert_eq!(answer, EPERM, "{number}"),
                        Some(Answer::Always(expected)) => assert_eq!(answer, *expected, "{number}"),
                        Some(_) => assert_eq!(answer, ALLOW, "{number} with argument 0"),
                    }
                }
            }
        }
    }

    #[test]
    fn arguments_decide_where_they_must() {
        let program = default();
        for allowed in [libc::AF_UNIX, libc::AF_INET, libc::AF_INET6, libc::AF_NETLINK, libc::AF_PACKET] {
            assert_eq!(answer(&program, libc::SYS_socket, allowed.cast_unsigned()), ALLOW, "{allowed}");
        }
        let radio_and_retired =
            [libc::AF_AX25, libc::AF_IPX, libc::AF_APPLETALK, libc::AF_NETROM, libc::AF_ROSE];
        for refused in [libc::AF_ALG, libc::AF_VSOCK, 46, -1].into_iter().chain(radio_and_retired) {
            assert_eq!(answer(&program, libc::SYS_socket, refused.cast_unsigned()), EPERM, "{refused}");
        }
        assert_eq!(answer(&program, libc::SYS_clone, 17), ALLOW);
        assert_eq!(answer(&program, libc::SYS_clone, libc::CLONE_NEWUSER.cast_unsigned()), EPERM);
        assert_eq!(answer(&program, libc::SYS_personality, 0xffff_ffff), ALLOW);
        assert_eq!(answer(&program, libc::SYS_personality, 0x0004_0000), EPERM);
        assert_eq!(answer(&program, libc::SYS_clone3, 0), ENOSYS);
    }

    /// Programs that try a new call use a fallback after ENOSYS, and give up after EPERM.
    #[test]
    fn calls_newer_than_the_profile_do_not_exist() {
        let program = default();
        assert_eq!(answer(&program, 470, 0), ENOSYS);
        assert_eq!(answer(&program, libc::SYS_fsopen, 0), EPERM, "an older one is refused");
    }

    #[test]
    fn a_short_list_is_all_that_is_allowed() {
        let program = only(&[libc::SYS_read, libc::SYS_exit]);
        for (call, argument, expected) in [
            (libc::SYS_read, 0, ALLOW),
            (libc::SYS_exit, 0, ALLOW),
            (libc::SYS_clone, 17, ALLOW),
            (libc::SYS_clone, libc::CLONE_NEWNET.cast_unsigned(), EPERM),
            (libc::SYS_clone3, 0, ENOSYS),
            (libc::SYS_openat, 0, EPERM),
            (libc::SYS_execve, 0, EPERM),
            (libc::SYS_ioctl, 0, EPERM),
        ] {
            assert_eq!(answer(&program, call, argument), expected, "{call}");
        }
    }

    #[test]
    fn arguments_of_32_bit_programs_decide_too() {
        let answer = |call, argument| ask(&default(), NARROW.arch, number(call), argument).0;
        assert_eq!(answer(NARROW.socket, libc::AF_INET.cast_unsigned()), ALLOW);
        assert_eq!(answer(NARROW.socket, libc::AF_ALG.cast_unsigned()), EPERM);
        assert_eq!(answer(NARROW.clone, libc::CLONE_NEWUSER.cast_unsigned()), EPERM);
        assert_eq!(answer(NARROW.clone3, 0), ENOSYS);
    }

    #[test]
    fn other_architectures_are_killed() {
        let s390x = 0x8000_0016;
        assert_eq!(ask(&default(), s390x, 0, 0).0, KILL);
        assert_eq!(ask(&only(&[libc::SYS_read]), NARROW.arch, 3, 0).0, KILL, "of the tunnel's process");
    }

    #[test]
    fn capabilities_open_their_calls() {
        let program = default();
        for call in [libc::SYS_mount, libc::SYS_bpf, libc::SYS_unshare, libc::SYS_setns, libc::SYS_reboot] {
            assert_eq!(answer(&program, call, 0), EPERM);
        }
        assert_eq!(answer(&program, libc::SYS_chroot, 0), ALLOW, "CAP_SYS_CHROOT is a default");
        let admin = compile(Set::parse(&["SYS_ADMIN"]).expect("known"));
        for call in [libc::SYS_mount, libc::SYS_bpf, libc::SYS_clone3] {
            assert_eq!(answer(&admin, call, 0), ALLOW);
        }
        assert_eq!(answer(&admin, libc::SYS_clone, libc::CLONE_NEWUSER.cast_unsigned()), ALLOW);
    }
}
