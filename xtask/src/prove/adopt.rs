//! A move from Debian's own Docker, whose routing mesh works, opens no port. `adopt.sh` has the firewall and the stacks.
//!
//! m1 has Debian 13 and m2 Debian 12, with their releases of Docker. m3 is the client outside.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::testbed::{SLOW_HEARTBEAT, Testbed, on_each};
use crate::machine::system::System;
use crate::machine::{Machine, PATIENCE};

/// The TCP ports of the stack that moves.
const PORTS: [u16; 9] = [80, 8443, 8081, 8082, 8083, 8084, 9100, 9101, 6379];
/// Those that Docker serves to the client, over IPv4 and over IPv6.
const OPEN_V4: [u16; 5] = [80, 8443, 8083, 9100, 9101];
const OPEN_V6: [u16; 1] = [9101];
/// The port that a rule of ufw closes, which Docker ignores.
const CLOSING: u16 = 8083;
const HOSTS_V4: [&str; 2] = ["192.0.2.1", "192.0.2.2"];
const HOSTS_V6: [&str; 2] = ["[2001:db8::1]", "[2001:db8::2]"];
/// Prints the number of UDP datagrams that have reached a task.
const DATAGRAMS: &str = "busybox awk '/^Udp: [0-9]/ { print $2 + $3 }' /proc/net/snmp";
const IN_DOCKER: &str = "docker exec $(docker ps -q -f name=shop_web)";
const IN_SWARMD: &str = "swarmctl exec shop_web --";

type Urls = BTreeSet<String>;

fn urls(over_v4: &[u16], over_v6: &[u16]) -> Urls {
    let of = |hosts: [&'static str; 2], ports: &[u16]| {
        Vec::from_iter(ports.iter().flat_map(|port| hosts.map(|host| format!("http://{host}:{port}/"))))
    };
    of(HOSTS_V4, over_v4).into_iter().chain(of(HOSTS_V6, over_v6)).collect()
}

/// Returns a command that prints each URL with its status, which is 000 without a response.
fn request(urls: &Urls) -> String {
    let targets: String = urls.iter().map(|url| format!(" -o /dev/null {url}")).collect();
    format!(
        "curl -gs --no-progress-meter -m 8 --parallel --parallel-immediate -w '%{{http_code}} %{{url}}\\n'{targets} || true"
    )
}

/// Waits until exactly these ports answer the client. Fails at once if another one does.
fn expect_open(client: &Machine, wanted: &Urls) -> Result<()> {
    let began = Instant::now();
    loop {
        let output = client.ok(&request(&urls(&PORTS, &PORTS)))?;
        let open: Urls =
            output.lines().filter_map(|line| line.strip_prefix("200 ")).map(str::to_owned).collect();
        ensure!(open.is_subset(wanted), "these ports are open: {:?}", &open - wanted);
        if open == *wanted {
            return Ok(());
        }
        ensure!(began.elapsed() < PATIENCE, "these ports stay closed: {:?}", wanted - &open);
    }
}

/// Waits until the datagrams of the steady sender reach the task.
fn expect_datagrams(machine: &Machine, exec: &str) -> Result<()> {
    let count = format!("{exec} {DATAGRAMS}");
    let before: u64 = machine.until_ok(&count)?.trim().parse().context("count the datagrams")?;
    machine.until_ok(&format!("test $({count}) -ge {}", before + 10)).map(drop)
}

