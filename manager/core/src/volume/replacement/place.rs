//! Place: the volume or directory behind a mount, and the nodes that can say whether it has files.
//!
//! Reads:   volumes, directories, nodes, the tasks of a service.
//! Writes:  nothing.
//! Never:   takes a silent node for an empty one.
//! Start:   [`Place::of`], [`Site`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use swarm_types::container::{Mount, MountKind};
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::template::task as template;
use swarm_types::volume::directory::{may_hold_data, normalize, sources};

use super::Answers;
use crate::store::View;
use crate::task::rules::fits_forever;
use crate::volume::directory::stored;
use crate::volume::directory::survey::reporting;

/// Source of a mount that keeps data.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// A named volume, or a directory in it.
    Volume {
        name: String,
        /// Empty for the whole volume.
        subpath: String,
    },
    /// A path of the nodes.
    Directory(String),
}

/// What a task would find at a place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Contents {
    Files,
    Empty,
    /// With the reason, for users.
    Unknown(String),
}

/// A place, and the nodes whose answers decide on its contents.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Site {
    pub(super) place: Place,
    nodes: BTreeSet<NodeId>,
    rule: Rule,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Rule {
    /// A task starts on a node that has files. The silence of these nodes leaves the result open.
    AnyNode { essential: BTreeSet<NodeId> },
    /// A task may start on any of the nodes, whether it has files or not.
    EachNode,
    /// Nodes see its files only while a task runs, as on a file server.
    Hidden,
}

pub(super) fn is_same_target(one: &Mount, other: &Mount) -> bool {
    Path::new(&one.target) == Path::new(&other.target)
}

pub(super) fn is_same_source(one: &Mount, other: &Mount) -> bool {
    one.source == other.source && subpath(one) == subpath(other)
}

fn subpath(mount: &Mount) -> &str {
    if let MountKind::Volume(volume) = &mount.kind { &volume.subpath } else { "" }
}

impl Place {
    /// Returns the place of a mount in a slot; none if it keeps nothing for the next task. A name that depends on the node stays
    /// a template.
    pub(super) fn of(mount: &Mount, id: &ServiceId, spec: &ServiceSpec, slot: u64) -> Option<Place> {
        let source = &mount.source;
        if source.is_empty() || [".Task.ID", ".Task.Name"].into_iter().any(|field| source.contains(field)) {
            return None;
        }
        let name = template::name(source, id, &spec.annotations, slot).unwrap_or(source.into());
        match &mount.kind {
            MountKind::Volume(volume) => {
                Some(Place::Volume { name: name.into_owned(), subpath: volume.subpath.clone() })
            }
            _ => may_hold_data(mount).then(|| Place::Directory(normalize(&name))),
        }
    }

    /// Returns the name of the volume, or the path.
    pub fn name(&self) -> &str {
        let (Place::Volume { name, .. } | Place::Directory(name)) = self;
        name
    }

    /// True after `volume use --empty`, until a task has written there.
    pub(super) fn may_start_empty(&self, view: &View) -> bool {
        match self {
            Place::Volume { name, .. } => view
                .volume_by_name(name)
                .is_some_and(|one| !one.emptied_at.is_zero() && one.newest().is_none()),
            Place::Directory(path) => stored(view, path).is_some_and(|directory| directory.may_start_empty),
        }
    }

    /// Returns the options with which a volume is mounted.
    fn options<'a>(&self, view: &'a View, mount: &'a Mount) -> Option<&'a BTreeMap<String, String>> {
        let MountKind::Volume(volume) = &mount.kind else { return None };
        let options = view.volume_by_name(self.name()).map_or(&volume.options, |known| &known.spec.options);
        (!options.is_empty()).then_some(options)
    }

    fn is_in_memory(&self, view: &View, mount: &Mount) -> bool {
        self.options(view, mount).and_then(|options| options.get("type")).is_some_and(|kind| kind == "tmpfs")
    }

    fn is_hidden(&self, view: &View, mount: &Mount) -> bool {
        self.name().contains("{{") || self.options(view, mount).is_some()
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Volume { name, subpath } if subpath.is_empty() => write!(f, "volume {name}"),
            Place::Volume { name, subpath } => write!(f, "{subpath} of volume {name}"),
            Place::Directory(path) => write!(f, "directory {path}"),
        }
    }
}

impl Site {
    fn on(place: Place, nodes: BTreeSet<NodeId>) -> Site {
        Site { place, rule: Rule::AnyNode { essential: nodes.clone() }, nodes }
    }

