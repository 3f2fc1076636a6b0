//! Detects what other programs change on this node's networks: by notifications of the kernel, and by polling.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use nix::sys::epoll::{EpollEvent, EpollTimeout};
use swarm_types::defaults::DATA_PATH_PORT;
use swarm_types::network::endpoint::Port;
use swarm_types::network::firewall_check::{FirewallChange, FirewallCheck};
use swarm_types::network::set::NetworkProblem;
use swarm_worker_network_plan::kernel::{LinkKind, Place};
use tracing::warn;

use super::{Engine, token};
use crate::{conntrack, monitor, probe, sysctl};

/// Shortest time between two probes of other programs' firewall rules, after a change of these.
const REST: Duration = Duration::from_secs(1);
/// Time for which a full table of connections stays listed as a problem.
const KEEP_FULL: Duration = Duration::from_secs(15);

impl Engine {
    /// Schedules a repair if sysctls of the host or of a network differ from the plan. The kernel sends
    /// notifications for forwarding and little else. The sysctls of tasks are left to the audit: there are many,
    /// and they are not changed by mistake.
    pub(super) fn look_at_settings(&mut self) {
        for (place, netns) in &mut self.namespaces {
            let is_one = matches!(place, Place::Host | Place::Sandbox(_)) && netns.known.is_some();
            if is_one && netns.sysctls.is_any_wrong(&netns.file, &self.home, &netns.want.sysctls) {
                netns.doubt_paths();
                self.repair_at.get_or_insert(Instant::now() + self.settings.settle);
            }
        }
    }

    /// Adds the tables that apply the host's rules to the plan. Returns true if that has changed the plan.
    pub(super) fn plan_host_rules(&mut self, poll: bool) -> bool {
        match (self.namespaces.get_mut(&Place::Host), self.plan.get_mut(&Place::Host)) {
            (Some(netns), Some(plan)) => self.host_rules.update(netns, &self.home, plan, poll),
            _ => false,
        }
    }

    /// Adds the guard against routing to the plan, if the next pass or an earlier one turns forwarding on.
    pub(super) fn plan_forwarding(&mut self) {
        if let (Some(netns), Some(plan)) =
            (self.namespaces.get(&Place::Host), self.plan.get_mut(&Place::Host))
        {
            self.forwarding.note(netns, &self.home, plan);
            self.forwarding.guard(plan);
        }
    }

    /// Applies changes of the host's rules to published ports, and those of its sysctl files to forwarding.
    pub(super) fn follow_host_rules(&mut self) {
        let has_other_guard = self.plan.get_mut(&Place::Host).is_some_and(|plan| self.forwarding.guard(plan));
        if self.plan_host_rules(true) || has_other_guard {
            // A repair that is due has to be counted as one.
            if self.repair_at.is_some() {
                self.repair();
            } else {
                self.work();
            }
        }
        self.publish();
    }

    /// Compares the effect of the host's rules on ports with that which they have in Docker.
    pub(super) fn check_firewall(&mut self, check: &FirewallCheck) -> io::Result<Vec<FirewallChange>> {
        let host = self.namespaces.get_mut(&Place::Host).ok_or(io::ErrorKind::NotFound)?;
        probe::compare(host, &self.home, &self.host_rules, check)
    }

    pub(super) fn closed_ports(&mut self, ports: &[Port]) -> io::Result<Vec<NetworkProblem>> {
        let host = self.namespaces.get_mut(&Place::Host).ok_or(io::ErrorKind::NotFound)?;
        self.host_rules.closed_ports(host, &self.home, ports)
    }

    /// Returns the tokens of the sockets that have notifications; none if that is not known.
    fn ready_sockets(&self) -> Option<BTreeSet<u64>> {
        // Two sockets of each namespace, and the event for commands.
        let mut events = vec![EpollEvent::empty(); 2 * self.namespaces.len() + 1];
        let count = self.epoll.wait(&mut events, EpollTimeout::ZERO).ok()?;
        Some(events[..count].iter().map(EpollEvent::data).collect())
    }

    pub(super) fn read_notifications(&mut self) {
        let ready = self.ready_sockets();
        for (place, netns) in &mut self.namespaces {
            let is_quiet =
                |ready: &BTreeSet<u64>| netns.monitor_sockets().iter().all(|s| !ready.contains(&token(s)));
            if ready.as_ref().is_some_and(is_quiet) {
                continue;
            }
            let changes = monitor::read(netns);
            if (netns.others_changed || changes.lost) && *place == Place::Host {
                self.host_rules.is_current = false;
            }
            if std::mem::take(&mut netns.others_changed) && *place == Place::Host {
                let soon = (self.looked_at + REST).max(Instant::now() + self.settings.settle);
                self.look_at = self.look_at.min(soon);
            }
            let wrong_settings =
                sysctl::Watched::default().is_any_wrong(&netns.file, &self.home, &changes.settings);
            let wrong_paths = changes.paths_are_wrong || wrong_settings || changes.lost;
            let wrong_tables = changes.tables_are_wrong || changes.lost;
            if wrong_paths {
                netns.doubt_paths();
            }
            if wrong_tables {
                netns.doubt_tables();
            }
            if (wrong_paths || wrong_tables) && self.has_plan {
                self.repair_at.get_or_insert(Instant::now() + self.settings.settle);
            }
        }
    }

    /// Probes the firewalls of other programs, and checks the tables of connections.
    pub(super) fn look_around(&mut self) {
        let now = Instant::now();
        (self.looked_at, self.look_at) = (now, now + self.settings.look);
        self.general.clear();
        self.host_rules.expire();
        self.forwarding.read_files();
        let links = self.namespaces.values().flat_map(|netns| netns.want.links.values());
        let vxlans = links.filter_map(|link| match link.kind {
            LinkKind::Vxlan { local, port, .. } => Some((local, port)),
            _ => None,
        });
        let vxlans: BTreeSet<_> = vxlans.collect();
        let port = vxlans.iter().map(|(_, port)| *port).max().unwrap_or(DATA_PATH_PORT);
        if let Some(host) = self.namespaces.get_mut(&Place::Host) {
            let has_adopted = !self.host_rules.adopted.is_empty();
            match probe::firewall(&mut self.firewalls, host, &self.home, &vxlans, port, has_adopted) {
                Ok(found) => self.general.extend(found),
                Err(err) => warn!(error = %err, "cannot check if firewalls of this node block containers"),
            }
        }
        for (place, netns) in &mut self.namespaces {
            let Ok(load) = conntrack::load(&mut netns.nft) else { continue };
            if load.is_full(netns.dropped) {
                netns.full_at = Some(now);
            }
            let full = netns.full_at.is_some_and(|at| now.duration_since(at) < KEEP_FULL);
            if let Some(text) = load.complaint(full) {
                let text = format!("{}: {text}", place);
                self.general.push(NetworkProblem { subject: "conntrack".into(), text, target: None });
            }
            netns.dropped = Some(load.dropped);
        }
    }
}
