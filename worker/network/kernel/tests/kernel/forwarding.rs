//! A host does not route between its networks because swarmd has turned forwarding on.

use std::time::Duration;

use swarm_worker_network_kernel::{Kernel, Settings};
use swarm_worker_network_plan::address::Version;
use swarm_worker_network_plan::forwarding;
use swarm_worker_network_plan::kernel::{Namespace, Place, Plan};

use crate::support::{World, plan, wait_for};

/// A host between two networks, with a machine on each.
struct Lab {
    host: World,
    public: World,
    _private: World,
}

impl Lab {
    fn new() -> Self {
        let (host, public, private) = (World::new(), World::new(), World::new());
        for (n, other) in [(1, &public), (2, &private)] {
            let path = other.path(Place::Host);
            let name = path.file_name().unwrap().to_str().unwrap();
            let addrs = |device: &str, last: u8| {
                format!(
                    "sysctl -qw net.ipv6.conf.{device}.accept_dad=0; ip link set {device} up
                     ip addr add 192.168.{n}.{last}/24 dev {device}; ip addr add fd00:{n}::{last}/64 dev {device} nodad"
                )
            };
            host.at(Place::Host, &format!("ip link add eth{n} type veth peer name eth0 netns {name}"));
            host.at(Place::Host, &addrs(&format!("eth{n}"), 1));
            other.at(Place::Host, &addrs("eth0", 2));
            other.at(
                Place::Host,
                &format!("ip route add default via 192.168.{n}.1; ip route add default via fd00:{n}::1"),
            );
        }
        host.at(Place::Host, OFF);
        Self { host, public, _private: private }
    }

    fn kernel(&self) -> Kernel {
        let often = Duration::from_millis(100);
        Kernel::open(Settings { settings: often, look: often, ..self.host.settings() }).unwrap()
    }

    /// Returns for IPv4 and IPv6 whether the public machine reaches the private one.
    fn routes(&self) -> [bool; 2] {
        ["192.168.2.2", "fd00:2::2"].map(|to| {
            let ping = format!("ping -q -c 1 -W 0.5 {to} >/dev/null && echo reached || true");
            self.public.at(Place::Host, &ping).contains("reached")
        })
    }

    fn is_forwarding(&self) -> bool {
        self.host.at(Place::Host, "sysctl -n net.ipv4.ip_forward").trim() == "1"
    }
}

const OFF: &str = "sysctl -qw net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0";

fn with_containers() -> Plan {
    let sysctls =
        Version::BOTH.map(|version| (forwarding::sysctl(version).to_owned(), "1".to_owned())).into();
    plan(vec![(Place::Host, Namespace { sysctls, ..Namespace::default() })])
}

#[tokio::test]
async fn only_bridges_and_sysctl_files_make_a_router() {
    let lab = Lab::new();
    assert_eq!(lab.kernel().apply(with_containers()).await.unwrap().problems, []);
    assert!(lab.is_forwarding());
    assert_eq!(lab.routes(), [false; 2]);

    let next = lab.kernel();
    next.apply(Plan::default()).await.unwrap();
    assert_eq!(lab.routes(), [false; 2], "with another daemon, and without containers");
    assert_eq!(next.check(None).await.unwrap(), []);

    let file = lab.host.root.path().join("etc/sysctl.conf");
    std::fs::create_dir(file.parent().unwrap()).unwrap();
    std::fs::write(&file, "net.ipv4.ip_forward=1\n").unwrap();
    wait_for("a router of IPv4", || lab.routes() == [true, false]);
    std::fs::remove_file(&file).unwrap();
    wait_for("the guard to return", || lab.routes() == [false; 2]);

    lab.host.at(
        Place::Host,
        "ip addr flush eth2; ip link add virbr0 type bridge; ip link set eth2 master virbr0; ip link set virbr0 up
         ip addr add 192.168.2.1/24 dev virbr0; ip addr add fd00:2::1/64 dev virbr0 nodad",
    );
    wait_for("the machine behind the bridge", || lab.routes() == [true; 2]);
    assert_eq!(*next.repairs().borrow(), 0);
}

#[tokio::test]
async fn a_router_stays_one_until_its_owner_turns_forwarding_off() {
    let lab = Lab::new();
    lab.host.at(Place::Host, &OFF.replace("=0", "=1"));
    let kernel = lab.kernel();
    kernel.apply(with_containers()).await.unwrap();
    wait_for("the routes", || lab.routes() == [true; 2]);
    lab.host.at(Place::Host, OFF);
    wait_for("the repair", || lab.is_forwarding());
    assert_eq!(lab.routes(), [false; 2]);
}
