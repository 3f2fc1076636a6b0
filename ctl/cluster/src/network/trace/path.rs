//! The path of a connection to a published port. No I/O. Uses the same code as managers and nodes: converts the
//! managers' state to the settings for nodes, and these to the nodes' rules.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use serde_json::{Value, json};
use swarm_ctl_base::output::{port, table};
use swarm_types::id::{NetworkId, NodeId, TaskId};
use swarm_types::network::Network;
use swarm_types::network::endpoint::{EndpointMode, Port, Protocol, PublishMode};
use swarm_types::network::port_source::PortSources;
use swarm_types::network::set::{NetworkPart, NetworkProblem, TaskEndpoint};
use swarm_types::node::{Node, NodeState};
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_worker_network_plan::address::Version;
use swarm_worker_network_plan::port::{Arrival, PortKey};
use swarm_worker_network_plan::relay;
use swarm_worker_network_plan::service::shares;

use super::rules::{self, Chain};

/// State of the cluster, as returned by a manager.
pub(super) struct World<'a> {
    pub(super) service: &'a Service,
    /// Tasks of the service.
    pub(super) tasks: &'a [Task],
    pub(super) nodes: &'a [Node],
    /// Problems with networks, as reported by the nodes.
    pub(super) problems: &'a [(NodeId, NetworkProblem)],
    pub(super) networks: &'a [Network],
}

/// Tasks, each with the settings that nodes receive for it.
pub(super) type Serving<'a> = Vec<(&'a Task, Arc<TaskEndpoint>)>;

/// The entry nodes and tasks of a published port.
pub(super) struct PortPath {
    service: String,
    mode: &'static str,
    balance: &'static str,
    port: Port,
    /// Clients that the port admits; none: all.
    admitted: Option<Vec<IpNet>>,
    entries: Vec<Entry>,
    backends: Vec<Backend>,
    vips: Vec<(String, Vec<IpAddr>)>,
    rules: Vec<Chain>,
}

/// A node that accepts connections to the port.
struct Entry {
    node: String,
    addr: String,
    /// Source addresses that a task receives when the node itself connects to 127.0.0.1 or to its own published port.
    own: Vec<IpAddr>,
    outside: Vec<(&'static str, Outside)>,
    ready: bool,
    /// Reason why the port fails on this node, for all or some clients. Empty if it works.
    problem: String,
}

/// Source address that a task receives for a connection from outside the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outside {
    /// Address of the client.
    Client,
    /// Address of the node's relay, which forwards the connection, because an ingress network without IPv6 cannot carry
    /// the client's address.
    Node(IpAddr),
    /// None: the connection is refused.
    Refused,
}

/// A task that receives connections.
struct Backend {
    task: String,
    node: String,
    addrs: Vec<IpAddr>,
    /// Port of the task, and the published port. In host mode, the node may have chosen the latter.
    target: u16,
    published: u16,
    /// Share of new connections in thousandths, relative to those that enter on nodes from which the task is reachable.
    share: u64,
    /// Reason why the task does not answer. Empty if it does.
    problem: String,
}

impl PortPath {
    /// Returns the path, or an error if the port is not published.
    pub(super) fn find(
        world: &World<'_>,
        number: u16,
        protocol: Protocol,
        entry: Option<NodeId>,
    ) -> Result<PortPath, String> {
        let spec = &world.service.spec;
        let port = world.port(number, protocol)?;
        let mut serving = world.ingress().map(|network| world.serving(network)).unwrap_or_default();
        if port.mode == PublishMode::Host {
            serving.retain(|(task, _)| {
                opened(task, number, protocol).is_some() && entry.is_none_or(|entry| task.node == entry)
            });
        }
        let open = |node: &&Node| port.single_addr().is_none_or(|ip| node.serves_addr(ip));
        let is_entry = |node: &&Node| match port.mode {
            _ if entry.is_some() => entry == Some(node.id),
            PublishMode::Ingress => true,
            PublishMode::Host => serving.iter().any(|(task, _)| task.node == node.id),
        };
        let networks = world.networks;
        let name = |id: &NetworkId| {
            let known = networks.iter().find(|network| network.id == *id);
            known.map_or_else(|| id.to_string(), |network| network.spec.annotations.name.clone())
        };
        let enter = |node: &Node| world.enter(node, &port);
        let mut entries: Vec<Entry> = world.nodes.iter().filter(open).filter(is_entry).map(enter).collect();
        entries.sort_by(|a, b| a.node.cmp(&b.node));
        let sources = PortSources::of_service(world.service);
        Ok(PortPath {
            admitted: sources.admitted(&port, &world.service.endpoint.ports).map(<[IpNet]>::to_vec),
            service: spec.annotations.name.clone(),
            mode: spec.endpoint.mode.as_str(),
            balance: spec.endpoint.balance.as_str(),
            entries,
            backends: world.backends(&serving, &port),
            rules: [rules::of_port(&port, networks), rules::by_name(world.service, networks)].concat(),
            port,
            vips: match spec.endpoint.mode {
                EndpointMode::Dnsrr => Vec::new(),
                EndpointMode::Vip => {
                    world.service.endpoint.vips.iter().map(|(id, addrs)| (name(id), addrs.clone())).collect()
                }
            },
        })
    }

