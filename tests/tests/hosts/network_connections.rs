//! Open connections of clients while services start, change and end.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrStorage};
use nix::unistd::Pid;
use swarm_tests::hosts::{Hosts, TaskRow, until, until_in};

use crate::network_update::address;

const HOSTS: [&str; 3] = ["m1", "w1", "w2"];
const TICK: Duration = Duration::from_millis(200);

#[test]
fn open_connections_survive_changes() {
    let hosts = Hosts::up(1, 2);
    udp_clients_reach_a_service_created_later(&hosts);
    clients_get_a_reset_when_the_last_service_is_removed(&hosts);
    for taken in ["service update -d --replicas 0 --publish-rm 80 flows", "service rm flows"] {
        connections_go_on_until_the_task_ends(&hosts, taken);
    }
    clients_get_a_reset_when_the_entry_node_leaves(&hosts);
    hosts.end();
}

/// The only manager and its task lose power: without a manager to report this, the others must still get all
/// connections. The end of a task is then known only to its own node: others still send connections there,
/// which are refused at once.
#[test]
fn connections_avoid_dead_tasks_without_managers() {
    let mut hosts = Hosts::up(1, 2);
    hosts.expect_log(&["is not responding"]);
    hosts.ok("m1", "service create -d --name flows --mode global -p 7036:80 demo:1 httpd -f -p 80");
    let tasks = hosts.until_running("m1", "flows", 3);
    let on_w1 = tasks.iter().find(|task| task.node == "w1").expect("one on each node");
    let program = Pid::from_raw(hosts.pid_of("m1", &on_w1.id));
    hosts.cluster.kill("m1").unwrap();
    let call_from = |port, host: &str, limit| {
        let to = SocketAddr::new(address(&hosts, host), 7036);
        hosts.inside("client").run(|| connect_and_close(port, to, limit))
    };
    let call = |host: &str| call_from(0, host, TICK * 5);
    let mut ports = 20_000..20_200;
    let hung = ["w1", "w2"].map(|host| {
        // The client gives up before it would repeat its SYN.
        let hangs =
            |port: &u16| call_from(*port, host, TICK * 2).is_err_and(|e| e.kind() == ErrorKind::TimedOut);
        (host, ports.find(hangs).expect("one in three leads to m1"))
    });
    // If one in three still led to m1, some of this many would fail.
    let is_served = |host: &&str| (0..30).all(|_| call(host).is_ok());
    until_in(Duration::from_secs(90), "all is served", || HOSTS[1..].iter().all(is_served));
    // A node would remember for two minutes where it has sent these.
    for (host, port) in hung {
        until("a source port that led to m1 is served", || call_from(port, host, TICK * 5).is_ok());
    }
    kill(program, Signal::SIGKILL).unwrap();
    until("w1 does without its own task", || is_served(&"w1"));
    let refused: Vec<_> = (0..30).filter_map(|_| call("w2").err()).map(|error| error.kind()).collect();
    assert!(!refused.is_empty(), "w2 knows nothing of it");
    assert!(refused.iter().all(|kind| *kind == ErrorKind::ConnectionRefused), "none hangs: {refused:?}");
    hosts.cluster.start("m1").unwrap();
    hosts.until_running("m1", "flows", 3);
    until("the node that is back is served too", || is_served(&"m1"));
    hosts.end();
}

/// Connects within `limit` from this source port, or from any if it is 0. Waits until the server has closed the
/// connection too: `httpd` lets only nine wait, and the kernel would drop the next one.
fn connect_and_close(port: u16, to: SocketAddr, limit: Duration) -> io::Result<()> {
    let flags = SockFlag::SOCK_CLOEXEC;
    let mut stream = TcpStream::from(socket::socket(AddressFamily::Inet, SockType::Stream, flags, None)?);
    if port != 0 {
        let from = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
        socket::bind(stream.as_raw_fd(), &SockaddrStorage::from(from))?;
    }
    stream.set_write_timeout(Some(limit))?;
    stream.set_read_timeout(Some(TICK * 50))?;
    match socket::connect(stream.as_raw_fd(), &SockaddrStorage::from(to)) {
        Err(Errno::EINPROGRESS) => return Err(ErrorKind::TimedOut.into()),
        other => other?,
    }
    stream.shutdown(Shutdown::Write)?;
    stream.read_to_end(&mut Vec::new()).map(drop)
}

/// Creates a service on w1 with a web page, so that its task counts as running. The tests open the other ports
/// themselves.
fn create(h: &Hosts, flags: &str) -> TaskRow {
    let program = "demo:1 sh -c 'trap \"exit 0\" TERM; httpd -f -p 80 & while :; do sleep 1; done'";
    h.ok("m1", &format!("service create -d --constraint node.hostname==w1 -p 7036:80 {flags} {program}"));
    h.until_running("m1", "flows", 1).remove(0)
}

/// Echoes datagrams as long as the task's network exists.
fn echo_packets(h: &Hosts, task: &TaskRow) {
    let socket = h.inside_task("m1", task).run(|| UdpSocket::bind("0.0.0.0:5000").unwrap());
    std::thread::spawn(move || {
        let mut packet = [0; 64];
        while let Ok((length, from)) = socket.recv_from(&mut packet) {
            // The sender may be gone.
            socket.send_to(&packet[..length], from).ok();
        }
    });
}

