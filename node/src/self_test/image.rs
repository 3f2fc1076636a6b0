//! The root file system of the test's image: `swarmd-shim`, and its shared libraries if it has any.
//!
//! That binary has a twentieth of the daemon's size, which keeps the import short.

use std::fs::{self, File};
use std::path::Path;

use anyhow::Context;
use tar::{Builder, EntryType, Header};

/// Path of the binary in the image.
pub(super) const BINARY: &str = "/bin/swarmd-shim";
/// First argument with which it runs a command of `worker/shim/src/self_test_probe.rs`.
pub(super) const PROBE: &str = "--self-test-probe";

/// Writes the file system as a tar archive, for `image import`.
pub(super) fn write(shim: &Path, path: &Path) -> anyhow::Result<()> {
    let read = |file: &Path| fs::read(file).with_context(|| format!("read {}", file.display()));
    let mut archive = Builder::new(File::create(path)?);
    add(&mut archive, BINARY, &read(shim)?)?;
    // Health checks and `RUN` use a shell.
    add(&mut archive, "/bin/sh", format!("#!{BINARY} {PROBE}\n").as_bytes())?;
    for (name, source) in swarm_sys::libraries::of(shim).context("run swarmd-shim")? {
        // The name of the loader is its path.
        let target = Path::new("/lib").join(name).display().to_string();
        add(&mut archive, &target, &read(Path::new(&source))?)?;
    }
    Ok(archive.finish()?)
}

fn add(archive: &mut Builder<File>, path: &str, data: &[u8]) -> std::io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::Regular);
    header.set_mode(0o755);
    header.set_size(data.len() as u64);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    archive.append_data(&mut header, path.trim_start_matches('/'), data)
}
