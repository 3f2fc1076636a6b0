//! Decides for which clients the rules of the host close a published port: those whose connections a program of the
//! host would not get at that port.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::input_rule::{Action, InputChain, InputRule, Key, is_default};
use super::packet::Device;
use super::ranges::{Ranges, number};

/// Nesting limit of the kernel.
const DEPTH: usize = 16;

/// Properties of a connection, except its source.
#[derive(Debug, Clone, Copy)]
pub(super) struct Connection<'a> {
    pub(super) port: u16,
    /// Device by which it arrives; none: one that no rule names.
    pub(super) device: Option<&'a Device>,
    /// Address of the host; none: one that no rule names.
    pub(super) address: Option<IpAddr>,
    /// Device to which it is forwarded, and behind which `address` is; none: it is for the host.
    pub(super) output: Option<&'a Device>,
}

impl Connection<'_> {
    /// True if the connection meets the conditions of a rule.
    pub(super) fn meets(&self, rule: &InputRule) -> bool {
        rule.conditions.iter().all(|(key, ranges)| match self.value(*key) {
            Some(value) => ranges.contains(value),
            // Only an inverted condition has both ends.
            None => ranges.contains(0) && ranges.contains(u128::MAX),
        })
    }

    fn value(&self, key: Key) -> Option<u128> {
        match key {
            Key::Source => None,
            Key::Destination => self.address.map(|address| match address {
                IpAddr::V4(address) => number(&address.octets()),
                IpAddr::V6(address) => number(&address.octets()),
            }),
            Key::Port => Some(number(&self.port.to_be_bytes())),
            Key::DeviceName => self.device.map(|device| number(device.name.as_bytes())),
            Key::DeviceIndex => self.device.map(|device| number(&device.index.to_ne_bytes())),
            Key::OutputName => self.output.map(|device| number(device.name.as_bytes())),
            Key::OutputIndex => self.output.map(|device| number(&device.index.to_ne_bytes())),
        }
    }
}

/// Effect of the host's rules on a connection.
#[derive(Debug, Default)]
pub(super) struct Closed {
    /// Clients whose connections are dropped.
    pub(super) sources: Ranges,
    /// Chains that drop them.
    pub(super) chains: BTreeSet<String>,
    /// Rules and policies that drop them, each with its clients.
    pub(super) rules: BTreeMap<String, Ranges>,
    /// Rules that cannot be evaluated, and might change `sources`. They are skipped.
    pub(super) unknown: BTreeSet<String>,
}

/// Returns the clients that `inputs` drop. Policies, and rules that name neither a port nor a source, drop only with
/// `with_defaults`.
pub(super) fn closed(inputs: &[InputChain], connection: Connection<'_>, with_defaults: bool) -> Closed {
    let mut all = Closed::default();
    for input in inputs {
        let mut walk = Walk::new(input, connection, with_defaults);
        let undecided = walk.chain(&input.name, Ranges::all(), false, 0);
        if with_defaults && input.drops_by_default {
            walk.close(&input.name, None, &undecided);
        }
        for Skipped { rule, closes, opens } in walk.skipped {
            if !closes.without(&walk.sources).is_empty() || !opens.intersection(&walk.sources).is_empty() {
                all.unknown.insert(rule);
            }
        }
        all.sources = Ranges::union([&all.sources, &walk.sources]);
        all.chains.extend(walk.chains);
        all.rules.extend(walk.rules);
    }
    all
}

/// A rule that cannot be evaluated, and the clients for which it may decide.
struct Skipped {
    rule: String,
    closes: Ranges,
    opens: Ranges,
}

/// Passage of the connections of all clients through one base chain.
struct Walk<'a> {
    input: &'a InputChain,
    connection: Connection<'a>,
    with_defaults: bool,
    sources: Ranges,
    chains: BTreeSet<String>,
    rules: BTreeMap<String, Ranges>,
    skipped: Vec<Skipped>,
}

impl<'a> Walk<'a> {
    fn new(input: &'a InputChain, connection: Connection<'a>, with_defaults: bool) -> Self {
        let (sources, chains, rules, skipped) = Default::default();
        Self { input, connection, with_defaults, sources, chains, rules, skipped }
    }

    fn place(&self, chain: &str) -> String {
        format!("chain {chain} of table {}", self.input.table)
    }

    /// `position`: that of the rule; none: the chain's policy.
    fn close(&mut self, chain: &str, position: Option<usize>, clients: &Ranges) {
        if !clients.is_empty() {
            self.sources = Ranges::union([&self.sources, clients]);
            self.chains.insert(self.place(chain));
            let which = position.map_or_else(|| "the policy".to_owned(), |number| format!("rule {number}"));
            let of_rule = self.rules.entry(format!("{which} of {}", self.place(chain))).or_default();
            *of_rule = Ranges::union([&*of_rule, clients]);
        }
    }

    /// Returns the clients that come back from a chain. `is_specific`: a rule for a port or a source led here.
    fn chain(&mut self, name: &str, mut clients: Ranges, is_specific: bool, depth: usize) -> Ranges {
        let (input, connection) = (self.input, self.connection);
        let rules = input.chains.get(name).filter(|_| depth <= DEPTH).into_iter().flatten();
        let mut returned = Ranges::default();
        for rule in rules.filter(|rule| connection.meets(rule)) {
            let matched = clients.intersection(&rule.sources);
            if matched.is_empty() {
                continue;
            }
            if rule.is_unknown {
                let mut trial = Walk::new(input, connection, self.with_defaults);
                let (left, _) = trial.apply(name, rule, matched, is_specific, depth);
                let rule = format!("rule {} of {}", rule.position, self.place(name));
                self.skipped.push(Skipped {
                    rule,
                    opens: left.without(&trial.sources),
                    closes: trial.sources,
                });
                self.skipped.extend(trial.skipped);
                continue;
            }
            let (left, back) = self.apply(name, rule, matched, is_specific, depth);
            clients = clients.without(&left);
            returned = Ranges::union([&returned, &back]);
        }
        Ranges::union([&returned, &clients])
    }

    /// Applies a verdict. Returns the clients that leave the chain, and those of them that return to its caller.
    fn apply(
        &mut self,
        chain: &str,
        rule: &InputRule,
        clients: Ranges,
        is_specific: bool,
        depth: usize,
    ) -> (Ranges, Ranges) {
        let (is_specific, none) = (is_specific || rule.is_specific, Ranges::default());
        match &rule.action {
            Action::Accept => (clients, none),
            Action::Drop if is_specific || self.with_defaults => {
                self.close(chain, Some(rule.position), &clients);
                (clients, none)
            }
            // A rule for the port may follow the default.
            Action::Drop => (Ranges::default(), none),
            Action::Return => (clients.clone(), clients),
            Action::Jump(to) => {
                let is_specific = is_specific && !is_default(to, &self.input.chains);
                let back = self.chain(to, clients.clone(), is_specific, depth + 1);
                (clients.without(&back), none)
            }
            Action::Goto(to) => {
                let is_specific = is_specific && !is_default(to, &self.input.chains);
                let back = self.chain(to, clients.clone(), is_specific, depth + 1);
                (clients, back)
            }
        }
    }
}
