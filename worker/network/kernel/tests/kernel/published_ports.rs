//! Rules of the host for incoming packets, and the clients for which they close published ports.

use std::fs::File;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use swarm_types::cluster::adoption::AdoptedPort;
use swarm_types::network::endpoint::Protocol;
use swarm_types::network::published_ports::PublishedPorts::{self, Firewall, Open, Strict};
use swarm_types::network::published_ports::{ClosedPorts, ModeOrigin};
use swarm_types::network::set::NetworkProblem;
use swarm_worker_network_plan::firewall::{ChainKind, Family, Field, HookPoint, Statement, Value, Verdict};
use swarm_worker_network_plan::kernel::{Namespace, Place, Plan};

use crate::support::{World, base, chain, choice, ip, plan, rule, table, vmap, wait_for};

const PORTS: [u16; 3] = [80, 445, 5432];
/// Name and address of each client, and the host's address to which it connects.
const CLIENTS: [(&str, &str, &str); 3] = [
    ("a", "192.0.2.10", "192.0.2.7"),
    ("b", "192.0.2.200", "192.0.2.7"),
    ("c", "2001:db8::10", "2001:db8::7"),
];
const ALL: &str = "a80 a445 a5432 b80 b445 b5432 c80 c445 c5432";

/// Returns a plan in which services have all [`PORTS`].
fn services(published_ports: PublishedPorts) -> Plan {
    let mut host = Namespace::default();
    for family in [Family::Ip, Family::Ip6] {
        let led = PORTS.map(|port| (vec![Value::Protocol(6), Value::Port(port)], Verdict::Goto("p".into())));
        let mut table = table(family, "sw_host").chain("p", chain(Vec::new()));
        table
            .maps
            .insert("pub".into(), vmap(vec![Field::L4Proto, Field::DestinationPort], led.to_vec()).into());
        host.tables.push(table);
    }
    Plan { published_ports, ..plan(vec![(Place::Host, host)]) }
}

/// A host, and a machine with its clients.
struct Lab {
    host: World,
    clients: World,
}

impl Lab {
    fn new() -> Self {
        let lab = Self { host: World::new(), clients: World::new() };
        let (host_mac, client_mac) = ("02:00:00:00:00:01", "02:00:00:00:00:02");
        let other = lab.clients.path(Place::Host);
        let other = other.file_name().unwrap().to_str().unwrap();
        lab.run(&format!(
            "ip link add eth0 address {host_mac} type veth peer name eth0 address {client_mac} netns {other}
             ip link set eth0 up; ip addr add 192.0.2.7/24 dev eth0; ip addr add 2001:db8::7/64 dev eth0 nodad"
        ));
        lab.clients.at(
            Place::Host,
            "ip link set eth0 up; ip addr add 192.0.2.10/24 dev eth0; ip addr add 192.0.2.200/24 dev eth0
             ip addr add 2001:db8::10/64 dev eth0 nodad",
        );
        // A default of deny would drop the discovery of neighbours.
        for (_, client, host) in CLIENTS {
            lab.run(&format!("ip neigh replace {client} lladdr {client_mac} dev eth0"));
            lab.clients.at(Place::Host, &format!("ip neigh replace {host} lladdr {host_mac} dev eth0"));
        }
        lab.flush();
        wait_for("the link", || lab.closed().is_empty());
        lab
    }

    fn run(&self, commands: &str) {
        self.host.at(Place::Host, &format!("set -e; {commands}"));
    }

