//! Check for settings of external networks and volumes: these exist already, and no deploy changes them.

use crate::message::Position;
use crate::model::Project;
use crate::value::Context;

/// Reports an error for a volume, as Docker does, and a warning for a network, which Docker takes.
pub(super) fn settings(project: &Project, context: &mut Context<'_>) {
    for (name, volume) in project.volumes.iter().filter(|(_, volume)| volume.external) {
        let keys = [
            ("driver", volume.driver.is_some()),
            ("driver_opts", !volume.driver_opts.is_empty()),
            ("labels", !volume.labels.is_empty()),
        ];
        if let Some(keys) = given(&keys) {
            let text = format!(
                "{keys} and `external: true` are mutually exclusive: an external volume keeps its \
                 existing settings; remove one of them"
            );
            below("volumes", name, context, |context| context.error(volume.at, text));
        }
    }
    for (name, network) in project.networks.iter().filter(|(_, network)| network.external) {
        let keys = [
            ("driver", network.driver.is_some()),
            ("driver_opts", !network.driver_opts.is_empty()),
            ("ipam", network.ipam.is_some()),
            ("internal", network.internal),
            ("attachable", network.attachable),
            ("labels", !network.labels.is_empty()),
        ];
        if let Some(keys) = given(&keys) {
            let text =
                " has no effect with `external: true`: an external network keeps its existing settings";
            below("networks", name, context, |context| warn(&keys, network.at, text, context));
        }
    }
}

fn warn(keys: &str, at: Position, text: &str, context: &mut Context<'_>) {
    let subject = context.about() + keys;
    context.report.minor_warning(at, subject, text);
}

/// Returns the keys that are given, such as `` `driver`, `labels` ``; none if there are none.
fn given(keys: &[(&str, bool)]) -> Option<String> {
    let given: Vec<String> =
        keys.iter().filter(|(_, is_given)| *is_given).map(|(key, _)| format!("`{key}`")).collect();
    (!given.is_empty()).then(|| given.join(", "))
}

fn below(section: &str, name: &str, context: &mut Context<'_>, visit: impl FnOnce(&mut Context<'_>)) {
    context.below(section, |context| context.below(name, visit));
}
