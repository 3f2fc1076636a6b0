//! Attaching one task to its networks: its record, addresses and ports, and the check that the kernel has all of it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use swarm_sys::error::chain;
use swarm_types::id::TaskId;
use swarm_types::task::STANDALONE;
use swarm_worker_executor::ExecError;
use swarm_worker_network_plan::kernel::Place;
use swarm_worker_network_plan::node_network::{self, bind, is_on};
use swarm_worker_network_plan::planner::LocalTask;
use swarm_worker_network_plan::port::{self, Holder, PortKey};

use super::Engine;
use crate::port_reservation::any_free;

impl Engine {
    /// Accepts a task for attachment. Conflicts of addresses and ports are reported before anything is created.
    pub(super) fn begin(&mut self, mut task: LocalTask) -> Result<(), ExecError> {
        if let Some(known) = self.tasks.get(&task.id) {
            // A daemon that died during the attachment repeats it, and the task keeps its addresses and ports.
            task.clone_from(known);
        } else {
            self.give_own(&mut task)?;
            bind(&mut task, &self.own.all());
            self.free_addresses(&task)?;
            self.give_addresses(&mut task)?;
            self.give_ports(&mut task)?;
        }
        self.keep(task)
    }

    /// Stores a task's attachments for the next pass and the next daemon.
    pub(super) fn keep(&mut self, task: LocalTask) -> Result<(), ExecError> {
        let kept = self.records.keep(&task);
        kept.map_err(|e| ExecError::Temporary(format!("save the task's network state: {e}")))?;
        self.put_task(task);
        Ok(())
    }

    pub(super) fn put_task(&mut self, task: LocalTask) {
        Arc::make_mut(&mut self.tasks).insert(task.id, Arc::new(task));
        self.tasks_out.send_replace(Arc::clone(&self.tasks));
    }

    pub(super) fn free_addresses(&self, task: &LocalTask) -> Result<(), ExecError> {
        for wanted in &task.attachments {
            for other in self.tasks.values() {
                let same = other.attachments.iter().filter(|a| a.network == wanted.network);
                let both = same.flat_map(|a| &a.addrs).find(|addr| wanted.addrs.contains(addr));
                if let Some(addr) = both {
                    let network = self.name(wanted.network);
                    return Err(ExecError::Fatal(format!(
                        "attach to network {network}: address {addr} is in use by task {}",
                        self.task_name(other.id)
                    )));
                }
            }
        }
        Ok(())
    }

    /// Assigns host-mode ports: a requested port must be free, and a port without a number gets a free one.
    pub(super) fn give_ports(&self, task: &mut LocalTask) -> Result<(), ExecError> {
        let others = self.with_own(port::published(&self.set, &self.tasks));
        let is_container = is_on(task);
        // Internal networks open no ports.
        let is_closed = is_container && !node_network::publishes(task, &self.own.all());
        let mut chosen = BTreeSet::new();
        for port in &mut task.ports {
            if port.published == 0 {
                let free = (0..64).find_map(|_| {
                    let number = any_free(port.protocol).ok()?;
                    let key = PortKey { protocol: port.protocol, port: number, host_ip: None };
                    (!others.contains_key(&key) && !chosen.contains(&key)).then_some(number)
                });
                let none = || ExecError::Temporary("no free port on this node".into());
                port.published = free.ok_or_else(none)?;
            } else if !is_closed && let Some(key) = PortKey::of(port) {
                self.may_publish(&key, &others, is_container)?;
            }
            chosen.extend(PortKey::of(port));
        }
        Ok(())
    }

    /// Checks the ports of a container that opens them only now, on another network than its first one.
    pub(super) fn may_open_ports(&self, task: &LocalTask) -> Result<(), ExecError> {
        let others = self.with_own(port::published(&self.set, &self.tasks));
        let mut keys = task.ports.iter().filter_map(PortKey::of);
        keys.try_for_each(|key| self.may_publish(&key, &others, true))
    }

