//! Records of standalone containers on disk: one file per container, with a message of `standalone.proto`.
//!
//! After a downgrade, an earlier release rewrites the records without the settings that it does not know, such as the user
//! namespace. Each spec therefore has a copy in a directory that those releases do not use.

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use prost::Message;
use swarm_proto::level::released_clients::complete_container;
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

    fn copies(&self) -> PathBuf {
        self.0.with_extension("specs")
    }

    fn copy(&self, id: &str) -> Option<v1::TaskSpec> {
        v1::TaskSpec::decode(fs::read(self.copies().join(id)).ok()?.as_slice()).ok()
    }

    /// Updates the copy of a record's spec. A failure is only logged, so that containers can be managed on a full disk.
    fn keep_copy(&self, record: &v1::StandaloneContainer) {
        let Some(v1::Task { id, spec: Some(spec), .. }) = &record.task else { return };
        if self.copy(id).as_ref() == Some(spec) {
            return;
        }
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(self.copies());
        let write = |()| file::replace(&self.copies().join(id), &spec.encode_to_vec(), Durability::Committed);
        if let Err(e) = created.and_then(write) {
            tracing::warn!(container.id = %id, error = %e, "cannot save the copy of the container's settings");
        }
    }

    /// Returns a record with the settings that an earlier release has dropped from it.
    fn completed(&self, mut record: v1::StandaloneContainer) -> v1::StandaloneContainer {
        if let Some(v1::Task { id, spec: Some(spec), .. }) = &mut record.task
            && let Some(copy) = self.copy(id)
            && copy != *spec
            && complete_container(&copy, spec).is_err()
        {
            tracing::warn!(container.id = %id, "an earlier release has changed the container's settings, reverting them");
            *spec = copy;
        }
        self.keep_copy(&record);
        record
    }

    /// Loads all valid records and removes damaged ones.
    pub(super) fn load(&self) -> io::Result<Vec<Container>> {
        let mut all = Vec::new();
        for path in file::complete_files(&self.0)? {
            let wire = v1::StandaloneContainer::decode(fs::read(&path)?.as_slice());
            match wire.map(|record| Container::try_from(self.completed(record))) {
                Ok(Ok(container)) => all.push(container),
                Ok(Err(_)) | Err(_) => {
                    tracing::warn!(file = %path.display(), "container record is damaged, removing the container");
                    fs::remove_file(path)?;
                }
            }
        }
        // An earlier release leaves the copy when it removes a container. The next start tries again.
        for copy in file::complete_files(&self.copies()).unwrap_or_default() {
            if copy.file_name().is_some_and(|id| !self.0.join(id).exists()) {
                fs::remove_file(copy).ok();
            }
        }
        Ok(all)
    }

    pub(super) fn keep(&self, container: &Container) -> io::Result<()> {
        let path = self.0.join(container.task.id.as_str());
        let record = v1::StandaloneContainer::from(container);
        file::replace_reserved(&path, &record.encode_to_vec(), Durability::Committed)?;
        self.keep_copy(&record);
        Ok(())
    }

    pub(super) fn forget(&self, id: TaskId) -> io::Result<()> {
        file::remove_if_exists(&self.0.join(id.as_str()))?;
        file::remove_if_exists(&self.copies().join(id.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::container::user_namespace::Userns;

    use super::*;

    #[test]
    fn settings_that_an_earlier_release_drops_are_restored() {
        let dir = tempfile::tempdir().unwrap();
        let records = Records::open(dir.path().join("records")).unwrap();
        let path = dir.path().join("records/c1");
        let container = |userns, hostname: &str| {
            let mut container = Container::default();
            (container.task.id, container.task.service) = ("c1".into(), swarm_types::task::STANDALONE.into());
            let spec = &mut Arc::make_mut(&mut container.task.spec).container;
            (spec.image, spec.hostname, spec.privileges.userns) = ("app".into(), hostname.into(), userns);
            container
        };
        for (set, left) in [
            (Userns::Private, Userns::Unset),
            (Userns::Required, Userns::Unset),
            (Userns::Required, Userns::Private),
        ] {
            records.keep(&container(set, "before")).unwrap();
            fs::write(&path, v1::StandaloneContainer::from(&container(left, "after")).encode_to_vec())
                .unwrap();
            for _start in 0..2 {
                let loaded = records.load().unwrap();
                let spec = &loaded[0].task.spec.container;
                assert_eq!((spec.privileges.userns, spec.hostname.as_str()), (set, "after"));
            }
        }
        fs::remove_file(path).unwrap();
        assert!(records.load().unwrap().is_empty());
        assert_eq!(records.copy("c1"), None);
    }
}
