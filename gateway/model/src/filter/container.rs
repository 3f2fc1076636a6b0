//! Filters of containers.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::v1::ImageInfo;
use swarm_types::container::volume::named;
use swarm_types::image::name::is_same;
use swarm_types::node::Node;

use super::{Filters, task};
use crate::image_reference::is_named;
use crate::pattern;
use crate::port_range::PortRange;
use crate::request::Refused;
use crate::task_container::TaskContainer;

/// Filters of lists.
pub const LIST: &[&str] = &[
    "ancestor", "before", "exited", "expose", "health", "id", "is-task", "label", "name", "network", "node",
    "publish", "service", "since", "status", "volume",
];
const STATES: &[&str] = &["created", "dead", "exited", "paused", "removing", "restarting", "running"];
const HEALTH: &[&str] = &["healthy", "none", "starting", "unhealthy"];

/// A container or task as a list shows it.
#[derive(Debug, Clone, Copy)]
pub struct Listed<'a> {
    /// The container, with the objects that the filters refer to.
    pub container: TaskContainer<'a>,
    /// Id in the list.
    pub id: &'a str,
    /// Name in the list. [`swarm_types::task::Task::full_name`] matches too.
    pub name: &'a str,
    /// Docker's name of the state in the list.
    pub state: &'a str,
}

/// Facts about images for the filters `ancestor` and `expose`.
#[derive(Debug, Clone, Default)]
pub struct Images {
    /// Images whose ids and names may be the value of `ancestor`. Other values are compared with the containers' images
    /// by name only.
    pub known: Vec<ImageInfo>,
    /// Exposed ports (`EXPOSE`) by name of the image.
    pub exposed: BTreeMap<String, Vec<String>>,
}

/// Selects containers of a list that is sorted from newest to oldest.
#[derive(Debug, Default)]
pub struct ContainerFilter {
    filters: Filters,
    /// Positions in the list. Selected containers come after all of these.
    before: Vec<usize>,
    /// Positions in the list. Selected containers come before all of these.
    since: Vec<usize>,
    exited: BTreeSet<i32>,
    is_task: Option<bool>,
    published: Vec<PortRange>,
    exposed: Vec<PortRange>,
    /// Images that match the filter `ancestor`.
    ancestors: Vec<ImageInfo>,
    /// Exposed ports by name of the image.
    of_images: BTreeMap<String, Vec<String>>,
}

impl ContainerFilter {
    /// Checks the values of the filters. `place`: returns the position of the container with this name or id.
    ///
    /// # Errors
    /// A value can never match, or names a container that does not exist.
    pub fn new<E: From<Refused>>(
        filters: Filters,
        images: Images,
        place: impl Fn(&str) -> Result<usize, E>,
    ) -> Result<ContainerFilter, E> {
        filters.one_of("status", STATES)?;
        filters.one_of("health", HEALTH)?;
        let places = |key: &str| filters.values(key).map(&place).collect::<Result<Vec<_>, E>>();
        let (before, since) = (places("before")?, places("since")?);
        let exited = filters.values("exited").map(str::parse).collect::<Result<_, _>>();
        let exited = exited.map_err(|_| filters.wrong("exited", "expected an exit code"))?;
        let is_ancestor = |image: &ImageInfo| filters.any("ancestor", |name| is_named(image, name));
        Ok(ContainerFilter {
            before,
            since,
            exited,
            is_task: filters.flag("is-task")?,
            published: ports(&filters, "publish")?,
            exposed: ports(&filters, "expose")?,
            ancestors: images.known.into_iter().filter(is_ancestor).collect(),
            of_images: images.exposed,
            filters,
        })
    }

    /// True if the filters also select containers that are not running.
    pub fn is_of_all(&self) -> bool {
        self.filters.has("status") || self.filters.has("exited")
    }

    /// True if the container matches all filters. `place`: its position in the list.
    pub fn fits(&self, place: usize, listed: &Listed<'_>) -> bool {
        let (filters, container, task) = (&self.filters, &listed.container, listed.container.task);
        let health = container.container.health.as_ref().map_or("none", |health| health.state.as_str());
        let has_exited = || listed.state == "exited" && self.exited.contains(&container.container.exit_code);
        let needs_labels = filters.has("label") || filters.has("label!");
        self.before.iter().all(|newer| place > *newer)
            && self.since.iter().all(|older| place < *older)
            && filters.begins("id", listed.id)
            && filters.any("name", |wanted| is_called(listed, wanted))
            && filters.word("status", listed.state)
            && (self.exited.is_empty() || has_exited())
            && filters.word("health", health)
            && self.is_task.is_none_or(|wanted| container.standalone.is_none() == wanted)
            && filters.any("service", |wanted| task::is_of(task, wanted))
            && filters.any("node", |wanted| is_on(container, wanted))
            && filters.any("network", |wanted| container.is_on(wanted))
            && filters.any("ancestor", |wanted| self.has_ancestor(&task.spec.container.image, wanted))
            && filters.any("volume", |wanted| has_volume(container, wanted))
            && self.has_port(container)
            && (!needs_labels || filters.labels(&container.labels()))
    }

    fn has_ancestor(&self, image: &str, wanted: &str) -> bool {
        is_same(image, wanted) || self.ancestors.iter().any(|ancestor| is_named(ancestor, image))
    }

    /// True if the container has one of the published or exposed ports, as in Docker.
    fn has_port(&self, container: &TaskContainer<'_>) -> bool {
        if self.published.is_empty() && self.exposed.is_empty() {
            return true;
        }
        let is_wanted = |all: &[PortRange], port, protocol| all.iter().any(|range| range.has(port, protocol));
        let is_published = container.ports().any(|port| {
            let protocol = port.protocol.as_str();
            is_wanted(&self.published, port.published, protocol)
                || is_wanted(&self.exposed, port.target, protocol)
        });
        let of_image = self.of_images.get(&container.task.spec.container.image).into_iter().flatten();
        let own = container.exposed();
        let mut exposed = own.iter().chain(of_image).filter_map(|port| PortRange::parse(port));
        is_published || exposed.any(|port| self.exposed.iter().any(|range| range.covers(&port)))
    }
}

fn ports(filters: &Filters, key: &str) -> Result<Vec<PortRange>, Refused> {
    let all = filters.values(key).map(PortRange::parse).collect::<Option<Vec<_>>>();
    all.ok_or_else(|| filters.wrong(key, "expected a port such as 80, 80/udp or 8000-8010/tcp"))
}

/// True if the value matches a part of the name. Names of containers begin with a slash in Docker.
fn is_called(listed: &Listed<'_>, wanted: &str) -> bool {
    let full_name = listed.container.task.full_name();
    let mut names = [listed.name, full_name.as_str()].into_iter();
    names.any(|name| pattern::finds(wanted, name) || pattern::finds(wanted, &format!("/{name}")))
}

/// True if the container is on the node with this name, id or prefix of an id. False for a container whose node is not
/// known.
fn is_on(container: &TaskContainer<'_>, wanted: &str) -> bool {
    !container.task.node.is_empty()
        && task::is_on(container.task, container.node.map(Node::display_name), wanted)
}

/// True if the container mounts a volume or folder with this name, or at this path.
fn has_volume(container: &TaskContainer<'_>, wanted: &str) -> bool {
    let mounts = named(container.task.id, &container.task.spec.container.mounts, &[]);
    mounts.iter().any(|mount| mount.source == wanted || mount.target == wanted)
}
