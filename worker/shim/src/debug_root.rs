//! Root for a program that inspects a container with the tools of another image: the files of that image, in
//! a separate mount namespace. Changes are kept in memory and lost when the program ends.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use crate::bundle::Bundle;
use crate::config::{ContainerConfig, SecurityLabels};
use crate::id_mapping::IdMapping;
use crate::record::StartFailure;
use crate::{kernel_files, mask, root, rootfs};

/// Files for name resolution, copied from the container.
const NAMES: [&str; 2] = ["etc/resolv.conf", "etc/hosts"];

/// Enters the root made of `layers`, topmost first. This process has already joined the container's other namespaces.
/// Unless it `is_privileged`, the kernel's files are masked and read-only as in a container with default settings.
pub(crate) fn enter(
    container: &Bundle,
    layers: &[PathBuf],
    is_privileged: bool,
    mapping: Option<&IdMapping>,
    security: &SecurityLabels,
) -> Result<(), StartFailure> {
    let fail = |what: &str, e: io::Error| StartFailure::of(what, &e);
    let none = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS).map_err(|e| fail("create a mount namespace", e.into()))?;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)
        .map_err(|e| fail("make the mount namespace private", e.into()))?;
    if let Some(mapping) = mapping {
        let mapped = mapping.map_in_place(layers).and_then(|()| mapping.create_as_root());
        mapped.map_err(|e| fail("map the owners of the image", e))?;
    }
    // Only this process sees the mount.
    let place = container.rootfs();
    mount(Some("tmpfs"), &place, Some("tmpfs"), MsFlags::empty(), Some("mode=755"))
        .map_err(|e| fail("mount a tmpfs for changes", e.into()))?;
    let bundle = Bundle::new(&place);
    for dir in [bundle.rootfs(), bundle.upper(), bundle.work()] {
        fs::create_dir(dir).map_err(|e| fail("create a directory for changes", e))?;
    }
    let config =
        ContainerConfig { layers: layers.to_vec(), security: security.clone(), ..ContainerConfig::default() };
    rootfs::enter(&bundle, &config, rootfs::Changes::Volatile)?;
    let null = kernel_files::mount_all(Some(64 << 20), false, security)?;
    mapping.map_or(Ok(()), IdMapping::map_dev)?;
    if !is_privileged {
        mask::hide(&config.masked_paths, &null)?;
        mask::protect(&config.read_only_paths)?;
    }
    for name in NAMES {
        copy_name_file(name);
    }
    Ok(())
}

/// Copies a file from the container's root. If the container has none, the image's file is kept.
fn copy_name_file(name: &str) {
    let of_container = File::open("/proc/1/root").and_then(|root| root::read_below(&root, Path::new(name)));
    let (Ok(content), to) = (of_container, Path::new("/").join(name)) else { return };
    let _removed = fs::remove_file(&to);
    let _written = fs::create_dir_all("/etc").and_then(|()| fs::write(to, content));
}
