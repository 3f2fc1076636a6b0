//! Commands to nodes, which are sent over the sessions of their agents. Only the leader has them; a new leader starts without
//! any.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use swarm_proto::v1;
use swarm_types::id::NodeId;
use tokio::sync::{mpsc, oneshot};

type Session = mpsc::UnboundedSender<v1::SessionMessage>;

/// Sends commands to nodes, and tells when they end.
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

struct Waiting {
    node: NodeId,
    /// Dropped when the command ends.
    _runs: oneshot::Sender<()>,
}

/// Error: the node has no session, so no command can be sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("node {0} is not connected")]
pub struct NotConnected(pub NodeId);

/// A running command. Dropping it stops the command on its node.
pub struct Running {
    id: String,
    hub: CommandHub,
    ended: oneshot::Receiver<()>,
}

impl CommandHub {
    /// Registers `session` as the way to send commands to `node`.
    pub fn connect(&self, node: NodeId, session: Session) {
        let mut inner = self.lock();
        inner.forget_commands_of(node);
        inner.nodes.insert(node, session);
    }

    /// Checks that `node` has a session.
    ///
    /// # Errors
    /// If it has none.
    pub fn check_connected(&self, node: NodeId) -> Result<(), NotConnected> {
        self.lock().nodes.contains_key(&node).ok_or(NotConnected(node))
    }

    /// Removes the session of `node`, unless a newer one has replaced it.
    pub fn disconnect(&self, node: NodeId, session: &Session) {
        let mut inner = self.lock();
        if inner.nodes.get(&node).is_some_and(|s| s.same_channel(session)) {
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
        let (runs, ended) = oneshot::channel();
        let message = v1::Command { id: id.clone(), command: Some(command) };
        inner.send(node, message)?;
        inner.running.insert(id.clone(), Waiting { node, _runs: runs });
        Ok(Running { id, hub: self.clone(), ended })
    }

    /// Notes that `node` has ended its command `id`.
    pub fn end(&self, node: NodeId, id: &str) {
        let mut inner = self.lock();
        if inner.running.get(id).is_some_and(|waiting| waiting.node == node) {
            inner.running.remove(id);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("no code panics while it holds the hub")
    }
}

impl Inner {
    fn send(&self, node: NodeId, command: v1::Command) -> Result<(), NotConnected> {
        let message = v1::SessionMessage { message: Some(v1::session_message::Message::Command(command)) };
        let session = self.nodes.get(&node).ok_or(NotConnected(node))?;
        session.send(message).map_err(|_| NotConnected(node))
    }

    /// Ends the commands of a node.
    fn forget_commands_of(&mut self, node: NodeId) {
        self.running.retain(|_, waiting| waiting.node != node);
    }
}

impl Running {
    /// Returns the id of the command.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Waits until the node has ended the command, or has disconnected.
    pub async fn ended(&mut self) {
        let _closed = (&mut self.ended).await;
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
    use futures::FutureExt;

    use super::*;

    const OPEN: v1::command::Command = v1::command::Command::OpenCalls(v1::OpenCalls {});

    #[test]
    fn only_its_node_ends_a_command() {
        let hub = CommandHub::default();
        let (session, _messages) = mpsc::unbounded_channel();
        hub.connect("n".into(), session);
        let mut running = hub.run("n".into(), OPEN).unwrap();
        hub.end("other".into(), running.id());
        assert_eq!(running.ended().now_or_never(), None);
        hub.end("n".into(), running.id());
        assert_eq!(running.ended().now_or_never(), Some(()));
    }

    #[test]
    fn a_dropped_command_is_cancelled() {
        let hub = CommandHub::default();
        let (session, mut messages) = mpsc::unbounded_channel();
        hub.connect("n".into(), session);
        drop(hub.run("n".into(), OPEN).unwrap());
        let sent = std::iter::from_fn(|| match messages.try_recv().ok()?.message? {
            v1::session_message::Message::Command(command) => command.command,
            other => panic!("{other:?}"),
        });
        assert_eq!(Vec::from_iter(sent), [OPEN, v1::command::Command::Cancel("c1".into())]);
    }

    #[test]
    fn a_lost_node_ends_its_commands() {
        let hub = CommandHub::default();
        assert_eq!(hub.run("n".into(), OPEN).err(), Some(NotConnected("n".into())));
        let (session, _messages) = mpsc::unbounded_channel();
        hub.connect("n".into(), session.clone());
        let mut running = hub.run("n".into(), OPEN).unwrap();
        hub.disconnect("n".into(), &session);
        assert_eq!(running.ended().now_or_never(), Some(()));
    }
}
