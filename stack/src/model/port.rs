//! Published ports, in the short form `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`, also with ranges, and the long form.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use swarm_types::network::endpoint::{self, Protocol, PublishMode};
use swarm_types::text::port::{self, PortError};

use crate::extension::Extension;
use crate::message::Position;
use crate::node::{Kind, Node, quoted};
use crate::value::Support::{Ignored, Used};
use crate::value::object::object;
use crate::value::scalar::parse;
use crate::value::{Context, Value};

object! {
    /// A published port.
    Port {
        /// Description for the user.
        name: Option<String> = Used("");
        /// Port in the container; never 0.
        target: u16 = Used("");
        /// Port on the nodes; default: chosen by the managers.
        published: Option<Published> = Used("");
        /// Transport protocol; default: TCP.
        protocol: Option<Protocol> = Used("");
        /// Nodes on which the port is open; default: all.
        mode: Option<PublishMode> = Used("");
        /// Address of the nodes on which the port is open; default: all addresses.
        host_ip: Option<HostIp> = Used("");
        /// Application protocol, such as `http`.
        app_protocol: Option<String> = Ignored("nothing in a cluster depends on it");
    }
    with {
        fn same_item(node: &Node) -> Option<String> {
            identity(node)
        }
        fn replace(own: &mut Vec<Node>, later: &[Node]) {
            replace(own, later);
        }
        fn several(node: Node, context: &mut Context<'_>) -> Vec<Node> {
            let ports = match &node.kind {
                Kind::Scalar { text, .. } => match short(text, &node) {
                    Ok(ports) => ports,
                    Err(why) => {
                        context.error(node.at, format!("invalid port {}: {why}", quoted(text)));
                        vec![Node::new(node.at, Kind::Invalid)]
                    }
                },
                _ => vec![node],
            };
            if context.is_local { ports } else { ports.into_iter().flat_map(split_range).collect() }
        }
        fn long(node: &mut Node, context: &mut Context<'_>) {
            if matches!(node.kind, Kind::Map(_)) && node.get("target").is_none_or(|target| target.as_text() == Some("0")) {
                context.error(node.at, "`target` is missing: the port on which the container listens");
                node.kind = Kind::Invalid;
            }
        }
    }
}

/// Number of a port on the nodes, or a range of which a container of one node gets one. A service of a cluster gets all
/// of them, so its ports have no ranges: each number is a [`Port`], which later files can change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Published {
    /// First number; 0, for any free port, is never part of a range.
    pub first: u16,
    /// Last number; the same as the first unless this is a range.
    pub last: u16,
}

impl Published {
    /// Parses a range such as `8080-8090`. Returns `None` for any other value.
    fn range(node: &Node) -> Option<Published> {
        let numbers = port::range(node.as_text().filter(|text| text.contains('-'))?)?;
        (*numbers.start() > 0).then_some(Published { first: *numbers.start(), last: *numbers.end() })
    }

    fn node(self, at: Position) -> Node {
        if self.first == self.last { Node::literal(at, self.first) } else { Node::text(at, self.to_string()) }
    }
}

impl fmt::Display for Published {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Published { first, last } = self;
        if first == last { write!(f, "{first}") } else { write!(f, "{first}-{last}") }
    }
}

impl Value for Published {
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        let single = |number| Published { first: number, last: number };
        Published::range(node).or_else(|| u16::read(node, context).map(single))
    }
    fn write(&self) -> Option<Node> {
        Some(self.node(Position::default()))
    }
}

impl Port {
    /// True if the port has `x-from`.
    pub fn has_sources(&self) -> bool {
        self.extensions.node(Extension::From).is_some()
    }

    /// Returns the address on which the port is open; none: all addresses.
    pub fn address(&self) -> Option<IpAddr> {
        self.host_ip.and_then(|ip| ip.0)
    }

    /// True for a port on `0.0.0.0` or `[::]` that adds nothing, because the service also has it on all addresses.
    pub(crate) fn is_covered_by(&self, all: &[Port]) -> bool {
        let whole = endpoint::Port { host_ip: None, ..self.spec() };
        let is_wildcard = self.address().is_some_and(|ip| ip.is_unspecified());
        is_wildcard
            && whole.published != 0
            && !self.has_sources()
            && all.iter().any(|other| other.spec() == whole)
    }

    /// Returns the port for the service's spec.
    pub(crate) fn spec(&self) -> endpoint::Port {
        endpoint::Port {
            protocol: self.protocol.unwrap_or_default(),
            target: self.target,
            published: self.published.map_or(0, |published| published.first),
            mode: self.mode.unwrap_or_default(),
            host_ip: self.address(),
            is_restricted: false,
        }
    }
}

impl Value for Protocol {
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        parse(node, context, "one of `tcp` `udp` `sctp`", |text| port::protocol(text).ok())
    }
    fn write(&self) -> Option<Node> {
        Some(Node::text(Default::default(), self.as_str()))
    }
}

