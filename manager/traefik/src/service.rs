//! Traefik's services: the port on which tasks get the requests of a router.
//!
//! Reads:   labels of services.
//! Writes:  nothing.
//! Never:   sends requests to a port that the labels do not name.
//! Start:   [`port`].

use swarm_types::domain::access::Tls;

use super::word::{self, Effect};
use super::{Options, Parts, Read, Shared, is_no, transport};

/// Returns the port of the service that a router leads to, and its TLS. Port 0: the one that the image exposes. `sticky`:
/// becomes true if a client stays at one task.
///
/// # Errors
/// Returns the reason why the router cannot be served.
pub(super) fn port(
    options: &Options<'_>,
    services: &Parts<'_>,
    shared: &Shared<'_>,
    sticky: &mut bool,
    read: &mut Read,
) -> Result<(u16, Option<Tls>), String> {
    let wanted = options.get("service").map(|label| label.value.to_ascii_lowercase());
    let found = match wanted.as_deref().map(|name| name.split_once('@').unwrap_or((name, "docker"))) {
        Some((_, "internal")) => return Err("it belongs to Traefik itself".into()),
        Some((name, "docker" | "swarm")) => {
            Some(services.get(name).ok_or_else(|| format!("no label defines service {name}"))?)
        }
        Some((name, place)) => return Err(format!("service {name} is in Traefik's {place}")),
        None if services.len() > 1 => {
            return Err("several services are defined, and the router selects none".into());
        }
        None => services.values().next(),
    };
    let (mut port, mut is_https, mut named) = (0, false, None);
    for (option, label) in found.into_iter().flatten() {
        match word::find(word::SERVICE, option) {
            Some(Effect::Same) => {}
            Some(Effect::Ignored(why)) => read.remark(label.key, why),
            Some(Effect::Refused(why)) => return Err(why.into()),
            None => return Err(format!("label {} is unknown", label.key)),
        }
        match (option.as_str(), label.value) {
            ("loadbalancer.server.port", text) => match text.parse() {
                Ok(number) if number != 0 => port = number,
                _ => return Err(format!("`{text}` is not a port")),
            },
            ("loadbalancer.server.scheme", "http") => {}
            ("loadbalancer.server.scheme", "h2c") => {
                read.remark(label.key, "tasks receive gRPC over HTTP/2 and everything else over HTTP/1.1");
            }
            ("loadbalancer.server.scheme", "https") => is_https = true,
            ("loadbalancer.server.scheme", _) => {
                return Err("tasks are reached over HTTP or HTTPS only".into());
            }
            ("loadbalancer.serverstransport", _) => named = Some(*label),
            ("loadbalancer.passhostheader", value) if is_no(value) => {
                read.remark(label.key, "tasks always receive the client's Host header");
            }
            (option, value) if option.starts_with("loadbalancer.sticky") => *sticky |= !is_no(value),
            _ => {}
        }
    }
    if is_https {
        return Ok((port, Some(transport::tls(named.map(|label| label.value), shared, read)?)));
    }
    if let Some(label) = named {
        read.remark(label.key, "it applies only to the https scheme");
    }
    Ok((port, None))
}
