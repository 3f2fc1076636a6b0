//! A floating address as a client behind a router sees it. In a power loss, keepalived has a second address on the same
//! host, so both recover from the same fault.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::task::block_in_place;

use super::client::swarmctl;
use super::cluster::{NAME, Rig, image_name};
use super::docker_hosts::until;
use super::sample::Sample;
use super::table::{Peer, Row, Target, Unit};
use super::{Order, place, program, web_server};

/// Time between two new connections to each target.
const INTERVAL: Duration = Duration::from_millis(20);
/// Shorter than the first retransmission of a SYN, so that each lost packet counts.
const TIMEOUT: Duration = Duration::from_millis(900);
/// The host with the web server, which never fails.
const SERVER: &str = "w2";
const PORT: u16 = 8080;

struct Bench<'a> {
    order: &'a Order,
    rig: Rig,
    ours: Ipv4Addr,
    theirs: Ipv4Addr,
}

pub(crate) async fn run(order: &Order) -> Result<Vec<Row>> {
    program::install(&[("keepalived", "keepalived")])?;
    let dir = place::directory()?;
    install(&order.programs, dir.path())?;
    let installed = Order { programs: dir.path().to_owned(), ..*order };
    let rig = Rig::up(&installed, 2).await?;
    let [a, b, c, _] = rig.cluster.hosts()[0].address.octets();
    let bench = Bench { order: &installed, rig, ours: [a, b, c, 250].into(), theirs: [a, b, c, 251].into() };
    let flags = format!("--name web --constraint node.hostname=={SERVER} -p {PORT}:80 --domain app.test");
    bench.ctl(&format!("service create -q {flags} {} {}", image_name(), web_server::ARGS.join(" ")))?;
    let (rounds, mut rows) = (u32::try_from(order.times(7, 2))?, Vec::new());
    for (is_leader, name) in [
        (false, "a floating address answers after its holder loses power"),
        (true, "the same if that is the leader"),
    ] {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for round in 0..rounds {
            let victim = if is_leader { bench.rig.leader().await? } else { "w1".to_owned() };
            // Both sides send heartbeats every second, so the faults are spread over one.
            let [own, other] =
                block_in_place(|| bench.power_loss(&victim, Duration::from_secs(1) * round / rounds))?;
            ours.push(own);
            theirs.push(other);
            bench.rig.revive(&victim).await?;
        }
        let row = Row::new(name, Unit::Seconds, Sample::of(ours));
        rows.push(row.peer(Peer::Now("keepalived", Sample::of(theirs))).target(Target::RatioAtMost(1.0)));
    }
    let (times, failed) =
        block_in_place(|| (0..rounds).map(|_| bench.drain()).collect::<Result<(Vec<_>, Vec<_>)>>())?;
    rows.push(
        Row::new("a floating address is active after a drain", Unit::Seconds, Sample::of(times))
            .target(Target::AtMost(0.5))
            .diagnostic(),
    );
    rows.push(
        Row::new("connections to it that fail in a drain", Unit::Count, Sample::of(failed)).diagnostic(),
    );
    let failed = Sample::one(block_in_place(|| bench.upgrade(&order.programs))?);
    rows.push(
        Row::new("connections to it that fail in an upgrade of all nodes", Unit::Count, failed)
            .target(Target::AtMost(0.0))
            .diagnostic(),
    );
    Ok(rows)
}

/// Replaces the binaries as a package manager does.
fn install(from: &Path, to: &Path) -> Result<()> {
    for name in ["swarmd", "swarmd-shim", "swarmctl"] {
        fs::copy(from.join(name), to.join("next"))?;
        fs::rename(to.join("next"), to.join(name))?;
    }
    Ok(())
}

