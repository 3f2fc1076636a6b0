//! Rules about the machine of a node: its disk, memory, clock and certificate.
//!
//! Reads:   measurements.
//! Writes:  nothing.
//! Never:   warns of use alone: busy is not broken.
//! Start:   [`conditions`].

use std::time::Duration;

use swarm_types::alert::AlertKind;
use swarm_types::node::Node;
use swarm_types::time::Timestamp;

use super::rule::Add;
use super::{Machine, Measured, Watcher};
use crate::store::View;

const MINUTE: Duration = Duration::from_secs(60);
/// Difference of clocks that is too large.
const CLOCK_OFF: Duration = Duration::from_millis(50);
/// Time in which a disk must not become full, and the shortest time over which its use is compared.
const DISK_AHEAD: Duration = Duration::from_secs(6 * 60 * 60);
const DISK_COMPARED: Duration = Duration::from_secs(1800);
/// Time before its end at which a certificate is not yet renewed, at most. Nodes renew after 50 to 80 % of its life, so that
/// less than a sixth of it is never left.
const CERTIFICATE_LEFT: Duration = Duration::from_secs(14 * 24 * 60 * 60);
const CERTIFICATE_PART: u32 = 6;

/// Adds the conditions about the machine of a node, if it answers.
pub(super) fn conditions(
    view: &View,
    node: &Node,
    measured: &Measured,
    watcher: &Watcher,
    now: Timestamp,
    add: Add<'_>,
) {
    let error = &node.description.disk_error;
    if !error.is_empty() {
        add(
            AlertKind::DiskErrors,
            Duration::ZERO,
            format!("its disk is failing, so it accepts no new tasks: {error}"),
        );
    }
    if let Some(addr) = measured.copies.get(&node.id) {
        add(
            AlertKind::DuplicateNode,
            Duration::ZERO,
            format!("the machine at {addr} is a copy of it, and is refused"),
        );
    }
    let pressure = &node.description.disk_pressure;
    if !pressure.is_empty() {
        add(AlertKind::DiskPressure, MINUTE, format!("its disk is full, so new tasks avoid it: {pressure}"));
    }
    let Some(machine) = measured.machines.get(&node.id) else { return };
    let life = view.cluster().map_or(Duration::ZERO, |cluster| cluster.spec.cert_expiry);
    // Nodes of earlier releases do not report the life of their certificate.
    let life = if machine.cert_life.is_zero() { life } else { machine.cert_life };
    of_machine(machine, life, now, add);
    if let Some(hours) = watcher.disks.get(&node.id).and_then(|disk| full_in_hours(disk)) {
        add(AlertKind::DiskFullSoon, MINUTE * 5, format!("at this rate its disk will be full in {hours} h"));
    }
}

fn of_machine(machine: &Machine, cert_life: Duration, now: Timestamp, add: Add<'_>) {
    let disk = percent(machine.free_disk_bytes, machine.disk_bytes);
    if disk < 15 {
        add(AlertKind::DiskFull, MINUTE * 5, format!("its disk is {} % full", 100 - disk));
    }
    let files = percent(machine.free_files, machine.files);
    if files < 10 {
        add(
            AlertKind::FewFilesLeft,
            MINUTE * 5,
            format!("its disk has {} % of its inodes in use", 100 - files),
        );
    }
    let memory = percent(machine.free_memory_bytes, machine.memory_bytes);
    if memory < 10 {
        add(AlertKind::MemoryLow, MINUTE * 2, format!("it has {memory} % of its memory left"));
    }
    if machine.clock_off > CLOCK_OFF {
        let text = format!("its clock differs by {} ms from the leader's", machine.clock_off.as_millis());
        add(AlertKind::ClockDiffers, MINUTE * 5, text);
    }
    let left = machine.cert_ends.since(now);
    if !machine.cert_ends.is_zero() && left < CERTIFICATE_LEFT.min(cert_life / CERTIFICATE_PART) {
        let text = format!("its certificate expires in {} h and has not been renewed", left.as_secs() / 3600);
        add(AlertKind::CertificateEnds, MINUTE * 5, text);
    }
}

/// Returns the share of `part` in percent; 100 if `whole` is not known.
fn percent(part: u64, whole: u64) -> u64 {
    match whole {
        0 => 100,
        whole => u64::try_from(u128::from(part) * 100 / u128::from(whole)).unwrap_or(100),
    }
}

/// Returns the hours until a disk is full if it goes on as in its measurements, and these are few.
fn full_in_hours(disk: &[(Timestamp, u64)]) -> Option<u64> {
    let ((first_at, first), (last_at, last)) = (disk.first()?, disk.last()?);
    let (time, used) = (last_at.since(*first_at), first.saturating_sub(*last));
    if time < DISK_COMPARED || used == 0 {
        return None;
    }
    let seconds = u128::from(*last) * u128::from(time.as_secs()) / u128::from(used);
    let seconds = u64::try_from(seconds).ok().filter(|seconds| *seconds < DISK_AHEAD.as_secs())?;
    Some(seconds / 3600)
}
