//! Measures the resources that a host uses, and detects their growth.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use swarm_tests::hosts::Hosts;

use super::{MANAGERS, RESTARTED};
use crate::compare::{LOOK, pieces};

const MEMORY: &str = "memory KiB";
/// Each resource, and the growth in the second half that does not count as a leak.
const RESOURCES: [(&str, f64); 10] = [
    (MEMORY, 4096.0),
    ("descriptors", 12.0),
    ("threads", 4.0),
    ("processes", 3.0),
    ("mounts", 2.0),
    ("namespaces", 2.0),
    ("cgroups", 4.0),
    ("rules", 8.0),
    ("disk KiB", 1024.0),
    // It shrinks only by whole segments of 16 MiB, and is allocated 1 MiB ahead.
    ("Raft KiB", 17.0 * 1024.0),
];

/// A host at the end of a round.
pub(super) struct Sample {
    is_leader: bool,
    /// In the order of [`RESOURCES`].
    usage: [u64; RESOURCES.len()],
}

/// What a process of swarmd holds.
struct Process {
    memory_kib: u64,
    descriptors: u64,
    threads: u64,
}

pub(super) fn measure(h: &Hosts, host: &str, is_leader: bool) -> Sample {
    let daemon = PathBuf::from(format!("/proc/{}", h.cluster.daemon_pid(host).unwrap()));
    let group = format!("/swarm-dev/{}/{host}/", h.cluster.name());
    let has = |process: &Path, file, part: &str| {
        fs::read_to_string(process.join(file)).is_ok_and(|text| text.contains(part))
    };
    let all = fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path());
    let all = Vec::from_iter(all.filter(|process| has(process, "cgroup", &group)));
    // Other processes may end while they are read.
    let helpers = all
        .iter()
        .filter(|path| **path != daemon && has(path, "comm", "swarm"))
        .filter_map(|path| read(path));
    let own = Vec::from_iter(helpers.chain([read(&daemon).expect("the daemon can be measured")]));

    let shell = |line: &str| {
        let result = h.sh(host, line);
        assert_eq!(result.code, 0, "{line}: {result}");
        result.out
    };
    let state = h.cluster.state_dir(host);
    let pinned = state.with_file_name("run/netns");
    let namespaces =
        all.iter().flat_map(|process| ["net", "mnt", "user"].map(|kind| process.join("ns").join(kind)));
    let namespaces = BTreeSet::from_iter(namespaces.filter_map(|link| fs::read_link(link).ok()));
    fs::write(h.scratch().join("look.sh"), LOOK).unwrap();
    let look = format!("sh {}/look.sh", h.scratch().display());
    let rules = shell(&format!(
        "{look} && for file in {}/*; do nsenter --net=$file {look} || ! test -e $file; done",
        pinned.display()
    ));
    // The database grows with its rows. Files of tasks may be deleted while `du` runs.
    let kib = |arguments: &str| -> u64 {
        shell(&format!("cd {} && du -skx {arguments} | cut -f 1", state.display())).trim().parse().unwrap()
    };
    let usage = [
        own.iter().map(|process| process.memory_kib).sum(),
        own.iter().map(|process| process.descriptors).sum(),
        own.iter().map(|process| process.threads).sum(),
        all.len() as u64,
        fs::read_to_string(daemon.join("mountinfo")).unwrap().lines().count() as u64,
        (namespaces.len() + fs::read_dir(pinned).unwrap().count()) as u64,
        shell(&format!("find /sys/fs/cgroup -type d -path '*{group}*' | cat")).lines().count() as u64,
        pieces(&rules).count() as u64,
        kib("--exclude=./volumes --exclude=./manager ."),
        if MANAGERS.contains(&host) { kib("manager") } else { 0 },
    ];
    assert!(!usage[..usage.len() - 1].contains(&0), "a measurement of {host} has failed: {usage:?}");
    println!("  {host}: {usage:?}{}", if is_leader { " as leader" } else { "" });
    Sample { is_leader, usage }
}

fn read(process: &Path) -> Option<Process> {
    let status = fs::read_to_string(process.join("status")).ok()?;
    let field = |name: &str| {
        status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
    };
    let descriptors = fs::read_dir(process.join("fd")).ok()?.count() as u64;
    Some(Process { memory_kib: field("RssAnon:")?, descriptors, threads: field("Threads:")? })
}

/// Prints the last value of each resource and its growth during the second half of the rounds. Returns the leaks.
pub(super) fn leaks<const N: usize>(hosts: &[&str; N], rounds: &[[Sample; N]]) -> Vec<String> {
    let half = &rounds[rounds.len() / 2..];
    let mut leaks = Vec::new();
    println!("{:<12}{}", "", hosts.map(|host| format!("{host:>16}")).concat());
    for (resource, (name, tolerance)) in RESOURCES.into_iter().enumerate() {
        let mut line = format!("{name:<12}");
        for (index, host) in hosts.iter().enumerate() {
            let series = half.iter().map(|round| (round[index].is_leader, round[index].usage[resource]));
            let series = Vec::from_iter(series);
            let (last, growth) = (series[series.len() - 1].1, growth(&series));
            line += &format!("{:>16}", format!("{last} {growth:+.0}"));
            // The memory of a daemon grows for some minutes after each start.
            let is_warming_up = name == MEMORY && RESTARTED.contains(host);
            if growth > tolerance && !is_warming_up {
                leaks.push(format!("{name} of {host}: {growth:+.0}, to {last}"));
            }
        }
        println!("{line}");
    }
    leaks
}

/// Returns the growth of a series by the median of the slopes between its values (the Theil-Sen estimator), which
/// ignores peaks. A leader holds more than a follower, so only values with the same role are compared.
fn growth(series: &[(bool, u64)]) -> f64 {
    let mut slopes = Vec::new();
    for (index, (role, earlier)) in series.iter().enumerate() {
        let later = series[index + 1..].iter().zip(1..).filter(|((other, _), _)| other == role);
        slopes
            .extend(later.map(|((_, value), rounds)| (*value as f64 - *earlier as f64) / f64::from(rounds)));
    }
    slopes.sort_by(f64::total_cmp);
    slopes[slopes.len() / 2] * (series.len() - 1) as f64
}

#[test]
fn a_leak_is_growth_but_a_peak_or_an_election_is_not() {
    let descriptors = |second_half: [(bool, u64); 6]| {
        let rounds = [[(false, 1); 6], second_half].concat().into_iter();
        let sample = |(is_leader, count)| [Sample { is_leader, usage: [1, count, 1, 1, 1, 1, 1, 1, 1, 1] }];
        leaks(&["m1"], &Vec::from_iter(rounds.map(sample)))
    };
    let follower = |counts: [u64; 6]| descriptors(counts.map(|count| (false, count)));
    assert_eq!(follower([40, 44, 90, 52, 56, 60]), ["descriptors of m1: +20, to 60"]);
    assert_eq!(follower([40, 40, 90, 40, 40, 90]), [""; 0]);
    assert_eq!(
        descriptors([(false, 40), (false, 40), (false, 40), (true, 70), (true, 70), (true, 70)]),
        [""; 0]
    );
}
