//! Store: the state of the cluster; changes only by [`Store::apply`].
//!
//! Reads:   all tables.
//! Writes:  all tables, and every object's meta.
//! Never:   applies a part of a transaction; panics on its content.
//! Start:   [`Store::apply`].

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::data::DataObject;
use swarm_types::domain::is_port_of_domains;
use swarm_types::id::ServiceId;
use swarm_types::meta::{Annotations, Meta};
use swarm_types::network::endpoint::Port;
use swarm_types::network::{Network, Subnet};
use swarm_types::service::Service;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;

use super::event::{Event, Object};
use super::refused::Refused;
use super::transaction::{Change, KeptVersions, Key, SpecSource, Transaction};
use super::view::View;

/// State of the cluster, as applied from the Raft log.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Store {
    view: View,
}

impl From<View> for Store {
    fn from(view: View) -> Store {
        Store { view }
    }
}

impl Store {
    /// Returns a view of all current objects. Cheap.
    pub fn view(&self) -> View {
        self.view.clone()
    }

    /// Applies a whole transaction. `version` is the index of its log entry, and must be greater than all before.
    /// Returns the changes as events, in order.
    ///
    /// # Errors
    /// Returns [`Refused`] if the transaction cannot be applied; the store is unchanged then.
    pub fn apply(&mut self, version: u64, transaction: &Transaction) -> Result<Vec<Event>, Refused> {
        self.apply_owned(version, transaction.clone())
    }

    /// Does the same as [`Store::apply`], but copies only objects that are shared.
    ///
    /// # Errors
    /// Returns [`Refused`] if the transaction cannot be applied; the store is unchanged then.
    pub fn apply_owned(&mut self, version: u64, transaction: Transaction) -> Result<Vec<Event>, Refused> {
        let Transaction { at, requires, changes } = transaction;
        let current = self.view.version();
        if version <= current {
            return Err(Refused::OldVersion { given: version, current });
        }
        for (key, required) in requires {
            let found = self.view.version_of(&key);
            if found != required {
                return Err(Refused::Stale { key, required, found });
            }
        }
        // Changes are made in place, except in parts that a reader's view shares, and undone if one is refused.
        let rest = self.view.without_tasks();
        let mut events = Vec::with_capacity(changes.len());
        for change in changes {
            match apply_change(&mut self.view, version, at, change) {
                Ok(event) => events.push(event),
                Err(refused) => {
                    let writes = events.iter().map(|event| (event.key(), event.before().cloned()));
                    self.view.undo(rest, writes);
                    return Err(refused);
                }
            }
        }
        super::handover::merge_events(&mut events);
        self.view.version = version;
        self.view.newest_time = self.view.newest_time.max(at);
        Ok(events)
    }

    /// Creates a store from the objects of a snapshot, each with its meta. Equal specs of a service's tasks share
    /// memory.
    pub fn restore(version: u64, newest_time: Timestamp, objects: impl IntoIterator<Item = Object>) -> Store {
        let mut view = View::default();
        (view.version, view.newest_time) = (version, newest_time);
        let mut shared = Shared::default();
        for object in objects {
            view.put(match object {
                Object::Task(task) => Object::Task(shared.task(task)),
                Object::Service(service) => {
                    shared.service(&service);
                    Object::Service(service)
                }
                other @ (Object::Cluster(_)
                | Object::Node(_)
                | Object::Network(_)
                | Object::Data(_)
                | Object::Volume(_)
                | Object::Stack(_)) => other,
            });
        }
        Store { view }
    }
}

fn apply_change(view: &mut View, version: u64, at: Timestamp, change: Change) -> Result<Event, Refused> {
    let key = change.key();
    let source = if let Change::PutTask(_, source) = change { source } else { SpecSource::Inline };
    let kept = if let Change::PutService(_, kept) = change { kept } else { KeptVersions(0) };
    let old = view.get(&key);
    let Some(mut object) = change.into_object() else {
        match &old {
            Some(Object::Network(network)) => unused(view, network)?,
            Some(Object::Data(data)) => unused_data(view, data)?,
            Some(Object::Volume(volume)) => unused_volume(view, volume)?,
            Some(
                Object::Cluster(_)
                | Object::Node(_)
                | Object::Service(_)
                | Object::Task(_)
                | Object::Stack(_),
            )
            | None => {}
        }
        view.delete(&key);
        return old.map(Event::Deleted).ok_or(Refused::Missing(key));
    };
    let created_at = old.as_ref().map_or(at, |old| old.meta().created_at);
    object.set_meta(Meta { version, created_at, updated_at: at });
    object.date_spec(old.as_ref());
    let object = match object {
        Object::Task(task) => Object::Task(with_spec(view, task, source)?),
        Object::Service(service) => Object::Service(named_once(view, with_versions(view, service, kept))?),
        Object::Network(network) => Object::Network(network_named_once(view, network)?),
        Object::Data(data) => Object::Data(data_named_once(view, data)?),
        Object::Volume(volume) => Object::Volume(volume_named_once(view, volume)?),
        object @ (Object::Cluster(_) | Object::Node(_) | Object::Stack(_)) => object,
    };
    view.put(object.clone());
    Ok(match old {
        Some(old) => Event::Updated { old, new: object },
        None => Event::Created(object),
    })
}

