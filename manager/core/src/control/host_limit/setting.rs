//! Settings with which a container reaches its host, or something that has host access.
//!
//! Reads:   the given spec, and the volumes and secrets that it refers to.
//! Writes:  nothing.
//! Never:   has a list of its own for what the [allow list](crate::control::stack_limit) of stack-limited users decides.
//! Start:   [`of_host`], [`forbidden`].

use std::collections::BTreeMap;

use swarm_types::container::{ContainerNetwork, Mount, MountKind};
use swarm_types::data::DataKind;
use swarm_types::defaults::VIEWER_SOCKET;
use swarm_types::meta::Labels;
use swarm_types::standalone::isolation::{Ipc, Isolation};
use swarm_types::task::TaskSpec;

use super::protected::{Object, Protected, may_be_same, named_volumes};
use crate::control::stack_limit::allow_list;
use crate::control::{registry_login, resolve};
use crate::domain::certificate;
use crate::store::View;

/// Values of the volume option `type` whose `device` is no path of the host.
const DETACHED: [&str; 6] = ["ceph", "cifs", "nfs", "nfs4", "smb3", "tmpfs"];
/// Labels of the secrets that managers use for the whole cluster.
const CLUSTER_LABELS: [&str; 3] =
    [certificate::LABEL, registry_login::LABEL, registry_login::REPOSITORY_LABEL];

/// Returns a setting that gives a container access to its host. The socket for viewers gives none.
pub(super) fn of_host(view: &View, task: &TaskSpec) -> Option<String> {
    let is_viewer_socket = |mount: &&Mount| mount.source == VIEWER_SOCKET;
    let mut mounts = task.container.mounts.iter().filter(|mount| !is_viewer_socket(mount));
    allow_list::of_host(&task.container)
        .or_else(|| isolation(&task.standalone.isolation))
        .or_else(|| mounts.find_map(|one| mount(view, one)))
}

fn isolation(isolation: &Isolation) -> Option<String> {
    let Isolation {
        // `forbidden` checks the other container.
        pid_of: _,
        ipc: _,
        host_uts,
        host_cgroups,
        device_rules,
        // An admin has described these devices for containers.
        cdi_devices: _,
        masked_paths,
        read_only_paths,
        seccomp_profile,
        cgroup_parent,
    } = isolation;
    allow_list::first([
        (*host_uts || *host_cgroups, "a host namespace"),
        (!device_rules.is_empty(), "host devices"),
        (
            masked_paths.is_some() || read_only_paths.is_some() || !seccomp_profile.is_empty(),
            "its own security options",
        ),
        (!cgroup_parent.is_empty(), "a cgroup parent"),
    ])
}

fn mount(view: &View, Mount { kind, source, .. }: &Mount) -> Option<String> {
    let volume = match kind {
        MountKind::Bind { .. } => return Some(format!("the host path {source}")),
        MountKind::Tmpfs { .. } => return None,
        MountKind::Volume(volume) => volume,
    };
    let name = source.replace(' ', "");
    let mut defined = view.volumes().filter(|known| may_be_same(&name, &known.spec.annotations.name));
    let is_of_host = is_host_path(&volume.options) || defined.any(|known| is_host_path(&known.spec.options));
    is_of_host.then(|| format!("the volume {source}, which is a path or disk of the host"))
}

/// True if the options of a volume make it a directory or a device of the host.
pub fn is_host_path(options: &BTreeMap<String, String>) -> bool {
    let is_bind =
        options.get("o").is_some_and(|flags| flags.split(',').any(|flag| flag.trim().ends_with("bind")));
    let is_detached = options.get("type").is_some_and(|kind| DETACHED.contains(&kind.as_str()));
    options.contains_key("device") && (is_bind || !is_detached)
}

/// True for a secret with registry credentials, or with the key of a domain.
pub(super) fn is_of_cluster(labels: &Labels) -> bool {
    CLUSTER_LABELS.iter().any(|label| labels.contains_key(*label))
}

/// Returns a setting that an operator without host access may not have. `name`: that of the service or container.
pub fn forbidden(view: &View, protected: &Protected, name: &str, task: &TaskSpec) -> Option<String> {
    let container = &task.container;
    let bind = container.mounts.iter().find(|one| matches!(one.kind, MountKind::Bind { .. }));
    let mut secrets = container.data.iter().filter_map(|one| view.data_object(&one.id));
    let of_cluster = secrets.find(|one| is_of_cluster(&one.spec.annotations.labels));
    of_host(view, task)
        .or_else(|| mount(view, bind?))
        .or_else(|| container.mounts.iter().find_map(|one| undefined_options(view, one)))
        .or_else(|| {
            of_cluster
                .map(|one| format!("the secret {}, which belongs to the cluster", one.spec.annotations.name))
        })
        .or_else(|| {
            named_volumes(&container.mounts, name)
                .find_map(|volume| protected.refusal(Object::Volume(&volume)))
        })
        .or_else(|| used(view, task).find_map(|object| protected.refusal(object)))
}

/// Only admins give volumes options.
fn undefined_options(view: &View, mount: &Mount) -> Option<String> {
    let MountKind::Volume(volume) = &mount.kind else { return None };
    let is_defined =
        view.volume_by_name(&mount.source).is_some_and(|known| known.spec.options == volume.options);
    (!volume.options.is_empty() && !is_defined).then(|| format!("options for the volume {}", mount.source))
}

/// Returns the secrets, networks and other containers that a container uses. Configs are no secret.
fn used<'a>(view: &'a View, task: &'a TaskSpec) -> impl Iterator<Item = Object<'a>> {
    let secrets = task.container.data.iter().filter(|one| one.kind == DataKind::Secret);
    let networks = task
        .networks
        .iter()
        .map(|one| resolve::network(view, one.network.as_str()).map_or(one.network, |it| it.id));
    let joined = joined(task)
        .map(|id| view.task(&id).map_or(Object::Container(id), |task| Object::Service(task.service)));
    secrets.map(|one| Object::Data(one.kind, &one.name)).chain(networks.map(Object::Network)).chain(joined)
}

/// Returns the containers whose namespaces a container shares.
pub fn joined(task: &TaskSpec) -> impl Iterator<Item = swarm_types::id::TaskId> {
    let network = match task.container.network {
        ContainerNetwork::Container(id) => Some(id),
        ContainerNetwork::Loopback | ContainerNetwork::Bridge | ContainerNetwork::Host => None,
    };
    let ipc = match task.standalone.isolation.ipc {
        Ipc::Container(id) => Some(id),
        Ipc::Private | Ipc::Shareable | Ipc::None => None,
    };
    [network, ipc, task.standalone.isolation.pid_of].into_iter().flatten()
}
