//! Apply: several commands as one transaction, so that a stack is deployed completely or not at all.
//!
//! Reads:   the same as its commands.
//! Writes:  the same as its commands.
//! Never:   applies only some of them.
//! Start:   [`apply`].

mod handover;

use std::collections::BTreeMap;
use std::sync::Arc;

use std::collections::BTreeSet;

use swarm_types::data::{Content, DataKind, DataSpec};
use swarm_types::id::{IdSource, NetworkId, Seed, ServiceId};
use swarm_types::meta::Labels;
use swarm_types::network::NetworkSpec;
use swarm_types::service::releases::ReleaseId;
use swarm_types::service::{LoginRoute, Service, ServiceSpec};
use swarm_types::volume::VolumeSpec;

use super::{Denied, data, in_sequence, network, resolve, service};
use crate::allocator::demand;
use crate::context::Context;
use crate::service::consequence::with_consequences;
use crate::service::gate;
use crate::service::{change, dependency, pre_deploy, rotation};
use crate::store::Draft;
use crate::volume;

/// One command.
#[derive(Debug, Clone)]
pub enum Command {
    CreateNetwork(NetworkSpec),
    CreateVolume(VolumeSpec),
    CreateData(DataKind, DataSpec),
    UpdateData {
        kind: DataKind,
        name: String,
        /// None to keep the current content.
        content: Option<Content>,
        put_labels: Labels,
        remove_labels: Vec<String>,
    },
    CreateService(NamedNetworks),
    UpdateService {
        id: ServiceId,
        version: u64,
        spec: NamedNetworks,
    },
    RollBackService {
        id: ServiceId,
        version: u64,
        to: service::To,
    },
    RemoveService(String),
    RemoveData(DataKind, String),
    RemoveNetwork(String),
}

/// Spec with networks by name, because they may be created in the same transaction and have no ids yet.
#[derive(Debug, Clone)]
pub struct NamedNetworks {
    /// The spec.
    pub spec: ServiceSpec,
    /// Names or ids of the networks, in the order of the spec.
    pub networks: Vec<String>,
    /// For a service that is restored: those that it had. An existing service also keeps its own.
    pub safeguards: Safeguards,
}

/// The restrictions of a service that are not in its spec. See [`Service`] for the fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Safeguards {
    pub is_stack_scoped: bool,
    pub login_routes: BTreeMap<String, LoginRoute>,
}

/// Result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// Id of the object.
    pub id: String,
    /// False if the object was already as requested.
    pub changed: bool,
    /// For a service: the release that is in progress after all commands of a [request](crate::stack::control::apply).
    pub release: Option<ReleaseId>,
}

/// Runs the commands in order: each one sees the changes of those before it. Ports and domains that one command gives up are
/// free for all others.
///
/// # Errors
/// Returns the error of the first denied command. The draft must be discarded then.
pub fn apply(draft: &mut Draft, commands: &[Command], ctx: &mut Context<'_>) -> Result<Vec<Applied>, Denied> {
    let deployed: Vec<ServiceId> = commands.iter().filter_map(deployed_service).collect();
    with_consequences(draft, &deployed, |draft| run_with_handover(draft, commands, ctx))
}

/// Returns the existing service that a command updates or rolls back.
fn deployed_service(command: &Command) -> Option<ServiceId> {
    let (Command::UpdateService { id, .. } | Command::RollBackService { id, .. }) = command else {
        return None;
    };
    Some(*id)
}

fn run_with_handover(
    draft: &mut Draft,
    commands: &[Command],
    ctx: &mut Context<'_>,
) -> Result<Vec<Applied>, Denied> {
    let start = draft.checkpoint();
    let givers = handover::release(draft, commands);
    let mut result = run_all(draft, commands, ctx);
    let is_pending = |id| draft.service(id).is_some_and(|service| service.pending().is_some());
    // A service keeps what it has until its release takes effect.
    if givers.iter().any(is_pending) || !givers.is_empty() && result.is_err() && commands.iter().any(has_step)
    {
        draft.rollback(start);
        result = run_all(draft, commands, ctx).map_err(|denied| {
            Denied::Precondition(format!(
                "{denied}. A port or domain cannot move to another service while a pre-deploy step runs: remove it \
                 in one deploy, and add it in the next"
            ))
        });
    }
    result
}

