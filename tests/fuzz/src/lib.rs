//! Shared code of the fuzz targets. The directories exist only in the sandbox of `xtask/src/prove/fuzz.rs`, so a target
//! that is started in another way ends before it writes a file.

use std::fs;
use std::path::Path;

const NO_SANDBOX: &str = "run the target with `cargo xtask prove fuzz`";

/// Adds the seeds to the corpus, which libFuzzer reads afterwards.
pub fn write_seeds(seeds: &[Vec<u8>]) {
    for (number, seed) in seeds.iter().enumerate() {
        fs::write(format!("/fuzz/corpus/seed-{number}"), seed).expect(NO_SANDBOX);
    }
}

/// Calls `check` with an empty directory.
pub fn in_scratch(check: impl FnOnce(&Path)) {
    let dir = Path::new("/scratch/input");
    fs::create_dir(dir).expect(NO_SANDBOX);
    check(dir);
    swarm_sys::tree::remove(dir).expect("remove the scratch directory");
}
