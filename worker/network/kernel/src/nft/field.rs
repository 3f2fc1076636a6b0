//! Fields of packets: how each is loaded, its width, and the encoding of its values.

use std::net::IpAddr;

use swarm_worker_network_plan::firewall::{Field, Value};

use super::LowExpression;
use super::expression::{self as expr, Register};
use super::number::{Header, ct, fib, kind, meta};

/// A value that does not fit its field, or a rule that nftables cannot express.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unfit(pub(crate) String);

/// Size of a device name with its final zero, at most.
pub(crate) const NAME_BYTES: usize = 16;

/// Properties of a field.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) bytes: usize,
    /// Data type in nft.
    pub(crate) kind: u32,
    /// True if values are in the byte order of the machine.
    pub(crate) native: bool,
    source: Source,
}

#[derive(Debug, Clone, Copy)]
enum Source {
    Meta(u32),
    Ct(u32),
    /// A key of the connection in one direction.
    CtOf(u32, u8),
    Payload(Header, u32),
    /// Kind of the result.
    Fib(u32),
}

pub(crate) fn shape(field: Field) -> Shape {
    use Source::{Ct, CtOf, Fib, Meta, Payload};
    let (bytes, kind, native, source) = match field {
        Field::Iifname => (NAME_BYTES, kind::NAME, true, Meta(meta::IIFNAME)),
        Field::Oifname => (NAME_BYTES, kind::NAME, true, Meta(meta::OIFNAME)),
        Field::IifKind => (NAME_BYTES, kind::NAME, true, Meta(meta::IIFKIND)),
        Field::OifKind => (NAME_BYTES, kind::NAME, true, Meta(meta::OIFKIND)),
        Field::IpSaddr => (4, kind::IP, false, Payload(Header::Network, 12)),
        Field::IpDaddr => (4, kind::IP, false, Payload(Header::Network, 16)),
        Field::Ip6Saddr => (16, kind::IP6, false, Payload(Header::Network, 8)),
        Field::Ip6Daddr => (16, kind::IP6, false, Payload(Header::Network, 24)),
        Field::L4Proto => (1, kind::PROTOCOL, false, Meta(meta::L4PROTO)),
        Field::SourcePort => (2, kind::PORT, false, Payload(Header::Transport, 0)),
        Field::DestinationPort => (2, kind::PORT, false, Payload(Header::Transport, 2)),
        Field::EtherSaddr => (6, kind::ETHER, false, Payload(Header::Link, 6)),
        Field::CtState => (4, kind::CT_STATE, true, Ct(ct::STATE)),
        Field::CtStatus => (4, kind::CT_STATUS, true, Ct(ct::STATUS)),
        Field::CtDirection => (1, kind::CT_DIRECTION, true, Ct(ct::DIRECTION)),
        Field::CtPublishedPort => (2, kind::PORT, false, CtOf(ct::DESTINATION_PORT, 0)),
        Field::CtTargetPort => (2, kind::PORT, false, CtOf(ct::SOURCE_PORT, 1)),
        Field::CtMark => (4, kind::MARK, true, Ct(ct::MARK)),
        Field::Mark => (4, kind::MARK, true, Meta(meta::MARK)),
        Field::SocketUser => (4, kind::USER, true, Meta(meta::SKUID)),
        Field::FibDestinationType => (4, kind::FIB_TYPE, true, Fib(fib::TYPE)),
        Field::FibDestinationDevice => (NAME_BYTES, kind::NAME, true, Fib(fib::DEVICE_NAME)),
        Field::Vni => (3, kind::INTEGER, false, Payload(Header::Transport, 12)),
        Field::NfProto => (1, kind::NFPROTO, true, Meta(meta::NFPROTO)),
        Field::TcpFlags => (1, kind::TCP_FLAG, false, Payload(Header::Transport, 13)),
        Field::IcmpType => (1, kind::ICMP_TYPE, false, Payload(Header::Transport, 0)),
        Field::Icmp6Type => (1, kind::ICMP6_TYPE, false, Payload(Header::Transport, 0)),
    };
    Shape { bytes, kind, native, source }
}

/// Loads a field into a register.
pub(crate) fn load(field: Field, to: Register) -> LowExpression {
    let shape = shape(field);
    load_start(&shape, shape.bytes, to).expect("all of a field can be fetched")
}

/// Loads the first bytes of a field; none if it can only be loaded as a whole.
pub(crate) fn load_start(shape: &Shape, bytes: usize, to: Register) -> Option<LowExpression> {
    let length = u32::try_from(bytes).ok()?;
    match shape.source {
        Source::Payload(header, offset) => Some(expr::payload(header, offset, length, to)),
        _ if bytes != shape.bytes => None,
        Source::Meta(key) => Some(expr::meta(key, to)),
        Source::Ct(key) => Some(expr::ct(key, to)),
        Source::CtOf(key, direction) => Some(expr::ct_of(key, direction, to)),
        Source::Fib(answer) => Some(expr::fib_destination(answer, to)),
    }
}

/// Writes a register into a field of the packet.
pub(crate) fn store(field: Field, from: Register) -> Result<LowExpression, Unfit> {
    let shape = shape(field);
    match (shape.source, u32::try_from(shape.bytes)) {
        (Source::Payload(header, offset), Ok(length)) => Ok(expr::payload_set(header, offset, length, from)),
        _ => Err(Unfit(format!("{field:?} is not a part of the packet"))),
    }
}

/// Encodes a value with the width of its field. Not for subnets and not for prefixes of names.
pub(crate) fn bytes(field: Field, value: &Value) -> Result<Vec<u8>, Unfit> {
    let shape = shape(field);
    let unfit = || Unfit(format!("{value:?} is not a valid value for {field:?}"));
    let bytes = match value {
        Value::Name(name) if shape.kind == kind::NAME && name.len() < NAME_BYTES && !name.ends_with('*') => {
            let mut bytes = name.as_bytes().to_vec();
            bytes.resize(NAME_BYTES, 0);
            bytes
        }
        Value::Addr(IpAddr::V4(addr)) if shape.kind == kind::IP => addr.octets().to_vec(),
        Value::Addr(IpAddr::V6(addr)) if shape.kind == kind::IP6 => addr.octets().to_vec(),
        Value::Net(net) if net.prefix_len() == net.max_prefix_len() => {
            bytes(field, &Value::Addr(net.addr()))?
        }
        Value::Port(port) if shape.kind == kind::PORT => port.to_be_bytes().to_vec(),
        Value::Protocol(number) if shape.kind == kind::PROTOCOL => vec![*number],
        Value::Mac(mac) if shape.kind == kind::ETHER => mac.0.to_vec(),
        Value::Number(number) if shape.bytes <= 4 => {
            let (big, spare) = (number.to_be_bytes(), 4 - shape.bytes);
            if big[..spare].iter().any(|&byte| byte != 0) {
                return Err(unfit());
            }
            let mut bytes = big[spare..].to_vec();
            if shape.native && cfg!(target_endian = "little") {
                bytes.reverse();
            }
            bytes
        }
        _ => return Err(unfit()),
    };
    Ok(bytes)
}

/// Encodes a value in network byte order, which comparisons of size need.
pub(crate) fn big_endian(field: Field, value: &Value) -> Result<Vec<u8>, Unfit> {
    let mut bytes = bytes(field, value)?;
    let shape = shape(field);
    if shape.native && shape.kind != kind::NAME && cfg!(target_endian = "little") {
        bytes.reverse();
    }
    Ok(bytes)
}