fn named_once(view: &View, service: Arc<Service>) -> Result<Arc<Service>, Refused> {
    let name = &service.spec.annotations.name;
    match view.service_by_name(name) {
        Some(other) if other.id != service.id => Err(Refused::NameTaken(name.clone())),
        _ => open_once(view, &service).map(|()| service),
    }
}

/// Checks that no other service has a domain of this one, or publishes a new port of it: two services changed at the
/// same moment did not see each other. Nodes serve domains on two ports, which count as ports of all services with
/// domains. Ports that the service already had are not checked.
fn open_once(view: &View, service: &Service) -> Result<(), Refused> {
    let mut domains = service.spec.domains.iter();
    if let Some(domain) = domains.find(|domain| view.other_with_domain(&service.id, domain).is_some()) {
        return Err(Refused::DomainTaken(domain.name.clone()));
    }
    if let Some((name, _)) = crate::store::web_interface::shared_name(view, &service.id, &service.spec) {
        return Err(Refused::DomainTaken(name.to_owned()));
    }
    let before = view.service(&service.id);
    let known = before.map_or(&[][..], |before| &before.spec.endpoint.ports);
    let ports = service.spec.endpoint.ports.iter();
    let new: Vec<&Port> = ports.filter(|port| port.published != 0 && !known.contains(port)).collect();
    let needs_ports = has_domains(service) && !before.is_some_and(|before| has_domains(before));
    if new.is_empty() && !needs_ports {
        return Ok(());
    }
    for other in view.services().filter(|other| other.id != service.id) {
        let theirs = || other.spec.endpoint.ports.iter().chain(&other.endpoint.ports);
        let excludes = |port: &&Port| {
            new.iter().any(|new| new.excludes(port)) || (needs_ports && is_port_of_domains(port))
        };
        let of_domains = || new.iter().copied().find(|new| has_domains(other) && is_port_of_domains(new));
        if let Some(port) = theirs().find(excludes).or_else(of_domains) {
            let service = other.spec.annotations.name.clone();
            return Err(Refused::PortTaken { port: port.published, service });
        }
    }
    Ok(())
}

/// True if nodes serve domains of the service on ports that other services cannot have. Those from labels give way.
fn has_domains(service: &Service) -> bool {
    service.spec.domains.iter().any(|domain| !domain.is_from_label)
}

fn network_named_once(view: &View, network: Arc<Network>) -> Result<Arc<Network>, Refused> {
    let name = &network.spec.annotations.name;
    match view.network_by_name(name) {
        Some(other) if other.id != network.id => Err(Refused::NetworkNameTaken(name.clone())),
        // The unique properties of a network never change after its creation.
        _ if view.network(&network.id).is_some() => Ok(network),
        _ => match view.networks().find(|other| in_the_way(&network, other)) {
            Some(other) => Err(Refused::NetworkInTheWay(other.spec.annotations.name.clone())),
            None => Ok(network),
        },
    }
}

/// True if two networks exclude each other: those created at the same moment did not see each other.
fn in_the_way(network: &Network, other: &Network) -> bool {
    let overlap = |a: &Subnet, b: &Subnet| a.net.contains(&b.net) || b.net.contains(&a.net);
    !network.spec.may_overlap(&other.spec)
        && network.subnets.iter().any(|a| other.subnets.iter().any(|b| overlap(a, b)))
        || (network.vni != 0 && network.vni == other.vni)
        || (network.spec.ingress && other.spec.ingress)
}

/// Checks that no service uses the network: one may have been attached while the deletion was in flight.
fn unused(view: &View, network: &Network) -> Result<(), Refused> {
    let on = |s: &&Arc<Service>| s.spec.task.networks.iter().any(|a| a.network == network.id);
    match view.services().find(on) {
        None => Ok(()),
        Some(service) => Err(Refused::NetworkInUse {
            network: network.spec.annotations.name.clone(),
            service: service.spec.annotations.name.clone(),
        }),
    }
}

