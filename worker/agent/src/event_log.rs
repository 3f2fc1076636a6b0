//! [`EventLog`]: the events of this node's containers, networks and images, for clients such as `docker events`.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use swarm_sys::lock;
use swarm_types::container::health::HealthState;
use swarm_types::network::Network;
use swarm_types::time::{Clock, Timestamp};
use swarm_worker_executor::image::ImageEvent;
use tokio::sync::broadcast;

use crate::standalone::Container;

/// Size of the buffer of events. A slower reader loses the oldest ones.
const KEPT: usize = 1024;
/// Number of past events that clients can request, as in Docker.
pub(crate) const PAST: usize = 256;

/// Change of a container, a network or an image.
#[derive(Debug, Clone)]
pub struct Event {
    /// Time of the change.
    pub at: Timestamp,
    /// Docker's name for the event.
    pub action: &'static str,
    /// Object that changed.
    pub subject: Subject,
}

/// Object of an event.
#[derive(Debug, Clone)]
pub enum Subject {
    /// A container, in its state after the change.
    Container(Box<Container>),
    /// A container, and the number of the signal that it gets.
    Signal(Box<Container>, i32),
    /// A network.
    Network {
        /// The network itself.
        network: Arc<Network>,
        /// Container that was connected or disconnected; empty for other events.
        container_id: String,
    },
    /// An image of this node, or one of its names.
    Image(ImageEvent),
}

/// Sends events to their subscribers, and keeps the last ones.
pub struct EventLog {
    clock: Arc<dyn Clock>,
    subscribers: broadcast::Sender<Event>,
    /// The last events, the oldest first.
    past: Mutex<VecDeque<Event>>,
}

impl EventLog {
    /// Returns an empty log.
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(EventLog { clock, subscribers: broadcast::Sender::new(KEPT), past: Mutex::default() })
    }

    /// Returns the events that happen from now on.
    pub fn subscribe(&self) -> broadcast::Receiver<Event> {
        self.subscribers.subscribe()
    }

    /// Returns the events since a time that are still known, and those that happen from now on. None is missing between
    /// them.
    pub fn since(&self, since: Timestamp) -> (Vec<Event>, broadcast::Receiver<Event>) {
        let past = lock(&self.past);
        (past.iter().filter(|event| event.at >= since).cloned().collect(), self.subscribe())
    }

    pub(crate) fn send(&self, action: &'static str, subject: Subject) {
        let event = Event { at: self.clock.now(), action, subject };
        let mut past = lock(&self.past);
        if past.len() >= PAST {
            past.pop_front();
        }
        past.push_back(event.clone());
        let _no_subscriber = self.subscribers.send(event);
    }
}

/// Returns Docker's name of the event for a new health state.
pub(crate) fn health_event(state: HealthState) -> &'static str {
    match state {
        HealthState::Starting => "health_status: starting",
        HealthState::Healthy => "health_status: healthy",
        HealthState::Unhealthy => "health_status: unhealthy",
    }
}
