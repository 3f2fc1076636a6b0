//! [`CopyJob`]: writes the files of `COPY`, `ADD` and `WORKDIR` into the archive of a layer, and changes no other file.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use digest_io::IoWrapper;
use sha2::{Digest as _, Sha256};
use swarm_types::image::path_pattern::{PathPatterns, is_pattern, matches_name};
use swarm_worker_image::Digest;
use swarm_worker_image::view::{Found, View};

use super::layer::{Dress, LayerWriter};
use super::owner::ancestors;

/// Sources, target and options of one `COPY`, `ADD` or `WORKDIR`.
#[derive(Debug, Clone)]
pub(super) struct CopyJob {
    /// The files of the stage.
    pub(super) to: View,
    /// Absolute path in the image.
    pub(super) target: String,
    pub(super) sources: Vec<Source>,
    pub(super) dress: Dress,
    pub(super) excludes: PathPatterns,
    pub(super) keeps_parents: bool,
    /// Time of new directories, in seconds since 1970.
    pub(super) now: u64,
}

/// A file or directory that is copied.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub(super) from: View,
    /// Path in `from`; empty for all its files.
    pub(super) path: PathBuf,
    /// Last part of the path as written, before links are followed: the file's name in a target directory.
    pub(super) name: OsString,
    /// Parent directories to keep, with `--parents`.
    pub(super) parent: PathBuf,
    /// True if the files keep their owners; otherwise they belong to root, unless `--chown` is set.
    pub(super) has_owners: bool,
}

/// Returns the files that match a pattern, in order. There may be none, but a name without wildcards must exist.
pub(super) fn expand(from: &View, pattern: &str, has_owners: bool) -> Result<Vec<Source>, String> {
    let (pivot, below) = pattern.split_once("/./").unwrap_or(("", pattern));
    let start = plain(Path::new(pivot));
    let mut found = vec![start.clone()];
    for part in plain(Path::new(below)).iter() {
        let text = part.to_string_lossy();
        let mut next = Vec::new();
        for dir in &found {
            if !is_pattern(&text) {
                next.push(dir.join(part));
                continue;
            }
            let at = from.resolve(dir).map_err(|e| format!("read {}: {e}", dir.display()))?;
            let names = from.list(&at).map_err(|e| format!("read {}: {e}", dir.display()))?;
            next.extend(
                names.into_keys().filter(|n| matches_name(&text, &n.to_string_lossy())).map(|n| dir.join(n)),
            );
        }
        found = next;
    }
    let mut sources = Vec::new();
    for named in found {
        let path = from.resolve(&named).map_err(|e| format!("read {}: {e}", named.display()))?;
        let is_there = path.as_os_str().is_empty()
            || from.find(&path).map_err(|e| format!("read {}: {e}", named.display()))?.is_some();
        if is_there {
            let name = named.file_name().unwrap_or_default().to_owned();
            let parent =
                named.strip_prefix(&start).ok().and_then(Path::parent).unwrap_or(Path::new("")).to_owned();
            sources.push(Source { from: from.clone(), path, name, parent, has_owners });
        }
    }
    match sources.is_empty() && !is_pattern(pattern) {
        true => Err(format!(
            "{pattern:?} not found: there is no such file in the source, or .dockerignore excludes it"
        )),
        false => Ok(sources),
    }
}

/// Returns the path relative to the root, without `..`.
fn plain(path: &Path) -> PathBuf {
    let mut out = PathBuf::new();
    for part in path.components() {
        match part {
            std::path::Component::Normal(name) => out.push(name),
            std::path::Component::ParentDir => drop(out.pop()),
            _ => {}
        }
    }
    out
}

/// Destination of the files: a layer, or a digest.
trait Sink {
    fn put(&mut self, name: &Path, found: &Found, dress: &Dress) -> io::Result<()>;
    /// Adds a directory: `there` if it exists in the image, otherwise a new one.
    fn dir(&mut self, name: &Path, there: Option<&Found>) -> io::Result<()>;
}

impl CopyJob {
    /// Returns a digest of all that the layer depends on: the files and their target, but not their modification times.
    pub(super) fn digest(&self) -> Result<Digest, String> {
        let mut sum = Sum(Sha256::new());
        sum.0.update(format!("{}\0{:?}\0{}\0", self.target, self.dress, self.keeps_parents));
        self.each(&mut sum)?;
        Ok(Digest::from_hasher(sum.0))
    }

    /// Writes all files into a layer.
    pub(super) fn write(&self, layer: &mut LayerWriter) -> Result<(), String> {
        let owner = self.dress.owner.unwrap_or_default();
        self.each(&mut Archive { layer, owner, now: self.now, links: BTreeMap::new() })
    }

    fn each(&self, sink: &mut dyn Sink) -> Result<(), String> {
        let io = |e: io::Error| format!("copy to {}: {e}", self.target);
        let target = self.to.resolve(Path::new(&self.target)).map_err(io)?;
        let there = self.to.find(&target).map_err(io)?;
        let is_dir =
            target.as_os_str().is_empty() || there.as_ref().is_some_and(|there| there.about.is_dir());
        let wants_dir = self.target.ends_with('/') || self.target.ends_with("/.") || self.keeps_parents;
        if there.is_some() && !is_dir && (wants_dir || self.sources.len() > 1) {
            return Err(format!("cannot copy to non-directory: {}", self.target));
        }
        let mut walk = Walk { job: self, sink, made: BTreeSet::new() };
        if self.sources.is_empty() {
            return walk.dirs(&target).map_err(io);
        }
        for source in &self.sources {
            let target = if self.keeps_parents { target.join(&source.parent) } else { target.clone() };
            walk.source(source, &target, is_dir || wants_dir).map_err(io)?;
        }
        Ok(())
    }
}

