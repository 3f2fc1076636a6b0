//! Containers of this node that are not tasks, but are connected to networks of the cluster.
//!
//! The node lists them in its description, and managers return their addresses in the network set. So no
//! message is necessary when a container ends or a node dies: a container that is no longer listed loses its
//! address.

use std::path::{Path, PathBuf};

use ipnet::IpNet;
use swarm_types::id::{NetworkId, TaskId};
use swarm_types::network::Attachment;
use swarm_types::standalone::{StandalonePlace, StandaloneRequest};
use swarm_worker_executor::{Connect, Connected, ExecError};
use swarm_worker_network_kernel::addresses;
use swarm_worker_network_plan::address;
use swarm_worker_network_plan::kernel::Place;
use swarm_worker_network_plan::node_network::is_on;
use swarm_worker_network_plan::planner::LocalTask;
use tracing::{info, warn};

use super::{Done, Engine};
use crate::standalone::{Standalone, identity};

/// Network namespace of the daemon itself.
const OWN: &str = "/proc/thread-self/ns/net";

impl Engine {
    /// Begins to connect a container to a network. `done` gets the answer when the container has its device.
    pub(super) fn connect(&mut self, container: Connect, done: Done<Connected>) {
        match self.add_request(container) {
            Ok(id) => drop(self.connecting.insert(id, done)),
            // The caller may have stopped waiting.
            Err(e) => drop(done.send(Err(e))),
        }
    }

    fn add_request(&mut self, container: Connect) -> Result<TaskId, ExecError> {
        let Connect { network, name, namespace, addrs, aliases } = container;
        let look = |path: &Path| {
            identity(path)
                .map_err(|e| ExecError::Fatal(format!("inspect the namespace {}: {e}", path.display())))
        };
        let namespace = seen_by_all(namespace);
        if look(&namespace)? == look(Path::new(OWN))? {
            return Err(ExecError::Fatal(format!(
                "{name} uses the host network and cannot join another network"
            )));
        }
        let id = TaskId::new(self.ids.next_id());
        let request = StandaloneRequest { id, name, network, addrs, aliases };
        self.standalone.add(Standalone { request, namespace });
        Ok(id)
    }

    /// Applies the addresses and refusals that managers sent for this node's containers.
    pub(super) fn take_places(&mut self) {
        let Some(own) = self.set.own.clone() else {
            // The node has left the cluster: its containers lose the networks and keep running.
            let all: Vec<TaskId> = self.standalone.iter().map(|(id, _)| *id).collect();
            if !all.is_empty() {
                info!(
                    containers = all.len(),
                    "node left the cluster, its containers lost the networks of the cluster"
                );
            }
            for done in std::mem::take(&mut self.connecting).into_values() {
                // The caller may have stopped waiting.
                drop(done.send(Err(ExecError::Fatal("this node is no longer part of a swarm".into()))));
            }
            return self.part(&all);
        };
        for (id, place) in &own.standalone {
            // A container that has ended is no longer known here. The next description reports that to managers.
            let Some(container) = self.standalone.get(id).cloned() else { continue };
            if !place.refused.is_empty() {
                self.refuse(id, ExecError::Fatal(place.refused.clone()));
            } else if !self.tasks.contains_key(id)
                && let Err(e) = self.take_in(*id, &container, place)
            {
                self.refuse(id, e);
            }
        }
    }

