//! [`Committed`]: a container, as a commit reads it.

use std::io;
use std::path::PathBuf;

use swarm_worker_build::Container;

use crate::container::{ContainerConfig, Containers};

/// A container of which an image is made.
#[derive(Clone, Copy)]
pub(super) struct Committed<'a> {
    pub(super) containers: &'a Containers,
    pub(super) id: &'a str,
}

impl Container for Committed<'_> {
    fn config(&self) -> Option<ContainerConfig> {
        self.containers.config(self.id)
    }

    fn changes(&self) -> Result<PathBuf, String> {
        self.containers.check_layer(self.id).map_err(|e| e.to_string())?;
        Ok(self.containers.changes_dir(self.id))
    }

    fn pause(&self) -> Option<Box<dyn Send + '_>> {
        let Committed { containers, id } = *self;
        if containers.processes(id).is_empty() || containers.is_frozen(id) {
            return None;
        }
        containers.freeze(id, true).ok()?;
        Some(Box::new(Paused(*self)))
    }
}

/// A frozen container, thawed when this is dropped.
struct Paused<'a>(Committed<'a>);

impl Drop for Paused<'_> {
    fn drop(&mut self) {
        let Committed { containers, id } = self.0;
        match containers.freeze(id, false) {
            // It has ended meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::error!(container = id, %error, "container stays paused after a commit: unpause it");
            }
            Ok(()) => {}
        }
    }
}
