//! Order in which due steps begin, and the share of an authority's limits that names without a sign of life may use.
//!
//! Reads:   `Cluster.certificates`, services.
//! Writes:  nothing.
//! Never:   lets names that have failed take all places.
//! Start:   [`next`], [`Budget`].

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use swarm_types::domain::acme::CertificateOrder;
use swarm_types::time::Timestamp;

use super::{PATIENCE, Step, due};
use crate::store::View;

/// Most names that are worked on at the same time.
const AT_ONCE: usize = 16;
/// Number of these places that names which have failed leave to others.
const RESERVED: usize = 8;
/// Most orders within [`PERIOD`] for names that do not seem to lead here. Let's Encrypt allows 300 orders in three hours.
const UNVERIFIED_ORDERS: usize = 50;
const PERIOD: Duration = Duration::from_secs(3600);

/// Urgency of a step. The least begins first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Renewal,
    /// First attempt, by the last change of the name's service: the newest first.
    New(Reverse<Timestamp>),
    /// A step that concerns no order.
    Upkeep,
    /// Further attempt soon after the first failure, by the time of that: an entry in DNS may just have been made.
    Recent(Reverse<Timestamp>),
    /// Any other attempt, by the time since which it is due.
    Failing(Timestamp),
}

impl Rank {
    fn of(step: Step, order: &CertificateOrder, changed: Timestamp, now: Timestamp) -> Rank {
        match step {
            Step::ReadWindow | Step::Forget => Rank::Upkeep,
            Step::Obtain if order.failures == 0 && order.expires.is_zero() => Rank::New(Reverse(changed)),
            Step::Obtain if order.failures == 0 => Rank::Renewal,
            Step::Obtain if now.since(order.failing_since) < PATIENCE => {
                Rank::Recent(Reverse(order.failing_since))
            }
            Step::Obtain => Rank::Failing(order.retry_at),
        }
    }

    /// Returns the number of steps under way at which this one has to wait.
    fn limit(self) -> usize {
        match self {
            Rank::Renewal | Rank::New(_) | Rank::Upkeep => AT_ONCE,
            Rank::Recent(_) | Rank::Failing(_) => AT_ONCE - RESERVED,
        }
    }
}

/// Returns the steps that begin now, the most urgent first. `busy`: names with a step under way.
pub fn next(view: &View, now: Timestamp, busy: &BTreeSet<&str>) -> Vec<(String, Step)> {
    let mut due = due(view, now);
    due.retain(|name, _| !busy.contains(name.as_str()));
    let Some(cluster) = view.cluster().filter(|_| !due.is_empty()) else { return Vec::new() };
    let mut changed = BTreeMap::<&str, Timestamp>::new();
    for service in view.services() {
        changed.extend(
            service.spec.domains.iter().map(|domain| (domain.name.as_str(), service.meta.updated_at)),
        );
    }
    let none = CertificateOrder::default();
    let ranked = due.into_iter().map(|(name, step)| {
        let order = cluster.certificates.get(&name).unwrap_or(&none);
        let changed = changed.get(name.as_str()).copied().unwrap_or(Timestamp::ZERO);
        ((Rank::of(step, order, changed, now), name), step)
    });
    let ranked: BTreeMap<(Rank, String), Step> = ranked.collect();
    let fitting =
        ranked.into_iter().zip(busy.len()..).take_while(|(((rank, _), _), taken)| *taken < rank.limit());
    fitting.map(|(((_, name), step), _)| (name, step)).collect()
}

/// Times of the recent orders for names that do not seem to lead here. A new leader begins with none.
#[derive(Debug, Default)]
pub struct Budget(VecDeque<Timestamp>);

impl Budget {
    /// Counts such an order. False if it has to wait.
    pub fn take(&mut self, now: Timestamp) -> bool {
        self.0.retain(|at| now.since(*at) < PERIOD);
        let has_room = self.0.len() < UNVERIFIED_ORDERS;
        if has_room {
            self.0.push_back(now);
        }
        has_room
    }
}
