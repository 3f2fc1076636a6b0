//! The daemon of a node: runs the agent and, on managers, the manager in one process.
//!
//! Reading order: [`run`] (from start to end), `node` (commands for this machine: init, join, leave), `member` (a node
//! in its cluster), `manager_role` (the manager in it), `join` and `connect` (certificates and connections), `listen`
//! and `api_router` (incoming calls).

mod addr;
mod address_change;
mod api_router;
mod args;
mod clock;
mod connect;
mod connection_limit;
mod docker_api;
mod entropy;
mod executor;
mod held_volumes;
mod host_check;
mod info;
mod join;
mod listen;
mod local_api;
mod local_user;
mod manager_role;
mod member;
mod metrics;
mod node;
mod revocation;
pub mod run;
mod sd_notify;
mod security_module;
mod self_test;
mod settings;
mod shutdown;
mod standalone_api;
mod state_dir;
mod step_down;
mod taken_port;
mod telemetry;
mod usage_recorder;
mod user_namespaces;
mod viewer_socket;
mod web_sockets;
mod worker_port;

use std::process::ExitCode;

use clap::CommandFactory;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::stat::{Mode, umask};

use swarm_worker_build as build;
use swarm_worker_network_https as https;
use swarm_worker_volume::saved;

pub use clock::SystemClock;
pub use join::join_without_daemon;
pub use metrics::Settings as MetricsSettings;
pub use settings::Settings;
pub use swarm_sys::build::set as set_build;

/// Runs the program.
pub fn main() -> ExitCode {
    if let Err(e) = swarm_sys::lookup::use_own_modules() {
        eprintln!("swarmd: set up name resolution: {e}");
        return ExitCode::FAILURE;
    }
    let mut words = std::env::args_os().skip(1);
    match words.next() {
        Some(word) if word == build::ARGUMENT => return build::main(words),
        Some(word) if word == saved::ARGUMENT => return saved::main(words, SystemClock::default()),
        Some(word) if word == https::ARGUMENT => return https::main(words, SystemClock::default()),
        Some(word) if word == self_test::ARGUMENT => return self_test::process_main(words),
        _ => {}
    }
    let args = args::Args::read();
    if args.check_host {
        return host_check::main();
    }
    if args.self_test {
        return self_test::main(&args);
    }
    if args.man_page {
        return man_page();
    }
    let log = match telemetry::start(&args) {
        Ok(log) => log,
        Err(e) => {
            eprintln!("swarmd: read --log: {e}");
            return ExitCode::from(2);
        }
    };
    // Images and the files of containers are read by users other than root inside the containers. Secret files have a
    // mode of their own.
    umask(Mode::from_bits_truncate(0o022));
    raise_file_limit();
    let code = match run::main(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            // One line with all causes: the service manager shows it.
            tracing::error!(error = format!("{e:#}"), "swarmd failed");
            ExitCode::FAILURE
        }
    };
    log.flush();
    code
}

/// Prints the manual page.
fn man_page() -> ExitCode {
    let page = clap_mangen::Man::new(args::Args::command()).section("8");
    match page.render(&mut std::io::stdout()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("swarmd: print the manual page: {e}");
            ExitCode::FAILURE
        }
    }
}

/// Raises the limit of open files: each published port takes some, and a daemon that was not started by its systemd
/// unit may have a low limit. Containers have a limit of their own.
fn raise_file_limit() {
    const WANTED: u64 = 1 << 20;
    let raise = || {
        let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
        // Without the privilege for more, use everything that the hard limit allows.
        setrlimit(Resource::RLIMIT_NOFILE, soft.max(WANTED), hard.max(WANTED))
            .or_else(|_| setrlimit(Resource::RLIMIT_NOFILE, hard, hard))
    };
    if let Err(error) = raise() {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
}