    /// Returns where the tasks of a service have their data at a place: one site, or one for each node of a global service.
    pub(super) fn with_data(view: &View, service: &Service, place: Place, mount: &Mount) -> Vec<Site> {
        if place.is_in_memory(view, mount) {
            return Vec::new();
        }
        if place.is_hidden(view, mount) {
            return vec![Site { place, nodes: BTreeSet::new(), rule: Rule::Hidden }];
        }
        let (is_per_node, volume) = (service.spec.mode.is_per_node(), view.volume_by_name(place.name()));
        let mut nodes: BTreeSet<NodeId> = match &place {
            Place::Volume { .. } if is_per_node => volume.iter().flat_map(|one| one.nodes.clone()).collect(),
            Place::Volume { .. } => {
                volume.and_then(|one| one.newest()).map(|(node, _)| node).into_iter().collect()
            }
            Place::Directory(path) => users_of(view, service, path),
        };
        // The data of a node that was removed is out of reach with either mount.
        nodes.retain(|node| view.node(node).is_some());
        match is_per_node {
            true => nodes.into_iter().map(|node| Site::on(place.clone(), [node].into())).collect(),
            false => vec![Site::on(place, nodes)],
        }
    }

    /// Returns where the tasks of a spec would find the place that replaces `old`.
    pub(super) fn after(view: &View, old: &Site, spec: &ServiceSpec, place: Place, mount: &Mount) -> Site {
        if place.is_in_memory(view, mount) {
            return Site::on(place, BTreeSet::new());
        }
        if place.is_hidden(view, mount) {
            return Site { place, nodes: BTreeSet::new(), rule: Rule::Hidden };
        }
        if spec.mode.is_per_node() && !old.nodes.is_empty() {
            return Site::on(place, old.nodes.clone());
        }
        if let Some((node, _)) = view.volume_by_name(place.name()).and_then(|volume| volume.newest()) {
            return Site::on(place, [node].into());
        }
        let usable = reporting(view).filter(|node| node.takes_tasks() && fits_forever(&spec.task, node));
        let nodes: BTreeSet<NodeId> = usable.map(|node| node.id).collect();
        match &place {
            _ if nodes.is_empty() => Site::on(place, old.nodes.clone()),
            Place::Volume { .. } => Site { place, nodes, rule: Rule::EachNode },
            Place::Directory(_) => {
                Site { place, rule: Rule::AnyNode { essential: &nodes & &old.nodes }, nodes }
            }
        }
    }

    pub(super) fn surveyed_nodes(&self) -> &BTreeSet<NodeId> {
        &self.nodes
    }

    fn has_files(&self, node: &NodeId, answers: &Answers) -> Option<bool> {
        answers.get(&(*node, self.place.clone())).map(|report| report.has_files && !report.is_volatile)
    }

    /// Returns a node that has reported files.
    pub(super) fn holder(&self, answers: &Answers) -> Option<&NodeId> {
        self.nodes.iter().find(|node| self.has_files(node, answers) == Some(true))
    }

    pub(super) fn contents(&self, view: &View, answers: &Answers) -> Contents {
        let answer = |node: &NodeId| self.has_files(node, answers);
        let hidden = || Contents::Unknown(format!("the nodes cannot look into {}", self.place));
        let silent = |nodes: &BTreeSet<NodeId>| {
            let node = nodes.iter().find(|node| answer(node).is_none())?;
            Some(Contents::Unknown(format!("node {} has not said what it has there", view.node_name(node))))
        };
        let contents = match &self.rule {
            Rule::Hidden => hidden(),
            Rule::AnyNode { .. } if self.holder(answers).is_some() => Contents::Files,
            Rule::AnyNode { essential } => silent(essential).unwrap_or(Contents::Empty),
            Rule::EachNode if self.nodes.iter().any(|node| answer(node) == Some(false)) => Contents::Empty,
            Rule::EachNode => silent(&self.nodes).unwrap_or(Contents::Files),
        };
        match (contents, &self.place) {
            // Nodes report on the whole volume.
            (Contents::Files, Place::Volume { subpath, .. }) if !subpath.is_empty() => hidden(),
            (contents, _) => contents,
        }
    }
}

/// Returns the nodes on which a service has written to a path.
fn users_of(view: &View, service: &Service, path: &str) -> BTreeSet<NodeId> {
    let homes = stored(view, path).into_iter().flat_map(|directory| &directory.homes);
    let homes =
        homes.filter(|(replica, home)| replica.service == service.spec.annotations.name && home.is_written);
    let tasks = view.tasks_of_service(&service.id).filter(|task| task.is_live() && !task.node.is_empty());
    let tasks = tasks.filter(|task| sources(task).any(|source| source.path == path));
    homes.filter_map(|(_, home)| home.node).chain(tasks.map(|task| task.node)).collect()
}
