//! Runs the node's `ps` for the processes of a container, with the arguments of `docker top`.

use std::collections::BTreeSet;
use std::io;
use std::process::{Command, Output, Stdio};

use swarm_worker_executor::ExecError;
use swarm_worker_executor::task_access::ProcessTable;

/// Title of the column by which the processes are found.
const PID: &str = "PID";

/// Runs `ps` with these arguments, and returns its output for the processes `pids`. Blocks until it has ended.
pub(super) fn run(args: &[String], pids: &BTreeSet<i32>) -> Result<ProcessTable, ExecError> {
    let all: Vec<String> = pids.iter().map(ToString::to_string).collect();
    let only = format!("-q{}", all.join(","));
    let mut output = ps(args.iter().chain([&only]))?;
    if !output.status.success() {
        // Some arguments cannot be combined with `-q`, such as `f`.
        output = ps(args.iter())?;
    }
    if !output.status.success() {
        return Err(ExecError::Fatal(format!("ps: {}", String::from_utf8_lossy(&output.stderr).trim())));
    }
    parse(&String::from_utf8_lossy(&output.stdout), pids)
}

fn ps<'a>(args: impl Iterator<Item = &'a String>) -> Result<Output, ExecError> {
    let output = Command::new("ps").args(args).stdin(Stdio::null()).output();
    output.map_err(|e| {
        ExecError::Fatal(match e.kind() {
            io::ErrorKind::NotFound => {
                "run ps: not found on this node: install it (package procps), or omit the ps arguments".into()
            }
            _ => format!("run ps: {e}"),
        })
    })
}

fn parse(text: &str, pids: &BTreeSet<i32>) -> Result<ProcessTable, ExecError> {
    let words = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let mut lines = text.lines();
    let titles = words(lines.next().unwrap_or_default());
    let Some(place) = titles.iter().position(|title| title == PID) else {
        return Err(ExecError::Fatal("Couldn't find PID field in ps output: add the column pid".into()));
    };
    let row = |line: &str| {
        let mut values = words(line);
        let pid = values.get(place)?.parse().ok()?;
        // Only the last value may contain spaces, as a command does.
        let last = values.split_off((titles.len() - 1).min(values.len())).join(" ");
        values.push(last);
        pids.contains(&pid).then_some(values)
    };
    Ok(ProcessTable { rows: lines.filter_map(row).collect(), titles })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_containers_processes_are_listed() {
        let text = "  PID USER  COMMAND\n    7 root  sleep 1d\n   17 root  sh -c  x\n    8 root\n";
        let table = parse(text, &[17, 8].into()).unwrap();
        assert_eq!(table.titles, ["PID", "USER", "COMMAND"]);
        assert_eq!(table.rows, [["17", "root", "sh -c x"], ["8", "root", ""]]);
        let error = parse("COMMAND\nsh\n", &[17].into()).unwrap_err();
        assert!(error.to_string().contains("PID field"), "{error}");
        assert!(parse("", &[17].into()).is_err());
    }
}
