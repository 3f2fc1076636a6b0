//! The image of a service whose client sends a tag: the spec gets the digest, and the client reads back the tag.

use std::sync::Arc;

use serde_json::json;
use swarm_types::network::Network;
use swarm_types::service::ServiceSpec;

use super::Refused;
use super::service::read_change;
use crate::{inspect, sent};

/// Meaning of an update for the image of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// The client sends the spec as it has read it.
    Repeat,
    /// The tasks stay, as when the service is scaled.
    Settings,
    /// The tasks are replaced.
    Release,
}

/// Classifies a spec from [`read_change`].
///
/// # Errors
/// Same as [`read_change`].
pub fn change(sent: &ServiceSpec, stored: &ServiceSpec, networks: &[Network]) -> Result<Change, Refused> {
    // Unlike the stored spec, this one lacks what managers add, as the client's does.
    let mut shown = read_change(inspect::spec(stored), stored, networks)?;
    shown.sent.clone_from(&sent.sent);
    Ok(match shown.task.runs_as(&sent.task) {
        false => Change::Release,
        true if shown == *sent => Change::Repeat,
        true => Change::Settings,
    })
}

/// Replaces the image that a client has sent. `inspect` still shows the client's.
pub fn set_image(spec: &mut ServiceSpec, image: &str) {
    if spec.task.container.image != image {
        let tag = std::mem::replace(&mut Arc::make_mut(&mut spec.task).container.image, image.to_owned());
        sent::insert(&mut spec.sent, sent::IMAGE, json!([image, tag]));
    }
}