struct Walk<'a> {
    job: &'a CopyJob,
    sink: &'a mut dyn Sink,
    made: BTreeSet<PathBuf>,
}

impl Walk<'_> {
    fn source(&mut self, source: &Source, target: &Path, into_dir: bool) -> io::Result<()> {
        let mut dress = self.job.dress.clone();
        if !source.has_owners {
            dress.owner = Some(dress.owner.unwrap_or_default());
        }
        match source.from.find(&source.path)? {
            Some(found) if !found.about.is_dir() => {
                let name = if into_dir { target.join(&source.name) } else { target.to_path_buf() };
                if self.job.excludes.matches(&source.name.to_string_lossy()) {
                    return Ok(());
                }
                self.dirs(name.parent().unwrap_or(Path::new("")))?;
                self.sink.put(&name, &found, &dress)
            }
            // The content of a directory is copied, not the directory.
            Some(_) | None => {
                let target =
                    if self.job.keeps_parents { target.join(&source.name) } else { target.to_path_buf() };
                self.dirs(&target)?;
                self.below(source, Path::new(""), &target, &dress)
            }
        }
    }

    fn below(&mut self, source: &Source, below: &Path, target: &Path, dress: &Dress) -> io::Result<()> {
        for (name, found) in source.from.list(&source.path.join(below))? {
            let path = below.join(&name);
            if self.job.excludes.matches(&path.to_string_lossy()) {
                continue;
            }
            let to = target.join(&name);
            if !found.about.is_dir() {
                self.sink.put(&to, &found, dress)?;
                continue;
            }
            // The image may have a link here, as from `/bin` to `/usr/bin`: files go to its target.
            let to = self.job.to.resolve(&to)?;
            match self.job.to.find(&to)? {
                Some(there) if there.about.is_dir() => {
                    self.dirs(to.parent().unwrap_or(Path::new("")))?;
                    if self.made.insert(to.clone()) {
                        self.sink.dir(&to, Some(&there))?;
                    }
                }
                Some(_) => {
                    return Err(io::Error::other(format!("cannot copy to non-directory: /{}", to.display())));
                }
                None => {
                    if self.made.insert(to.clone()) {
                        self.sink.put(&to, &found, dress)?;
                    }
                }
            }
            self.below(source, &path, &to, dress)?;
        }
        Ok(())
    }

    /// Adds a directory and its parents, as they exist in the image, or new ones.
    fn dirs(&mut self, path: &Path) -> io::Result<()> {
        for dir in ancestors(path) {
            if !self.made.insert(dir.to_path_buf()) {
                continue;
            }
            let there = self.job.to.find(dir)?;
            if there.as_ref().is_some_and(|there| !there.about.is_dir()) {
                return Err(io::Error::other(format!("cannot copy to non-directory: /{}", dir.display())));
            }
            self.sink.dir(dir, there.as_ref())?;
        }
        Ok(())
    }
}

struct Archive<'a> {
    layer: &'a mut LayerWriter,
    owner: (u32, u32),
    now: u64,
    /// First name of each file that has several, by its device and number.
    links: BTreeMap<(u64, u64), PathBuf>,
}

impl Sink for Archive<'_> {
    fn put(&mut self, name: &Path, found: &Found, dress: &Dress) -> io::Result<()> {
        let about = &found.about;
        if !about.is_file() || about.nlink() < 2 {
            return self.layer.put(name, &found.real, about, dress);
        }
        match self.links.entry((about.dev(), about.ino())) {
            Entry::Occupied(first) if first.get() != name => {
                self.layer.put_link(name, first.get(), about, dress)
            }
            Entry::Occupied(_) => self.layer.put(name, &found.real, about, dress),
            Entry::Vacant(place) => {
                place.insert(name.to_owned());
                self.layer.put(name, &found.real, about, dress)
            }
        }
    }
    fn dir(&mut self, name: &Path, there: Option<&Found>) -> io::Result<()> {
        match there {
            Some(there) => self.layer.put(name, &there.real, &there.about, &Dress::default()),
            None => self.layer.make_dir(name, self.owner, self.now),
        }
    }
}

/// Digest of all files that are copied.
struct Sum(Sha256);

impl Sink for Sum {
    fn put(&mut self, name: &Path, found: &Found, dress: &Dress) -> io::Result<()> {
        let about = &found.about;
        let owner = dress.owner.unwrap_or((about.uid(), about.gid()));
        self.0.update(name.as_os_str().as_bytes());
        self.0.update(format!("\0{:o} {owner:?} {} {}\0", about.mode(), about.rdev(), about.len()));
        if about.is_symlink() {
            self.0.update(fs::read_link(&found.real)?.as_os_str().as_bytes());
        } else if about.is_file() {
            let mut writer = IoWrapper(std::mem::take(&mut self.0));
            io::copy(&mut File::open(&found.real)?, &mut writer)?;
            self.0 = writer.0;
        }
        Ok(())
    }
    fn dir(&mut self, name: &Path, there: Option<&Found>) -> io::Result<()> {
        self.0.update(name.as_os_str().as_bytes());
        self.0.update([0, u8::from(there.is_some())]);
        Ok(())
    }
}
