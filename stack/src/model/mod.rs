//! Typed project: the merged content of a stack's files, in long forms.

mod build;
mod container;
mod deploy;
mod device;
mod extra_hosts;
mod mount;
mod network;
mod port;
mod pull_policy;
mod service;
mod source;
mod volume;

use std::collections::BTreeMap;

pub use build::{Build, BuildSecret, Develop, Watch};
pub use container::{EnvFile, EnvFormat, Healthcheck, Hook, Logging, Ulimit};
pub use deploy::{
    Deploy, DeployMode, Device, DiscreteResource, EndpointMode, FailureAction, GenericResource, Limits,
    Order, Placement, Preference, Reservations, Resources, RestartCondition, RestartPolicy, UpdateConfig,
};
pub use device::{BlockIo, BlockLimit, BlockWeight, DeviceMapping, Gpus};
pub use extra_hosts::ExtraHosts;
pub use mount::{BindOptions, ImageOptions, Mount, MountKind, Recursion, TmpfsOptions, VolumeOptions};
pub use network::{Ipam, IpamConfig, Network};
pub use port::{Port, Published};
pub use pull_policy::PullPolicy;
pub use service::{Condition, CredentialSpec, Dependency, ModelBinding, Provider, Service, ServiceNetwork};
pub use source::{Config, FileReference, Secret};
pub use volume::Volume;

use crate::node::{Kind, Node};
use crate::value::Context;
use crate::value::Support::{Ignored, Used};
use crate::value::collection::{Any, OneOrMore};
use crate::value::object::object;

object! {
    /// A project: the content of all files of a stack.
    Project {
        /// Version of the file format. Any text is accepted, and has no effect.
        version: Option<String> = Used("accepted and ignored: all versions are parsed the same way");
        /// Name of the stack, unless the command sets one.
        name: Option<String> = Used("the stack's name, unless the command specifies one");
        /// Other stacks to include. Empty after loading, when their content is part of the project.
        include: Vec<Include> = Used("");
        /// Services, by name.
        services: BTreeMap<String, Service> = Used("");
        /// Networks, by name.
        networks: BTreeMap<String, Network> = Used("");
        /// Volumes, by name.
        volumes: BTreeMap<String, Volume> = Used("");
        /// Secrets, by name: files that only the services that use them can read.
        secrets: BTreeMap<String, Secret> = Used("");
        /// Configs, by name: files that are the same on all nodes.
        configs: BTreeMap<String, Config> = Used("");
        /// Language models, by name.
        models: BTreeMap<String, Model> = Ignored("run the model as a service");
    }
}

object! {
    /// A stack that is included in this one.
    Include {
        /// Paths of the files, merged in this order.
        path: OneOrMore<String> = Used("");
        /// Files with the variables of the included stack; default: its `.env`.
        env_file: OneOrMore<String> = Used("");
        /// Directory to which the relative paths in the files refer.
        project_directory: Option<String> = Used("");
    }
    with {
        fn long(node: &mut Node, _context: &mut Context<'_>) {
            short(node, "path");
        }
    }
}

object! {
    /// A language model.
    Model {
        /// Name of the model in the runtime.
        name: Option<String> = Used("");
        /// Identifier of the model, such as its image.
        model: Option<String> = Used("");
        /// Size of the context in tokens.
        context_size: Option<u64> = Used("");
        /// Options of the program that runs the model.
        runtime_flags: Vec<String> = Used("");
    }
}

/// Expands a single value to a mapping with this key.
fn short(node: &mut Node, key: &str) {
    if matches!(node.kind, Kind::Scalar { .. }) && !node.is_null() {
        let value = Node::new(node.at, std::mem::take(&mut node.kind));
        node.kind = Node::map(node.at, [(key, value)]).kind;
    }
}

/// Converts the old form `external: {name: x}` to `external: true` and `name: x`.
fn external(node: &mut Node, _context: &mut Context<'_>) {
    let is_old = node.get("external").is_some_and(|external| matches!(external.kind, Kind::Map(_)));
    if let Some(old) = is_old.then(|| node.remove("external")).flatten() {
        if let Some(name) = old.get("name") {
            node.insert("name", name.clone());
        }
        node.insert("external", Node::literal(old.at, true));
    }
    // `name: ${UNSET}` selects the default name, as in Compose.
    if node.text_of("name") == Some("") {
        node.remove("name");
    }
}

/// Options of a driver, by name. The values are texts or numbers.
type Options = BTreeMap<String, String>;
/// Options by name, with values of any type.
type AnyOptions = BTreeMap<String, Any>;
