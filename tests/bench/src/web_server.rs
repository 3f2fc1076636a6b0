//! The web servers of tasks, found by their processes and called in their own network namespaces.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use nix::sched::{CloneFlags, setns};

use super::cpu;

/// Command of a server in the image of the benchmarks.
pub(crate) const ARGS: [&str; 6] = ["httpd", "-f", "-p", "80", "-h", "/www"];

/// Returns the environment variable that marks the servers of one measurement.
pub(crate) fn variable(mark: &str) -> String {
    format!("SWARM_BENCH_MARK={mark}")
}

/// The servers with one mark that have answered.
pub(crate) struct Answers {
    variable: String,
    /// A server forks for each request, so namespaces are counted instead of processes.
    namespaces: BTreeSet<PathBuf>,
}

impl Answers {
    pub(crate) fn of(mark: &str) -> Answers {
        Answers { variable: variable(mark), namespaces: BTreeSet::new() }
    }

    /// Calls those that have not answered yet, and returns the number of all that have.
    pub(crate) fn count(&mut self) -> usize {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
        for pid in pids.filter(|pid| cpu::program(*pid) == ARGS[0]) {
            let Ok(namespace) = fs::read_link(format!("/proc/{pid}/ns/net")) else { continue };
            let environment = || fs::read_to_string(format!("/proc/{pid}/environ")).unwrap_or_default();
            if !self.namespaces.contains(&namespace)
                && environment().split('\0').any(|variable| variable == self.variable)
                && std::thread::spawn(move || answers(pid)).join().is_ok_and(|answer| answer.unwrap_or(false))
            {
                self.namespaces.insert(namespace);
            }
        }
        self.namespaces.len()
    }
}

/// Moves the calling thread to the network namespace of a process, and requests the first page there.
fn answers(pid: i32) -> Result<bool> {
    setns(File::open(format!("/proc/{pid}/ns/net"))?, CloneFlags::CLONE_NEWNET)?;
    let mut stream = TcpStream::connect("127.0.0.1:80")?;
    stream.set_read_timeout(Some(Duration::from_secs(2)))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer.split(' ').nth(1) == Some("200"))
}
