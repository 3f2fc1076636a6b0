//! The filter tables of iptables-legacy and ip6tables-legacy, converted to the form that iptables gives the same rules
//! in nftables (`linux/netfilter_ipv4/ip_tables.h`, `linux/netfilter_ipv6/ip6_tables.h`).

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::fd::AsFd;

use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use swarm_sys::netlink::{Writer, text, u16_at, u32_at};

use super::INPUT;
use crate::nft::expression::{self as expr, Register};
use crate::nft::number::{
    ACCEPT, Comparison, DROP, GOTO, Header, JUMP, NFPROTO_IPV4, NFPROTO_IPV6, RETURN, meta,
};
use crate::nft::{LowExpression, LowHook, LowRule, LowTable, LowTables};
use crate::sys;

/// Name of the converted tables.
pub(super) const NAME: &str = "filter (legacy)";
/// Size of the name of a table, and of the head of a match or a target.
const HEAD: usize = 32;

/// A filter table as the kernel returns it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Raw {
    /// `struct ipt_getinfo`: name, hooks, their starts, their policies' places, count, size.
    info: [u8; HEAD + 13 * 4],
    pub(super) entries: Vec<u8>,
}

impl Raw {
    fn number(&self, index: usize) -> usize {
        u32_at(&self.info, HEAD + 4 * index).unwrap_or(0) as usize
    }

    /// Returns the offset of the entry with the policy of a hook.
    pub(super) fn policy(&self, hook: u32) -> usize {
        self.number(6 + hook as usize)
    }

    /// Sets the counters of packets and bytes to zero. They are the last field before the matches of an entry.
    fn clear_counters(&mut self, layout: &Layout) {
        const COUNTERS: usize = 16;
        let mut offset = 0;
        while let Some(entry) = self.entries.get_mut(offset..offset + layout.matches) {
            entry[layout.matches - COUNTERS..].fill(0);
            offset += usize::from(u16_at(entry, layout.target + 2).unwrap_or(0)).max(layout.matches);
        }
    }
}

/// Reads the filter table of the thread's namespace; none if it does not exist, as reading would load its module.
pub(super) fn read(is_v4: bool) -> io::Result<Option<Raw>> {
    const INFO: libc::c_int = 64;
    const ENTRIES: libc::c_int = 65;
    let (list, family, level) = match is_v4 {
        true => ("/proc/thread-self/net/ip_tables_names", AddressFamily::Inet, libc::SOL_IP),
        false => ("/proc/thread-self/net/ip6_tables_names", AddressFamily::Inet6, libc::SOL_IPV6),
    };
    if !fs::read_to_string(list).unwrap_or_default().lines().any(|name| name == "filter") {
        return Ok(None);
    }
    // a raw socket would need a protocol: without one the kernel refuses it
    let socket = socket(family, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None)?;
    let mut raw = Raw { info: [0; HEAD + 13 * 4], entries: Vec::new() };
    raw.info[..6].copy_from_slice(b"filter");
    sys::socket_option_bytes(socket.as_fd(), level, INFO, &mut raw.info)?;
    // struct ipt_get_entries: name, size, and, eight bytes aligned, the entries
    let mut request = vec![0; HEAD + 8 + raw.number(12)];
    request[..6].copy_from_slice(b"filter");
    request[HEAD..HEAD + 4].copy_from_slice(&raw.info[HEAD + 12 * 4..]);
    sys::socket_option_bytes(socket.as_fd(), level, ENTRIES, &mut request)?;
    raw.entries = request.split_off(HEAD + 8);
    Ok(Some(raw))
}

/// Reads the filter tables by family, without their counters: the result changes only with the rules.
pub(super) fn read_all() -> io::Result<BTreeMap<u8, Raw>> {
    let mut all = BTreeMap::new();
    for family in [NFPROTO_IPV4, NFPROTO_IPV6] {
        if let Some(mut raw) = read(family == NFPROTO_IPV4)? {
            raw.clear_counters(layout_of(family));
            all.insert(family, raw);
        }
    }
    Ok(all)
}

