//! What a test has reached: the loops that have planned a change, and the checks that have met their subject. A check that no
//! input reaches cannot fail, so its test fails instead.
//!
//! A simulation runs on one thread, which collects these facts until [`take`].

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::panic::Location;

use swarm_manager_core::pass::LOOPS;

thread_local! {
    static REACHED: RefCell<Reached> = RefCell::default();
}

/// Loops and checks that were reached.
#[derive(Debug, Clone, Default)]
pub struct Reached {
    loops: BTreeSet<&'static str>,
    checks: BTreeSet<&'static Location<'static>>,
}

/// Tests of the simulator that answer for a part of the loops and invariants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suite {
    Seeds,
    Data,
    PreDeploy,
    Schedule,
}

impl Suite {
    /// Returns the suite that must reach a loop or an invariant; none for loops that only the property tests check.
    fn of(name: &str) -> Option<Suite> {
        match name {
            "exposure" | "logins" => None,
            "standby"
            | "discarded_writes_stay_away"
            | "loss_is_reported"
            | "newest_copy_is_kept"
            | "one_node_per_standby_volume"
            | "planned_work_loses_nothing"
            | "stale_copy_waits" => Some(Suite::Data),
            "deploys" | "pre-deploy" | "step_comes_first" => Some(Suite::PreDeploy),
            "job runs" => Some(Suite::Schedule),
            _ => Some(Suite::Seeds),
        }
    }
}

/// Records that the check at the caller's line has met its subject.
#[track_caller]
pub fn met() {
    met_if(true);
}

/// Does the same as [`met`], if `is_subject`.
#[track_caller]
pub fn met_if(is_subject: bool) {
    let caller = Location::caller();
    REACHED.with_borrow_mut(|reached| reached.checks.extend(is_subject.then_some(caller)));
}

/// Records that a control loop has planned a change.
pub fn planned(name: &'static str) {
    REACHED.with_borrow_mut(|reached| reached.loops.insert(name));
}

/// Returns what this thread has reached since the last call.
pub fn take() -> Reached {
    REACHED.take()
}

impl Reached {
    /// Adds what another run has reached.
    pub fn add(&mut self, mut other: Reached) {
        self.loops.append(&mut other.loops);
        self.checks.append(&mut other.checks);
    }

    /// Returns those of the loops that have never planned a change.
    pub fn missed_loops(&self, names: impl IntoIterator<Item = &'static str>) -> Vec<String> {
        names
            .into_iter()
            .filter(|name| !self.loops.contains(name))
            .map(|name| format!("loop {name}"))
            .collect()
    }

    /// Returns the lines of a file of this crate that are checks and were not reached. A file without any check is missed as a whole.
    pub fn missed_checks(&self, file: &str, is_check: impl Fn(&str) -> bool) -> Vec<String> {
        let source = std::fs::read_to_string(file).expect("a source file");
        let lines: Vec<u32> =
            (1..).zip(source.lines()).filter(|(_, text)| is_check(text)).map(|(line, _)| line).collect();
        if lines.is_empty() {
            return vec![format!("{file} has no check")];
        }
        let is_reached =
            |line: &u32| self.checks.iter().any(|at| at.line() == *line && at.file().ends_with(file));
        lines.into_iter().filter(|line| !is_reached(line)).map(|line| format!("{file}:{line}")).collect()
    }

    /// Fails if a loop or an invariant of the suite was not reached.
    pub fn require(&self, suite: Suite) {
        let is_own = |name: &str| Suite::of(name) == Some(suite);
        let loops = LOOPS.iter().map(|(name, _)| *name).chain(["sessions", "addresses", "statuses"]);
        let mut missed = self.missed_loops(loops.filter(|name| is_own(name)));
        let modules = include_str!("invariants.rs")
            .lines()
            .filter_map(|line| line.strip_prefix("pub mod ")?.strip_suffix(';'));
        for name in modules.filter(|name| *name != "watch" && is_own(name)) {
            missed.extend(
                self.missed_checks(&format!("src/invariants/{name}.rs"), |line| line.contains("reach::met")),
            );
        }
        assert!(missed.is_empty(), "no input has reached {missed:#?}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_without_a_subject_is_missed() {
        met_if(true); // subject
        met_if(false); // subject
        let line = line!() - 1;
        planned("update");
        let reached = take();
        let missed = reached.missed_checks("src/reach.rs", |line| line.ends_with("// subject"));
        assert_eq!(missed, [format!("src/reach.rs:{line}")]);
        assert_eq!(reached.missed_loops(["update", "reaper"]), ["loop reaper"]);
    }
}
