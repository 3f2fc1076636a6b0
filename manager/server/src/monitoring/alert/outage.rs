//! Reports that this manager has no leader, and stores the end of an outage if this manager is elected.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{join_all, ready};
use serde_json::{Value, json};
use swarm_manager_core::control::alert::{self, Message};
use swarm_manager_core::monitoring::alert::outage::{self, Gap, OutageWatch};
use swarm_manager_raft::MemberRole;
use swarm_manager_raft::node::MemberStatus;
use swarm_proto::v1;
use swarm_sys::file::{self, Durability};
use swarm_sys::lock;
use swarm_types::alert::{Alert, AlertKey, AlertKind};
use swarm_types::text::duration;
use swarm_types::time::{Clock, Timestamp};
use tokio::time::{Instant, sleep};

use super::delivery::{Failure, deliver};
use super::message::Text;
use super::refusal::Setback;
use crate::shared::Shared;

/// Interval of the checks.
const TICK: Duration = Duration::from_secs(1);
/// Pause before messages that were not delivered are sent again.
const RETRY: Duration = Duration::from_secs(30);
/// Time for which there must be a leader before the alert is over.
const CALM: Duration = Duration::from_secs(10);
/// Longest silence between two managers that are in an election.
const ELECTION_SILENCE: Duration = Duration::from_secs(3);
/// Time for storing the end of an outage. It is below [`alert::SHORTEST_OUTAGE`], which tells a second record from another outage.
const STORE_WITHIN: Duration = Duration::from_secs(20);

/// True if another manager responds, as far as a manager without a leader knows: candidates send messages only now and then.
pub(crate) fn is_in_election(member: &MemberStatus) -> bool {
    member.reachable || member.last_contact.is_some_and(|at| at.elapsed() < ELECTION_SILENCE)
}

/// The outage that this manager knows of, shared with the connections to the other managers.
pub(crate) struct Outages {
    clock: Arc<dyn Clock>,
    watch: Mutex<OutageWatch>,
    /// File with the [`Report`], so that a restart neither repeats the alert nor loses its end.
    file: PathBuf,
}

/// An outage that has lasted long enough for an alert.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Report {
    since: Timestamp,
    /// Receivers to which this manager has sent the alert, and not yet its end.
    informed: BTreeSet<String>,
    /// Time since which there is a leader again; zero until then.
    ended: Timestamp,
}

impl Report {
    fn read(file: &Path) -> Option<Report> {
        let stored: Value = serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
        let informed = stored["informed"].as_array()?.iter().filter_map(Value::as_str).map(str::to_owned);
        let (since, ended) = (stored["since_ms"].as_u64()?, stored["ended_ms"].as_u64()?);
        Some(Report { since: Timestamp(since), informed: informed.collect(), ended: Timestamp(ended) })
    }
}

impl Outages {
    /// `dir`: the manager's directory. `last_change`: newest time in its store.
    pub(crate) fn new(dir: &Path, clock: Arc<dyn Clock>, last_change: Timestamp) -> Arc<Outages> {
        let file = dir.join("outage.json");
        let open = Report::read(&file).filter(|report| report.ended.is_zero());
        let before =
            open.map(|one| Gap { since: one.since, is_exact: true, is_reported: !one.informed.is_empty() });
        let watch = Mutex::new(OutageWatch::new(before, last_change, clock.now()));
        Arc::new(Outages { clock, watch, file })
    }

    fn gap(&self) -> Option<Gap> {
        lock(&self.watch).gap()
    }

    /// Records that the node was removed from the cluster.
    pub(crate) fn set_removed(&self) {
        lock(&self.watch).set_removed();
    }

    /// Returns the gap for other managers, as a duration because their clocks may differ.
    pub(crate) fn to_message(&self) -> Option<v1::Leaderless> {
        let Gap { since, is_exact, is_reported } = self.gap()?;
        Some(v1::Leaderless {
            duration_ms: self.clock.now().0.saturating_sub(since.0),
            is_exact,
            is_reported,
        })
    }

    /// Adds the gap of another manager.
    pub(crate) fn merge(&self, v1::Leaderless { duration_ms, is_exact, is_reported }: v1::Leaderless) {
        let since = self.clock.now().minus(Duration::from_millis(duration_ms));
        lock(&self.watch).merge(Gap { since, is_exact, is_reported });
    }

    async fn store(&self, report: Option<Report>) {
        let path = self.file.clone();
        let write = move || match report {
            Some(Report { since, informed, ended }) => {
                let text =
                    json!({"since_ms": since.0, "informed": informed, "ended_ms": ended.0}).to_string();
                file::replace(&path, text.as_bytes(), Durability::Synced)
            }
            None => file::remove_if_exists(&path),
        };
        if let Ok(Err(e)) = tokio::task::spawn_blocking(write).await {
            tracing::info!(error = %e, "state of the outage cannot be stored: a restart may repeat its alert");
        }
    }
}

