//! Postgres with a standby copy under load: a drain and a reboot lose no confirmed row, and a power cut no more than reported.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};

use super::testbed::{SLOW_HEARTBEAT, Testbed, on_each};
use crate::machine::Machine;
use crate::machine::system::System;

/// Rows that the client must get confirmed before the database counts as serving.
const ROWS: usize = 10;
/// Prints the node of the running task.
const RUNNING_ON: &str = "swarmctl service ps --filter desired-state=running --format '{{.Node}} {{.CurrentState}}' standby_db > tasks
    grep ' Running' tasks > running; cut -d ' ' -f 1 running";
/// Prints the time of the standby copy. Fails if there is none, or if it could not take over.
const COPY_TIME: &str = "swarmctl volume ls | grep -q ', at most '
    swarmctl volume inspect standby_data | grep -m 1 '\"TakenAt\": \"'";

/// A row that Postgres has confirmed.
#[derive(Debug, Clone, Copy)]
struct Row {
    id: u64,
    /// Time of the confirmation in seconds.
    at: f64,
}

/// Effect of an event on the client.
#[derive(Debug, PartialEq)]
struct Impact {
    /// Longest time between two confirmations, in seconds.
    downtime: f64,
    missing: usize,
    /// Time from the first to the last missing row, in seconds.
    missing_for: f64,
}

pub fn run(bed: &Testbed) -> Result<()> {
    let [manager, m2, m3] = bed.boot([System::DEBIAN_12; 3])?;
    on_each([&manager, &m2, &m3], |machine| {
        bed.install(machine)?;
        bed.load_images(machine, "tutorial")
    })?;
    bed.step("create a cluster, and deploy Postgres and its client");
    manager.ok(&format!("swarmctl init --advertise-addr 192.0.2.1; {SLOW_HEARTBEAT}"))?;
    let join = format!(
        "swarmctl join --token {} 192.0.2.1:2377",
        manager.ok("swarmctl join-token -q worker")?.trim()
    );
    on_each([&m2, &m3], |worker| worker.ok(&join).map(drop))?;
    manager.ok(include_str!("standby.sh"))?;
    until_serving(&manager)?;
    let holder = || -> Result<&Machine> {
        let name = manager.until_ok(RUNNING_ON)?;
        [&m2, &m3]
            .into_iter()
            .find(|worker| worker.name == name.trim())
            .context("the database is not on a worker")
    };

    let node = holder()?;
    let impact = measure(bed, &manager, &format!("drain {}", node.name), || {
        manager.ok(&format!("swarmctl node update --availability drain {}", node.name))?;
        until_moved(&manager, node)?;
        manager.ok(&format!("swarmctl node update --availability active {}", node.name)).map(drop)
    })?;
    ensure!(impact.missing == 0, "the drain has lost {} confirmed rows", impact.missing);

    let node = holder()?;
    let impact = measure(bed, &manager, &format!("reboot {}", node.name), || node.reboot())?;
    ensure!(impact.missing == 0, "the reboot has lost {} confirmed rows", impact.missing);
    ensure!(holder()?.name != node.name, "the database has waited for the reboot instead of switching over");

    let node = holder()?;
    let impact = measure(bed, &manager, &format!("cut the power of {}", node.name), || {
        node.cut_power()?;
        until_moved(&manager, node)
    })?;
    let summary = manager.ok("swarmctl volume inspect --pretty standby_data")?;
    let reported =
        reported_loss(&summary, &node.name).with_context(|| format!("no failover in\n{summary}"))?;
    bed.step(&format!("the failover reports at most {reported} s as missing"));
    ensure!(impact.missing_for <= reported, "the rows of {:.1} s are missing", impact.missing_for);
    Ok(())
}

/// Waits for a recent standby copy, runs the action, and prints its effect when the database serves again.
fn measure(
    bed: &Testbed,
    manager: &Machine,
    title: &str,
    action: impl FnOnce() -> Result<()>,
) -> Result<Impact> {
    bed.step("wait for a new standby copy");
    let old = manager.until_ok(COPY_TIME)?;
    let new = manager.repeat(COPY_TIME, |output| output.code == 0 && output.out != old)?;
    ensure!(new.code == 0 && new.out != old, "the standby copy is not updated:\n{new}");
    let before = confirmed(manager)?.len();
    bed.step(title);
    action()?;
    until_serving(manager)?;
    // Before the query, so that the table must have all of them.
    let rows = confirmed(manager)?;
    let stored =
        manager.until_ok("swarmctl exec standby_db psql -U postgres -Atc 'select id from confirmed'")?;
    let stored = stored.lines().map(str::parse).collect::<Result<_, _>>().context("read the ids")?;
    let impact = impact(&rows, before, &stored);
    bed.step(&format!(
        "{title}: no response for {:.1} s; {} of {} confirmed rows are missing, from {:.1} s",
        impact.downtime,
        impact.missing,
        rows.len(),
        impact.missing_for
    ));
    Ok(impact)
}

/// `before`: number of the rows from before the event.
fn impact(rows: &[Row], before: usize, stored: &BTreeSet<u64>) -> Impact {
    let gaps = rows[before.saturating_sub(1)..].windows(2).map(|pair| pair[1].at - pair[0].at);
    let missing: Vec<f64> = rows.iter().filter(|row| !stored.contains(&row.id)).map(|row| row.at).collect();
    Impact {
        downtime: gaps.fold(0.0, f64::max),
        missing: missing.len(),
        missing_for: missing.first().zip(missing.last()).map_or(0.0, |(first, last)| last - first),
    }
}

fn confirmed(manager: &Machine) -> Result<Vec<Row>> {
    let row = |line: &str| {
        let (id, at) = line.split_once(' ')?;
        Some(Row { id: id.parse().ok()?, at: at.parse().ok()? })
    };
    let text = manager.ok("cat /srv/load/confirmed")?;
    text.lines().map(|line| row(line).with_context(|| format!("the client has recorded `{line}`"))).collect()
}

fn until_serving(manager: &Machine) -> Result<()> {
    let count = confirmed(manager)?.len() + ROWS;
    manager.until_ok(&format!("test $(wc -l < /srv/load/confirmed) -ge {count}")).map(drop)
}

fn until_moved(manager: &Machine, from: &Machine) -> Result<()> {
    manager.until_ok(&format!("{RUNNING_ON} | grep -v '^{}$'", from.name)).map(drop)
}

/// Returns the seconds that `volume inspect --pretty` reports as missing after a failover from the node.
fn reported_loss(summary: &str, node: &str) -> Option<f64> {
    let line = summary
        .lines()
        .find(|line| line.starts_with("Failover:") && line.contains(&format!("from {node} ")))?;
    line.split_once("at most ")?.1.strip_suffix("s are missing")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_downtime_is_the_longest_gap_since_the_event() {
        let rows = [(1, 0.0), (2, 50.0), (3, 51.0), (4, 53.0), (5, 60.0)].map(|(id, at)| Row { id, at });
        assert_eq!(
            impact(&rows, 2, &[1, 2, 5].into()),
            Impact { downtime: 7.0, missing: 2, missing_for: 2.0 }
        );
    }

    #[test]
    fn the_reported_loss_is_that_of_the_node() {
        let summary = "Failover:   from m2 to m3 at 2026-12-26T10:00:00.000Z, at most 64s are missing\n";
        assert_eq!([reported_loss(summary, "m2"), reported_loss(summary, "m3")], [Some(64.0), None]);
    }
}
