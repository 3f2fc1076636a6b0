//! `DOCKER-USER`: the chain of iptables in which administrators restrict the access to containers. Scripts add rules to it
//! when a machine starts, and fail without it.

use std::process::Command;

use tracing::{debug, info};

const CHAIN: &str = "DOCKER-USER";
/// Time in seconds for another program to release the lock of iptables.
const PATIENCE: &str = "2";

/// Creates the chain and calls it first in FORWARD, unless that is so. Rules in it stay as they are. Does nothing without
/// iptables, as there can be no rules then. Blocks while iptables runs.
pub fn provide_docker_user() {
    for program in ["iptables", "ip6tables"] {
        let run = |words: &[&str]| {
            let ended = Command::new(program).args(["-w", PATIENCE]).args(words).output();
            ended.is_ok_and(|output| output.status.success())
        };
        if run(&["-C", "FORWARD", "-j", CHAIN]) {
            continue;
        }
        // Fails if the chain exists.
        run(&["-N", CHAIN]);
        match run(&["-I", "FORWARD", "-j", CHAIN]) {
            true => {
                info!(firewall.program = program, "created the DOCKER-USER chain for administrator rules")
            }
            false => {
                debug!(firewall.program = program, "no DOCKER-USER chain: iptables is missing or rejected it")
            }
        }
    }
}
