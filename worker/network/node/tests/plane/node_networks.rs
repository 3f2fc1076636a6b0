//! Networks that one node has alone, with containers of `docker run`.

use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};

use swarm_types::container::ContainerNetwork;
use swarm_types::id::NetworkId;
use swarm_types::network::node_network::{LINK, bridge};
use swarm_types::network::{AttachmentSpec, NetworkSpec, SubnetSpec};
use swarm_types::standalone::{link_local, mac_address};
use swarm_types::time::Timestamp;
use swarm_worker_executor::Refusal;
use swarm_worker_network_plan::node_network::DEVICE;
use swarm_worker_network_plan::node_subnet;

use super::*;

fn spec(name: &str) -> NetworkSpec {
    let mut spec = NetworkSpec { driver: NetworkDriver::Bridge, ..NetworkSpec::default() };
    spec.annotations.name = name.into();
    spec
}

fn on(network: NetworkId) -> AttachmentSpec {
    AttachmentSpec { network, ..AttachmentSpec::default() }
}

/// A container on these networks, or on the default bridge.
pub(super) fn container(name: &str, networks: &[NetworkId]) -> Task {
    let mut task = Task { id: name.into(), service: swarm_types::task::STANDALONE.into(), ..Task::default() };
    Arc::make_mut(&mut task.service_annotations).name = name.into();
    let spec = Arc::make_mut(&mut task.spec);
    spec.container.network = ContainerNetwork::Bridge;
    spec.networks = networks.iter().copied().map(on).collect();
    task
}

async fn create(plane: &DataPlane, spec: NetworkSpec) -> NetworkId {
    plane.create(spec, Timestamp::ZERO).await.unwrap()
}

pub(super) async fn attach(plane: &DataPlane, task: &Task) -> (PathBuf, Ipv4Addr) {
    let links = plane.attach(task).await.unwrap();
    let IpAddr::V4(addr) = links.given[0].addrs[0] else { panic!("{links:?}") };
    (links.namespace.unwrap(), addr)
}

fn reaches(from: &Path, addr: impl std::fmt::Display) -> bool {
    run(from, &format!("ping -c1 -W1 {addr}")).0
}

/// Accepts connections in a namespace until it is dropped. Returns their source addresses.
fn serve(namespace: PathBuf) -> std::sync::mpsc::Receiver<IpAddr> {
    let (seen, clients) = std::sync::mpsc::channel();
    let (ready, is_ready) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        setns(std::fs::File::open(namespace).unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
        let listener = TcpListener::bind("0.0.0.0:80").unwrap();
        ready.send(()).unwrap();
        while let Ok((_, client)) = listener.accept()
            && seen.send(client.ip()).is_ok()
        {}
    });
    is_ready.recv().unwrap();
    clients
}

