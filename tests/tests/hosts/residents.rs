//! The processes for HTTPS and for the DNS sockets are killed at each step of their life. For the tunnel's process see
//! `network_daemons.rs`.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use hickory_proto::rr::RecordType;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_tests::hosts::{Hosts, Inside, until};

use crate::dns_query::{LOCAL, udp_within};
use crate::https::PAGE;
use crate::network_daemons::residents_of;

/// Folders of the processes: for HTTPS, and for the DNS sockets.
const FOLDERS: [&str; 2] = ["https", "names"];

#[test]
fn killed_processes_are_replaced() {
    let mut h = Hosts::patient(1, 0);
    // Effects of a kill while the daemon starts or configures the process.
    h.expect_log(&[
        "cannot serve service domains over HTTPS",
        "node has a problem with its networks",
        "no certificate for a domain",
        "HTTPS process did not respond",
        "DNS sockets cannot be preserved",
    ]);
    h.ok("m1", "network create app");
    h.ok(
        "m1",
        &format!("service create -d --name web --network app --domain app.example.com --env V=1 {PAGE}"),
    );
    let task = h.inside_task("m1", &h.until_running("m1", "web", 1)[0]);
    let first = until_working(&h, &task, "at first");
    let dns_sockets = sockets(first[1]);
    assert!(dns_sockets.len() > 2, "{dns_sockets:?}");

    send(&first, Signal::SIGKILL);
    let mut killed = first.to_vec();
    let mut pending = FOLDERS.to_vec();
    until("the next ones are killed as soon as they appear", || {
        pending.retain(|folder| {
            let mut found = residents_of(&h, "m1", folder);
            found.retain(|pid| !first.contains(pid));
            send(&found, Signal::SIGKILL);
            killed.extend(&found);
            found.is_empty()
        });
        pending.is_empty()
    });
    until_ended(&h, &killed);
    let replaced = until_working(&h, &task, "after kills at their start");
    // Only its listener and its connection to the daemon are new.
    until("the DNS sockets are held again", || dns_sockets.difference(&sockets(replaced[1])).count() == 2);

    h.cluster.kill_daemon("m1").unwrap();
    assert_eq!(page(&h), "page 1\n", "without a daemon");
    send(&replaced, Signal::SIGKILL);
    until_ended(&h, &replaced);
    h.cluster.start("m1").unwrap();
    let [https, dns] = until_working(&h, &task, "after kills without a daemon");

    // The next daemon kills a process that does not answer, because it blocks the addresses of its sockets.
    h.cluster.kill_daemon("m1").unwrap();
    send(&[dns], Signal::SIGSTOP);
    h.cluster.start("m1").unwrap();
    until_ended(&h, &[dns]);
    assert_eq!(until_working(&h, &task, "after a stop")[0], https, "the one that answers is taken over");
    h.end();
}

fn send(pids: &[i32], signal: Signal) {
    for pid in pids {
        let _ended = kill(Pid::from_raw(*pid), signal); // a program that forks ends by itself
    }
}

fn until_ended(h: &Hosts, pids: &[i32]) {
    until(&format!("{pids:?} have ended"), || {
        FOLDERS.iter().flat_map(|folder| residents_of(h, "m1", folder)).all(|pid| !pids.contains(&pid))
    });
}

/// Waits until the domain is served, the name of the service is resolved, and each folder has one process. Returns these.
fn until_working(h: &Hosts, task: &Inside, when: &str) -> [i32; 2] {
    until(&format!("{when}: the page"), || page(h) == "page 1\n");
    until(&format!("{when}: the name"), || {
        let reply = task.run(|| udp_within(Duration::from_secs(1), LOCAL, "web", RecordType::A, None));
        reply.is_ok_and(|reply| reply.data.len() == 1)
    });
    FOLDERS.map(|folder| {
        let mut pids = Vec::new();
        until(&format!("{when}: one process in {folder}"), || {
            pids = residents_of(h, "m1", folder);
            // The program of a start has the same log until it has forked.
            let name = |pid: &i32| fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
            pids.len() == 1 && matches!(name(&pids[0]).trim(), "swarmd-https" | "swarmd-keep")
        });
        pids[0]
    })
}

fn page(h: &Hosts) -> String {
    h.sh("m1", "curl -sk -m 5 --resolve app.example.com:443:127.0.0.1 https://app.example.com/").out
}

/// Returns the open sockets of a process, as `socket:[INODE]`.
fn sockets(pid: i32) -> BTreeSet<PathBuf> {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let targets = files.filter_map(|file| fs::read_link(file.path()).ok());
    targets.filter(|target| target.to_string_lossy().starts_with("socket:")).collect()
}
