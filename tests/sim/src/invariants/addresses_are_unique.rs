//! On each network an address has one holder: a live task, a service or a node. After its release only another
//! task of the same service may have it before the quarantine is over.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use swarm_manager_core::store::View;
use swarm_types::defaults;
use swarm_types::id::{NetworkId, ServiceId, TaskId};
use swarm_types::time::Timestamp;

use crate::reach;

/// Longest time from a decision to its commit. A slower leader has been replaced.
const LATE: Duration = Duration::from_secs(2);

/// Last holder of each address, and the time until which it had it.
#[derive(Debug, Default)]
pub struct AddressesAreUnique {
    last: BTreeMap<(NetworkId, IpAddr), (Holder, Timestamp)>,
    /// Ends of tasks that are still live in the store: the last term in which each was reported, and the time.
    ends: BTreeMap<TaskId, (u64, Timestamp)>,
}

/// Holder of an address: its name, and the service if it is a task.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Holder {
    who: String,
    task_of: Option<ServiceId>,
}

impl Holder {
    fn new(who: String) -> Holder {
        Holder { who, task_of: None }
    }
    /// Returns true if a client of the one may reach the other: both are the same, or tasks of one service.
    fn may_follow(&self, other: &Holder) -> bool {
        self == other || (self.task_of.is_some() && self.task_of == other.task_of)
    }
}

impl AddressesAreUnique {
    /// Records that the leader of `term` received the end of a task at its time `now`.
    pub fn end_reported(&mut self, task: TaskId, term: u64, now: Timestamp) {
        if self.ends.get(&task).is_none_or(|(known, _)| *known < term) {
            self.ends.insert(task, (term, now));
        }
    }

    /// Checks a state of the store.
    ///
    /// # Errors
    /// Names an address with a second holder.
    pub fn check(&mut self, view: &View) -> Result<(), String> {
        let now = view.newest_time();
        // An ended task had its addresses until its end, not until the end was stored.
        for task in view.tasks().filter(|t| !t.is_live()) {
            for place in task.attachments.iter().flat_map(|a| a.addrs.iter().map(|addr| (a.network, *addr))) {
                if let Some((who, until)) = self.last.get_mut(&place)
                    && who.who == format!("task {}", task.id)
                {
                    *until = task.status.applied_at.min(*until);
                }
            }
        }
        // The store never shows the end of a task that the same transaction deletes.
        self.ends.retain(|id, (_, at)| {
            if view.task(id).is_none() {
                let name = format!("task {id}");
                for (_, until) in self.last.values_mut().filter(|(holder, _)| holder.who == name) {
                    *until = (*at).min(*until);
                }
            }
            view.task(id).is_some_and(|task| task.is_live())
        });
        // A removed task may not be in the store any more: its network has the time of the release.
        for network in view.networks() {
            for (addr, at) in &network.released {
                if let Some((_, until)) = self.last.get_mut(&(network.id, *addr))
                    && until.since(*at) < LATE
                {
                    *until = (*at).min(*until);
                }
            }
        }
        let mut seen = BTreeMap::new();
        for (place, who) in holders(view) {
            if let Some(other) = seen.insert(place, who.clone()) {
                return Err(format!("{} and {} have {}", who.who, other.who, place.1));
            }
            let before = self.last.insert(place, (who.clone(), now));
            reach::met_if(before.as_ref().is_some_and(|(other, _)| *other != who));
            if let Some((other, until)) = before.filter(|(other, _)| !who.may_follow(other))
                && now.since(until) < defaults::ADDRESS_QUARANTINE
            {
                return Err(format!(
                    "{} has {} {:?} after {}",
                    who.who,
                    place.1,
                    now.since(until),
                    other.who
                ));
            }
        }
        Ok(())
    }
}

fn holders(view: &View) -> Vec<((NetworkId, IpAddr), Holder)> {
    let mut all = Vec::new();
    for task in view.tasks().filter(|t| t.is_live() && !t.attachments.is_empty()) {
        for attachment in &task.attachments {
            let holder = Holder { who: format!("task {}", task.id), task_of: Some(task.service) };
            let mine = |addr: &IpAddr| ((attachment.network, *addr), holder.clone());
            all.extend(attachment.addrs.iter().map(mine));
        }
    }
    for service in view.services() {
        for (network, addrs) in &service.endpoint.vips {
            all.extend(
                addrs.iter().map(|addr| ((*network, *addr), Holder::new(format!("service {}", service.id)))),
            );
        }
    }
    let ingress = view.ingress_network().map(|n| n.id);
    for node in view.nodes() {
        let mine = |addr: &IpAddr| Some(((ingress?, *addr), Holder::new(format!("node {}", node.id))));
        all.extend(node.entry.iter().filter_map(mine));
    }
    all
}
