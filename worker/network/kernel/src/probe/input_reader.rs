//! Reads the expressions of one rule into [`InputRule`]s. Comparisons of addresses, ports and devices become
//! conditions; all other expressions are evaluated for the first packet of a connection ([`RuleEval`]).

use std::collections::BTreeMap;

use swarm_sys::netlink::{be32, find, text};

use super::input_match;
use super::input_rule::{Action, InputRule, Key};
use super::packet::{Packet, sure};
use super::ranges::{Ranges, bits_after, number};
use super::rule_eval::{Ends, RuleEval, Step};
use super::ternary::{Answer, Registers};
use crate::nft::number::{ACCEPT, DROP, GOTO, Header, JUMP, RETURN, fib, flag, meta};
use crate::nft::{LowData, LowExpression, LowRule, LowSet, LowTable};

/// Content of a register.
#[derive(Debug, Clone, Copy)]
struct Load {
    /// None: the bytes are in [`Reader::registers`].
    key: Option<Key>,
    bytes: usize,
    /// Last bits of the key, which were not loaded or are masked.
    ignored: u128,
}

impl Load {
    fn new(key: Option<Key>, bytes: usize) -> Self {
        Self { key, bytes, ignored: bits_after(bytes) }
    }
}

/// One case in which a rule matches.
#[derive(Debug, Clone, Default)]
struct Branch {
    conditions: Vec<(Key, Ranges)>,
    is_unknown: bool,
    action: Option<Action>,
}

struct Reader<'a> {
    table: &'a LowTable,
    packet: &'a Packet,
    registers: Registers,
    /// Contents by offset in the registers.
    loads: BTreeMap<usize, Load>,
    /// Offset of both ports, which nft and iptables load at once if a rule names both.
    both_ports: Option<usize>,
    /// True if an expression uses the port or the source.
    uses_client_or_port: bool,
    branches: Vec<Branch>,
}

/// Returns the cases in which a rule has a verdict for `packet`, whatever its addresses, port and device are.
pub(super) fn branches(table: &LowTable, packet: &Packet, rule: &LowRule, position: usize) -> Vec<InputRule> {
    let mut reader = Reader {
        table,
        packet,
        registers: Registers::new(),
        loads: BTreeMap::new(),
        both_ports: None,
        uses_client_or_port: false,
        branches: vec![Branch::default()],
    };
    for expression in &rule.expressions {
        if reader.branches.iter().all(|branch| branch.action.is_some()) {
            break;
        }
        reader.read(expression);
    }
    let uses_client_or_port = reader.uses_client_or_port;
    let rule = |Branch { conditions, is_unknown, action }: Branch| {
        let is_named =
            |(key, ranges): &(Key, Ranges)| matches!(key, Key::Source | Key::Port) && !ranges.is_all();
        let is_specific = conditions.iter().any(is_named) || (is_unknown && uses_client_or_port);
        let (sources, conditions): (Vec<_>, Vec<_>) =
            conditions.into_iter().partition(|(key, _)| *key == Key::Source);
        let sources = sources.iter().fold(Ranges::all(), |all, (_, ranges)| all.intersection(ranges));
        Some(InputRule { sources, conditions, is_specific, is_unknown, action: action?, position })
    };
    reader.branches.into_iter().filter_map(rule).collect()
}

fn attribute(expression: &LowExpression, kind: u16) -> Option<u32> {
    find(&expression.attributes, kind).map(be32)
}

fn data(expression: &LowExpression, kind: u16) -> &[u8] {
    find(&expression.attributes, kind).and_then(|data| find(data, 1)).unwrap_or_default()
}

/// Returns the offset of the register that an attribute names.
fn register(expression: &LowExpression, kind: u16) -> usize {
    Registers::start(attribute(expression, kind).unwrap_or(0))
}

fn action(code: i32, chain: Option<String>) -> Option<Action> {
    match code {
        JUMP => chain.map(Action::Jump),
        GOTO => chain.map(Action::Goto),
        RETURN => Some(Action::Return),
        code if code == ACCEPT.cast_signed() => Some(Action::Accept),
        code if code == DROP.cast_signed() => Some(Action::Drop),
        _ => None,
    }
}

