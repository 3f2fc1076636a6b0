//! Sends messages about alerts, each once, also if the leader dies meanwhile.
//!
//! A receiver gets a message up to its last byte. Then the message is marked as sent in the store, and its end follows. If the
//! leader dies before the mark, the receiver has no complete message, and the next leader sends it. After the mark, only the
//! last byte can be lost.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::control::alert::{self, Message};
use swarm_sys::lock;
use swarm_types::alert::Receiver;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::ending::Ending;
use super::message::Text;
use super::pauses::Pauses;
use super::refusal::{Refusal, Setback};
use super::{mail, message};
use crate::shared::Shared;

/// Time limit for a connection to a receiver, and for its answer.
const CONNECTION_LIMIT: Duration = Duration::from_secs(10);
const ANSWER_LIMIT: Duration = Duration::from_secs(20);
/// Time in which one receiver gets messages before the cluster is looked at again.
const TURN: Duration = Duration::from_secs(10);

/// Sends the messages that are due: to all receivers at the same time, to each of them one after the other.
pub(super) async fn send_all(shared: &Arc<Shared>, pauses: &mut Pauses) {
    let unsent = alert::unsent(&shared.state.view(), shared.now());
    let due = pauses.due(unsent, Instant::now());
    let marks = Marks { shared: Arc::clone(shared), waiting: Mutex::default(), turn: Default::default() };
    let sent = due.into_values().map(|messages| send(&marks, messages));
    for (message, failed) in join_all(sent).await.into_iter().flatten() {
        pauses.note(&message, failed, Instant::now());
    }
}

/// Sends messages to one receiver. Returns the result of each attempt.
async fn send(marks: &Marks, messages: Vec<Message>) -> Vec<(Message, Option<Setback>)> {
    let (end, mut results) = (Instant::now() + TURN, Vec::new());
    for message in messages {
        let shared = &marks.shared;
        let text = Text::of(&shared.state.view(), shared.node, &message, shared.now());
        let failed = match deliver(&message.receiver, &text, marks.put(&message)).await {
            Ok(()) => {
                delivered(shared, &message.to).await;
                None
            }
            Err(Failure::Unmarked) => {
                tracing::info!("alert notification was not sent: another manager may be the leader");
                return results;
            }
            Err(Failure::NotTaken { refusal, is_marked }) => {
                not_taken(shared, &message, &refusal, is_marked).await;
                Some(refusal.setback)
            }
        };
        results.push((message, failed));
        if failed == Some(Setback::Away) || Instant::now() >= end {
            break;
        }
    }
    results
}

/// Forgets the trouble of a receiver that has taken a message.
async fn delivered(shared: &Shared, to: &str) {
    if alert::has_trouble(&shared.state.view(), to) {
        // If this fails, the next message does it.
        let _later = shared.write(|draft, _| alert::delivered(draft, to, false)).await;
    }
}

/// Logs and stores that a receiver has not taken a message.
async fn not_taken(shared: &Shared, message: &Message, refusal: &Refusal, is_marked: bool) {
    let (receiver, error) = (&message.to, &refusal.why);
    let is_final = refusal.setback == Setback::Refused;
    if is_final {
        tracing::warn!(receiver, error, "alert notification was rejected and will not be retried");
    } else {
        tracing::warn!(receiver, error, "alert notification cannot be sent, will retry");
    }
    let store = shared.write(|draft, _| alert::not_taken(draft, message, error, is_final, is_marked));
    // If this fails, this manager is no longer the leader: a marked message is lost, and the alert stays in the list.
    let _lost = store.await;
}

/// Reason why a message was not sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// The message could not be marked as sent.
    Unmarked,
    /// The receiver has not taken it.
    NotTaken {
        refusal: Refusal,
        /// True if the message was marked as sent.
        is_marked: bool,
    },
}

/// Sends a message. `mark` is called when only its end is left, and resolves to false if that must not be sent.
pub(super) async fn deliver(
    receiver: &Receiver,
    text: &Text,
    mark: impl Future<Output = bool>,
) -> Result<(), Failure> {
    let (ending, reached, allow) = Ending::new();
    let sending = async {
        match receiver.url.strip_prefix("mailto:") {
            Some(to) => mail::send(&receiver.smtp, to, text, ending).await,
            None => message::post(receiver, text, ending).await,
        }
    };
    tokio::pin!(sending);
    let late = || Err(Refusal::from("timed out waiting for a response".to_owned()));
    let failed = |is_marked| move |refusal| Failure::NotTaken { refusal, is_marked };
    let beginning = async {
        tokio::select! {
            Ok(()) = reached => None,
            answer = &mut sending => Some(answer),
        }
    };
    // An answer before the end of the message is a refusal, or of a receiver that does not read all of it.
    let early = timeout(CONNECTION_LIMIT, beginning).await.unwrap_or_else(|_| Some(late()));
    if let Some(answer) = &early {
        answer.clone().map_err(failed(false))?;
    }
    if !mark.await {
        return Err(Failure::Unmarked);
    }
    if early.is_some() {
        return Ok(());
    }
    // Fails if the connection has ended; the answer is an error then.
    let _gone = allow.send(());
    timeout(ANSWER_LIMIT, sending).await.unwrap_or_else(|_| late()).map_err(failed(true))
}

