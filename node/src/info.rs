//! Content of `swarmctl info`.

use std::sync::OnceLock;

use swarm_manager_server::backup::{UNSEEN_KEY, is_key_unseen};
use swarm_proto::refusal::NODE_REMOVED;
use swarm_proto::v1;
use swarm_types::node::NodeDescription;
use swarm_types::task::resources::NANO_CPU;
use swarm_types::time::Timestamp;
use swarm_worker_runtime::cgroup::Controllers;

use crate::member::{Machine, Member};

/// Returns the information about the machine.
pub(crate) fn of_machine(machine: &Machine, description: &NodeDescription) -> v1::InfoResponse {
    let uname = nix::sys::utsname::uname();
    let kernel = uname.map(|u| u.release().to_string_lossy().into_owned()).unwrap_or_default();
    let missing = &description.missing_controllers;
    let unlimited = |what: &String| format!("no {what} limit support on this machine");
    v1::InfoResponse {
        version: env!("CARGO_PKG_VERSION").into(),
        build: swarm_sys::build::get().into(),
        hostname: machine.hostname.clone(),
        os: description.platform.os.clone(),
        architecture: description.platform.architecture.clone(),
        kernel,
        cpus: description.capacity().nano_cpus / NANO_CPU,
        memory_bytes: description.capacity().memory_bytes,
        warnings: missing.iter().map(unlimited).collect(),
        cgroup_version: cgroup_version().into(),
        security_modules: machine.executor.security_modules(),
        state_dir: machine.state.path().display().to_string(),
        ..v1::InfoResponse::default()
    }
}

/// Returns the version of the control groups, which stays the same while the machine runs. Docker's clients cause this call
/// with most of theirs, and the list of mounts is long on a machine with many containers.
fn cgroup_version() -> &'static str {
    static VERSION: OnceLock<&str> = OnceLock::new();
    VERSION.get_or_init(|| Controllers::probe().map_or("", |controllers| controllers.version()))
}

/// Adds the information about the node's membership in its cluster.
pub(crate) fn of_active(info: &mut v1::InfoResponse, active: &Member, trouble: Option<&str>, now: Timestamp) {
    let own = active.identity.own();
    info.state = "active".into();
    info.node_id = active.record.node().to_string();
    info.cluster_id = active.record.cluster().to_string();
    info.node_addr = active.record.advertise_addr.rsplit_once(':').map_or("", |(ip, _)| ip).to_owned();
    info.managers = active.managers();
    info.cert_expires_at_ms = own.expires.0;
    info.clock_ms = now.0;
    let agent = active.agent.status();
    let agent = agent.borrow();
    info.root_cert_pem.clone_from(&agent.root_cert_pem);
    info.is_removed = agent.removed;
    if agent.removed {
        info.error = NODE_REMOVED.into();
    } else if own.expires < now {
        let why = active.not_renewed.as_deref().unwrap_or("no manager has responded yet");
        info.error = format!(
            "this node's certificate has expired, and has not been renewed yet (is the clock correct?): {why}"
        );
    } else if agent.session.is_none() {
        info.error = agent.error.clone().unwrap_or_default();
    }
    let Some(role) = &active.manager else {
        if let Some(why) = trouble {
            why.clone_into(&mut info.error);
        }
        return;
    };
    let status = role.manager.raft().status();
    let view = role.manager.state().view();
    info.is_manager = true;
    info.is_leader = status.is_leader();
    info.node_count = u64::try_from(view.nodes().count()).unwrap_or(u64::MAX);
    info.manager_count = u64::try_from(status.members.len()).unwrap_or(u64::MAX);
    let ids = status.members.iter().map(|m| (m.member.address.clone(), m.member.node_id.to_string()));
    info.manager_ids = ids.collect();
    info.level = Some(role.manager.state().describe_version());
    info.cluster = view.cluster().map(|c| (&c.spec).into());
    if view.cluster().is_some_and(|cluster| is_key_unseen(cluster, now)) {
        info.warnings.push(UNSEEN_KEY.into());
    }
    let quorum = status.quorum();
    if let Some(why) = &status.lost_log {
        let name = &info.hostname;
        info.error = format!(
            "this manager is not participating in Raft: {why} To recover it, run `swarmctl node demote \
             {name}`, then `swarmctl node promote {name}` on another manager"
        );
    } else if status.leader.is_none() && !agent.is_copy {
        info.warnings.push(format!(
            "the swarm has no leader: {quorum} (if the others are permanently lost: `swarmctl init --force-new-cluster`)"
        ));
    }
}
