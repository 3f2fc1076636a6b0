//! Rules of iptables-legacy, which nftables does not list. Its tables can only be written as a whole, which is
//! left to the iptables program.

use std::process::Command;

use tracing::{debug, info};

use super::accept::COMMENT;
use super::{FORWARD, legacy_table};

/// Adds swarmd's accept rules to the end of the FORWARD chain if it drops packets that swarmd needs (`is_needed`),
/// and deletes them if swarmd has no devices. Returns true if the chain still drops swarmd's packets.
pub(super) fn drops_after_help(is_needed: bool) -> bool {
    let (drops, has_ours) = look();
    match (is_needed, drops, has_ours) {
        (true, true, _) => {
            change("-A");
            look().0
        }
        (false, _, true) => {
            change("-D");
            false
        }
        _ => false,
    }
}

/// Adds swarmd's rules (`-A`) or deletes them (`-D`). Rules like these were made with the iptables program, so it
/// is usually installed; without it nothing changes.
fn change(how: &str) {
    let is_old = |program: &&str| {
        let version = Command::new(program).arg("-V").output();
        version.is_ok_and(|version| !String::from_utf8_lossy(&version.stdout).contains("nf_tables"))
    };
    let Some(program) = ["iptables-legacy", "iptables"].into_iter().find(is_old) else { return };
    for side in ["-o", "-i"] {
        let rule =
            ["-w", "2", how, "FORWARD", side, "sw-+", "-m", "comment", "--comment", COMMENT, "-j", "ACCEPT"];
        match Command::new(program).args(rule).output() {
            Ok(output) if output.status.success() => {
                info!(firewall.rule = rule.join(" "), "changed a rule of iptables")
            }
            Ok(output) => {
                let reason = String::from_utf8_lossy(&output.stderr).trim().to_owned();
                debug!(firewall.rule = rule.join(" "), reason, "iptables rejected a rule");
            }
            Err(error) => debug!(%error, "cannot run iptables"),
        }
    }
}

/// Returns two values: true if the policy of the FORWARD chain is DROP and no rule names swarmd's devices, and
/// true if the filter table has rules of swarmd.
fn look() -> (bool, bool) {
    let Ok(Some(table)) = legacy_table::read(true) else { return (false, false) };
    // A rule that names swarmd's devices is taken to accept their packets; the other rules are not evaluated.
    let names_us = table.entries.windows(3).any(|name| name == b"sw-");
    let has_ours = table.entries.windows(COMMENT.len()).any(|text| text == COMMENT.as_bytes());
    (!names_us && policy_is_drop(&table.entries, table.policy(FORWARD)), has_ours)
}

/// True if the policy of a chain is DROP. The policy is the rule at offset `at`; its target's verdict is -1 for DROP.
fn policy_is_drop(entries: &[u8], at: usize) -> bool {
    /// Offset of a field in struct ipt_entry, after struct ipt_ip and `nfcache`.
    const TARGET_OFFSET: usize = 84 + 4;
    const TARGET_HEAD: usize = 32;
    let verdict = || {
        let offset = entries.get(at + TARGET_OFFSET..at + TARGET_OFFSET + 2)?;
        let start = at + usize::from(u16::from_ne_bytes(offset.try_into().ok()?)) + TARGET_HEAD;
        Some(i32::from_ne_bytes(entries.get(start..start + 4)?.try_into().ok()?))
    };
    verdict() == Some(-1)
}
