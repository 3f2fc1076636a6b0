//! Records of standalone containers on disk: one file per container, with a message of `standalone.proto`.

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use prost::Message;
use swarm_proto::v1;
use swarm_sys::file::{self, Durability};
use swarm_types::id::TaskId;

use super::Container;

/// Folder of the record files.
pub(super) struct Records(PathBuf);

impl Records {
    pub(super) fn open(dir: PathBuf) -> io::Result<Records> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        Ok(Records(dir))
    }

    /// Loads all valid records and removes damaged ones.
    pub(super) fn load(&self) -> io::Result<Vec<Container>> {
        let mut all = Vec::new();
        for path in file::complete_files(&self.0)? {
            let wire = v1::StandaloneContainer::decode(fs::read(&path)?.as_slice());
            match wire.map(Container::try_from) {
                Ok(Ok(container)) => all.push(container),
                Ok(Err(_)) | Err(_) => {
                    tracing::warn!(file = %path.display(), "container record is damaged, removing the container");
                    fs::remove_file(path)?;
                }
            }
        }
        Ok(all)
    }

    pub(super) fn keep(&self, container: &Container) -> io::Result<()> {
        let path = self.0.join(container.task.id.as_str());
        let record = v1::StandaloneContainer::from(container).encode_to_vec();
        file::replace_reserved(&path, &record, Durability::Committed)
    }

    pub(super) fn forget(&self, id: TaskId) -> io::Result<()> {
        file::remove_if_exists(&self.0.join(id.as_str()))
    }
}
