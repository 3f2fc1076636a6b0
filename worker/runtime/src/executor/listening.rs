//! Reads the ports on which a task listens, and waits for them as [`swarm_worker_core::serving`] decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use swarm_sys::listener::Transport;
use swarm_sys::lock;
use swarm_types::id::TaskId;
use swarm_types::network::endpoint::Protocol;
use swarm_types::task::Task;
use swarm_types::task::listening::{Listening, MOST_KEPT};
use swarm_types::text::port::exposed;
use swarm_worker_core::serving::{ContainerPort, Entrances, OpenPorts, Verdict, pause_while_starting};
use swarm_worker_executor::ExecError;
use tokio::time::Instant;

use super::RuntimeExecutor;
use super::socket_table::{SocketTable, thread_of};

/// Reasons why starting tasks do not count as running yet.
#[derive(Default)]
pub(super) struct ClosedPorts(Mutex<BTreeMap<TaskId, String>>);

impl ClosedPorts {
    pub(super) fn obstacle(&self, task: TaskId) -> Option<String> {
        lock(&self.0).get(&task).cloned()
    }

    pub(super) fn forget(&self, task: TaskId) {
        lock(&self.0).remove(&task);
    }
}

impl RuntimeExecutor {
    /// Waits until a task on a network counts as running, and returns its ports; none if it has ended.
    ///
    /// # Errors
    /// If it has not listened in time. It is stopped then.
    pub(super) async fn until_serves(&self, task: &Task, pid: u32) -> Result<Option<Listening>, ExecError> {
        let began = Instant::now();
        let Some(mut sockets) = SocketTable::of(pid) else { return Ok(None) };
        let exposed = self.exposed_ports(task.id.as_str());
        while thread_of(pid).is_some() {
            // A user may correct a port meanwhile.
            let entrances = Entrances::of(task, &self.networks.service.received_set(), exposed.clone());
            let (open, age) = (open_ports(&mut sockets), began.elapsed());
            match entrances.verdict(task, &open, age) {
                Verdict::Runs => return Ok(Some(entrances.listening(&open))),
                Verdict::Waits(why) => lock(&self.closed_ports.0).extend(why.map(|why| (task.id, why))),
                Verdict::Fails(why) => {
                    self.shutdown_with(task.id, None, None).await?;
                    return Err(ExecError::Fatal(why));
                }
            }
            tokio::time::sleep(pause_while_starting(age)).await;
        }
        Ok(None)
    }

    pub(super) fn listening(&self, task: &Task) -> Option<Listening> {
        // Without a network, the ports only decide when the health check of a successor counts.
        let has_use = !task.attachments.is_empty() || self.health.check(task.id).is_some();
        let pid = self.running_pid(task.id).filter(|_| has_use)?;
        Some(self.entrances(task).listening(&open_ports(&mut SocketTable::of(pid)?)))
    }

    /// True if an early health check of the task may count.
    pub(super) fn is_reachable(&self, task: &Task) -> bool {
        let sockets = self.running_pid(task.id).and_then(SocketTable::of);
        self.entrances(task)
            .is_reachable(task, &sockets.map(|mut sockets| open_ports(&mut sockets)).unwrap_or_default())
    }

    fn entrances(&self, task: &Task) -> Entrances {
        Entrances::of(task, &self.networks.service.received_set(), self.exposed_ports(task.id.as_str()))
    }

    /// Returns the TCP ports that the image of a container exposes.
    pub(super) fn exposed(&self, id: &str) -> Vec<u16> {
        let tcp = self.exposed_ports(id).into_iter().filter(|port| port.protocol == Protocol::Tcp);
        tcp.map(|port| port.number).collect()
    }

    fn exposed_ports(&self, id: &str) -> BTreeSet<ContainerPort> {
        let image = self.images.store.leased(id);
        let texts = image.iter().flat_map(|image| &image.config.exposed_ports);
        let ranges = Vec::from_iter(texts.filter_map(|text| exposed(text).ok()));
        let of = |protocol| {
            let numbers =
                ranges.iter().filter(move |(_, of)| *of == protocol).flat_map(|(range, _)| range.clone());
            numbers.take(MOST_KEPT).map(move |number| ContainerPort { protocol, number })
        };
        of(Protocol::Tcp).chain(of(Protocol::Udp)).collect()
    }
}

fn open_ports(sockets: &mut SocketTable) -> OpenPorts {
    let udp = sockets.open_ports(Transport::Udp).into_iter();
    let udp = udp.map(|number| ContainerPort { protocol: Protocol::Udp, number });
    sockets.open_ports(Transport::Tcp).into_iter().map(ContainerPort::tcp).chain(udp).collect()
}
