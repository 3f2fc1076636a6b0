//! Builders of specs and nodes for tests: `service("web").replicas(3)`.

use std::sync::Arc;

use crate::container::ContainerSpec;
use crate::container::setting::{SETTINGS, ValueMut};
use crate::node::{Availability, Node, NodeState, Role};
use crate::service::pre_deploy::PendingRelease;
use crate::service::releases::{Previous, Releases};
use crate::service::{Mode, Service, ServiceSpec, UpdateState, UpdateStatus};
use crate::task::TaskSpec;
use crate::task::placement::{Constraint, Platform};
use crate::task::policy::RestartPolicy;
use crate::task::resources::{NANO_CPU, Resources};

/// Sets each of [`SETTINGS`] to a value that differs from the default and from those of the others.
pub fn set_all(spec: &mut ContainerSpec) {
    for (number, setting) in (1_u8..).zip(SETTINGS) {
        match (setting.value_mut)(spec) {
            ValueMut::Number(value) => *value = -i32::from(number),
            ValueMut::Size(bytes) => *bytes = number.into(),
            ValueMut::Words(words) => *words = vec![format!("word{number}")],
            ValueMut::Addresses(all) => *all = vec![[10, 0, 0, number].into()],
            ValueMut::Pairs(pairs) => *pairs = [(format!("name{number}"), "a".to_owned())].into(),
        }
    }
}

/// Returns the releases of a service that has replaced this spec, and has worked since.
pub fn releases_after(spec: ServiceSpec) -> Releases {
    Releases { previous: Some(Box::new(Previous { spec, ..Previous::default() })), ..Releases::default() }
}

/// Returns a service whose update is in this state.
pub fn with_update(mut service: Service, state: UpdateState) -> Service {
    service.releases.current.set_status(Some(UpdateStatus { state, ..UpdateStatus::default() }));
    service
}

/// Returns a service with this next release.
pub fn with_pending(mut service: Service, pending: PendingRelease) -> Service {
    service.releases.next = Some(Box::new(pending));
    service
}

/// Builds a [`ServiceSpec`].
pub struct SpecBuilder {
    spec: ServiceSpec,
    task: TaskSpec,
}

/// Starts the spec of a replicated service with one task of image `image:1`.
pub fn service(name: &str) -> SpecBuilder {
    let mut builder = SpecBuilder { spec: ServiceSpec::default(), task: TaskSpec::default() };
    builder.spec.annotations.name = name.into();
    builder.task.container.image = "image:1".into();
    builder
}

impl SpecBuilder {
    /// Sets the number of tasks.
    pub fn replicas(mut self, replicas: u64) -> Self {
        self.spec.mode = Mode::Replicated { replicas };
        self
    }
    /// Makes the service global: one task on every node.
    pub fn global(mut self) -> Self {
        self.spec.mode = Mode::Global;
        self
    }
    /// Sets the image.
    pub fn image(mut self, image: &str) -> Self {
        self.task.container.image = image.into();
        self
    }
    /// Adds a constraint; panics if the text is invalid.
    pub fn constraint(mut self, text: &str) -> Self {
        self.task.placement.constraints.push(Constraint::parse(text).expect("constraint of a test"));
        self
    }
    /// Sets the reservation of each task, in CPUs and MiB.
    pub fn reserve(mut self, cpus: u64, mib: u64) -> Self {
        self.task.resources.reservations = Resources { nano_cpus: cpus * NANO_CPU, memory_bytes: mib << 20 };
        self
    }
    /// Sets the restart policy.
    pub fn restart(mut self, policy: RestartPolicy) -> Self {
        self.task.restart = policy;
        self
    }
    /// Applies any other change.
    pub fn with(mut self, change: impl FnOnce(&mut ServiceSpec, &mut TaskSpec)) -> Self {
        change(&mut self.spec, &mut self.task);
        self
    }
    /// Returns the spec.
    pub fn build(mut self) -> ServiceSpec {
        self.spec.task = Arc::new(self.task);
        self.spec
    }
}

/// Returns a ready worker with 4 CPUs and 8 GiB; its id and host name are `name`.
pub fn node(name: &str) -> Node {
    let mut node = Node { id: name.into(), ..Node::default() };
    node.description.hostname = name.into();
    node.description.platform = Platform { os: "linux".into(), architecture: "x86_64".into() };
    node.description.resources = Resources { nano_cpus: 4 * NANO_CPU, memory_bytes: 8 << 30 };
    node.description.network.encryption = "kernel".into();
    node.description.version = crate::cluster::version::Version::CURRENT;
    node.status.state = NodeState::Ready;
    node
}

/// Returns a node like [`node`] that is a manager.
pub fn manager(name: &str) -> Node {
    let mut node = node(name);
    node.role = Role::Manager;
    node.spec.role = Role::Manager;
    node
}

/// Returns a node like [`node`] that is drained.
pub fn drained(name: &str) -> Node {
    let mut node = node(name);
    node.spec.availability = Availability::Drain;
    node
}
