//! Check for ports that cannot be published together.

use std::collections::BTreeMap;

use swarm_types::network::endpoint::{self, Protocol};

use crate::message::Position;
use crate::model::Project;
use crate::value::Context;

/// A published port with its service and position.
type Known<'a> = (&'a str, Position, endpoint::Port);

/// Reports ports that are published twice, by the rules of the managers. A service may list the same port twice.
pub(super) fn twice(project: &Project, context: &mut Context<'_>) {
    let mut known: BTreeMap<(u16, Protocol), Vec<Known<'_>>> = BTreeMap::new();
    for (name, service) in &project.services {
        let ports = service.ports.iter().filter(|port| !port.is_covered_by(&service.ports));
        for (at, port) in ports.map(|port| (port.at, port.spec())) {
            let others = known.entry((port.published, port.protocol)).or_default();
            if port.published == 0 || others.iter().any(|(other, _, same)| other == name && *same == port) {
                continue;
            }
            let excludes = |(other, _, first): &&Known<'_>| match other == name {
                true => port.collides_with(first),
                false => port.excludes(first),
            };
            if let Some((other, Position { line, .. }, _)) = others.iter().find(excludes) {
                let text = format!(
                    "ports: {}/{} is already published by {other} on line {line}: choose another port for one of them",
                    port.published,
                    port.protocol.as_str()
                );
                context.below("services", |context| context.below(name, |context| context.error(at, text)));
            }
            others.push((name, at, port));
        }
    }
}
