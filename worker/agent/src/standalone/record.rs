//! Records of standalone containers on disk: one file per container, with a message of `standalone.proto`.

use std::collections::BTreeSet;
use std::error::Error;
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use prost::Message;
use swarm_proto::v1;
use swarm_sys::file::{self, Durability};
use swarm_types::id::TaskId;

use super::{Container, migration};

/// Folder of the record files.
pub(super) struct Records(PathBuf);

/// Content of that folder.
pub(super) struct Loaded {
    pub(super) containers: Vec<Container>,
    /// Ids of all containers that have a file, also one that cannot be read.
    pub(super) recorded: BTreeSet<TaskId>,
}

impl Records {
    pub(super) fn open(dir: PathBuf) -> io::Result<Records> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        migration::take_spec_copies(&dir)?;
        Ok(Records(dir))
    }

    /// Loads the records. One that cannot be read stays, because the fault may be this program's.
    pub(super) fn load(&self) -> io::Result<Loaded> {
        let mut loaded = Loaded { containers: Vec::new(), recorded: BTreeSet::new() };
        for path in file::complete_files(&self.0)? {
            loaded.recorded.extend(path.file_name().and_then(|name| name.to_str()?.parse::<TaskId>().ok()));
            match read(&path) {
                Ok(container) => loaded.containers.push(container),
                Err(e) => tracing::error!(
                    file = %path.display(),
                    error = %e,
                    "container record cannot be read, so its container is kept but not listed: restore the file, or \
                     delete it to remove the container, and restart swarmd"
                ),
            }
        }
        Ok(loaded)
    }

    pub(super) fn keep(&self, container: &Container) -> io::Result<()> {
        let path = self.0.join(container.task.id.as_str());
        let record = v1::StandaloneContainer::from(container);
        file::replace_reserved(&path, &record.encode_to_vec(), Durability::Committed)
    }

    pub(super) fn forget(&self, id: TaskId) -> io::Result<()> {
        file::remove_if_exists(&self.0.join(id.as_str()))
    }
}

fn read(path: &Path) -> Result<Container, Box<dyn Error>> {
    let record = v1::StandaloneContainer::decode(fs::read(path)?.as_slice())?;
    Ok(record.try_into()?)
}
