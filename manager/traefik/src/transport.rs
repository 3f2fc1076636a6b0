//! Traefik's servers transports: the check of the certificates of tasks that speak HTTPS.
//!
//! Reads:   the servers transports of the cluster, the settings of Traefik's own service.
//! Writes:  nothing.
//! Never:   accepts any certificate unless Traefik does.
//! Start:   [`tls`].

use swarm_types::domain::access::{Check, Tls};

use super::{Read, Shared};

/// Returns the TLS of tasks whose labels name this transport, or none.
///
/// # Errors
/// Returns the reason why the router cannot be served.
pub(super) fn tls(name: Option<&str>, shared: &Shared<'_>, read: &mut Read) -> Result<Tls, String> {
    let Some(name) = name.filter(|name| !matches!(*name, "" | "default@internal")) else {
        return Ok(of_command(shared, read));
    };
    let transport = shared.file.transport(name)?;
    for key in &transport.ignored {
        read.remark(key, "the setting is not supported");
    }
    let check = if transport.is_insecure { Check::Insecure } else { Check::Authority };
    Ok(Tls { name: transport.server_name, check })
}

/// Returns the TLS that the arguments of Traefik give to all services.
fn of_command(shared: &Shared<'_>, read: &mut Read) -> Tls {
    if !shared.proxies.is_empty() && shared.proxies.iter().all(|proxy| proxy.is_insecure) {
        return Tls { check: Check::Insecure, ..Tls::default() };
    }
    let remark = "with the https scheme, tasks need a certificate for their domain from a CA that the nodes \
                  trust: for any other CA, use --domain with task-tls=";
    if !read.remarks.iter().any(|other| other == remark) {
        read.remarks.push(remark.to_owned());
    }
    Tls::default()
}
