//! NetworkPlan: the plan of one network on this node, and the data that it was made from.
//!
//! Reads:   the network's entry of the set, the underlay, the node's tasks.
//! Writes:  the network's sandbox; the ports that its services claim, if it is the ingress network.
//! Never:   makes unchanged parts again.
//! Start:   [`NetworkPlan::update`].

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::id::{NetworkId, ServiceId, TaskId};
use swarm_types::network::NetworkDriver;
use swarm_types::network::set::{NetworkEntry, NetworkPart, NetworkProblem, NetworkSet};

use super::address::{self, Version};
use super::firewall::Chain;
use super::ingress;
use super::kernel::Namespace;
use super::members::{Changes, Members};
use super::planner::{ChangedInputs, LocalTask, device};
use super::port::{self, Claims, PortKey};
use super::routes::{Reachable, SandboxRoutes, Touched};
use super::sandbox::{self, Local, Locals, Sandbox};
use super::service::{self, Vip};
use super::task::Interface;
use super::underlay::Underlay;

/// Plan of one network.
#[derive(Debug, Default)]
pub(crate) struct NetworkPlan {
    pub(crate) network: Option<Arc<NetworkPart>>,
    /// Contents of the sandbox; none for macvlan.
    pub(crate) namespace: Option<Arc<Namespace>>,
    /// Ports that services claim, for the ingress network only.
    pub(crate) claims: BTreeMap<ServiceId, Claims>,
    members: Members,
    locals: Locals,
    reach: SandboxRoutes,
    vips: BTreeMap<ServiceId, Vip>,
}

/// Changes that an update made.
#[derive(Debug, Default)]
pub(crate) struct Did {
    /// True if the properties of the network changed.
    pub(crate) network: bool,
    /// True if the host gets or loses ports.
    pub(crate) ports: bool,
    /// Ports that the host had before, with new targets.
    pub(crate) leads: Vec<Lead>,
}

/// New targets of a service's port.
#[derive(Debug)]
pub(crate) struct Lead {
    pub(crate) service: ServiceId,
    pub(crate) port: PortKey,
    pub(crate) version: Version,
    pub(crate) chain: Arc<Chain>,
}

/// Chains of virtual addresses to update: all, or only some.
#[derive(Debug, Default)]
struct Balanced {
    all: bool,
    some: Vec<(Version, String, Arc<Chain>)>,
}

impl NetworkPlan {
    pub(crate) fn is_ingress(&self) -> bool {
        self.network.as_ref().is_some_and(|network| network.ingress)
    }

    /// Returns the network's sandbox; none for macvlan.
    pub(crate) fn sandbox<'a>(&'a self, ground: &'a Underlay) -> Option<Sandbox<'a>> {
        let network = self.network.as_ref().filter(|n| n.driver != NetworkDriver::Macvlan)?;
        Some(Sandbox { network, ground, locals: &self.locals })
    }

    /// Updates the parts that have changed.
    pub(crate) fn update(
        &mut self,
        ground: &Underlay,
        set: &NetworkSet,
        entry: &NetworkEntry,
        tasks: &BTreeMap<TaskId, Arc<LocalTask>>,
        inputs: ChangedInputs<'_>,
    ) -> Did {
        let old = self.network.replace(entry.network.clone());
        let network = old.as_ref() != self.network.as_ref();
        if old.is_some_and(|old| (old.driver, old.ingress) != (entry.network.driver, entry.network.ingress)) {
            *self = Self { network: self.network.take(), ..Self::default() };
        }
        let mut changes = self.members.take(ground.own.node, entry);
        let mut touched = Touched::default();
        for (old, new) in &changes.tasks {
            self.reach.learn(old.as_deref(), new.as_deref(), &mut touched);
        }
        let locals = self.take_locals(set, tasks, inputs, &mut changes);
        let frame = network || locals || inputs.ground;
        let mut did = Did { network, ..Did::default() };
        if !frame && changes.tasks.is_empty() && changes.services.is_empty() {
            return did;
        }
        let mut balanced = Balanced::default();
        for id in &changes.services {
            if entry.network.ingress {
                self.claim(*id, tasks, &mut did);
            } else {
                self.balance(*id, &mut balanced);
            }
        }
        self.make(ground, touched, frame, network || inputs.ground, &balanced);
        did
    }