impl Value for PublishMode {
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        // Docker Swarm takes any unknown mode for `ingress`. Only this one cannot be a mistyped `host`.
        if node.as_text().is_some_and(|text| text.trim().eq_ignore_ascii_case("overlay")) {
            context.warning(node.at, "`overlay` is not a port mode: the port is published in mode `ingress`");
            return Some(PublishMode::Ingress);
        }
        parse(node, context, "one of `ingress` `host`", port::mode)
    }
    fn write(&self) -> Option<Node> {
        Some(Node::text(Default::default(), self.as_str()))
    }
}

/// Address of a published port; none for an empty text, which stands for all addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostIp(Option<IpAddr>);

impl Value for HostIp {
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        parse(node, context, "an IP address of a node", |text| port::address(text).ok().map(HostIp))
    }
    fn write(&self) -> Option<Node> {
        self.0.map(|ip| Node::text(Position::default(), ip.to_string()))
    }
}

/// Returns the long forms of a short form, one for each port in the container.
fn short(text: &str, node: &Node) -> Result<Vec<Node>, String> {
    let ports = port::publish(text).map_err(|why| problem(&why))?;
    let one = |of_target: &[endpoint::Port]| {
        let port = of_target[0];
        let published = Published { first: port.published, last: of_target[of_target.len() - 1].published };
        let mut long = Node::map(
            node.at,
            [
                ("target", Node::literal(node.at, port.target)),
                ("protocol", Node::text(node.at, port.protocol.as_str())),
                ("mode", Node::text(node.at, port.mode.as_str())),
            ],
        );
        if port.published != 0 {
            long.insert("published", published.node(node.at));
        }
        if let Some(ip) = port.host_ip {
            long.insert("host_ip", Node::text(node.at, ip.to_string()));
        }
        long
    };
    Ok(ports.chunk_by(|a, b| a.target == b.target).map(one).collect())
}

fn problem(why: &PortError) -> String {
    match why {
        PortError::Missing => "the port in the container is missing; write \"PUBLISHED:TARGET\"".into(),
        PortError::Target(text) | PortError::Published(text) => {
            format!("{} is not a number from 1 to 65535; write \"PUBLISHED:TARGET\"", quoted(text))
        }
        PortError::Address(text) => format!("{} is not a valid IP address", quoted(text)),
        PortError::Protocol(text) => format!("unknown protocol {}: use tcp, udp or sctp", quoted(text)),
        PortError::Ranges(_) => "the ranges have different lengths".into(),
    }
}

/// Splits `published: "8080-8090"` into one port for each number, all with the same target.
fn split_range(node: Node) -> Vec<Node> {
    let range = node.get("published").and_then(|own| Some((own.at, Published::range(own)?)));
    let Some((at, Published { first, last })) = range else { return vec![node] };
    let one = |number: u16| {
        let mut port = node.clone();
        port.insert("published", Node::literal(at, number));
        port
    };
    (first..=last).map(one).collect()
}

/// Returns the text that is equal for the same port, or the same range, in two files.
fn identity(node: &Node) -> Option<String> {
    let Some(range) = node.get("published").and_then(Published::range) else {
        return unchecked(node).map(|port| format!("{port:?}"));
    };
    let mut rest = node.clone();
    rest.remove("published");
    unchecked(&rest).map(|port| format!("{range} {port:?}"))
}

/// Returns the port of a long form whose values are not checked yet. Returns `None` if one of them is invalid, or
/// is a range.
fn unchecked(node: &Node) -> Option<endpoint::Port> {
    let text = |key: &str| node.text_of(key).unwrap_or_default().trim();
    let number = |text: &str| if text.is_empty() { Some(0) } else { text.parse().ok() };
    Some(endpoint::Port {
        protocol: port::protocol(text("protocol")).ok()?,
        target: number(text("target"))?,
        published: number(text("published"))?,
        mode: PublishMode::default(),
        host_ip: port::address(text("host_ip")).ok()?,
        is_restricted: false,
    })
}

/// Removes ports that collide with a different port of a later file. That one inherits their `x-from`.
fn replace(own: &mut Vec<Node>, later: &[Node]) {
    let key = Extension::From.name();
    let restricted: Vec<(endpoint::Port, Node)> =
        own.iter().filter_map(|node| Some((unchecked(node)?, node.get(key)?.clone()))).collect();
    let mut taken: BTreeMap<(u16, Protocol), Vec<endpoint::Port>> = BTreeMap::new();
    for port in later.iter().filter_map(unchecked).filter(|port| port.published != 0) {
        taken.entry((port.published, port.protocol)).or_default().push(port);
    }
    own.retain(|node| {
        let Some(port) = unchecked(node) else { return true };
        let others = taken.get(&(port.published, port.protocol));
        !others.into_iter().flatten().any(|other| *other != port && other.collides_with(&port))
    });
    for node in later {
        let Some(port) = unchecked(node).filter(|port| port.published != 0) else { continue };
        if let Some((_, sources)) = restricted.iter().find(|(old, _)| old.collides_with(&port))
            && !own.iter().any(|other| unchecked(other) == Some(port))
        {
            // The later port is then merged over this copy, so its own `x-from` takes precedence.
            let mut copy = node.clone();
            copy.insert(key, sources.clone());
            own.push(copy);
        }
    }
}
