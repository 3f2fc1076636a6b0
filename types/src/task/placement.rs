//! Placement of tasks: [`Constraint`]s on nodes, and platforms.
//!
//! Same semantics as in Docker Swarm: all constraints must be met; values are compared without regard to case; a label
//! that a node does not have equals no value.

use std::fmt;
use std::net::IpAddr;

use crate::node::Node;

/// Rules for the nodes on which the tasks of a service may run.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Placement {
    /// Constraints, all of which a node must meet.
    pub constraints: Vec<Constraint>,
    /// Platforms of the image; empty: unknown, any node is allowed.
    pub platforms: Vec<Platform>,
    /// Maximum number of tasks of the service on one node; 0: unlimited.
    pub max_replicas_per_node: u64,
    /// Labels over whose values tasks are spread evenly, in order of priority: `node.labels.KEY` or
    /// `engine.labels.KEY`.
    pub spread: Vec<Subject>,
}

impl Placement {
    /// True if the node may run `tasks` tasks of the service.
    pub fn allows(&self, node: &Node, tasks: usize) -> bool {
        let platform = &node.description.platform;
        let room = self.max_replicas_per_node == 0 || tasks as u64 <= self.max_replicas_per_node;
        room && self.constraints.iter().all(|constraint| constraint.matches(node))
            && (self.platforms.is_empty() || self.platforms.iter().any(|p| p.runs_on(platform)))
    }
}

/// Operating system and processor architecture, with Go's names (`linux`, `amd64`).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Platform {
    pub os: String,
    pub architecture: String,
}

impl Platform {
    /// True if a node of platform `node` can run programs for this platform. Empty parts match all; `x86_64` and
    /// `aarch64` are other names of `amd64` and `arm64`, which also run programs for `386` and `arm`.
    pub fn runs_on(&self, node: &Platform) -> bool {
        let same = |a: &str, b: &str| a.is_empty() || b.is_empty() || a == b;
        let (own, machine) = (go_architecture(&self.architecture), go_architecture(&node.architecture));
        let is_narrow = matches!((own, machine), ("386", "amd64") | ("arm", "arm64"));
        same(&self.os, &node.os) && (is_narrow || same(own, machine))
    }
}

/// Returns Go's name of a processor architecture, which images use, for its name in the kernel and in Rust.
pub fn go_architecture(machine: &str) -> &str {
    match machine {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Property of a node that a constraint checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    NodeId,
    Hostname,
    Role,
    Ip,
    PlatformOs,
    PlatformArch,
    NodeLabel(String),
    EngineLabel(String),
}

/// One condition on a node, e.g. `node.labels.zone==a`.
#[derive(Debug, Clone)]
pub struct Constraint {
    /// Property of the node.
    pub subject: Subject,
    /// `==` (true) or `!=` (false).
    pub equal: bool,
    /// Value with which the property is compared.
    pub value: String,
    /// True if it was written with blanks around the operator, see [`Constraint::written`]. Without meaning otherwise.
    is_spaced: bool,
}

impl PartialEq for Constraint {
    fn eq(&self, other: &Constraint) -> bool {
        (&self.subject, self.equal, &self.value) == (&other.subject, other.equal, &other.value)
    }
}

impl Eq for Constraint {}

/// Error of a text that is not a constraint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidConstraint {
    /// The text contains neither `==` nor `!=`.
    #[error("constraint expected one operator from ==, != in `{0}`")]
    NoOperator(String),
    /// The left side is no known property.
    #[error(
        "unknown constraint key `{0}`: use node.id, node.hostname, node.role, node.ip, node.platform.os, \
         node.platform.arch, node.labels.KEY or engine.labels.KEY"
    )]
    UnknownKey(String),
    /// The right side is empty or contains forbidden characters.
    #[error(
        "constraint `{0}` has an invalid value: letters, digits, spaces and `-_.:/*()?+[]\\^$|` are allowed"
    )]
    BadValue(String),
    /// The value of `node.role` is neither manager nor worker, or that of `node.ip` is not an address.
    #[error("constraint `{0}`: {1}")]
    Meaningless(String, &'static str),
}