    /// Updates the ports that a service of the ingress network claims on the host.
    fn claim(&mut self, id: ServiceId, tasks: &BTreeMap<TaskId, Arc<LocalTask>>, did: &mut Did) {
        let claims = port::claims(id, self.members.service(id), self.members.tasks_of(id), tasks);
        let none = Claims::new();
        let old = self.claims.get(&id).unwrap_or(&none);
        if *old == claims {
            return;
        }
        if port::same_ports(old, &claims) {
            let chains =
                claims.iter().flat_map(|(port, claim)| claim.chains.iter().map(move |way| (*port, way)));
            let lead = |(port, (version, chain)): (_, &(Version, Arc<Chain>))| Lead {
                service: id,
                port,
                version: *version,
                chain: chain.clone(),
            };
            did.leads.extend(chains.map(lead));
        } else {
            did.ports = true;
        }
        if claims.is_empty() { drop(self.claims.remove(&id)) } else { drop(self.claims.insert(id, claims)) }
    }

    /// Updates the targets of a service's virtual addresses.
    fn balance(&mut self, id: ServiceId, balanced: &mut Balanced) {
        let vip = self.members.service(id).map(|service| service::vip(service, self.members.tasks_of(id)));
        let vip = vip.filter(|vip| !vip.chains.is_empty());
        let old = self.vips.get(&id);
        if old == vip.as_ref() {
            return;
        }
        let addrs =
            |vip: Option<&Vip>| vip.map(|v| v.chains.iter().map(|(_, addr, _)| *addr).collect::<Vec<_>>());
        balanced.all |= addrs(old) != addrs(vip.as_ref());
        match vip {
            Some(vip) => {
                let chain =
                    |(version, _, chain): &(_, _, Arc<Chain>)| (*version, vip.chain.clone(), chain.clone());
                balanced.some.extend(vip.chains.iter().map(chain));
                self.vips.insert(id, vip);
            }
            None => drop(self.vips.remove(&id)),
        }
    }

    /// Updates the node's tasks on this network, and returns true if they changed. The host-mode ports of changed
    /// tasks are checked again.
    fn take_locals(
        &mut self,
        set: &NetworkSet,
        tasks: &BTreeMap<TaskId, Arc<LocalTask>>,
        inputs: ChangedInputs<'_>,
        changes: &mut Changes,
    ) -> bool {
        let Some(network) = &self.network else { return false };
        let touched = inputs.tasks.iter().filter_map(|task| self.members.task(*task));
        changes.services.extend(touched.map(|task| task.service));
        let local = |task: &Arc<LocalTask>| {
            let mut local = local(set, task, network)?;
            // The links of an ended task may still exist when another task has its address, perhaps on another node.
            if self.members.task(task.id).is_none() {
                local.addrs.retain(|addr| !self.reach.is_of_another(*addr, task.id));
            }
            Some((task.id, local))
        };
        let locals = tasks.values().filter_map(local).collect();
        let changed = self.locals != locals;
        self.locals = locals;
        changed
    }

    /// Updates the sandbox. `frame`: links and settings too; `nodes`: the routes to all nodes.
    fn make(&mut self, ground: &Underlay, touched: Touched, frame: bool, nodes: bool, balanced: &Balanced) {
        let (mut reach, mut touched) = (std::mem::take(&mut self.reach), touched);
        let Some(sandbox) = self.sandbox(ground) else { return };
        let fresh = (frame || self.namespace.is_none()).then(|| {
            let (mut ns, mut routes) = (sandbox.namespace(), sandbox.routes());
            if sandbox.network.ingress {
                ingress::extend(&sandbox, &mut ns, &mut routes);
            }
            (ns, routes)
        });
        let (fresh, fixed) = fresh.unzip();
        if nodes {
            touched = reach.touch_all(touched);
        }
        reach.take(touched, &reachable(&sandbox), fixed);
        let old = self.namespace.clone();
        let all = balanced.all || fresh.is_some();
        if old.as_ref().is_some_and(|old| old.routes == *reach.routes()) && !all && balanced.some.is_empty() {
            self.reach = reach;
            return;
        }
        let mut ns = fresh.or_else(|| old.as_deref().cloned()).unwrap_or_default();
        ns.routes = reach.routes().clone();
        if all {
            ns.tables = match sandbox.network.ingress {
                true => ingress::tables(&sandbox),
                false => sandbox::tables(&sandbox, &self.vips),
            };
            old.iter().for_each(|old| ns.share(old));
        } else {
            for (version, name, chain) in &balanced.some {
                ns.replace_chain(version.family(), sandbox::TABLE, name, chain);
            }
        }
        self.reach = reach;
        self.namespace = old.filter(|old| **old == ns).or_else(|| Some(Arc::new(ns)));
    }

