//! Networks, attachments, endpoints and ports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;
use swarm_types::id::NetworkId;
use swarm_types::network::endpoint::{
    Balance, Endpoint, EndpointMode, EndpointSpec, Listener, Port, Protocol, PublishMode,
};
use swarm_types::network::{
    Attachment, AttachmentSpec, Network, NetworkDriver, NetworkSpec, Subnet, SubnetSpec,
};
use swarm_types::time::Timestamp;

use super::{Malformed, id, nested, required};
use crate::v1;
use v1::endpoint_spec::{Balance as WireBalance, Mode as WireMode};
use v1::network_spec::Driver as WireDriver;
use v1::port::{Mode as WirePublish, Protocol as WireProtocol};

/// Parses an address.
pub(super) fn addr(text: &str, field: &str) -> Result<IpAddr, Malformed> {
    text.parse().map_err(|e| Malformed::new(field, format!("`{text}`: {e}")))
}

/// Parses an address, which may be empty.
pub(super) fn maybe_addr(text: &str, field: &str) -> Result<Option<IpAddr>, Malformed> {
    if text.is_empty() { Ok(None) } else { addr(text, field).map(Some) }
}

/// Parses a subnet.
pub(super) fn net(text: &str, field: &str) -> Result<IpNet, Malformed> {
    text.parse().map_err(|e| Malformed::new(field, format!("`{text}`: {e}")))
}

pub(super) fn addrs(texts: &[String], field: &str) -> Result<Vec<IpAddr>, Malformed> {
    texts.iter().map(|text| addr(text, field)).collect()
}

pub(super) fn texts<T: ToString>(values: &[T]) -> Vec<String> {
    values.iter().map(ToString::to_string).collect()
}

/// Converts a number to 16 bits.
pub(super) fn short(number: u32, field: &str) -> Result<u16, Malformed> {
    u16::try_from(number).map_err(|_| Malformed::new(field, format!("{number} is greater than 65535")))
}

pub(super) fn maybe_text(addr: Option<IpAddr>) -> String {
    addr.map(|addr| addr.to_string()).unwrap_or_default()
}

impl From<NetworkDriver> for WireDriver {
    fn from(d: NetworkDriver) -> Self {
        match d {
            NetworkDriver::Overlay => WireDriver::Overlay,
            NetworkDriver::Bridge => WireDriver::Bridge,
            NetworkDriver::Macvlan => WireDriver::Macvlan,
        }
    }
}

pub(super) fn driver(number: i32, field: &str) -> Result<NetworkDriver, Malformed> {
    Ok(match WireDriver::try_from(number).map_err(|e| Malformed::new(field, e))? {
        WireDriver::Overlay => NetworkDriver::Overlay,
        WireDriver::Bridge => NetworkDriver::Bridge,
        WireDriver::Macvlan => NetworkDriver::Macvlan,
    })
}

impl From<&NetworkSpec> for v1::NetworkSpec {
    fn from(s: &NetworkSpec) -> Self {
        v1::NetworkSpec {
            annotations: Some((&s.annotations).into()),
            driver: WireDriver::from(s.driver).into(),
            subnets: s.subnets.iter().map(Into::into).collect(),
            ipv6: s.ipv6,
            internal: s.internal,
            attachable: s.attachable,
            not_encrypted: !s.encrypted,
            ingress: s.ingress,
            mtu: s.mtu,
            options: s.options.clone(),
            config_from: s.config_from.clone(),
            ipam_options: s.ipam_options.clone(),
            overlap: s.overlap,
        }
    }
}

