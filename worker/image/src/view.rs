//! [`View`]: reads the files of several layers as a container sees them, without mounting anything.
//!
//! Paths are relative to the root of the view. Symbolic links never lead out of it, not even absolute ones or those
//! with `..` (kernel `overlayfs.rst` for whiteouts and opaque directories).

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Component, Path, PathBuf};

use swarm_types::defaults::MAX_DOCKERFILE_BYTES;

use crate::unpack::OPAQUE_XATTR;

/// Limit of symbolic links followed for one path, the same as in the kernel.
const LINKS_MAX: u32 = 40;
/// Size limit in bytes for a file that is read as a whole: a Dockerfile, or the users of an image.
const WHOLE_MAX: u64 = MAX_DOCKERFILE_BYTES as u64;

/// Layers, topmost first.
#[derive(Debug, Clone, Default)]
pub struct View(Vec<PathBuf>);

/// A file of the view, with its real path.
#[derive(Debug, Clone)]
pub struct Found {
    pub real: PathBuf,
    pub about: Metadata,
}

/// Result of the search for a path in one layer.
enum There {
    It(Found),
    /// The layer has no entry, and the layers below it are visible.
    Through,
    /// The layer has no entry, and hides those of the layers below it.
    Hidden,
}

impl View {
    /// Returns the view of layers, given with the lowest first.
    pub fn of_layers(layers: &[PathBuf]) -> View {
        View(layers.iter().rev().cloned().collect())
    }

    /// Returns the view of one directory.
    pub fn of_dir(dir: PathBuf) -> View {
        View(vec![dir])
    }

    /// Returns the file at a path, none of whose parents may be a symbolic link.
    pub fn find(&self, path: &Path) -> io::Result<Option<Found>> {
        for layer in &self.0 {
            match look(layer, path)? {
                There::It(found) => return Ok(Some(found)),
                There::Hidden => return Ok(None),
                There::Through => {}
            }
        }
        // Also returned for the root of an image without layers, although it exists.
        Ok(None)
    }

    /// Returns the entries of a directory by name.
    pub fn list(&self, dir: &Path) -> io::Result<BTreeMap<OsString, Found>> {
        let mut all: BTreeMap<OsString, Option<Found>> = BTreeMap::new();
        for layer in &self.0 {
            let here = match look(layer, dir)? {
                There::It(found) if found.about.is_dir() => found,
                There::It(_) | There::Hidden => break,
                There::Through => continue,
            };
            for entry in fs::read_dir(&here.real)? {
                let entry = entry?;
                let about = entry.metadata()?;
                let found = (!is_whiteout(&about)).then(|| Found { real: entry.path(), about });
                all.entry(entry.file_name()).or_insert(found);
            }
            if is_opaque(&here.real)? {
                break;
            }
        }
        Ok(all.into_iter().filter_map(|(name, found)| Some((name, found?))).collect())
    }

    /// Resolves all symbolic links of a path. Parts that do not exist stay as they are.
    pub fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        let mut open: Vec<OsString> = parts(path);
        open.reverse();
        let (mut at, mut links) = (PathBuf::new(), 0);
        while let Some(part) = open.pop() {
            if part == ".." {
                at.pop();
                continue;
            }
            let next = at.join(&part);
            match self.find(&next)? {
                Some(found) if found.about.is_symlink() => {
                    links += 1;
                    if links > LINKS_MAX {
                        return Err(io::Error::from_raw_os_error(libc::ELOOP));
                    }
                    let target = fs::read_link(&found.real)?;
                    if target.is_absolute() {
                        at = PathBuf::new();
                    }
                    open.extend(parts(&target).into_iter().rev());
                }
                Some(_) | None => at = next,
            }
        }
        Ok(at)
    }

    /// Reads a small file as a whole; none if it does not exist. A large one is an error.
    pub fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        match self.find(&self.resolve(Path::new(path))?)? {
            Some(found) if found.about.is_file() && found.about.len() > WHOLE_MAX => {
                Err(io::Error::other(format!("it is larger than {} MiB", WHOLE_MAX >> 20)))
            }
            Some(found) if found.about.is_file() => fs::read(found.real).map(Some),
            Some(_) | None => Ok(None),
        }
    }
}

