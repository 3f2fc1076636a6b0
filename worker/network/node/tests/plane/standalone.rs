//! Containers that are not tasks: here, network namespaces of processes that the test starts.

use std::net::IpAddr;
use std::process::Child;

use swarm_types::id::TaskId;
use swarm_types::standalone::{StandalonePlace, StandalonePlaces};
use swarm_worker_executor::{Connect, Connected, NetworkStatus};

use super::*;

/// A container as another engine makes it, with a device of its own.
struct Container(Child);

impl Container {
    fn start() -> Container {
        let line = "ip link add eth0 type veth peer name far; ip link set far up; ip addr add 172.17.0.2/16 dev eth0; ip link set eth0 up; \
                    ip route add default via 172.17.0.1; echo up; exec sleep 1000";
        let mut child = Command::new("unshare");
        let child = child.args(["-n", "sh", "-c", line]).stdout(std::process::Stdio::piped());
        let mut child = child.spawn().unwrap();
        let mut up = [0; 3];
        std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut up).unwrap();
        Container(child)
    }
    fn namespace(&self) -> PathBuf {
        format!("/proc/{}/ns/net", self.0.id()).into()
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn connect(container: &Container, name: &str) -> Connect {
    let (network, name) = ("app-name".into(), name.into());
    Connect { network, name, namespace: container.namespace(), addrs: vec![], aliases: vec![] }
}

/// Plays the manager: answers each request with the result of `answer`.
async fn answer(
    plane: &DataPlane,
    set: &NetworkSet,
    answer: impl Fn(&str) -> Result<u8, String>,
) -> NetworkSet {
    let mut status = plane.status();
    let has_requests = |status: &NetworkStatus| !status.description.standalone.is_empty();
    let requests = async {
        // The borrow must end before the next change of the status.
        status.wait_for(has_requests).await.unwrap().description.standalone.clone()
    };
    let requests = tokio::time::timeout(DEADLINE, requests).await.unwrap();
    let (mut set, mut places) = (set.clone(), StandalonePlaces::new());
    for request in requests {
        let (addrs, refused): (Vec<IpAddr>, _) = match answer(&request.name) {
            Ok(last) => (vec![[10, 0, 1, last].into()], String::new()),
            Err(why) => (vec![], why),
        };
        if refused.is_empty() {
            let (task, service) = (request.id, swarm_types::id::ServiceId::new(request.id.as_str()));
            let (name, addrs) = (request.name.clone(), addrs.clone());
            let endpoint = TaskEndpoint {
                task,
                node: "n1".into(),
                service,
                name: name.clone(),
                hostname: String::new(),
                addrs,
                serving: true,
                starting: false,
                avoided: false,
                weight: 1,
                exposed: Vec::new(),
                targets: [].into(),
            };
            let entry = set.networks.get_mut(&"app".into()).unwrap();
            entry.endpoints.insert(task, Arc::new(endpoint));
            let mode = EndpointMode::Dnsrr;
            let (aliases, vips, ports, domains) = (vec![], vec![], vec![], vec![]);
            let balance = Balance::Random;
            let service = ServiceEndpoint {
                service,
                name,
                stack: String::new(),
                aliases,
                mode,
                balance,
                vips,
                ports,
                domains,
                sources: Default::default(),
            };
            entry.services.insert(service.service, Arc::new(service));
        }
        let (name, network) = (request.name, "app".into());
        places
            .insert(request.id, StandalonePlace { name, network, addrs, refused, aliases: request.aliases });
    }
    Arc::make_mut(set.own.as_mut().unwrap()).standalone = places;
    plane.apply(Arc::new(set.clone())).await;
    set
}

async fn join(plane: &DataPlane, set: &NetworkSet, wants: Connect, last: u8) -> (Connected, NetworkSet) {
    let (connected, set) = tokio::join!(plane.connect(wants), answer(plane, set, |_| Ok(last)));
    (connected.unwrap(), set)
}

async fn nothing_is_requested(plane: &DataPlane) {
    let mut status = plane.status();
    let none = status.wait_for(|status| status.description.standalone.is_empty());
    tokio::time::timeout(DEADLINE, none).await.expect("seen in time").unwrap();
}

fn of_containers(place: &Place) -> usize {
    place.namespaces().iter().filter(|name| name.starts_with("s-")).count()
}

/// A container and the tasks of its node reach each other until it ends, also across a restart of the daemon.
#[test]
fn a_container_joins_and_ends() {
    alone(|place| async move {
        let container = Container::start();
        let mut set = set();
        add(&mut set, "t1", "web", 11);
        let plane = place.open();
        plane.apply(Arc::new(set.clone())).await;
        let task = plane.attach(&task("t1", 11)).await.unwrap().namespace.unwrap();
        let (connected, set) = join(&plane, &set, connect(&container, "tool"), 50).await;
        assert_eq!(connected.device, "sw4097");
        assert_eq!(connected.resolvers, [IpAddr::from([10, 0, 1, 1])]);
        assert!(run(&task, "ping -c1 -W2 10.0.1.50").0, "a task reaches it");
        assert!(run(&container.namespace(), "ping -c1 -W2 10.0.1.11").0, "it reaches a task");
        assert_eq!(lookup(&task, "tool").await, [Ipv4Addr::new(10, 0, 1, 50)]);
        let own = |word: &str| run(&container.namespace(), "ip -o addr; ip route").1.contains(word);
        assert!(own("172.17.0.2/16") && own("default via 172.17.0.1"), "what it had it has");
        let devices = || run(&container.namespace(), "ip -o link | cut -d: -f1,2").1;
        let before = devices();
        drop(plane);

        let plane = place.open();
        assert_eq!(plane.status().borrow().description.standalone.len(), 1, "said when the node registers");
        plane.keep_only(&["t1".into()].into()).await.unwrap();
        plane.apply(Arc::new(set.clone())).await;
        assert_eq!(plane.check(None).await.unwrap(), []);
        assert_eq!(devices(), before, "the same device");

        drop(container);
        nothing_is_requested(&plane).await;
        plane.check(None).await.unwrap();
        assert_eq!(of_containers(&place), 0);
        drop(plane);
        assert_eq!(place.open().status().borrow().description.standalone, []);
    });
}

/// A refused connection leaves no devices. The container loses the network when its node leaves the cluster.
#[test]
fn refused_connect_leaves_nothing_and_a_leaving_node_disconnects_containers() {
    alone(|place| async move {
        let (container, set) = (Container::start(), set());
        let plane = place.open();
        plane.apply(Arc::new(set.clone())).await;
        let devices = || run(&container.namespace(), "ip -o link | cut -d: -f1,2").1;
        let before = devices();
        let refused = answer(&plane, &set, |_| Err("address 10.0.1.9 is in use".into()));
        let (connected, _) = tokio::join!(plane.connect(connect(&container, "tool")), refused);
        assert_eq!(connected, Err(ExecError::Fatal("address 10.0.1.9 is in use".into())));
        nothing_is_requested(&plane).await;
        assert_eq!((devices(), of_containers(&place)), (before.clone(), 0));

        let host = Connect { namespace: "/proc/thread-self/ns/net".into(), ..connect(&container, "host") };
        let mount = Connect { namespace: "/proc/self/ns/mnt".into(), ..connect(&container, "mount") };
        let missing = Connect { namespace: "/proc/0/ns/net".into(), ..connect(&container, "nobody") };
        for (wants, why) in
            [(host, "uses the host network"), (missing, "inspect the namespace /proc/0/ns/net")]
        {
            match plane.connect(wants).await {
                Err(ExecError::Fatal(text)) => assert!(text.contains(why), "{text}"),
                other => panic!("{other:?}"),
            }
        }
        let (connected, _) = tokio::join!(plane.connect(mount), answer(&plane, &set, |_| Ok(9)));
        assert!(connected.unwrap_err().to_string().contains("not a network namespace"));
        nothing_is_requested(&plane).await;

        let (_, set) = join(&plane, &set, connect(&container, "tool"), 50).await;
        let twice = answer(&plane, &set, |name| Ok(if name == "tool" { 50 } else { 51 }));
        let again = async {
            let connected = plane.connect(connect(&container, "again")).await;
            assert!(
                connected
                    .unwrap_err()
                    .to_string()
                    .ends_with("is already connected to network app-name as tool")
            );
        };
        // The first request already exists, so the manager answers when there are two.
        let two = async {
            let mut status = plane.status();
            drop(status.wait_for(|s| s.description.standalone.len() == 2).await.unwrap());
            twice.await
        };
        let (set, ()) = tokio::join!(two, again);
        assert!(plane.disconnect("app".into(), "nobody".into()).await.is_err());
        assert!(plane.disconnect("other".into(), "tool".into()).await.is_err());
        plane.disconnect("app-name".into(), "tool".into()).await.unwrap();
        assert_eq!((devices(), of_containers(&place)), (before.clone(), 0));

        let (_, _) = join(&plane, &set, connect(&container, "tool"), 50).await;
        assert_ne!(devices(), before);
        plane.apply(Arc::new(NetworkSet::default())).await;
        assert_eq!((devices(), of_containers(&place)), (before, 0), "it goes on without the network");
        let ids: Vec<TaskId> = plane.status().borrow().description.standalone.iter().map(|w| w.id).collect();
        assert_eq!(ids, []);
    });
}

/// A container of `docker run --network` has both the default bridge and a network of the cluster.
#[test]
fn a_container_of_this_node_has_its_way_out_and_a_network() {
    alone(|place| async move {
        let mut set = set();
        add(&mut set, "t1", "web", 11);
        let plane = place.open();
        plane.apply(Arc::new(set.clone())).await;
        plane.attach(&task("t1", 11)).await.unwrap();
        let mut own =
            Task { id: "c1".into(), service: swarm_types::task::STANDALONE.into(), ..Task::default() };
        Arc::make_mut(&mut own.spec).container.network = swarm_types::container::ContainerNetwork::Bridge;
        let namespace = plane.attach(&own).await.unwrap().namespace.unwrap();
        let wants = Connect {
            network: "app-name".into(),
            name: "tool".into(),
            namespace: namespace.clone(),
            addrs: vec![],
            aliases: vec!["also".into()],
        };
        let (_, set) = join(&plane, &set, wants, 50).await;
        plane.apply(Arc::new(set)).await;
        assert_eq!(plane.check(None).await.unwrap(), []);
        let routes = run(&namespace, "ip route").1;
        assert!(routes.contains("default via 172.") && routes.contains("10.0.1.0/24 "), "{routes}");
        assert!(run(&namespace, "ping -c1 -W2 10.0.1.11").0, "it reaches a task");
        plane.detach("c1".into()).await.unwrap();
        assert_eq!((plane.status().borrow().description.standalone.len(), of_containers(&place)), (0, 0));
    });
}