    pub(super) fn json(&self) -> Value {
        let texts = |addrs: &[IpAddr]| addrs.iter().map(ToString::to_string).collect::<Vec<_>>();
        let entry = |e: &Entry| {
            json!({
                "Node": e.node, "Addr": e.addr, "Ready": e.ready,
                "Sources": e.sources(), "Problem": e.problem,
            })
        };
        let backend = |b: &Backend| {
            json!({
                "Task": b.task, "Node": b.node, "Addrs": texts(&b.addrs), "TargetPort": b.target,
                "PublishedPort": b.published, "SharePermille": b.share, "Problem": b.problem,
            })
        };
        let vip =
            |(network, addrs): &(String, Vec<IpAddr>)| json!({"Network": network, "Addrs": texts(addrs)});
        let mut out = json!({
            "Service": self.service, "EndpointMode": self.mode, "Balance": self.balance,
            "Protocol": self.port.protocol.as_str(), "PublishedPort": self.port.published,
            "TargetPort": self.port.target, "PublishMode": self.port.mode.as_str(),
            "Entries": self.entries.iter().map(entry).collect::<Vec<_>>(),
            "Backends": self.backends.iter().map(backend).collect::<Vec<_>>(),
            "VirtualIPs": self.vips.iter().map(vip).collect::<Vec<_>>(),
            "Rules": self.rules.iter().map(Chain::json).collect::<Vec<_>>(),
        });
        if let Some(nets) = &self.admitted {
            out["From"] = nets.iter().map(ToString::to_string).collect();
        }
        out
    }

    pub(super) fn text(&self) -> String {
        let mut out = String::new();
        let mut line = |key: &str, value: &dyn std::fmt::Display| {
            writeln!(out, "{key:<18}{value}").expect("memory can be written to");
        };
        let (mode, number) = (self.port.mode.as_str(), port::one(&self.port));
        line("Service:", &format!("{} ({}, {})", self.service, self.mode, self.balance));
        line("Published port:", &format!("{number} ({mode})"));
        if let Some(nets) = &self.admitted {
            line("Only from:", &format!("{}, and the entry node itself", port::source_list(nets)));
        }
        for (network, addrs) in &self.vips {
            line("Virtual address:", &format!("{} on {network}, any port, for tasks there", list(addrs)));
        }
        if self.vips.is_empty() {
            line("Virtual address:", &"none");
        }
        out + "\n" + &self.entry_table() + "\n" + &self.backend_table() + "\n" + &rules::text(&self.rules)
    }

    fn entry_table(&self) -> String {
        let head = ["ENTRY", "ADDRESS", "CLIENT SEEN AS", "LOOPBACK SEEN AS"];
        let mut rows = vec![head.map(String::from).to_vec()];
        for entry in &self.entries {
            let node = if entry.ready { entry.node.clone() } else { format!("{} (not ready)", entry.node) };
            let own = if entry.own.is_empty() { "-".into() } else { list(&entry.own) };
            rows.push(vec![node, entry.addr.clone(), entry.outside_in_words(), own]);
        }
        match self.entries.is_empty() {
            true => "No entry points: no node publishes this port.\n".into(),
            false => {
                let others = match self.port.mode {
                    PublishMode::Ingress => "Tasks and other nodes keep their source addresses.\n",
                    PublishMode::Host => {
                        "Other nodes and tasks on the same node keep their source addresses; tasks on \
                         other nodes use their node's address.\n"
                    }
                };
                let problems = self.entries.iter().filter(|entry| !entry.problem.is_empty());
                let problems =
                    problems.map(|entry| format!("Except on {}: {}.\n", entry.node, entry.problem));
                table::render(&rows) + others + &problems.collect::<String>()
            }
        }
    }

