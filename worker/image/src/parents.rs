//! Parents: directories that a layer needs but does not list get the attributes that they have in the layers below.
//!
//! Overlayfs shows a directory with the attributes of the topmost layer that contains it. A layer with `tmp/x` but
//! without `tmp/` does not define `/tmp`, and Docker leaves it as it was (containerd `pkg/archive/tar.go`, `mkparent`).
//! Here, a layer is unpacked before the layers below it are known, and such a directory belongs to root, with mode
//! `0755`. If the lower layers of an image define it differently, the image gets one more layer on top, with only these
//! directories and their attributes from below.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::digest::Digest;
use super::error::StoreError;
use super::ingest::Temp;
use super::store::{ImageStore, Inner, private_dir};
use super::unpack::OPAQUE_XATTR;

/// File next to an unpacked layer: the directories that its archive does not list, each followed by a NUL.
const IMPLIED: &str = "implied";

/// An unpacked layer.
struct Layer {
    diff: PathBuf,
    implied: BTreeSet<PathBuf>,
}

impl ImageStore {
    /// Creates the layer of an image with the directories that its upper layers do not list, if it needs one. All other
    /// layers must be stored. Blocks.
    pub(crate) fn make_parents(&self, image: &Digest, layers: &[Digest]) -> Result<(), StoreError> {
        let target = self.inner.parents_dir(image);
        if self.inner.has_parents(image) {
            return Ok(());
        }
        let temp = Temp(self.inner.temp_path());
        private_dir(&temp.0)?;
        let fail = |what: &str| StoreError::of(format!("{what} the parent directories of image {image}"));
        let made = make(&self.inner, layers, &temp.0.join("diff")).map_err(fail("make"))?;
        if made {
            // The content must be on the disk before its final name.
            let dir = File::open(&temp.0).map_err(fail("open"))?;
            nix::unistd::syncfs(&dir).map_err(|e| fail("write")(e.into()))?;
        }
        match fs::rename(&temp.0, &target) {
            // A concurrent call has created the same layer.
            Err(_) if target.exists() => Ok(()),
            done => done.map_err(fail("store")),
        }
    }
}

impl Inner {
    fn parents_dir(&self, image: &Digest) -> PathBuf {
        self.root.join("parents").join(image.hex())
    }

    /// True if this layer has been created, or is known not to be needed.
    pub(crate) fn has_parents(&self, image: &Digest) -> bool {
        self.parents_dir(image).exists()
    }

    /// Returns this topmost layer of the image, if it has one.
    pub(crate) fn parents_layer(&self, image: &Digest) -> Option<PathBuf> {
        Some(self.parents_dir(image).join("diff")).filter(|diff| diff.is_dir())
    }
}

/// Records the directories that `layer` does not list.
pub(crate) fn write_implied(layer: &Path, implied: &BTreeSet<PathBuf>) -> io::Result<()> {
    let text: Vec<u8> =
        implied.iter().flat_map(|path| [path.as_os_str().as_bytes(), b"\0"].concat()).collect();
    fs::write(layer.join(IMPLIED), text)
}

/// Creates the layer. False if it is not needed, as the layers below define nothing else.
fn make(inner: &Inner, layers: &[Digest], target: &Path) -> io::Result<bool> {
    // An image may contain a layer twice: only the upper one is visible.
    let mut seen = BTreeSet::new();
    let top_first = layers.iter().rev().filter(|layer| seen.insert(*layer));
    let layers = top_first.map(|layer| open(&inner.layer_dir(layer))).collect::<io::Result<Vec<_>>>()?;
    let implied: BTreeSet<PathBuf> = layers.iter().flat_map(|layer| layer.implied.iter().cloned()).collect();
    let mut wanted = BTreeSet::new();
    for path in implied {
        if let Some((depth, _)) = origin(&layers, &path)?
            && depth > 0
        {
            wanted.extend(path.ancestors().filter(|p| !p.as_os_str().is_empty()).map(Path::to_path_buf));
        }
    }
    if wanted.is_empty() {
        return Ok(false);
    }
    fs::create_dir(target)?;
    fs::set_permissions(target, Permissions::from_mode(0o755))?;
    let mut origins = Vec::new();
    for path in wanted {
        fs::create_dir(target.join(&path))?;
        fs::set_permissions(target.join(&path), Permissions::from_mode(0o755))?;
        origins.extend(origin(&layers, &path)?.map(|(_, from)| (path, from)));
    }
    // Deepest first: creating a directory changes the time of its parent.
    for (path, from) in origins.iter().rev() {
        copy_attributes(from, &target.join(path))?;
    }
    Ok(true)
}

