//! Duration of a pull from Debian's registry on loopback, and of a build from a Dockerfile.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tokio::task::block_in_place;

use super::client::{docker, row, swarmctl, timed, turns};
use super::cluster::{Rig, image_name};
use super::docker_hosts::Hosts;
use super::program::{self, Running};
use super::table::{Row, Target};
use super::{Order, place};

const LAYERS: usize = 10;
const LAYER_BYTES: usize = 20_000_000;
const STEPS: usize = 10;
const REGISTRY: &str = "127.0.0.1:5000";
const LIMIT: Duration = Duration::from_secs(20);

/// Measures a pull of 200 MB in ten layers, and a build of ten steps, both with `docker`.
pub(crate) async fn run(order: &Order) -> Result<Vec<Row>> {
    program::install(&[("docker-registry", "docker-registry")])?;
    let rig = Rig::of(order, 1, 0).await?;
    let dir = place::directory()?;
    block_in_place(|| {
        let hosts = if order.peers { Some(Hosts::up()?) } else { None };
        let socket = rig.cluster.docker_socket("m1");
        let theirs = hosts.as_ref().map(|hosts| hosts.socket(0));
        let config = registry_config(dir.path())?;
        let serve = ["docker-registry", "serve", config.as_str()];
        let mut registries = vec![registry(rig.cluster.command("m1", &serve.map(Into::into))?)?];
        if let Some(hosts) = &hosts {
            registries.push(registry(hosts.command(0, &serve))?);
        }
        let context = steps(&dir.path().join("steps"))?;
        let peer = theirs.as_ref().map(|socket| || build(socket, "steps:1", &context));
        let built = turns(order.times(5, 2), || build(&socket, "steps:1", &context), peer)?;
        let image = format!("{REGISTRY}/large:1");
        let context = large(&dir.path().join("large"))?;
        build(&socket, &image, &context)?;
        push(&socket, &image)?;
        // The image was built on this node: remove it, so that its layers come from the registry.
        timed(&mut swarmctl(order, &rig, "m1", &["image", "prune", "--all", "--build-cache", "--force"]))?;
        let pull = |socket: &Path| {
            timed(&mut docker(socket, &["rmi", "-f", &image])).ok();
            timed(&mut docker(socket, &["pull", &image]))
        };
        let peer = theirs.as_ref().map(|socket| || pull(socket));
        let pulled = turns(order.times(5, 2), || pull(&socket), peer)?;
        drop(registries);
        let size = LAYERS * LAYER_BYTES / 1_000_000;
        Ok(vec![
            row(&format!("pull {size} MB in {LAYERS} layers"), pulled, Target::RatioAtMost(0.7)),
            row(&format!("build an image of {STEPS} steps"), built, Target::RatioAtMost(0.7)).detail(),
        ])
    })
}

fn registry_config(dir: &Path) -> Result<String> {
    let path = dir.join("registry.yml");
    let data = dir.join("registry");
    let text = format!(
        "version: 0.1\nlog: {{level: error}}\nstorage: {{filesystem: {{rootdirectory: {}}}}}\nhttp: {{addr: {REGISTRY}}}\n",
        data.display()
    );
    fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
    Ok(path.display().to_string())
}

fn registry(mut command: Command) -> Result<Running> {
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Ok(Running(command.spawn().context("start docker-registry")?))
}

/// The registry may still be starting.
fn push(socket: &Path, image: &str) -> Result<()> {
    let end = Instant::now() + LIMIT;
    while let Err(error) = timed(&mut docker(socket, &["push", image])) {
        if Instant::now() > end {
            bail!("push the image that is to be pulled: {error:#}");
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// Returns the milliseconds of a build with the classic builder, which both sides have.
fn build(socket: &Path, image: &str, context: &str) -> Result<f64> {
    timed(docker(socket, &["build", "--no-cache", "-q", "-t", image, context]).env("DOCKER_BUILDKIT", "0"))
}

/// Writes a build context and returns its path.
fn context(dir: &Path, dockerfile: &str) -> Result<String> {
    fs::write(dir.join("Dockerfile"), dockerfile).with_context(|| format!("write to {}", dir.display()))?;
    Ok(dir.display().to_string())
}

/// Creates layers that compress to about half of their size, like programs.
fn large(dir: &Path) -> Result<String> {
    fs::create_dir_all(dir)?;
    let mut dockerfile = format!("FROM {}\n", image_name());
    let mut state = 0x9E37_79B9_7F4A_7C15_u64;
    for n in 0..LAYERS {
        let mut bytes = Vec::with_capacity(LAYER_BYTES);
        while bytes.len() < LAYER_BYTES {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            bytes.extend((state & 0x0F0F_0F0F_0F0F_0F0F).to_le_bytes());
        }
        fs::write(dir.join(format!("l{n}")), bytes)?;
        writeln!(dockerfile, "COPY l{n} /data/l{n}")?;
    }
    context(dir, &dockerfile)
}

fn steps(dir: &Path) -> Result<String> {
    fs::create_dir_all(dir)?;
    fs::write(dir.join("app"), "#!/bin/sh\necho hello\n")?;
    let mut dockerfile = format!("FROM {}\nCOPY app /app\n", image_name());
    for n in 0..STEPS - 2 {
        writeln!(dockerfile, "RUN mkdir -p /srv/{n} && cp /app /srv/{n}/")?;
    }
    context(dir, &(dockerfile + "CMD [\"/app\"]\n"))
}
