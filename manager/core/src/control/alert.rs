//! Alerts in the store: their beginnings and ends, and which receiver has got a message.
//!
//! Reads:   the cluster.
//! Writes:  `Cluster.alerts`.
//! Never:   decides what is wrong: see `alert`.
//! Start:   [`note`], [`unsent`].

pub(crate) mod subject;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::alert::{Alert, AlertKey, AlertKind, Alerts, MessageFormat, Outage, Receiver, Trouble};
use swarm_types::service::Service;
use swarm_types::time::Timestamp;

use self::subject::is_of_removed_service;
use super::mailto::Mailto;
use super::{Denied, cluster};
use crate::store::{Draft, View};

/// Time without a leader from which it is an outage rather than an election.
pub const SHORTEST_OUTAGE: Duration = Duration::from_secs(30);

/// New and ended alerts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// Alerts that begin, each with the name of its object and its description.
    pub begun: BTreeMap<AlertKey, (String, String)>,
    /// Alerts that are over.
    pub over: Vec<AlertKey>,
}

impl Changes {
    /// True if nothing has changed.
    pub fn is_empty(&self) -> bool {
        self.begun.is_empty() && self.over.is_empty()
    }
}

/// Most receivers.
const MOST_RECEIVERS: usize = 32;
/// Longest text of an alert in bytes.
pub(crate) const MOST_TEXT: usize = 1000;

/// Stores which alerts have begun and ended.
///
/// # Errors
/// Fails if there is no cluster.
pub fn note(draft: &mut Draft, changes: &Changes) -> Result<(), Denied> {
    let (mut cluster, now) = (cluster::get(draft)?, draft.now());
    let alerts = &mut cluster.alerts;
    alerts.silences.retain(|_, end| *end > now);
    for (key, (name, text)) in &changes.begun {
        let unsent = alerts.message_receivers().map(|(name, _)| name.clone()).collect();
        let text = text.chars().scan(0, |bytes, letter| {
            *bytes += letter.len_utf8();
            (*bytes <= MOST_TEXT).then_some(letter)
        });
        let alert =
            Alert { name: name.clone(), text: text.collect(), since: now, unsent, ..Alert::default() };
        alerts.all.insert(key.clone(), alert);
    }
    for key in &changes.over {
        let is_silent = is_silent(alerts, key, now);
        let Some(alert) = alerts.all.get_mut(key) else { continue };
        // The message about the end contains the cause, so a receiver that was down for the whole time gets only this one. After
        // a silence, no receiver needs a message about an alert that is over.
        if is_silent {
            alert.unsent.clear();
        }
        alert.ended = now;
        alert.unsent.append(&mut alert.informed);
        if alert.unsent.is_empty() {
            alerts.all.remove(key);
        }
    }
    draft.put_cluster(cluster);
    Ok(())
}

/// Stores an outage that has just ended, which makes it an event. Unless a manager has sent its alert (`is_reported`), the
/// receivers get a message now: they are often unreachable during the outage, for the same reason.
///
/// # Errors
/// Fails if there is no cluster.
pub fn note_outage(draft: &mut Draft, length: Duration, is_reported: bool) -> Result<(), Denied> {
    let (mut cluster, ended) = (cluster::get(draft)?, draft.now());
    // An earlier leader may have stored it before it stepped down.
    if cluster.alerts.last_outage.is_some_and(|last| ended.since(last.ended) < SHORTEST_OUTAGE) {
        return Ok(());
    }
    // A manager that missed a short term of a leader counts from the outage before it.
    let length = cluster.alerts.last_outage.map_or(length, |last| length.min(ended.since(last.ended)));
    cluster.alerts.last_outage = Some(Outage { began: ended.minus(length), ended });
    draft.put_cluster(cluster);
    if is_reported {
        return Ok(());
    }
    let key = AlertKey { kind: AlertKind::QuorumLost, subject: String::new() };
    let text = format!(
        "the cluster had no leader for {} s, and no alert was delivered at the time",
        length.as_secs()
    );
    note(draft, &Changes { begun: [(key.clone(), (String::new(), text))].into(), over: vec![key] })
}

