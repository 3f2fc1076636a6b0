//! Rest of a removed Traefik: the settings and labels of its service that protect names of other services, as a config.
//!
//! Reads:   services that run Traefik, configs with [`LABEL`].
//! Writes:  these configs.
//! Never:   drops them while a name depends on them.
//! Start:   [`note`].

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::data::{Content, DataKind, DataObject, DataSpec};
use swarm_types::domain::Domain;
use swarm_types::id::DataId;
use swarm_types::meta::{Annotations, Labels};
use swarm_types::network::AttachmentSpec;
use swarm_types::service::{Service, ServiceSpec};

use super::{has_labels, is_on_host, is_traefik, labels, may_be_reached};
use crate::control::Denied;
use crate::store::{Change, Draft, Object, View};
use swarm_manager_traefik::proxy::Proxy;
use swarm_manager_traefik::setting::{self, Settings};

/// Label of the configs, with the name of the service.
pub const LABEL: &str = "swarm.traefik";
/// Longest name of a config.
const LONGEST: usize = 64;

/// Settings and labels of a Traefik whose service was removed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Kept {
    /// Name of its service.
    pub(super) service: String,
    pub(super) settings: Settings,
    /// Labels that describe middlewares.
    pub(super) labels: Labels,
}

impl Kept {
    pub(super) fn all(view: &View) -> Vec<Kept> {
        configs(view).filter_map(|config| Kept::of(&config.spec)).collect()
    }

    fn of(spec: &DataSpec) -> Option<Kept> {
        let service = spec.annotations.labels.get(LABEL)?.clone();
        let text = String::from_utf8_lossy(&spec.content.0).into_owned();
        let mut kept = Kept { service, ..Kept::default() };
        for (name, value) in text.lines().filter(|l| !l.starts_with('#')).filter_map(|l| l.split_once('=')) {
            match name.starts_with("traefik.") {
                true => kept.labels.insert(name.to_owned(), value.to_owned()),
                false => kept.settings.insert(name.to_owned(), value.to_owned()),
            };
        }
        Some(kept)
    }

    /// Returns what has to be kept of a service that runs Traefik; none if nothing of it concerns other services.
    fn from_service(spec: &ServiceSpec) -> Option<Kept> {
        let is_middleware =
            |key: &&String| key.trim().to_ascii_lowercase().starts_with("traefik.http.middlewares.");
        let described = labels(spec).iter().filter(|(key, _)| is_middleware(key));
        let kept = Kept {
            service: spec.annotations.name.clone(),
            settings: setting::of(spec),
            labels: described.map(|(key, value)| (key.trim().to_ascii_lowercase(), value.clone())).collect(),
        };
        (!kept.settings.is_empty() || !kept.labels.is_empty()).then_some(kept)
    }

    fn content(&self) -> Content {
        let mut text = format!(
            "# Settings and middlewares of Traefik's service {}. Domains from Traefik's labels need them.\n",
            self.service
        );
        for (name, value) in self.settings.iter().chain(&self.labels) {
            text += &format!("{name}={}\n", value.replace(['\n', '\r'], " "));
        }
        text.into_bytes().into()
    }
}

fn configs(view: &View) -> impl Iterator<Item = &Arc<DataObject>> {
    let is_kept = |data: &&Arc<DataObject>| {
        data.kind == DataKind::Config
            && !data.is_superseded
            && data.spec.annotations.labels.contains_key(LABEL)
    };
    view.data().filter(is_kept)
}

/// Returns a text for each removed Traefik of which something is kept, with the way to drop it.
pub fn summaries(view: &View) -> Vec<String> {
    let text = |config: &Arc<DataObject>| {
        let kept = Kept::of(&config.spec)?;
        let name = &config.spec.annotations.name;
        let proxy = Proxy::of(&kept.service, &kept.settings);
        let mut parts = proxy.summary();
        let middlewares: BTreeMap<&str, ()> =
            kept.labels.keys().filter_map(|key| Some((key.split('.').nth(3)?, ()))).collect();
        if !middlewares.is_empty() {
            parts.push(format!("middlewares {}", middlewares.into_keys().collect::<Vec<_>>().join(", ")));
        }
        let parts = if parts.is_empty() { "its entry points".to_owned() } else { parts.join("; ") };
        let when = match proxy.is_unclear() {
            true => "once the labels of the services enforce the same restrictions",
            false => "once no domain depends on them",
        };
        Some(format!(
            "The settings of the removed Traefik service {} still apply: {parts}. View them with `swarmctl \
             config inspect --pretty {name}`, and remove them with `swarmctl config rm {name}` {when}.",
            kept.service
        ))
    };
    configs(view).filter_map(text).collect()
}

