//! Service: targets of new connections to a service: one of its tasks by weight, at random or by the client's address.
//!
//! Reads:   a service and its tasks on one network.
//! Writes:  the chain of its virtual addresses.
//! Never:   leads to a task that does not serve.
//! Start:   [`choice`], [`vip`]; [`shares`] for users.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use swarm_types::hash::fnv;
use swarm_types::id::{ServiceId, TaskId};
use swarm_types::network::endpoint::{Balance, EndpointMode, Port, PublishMode};
use swarm_types::network::rule_name;
use swarm_types::network::set::{ServiceEndpoint, TaskEndpoint};

use super::address::{STICKY_SEED, Version};
use super::firewall::{Chain, Choice, Chooser, Rule, Statement, Value, Verdict};

/// Tasks of a service on one network.
pub(crate) type Tasks = BTreeMap<TaskId, Arc<TaskEndpoint>>;

/// Address and port of a task; no port: that of the connection is kept.
type Destination = (IpAddr, Option<u16>);

/// Chains of a service's virtual addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Vip {
    pub(crate) chain: String,
    /// Virtual address and chain of each IP version that has a serving task.
    pub(crate) chains: Vec<(Version, IpAddr, Arc<Chain>)>,
}

/// Returns the tasks that a new connection may go to, in the same order on every node, so that sticky choices are
/// the same. None if no task serves. `port`: the published port; none: the destination port is kept.
pub(crate) fn choice<'a>(
    balance: Balance,
    version: Version,
    tasks: impl Iterator<Item = &'a Arc<TaskEndpoint>>,
    port: Option<&Port>,
) -> Option<Choice> {
    let target = |task: &'a Arc<TaskEndpoint>| {
        let port = match port {
            Some(port) if port.mode == PublishMode::Ingress => Some(task.target(port.target)?),
            port => port.map(|port| port.target),
        };
        Some((task.task, (version.first(&task.addrs)?, port), task.weight.max(1)))
    };
    let targets: Vec<_> = tasks.filter(|task| task.serving).filter_map(target).collect();
    let divisor = targets.iter().fold(0, |d, (.., weight)| gcd(d, *weight));
    let (by, targets) = match balance {
        Balance::Sticky if targets.len() > 1 => (Chooser::SourceHash(STICKY_SEED), deal(&targets)),
        Balance::Sticky | Balance::Random => {
            let shares = targets.iter().map(|(_, (addr, port), weight)| (*addr, *port, weight / divisor));
            (Chooser::Random, shares.collect())
        }
    };
    (!targets.is_empty()).then_some(Choice { by, targets })
}

/// Returns the share of new connections that each task of a service gets, in thousandths: [`choice`] for users.
pub fn shares(balance: Balance, tasks: &[Arc<TaskEndpoint>]) -> BTreeMap<TaskId, u64> {
    let chosen = |version| Some((version, choice(balance, version, tasks.iter(), None)?));
    let Some((version, Choice { targets, .. })) = Version::BOTH.into_iter().find_map(chosen) else {
        return BTreeMap::new();
    };
    let mut weights: BTreeMap<IpAddr, u64> = BTreeMap::new();
    for (addr, _, weight) in targets {
        *weights.entry(addr).or_default() += u64::from(weight);
    }
    let total: u64 = weights.values().sum();
    let share = |addr| weights.get(&addr).map(|weight| weight * 1000 / total);
    tasks.iter().filter_map(|task| Some((task.task, share(version.first(&task.addrs)?)?))).collect()
}

/// True if [`choice`] would find a task.
pub(crate) fn is_serving<'a>(
    version: Version,
    mut tasks: impl Iterator<Item = &'a Arc<TaskEndpoint>>,
) -> bool {
    tasks.any(|task| task.serving && version.first(&task.addrs).is_some())
}

/// Number of hash values for the clients of a sticky service, which are distributed by their addresses. With 20
/// tasks, one has up to a seventh more or less than its share, with 100 up to a third; with more tasks than this
/// number, some have no clients.
const PLACES: u32 = 1024;

/// Assigns each hash value to the task with the highest score for it (rendezvous hashing, by weights): when a task
/// is added or removed, the clients of all others stay with their tasks.
fn deal(tasks: &[(TaskId, Destination, u32)]) -> Vec<(IpAddr, Option<u16>, u32)> {
    let tasks: Vec<_> =
        tasks.iter().map(|(id, addr, weight)| (fnv(id.as_str().as_bytes()), *addr, *weight)).collect();
    let score = |task: usize, place| f64::from(tasks[task].2) / -fraction(tasks[task].0, place).ln();
    let first = |place| {
        let scores = (0..tasks.len()).map(|task| (score(task, place), task));
        scores.max_by(|(a, _), (b, _)| a.total_cmp(b)).map(|(_, task)| task)
    };
    let mut owners: Vec<usize> = (0..PLACES).filter_map(first).collect();
    let mut counts = vec![0; tasks.len()];
    owners.iter().for_each(|owner| counts[*owner] += 1);
    // Among hundreds of tasks, or beside one with a hundred times the weight, a task may have got no value.
    for task in 0..tasks.len() {
        if counts[task] == 0 {
            let others = (0..PLACES).zip(&mut owners).filter(|(_, owner)| counts[**owner] > 1);
            let Some((_, owner)) =
                others.max_by(|(a, _), (b, _)| score(task, *a).total_cmp(&score(task, *b)))
            else {
                break;
            };
            counts[*owner] -= 1;
            counts[task] = 1;
            *owner = task;
        }
    }
    let mut dealt: Vec<(IpAddr, Option<u16>, u32)> = Vec::new();
    for (addr, port) in owners.into_iter().map(|owner| tasks[owner].1) {
        match dealt.last_mut() {
            Some((last, _, places)) if *last == addr => *places += 1,
            _ => dealt.push((addr, port, 1)),
        }
    }
    dealt
}

