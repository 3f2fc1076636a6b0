//! Checks of the networks between the two nodes. The servers run on the worker, and are reached through the manager.

use anyhow::{Context, ensure};

use super::{Observation, ensure_equal};
use crate::self_test::cluster::{Cluster, MANAGER, WORKER};
use crate::self_test::network::{Capture, address};
use crate::self_test::{image, isolated, time_limit};

/// A server responds with this text, repeated often enough for packets of full size, which show a wrong MTU.
const MARKER: &str = "plaintext-of-the-self-test";
const REPEATS: usize = 2500;

fn start_server(cluster: &Cluster, name: &str, flags: &str) -> anyhow::Result<()> {
    cluster.start_service(name, WORKER, flags, &format!("serve 80 {MARKER} {REPEATS}"))
}

/// Returns the probe's command that fetches the response. It gives up before the command that waits for it.
fn fetch(address: &str) -> String {
    format!("fetch {address} {}", time_limit().as_secs() / 2)
}

fn verify(response: &str) -> anyhow::Result<()> {
    ensure!(response.trim() == MARKER.repeat(REPEATS), "the response of {} bytes is wrong", response.len());
    Ok(())
}

pub(super) fn published_port(cluster: &Cluster) -> Observation {
    start_server(cluster, "web", "--publish 8000:80")?;
    for node in [WORKER, MANAGER] {
        let command = fetch(&format!("{}:8000", address(node)));
        let output =
            isolated(&cluster.shim).args([image::PROBE, &command]).output().context("run the client")?;
        ensure!(output.status.success(), "node{node}: {}", String::from_utf8_lossy(&output.stderr));
        verify(&String::from_utf8_lossy(&output.stdout))?;
    }
    Ok("a client outside the cluster reached a task through both nodes".to_owned())
}

pub(super) fn encrypted_overlay(cluster: &Cluster) -> Observation {
    cluster.ctl("network create --attachable overlay1")?;
    start_server(cluster, "peer", "--network overlay1")?;
    let command = fetch(&format!("{}:80", virtual_ip(cluster)?));
    let capture = Capture::start()?;
    let response = cluster.run("--rm --network overlay1", &command)?;
    verify(&response)?;
    let traffic = capture.end(MARKER.as_bytes())?;
    ensure!(!traffic.has_plaintext, "the data was sent between the nodes in plaintext");
    let (sent, encrypted) = (response.len(), traffic.wireguard_bytes);
    ensure!(encrypted >= sent, "only {encrypted} of {sent} bytes were sent through WireGuard");
    Ok(format!("{} kB went from node to node through WireGuard, none in plaintext", sent / 1000))
}

pub(super) fn dns(cluster: &Cluster) -> Observation {
    let found =
        cluster.run("--rm --network overlay1", &format!("resolve peer {}", time_limit().as_secs() / 2))?;
    ensure_equal("the address of the service", &found, &virtual_ip(cluster)?)?;
    Ok("a container resolved the name of a service".to_owned())
}

fn virtual_ip(cluster: &Cluster) -> anyhow::Result<String> {
    let services: serde_json::Value = serde_json::from_str(&cluster.ctl("service inspect peer")?)?;
    let cidr = services[0]["Endpoint"]["VirtualIPs"][0]["Addr"].as_str();
    Ok(cidr.and_then(|cidr| cidr.split('/').next()).context("the service has no virtual IP")?.to_owned())
}