    /// Checks that neither a container nor another program of this node has the port. Clients of Docker's API look for
    /// `port is already allocated` in the first case, and for `address already in use` in the second.
    fn may_publish(
        &self,
        key: &PortKey,
        others: &BTreeMap<PortKey, Holder>,
        is_container: bool,
    ) -> Result<(), ExecError> {
        // A new task of a service takes over the port of an old one.
        let is_taken =
            others.get(key).is_some_and(|holder| is_container || holder.service.as_str() == STANDALONE);
        let is_same_number = |other: &PortKey| (other.protocol, other.port) == (key.protocol, key.port);
        let addr = SocketAddr::new(key.host_ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), key.port);
        let why = match self.holds.is_free(key) {
            Ok(()) if !is_taken => return Ok(()),
            Err(e) if e.kind() == io::ErrorKind::AddrNotAvailable => {
                "the node does not have this address".into()
            }
            Err(e) if e.kind() != io::ErrorKind::AddrInUse => e.to_string(),
            Err(_) if !others.keys().any(is_same_number) => {
                format!("listen on {addr}: address already in use by another program on this node")
            }
            Ok(()) | Err(_) => format!("Bind for {addr} failed: port is already allocated"),
        };
        Err(ExecError::Fatal(format!("publish port {key} on this node: {why}")))
    }

    pub(super) fn drop_tasks(&mut self, gone: &[TaskId]) {
        if gone.iter().any(|id| self.tasks.contains_key(id)) {
            let tasks = Arc::make_mut(&mut self.tasks);
            gone.iter().for_each(|id| drop(tasks.remove(id)));
            self.tasks_out.send_replace(Arc::clone(&self.tasks));
        }
    }

    /// Removes the records of those tasks that are no longer attached.
    pub(super) fn forget(&self, gone: &[TaskId]) -> Result<(), ExecError> {
        let gone = gone.iter().filter(|id| !self.tasks.contains_key(id));
        let mut gone = gone;
        let forgotten = gone.try_for_each(|id| self.records.forget(*id));
        forgotten.map_err(|e| ExecError::Temporary(format!("remove the task's network state: {e}")))
    }

    /// True if the task must wait because one of its networks is missing in the set. The set that started the
    /// task may have been followed by one without the network, because a previous task had just left it. The
    /// next set contains it again.
    pub(super) fn is_early(&self, id: TaskId) -> bool {
        // Nothing is created before the first set shows whether this node is in a cluster.
        if !self.has_set && self.tasks.get(&id).is_some_and(|task| is_on(task)) {
            return true;
        }
        let missing = self.unknown.keys().any(|(task, _)| *task == id);
        missing && self.tasks.contains_key(&id) && !self.overdue().any(|(task, _)| *task == id)
    }

    /// Checks that the kernel has everything that the plan contains for the task's namespace.
    pub(super) async fn is_attached(&self, id: TaskId) -> Result<(), ExecError> {
        let fail = |why: String| Err(ExecError::Fatal(format!("attach to networks: {why}")));
        if let Some((_, network)) = self.overdue().find(|(task, _)| *task == id) {
            let network = network.short();
            let why = format!("this node has not received the task's network {network} from a manager yet");
            return Err(ExecError::Temporary(why));
        }
        if let Some(broken) = &self.broken {
            return fail(broken.text.clone());
        }
        let place = self.tasks.get(&id).map_or(Place::Task(id), |task| task.place());
        match self.kernel.check(Some(place)).await {
            Ok(differences) => match differences.first() {
                None => Ok(()),
                Some(first) => {
                    let problems = self.kernel.problems().borrow().clone();
                    let subject = place.to_string();
                    let cause = problems.iter().find(|problem| problem.subject == subject);
                    let why =
                        cause.map_or_else(|| format!("{}: {}", first.what, first.how), |p| p.text.clone());
                    fail(why)
                }
            },
            Err(e) => fail(chain(&e)),
        }
    }
}
