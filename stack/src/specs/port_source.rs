//! Sources of a service's ports: `ports: [{target: 5432, published: 5432, x-from: [10.0.0.0/8]}]`.

use swarm_types::network::port_source::{self, PortSources};
use swarm_types::service::ServiceSpec;

use crate::extension::Extension;
use crate::model::{Port, Service};
use crate::value::Context;

const KEY: &str = Extension::From.name();

/// Adds the sources of the ports to those in the labels of the spec.
pub(super) fn add(service: &Service, spec: &mut ServiceSpec, context: &mut Context<'_>) {
    // The check of the spec reports invalid labels.
    let Ok(mut sources) = PortSources::from_labels(&spec.annotations.labels) else { return };
    for port in service.ports.iter().filter(|port| port.has_sources()) {
        match list(port, spec).and_then(|list| port_source::parse(&list)) {
            Ok(nets) => sources.set(&port.spec(), &nets),
            Err(why) => return context.error(port.at, format!("{KEY}: {why}")),
        }
    }
    sources.store(spec);
}

/// Returns the sources of a port, separated by commas.
fn list(port: &Port, spec: &ServiceSpec) -> Result<String, String> {
    if spec.endpoint.ports.is_empty() {
        return Err("ports on the host network are not published: use the host's firewall".into());
    }
    let texts: Option<Vec<&str>> = port.extensions.texts(Extension::From).into_iter().collect();
    texts.map(|texts| texts.join(",")).ok_or_else(|| "expected a subnet, or a list of subnets".to_owned())
}