/// A message that is to be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// Identity of the alert.
    pub key: AlertKey,
    /// The alert.
    pub alert: Alert,
    /// Name of the receiver.
    pub to: String,
    /// The receiver.
    pub receiver: Receiver,
}

/// Returns the messages that have yet to be sent. Alerts that are silenced have none until the silence ends.
pub fn unsent(view: &View, now: Timestamp) -> Vec<Message> {
    let Some(cluster) = view.cluster() else { return Vec::new() };
    let Alerts { all, receivers, .. } = &cluster.alerts;
    let loud = all.iter().filter(|(key, _)| !is_silent(&cluster.alerts, key, now));
    let messages = loud.flat_map(|(key, alert)| {
        alert.unsent.iter().filter_map(|to| {
            let receiver = receivers.get(to).filter(|one| one.format != MessageFormat::Heartbeat)?.clone();
            Some(Message { key: key.clone(), alert: alert.clone(), to: to.clone(), receiver })
        })
    });
    messages.collect()
}

/// True if no message is sent about this alert now.
pub fn is_silent(alerts: &Alerts, key: &AlertKey, now: Timestamp) -> bool {
    let name = alerts.all.get(key).map_or("", |alert| &alert.name);
    let is_silent = |word: &str| alerts.silences.get(word).is_some_and(|end| *end > now);
    is_silent(name) || is_silent(key.kind.as_str())
}

/// Marks messages as sent, in one change of the cluster. Called when only the end of each is left to send, so that a manager
/// which dies before it has sent no message, and one which dies after it causes no second one. Called again with `is_sent`
/// false for a message that its receiver has refused. Returns for each message false if it was marked already.
///
/// # Errors
/// Fails if there is no cluster.
pub fn mark(draft: &mut Draft, messages: &[Message], is_sent: bool) -> Result<Vec<bool>, Denied> {
    let mut cluster = cluster::get(draft)?;
    let all = &mut cluster.alerts.all;
    let marked: Vec<bool> = messages.iter().map(|message| mark_one(all, message, is_sent)).collect();
    if marked.contains(&true) {
        draft.put_cluster(cluster);
    }
    Ok(marked)
}

/// True if the message is marked as sent.
pub fn is_sent(view: &View, message: &Message) -> bool {
    let alert = view.cluster().and_then(|cluster| cluster.alerts.all.get(&message.key));
    match alert.filter(|alert| alert.since == message.alert.since && alert.ended == message.alert.ended) {
        Some(alert) => !alert.unsent.contains(&message.to),
        // An alert that is over is removed with its last message.
        None => !message.alert.ended.is_zero(),
    }
}

fn mark_one(all: &mut BTreeMap<AlertKey, Alert>, message: &Message, is_sent: bool) -> bool {
    if !all.contains_key(&message.key) && !is_sent && !message.alert.ended.is_zero() {
        // It was the last message about the end of the alert.
        let alert =
            Alert { unsent: Default::default(), informed: Default::default(), ..message.alert.clone() };
        all.insert(message.key.clone(), alert);
    }
    // The alert may have ended while the message about its beginning was on its way, and begun again.
    let same = |alert: &&mut Alert| alert.since == message.alert.since && alert.ended == message.alert.ended;
    let Some(alert) = all.get_mut(&message.key).filter(same) else { return false };
    let is_changed = match is_sent {
        true => alert.unsent.remove(&message.to),
        false => alert.unsent.insert(message.to.clone()),
    };
    if !is_changed {
        return false;
    }
    if !alert.ended.is_zero() {
        if alert.unsent.is_empty() {
            all.remove(&message.key);
        }
    } else if is_sent {
        alert.informed.insert(message.to.clone());
    } else {
        alert.informed.remove(&message.to);
    }
    true
}