    /// Adds the problems of this network.
    pub(crate) fn problems(&self, ground: &Underlay, problems: &mut Vec<NetworkProblem>) {
        let Some(network) = &self.network else { return };
        let mut report = |text: String| {
            problems.push(NetworkProblem {
                subject: format!("network {}", network.name),
                text,
                target: None,
            });
        };
        if !ground.facts.ipv6 && network.subnets.iter().any(|(net, _)| Version::of(net.addr()) == Version::V6)
        {
            report("no IPv6: this node's kernel does not support it, or it is disabled (net.ipv6.conf.all.disable_ipv6)".into());
        }
        if network.driver == NetworkDriver::Overlay {
            match (ground.local(network), network.encrypted) {
                (None, _) if ground.own.index == 0 => report("this node has no number yet".into()),
                (None, true) => report(
                    "no traffic reaches other nodes: the network is encrypted and the tunnel is not up"
                        .into(),
                ),
                (None, false) => {
                    report("no traffic reaches other nodes: this node's own address is unknown".into())
                }
                (Some(local), false) => {
                    let odd = ground.peers.values().filter(|p| p.addr.is_ipv4() != local.is_ipv4());
                    odd.for_each(|p| {
                        report(format!(
                            "node {} is unreachable: its address {} is not of the same IP version as {local}",
                            p.node, p.addr
                        ));
                    });
                }
                (Some(_), true) => {}
            }
            let most = ground.most(network);
            if network.mtu > most {
                report(format!(
                    "packets of {} bytes exceed the MTU between nodes: using {most}",
                    network.mtu
                ));
            }
        }
        if network.ingress {
            for (version, net, _) in ground.subnets(network) {
                if ground.entry(version).is_none() {
                    report(format!(
                        "this node has no address on {net} yet: its published ports do not respond there"
                    ));
                }
            }
        }
    }
}

/// Returns the nodes that a sandbox can send to, with their indexes.
fn reachable(sandbox: &Sandbox<'_>) -> Reachable {
    let remotes = sandbox.tunnel().map(|_| sandbox.ground.remotes(sandbox.network));
    remotes.into_iter().flatten().map(|(peer, _)| (peer.node, peer.index)).collect()
}

/// Returns the links and addresses of a task on a network.
fn local(set: &NetworkSet, task: &LocalTask, network: &NetworkPart) -> Option<Local> {
    let n = task.attachments.iter().position(|a| a.network == network.id)?;
    let addrs = task.attachments.get(n)?.addrs.clone();
    // A task on internal networks only has published ports on the ingress network, but cannot connect to the outside.
    let part = |id| set.networks.get(&id).map(|entry| &entry.network);
    let mut others = task.attachments.iter().filter(|a| a.network != network.id).peekable();
    let free = others.peek().is_none() || others.any(|a| part(a.network).is_some_and(|n| !n.internal));
    Some(Local {
        veth: address::veth(task.id),
        place: task.place(),
        device: device(task, network, n),
        mac: address::task_mac(task.id, &addrs),
        addrs,
        way_out: free,
    })
}

/// Returns a task's attachments to known networks, and the ids of the unknown ones.
pub(crate) fn interfaces(
    task: &LocalTask,
    network: impl Fn(NetworkId) -> Option<Arc<NetworkPart>>,
) -> (Vec<Interface>, Vec<NetworkId>) {
    let (mut interfaces, mut unknown) = (Vec::new(), Vec::new());
    for (n, attachment) in task.attachments.iter().enumerate() {
        match network(attachment.network) {
            Some(network) => {
                let device = device(task, &network, n);
                interfaces.push(Interface { network, addrs: attachment.addrs.clone(), device });
            }
            None => unknown.push(attachment.network),
        }
    }
    (interfaces, unknown)
}
