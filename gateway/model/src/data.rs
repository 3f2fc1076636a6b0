//! JSON of secrets, configs and volumes.

use base64::Engine;
use serde_json::{Map, Value, json};
use swarm_types::data::{DataKind, DataObject};
use swarm_types::id::NodeId;
use swarm_types::node::Node;
use swarm_types::volume::{LOCAL, Volume};

use crate::inspect::{head, labels};
use crate::summary::VolumeSummary;

/// Returns a secret or config. The content of a secret is left out, as in Docker.
pub fn data(object: &DataObject) -> Value {
    let mut out = head(object.id, &object.meta);
    let mut spec = Map::new();
    spec.insert("Name".into(), object.spec.annotations.name.clone().into());
    spec.insert("Labels".into(), labels(&object.spec.annotations.labels));
    if object.kind == DataKind::Config {
        let text = base64::engine::general_purpose::STANDARD.encode(&object.spec.content.0);
        spec.insert("Data".into(), text.into());
    }
    if object.spec.is_template {
        spec.insert("Templating".into(), json!({"Name": "golang", "Options": null}));
    }
    out.insert("Spec".into(), spec.into());
    out.insert("Revision".into(), object.revision.into());
    Value::Object(out)
}

/// Returns a volume. `nodes`: all nodes of the cluster.
pub fn volume(volume: &Volume, nodes: &[Node]) -> VolumeSummary {
    let spec = &volume.spec;
    let driver = if spec.driver.is_empty() { LOCAL } else { &spec.driver };
    let here = nodes.iter().filter(|node| volume.nodes.contains(&node.id));
    let mut extensions = Map::new();
    extensions.insert("Nodes".into(), here.map(Node::display_name).collect());
    add_snapshots(&mut extensions, volume, nodes);
    VolumeSummary {
        created_at: volume.meta.created_at.to_string(),
        driver: driver.to_owned(),
        labels: Some(spec.annotations.labels.clone()),
        name: spec.annotations.name.clone(),
        options: Some(spec.options.clone()),
        scope: "local".into(),
        extensions,
        ..VolumeSummary::default()
    }
}

/// Adds the settings and states of snapshots and the standby copy, as far as the volume has them.
fn add_snapshots(out: &mut Map<String, Value>, volume: &Volume, nodes: &[Node]) {
    let name = |id: NodeId| {
        let node = nodes.iter().find(|node| node.id == id);
        node.map_or_else(|| id.to_string(), |node| node.display_name().to_owned())
    };
    if volume.spec.snapshots {
        out.insert("Snapshots".into(), json!(true));
    }
    if volume.spec.standby > 0 {
        let state = volume.standby.as_deref();
        let standby = json!({
            "Copies": volume.spec.standby,
            "Node": state.map(|state| name(state.node)).unwrap_or_default(),
            "TakenAt": state.and_then(|state| state.copy).map(|copy| copy.taken_at.to_string()),
            "Error": state.map_or("", |state| state.error.as_str()),
        });
        out.insert("Standby".into(), standby);
    }
    let is_requested = volume.spec.needs_reflinks(false);
    if let Some(one) = &volume.deploy_snapshot
        && (is_requested || one.error.is_empty() || one.restoring.is_some())
    {
        let snapshot = json!({
            "ID": one.id.to_string(),
            "Stack": one.stack,
            "Node": name(one.node),
            "TakenAt": one.taken_at.to_string(),
            "Error": one.error,
        });
        out.insert("DeploySnapshot".into(), snapshot);
    }
    let failovers = volume.failovers.iter().map(|(from, one)| {
        json!({
            "From": name(*from),
            "To": name(one.to),
            "At": one.at.to_string(),
            "MissingSeconds": one.missing.as_secs_f64(),
            "KeptAs": one.kept_as,
        })
    });
    if !volume.failovers.is_empty() {
        out.insert("Failovers".into(), failovers.collect());
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::volume::snapshot::DeploySnapshot;

    use super::*;

    #[test]
    fn only_a_volume_with_the_settings_has_their_keys() {
        let mut one = Volume::default();
        let plain = json!(volume(&one, &[]));
        let refused = DeploySnapshot { error: "no reflinks".into(), ..DeploySnapshot::default() };
        one.deploy_snapshot = Some(Box::new(refused));
        assert_eq!(json!(volume(&one, &[])), plain);
        (one.spec.snapshots, one.spec.standby) = (true, 1);
        let out = json!(volume(&one, &[]));
        assert_eq!(out["Snapshots"], true);
        assert_eq!(out["Standby"], json!({"Copies": 1, "Node": "", "TakenAt": null, "Error": ""}));
        assert_eq!(out["DeploySnapshot"]["Error"], "no reflinks");
    }
}
