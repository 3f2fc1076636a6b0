//! Applies the sysctls of the plan to a namespace: once before its devices are changed, and once after.

use std::fs::File;
use std::io;

use swarm_worker_network_plan::kernel::Place;

use crate::links::Work;
use crate::netns::Netns;
use crate::{forwarding, sysctl};

/// Writes the sysctls that are not known to be right. `is_last`: devices exist by now, so failures are reported; before,
/// they are expected.
pub(super) fn write(netns: &Netns, home: &File, is_last: bool, work: &mut Work) {
    if let Err(err) = try_write(netns, work, home, is_last) {
        work.outcome.fail(format!("enter the namespace for its settings: {err}"));
    }
}

fn try_write(netns: &Netns, work: &mut Work, home: &File, is_last: bool) -> io::Result<()> {
    let (want, have) = (&netns.want, &work.have.namespace);
    let is_missing =
        |device: &str| !is_last && want.links.contains_key(device) && !have.links.contains_key(device);
    let is_changed =
        |device: &str| work.created.contains(device) || want.links.get(device) != have.links.get(device);
    let stays_right =
        |key: &str| work.right_sysctls.contains(key) && !sysctl::device(key).is_some_and(is_changed);
    // The rules that restrict forwarding have to exist first.
    let must_wait = |key: &str| !is_last && netns.place == Place::Host && forwarding::is_switch(key);
    // The kernel looks a path up among those of all namespaces, so that each access takes longer with each task.
    let due = want.sysctls.iter().filter(|(key, value)| {
        have.sysctls.get(*key) != Some(*value)
            && !sysctl::device(key).is_some_and(is_missing)
            && !stays_right(key)
            && !must_wait(key)
    });
    let due = due.map(|(key, value)| (key.clone(), value.clone())).collect();
    let (written, failed) = sysctl::apply(&netns.file, home, &due)?;
    work.outcome.changed += written;
    if written == 0 && failed.is_empty() {
        work.right_sysctls = due.into_keys().collect();
    }
    for (key, err) in failed.into_iter().filter(|_| is_last) {
        work.outcome.fail(format!("set net/{key} to {}: {err}", netns.want.sysctls[&key]));
    }
    Ok(())
}