fn open(dir: &Path) -> io::Result<Layer> {
    let diff = dir.join("diff");
    let implied = match fs::read(dir.join(IMPLIED)) {
        Ok(text) => {
            let paths = text.split(|b| *b == 0).filter(|path| !path.is_empty());
            paths.map(|path| PathBuf::from(OsString::from_vec(path.to_vec()))).collect()
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            let mut implied = BTreeSet::new();
            find_implied(&diff, Path::new(""), &mut implied)?;
            write_implied(dir, &implied)?;
            implied
        }
        Err(e) => return Err(e),
    };
    Ok(Layer { diff, implied })
}

/// Finds the directories that an archive did not list, which version 0.1 did not record. That version set the time of
/// each listed directory; one whose content and attributes changed at the same moment was created as a parent.
fn find_implied(diff: &Path, below: &Path, implied: &mut BTreeSet<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(diff.join(below))? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() {
            continue;
        }
        let path = below.join(entry.file_name());
        let about = entry.metadata()?;
        let is_plain = (about.uid(), about.gid(), about.mode() & 0o7777) == (0, 0, 0o755);
        let has_no_time = (about.mtime(), about.mtime_nsec()) == (about.ctime(), about.ctime_nsec());
        find_implied(diff, &path, implied)?;
        if is_plain && has_no_time {
            implied.insert(path);
        }
    }
    Ok(())
}

/// Returns the directory in the topmost layer that lists it, and the number of layers above that only imply it. None if
/// no layer lists it, or another entry hides it.
fn origin(layers: &[Layer], path: &Path) -> io::Result<Option<(usize, PathBuf)>> {
    let mut depth = 0;
    for layer in layers {
        match look(&layer.diff, path)? {
            There::Directory(_) if layer.implied.contains(path) => depth += 1,
            There::Directory(at) => return Ok(Some((depth, at))),
            There::Nothing => {}
            There::Cover => return Ok(None),
        }
    }
    Ok(None)
}

/// Entry of a layer at a path.
enum There {
    Directory(PathBuf),
    Nothing,
    /// Entry that hides those of the layers below: a whiteout, a file, a link, or an opaque parent directory.
    Cover,
}

/// Finds the entry of a layer at a path. Links are not followed: one in an upper layer replaces a directory below.
fn look(diff: &Path, path: &Path) -> io::Result<There> {
    let (mut at, mut is_opaque) = (diff.to_path_buf(), false);
    for part in path {
        at.push(part);
        match fs::symlink_metadata(&at) {
            Ok(about) if about.is_dir() => is_opaque |= xattr::get(&at, OPAQUE_XATTR)?.is_some(),
            Ok(_) => return Ok(There::Cover),
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            Err(_) if is_opaque => return Ok(There::Cover),
            Err(_) => return Ok(There::Nothing),
        }
    }
    Ok(There::Directory(at))
}

/// Copies all attributes. The owner first: changing it clears bits of the mode.
fn copy_attributes(from: &Path, to: &Path) -> io::Result<()> {
    let about = fs::symlink_metadata(from)?;
    std::os::unix::fs::chown(to, Some(about.uid()), Some(about.gid()))?;
    fs::set_permissions(to, Permissions::from_mode(about.mode() & 0o7777))?;
    for name in xattr::list(from)? {
        if name.as_bytes().starts_with(b"trusted.overlay.") {
            continue;
        }
        if let Some(value) = xattr::get(from, &name)? {
            xattr::set(to, &name, &value)?;
        }
    }
    let times = fs::FileTimes::new().set_accessed(about.accessed()?).set_modified(about.modified()?);
    File::open(to)?.set_times(times)
}

#[cfg(test)]
mod tests;
