//! Connections to published ports, when their forwarding to tasks begins and when it ends.

use std::collections::BTreeSet;

use ipnet::IpNet;
use swarm_types::cluster::adoption::AdoptedPort;
use swarm_types::network::endpoint::Protocol;
use swarm_worker_network_plan::address::INGRESS;
use swarm_worker_network_plan::kernel::{Namespace, Place, Route, RouteTarget};
use swarm_worker_network_plan::port::forwarded_udp;
use tracing::warn;

use super::Engine;
use crate::namespace::enter;
use crate::{conntrack, tickle};

impl Engine {
    /// Deletes the connection entries of UDP ports that are forwarded to tasks from now on, or were `returned` to Docker: the
    /// kernel would otherwise deliver packets from the same client port as before, where no program reads them.
    pub(super) fn renew(&mut self, before: &Namespace, returned: &BTreeSet<AdoptedPort>) {
        let Some(plan) = self.plan.get(&Place::Host) else { return };
        let mut new: BTreeSet<u16> =
            forwarded_udp(plan).difference(&forwarded_udp(before)).copied().collect();
        new.extend(returned.iter().filter(|port| port.protocol == Protocol::Udp).map(|port| port.number));
        let Some(host) = self.namespaces.get_mut(&Place::Host).filter(|_| !new.is_empty()) else { return };
        let own: Vec<IpNet> = plan.routes.iter().map(|route| route.to).collect();
        if let Err(error) = conntrack::flush_unforwarded(&mut host.nft, &new, &own) {
            warn!(%error, "cannot delete old UDP connections of published ports, clients may get no response");
        }
    }

    /// Resets the connections that were forwarded to the ingress network when its link has gone (the node leaves
    /// the cluster, or the network was removed), also those whose clients only wait for data.
    pub(super) fn part(&mut self, before: &Namespace) {
        let has_way = |host: &Namespace| host.links.contains_key(INGRESS);
        let is_there = self.plan.get(&Place::Host).is_some_and(|host| has_way(host));
        let Some(host) = self.namespaces.get_mut(&Place::Host).filter(|_| has_way(before) && !is_there)
        else {
            return;
        };
        let led_to = |route: &Route| {
            matches!(&route.way, RouteTarget::Device { name, .. } if name == INGRESS).then_some(route.to)
        };
        let subnets: Vec<IpNet> = before.routes.iter().filter_map(led_to).collect();
        let reset = conntrack::forget_led(&mut host.nft, &subnets).and_then(|waiting| {
            enter(&host.file)?;
            tickle::all(&waiting).and(enter(&self.home))
        });
        if let Err(error) = reset {
            warn!(%error, "cannot reset connections to removed published ports, their clients may hang");
        }
    }
}