/// Converts the result of [`read_all`].
pub(super) fn tables(all: &BTreeMap<u8, Raw>) -> LowTables {
    all.iter().map(|(family, raw)| ((*family, NAME.to_owned()), table(raw, layout_of(*family)))).collect()
}

fn layout_of(family: u8) -> &'static Layout {
    if family == NFPROTO_IPV4 { &V4 } else { &V6 }
}

/// Offsets in an entry, and other differences between the families.
struct Layout {
    address_bytes: usize,
    /// Offset of the source address in a packet.
    source: usize,
    /// Offset of the flags; those for `!` follow.
    flags: usize,
    goto_flag: u8,
    /// Flag for `-f`: the rule is for later fragments only.
    fragment_flag: u8,
    /// Offset of the target's offset; the size of the entry follows.
    target: usize,
    matches: usize,
}

const V4: Layout = Layout {
    address_bytes: 4,
    source: 12,
    flags: 82,
    goto_flag: 2,
    fragment_flag: 1,
    target: 88,
    matches: 112,
};
const V6: Layout = Layout {
    address_bytes: 16,
    source: 8,
    flags: 131,
    goto_flag: 4,
    fragment_flag: 0,
    target: 140,
    matches: 168,
};

/// An entry of a table.
struct Entry<'a> {
    offset: usize,
    /// Bytes before the target.
    conditions: &'a [u8],
    /// Name of the target; empty for a verdict.
    target: String,
    data: &'a [u8],
}

/// Returns the name and the data of a match or a target.
fn extension(bytes: &[u8]) -> Option<(String, &[u8])> {
    Some((text(bytes.get(2..HEAD - 1)?), bytes.get(HEAD..usize::from(u16_at(bytes, 0)?))?))
}

fn entries<'a>(bytes: &'a [u8], layout: &Layout) -> Vec<Entry<'a>> {
    let at = |offset: usize| {
        let rest = bytes.get(offset..)?;
        let (target, size) = (u16_at(rest, layout.target)?, u16_at(rest, layout.target + 2)?);
        let (conditions, target) = rest.get(..usize::from(size))?.split_at_checked(usize::from(target))?;
        let (target, data) = extension(target).filter(|_| conditions.len() >= layout.matches)?;
        Some((Entry { offset, conditions, target, data }, offset + usize::from(size)))
    };
    std::iter::successors(at(0), |(_, next)| at(*next)).map(|(entry, _)| entry).collect()
}

/// Converts a table. The policy of a chain becomes its last rule.
fn table(raw: &Raw, layout: &Layout) -> LowTable {
    let entries = entries(&raw.entries, layout);
    let built_in = ["INPUT", "FORWARD", "OUTPUT"].into_iter().zip(2..);
    let mut starts: BTreeMap<usize, String> =
        built_in.map(|(name, at)| (raw.number(at), name.into())).collect();
    // A chain of the user begins after an entry that has its name.
    for (head, first) in entries.iter().zip(entries.iter().skip(1)).filter(|(head, _)| head.target == "ERROR")
    {
        starts.insert(first.offset, text(head.data));
    }
    let mut table = LowTable::default();
    for entry in entries.iter().filter(|entry| entry.target != "ERROR") {
        let Some((_, chain)) = starts.range(..=entry.offset).next_back() else { continue };
        let mut expressions = conditions(entry.conditions, layout);
        expressions.extend(target(entry, layout, &starts));
        let rule = LowRule { expressions, comment: String::new() };
        table.chains.entry(chain.clone()).or_default().rules.push(rule);
    }
    let hook = LowHook { kind: "filter".into(), point: INPUT, policy: ACCEPT, ..LowHook::default() };
    table.chains.entry("INPUT".into()).or_default().hook = Some(hook);
    table
}

