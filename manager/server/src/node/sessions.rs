//! The sessions of agents with this manager, while it leads.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use swarm_manager_core::node::dispatcher::duplicate::Duplicates;
use swarm_proto::v1;
use swarm_types::id::{NodeId, SessionId};
use tokio::sync::mpsc;
use tokio::time::Instant;
use v1::session_message::Message;

/// Channel to one agent.
pub(crate) type SessionSender = mpsc::UnboundedSender<v1::SessionMessage>;

/// The open sessions, and what is known about nodes since this manager leads.
#[derive(Default)]
pub(crate) struct Sessions {
    by_node: Mutex<BTreeMap<NodeId, (SessionId, SessionSender)>>,
    /// Nodes that have had a session since this manager leads, with the start of the last one.
    registered: Mutex<BTreeMap<NodeId, Instant>>,
    /// Nodes that were refused a session, with the reason.
    refused: Mutex<BTreeMap<NodeId, String>>,
    duplicates: Mutex<Duplicates>,
}

impl Sessions {
    pub(crate) fn open(&self, node: NodeId, session: SessionId, sender: SessionSender) {
        self.registered.lock().expect("no code panics while it holds the nodes").insert(node, Instant::now());
        self.refused.lock().expect("no code panics while it holds the reasons").remove(&node);
        if let Some((_, old)) = self.lock().insert(node, (session, sender)) {
            send(&old, Message::Close("the node has registered again".into()));
        }
    }

    /// True if the node has registered since this manager leads.
    pub(crate) fn has_registered(&self, node: &NodeId) -> bool {
        self.registered.lock().expect("no code panics while it holds the nodes").contains_key(node)
    }

    /// Returns the time since the node last registered; zero if it has not since this manager leads.
    pub(crate) fn connected_for(&self, node: &NodeId) -> Duration {
        let registered = self.registered.lock().expect("no code panics while it holds the nodes");
        registered.get(node).map_or(Duration::ZERO, Instant::elapsed)
    }

    /// Records that a node was refused a session. True if the reason is a new one.
    pub(crate) fn refuse(&self, node: NodeId, why: &str) -> bool {
        let mut refused = self.refused.lock().expect("no code panics while it holds the reasons");
        refused.insert(node, why.to_owned()).as_deref() != Some(why)
    }

    /// Returns the reason why a node was refused a session, if it was.
    pub(crate) fn refusal(&self, node: &NodeId) -> Option<String> {
        self.refused.lock().expect("no code panics while it holds the reasons").get(node).cloned()
    }

    pub(crate) fn duplicates(&self) -> MutexGuard<'_, Duplicates> {
        self.duplicates.lock().expect("no code panics while it holds the agents")
    }

    pub(crate) fn count(&self) -> usize {
        self.lock().len()
    }

    pub(crate) fn is_connected(&self, node: &NodeId) -> bool {
        self.lock().contains_key(node)
    }

    pub(crate) fn is_current(&self, node: &NodeId, session: &SessionId) -> bool {
        self.lock().get(node).is_some_and(|(s, _)| s == session)
    }

    pub(crate) fn end(&self, node: &NodeId, session: &SessionId) {
        let mut sessions = self.lock();
        if sessions.get(node).is_some_and(|(s, _)| s == session) {
            sessions.remove(node);
        }
    }

    /// Sends a message to a node, if it still has this session.
    pub(crate) fn send(&self, node: &NodeId, session: &SessionId, message: Message) {
        if let Some((_, sender)) = self.lock().get(node).filter(|(s, _)| s == session) {
            send(sender, message);
        }
    }

    /// Sends a message to every node.
    pub(crate) fn send_to_all(&self, message: impl Fn(&NodeId) -> Message) {
        for (node, (_, sender)) in self.lock().iter() {
            send(sender, message(node));
        }
    }

    /// Sends a message to a node, whatever its session.
    pub(crate) fn send_to_node(&self, node: &NodeId, message: Message) {
        if let Some((_, sender)) = self.lock().get(node) {
            send(sender, message);
        }
    }

    /// Ends the session with a node and sends it the reason.
    pub(crate) fn close(&self, node: &NodeId, session: &SessionId, why: String) {
        self.send(node, session, Message::Close(why));
        self.end(node, session);
    }

    /// Ends all sessions, because this manager no longer leads.
    pub(crate) fn close_all(&self, why: &str) {
        self.registered.lock().expect("no code panics while it holds the nodes").clear();
        self.refused.lock().expect("no code panics while it holds the reasons").clear();
        *self.duplicates() = Duplicates::default();
        for (_, sender) in std::mem::take(&mut *self.lock()).into_values() {
            send(&sender, Message::Close(why.into()));
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, (SessionId, SessionSender)>> {
        self.by_node.lock().expect("no code panics while it holds the sessions")
    }
}

/// Sends a message. An error is ignored: the end of the receiver's stream is handled elsewhere.
pub(crate) fn send(sender: &SessionSender, message: Message) {
    let _gone = sender.send(v1::SessionMessage { message: Some(message) });
}