/// Returns a number between 0 and 1, evenly distributed (last steps of SplitMix64) and the same on every node.
fn fraction(task: u64, place: u32) -> f64 {
    let mut bits = task ^ u64::from(place + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    let high = u32::try_from((bits ^ (bits >> 31)) >> 32).unwrap_or(u32::MAX);
    (f64::from(high) + 0.5) / (f64::from(u32::MAX) + 1.0)
}

/// Returns the chains of a service's virtual addresses; none for an IP version without a serving task, so that
/// clients are refused at once.
pub(crate) fn vip(service: &ServiceEndpoint, tasks: &Tasks) -> Vip {
    let way = |version: Version| {
        let vip = version.first(&service.vips)?;
        let choice = choice(service.balance, version, tasks.values(), None)?;
        let rule = Rule::new([Statement::Dnat(choice)]).comment(&service.name);
        Some((version, vip, Arc::new(Chain { hook: None, rules: vec![rule] })))
    };
    let versions = Version::BOTH.into_iter().filter(|_| service.mode == EndpointMode::Vip);
    Vip { chain: rule_name::service_chain(service.service), chains: versions.filter_map(way).collect() }
}

/// Chains of services by name, and the virtual addresses that lead to them.
#[derive(Debug, Default)]
pub(crate) struct Vips {
    pub(crate) chains: BTreeMap<String, Arc<Chain>>,
    pub(crate) verdicts: BTreeMap<Vec<Value>, Verdict>,
}

impl Vips {
    pub(crate) fn of(version: Version, vips: &BTreeMap<ServiceId, Vip>) -> Self {
        let mut all = Self::default();
        for vip in vips.values() {
            for (_, addr, chain) in vip.chains.iter().filter(|(v, ..)| *v == version) {
                all.chains.insert(vip.chain.clone(), chain.clone());
                all.verdicts.insert(vec![Value::Addr(*addr)], Verdict::Goto(vip.chain.clone()));
            }
        }
        all
    }
}

fn gcd(a: u32, b: u32) -> u32 {
    if b == 0 { a } else { gcd(b, a % b) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the address of the task that has each hash value.
    fn places(tasks: &[(&str, u32)]) -> Vec<IpAddr> {
        let of = |(name, weight): &(&str, u32)| {
            let last = name.as_bytes()[0];
            (TaskId::new(name), (IpAddr::from([10, 0, 0, last]), None), *weight)
        };
        let dealt = deal(&tasks.iter().map(of).collect::<Vec<_>>());
        dealt.into_iter().flat_map(|(addr, _, count)| std::iter::repeat_n(addr, count as usize)).collect()
    }

    #[test]
    fn every_task_has_clients() {
        let names: Vec<_> = (0..200).map(|n| format!("{}{n}", char::from(n))).collect();
        let tasks: Vec<_> = names
            .iter()
            .enumerate()
            .map(|(n, name)| {
                (
                    TaskId::new(name),
                    (IpAddr::from([10, 0, 1, u8::try_from(n).unwrap()]), None),
                    if n == 0 { 1000 } else { 1 },
                )
            })
            .collect();
        let dealt = deal(&tasks);
        let served: std::collections::BTreeSet<_> = dealt.iter().map(|(addr, ..)| *addr).collect();
        assert_eq!((served.len(), dealt.iter().map(|(.., places)| places).sum::<u32>()), (200, PLACES));
    }

    #[test]
    fn clients_stay_with_their_task_when_another_comes() {
        let four = places(&[("a", 1), ("b", 1), ("c", 1), ("d", 1)]);
        let five = places(&[("a", 1), ("b", 1), ("c", 1), ("d", 1), ("e", 1)]);
        assert_eq!((four.len(), five.len()), (1024, 1024));
        let moved: Vec<_> = four.iter().zip(&five).filter(|(before, now)| before != now).collect();
        assert!(moved.iter().all(|(_, now)| **now == IpAddr::from([10, 0, 0, b'e'])), "only to the new one");
        assert!((150..260).contains(&moved.len()), "a fifth: {}", moved.len());
        let heavy = places(&[("a", 3), ("b", 1)])
            .iter()
            .filter(|addr| **addr == IpAddr::from([10, 0, 0, b'a']))
            .count();
        assert!((700..840).contains(&heavy), "three quarters: {heavy}");
    }
}
