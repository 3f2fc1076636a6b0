//! Reads the output of test runners: the numbers of tests, the messages of panics, and the skipped tests.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};

#[derive(Default)]
pub struct Count {
    pub passed: u64,
    pub failed: u64,
    /// Panic messages of failed tests, in the order of the failures.
    pub reasons: Vec<String>,
    /// Number of tests that could not run completely. They are not counted in `passed`.
    pub skipped: u64,
    /// `TEST: REASON` for each skipped test or part of a test.
    pub skip_reasons: BTreeSet<String>,
}

impl Count {
    /// Takes the tests in a report of `swarm_sys::testing::skip` out of the passed ones.
    pub fn skip(&mut self, report: &str) {
        let tests: BTreeSet<_> = report.lines().filter_map(|line| line.split(": ").next()).collect();
        self.passed = self.passed.saturating_sub(tests.len() as u64);
        self.skipped += tests.len() as u64;
        self.skip_reasons.extend(report.lines().map(str::to_owned));
    }

    /// Counts tests that are not started.
    pub fn skip_unstarted(&mut self, subject: &str, tests: usize, reason: &str) {
        self.skipped += tests as u64;
        self.skip_reasons.insert(format!("{subject}: {reason}"));
    }
}

/// True for the line of either runner about a test that passed.
pub fn is_pass(line: &str) -> bool {
    let line = line.trim_start();
    line.starts_with("PASS [")
        || line.starts_with("LEAK [")
        || (line.starts_with("test ") && line.ends_with(" ... ok"))
}

/// True for a line that the progress report and the summary replace.
pub fn is_routine(line: &str) -> bool {
    let starts = [
        "PASS [",
        "Nextest run ID",
        "Starting ",
        "Summary [",
        "────────────",
        "running ",
        "test result: ok.",
    ];
    let is_pass_of_libtest = line.starts_with("test ") && is_pass(line);
    // The output of a failed test is indented by nextest, and keeps its empty lines.
    line.is_empty() || is_pass_of_libtest || starts.iter().any(|start| line.trim_start().starts_with(start))
}

/// Prints the output of a test runner and counts its tests. `runner` is the beginning of the line that contains the
/// numbers. nextest repeats the output of failed tests, which may contain a `test result:` line that must not be
/// counted.
pub fn pass_on(pipe: impl std::io::Read, runner: &str, print: impl Fn(&str)) -> Count {
    let mut count = Count::default();
    let mut reason = Reason::default();
    for line in BufReader::new(pipe).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        print(&line);
        count.reasons.extend(reason.read(&line));
        let Some((passed, failed)) = counted(&line, runner) else { continue };
        count.passed += passed;
        count.failed += failed;
    }
    count
}

/// Collects the message of a panic, which is printed in several lines.
#[derive(Default)]
struct Reason(Vec<String>);

impl Reason {
    const LINES: usize = 12;
    const CHARS: usize = 400;

    /// Returns the message if `line` is the first one after it, or if the message has reached [`Self::LINES`].
    fn read(&mut self, line: &str) -> Option<String> {
        let line = line.trim();
        if line.starts_with("thread '") && line.contains("panicked at") {
            self.0 = vec![line.to_owned()];
            return None;
        }
        if self.0.is_empty() {
            return None;
        }
        let ends = line.is_empty() || line.starts_with("stack backtrace:") || line.starts_with("note: ");
        if !ends {
            self.0.push(line.chars().take(Self::CHARS).collect());
        }
        let done = ends || self.0.len() == Self::LINES;
        done.then(|| std::mem::take(&mut self.0).join("\n    "))
    }
}

/// Reads the numbers of passed and failed tests from `Summary [ 1.2s] 7 tests run: 6 passed, 1 failed` and
/// `test result: ok. 6 passed; 1 failed; …`.
pub fn counted(line: &str, runner: &str) -> Option<(u64, u64)> {
    let line = line.trim_start();
    if !line.starts_with(runner) {
        return None;
    }
    let words: Vec<&str> = line.split([' ', ',', ';', '(', ')']).filter(|word| !word.is_empty()).collect();
    let before = |what: &[&str]| -> u64 {
        let at = words.windows(what.len() + 1).filter(|window| &window[1..] == what);
        at.filter_map(|window| window[0].parse::<u64>().ok()).sum()
    };
    Some((before(&["passed"]), before(&["failed"]) + before(&["timed", "out"])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_last_line_of_either_runner() {
        let line = "     Summary [   3.330s] 22 tests run: 22 passed (1 slow), 1 skipped";
        assert_eq!(counted(line, "Summary ["), Some((22, 0)));
        let line = "Summary [ 3.3s] 9 tests run: 5 passed, 2 failed, 1 timed out, 0 skipped";
        assert_eq!(counted(line, "Summary ["), Some((5, 3)));
        let line = "test result: FAILED. 3 passed; 2 failed; 1 ignored; 0 measured";
        assert_eq!(counted(line, "test result:"), Some((3, 2)));
        assert_eq!(counted(line, "Summary ["), None, "a failed test's own words, passed on by nextest");
        assert_eq!(counted("        PASS [ 0.1s] 7 passed", "Summary ["), None);
    }

    #[test]
    fn the_words_of_a_panic_are_told_again() {
        let text = "    thread 'a::b' (7) panicked at tests/a.rs:9:5:\n    m1 has more:\n    [1]\n    stack backtrace:\n  0: x";
        let mut reason = Reason::default();
        let told: Vec<_> = text.lines().filter_map(|line| reason.read(line)).collect();
        assert_eq!(told, ["thread 'a::b' (7) panicked at tests/a.rs:9:5:\n    m1 has more:\n    [1]"]);
        let long = format!("thread 'a' panicked at b:\n{}", "x\n".repeat(100));
        let mut reason = Reason::default();
        let told: Vec<_> = long.lines().filter_map(|line| reason.read(line)).collect();
        assert_eq!(told.len(), 1, "a long one is cut");
    }

    #[test]
    fn failures_are_never_routine() {
        for line in ["        PASS [   0.9s] (1/2) swarm-sys a::b", "test a::b ... ok"] {
            assert!(is_pass(line) && is_routine(line), "{line}");
        }
        for line in [
            "        FAIL [   0.9s] (1/2) swarm-sys a::b",
            "test a::b ... FAILED",
            "test result: FAILED. 1 passed",
        ] {
            assert!(!is_pass(line) && !is_routine(line), "{line}");
        }
    }

    #[test]
    fn a_skipped_test_is_not_counted_as_passed() {
        let mut count = Count { passed: 5, ..Count::default() };
        count.skip("");
        assert_eq!((count.passed, count.skipped), (5, 0));
        count.skip("a::b: no Compose\na::b: no buildx\na::c: no Btrfs\na::c: no Btrfs\n");
        assert_eq!((count.passed, count.skipped, count.skip_reasons.len()), (3, 2, 3));
    }
}
