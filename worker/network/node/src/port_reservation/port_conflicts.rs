//! Conflicts between services that publish a port on every node and programs of this node that listen on it.
//! The first owner keeps the port, across restarts of the program, of the daemon and of the host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use swarm_sys::file::{self, Durability};
use swarm_types::network::endpoint::Listener;
use swarm_types::network::set::NetworkProblem;
use swarm_worker_network_plan::port::{Holder, PortKey};
use tokio::time::Instant;
use tracing::warn;

use crate::record::protocol;

/// Time after which a program that no longer listens loses its port. Before, it may just be restarting.
pub(super) const BACK_SOON: Duration = Duration::from_secs(20);
/// The same limit after a start of the daemon: the host may be booting, and the program may start much later.
const BACK_AFTER_START: Duration = Duration::from_secs(120);

/// Addresses on which a program listens, each with the time until which it keeps the port there.
type Places = BTreeMap<IpAddr, Instant>;

/// Owners of ports that both a service and a program want.
pub(super) struct PortConflicts {
    found: BTreeMap<PortKey, Places>,
    /// Ports that services had first.
    ours: BTreeSet<PortKey>,
    /// File with a line for each port: `service PROTOCOL PORT ADDRESS`, where the address may be `*`, or the
    /// same with `program`, followed by the addresses on which the program listens.
    file: PathBuf,
    written: String,
}

impl PortConflicts {
    pub(super) fn open(file: PathBuf) -> Self {
        let written = std::fs::read_to_string(&file).unwrap_or_default();
        let (mut found, mut ours) = (BTreeMap::new(), BTreeSet::new());
        let until = Instant::now() + BACK_AFTER_START;
        for (who, key, on) in written.lines().filter_map(parse) {
            match who {
                "service" => drop(ours.insert(key)),
                _ => drop(found.insert(key, on.into_iter().map(|addr| (addr, until)).collect())),
            }
        }
        Self { found, ours, file, written }
    }

    /// Forgets the owners of all ports except these.
    pub(super) fn keep_only(&mut self, wanted: &BTreeMap<PortKey, Holder>) {
        self.found.retain(|key, _| wanted.contains_key(key));
        self.ours.retain(|key| wanted.contains_key(key));
    }

    /// Records that services have these ports, and saves all owners for the next start.
    pub(super) fn remember<'a>(&mut self, held: impl Iterator<Item = &'a PortKey>) {
        self.ours.extend(held);
        let text = self.text();
        if text != self.written {
            match file::replace(&self.file, text.as_bytes(), Durability::ThisBoot) {
                Ok(()) => self.written = text,
                Err(e) => warn!(error = %e, "owners of ports cannot be saved for the next start"),
            }
        }
    }

    /// True if a known conflict still exists: a program has the port, or had it a moment ago.
    pub(super) fn has(&mut self, key: &PortKey) -> bool {
        self.found.contains_key(key) && self.find(key)
    }

    /// True if a program has the port. Programs that took it after the service do not count.
    pub(super) fn find(&mut self, key: &PortKey) -> bool {
        if self.ours.contains(key) {
            return false;
        }
        let who = swarm_worker_network_kernel::listeners(key.protocol, key.port).unwrap_or_else(|e| {
            warn!(port = %key, error = %e, "programs that listen on the port cannot be listed");
            BTreeSet::new()
        });
        let now = Instant::now();
        let places = self.found.entry(*key).or_default();
        places.retain(|_, until| *until > now);
        for addr in who.into_iter().filter(|addr| is_in_the_way(key, *addr)) {
            let until = places.entry(addr).or_insert(now);
            *until = (*until).max(now + BACK_SOON);
        }
        if places.is_empty() {
            self.found.remove(key);
        }
        self.found.contains_key(key)
    }

    pub(super) fn listeners(&self) -> BTreeSet<Listener> {
        let each = |(key, places): (&PortKey, &Places)| {
            let PortKey { protocol, port, .. } = *key;
            places.keys().map(move |addr| Listener { protocol, port, addr: *addr }).collect::<Vec<_>>()
        };
        self.found.iter().flat_map(each).collect()
    }

    /// Describes where the service is not reachable because of the program. `None` if the program listens only
    /// on loopback addresses that outside clients and users do not call.
    pub(super) fn problem(&self, key: &PortKey, holder: &Holder) -> Option<NetworkProblem> {
        let own: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        // such as 127.0.0.53, the address of the local resolver on many hosts
        let matters = |addr: &&IpAddr| !addr.is_loopback() || own.contains(addr);
        let matters: Vec<&IpAddr> = self.found.get(key)?.keys().filter(matters).collect();
        let where_to = match matters.as_slice() {
            [] => return None,
            all if all.iter().any(|addr| addr.is_unspecified()) => "on this node".to_owned(),
            some => format!("at {}", some.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ")),
        };
        let text = format!(
            "another program on this node is listening on it and keeps it: service `{}`, which publishes it \
             on every node, is unreachable on that port {where_to}; stop the program, or publish another \
             port",
            holder.name
        );
        Some(NetworkProblem { subject: format!("port {key}"), text, target: None })
    }

    fn text(&self) -> String {
        let line = |who: &str, key: &PortKey, on: String| {
            let addr = key.host_ip.map_or_else(|| "*".to_owned(), |addr| addr.to_string());
            format!("{who} {} {} {addr}{on}\n", key.protocol.as_str(), key.port)
        };
        let programs = self.found.iter().map(|(key, places)| {
            line("program", key, places.keys().map(|addr| format!(" {addr}")).collect())
        });
        self.ours.iter().map(|key| line("service", key, String::new())).chain(programs).collect()
    }
}

/// True if a program that listens on this address prevents a service from using the port.
fn is_in_the_way(key: &PortKey, addr: IpAddr) -> bool {
    key.host_ip.is_none_or(|own| {
        own == addr || own.is_ipv4() == addr.is_ipv4() && (own.is_unspecified() || addr.is_unspecified())
    })
}

fn parse(line: &str) -> Option<(&str, PortKey, Vec<IpAddr>)> {
    let mut words = line.split(' ');
    let (who, protocol) = (words.next()?, protocol(words.next()?)?);
    let port = words.next()?.parse().ok()?;
    let host_ip = match words.next()? {
        "*" => None,
        addr => Some(addr.parse().ok()?),
    };
    let on = words.map(|word| word.parse().ok()).collect::<Option<_>>()?;
    Some((who, PortKey { protocol, port, host_ip }, on))
}