const VALUE_SIGNS: &str = "-_.:/*()?+[]\\^$|";

impl Constraint {
    /// Parses `key==value` or `key!=value`; spaces around the parts are ignored.
    pub fn parse(text: &str) -> Result<Constraint, InvalidConstraint> {
        let (key, equal, value) = split(text).ok_or_else(|| InvalidConstraint::NoOperator(text.into()))?;
        let subject = subject(key).ok_or_else(|| InvalidConstraint::UnknownKey(key.into()))?;
        // Swarm allows these characters. None of them is special.
        let allowed =
            |c: char| c.is_ascii_alphanumeric() || c.is_ascii_whitespace() || VALUE_SIGNS.contains(c);
        if value.is_empty() || !value.chars().all(allowed) {
            return Err(InvalidConstraint::BadValue(text.into()));
        }
        let sense = match subject {
            Subject::Role if !is_one_of(value, &["manager", "worker"]) => {
                Some("the role must be manager or worker")
            }
            Subject::Ip if parse_network(value).is_none() => Some("not an IP address or CIDR block"),
            _ => None,
        };
        match sense {
            Some(why) => Err(InvalidConstraint::Meaningless(text.into(), why)),
            None => {
                let is_spaced =
                    [" == ", " != "].iter().any(|operator| text.trim()[key.len()..].starts_with(operator));
                Ok(Constraint { subject, equal, value: value.to_owned(), is_spaced })
            }
        }
    }

    /// Returns the constraint as its user wrote it. Clients of Docker's API compare it with what they have sent.
    pub fn written(&self) -> String {
        let blank = if self.is_spaced { " " } else { "" };
        format!("{}{blank}{}{blank}{}", self.subject, self.operator(), self.value)
    }

    fn operator(&self) -> &'static str {
        if self.equal { "==" } else { "!=" }
    }

    /// True if `node` meets the constraint.
    pub fn matches(&self, node: &Node) -> bool {
        let has = |actual: &str| actual.eq_ignore_ascii_case(&self.value);
        let found = match &self.subject {
            Subject::NodeId => has(node.id.as_str()),
            Subject::Hostname => has(&node.description.hostname),
            Subject::Role => has(node.spec.role.as_str()),
            Subject::Ip => ip_within(&node.status.addr, &self.value),
            Subject::PlatformOs => has(&node.description.platform.os),
            Subject::PlatformArch => go_architecture(&node.description.platform.architecture)
                .eq_ignore_ascii_case(go_architecture(&self.value)),
            Subject::NodeLabel(key) => node.spec.annotations.labels.get(key).is_some_and(|v| has(v)),
            Subject::EngineLabel(key) => node.description.engine_labels.get(key).is_some_and(|v| has(v)),
        };
        found == self.equal
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::NodeId => f.write_str("node.id"),
            Subject::Hostname => f.write_str("node.hostname"),
            Subject::Role => f.write_str("node.role"),
            Subject::Ip => f.write_str("node.ip"),
            Subject::PlatformOs => f.write_str("node.platform.os"),
            Subject::PlatformArch => f.write_str("node.platform.arch"),
            Subject::NodeLabel(key) => write!(f, "node.labels.{key}"),
            Subject::EngineLabel(key) => write!(f, "engine.labels.{key}"),
        }
    }
}

