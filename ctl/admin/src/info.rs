//! `swarmctl info`: shows the state of this node and its cluster.

use std::fmt::Write;
use std::time::Duration;

use serde_json::{Value, json};
use swarm_ctl_base::client::{Client, on_this_machine};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::template::Template;
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_proto::v1::{ClusterSpec, InfoRequest, InfoResponse};
use swarm_types::cluster::version::Version;
use swarm_types::time::Timestamp;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// json, or a Go template of fields such as {{.Swarm.LocalNodeState}}
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<String>,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    let info = on_this_machine(client.local().info(InfoRequest {}).await)?;
    match args.format.as_deref() {
        None | Some("") => output::text(&sheet(&info, system::now())),
        Some("json") => output::line(&object(&info).to_string()),
        Some(template) => output::line(&Template::parse(template)?.render(&object(&info), "info")?),
    }
    output::warnings(&info.warnings);
    Ok(())
}

/// Returns the balancers as `--trust-proxy` takes them.
fn rebalance(spec: &ClusterSpec) -> &'static str {
    if spec.auto_rebalance { "auto" } else { "off" }
}

fn trusted_proxies(spec: &swarm_proto::v1::ClusterSpec) -> String {
    let proxy = |net: &String| match spec.trusted_proxy_sends.get(net) {
        Some(sends) => format!("{net},sends={sends}"),
        None => net.clone(),
    };
    spec.trusted_proxies.iter().map(proxy).collect::<Vec<_>>().join("  ")
}

fn object(info: &InfoResponse) -> Value {
    let cluster = info.cluster.as_ref().map(|spec| {
        json!({
            "ID": info.cluster_id,
            "Spec": {
                "Orchestration": { "TaskHistoryRetentionLimit": spec.task_history_limit },
                "Raft": { "SnapshotInterval": spec.snapshot_interval, "KeepOldSnapshots": spec.max_snapshots },
                "Dispatcher": { "HeartbeatPeriod": spec.heartbeat_period_ms.saturating_mul(1_000_000) },
                "CAConfig": { "NodeCertExpiry": spec.cert_expiry_ms.saturating_mul(1_000_000) },
            },
            "DefaultAddrPool": spec.address_pools,
            "SubnetSize": spec.subnet_size,
            "DataPathPort": spec.data_path_port,
            "UserNamespaces": spec.user_namespaces.unwrap_or(false),
            "UserNamespacesRequired": spec.user_namespaces() && spec.user_namespaces_required(),
            "VolumePool": spec.volume_pool.unwrap_or(false),
            "PublishedPorts": published_ports(spec),
            "Adoption": spec.adoption.as_ref().map(|one| json!({"Stacks": one.stacks, "Ports": one.ports})),
            "NodeDownGrace": node_down_grace_ms(spec).saturating_mul(1_000_000),
            "RestartMaxDelay": spec.restart_max_delay_ms.saturating_mul(1_000_000),
            "Rebalance": rebalance(spec),
            "LogDriver": spec.log_driver.as_ref().map(|log| json!({"Name": log.name, "Options": log.options})),
            "TrustedProxies": spec.trusted_proxies,
            "TrustedProxySends": spec.trusted_proxy_sends,
        })
    });
    let manager = |addr: &String| json!({ "NodeID": info.manager_ids.get(addr).map_or("", String::as_str), "Addr": addr });
    let managers: Vec<Value> = info.managers.iter().map(manager).collect();
    // A node without a cluster has no certificate.
    let cert_ends = Timestamp(info.cert_expires_at_ms);
    let cert_ends = if cert_ends.is_zero() { String::new() } else { cert_ends.to_string() };
    json!({
        "Name": info.hostname, "ServerVersion": info.version, "OSType": info.os,
        "Architecture": info.architecture, "KernelVersion": info.kernel, "NCPU": info.cpus,
        "MemTotal": info.memory_bytes, "CgroupVersion": info.cgroup_version, "StateDir": info.state_dir,
        "Swarm": {
            "LocalNodeState": info.state, "Error": info.error, "NodeID": info.node_id,
            "NodeAddr": info.node_addr, "ControlAvailable": info.is_manager, "Leader": info.is_leader,
            "RemoteManagers": managers, "Nodes": info.node_count, "Managers": info.manager_count,
            "ClusterID": info.cluster_id, "CertExpiresAt": cert_ends,
            "Cluster": cluster, "FeatureLevel": info.level.as_ref().map(|level| level.level),
            "ClusterVersion": cluster_version(info).map(|version| version.to_string()),
        },
        "Warnings": info.warnings, "SecurityModules": info.security_modules,
    })
}

