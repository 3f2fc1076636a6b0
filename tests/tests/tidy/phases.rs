//! The diagram in `docs/updates.md` has exactly the transitions of a release.

use std::collections::BTreeSet;

use swarm_types::service::gate::Dependencies;
use swarm_types::service::phase::{Event, Outcome, Phase, Proof, Successor};
use swarm_types::service::releases::{Release, ReleaseId};

use super::root;

fn name(phase: Phase) -> &'static str {
    match phase {
        Phase::Waiting => "waiting",
        Phase::Trial => "trial",
        Phase::Rolling => "rolling",
        Phase::Ended(Outcome::Good) => "good",
        Phase::Ended(Outcome::Untried) => "untried",
        Phase::Ended(Outcome::Failed) => "failed",
        Phase::Ended(Outcome::Superseded(_)) => "superseded",
        Phase::Ended(Outcome::Undone) => "undone",
    }
}

/// Returns the arrow for a transition. The diagram groups the phases without a result.
fn arrow(from: Phase, to: Phase) -> String {
    let (from, to) = match (from, to) {
        (Phase::Ended(_), Phase::Ended(_)) => (name(from), name(to)),
        (Phase::Ended(_), _) => (name(from), "in_progress"),
        (_, Phase::Ended(_)) => ("in_progress", name(to)),
        _ => (name(from), name(to)),
    };
    format!("{from} --> {to}")
}

/// Returns what one event or gate can make of a release.
fn successors(release: &Release) -> Vec<Release> {
    let after = |event| {
        let mut release = release.clone();
        release.note(event);
        release
    };
    let replaced = Event::Replaced(Successor::default());
    let mut events = vec![Event::TrialPassed, Event::Proven, Event::Resumed, Event::Stopped, Event::Started];
    events.extend([replaced, Event::RolledBack]);
    // Without tasks, nothing can fail.
    events.extend((release.outcome != Some(Outcome::Untried)).then_some(Event::Failed));
    let gated =
        [None, Some(Dependencies::default())].map(|dependencies| Release { dependencies, ..release.clone() });
    events.into_iter().map(after).chain(gated).collect()
}

#[test]
fn the_manual_draws_the_transitions_of_a_release() {
    let mut first = Release::first(ReleaseId::FIRST, 0);
    first.note(Event::Began(Proof::Due));
    let (mut seen, mut open, mut arrows) = (Vec::new(), vec![first], BTreeSet::new());
    while let Some(release) = open.pop() {
        for next in successors(&release) {
            arrows.extend((next.phase() != release.phase()).then(|| arrow(release.phase(), next.phase())));
            if !seen.contains(&next) {
                seen.push(next.clone());
                open.push(next);
            }
        }
    }
    let page = std::fs::read_to_string(root().join("docs/updates.md")).expect("the page exists");
    let lines = page.lines().filter(|line| line.contains(" --> ") && !line.contains("[*]"));
    let drawn: BTreeSet<String> =
        lines.filter_map(|line| line.trim().split(':').next()).map(str::to_owned).collect();
    assert_eq!(drawn, arrows, "update the diagram in docs/updates.md");
}
