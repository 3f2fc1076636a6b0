//! Swarmd's accept rules in chains of other firewalls, which would drop packets that swarmd's own tables accept.
//!
//! Each rule is as late in its chain as it can be to take effect, so that all other rules there come first. It has
//! the form that iptables gives its own rules, as iptables otherwise refuses to list the table, and is identified
//! by its comment. If it was removed or the chain has changed, the next probe restores it. It is removed when
//! swarmd no longer needs it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use swarm_sys::netlink::{Refusal, Socket, be32, errno_of, find, text};
use swarm_worker_network_plan::address::TUNNEL;

use super::packet::UDP;
use super::{DEVICES, Place};
use crate::nft::expression::{self as expr, Register};
use crate::nft::number::{ACCEPT, Comparison, GOTO, Header, JUMP, meta};
use crate::nft::{LowChain, LowExpression, LowRule, LowTable, dump, wire};

/// Comment that identifies the rules of swarmd.
pub(super) const COMMENT: &str = "swarmd: services and containers";

/// Packets that a rule accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Accept {
    /// Packets that are forwarded to swarmd's devices: swarmd's own tables accept published ports only.
    To,
    /// Packets that come from swarmd's devices.
    From,
    /// VXLAN packets of encrypted networks that come out of the tunnel, to this UDP port.
    Tunnel(u16),
}

/// Accept rules that a chain needs, and the range of positions among its other rules where each takes effect.
pub(super) type Accepts = BTreeMap<Accept, RangeInclusive<usize>>;

impl Accept {
    pub(super) fn is_of_tunnel(&self) -> bool {
        matches!(self, Accept::Tunnel(_))
    }

    pub(super) fn rule(self) -> LowRule {
        let device = |key, name: &[u8]| {
            vec![expr::meta(key, Register::FIRST), expr::cmp(Register::FIRST, Comparison::Equal, name)]
        };
        let mut expressions = match self {
            Accept::To => device(meta::OIFNAME, DEVICES.as_bytes()),
            Accept::From => device(meta::IIFNAME, DEVICES.as_bytes()),
            Accept::Tunnel(port) => {
                let mut all = device(meta::IIFNAME, format!("{TUNNEL}\0").as_bytes());
                all.push(expr::meta(meta::L4PROTO, Register::FIRST));
                all.push(expr::cmp(Register::FIRST, Comparison::Equal, &[UDP]));
                all.push(expr::payload(Header::Transport, 2, 2, Register::FIRST));
                all.push(expr::cmp(Register::FIRST, Comparison::Equal, &port.to_be_bytes()));
                all
            }
        };
        expressions.extend([expr::counter(), expr::verdict(ACCEPT.cast_signed(), None)]);
        LowRule { expressions, comment: COMMENT.into() }
    }
}

/// A rule of swarmd in a chain.
#[derive(Debug)]
pub(super) struct Found {
    /// Position among all rules of the chain.
    index: usize,
    /// Number of other programs' rules before it.
    after: usize,
    rule: LowRule,
}

/// Takes swarmd's rules out of a parsed chain, which can then be evaluated without them.
pub(super) fn take(chain: &mut LowChain) -> Vec<Found> {
    let (mut found, mut others) = (Vec::new(), Vec::new());
    for (index, mut rule) in std::mem::take(&mut chain.rules).into_iter().enumerate() {
        let comments = rule.expressions.iter().any(is_our_comment);
        if rule.comment != COMMENT && !comments {
            others.push(rule);
            continue;
        }
        // `iptables-restore` stores comments as expressions.
        rule.expressions.retain(|expression| !is_our_comment(expression));
        found.push(Found { index, after: others.len(), rule });
    }
    chain.rules = others;
    found
}

fn is_our_comment(expression: &LowExpression) -> bool {
    let part = |kind| find(&expression.attributes, kind).map(text);
    expression.name == "match" && part(1).as_deref() == Some("comment") && part(3).as_deref() == Some(COMMENT)
}

/// Returns the positions where a rule takes effect that has to come after all others before the rule `end`. Rules
/// that only log may follow it: they would log the packet as dropped.
pub(super) fn gap(table: &LowTable, chain: &str, end: usize) -> RangeInclusive<usize> {
    let rules = table.chains.get(chain).map_or(&[][..], |chain| &chain.rules);
    let logs = rules[..end.min(rules.len())].iter().rev().take_while(|rule| ends_nothing(table, rule, 0));
    end - logs.count()..=end
}

/// True if every packet continues after the rule.
fn ends_nothing(table: &LowTable, rule: &LowRule, depth: usize) -> bool {
    const DEPTH: usize = 16;
    let follows = |chain: Option<String>| {
        let chain = chain.and_then(|name| table.chains.get(&name)).filter(|_| depth < DEPTH);
        chain.is_some_and(|chain| chain.rules.iter().all(|rule| ends_nothing(table, rule, depth + 1)))
    };
    rule.expressions.iter().all(|expression| {
        let part = |kind| find(&expression.attributes, kind);
        match &*expression.name {
            "immediate" if part(1).map(be32) == Some(0) => {
                let verdict = part(2).and_then(|data| find(data, 2)).unwrap_or_default();
                let code = find(verdict, 1).map_or(0, be32).cast_signed();
                [JUMP, GOTO].contains(&code) && follows(find(verdict, 2).map(text))
            }
            "target" => part(1).map(text).is_some_and(|name| ["LOG", "NFLOG"].contains(&&*name)),
            "meta" | "ct" | "payload" | "cmp" | "bitwise" | "limit" | "match" | "counter" | "log" => true,
            _ => false,
        }
    })
}

/// True if a chain has exactly these rules of swarmd, where they take effect.
pub(super) fn is_as_wanted(found: &[Found], accepts: &Accepts) -> bool {
    let is_there = |(accept, gap): (&Accept, &RangeInclusive<usize>)| {
        let expressions = accept.rule().expressions;
        found.iter().any(|found| gap.contains(&found.after) && found.rule.expressions == expressions)
    };
    found.len() == accepts.len() && accepts.iter().all(is_there)
}

/// Replaces the rules in `found` by those in `accepts`. `generation` is that of the tables, and is updated.
///
/// # Errors
///
/// Errors of the kernel, among them EPERM for a table that only its owner may change, and ERESTART if any table
/// was changed meanwhile.
pub(super) fn put(
    socket: &mut Socket,
    place: &Place<'_>,
    found: &[Found],
    accepts: &Accepts,
    generation: &mut u32,
) -> Result<(), Refusal> {
    let handles = dump::handles(socket, place.family, place.table, place.chain)?;
    let is_found = |index: usize| found.iter().any(|found| found.index == index);
    let (gone, others): (Vec<_>, Vec<_>) =
        handles.into_iter().enumerate().partition(|(index, _)| is_found(*index));
    let gone: Vec<u64> = gone.into_iter().map(|(_, handle)| handle).collect();
    let before = |gap: &RangeInclusive<usize>| others.get(*gap.start()).map(|(_, handle)| *handle);
    let new: Vec<_> = accepts.iter().map(|(accept, gap)| (before(gap), accept.rule())).collect();
    let mut batch = wire::exchange(place.family, (place.table, place.chain), &gone, &new, *generation);
    let refused = socket.send_batch(&mut batch.requests).map_err(|e| errno_of(&e))?;
    match refused.into_iter().next() {
        Some((_, why)) => Err(why),
        None => {
            *generation = generation.checked_add(1).unwrap_or(1);
            Ok(())
        }
    }
}