impl Reader<'_> {
    fn read(&mut self, expression: &LowExpression) {
        let done = match &*expression.name {
            "payload" | "meta" | "ct" | "fib" => self.load(expression),
            "bitwise" => self.mask(expression),
            "cmp" | "range" => self.compare(expression),
            "lookup" => self.lookup(expression),
            "match" => self.iptables(expression),
            "immediate" if attribute(expression, 1) == Some(0) => {
                let verdict = find(&expression.attributes, 2).and_then(|data| find(data, 2));
                let part = |kind| find(verdict.unwrap_or_default(), kind);
                self.end(action(part(1).map_or(0, be32).cast_signed(), part(2).map(text)));
                Some(())
            }
            _ => None,
        };
        if done.is_none() {
            // It may write to any register.
            self.loads.clear();
            self.both_ports = None;
            self.evaluate(expression);
        }
    }

    fn evaluate(&mut self, expression: &LowExpression) {
        let step = RuleEval::new(self.table, self.packet).step(expression, &mut self.registers, 0);
        match step {
            // A rule for the packets beyond a limit.
            Step::If(Answer::No) if ["limit", "connlimit", "quota"].contains(&&*expression.name) => {
                self.only_if(Answer::Maybe);
            }
            Step::If(answer) => self.only_if(answer),
            Step::End(_, ends) => {
                // Otherwise a program decides, which may drop the packet.
                self.only_if(if ends == Ends::DROPPED { Answer::Yes } else { Answer::Maybe });
                self.end(Some(Action::Drop));
            }
        }
    }

    fn only_if(&mut self, answer: Answer) {
        match answer {
            Answer::Yes => {}
            Answer::Maybe => self.branches.iter_mut().for_each(|branch| branch.is_unknown = true),
            Answer::No => self.branches.clear(),
        }
    }

    fn require(&mut self, key: Key, ranges: &Ranges) {
        self.branches.iter_mut().for_each(|branch| branch.conditions.push((key, ranges.clone())));
    }

    fn end(&mut self, action: Option<Action>) {
        self.branches.iter_mut().for_each(|branch| branch.action.clone_from(&action));
    }

    fn load(&mut self, expression: &LowExpression) -> Option<()> {
        const NETWORK: u32 = Header::Network as u32;
        const TRANSPORT: u32 = Header::Transport as u32;
        const IIF: u32 = 4;
        const OIF: u32 = 5;
        const PACKET_TYPE: u32 = 19;
        const OF_DESTINATION: u32 = 2;
        const LOCAL: u32 = 2;
        let (to, what) = (attribute(expression, 1)?, attribute(expression, 2)?);
        let (offset, length) =
            (attribute(expression, 3), attribute(expression, 4).unwrap_or(0).min(64) as usize);
        let (source, destination, width) = if self.packet.is_v4() { (12, 16, 4) } else { (8, 24, 16) };
        let of = |key, length: usize| (Some(key), Some(vec![None; length]));
        let is_forwarded = self.packet.to.is_some();
        let (key, bytes) = match (&*expression.name, what) {
            ("payload", NETWORK) if offset == Some(source) && length <= width => of(Key::Source, length),
            ("payload", NETWORK) if offset == Some(destination) && length <= width => {
                of(Key::Destination, length)
            }
            ("payload", TRANSPORT) if offset == Some(2) && length <= 2 => of(Key::Port, length),
            ("payload", _) => (None, Some(self.packet.bytes(what, offset? as usize, length))),
            ("meta", meta::IIFNAME) => of(Key::DeviceName, 16),
            ("meta", IIF) => of(Key::DeviceIndex, 4),
            ("meta", meta::OIFNAME) if is_forwarded => of(Key::OutputName, 16),
            ("meta", OIF) if is_forwarded => of(Key::OutputIndex, 4),
            ("meta", PACKET_TYPE) => (None, Some(sure(&[0]))),
            ("meta", _) => (None, self.packet.meta(what)),
            ("ct", _) => (None, self.packet.connection(what)),
            (_, fib::TYPE) if offset == Some(OF_DESTINATION) && !is_forwarded => {
                (None, Some(sure(&LOCAL.to_ne_bytes())))
            }
            _ => (None, None),
        };
        let start = Registers::start(to);
        let is_both = expression.name == "payload" && (what, offset, length) == (TRANSPORT, Some(0), 4);
        self.both_ports = is_both.then_some(start);
        self.uses_client_or_port |= is_both || matches!(key, Some(Key::Source | Key::Port));
        self.loads.remove(&start);
        self.loads.extend(bytes.as_ref().map(|bytes| (start, Load::new(key, bytes.len()))));
        self.registers.write(to, &bytes.unwrap_or_else(|| vec![None; 16]));
        Some(())
    }

    /// Applies the mask of a prefix to a key.
    fn mask(&mut self, expression: &LowExpression) -> Option<()> {
        let start = register(expression, 1);
        let ignored = !number(data(expression, 4));
        let is_plain = start == register(expression, 2)
            && attribute(expression, 6).unwrap_or(0) == 0
            && number(data(expression, 5)) == 0
            && ignored & ignored.wrapping_add(1) == 0;
        self.loads.get_mut(&start).filter(|load| is_plain && load.key.is_some())?.ignored |= ignored;
        Some(())
    }

    fn compare(&mut self, expression: &LowExpression) -> Option<()> {
        let (start, how, with) = (register(expression, 1), attribute(expression, 2)?, data(expression, 3));
        let is_range = expression.name == "range";
        if self.both_ports == Some(start) && !is_range && how == 0 {
            let port = with.get(2..4)?;
            self.require(Key::Port, &Ranges::between(port, port));
            self.only_if(Answer::Maybe);
            return Some(());
        }
        let load = *self.loads.get(&start)?;
        let (key, ignored) = (load.key?, load.ignored | bits_after(with.len()));
        let (first, last) =
            (number(with), number(if is_range { data(expression, 4) } else { with }) | ignored);
        // Equal, not equal, less, at most, greater, at least.
        let range = match how {
            0 | 1 => (first, last),
            2 | 5 => (first, u128::MAX),
            _ => (0, last),
        };
        self.require(key, &Ranges::new([range]).inverted_if([1, 2, 4].contains(&how)));
        Some(())
    }

    fn iptables(&mut self, expression: &LowExpression) -> Option<()> {
        let (name, info) = (text(find(&expression.attributes, 1)?), find(&expression.attributes, 3)?);
        self.uses_client_or_port |= input_match::uses_client_or_port(&name);
        let (conditions, rest) = input_match::conditions(&name, info, self.packet)?;
        conditions.iter().for_each(|(key, ranges)| self.require(*key, ranges));
        self.only_if(rest);
        Some(())
    }

    /// Returns the fields of a set's key that begins at `start`, each with its offset in the key.
    fn fields(&self, start: usize, set: &LowSet) -> Vec<(usize, Load)> {
        let (mut fields, mut at, length) = (Vec::new(), 0, set.key_length as usize);
        while at < length {
            let load = self.loads.get(&(start + at)).copied().unwrap_or(Load::new(None, length - at));
            fields.push((at, load));
            at += load.bytes.max(1).next_multiple_of(4);
        }
        fields
    }

    fn lookup(&mut self, expression: &LowExpression) -> Option<()> {
        let table = self.table;
        let named = || table.sets.get(&find(&expression.attributes, 1).map(text)?);
        let set = expression.set.as_deref().or_else(named)?;
        let fields = self.fields(register(expression, 2), set);
        let (to, is_inverted) = (attribute(expression, 3), attribute(expression, 5).unwrap_or(0) & 1 != 0);
        let has_key = fields.iter().any(|(_, load)| load.key.is_some());
        if to != Some(0) && (to.is_some() || !has_key) {
            return None;
        }
        let elements = elements(set, &fields);
        // The catch-all element has no key.
        let has_catch_all = set.elements.keys().any(|element| element.key.is_empty());
        self.only_if(if has_catch_all { Answer::Maybe } else { Answer::Yes });
        if let ([(_, Load { key: Some(key), .. })], None) = (&fields[..], to) {
            let ranges = Ranges::new(elements.iter().map(|(bounds, _)| bounds[0]));
            self.require(*key, &ranges.inverted_if(is_inverted));
            return Some(());
        }
        if is_inverted {
            return None;
        }
        let known = self.registers.read(attribute(expression, 2)?, set.key_length as usize);
        let mut all = Vec::new();
        for (bounds, data) in &elements {
            for branch in &self.branches {
                all.extend(with_element(branch.clone(), &fields, &known, bounds, data));
            }
        }
        self.branches = all;
        Some(())
    }
}

