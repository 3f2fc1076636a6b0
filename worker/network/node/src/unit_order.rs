//! Finds a WireGuard VPN that systemd may stop before the daemon has handed over its tasks.

use std::net::IpAddr;
use std::process::Stdio;
use std::time::Duration;

use swarm_types::network::set::NetworkProblem;
use tokio::process::Command;

const OWN_UNIT: &str = "swarmd.service";
const PATIENCE: Duration = Duration::from_secs(2);

/// Returns the problem if the address for other nodes is on a device of wg-quick, and the daemon is not ordered after its unit.
pub(crate) async fn problem(own: Option<IpAddr>) -> Option<NetworkProblem> {
    // systemd sets it for services.
    std::env::var_os("INVOCATION_ID")?;
    let device = crate::facts::device_with(own?)?;
    let uevent = std::fs::read_to_string(format!("/sys/class/net/{device}/uevent")).ok()?;
    uevent.contains("DEVTYPE=wireguard").then_some(())?;
    let unit = format!("wg-quick@{device}.service");
    let mut show = Command::new("systemctl");
    show.args(["show", "--property=ActiveState,After", OWN_UNIT, &unit])
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = tokio::time::timeout(PATIENCE, show.output()).await.ok()?.ok()?;
    is_unordered(&String::from_utf8_lossy(&output.stdout), &unit).then(|| NetworkProblem {
        subject: "systemd".into(),
        text: format!(
            "{unit} can stop before swarmd at a shutdown, so that tasks and standby copies are not handed over: run \
             `systemctl edit swarmd`, and add `After={unit}` under `[Unit]`"
        ), target: None })
}

/// True if both units are active, and the first is not ordered after the second. `shown`: their properties.
fn is_unordered(shown: &str, unit: &str) -> bool {
    let Some((own, other)) = shown.split_once("\n\n") else { return false };
    let is_active = |properties: &str| properties.lines().any(|line| line == "ActiveState=active");
    is_active(own) && is_active(other) && !own.split(['=', ' ', '\n']).any(|word| word == unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_active_unit_needs_an_order() {
        let found = |after: &str, state: &str| {
            let shown =
                format!("After={after}\nActiveState=active\n\nAfter=basic.target\nActiveState={state}\n");
            is_unordered(&shown, "wg-quick@wg0.service")
        };
        assert!(found("basic.target wg-quick@wg1.service", "active"));
        assert!(!found("wg-quick@wg0.service basic.target", "active"));
        assert!(!found("basic.target", "inactive"));
    }
}