/// Connects from a namespace; false if there is no answer.
fn calls(from: &Path, addr: &str) -> bool {
    let (from, addr): (PathBuf, SocketAddr) = (from.to_owned(), addr.parse().unwrap());
    let call = move || {
        setns(std::fs::File::open(from).unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
        TcpStream::connect_timeout(&addr, Duration::from_secs(2)).is_ok()
    };
    std::thread::spawn(call).join().unwrap()
}

#[test]
fn containers_find_each_other_on_their_networks_only() {
    alone(|place| async move {
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let (front, back) = (create(&plane, spec("front")).await, create(&plane, spec("back")).await);
        let again = plane.create(spec("front"), Timestamp::ZERO).await;
        assert!(matches!(again, Err(Refusal::Conflict(why)) if why.contains("front already exists")));
        let (web, _) = attach(&plane, &container("web", &[front])).await;
        let (db, db_addr) = attach(&plane, &container("db", &[back])).await;
        let both = container("app", &[front, back]);
        let (app, app_addr) = attach(&plane, &both).await;
        assert_eq!(plane.check(None).await.unwrap(), []);

        assert_eq!(lookup(&web, "APP").await, [app_addr]);
        assert_eq!(lookup(&app, "db.back").await, [db_addr]);
        assert_eq!(lookup(&web, "db").await, Vec::<Ipv4Addr>::new());
        assert!(reaches(&web, app_addr) && reaches(&app, db_addr));
        assert!(!reaches(&web, db_addr), "networks do not reach each other");
        let (_, routes) = run(&app, "ip route");
        assert!(routes.contains("dev eth0") && routes.contains("dev eth1"), "{routes}");
        assert_eq!(routes.matches("default").count(), 1, "{routes}");

        // Connections of a running container change at once.
        let left = plane.leave("app".into(), back).await.unwrap();
        assert_eq!(left.given.iter().map(|place| place.network).collect::<Vec<_>>(), [front]);
        assert!(!reaches(&app, db_addr) && lookup(&db, "app").await.is_empty());
        let place_with_alias = AttachmentSpec { aliases: vec!["api".into()], ..on(back) };
        let joined = plane.join(&both, place_with_alias).await.unwrap();
        let IpAddr::V4(new) = joined.given[1].addrs[0] else { panic!("{joined:?}") };
        assert_eq!(lookup(&db, "api").await, [new]);
        assert!(reaches(&db, new));

        let used = plane.remove(back).await;
        assert!(
            matches!(&used, Err(Refusal::Forbidden(why)) if why.contains("active endpoints (app, db)")),
            "{used:?}"
        );
        for id in ["web", "db", "app"] {
            plane.detach(id.into()).await.unwrap();
        }
        plane.remove(back).await.unwrap();
        assert_eq!(plane.of_node().len(), 2, "front and the default bridge");
        assert_eq!((place.namespaces(), place.records()), (BTreeSet::new(), 0));
        assert_eq!(here("nft list tables").trim(), "table ip sw_forward", "forwarding stays on");
        assert_eq!(here("ip -o link | wc -l").trim(), "3", "lo and the underlay");
    });
}

#[test]
fn a_published_port_answers_on_the_host_and_from_other_networks() {
    alone(|place| async move {
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let (front, inner) = (
            create(&plane, spec("front")).await,
            create(&plane, NetworkSpec { internal: true, ..spec("a") }).await,
        );
        // As docker-compose does, the internal network comes first.
        let mut task = container("web", &[inner, front]);
        let port = Port { target: 80, published: 8080, mode: PublishMode::Host, ..Port::default() };
        Arc::make_mut(&mut task.spec).host_ports = vec![port];
        let links = plane.attach(&task).await.unwrap();
        assert_eq!(links.ports, [port]);
        let gateway = links.gateway.unwrap();
        let web = links.namespace.unwrap();
        let clients = serve(web.clone());
        for addr in ["127.0.0.1:8080", "192.0.2.1:8080"] {
            TcpStream::connect_timeout(&addr.parse().unwrap(), Duration::from_secs(2)).expect(addr);
        }
        assert_eq!(clients.recv_timeout(DEADLINE).unwrap(), gateway, "127.0.0.1 means another program there");
        let (other, _) = attach(&plane, &container("other", &[])).await;
        assert!(calls(&web, "192.0.2.1:8080"), "also from the container itself");
        assert!(calls(&other, "192.0.2.1:8080") && calls(&other, &format!("{gateway}:8080")));
        let (closed, _) = attach(&plane, &container("closed", &[inner])).await;
        assert!(!calls(&closed, "192.0.2.1:8080") && !reaches(&closed, "192.0.2.1"), "no way out");
        let left = plane.leave("web".into(), front).await.unwrap();
        assert_eq!(left.ports, [], "an internal network opens no ports");
        assert!(!calls(&other, "192.0.2.1:8080"));
    });
}

#[test]
fn a_published_port_belongs_to_one_container() {
    alone(|place| async move {
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let front = create(&plane, spec("front")).await;
        let publishing = |name: &str, networks: &[NetworkId], published: u16, host_ip: Option<IpAddr>| {
            let mut task = container(name, networks);
            let port = Port { target: 80, published, mode: PublishMode::Host, host_ip, ..Port::default() };
            Arc::make_mut(&mut task.spec).host_ports = vec![port];
            task
        };
        let refusal = async |task: &Task| match plane.attach(task).await {
            Err(ExecError::Fatal(why)) => why,
            other => panic!("{other:?}"),
        };
        plane.attach(&publishing("web", &[front], 8080, None)).await.unwrap();
        let second = publishing("second", &[], 8080, None);
        let why = refusal(&second).await;
        assert!(why.ends_with("Bind for 0.0.0.0:8080 failed: port is already allocated"), "{why}");
        let local = publishing("local", &[front], 8080, Some(Ipv4Addr::LOCALHOST.into()));
        let why = refusal(&local).await;
        assert!(why.ends_with("Bind for 127.0.0.1:8080 failed: port is already allocated"), "{why}");
        let inner = create(&plane, NetworkSpec { internal: true, ..spec("inner") }).await;
        let closed = publishing("closed", &[inner], 8080, None);
        plane.attach(&closed).await.unwrap();
        let why = plane.join(&closed, on(front)).await.unwrap_err().to_string();
        assert!(why.ends_with("port is already allocated"), "{why}");
        let _program = TcpListener::bind("0.0.0.0:9099").unwrap();
        let why = refusal(&publishing("third", &[], 9099, None)).await;
        assert!(why.contains("0.0.0.0:9099: address already in use"), "{why}");
        plane.detach("web".into()).await.unwrap();
        plane.attach(&second).await.unwrap();
    });
}

#[test]
fn a_container_keeps_its_port_when_a_service_publishes_it() {
    alone(|place| async move {
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let mut wants = container("box", &[]);
        let port = Port { target: 80, published: 8080, mode: PublishMode::Host, ..Port::default() };
        Arc::make_mut(&mut wants.spec).host_ports = vec![port];
        let clients = serve(attach(&plane, &wants).await.0);
        let mut set = set();
        add(&mut set, "t1", "web", 11);
        plane.apply(Arc::new(set)).await;
        plane.attach(&task("t1", 11)).await.unwrap();
        TcpStream::connect_timeout(&"192.0.2.1:8080".parse().unwrap(), Duration::from_secs(2)).unwrap();
        clients.recv_timeout(DEADLINE).unwrap();
    });
}

#[test]
fn networks_and_containers_are_there_for_the_next_daemon() {
    alone(|place| async move {
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let subnet = SubnetSpec {
            subnet: "10.6.0.0/24".parse().unwrap(),
            gateway: None,
            range: Some("10.6.0.128/25".parse().unwrap()),
            reserved: BTreeMap::default(),
        };
        let own = create(&plane, NetworkSpec { subnets: vec![subnet], ..spec("own") }).await;
        let (web, addr) = attach(&plane, &container("web", &[own])).await;
        assert_eq!(addr, Ipv4Addr::new(10, 6, 0, 129));
        let mut fixed = container("fixed", &[own]);
        Arc::make_mut(&mut fixed.spec).networks[0].addrs = vec![[10, 6, 0, 5].into()];
        assert_eq!(attach(&plane, &fixed).await.1, Ipv4Addr::new(10, 6, 0, 5));
        let devices = || run(&web, "ip -o link | cut -d: -f1,2").1;
        let (before, networks) = (devices(), plane.of_node());
        drop(plane);

        let plane = place.open();
        assert_eq!(plane.of_node(), networks);
        plane.keep_only(&BTreeSet::new()).await.unwrap();
        plane.apply(Arc::default()).await;
        assert_eq!(plane.check(None).await.unwrap(), []);
        assert_eq!(devices(), before, "the same devices");
        assert_eq!(lookup(&web, "fixed").await, [Ipv4Addr::new(10, 6, 0, 5)]);
        let taken = plane.attach(&Task { id: "third".into(), ..fixed }).await.unwrap_err().to_string();
        assert!(taken.contains("Address already in use"), "{taken}");
        let gone = plane.attach(&container("late", &["cccccccccccccccccccccccc".into()])).await.unwrap_err();
        assert!(gone.to_string().contains("not found"), "{gone}");
    });
}

#[test]
fn ipv6_reaches_neighbours_and_the_host() {
    alone(|place| async move {
        std::fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "0").unwrap();
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let six = create(&plane, NetworkSpec { ipv6: true, ..spec("six") }).await;
        let (a, b) = (container("a", &[six]), container("b", &[six]));
        let (from, _) = attach(&plane, &a).await;
        let to = plane.attach(&b).await.unwrap().given[0].addrs[1];
        assert!(to.is_ipv6() && reaches(&from, to), "{to}");
        let gateway = plane.of_node()[&six].subnets[1].gateway;
        assert!(reaches(&from, gateway));
    });
}

