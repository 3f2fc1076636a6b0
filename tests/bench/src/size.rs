//! Size of the programs in the packages. `cargo xtask dist` builds them, which takes too long to be a part of this.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::sample::Sample;
use super::table::{Row, Target, Unit};
use super::{Order, program};

pub(crate) fn run(order: &Order) -> Result<Vec<Row>> {
    let target = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let built = order.programs.with_file_name(target).join("dist/programs");
    // Only in the packages is the client a link to the daemon.
    let folder = if order.programs.join("swarmctl").is_symlink() { &order.programs } else { &built };
    let version = |folder: &Path| program::version(&folder.join("swarmd"));
    if version(folder).ok() != Some(version(&order.programs)?) {
        eprintln!(
            "   not measured: {} has no programs of this commit: run `cargo xtask dist`",
            folder.display()
        );
        return Ok(Vec::new());
    }
    let size = Sample::one(bytes(folder)? as f64 / 1e6);
    Ok(vec![Row::new("programs of the packages", Unit::Megabytes, size).target(Target::AtMost(35.0))])
}

/// Returns the size of the two programs in a folder.
fn bytes(folder: &Path) -> Result<u64> {
    let mut total = 0;
    for name in ["swarmd", "swarmd-shim"] {
        let file = folder.join(name);
        total += fs::metadata(&file).with_context(|| format!("read the size of {}", file.display()))?.len();
    }
    Ok(total)
}
