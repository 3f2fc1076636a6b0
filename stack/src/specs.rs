//! Conversion of a project to specs for the cluster, with the names and labels of the stack.
//!
//! Start reading at [`specs`]. `service`, `container`, `mount` and `attachment` create the spec of a service;
//! `network`, `volume` and `data` create the specs of the objects that it refers to.

mod attachment;
mod container;
mod data;
mod domain;
mod mount;
mod network;
mod port_source;
mod pre_deploy;
mod schedule;
mod service;
mod volume;
mod volume_backup;

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::data::{DataKind, DataSpec};
use swarm_types::meta::{Annotations, Labels};
use swarm_types::network::NetworkSpec;
use swarm_types::service::ServiceSpec;
use swarm_types::volume::VolumeSpec;

use crate::load::{Loaded, Source};
use crate::message::{Message, Position, Report};
use crate::model::{Condition, Project, PullPolicy};
use crate::value::Context;
use crate::variable::Lookups;

pub(crate) use network::{DEFAULT as DEFAULT_NETWORK, MTU as MTU_OPTION};
pub use swarm_types::meta::STACK_LABEL as NAMESPACE_LABEL;
/// Label of a service with the image as written in the file. Same as Docker's.
pub const IMAGE_LABEL: &str = "com.docker.stack.image";
/// Label of a service with the number of replicas in the file at the last deploy.
pub const REPLICAS_LABEL: &str = swarm_types::meta::REPLICAS_LABEL;
/// Label of a service with the number of the deploy that last changed it.
pub const REVISION_LABEL: &str = swarm_types::meta::REVISION_LABEL;

/// Specs of all objects of a stack.
#[derive(Debug, Clone, Default)]
pub struct StackSpec {
    /// Name of the stack.
    pub name: String,
    /// Networks that belong to the stack.
    pub networks: Vec<NetworkSpec>,
    /// Volumes that belong to the stack.
    pub volumes: Vec<VolumeSpec>,
    /// Secrets and configs that belong to the stack.
    pub data: Vec<(DataKind, DataSpec)>,
    /// Services of the stack.
    pub services: Vec<StackService>,
    /// Objects that must already exist in the cluster.
    pub external: BTreeSet<External>,
    /// Names of the external networks that no service uses. They need not exist.
    pub unused_networks: BTreeSet<String>,
    /// Variables that the files have looked up.
    pub variables: Lookups,
}

/// A service of a stack.
#[derive(Debug, Clone, Default)]
pub struct StackService {
    /// Spec of the service. The networks in it have numbers, from 1, in place of ids.
    pub spec: ServiceSpec,
    /// Names of the networks in the spec, in the same order.
    pub networks: Vec<String>,
    /// Cases in which a deploy looks up the image in the registry; none: always.
    pub pull_policy: Option<PullPolicy>,
    /// True if its number of replicas counts as set by `service scale` (`x-scaled`).
    pub is_scaled: bool,
    /// Secrets and configs of which an existing service keeps its version (`x-keep_version`).
    pub kept_versions: BTreeSet<(DataKind, String)>,
}

/// An object that the files refer to and the stack does not create.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum External {
    Network(String),
    Volume(String),
    Data(DataKind, String),
}

/// Result of [`specs`].
#[derive(Debug)]
pub struct Specs {
    /// Specs of the stack, if there are no errors.
    pub stack: Option<StackSpec>,
    /// All errors, in the order of files and lines.
    pub errors: Vec<Message>,
    /// Warnings, one for each kind. Minor ones come last.
    pub warnings: Vec<Message>,
}

/// Converts a project to the specs of a stack with this name. Files with the content of secrets and configs are read
/// from `source`.
pub fn specs(loaded: &Loaded, name: &str, source: &dyn Source) -> Specs {
    let mut report = Report::default();
    let stack = loaded.project.as_ref().map(|project| {
        let mut context = Context::new(&mut report);
        if let Err(problem) = valid_name(name) {
            context.error(Position::default(), problem);
        }
        let stack = Scope::new(name, project, &loaded.contents, source).stack(&mut context);
        StackSpec { variables: loaded.lookups.clone(), ..stack }
    });
    Specs {
        stack: stack.filter(|_| report.errors.is_empty()),
        errors: report.error_messages(&loaded.names),
        warnings: report.warning_messages(&loaded.names),
    }
}

/// Checks the name of a stack, which is the first part of the names of its services, networks, volumes, secrets and
/// configs.
///
/// # Errors
/// The name is invalid. The error is a message for the user.
pub fn valid_name(name: &str) -> Result<(), String> {
    let inner = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
    let good = name.bytes().all(inner) && name.starts_with(|c: char| c.is_ascii_alphanumeric());
    match good && name.len() <= 50 {
        true => Ok(()),
        false => Err(format!(
            "invalid stack name {name:?}: use 1 to 50 letters, digits, `-` and `_`, starting with a letter or digit"
        )),
    }
}

/// Data shared by all parts of the conversion.
struct Scope<'a> {
    stack: &'a str,
    project: &'a Project,
    /// Values of the variables that contain secrets and configs.
    contents: &'a BTreeMap<String, String>,
    source: &'a dyn Source,
    /// Services on whose successful end other services wait.
    ending: BTreeSet<&'a str>,
    /// Additional names of each service, from the `links` of other services.
    links: BTreeMap<&'a str, BTreeSet<&'a str>>,
}

impl<'a> Scope<'a> {
    fn new(
        stack: &'a str,
        project: &'a Project,
        contents: &'a BTreeMap<String, String>,
        source: &'a dyn Source,
    ) -> Self {
        let (ending, links) = (BTreeSet::new(), BTreeMap::new());
        let mut scope = Scope { stack, project, contents, source, ending, links };
        for service in project.services.values() {
            let ends = service.depends_on.iter().filter(|(_, d)| d.condition == Some(Condition::Completed));
            scope.ending.extend(ends.map(|(name, _)| name.as_str()));
            for (name, alias) in service.links.iter().filter_map(|link| link.split_once(':')) {
                scope.links.entry(name).or_default().insert(alias);
            }
        }
        scope
    }

    fn stack(&self, context: &mut Context<'_>) -> StackSpec {
        let mut stack = StackSpec { name: self.stack.to_owned(), ..StackSpec::default() };
        self.networks(&mut stack, context);
        self.volumes(&mut stack, context);
        self.data(&mut stack, context);
        let services = self.project.services.iter().filter_map(|(name, service)| {
            context.below("services", |context| {
                context.below(name, |context| self.service(name, service, context))
            })
        });
        stack.services = services.collect();
        network::warn_of_small(&stack, context);
        stack
    }

    /// Returns the name in the cluster of an object that the files call `name`.
    fn scoped(&self, name: &str, given: Option<&String>) -> String {
        given.cloned().unwrap_or_else(|| format!("{}_{name}", self.stack))
    }

    fn annotations(&self, name: String, labels: &Labels) -> Annotations {
        let mut labels = labels.clone();
        labels.insert(NAMESPACE_LABEL.to_owned(), self.stack.to_owned());
        Annotations { name, labels }
    }
}