/// True if a device has IPv6. One with an MTU below 1280 has no settings for it.
fn has_ipv6(namespace: &Path, device: &str) -> bool {
    run(namespace, &format!("grep -qx 0 /proc/sys/net/ipv6/conf/{device}/disable_ipv6")).0
}

#[test]
fn only_the_devices_of_a_network_with_ipv6_have_it() {
    alone(|place| async move {
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let four = create(&plane, spec("four")).await;
        let six = create(&plane, NetworkSpec { ipv6: true, ..spec("six") }).await;
        let task = container("app", &[four, six]);
        let (app, _) = attach(&plane, &task).await;
        plane.join(&task, on(bridge())).await.unwrap();
        let devices = ["lo", "eth0", "eth1", "eth2"];
        let enabled: Vec<_> = devices.into_iter().filter(|device| has_ipv6(&app, device)).collect();
        assert_eq!(enabled, ["lo", "eth1"]);
        assert_eq!(run(&app, "ip -6 -o addr show dev eth0").1, "", "it has no link-local address");
        let on_host = here("grep -lx 0 /proc/sys/net/ipv6/conf/sw-*/disable_ipv6");
        assert_eq!(on_host.lines().count(), 1, "{on_host}");
        assert_eq!(plane.check(None).await.unwrap(), []);
    });
}

