//! Handles a message: answers it from the networks, forwards it to the host's resolvers, or drops it.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use arc_swap::ArcSwap;
use hickory_proto::op::ResponseCode;
use swarm_sys::lock;

use crate::forward::Forwarder;
use crate::listener::{Listener, Settings};
use crate::message::{Parsed, Request, Transport};
use crate::shuffle::Shuffle;
use crate::views::{Answer, Asker, OwnResolvers, Views};

/// Atomic counters behind [`Counters`](crate::Counters).
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) answered: AtomicU64,
    pub(crate) forwarded: AtomicU64,
    pub(crate) refused: AtomicU64,
    pub(crate) flooded: AtomicU64,
    pub(crate) malformed: AtomicU64,
    pub(crate) unsent: AtomicU64,
    pub(crate) connections_refused: AtomicU64,
}

/// Answers the messages of all listeners, over UDP and TCP.
#[derive(Debug)]
pub(crate) struct Handler {
    pub(crate) settings: Settings,
    pub(crate) tally: Tally,
    pub(crate) forwarder: Arc<Forwarder>,
    pub(crate) world: Arc<ArcSwap<Views>>,
    pub(crate) resolvers: ArcSwap<OwnResolvers>,
    pub(crate) floods: Mutex<HashMap<(Listener, IpAddr), Instant>>,
}

/// Action that follows a message.
pub(crate) enum Step {
    Send(Vec<u8>),
    Forward(Box<Request>),
    Nothing,
}

impl Handler {
    /// Handles a message that came from `source` to a socket of `listener`.
    pub(crate) fn handle(
        &self,
        listener: Listener,
        source: IpAddr,
        bytes: &[u8],
        transport: Transport,
        shuffle: &mut Shuffle,
    ) -> Step {
        let mut request = match Parsed::new(bytes, transport) {
            Parsed::Request(request) => request,
            Parsed::Error(bytes) => {
                count(&self.tally.malformed);
                return Step::Send(bytes);
            }
            Parsed::Drop => {
                count(&self.tally.malformed);
                return Step::Nothing;
            }
        };
        let asker = Asker { listener, source, most: request.most_records() };
        let world = self.world.load();
        let links = match listener {
            Listener::Task(task) => self.resolvers.load().get(&task).map(|own| Arc::clone(&own.links)),
            Listener::Network(_) => None,
        };
        let mut answer = world.ask(asker, &links.unwrap_or_default(), &request.query, shuffle);
        if answer == Answer::Forward {
            let task = world.task_at(listener, source);
            let own = task.and_then(|task| self.resolvers.load().get(&task).cloned()).unwrap_or_default();
            let domains = if own.domains.is_empty() { self.forwarder.domains() } else { own.domains };
            if world.is_ours_in(asker, &request.query, &domains) {
                answer = Answer::NoName;
            }
            request.resolvers = own.servers;
        }
        if let Some(bytes) = request.answer(answer) {
            count(&self.tally.answered);
            return Step::Send(bytes);
        }
        count(&self.tally.forwarded);
        match self.forwarder.known(&request, Instant::now()) {
            Some(bytes) => Step::Send(bytes),
            None => Step::Forward(request),
        }
    }

    /// Returns the future answer of the host's resolvers; as an error, SERVFAIL if too many queries are pending.
    pub(crate) fn forward(
        self: &Arc<Self>,
        source: IpAddr,
        request: Box<Request>,
    ) -> Result<impl Future<Output = Vec<u8>> + Send + 'static, Vec<u8>> {
        let Some(permit) = self.forwarder.admit(source) else {
            count(&self.tally.refused);
            return Err(request.error(ResponseCode::ServFail));
        };
        let forwarder = self.forwarder.clone();
        Ok(async move { forwarder.resolve(&request, &permit).await })
    }

    /// Records the time at which a source exceeded its query rate, for [`Server::problems`](crate::Server::problems).
    pub(crate) fn note_flood(&self, listener: Listener, source: IpAddr, now: Instant) {
        let mut floods = lock(&self.floods);
        // Many forged source addresses count as one flood.
        if floods.len() < 16 || floods.contains_key(&(listener, source)) {
            floods.insert((listener, source), now);
        }
    }
}

/// Adds one to a counter.
pub(crate) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

#[cfg(test)]
mod tests;
