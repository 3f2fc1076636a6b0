//! Runs the hooks of floating addresses on the leader, and logs their moves.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use swarm_manager_core::address::{self, control};
use swarm_manager_core::store::{Event, Object, View};
use swarm_types::network::floating::FloatingAddress;
use swarm_types::node::Node;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use crate::shared::Shared;

/// Interval at which due hooks are looked for, and the same in a cluster without hooks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const HOOK_TIMEOUT: Duration = Duration::from_secs(60);
/// Range of the pause after a failure, which doubles each time.
const RETRY: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(30)];
/// Bytes that are kept of the end of a hook's output.
const TAIL: usize = 300;

/// Logs the moves in committed events.
pub(crate) fn log_moves(events: &[Event], view: impl Fn() -> View) {
    for event in events {
        let Event::Updated { old: Object::Cluster(old), new: Object::Cluster(new) } = event else { continue };
        for (addr, address) in &new.addresses {
            if let Some(former) = old.addresses.get(addr).filter(|old| old.holder != address.holder) {
                let (from, to) = (view().node_name(&former.holder), view().node_name(&address.holder));
                tracing::info!(%addr, from, to, "floating address moved");
            }
        }
    }
}

/// Runs the hooks that are due, one at a time for each address. Dropped when another manager leads, which repeats them.
pub(crate) async fn run_hooks(shared: Arc<Shared>) {
    let (mut running, mut busy) = (FuturesUnordered::new(), BTreeSet::new());
    loop {
        let mut pause = IDLE_INTERVAL;
        for (addr, address) in address::all(&shared.state.view()).filter(|(_, one)| !one.spec.hook.is_empty())
        {
            pause = POLL_INTERVAL;
            if address.is_hook_due() && busy.insert(addr) {
                running.push(route(&shared, addr, address.clone()));
            }
        }
        tokio::select! {
            Some(addr) = running.next() => drop(busy.remove(&addr)),
            () = sleep(pause) => {}
        }
    }
}

/// Runs the hook until it has succeeded, or the address has changed. Returns `addr`.
async fn route(shared: &Shared, addr: IpAddr, address: FloatingAddress) -> IpAddr {
    let is_due = || {
        let is_same = |now: &FloatingAddress| now.generation == address.generation && now.is_hook_due();
        address::all(&shared.state.view()).any(|(one, now)| one == addr && is_same(now))
    };
    let (mut pause, mut retry_at) = (RETRY[0], Instant::now());
    while is_due() {
        // A deposed leader must not undo the move of its successor.
        if Instant::now() >= retry_at && shared.barrier().await.is_ok() && is_due() {
            attempt(shared, addr, &address).await;
            (retry_at, pause) = (Instant::now() + pause, (pause * 2).min(RETRY[1]));
        }
        sleep(POLL_INTERVAL).await;
    }
    addr
}

async fn attempt(shared: &Shared, addr: IpAddr, address: &FloatingAddress) {
    let Some(node) = shared.state.view().node(&address.holder).cloned() else { return };
    let result = run(command(addr, address, &node), HOOK_TIMEOUT).await;
    match &result {
        Ok(()) => tracing::info!(%addr, node.id = %node.id, "hook has assigned a floating address"),
        Err(error) => tracing::warn!(%addr, error, "hook of a floating address failed, will retry"),
    }
    let choice = (node.id, address.generation);
    if let Err(status) = shared.write(|draft, _| control::record_hook(draft, addr, choice, &result)).await {
        tracing::info!(%addr, error = status.message(), "result of a hook was not recorded, will retry");
    }
}

fn command(addr: IpAddr, address: &FloatingAddress, node: &Node) -> Command {
    let mut command = Command::new(&address.spec.hook);
    command.args(["assign", &addr.to_string(), &node.description.hostname]);
    command.env("SWARM_NODE_ID", node.id.as_str()).env("SWARM_NODE_ADDR", &node.status.addr);
    command.env("SWARM_GENERATION", address.generation.to_string());
    command
}

/// Kills a process group when it is dropped. A child of an abandoned hook could otherwise undo a later move.
struct Group(Pid);

impl Drop for Group {
    fn drop(&mut self) {
        // Fails if all of its processes have ended.
        let _killed = killpg(self.0, Signal::SIGKILL);
    }
}

/// Runs a hook. The error has the last line of its output.
async fn run(mut command: Command, limit: Duration) -> Result<(), String> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
    let mut child = command.spawn().map_err(|e| format!("cannot be started on the leader: {e}"))?;
    let group = child.id().map(|id| Group(Pid::from_raw(id.cast_signed())));
    let (stdout, stderr) = (last_line(child.stdout.take()), last_line(child.stderr.take()));
    let exit = async move {
        // Its children would keep the pipes open.
        let _group = group;
        child.wait().await
    };
    let ended = timeout(limit, async { tokio::join!(exit, stdout, stderr) }).await;
    let (status, stdout, stderr) = ended.map_err(|_| format!("timed out after {limit:?}"))?;
    match (status.map_err(|e| e.to_string())?, stderr.or(stdout)) {
        (status, _) if status.success() => Ok(()),
        (status, Some(line)) => Err(format!("{line} ({status})")),
        (status, None) => Err(status.to_string()),
    }
}

async fn last_line(pipe: Option<impl AsyncRead + Unpin>) -> Option<String> {
    let (mut pipe, mut tail) = (pipe?, Vec::with_capacity(8192));
    while pipe.read_buf(&mut tail).await.is_ok_and(|bytes| bytes > 0) {
        tail.drain(..tail.len().saturating_sub(TAIL));
    }
    String::from_utf8_lossy(&tail).lines().map(str::trim).rfind(|line| !line.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[tokio::test]
    async fn the_error_of_a_hook_has_its_last_line() {
        for (script, expected) in [
            ("sleep 600 & echo done", Ok(())),
            ("seq 100000; echo denied >&2; exit 3", Err("denied (exit status: 3)")),
            ("seq 100000; echo; exit 1", Err("100000 (exit status: 1)")),
            ("exit 1", Err("exit status: 1")),
        ] {
            assert_eq!(run(shell(script), HOOK_TIMEOUT).await, expected.map_err(str::to_owned));
        }
        let late = run(shell("sleep 600"), Duration::from_millis(10)).await;
        assert_eq!(late.unwrap_err(), "timed out after 10ms");
    }
}