fn run_all(draft: &mut Draft, commands: &[Command], ctx: &mut Context<'_>) -> Result<Vec<Applied>, Denied> {
    let one = |command: &Command| {
        let before = draft.len();
        let id = run(draft, command, commands, ctx)?;
        Ok(Applied { id, changed: draft.len() > before, release: None })
    };
    let applied: Vec<Applied> = commands.iter().map(one).collect::<Result<_, Denied>>()?;
    let service = |(command, applied): (&Command, &Applied)| {
        let has_spec = matches!(command, Command::CreateService(_) | Command::UpdateService { .. });
        has_spec.then(|| ServiceId::new(&applied.id))
    };
    let services: Vec<ServiceId> = commands.iter().zip(&applied).filter_map(service).collect();
    let specs: Vec<&ServiceSpec> =
        services.iter().filter_map(|id| Some(draft.service(id)?.newest_spec())).collect();
    let shortages = demand::shortages(draft.base(), draft, &specs);
    if !shortages.is_empty() {
        return Err(Denied::Precondition(shortages.join("\n")));
    }
    pre_deploy::control::join_deploy(draft, &services)?;
    // Only now do all dependencies have their releases.
    let is_changed = |id: &ServiceId| {
        draft.service(id).map(|new| new.spec_version) != draft.base().service(id).map(|old| old.spec_version)
    };
    let changed =
        BTreeSet::from_iter(commands.iter().filter_map(deployed_service).filter(is_changed).chain(services));
    for id in changed {
        let Ok(mut service) = service::get(draft, &id) else { continue };
        gate::renew(draft, &mut service);
        draft.put_service(service);
    }
    Ok(applied)
}

/// Returns the spec of a command that creates or updates a service.
pub fn spec_of(command: &Command) -> Option<&NamedNetworks> {
    let (Command::CreateService(named) | Command::UpdateService { spec: named, .. }) = command else {
        return None;
    };
    Some(named)
}

fn has_step(command: &Command) -> bool {
    spec_of(command).is_some_and(|named| named.spec.pre_deploy.is_some())
}

/// Runs one of `all` commands.
fn run(
    draft: &mut Draft,
    command: &Command,
    all: &[Command],
    ctx: &mut Context<'_>,
) -> Result<String, Denied> {
    Ok(match command {
        Command::CreateNetwork(spec) => {
            let services = all
                .iter()
                .filter_map(spec_of)
                .filter(|named| named.networks.contains(&spec.annotations.name));
            let size = demand::size_for(draft, services.map(|named| &named.spec));
            network::create_sized(draft, spec.clone(), Some(size), ctx)?.to_string()
        }
        Command::CreateVolume(spec) => volume::control::create(draft, spec.clone())?.to_string(),
        Command::CreateData(kind, spec) => data::create(draft, *kind, spec.clone(), ctx)?.to_string(),
        Command::UpdateData { kind, name, content, put_labels, remove_labels } => {
            let known = resolve::data(draft, *kind, name)?.clone();
            let mut labels = known.spec.annotations.labels.clone();
            labels.retain(|key, _| !remove_labels.contains(key));
            labels.extend(put_labels.clone());
            let (newest, is_new) = data::put_version(draft, &known.id, content.clone(), labels, ctx)?;
            if is_new {
                rotation::follow(draft, &newest);
            }
            newest.id.to_string()
        }
        Command::CreateService(named) => {
            let prefix = id_prefix(&named.spec.annotations.name);
            let id = service::create_with_prefix(draft, named.resolved(draft)?, ctx, &prefix)?;
            named.safeguards.add_to(draft, &id);
            id.to_string()
        }
        Command::UpdateService { id, version, spec: named } => {
            update(draft, id, *version, named.resolved(draft)?)?;
            named.safeguards.add_to(draft, id);
            id.to_string()
        }
        Command::RollBackService { id, version, to } => {
            roll_back(draft, id, *version, *to)?;
            id.to_string()
        }
        Command::RemoveService(name) => {
            let id = resolve::service(draft, name)?.id;
            service::remove(draft, &id)?;
            id.to_string()
        }
        Command::RemoveData(kind, name) => {
            let known = resolve::data(draft, *kind, name)?.clone();
            // A refusal would block the deploy that replaces those tasks. The next one removes it.
            if !data::is_only_used_by_tasks(draft, &known) {
                data::remove(draft, &known.id)?;
            }
            known.id.to_string()
        }
        Command::RemoveNetwork(name) => {
            let id = resolve::network(draft, name)?.id;
            network::remove(draft, &id)?;
            id.to_string()
        }
    })
}