    /// Adds the container to the tasks that the next pass attaches.
    fn take_in(
        &mut self,
        id: TaskId,
        container: &Standalone,
        place: &StandalonePlace,
    ) -> Result<(), ExecError> {
        let fail = |e: std::io::Error| {
            let (name, namespace) = (&container.request.name, container.namespace.display());
            ExecError::Fatal(format!("use the network namespace of {name}, {namespace}: {e}"))
        };
        let own = identity(&container.namespace).map_err(fail)?;
        let on_it = |task: &LocalTask| task.attachments.iter().any(|a| a.network == place.network);
        let same = |other: &Standalone| identity(&other.namespace).is_ok_and(|other| other == own);
        let twice = self.standalone.iter().find(|(other, standalone)| {
            **other != id && same(standalone) && self.tasks.get(other).is_some_and(|task| on_it(task))
        });
        if let Some((_, other)) = twice {
            let (name, network) = (&other.request.name, self.name(place.network));
            return Err(ExecError::Fatal(format!(
                "the container is already connected to network {network} as {name}"
            )));
        }
        if self.connecting.contains_key(&id) {
            self.must_not_hide(container, place.network).map_err(ExecError::Fatal)?;
        }
        let kernel = Place::Standalone(id);
        let held = self.held(kernel);
        let host = identity(Path::new(OWN)).map_err(fail)?;
        if own == host || held.is_some_and(|held| held.0 == own.0 && held != own) {
            // The process has ended, and another one has its pid.
            return Err(ExecError::Fatal(format!("container {} has exited", container.request.name)));
        }
        if held != Some(own) {
            self.kernel.adopt(kernel, &container.namespace).map_err(fail)?;
        }
        let addrs = place.addrs.clone();
        let attachments = vec![Attachment { network: place.network, addrs, ..Attachment::default() }];
        self.put_task(LocalTask { id, attachments, standalone: true, ..LocalTask::default() });
        Ok(())
    }

    /// Checks that the network's subnets do not overlap those that the container already has. Otherwise the
    /// container would lose access to what it reaches there, even after it has left the network.
    fn must_not_hide(&self, container: &Standalone, network: NetworkId) -> Result<(), String> {
        let name = &container.request.name;
        // A namespace that cannot be entered causes an error later, when the device is created.
        let there = addresses(&container.namespace).unwrap_or_default();
        let subnets = self.set.networks.get(&network).map(|entry| entry.network.subnets.clone());
        let subnets = subnets.unwrap_or_default();
        let same = |net: &IpNet| subnets.iter().any(|(ours, _)| ours.contains(net) || net.contains(ours));
        let others = there.iter().filter(|(device, _)| !device.starts_with(address::STANDALONE));
        match others.into_iter().find(|(_, net)| same(net)) {
            Some((device, net)) => Err(format!(
                "{name} has {} on its device {device}, and network {} has the same subnet: create a network \
                 with a different --subnet for it",
                net.trunc(),
                self.name(network)
            )),
            None => Ok(()),
        }
    }

    /// Disconnects a container that cannot be or stay on its network. The reason goes to the waiting caller,
    /// else to the log.
    fn refuse(&mut self, id: &TaskId, why: ExecError) {
        let name = self.standalone.get(id).map(|one| one.request.name.clone()).unwrap_or_default();
        match self.connecting.remove(id) {
            // The caller may have stopped waiting.
            Some(done) => drop(done.send(Err(why))),
            None => warn!(container.name = name, error = %why, "container disconnected from its network"),
        }
        self.part(&[*id]);
    }

    /// Forgets these containers, so that the next pass removes them from their networks.
    pub(super) fn part(&mut self, ids: &[TaskId]) {
        for id in ids {
            self.standalone.remove(id);
            if let Some(done) = self.connecting.remove(id) {
                // The caller may have stopped waiting.
                drop(
                    done.send(Err(ExecError::Fatal("the container was disconnected in the meantime".into()))),
                );
            }
        }
        self.drop_tasks(ids);
    }

    /// Answers the callers whose containers are connected now.
    pub(super) async fn answer_connected(&mut self) {
        let ready = |id: &&TaskId| self.tasks.contains_key(*id) && !self.is_early(**id);
        let ready: Vec<TaskId> = self.connecting.keys().filter(ready).copied().collect();
        for id in ready {
            match self.connected(id).await {
                Ok(connected) => {
                    info!(container.id = %id, network.id = %connected.network, "container connected");
                    let done = self.connecting.remove(&id);
                    if done.is_some_and(|done| done.send(Ok(connected)).is_err()) {
                        // The caller has stopped waiting, so the connection is undone.
                        self.part(&[id]);
                        self.pass().await;
                    }
                }
                Err(e) => {
                    self.refuse(&id, e);
                    self.pass().await;
                }
            }
        }
    }

    async fn connected(&self, id: TaskId) -> Result<Connected, ExecError> {
        self.is_attached(id).await?;
        let kept = self.standalone.keep(&id);
        kept.map_err(|e| ExecError::Temporary(format!("save the container's network state: {e}")))?;
        let task = self.tasks.get(&id).and_then(|task| task.attachments.first());
        let entry = task.and_then(|place| Some((place, self.set.networks.get(&place.network)?)));
        let (place, entry) =
            entry.ok_or_else(|| ExecError::Temporary("the network was just removed".into()))?;
        Ok(Connected {
            id,
            network: place.network,
            addrs: place.addrs.clone(),
            device: address::standalone(place.network, entry.network.vni),
            resolvers: entry.network.subnets.iter().map(|(_, gateway)| *gateway).collect(),
        })
    }