/// A client keeps sending from the same port. The kernel treats this as one flow, also if no task existed at
/// first.
fn udp_clients_reach_a_service_created_later(h: &Hosts) {
    let senders = HOSTS.map(|host| {
        let to = SocketAddr::new(address(h, host), 7035);
        h.inside("client").run(|| {
            let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
            socket.set_read_timeout(Some(TICK)).unwrap();
            (socket, to)
        })
    });
    let answered = |(socket, to): &(UdpSocket, SocketAddr)| {
        // The error of the previous packet may be reported here.
        let sent = socket.send_to(b"hello", to).is_ok();
        sent && socket.recv_from(&mut [0; 64]).is_ok_and(|(length, _)| length == 5)
    };
    assert!(!senders.iter().any(answered), "no task exists yet");
    let mut task = create(h, "--name flows --stop-grace-period 100ms -p 7035:5000/udp");
    for round in ["it was made", "it was there again"] {
        echo_packets(h, &task);
        for sender in &senders {
            until(&format!("{} leads to the task after {round}", sender.1), || answered(sender));
        }
        if round == "it was made" {
            h.ok("m1", "service scale -d flows=0");
            h.until_no_containers();
            assert!(!senders.iter().any(answered), "no task is left");
            h.ok("m1", "service scale -d flows=1");
            task = h.until_running("m1", "flows", 1).remove(0);
        }
    }
    h.ok("m1", "service rm flows");
    h.until_no_containers();
}

/// A service, or its port, is removed, and with it the last one of the cluster. The task runs a shell that
/// ignores SIGTERM, so the test determines its end.
fn connections_go_on_until_the_task_ends(h: &Hosts, taken: &str) {
    let program = "trap : TERM; trap \"exit 0\" USR1; nc -ll -p 80 -e sh & while :; do wait; done";
    let flags =
        "--name flows --constraint node.hostname==w1 --restart-condition none --stop-grace-period 10m";
    h.ok("m1", &format!("service create -d {flags} -p 7037:80 demo:1 sh -c '{program}'"));
    h.until_running("m1", "flows", 1);
    let mut streams = HOSTS.map(|host| {
        let to = SocketAddr::new(address(h, host), 7037);
        let connect = || h.inside("client").run(|| TcpStream::connect_timeout(&to, TICK * 5).ok());
        let mut found = None;
        until(&format!("{to} leads to the task"), || {
            found = connect();
            found.as_mut().is_some_and(is_answered)
        });
        (to, found.unwrap())
    });
    h.ok("m1", taken);
    for (to, stream) in &mut streams {
        let connect = || h.inside("client").run(|| TcpStream::connect_timeout(to, TICK * 5).is_ok());
        until(&format!("{to} leads nowhere after {taken}"), || !connect());
        assert!(is_answered(stream), "the connection through {to} survives {taken}");
    }
    streams[0].1.write_all(b"kill -USR1 1\n").unwrap();
    for (to, stream) in &mut streams {
        until(&format!("the connection through {to} ends with the task"), || !is_answered(stream));
    }
    if !taken.starts_with("service rm") {
        h.ok("m1", "service rm flows");
    }
    h.until_no_containers();
}

/// Returns true if the shell at the other end runs a command.
fn is_answered(stream: &mut TcpStream) -> bool {
    stream.set_read_timeout(Some(TICK * 25)).unwrap();
    let mut answer = [0; 6];
    stream.write_all(b"echo hello\n").is_ok()
        && stream.read_exact(&mut answer).is_ok()
        && answer == *b"hello\n"
}

/// After the last published port is removed, the nodes leave the ingress network too. Clients must get a reset.
fn clients_get_a_reset_when_the_last_service_is_removed(h: &Hosts) {
    create(h, "--name flows --stop-grace-period 100ms");
    let waiting = HOSTS.map(|host| (host, call_and_wait(h, host)));
    h.ok("m1", "service rm flows");
    for (host, mut stream) in waiting {
        until(&format!("the connection through {host} is reset"), || is_told(&mut stream));
    }
    h.until_no_containers();
}

/// The task continues, but its answers have no route back.
fn clients_get_a_reset_when_the_entry_node_leaves(h: &Hosts) {
    create(h, "--name flows --stop-grace-period 100ms");
    let [mut other, mut waiting] = ["m1", "w2"].map(|host| call_and_wait(h, host));
    h.ok("w2", "leave");
    until("the connection through w2 is reset", || is_told(&mut waiting));
    assert!(!is_told(&mut other), "the connection through m1 stays open");
    h.ok("m1", "service rm flows");
    h.until_no_containers();
}

/// Connects to the task through a host, and sends nothing.
fn call_and_wait(h: &Hosts, host: &str) -> TcpStream {
    let to = SocketAddr::new(address(h, host), 7036);
    let mut found = None;
    until(&format!("{to} leads to the task"), || {
        found = h.inside("client").run(|| TcpStream::connect_timeout(&to, TICK * 5).ok());
        found.is_some()
    });
    let stream = found.unwrap();
    stream.set_read_timeout(Some(TICK)).unwrap();
    stream
}

/// Returns true if the connection was closed or reset.
fn is_told(stream: &mut TcpStream) -> bool {
    let is_quiet = |kind| matches!(kind, ErrorKind::WouldBlock | ErrorKind::TimedOut);
    !stream.read(&mut [0]).is_err_and(|e| is_quiet(e.kind()))
}