    fn backend_table(&self) -> String {
        if self.backends.is_empty() {
            return "No task is serving: connections are refused.\n".into();
        }
        let mut rows = vec![["TASK", "NODE", "BACKEND", "SHARE"].map(String::from).to_vec()];
        for b in &self.backends {
            let addr = |ip: &IpAddr| std::net::SocketAddr::new(*ip, b.target).to_string();
            let addrs: Vec<_> = b.addrs.iter().map(addr).collect();
            let share = format!("{}.{}%", b.share / 10, b.share % 10);
            rows.push(vec![b.task.clone(), b.node.clone(), addrs.join(" "), share]);
        }
        let problems = self.backends.iter().filter(|b| !b.problem.is_empty());
        let problems = problems.map(|b| format!("No response at {}: the port {}.\n", b.task, b.problem));
        table::render(&rows) + &problems.collect::<String>()
    }
}

impl Entry {
    fn outside_in_words(&self) -> String {
        let words = |outside: Outside| match outside {
            Outside::Client => "its own address".to_owned(),
            Outside::Node(addr) => addr.to_string(),
            Outside::Refused => "refused".to_owned(),
        };
        match self.outside.as_slice() {
            [(_, one), rest @ ..] if rest.iter().all(|(_, other)| other == one) => words(*one),
            several => {
                several.iter().map(|(v, o)| format!("{v}: {}", words(*o))).collect::<Vec<_>>().join(", ")
            }
        }
    }

    /// Returns, for each IP version, `client`, the node's address, or null for a refused connection.
    fn sources(&self) -> Value {
        let mut out = serde_json::Map::new();
        for (version, outside) in &self.outside {
            let value = match outside {
                Outside::Client => json!("client"),
                Outside::Node(addr) => json!(addr.to_string()),
                Outside::Refused => Value::Null,
            };
            out.insert(format!("Outside{version}"), value);
        }
        out.insert("Own".into(), json!(self.own.iter().map(ToString::to_string).collect::<Vec<_>>()));
        Value::Object(out)
    }
}

