//! IPv6 clients of a task whose program listens on IPv4 only.

use std::net::{IpAddr, SocketAddr, TcpListener};

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

const HOST: &str = "[2001:db8::1]:8080";

fn listen_in(namespace: &Path, addr: &'static str) -> tokio::net::TcpListener {
    let namespace = std::fs::File::open(namespace).unwrap();
    let bind = move || {
        setns(namespace, CloneFlags::CLONE_NEWNET).unwrap();
        TcpListener::bind(addr).unwrap()
    };
    let listener = std::thread::spawn(bind).join().unwrap();
    listener.set_nonblocking(true).unwrap();
    tokio::net::TcpListener::from_std(listener).unwrap()
}

/// Gives the host an IPv6 address, and returns a set with a task that has one too.
fn with_ipv6() -> (NetworkSet, Task) {
    std::fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "0").unwrap();
    here("ip addr add 2001:db8::1/64 dev under0 nodad");
    let v6 = |addr: &str| addr.parse::<IpAddr>().unwrap();
    let (mut set, mut task) = (set(), task("t1", 5));
    add(&mut set, "t1", "web", 5);
    Arc::make_mut(set.own.as_mut().unwrap()).entry.push(v6("fd53:255::2"));
    let ingress = set.networks.get_mut(&"ingress".into()).unwrap();
    Arc::make_mut(&mut ingress.network).subnets.push(("fd53:255::/64".parse().unwrap(), v6("fd53:255::1")));
    Arc::make_mut(ingress.endpoints.get_mut(&task.id).unwrap()).addrs.push(v6("fd53:255::5"));
    task.attachments[1].addrs.push(v6("fd53:255::5"));
    (set, task)
}

#[test]
fn ipv6_clients_reach_a_program_that_listens_on_ipv4() {
    alone(|place| async move {
        let (set, task) = with_ipv6();
        let plane = place.open();
        plane.apply(Arc::new(set)).await;
        let namespace = plane.attach(&task).await.unwrap().namespace.unwrap();

        let program = listen_in(&namespace, "0.0.0.0:80");
        let mut client = loop {
            match tokio::net::TcpStream::connect(HOST).await {
                Ok(client) => break client,
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        };
        let (mut served, from) = program.accept().await.unwrap();
        assert_eq!(from, SocketAddr::new([192, 88, 99, 2].into(), from.port()));
        served.write_u8(7).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 7);
        assert_eq!(plane.check(None).await.unwrap(), []);
        drop(listen_in(&namespace, "[fd53:255::5]:80"));

        plane.detach(task.id).await.unwrap();
        assert!(!place.namespaces().iter().any(|name| name.contains("t1")), "{:?}", place.namespaces());
    });
}

#[test]
fn the_relay_exists_before_the_task_gets_clients() {
    alone(|place| async move {
        let (mut set, task) = with_ipv6();
        let ingress = set.networks.get_mut(&"ingress".into()).unwrap();
        Arc::make_mut(ingress.endpoints.get_mut(&task.id).unwrap()).serving = false;
        let plane = place.open();
        plane.apply(Arc::new(set)).await;
        let namespace = plane.attach(&task).await.unwrap().namespace.unwrap();
        let _program = listen_in(&namespace, "0.0.0.0:80");
        plane.start_relays(task.id, "web".into()).await;

        let inside = std::fs::File::open(&namespace).unwrap();
        let connect = move || {
            setns(inside, CloneFlags::CLONE_NEWNET).unwrap();
            std::net::TcpStream::connect("[fd53:255::5]:61180")
        };
        std::thread::spawn(connect).join().unwrap().expect("the relay listens");
        assert_eq!(plane.check(None).await.unwrap(), []);
        plane.detach(task.id).await.unwrap();
    });
}
