//! Root file system: the image's layers and the container's own changes, mounted as `/` in a private mount
//! namespace. The host's mount table does not contain it, so nothing has to be unmounted.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::bundle::Bundle;
use crate::config::ContainerConfig;
use crate::record::StartFailure;
use crate::{id_mapping, sys};

/// Longest option string of a mount call: one page, less the terminating zero.
const MAX_OPTIONS: usize = 4095;
/// Room in the options for an SELinux label.
const MAX_CONTEXT: usize = 400;

/// Durability of changes in the root after a power failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Changes {
    /// Changes may be lost or damaged: a power failure ends the container anyway, and its changes are discarded.
    Volatile,
    Synced,
}

/// Mounts the root and changes into it. The sources of bind mounts must have been opened before.
pub(crate) fn enter(bundle: &Bundle, config: &ContainerConfig, changes: Changes) -> Result<(), StartFailure> {
    let none = None::<&str>;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)
        .map_err(|e| fail("make the mount namespace private", e.into()))?;
    let mut options = options(bundle, &config.layers)?;
    if !config.security.mount_label.is_empty() {
        options.extend(format!(",{}", config.security.with_context("")).into_bytes());
    }
    let attempt = |options: &[u8]| {
        mount(Some("overlay"), &bundle.rootfs(), Some("overlay"), MsFlags::empty(), Some(options))
    };
    let mount_root = || match changes {
        // Old kernels do not support `volatile`.
        Changes::Volatile => {
            attempt(&[options.as_slice(), b",volatile"].concat()).or_else(|_| attempt(&options))
        }
        Changes::Synced => attempt(&options),
    };
    let mounted = if config.limits.disk_bytes > 0 { with_quota(mount_root) } else { mount_root() };
    // A kernel may refuse idmapped layers.
    mounted.map_err(|e| id_mapping::failure_of(config, "mount the root file system", &e.into()))?;
    change_into(&bundle.rootfs()).map_err(|e| fail("change into the root file system", e))
}

/// Makes a mount the root of this mount namespace, and detaches the former root.
pub(crate) fn change_into(mount: &Path) -> io::Result<()> {
    nix::unistd::chdir(mount)?;
    nix::unistd::pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    Ok(nix::unistd::chdir("/")?)
}

/// Mounts the root so that a quota holds for it. The kernel writes to the upper directory with the capabilities of the
/// thread that has mounted the overlay, and ext4 ignores quotas for `CAP_SYS_RESOURCE`.
fn with_quota(mount_root: impl FnOnce() -> nix::Result<()> + Send) -> nix::Result<()> {
    const SYS_RESOURCE: u64 = 1 << 24;
    let mounted = std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            sys::set_capabilities(!SYS_RESOURCE)
                .map_err(|e| Errno::from_raw(e.raw_os_error().unwrap_or_default()))?;
            mount_root()
        });
        thread.join()
    });
    mounted.unwrap_or(Err(Errno::EIO))
}

fn fail(what: &str, e: io::Error) -> StartFailure {
    StartFailure::of(what, &e)
}

/// Returns the overlay's options. If these contain relative paths, also changes the working directory accordingly.
fn options(bundle: &Bundle, layers: &[PathBuf]) -> Result<Vec<u8>, StartFailure> {
    let layers = &lower_directories(bundle, layers);
    for layer in layers {
        if !layer.is_dir() {
            return Err(StartFailure::setup(format!("image layer is missing: {}", layer.display())));
        }
    }
    let full = join(layers, &bundle.upper(), &bundle.work());
    if full.len() <= MAX_OPTIONS - MAX_CONTEXT - b",volatile".len() {
        return Ok(full);
    }
    let short = shorten(bundle, layers).map_err(|e| fail("name the image layers", e))?;
    nix::unistd::chdir(bundle.dir()).map_err(|e| fail("enter the bundle", e.into()))?;
    Ok(join(&short, Path::new("upper"), Path::new("work")))
}

/// Removes repeated layers: the kernel refuses a directory that is listed twice (ELOOP), and every build step
/// without changes adds the same empty layer. Of equal layers, only the topmost is visible. An image without
/// layers gets an empty directory.
fn lower_directories(bundle: &Bundle, layers: &[PathBuf]) -> Vec<PathBuf> {
    if layers.is_empty() {
        return vec![bundle.rootfs()];
    }
    let mut named = BTreeSet::new();
    layers.iter().filter(|layer| named.insert(*layer)).cloned().collect()
}

fn join(layers: &[PathBuf], upper: &Path, work: &Path) -> Vec<u8> {
    let mut options = b"lowerdir=".to_vec();
    for (n, layer) in layers.iter().enumerate() {
        if n > 0 {
            options.push(b':');
        }
        escape(layer, &mut options);
    }
    options.extend_from_slice(b",upperdir=");
    escape(upper, &mut options);
    options.extend_from_slice(b",workdir=");
    escape(work, &mut options);
    options
}

/// Escapes `:` and `,`, which are separators in the overlay's options, and `\`.
fn escape(path: &Path, out: &mut Vec<u8>) {
    for byte in path.as_os_str().as_bytes() {
        if matches!(byte, b':' | b',' | b'\\') {
            out.push(b'\\');
        }
        out.push(*byte);
    }
}

fn shorten(bundle: &Bundle, layers: &[PathBuf]) -> io::Result<Vec<PathBuf>> {
    let dir = bundle.short_layers();
    fs::create_dir_all(&dir)?;
    let mut short = Vec::with_capacity(layers.len());
    for (n, layer) in layers.iter().enumerate() {
        let mut name = String::from("l/");
        write!(name, "{n}").expect("a String takes every write");
        match std::os::unix::fs::symlink(layer, bundle.dir().join(&name)) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(e),
            _ => short.push(PathBuf::from(name)),
        }
    }
    Ok(short)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_in_paths_are_escaped() {
        let options = join(&["/a:b".into(), "/c,d".into()], Path::new("/u\\"), Path::new("/w"));
        let expected = "lowerdir=/a\\:b:/c\\,d,upperdir=/u\\\\,workdir=/w";
        assert_eq!(String::from_utf8(options).expect("utf-8"), expected);
    }

    #[test]
    fn many_long_layers_get_short_names() {
        let dir = tempfile::tempdir().expect("temp dir");
        let bundle = Bundle::new(dir.path().join("b"));
        fs::create_dir(bundle.dir()).expect("mkdir");
        let layers: Vec<PathBuf> = (0..120).map(|n| dir.path().join(format!("{n:0>64}"))).collect();
        layers.iter().for_each(|l| fs::create_dir(l).expect("mkdir"));
        let before = std::env::current_dir().expect("cwd");
        let options = options(&bundle, &layers).expect("fits");
        std::env::set_current_dir(before).expect("back");
        assert!(options.len() < MAX_OPTIONS);
        assert!(bundle.dir().join("l/119").is_dir());
    }
}