impl World<'_> {
    fn enter(&self, node: &Node, port: &Port) -> Entry {
        Entry {
            node: node.display_name().to_owned(),
            addr: port.single_addr().map_or_else(|| node.status.addr.clone(), |ip| ip.to_string()),
            own: node.entry.clone(),
            outside: [("IPv4", Version::V4), ("IPv6", Version::V6)]
                .into_iter()
                .filter(|(_, version)| port.host_ip.is_none_or(|ip| Version::of(ip) == *version))
                .map(|(name, version)| (name, self.outside(node, port, version)))
                .collect(),
            ready: node.status.state == NodeState::Ready,
            problem: self.problem(node.id, port, None),
        }
    }

    /// Returns the node's problem with this port, or with forwarding it to one of its tasks.
    fn problem(&self, node: NodeId, port: &Port, task: Option<&str>) -> String {
        let key = format!("{}/{}", port.published, port.protocol.as_str());
        let is_of_port = |problem: &NetworkProblem| {
            let subject = problem.subject.strip_prefix("port ").unwrap_or_default();
            subject.strip_suffix(&key).is_some_and(|addr| addr.is_empty() || addr.ends_with(':'))
        };
        let is_meant = |problem: &NetworkProblem| is_of_port(problem) && problem.target_task() == task;
        let found = self.problems.iter().find(|(on, problem)| *on == node && is_meant(problem));
        found.map(|(_, problem)| problem.text.clone()).unwrap_or_default()
    }

    fn outside(&self, node: &Node, port: &Port, version: Version) -> Outside {
        let ingress = self.ingress().map(NetworkPart::of);
        let subnets = ingress.map(|network| network.subnets).unwrap_or_default();
        match PortKey::of(port).map_or(Arrival::Refused, |key| key.arrival(version, &subnets)) {
            Arrival::Led => Outside::Client,
            Arrival::Carried => {
                let is_local = port.host_ip.is_some_and(|ip| ip.is_loopback());
                let source = |own| if is_local { own } else { relay::public_addr(own) };
                Version::V4.first(&node.entry).map(source).map_or(Outside::Refused, Outside::Node)
            }
            Arrival::Refused => Outside::Refused,
        }
    }

    /// Returns the published port of this number, assigned by the managers or opened by a node for a task.
    fn port(&self, number: u16, protocol: Protocol) -> Result<Port, String> {
        let fits = |port: &&Port| port.published == number && port.protocol == protocol;
        let chosen = &self.service.endpoint.ports;
        let opened = self.tasks.iter().find_map(|task| opened(task, number, protocol));
        if let Some(port) = chosen.iter().find(fits).copied().or(opened) {
            return Ok(port);
        }
        let name = &self.service.spec.annotations.name;
        let published: Vec<_> = chosen.iter().map(port::one).collect();
        let protocol = protocol.as_str();
        Err(match published.is_empty() {
            true => format!("service {name} publishes no ports"),
            false => {
                format!("service {name} does not publish {number}/{protocol}, only {}", published.join(", "))
            }
        })
    }

    fn backends(&self, serving: &Serving<'_>, port: &Port) -> Vec<Backend> {
        // In host mode the client has already selected the node.
        let shares = self.shares(serving, port.mode == PublishMode::Host);
        let backend = |(task, told): &(&Task, Arc<TaskEndpoint>)| {
            let opened = opened(task, port.published, port.protocol);
            Backend {
                task: told.name.clone(),
                node: self.node_name(told.node),
                addrs: told.addrs.clone(),
                target: port.target,
                published: opened.map_or(port.published, |port| port.published),
                share: shares.get(&told.task).copied().unwrap_or_default(),
                problem: self.problem(told.node, port, Some(&told.name)),
            }
        };
        let mut backends: Vec<Backend> = serving.iter().map(backend).collect();
        backends.sort_by(|a, b| a.task.cmp(&b.task));
        backends
    }

    fn ingress(&self) -> Option<&Network> {
        self.networks.iter().find(|network| network.spec.ingress)
    }

    /// Returns the tasks that receive new connections on a network, with the settings that nodes receive for them.
    pub(super) fn serving(&self, network: &Network) -> Serving<'_> {
        let others_accept = self.tasks.iter().any(Task::accepts_connections);
        let told = |task: &Task| {
            let node = self.nodes.iter().find(|node| node.id == task.node);
            let endpoint = TaskEndpoint::of(task, Some(self.service), node, network)?;
            Some(endpoint.among_others(task, others_accept)).filter(|endpoint| endpoint.serving)
        };
        self.tasks.iter().filter_map(|task| Some((task, Arc::new(told(task)?)))).collect()
    }

    /// Returns the share of new connections of each task, in thousandths. `by_node`: clients reach only the tasks of
    /// one node.
    pub(super) fn shares(&self, serving: &Serving<'_>, by_node: bool) -> BTreeMap<TaskId, u64> {
        let mut together: BTreeMap<Option<NodeId>, Vec<Arc<TaskEndpoint>>> = BTreeMap::new();
        for (_, told) in serving {
            together.entry(by_node.then_some(told.node)).or_default().push(Arc::clone(told));
        }
        let balance = self.service.spec.endpoint.balance;
        together.values().flat_map(|tasks| shares(balance, tasks)).collect()
    }

    pub(super) fn node_name(&self, id: NodeId) -> String {
        let node = self.nodes.iter().find(|node| node.id == id);
        node.map_or_else(|| id.to_string(), |node| node.display_name().to_owned())
    }
}

/// Returns the host-mode port of this number that a node opened for a task.
fn opened(task: &Task, number: u16, protocol: Protocol) -> Option<Port> {
    let container = task.status.container.as_ref()?;
    let fits = |p: &&Port| p.published == number && p.protocol == protocol && p.mode == PublishMode::Host;
    container.ports.iter().find(fits).copied()
}

