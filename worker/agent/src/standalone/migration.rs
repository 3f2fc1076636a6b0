//! Migration of the records of standalone containers, at the start of the daemon.
//!
//! Releases from 0.3.0 to 0.6.0 kept a copy of each spec in the directory `*.specs`. After a downgrade, an earlier release
//! rewrote the records without the settings that it did not know, such as the user namespace, and left the copies alone.

use std::fs;
use std::io;
use std::path::Path;

use prost::Message;
use swarm_proto::v1;
use swarm_sys::file::{self, Durability};

/// Gives each record in `records` the spec in its copy, and deletes the copies.
pub(super) fn take_spec_copies(records: &Path) -> io::Result<()> {
    let copies = records.with_extension("specs");
    let Some(paths) = file::if_exists(file::complete_files(&copies))? else { return Ok(()) };
    for copy in paths {
        take_copy(&copy, &records.join(copy.file_name().unwrap_or_default()))?;
    }
    fs::remove_dir_all(&copies)?;
    // A copy that reappeared after a power loss would undo later changes.
    fs::File::open(records.parent().unwrap_or(records))?.sync_all()
}

fn take_copy(copy: &Path, path: &Path) -> io::Result<()> {
    let (Some(spec), Some(mut record)) = (read::<v1::TaskSpec>(copy), read::<v1::StandaloneContainer>(path))
    else {
        return Ok(());
    };
    let Some(task) = record.task.as_mut().filter(|task| task.spec.as_ref() != Some(&spec)) else {
        return Ok(());
    };
    task.spec = Some(spec);
    file::replace_reserved(path, &record.encode_to_vec(), Durability::Committed)
}

/// Returns none for a copy that outlived its container, and for a damaged file.
fn read<M: Message + Default>(path: &Path) -> Option<M> {
    M::decode(fs::read(path).ok()?.as_slice()).ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::container::user_namespace::Userns;

    use super::super::Container;
    use super::super::record::Records;
    use super::*;

    fn container(userns: Userns) -> Container {
        let mut container = Container::default();
        (container.task.id, container.task.service) = ("c1".into(), swarm_types::task::STANDALONE.into());
        let spec = &mut Arc::make_mut(&mut container.task.spec).container;
        (spec.image, spec.privileges.userns) = ("app".into(), userns);
        container
    }

    #[test]
    fn a_container_gets_back_the_user_namespace_that_a_downgrade_has_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let (records, copies) = (dir.path().join("records"), dir.path().join("records.specs"));
        Records::open(records.clone()).unwrap().keep(&container(Userns::Unset)).unwrap();
        fs::create_dir(&copies).unwrap();
        let whole = container(Userns::Required);
        for id in ["c1", "removed"] {
            fs::write(copies.join(id), v1::TaskSpec::from(&*whole.task.spec).encode_to_vec()).unwrap();
        }
        for _start in 0..2 {
            let loaded = Records::open(records.clone()).unwrap().load().unwrap();
            let specs = Vec::from_iter(loaded.containers.iter().map(|one| &one.task.spec));
            assert_eq!(specs, [&whole.task.spec]);
            assert!(!copies.exists());
        }
    }
}
