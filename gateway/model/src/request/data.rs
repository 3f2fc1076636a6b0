//! Requests that create or change secrets, configs and volumes.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use serde::Deserialize;
use serde_json::Value;
use swarm_types::data::DataSpec;
use swarm_types::meta::Annotations;
use swarm_types::volume::VolumeSpec;

use super::{Refused, invalid};

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Data {
    name: String,
    labels: BTreeMap<String, String>,
    data: String,
    driver: Driver,
    templating: Driver,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Driver {
    name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Volume {
    name: String,
    driver: String,
    driver_opts: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
    cluster_volume_spec: Option<Value>,
}

/// Reads the spec of a secret or config.
///
/// # Errors
/// The body is malformed, or requests a driver.
pub fn read(body: Value) -> Result<DataSpec, Refused> {
    let data: Data = super::read(body)?;
    if !data.driver.name.is_empty() {
        return invalid(format!(
            "Driver: unsupported driver `{}`: secrets are stored by the managers",
            data.driver.name
        ));
    }
    let is_template = match data.templating.name.as_str() {
        "" => false,
        "golang" => true,
        other => return invalid(format!("Templating: unknown driver `{other}`: only golang is supported")),
    };
    // Docker accepts standard and URL-safe base64.
    let content = STANDARD.decode(&data.data).or_else(|_| URL_SAFE.decode(&data.data));
    let content = content.map_err(|e| Refused::Invalid(format!("Data: not base64: {e}")))?;
    let annotations = Annotations { name: data.name, labels: data.labels };
    Ok(DataSpec { annotations, content: content.into(), is_template })
}

/// Reads the body of `POST /volumes/create`.
///
/// # Errors
/// The body is malformed, or requests a volume of a storage plugin.
pub fn volume(body: Value) -> Result<VolumeSpec, Refused> {
    let volume: Volume = super::read(body)?;
    if volume.cluster_volume_spec.is_some() {
        return invalid("ClusterVolumeSpec: storage plugins are not supported");
    }
    Ok(VolumeSpec {
        annotations: Annotations { name: volume.name, labels: volume.labels },
        driver: volume.driver,
        options: volume.driver_opts,
        backup: None,
        snapshots: false,
        standby: 0,
    })
}
