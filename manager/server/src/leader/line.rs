//! Channel to the leader's driver.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use swarm_manager_core::leader::Input;
use swarm_manager_core::node::dispatcher::Overload;
use swarm_types::id::{NodeId, SessionId};
use swarm_types::time::Timestamp;
use tokio::sync::{mpsc, watch};

use crate::call::leadership::Target;

/// Channel to the leader's driver, for the gRPC services.
pub(crate) struct LeaderLine {
    /// The last heartbeat of each node that the driver has not processed yet.
    heartbeats: Mutex<BTreeMap<NodeId, (SessionId, Timestamp)>>,
    inputs: Mutex<Option<mpsc::UnboundedSender<Input>>>,
    /// The term in which this manager leads, while its driver runs.
    leading: watch::Sender<Option<u64>>,
    /// Names of the core's control loops that have panicked.
    failed_loops: Mutex<Vec<String>>,
    /// Names of the leader's other loops that have panicked.
    panicked: Mutex<BTreeSet<&'static str>>,
    overload: Mutex<Option<Overload>>,
}

impl Default for LeaderLine {
    fn default() -> Self {
        LeaderLine {
            heartbeats: Mutex::default(),
            inputs: Mutex::new(None),
            leading: watch::channel(None).0,
            failed_loops: Mutex::default(),
            panicked: Mutex::default(),
            overload: Mutex::default(),
        }
    }
}

impl LeaderLine {
    /// Passes an input to the driver; does nothing if this manager does not lead.
    pub(crate) fn send(&self, input: Input) {
        if let Some(inputs) = self.inputs.lock().expect("no code panics while it holds the line").as_ref() {
            // A driver that is about to end needs no input.
            let _ended = inputs.send(input);
        }
    }

    /// Records a heartbeat of a node. It does not wait until the driver has processed other inputs.
    pub(crate) fn record_heartbeat(&self, node: NodeId, session: SessionId, at: Timestamp) {
        self.heartbeats
            .lock()
            .expect("no code panics while it notes a heartbeat")
            .insert(node, (session, at));
    }

    /// Returns the heartbeats since the last call.
    pub(super) fn take_heartbeats(&self) -> impl Iterator<Item = (NodeId, SessionId, Timestamp)> + use<> {
        let mut heartbeats = self.heartbeats.lock().expect("no code panics while it notes a heartbeat");
        std::mem::take(&mut *heartbeats).into_iter().map(|(node, (session, at))| (node, session, at))
    }

    /// Returns the names of the control loops that have panicked; none if all of them run.
    pub(crate) fn failed_loops(&self) -> Option<Vec<String>> {
        let mut names = swarm_sys::lock(&self.failed_loops).clone();
        names.extend(swarm_sys::lock(&self.panicked).iter().map(|name| (*name).to_owned()));
        Some(names).filter(|names| !names.is_empty())
    }

    pub(super) fn set_panicked(&self, name: &'static str, has_panicked: bool) {
        let mut names = swarm_sys::lock(&self.panicked);
        if has_panicked {
            names.insert(name);
        } else {
            names.remove(name);
        }
    }

    pub(super) fn set_failed_loops(&self, names: Vec<String>) {
        *swarm_sys::lock(&self.failed_loops) = names;
    }

    /// Returns the signs of an overload that the core has seen.
    pub(crate) fn overload(&self) -> Option<Overload> {
        *swarm_sys::lock(&self.overload)
    }

    /// Stores the signs of an overload, and returns the previous ones.
    pub(super) fn set_overload(&self, overload: Option<Overload>) -> Option<Overload> {
        std::mem::replace(&mut swarm_sys::lock(&self.overload), overload)
    }

    /// Returns the term in which this manager leads, if its driver runs.
    pub(crate) fn term(&self) -> Option<u64> {
        *self.leading.borrow()
    }

    /// Waits until the driver of a newly elected manager runs.
    pub(crate) async fn ready(&self, patience: Duration) -> Target {
        let mut leading = self.leading.subscribe();
        match tokio::time::timeout(patience, leading.wait_for(Option::is_some)).await {
            Ok(Ok(_)) => Target::Here,
            Ok(Err(_)) | Err(_) => {
                Target::Nowhere("this manager was elected but cannot take over as leader".into())
            }
        }
    }

    /// Returns when this manager no longer leads, or leads in another term.
    pub(crate) fn over(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut leading = self.leading.subscribe();
        let term = *leading.borrow();
        // An error means that the manager has ended.
        async move { drop(leading.wait_for(|now| *now != term).await) }
    }

    pub(super) fn open(&self, term: u64) -> mpsc::UnboundedReceiver<Input> {
        drop(self.take_heartbeats());
        let (sender, inputs) = mpsc::unbounded_channel();
        *self.inputs.lock().expect("no code panics while it holds the line") = Some(sender);
        self.leading.send_replace(Some(term));
        inputs
    }

    pub(super) fn close(&self) {
        self.leading.send_replace(None);
        self.set_failed_loops(Vec::new());
        self.set_overload(None);
        swarm_sys::lock(&self.panicked).clear();
        *self.inputs.lock().expect("no code panics while it holds the line") = None;
    }
}