pub fn run(bed: &Testbed) -> Result<()> {
    let with_docker = |system| System { has_docker: true, ..system };
    let [m1, m2, client] =
        bed.boot([with_docker(System::DEBIAN_13), with_docker(System::DEBIAN_12), System::DEBIAN_12])?;
    start_docker(bed, &m1, &m2, &client)?;
    let in_docker = urls(&OPEN_V4, &OPEN_V6);
    expect_open(&client, &in_docker)?;
    client.ok("systemd-run -q -u sender bash -c 'exec 3> /dev/udp/192.0.2.1/5140; while sleep 0.5; do echo line >&3; done'")?;
    expect_datagrams(&m2, IN_DOCKER)?;

    start_swarmd(bed, &m1, &m2)?;
    review_plan(bed, &m1, &m2)?;
    // A port that opens only for a moment, during the move or the boot, would escape the other probes. This begins
    // after `ufw reload`, during which the host has no rules for incoming packets.
    let closed = request(&(&urls(&PORTS, &PORTS) - &in_docker));
    client.ok(&format!(
        "cat > watch <<'END'\nwhile :; do {closed}; done >> watched\nEND\nsystemd-run -q -d -u watch sh watch"
    ))?;
    let adopted = &in_docker - &urls(&[CLOSING], &[]);
    bed.step("adopt");
    m1.ok("swarmctl adopt shop")?;
    expect_open(&client, &adopted)?;
    expect_datagrams(&m1, IN_SWARMD)?;
    m1.ok(&format!("echo | {IN_SWARMD} busybox nc -w 60 192.0.2.3 22"))?;
    client.until_ok("curl -fsS -m 20 http://192.0.2.1:8085/")?;

    bed.step("go back");
    // For five minutes, Docker's IPVS would lead the first sender to the task that it had.
    client.ok("systemctl restart sender")?;
    expect_datagrams(&m1, IN_SWARMD)?;
    m1.ok("swarmctl adopt --back shop")?;
    expect_open(&client, &in_docker)?;
    expect_datagrams(&m2, IN_DOCKER)?;

    bed.step("adopt again, remove the stack, and deploy the team's own file");
    m1.ok("swarmctl adopt shop")?;
    m1.ok("swarmctl stack diff -c shop.yaml shop")?;
    m1.ok("swarmctl stack rm shop; swarmctl stack deploy --resolve-image never -c shop.yaml shop")?;
    m1.ok("swarmctl service inspect shop_web | grep -q '\"Source\": \"/run/swarmd.sock\"'")?;
    expect_open(&client, &adopted)?;

    bed.step("boot without Docker");
    on_each([&m1, &m2], |machine| {
        machine.ok("systemctl mask docker.service docker.socket containerd.service")?;
        machine.reboot()
    })?;
    expect_open(&client, &adopted)?;
    expect_datagrams(&m1, IN_SWARMD)?;
    let watched = client.ok("systemctl stop watch; sort watched | uniq -c")?;
    ensure!(
        watched.contains(" 000 ") && !watched.contains(" 200 "),
        "a closed port has answered:\n{watched}"
    );
    Ok(())
}

fn start_docker(bed: &Testbed, m1: &Machine, m2: &Machine, client: &Machine) -> Result<()> {
    bed.step("set up the firewalls and a Docker swarm");
    on_each([m1, m2, client], |machine| {
        let (name, number) = (&machine.name, &machine.name[1..]);
        machine.ok(&format!(
            "echo Address=2001:db8::{number}/64 >> /etc/systemd/network/10-{name}.network; networkctl reload"
        ))?;
        machine.until_ok("ip -6 addr show scope global -tentative | grep -q 2001:db8").map(drop)
    })?;
    on_each([m1, m2], |machine| {
        let other = if machine.name == "m1" { HOSTS_V4[1] } else { HOSTS_V4[0] };
        machine
            .ok(&format!("cat > setup <<'SCRIPT'\n{}SCRIPT\nsh setup {other}", include_str!("adopt.sh")))
            .map(drop)
    })?;
    m1.ok("docker swarm init --advertise-addr 192.0.2.1 --dispatcher-heartbeat 30s")?;
    let token = m1.ok("docker swarm join-token -q worker")?;
    m2.ok(&format!("docker swarm join --token {} 192.0.2.1", token.trim()))?;
    m1.ok(
        "for stack in shop other; do docker stack deploy --resolve-image never -c $stack.yaml $stack; done",
    )?;
    m1.until_ok("test $(docker service ls | grep -c ' 1/1 \\| 2/2 ') = 3").map(drop)
}

fn start_swarmd(bed: &Testbed, m1: &Machine, m2: &Machine) -> Result<()> {
    on_each([m1, m2], |machine| bed.install(machine))?;
    m1.ok(&format!(
        "swarmctl init --advertise-addr 192.0.2.1 --listen-addr 0.0.0.0:2378 --data-path-port 4800; {SLOW_HEARTBEAT}"
    ))?;
    let token = m1.ok("swarmctl join-token -q worker")?;
    m2.ok(&format!("swarmctl join --listen-addr 0.0.0.0:2378 --token {} 192.0.2.1:2378", token.trim()))?;
    m1.until_ok("test $(swarmctl node ls | grep -c Ready) = 2").map(drop)
}

/// The plan must name the port that would open, and then exactly the one that closes.
fn review_plan(bed: &Testbed, m1: &Machine, m2: &Machine) -> Result<()> {
    bed.step("review the plan");
    let refused = m1.run("swarmctl adopt shop")?;
    let opens = "port 8084/tcp of service shop_web opens on m1, m2: rule 3 of chain DOCKER-USER";
    ensure!(
        refused.code == 1 && refused.err.matches(" opens on ").count() == 1 && refused.err.contains(opens),
        "{refused}"
    );
    on_each([m1, m2], |machine| {
        machine.ok("sed -i '/docker_gwbridge/ { p; s/docker_gwbridge/sw-ing/ }' /etc/ufw/after.rules; ufw reload").map(drop)
    })?;
    let plan = m1.ok("swarmctl adopt --dry-run shop")?;
    let closes = format!("port {CLOSING}/tcp of service shop_web closes on m1, m2");
    ensure!(plan.matches(" closes on ").count() == 1 && plan.contains(&closes), "{plan}");
    Ok(())
}
