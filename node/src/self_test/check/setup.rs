//! Checks that set up the cluster for all others.

use anyhow::Context;

use super::Observation;
use crate::self_test::cluster::{Cluster, IMAGE, MANAGER, WORKER};
use crate::self_test::network::address;
use crate::self_test::{image, wait_for};

pub(super) fn daemons(cluster: &Cluster) -> Observation {
    Cluster::on_both(|node| cluster.start_daemon(node))?;
    Ok("two daemons run in network namespaces of their own".to_owned())
}

pub(super) fn cluster(cluster: &Cluster) -> Observation {
    let manager = address(MANAGER);
    // A slow machine must not lose its worker.
    cluster.ctl(&format!("init --advertise-addr {manager} --dispatcher-heartbeat 30s"))?;
    let token = cluster.ctl("join-token -q worker")?;
    cluster.output(WORKER, &format!("join --token {token} {manager}:2377"), &[])?.with_code(0)?;
    wait_for("both nodes to be ready", || {
        Ok((cluster.ctl("node ls --format {{.Status}}")? == "Ready\nReady").then_some(()))
    })?;
    Ok("a manager and a worker are ready".to_owned())
}

pub(super) fn image(cluster: &Cluster) -> Observation {
    let archive = cluster.dir.join("image.tar");
    image::write(&cluster.shim, &archive).with_context(|| format!("write {}", archive.display()))?;
    let entrypoint = format!("ENTRYPOINT [\"{}\", \"{}\"]", image::BINARY, image::PROBE);
    let last = ["--change", &entrypoint, "--change", "ENV LD_LIBRARY_PATH=/lib", "image.tar", IMAGE];
    Cluster::on_both(|node| cluster.output(node, "image import", &last)?.with_code(0).map(drop))?;
    Ok("both nodes imported an image made of swarmd-shim".to_owned())
}
