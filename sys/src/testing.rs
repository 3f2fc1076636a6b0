//! Lets a test report that it cannot run on this machine. Rust's test harness knows only passed and failed.

use std::fs::OpenOptions;
use std::io::Write;

/// Reports that the calling test, or a part of it, does not run. `cargo xtask test` and `prove` list it with the reason,
/// and do not count it as passed. Call it on the test's own thread, which has the name of the test.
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
