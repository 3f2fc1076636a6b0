//! Alerts: the leader measures the nodes, lets core decide, stores the result, and sends the messages. A manager without a
//! leader reports that itself.

mod delivery;
mod ending;
mod failed_loop;
mod heartbeat;
mod mail;
mod measure;
mod message;
pub(crate) mod outage;
mod pauses;
mod refusal;

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::control::alert;
use swarm_manager_core::monitoring::alert::Watcher;
use swarm_manager_core::store::View;
use swarm_types::alert::MessageFormat;
use swarm_types::id::NodeId;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::shared::Shared;
use delivery::{Failure, deliver, send_all};
use measure::{Machines, measure};
pub(crate) use measure::{known, served};
use message::Text;
use pauses::Pauses;

/// Time between two looks at the cluster.
const PERIOD: Duration = Duration::from_secs(15);

/// Watches the cluster until `stop`. Stopping does not wait for a slow node or receiver.
pub(crate) async fn run(shared: Arc<Shared>, stop: CancellationToken) {
    let all = async {
        tokio::join!(
            watch(&shared),
            outage::follow(&shared),
            outage::report(&shared),
            heartbeat::run(&shared),
            failed_loop::run(&shared)
        )
    };
    stop.run_until_cancelled(Box::pin(all)).await;
}

/// Checks the conditions of alerts whenever this manager leads. Never returns.
async fn watch(shared: &Arc<Shared>) {
    let (mut watcher, mut pauses, mut machines) = Default::default();
    let mut leads = false;
    loop {
        tokio::time::sleep(PERIOD).await;
        let led = std::mem::replace(&mut leads, shared.raft.status().is_leader());
        // A new leader waits for a period: the one before it may be sending its last message.
        if !leads || !led {
            (watcher, pauses, machines) = Default::default();
            swarm_sys::lock(&shared.calming_alerts).clear();
            continue;
        }
        look(shared, &mut watcher, &mut pauses, &mut machines).await;
    }
}

async fn look(shared: &Arc<Shared>, watcher: &mut Watcher, pauses: &mut Pauses, machines: &mut Machines) {
    let measured = measure(shared, machines).await;
    let (view, now, mut moved) = (shared.state.view(), shared.now(), std::mem::take(watcher));
    // The remedies in new alerts try all nodes, which must not hold up the calls and sessions on this thread.
    let looking = tokio::task::spawn_blocking(move || {
        let changes = moved.look(&view, &measured, now);
        (moved, changes)
    });
    let changes = match looking.await {
        Ok((returned, changes)) => {
            *swarm_sys::lock(&shared.calming_alerts) = returned.calming();
            *watcher = returned;
            changes
        }
        Err(e) => {
            tracing::error!(error = %e, "alert conditions were not checked");
            return;
        }
    };
    if !changes.is_empty()
        && let Err(e) = shared.write(|draft, _| alert::note(draft, &changes)).await
    {
        let error = e.message();
        if shared.is_change_of_leader(&e) {
            tracing::info!(error, "alerts were not stored: the next leader will detect them again");
        } else {
            tracing::warn!(error, "alerts cannot be stored yet, will retry");
        }
        return;
    }
    for (key, (name, text)) in &changes.begun {
        tracing::info!(alert = key.kind.as_str(), subject = name, text, "alert firing");
    }
    send_all(shared, pauses).await;
}

/// Sends a test message to one receiver, or to all. Returns the error of each, empty if there was none.
pub(crate) async fn test(shared: &Shared, name: &str) -> Result<Vec<(String, String)>, Status> {
    let view = shared.state.view();
    let receivers = view.cluster().map(|cluster| cluster.alerts.receivers.clone()).unwrap_or_default();
    let chosen: Vec<_> = receivers.iter().filter(|(own, _)| name.is_empty() || *own == name).collect();
    if chosen.is_empty() {
        let text = match name {
            "" => "there is no receiver: add one with `swarmctl alert send-to`".to_owned(),
            name => format!("receiver {name} not found"),
        };
        return Err(Status::not_found(text));
    }
    let text = Text::test(&view, shared.node, shared.now());
    let sent = chosen.iter().map(|(name, receiver)| async {
        if receiver.format == MessageFormat::Heartbeat {
            let error = heartbeat::send(&receiver.url).await.err().map(|refusal| refusal.why);
            return ((*name).clone(), error.unwrap_or_default());
        }
        let error = match deliver(receiver, &text, ready(true)).await {
            Ok(()) => String::new(),
            Err(Failure::NotTaken { refusal, .. }) => refusal.why,
            Err(Failure::Unmarked) => "the message was not sent".to_owned(),
        };
        ((*name).clone(), error)
    });
    let sent = join_all(sent).await;
    let known = view.cluster().map(|cluster| cluster.alerts.troubles.clone()).unwrap_or_default();
    for (name, _) in sent.iter().filter(|(name, error)| error.is_empty() && known.contains_key(name)) {
        shared.write(|draft, _| alert::delivered(draft, name, true)).await?;
    }
    Ok(sent)
}

/// Returns the name of the cluster and that of a node, for messages.
fn place(view: &View, node: NodeId) -> (String, String) {
    let cluster = view.cluster().map(|cluster| cluster.spec.annotations.name.clone()).unwrap_or_default();
    (cluster, view.node_name(&node))
}
