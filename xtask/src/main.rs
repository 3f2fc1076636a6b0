//! `cargo xtask WORD`: runs the frequent tasks of developers. Has few dependencies, because a new developer compiles it
//! first.

mod architecture;
mod bench;
mod build_times;
mod check;
mod demo;
mod dist;
mod guest;
mod machine;
mod package;
mod page;
mod privileges;
mod program;
mod prove;
mod rings;
mod test_output;
mod web;
mod workspace;

use std::process::ExitCode;

use anyhow::{Result, bail};

const HELP: &str = "\
cargo xtask WORD

  demo [--keep]          five hosts on this machine run, update and heal services; --keep leaves them up
  test [--all] [RING...] runs the quick tests, or all; `cargo xtask test --help` lists the rings
  test -- FILTER...      runs the tests of any ring whose names contain a filter
  prove [NAME...]        runs the long forms of tests; `cargo xtask prove --help` lists them
  check                  format, lints, documentation, licences of dependencies; writes nothing
  fix                    formats, and applies what the lints suggest
  sim [SEED] [--seeds N] runs the simulator: one seed, or N fresh ones
  bench [...]            measures; `cargo xtask bench --help` says what
  bench build            measures cold builds of the demo and the tests, and lists the slowest crates
  dist [...]             makes the packages for users; `cargo xtask dist --help` lists its flags
  machine [...]          boots Debian machines in qemu; `cargo xtask machine --help` lists its commands
  gen                    writes generated code and expected outputs anew
  web                    formats and bundles the web interface; needs Node.js";

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    std::env::set_current_dir(program::repository())?;
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words.as_slice() {
        ["demo", rest @ ..] => demo::run(rest),
        ["demo-step", rest @ ..] => demo::run_step(rest),
        ["test", rest @ ..] => rings::run(rest),
        ["check"] => check::check(),
        ["fix"] => check::fix(),
        ["sim", rest @ ..] => simulate(rest),
        ["bench", "build"] => build_times::run(),
        ["bench", rest @ ..] => bench::run(rest),
        ["dist", rest @ ..] => dist::run(rest),
        ["prove", rest @ ..] => prove::run(rest),
        ["machine", rest @ ..] => machine::command::run(rest),
        ["web"] => web::build(),
        ["gen"] => check::generate(),
        [] | ["help" | "--help" | "-h"] => {
            println!("{HELP}");
            Ok(())
        }
        _ => bail!("no such word: {}\n\n{HELP}", words.join(" ")),
    }
}

/// Runs the simulator with these arguments.
fn simulate(rest: &[&str]) -> Result<()> {
    package::install(package::BUILD)?;
    let head = ["run", "--release", "-p", "swarm-tests-sim", "--bin", "sim", "--"];
    program::cargo(&[&head, rest].concat())
}
