//! Helpers for tests that depend on the machine.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;

/// Returns the path of a program whose directory differs between distributions.
///
/// # Panics
/// If it is not installed.
pub fn program(name: &str) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let others = ["/usr/sbin", "/sbin", "/usr/lib/openssh", "/usr/libexec/openssh", "/usr/lib/ssh"];
    let mut files = std::env::split_paths(&path).chain(others.map(PathBuf::from)).map(|dir| dir.join(name));
    files.find(|file| file.exists()).unwrap_or_else(|| panic!("{name} is not installed"))
}

/// Reports that the calling test, or a part of it, does not run. `cargo xtask test` and `prove` list it with the reason,
/// and do not count it as passed. Rust's own harness would, so plain `cargo test` must not select the test. Call
/// it on the test's own thread, which has the name of the test.
///
/// # Panics
/// If the file in `SWARM_TEST_SKIPPED` cannot be written.
pub fn skip(reason: &str) {
    let line = format!("{}: {reason}\n", std::thread::current().name().unwrap_or("unnamed test"));
    eprint!("skipped: {line}");
    if let Some(path) = std::env::var_os("SWARM_TEST_SKIPPED") {
        let file = OpenOptions::new().create(true).append(true).open(path);
        // One write, because tests run in parallel.
        file.and_then(|mut file| file.write_all(line.as_bytes())).expect("SWARM_TEST_SKIPPED is writable");
    }
}

/// Does the same as [`skip`] for a tool or a release, which can be installed, unlike a feature of the kernel.
///
/// # Panics
/// If `SWARM_TEST_STRICT` is set, as in `.ci/full`.
pub fn skip_missing(reason: &str) {
    let is_strict = std::env::var_os("SWARM_TEST_STRICT").is_some_and(|value| !value.is_empty());
    assert!(!is_strict, "{reason}, and SWARM_TEST_STRICT does not allow skipping the test");
    skip(reason);
}
