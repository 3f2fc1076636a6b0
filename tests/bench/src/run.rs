//! Duration of `docker run` on a bridge network, one after the other and many at once, with our daemon and with `dockerd`.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, bail};
use tokio::task::block_in_place;

use super::Order;
use super::client::{docker, row, timed, turns};
use super::cluster::{Rig, image_name};
use super::docker_hosts::Hosts;
use super::table::{Row, Target};

/// Number of containers that are started at once.
const MANY: usize = 100;
const NETWORK: &str = "bench-run";
/// Our time divided by that of `dockerd`.
const TARGET: Target = Target::RatioAtMost(0.25);

pub(crate) async fn run(order: &Order) -> Result<Vec<Row>> {
    let rig = Rig::of(order, 1, 0).await?;
    block_in_place(|| {
        let hosts = if order.peers { Some(Hosts::up()?) } else { None };
        let ours = rig.cluster.docker_socket("m1");
        let theirs = hosts.as_ref().map(|hosts| hosts.socket(0));
        for socket in [Some(&ours), theirs.as_ref()].into_iter().flatten() {
            timed(&mut docker(socket, &["network", "create", NETWORK]))?;
        }
        let mut rows = Vec::new();
        for (name, options, program) in [
            ("docker run -d", "-d", &["sleep", "1d"][..]),
            ("docker run --rm, until its program has ended", "--rm", &["true"][..]),
        ] {
            let one = |socket: &Path| timed(&mut on_network(socket, options, program));
            let peer = theirs.as_ref().map(|socket| || one(socket));
            rows.push(row(name, turns(order.times(20, 5), || one(&ours), peer)?, TARGET).detail());
        }
        [Some(&ours), theirs.as_ref()].into_iter().flatten().try_for_each(|socket| clear(socket))?;
        let peer = theirs.as_ref().map(|socket| || at_once(socket));
        let took = turns(order.times(3, 1), || at_once(&ours), peer)?;
        rows.push(row(&format!("`docker run -d` of {MANY} containers at once"), took, TARGET).detail());
        Ok(rows)
    })
}

fn on_network(socket: &Path, options: &str, program: &[&str]) -> Command {
    let words = [&["run", options, "--network", NETWORK, image_name()][..], program].concat();
    docker(socket, &words)
}

/// Returns the milliseconds until all containers run, and removes them.
fn at_once(socket: &Path) -> Result<f64> {
    let began = Instant::now();
    let start = |_| {
        let mut command = on_network(socket, "-d", &["sleep", "1d"]);
        command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().context("start docker run")
    };
    let clients = (0..MANY).map(start).collect::<Result<Vec<Child>>>()?;
    for mut client in clients {
        if !client.wait()?.success() {
            bail!("docker run: a container did not start");
        }
    }
    let took = began.elapsed().as_secs_f64() * 1e3;
    clear(socket)?;
    Ok(took)
}

fn clear(socket: &Path) -> Result<()> {
    let listed = docker(socket, &["ps", "-aq"]).output().context("list the containers")?;
    let listed = String::from_utf8(listed.stdout)?;
    let ids: Vec<&str> = listed.lines().collect();
    if !ids.is_empty() {
        timed(&mut docker(socket, &[&["rm", "-f"][..], ids.as_slice()].concat()))?;
    }
    Ok(())
}
