//! Alerts as results of `swarmctl check`, each with its remedy.

use swarm_types::alert::{Alert, AlertKey, AlertKind, Trouble};

use super::{Cluster, Finding, wrong};

/// Remedy for a service whose tasks are in trouble.
fn tasks(name: &str) -> String {
    format!("swarmctl why {name} shows the reasons")
}

/// Returns the alerts whose causes the other checks do not find, such as services without enough tasks, and the receivers that do not
/// get their messages.
pub(super) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let Ok(alerts) = &cluster.alerts else { return Vec::new() };
    let found = alerts.all.iter().filter_map(|(key, alert)| {
        let name = &alert.name;
        let remedy = match key.kind {
            AlertKind::TasksMissing
            | AlertKind::TasksRestart
            | AlertKind::OutOfMemory
            | AlertKind::Unhealthy
            | AlertKind::WaitsForData
            | AlertKind::UpdateFailed => tasks(name),
            AlertKind::ServerErrors => format!("swarmctl service logs --http {name} shows the requests"),
            AlertKind::DiskFull | AlertKind::DiskFullSoon | AlertKind::FewFilesLeft => {
                format!("swarmctl system df --node {name} shows disk usage")
            }
            AlertKind::DuplicateNode => "on the copy: swarmctl leave --force, then join again".to_owned(),
            AlertKind::MemoryLow => "swarmctl stats shows resource usage".to_owned(),
            AlertKind::HeartbeatsLate => "swarmctl stats shows the load; check the network to the leader".to_owned(),
            AlertKind::RaftDiskSlow => format!("move other disk load off {name}, or give its state directory an SSD"),
            AlertKind::ClockDiffers => "timedatectl set-ntp true".to_owned(),
            AlertKind::BackupLate => format!("swarmctl volume inspect {name} shows its backups"),
            AlertKind::RunFailed | AlertKind::RunLate | AlertKind::RunsSkipped => {
                format!("swarmctl schedule ls {name} shows its runs")
            }
            AlertKind::VolumePool => format!("swarmd --check-host on {name} shows what the pool needs"),
            AlertKind::StandbyLate | AlertKind::Failover => {
                format!("swarmctl volume inspect --pretty {name} shows its copies")
            }
            AlertKind::NoBackupTarget => "swarmctl backup target set".to_owned(),
            AlertKind::AdminCertificateEnds => format!("swarmctl admin-cert {name}"),
            AlertKind::ControlLoopFailed => {
                format!("journalctl -u swarmd on {name} shows the panic, which is a bug; undo the change that caused it")
            }
            AlertKind::QuorumAtRisk
            | AlertKind::QuorumLost
            | AlertKind::DiskErrors
            | AlertKind::DiskPressure
            | AlertKind::ManagerAway
            | AlertKind::NodeDown
            | AlertKind::DaemonSilent
            | AlertKind::NetworkProblem
            | AlertKind::LogCollector
            | AlertKind::FloatingAddress
            | AlertKind::ClusterBackup
            | AlertKind::CertificateEnds => return None,
        };
        Some(wrong("alerts", "", text(alert), remedy))
    });
    found.chain(alerts.troubles.iter().map(|(name, trouble)| of_receiver(name, trouble))).collect()
}

fn text(alert: &Alert) -> String {
    let object = if alert.name.is_empty() { String::new() } else { format!("{}: ", alert.name) };
    format!("{object}{}", alert.text)
}

/// Describes a receiver that does not get its messages.
pub(crate) fn of_trouble(name: &str, trouble: &Trouble) -> String {
    let text = &trouble.text;
    match trouble.refused {
        0 => format!("receiver {name} is not accepting notifications; delivery is being retried: {text}"),
        1 => format!("receiver {name} rejected a notification: {text}"),
        count => format!("receiver {name} rejected {count} notifications, most recently: {text}"),
    }
}

fn of_receiver(name: &str, trouble: &Trouble) -> Finding {
    let remedy = format!("swarmctl alert test {name}; a successful test clears this finding");
    wrong("alerts", "", of_trouble(name, trouble), remedy)
}

/// Returns the alerts about certificates of domains.
pub(super) fn certificates(cluster: &Cluster) -> Vec<Finding> {
    // A node has an id beside its name.
    let is_of_domain =
        |key: &AlertKey, alert: &Alert| key.kind == AlertKind::CertificateEnds && key.subject == alert.name;
    let alerts = cluster.alerts.iter().flat_map(|alerts| &alerts.all);
    let found = alerts.filter(|(key, alert)| is_of_domain(key, alert));
    let finding = |alert: &Alert| {
        wrong("certificates", "", text(alert), format!("swarmctl domain check {}", alert.name))
    };
    found.map(|(_, alert)| finding(alert)).collect()
}

/// Returns the alerts about the backups of the cluster itself.
pub(super) fn backups(cluster: &Cluster) -> Vec<Finding> {
    let alerts = cluster.alerts.iter().flat_map(|alerts| &alerts.all);
    let found = alerts.filter(|(key, _)| key.kind == AlertKind::ClusterBackup);
    let remedy =
        "swarmctl backup ls lists the existing backups; swarmctl backup target set changes the target";
    found.map(|(_, alert)| wrong("backups", "", text(alert), remedy)).collect()
}