fn cluster_version(info: &InfoResponse) -> Option<Version> {
    info.level.as_ref().map(|level| Version(level.level).effective())
}

fn settings(cluster: &ClusterSpec, line: &mut dyn FnMut(&str, &dyn std::fmt::Display)) {
    let time = |ms| human::go_duration(Duration::from_millis(ms));
    line("Default Address Pool", &cluster.address_pools.join("  "));
    line("SubnetSize", &cluster.subnet_size);
    line("Data Path Port", &cluster.data_path_port);
    let on = if cluster.user_namespaces_required() { "require" } else { "on" };
    line("User Namespaces", &if cluster.user_namespaces() { on } else { "off" });
    line("Volume Pool", &if cluster.volume_pool == Some(true) { "on" } else { "off" });
    line("Published Ports", &published_ports(cluster));
    if let Some(adoption) = &cluster.adoption {
        line("Adopted Stacks", &adoption.stacks.join(", "));
        line("Adopted Ports", &adoption.ports.join(", "));
    }
    line("Task History Retention Limit", &cluster.task_history_limit);
    line("Snapshot Interval", &cluster.snapshot_interval);
    line("Old Snapshots Kept", &cluster.max_snapshots);
    line("Heartbeat Period", &time(cluster.heartbeat_period_ms));
    line("Node Down Grace", &time(node_down_grace_ms(cluster)));
    line("Restart Max Delay", &time(cluster.restart_max_delay_ms));
    line("Rebalance", &rebalance(cluster));
    if let Some(log) = &cluster.log_driver {
        let options = log.options.iter().map(|(key, value)| format!(" {key}={value}"));
        line("Default Log Driver", &format!("{}{}", log.name, String::from_iter(options)));
    }
    line("Certificate Expiry Duration", &time(cluster.cert_expiry_ms));
    line("Trusted Proxies", &trusted_proxies(cluster));
}

fn sheet(info: &InfoResponse, now: Timestamp) -> String {
    let mut out = String::new();
    let mut line = |depth: usize, key: &str, value: &dyn std::fmt::Display| {
        let value = value.to_string();
        if !value.is_empty() {
            writeln!(out, "{:depth$}{key}: {value}", "").expect("memory can be written to");
        }
    };
    line(0, "Server Version", &info.version);
    line(0, "Swarm", &info.state);
    if !info.error.is_empty() {
        line(1, "Error", &info.error);
    }
    if !info.node_id.is_empty() {
        line(1, "NodeID", &info.node_id);
        line(1, "Is Manager", &info.is_manager);
    }
    if info.is_manager {
        line(1, "Is Leader", &info.is_leader);
        line(1, "ClusterID", &info.cluster_id);
        line(1, "Managers", &info.manager_count);
        line(1, "Nodes", &info.node_count);
    }
    if let Some(version) = cluster_version(info) {
        line(1, "Cluster Version", &version);
    }
    if let Some(cluster) = &info.cluster {
        settings(cluster, &mut |key, value| line(1, key, value));
    }
    if info.cert_expires_at_ms > 0 {
        // Uses the node's clock, which decides when the certificate is renewed.
        let now = if info.clock_ms > 0 { Timestamp(info.clock_ms) } else { now };
        let ends = Timestamp(info.cert_expires_at_ms);
        match now > ends {
            true => {
                line(1, "This Node's Certificate Expired", &human::ago(ends, now));
            }
            false => line(1, "This Node's Certificate Expires In", &human::duration(ends.since(now))),
        }
    }
    line(1, "Node Address", &info.node_addr);
    if !info.managers.is_empty() {
        line(1, "Manager Addresses", &info.managers.join(" "));
    }
    line(0, "Name", &info.hostname);
    line(0, "Operating System", &info.os);
    line(0, "Architecture", &info.architecture);
    line(0, "Kernel Version", &info.kernel);
    line(0, "CPUs", &info.cpus);
    line(0, "Total Memory", &human::binary(info.memory_bytes));
    line(0, "Cgroup Version", &info.cgroup_version);
    line(0, "Security Modules", &info.security_modules.join(" "));
    line(0, "State Directory", &info.state_dir);
    out
}