fn list(addrs: &[IpAddr]) -> String {
    addrs.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use swarm_types::network::endpoint::Balance;
    use swarm_types::network::site::{SiteKind, SitePrefix};
    use swarm_types::network::{Attachment, Subnet};
    use swarm_types::task::ContainerStatus;
    use swarm_types::task::state::TaskState;
    use swarm_types::testing;

    use super::*;

    fn node(name: &str, last: u8, weight: &str) -> Node {
        let mut node = testing::node(name);
        node.status.addr = format!("10.200.0.{last}");
        node.entry = vec![IpAddr::from([10, 255, 0, last])];
        node.spec.annotations.labels.insert("speed".into(), weight.into());
        node
    }
    fn network(id: &str, name: &str, ingress: bool) -> Network {
        let mut network = Network { id: id.into(), ..Network::default() };
        network.spec.annotations.name = name.into();
        network.spec.ingress = ingress;
        network
    }
    fn subnet(net: &str) -> Subnet {
        let net: ipnet::IpNet = net.parse().unwrap();
        Subnet { net, gateway: net.addr(), range: net, reserved: Vec::new() }
    }
    fn task(slot: u64, node: &str, state: TaskState) -> Task {
        let mut task = Task { id: format!("t{slot}").into(), slot, node: node.into(), ..Task::default() };
        task.service_annotations = Arc::new(testing::service("web").build().annotations);
        (task.status.state, task.desired_state) = (state, TaskState::Running);
        let on = |network: &str, third: u8| Attachment {
            network: network.into(),
            addrs: vec![IpAddr::from([10, third, 1, u8::try_from(slot).unwrap()])],
            aliases: vec![],
        };
        task.attachments = vec![on("front", 0), on("ingress", 255)];
        task
    }
    fn service(text: &str) -> Service {
        let mut service =
            Service { id: "s1".into(), spec: testing::service("web").build(), ..Service::default() };
        service.endpoint.ports = swarm_ctl_flags::publish::parse(text).unwrap().0;
        service.endpoint.vips.insert("front".into(), vec![IpAddr::from([10, 0, 1, 100])]);
        service
    }
    fn way(service: &Service, tasks: &[Task], number: u16, entry: Option<&str>) -> Result<PortPath, String> {
        let nodes = [node("m1", 1, "3"), node("w1", 2, "fast"), node("w2", 3, "1")];
        let mut networks = [network("front", "front", false), network("ingress", "ingress", true)];
        networks[1].subnets = vec![subnet("10.255.0.0/16"), subnet("fd53:255::/64")];
        let held = NetworkProblem {
            subject: "port 8080/tcp".into(),
            text: "a program keeps it".into(),
            target: None,
        };
        let unanswered = NetworkProblem::of_target(
            "8080/tcp",
            80,
            swarm_types::network::set::ClosedTarget { task: "web.2".into(), open_port: Some(81) },
            "where nothing listens; it listens on 81",
        );
        let problems = match number {
            8080 if service.id.as_str() == "held" => vec![("w1".into(), held)],
            8080 if service.id.as_str() == "mistaken" => vec![("w1".into(), unanswered)],
            _ => Vec::new(),
        };
        let world = World { service, tasks, nodes: &nodes, problems: &problems, networks: &networks };
        PortPath::find(&world, number, Protocol::Tcp, entry.map(Into::into))
    }

    #[test]
    fn a_port_that_a_program_keeps_is_named() {
        let mut service = service("8080:80");
        service.id = "held".into();
        let text = way(&service, &[], 8080, None).unwrap().text();
        assert!(
            text.contains("Except on w1: a program keeps it.\n") && text.matches("Except on").count() == 1,
            "{text}"
        );
        service.endpoint.ports = swarm_ctl_flags::publish::parse("80:80").unwrap().0;
        assert!(!way(&service, &[], 80, None).unwrap().text().contains("Except on"), "another port");
    }

    #[test]
    fn a_task_that_does_not_listen_there_is_named() {
        let mut service = service("8080:80");
        service.id = "mistaken".into();
        let tasks = [task(1, "m1", TaskState::Running), task(2, "w1", TaskState::Running)];
        let text = way(&service, &tasks, 8080, None).unwrap().text();
        let expected =
            "No response at web.2: the port leads to 80 of web.2, where nothing listens; it listens on 81.\n";
        assert!(
            text.contains(expected)
                && text.matches("No response").count() == 1
                && !text.contains("Except on"),
            "{text}"
        );
    }

    #[test]
    fn ingress_leads_from_every_node_to_every_task() {
        let tasks = [
            task(1, "m1", TaskState::Running),
            task(2, "w1", TaskState::Running),
            task(3, "w2", TaskState::Starting),
        ];
        let mut service = service("8080:80");
        expect![[r#"
            Service:          web (vip, random)
            Published port:   *:8080->80/tcp (ingress)
            Virtual address:  10.0.1.100 on front, any port, for tasks there

            ENTRY     ADDRESS      CLIENT SEEN AS    LOOPBACK SEEN AS
            m1        10.200.0.1   its own address   10.255.0.1
            w1        10.200.0.2   its own address   10.255.0.2
            w2        10.200.0.3   its own address   10.255.0.3
            Tasks and other nodes keep their source addresses.

            TASK      NODE      BACKEND         SHARE
            web.1     m1        10.255.1.1:80   50.0%
            web.2     w1        10.255.1.2:80   50.0%

            Rules, on each node that has the port:
              nft list chain ip sw_host p_tcp_8080
              nft list chain ip6 sw_host p_tcp_8080
            Rules, on nodes with tasks on front:
              nsenter --net=/run/swarmd/netns/n-front nft list chain ip sw_net s_s1
        "#]]
        .assert_eq(&way(&service, &tasks, 8080, None).unwrap().text());
        service.spec.endpoint.weight_label = "speed".into();
        let one = way(&service, &tasks, 8080, Some("w1")).unwrap();
        assert_eq!(one.entries.len(), 1);
        assert_eq!(one.backends.iter().map(|b| b.share).collect::<Vec<_>>(), [750, 250]);
        expect![[r#"{"Service":"web","EndpointMode":"vip","Balance":"random","Protocol":"tcp","PublishedPort":8080,"TargetPort":80,"PublishMode":"ingress","Entries":[{"Node":"w1","Addr":"10.200.0.2","Ready":true,"Sources":{"OutsideIPv4":"client","OutsideIPv6":"client","Own":["10.255.0.2"]},"Problem":""}],"Backends":[{"Task":"web.1","Node":"m1","Addrs":["10.255.1.1"],"TargetPort":80,"PublishedPort":8080,"SharePermille":750,"Problem":""},{"Task":"web.2","Node":"w1","Addrs":["10.255.1.2"],"TargetPort":80,"PublishedPort":8080,"SharePermille":250,"Problem":""}],"VirtualIPs":[{"Network":"front","Addrs":["10.0.1.100"]}],"Rules":[{"Network":null,"Family":"ip","Table":"sw_host","Chain":"p_tcp_8080","Command":"nft list chain ip sw_host p_tcp_8080"},{"Network":null,"Family":"ip6","Table":"sw_host","Chain":"p_tcp_8080","Command":"nft list chain ip6 sw_host p_tcp_8080"},{"Network":"front","Family":"ip","Table":"sw_net","Chain":"s_s1","Command":"nsenter --net=/run/swarmd/netns/n-front nft list chain ip sw_net s_s1"}]}"#]].assert_eq(&one.json().to_string());
    }

    #[test]
    fn shares_are_those_of_the_rules_and_tasks_of_lost_nodes_have_none() {
        let tasks = [task(1, "m1", TaskState::Running), task(2, "w1", TaskState::Running)];
        let mut service = service("8080:80");
        service.spec.endpoint.balance = Balance::Sticky;
        let mut nodes = [node("m1", 1, "1"), node("w1", 2, "1")];
        let networks = [network("ingress", "ingress", true)];
        let shares = |nodes: &[Node]| {
            let world = World { service: &service, tasks: &tasks, nodes, problems: &[], networks: &networks };
            let way = PortPath::find(&world, 8080, Protocol::Tcp, None).unwrap();
            way.backends.iter().map(|b| b.share).collect::<Vec<_>>()
        };
        // Clients are assigned by a hash of their address, so the distribution is not exactly even.
        let both = shares(&nodes);
        assert!(both[0] != both[1] && both.iter().all(|share| (450..550).contains(share)), "{both:?}");
        nodes[1].status.state = NodeState::Down;
        assert_eq!(shares(&nodes), [1000]);
    }

    #[test]
    fn without_ipv6_on_the_ingress_network_its_clients_have_the_address_of_the_relay() {
        let (mut nodes, mut ingress) = ([node("m1", 1, "1")], network("ingress", "ingress", true));
        let own = ["192.0.2.1/24", "2001:db8::1/64"]
            .map(|net| SitePrefix { kind: SiteKind::Address, net: net.parse().unwrap() });
        nodes[0].description.network.site = own.to_vec();
        ingress.subnets = vec![subnet("10.255.0.0/16")];
        let networks = [ingress];
        let seen = |text: &str, protocol: Protocol| {
            let service = service(text);
            let world =
                World { service: &service, tasks: &[], nodes: &nodes, problems: &[], networks: &networks };
            let way = PortPath::find(&world, 8080, protocol, None).unwrap();
            (way.entries[0].outside_in_words(), way.json()["Entries"][0]["Sources"].to_string())
        };
        let (words, json) = seen("8080:80", Protocol::Tcp);
        assert_eq!(words, "IPv4: its own address, IPv6: 192.88.99.1");
        assert_eq!(json, r#"{"OutsideIPv4":"client","OutsideIPv6":"192.88.99.1","Own":["10.255.0.1"]}"#);
        assert_eq!(seen("8080:80/sctp", Protocol::Sctp).0, "IPv4: its own address, IPv6: refused");
        assert_eq!(seen("192.0.2.1:8080:80", Protocol::Tcp).0, "its own address");
        assert_eq!(seen("[2001:db8::1]:8080:80", Protocol::Tcp).0, "192.88.99.1");
        let elsewhere = service("192.0.2.2:8080:80");
        let world =
            World { service: &elsewhere, tasks: &[], nodes: &nodes, problems: &[], networks: &networks };
        let way = PortPath::find(&world, 8080, Protocol::Tcp, None).unwrap();
        assert!(way.text().contains("no node publishes this port"), "no node has the address");
    }

    #[test]
    fn host_mode_leads_to_the_task_there() {
        let mut tasks = [task(1, "m1", TaskState::Running), task(2, "w1", TaskState::Running)];
        let ports = swarm_ctl_flags::publish::parse("published=8081,target=80,mode=host").unwrap().0;
        tasks[0].status.container = Some(ContainerStatus { ports, ..ContainerStatus::default() });
        // Each node has selected the published port, which only the task's status contains.
        let service = service("target=80,mode=host");
        expect![[r#"
            Service:          web (vip, random)
            Published port:   *:8081->80/tcp (host)
            Virtual address:  10.0.1.100 on front, any port, for tasks there

            ENTRY     ADDRESS      CLIENT SEEN AS    LOOPBACK SEEN AS
            m1        10.200.0.1   its own address   10.255.0.1
            Other nodes and tasks on the same node keep their source addresses; tasks on other nodes use their node's address.

            TASK      NODE      BACKEND         SHARE
            web.1     m1        10.255.1.1:80   100.0%

            Rules, on each node that has the port:
              nft list chain ip sw_host p_tcp_8081
              nft list chain ip6 sw_host p_tcp_8081
            Rules, on nodes with tasks on front:
              nsenter --net=/run/swarmd/netns/n-front nft list chain ip sw_net s_s1
        "#]]
        .assert_eq(&way(&service, &tasks, 8081, None).unwrap().text());
        let other = way(&service, &tasks, 8081, Some("w1")).unwrap();
        assert!(other.text().contains("No task is serving"));
    }

    #[test]
    fn ways_that_are_not_there() {
        let refused = |service: &Service, number| way(service, &[], number, None).err().unwrap();
        assert_eq!(
            refused(&service("8080:80"), 81),
            "service web does not publish 81/tcp, only *:8080->80/tcp"
        );
        let mut none = service("8080:80");
        none.endpoint.ports.clear();
        assert_eq!(refused(&none, 81), "service web publishes no ports");
        let way = way(&service("8080:80"), &[], 8080, None).unwrap();
        assert!(way.text().contains("No task is serving: connections are refused."));
    }
}