/// First and last value of each field in an element of a set, and the element's data.
type Element<'a> = (Vec<(u128, u128)>, &'a LowData);

fn elements<'a>(set: &'a LowSet, fields: &[(usize, Load)]) -> Vec<Element<'a>> {
    let is_interval = set.flags & flag::INTERVAL != 0;
    let keys: Vec<&[u8]> = set.elements.keys().map(|element| &element.key[..]).collect();
    let mut all = Vec::new();
    for (element, data) in set.elements.iter().filter(|(key, _)| !key.is_end && !key.key.is_empty()) {
        let bounds = |(at, load): &(usize, Load)| {
            let of = |key: &[u8]| number(key.get(*at..key.len().min(at + load.bytes)).unwrap_or_default());
            let last = match &element.last {
                Some(last) => of(last) | load.ignored,
                // An interval ends before the next key.
                None if is_interval && fields.len() == 1 => {
                    let next = keys.get(keys.partition_point(|key| *key <= &element.key[..]));
                    next.map_or(u128::MAX, |next| of(next).saturating_sub(1))
                }
                None => of(&element.key) | load.ignored,
            };
            (of(&element.key), last)
        };
        all.push((fields.iter().map(bounds).collect(), data));
    }
    all
}

/// Restricts a branch to an element of a set; none if the `known` bytes of the key exclude the element.
fn with_element(
    mut branch: Branch,
    fields: &[(usize, Load)],
    known: &[Option<u8>],
    bounds: &[(u128, u128)],
    data: &LowData,
) -> Option<Branch> {
    for ((at, load), bounds) in fields.iter().zip(bounds) {
        let ranges = Ranges::new([*bounds]);
        let bytes: Option<Vec<u8>> = known.iter().skip(*at).take(load.bytes).copied().collect();
        match (load.key, bytes) {
            (Some(key), _) => branch.conditions.push((key, ranges)),
            (None, Some(bytes)) if ranges.contains(number(&bytes)) => {}
            (None, Some(_)) => return None,
            (None, None) => branch.is_unknown = true,
        }
    }
    if let LowData::Verdict(code, chain) = data {
        branch.action = Some(action(*code, chain.clone())?);
    }
    Some(branch)
}