/// Updates a service, and repeats its release if that has failed.
fn update(draft: &mut Draft, id: &ServiceId, version: u64, spec: ServiceSpec) -> Result<(), Denied> {
    let current = unchanged(draft, id, version)?;
    let before = service::get(draft, id)?.spec_version;
    service::update(draft, id, current, spec)?;
    let updated = service::get(draft, id)?;
    let mut updated = change::retry(draft, &updated).unwrap_or(updated);
    if updated.pending().is_none() {
        change::join_deploy(draft, &mut updated, before);
    }
    draft.put_service(updated);
    Ok(())
}

/// Rolls a service back. If that runs a job or a migration again, it waits until its database is back.
fn roll_back(draft: &mut Draft, id: &ServiceId, version: u64, to: service::To) -> Result<(), Denied> {
    let current = unchanged(draft, id, version)?;
    let before = service::get(draft, id)?.spec_version;
    service::roll_back(draft, id, current, to)?;
    let mut rolled = service::get(draft, id)?;
    if rolled.spec_version != before && dependency::runs_once(draft, &rolled) {
        gate::hold(draft, &mut rolled);
        draft.put_service(rolled);
    }
    Ok(())
}

/// Returns the first characters of a new service's id. The scheduler places services in the order of their ids: if those
/// were random, the services of a stack would get other nodes than in its dry run.
fn id_prefix(name: &str) -> String {
    let mix = |hash: u64, byte: u8| IdSource::new(Seed(hash ^ u64::from(byte))).next_u64();
    IdSource::new(Seed(name.bytes().fold(0, mix))).next_id().chars().take(4).collect()
}

/// Returns the version in the draft of a service that has not changed since `version`, according to the base of the
/// draft. If a new version of a secret has already changed the service in this transaction, that change is undone: the
/// new spec gets the new secret anyway, and both changes are rolled back as one.
fn unchanged(draft: &mut Draft, id: &ServiceId, version: u64) -> Result<u64, Denied> {
    let base = draft.base().service(id).cloned().ok_or_else(|| Denied::not_found("service", id))?;
    in_sequence(base.meta.version, base.spec_at, version)?;
    // Ports that it has handed over stay free.
    let endpoint = draft.service(id).unwrap_or(&base).endpoint.clone();
    draft.put_service(Service { endpoint, ..Service::clone(&base) });
    draft.service(id).map(|service| service.meta.version).ok_or_else(|| Denied::not_found("service", id))
}

impl Safeguards {
    fn add_to(&self, draft: &mut Draft, id: &ServiceId) {
        let Some(service) = draft.service(id).filter(|_| *self != Safeguards::default()) else { return };
        let mut service = Service::clone(service);
        service.is_stack_scoped |= self.is_stack_scoped;
        service.login_routes.extend(self.login_routes.clone());
        draft.put_service(service);
    }
}

impl NamedNetworks {
    fn resolved(&self, draft: &Draft) -> Result<ServiceSpec, Denied> {
        let mut spec = self.spec.clone();
        let ids = self.networks.iter().map(|name| Ok(resolve::network(draft, name)?.id));
        let ids: Vec<NetworkId> = ids.collect::<Result<_, Denied>>()?;
        if !ids.is_empty() {
            let networks = &mut Arc::make_mut(&mut spec.task).networks;
            networks.iter_mut().zip(ids).for_each(|(attachment, id)| attachment.network = id);
        }
        Ok(spec)
    }
}

#[cfg(test)]
mod address_tests;
#[cfg(test)]
mod deploy_tests;

#[cfg(test)]
mod tests {
    use swarm_types::data::DataReference;
    use swarm_types::meta::Annotations;
    use swarm_types::network::AttachmentSpec;
    use swarm_types::testing::service;
    use swarm_types::time::Timestamp;

    use super::*;
    use crate::store::{Store, View};

    fn all(draft: &mut Draft, commands: &[Command]) -> Result<Vec<Applied>, Denied> {
        let mut ids = IdSource::new(Seed(7));
        let now = draft.now();
        apply(draft, commands, &mut Context { now, ids: &mut ids })
    }
    fn named(name: &str) -> Annotations {
        Annotations { name: name.into(), ..Annotations::default() }
    }
    fn network(name: &str) -> Command {
        Command::CreateNetwork(NetworkSpec { annotations: named(name), ..NetworkSpec::default() })
    }
    fn web(image: &str, network: &str) -> NamedNetworks {
        let secret = DataReference { name: "key".into(), target: "key".into(), ..DataReference::default() };
        let spec = service("web").image(image).with(|_, task| {
            task.networks = vec![AttachmentSpec { network: "1".into(), ..AttachmentSpec::default() }];
            task.container.data = vec![secret];
        });
        NamedNetworks {
            safeguards: Safeguards::default(),
            spec: spec.build(),
            networks: vec![network.into()],
        }
    }
    fn secret(text: &str) -> Content {
        Content::from(text.as_bytes().to_vec())
    }

