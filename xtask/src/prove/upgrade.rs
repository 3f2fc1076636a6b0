//! The upgrade of a manager and a worker from the previous release, by package and under requests.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::testbed::{Testbed, on_each, under_requests, until_both_tasks_respond};
use super::{Options, Verdict};
use crate::architecture::Architecture;
use crate::machine::system::System;
use crate::machine::{Machine, cache};
use crate::rings::environment;
use crate::{dist, program};

pub fn run(options: &Options, name: &'static str) -> Result<Verdict> {
    let release = match environment::previous_release() {
        Ok(dir) => dir,
        Err(missing) => return Ok(Verdict::Skipped(missing.to_string())),
    };
    let unpacked = program::built("machines")?.join("release");
    unpack(&release, &unpacked)?;
    options.on_machines(name, |bed| upgrade_from(bed, &unpacked))
}

fn unpack(release: &Path, to: &Path) -> Result<()> {
    cache::empty(to)?;
    for name in program::SWARM {
        let files = [release.join(name), release.join(format!("{name}.xz"))];
        let file: Option<PathBuf> = files.into_iter().find(|file| file.exists());
        let file = file.with_context(|| format!("{} has no {name}", release.display()))?;
        program::show(Command::new("xz").arg("-dcf").arg(file).stdout(File::create(to.join(name))?))?;
        fs::set_permissions(to.join(name), Permissions::from_mode(0o755))?;
    }
    Ok(())
}

fn upgrade_from(bed: &Testbed, release: &Path) -> Result<()> {
    let old = dist::quick_deb(release, Architecture::HOST, &bed.directory.join("old-package"))?;
    let [manager, worker] = bed.boot([System::DEBIAN_12; 2])?;
    bed.step("install the release");
    on_each([&manager, &worker], |machine| {
        machine.install(&old)?;
        machine.until_ok("systemctl is-active swarmd").map(drop)
    })?;
    bed.serve_on_both(&manager, &worker)?;
    under_requests(&manager, || {
        [&worker, &manager].into_iter().try_for_each(|one| upgrade(bed, one, &manager))
    })?;

    bed.step("exec in the containers that the release has started");
    for machine in [&manager, &worker] {
        machine.ok("ids=$(swarmctl container ls -q); test -n \"$ids\"; for id in $ids; do swarmctl exec $id true; done")?;
    }
    bed.step("reboot both machines");
    on_each([&manager, &worker], Machine::reboot)?;
    [&manager, &worker].into_iter().try_for_each(until_both_tasks_respond)
}

/// Installs the new package, which must replace the daemon and keep the container.
fn upgrade(bed: &Testbed, machine: &Machine, manager: &Machine) -> Result<()> {
    let container = || machine.ok("pgrep -o nginx");
    let before = container()?;
    bed.install(machine)?;
    machine.ok("test $(readlink /proc/$(systemctl show -p MainPID --value swarmd)/exe) = /usr/bin/swarmd")?;
    manager.until_ok("test $(swarmctl node ls | grep -c ' Ready ') = 2")?;
    ensure!(container()? == before, "the container was replaced");
    Ok(())
}
