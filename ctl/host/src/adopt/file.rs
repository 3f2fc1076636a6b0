//! Writes the stack files of adopted stacks.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_cluster::stack;

use super::images::COPY_TAG;
use super::old::Swarm;

pub(super) fn check_directory(directory: &Path) -> Outcome {
    let failed =
        |e| Failure::Refused(format!("write to {}: {e}. Choose another --output-dir", directory.display()));
    tempfile::tempfile_in(directory).map(drop).map_err(failed)
}

/// Writes `NAME.KIND.yaml`, with a number if a different file has that name. Only the user can read it, as variables are often
/// passwords. Returns its path, and the warnings of the export.
pub(super) async fn write(
    name: &str,
    kind: &str,
    directory: &Path,
    swarm: &Swarm,
    client: &Client,
) -> Outcome<(PathBuf, Vec<String>)> {
    let mut cluster = stack::cluster::read(client).await?;
    // The file is for later deploys, which use the registry.
    for service in cluster.services.iter_mut().filter(|one| one.spec.task.container.image.contains(COPY_TAG))
    {
        if let Some(old) = swarm.services.iter().find(|old| old.name == service.spec.annotations.name) {
            old.image().clone_into(&mut Arc::make_mut(&mut service.spec.task).container.image);
        }
    }
    let export = stack::export::export(Some(name), &cluster, false)?;
    let path = |number: u32| match number {
        1 => directory.join(format!("{name}.{kind}.yaml")),
        number => directory.join(format!("{name}.{kind}.{number}.yaml")),
    };
    let is_usable = |path: &PathBuf| {
        !path.exists() || std::fs::read(path).is_ok_and(|text| text == export.text.as_bytes())
    };
    let path = (1..=u32::MAX).map(path).find(is_usable).unwrap_or_default();
    let write = || {
        let mut file = tempfile::NamedTempFile::new_in(directory)?;
        file.write_all(export.text.as_bytes())?;
        file.persist(&path).map(drop).map_err(|e| e.error)
    };
    write().map_err(|e| Failure::io(format!("write {}", path.display()), &e))?;
    Ok((path, export.warnings))
}
