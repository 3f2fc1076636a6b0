//! [`Pauses`]: which messages are sent next. A message that fails again and again holds up no other one.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_manager_core::control::alert::Message;
use swarm_types::alert::AlertKey;
use tokio::time::Instant;

use super::refusal::Setback;

/// First and longest pause between two attempts.
const FIRST_PAUSE: Duration = Duration::from_secs(15);
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

/// Address and mail server: a receiver is tried at once after one of them was corrected.
pub(super) type Address = (String, String);

/// Identity of a message: its alert, and true if that is over.
type Id = (AlertKey, bool);

/// Time of the next attempt, and the last pause.
#[derive(Debug, Clone, Copy)]
struct Pause {
    next: Instant,
    length: Duration,
}

impl Pause {
    /// Returns the pause after a failure. It doubles with each one that follows.
    fn after(last: Option<&Pause>, now: Instant) -> Pause {
        let length = last.map_or(FIRST_PAUSE, |last| (last.length * 2).min(LONGEST_PAUSE));
        Pause { next: now + length, length }
    }
}

/// Pauses of receivers that do not answer, and of messages that were not taken.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    receivers: BTreeMap<Address, Pause>,
    messages: BTreeMap<(Address, Id), Pause>,
}

/// Returns the address of the receiver of a message.
fn address(message: &Message) -> Address {
    (message.receiver.url.clone(), message.receiver.smtp.clone())
}

fn id(message: &Message) -> (Address, Id) {
    (address(message), (message.key.clone(), !message.alert.ended.is_zero()))
}

impl Pauses {
    /// Returns the messages that are due, by receiver. New ones come first, and do not wait for a receiver that did not answer:
    /// it may have failed because of an earlier message. `unsent`: all messages.
    pub(super) fn due(&mut self, unsent: Vec<Message>, now: Instant) -> BTreeMap<Address, Vec<Message>> {
        let known: Vec<_> = unsent.iter().map(id).collect();
        self.messages.retain(|id, _| known.contains(id));
        self.receivers.retain(|address, _| known.iter().any(|(own, _)| own == address));
        let mut due = BTreeMap::<Address, Vec<Message>>::new();
        for message in unsent {
            let address = address(&message);
            let is_over = |pause: Option<&Pause>| pause.is_none_or(|pause| pause.next <= now);
            let last = self.messages.get(&id(&message));
            if last.is_none() || (is_over(last) && is_over(self.receivers.get(&address))) {
                due.entry(address).or_default().push(message);
            }
        }
        let length = |message: &Message| self.messages.get(&id(message)).map(|pause| pause.length);
        due.values_mut().for_each(|messages| messages.sort_by_key(length));
        due
    }

    /// Records the result of an attempt.
    pub(super) fn note(&mut self, message: &Message, failed: Option<Setback>, now: Instant) {
        let (address, id) = (address(message), id(message));
        match failed {
            None | Some(Setback::Refused) => {
                self.messages.remove(&id);
                self.receivers.remove(&address);
            }
            Some(setback) => {
                self.messages.insert(id.clone(), Pause::after(self.messages.get(&id), now));
                if setback == Setback::Away {
                    self.receivers.insert(address.clone(), Pause::after(self.receivers.get(&address), now));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::alert::{Alert, AlertKind, Receiver};

    use super::*;

    fn message(name: &str) -> Message {
        let key = AlertKey { kind: AlertKind::NodeDown, subject: name.into() };
        let receiver = Receiver { url: "http://x".into(), ..Receiver::default() };
        Message { key, alert: Alert::default(), to: "ops".into(), receiver }
    }

    fn names(due: BTreeMap<Address, Vec<Message>>) -> String {
        due.into_values().flatten().map(|message| message.key.subject).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_message_that_is_not_taken_holds_up_no_other() {
        let (mut pauses, start) = (Pauses::default(), Instant::now());
        let all = || vec![message("a"), message("b")];
        assert_eq!(names(pauses.due(all(), start)), "a b");
        pauses.note(&message("a"), Some(Setback::Later), start);
        assert_eq!(names(pauses.due(all(), start)), "b");
        assert_eq!(names(pauses.due(all(), start + FIRST_PAUSE)), "b a", "the new one first");
        // One that the receiver answers with silence.
        pauses.note(&message("a"), Some(Setback::Away), start);
        assert_eq!(names(pauses.due(all(), start)), "b");
        pauses.note(&message("b"), None, start);
        assert_eq!(names(pauses.due(vec![message("a")], start + FIRST_PAUSE)), "", "its pause grows");
        assert_eq!(names(pauses.due(vec![message("a")], start + FIRST_PAUSE * 2)), "a");
    }

    #[test]
    fn a_receiver_that_is_down_is_tried_less_and_less() {
        let (mut pauses, start) = (Pauses::default(), Instant::now());
        let (mut now, mut attempts) = (start, 0);
        while now < start + LONGEST_PAUSE * 12 {
            if let Some(first) = pauses.due(vec![message("a"), message("b")], now).values().flatten().next() {
                pauses.note(first, Some(Setback::Away), now);
                attempts += 1;
            }
            now += FIRST_PAUSE;
        }
        assert!((12..=24).contains(&attempts), "{attempts} attempts in two hours");
        let corrected = Receiver { url: "http://y".into(), ..Receiver::default() };
        let moved = Message { receiver: corrected, ..message("a") };
        assert_eq!(names(pauses.due(vec![moved], now)), "a", "another address is tried at once");
    }
}