impl TryFrom<v1::NetworkSpec> for NetworkSpec {
    type Error = Malformed;
    fn try_from(s: v1::NetworkSpec) -> Result<Self, Malformed> {
        let subnets = s.subnets.into_iter().map(SubnetSpec::try_from).collect::<Result<_, _>>();
        Ok(NetworkSpec {
            annotations: required(s.annotations, "annotations")?.into(),
            driver: driver(s.driver, "driver")?,
            subnets: subnets.map_err(|e: Malformed| e.within("subnets"))?,
            ipv6: s.ipv6,
            internal: s.internal,
            attachable: s.attachable,
            encrypted: !s.not_encrypted,
            ingress: s.ingress,
            mtu: s.mtu,
            options: s.options,
            config_from: s.config_from,
            ipam_options: s.ipam_options,
            overlap: s.overlap,
        })
    }
}

impl From<&SubnetSpec> for v1::SubnetSpec {
    fn from(s: &SubnetSpec) -> Self {
        v1::SubnetSpec {
            subnet: s.subnet.to_string(),
            gateway: maybe_text(s.gateway),
            range: s.range.map(|range| range.to_string()).unwrap_or_default(),
            reserved: s.reserved.iter().map(|(name, addr)| (name.clone(), addr.to_string())).collect(),
        }
    }
}

impl TryFrom<v1::SubnetSpec> for SubnetSpec {
    type Error = Malformed;
    fn try_from(s: v1::SubnetSpec) -> Result<Self, Malformed> {
        let reserved = s.reserved.into_iter().map(|(name, text)| Ok((name, addr(&text, "reserved")?)));
        Ok(SubnetSpec {
            subnet: net(&s.subnet, "subnet")?,
            gateway: maybe_addr(&s.gateway, "gateway")?,
            range: if s.range.is_empty() { None } else { Some(net(&s.range, "range")?) },
            reserved: reserved.collect::<Result<_, Malformed>>()?,
        })
    }
}

impl From<&Network> for v1::Network {
    fn from(n: &Network) -> Self {
        v1::Network {
            id: n.id.to_string(),
            meta: Some(n.meta.into()),
            spec: Some((&n.spec).into()),
            vni: n.vni,
            subnets: n.subnets.iter().map(Into::into).collect(),
            released: n.released.iter().map(|(addr, at)| (addr.to_string(), at.0)).collect(),
            is_removed: n.is_removed,
            leaving: n.leaving.iter().map(ToString::to_string).collect(),
            last_given: texts(&n.last_given),
            released_by: n.released_by.iter().map(|(addr, id)| (addr.to_string(), id.to_string())).collect(),
        }
    }
}

impl TryFrom<v1::Network> for Network {
    type Error = Malformed;
    fn try_from(n: v1::Network) -> Result<Self, Malformed> {
        let subnets = n.subnets.into_iter().map(Subnet::try_from).collect::<Result<_, _>>();
        let released = n.released.iter().map(|(text, at)| Ok((addr(text, "released")?, Timestamp(*at))));
        let service =
            |(text, by): (&String, &String)| Ok((addr(text, "released_by")?, id(by, "released_by")?));
        let released_by = n.released_by.iter().map(service);
        Ok(Network {
            id: id(&n.id, "id")?,
            meta: required(n.meta, "meta")?.into(),
            spec: nested(n.spec, "spec")?,
            vni: n.vni,
            subnets: subnets.map_err(|e: Malformed| e.within("subnets"))?,
            released: released.collect::<Result<_, Malformed>>()?,
            is_removed: n.is_removed,
            leaving: n.leaving.iter().map(|text| id(text, "leaving")).collect::<Result<_, _>>()?,
            last_given: addrs(&n.last_given, "last_given")?,
            released_by: released_by.collect::<Result<_, Malformed>>()?,
        })
    }
}

impl From<&Subnet> for v1::Subnet {
    fn from(s: &Subnet) -> Self {
        v1::Subnet {
            net: s.net.to_string(),
            gateway: s.gateway.to_string(),
            range: s.range.to_string(),
            reserved: texts(&s.reserved),
        }
    }
}

