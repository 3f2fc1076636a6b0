//! `swarmd-shim BUNDLE`: the supervisor of one container. `swarmd-shim --tunnel`: the process of this node's
//! encrypted tunnel. `swarmd-shim --look PATH`: checks if a path exists. `swarmd-shim --exec BUNDLE`: runs
//! another program in a container. `swarmd-shim --thaw FILE…`: thaws containers if the daemon ends.
//! `swarmd-shim --self-test-probe COMMAND`: the program in the containers of `swarmd --self-test`.
//! `swarmd` starts all of them, users do not.

mod self_test_probe;

use std::process::ExitCode;

use nix::errno::Errno;
use swarm_worker_shim::{LOOK, STALE, enter, keep, mount, remount, supervise, survey, thaw, tunnel};

fn main() -> ExitCode {
    if let Err(e) = swarm_sys::lookup::use_own_modules() {
        eprintln!("swarmd-shim: set up name resolution: {e}");
        return ExitCode::FAILURE;
    }
    // A program that is executed through a file descriptor gets the descriptor's number as its process name.
    let _named = nix::sys::prctl::set_name(c"swarmd-shim");
    let Some(argument) = std::env::args_os().nth(1) else {
        eprintln!("usage: swarmd-shim BUNDLE | --tunnel | --keep (started by swarmd)");
        return ExitCode::from(2);
    };
    if argument == tunnel::ARGUMENT {
        return tunnel::main();
    }
    if argument == swarm_worker_network_fdstore::ARGUMENT {
        return keep::main();
    }
    if argument == LOOK {
        return look(std::env::args_os().nth(2).unwrap_or_default().as_ref());
    }
    if argument == survey::ARGUMENT {
        return survey::main(std::env::args_os().nth(2).unwrap_or_default().as_ref());
    }
    if argument == mount::ARGUMENT {
        return mount::main();
    }
    if argument == remount::ARGUMENT {
        return remount::main();
    }
    if argument == thaw::ARGUMENT {
        return thaw::main();
    }
    if argument == self_test_probe::ARGUMENT {
        return self_test_probe::main();
    }
    if argument == enter::ARGUMENT {
        let bundle = std::env::args_os().nth(2).unwrap_or_default();
        return enter::main(std::path::Path::new(&bundle));
    }
    supervise::main(std::path::Path::new(&argument))
}

fn look(path: &std::path::Path) -> ExitCode {
    // Clients cache attributes, so only `statfs` is sure to reach the server. Not every file system implements it.
    let errors = [nix::sys::stat::stat(path).err(), nix::sys::statfs::statfs(path).err()];
    match errors {
        _ if errors.iter().any(|e| matches!(e, Some(Errno::ESTALE | Errno::ENOTCONN))) => STALE.into(),
        [None, _] => ExitCode::SUCCESS,
        [Some(_), _] => ExitCode::FAILURE,
    }
}
