//! Container Device Interface (CDI): devices that vendors describe in files of the node, such as `nvidia.com/gpu=all`.
//!
//! A file lists what a container needs to use a device: device files, libraries of the driver, variables and hooks.
//! `spec.rs` reads a file, `selection.rs` finds the requested devices in all of them, and `edit.rs` adds what they need to
//! the configuration of a container. The rules are those of the
//! [specification](https://github.com/cncf-tags/container-device-interface) and its Go library, which Docker uses.

mod edit;
mod selection;
mod spec;

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use selection::{SpecFile, Specs};
use swarm_types::task::generic::{NamedResource, is_gpu};
use swarm_worker_shim::config::ContainerConfig;

/// Folders with the specifications of this node. The last one takes precedence.
pub const FOLDERS: [&str; 2] = ["/etc/cdi", "/var/run/cdi"];

/// Largest file that is read. NVIDIA's have some ten thousand bytes.
const LARGEST_FILE: u64 = 16 << 20;

/// Adds devices to the configuration of a container. `names` are qualified names; `gpu=0` stands for a GPU of any vendor.
///
/// # Errors
/// The reason, in Docker's words where it has some: a device is not described, or something that it needs is missing.
pub fn add_devices(
    folders: &[impl AsRef<Path>],
    names: &[String],
    config: &mut ContainerConfig,
) -> Result<(), String> {
    let added =
        Specs::read(&files(folders)).edits(names).and_then(|edits| edit::apply(edits, config, &edit::stat));
    added.map_err(|why| format!("CDI device injection failed: {why}"))
}

/// Returns the qualified names of all devices that are described, sorted.
pub fn devices(folders: &[impl AsRef<Path>]) -> Vec<String> {
    Specs::read(&files(folders)).names()
}

/// Reason why a named resource has no device.
#[derive(Debug, PartialEq, Eq)]
pub enum NoDevice {
    /// It is a GPU that no file describes. NVIDIA's toolkit writes its file at each boot, in no order with the daemon.
    NotYet(String),
    /// A file describes its kind but not its name, or several files match.
    Wrong(String),
}

/// Returns the qualified names of the devices of named resources. A resource whose kind no file describes has none, unless it is a GPU
/// and the task `needs_gpus`.
///
/// # Errors
/// The first resource that lacks its device.
pub fn devices_of(
    folders: &[impl AsRef<Path>],
    resources: &[NamedResource],
    needs_gpus: bool,
) -> Result<Vec<String>, NoDevice> {
    let specs = Specs::read(&files(folders));
    resources
        .iter()
        .filter_map(|one| specs.device_of(one, needs_gpus && is_gpu(&one.kind)).transpose())
        .collect()
}

/// Reads all specifications. Missing folders are skipped.
fn files(folders: &[impl AsRef<Path>]) -> Vec<SpecFile> {
    let mut files = Vec::new();
    for (priority, folder) in folders.iter().enumerate() {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        paths.sort();
        let is_spec = |path: &PathBuf| path.extension().is_some_and(|end| end == "json" || end == "yaml");
        // A pipe would block.
        for path in paths.into_iter().filter(|path| is_spec(path) && path.is_file()) {
            let content = read(&path);
            files.push(SpecFile { path, priority, content });
        }
    }
    files
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    fs::File::open(path)?.take(LARGEST_FILE + 1).read_to_end(&mut content)?;
    if content.len() as u64 > LARGEST_FILE {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(content)
}
