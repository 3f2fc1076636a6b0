//! Export: a stack file for the services that a cluster has now. It is the reverse of [`specs()`](crate::specs()).
//!
//! `objects` chooses the keys of networks, volumes, secrets and configs and declares them, `service`, `container` and `mount` write
//! a service, and `tree` prints the result. `check` loads that text again and plans its deploy: each change is a warning, so that a
//! setting which the other files do not know is never dropped in silence.

mod check;
mod container;
mod mount;
mod objects;
mod service;
mod tree;

use std::fmt::Write;

use swarm_types::hash::fnv;
use swarm_types::rights::redact::HIDDEN;
use swarm_types::service::Service;

use crate::plan::{Cluster, last_deploy};
use objects::Objects;
use tree::Mapping;

/// The [`version`] of a stack without services. It may have secrets already, which a user who is limited to it must create first.
pub const NO_VERSION: &str = "none";

/// First line of a file without the credentials of its services. Every program that reads stack files fails at it.
const REDACTED: &str = "version: ${SWARM_REDACTED_EXPORT?a viewer has exported this file, so it may lack credentials. \
                        Export it again as an operator}\n\n";

/// A stack file of existing services.
#[derive(Debug, Clone)]
pub struct Export {
    /// The file, as YAML.
    pub text: String,
    /// Changes that a deploy of the file would make, because a file cannot express a setting.
    pub warnings: Vec<String>,
}

/// Returns the file of a stack; none if there is no such stack. `is_viewer`: the managers have redacted `cluster`.
pub fn stack(name: &str, cluster: &Cluster, is_viewer: bool) -> Option<Export> {
    let text = write(Some(name), &Vec::from_iter(cluster.services_of(name)), cluster)?;
    let warnings = check::of_stack(&text, name, cluster);
    Some(Export { text: guarded(text, is_viewer), warnings })
}

/// Returns a file from which services that are in no stack can be deployed as one; none without services.
pub fn services(services: &[&Service], cluster: &Cluster, is_viewer: bool) -> Option<Export> {
    let text = write(None, services, cluster)?;
    let warnings = check::of_services(&text, services, cluster);
    Some(Export { text: guarded(text, is_viewer), warnings })
}

/// Returns a text that changes with anything that a deploy of the stack could overwrite.
pub fn version(name: &str, cluster: &Cluster) -> String {
    let mut services = Vec::from_iter(cluster.services_of(name));
    services.sort_by_key(|service| service.id);
    if services.is_empty() {
        return NO_VERSION.into();
    }
    let mut state = write(Some(name), &services, cluster).unwrap_or_default();
    for Service { id, spec_at, releases, .. } in services {
        let _ = write!(state, "{id} {spec_at} {} ", releases.next.is_some());
    }
    let _ = write!(state, "{}", last_deploy(name, cluster));
    format!("{:016x}", fnv(state.as_bytes()))
}

fn write(stack: Option<&str>, services: &[&Service], cluster: &Cluster) -> Option<String> {
    let objects = Objects::new(stack, services, cluster);
    let mut services = services.to_vec();
    services.sort_by_key(|service| &service.spec.annotations.name);
    let mut entries = Mapping::default();
    for one in services {
        entries.set(objects.short(&one.spec.annotations.name), service::write(&one.spec, &objects));
    }
    let mut file = Mapping::default();
    file.put("services", entries);
    objects.declare(&mut file);
    (!file.is_empty()).then(|| file.print())
}

/// Keeps a redacted file from being deployed over the real values. The rights of the viewers' socket are unknown to its clients.
fn guarded(text: String, is_viewer: bool) -> String {
    if is_viewer || text.contains(HIDDEN) { format!("{REDACTED}{text}") } else { text }
}
