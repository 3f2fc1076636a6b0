//! Directory for the files of benchmarks: on a real disk, because the results include fsync.

use std::path::PathBuf;

use anyhow::{Context, Result};
use tempfile::TempDir;

/// Returns a temporary directory below `SWARM_BENCH_DIR`, or else `/var/tmp`.
pub(crate) fn directory() -> Result<TempDir> {
    let set = std::env::var_os("SWARM_BENCH_DIR").filter(|dir| !dir.is_empty());
    let parent = set.map_or_else(|| PathBuf::from("/var/tmp"), PathBuf::from);
    let made = tempfile::Builder::new().prefix("swarm-bench-").tempdir_in(&parent);
    made.with_context(|| format!("make a directory in {}", parent.display()))
}
