//! Stops the containers when the daemon ends because the whole system shuts down.
//!
//! A daemon that is restarted or replaced leaves its containers running. At a reboot the system would kill all their
//! processes at once, after the network is gone, without a stop signal and a grace period.

use std::ffi::OsStr;
use std::process::Stdio;
use std::time::Duration;

use swarm_worker_runtime::executor::RuntimeExecutor;
use tokio::process::Command;
use tokio::time::timeout;

use crate::sd_notify;

const SYSTEMCTL: &str = "systemctl";
/// Time within which the service manager normally responds.
const PATIENCE: Duration = Duration::from_secs(5);
/// Additional time on a host that is busy, as during a shutdown. After that, the system counts as not shutting down.
const BUSY_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval at which the service manager gets a request to wait longer, and the time requested.
const EXTEND_EVERY: Duration = Duration::from_secs(5);
const EXTEND_BY: Duration = Duration::from_secs(30);

/// Stops the containers if the system shuts down; otherwise they keep running.
pub(crate) async fn stop_containers(executor: &RuntimeExecutor) {
    if !is_machine_stopping().await {
        tracing::info!("swarmd stopped; containers keep running");
        return;
    }
    tracing::info!("system is shutting down: stopping all containers");
    with_more_time(executor.shutdown_all()).await;
}

/// Keeps the service manager waiting until `work` is done, which must have a time limit of its own.
pub(crate) async fn with_more_time(work: impl Future<Output = ()>) {
    tokio::pin!(work);
    loop {
        sd_notify::extend_stop(EXTEND_BY);
        if timeout(EXTEND_EVERY, &mut work).await.is_ok() {
            return;
        }
    }
}

/// True if the daemon ends because the whole system shuts down.
pub(crate) async fn is_machine_stopping() -> bool {
    is_system_stopping(OsStr::new(SYSTEMCTL), PATIENCE).await
}

/// True if the system shuts down according to `systemctl`. False without systemd, because there is no other way to find
/// out.
async fn is_system_stopping(systemctl: &OsStr, usual: Duration) -> bool {
    let mut ask = Command::new(systemctl);
    ask.arg("is-system-running").stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    let mut output = Box::pin(ask.output());
    let mut result = timeout(usual, &mut output).await;
    if result.is_err() {
        tracing::warn!("systemctl is slow to report whether the system is shutting down: waiting longer");
        sd_notify::extend_stop(EXTEND_BY);
        result = timeout(BUSY_TIMEOUT, &mut output).await;
    }
    match result {
        Ok(Ok(answer)) => answer.stdout.trim_ascii() == b"stopping",
        Ok(Err(_)) | Err(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[tokio::test]
    async fn only_a_system_that_goes_down_is_stopping() {
        let dir = tempfile::tempdir().unwrap();
        for (n, (state, code, expected)) in
            [("stopping", 1, true), ("running", 0, false), ("degraded", 1, false)].into_iter().enumerate()
        {
            let program = dir.path().join(format!("systemctl{n}"));
            let script = format!(
                "#!/bin/sh\nsleep 0.05\n[ \"$1\" = is-system-running ] && echo {state}\nexit {code}\n"
            );
            std::fs::write(&program, script).unwrap();
            std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
            assert_eq!(is_system_stopping(program.as_os_str(), PATIENCE).await, expected, "{state}");
            let late = is_system_stopping(program.as_os_str(), Duration::ZERO).await;
            assert_eq!(late, expected, "a late response counts too: {state}");
        }
        assert!(!is_system_stopping(OsStr::new("/no/such/systemctl"), PATIENCE).await);
    }
}
