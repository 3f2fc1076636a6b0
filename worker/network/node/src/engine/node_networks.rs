//! The networks that this node has alone: their subnets, the addresses and names of their containers, and their part of the
//! plan.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ipnet::IpNet;
use swarm_types::id::{NetworkId, TaskId};
use swarm_types::meta::Meta;
use swarm_types::network::endpoint::Listener;
use swarm_types::network::node_network::{bridge, is_of_node, new_id};
use swarm_types::network::set::NetworkSet;
use swarm_types::network::site::{SiteKind, SitePrefix};
use swarm_types::network::{Attachment, AttachmentSpec, Network, NetworkSpec};
use swarm_types::time::Timestamp;
use swarm_types::valid::PREDEFINED;
use swarm_worker_executor::ExecError;
use swarm_worker_executor::Refusal;
use swarm_worker_network_kernel::provide_docker_user;
use swarm_worker_network_plan::address::Version;
use swarm_worker_network_plan::kernel::Place;
use swarm_worker_network_plan::node_bridge::{self, ICC, MASQUERADE};
use swarm_worker_network_plan::node_network::{DEVICE, HOST_ADDRESS};
use swarm_worker_network_plan::node_subnet::{self, IPV4, Unfit};
use swarm_worker_network_plan::planner::LocalTask;
use swarm_worker_network_plan::port::{Holder, PortKey};
use swarm_worker_network_plan::{node_names, node_network};

use super::command::{OwnCommand, Waiting};
use super::{Engine, Tasks};
use crate::standalone::{Standalone, identity};

impl Engine {
    /// Performs a command. Returns the answer that has to wait for the next pass.
    pub(super) fn take_own(&mut self, command: OwnCommand) -> Option<Waiting> {
        match command {
            // The kernel has nothing of a network without containers.
            OwnCommand::Create(spec, now, done) => drop(done.send(self.create(spec, now))),
            OwnCommand::Remove(id, done) => drop(done.send(self.remove(id))),
            OwnCommand::Join(id, place, spec, done) => {
                let network = place.network;
                match self.join(id, place, &spec) {
                    Ok(true) => return Some(Waiting::Joined(id, network, done)),
                    Ok(false) => return Some(Waiting::Done(done)),
                    Err(e) => drop(done.send(Err(e))),
                }
            }
            OwnCommand::Leave(id, network, done) => match self.leave(id, network) {
                Ok(()) => return Some(Waiting::Done(done)),
                Err(e) => drop(done.send(Err(e))),
            },
        }
        None
    }

    fn local_tasks(&self) -> impl Iterator<Item = &LocalTask> {
        self.tasks.values().map(Arc::as_ref)
    }

    /// Returns the subnets of the cluster that the host itself has a route to.
    fn ingress_subnets(&self) -> Vec<IpNet> {
        let ingress = self.set.ingress().into_iter();
        ingress.flat_map(|entry| entry.network.subnets.iter().map(|(net, _)| *net)).collect()
    }

    /// Gives the default bridge a subnet that the host does not need, unless containers are on it.
    pub(super) fn place_bridge(&self) {
        let current = node_network::taken(bridge(), self.local_tasks()).first().copied();
        self.own.place_bridge(current, &self.ingress_subnets(), &self.site);
    }

    /// Creates a network that this node has alone.
    fn create(&mut self, spec: NetworkSpec, now: Timestamp) -> Result<NetworkId, Refusal> {
        let name = &spec.annotations.name;
        node_network::check_name(name).map_err(Refusal::Invalid)?;
        if PREDEFINED.contains(&name.as_str()) {
            let text = format!("operation is not permitted on predefined {name} network");
            return Err(Refusal::Forbidden(text));
        }
        let mut of_cluster = self.set.networks.values();
        if self.own.all().values().any(|known| known.spec.annotations.name == *name)
            || of_cluster.any(|entry| entry.network.name == *name)
        {
            return Err(Refusal::Conflict(format!("network with name {name} already exists")));
        }
        for option in [ICC, MASQUERADE, IPV4] {
            let value = spec.options.get(option).map_or("true", String::as_str);
            if !["true", "false", "1", "0"].contains(&value) {
                return Err(Refusal::Invalid(format!(
                    "{option}: invalid value `{value}`: must be true or false"
                )));
            }
        }
        if let Some(addr) = spec.options.get(HOST_ADDRESS).filter(|addr| addr.parse::<IpAddr>().is_err()) {
            return Err(Refusal::Invalid(format!("{HOST_ADDRESS}: invalid address `{addr}`")));
        }
        self.place_bridge();
        let others = [self.own.subnets_but(NetworkId::default()), self.ingress_subnets()].concat();
        // A container may be on networks of the cluster, too.
        let of_cluster = self.set.networks.values().flat_map(|entry| &entry.network.subnets);
        let of_cluster = of_cluster.map(|(net, _)| SitePrefix { kind: SiteKind::Route, net: *net });
        let site: Vec<SitePrefix> = self.site.iter().copied().chain(of_cluster).collect();
        let id = new_id(&mut self.ids);
        let subnets = node_subnet::subnets(id, &spec, &others, &site).map_err(|unfit| match unfit {
            Unfit::Invalid(text) => Refusal::Invalid(text),
            Unfit::Taken(text) => Refusal::Forbidden(text),
        })?;
        if subnets.iter().any(|subnet| subnet.gateway.is_ipv6()) && !self.facts.ipv6 {
            let text = "IPv6 is disabled on this host: enable it (sysctl net.ipv6.conf.all.disable_ipv6=0), \
                        or omit --ipv6";
            return Err(Refusal::Invalid(text.into()));
        }
        let meta = Meta { created_at: now, updated_at: now, ..Meta::default() };
        let network = Network { id, meta, spec, subnets, ..Network::default() };
        self.own.add(network).map_err(|e| Refusal::Failed(format!("save the network record: {e}")))?;
        self.provide_user_chain();
        Ok(id)
    }