/// The kernel removes the IPv6 settings of a device with a small MTU, and restores the defaults when it grows.
#[test]
fn ipv6_stays_disabled_when_the_mtu_is_too_small_for_it_and_grows() {
    alone(|place| async move {
        here("ip route add default via 192.0.2.9; ip link set under0 mtu 1200");
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let (namespace, _) = attach(&plane, &container("tool", &[])).await;
        let device = || run(&namespace, "ip link show eth0").1;
        assert!(device().contains("mtu 1200"), "{}", device());
        assert_eq!(plane.status().borrow().problems, []);
        assert_eq!(plane.check(None).await.unwrap(), []);
        here("ip link set under0 mtu 1400");
        let settings = || here("cat /proc/sys/net/ipv6/conf/sw-*/disable_ipv6");
        while !device().contains("mtu 1400") || has_ipv6(&namespace, "eth0") || settings() != "1\n" {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
}

/// The default bridge is a network like others, which a container can leave and join.
#[test]
fn a_container_moves_from_the_default_bridge_to_a_network_with_names() {
    alone(|place| async move {
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let own = create(&plane, spec("own")).await;
        let (tool, mover) = (container("tool", &[]), container("mover", &[own]));
        std::fs::write(place.dir.path().join("resolv.conf"), "nameserver 192.0.2.1\n").unwrap();
        let links = plane.attach(&tool).await.unwrap();
        assert!(!links.has_names && links.given[0].network == bridge());
        let (_, mover_addr) = attach(&plane, &mover).await;
        let namespace = links.namespace.unwrap();
        assert!(plane.join(&tool, on(own)).await.unwrap().has_names);
        assert_eq!(lookup(&namespace, "mover").await, [mover_addr]);
        plane.leave("tool".into(), bridge()).await.unwrap();
        let (_, routes) = run(&namespace, "ip route show default");
        assert!(routes.contains("dev eth1"), "{routes}");
        assert!(reaches(&namespace, mover_addr));
    });
}

#[test]
fn a_container_has_links_and_link_local_addresses() {
    alone(|place| async move {
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let (front, back) = (create(&plane, spec("front")).await, create(&plane, spec("back")).await);
        let with = |name: &str, network, options: &[(&str, &str)]| {
            let mut task = container(name, &[network]);
            let options = options.iter().map(|(option, value)| ((*option).to_owned(), (*value).to_owned()));
            Arc::make_mut(&mut task.spec).networks[0].options = options.collect();
            task
        };
        let (db, db_addr) = attach(&plane, &container("db", &[front])).await;
        let (local, link) = ((link_local::OPTION, "169.254.8.8"), format!("{LINK}store"));
        let (web, _) = attach(&plane, &with("web", front, &[local, (&link, "db")])).await;
        let (other, _) = attach(&plane, &container("other", &[back])).await;
        assert_eq!(plane.check(None).await.unwrap(), []);
        assert_eq!(lookup(&web, "Store").await, [db_addr]);
        assert!(lookup(&db, "store").await.is_empty(), "the name is for one container");
        assert!(reaches(&db, local.1) && !reaches(&other, local.1), "the address is for one network");
        let taken = plane.attach(&with("twin", back, &[local])).await.unwrap_err().to_string();
        assert!(taken.contains("another container"), "{taken}");
    });
}

#[test]
fn a_network_without_ipv4_reaches_neighbours() {
    alone(|place| async move {
        std::fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "0").unwrap();
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let options = [(node_subnet::IPV4.to_owned(), "false".to_owned())].into();
        let six = create(&plane, NetworkSpec { ipv6: true, options, ..spec("six") }).await;
        let from = plane.attach(&container("a", &[six])).await.unwrap().namespace.unwrap();
        let to = plane.attach(&container("b", &[six])).await.unwrap().given[0].addrs.clone();
        assert!(to.len() == 1 && to[0].is_ipv6() && reaches(&from, to[0]), "{to:?}");
        assert_eq!(run(&from, "ip -4 -o addr show scope global").1, "");
    });
}

/// Choices for a network that a container joins while it runs.
#[test]
fn a_container_has_the_chosen_interfaces() {
    alone(|place| async move {
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let (front, back, last) = (
            create(&plane, spec("front")).await,
            create(&plane, spec("back")).await,
            create(&plane, spec("last")).await,
        );
        let chosen = |network, options: &[(&str, &str)]| {
            let options = options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            AttachmentSpec { options: options.collect(), ..on(network) }
        };
        let mut task = container("app", &[front]);
        let (app, _) = attach(&plane, &task).await;
        let mac = "02:42:ac:11:00:99";
        let place = chosen(back, &[(DEVICE, "wan0"), (mac_address::OPTION, mac)]);
        plane.join(&task, place.clone()).await.unwrap();
        plane.join(&task, on(last)).await.unwrap();
        let devices =
            |namespace: &Path| run(namespace, "ip -o link | cut -d: -f2 | cut -d@ -f1 | sort | xargs").1;
        assert_eq!(devices(&app).trim(), "eth0 eth1 lo wan0");
        assert!(run(&app, "ip link show wan0").1.contains(mac));
        plane.leave("app".into(), last).await.unwrap();
        let taken = plane.join(&task, chosen(last, &[(DEVICE, "eth0")])).await.unwrap_err().to_string();
        assert!(taken.contains("already has an interface eth0"), "{taken}");
        plane.detach("app".into()).await.unwrap();

        // At the next start all networks come at once.
        Arc::make_mut(&mut task.spec).networks = vec![on(front), chosen(back, &[(DEVICE, "eth0")])];
        let (app, _) = attach(&plane, &task).await;
        assert_eq!(devices(&app).trim(), "eth0 eth1 lo");
        let back = plane.of_node()[&back].subnets[0].net;
        assert!(run(&app, "ip route show dev eth0").1.contains(&back.to_string()));
    });
}

#[test]
fn rules_of_administrators_apply_to_containers() {
    alone(|place| async move {
        let plane = DataPlane::open(Settings { docker_user: true, ..place.settings() }).unwrap();
        plane.apply(Arc::default()).await;
        let own = create(&plane, spec("own")).await;
        let (from, _) = attach(&plane, &container("a", &[own])).await;
        let (_, to) = attach(&plane, &container("b", &[own])).await;
        let called = "iptables -C FORWARD -j DOCKER-USER && echo called";
        while here(called).is_empty() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert!(reaches(&from, to));
        here(&format!("iptables -I DOCKER-USER -d {to} -j DROP"));
        assert!(!reaches(&from, to));
        drop(plane);
        let plane = DataPlane::open(Settings { docker_user: true, ..place.settings() }).unwrap();
        plane.apply(Arc::default()).await;
        assert!(!reaches(&from, to), "the next daemon keeps the rules");
    });
}

#[test]
fn tasks_on_the_default_bridge_connect_to_others_and_accept_nothing() {
    alone(|place| async move {
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let plain = |id: &str| {
            let mut task = Task { id: id.into(), service: "web".into(), ..Task::default() };
            Arc::make_mut(&mut task.spec).node_bridge = true;
            task
        };
        let (first, first_addr) = attach(&plane, &plain("first")).await;
        let (second, _) = attach(&plane, &plain("second")).await;
        let (other, other_addr) = attach(&plane, &container("other", &[])).await;
        assert_eq!(plane.check(None).await.unwrap(), []);

        let gateway = plane.links("first".into()).gateway.unwrap();
        assert!(reaches(&first, gateway) && reaches(&first, other_addr));
        let host = Path::new("/proc/thread-self/ns/net");
        assert!(reaches(host, other_addr));
        for from in [&second, &other, host] {
            assert!(!reaches(from, first_addr), "from {}", from.display());
        }

        // Containers of users are not the agent's to remove.
        plane.keep_only(&["second".into()].into()).await.unwrap();
        let is_attached = |id: &str| plane.links(id.into()).namespace.is_some();
        assert_eq!(["first", "second", "other"].map(is_attached), [false, true, true]);
    });
}

/// Answers the queries to an address of the test's host with `198.51.100.LAST`, until none has come for a while.
fn serve_names(addr: &str, last: u8) {
    let socket = UdpSocket::bind((addr, 53)).unwrap();
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    std::thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((_, client)) = socket.recv_from(&mut query) {
            let end = 12 + query[12..].iter().position(|byte| *byte == 0).unwrap() + 5;
            let head = [0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0];
            let record = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 198, 51, 100, last];
            socket.send_to(&[&query[..2], &head, &query[12..end], &record].concat(), client).unwrap();
        }
    });
}

