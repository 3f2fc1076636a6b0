//! Device filter for control groups of version 2, which have no devices controller: an eBPF program in the kernel.
//! Attached to the parent group, it applies to every container.
//!
//! Docker's rules: a container may create any device node, but use only the harmless devices.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use swarm_worker_shim::device_rule::DeviceRule;

use crate::sys;

/// Character devices that may be used: null, zero, full, random, urandom, tty, console, ptmx.
const USABLE: [(i32, i32); 8] = [(1, 3), (1, 5), (1, 7), (1, 8), (1, 9), (5, 0), (5, 1), (5, 2)];
/// Major number of pseudo terminals; all minor numbers are allowed.
const TERMINALS: i32 = 136;

const CHARACTER: i32 = 2;
const READ_OR_WRITE: i32 = 6;

/// Attaches the filter to a group, in place of an existing one. `more`: devices that are allowed besides the harmless
/// ones.
///
/// # Errors
/// If the kernel does not support eBPF programs as device filters.
pub(crate) fn attach(group: &Path, more: &[DeviceRule]) -> io::Result<()> {
    sys::attach_device_filter(File::open(group)?.as_fd(), &program(more))
}

/// Encodes one eBPF instruction: operation, destination and source register, offset, value.
fn op(code: u8, registers: u8, offset: i16, value: i32) -> u64 {
    let [c, r] = [u64::from(code), u64::from(registers)];
    let [o, v] = [u64::from(offset.cast_unsigned()), u64::from(value.cast_unsigned())];
    if cfg!(target_endian = "little") {
        c | r << 8 | o << 16 | v << 32
    } else {
        c << 56 | r << 48 | o << 32 | v
    }
}

/// Returns the eBPF program. On entry, register 1 points to three words: the requested access (high half) and the type
/// of the device (low half), its major and its minor number. Register 0 is the result.
fn program(more: &[DeviceRule]) -> Vec<u64> {
    const LOAD_WORD: u8 = 0x61;
    const MOVE: u8 = 0xbf;
    const SET: u8 = 0xb7;
    const AND: u8 = 0x57;
    const SHIFT_RIGHT: u8 = 0x77;
    const UNLESS_EQUAL: u8 = 0x55;
    const EXIT: u8 = 0x95;
    let answer = |yes: i32| [op(SET, 0, 0, yes), op(EXIT, 0, 0, 0)];

    let mut program = vec![
        op(LOAD_WORD, 0x12, 0, 0),
        op(LOAD_WORD, 0x14, 4, 0),
        op(LOAD_WORD, 0x15, 8, 0),
        op(MOVE, 0x23, 0, 0),
        op(AND, 3, 0, 0xffff),
        op(SHIFT_RIGHT, 2, 0, 16),
        op(AND, 2, 0, READ_OR_WRITE),
        op(UNLESS_EQUAL, 2, 2, 0), // only mknod
    ];
    program.extend(answer(1));
    more.iter().for_each(|rule| program.extend(allowance(rule)));
    program.push(op(0x15, 3, 2, CHARACTER)); // skip the refusal if equal
    program.extend(answer(0));
    for (major, minor) in USABLE {
        program.push(op(UNLESS_EQUAL, 4, 3, major));
        program.push(op(UNLESS_EQUAL, 5, 2, minor));
        program.extend(answer(1));
    }
    program.push(op(UNLESS_EQUAL, 4, 2, TERMINALS));
    program.extend(answer(1));
    program.extend(answer(0));
    program
}

/// Returns instructions that allow the devices of one rule with its access modes; any other request continues behind them.
fn allowance(rule: &DeviceRule) -> Vec<u64> {
    const UNLESS_EQUAL: u8 = 0x55;
    const IF_ANY_BIT: u8 = 0x45;
    const BLOCK: i32 = 1;
    let number = |n: u64| i32::try_from(n).unwrap_or(-1);
    let mut tests = vec![(UNLESS_EQUAL, 3, if rule.is_block { BLOCK } else { CHARACTER })];
    tests.extend(rule.major.map(|major| (UNLESS_EQUAL, 4, number(major))));
    tests.extend(rule.minor.map(|minor| (UNLESS_EQUAL, 5, number(minor))));
    let lacks = [('r', 2), ('w', 4)].into_iter().filter(|(letter, _)| !rule.access.contains(*letter));
    tests.extend(lacks.map(|(_, bit)| (IF_ANY_BIT, 2, bit)));
    let behind = |at: usize| i16::try_from(tests.len() - at + 1).expect("five tests at most");
    let tests = tests
        .iter()
        .enumerate()
        .map(|(at, (code, register, value))| op(*code, *register, behind(at), *value));
    tests.chain([op(0xb7, 0, 0, 1), op(0x95, 0, 0, 0)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::process::Command;

    fn unified() -> Option<std::path::PathBuf> {
        let mounts = fs::read_to_string("/proc/self/mounts").expect("mounts");
        let line = mounts.lines().find(|l| l.split(' ').nth(2) == Some("cgroup2"))?.to_owned();
        line.split(' ').nth(1).map(Into::into)
    }

    /// A device to read.
    fn full() -> Vec<DeviceRule> {
        let device = swarm_worker_shim::config::Device {
            source: "/dev/loop-control".into(),
            target: "/dev/loops".into(),
            access: "r".into(),
        };
        let found = swarm_worker_shim::devices::find(&[device]).expect("a device of every host");
        found.iter().filter_map(DeviceRule::of).collect()
    }

    #[test]
    #[ignore = "needs root"]
    fn a_group_with_the_filter_has_only_the_harmless_devices() {
        let Some(mount) = unified() else {
            return swarm_sys::testing::skip("this machine has no control groups of version 2");
        };
        let group = mount.join(format!("swarmd-device-test-{}", std::process::id()));
        fs::create_dir(&group).expect("mkdir");
        let attached = attach(&group, &[]).and_then(|()| attach(&group, &full()));
        let dir = tempfile::tempdir().expect("temp dir");
        let script = "echo 0 > $GROUP/cgroup.procs && cat < /dev/null && head -c1 /dev/zero > /dev/null && \
                      mknod disk b 7 99 && mknod port c 10 1 && ! cat disk && ! cat port && \
                      mknod loops c 10 237 && : < loops && ! (: > loops) 2> /dev/null";
        let output = Command::new("sh")
            .args(["-c", script])
            .env("GROUP", &group)
            .env("LC_ALL", "C")
            .current_dir(dir.path())
            .output();
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(5);
        while fs::remove_dir(&group).is_err() {
            assert!(std::time::Instant::now() < deadline, "group stays");
        }
        attached.expect("attach, twice");
        let output = output.expect("sh runs");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{said}");
        assert_eq!(said.matches("Operation not permitted").count(), 2, "{said}");
    }
}