    /// Disconnects a container from a network, or from all networks if `network` is empty.
    pub(super) fn disconnect(&mut self, network: &str, container: &str) -> Result<(), ExecError> {
        let is_network = |id: TaskId, requested: &str| {
            let on = self.tasks.get(&id).and_then(|task| task.attachments.first());
            let meant = |on: &Attachment| self.name(on.network) == network || on.network.as_str() == network;
            network.is_empty() || requested == network || on.is_some_and(meant)
        };
        // A container can be named by the pid of its process, as for connecting it.
        let number = Some(container).filter(|c| !c.is_empty() && c.bytes().all(|b| b.is_ascii_digit()));
        let process = number.and_then(|n| identity(&Path::new("/proc").join(n).join("ns/net")).ok());
        let is_meant = |(id, one): &(&TaskId, &Standalone)| {
            let named = one.request.name == container || (!container.is_empty() && id.as_str() == container);
            let named = named || (process.is_some() && identity(&one.namespace).ok() == process);
            named && is_network(**id, &one.request.network)
        };
        let found: Vec<TaskId> = self.standalone.iter().filter(is_meant).map(|(id, _)| *id).collect();
        if found.is_empty() {
            let network =
                if network.is_empty() { "any network".into() } else { format!("network {network}") };
            return Err(ExecError::Fatal(format!(
                "no container {container} on this node is connected to {network}"
            )));
        }
        self.part(&found);
        Ok(())
    }

    /// Returns the identity of the namespace that the kernel driver has for `place`.
    pub(super) fn held(&self, place: Place) -> Option<(u64, u64)> {
        self.kernel.path(place).and_then(|path| identity(&path).ok())
    }

    /// Disconnects an ended container that a user started on this node from the cluster's networks.
    pub(super) fn part_with(&mut self, id: TaskId) {
        if !self.tasks.get(&id).is_some_and(|task| is_on(task)) {
            return;
        }
        let own = self.held(Place::Task(id));
        // The process has ended, and so has the `/proc` file by which it was connected. The driver still has
        // the namespace.
        let is_its = |id: &TaskId, one: &Standalone| {
            self.held(Place::Standalone(*id)) == own || identity(&one.namespace).ok() == own
        };
        let same = self.standalone.iter().filter(|(id, one)| own.is_some() && is_its(id, one));
        let same: Vec<TaskId> = same.map(|(id, _)| *id).collect();
        self.part(&same);
    }

    /// Disconnects containers that have ended and those whose caller stopped waiting. True if there were any.
    pub(super) fn part_with_ended(&mut self) -> bool {
        let given_up = self.connecting.iter().filter(|(_, done)| done.is_closed()).map(|(id, _)| *id);
        let given_up: Vec<TaskId> = given_up.collect();
        self.part(&given_up);
        let has_ended = |(id, one): &(&TaskId, &Standalone)| {
            let held = self.held(Place::Standalone(**id));
            let is = identity(&one.namespace).ok();
            self.tasks.contains_key(*id) && (is.is_none() || held != is)
        };
        let ended: Vec<TaskId> = self.standalone.iter().filter(has_ended).map(|(id, _)| *id).collect();
        ended.iter().for_each(|id| info!(container.id = %id, "container exited, removed from its network"));
        self.part(&ended);
        !ended.is_empty() || !given_up.is_empty()
    }
}

/// Returns a path by which the daemon can open the namespace. If the file was created after the daemon started
/// (`ip netns add`), it may be mounted only for PID 1, and not in the daemon's own mount namespace.
fn seen_by_all(namespace: PathBuf) -> PathBuf {
    let kind = |path: &Path| identity(path).ok().map(|(device, _)| device);
    let there = Path::new("/proc/1/root").join(namespace.strip_prefix("/").unwrap_or(&namespace));
    let own = kind(Path::new(OWN));
    if kind(&namespace) != own && kind(&there) == own { there } else { namespace }
}
