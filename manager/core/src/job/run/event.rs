//! Event: a change of the runs of a job, as users see it.
//!
//! Reads:   a service before and after a change.
//! Writes:  nothing.
//! Never:   reports the progress within a run: its tasks have events of their own.
//! Start:   [`describe`].

use std::collections::BTreeMap;

use swarm_types::job::run::{Run, Runs};
use swarm_types::service::Service;

/// Returns the attributes of the event `run`; none if no run began, ended, was skipped or missed.
pub(crate) fn describe(old: &Service, new: &Service) -> Option<BTreeMap<String, String>> {
    let none = Runs::default();
    let (before, runs) = (old.runs.as_deref().unwrap_or(&none), new.runs.as_deref()?);
    let mut attributes = BTreeMap::new();
    let mut add = |name: &str, value: String| {
        attributes.insert(name.to_owned(), value);
    };
    if let Some(run) = runs.all.last().filter(|run| before.get(run.due).is_none()) {
        add("started", run.due.to_string());
        add("reason", reason(runs, run));
    }
    let has_ended = |run: &&Run| !run.is_open() && before.get(run.due).is_some_and(Run::is_open);
    let ended: Vec<&Run> = runs.all.iter().filter(has_ended).collect();
    if !ended.is_empty() {
        add("ended", ended.iter().map(|run| run.due.to_string()).collect::<Vec<_>>().join(", "));
        add("result", ended.iter().map(|run| run.outcome()).collect::<Vec<_>>().join(", "));
    }
    if runs.missed > before.missed {
        add("missed", (runs.missed - before.missed).to_string());
    }
    if runs.skipped > before.skipped {
        add("skipped", runs.decided_until.to_string());
        add("reason", "an earlier run has not finished".to_owned());
    }
    (!attributes.is_empty()).then_some(attributes)
}

fn reason(runs: &Runs, run: &Run) -> String {
    match run.started_at.since(run.due).as_secs() {
        _ if run.is_requested => "requested by a user".to_owned(),
        0 => format!("scheduled by {}", runs.times),
        late => format!("scheduled {late} s ago by {}", runs.times),
    }
}
