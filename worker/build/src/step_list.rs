//! Steps that an image lists in its configuration, so that another node can use their results (`docker build
//! --cache-to type=inline`, then `--cache-from IMAGE`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use swarm_sys::error::chain;
use swarm_worker_image::Digest;

use super::host::{Done, Progress, Request};
use super::job::Job;

/// Key of the configuration.
pub(super) const STEPS: &str = "swarmd.steps";

/// A step in the configuration of an image.
#[derive(Serialize, Deserialize)]
struct Listed {
    /// Digest of all that the step depends on.
    step: Digest,
    /// None if the step changed no file.
    layer: Option<Digest>,
}

/// Adds the steps to the configuration whose layers are in the image.
pub(super) fn list_steps(image: &mut Map<String, Value>, steps: &BTreeMap<Digest, Done>, layers: &[Digest]) {
    let is_in_image = |done: &Done| done.layer.as_ref().is_none_or(|layer| layers.contains(layer));
    let steps = steps.iter().filter(|(_, done)| is_in_image(done));
    let steps = steps.map(|(step, done)| Listed { step: step.clone(), layer: done.layer.clone() });
    if let Ok(list) = serde_json::to_value(steps.collect::<Vec<_>>()) {
        image.insert(STEPS.to_owned(), list);
    }
}

/// Returns the steps that a configuration lists.
pub(super) fn listed_steps(config: &str) -> Result<BTreeMap<Digest, Done>, String> {
    let mut config: Map<String, Value> =
        serde_json::from_str(config).map_err(|e| format!("read the configuration of the image: {e}"))?;
    let list = config.remove(STEPS).ok_or("it lists no steps: build it with --cache-to type=inline")?;
    let list: Vec<Listed> =
        serde_json::from_value(list).map_err(|e| format!("read the steps of the image: {e}"))?;
    Ok(list.into_iter().map(|Listed { step, layer }| (step, Done { layer })).collect())
}

impl Job {
    /// Uses the steps that other images list. Without them the build only takes longer.
    pub(super) async fn import_steps(&self) {
        for image in &self.spec.cache_from {
            let imported: Result<(), _> = self.host.ask(Request::ImportSteps(image.clone())).await;
            if let Err(e) = imported {
                let warning = format!("no cached steps from {image}: {}", chain(&e));
                self.host.tell(0, Progress::Warning(warning)).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_lists_the_steps_that_made_it() {
        let step =
            |name: &[u8], layer: Option<&[u8]>| (Digest::of(name), Done { layer: layer.map(Digest::of) });
        let steps =
            BTreeMap::from([step(b"run", Some(b"1")), step(b"none", None), step(b"other", Some(b"2"))]);
        let mut image = Map::new();
        list_steps(&mut image, &steps, &[Digest::of(b"0"), Digest::of(b"1")]);
        let listed = listed_steps(&Value::from(image).to_string()).unwrap();
        assert_eq!(listed.keys().collect::<Vec<_>>().len(), 2);
        assert_eq!(listed[&Digest::of(b"run")].layer, Some(Digest::of(b"1")));
        assert!(listed[&Digest::of(b"none")].layer.is_none());
        assert!(listed_steps("{}").unwrap_err().contains("--cache-to type=inline"));
    }
}
