//! Versions of services, and the authors of changes.

use std::sync::Arc;

use swarm_types::service::version::{Author, ServiceVersion};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::time::Timestamp;

use super::{Malformed, nested};
use crate::v1;

impl From<&Author> for v1::Author {
    fn from(a: &Author) -> Self {
        v1::Author { user: a.user.clone(), machine: a.machine.clone() }
    }
}

impl From<v1::Author> for Author {
    fn from(a: v1::Author) -> Self {
        Author { user: a.user, machine: a.machine }
    }
}

impl From<&ServiceVersion> for v1::ServiceVersion {
    fn from(v: &ServiceVersion) -> Self {
        v1::ServiceVersion {
            number: v.number,
            at_ms: v.at.0,
            author: Some((&v.author).into()),
            spec: Some((&v.spec).into()),
            is_previous_spec: false,
            is_unproven: v.is_unproven,
        }
    }
}

impl TryFrom<v1::ServiceVersion> for ServiceVersion {
    type Error = Malformed;
    fn try_from(v: v1::ServiceVersion) -> Result<Self, Malformed> {
        Ok(ServiceVersion {
            number: v.number,
            at: Timestamp(v.at_ms),
            author: v.author.unwrap_or_default().into(),
            spec: nested(v.spec, "spec")?,
            is_unproven: v.is_unproven,
        })
    }
}

impl v1::Service {
    /// Returns a service as the managers' log and snapshots contain it. Answers to clients lack its versions.
    pub fn with_versions(service: &Service) -> v1::Service {
        let versions = service.versions.iter().map(|version| within(service, version));
        v1::Service { versions: versions.collect(), ..v1::Service::from(service) }
    }
}

/// Returns a version without its spec if the service has that too.
fn within(service: &Service, version: &ServiceVersion) -> v1::ServiceVersion {
    let is_previous_spec = service.previous_spec() == Some(&version.spec);
    if !is_previous_spec && service.spec != version.spec {
        return version.into();
    }
    let author = Some((&version.author).into());
    v1::ServiceVersion {
        number: version.number,
        at_ms: version.at.0,
        author,
        spec: None,
        is_previous_spec,
        is_unproven: version.is_unproven,
    }
}

/// Converts the versions of a service with these two specs. Those with the template of `current` share its memory.
pub(super) fn versions(
    wire: Vec<v1::ServiceVersion>,
    current: &ServiceSpec,
    previous: Option<&ServiceSpec>,
) -> Result<Vec<Arc<ServiceVersion>>, Malformed> {
    let mut versions = Vec::with_capacity(wire.len());
    for v in wire {
        let omitted = if v.is_previous_spec { previous } else { Some(current) };
        let mut spec: ServiceSpec = match omitted.filter(|_| v.spec.is_none()) {
            Some(spec) => spec.clone(),
            None => nested(v.spec, "versions.spec")?,
        };
        if spec.task == current.task {
            spec.task = Arc::clone(&current.task);
        }
        let author = v.author.unwrap_or_default().into();
        versions.push(Arc::new(ServiceVersion {
            number: v.number,
            at: Timestamp(v.at_ms),
            author,
            spec,
            is_unproven: v.is_unproven,
        }));
    }
    Ok(versions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_stored_and_not_sent_to_clients() {
        let author = Author { user: "alice".into(), machine: "m1".into() };
        let version = ServiceVersion {
            number: 7,
            at: Timestamp(9),
            author,
            spec: ServiceSpec::default(),
            is_unproven: true,
        };
        let service = Service { id: "s".into(), versions: vec![Arc::new(version)], ..Service::default() };
        assert_eq!(Service::try_from(v1::Service::with_versions(&service)).unwrap(), service);
        assert!(v1::Service::from(&service).versions.is_empty());
    }

    #[test]
    fn a_spec_is_stored_once() {
        let spec = |number: u64| ServiceSpec { sent: number.to_string(), ..ServiceSpec::default() };
        let version = |number| ServiceVersion {
            number,
            spec: spec(number),
            is_unproven: true,
            ..ServiceVersion::default()
        };
        let service = Service {
            id: "s".into(),
            spec: spec(3),
            releases: swarm_types::testing::releases_after(spec(2)),
            versions: (1..=3).map(version).map(Arc::new).collect(),
            ..Service::default()
        };
        let wire = v1::Service::with_versions(&service);
        let has_spec: Vec<bool> = wire.versions.iter().map(|version| version.spec.is_some()).collect();
        assert_eq!(has_spec, [true, false, false]);
        assert_eq!(Service::try_from(wire).unwrap(), service);
    }
}
