//! Networks that take their subnets and options from a network config of this node (`--config-from`).

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use swarm_types::id::NetworkId;
use swarm_types::network::NetworkConfig;
use swarm_worker_executor::ExecError;
use swarm_worker_network_plan::planner::LocalTask;

use super::Engine;
use crate::config;

impl Engine {
    /// Stores a network config under this name, or removes it if `settings` is `None`.
    pub(super) fn configure(&mut self, name: &str, settings: Option<NetworkConfig>) -> Result<(), ExecError> {
        let taken = |network: &NetworkId| {
            let entry = self.set.networks.get(network);
            entry.is_some_and(|entry| entry.network.config_from == name)
        };
        let users = self.tasks.values().filter(|task| task.attachments.iter().any(|a| taken(&a.network)));
        let known = self.configs.all().contains_key(name);
        // The first task by name, so that the error is the same each time.
        if let Some(task) = users.map(|task| self.task_name(task.id)).min().filter(|_| known) {
            return Err(ExecError::Fatal(format!("network config {name} is in use by task {task}")));
        }
        let done = match settings {
            Some(_) if known => {
                return Err(ExecError::Fatal(format!("network config {name} already exists on this node")));
            }
            Some(settings) => self.configs.put(name, settings),
            None if !known => {
                return Err(ExecError::Fatal(format!("this node has no network config {name}")));
            }
            None => self.configs.remove(name),
        };
        done.map_err(|e| ExecError::Temporary(format!("save network config {name}: {e}")))?;
        self.take_set(Arc::clone(&self.received_set));
        Ok(())
    }

    /// Assigns the task's addresses on such networks. Managers cannot do it, because they do not know the subnets.
    pub(super) fn give_addresses(&mut self, task: &mut LocalTask) -> Result<(), ExecError> {
        for attachment in task.attachments.iter_mut().filter(|a| a.addrs.is_empty()) {
            let id = attachment.network;
            let Some(network) = self.set.networks.get(&id).map(|entry| &entry.network) else { continue };
            let (name, from) = (&network.name, &network.config_from);
            if from.is_empty() {
                continue;
            }
            let settings = self.configs.all().get(from).ok_or_else(|| {
                ExecError::Fatal(format!("attach to network {name}: this node has no network config {from}"))
            })?;
            // Several networks may use this config: they then share its subnets.
            let same = |other: &NetworkId| {
                self.set.networks.get(other).is_some_and(|entry| entry.network.config_from == *from)
            };
            let places = self.tasks.values().flat_map(|task| &task.attachments).filter(|a| same(&a.network));
            let taken: BTreeSet<IpAddr> = places.flat_map(|a| a.addrs.iter().copied()).collect();
            let last = self.given.get(&id).cloned().unwrap_or_default();
            attachment.addrs = config::free(settings, &taken, &last).map_err(|subnet| {
                ExecError::Fatal(format!(
                    "attach to network {name}: no free address in {subnet} on this node"
                ))
            })?;
            self.given.insert(id, attachment.addrs.clone());
        }
        Ok(())
    }
}