#[test]
fn the_default_bridge_follows_the_resolvers_of_the_host() {
    alone(|place| async move {
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let file = place.dir.path().join("resolv.conf");
        std::fs::write(&file, "nameserver 127.0.0.1\n").unwrap();
        let mut task = Task { id: "task".into(), service: "web".into(), ..Task::default() };
        Arc::make_mut(&mut task.spec).node_bridge = true;
        let mut namespaces = Vec::new();
        for one in [task, container("tool", &[])] {
            let links = plane.attach(&one).await.unwrap();
            assert!(links.has_names, "{}", one.id);
            namespaces.extend(links.namespace);
        }
        for (server, last) in [("127.0.0.1", 1), ("192.0.2.1", 2)] {
            serve_names(server, last);
            std::fs::write(&file, format!("nameserver {server}\n")).unwrap();
            for namespace in &namespaces {
                while lookup(namespace, "files.example.org").await != [Ipv4Addr::new(198, 51, 100, last)] {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        }
    });
}

#[test]
fn running_containers_follow_the_mtu_of_the_host() {
    alone(|place| async move {
        here("ip route add default via 192.0.2.9; ip link set under0 mtu 1400");
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let (namespace, _) = attach(&plane, &container("tool", &[])).await;
        let device = || run(&namespace, "ip link show eth0").1;
        assert!(device().contains("mtu 1400"), "{}", device());
        here("ip link set under0 mtu 1300");
        while !device().contains("mtu 1300") {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
}