/// Splits a path: `/a/./b/..` into `a`, `b`, `..`.
fn parts(path: &Path) -> Vec<OsString> {
    let part = |part: Component<'_>| match part {
        Component::Normal(name) => Some(name.to_owned()),
        Component::ParentDir => Some("..".into()),
        Component::Prefix(_) | Component::RootDir | Component::CurDir => None,
    };
    path.components().filter_map(part).collect()
}

fn look(layer: &Path, path: &Path) -> io::Result<There> {
    let (mut at, mut hides_below) = (layer.to_path_buf(), false);
    let mut about = fs::symlink_metadata(&at)?;
    for part in path {
        if !about.is_dir() {
            return Ok(There::Hidden);
        }
        hides_below = hides_below || is_opaque(&at)?;
        at.push(part);
        about = match fs::symlink_metadata(&at) {
            Ok(about) if is_whiteout(&about) => return Ok(There::Hidden),
            Ok(about) => about,
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                return Ok(if hides_below { There::Hidden } else { There::Through });
            }
            Err(e) => return Err(e),
        };
    }
    Ok(There::It(Found { real: at, about }))
}

pub fn is_whiteout(about: &Metadata) -> bool {
    about.file_type().is_char_device() && about.rdev() == 0
}

pub fn is_opaque(dir: &Path) -> io::Result<bool> {
    match xattr::get(dir, OPAQUE_XATTR) {
        Ok(value) => Ok(value.is_some_and(|value| value == b"y")),
        Err(e) if matches!(e.raw_os_error(), Some(libc::ENOTSUP | libc::ENODATA | libc::EPERM)) => Ok(false),
        Err(e) => Err(e),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn links_lead_to_places_in_the_view_and_upper_layers_hide_lower_ones() {
        let dir = tempfile::tempdir().unwrap();
        let (low, high) = (dir.path().join("low"), dir.path().join("high"));
        for path in ["low/run", "low/var", "low/etc", "high/etc"] {
            fs::create_dir_all(dir.path().join(path)).unwrap();
        }
        symlink("/run", low.join("var/run")).unwrap();
        symlink("../../../../etc/passwd", low.join("var/up")).unwrap();
        symlink("loop", low.join("var/loop")).unwrap();
        fs::write(low.join("etc/passwd"), "old").unwrap();
        fs::write(low.join("etc/group"), "group").unwrap();
        fs::write(high.join("etc/passwd"), "new").unwrap();
        let view = View::of_layers(&[low, high]);
        assert_eq!(view.resolve(Path::new("/var/run/x/y")).unwrap(), Path::new("run/x/y"));
        assert_eq!(view.read("var/up").unwrap().as_deref(), Some(&b"new"[..]));
        assert_eq!(view.read("/etc/group").unwrap().as_deref(), Some(&b"group"[..]));
        assert_eq!(view.read("/etc/none").unwrap(), None);
        File::create(dir.path().join("high/large")).unwrap().set_len(600 << 20).unwrap();
        assert!(view.read("/large").unwrap_err().to_string().contains("larger than 4 MiB"));
        assert!(view.resolve(Path::new("var/loop")).is_err());
        let names: Vec<_> = view.list(Path::new("etc")).unwrap().into_keys().collect();
        assert_eq!(names, ["group", "passwd"]);
        assert!(view.find(Path::new("etc/passwd/x")).unwrap().is_none());
    }

    #[test]
    #[ignore = "needs root"]
    fn what_was_removed_is_not_there() {
        let dir = tempfile::tempdir().unwrap();
        let (low, high) = (dir.path().join("low"), dir.path().join("high"));
        for path in ["low/a", "low/b", "high/b"] {
            fs::create_dir_all(dir.path().join(path)).unwrap();
            fs::write(dir.path().join(path).join(path.replace('/', "-")), "x").unwrap();
        }
        let mode = nix::sys::stat::Mode::empty();
        nix::sys::stat::mknod(&high.join("a"), nix::sys::stat::SFlag::S_IFCHR, mode, 0).unwrap();
        xattr::set(high.join("b"), OPAQUE_XATTR, b"y").unwrap();
        let view = View::of_layers(&[low, high]);
        assert!(view.find(Path::new("a/low-a")).unwrap().is_none());
        assert!(view.find(Path::new("b/low-b")).unwrap().is_none());
        assert_eq!(view.list(Path::new("b")).unwrap().len(), 1);
        assert_eq!(view.list(Path::new("")).unwrap().len(), 1);
    }
}
