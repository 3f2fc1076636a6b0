//! Endpoints of Docker's API: one file for each kind of object.

pub(crate) mod archive;
pub(crate) mod build;
pub(crate) mod container;
pub(crate) mod data;
pub(crate) mod event;
pub(crate) mod exec;
pub(crate) mod image;
mod image_size;
pub(crate) mod import;
pub(crate) mod log;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod registry;
pub(crate) mod search;
pub(crate) mod service;
mod service_image;
pub(crate) mod standalone;
pub(crate) mod swarm;
pub(crate) mod system;
pub(crate) mod task;
pub(crate) mod transfer;
mod until;
pub(crate) mod usage;
pub(crate) mod volume;

use swarm_proto::convert::Malformed;

use crate::problem::{Outcome, Problem};

/// Converts gRPC messages to the types of `swarm_types`.
fn all<M, T: TryFrom<M, Error = Malformed>>(messages: Vec<M>) -> Outcome<Vec<T>> {
    Ok(messages.into_iter().map(T::try_from).collect::<Result<_, _>>()?)
}

/// Returns a message that the daemon always sends, or an error if it is missing.
fn sent<T>(message: Option<T>) -> Outcome<T> {
    message.ok_or_else(|| {
        Problem::new(
            http::StatusCode::INTERNAL_SERVER_ERROR,
            "the daemon's response is missing the requested object",
        )
    })
}