/// Marks messages as sent. All that wait for it are marked by one write, because each replaces the cluster's object.
struct Marks {
    shared: Arc<Shared>,
    waiting: Mutex<Vec<(Message, oneshot::Sender<bool>)>>,
    turn: tokio::sync::Mutex<()>,
}

impl Marks {
    /// Returns false if the message was marked already, or cannot be.
    async fn put(&self, message: &Message) -> bool {
        let (answer, marked) = oneshot::channel();
        lock(&self.waiting).push((message.clone(), answer));
        let turn = self.turn.lock().await;
        let waiting = std::mem::take(&mut *lock(&self.waiting));
        if !waiting.is_empty() {
            let (messages, answers): (Vec<Message>, Vec<_>) = waiting.into_iter().unzip();
            for (answer, marked) in answers.into_iter().zip(self.write(&messages).await) {
                // Fails if the sender does not wait any more.
                let _gone = answer.send(marked);
            }
        }
        drop(turn);
        marked.await.unwrap_or(false)
    }

    async fn write(&self, messages: &[Message]) -> Vec<bool> {
        if let Ok(marked) = self.shared.write(|draft, _| alert::mark(draft, messages, true)).await {
            return marked;
        }
        // A manager that has just lost the lead may have written it all the same. The next leader sends nothing in its first
        // seconds, so the mark is this one.
        let is_known = self.shared.barrier().await.is_ok();
        let view = self.shared.state.view();
        messages.iter().map(|message| is_known && alert::is_sent(&view, message)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use swarm_types::alert::MessageFormat;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(20);

    async fn receiver() -> (TcpListener, Receiver) {
        swarm_sys::tls::install_provider();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/hook", listener.local_addr().unwrap());
        (listener, Receiver { format: MessageFormat::Json, url, smtp: String::new() })
    }

    /// Reads until the JSON object is whole, or the connection ends.
    async fn read(stream: &mut TcpStream, text: &mut String) -> bool {
        let mut part = [0; 4096];
        while !text.ends_with('}') {
            let count = stream.read(&mut part).await.unwrap_or(0);
            if count == 0 {
                return false;
            }
            text.push_str(std::str::from_utf8(&part[..count]).unwrap());
        }
        true
    }

    #[tokio::test]
    async fn a_receiver_gets_the_end_of_a_message_after_its_mark() {
        let (listener, receiver) = receiver().await;
        let (allow, allowed) = oneshot::channel();
        let text = Text::default();
        let sending = deliver(&receiver, &text, async { allowed.await.unwrap() });
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut got = String::new();
            let incomplete = timeout(Duration::from_millis(200), read(&mut stream, &mut got)).await;
            assert!(incomplete.is_err(), "complete before it was marked: {got}");
            assert!(got.ends_with("\"over\":false"), "not all but the last byte: {got}");
            allow.send(true).unwrap();
            assert!(read(&mut stream, &mut got).await);
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
            got
        };
        let (sent, got) = timeout(PATIENCE, async { tokio::join!(sending, server) }).await.unwrap();
        sent.unwrap();
        let (head, body) = got.split_once("\r\n\r\n").unwrap();
        assert!(head.to_lowercase().contains(&format!("content-length: {}", body.len())), "{got}");
    }

    #[tokio::test]
    async fn a_message_without_a_mark_stays_incomplete() {
        let (listener, receiver) = receiver().await;
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut got = String::new();
            assert!(!read(&mut stream, &mut got).await, "{got}");
        };
        let text = Text::default();
        let both = async { tokio::join!(deliver(&receiver, &text, ready(false)), server) };
        let (sent, ()) = timeout(PATIENCE, both).await.unwrap();
        assert_eq!(sent, Err(Failure::Unmarked));
    }

    #[tokio::test]
    async fn a_message_is_unmarked_if_its_receiver_refuses_it() {
        let (listener, receiver) = receiver().await;
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert!(read(&mut stream, &mut String::new()).await);
            stream.write_all(b"HTTP/1.1 503 Busy\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        };
        let text = Text::default();
        let both = async { tokio::join!(deliver(&receiver, &text, ready(true)), server) };
        let (sent, ()) = timeout(PATIENCE, both).await.unwrap();
        let why = "the receiver responded with 503 Service Unavailable".to_owned();
        let refusal = Refusal { why, setback: Setback::Later };
        assert_eq!(sent, Err(Failure::NotTaken { refusal, is_marked: true }));
        drop(listener);
        let gone = deliver(&receiver, &text, async { panic!("marked without a connection") }).await;
        let Err(Failure::NotTaken { refusal, is_marked: false }) = gone else { panic!("{gone:?}") };
        assert_eq!(refusal.setback, Setback::Away);
    }
}