impl Bench<'_> {
    fn ctl(&self, line: &str) -> Result<String> {
        program::output(&mut swarmctl(self.order, &self.rig, "m1", &Vec::from_iter(line.split(' '))))
    }

    fn sh(&self, host: &str, line: &str) -> Result<String> {
        program::output(&mut self.rig.cluster.command(host, &["sh", "-c", line].map(OsString::from))?)
    }

    /// Moves our address to a host, from which it may move to any other.
    fn place(&self, host: &str) -> Result<()> {
        self.ctl(&format!("address add {} --constraint node.hostname=={host}", self.ours))?;
        self.ctl(&format!("address add {}", self.ours))?;
        until_served(self.ours)
    }

    /// Returns the seconds until the last failed connection, for our address and that of keepalived.
    fn power_loss(&self, victim: &str, delay: Duration) -> Result<[f64; 2]> {
        self.place(victim)?;
        let dir = place::directory()?;
        let (path, addr) = (dir.path().display(), self.theirs);
        let config = format!(
            "vrrp_instance a {{\ninterface eth0\nvirtual_router_id 1\nvirtual_ipaddress {{\n{addr}\n}}\n}}\n"
        );
        fs::write(dir.path().join("config"), config)?;
        let is_master = |host| Ok(self.sh(host, "ip -o addr")?.contains(&format!(" {addr}/")));
        for host in [victim, SERVER] {
            self.sh(
                host,
                &format!("keepalived --vrrp -f {path}/config -p {path}/{host} -r {path}/{host}.vrrp"),
            )?;
            until("keepalived to have a master", || is_master(victim))?;
        }
        until_served(addr)?;
        sleep(Duration::from_secs(4) + delay);
        ensure!(!is_master(SERVER)?, "keepalived has moved its address before the fault");
        let (at, failures) = under_load([self.ours, addr].map(|ip| (ip, PORT).into()), || {
            // The link goes first, because a host without power closes no connection.
            self.rig.cluster.cut(victim)?;
            let at = Instant::now();
            self.rig.cluster.kill(victim)?;
            sleep(Duration::from_secs(8));
            Ok(at)
        })?;
        self.sh(SERVER, &format!("kill $(cat {path}/{SERVER})"))?;
        until("keepalived to stop", || Ok(!is_master(SERVER)?))?;
        self.rig.cluster.heal(victim)?;
        let [ours, theirs] = failures.map(|all| all.last().map(|last| (*last + INTERVAL - at).as_secs_f64()));
        ours.zip(theirs).map(Into::into).context("an address was not on the host that lost power")
    }

    /// Returns the seconds from the start of the command until another node reports the address, and the failed connections.
    fn drain(&self) -> Result<(f64, f64)> {
        self.place("w1")?;
        let (time, failures) = under_load([(self.ours, PORT).into()], || {
            let at = Instant::now();
            self.ctl("node update --availability drain w1")?;
            let has_moved = |line: String| line.starts_with("active") && !line.contains("w1");
            until("the move", || self.ctl("address ls --format {{.State}}{{.Node}}").map(has_moved))?;
            let time = at.elapsed();
            sleep(Duration::from_secs(1));
            Ok(time)
        })?;
        self.ctl("node update --availability active w1")?;
        Ok((time.as_secs_f64(), count(&failures)))
    }

    /// Returns the connections to the port and to the proxy that fail.
    fn upgrade(&self, programs: &Path) -> Result<f64> {
        self.place("w1")?;
        install(programs, &self.order.programs)?;
        let cluster = &self.rig.cluster;
        let ((), failures) = under_load([PORT, 80].map(|port| (self.ours, port).into()), || {
            for host in self.rig.hosts() {
                kill(Pid::from_raw(cluster.daemon_pid(&host).context("find a daemon")?), Signal::SIGTERM)?;
                until("the daemon to stop", || Ok(cluster.daemon_pid(&host).is_none()))?;
                // Longer than the detection of a failure.
                sleep(Duration::from_secs(3));
                cluster.start(&host)?;
                sleep(Duration::from_secs(3));
            }
            Ok(())
        })?;
        ensure!(
            self.ctl("address ls --format {{.Node}}")?.trim() == "w1",
            "the upgrade has moved the address"
        );
        Ok(count(&failures))
    }
}

fn count(failures: &[Vec<Instant>]) -> f64 {
    failures.iter().flatten().fold(0.0, |sum, _| sum + 1.0)
}

fn until_served(ip: Ipv4Addr) -> Result<()> {
    let wait = || {
        sleep(Duration::from_millis(500));
        Ok(())
    };
    until("the address to respond", || Ok(under_load([(ip, PORT).into()], wait)?.1[0].is_empty()))
}

/// Opens connections from the client while `work` runs. Returns the start of each that has failed, by target.
fn under_load<T: Send, const N: usize>(
    targets: [SocketAddr; N],
    work: impl FnOnce() -> Result<T> + Send,
) -> Result<(T, [Vec<Instant>; N])> {
    let client = File::open(format!("/run/netns/swarm-{NAME}-client"))?;
    let request = |target: SocketAddr| -> Result<()> {
        setns(&client, CloneFlags::CLONE_NEWNET)?;
        let mut stream = TcpStream::connect_timeout(&target, TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(b"GET / HTTP/1.1\r\nHost: app.test\r\nConnection: close\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        ensure!(matches!(response.get(9..10), Some("2" | "3")), "unexpected response");
        Ok(())
    };
    std::thread::scope(|scope| {
        let (work, mut requests) = (scope.spawn(work), targets.map(|_| Vec::new()));
        while !work.is_finished() {
            for (all, target) in requests.iter_mut().zip(targets) {
                all.push((Instant::now(), scope.spawn(move || request(target))));
            }
            sleep(INTERVAL);
        }
        let failures = requests.map(|all| {
            all.into_iter()
                .filter_map(|(at, one)| (!matches!(one.join(), Ok(Ok(())))).then_some(at))
                .collect()
        });
        Ok((work.join().map_err(|_| anyhow!("the measurement panicked"))??, failures))
    })
}