/// Converts the conditions of an entry, which has at least [`Layout::matches`] bytes.
fn conditions(entry: &[u8], layout: &Layout) -> Vec<LowExpression> {
    const FIRST: Register = Register::FIRST;
    let (width, inverted) = (layout.address_bytes, entry[layout.flags + 1]);
    let how = |bit: u8| if inverted & bit == 0 { Comparison::Equal } else { Comparison::NotEqual };
    let small = |number: usize| u32::try_from(number).unwrap_or(0);
    let address = |at: usize| expr::payload(Header::Network, small(layout.source + at), small(width), FIRST);
    let mut all = Vec::new();
    // Each with the offsets of value and mask, their length, and the flag for `!`.
    for (load, value, mask, length, bit) in [
        (address(0), 0, 2 * width, width, 0x08),
        (address(width), width, 3 * width, width, 0x10),
        (expr::meta(meta::IIFNAME, FIRST), 4 * width, 4 * width + 32, 16, 0x01),
        (expr::meta(meta::OIFNAME, FIRST), 4 * width + 16, 4 * width + 48, 16, 0x02),
    ] {
        let mask = &entry[mask..mask + length];
        let value: Vec<u8> = entry[value..].iter().zip(mask).map(|(byte, mask)| byte & mask).collect();
        if mask.iter().any(|byte| *byte != 0) {
            all.extend([load, expr::and(FIRST, mask), expr::cmp(FIRST, how(bit), &value)]);
        }
    }
    let [_, protocol] = u16_at(entry, 4 * width + 64).unwrap_or(0).to_be_bytes();
    if protocol != 0 {
        all.extend([expr::meta(meta::L4PROTO, FIRST), expr::cmp(FIRST, how(0x40), &[protocol])]);
    }
    if entry[layout.flags] & layout.fragment_flag != 0 && inverted & 0x20 == 0 {
        all.push(named("match", "frag", &[]));
    }
    let mut rest = &entry[layout.matches..];
    while let Some((name, info)) = extension(rest) {
        all.push(named("match", &name, info));
        rest = &rest[HEAD + info.len()..];
    }
    all
}

fn target(entry: &Entry<'_>, layout: &Layout, starts: &BTreeMap<usize, String>) -> Option<LowExpression> {
    if !entry.target.is_empty() {
        return Some(named("target", &entry.target, &[]));
    }
    let verdict = u32_at(entry.data, 0)?;
    let is_goto = entry.conditions[layout.flags] & layout.goto_flag != 0;
    Some(match verdict.cast_signed() {
        -1 => expr::verdict(DROP.cast_signed(), None),
        -2 => expr::verdict(ACCEPT.cast_signed(), None),
        RETURN => expr::verdict(RETURN, None),
        // A rule without a target has the offset of the next rule.
        _ => {
            expr::verdict(if is_goto { GOTO } else { JUMP }, Some(starts.get(&(verdict as usize))?.as_str()))
        }
    })
}

/// Returns the expression for a match or a target.
fn named(kind: &str, name: &str, info: &[u8]) -> LowExpression {
    let mut attributes = Vec::new();
    let mut writer = Writer::new(&mut attributes);
    writer.text(1, name);
    writer.bytes(3, info);
    LowExpression { name: kind.into(), attributes, set: None }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_counters_are_cleared() {
        for (layout, counters) in [(&V4, 96..112), (&V6, 152..168)] {
            let mut entry = vec![7; 296];
            entry[layout.target + 2..layout.target + 4].copy_from_slice(&296_u16.to_ne_bytes());
            let mut raw = Raw { info: [0; HEAD + 13 * 4], entries: entry.repeat(3) };
            raw.clear_counters(layout);
            entry[counters].fill(0);
            assert_eq!(raw.entries, entry.repeat(3));
        }
    }

    proptest! {
        /// An entry with valid sizes and any other bytes is converted without a panic.
        #[test]
        fn any_entry_is_one_rule(mut entries in proptest::collection::vec(any::<u8>(), 296)) {
            for layout in [&V4, &V6] {
                for (at, number) in [(layout.target, 256_u16), (layout.target + 2, 296), (256, 40)] {
                    entries[at..at + 2].copy_from_slice(&number.to_ne_bytes());
                }
                let raw = Raw { info: [0; HEAD + 13 * 4], entries: entries.clone() };
                let rules: usize = table(&raw, layout).chains.values().map(|chain| chain.rules.len()).sum();
                prop_assert_eq!(rules, 1);
            }
        }
    }
}
