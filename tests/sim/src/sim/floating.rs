//! A subnet with one floating address: the shipped decisions of nodes, their kernels, and a router's neighbor cache.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use swarm_types::network::floating::FloatingSpec;
use swarm_types::network::site::{SiteKind, SitePrefix};
use swarm_types::task::placement::Constraint;
use swarm_worker_core::agent::Input;
use swarm_worker_core::floating::{Actions, Claim, Observation, STEP, Tenure};
use swarm_worker_core::networks::NetworkStatus;

use super::Sim;
use super::command::Command;
use super::event::What;
use super::net::Host;

/// The floating address.
pub const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 250));

/// State of the subnet.
#[derive(Debug, Default)]
pub struct Subnet {
    is_ticking: bool,
    /// Host to which the router sends packets for the address.
    pub next_hop: Option<Host>,
    /// Number of times that it has changed.
    pub takeovers: u64,
}

/// A host's end of the subnet.
#[derive(Debug, Default)]
pub struct Interface {
    /// End of the address's lifetime in the kernel.
    valid_until: Duration,
    tenure: Tenure,
    claims: Vec<Claim>,
}

impl Interface {
    /// A new daemon starts, and finds only what the kernel has.
    pub(super) fn restart(&mut self) {
        *self = Interface { valid_until: self.valid_until, ..Interface::default() };
    }
}

pub(super) fn own_addr(host: Host) -> SitePrefix {
    let net = format!("192.0.2.{}/24", host + 1).parse().expect("a host's number makes an address");
    SitePrefix { kind: SiteKind::Address, net }
}

impl Sim {
    /// The user adds the address with these constraints.
    pub fn add_address(&mut self, constraints: &[&str]) {
        let constraints =
            constraints.iter().map(|text| Constraint::parse(text).expect("a constraint")).collect();
        self.want(Command::AddAddress(FloatingSpec { constraints, hook: String::new() }));
        if !std::mem::replace(&mut self.subnet.is_ticking, true) {
            self.address_tick();
        }
    }

    /// Returns the hosts whose kernels respond on the address.
    pub fn address_holders(&self) -> Vec<Host> {
        let now = Duration::from_millis(self.now_ms);
        let has =
            |host: &Host| !self.hosts[*host].asleep && self.hosts[*host].worker.floating.valid_until > now;
        (0..self.hosts.len()).filter(has).collect()
    }

    pub(super) fn address_tick(&mut self) {
        self.after(STEP.subsec_millis().into(), What::AddressTick);
        for host in 0..self.hosts.len() {
            let Some(actions) = self.address_step(host) else { continue };
            if actions.announce.is_some() && self.net.reaches(host, self.hosts.len()) {
                self.subnet.takeovers += u64::from(self.subnet.next_hop.replace(host) != Some(host));
            }
            for generation in actions.announce.into_iter().chain(actions.probe).filter(|one| *one != 0) {
                (0..self.hosts.len()).for_each(|other| self.claim(host, other, generation));
            }
            for other in actions.probe.map(|_| self.address_holders()).unwrap_or_default() {
                if self.net.reaches(host, other) {
                    self.claim(other, host, 0);
                }
            }
        }
    }

    fn claim(&mut self, from: Host, to: Host, generation: u64) {
        let listens = from != to && self.hosts[to].up && self.hosts[to].worker.floating.tenure.is_active();
        if listens && self.net.datagram(from, to, &mut self.dice).is_some() {
            self.hosts[to].worker.floating.claims.push(Claim { mac: from.to_string(), generation });
        }
    }

    /// Does what `worker/network/node/src/floating.rs` does; nothing if the daemon does not run.
    fn address_step(&mut self, host: Host) -> Option<Actions> {
        let (now, state) = (Duration::from_millis(self.now_ms), &mut self.hosts[host]);
        let set = state.worker.networks.as_ref().filter(|_| state.up && !state.paused)?;
        let (interface, is_confirmed) = (&mut state.worker.floating, set.version != 0 || set.own.is_none());
        let mut actions = Actions::default();
        match set.own.as_ref().and_then(|own| own.floating.get(&ADDRESS)) {
            Some(part) => {
                let (is_configured, claims) =
                    (interface.valid_until > now, std::mem::take(&mut interface.claims));
                let seen = Observation { is_confirmed, is_configured, claims, obstacle: None };
                actions = interface.tenure.step(*part, &seen, now);
                if actions.add || actions.remove {
                    interface.valid_until = if actions.add { now + part.lifetime } else { now };
                }
            }
            None if is_confirmed => *interface = Interface::default(),
            None => {}
        }
        let status = interface.tenure.status(interface.valid_until > now, now);
        let statuses = BTreeMap::from_iter(status.map(|status| (ADDRESS, status)));
        if state.worker.description.network.floating != statuses {
            state.worker.description.network.floating = statuses;
            let description = state.worker.description.network.clone();
            self.note(|| format!("{host} reports {:?}", description.floating));
            self.agent_in(host, Input::NetworkStatus(NetworkStatus { description, problems: Vec::new() }));
        }
        Some(actions)
    }
}