    /// Removes all rules of nftables. A reset takes the place of the tasks, between swarmd's drops and the hook `input`.
    fn flush(&self) {
        self.run(
            "nft 'flush ruleset; table inet tasks { chain c { type filter hook prerouting priority -105;
               meta l4proto tcp reject with tcp reset; }; }'",
        );
    }

    /// Returns the clients and ports whose connections are dropped.
    fn closed(&self) -> String {
        let namespace = &File::open(self.clients.path(Place::Host)).unwrap();
        let mut all = Vec::new();
        for (name, client, host) in CLIENTS {
            self.clients.at(Place::Host, &format!("ip route replace {host} dev eth0 src {client}"));
            let connect = move |port: u16| {
                setns(namespace, CloneFlags::CLONE_NEWNET).unwrap();
                let to = SocketAddr::new(ip(host), port);
                let error = TcpStream::connect_timeout(&to, Duration::from_millis(200)).unwrap_err();
                (error.kind() != ErrorKind::ConnectionRefused).then(|| format!("{name}{port}"))
            };
            std::thread::scope(|scope| {
                let threads = PORTS.map(|port| scope.spawn(move || connect(port)));
                all.extend(threads.into_iter().filter_map(|thread| thread.join().unwrap()));
            });
        }
        all.join(" ")
    }

    /// Applies the plan with a new driver, which reads the rules at once. Returns the notes on closed ports, and the problems.
    async fn reports(&self, plan: Plan) -> (Vec<NetworkProblem>, Vec<NetworkProblem>) {
        let kernel = self.host.kernel();
        let problems = kernel.apply(plan).await.unwrap().problems;
        assert_eq!(kernel.check(None).await.unwrap(), []);
        problems.into_iter().partition(|problem| ClosedPorts::of(problem).is_some())
    }

    /// Applies the plan, and returns the texts of the problems.
    async fn apply(&self, plan: Plan) -> String {
        let (_, problems) = self.reports(plan).await;
        problems.into_iter().map(|problem| problem.text).collect::<Vec<_>>().join("\n")
    }

    /// Checks the closed ports with the settings `firewall` and `strict`.
    async fn expect(&self, rules: &str, firewall: &str, strict: &str) {
        for (setting, wanted) in [(Firewall, firewall), (Strict, strict)] {
            assert_eq!(self.apply(services(setting)).await, "", "{setting:?}: {rules}");
            assert_eq!(self.closed(), wanted, "{setting:?}: {rules}");
        }
    }
}

fn nft(rules: &str) -> String {
    format!("nft 'table inet fw {{ chain i {{ type filter hook input priority 0; {rules}\n }}\n }}'")
}

/// Rules of a chain, and the ports that they close with `firewall` and with `strict`.
const NFT: &[(&str, &str, &str)] = &[
    ("policy drop; ct state vmap { established : accept, invalid : drop }; iif lo accept", "", ALL),
    ("iifname eth0 reject; tcp dport 5432 drop", "a5432 b5432 c5432", ALL),
    (
        "ip saddr 192.0.2.0/25 tcp dport 5432 accept; tcp dport { 400-500, 5432 } reject; udp dport 80 drop",
        "a445 b445 b5432 c445 c5432",
        "a445 b445 b5432 c445 c5432",
    ),
    (
        "policy drop; tcp dport 80 accept; ip saddr { 10.0.0.0/8, 192.0.2.128/25 } drop; ip6 saddr != 2001:db8::/64 drop",
        "b445 b5432",
        "a445 a5432 b445 b5432 c445 c5432",
    ),
    (
        "iifname eth9 tcp dport 80 drop; iif eth0 tcp dport 445 drop; iifname \"eth*\" accept; tcp dport 5432 drop",
        "a445 b445 c445",
        "a445 b445 c445",
    ),
    ("ip daddr 192.0.2.7 tcp dport 80 drop; ip daddr 192.0.2.8 tcp dport 445 drop", "a80 b80", "a80 b80"),
    ("ip saddr . tcp dport { 192.0.2.10 . 80, 192.0.2.200 . 445 } drop", "a80 b445", "a80 b445"),
    (
        "tcp dport vmap { 80 : accept, 5432 : jump db }; }\n chain db { ip saddr 192.0.2.10 return; drop",
        "b5432 c5432",
        "b5432 c5432",
    ),
    ("tcp dport 445 jump IN_smb; }\n chain IN_smb { drop", "a445 b445 c445", "a445 b445 c445"),
];

#[tokio::test]
async fn rules_of_nft_hold() {
    let lab = Lab::new();
    for (rules, firewall, strict) in NFT {
        lab.flush();
        lab.run(&nft(rules));
        lab.expect(rules, firewall, strict).await;
    }
}

/// Commands in which `v4` and `v6` are the programs, and the ports that they close with `firewall` and with `strict`.
const IPTABLES: &[(&str, &str, &str)] = &[
    (
        "v4 -P INPUT DROP; v4 -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT; v4 -A INPUT -p tcp --dport 80 -j ACCEPT
         v6 -A INPUT -s 2001:db8::/32 -i eth+ -p tcp --syn --dport 5000:6000 -j REJECT",
        "c5432",
        "a445 a5432 b445 b5432 c5432",
    ),
    (
        "v4 -N ban; v4 -A INPUT -p tcp -m multiport --dports 80,5000:6000 -j ban; v4 -A ban -s 192.0.2.10 -j RETURN
         v4 -A ban; v4 -A ban -j DROP; v4 -A INPUT ! -i eth0 -p tcp --dport 445 -j DROP
         v4 -A INPUT -p tcp --dport 445 -m iprange --src-range 192.0.2.5-192.0.2.15 -j DROP",
        "a445 b80 b5432",
        "a445 b80 b5432",
    ),
];

