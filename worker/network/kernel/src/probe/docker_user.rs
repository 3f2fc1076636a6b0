//! `DOCKER-USER`: the chain of iptables in which administrators restrict the access to containers. Their scripts only fill it,
//! and rely on the daemon to create it and to call it from `FORWARD`.

use std::collections::BTreeSet;
use std::process::Command;

use swarm_sys::netlink::{be32, find, text};
use swarm_types::network::set::NetworkProblem;
use tracing::{debug, info};

use super::{legacy_table, problem};
use crate::nft::expression as expr;
use crate::nft::number::{GOTO, JUMP, NFPROTO_IPV4, NFPROTO_IPV6, RETURN};
use crate::nft::{LowExpression, LowRule, LowTable, LowTables};

pub(super) const CHAIN: &str = "DOCKER-USER";
/// Chain in which Docker accepts the ports of its routing mesh, whichever device they go to.
const MESH_CHAIN: &str = "DOCKER-INGRESS";
/// Time in seconds for another program to release the lock of iptables.
const PATIENCE: &str = "2";

/// Runs iptables. True if it has succeeded.
fn run(program: &str, words: &[&str]) -> bool {
    let ended = Command::new(program).args(["-w", PATIENCE]).args(words).output();
    ended.is_ok_and(|output| output.status.success())
}

/// Calls the chain first in FORWARD, unless it is called there. False if that fails, as it does without the chain.
fn call(program: &str) -> bool {
    if run(program, &["-C", "FORWARD", "-j", CHAIN]) {
        return true;
    }
    let is_added = run(program, &["-I", "FORWARD", "-j", CHAIN]);
    if is_added {
        info!(firewall.program = program, "added the jump to the DOCKER-USER chain for administrator rules");
    }
    is_added
}

/// Creates the chain and calls it, unless that is so. Rules in it stay as they are. Does nothing without iptables, as there can be
/// no rules then. Blocks while iptables runs.
pub fn provide_docker_user() {
    for program in ["iptables", "ip6tables"] {
        // Fails if the chain exists.
        run(program, &["-N", CHAIN]);
        if !call(program) {
            debug!(firewall.program = program, "no DOCKER-USER chain: iptables is missing or rejected it");
        }
    }
}

/// A table of iptables with rules in the chain, to which nothing leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Uncalled {
    is_ipv4: bool,
    is_legacy: bool,
}

impl Uncalled {
    /// Finds all such tables. An empty chain does not count, because a script may be about to delete it.
    pub(super) fn find(tables: &LowTables) -> Vec<Uncalled> {
        let mut all = Vec::new();
        for ((family, name), table) in tables {
            let is_legacy = name == legacy_table::NAME;
            let is_of_iptables =
                [NFPROTO_IPV4, NFPROTO_IPV6].contains(family) && (is_legacy || name == "filter");
            // In a legacy table, each chain ends with a rule that returns.
            let has_rules =
                table.chains.get(CHAIN).is_some_and(|chain| chain.rules.len() > usize::from(is_legacy));
            if is_of_iptables && has_rules && !reachable(table, "FORWARD").contains(CHAIN) {
                all.push(Uncalled { is_ipv4: *family == NFPROTO_IPV4, is_legacy });
            }
        }
        all
    }

    /// Adds the jump in the thread's network namespace. Returns the problem if that fails.
    pub(super) fn call(self) -> Option<NetworkProblem> {
        let program = if self.is_ipv4 { "iptables" } else { "ip6tables" };
        let exact = format!("{program}-{}", if self.is_legacy { "legacy" } else { "nft" });
        let is_called = call(&exact) || call(program);
        (!is_called).then(|| {
            problem(format!(
                "the rules in the {CHAIN} chain have no effect, because {program} is missing or has refused the jump to it; \
                 add it ({exact} -I FORWARD -j {CHAIN})"
            ))
        })
    }
}

/// Returns the chain to which a rule jumps.
fn target(rule: &LowRule) -> Option<String> {
    let last = rule.expressions.last().filter(|expression| expression.name == "immediate")?;
    let verdict = find(find(&last.attributes, 2)?, 2)?;
    let code = be32(find(verdict, 1)?).cast_signed();
    find(verdict, 2).map(text).filter(|_| [JUMP, GOTO].contains(&code))
}

/// Returns a chain and all to which it leads.
fn reachable(table: &LowTable, first: &str) -> BTreeSet<String> {
    let (mut found, mut next) = (BTreeSet::new(), vec![first.to_owned()]);
    while let Some(name) = next.pop() {
        let Some(chain) = table.chains.get(&name) else { continue };
        if found.insert(name) {
            next.extend(chain.rules.iter().filter_map(target));
        }
    }
    found
}

fn returns(condition: Option<LowExpression>) -> LowRule {
    let expressions = condition.into_iter().chain([expr::verdict(RETURN, None)]).collect();
    LowRule { expressions, comment: String::new() }
}

/// Replaces the rules of a chain. An empty one would count as a chain that only logs, before which an accept rule may go.
fn pass(table: &mut LowTable, name: &str) {
    if let Some(chain) = table.chains.get_mut(name) {
        chain.rules = vec![returns(None)];
    }
}

/// Takes the ports of Docker's routing mesh out of the tables, as if its services had stopped.
pub(super) fn without_mesh(tables: &mut LowTables) {
    tables.values_mut().for_each(|table| pass(table, MESH_CHAIN));
}

/// Prepares tables for the decision on accept rules, so that none is placed before the chain: its drops are intended.
///
/// `has_adopted`: as in Docker, all that the chain does not drop is to be accepted. Otherwise an accept rule in it leaves the
/// other packets to the policy.
pub(super) fn respect(tables: &mut LowTables, has_adopted: bool) {
    without_mesh(tables);
    for table in tables.values_mut() {
        if has_adopted {
            reachable(table, CHAIN).iter().for_each(|name| pass(table, name));
        } else if let Some(chain) = table.chains.get_mut(CHAIN) {
            let unknown = LowExpression { name: "unknown".into(), attributes: Vec::new(), set: None };
            chain.rules.insert(0, returns(Some(unknown)));
        }
    }
}
