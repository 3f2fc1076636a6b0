//! [`Stubs`]: empty files and directories that exist only because something was mounted there. No layer contains them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use swarm_worker_image::view::View;

use super::owner::ancestors;

/// Mount points of a step, with the directories above them.
pub(super) struct Stubs {
    paths: BTreeSet<PathBuf>,
    /// Files of the image before the step.
    before: View,
    /// Directory with the changes of the step.
    changes: PathBuf,
}

impl Stubs {
    /// `targets` are absolute paths in the container.
    pub(super) fn new<'a>(targets: impl Iterator<Item = &'a str>, before: View, changes: PathBuf) -> Stubs {
        let paths = targets.filter_map(|target| before.resolve(Path::new(target)).ok());
        let paths =
            paths.flat_map(|path| ancestors(&path).into_iter().map(Path::to_owned).collect::<Vec<_>>());
        Stubs { paths: paths.collect(), before, changes }
    }

    /// True if the path did not exist before the step, and the step has put nothing there.
    pub(super) fn contains(&self, path: &Path) -> bool {
        if !self.paths.contains(path) || !self.before.find(path).is_ok_and(|found| found.is_none()) {
            return false;
        }
        let changed = self.changes.join(path);
        // The target of a link would be looked up on the node.
        if changed.is_symlink() {
            return false;
        }
        match fs::read_dir(&changed) {
            Ok(entries) => entries.flatten().all(|entry| self.contains(&path.join(entry.file_name()))),
            Err(_) => fs::symlink_metadata(&changed).is_ok_and(|about| about.is_file() && about.len() == 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_only_mounts_need_is_left_out() {
        let dir = tempfile::tempdir().unwrap();
        let (before, changes) = (dir.path().join("before"), dir.path().join("changes"));
        fs::create_dir_all(before.join("root")).unwrap();
        for path in ["root/.cache/pip", "var/cache/apt", "var/lib"] {
            fs::create_dir_all(changes.join(path)).unwrap();
        }
        fs::write(changes.join("root/key"), "").unwrap();
        let targets = ["/root/.cache/pip", "/root/key", "/var/cache/apt"].into_iter();
        let stubs = Stubs::new(targets, View::of_dir(before), changes);
        for path in ["root/.cache", "root/.cache/pip", "root/key", "var/cache", "var/cache/apt"] {
            assert!(stubs.contains(Path::new(path)), "{path}");
        }
        for path in ["root", "var", "var/lib"] {
            assert!(!stubs.contains(Path::new(path)), "{path}");
        }
    }

    #[test]
    fn a_link_in_the_place_of_a_mount_point_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let [before, changes, outside] = ["before", "changes", "outside"].map(|name| dir.path().join(name));
        for path in [&before, &changes, &outside] {
            fs::create_dir(path).unwrap();
        }
        std::os::unix::fs::symlink(&outside, changes.join("a")).unwrap();
        let stubs = Stubs::new(["/a/b"].into_iter(), View::of_dir(before), changes);
        assert!(!stubs.contains(Path::new("a")));
    }
}
