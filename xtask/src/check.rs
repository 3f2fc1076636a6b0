//! The commands `check`, which writes nothing, and `fix` and `gen`, which write files.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::program::{self, cargo, cargo_command, show};
use crate::rings::environment;
use crate::{package, web, workspace};

/// `--all-targets` leaves out the tests with `test = false`.
const TARGETS: [&[&str]; 2] = [&["--all-targets"], &["--bin", "xtask", "--test", "*"]];

/// How `cargo clippy` passes `-D warnings` to its driver. If that changes, [`check_documentation`] only takes longer.
const CLIPPY_ARGS: &str = "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__";

pub fn check() -> Result<()> {
    package::install(package::BUILD)?;
    cargo(&["fmt", "--all", "--check"])?;
    let dependencies = check_dependencies()?;
    let page = web::check()?;
    let is_complete = dependencies.is_empty() && page.is_empty();
    ensure!(is_complete || !environment::is_strict(), "SWARM_TEST_STRICT is set{dependencies}{page}");
    for targets in TARGETS {
        show(workspace::cargo("clippy").args(targets).args(["--quiet", "--", "-D", "warnings"]))?;
    }
    check_documentation()?;
    println!("check: no problems{dependencies}{page}");
    Ok(())
}

/// Runs the lints of rustdoc, such as that for broken links.
fn check_documentation() -> Result<()> {
    let mut doc = workspace::cargo("doc");
    doc.env("RUSTDOC", program::repository().join("xtask/src/check/rustdoc.sh"));
    // Private items are checked too, because only developers of this project read them.
    doc.env("RUSTDOCFLAGS", "-D warnings -A rustdoc::private-intra-doc-links");
    // With the features and the variables of `cargo clippy`, cargo reuses what that has compiled. `--examples` selects the
    // features of the tests.
    if let Some(driver) = clippy_driver() {
        doc.env("RUSTC_WORKSPACE_WRAPPER", driver).env("CLIPPY_ARGS", CLIPPY_ARGS);
    }
    show(doc.args(["--lib", "--bins", "--examples", "--no-deps", "--document-private-items", "--quiet"]))
}

fn clippy_driver() -> Option<PathBuf> {
    Some(Path::new(&std::env::var_os("CARGO")?).with_file_name("clippy-driver")).filter(|path| path.exists())
}

/// Runs a command with time that no other process wants. The scheduler divides the time between sessions first
/// (sched(7), autogroup), so a low priority needs a session of its own.
const IDLE: &str = "{ echo 19 > /proc/self/autogroup; } 2> /dev/null
chrt --idle 0 true 2> /dev/null && set -- chrt --idle 0 \"$@\"
exec \"$@\"";

/// Runs [`check`] beside tests, and prints its output at the end.
pub fn in_background() -> Result<()> {
    // Cargo may have replaced this program's file since it started; the link leads to the one that runs.
    let program = format!("/proc/{}/exe", std::process::id());
    let mut command = Command::new("setsid");
    let output = command.args(["--wait", "sh", "-c", IDLE, "sh"]).arg(program).arg("check").output();
    let output = output.context("run `setsid`")?;
    print!("{}", String::from_utf8_lossy(&output.stdout));
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    if !output.status.success() {
        bail!("`cargo xtask check` failed, with the messages above");
    }
    Ok(())
}

/// Compares the dependencies with `deny.toml`: licences, banned crates, sources. Developers may lack `cargo-deny`,
/// which takes minutes to compile; then returns a note for the last line. `.ci/run` installs it.
fn check_dependencies() -> Result<&'static str> {
    let installed =
        cargo_command().args(["deny", "--version"]).output().context("run cargo")?.status.success();
    if !installed {
        return Ok("; dependencies were not checked (`cargo install --locked cargo-deny`)");
    }
    cargo(&["deny", "--locked", "--log-level", "error", "check", "licenses", "bans", "sources"])?;
    Ok("")
}

pub fn fix() -> Result<()> {
    package::install(package::BUILD)?;
    for targets in TARGETS {
        show(workspace::cargo("clippy").args(targets).args([
            "--fix",
            "--allow-dirty",
            "--allow-staged",
            "--quiet",
        ]))?;
    }
    cargo(&["fmt", "--all"])
}

/// Regenerates committed files: the generated gRPC code first, then the expected outputs of tests.
pub fn generate() -> Result<()> {
    package::install(package::BUILD)?;
    let update = |binaries: &[workspace::TestBinary], name: &str, filter: &str, variable: &str| {
        workspace::named(binaries, name)?
            .into_iter()
            .try_for_each(|binary| show(binary.command().args(["--quiet", filter]).env(variable, "1")))
    };
    // The other crates may not compile before this step.
    let generator = workspace::test_binaries(workspace::build(&["--test", "proto"]))?;
    update(&generator, "proto", "generated::", "UPDATE_GENERATED")?;
    let all = workspace::test_binaries(workspace::build_tests())?;
    let parts_of_ctl =
        all.iter().map(|binary| binary.name.as_str()).filter(|name| name.starts_with("swarm_ctl"));
    for library in ["swarm_manager_core", "swarm_node"].into_iter().chain(parts_of_ctl) {
        update(&all, library, "", "UPDATE_EXPECT")?;
    }
    update(&all, "sim", "scenarios::", "UPDATE_EXPECT")
}
