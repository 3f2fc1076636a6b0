//! Replacement: refuses an update after which a task would lack the data of its predecessor.
//!
//! Reads:   services before and after a command; volumes, directories, nodes; what nodes have at both places.
//! Writes:  nothing.
//! Never:   calls a node; judges a rollback, a cache or a read-only mount.
//! Start:   [`Replacements::of`], [`Replacements::judge`].
//!
//! The same rule between two services of a stack is in `stack/writer.rs`.

mod place;

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::container::Mount;
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::service::{Mode, Service, ServiceSpec};
use swarm_types::volume::directory::{MAX_SLOT, PathReport};

use super::directory::may_have_changed;
use crate::control::Denied;
use crate::shell::quoted;
use crate::store::{Draft, View};
pub use place::Place;
use place::{Contents, Site};

/// What nodes have at the places. One that has not answered is missing.
pub type Answers = BTreeMap<(NodeId, Place), PathReport>;

/// The mounts that a command takes from services.
#[derive(Debug, Default)]
pub struct Replacements(BTreeSet<Replacement>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Replacement {
    service: String,
    /// Path in the container.
    target: String,
    old: Site,
    /// None: nothing that keeps data is mounted at the target.
    new: Option<Site>,
}

/// False if an update certainly passes, so that it needs no trial run.
pub fn is_possible(view: &View, id: &ServiceId, new: &ServiceSpec) -> bool {
    let is_lost = |old: &Mount| {
        let mut mounts = new.task.container.mounts.iter();
        !old.read_only
            && (old.source.contains("{{") || !mounts.any(|mount| place::is_same_source(mount, old)))
    };
    view.service(id).is_some_and(|service| service.spec.task.container.mounts.iter().any(is_lost))
}

impl Replacements {
    /// Compares the services that a draft has updated with their former specs.
    pub fn of(draft: &Draft, updated: &[ServiceId]) -> Replacements {
        let mut all = BTreeSet::new();
        for id in updated {
            let (Some(old), Some(new)) = (draft.base().service(id), draft.service(id)) else { continue };
            let slots = match old.spec.mode {
                Mode::Replicated { replicas } => replicas,
                Mode::ReplicatedJob { completions, .. } => completions,
                Mode::Global | Mode::GlobalJob => 1,
            };
            let of_tasks = draft.tasks_of_service(id).filter(|task| task.is_wanted()).map(|task| task.slot);
            let slots: BTreeSet<u64> =
                (1..=slots.max(1)).take_while(|slot| *slot <= MAX_SLOT).chain(of_tasks).collect();
            for slot in slots.into_iter().filter(|slot| (1..=MAX_SLOT).contains(slot) && !old.is_unreleased())
            {
                all.extend(of_slot(draft, old, new.newest_spec(), slot));
            }
        }
        Replacements(all)
    }

    /// Returns the places on which each node is to report.
    pub fn questions(&self) -> BTreeMap<NodeId, BTreeSet<Place>> {
        let mut questions = BTreeMap::<NodeId, BTreeSet<Place>>::new();
        for site in self.0.iter().flat_map(|one| one.new.iter().chain([&one.old])) {
            for node in site.surveyed_nodes() {
                questions.entry(*node).or_default().insert(site.place.clone());
            }
        }
        questions
    }

    /// Returns a warning for each replacement whose effect the answers leave open.
    ///
    /// # Errors
    /// Fails if a mount with files gives way to a missing or empty one.
    pub fn judge(&self, view: &View, answers: &Answers) -> Result<Vec<String>, Denied> {
        let (mut refusals, mut warnings) = (BTreeSet::new(), BTreeSet::new());
        for one in &self.0 {
            let old = one.old.contents(view, answers);
            let new = one.new.as_ref().map_or(Contents::Empty, |new| new.contents(view, answers));
            match (old, new) {
                (Contents::Empty, _) | (_, Contents::Files) => {}
                (Contents::Files, Contents::Empty) => refusals.extend([one.refusal(view, answers)]),
                (Contents::Unknown(why), _) | (_, Contents::Unknown(why)) => {
                    warnings.extend([one.warning(&why)]);
                }
            }
        }
        match refusals.is_empty() {
            true => Ok(warnings.into_iter().collect()),
            false => Err(Denied::Precondition(Vec::from_iter(refusals).join("\n"))),
        }
    }
}

/// Returns the mounts that one slot loses.
fn of_slot(view: &View, service: &Service, new: &ServiceSpec, slot: u64) -> Vec<Replacement> {
    let places = |spec: &ServiceSpec| -> Vec<Place> {
        spec.task
            .container
            .mounts
            .iter()
            .filter_map(|mount| Place::of(mount, &service.id, spec, slot))
            .collect()
    };
    // A release that waits for its step has been judged already.
    let (kept, accepted) = (places(new), places(service.newest_spec()));
    let is_repeated = kept == accepted;
    let mut all = Vec::new();
    for mount in
        service.spec.task.container.mounts.iter().filter(|mount| !mount.read_only && !mount.is_cache())
    {
        let Some(place) = Place::of(mount, &service.id, &service.spec, slot) else { continue };
        let successor = new.task.container.mounts.iter().find(|other| place::is_same_target(other, mount));
        let next = successor.and_then(|other| Place::of(other, &service.id, new, slot));
        let is_accepted = successor.is_some_and(Mount::is_cache)
            || next.as_ref().is_some_and(|next| next.may_start_empty(view));
        // The image can stand in for files that were only read, such as `/etc/localtime`.
        let is_unchanged = next.is_none()
            && matches!(&place, Place::Directory(path) if !may_have_changed(view, service, path));
        if is_repeated || kept.contains(&place) || is_accepted || is_unchanged {
            continue;
        }
        for old in Site::with_data(view, service, place, mount) {
            let new =
                successor.zip(next.clone()).map(|(mount, place)| Site::after(view, &old, new, place, mount));
            all.push(Replacement {
                service: service.spec.annotations.name.clone(),
                target: mount.target.clone(),
                old,
                new,
            });
        }
    }
    all
}

impl Replacement {
    fn refusal(&self, view: &View, answers: &Answers) -> String {
        let Replacement { service, target, old, new } = self;
        let holder = old.holder(answers).map(|node| view.node_name(node)).unwrap_or_default();
        let cause =
            format!("service {service} would lose its data at {target}: {} has files on {holder}", old.place);
        let Some(new) = new else {
            return format!(
                "{cause}, and would no longer be mounted. Keep the mount, or pass --start-empty. For Docker's client, scale \
                 the service to 0 and run `swarmctl volume use --empty {}` first",
                quoted(old.place.name())
            );
        };
        let (place, name) = (&new.place, quoted(new.place.name()));
        let is_undefined = matches!(place, Place::Volume { name, .. } if view.volume_by_name(name).is_none());
        let create = if is_undefined { format!("swarmctl volume create {name} && ") } else { String::new() };
        let copy = match new.holder(answers).map(|node| quoted(&view.node_name(node))) {
            Some(node) => {
                format!("select its files on {node} with `{create}swarmctl volume use --node {node} {name}`")
            }
            None => "copy the data first".to_owned(),
        };
        format!(
            "{cause}, but {place} is missing or empty. Keep the old source, {copy}, or pass --start-empty. For Docker's \
             client, run `{create}swarmctl volume use --empty {name}` first"
        )
    }

    fn warning(&self, why: &str) -> String {
        let Replacement { service, target, old, new } = self;
        let new = new.as_ref().map_or_else(|| "no volume".to_owned(), |new| new.place.to_string());
        format!(
            "service {service} may start without its data at {target}: it gets {new} instead of {}, and {why}",
            old.place
        )
    }
}

#[cfg(test)]
mod tests;