#[tokio::test]
async fn rules_of_both_kinds_of_iptables_hold() {
    for kind in ["nft", "legacy"] {
        for (rules, firewall, strict) in IPTABLES {
            let lab = Lab::new();
            if kind == "legacy"
                && !lab.host.try_at(Place::Host, "iptables-legacy -S && ip6tables-legacy -S").1
            {
                swarm_sys::testing::skip("this machine has no iptables-legacy");
                return;
            }
            let rules =
                rules.replace("v4", &format!("iptables-{kind}")).replace("v6", &format!("ip6tables-{kind}"));
            lab.run(&rules);
            lab.expect(&rules, firewall, strict).await;
        }
    }
}

/// The files have the commands with which their rules were made.
#[tokio::test]
async fn rules_of_ufw_and_firewalld_hold() {
    let lab = Lab::new();
    let folder = "tests/published_ports";
    lab.run(&format!("iptables-nft-restore {folder}/ufw.v4; ip6tables-nft-restore {folder}/ufw.v6"));
    lab.expect("ufw", "b80 b445 b5432 c5432", "a445 b80 b445 b5432 c445 c5432").await;
    lab.flush();
    lab.run(&format!("nft -f {folder}/firewalld.nft"));
    lab.expect("firewalld", "b80 b445 b5432 c5432", "a80 a445 a5432 b80 b445 b5432 c445 c5432").await;
}

fn domains() -> Plan {
    Plan { serves_domains: true, ..Plan::default() }
}

#[tokio::test]
async fn a_default_that_closes_the_ports_of_domains_is_reported_with_a_command_that_opens_them() {
    let lab = Lab::new();
    for rules in [
        nft("policy drop; iif lo accept; tcp dport 22 accept"),
        nft("tcp dport 80 accept; reject"),
        "iptables-nft -P INPUT DROP".to_owned(),
        "ip6tables-nft -A INPUT -j REJECT".to_owned(),
        "iptables-legacy -P INPUT DROP".to_owned(),
    ] {
        lab.run(&rules);
        assert_eq!(lab.apply(Plan::default()).await, "", "no domain: {rules}");
        let text = lab.apply(domains()).await;
        assert!(
            text.contains("443/tcp, so clients do not reach domains") && !text.contains('\n'),
            "{rules}: {text}"
        );
        let remedy = text.split_once("open the ports (").unwrap().1.split_once("), or").unwrap().0;
        lab.run(&remedy.replace("tables -I", "tables-nft -I"));
        assert_eq!(lab.apply(domains()).await, "", "{rules}; {remedy}");
        lab.flush();
    }
    for decided in ["tcp dport { 80, 443 } drop", "ip saddr 10.0.0.0/8 accept; ip6 saddr fd00::/8 accept"] {
        lab.run(&nft(&format!("policy drop; {decided}")));
        assert_eq!(lab.apply(domains()).await, "", "{decided}");
        lab.flush();
    }
}

#[tokio::test]
async fn ufw_and_firewalld_get_their_own_commands_for_the_ports_of_domains() {
    let lab = Lab::new();
    let kernel = lab.host.kernel();
    kernel.apply(domains()).await.unwrap();
    let has = |remedy: &str| kernel.problems().borrow().iter().any(|problem| problem.text.contains(remedy));
    let folder = "tests/published_ports";
    lab.run(&format!("iptables-nft-restore {folder}/ufw.v4"));
    wait_for("the problem with ufw, which allows port 80", || has("(ufw allow 443/tcp)"));
    lab.flush();
    wait_for("the problem to go", || kernel.problems().borrow().is_empty());
    lab.run(&format!("nft -f {folder}/firewalld.nft"));
    wait_for("the problem with firewalld", || has("--add-port=443/tcp; firewall-cmd --reload"));
}

#[tokio::test]
async fn ports_follow_the_rules_and_the_setting() {
    let lab = Lab::new();
    let kernel = lab.host.kernel();
    kernel.apply(services(Firewall)).await.unwrap();
    lab.run(&nft("tcp dport 5432 drop"));
    wait_for("the port to close", || lab.closed() == "a5432 b5432 c5432");
    let problems = kernel.apply(services(Open)).await.unwrap().problems;
    let text = "5432/tcp would close, for the clients that chain i of table inet fw drops";
    assert_eq!(problems.iter().map(|problem| problem.text.as_str()).collect::<Vec<_>>(), [text]);
    assert_eq!(lab.closed(), "");
    kernel.apply(services(Firewall)).await.unwrap();
    assert_eq!(lab.closed(), "a5432 b5432 c5432");
    lab.run("nft delete table inet fw");
    wait_for("the port to open", || lab.closed().is_empty());
    assert!(!lab.host.at(Place::Host, "nft list tables").contains("sw_firewall"));
    assert_eq!(*kernel.repairs().borrow(), 0);
}

