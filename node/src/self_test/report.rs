//! Results of the checks, and the report of them in text or JSON.

use std::io::Write;
use std::process::ExitCode;
use std::time::Instant;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::host::Facts;
use crate::args::LogFormat as Format;

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "snake_case")]
pub(super) enum Outcome {
    /// `detail` is what was observed.
    Passed { detail: String },
    /// `log` has the last warnings and errors of the test's daemons, whose logs are removed at the end.
    Failed { cause: String, remedy: String, log: Vec<String> },
    /// The host lacks something optional that the check needs.
    NotRun { reason: String },
    /// A check on which this one depends has not passed.
    Skipped { reason: String },
}

impl Outcome {
    pub(super) fn failed(error: &anyhow::Error, remedy: &str, log: Vec<String>) -> Self {
        let cause = format!("{error:#}").split_whitespace().collect::<Vec<_>>().join(" ");
        Outcome::Failed { cause, remedy: remedy.to_owned(), log }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CheckResult {
    pub(super) check: String,
    #[serde(flatten)]
    pub(super) outcome: Outcome,
    duration_ms: u64,
}

impl CheckResult {
    pub(super) fn new(check: &str, began: Instant, outcome: Outcome) -> Self {
        let duration_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        Self { check: check.to_owned(), outcome, duration_ms }
    }

    fn text(&self) -> String {
        let (word, text) = match &self.outcome {
            Outcome::Passed { detail } => ("ok", detail.clone()),
            Outcome::Failed { cause, remedy, log } => {
                let log: String = log.iter().map(|line| format!("\n{:9}Log: {line}", "")).collect();
                ("FAILED", format!("{cause}\n{:9}Remedy: {remedy}{log}", ""))
            }
            Outcome::NotRun { reason } => ("not run", reason.clone()),
            Outcome::Skipped { reason } => ("skipped", reason.clone()),
        };
        format!("{word:9}{:18}{:5.1} s  {text}", self.check, self.duration_ms as f64 / 1000.0)
    }
}

#[derive(Default, Serialize)]
struct Counts {
    passed: usize,
    failed: usize,
    skipped: usize,
    not_run: usize,
}

/// Prints each result as it arrives.
pub(super) struct Report {
    format: Format,
    began: Instant,
    counts: Counts,
}

impl Report {
    pub(super) fn begin(format: Format, facts: &Facts) -> Self {
        let report = Self { format, began: Instant::now(), counts: Counts::default() };
        let rows = facts.rows().map(|(name, value)| format!("{:18}{value}\n", format!("{name}:")));
        report.print(&rows.concat(), &json!({ "host": facts }));
        report
    }

    pub(super) fn add(&mut self, result: &CheckResult) {
        *match result.outcome {
            Outcome::Passed { .. } => &mut self.counts.passed,
            Outcome::Failed { .. } => &mut self.counts.failed,
            Outcome::NotRun { .. } => &mut self.counts.not_run,
            Outcome::Skipped { .. } => &mut self.counts.skipped,
        } += 1;
        self.print(&result.text(), &json!(result));
    }

    /// Prints the summary, and returns the exit code.
    pub(super) fn end(self) -> ExitCode {
        let Counts { passed, failed, skipped, not_run } = self.counts;
        let seconds = self.began.elapsed().as_secs_f64();
        let text = format!(
            "\n{passed} passed, {failed} failed, {skipped} skipped, {not_run} not run in {seconds:.1} s"
        );
        self.print(&text, &json!({ "summary": self.counts }));
        if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    /// Ignores a closed pipe: the test must still clean up.
    fn print(&self, text: &str, json: &serde_json::Value) {
        let _closed = match self.format {
            Format::Text => writeln!(std::io::stdout(), "{text}"),
            Format::Json => writeln!(std::io::stdout(), "{json}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn a_failure_has_its_cause_in_one_line_and_survives_json() {
        let error = anyhow::anyhow!("no such\nfile").context("run exec");
        let outcome = Outcome::failed(&error, "mount it", vec!["node1: WARN late".to_owned()]);
        let result = CheckResult { check: "exec".to_owned(), outcome, duration_ms: 1300 };
        let json = serde_json::to_string(&result).unwrap();
        expect![[r#"{"check":"exec","result":"failed","cause":"run exec: no such file","remedy":"mount it","log":["node1: WARN late"],"duration_ms":1300}"#]]
            .assert_eq(&json);
        expect![[r#"
            FAILED   exec                1.3 s  run exec: no such file
                     Remedy: mount it
                     Log: node1: WARN late"#]]
        .assert_eq(&serde_json::from_str::<CheckResult>(&json).unwrap().text());
    }
}