fn data_named_once(view: &View, data: Arc<DataObject>) -> Result<Arc<DataObject>, Refused> {
    let name = &data.spec.annotations.name;
    let other = view.data_by_name(data.kind, name).filter(|other| other.id != data.id);
    match other.filter(|_| !data.is_superseded) {
        Some(_) => Err(Refused::ObjectNameTaken { kind: data.kind.as_str(), name: name.clone() }),
        None => Ok(data),
    }
}

fn volume_named_once(view: &View, volume: Arc<Volume>) -> Result<Arc<Volume>, Refused> {
    let name = &volume.spec.annotations.name;
    match view.volume_by_name(name).filter(|other| other.id != volume.id) {
        Some(_) => Err(Refused::ObjectNameTaken { kind: "volume", name: name.clone() }),
        None => Ok(volume),
    }
}

/// Does the same as [`unused`] for a secret or config.
fn unused_data(view: &View, data: &DataObject) -> Result<(), Refused> {
    in_use(
        data.kind.as_str(),
        &data.spec.annotations.name,
        view.services().find(|s| s.spec.uses_data(&data.id)),
    )
}

/// Does the same as [`unused`] for a volume.
fn unused_volume(view: &View, volume: &Volume) -> Result<(), Refused> {
    let name = &volume.spec.annotations.name;
    in_use("volume", name, view.services().find(|s| s.spec.uses_volume(&s.id, name)))
}

fn in_use(kind: &'static str, name: &str, service: Option<&Arc<Service>>) -> Result<(), Refused> {
    match service {
        None => Ok(()),
        Some(service) => {
            let service = service.spec.annotations.name.clone();
            Err(Refused::ObjectInUse { kind, name: name.to_owned(), service })
        }
    }
}

/// Gives a service the omitted versions. A manager lacks some if a former release has written its snapshot: that refuses
/// nothing, because all managers must come to the same result.
fn with_versions(view: &View, mut service: Arc<Service>, KeptVersions(kept): KeptVersions) -> Arc<Service> {
    if let Some(old) = view.service(&service.id).filter(|_| kept > 0) {
        let mut versions = old.versions[old.versions.len().saturating_sub(kept)..].to_vec();
        versions.extend(service.versions.iter().cloned());
        Arc::make_mut(&mut service).versions = versions;
    }
    service
}

/// Gives a task the omitted spec and annotations, shared with the object in the store.
fn with_spec(view: &View, mut task: Arc<Task>, source: SpecSource) -> Result<Arc<Task>, Refused> {
    let refused = Refused::NoSpec(Key::Task(task.id));
    let (spec, annotations) = match source {
        SpecSource::Inline => return Ok(task),
        SpecSource::Unchanged => {
            let old = view.task(&task.id).ok_or(refused)?;
            (old.spec.clone(), old.service_annotations.clone())
        }
        SpecSource::OfService => {
            let service = view.service(&task.service).filter(|s| s.spec_version == task.spec_version);
            let service = service.ok_or_else(|| refused.clone())?;
            (service.spec.task.clone(), view.service_annotations(&service.id).ok_or(refused)?.clone())
        }
    };
    let changed = Arc::make_mut(&mut task);
    changed.spec = spec;
    changed.service_annotations = annotations;
    Ok(task)
}

/// Specs found so far while restoring: the last one of each version of a service.
#[derive(Default)]
struct Shared(BTreeMap<(ServiceId, u64), (Arc<TaskSpec>, Arc<Annotations>)>);

impl Shared {
    fn service(&mut self, service: &Service) {
        let annotations = Arc::new(service.spec.annotations.clone());
        self.0.insert((service.id, service.spec_version), (service.spec.task.clone(), annotations));
    }
    fn task(&mut self, mut task: Arc<Task>) -> Arc<Task> {
        let mine = (task.spec.clone(), task.service_annotations.clone());
        let known = self.0.entry((task.service, task.spec_version)).or_insert(mine);
        if known.0 != task.spec {
            known.0 = task.spec.clone();
        }
        if known.1 != task.service_annotations {
            known.1 = task.service_annotations.clone();
        }
        if !Arc::ptr_eq(&known.0, &task.spec) || !Arc::ptr_eq(&known.1, &task.service_annotations) {
            let task = Arc::make_mut(&mut task);
            (task.spec, task.service_annotations) = known.clone();
        }
        task
    }
}