impl Subject {
    /// Parses `node.labels.KEY` or `engine.labels.KEY`.
    pub fn parse_label(text: &str) -> Option<Subject> {
        subject(text.trim()).filter(Subject::is_label)
    }
    /// Parses what tasks are spread over: a label, or `node.id` or `node.hostname`, which stand for single nodes.
    pub fn parse_spread(text: &str) -> Option<Subject> {
        subject(text.trim()).filter(|s| s.is_label() || matches!(s, Subject::NodeId | Subject::Hostname))
    }
    /// True for labels. [`Placement::spread`] contains only these: over single nodes tasks are spread in any case.
    pub fn is_label(&self) -> bool {
        matches!(self, Subject::NodeLabel(_) | Subject::EngineLabel(_))
    }
    /// Returns the value of the label on a node; none if the subject is not a label, or the node does not have it.
    pub fn label_of<'a>(&self, node: &'a Node) -> Option<&'a str> {
        match self {
            Subject::NodeLabel(key) => node.spec.annotations.labels.get(key).map(String::as_str),
            Subject::EngineLabel(key) => node.description.engine_labels.get(key).map(String::as_str),
            _ => None,
        }
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}", self.subject, self.operator(), self.value)
    }
}

fn split(text: &str) -> Option<(&str, bool, &str)> {
    let at = |op: &str| text.find(op).map(|i| (i, op == "=="));
    let (i, equal) = match (at("=="), at("!=")) {
        (Some(a), Some(b)) => a.min(b),
        (one, other) => one.or(other)?,
    };
    Some((text[..i].trim(), equal, text[i + 2..].trim()))
}

fn subject(key: &str) -> Option<Subject> {
    let label = |prefix: &str| key.strip_prefix(prefix).filter(|k| !k.is_empty()).map(str::to_owned);
    Some(match key.to_ascii_lowercase().as_str() {
        "node.id" => Subject::NodeId,
        "node.hostname" => Subject::Hostname,
        "node.role" => Subject::Role,
        "node.ip" => Subject::Ip,
        "node.platform.os" => Subject::PlatformOs,
        "node.platform.arch" => Subject::PlatformArch,
        _ => match label("node.labels.") {
            Some(k) => Subject::NodeLabel(k),
            None => Subject::EngineLabel(label("engine.labels.")?),
        },
    })
}

fn is_one_of(value: &str, words: &[&str]) -> bool {
    words.iter().any(|w| w.eq_ignore_ascii_case(value))
}

fn parse_network(text: &str) -> Option<(IpAddr, u32)> {
    let (addr, len) = match text.split_once('/') {
        Some((addr, len)) => (addr.parse::<IpAddr>().ok()?, Some(len.parse::<u32>().ok()?)),
        None => (text.parse::<IpAddr>().ok()?, None),
    };
    let width = if addr.is_ipv4() { 32 } else { 128 };
    let len = len.unwrap_or(width);
    (len <= width).then_some((addr, len))
}