#[tokio::test]
async fn a_rule_that_cannot_be_evaluated_is_skipped_and_named() {
    let lab = Lab::new();
    lab.run(&nft("tcp dport 80 limit rate over 9/second drop; tcp sport 99 accept; tcp dport 445 drop"));
    let problems = lab.apply(services(Firewall)).await;
    let named: Vec<&str> = problems.lines().map(|line| line.split(';').next().unwrap()).collect();
    let text = |rule: u8, port: u16| {
        format!(
            "rule {rule} of chain i of table inet fw cannot be evaluated, and has no effect on the published {port}/tcp"
        )
    };
    assert_eq!(named, [text(1, 80), text(2, 445)]);
    assert_eq!(lab.closed(), "a445 b445 c445");
}

#[tokio::test]
async fn the_port_of_a_container_closes_too() {
    let lab = Lab::new();
    lab.run(&nft("tcp dport { 80, 445 } drop"));
    let port = rule(vec![
        Statement::is(Field::IpDaddr, ip("192.0.2.7")),
        Statement::is(Field::L4Proto, Value::Protocol(6)),
        Statement::is(Field::DestinationPort, Value::Port(80)),
        Statement::Dnat(choice(&[("172.17.0.2", Some(8080), 1)])),
    ]);
    let pre = base(ChainKind::Nat, HookPoint::Prerouting, -100, vec![port]);
    let host = Namespace {
        tables: vec![table(Family::Ip, "sw_bridge").chain("c_pre", pre)],
        ..Namespace::default()
    };
    assert_eq!(lab.apply(Plan { published_ports: Firewall, ..plan(vec![(Place::Host, host)]) }).await, "");
    assert_eq!(lab.closed(), "a80 b80");
}

/// Returns a plan whose mode no user has set, with 445 as an adopted port.
fn by_default(mode: PublishedPorts) -> Plan {
    let adopted_ports = [AdoptedPort { number: 445, protocol: Protocol::Tcp }].into();
    Plan { published_ports_origin: ModeOrigin::Default, adopted_ports, ..services(mode) }
}

#[tokio::test]
async fn a_port_that_the_default_policy_closes_is_reported_with_the_rule_that_opens_it() {
    let lab = Lab::new();
    lab.run(&nft("policy drop; tcp dport 80 accept; meta nfproto ipv6 tcp dport 445 accept"));
    let (notes, problems) = lab.reports(by_default(Strict)).await;
    assert_eq!((lab.closed().as_str(), problems), ("a5432 b5432 c5432", Vec::new()));
    let [note] = notes.as_slice() else { panic!("{notes:?}") };
    assert_eq!(note.subject, "closed port 5432/tcp");
    lab.run(note.text.split_once("run: ").unwrap().1);
    assert_eq!(lab.reports(by_default(Strict)).await, (Vec::new(), Vec::new()));
    assert_eq!(lab.closed(), "");

    lab.reports(Plan { published_ports_origin: ModeOrigin::User, ..by_default(Strict) }).await;
    assert_eq!(lab.closed(), "a445 b445", "a mode that the user has set applies to adopted ports");
    lab.flush();
    lab.run("iptables-nft-restore tests/published_ports/ufw.v4");
    let (notes, _) = lab.reports(services(Strict)).await;
    assert!(notes.iter().any(|note| note.text.ends_with("run: ufw allow 445/tcp")), "{notes:?}");
}

#[tokio::test]
async fn a_port_that_is_open_against_the_default_policy_is_a_problem_unless_it_is_wanted() {
    let lab = Lab::new();
    lab.run(&nft("policy drop; tcp dport 80 accept; ip saddr 10.0.0.0/8 tcp dport 5432 accept"));
    let exposed = "clients reach 5432/tcp although chain i of table inet fw denies them by default";
    for mode in [Open, Firewall] {
        assert_eq!(lab.apply(by_default(mode)).await, exposed);
        assert_eq!(lab.closed(), "c445", "{mode:?}");
        assert_eq!(lab.apply(services(mode)).await, "", "the user has set {mode:?}");
    }
    lab.run("nft add rule inet fw i tcp dport 5432 drop");
    assert_eq!(lab.apply(by_default(Firewall)).await, "");
    assert!(lab.apply(by_default(Open)).await.contains(exposed), "`open` ignores that rule too");
}
