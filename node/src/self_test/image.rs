//! The root file system of the test's image: `swarmd-shim`, and its shared libraries if it has any.
//!
//! That binary has a twentieth of the daemon's size, which keeps the import short.

use std::fs::{self, File};
use std::path::Path;

use anyhow::Context;
use tar::{Builder, EntryType, Header};

use super::isolated;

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
    // A static binary ignores the variable, and prints its usage to standard error.
    let listed = isolated(shim).env("LD_TRACE_LOADED_OBJECTS", "1").output().context("run swarmd-shim")?;
    for (target, source) in libraries(&String::from_utf8_lossy(&listed.stdout)) {
        add(&mut archive, &target, &read(Path::new(source))?)?;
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

/// Returns the path in the image and the path on the host of each file in the dynamic loader's list, which has the format
/// of `ldd`.
fn libraries(list: &str) -> Vec<(String, &str)> {
    let files = list.lines().filter_map(|line| {
        let (file, _address) = line.trim().rsplit_once(" (")?;
        let (name, source) = file.split_once(" => ").unwrap_or((file, file));
        let target = Path::new("/lib").join(name).display().to_string();
        source.starts_with('/').then_some((target, source))
    });
    files.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_go_to_lib_and_the_loader_keeps_its_path() {
        let list =
            "\tlinux-vdso.so.1 (0x01)\n\tlibc.so.6 => /usr/lib/x/libc.so.6 (0x02)\n\t/lib64/ld.so.2 (0x03)\n";
        let expected = [("/lib/libc.so.6", "/usr/lib/x/libc.so.6"), ("/lib64/ld.so.2", "/lib64/ld.so.2")];
        assert_eq!(libraries(list), expected.map(|(target, source)| (target.to_owned(), source)));
    }
}