/// Facts of a service to which the labels of others may refer: labels, domains, settings of a Traefik, if its container is
/// on the host's network, its networks with their aliases if it can be a login service, and if it has ports.
type Facts = (Labels, Vec<Domain>, Option<Settings>, bool, Option<Vec<AttachmentSpec>>, bool);

/// True if a draft changes something to which the labels of several services may refer.
pub(super) fn is_changed(draft: &Draft) -> bool {
    draft.changes().iter().zip(draft.before()).any(|(change, before)| {
        let after = Change::object(change);
        match (before, &after) {
            (Some(Object::Data(data)), _) | (None, Some(Object::Data(data))) => {
                data.spec.annotations.labels.contains_key(LABEL)
            }
            (Some(Object::Cluster(old)), Some(Object::Cluster(new))) => old.middlewares != new.middlewares,
            (before, after) => facts(before.as_ref()) != facts(after.as_ref()),
        }
    })
}

fn facts(object: Option<&Object>) -> Facts {
    let Some(Object::Service(service)) = object else { return Facts::default() };
    let spec = &service.spec;
    let labels = if has_labels(spec) { labels(spec).clone() } else { Labels::new() };
    let settings = is_traefik(spec).then(|| setting::of(spec));
    let is_on_host = settings.is_some() && is_on_host(spec);
    let networks = may_be_reached(spec).then(|| spec.task.networks.clone());
    (labels, spec.domains.clone(), settings, is_on_host, networks, !spec.endpoint.ports.is_empty())
}

/// Keeps what other services need of the Traefiks that a draft removes, and drops it for those that are there again.
pub(super) fn note(draft: &mut Draft) {
    let runs =
        |view: &View, name: &str| view.service_by_name(name).is_some_and(|service| is_traefik(&service.spec));
    let present = configs(draft).filter_map(|c| Some((c.spec.annotations.labels.get(LABEL)?.clone(), c.id)));
    for (service, config) in present.collect::<Vec<_>>() {
        if runs(draft, &service) {
            draft.delete_data(&config);
        }
    }
    let before = draft.base().services().filter(|service| is_traefik(&service.spec));
    let gone: Vec<Arc<Service>> =
        before.filter(|service| !runs(draft, &service.spec.annotations.name)).cloned().collect();
    for service in gone {
        if let Some(kept) = Kept::from_service(&service.spec) {
            put(draft, &service, &kept);
        }
    }
}

fn put(draft: &mut Draft, service: &Service, kept: &Kept) {
    let id = DataId::new(service.id.as_str());
    let is_taken =
        |name: &str| draft.data_by_name(DataKind::Config, name).is_some_and(|other| other.id != id);
    let short = |name: String| {
        name.chars().take(LONGEST).collect::<String>().trim_end_matches(['.', '-', '_']).to_owned()
    };
    let names = [format!("traefik.{}", kept.service), format!("traefik.{id}")];
    let Some(name) = names.into_iter().map(short).find(|name| !is_taken(name)) else { return };
    let spec = DataSpec {
        annotations: Annotations { name, labels: [(LABEL.to_owned(), kept.service.clone())].into() },
        content: kept.content(),
        is_template: false,
    };
    draft.put_data(DataObject { id, kind: DataKind::Config, spec, revision: 1, ..DataObject::default() });
}

/// Updates the domains after the removal of a config, which the draft contains, and checks that none of them changes.
///
/// # Errors
/// Names the services that depend on what is kept of a removed Traefik.
pub(crate) fn may_drop(draft: &mut Draft, config: &DataObject) -> Result<(), Denied> {
    let Some(kept) = Kept::of(&config.spec).filter(|_| config.kind == DataKind::Config) else {
        return Ok(());
    };
    super::follow(draft);
    if Proxy::of(&kept.service, &kept.settings).is_unclear() {
        return Ok(());
    }
    let is_changed = |service: &&Arc<Service>| {
        let before = draft.base().service(&service.id);
        before.is_some_and(|before| before.spec.domains != service.spec.domains)
    };
    let names: Vec<&str> =
        draft.services().filter(is_changed).map(|service| service.spec.annotations.name.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let name = &config.spec.annotations.name;
    Err(Denied::InUse(format!(
        "config {name} controls access to the domains of service {}: first give the services the labels \
         that it contains (`swarmctl config inspect --pretty {name}`), or traefik.enable=false",
        names.join(", ")
    )))
}
