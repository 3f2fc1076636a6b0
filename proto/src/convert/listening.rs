//! The ports on which tasks have listened, or must listen.

use swarm_types::task::listening::{AwaitedPorts, DeclaredPorts, Listening, Route};

use super::Malformed;
use super::network::{from_wire, to_wire};
use super::task::port_numbers;
use crate::v1;
use crate::v1::declared_ports::Published;

impl From<&DeclaredPorts> for v1::DeclaredPorts {
    fn from(ports: &DeclaredPorts) -> Self {
        let exposed = ports.exposed.iter().copied().map(u32::from).collect();
        let mut wire = v1::DeclaredPorts { exposed, ..Self::default() };
        for route in &ports.routes {
            match route {
                Route::Port { protocol, published } => {
                    wire.published
                        .push(Published { protocol: to_wire(*protocol).into(), number: (*published).into() });
                }
                Route::Domain(domain) => wire.domains.push(domain.clone()),
            }
        }
        wire
    }
}

fn declared_ports(wire: Option<v1::DeclaredPorts>) -> Result<DeclaredPorts, Malformed> {
    let wire = wire.unwrap_or_default();
    let mut routes = Vec::from_iter(wire.domains.into_iter().map(Route::Domain));
    for port in wire.published {
        let published = u16::try_from(port.number).map_err(|e| Malformed::new("published", e))?;
        routes.push(Route::Port { protocol: from_wire(port.protocol)?, published });
    }
    Ok(DeclaredPorts {
        routes: routes.into_iter().collect(),
        exposed: port_numbers(wire.exposed)?.into_iter().collect(),
    })
}

impl From<&Listening> for v1::ListeningStatus {
    fn from(listening: &Listening) -> Self {
        v1::ListeningStatus { is_open: listening.is_open, ports: Some((&listening.ports).into()) }
    }
}

impl TryFrom<v1::ListeningStatus> for Listening {
    type Error = Malformed;
    fn try_from(wire: v1::ListeningStatus) -> Result<Self, Malformed> {
        Ok(Listening { is_open: wire.is_open, ports: declared_ports(wire.ports)? })
    }
}

impl From<&AwaitedPorts> for v1::AwaitedPorts {
    fn from(awaited: &AwaitedPorts) -> Self {
        v1::AwaitedPorts { ports: Some((&awaited.ports).into()), is_required: awaited.is_required }
    }
}

impl TryFrom<v1::AwaitedPorts> for AwaitedPorts {
    type Error = Malformed;
    fn try_from(wire: v1::AwaitedPorts) -> Result<Self, Malformed> {
        Ok(AwaitedPorts { ports: declared_ports(wire.ports)?, is_required: wire.is_required })
    }
}
