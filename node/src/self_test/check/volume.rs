//! Checks of snapshots and backups: each saves a volume that is in use, changes it, and restores the saved data.

use std::fs;
use std::path::Path;

use swarm_worker_volume::missing_for_pool;

use super::{Observation, Unavailable, ensure_equal};
use crate::self_test::cluster::{Cluster, MANAGER};
use crate::self_test::{host, wait_for};

pub(super) fn snapshot(cluster: &Cluster) -> Observation {
    let mounts = swarm_sys::mount::list()?;
    let has_reflinks =
        host::mount_of(&mounts, &cluster.dir).is_some_and(|m| matches!(&*m.kind, "xfs" | "btrfs"));
    if !has_reflinks {
        ensure_pool_is_possible(cluster)?;
    }
    fill(cluster, "db", "--snapshots")?;
    let id = cluster.ctl("volume snapshot --quiet db")?;
    verify_restore(cluster, "db", &format!("--id {id}"))?;
    Ok("took a snapshot of a volume in use, and restored it".to_owned())
}

fn ensure_pool_is_possible(cluster: &Cluster) -> anyhow::Result<()> {
    let mut missing = missing_for_pool();
    let disk = nix::sys::statvfs::statvfs(&cluster.dir)?;
    let mib = |blocks: u64| (blocks * disk.fragment_size()) >> 20;
    // The smallest pool with room for rounding, and the reserve that a pool leaves to the disk.
    let needed = 640 + (mib(disk.blocks()) / 20).min(2048);
    if mib(disk.blocks_available()) < needed {
        missing.push(format!("the volume pool needs {needed} MiB of free disk space"));
    }
    if missing.is_empty() { Ok(()) } else { Err(Unavailable(missing.join("; ")).into()) }
}

pub(super) fn backup(cluster: &Cluster) -> Observation {
    let target = cluster.dir.join("backups");
    create_repository(&target)?;
    fs::write(cluster.dir.join("password"), "self-test")?;
    let set = "backup target set --password-file password";
    cluster.output(MANAGER, set, &[&target.to_string_lossy()])?.with_code(0)?;
    fill(cluster, "files", "")?;
    cluster.ctl("volume backup files")?;
    verify_restore(cluster, "files", "")?;
    Ok("backed up a volume in use to a directory, and restored it".to_owned())
}

/// Writes an empty repository in restic's format, with the password `self-test` and scrypt at N = 1024. It never holds
/// data of the user. The check opens it many times, and with the key of a new repository that would take longer than all
/// other checks together.
fn create_repository(dir: &Path) -> std::io::Result<()> {
    let key = include_bytes!("../repository/key.json");
    let digest = ring::digest::digest(&ring::digest::SHA256, key);
    let name = hex::encode(digest);
    for part in ["data", "index", "keys", "locks", "snapshots"] {
        fs::create_dir_all(dir.join(part))?;
    }
    fs::write(dir.join("keys").join(name), key)?;
    fs::write(dir.join("config"), include_bytes!("../repository/config.bin"))
}

/// Creates a volume, and a service of the same name that writes a file to it and keeps running.
fn fill(cluster: &Cluster, volume: &str, flags: &str) -> anyhow::Result<()> {
    cluster.ctl(&format!("volume create {flags} {volume}"))?;
    let flags = format!("--network none --mount source={volume},target=/data");
    cluster.start_service(volume, MANAGER, &flags, "hold /data/file saved")?;
    wait_for("the task to write its file", || {
        Ok(cluster.ctl(&format!("service logs --raw {volume}"))?.contains("written").then_some(()))
    })
}

fn verify_restore(cluster: &Cluster, volume: &str, source: &str) -> anyhow::Result<()> {
    cluster.run(&format!("--rm --network none --volume {volume}:/data"), "write /data/file changed")?;
    cluster.ctl(&format!("volume restore {source} --node node{MANAGER} --as {volume}-restored {volume}"))?;
    let mounts = format!("--volume {volume}:/data --volume {volume}-restored:/restored");
    let files = cluster.run(&format!("--rm --network none {mounts}"), "read /data/file /restored/file")?;
    ensure_equal("the content of the volume and its restored copy", &files, "changed\nsaved")
}
