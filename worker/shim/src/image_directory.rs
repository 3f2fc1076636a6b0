//! Directories that an image declares as volumes, and that are part of a mount above them. They get the image's owner and mode,
//! as an anonymous volume would.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;

use crate::config::ContainerConfig;
use crate::record::StartFailure;
use crate::{id_mapping, root};

/// Paths, each with its attributes in the image if that has the directory.
pub(crate) struct ImageDirectories<'a>(Vec<(&'a str, Option<Metadata>)>);

impl<'a> ImageDirectories<'a> {
    /// Reads the attributes. Nothing may be mounted in the root yet.
    pub(crate) fn read(config: &'a ContainerConfig) -> Self {
        let paths = config.image_directories.iter().flatten();
        let attributes = |path: &str| File::from(root::find(Path::new(path)).ok()?).metadata().ok();
        ImageDirectories(paths.map(|path| (path.as_str(), attributes(path))).collect())
    }

    /// Creates the directories in their mounts. One that has files is left as it is.
    pub(crate) fn create(&self, config: &ContainerConfig) -> Result<(), StartFailure> {
        // A file server may deny root, and still serve the container's user.
        let denied = [ErrorKind::PermissionDenied, ErrorKind::ReadOnlyFilesystem, ErrorKind::Unsupported];
        self.0.iter().try_for_each(|(path, attributes)| match create(Path::new(path), attributes.as_ref()) {
            Err(e) if !denied.contains(&e.kind()) => {
                let failure =
                    id_mapping::failure_of(config, &format!("create the image's volume {path}"), &e);
                Err(id_mapping::caused_by_image(config, failure))
            }
            _ => Ok(()),
        })
    }
}

fn create(path: &Path, attributes: Option<&Metadata>) -> io::Result<()> {
    let place = root::make(path, true)?;
    let directory = File::from(openat(&place, ".", OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty())?);
    let Some(attributes) = attributes else { return Ok(()) };
    if fs::read_dir(path)?.next().is_none() {
        fchown(&directory, Some(attributes.uid()), Some(attributes.gid()))?;
        directory.set_permissions(attributes.permissions())?;
    }
    Ok(())
}
