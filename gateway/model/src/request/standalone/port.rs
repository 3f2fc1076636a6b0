//! Published ports in requests of `docker run`.

use std::collections::BTreeMap;

use swarm_types::meta::Labels;
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::network::port_source::LABEL_PREFIX;
use swarm_types::text::port;

use crate::request::create::Binding;
use crate::request::{Refused, invalid};

/// Parses ports of the container with their protocol, such as `80/tcp` or `8000-8010/udp`.
fn targets(text: &str) -> Result<impl ExactSizeIterator<Item = Port>, Refused> {
    match port::exposed(text) {
        Ok((numbers, protocol)) if *numbers.start() > 0 => Ok(numbers.map(move |target| Port {
            protocol,
            target,
            published: 0,
            mode: PublishMode::Host,
            host_ip: None,
            is_restricted: false,
        })),
        _ => invalid(format!("invalid port `{text}`: expected NUMBER/tcp, NUMBER/udp or NUMBER/sctp")),
    }
}

/// Publishes the ports that an image exposes, unless the request publishes them already.
///
/// # Errors
/// A text is not a valid port.
pub fn add_exposed<'a>(
    ports: &mut Vec<Port>,
    exposed: impl Iterator<Item = &'a String>,
) -> Result<(), Refused> {
    for text in exposed {
        for port in targets(text)? {
            if !ports.iter().any(|known| (known.target, known.protocol) == (port.target, port.protocol)) {
                ports.push(port);
            }
        }
    }
    Ok(())
}

pub(super) fn ports(bindings: &BTreeMap<String, Vec<Binding>>) -> Result<Vec<Port>, Refused> {
    let mut all = Vec::new();
    for (target, bindings) in bindings {
        for binding in bindings {
            let wrong = |text: &str, what: &str| {
                Refused::Invalid(format!("invalid port specification: `{text}` is not {what}"))
            };
            let published = match binding.host_port.trim() {
                "" => 0,
                text => text.parse().map_err(|_| wrong(text, "one port"))?,
            };
            let ip = &binding.host_ip;
            let host_ip = port::address(ip).map_err(|_| wrong(ip, "an IP address"))?;
            let ports = targets(target)?;
            if ports.len() > 1 && published > 0 {
                return Err(wrong(target, "a single port, like the published port"));
            }
            all.extend(ports.map(|port| Port { published, host_ip, ..port }));
        }
    }
    Ok(all)
}

/// Refuses labels with the sources of a port: the container's ports would be open to all.
pub(super) fn refuse_sources(labels: &Labels) -> Result<(), Refused> {
    match labels.keys().find(|name| name.starts_with(LABEL_PREFIX)) {
        None => Ok(()),
        Some(name) => invalid(format!(
            "label `{name}`: source restrictions only apply to service ports: create a service"
        )),
    }
}
