//! Protected: the services and containers with host access, and the objects with which a user could take one of them over.
//!
//! Reads:   services, their tasks, and the volumes that they mount; the containers that the caller adds.
//! Writes:  nothing.
//! Never:   protects the ingress network or a node's default bridge, which all share.
//! Start:   [`Protected::of`], [`Protected::refusal`].

use std::collections::BTreeMap;

use swarm_types::container::{Mount, MountKind};
use swarm_types::data::DataKind;
use swarm_types::id::{NetworkId, ServiceId, TaskId};
use swarm_types::image::name::is_same;
use swarm_types::network::node_network::bridge;
use swarm_types::service::{Service, ServiceSpec, UpdateState};
use swarm_types::task::TaskSpec;

use super::setting;
use crate::control::resolve;
use crate::store::View;

/// An object that a user wants to change or use.
#[derive(Debug, Clone, Copy)]
pub enum Object<'a> {
    Service(ServiceId),
    /// A standalone container.
    Container(TaskId),
    Image(&'a str),
    Data(DataKind, &'a str),
    /// The name of a volume, which may be a template.
    Volume(&'a str),
    Network(NetworkId),
}

/// The protected objects, each with the service or container that it belongs to, such as `service agent`.
#[derive(Debug, Default)]
pub struct Protected {
    services: BTreeMap<ServiceId, String>,
    containers: BTreeMap<TaskId, String>,
    images: BTreeMap<String, String>,
    data: BTreeMap<(DataKind, String), String>,
    volumes: BTreeMap<String, String>,
    networks: BTreeMap<NetworkId, (String, String)>,
}

impl Protected {
    /// Returns the protected objects of a cluster.
    pub fn of(view: &View) -> Protected {
        let mut all = Protected::default();
        for service in view.services() {
            if specs(service).all(|spec| setting::of_host(view, &spec.task).is_none()) {
                continue;
            }
            let name = &service.spec.annotations.name;
            let owner = format!("service {name}");
            for spec in specs(service) {
                all.add(view, name, &spec.task, &owner);
                let certificates =
                    spec.certificates.values().map(|secret| (DataKind::Secret, secret.clone()));
                all.data.extend(certificates.map(|key| (key, owner.clone())));
            }
            all.services.insert(service.id, owner);
        }
        for task in view.tasks() {
            if let Some(owner) = all.services.get(&task.service) {
                all.volumes.insert(anonymous_volumes(task.id), owner.clone());
            }
        }
        all
    }

    /// Adds a standalone container, if it has host access.
    pub fn add_container(&mut self, view: &View, id: TaskId, name: &str, task: &TaskSpec) {
        if setting::of_host(view, task).is_some() {
            let owner = format!("container {name}");
            self.add(view, name, task, &owner);
            self.volumes.insert(anonymous_volumes(id), owner.clone());
            self.containers.insert(id, owner);
        }
    }

    fn add(&mut self, view: &View, name: &str, task: &TaskSpec, owner: &str) {
        let container = &task.container;
        self.images.insert(container.image.clone(), owner.to_owned());
        self.data.extend(container.data.iter().map(|one| ((one.kind, one.name.clone()), owner.to_owned())));
        self.volumes.extend(named_volumes(&container.mounts, name).map(|volume| (volume, owner.to_owned())));
        for id in task.networks.iter().map(|one| one.network).filter(|id| *id != bridge()) {
            match resolve::network(view, id.as_str()) {
                Ok(network) if network.spec.ingress => None,
                Ok(network) => self
                    .networks
                    .insert(network.id, (network.spec.annotations.name.clone(), owner.to_owned())),
                Err(_) => self.networks.insert(id, (id.to_string(), owner.to_owned())),
            };
        }
    }

    /// Returns the names of the protected images.
    pub fn images(&self) -> impl Iterator<Item = &String> {
        self.images.keys()
    }

    /// Returns the object with the reason, if it is protected: `the volume data, which belongs to service agent with host access`.
    pub fn refusal(&self, object: Object<'_>) -> Option<String> {
        let itself = |owner: &String| format!("{owner}, which has host access");
        let (what, owner) = match object {
            Object::Service(id) => return self.services.get(&id).map(itself),
            Object::Container(id) => return self.containers.get(&id).map(itself),
            Object::Image(name) => {
                (format!("image {name}"), self.images.iter().find(|(own, _)| is_same(own, name))?.1)
            }
            Object::Data(kind, name) => {
                (format!("{} {name}", kind.as_str()), self.data.get(&(kind, name.to_owned()))?)
            }
            Object::Volume(name) => {
                (format!("volume {name}"), self.volumes.iter().find(|(own, _)| may_be_same(own, name))?.1)
            }
            Object::Network(id) => {
                self.networks.get(&id).map(|(name, owner)| (format!("network {name}"), owner))?
            }
        };
        Some(format!("the {what}, which belongs to {owner} with host access"))
    }
}

/// Returns the specs whose tasks run, or may run without another command.
fn specs(service: &Service) -> impl Iterator<Item = &ServiceSpec> {
    let is_settled = service.update_status().is_none_or(|status| match status.state {
        UpdateState::Completed | UpdateState::RollbackCompleted => true,
        UpdateState::Updating
        | UpdateState::Paused
        | UpdateState::RollbackStarted
        | UpdateState::RollbackPaused => false,
    });
    let previous = service.previous_spec().filter(|_| !is_settled);
    [&service.spec, service.newest_spec()].into_iter().chain(previous)
}

/// Returns the names of the volumes that a service mounts. They may still be templates.
pub(super) fn named_volumes<'a>(mounts: &'a [Mount], service: &'a str) -> impl Iterator<Item = String> {
    let volumes =
        mounts.iter().filter(|mount| matches!(mount.kind, MountKind::Volume(_)) && !mount.source.is_empty());
    volumes.map(move |mount| mount.source.replace(' ', "").replace("{{.Service.Name}}", service))
}

/// Returns a template for the names of a container's anonymous volumes.
fn anonymous_volumes(task: TaskId) -> String {
    format!("{task}-{{{{")
}

/// True if two names can stand for the same volume. A template stands for all names that begin as it does.
pub(super) fn may_be_same(one: &str, other: &str) -> bool {
    let covers = |template: &str, name: &str| {
        template.split_once("{{").is_some_and(|(fixed, _)| name.starts_with(fixed))
    };
    one == other || covers(one, other) || covers(other, one)
}