/// Returns the value of `--published-ports`, which daemons of releases do not send.
fn published_ports(spec: &ClusterSpec) -> &str {
    if spec.published_ports.is_empty() { "open" } else { &spec.published_ports }
}

/// Returns 0 for managers without this setting, which replace tasks at once.
fn node_down_grace_ms(spec: &ClusterSpec) -> u64 {
    spec.node_down_grace_ms.unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn managers_show_the_cluster() {
        let info = InfoResponse {
            version: "0.1.0".into(),
            hostname: "m1".into(),
            state: "active".into(),
            node_id: "n1".into(),
            is_manager: true,
            cluster_id: "c1".into(),
            managers: vec!["10.0.0.1:2377".into()],
            manager_ids: [("10.0.0.1:2377".into(), "n1".into())].into(),
            node_count: 5,
            manager_count: 3,
            cluster: Some((&swarm_types::cluster::ClusterSpec::default()).into()),
            memory_bytes: 8 << 30,
            cert_expires_at_ms: 86_400_000 * 90,
            ..InfoResponse::default()
        };
        expect![[r#"
            Server Version: 0.1.0
            Swarm: active
             NodeID: n1
             Is Manager: true
             Is Leader: false
             ClusterID: c1
             Managers: 3
             Nodes: 5
             Default Address Pool: 10.0.0.0/8
             SubnetSize: 24
             Data Path Port: 4789
             User Namespaces: off
             Volume Pool: off
             Published Ports: strict
             Task History Retention Limit: 5
             Snapshot Interval: 10000
             Old Snapshots Kept: 0
             Heartbeat Period: 1s
             Node Down Grace: 5m0s
             Restart Max Delay: 0s
             Rebalance: off
             Certificate Expiry Duration: 2160h0m0s
             This Node's Certificate Expires In: 3 months
             Manager Addresses: 10.0.0.1:2377
            Name: m1
            CPUs: 0
            Total Memory: 8GiB
        "#]]
        .assert_eq(&sheet(&info, Timestamp(0)));
        let cluster = &object(&info)["Swarm"]["Cluster"];
        assert_eq!(cluster["Spec"]["Dispatcher"]["HeartbeatPeriod"], 1_000_000_000);
        assert_eq!(cluster["NodeDownGrace"], 300_000_000_000_u64);
        let managers = json!([{ "NodeID": "n1", "Addr": "10.0.0.1:2377" }]);
        assert_eq!(object(&info)["Swarm"]["RemoteManagers"], managers);
        assert_eq!(cluster["DefaultAddrPool"], json!(["10.0.0.0/8"]));
        assert_eq!(object(&info)["Swarm"]["CertExpiresAt"], "1970-04-01T00:00:00.000Z");
        assert_eq!(object(&InfoResponse::default())["Swarm"]["CertExpiresAt"], "", "there is none");
        assert_eq!((&cluster["SubnetSize"], &cluster["DataPathPort"]), (&json!(24), &json!(4789)));
        let mut info = info;
        info.cluster.as_mut().unwrap().trusted_proxies = vec!["192.0.2.7/32".into()];
        assert!(sheet(&info, Timestamp(0)).contains("\n Trusted Proxies: 192.0.2.7/32\n"));
    }

    #[test]
    fn a_certificate_ends_by_the_clock_of_its_node() {
        let days = |days: u64| 86_400_000 * days;
        let shown = |clock_ms| {
            let info = InfoResponse { cert_expires_at_ms: days(90), clock_ms, ..InfoResponse::default() };
            let sheet = sheet(&info, Timestamp(days(30)));
            sheet.lines().find(|line| line.contains("Certificate")).unwrap().trim().to_owned()
        };
        assert_eq!(shown(days(100)), "This Node's Certificate Expired: 10 days ago");
        assert_eq!(shown(days(80)), "This Node's Certificate Expires In: 10 days");
        assert_eq!(shown(0), "This Node's Certificate Expires In: 2 months", "an older daemon sends no time");
    }
}