fn ip_within(addr: &str, network: &str) -> bool {
    let (Ok(addr), Some((net, len))) = (addr.parse::<IpAddr>(), parse_network(network)) else { return false };
    match (addr, net) {
        (IpAddr::V4(a), IpAddr::V4(n)) => len == 0 || (a.to_bits() ^ n.to_bits()) >> (32 - len) == 0,
        (IpAddr::V6(a), IpAddr::V6(n)) => len == 0 || (a.to_bits() ^ n.to_bits()) >> (128 - len) == 0,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Role;

    fn node() -> Node {
        let mut node = Node { id: "abc".into(), ..Node::default() };
        node.spec.role = Role::Manager;
        node.spec.annotations.labels.insert("zone".into(), "A".into());
        node.description.hostname = "m1".into();
        node.description.platform = Platform { os: "linux".into(), architecture: "x86_64".into() };
        node.status.addr = "10.1.2.3".into();
        node
    }

    #[test]
    fn processors_run_the_programs_of_their_predecessors() {
        let platform =
            |architecture: &str| Platform { os: "linux".into(), architecture: architecture.into() };
        for (image, node, runs) in [
            ("amd64", "x86_64", true),
            ("386", "x86_64", true),
            ("arm", "aarch64", true),
            ("amd64", "386", false),
            ("386", "arm64", false),
            ("", "arm64", true),
        ] {
            assert_eq!(platform(image).runs_on(&platform(node)), runs, "{image} on {node}");
        }
    }

    #[test]
    fn matching_follows_swarm() {
        let yes = [
            "node.id==ABC",
            "node.hostname == m1",
            "node.role!=worker",
            "node.labels.zone==a",
            "node.labels.other!=x",
            "node.ip==10.1.0.0/16",
            "node.ip!=10.2.0.0/16",
            "node.platform.arch==amd64",
            "node.platform.os==linux",
        ];
        let no = ["node.labels.other==x", "node.labels.zone!=a", "node.ip==10.1.2.4", "engine.labels.x==y"];
        for text in yes {
            assert!(Constraint::parse(text).unwrap().matches(&node()), "{text}");
        }
        for text in no {
            assert!(!Constraint::parse(text).unwrap().matches(&node()), "{text}");
        }
    }

    #[test]
    fn a_node_keeps_what_the_placement_allows() {
        let placement = |text: &str, most| Placement {
            spread: Vec::new(),
            constraints: vec![Constraint::parse(text).unwrap()],
            platforms: vec![Platform { os: "linux".into(), architecture: "amd64".into() }],
            max_replicas_per_node: most,
        };
        assert!(placement("node.hostname==m1", 0).allows(&node(), 9));
        assert!(placement("node.hostname==m1", 2).allows(&node(), 2));
        assert!(!placement("node.hostname==m1", 2).allows(&node(), 3));
        assert!(!placement("node.hostname!=m1", 0).allows(&node(), 1));
        let mut elsewhere = placement("node.hostname==m1", 0);
        elsewhere.platforms[0].architecture = "arm64".into();
        assert!(!elsewhere.allows(&node(), 1));
    }

    #[test]
    fn tasks_are_spread_over_labels_and_single_nodes() {
        for (text, is_label) in [
            ("node.labels.zone", true),
            ("engine.labels.x", true),
            ("node.hostname", false),
            ("node.id", false),
        ] {
            assert_eq!(Subject::parse_spread(text).map(|s| s.is_label()), Some(is_label), "{text}");
        }
        assert_eq!([Subject::parse_spread("node.role"), Subject::parse_spread("zone")], [None, None]);
    }

    #[test]
    fn nonsense_is_refused() {
        for text in [
            "",
            "node.role",
            "node.role=manager",
            "node.role==boss",
            "node.labels.==x",
            "node.ip==300.1.1.1",
            "node.ip==10.0.0.0/33",
            "color==red",
            "node.hostname==",
            "node.hostname==a\u{7}b",
        ] {
            assert!(Constraint::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn any_value_of_swarms_signs_is_kept() {
        let signs: Vec<char> = ('a'..='z').chain('0'..='9').chain(VALUE_SIGNS.chars()).collect();
        let mut n = 1usize;
        for length in (1..40).cycle().take(1000) {
            let mut sign = |_| {
                n = n.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                signs[(n >> 33) % signs.len()]
            };
            let value: String = (0..length).map(&mut sign).collect();
            let constraint = Constraint::parse(&format!("node.labels.x == {value}")).unwrap();
            assert_eq!(
                (&constraint.value, constraint.to_string()),
                (&value, format!("node.labels.x=={value}"))
            );
        }
    }

    #[test]
    fn prints_what_it_read() {
        for text in [
            "node.id==abc",
            "node.labels.a.b!=c",
            "engine.labels.os==x y",
            r"node.labels.cpu==Xeon(R)+[a|b]?^$\1",
        ] {
            assert_eq!(Constraint::parse(text).unwrap().to_string(), text);
        }
    }

    #[test]
    fn blanks_are_kept_but_mean_nothing() {
        let parse = |text: &str| Constraint::parse(text).unwrap();
        for text in ["node.role==manager", "node.role == manager", "node.labels.a != b c"] {
            assert_eq!(parse(text).written(), text);
        }
        assert_eq!(parse(" node.role == manager "), parse("node.role==manager"));
        assert_eq!(parse("node.role == manager").to_string(), "node.role==manager");
    }
}