/// Follows whether there is a leader. Returns when Raft has stopped.
pub(super) async fn follow(shared: &Shared) {
    let (outages, mut changes) = (&shared.outages, shared.raft.watch());
    // The first leader after an outage may lose its term before it has stored anything, so every manager keeps the length for a while.
    let mut unstored: Option<(Duration, bool, Instant)> = None;
    loop {
        let has_leader = changes.borrow_and_update().leader.is_some();
        let is_reported = outages.gap().is_some_and(|gap| gap.is_reported);
        let ended = lock(&outages.watch).observe(has_leader, outages.clock.now());
        if let Some(length) = ended {
            tracing::info!(outage_s = length.as_secs(), "this manager has a leader again");
            unstored = Some((length, is_reported, Instant::now() + STORE_WITHIN));
        }
        unstored.take_if(|(_, _, until)| Instant::now() > *until);
        if let Some((length, is_reported, _)) = unstored.filter(|_| !shared.hands_over())
            && shared.barrier().await.is_ok()
            && shared.write(|draft, _| alert::note_outage(draft, length, is_reported)).await.is_ok()
        {
            unstored = None;
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = sleep(TICK), if unstored.is_some() => {}
        }
    }
}

/// Sends the alert and its end. Never returns.
pub(super) async fn report(shared: &Shared) {
    let outages = &shared.outages;
    let (mut stored, mut retry_at) = (Report::read(&outages.file), Instant::now());
    loop {
        sleep(TICK).await;
        let (mut report, now) = (stored.clone(), outages.clock.now());
        match (outages.gap(), &mut report) {
            (Some(_), Some(report)) => report.ended = Timestamp::ZERO,
            (Some(gap), None) if now.since(gap.since) >= alert::SHORTEST_OUTAGE => {
                report = Some(Report { since: gap.since, ..Report::default() });
            }
            (None, Some(report)) if report.ended.is_zero() => {
                (report.ended, retry_at) = (now, Instant::now() + CALM)
            }
            (Some(_) | None, _) => {}
        }
        if let Some(report) = report.as_mut().filter(|_| Instant::now() >= retry_at)
            && !send(shared, report).await
        {
            retry_at = Instant::now() + RETRY;
        }
        report.take_if(|report| !report.ended.is_zero() && report.informed.is_empty());
        if report != stored {
            outages.store(report.clone()).await;
            stored = report;
        }
    }
}

/// Sends the messages that are due. False if some have to be sent again.
async fn send(shared: &Shared, report: &mut Report) -> bool {
    let (view, now) = (shared.state.view(), shared.outages.clock.now());
    let Some(alerts) = view.cluster().map(|cluster| &cluster.alerts) else { return true };
    let key = AlertKey { kind: AlertKind::QuorumLost, subject: String::new() };
    report.informed.retain(|name| alerts.message_receivers().any(|(other, _)| other == name));
    let is_over = !report.ended.is_zero();
    let text = match is_over {
        true => {
            let length = duration::format(Duration::from_secs(report.ended.since(report.since).as_secs()));
            Some(format!("manager {} has a leader again, after {length}", view.node_name(&shared.node)))
        }
        false => due_text(shared, report, now).filter(|_| !alert::is_silent(alerts, &key, now)),
    };
    let Some(text) = text else { return true };
    let alert = Alert { text, since: report.since, ended: report.ended, ..Alert::default() };
    let due = alerts.message_receivers().filter(|(name, _)| report.informed.contains(*name) == is_over);
    let sent = due.map(|(to, receiver)| {
        let message =
            Message { key: key.clone(), alert: alert.clone(), to: to.clone(), receiver: receiver.clone() };
        let text = Text::of(&view, shared.node, &message, now);
        async move { (deliver(&message.receiver, &text, ready(true)).await, message.to) }
    });
    let sent: Vec<_> = sent.collect();
    let mut is_complete = true;
    for (result, receiver) in join_all(sent).await {
        if let Err(Failure::NotTaken { refusal, .. }) = result {
            tracing::warn!(
                receiver,
                error = refusal.why,
                "notification about the loss of the leader cannot be sent"
            );
            is_complete = false;
            if !is_over || refusal.setback != Setback::Refused {
                continue;
            }
        }
        if is_over {
            report.informed.remove(&receiver);
        } else {
            lock(&shared.outages.watch).set_reported();
            report.informed.insert(receiver);
        }
    }
    is_complete
}

/// Returns the text of the alert if it is this manager's turn to send it, or it has begun to.
fn due_text(shared: &Shared, report: &Report, now: Timestamp) -> Option<String> {
    let (view, status) = (shared.state.view(), shared.raft.status());
    let voters: Vec<&MemberStatus> =
        status.members.iter().filter(|m| m.member.role == MemberRole::Voter).collect();
    let rank = voters.iter().filter(|m| is_in_election(m) && m.member.raft_id < status.id).count();
    let gap = lock(&shared.outages.watch).gap_to_report()?;
    let is_due = gap.is_due(u32::try_from(rank).unwrap_or(u32::MAX), now);
    if status.removed || (!is_due && report.informed.is_empty()) {
        return None;
    }
    let unreachable = voters.iter().filter(|m| !is_in_election(m));
    let mut names: Vec<String> = unreachable.map(|m| view.node_name(&m.member.node_id)).collect();
    names.sort();
    Some(outage::text(&view.node_name(&shared.node), &names, voters.len()))
}