    /// Creates a store with the network `shop_a_name_that_is_longer_than_an_id`, the secret `key`, and the service
    /// `web` that uses both.
    fn world() -> Store {
        let mut store = Store::default();
        let mut draft = Draft::new(View::default(), Timestamp(1));
        let key = DataSpec { annotations: named("key"), content: secret("one"), is_template: false };
        let commands = [
            network("shop_a_name_that_is_longer_than_an_id"),
            Command::CreateData(DataKind::Secret, key),
            Command::CreateService(web("web:1", "shop_a_name_that_is_longer_than_an_id")),
        ];
        assert!(all(&mut draft, &commands).unwrap().iter().all(|applied| applied.changed));
        store.apply(1, &draft.into_transaction()).unwrap();
        store
    }

    #[test]
    fn a_service_finds_the_network_that_comes_before_it() {
        let store = world();
        let web = store.view().service_by_name("web").unwrap().clone();
        let network = store.view().network(&web.spec.task.networks[0].network).unwrap().clone();
        assert_eq!(network.spec.annotations.name, "shop_a_name_that_is_longer_than_an_id");
    }

    #[test]
    fn the_order_of_new_services_does_not_depend_on_the_seed() {
        let create = |name| NamedNetworks {
            safeguards: Safeguards::default(),
            spec: service(name).build(),
            networks: Vec::new(),
        };
        let commands = ["a", "b", "c", "d", "e"].map(create).map(Command::CreateService);
        let services = |seed: u64| -> (Vec<String>, Vec<ServiceId>) {
            let mut draft = Draft::new(View::default(), Timestamp(1));
            let mut ids = IdSource::new(Seed(seed));
            apply(&mut draft, &commands, &mut Context { now: Timestamp(1), ids: &mut ids }).unwrap();
            draft.services().map(|service| (service.spec.annotations.name.clone(), service.id)).unzip()
        };
        let ((names, ids), (other_names, other_ids)) = (services(1), services(2));
        assert_eq!(names, other_names);
        assert!(ids.iter().all(|id| id.as_str().len() == 25 && !other_ids.contains(id)), "{ids:?}");
    }

    #[test]
    fn a_new_secret_and_a_new_image_are_one_step_back() {
        let store = world();
        let mut draft = Draft::new(store.view().clone(), Timestamp(2));
        let before = draft.service_by_name("web").unwrap().clone();
        let commands = [
            Command::UpdateData {
                kind: DataKind::Secret,
                name: "key".into(),
                content: Some(secret("two")),
                put_labels: Labels::new(),
                remove_labels: Vec::new(),
            },
            Command::UpdateService {
                id: before.id,
                version: before.meta.version,
                spec: web("web:2", "shop_a_name_that_is_longer_than_an_id"),
            },
        ];
        all(&mut draft, &commands).unwrap();
        let web = draft.service_by_name("web").unwrap().clone();
        assert_eq!(web.previous_spec(), Some(&before.spec));
        assert_eq!(web.spec_version, before.spec_version + 1);
        let version = draft.data_object(&web.spec.task.container.data[0].id).unwrap().revision;
        assert_eq!((version, web.spec.task.container.image.as_str()), (2, "web:2"));
    }

    #[test]
    fn what_others_changed_meanwhile_is_refused_and_what_is_so_already_changes_nothing() {
        let store = world();
        let mut draft = Draft::new(store.view().clone(), Timestamp(2));
        let old = draft.service_by_name("web").unwrap().clone();
        let stale = Command::RollBackService {
            id: old.id,
            version: old.meta.version + 1,
            to: crate::control::service::To::Previous,
        };
        assert_eq!(all(&mut draft, &[stale]), Err(Denied::OutOfSequence));
        let same = Command::UpdateData {
            kind: DataKind::Secret,
            name: "key".into(),
            content: Some(secret("one")),
            put_labels: Labels::new(),
            remove_labels: Vec::new(),
        };
        assert!(!all(&mut draft, &[same]).unwrap()[0].changed);
        assert!(draft.is_empty());
    }
}
