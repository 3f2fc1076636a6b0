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

use swarm_types::web::own_host;

use crate::store::View;
pub use crate::store::web_interface::service;

/// Returns the name at which browsers open the web interface, with its port unless that is 443.
pub fn host(view: &View) -> Option<&str> {
    let spec = &service(view)?.spec;
    own_host(&spec.task.container).or_else(|| spec.domains.first().map(|domain| domain.name.as_str()))
}