/// Records that a receiver has not taken a message, so that users see it. `is_final`: the message is not sent again, and the
/// receiver gets none about the end of the alert. `is_marked`: the message was marked as sent.
///
/// # Errors
/// Fails if there is no cluster.
pub fn not_taken(
    draft: &mut Draft,
    message: &Message,
    why: &str,
    is_final: bool,
    is_marked: bool,
) -> Result<(), Denied> {
    let (mut cluster, now) = (cluster::get(draft)?, draft.now());
    let alerts = &mut cluster.alerts;
    if is_marked {
        mark_one(&mut alerts.all, message, false);
    }
    if is_final && let Some(alert) = alerts.all.get_mut(&message.key) {
        // The alert may have ended meanwhile, and that is another message.
        if alert.since == message.alert.since && alert.ended == message.alert.ended {
            alert.unsent.remove(&message.to);
            if !alert.ended.is_zero() && alert.unsent.is_empty() {
                alerts.all.remove(&message.key);
            }
        }
    }
    if alerts.receivers.contains_key(&message.to) {
        let none = Trouble { since: now, ..Trouble::default() };
        let trouble = alerts.troubles.entry(message.to.clone()).or_insert(none);
        // After a refusal the text is shown as that of the refused message.
        if is_final || trouble.refused == 0 {
            trouble.text = format!("{} {}: {why}", message.key.kind.as_str(), message.alert.name);
        }
        trouble.refused += u64::from(is_final);
    }
    draft.put_cluster(cluster);
    Ok(())
}

/// Records that a receiver has not taken a heartbeat, so that users see it.
///
/// # Errors
/// Fails if there is no cluster.
pub fn heartbeat_failed(draft: &mut Draft, to: &str, why: &str) -> Result<(), Denied> {
    let (mut cluster, since) = (cluster::get(draft)?, draft.now());
    if cluster.alerts.receivers.contains_key(to) {
        let trouble = Trouble { text: format!("heartbeat: {why}"), since, refused: 0 };
        cluster.alerts.troubles.entry(to.to_owned()).or_insert(trouble);
        draft.put_cluster(cluster);
    }
    Ok(())
}

/// True if a receiver that has taken a message is known to be in trouble. Messages that it has refused stay known until a user has
/// tested it.
pub fn has_trouble(view: &View, to: &str) -> bool {
    let trouble = view.cluster().and_then(|cluster| cluster.alerts.troubles.get(to));
    trouble.is_some_and(|trouble| trouble.refused == 0)
}

/// Forgets the trouble of a receiver that has taken a message. `is_test`: also the messages that it has refused.
///
/// # Errors
/// Fails if there is no cluster.
pub fn delivered(draft: &mut Draft, to: &str, is_test: bool) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    cluster.alerts.troubles.retain(|name, trouble| name != to || (trouble.refused > 0 && !is_test));
    draft.put_cluster(cluster);
    Ok(())
}

/// Adds a receiver, or replaces the one of this name.
///
/// # Errors
/// The name or address is invalid, there are too many, or a manager is too old to keep it.
pub fn put_receiver(draft: &mut Draft, name: &str, receiver: Receiver) -> Result<(), Denied> {
    let is_name = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if name.is_empty() || name.len() > 63 || !name.chars().all(is_name) {
        return Err(refused(format!(
            "invalid receiver name `{name}`: use letters, digits, `.`, `_` and `-`"
        )));
    }
    check(&receiver).map_err(refused)?;
    let mut cluster = cluster::get(draft)?;
    let receivers = &mut cluster.alerts.receivers;
    if receivers.len() >= MOST_RECEIVERS && !receivers.contains_key(name) {
        return Err(refused(format!("there are {MOST_RECEIVERS} receivers already: remove one first")));
    }
    receivers.insert(name.to_owned(), receiver);
    cluster.alerts.troubles.remove(name);
    draft.put_cluster(cluster);
    Ok(())
}

fn refused(why: String) -> Denied {
    Denied::Precondition(why)
}

