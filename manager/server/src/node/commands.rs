//! Commands to nodes: sent over the session of a node's agent, whose answers are returned to the caller. Only the
//! leader has them; a new leader starts without any.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use swarm_proto::v1;
use swarm_types::id::NodeId;
use tokio::sync::mpsc;

/// Answer of a node to a command.
#[derive(Debug)]
pub enum Answer {
    /// Result of a command.
    Report(v1::ReportCommandRequest),
    /// Log lines.
    Logs(v1::PublishLogsRequest),
}

/// Most answers that wait for a slow reader; beyond that the agent has to wait.
const WINDOW: usize = 64;

/// Sends commands to nodes and returns their answers.
#[derive(Clone, Default)]
pub struct CommandHub {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    next_id: u64,
    nodes: BTreeMap<NodeId, Session>,
    running: BTreeMap<String, Waiting>,
}

struct Session {
    sender: mpsc::UnboundedSender<v1::SessionMessage>,
    answers_calls: bool,
}

struct Waiting {
    node: NodeId,
    answers: mpsc::Sender<Answer>,
}

/// Error: the node has no session, so no command can be sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("node {0} is not connected")]
pub struct NotConnected(pub NodeId);

/// A running command. Dropping it stops the command on its node.
pub struct Running {
    id: String,
    hub: CommandHub,
    answers: mpsc::Receiver<Answer>,
}

impl CommandHub {
    /// Registers `sender` as the way to send commands to `node`. `answers_calls`: as in `SessionRequest`.
    pub fn connect(
        &self,
        node: NodeId,
        sender: mpsc::UnboundedSender<v1::SessionMessage>,
        answers_calls: bool,
    ) {
        let mut inner = self.lock();
        inner.forget_commands_of(node);
        inner.nodes.insert(node, Session { sender, answers_calls });
    }

    /// True if `node` answers all calls of `NodeApi`; false if it is of a release that has commands for some of them.
    ///
    /// # Errors
    /// If the node is not connected.
    pub fn answers_calls(&self, node: NodeId) -> Result<bool, NotConnected> {
        self.lock().nodes.get(&node).map(|session| session.answers_calls).ok_or(NotConnected(node))
    }

    /// Removes the session of `node`, unless a newer one has replaced it.
    pub fn disconnect(&self, node: NodeId, session: &mpsc::UnboundedSender<v1::SessionMessage>) {
        let mut inner = self.lock();
        if inner.nodes.get(&node).is_some_and(|s| s.sender.same_channel(session)) {
            inner.nodes.remove(&node);
            inner.forget_commands_of(node);
        }
    }

    /// Removes all sessions and commands, because this manager no longer leads.
    pub fn clear(&self) {
        let mut inner = self.lock();
        inner.nodes.clear();
        inner.running.clear();
    }

    /// Sends `command` to `node`.
    ///
    /// # Errors
    /// If the node is not connected.
    pub fn run(&self, node: NodeId, command: v1::command::Command) -> Result<Running, NotConnected> {
        let mut inner = self.lock();
        inner.next_id += 1;
        let id = format!("c{}", inner.next_id);
        let (answers, receiver) = mpsc::channel(WINDOW);
        let message = v1::Command { id: id.clone(), command: Some(command) };
        inner.send(node, message)?;
        inner.running.insert(id.clone(), Waiting { node, answers });
        Ok(Running { id, hub: self.clone(), answers: receiver })
    }

    /// Returns the channel for the answers of `node` to command `id`; `None` if the caller no longer waits.
    pub fn answers(&self, node: NodeId, id: &str) -> Option<mpsc::Sender<Answer>> {
        let inner = self.lock();
        inner.running.get(id).filter(|w| w.node == node).map(|w| w.answers.clone())
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("no code panics while it holds the hub")
    }
}

impl Inner {
    fn send(&self, node: NodeId, command: v1::Command) -> Result<(), NotConnected> {
        let message = v1::SessionMessage { message: Some(v1::session_message::Message::Command(command)) };
        let session = self.nodes.get(&node).ok_or(NotConnected(node))?;
        session.sender.send(message).map_err(|_| NotConnected(node))
    }

    /// Removes the commands of a node; their readers get the end of the answers.
    fn forget_commands_of(&mut self, node: NodeId) {
        self.running.retain(|_, waiting| waiting.node != node);
    }
}

impl Running {
    /// Returns the id of the command.
    pub fn id(&self) -> &str {
        &self.id
    }
    /// Returns the next answer; `None` if the node has disconnected.
    pub async fn next(&mut self) -> Option<Answer> {
        self.answers.recv().await
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let mut inner = self.hub.lock();
        if let Some(waiting) = inner.running.remove(&self.id) {
            let cancel = v1::command::Command::Cancel(self.id.clone());
            // If the node has disconnected, there is nothing to stop.
            let _gone = inner.send(waiting.node, v1::Command { id: self.id.clone(), command: Some(cancel) });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list() -> v1::command::Command {
        v1::command::Command::ListImages(v1::ListNodeImages {})
    }

    #[tokio::test]
    async fn answers_reach_the_caller_and_only_from_that_node() {
        let hub = CommandHub::default();
        let (session, mut messages) = mpsc::unbounded_channel();
        hub.connect("n".into(), session, true);
        let mut running = hub.run("n".into(), list()).unwrap();
        let id = match messages.recv().await.unwrap().message {
            Some(v1::session_message::Message::Command(c)) => c.id,
            other => panic!("{other:?}"),
        };
        assert!(hub.answers("other".into(), &id).is_none());
        let report = v1::ReportCommandRequest { done: true, ..Default::default() };
        hub.answers("n".into(), &id).unwrap().send(Answer::Report(report)).await.unwrap();
        assert!(matches!(running.next().await, Some(Answer::Report(r)) if r.done));
        drop(running);
        assert!(hub.answers("n".into(), &id).is_none());
        assert!(messages.recv().await.is_some(), "the node is told to stop");
    }

    #[tokio::test]
    async fn a_lost_node_ends_its_commands() {
        let hub = CommandHub::default();
        assert_eq!(hub.run("n".into(), list()).err(), Some(NotConnected("n".into())));
        let (session, _messages) = mpsc::unbounded_channel();
        hub.connect("n".into(), session.clone(), true);
        let mut running = hub.run("n".into(), list()).unwrap();
        hub.disconnect("n".into(), &session);
        assert!(running.next().await.is_none());
    }
}
