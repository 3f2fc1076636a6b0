//! Directories below `target/machines` that a script fills once.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::program;

/// Returns the directory `name`. Unless the same script has filled it before, runs `script DIRECTORY ARGUMENTS…` first, in
/// its own mount namespace.
pub fn directory(name: &str, script: &str, arguments: &[&str]) -> Result<PathBuf> {
    let cache = program::built("machines")?;
    let (directory, log) = (cache.join(name), cache.join(format!("{name}.log")));
    let _lock = lock(&cache.join(format!("{name}.lock")))?;
    let stamp = directory.join("made-by.sh");
    if fs::read_to_string(&stamp).is_ok_and(|made_by| made_by == script) {
        return Ok(directory);
    }
    println!("preparing {}, which later runs reuse", directory.display());
    empty(&directory)?;
    let output = File::create(&log).with_context(|| format!("create {}", log.display()))?;
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", script, name]).arg(&directory).args(arguments);
    command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
    let status = command.status().context("run unshare")?;
    ensure!(status.success(), "prepare {name}: {status}\n{}", super::last_lines(&log, 15));
    fs::write(&stamp, script).with_context(|| format!("write {}", stamp.display()))?;
    Ok(directory)
}

/// Waits for the lock of a file, and holds it until the result is dropped.
pub fn lock(path: &Path) -> Result<File> {
    fs::create_dir_all(path.parent().context("the directory of a lock file")?)?;
    let file = File::create(path).with_context(|| format!("create {}", path.display()))?;
    file.lock().with_context(|| format!("lock {}", path.display()))?;
    Ok(file)
}

/// Creates a directory, or removes its content.
pub fn empty(directory: &Path) -> Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory).with_context(|| format!("remove {}", directory.display()))?;
    }
    fs::create_dir_all(directory).with_context(|| format!("create {}", directory.display()))
}