fn check(receiver: &Receiver) -> Result<(), String> {
    let has_scheme = |url: &str, schemes: &[&str]| schemes.iter().any(|scheme| url.starts_with(scheme));
    let is_line =
        |text: &str| text.len() <= 2000 && !text.chars().any(|letter| letter.is_control() || letter == ' ');
    if !is_line(&receiver.url) || !is_line(&receiver.smtp) {
        return Err(
            "a receiver address must be a single line of at most 2000 characters, without spaces".into()
        );
    }
    match receiver.format {
        MessageFormat::Mail => {
            Mailto::parse(receiver.url.strip_prefix("mailto:").unwrap_or_default())?;
            if !has_scheme(&receiver.smtp, &["smtp://", "smtps://"]) {
                return Err("mail needs a server: --smtp smtps://USER:PASSWORD@mail.example.com".into());
            }
        }
        MessageFormat::Json
        | MessageFormat::Slack
        | MessageFormat::Discord
        | MessageFormat::Ntfy
        | MessageFormat::Heartbeat => {
            if !has_scheme(&receiver.url, &["https://", "http://"]) {
                return Err("a receiver address must begin with https://, http:// or mailto:".into());
            }
        }
    }
    Ok(())
}

/// Removes a receiver.
///
/// # Errors
/// Fails if there is none of this name.
pub fn remove_receiver(draft: &mut Draft, name: &str) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    cluster.alerts.receivers.remove(name).ok_or_else(|| Denied::not_found("receiver", name))?;
    cluster.alerts.troubles.remove(name);
    for alert in cluster.alerts.all.values_mut() {
        alert.unsent.remove(name);
        alert.informed.remove(name);
    }
    cluster.alerts.all.retain(|_, alert| alert.ended.is_zero() || !alert.unsent.is_empty());
    draft.put_cluster(cluster);
    Ok(())
}

/// Sends no messages about a service, a node, a domain or a kind of alert for some time; zero ends that time.
///
/// # Errors
/// Fails if no alert can have this name.
pub fn silence(draft: &mut Draft, name: &str, time: Duration) -> Result<(), Denied> {
    let (mut cluster, now) = (cluster::get(draft)?, draft.now());
    if time.is_zero() {
        cluster.alerts.silences.remove(name);
    } else if !is_subject(draft, name) {
        return Err(Denied::not_found("service, node or kind of alert", name));
    } else {
        cluster.alerts.silences.insert(name.to_owned(), now.plus(time));
        let lasting = cluster.alerts.all.iter_mut().filter(|(_, alert)| alert.ended.is_zero());
        for (_, alert) in lasting.filter(|(key, alert)| alert.name == name || key.kind.as_str() == name) {
            alert.unsent.clear();
        }
    }
    draft.put_cluster(cluster);
    Ok(())
}

/// True if the name is that of something alerts are about, or of a kind of alerts.
fn is_subject(view: &View, name: &str) -> bool {
    let is_of = |service: &Arc<Service>| {
        let mut domains = service.spec.domains.iter();
        service.spec.annotations.name == name || domains.any(|domain| domain.name == name)
    };
    AlertKind::ALL.iter().any(|kind| kind.as_str() == name)
        || view.nodes().any(|node| node.display_name() == name)
        || view.services().any(is_of)
}

/// Returns the alerts for users. Those of a removed service are omitted: they are stored until their end is reported.
pub fn listed(view: &View) -> Option<Alerts> {
    let mut alerts = public(&view.cluster()?.alerts);
    alerts.all.retain(|key, _| !is_of_removed_service(key, view));
    Some(alerts)
}

/// Returns the alerts without the secret parts of addresses.
pub fn public(alerts: &Alerts) -> Alerts {
    let shown = |url: &str| match url.split_once("://") {
        Some((scheme, rest)) => {
            // A mail server has no path: a slash before `@` belongs to its password.
            let is_path = |c: char| "/?#".contains(c) && !scheme.starts_with("smtp");
            let place = rest.split(is_path).next().unwrap_or_default();
            let host = place.rsplit('@').next().unwrap_or_default().trim_end_matches('/');
            format!("{scheme}://{host}/…")
        }
        None => url.to_owned(),
    };
    let mut alerts = alerts.clone();
    for receiver in alerts.receivers.values_mut() {
        receiver.url = shown(&receiver.url);
        receiver.smtp = if receiver.smtp.is_empty() { String::new() } else { shown(&receiver.smtp) };
    }
    alerts.all.retain(|_, alert| alert.ended.is_zero());
    alerts
}