    /// Removes a network that this node has alone, unless running containers are on it.
    fn remove(&mut self, id: NetworkId) -> Result<(), Refusal> {
        let networks = self.own.all();
        let Some(network) = networks.get(&id) else {
            return Err(Refusal::Missing(format!("network {id} not found")));
        };
        let name = &network.spec.annotations.name;
        if id == bridge() {
            return Err(Refusal::Forbidden(format!("{name} is a pre-defined network and cannot be removed")));
        }
        let places =
            self.local_tasks().flat_map(|task| &task.attachments).filter(|place| place.network == id);
        let users: Vec<&str> = places.map(|place| place.aliases.first().map_or("", String::as_str)).collect();
        if !users.is_empty() {
            let users = users.join(", ");
            let text = format!("error while removing network: network {name} has active endpoints ({users})");
            return Err(Refusal::Forbidden(text));
        }
        self.own.remove(id).map_err(|e| Refusal::Failed(format!("remove the network's record: {e}")))
    }

    /// Assigns a container its addresses on these networks. Other tasks are left unchanged.
    pub(super) fn give_own(&mut self, task: &mut LocalTask) -> Result<(), ExecError> {
        self.free_link_local(task)?;
        task.attachments
            .iter_mut()
            .filter(|place| is_of_node(place.network))
            .try_for_each(|place| self.give(place))
    }

    fn free_link_local(&self, task: &LocalTask) -> Result<(), ExecError> {
        match node_network::taken_link_local(task, self.local_tasks()) {
            None => Ok(()),
            Some(addr) => Err(ExecError::Fatal(format!(
                "--link-local-ip {addr}: already used by another container on this node"
            ))),
        }
    }

    fn give(&mut self, place: &mut Attachment) -> Result<(), ExecError> {
        if place.network == bridge() {
            self.place_bridge();
        }
        let (id, networks) = (place.network, self.own.all());
        let network = networks.get(&id);
        let network = network.ok_or_else(|| ExecError::Fatal(format!("network {id} not found")))?;
        let taken = node_network::taken(id, self.local_tasks());
        let last = self.given_own.get(&id).cloned().unwrap_or_default();
        let mut addrs = Vec::new();
        if network.subnets.is_empty() {
            let text = "attach to the default bridge: the host or other networks use all of Docker's subnets: remove a network";
            return Err(ExecError::Fatal(text.into()));
        }
        for subnet in &network.subnets {
            let wanted = Version::of(subnet.gateway).first(&place.addrs);
            if let Some(wanted) = wanted {
                node_subnet::chosen(network, &taken, wanted).map_err(ExecError::Fatal)?;
            }
            let addr = wanted.or_else(|| node_subnet::free(subnet, &taken, &last));
            addrs.push(addr.ok_or_else(|| {
                let name = &network.spec.annotations.name;
                ExecError::Fatal(format!("attach to network {name}: this node has no free address for it"))
            })?);
        }
        if let Some(other) = place.addrs.iter().find(|wanted| !addrs.contains(wanted)) {
            let name = &network.spec.annotations.name;
            return Err(ExecError::Fatal(format!("network {name} has no subnet for the address {other}")));
        }
        self.given_own.insert(id, addrs.clone());
        place.addrs = addrs;
        Ok(())
    }

    /// Returns a running container of `docker run`.
    fn own_container(&self, id: TaskId) -> Result<LocalTask, ExecError> {
        if !self.has_set {
            return Err(ExecError::Temporary(
                "the networks of this node are not ready yet: try again".into(),
            ));
        }
        let known = self.tasks.get(&id).filter(|task| node_network::is_of_user(task));
        known.map(|task| LocalTask::clone(task)).ok_or_else(|| {
            ExecError::Fatal(
                "the container was started without its own network stack and cannot join a network".into(),
            )
        })
    }

