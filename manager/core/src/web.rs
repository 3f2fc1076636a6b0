//! Web: the service of the web interface, and the logins of its users.
//!
//! Reads:   services, the cluster.
//! Writes:  the logins of the cluster.
//! Never:   sees the secret of a token; gives a login other rights than an admin has chosen.
//! Start:   [`login::invite`], [`login::authenticate`], [`sso::log_in`], [`harm::check`].
//!
//! In other crates: `types/src/web.rs`, `manager/server/src/web.rs`.

pub mod harm;
pub mod login;
mod site;
pub mod sso;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::web::{SERVICE, own_host};

use crate::store::View;

/// Returns the service of the web interface; none while that is disabled. One that has logins stays the interface after a change of
/// its image, so that a rollback loses nothing.
pub fn service(view: &View) -> Option<&Arc<Service>> {
    let has_logins = |service: &Service| site::stored(view).is_some_and(|site| site.service == service.id);
    view.service_by_name(SERVICE)
        .filter(|service| service.spec.task.container.is_web_interface() || has_logins(service))
}

/// Returns the name at which browsers open the web interface, with its port unless that is 443.
pub fn host(view: &View) -> Option<&str> {
    let spec = &service(view)?.spec;
    own_host(&spec.task.container).or_else(|| spec.domains.first().map(|domain| domain.name.as_str()))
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
