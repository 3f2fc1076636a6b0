//! Unfit service: one whose tasks would use a volume with a standby copy on several nodes, or without a lease.
//!
//! Reads:   volumes, nodes.
//! Writes:  nothing.
//! Never:   considers nodes that join later, or names with the id of a task.
//! Start:   [`check_volume`], [`check_service`].

use swarm_types::container::MountKind;
use swarm_types::id::ServiceId;
use swarm_types::node::Node;
use swarm_types::service::ServiceSpec;
use swarm_types::template::task::{self as template, Fields};

use super::name_of;
use crate::control::Denied;
use crate::store::View;

/// Fails if a service keeps the volume from having a standby copy.
pub(super) fn check_volume(view: &View, name: &str) -> Result<(), Denied> {
    view.services().try_for_each(|service| check(view, &service.id, &service.spec, name))
}

/// Fails if the service cannot use one of its volumes, because that has a standby copy.
pub(crate) fn check_service(view: &View, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Denied> {
    let mut with_standby = view.volumes().filter(|volume| volume.standby.is_some());
    with_standby.try_for_each(|volume| check(view, id, spec, name_of(volume)))
}

fn check(view: &View, id: &ServiceId, spec: &ServiceSpec, name: &str) -> Result<(), Denied> {
    let (service, is_global) = (&spec.annotations.name, spec.mode.is_per_node());
    if is_global && spec.uses_volume(id, name) {
        return Err(Denied::Precondition(format!(
            "volume {name} cannot have a standby copy while the global service {service} uses it: with one, only the \
             tasks of one node may use it"
        )));
    }
    for mount in &spec.task.container.mounts {
        let source = mount.source.as_str();
        if matches!(mount.kind, MountKind::Volume(_))
            && template::name(source, id, &spec.annotations, u64::from(!is_global)).is_none()
            && view.nodes().any(|node| is_named_on(node, id, spec, source, name))
        {
            return Err(Denied::Precondition(format!(
                "volume {name} cannot have a standby copy while service {service} mounts it as `{source}`: use a name \
                 that does not depend on the node"
            )));
        }
    }
    Ok(())
}

/// True if the template `source` gives `name` for some slot on the node.
fn is_named_on(node: &Node, id: &ServiceId, spec: &ServiceSpec, source: &str, name: &str) -> bool {
    let platform = &node.description.platform;
    // In a global service the slot is the id of the node.
    let mut slots = name
        .split(|c: char| !c.is_ascii_digit())
        .filter(|digits| !digits.is_empty())
        .chain([node.id.as_str()]);
    slots.any(|slot| {
        let fields = Fields {
            service: id.as_str(),
            annotations: Some(&spec.annotations),
            node: &[("ID", node.id.as_str()), ("Hostname", node.description.hostname.as_str())],
            platform: &[("Architecture", platform.architecture.as_str()), ("OS", platform.os.as_str())],
            task: &[("Slot", slot)],
        };
        template::setting(source, &fields).is_ok_and(|rendered| rendered == name)
    })
}

#[cfg(test)]
mod tests {}
