//! File system of a container that does not run: mounts its root and volumes for this process only.

use std::io;

use nix::sched::{CloneFlags, unshare};

use crate::bundle::Bundle;
use crate::config::{ContainerConfig, UserNamespace};
use crate::mounts;
use crate::record::StartFailure;
use crate::rootfs::{self, Changes};

/// Makes the container's file system the root of this process.
pub(crate) fn enter(bundle: &Bundle, mut config: ContainerConfig) -> Result<(), StartFailure> {
    let step = |what: &str, done: io::Result<()>| done.map_err(|e| StartFailure::of(what, &e));
    step("create a mount namespace", unshare(CloneFlags::CLONE_NEWNS).map_err(Into::into))?;
    // The kernel refuses the work directory of an overlay that was mounted with `volatile`.
    step("empty the scratch directory", bundle.clear_work())?;
    // The secret files of a task are deleted when it ends.
    config.files.retain(|file| file.source.exists());
    // Files on disk have the container's own ids, so no owners are mapped here.
    config.user_namespace = UserNamespace::Host;
    let mut mounts = mounts::prepare(&config)?;
    rootfs::enter(bundle, &config, Changes::Synced)?;
    mounts::fill(&mut mounts, &config)?;
    mounts::attach(mounts)
}
