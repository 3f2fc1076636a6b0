//! Web interface: its service, whose names no other service may share.
//!
//! Reads:   services, the cluster.
//! Writes:  nothing.
//! Never:   checks a login.
//! Start:   [`shared_name`].

use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::web::SERVICE;

use super::View;

/// Returns the service of the web interface; none while that is disabled. One that has logins stays the interface after a change of
/// its image, so that a rollback loses nothing.
pub fn service(view: &View) -> Option<&Arc<Service>> {
    let has_logins = |service: &Service| site(view).is_some_and(|(id, _)| id == service.id);
    view.service_by_name(SERVICE)
        .filter(|service| service.spec.task.container.is_web_interface() || has_logins(service))
}

/// Returns a name that a service would share with another one, with that service, if either is the web interface. A script
/// under any path of the name could act as the users.
pub(crate) fn shared_name<'a>(
    view: &'a View,
    id: &ServiceId,
    spec: &ServiceSpec,
) -> Option<(&'a str, &'a Arc<Service>)> {
    let shared = |other: &'a Arc<Service>| {
        let mut names = other.spec.domains.iter().map(|domain| domain.name.as_str());
        let name = names.find(|name| spec.domains.iter().any(|own| own.name == *name))?;
        (other.id != *id).then_some((name, other))
    };
    match spec.task.container.is_web_interface() {
        true => view.services().find_map(shared),
        false => service(view).and_then(shared),
    }
}

/// Returns the service for which the stored logins were made, and its names, separated by spaces.
pub(crate) fn site(view: &View) -> Option<(ServiceId, &str)> {
    let (service, names) = view.cluster()?.web.site.split_once(' ')?;
    Some((service.parse().ok()?, names))
}
