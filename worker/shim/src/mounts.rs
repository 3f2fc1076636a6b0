//! Mounts that the user requested: folders, files and volumes of the host, and tmpfs. Sources are opened
//! before the root changes. Targets are paths in the container, resolved by [`root`].

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Component, Path, PathBuf};

use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::mount::MsFlags;

use crate::config::{ContainerConfig, Mount, Propagation};
use crate::fill::Filler;
use crate::kernel_files::{PLAIN, mount_tmpfs};
use crate::mount::flag;
use crate::record::StartFailure;
use crate::{id_mapping, root, sys};

type Done = Result<(), StartFailure>;

/// Source of a bind mount, opened before the root changes.
pub(crate) struct Source {
    tree: OwnedFd,
    is_dir: bool,
}

/// Mount that is ready to be attached.
pub(crate) struct Prepared {
    target: PathBuf,
    what: What,
}

impl Prepared {
    /// Returns the target and the detached source of a bind mount.
    pub(crate) fn bind(&self) -> Option<(&Path, BorrowedFd<'_>)> {
        match &self.what {
            What::Bind { source, .. } => Some((self.target.as_path(), source.tree.as_fd())),
            What::Tmpfs { .. } => None,
        }
    }
}

enum What {
    Bind { source: Source, propagation: MsFlags, volume: Option<Fillable> },
    Tmpfs { flags: MsFlags, options: String },
}

/// Volume that is filled before it is mounted, if it is empty. It becomes read-only only after that.
struct Fillable {
    filler: Filler,
    read_only: Option<ReadOnly>,
}

fn fail(what: impl Into<String>, e: &io::Error) -> StartFailure {
    StartFailure::of(what.into(), e)
}

/// Opens the sources of all mounts. Returns the mounts in the order in which they have to be attached.
pub(crate) fn prepare(config: &ContainerConfig) -> Result<Vec<Prepared>, StartFailure> {
    let mut prepared = Vec::with_capacity(config.mounts.len() + config.files.len());
    for file in &config.files {
        let source = open(&file.source, "", false, file.read_only.then_some(ReadOnly::Alone))?;
        let what = What::Bind { source, propagation: MsFlags::MS_PRIVATE, volume: None };
        prepared.push(Prepared { target: target(&file.target)?, what });
    }
    for m in &config.mounts {
        prepared.push(match m {
            Mount::Bind { target: t, propagation, .. } => {
                let (source, volume) = open_bind(m)?;
                let what = What::Bind { source, propagation: flags(*propagation), volume };
                Prepared { target: target(t)?, what }
            }
            Mount::Tmpfs { target: t, size_bytes, mode, options } => {
                let (flags, options) = tmpfs_options(*size_bytes, *mode, options);
                Prepared { target: target(t)?, what: What::Tmpfs { flags, options } }
            }
        });
    }
    prepared.sort_by_key(|p| p.target.components().count()); // stable: parents before children
    Ok(prepared)
}

/// Part of a mount tree that becomes read-only.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadOnly {
    Alone,
    WithThoseBelow,
}

fn open_bind(mount: &Mount) -> Result<(Source, Option<Fillable>), StartFailure> {
    let Mount::Bind { source, read_only, non_recursive, writable_below, subpath, fill, options, .. } = mount
    else {
        return Err(StartFailure::setup("not a bind mount"));
    };
    let below = if *writable_below { ReadOnly::Alone } else { ReadOnly::WithThoseBelow };
    let read_only = read_only.then_some(below);
    let (opened, volume) = if *fill && source.is_dir() {
        let filler = Filler::new().map_err(|e| fail("read the boot ID", &e))?;
        (open(source, subpath, !non_recursive, None)?, Some(Fillable { filler, read_only }))
    } else {
        (open(source, subpath, !non_recursive, read_only)?, None)
    };
    let restrictions = options.iter().filter_map(|option| flag(option)).filter(|(is_set, _)| *is_set);
    let restrictions = restrictions.fold(MsFlags::empty(), |all, (_, flag)| all | flag);
    sys::restrict_tree(opened.tree.as_fd(), restrictions, !non_recursive)
        .map_err(|e| fail(format!("restrict bind source {}", source.display()), &e))?;
    Ok((opened, volume))
}

/// Opens a path below a directory. Links cannot lead out of that directory.
fn below(source: &Path, subpath: &str) -> io::Result<OwnedFd> {
    let root = File::open(source)?;
    let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_IN_ROOT);
    openat2(root, subpath, how).map_err(Into::into)
}

fn open(
    source: &Path,
    subpath: &str,
    recursive: bool,
    read_only: Option<ReadOnly>,
) -> Result<Source, StartFailure> {
    if !subpath.is_empty() {
        let found = below(source, subpath);
        let found = found.map_err(|e| match e.kind() {
            io::ErrorKind::NotFound => StartFailure::setup(format!(
                "the volume at {} has no `{subpath}`: create it, or correct volume-subpath",
                source.display()
            )),
            _ => fail(format!("open {subpath} of the volume at {}", source.display()), &e),
        })?;
        let path = PathBuf::from(format!("/proc/self/fd/{}", found.as_raw_fd()));
        return open(&path, "", recursive, read_only);
    }
    let meta = fs::metadata(source).map_err(|e| match e.kind() {
        io::ErrorKind::NotFound => {
            StartFailure::setup(format!("bind source path does not exist: {}", source.display()))
        }
        _ => fail(format!("open bind source {}", source.display()), &e),
    })?;
    let tree = sys::open_tree(source, recursive)
        .map_err(|e| fail(format!("open bind source {}", source.display()), &e))?;
    if let Some(which) = read_only {
        sys::make_tree_read_only(tree.as_fd(), recursive && which == ReadOnly::WithThoseBelow)
            .map_err(|e| fail(format!("make bind source {} read-only", source.display()), &e))?;
    }
    Ok(Source { tree, is_dir: meta.is_dir() })
}