impl TryFrom<v1::Subnet> for Subnet {
    type Error = Malformed;
    fn try_from(s: v1::Subnet) -> Result<Self, Malformed> {
        Ok(Subnet {
            net: net(&s.net, "net")?,
            gateway: addr(&s.gateway, "gateway")?,
            range: net(&s.range, "range")?,
            reserved: addrs(&s.reserved, "reserved")?,
        })
    }
}

impl From<&AttachmentSpec> for v1::AttachmentSpec {
    fn from(s: &AttachmentSpec) -> Self {
        v1::AttachmentSpec {
            network_id: s.network.to_string(),
            aliases: s.aliases.clone(),
            options: s.options.clone(),
            addrs: texts(&s.addrs),
        }
    }
}

impl TryFrom<v1::AttachmentSpec> for AttachmentSpec {
    type Error = Malformed;
    fn try_from(s: v1::AttachmentSpec) -> Result<Self, Malformed> {
        let network = id(&s.network_id, "network_id")?;
        let addrs = s.addrs.iter().map(|text| addr(text, "addrs")).collect::<Result<_, _>>()?;
        Ok(AttachmentSpec { network, aliases: s.aliases, options: s.options, addrs })
    }
}

impl From<&Attachment> for v1::Attachment {
    fn from(a: &Attachment) -> Self {
        let addrs = texts(&a.addrs);
        v1::Attachment { network_id: a.network.to_string(), addrs, aliases: a.aliases.clone() }
    }
}

impl TryFrom<v1::Attachment> for Attachment {
    type Error = Malformed;
    fn try_from(a: v1::Attachment) -> Result<Self, Malformed> {
        let network = id(&a.network_id, "network_id")?;
        Ok(Attachment { network, addrs: addrs(&a.addrs, "addrs")?, aliases: a.aliases })
    }
}

impl From<EndpointMode> for WireMode {
    fn from(m: EndpointMode) -> Self {
        match m {
            EndpointMode::Vip => WireMode::Vip,
            EndpointMode::Dnsrr => WireMode::Dnsrr,
        }
    }
}

pub(super) fn endpoint_mode(number: i32, field: &str) -> Result<EndpointMode, Malformed> {
    Ok(match WireMode::try_from(number).map_err(|e| Malformed::new(field, e))? {
        WireMode::Vip => EndpointMode::Vip,
        WireMode::Dnsrr => EndpointMode::Dnsrr,
    })
}

impl From<Balance> for WireBalance {
    fn from(b: Balance) -> Self {
        match b {
            Balance::Random => WireBalance::Random,
            Balance::Sticky => WireBalance::Sticky,
        }
    }
}

pub(super) fn balance(number: i32, field: &str) -> Result<Balance, Malformed> {
    Ok(match WireBalance::try_from(number).map_err(|e| Malformed::new(field, e))? {
        WireBalance::Random => Balance::Random,
        WireBalance::Sticky => Balance::Sticky,
    })
}

