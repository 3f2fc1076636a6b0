//! Informs the managers that a node has left, if its daemon ended before it could do so.
//!
//! Otherwise the managers would report the node as down some seconds later, with a warning.

use std::sync::Arc;

use swarm_types::id::{IdSource, Seed};
use swarm_worker_executor::Executor;
use tokio::sync::{mpsc, watch};

use crate::agent::Settings;
use crate::dial::Dialer;
use crate::managers::Managers;
use crate::session::{Event, Order, Session, SessionError};

/// Number of attempts: the first manager, the leader that it names, and two more in case the named one is not
/// the leader.
const TRIES: usize = 4;

/// Registers the node and sends the managers a goodbye. Does not list or start any task. The caller sets the timeout.
///
/// # Errors
/// Returns the last error if no manager accepted the goodbye.
pub async fn say_goodbye(
    settings: Settings,
    dialer: Arc<dyn Dialer>,
    executor: Arc<dyn Executor>,
    seed: Seed,
) -> Result<(), String> {
    let mut dice = IdSource::new(seed);
    let mut managers =
        Managers::load(settings.state_dir.join("managers"), settings.managers.clone(), &mut dice);
    let mut failure = "no manager is known".to_owned();
    for _ in 0..TRIES {
        let Some(addr) = managers.pick() else { break };
        let others = managers.others(&addr);
        let (events, events_out) = mpsc::channel(16);
        let (orders_in, orders) = mpsc::channel(1);
        let session = Session {
            patient_until: watch::channel(tokio::time::Instant::now()).1,
            is_shutting_down: false,
            is_large: false,
            instance: (seed.0, false),
            dialer: Arc::clone(&dialer),
            executor: Arc::clone(&executor),
            states: Arc::default(),
            extension: watch::Sender::default(),
            layers: None,
            containers: None,
            addr,
            others,
            events,
            orders,
        };
        match run(session, events_out, &orders_in).await {
            Ok(()) => return Ok(()),
            Err(e) => {
                failure = e.to_string();
                if let Some(leader) = e.leader() {
                    managers.named_leader(leader.to_owned());
                }
            }
        }
    }
    Err(failure)
}

async fn run(
    session: Session,
    mut events: mpsc::Receiver<Event>,
    orders: &mpsc::Sender<Order>,
) -> Result<(), SessionError> {
    let session = session.run();
    tokio::pin!(session);
    loop {
        tokio::select! {
            error = &mut session => return Err(error),
            Some(event) = events.recv() => match event {
                Event::Connected { .. } => {
                    let taken = orders.try_send(Order::Goodbye);
                    taken.expect("a new channel has room for its first order");
                }
                Event::SaidGoodbye => return Ok(()),
                Event::Cluster(_)
                | Event::Assigned(..)
                | Event::Networks(..)
                | Event::Reported(_)
                | Event::NetworksReported => {}
            },
        }
    }
}
