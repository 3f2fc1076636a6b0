//! Capture of the packets between hosts: data of encrypted networks is never readable, also while nodes join
//! and keys change.

use std::io::{BufRead, BufReader, Lines, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use swarm_tests::hosts::{Hosts, TaskRow, until, until_in};

use crate::network_keys::keys;
use crate::network_names::addrs;
use crate::networks::WHO;

pub(crate) const WORD: &str = "a-word-to-look-for";

/// Counts the frames between the hosts until its input is closed: those that contain the word, and those of the
/// tunnel.
const CAPTURE: &str = r#"
import socket, sys, select
s = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
s.setsockopt(socket.SOL_SOCKET, 33, 64 << 20)  # SO_RCVBUFFORCE
word = sys.argv[1].encode()
print("up", flush=True)
clear = tunnel = 0
while sys.stdin not in (ready := select.select([s, sys.stdin], [], [])[0]):
    f = s.recv(65535)
    clear += word in f
    tunnel += f[12:14] == b"\x08\x00" and f[23] == 17 and f[36:38] == (4790).to_bytes(2, "big")
lost = int.from_bytes(s.getsockopt(263, 6, 8)[4:], sys.byteorder)  # PACKET_STATISTICS
print(clear, tunnel, lost)
"#;

/// Capture that runs until [`Capture::end`].
pub(crate) struct Capture {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Capture {
    pub(crate) fn start(h: &Hosts) -> Capture {
        let mut command = Command::new("ip");
        let place = format!("swarm-{}-sw", h.cluster.name());
        command.args(["netns", "exec", &place, "python3", "-c", CAPTURE, WORD]);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "up");
        Capture { process, lines }
    }

    /// Returns the number of frames that contained the word, and of those of the tunnel.
    pub(crate) fn end(mut self) -> (u32, u32) {
        drop(self.process.stdin.take());
        let counts = self.lines.next().unwrap().unwrap();
        self.process.wait().unwrap();
        let counts: Vec<u32> = counts.split(' ').map(|n| n.parse().unwrap()).collect();
        assert_eq!(counts[2], 0, "frames were not looked at: {counts:?}");
        (counts[0], counts[1])
    }
}

#[test]
fn nothing_is_readable_while_nodes_join_and_keys_change() {
    let mut hosts = Hosts::bare(1, 3);
    // w3 has no image until the test loads it there.
    hosts.expect_log(&["No such image: demo:1"]);
    hosts.expect_log(&["cannot resolve external names", "no resolver in /etc/resolv.conf"]);
    hosts.init("m1", "--dispatcher-heartbeat 5s");
    for host in ["w1", "w2"] {
        join(&hosts, host);
    }
    hosts.load();
    hosts.ok("m1", "network create app");
    let flags = "--name s --mode global --network app --stop-grace-period 200ms";
    hosts.ok("m1", &format!("service create -d {flags} {WHO}"));
    let first = hosts.until_running("m1", "s", 3);
    let caller = first.iter().find(|task| task.node == "m1").unwrap();
    // Start before the nodes reach each other: early packets must not be sent in clear either.
    let capture = Capture::start(&hosts);
    until("all answer", || answered(&hosts, caller, &first) == 3);

    hosts.ok("m1", "update --key-rotation 1s");
    join(&hosts, "w3");
    hosts.load();
    let mut all = Vec::new();
    until("the new node has a task", || {
        answered(&hosts, caller, &first);
        all = hosts.running("m1", "s");
        all.len() == 4
    });
    let (before, mut calls) = (keys(&hosts, "w1").0, 0);
    until_in(Duration::from_secs(60), "keys have changed three times, and all answer", || {
        calls += answered(&hosts, caller, &all);
        keys(&hosts, "w1").0 >= before + 3 && answered(&hosts, caller, &all) == 4
    });
    hosts.ok("w2", "leave");
    let left: Vec<_> = all.iter().filter(|task| task.node != "w2").cloned().collect();
    until("those that stay answer", || answered(&hosts, caller, &left) == 3);
    let (clear, tunnel) = capture.end();
    println!("{calls} calls while keys changed; {tunnel} packets of the tunnel");
    assert_eq!(clear, 0, "frames with the word, beside {tunnel} of the tunnel");
    assert!(tunnel > 100, "{tunnel}");
    hosts.end();
}

fn join(h: &Hosts, host: &str) {
    h.ok(host, &format!("join --token {} {}", h.token("m1", "worker"), h.address("m1")));
    h.until_node("m1", host, "Status", "Ready");
}

/// Sends the word to each task; returns the number of answers.
fn answered(h: &Hosts, from: &TaskRow, tasks: &[TaskRow]) -> usize {
    let places: Vec<SocketAddr> =
        tasks.iter().map(|task| SocketAddr::new(addrs(h, task, "app")[0].parse().unwrap(), 80)).collect();
    h.inside_task("m1", from)
        .run(|| places.iter().filter(|to| asks(**to).is_ok_and(|page| page.contains("sees"))).count())
}

fn asks(to: SocketAddr) -> std::io::Result<String> {
    let patience = Duration::from_secs(2);
    let mut stream = TcpStream::connect_timeout(&to, patience)?;
    stream.set_read_timeout(Some(patience))?;
    write!(stream, "GET /cgi-bin/who?{WORD} HTTP/1.0\r\n\r\n")?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    Ok(page)
}
