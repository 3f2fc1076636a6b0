//! Lines that the log drivers `gelf` and `fluentd` deliver over TCP, with our daemon and with `dockerd`.

use std::fs::File;
use std::io::Read;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use nix::sched::{CloneFlags, setns};
use tokio::task::block_in_place;

use super::Order;
use super::client::{docker, timed};
use super::cluster::{Rig, image_name};
use super::docker_hosts::{Hosts, namespace};
use super::sample::Sample;
use super::table::{Peer, Row, Target, Unit};

/// Occurs once in each line, and nowhere else in a record.
const MARK: &[u8] = b"~~~~~~";
/// Lines of 100 bytes that the program writes at once.
const BLOCK: u32 = 6000;

/// What the program does after it has made a block.
#[derive(Clone, Copy)]
struct Load {
    name: &'static str,
    blocks: u32,
    /// Shortest time for a block.
    seconds: f64,
}

const LOADS: [Load; 2] = [
    Load { name: "up to 60 000 a second for 20 s", blocks: 200, seconds: 0.1 },
    Load { name: "a burst of 150 000", blocks: 25, seconds: 0.0 },
];

pub(crate) async fn run(order: &Order) -> Result<Vec<Row>> {
    let rig = Rig::of(order, 1, 0).await?;
    block_in_place(|| {
        let hosts = if order.peers { Some(Hosts::up()?) } else { None };
        let (socket, own) = (rig.cluster.docker_socket("m1"), format!("swarm-{}-m1", rig.cluster.name()));
        let mut rows = Vec::new();
        for (driver, load) in
            ["gelf", "fluentd"].into_iter().flat_map(|driver| LOADS.map(|load| (driver, load)))
        {
            let (mut ours, mut theirs) = (Vec::new(), Vec::new());
            for _ in 0..order.times(3, 1) {
                ours.push(deliver(&socket, &own, driver, load)?);
                theirs.extend(
                    hosts
                        .as_ref()
                        .map(|hosts| deliver(&hosts.socket(0), &namespace(0), driver, load))
                        .transpose()?,
                );
            }
            let [(rate, lost), (peer_rate, peer_lost)]: [(Vec<f64>, Vec<f64>); 2] =
                [ours, theirs].map(|all| all.into_iter().unzip());
            let peer = |values: Vec<f64>| {
                if values.is_empty() { Peer::None } else { Peer::Now("Docker", Sample::of(values)) }
            };
            let name = format!("lines that `{driver}` delivers of {}", load.name);
            rows.push(
                Row::new(name, Unit::PerSecond, Sample::of(rate))
                    .peer(peer(peer_rate))
                    .target(Target::AtLeast(50_000.0))
                    .detail(),
            );
            rows.push(
                Row::new(
                    format!("lines that `{driver}` loses of {}", load.name),
                    Unit::Count,
                    Sample::of(lost),
                )
                .p99()
                .peer(peer(peer_lost))
                .target(Target::AtMost(0.0))
                .detail(),
            );
        }
        Ok(rows)
    })
}

/// Runs one container, and returns the lines that arrive in a second, and the number of those that do not.
fn deliver(socket: &Path, namespace: &str, driver: &str, load: Load) -> Result<(f64, f64)> {
    let listen = || -> Result<TcpListener> {
        setns(File::open(format!("/run/netns/{namespace}"))?, CloneFlags::CLONE_NEWNET)?;
        Ok(TcpListener::bind("127.0.0.1:0")?)
    };
    let listener = std::thread::scope(|scope| scope.spawn(listen).join())
        .map_err(|_| anyhow!("a thread panicked"))??;
    let address = format!("{driver}-address=tcp://{}", listener.local_addr()?);
    let Load { blocks, seconds, .. } = load;
    let program = format!(
        "yes $(printf %06d | tr 0 '~')$(printf %093d) | head -n {BLOCK} >/tmp/block; sleep 1
        for n in $(seq {blocks}); do sleep {seconds} & cat /tmp/block; wait; done"
    );
    let flags = [
        "run",
        "-d",
        "--rm",
        "--network",
        "none",
        "--tmpfs",
        "/tmp",
        "--log-driver",
        driver,
        "--log-opt",
        &address,
    ];
    timed(&mut docker(socket, &[&flags[..], &[image_name(), "sh", "-c", &program]].concat()))?;
    let (mut stream, _) = listener.accept()?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    let (mut buffer, mut matched, mut lines, mut times) = (vec![0; 1 << 20], 0, 0u32, None);
    while let length @ 1.. = stream.read(&mut buffer).context("receive the records")? {
        for byte in &buffer[..length] {
            matched = if *byte == MARK[0] { matched + 1 } else { 0 };
            lines += u32::from(matched == MARK.len());
        }
        let now = Instant::now();
        times.get_or_insert((now, now)).1 = now;
    }
    let (first, last) = times.context("no record has arrived")?;
    Ok((f64::from(lines) / (last - first).as_secs_f64(), f64::from((blocks * BLOCK).abs_diff(lines))))
}