impl From<&EndpointSpec> for v1::EndpointSpec {
    fn from(s: &EndpointSpec) -> Self {
        v1::EndpointSpec {
            mode: WireMode::from(s.mode).into(),
            balance: WireBalance::from(s.balance).into(),
            weight_label: s.weight_label.clone(),
            ports: s.ports.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<v1::EndpointSpec> for EndpointSpec {
    type Error = Malformed;
    fn try_from(s: v1::EndpointSpec) -> Result<Self, Malformed> {
        Ok(EndpointSpec {
            mode: endpoint_mode(s.mode, "mode")?,
            balance: balance(s.balance, "balance")?,
            weight_label: s.weight_label,
            ports: ports(s.ports)?,
        })
    }
}

pub(super) fn ports(ports: Vec<v1::Port>) -> Result<Vec<Port>, Malformed> {
    let ports: Result<_, Malformed> = ports.into_iter().map(Port::try_from).collect();
    ports.map_err(|e| e.within("ports"))
}

pub(super) fn to_wire(protocol: Protocol) -> WireProtocol {
    match protocol {
        Protocol::Tcp => WireProtocol::Tcp,
        Protocol::Udp => WireProtocol::Udp,
        Protocol::Sctp => WireProtocol::Sctp,
    }
}

pub(super) fn from_wire(number: i32) -> Result<Protocol, Malformed> {
    let protocol = WireProtocol::try_from(number).map_err(|e| Malformed::new("protocol", e))?;
    Ok(match protocol {
        WireProtocol::Tcp => Protocol::Tcp,
        WireProtocol::Udp => Protocol::Udp,
        WireProtocol::Sctp => Protocol::Sctp,
    })
}

impl From<&Port> for v1::Port {
    fn from(p: &Port) -> Self {
        let mode = match p.mode {
            PublishMode::Ingress => WirePublish::Ingress,
            PublishMode::Host => WirePublish::Host,
        };
        let numbers = (u32::from(p.target), u32::from(p.published));
        let (open, restricted) = if p.is_restricted { ((0, 0), numbers) } else { (numbers, (0, 0)) };
        v1::Port {
            protocol: to_wire(p.protocol).into(),
            target: open.0,
            published: open.1,
            restricted_target: restricted.0,
            restricted_published: restricted.1,
            mode: mode.into(),
            host_ip: maybe_text(p.host_ip),
        }
    }
}

impl TryFrom<v1::Port> for Port {
    type Error = Malformed;
    fn try_from(p: v1::Port) -> Result<Self, Malformed> {
        let mode = WirePublish::try_from(p.mode).map_err(|e| Malformed::new("mode", e))?;
        let is_restricted = p.restricted_target != 0;
        let (target, published) = if is_restricted {
            (p.restricted_target, p.restricted_published)
        } else {
            (p.target, p.published)
        };
        Ok(Port {
            protocol: from_wire(p.protocol)?,
            target: short(target, "target")?,
            published: short(published, "published")?,
            is_restricted,
            mode: match mode {
                WirePublish::Ingress => PublishMode::Ingress,
                WirePublish::Host => PublishMode::Host,
            },
            host_ip: maybe_addr(&p.host_ip, "host_ip")?,
        })
    }
}

impl From<&Listener> for v1::Listener {
    fn from(l: &Listener) -> Self {
        v1::Listener { protocol: to_wire(l.protocol).into(), port: l.port.into(), addr: l.addr.to_string() }
    }
}

impl TryFrom<v1::Listener> for Listener {
    type Error = Malformed;
    fn try_from(l: v1::Listener) -> Result<Self, Malformed> {
        let (port, addr) = (short(l.port, "port")?, addr(&l.addr, "addr")?);
        Ok(Listener { protocol: from_wire(l.protocol)?, port, addr })
    }
}

pub(super) fn listeners(listeners: Vec<v1::Listener>) -> Result<BTreeSet<Listener>, Malformed> {
    let all: Result<_, Malformed> = listeners.into_iter().map(Listener::try_from).collect();
    all.map_err(|e| e.within("listeners"))
}

impl From<&Endpoint> for v1::Endpoint {
    fn from(e: &Endpoint) -> Self {
        let vips = e
            .vips
            .iter()
            .map(|(network, addrs)| v1::Addresses { network_id: network.to_string(), addrs: texts(addrs) });
        v1::Endpoint { ports: e.ports.iter().map(Into::into).collect(), vips: vips.collect() }
    }
}

impl TryFrom<v1::Endpoint> for Endpoint {
    type Error = Malformed;
    fn try_from(e: v1::Endpoint) -> Result<Self, Malformed> {
        let vip = |a: v1::Addresses| Ok((id::<NetworkId>(&a.network_id, "vips")?, addrs(&a.addrs, "vips")?));
        let vips = e.vips.into_iter().map(vip).collect::<Result<BTreeMap<_, _>, Malformed>>()?;
        Ok(Endpoint { ports: ports(e.ports)?, vips })
    }
}
