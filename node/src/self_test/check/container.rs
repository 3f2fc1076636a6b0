//! Checks of containers and builds on one node.

use std::fs;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;

use super::{Observation, Unavailable, ensure_equal};
use crate::self_test::cluster::{Cluster, IMAGE, MANAGER};
use crate::self_test::{host, image, time_limit, wait_for};

/// These checks do not depend on networks.
const OFFLINE: &str = "--network none";

fn inspect(cluster: &Cluster, name: &str) -> anyhow::Result<Value> {
    let mut all: Value = serde_json::from_str(&cluster.ctl(&format!("container inspect {name}"))?)?;
    Ok(all.get_mut(0).context("`container inspect` printed no container")?.take())
}

pub(super) fn run(cluster: &Cluster) -> Observation {
    let output = cluster.output(MANAGER, &format!("run --rm --pull never {OFFLINE} {IMAGE} exit 7"), &[])?;
    ensure_equal("the output", &output.with_code(7)?, "exiting")?;
    Ok("a container ran, and returned its output and exit code".to_owned())
}

pub(super) fn exec(cluster: &Cluster) -> Observation {
    cluster.run(&format!("--detach --name target --hostname inside {OFFLINE}"), "idle")?;
    let read = |paths| {
        let command = [image::BINARY, image::PROBE, "read", paths];
        cluster.output(MANAGER, "exec -- target", &command)?.with_code(0)
    };
    let output = read("/proc/sys/kernel/hostname /proc/self/cgroup /proc/1/cgroup")?;
    let (hostname, cgroups) = output.split_once('\n').unwrap_or((&output, ""));
    ensure_equal("the host name", hostname, "inside")?;
    let cgroups: Vec<&str> = cgroups.lines().collect();
    let (own, container) = cgroups.split_at(cgroups.len() / 2);
    ensure_equal("the cgroup", &own.join(" "), &container.join(" "))?;
    Ok("a command ran in the namespaces and the cgroup of a container".to_owned())
}

pub(super) fn health(cluster: &Cluster) -> Observation {
    let flags = format!(
        "run --detach --pull never --name checked {OFFLINE} --health-interval 100ms --health-retries 1 --health-timeout {}s",
        time_limit().as_secs()
    );
    cluster.output(MANAGER, &flags, &["--health-cmd", "exit 0", IMAGE, "idle"])?.with_code(0)?;
    let health = wait_for("the first health check", || {
        let health = inspect(cluster, "checked")?["State"]["Health"].clone();
        Ok((health["Status"] != "starting").then_some(health))
    });
    // Its health checks would slow down all later steps.
    cluster.ctl("container rm --force checked")?;
    let health = health?;
    let output = health["Log"][0]["Output"].as_str().unwrap_or_default();
    ensure!(health["Status"] == "healthy", "the container is {}: {output}", health["Status"]);
    ensure_equal("the output of the health check", output.trim(), "exiting")?;
    Ok("a container became healthy".to_owned())
}

pub(super) fn memory_limit(cluster: &Cluster) -> Observation {
    let flags = format!("--name greedy {OFFLINE} --memory 32m --memory-swap 32m");
    let output = cluster.output(MANAGER, &format!("run --pull never {flags} {IMAGE} allocate 128"), &[])?;
    ensure!(output.code != Some(0), "a container with a limit of 32 MiB could use 128 MiB");
    ensure_equal("the output", &output.with_code(137)?, "allocating")?;
    ensure!(
        inspect(cluster, "greedy")?["State"]["OOMKilled"] == true,
        "the kill is not reported as OOMKilled"
    );
    Ok("a container was killed at its limit of 32 MiB".to_owned())
}

pub(super) fn cpu_limit(cluster: &Cluster) -> Observation {
    let throttled: u64 = cluster.run(&format!("--rm {OFFLINE} --cpus 0.1"), "spin")?.parse()?;
    ensure!(throttled > 0, "a busy container with a limit of 0.1 CPUs was never throttled");
    Ok("a busy container was throttled at 0.1 CPUs".to_owned())
}

pub(super) fn process_limit(cluster: &Cluster) -> Observation {
    let threads: u64 = cluster.run(&format!("--rm {OFFLINE} --pids-limit 16"), "threads 32")?.parse()?;
    ensure!((1..16).contains(&threads), "a container with a limit of 16 could start {threads} threads");
    Ok(format!("a container with a limit of 16 could start only {threads} more threads"))
}

pub(super) fn user_namespace(cluster: &Cluster) -> Observation {
    let release = host::kernel_release();
    let version: Vec<u32> = release.split(['.', '-']).map_while(|part| part.parse().ok()).collect();
    let map = cluster.run(&format!("--name mapped {OFFLINE}"), "read /proc/self/uid_map")?;
    match map.split_whitespace().collect::<Vec<_>>()[..] {
        ["0", outside, _] if outside != "0" => {
            Ok(format!("root in a container is user {outside} on the host"))
        }
        _ if version < vec![5, 19] => Err(Unavailable("it needs Linux 5.19 or later".to_owned()).into()),
        _ => {
            let reason = &inspect(cluster, "mapped")?["WithoutUserns"];
            anyhow::bail!("root in a container is root on the host: {}", reason.as_str().unwrap_or(&map))
        }
    }
}

pub(super) fn freeze(cluster: &Cluster) -> Observation {
    cluster.run(&format!("--detach --name ticking {OFFLINE}"), "tick /ticks")?;
    let file = format!("/proc/{}/root/ticks", inspect(cluster, "ticking")?["State"]["Pid"]);
    let ticks = || fs::metadata(&file).map_or(0, |about| about.len());
    wait_for("the container to write", || Ok((ticks() > 0).then_some(())))?;
    cluster.ctl("container pause ticking")?;
    let frozen_at = wait_for("the paused container to stop writing", || {
        let before = ticks();
        std::thread::sleep(Duration::from_millis(300));
        Ok((ticks() == before).then_some(before))
    })?;
    cluster.ctl("container unpause ticking")?;
    wait_for("the container to continue", || Ok((ticks() > frozen_at).then_some(())))?;
    cluster.ctl("container rm --force ticking")?;
    Ok("a paused container stopped writing, and continued afterwards".to_owned())
}

pub(super) fn build(cluster: &Cluster) -> Observation {
    let context = cluster.dir.join("context");
    fs::create_dir(&context)?;
    fs::write(context.join("file"), "copied")?;
    fs::write(
        context.join("Dockerfile"),
        format!("FROM {IMAGE}\nCOPY file /copied\nRUN write /built built\n"),
    )?;
    cluster.ctl("image build --quiet --node self --tag built:1 context")?;
    let files = cluster.ctl(&format!("run --rm --pull never {OFFLINE} built:1 read /copied /built"))?;
    ensure_equal("the content of the built image", &files, "copied\nbuilt")?;
    Ok("built an image with COPY and RUN, and ran it".to_owned())
}
