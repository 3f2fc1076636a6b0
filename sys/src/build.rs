//! Commit from which the running program was built, as a text such as `63b6b7202 2026-12-24T04:31Z`.
//!
//! Only the small files with `main` read it at compile time (`SWARM_BUILD`, which `cargo xtask` sets), so that a new commit
//! compiles nothing else again.

use std::os::unix::fs::MetadataExt;
use std::sync::OnceLock;

static BUILD: OnceLock<&'static str> = OnceLock::new();

/// Sets the build of this program. Called by `main`, once.
pub fn set(build: Option<&'static str>) {
    BUILD.get_or_init(|| build.unwrap_or_default());
}

/// Returns commit and time of the build; empty if it was compiled without them.
pub fn get() -> &'static str {
    BUILD.get().copied().unwrap_or_default()
}

/// Returns the commit alone.
pub fn commit() -> &'static str {
    get().split(' ').next().unwrap_or_default()
}

/// Returns a version with the build behind it: `0.6.0 (63b6b7202 2026-12-24T04:31Z)`.
pub fn with_version(version: &'static str) -> &'static str {
    static TEXT: OnceLock<String> = OnceLock::new();
    match get() {
        "" => version,
        build => TEXT.get_or_init(|| format!("{version} ({build})")),
    }
}

/// Returns a text that identifies the program of this process, also after its file was replaced.
pub fn own_file() -> String {
    let about = std::fs::metadata("/proc/self/exe").map(|file| (file.dev(), file.ino(), file.mtime()));
    format!("{about:?}")
}