    /// Connects a running container, or changes its names on a network that it is on. False in the second case.
    fn join(&mut self, id: TaskId, mut place: Attachment, spec: &AttachmentSpec) -> Result<bool, ExecError> {
        let mut task = self.own_container(id)?;
        let is_new = !task.attachments.iter().any(|known| known.network == place.network);
        if let Some(name) = spec.options.get(DEVICE).filter(|_| is_new) {
            node_network::keep_names(&mut task);
            if task.devices.values().any(|taken| taken == name) {
                return Err(ExecError::Fatal(format!("the container already has an interface {name}")));
            }
        }
        node_network::choose(&mut task, spec);
        self.free_link_local(&task)?;
        let known = task.attachments.iter_mut().find(|known| known.network == place.network);
        match known {
            Some(known) => known.aliases = place.aliases,
            None => {
                self.give(&mut place)?;
                let networks = self.own.all();
                let was_open = node_network::publishes(&task, &networks);
                node_network::join(&mut task, place);
                node_network::name_devices(&mut task);
                if !was_open && node_network::publishes(&task, &networks) {
                    self.may_open_ports(&task)?;
                }
            }
        }
        self.keep(task).map(|()| is_new)
    }

    pub(super) fn leave(&mut self, id: TaskId, network: NetworkId) -> Result<(), ExecError> {
        let mut task = self.own_container(id)?;
        node_network::leave(&mut task, network);
        self.keep(task)
    }

    /// Returns the tasks for the planner of the cluster's networks: all except containers of `docker run`.
    pub(super) fn cluster_tasks(&self) -> Arc<Tasks> {
        if !self.local_tasks().any(node_network::is_on) {
            return Arc::clone(&self.tasks);
        }
        let others = self.tasks.iter().filter(|(_, task)| !node_network::is_on(task));
        Arc::new(others.map(|(id, task)| (*id, Arc::clone(task))).collect())
    }

    pub(super) fn with_own(&self, mut ports: BTreeMap<PortKey, Holder>) -> BTreeMap<PortKey, Holder> {
        ports.extend(node_network::published(self.local_tasks(), &self.own.all()));
        ports
    }

    /// Returns the published ports of containers that users started. They keep these when a service publishes the same,
    /// like any program of the node.
    pub(super) fn container_ports(&self) -> Vec<Listener> {
        let keys = self.with_own(BTreeMap::new()).into_keys();
        let listener = |PortKey { protocol, port, host_ip }| {
            let addr = host_ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
            Listener { protocol, port, addr }
        };
        keys.map(listener).collect()
    }

    /// Provides the chain `DOCKER-USER` as soon as the node has networks or containers of its own.
    pub(super) fn provide_user_chain(&mut self) {
        let is_needed = || self.own.all().len() > 1 || self.local_tasks().any(node_network::is_of_user);
        if !self.has_user_chain && is_needed() {
            self.has_user_chain = true;
            // Containers do not wait for it.
            drop(tokio::task::spawn_blocking(provide_docker_user));
        }
    }

    pub(super) fn plan_own(&mut self) {
        self.provide_user_chain();
        let networks = self.own.all();
        node_bridge::extend(&mut self.plan, self.tasks.values().map(Arc::as_ref), &networks, &self.facts);
    }

    /// Makes the DNS server answer from this set and from the names of this node's own networks.
    pub(super) fn update_names(&mut self, set: &Arc<NetworkSet>) {
        let own = node_names::entries(self.local_tasks(), &self.own.all());
        let also = self.cluster_networks();
        if own.is_empty() {
            return self.names.update(set, &self.tasks, &also);
        }
        let mut all = NetworkSet::clone(set);
        all.networks.extend(own);
        self.names.update(&Arc::new(all), &self.tasks, &also);
    }

    /// Returns the networks of the cluster that containers with names have joined.
    fn cluster_networks(&self) -> BTreeMap<TaskId, Vec<NetworkId>> {
        let mut all = BTreeMap::new();
        for task in
            self.local_tasks().filter(|task| node_network::is_of_user(task) && task.uses_node_resolver())
        {
            let Some(own) = self.held(Place::Task(task.id)) else { continue };
            let is_same =
                |(_, one): &(&TaskId, &Standalone)| identity(&one.namespace).is_ok_and(|other| other == own);
            let joined = self.standalone.iter().filter(is_same).filter_map(|(id, _)| self.tasks.get(id));
            let networks: Vec<_> =
                joined.flat_map(|task| &task.attachments).map(|place| place.network).collect();
            if !networks.is_empty() {
                all.insert(task.id, networks);
            }
        }
        all
    }
}