/// Returns the target without `.` and `..`. It must be absolute and not the root itself.
fn target(text: &str) -> Result<PathBuf, StartFailure> {
    let mut clean = PathBuf::from("/");
    if !text.starts_with('/') {
        return Err(StartFailure::setup(format!("mount target must be an absolute path: {text}")));
    }
    for part in Path::new(text).components() {
        match part {
            Component::Normal(name) => clean.push(name),
            Component::ParentDir => {
                clean.pop();
            }
            _ => {}
        }
    }
    if clean == Path::new("/") {
        return Err(StartFailure::setup("mount target must not be the root"));
    }
    Ok(clean)
}

fn flags(propagation: Propagation) -> MsFlags {
    match propagation {
        Propagation::Rprivate => MsFlags::MS_PRIVATE | MsFlags::MS_REC,
        Propagation::Private => MsFlags::MS_PRIVATE,
        Propagation::Rslave => MsFlags::MS_SLAVE | MsFlags::MS_REC,
        Propagation::Slave => MsFlags::MS_SLAVE,
        Propagation::Rshared => MsFlags::MS_SHARED | MsFlags::MS_REC,
        Propagation::Shared => MsFlags::MS_SHARED,
    }
}

fn tmpfs_options(size_bytes: u64, mode: u32, more: &[String]) -> (MsFlags, String) {
    let mode = if mode == 0 { 0o1777 } else { mode };
    let mut text = format!("mode={mode:o}");
    if size_bytes != 0 {
        text.push_str(&format!(",size={size_bytes}"));
    }
    let mut flags = PLAIN;
    for option in more {
        match flag(option) {
            Some((true, flag)) => flags |= flag,
            Some((false, flag)) => flags &= !flag,
            None => text.extend([",", option]),
        }
    }
    (flags, text)
}

/// Copies the image's content at the targets into empty volumes. Nothing else may be mounted in the root yet.
pub(crate) fn fill(prepared: &mut [Prepared], config: &ContainerConfig) -> Done {
    prepared.iter_mut().try_for_each(|Prepared { target, what }| {
        let What::Bind { source, volume, .. } = what else { return Ok(()) };
        let Some(Fillable { filler, read_only }) = volume.take() else { return Ok(()) };
        let mut filled = filler.fill(target, &source.tree);
        if read_only.is_some() {
            filled = filled.and_then(|()| sys::make_tree_read_only(source.tree.as_fd(), true));
        }
        // In a user namespace, files whose owners are not mapped cannot be copied.
        let what = format!("fill the new volume at {}", target.display());
        filled.map_err(|e| id_mapping::caused_by_image(config, id_mapping::failure_of(config, &what, &e)))
    })
}

/// Attaches the mounts to their targets.
pub(crate) fn attach(prepared: Vec<Prepared>) -> Done {
    prepared.into_iter().try_for_each(|p| {
        let at = p.target.display();
        let is_dir = !matches!(&p.what, What::Bind { source, .. } if !source.is_dir);
        let place = root::make(&p.target, is_dir);
        let place = place.map_err(|e| fail(format!("create mount target {at}"), &e))?;
        match &p.what {
            What::Bind { source, propagation, .. } => sys::move_mount(source.tree.as_fd(), place.as_fd())
                .and_then(|()| sys::set_propagation(source.tree.as_fd(), *propagation)),
            What::Tmpfs { flags, options } => mount_tmpfs(&place, *flags, options),
        }
        .map_err(|e| fail(format!("mount at {at}"), &e))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_absolute_and_stay_inside() {
        assert_eq!(target("/a/./b/../c"), Ok("/a/c".into()));
        assert_eq!(target("/../../x"), Ok("/x".into()));
        assert!(target("a").is_err() && target("/").is_err() && target("/a/..").is_err());
    }

    #[test]
    fn a_missing_source_is_said_in_dockers_words() {
        let failure = open(Path::new("/no/such"), "", true, None).err().expect("missing");
        assert_eq!(failure.message, "bind source path does not exist: /no/such");
    }

    #[test]
    fn tmpfs_defaults_to_the_sticky_mode() {
        assert_eq!(tmpfs_options(0, 0, &[]), (PLAIN, "mode=1777".into()));
        assert_eq!(tmpfs_options(4096, 0o700, &[]), (PLAIN, "mode=700,size=4096".into()));
        let (flags, text) = tmpfs_options(0, 0, &["exec".into(), "uid=1000".into(), "noatime".into()]);
        assert_eq!(flags, MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOATIME);
        assert_eq!(text, "mode=1777,uid=1000");
    }
}
