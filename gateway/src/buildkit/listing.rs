//! [`Listing`]: checks the list of files that a client sends. Its order and its parents keep every path in its folder.

use proto::fsutil::types::Stat;

use super::archive::{Kind, kind};
use super::proto;

/// Limit of files in one folder of a client, the same as for archives.
const FILES_MAX: usize = 4_000_000;

/// Files of a client's folder in the order in which they were reported. Their position is their number in requests.
#[derive(Debug, Default)]
pub(super) struct Listing {
    files: Vec<Stat>,
    /// The folders that contain the last file.
    open: Vec<String>,
}

impl Listing {
    /// Adds a file. Refuses paths that leave the folder, that lie below something else than a folder, or that come in
    /// another order than that of their parts.
    pub(super) fn add(&mut self, stat: Stat) -> Result<(), String> {
        let path = stat.path.as_str();
        if self.files.len() == FILES_MAX {
            return Err(format!("more than {FILES_MAX} files: exclude unneeded files in .dockerignore"));
        }
        if path.split('/').any(|part| matches!(part, "" | "." | "..") || part.contains('\0')) {
            return Err(format!("invalid path {path:?}: it escapes its directory"));
        }
        if self.files.last().is_some_and(|last| last.path.split('/').ge(path.split('/'))) {
            return Err(format!("invalid path {path:?}: it is out of order"));
        }
        let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        while self.open.last().is_some_and(|open| open != parent) {
            self.open.pop();
        }
        if !parent.is_empty() && self.open.is_empty() {
            return Err(format!("invalid path {path:?}: {parent:?} is not a directory"));
        }
        if kind(&stat) == Kind::Folder {
            self.open.push(path.to_owned());
        }
        self.files.push(stat);
        Ok(())
    }

    pub(super) fn files(&self) -> &[Stat] {
        &self.files
    }
}

/// Returns the patterns of a `.dockerignore` in the form in which clients expect them.
pub(super) fn ignore_patterns(text: &str) -> Vec<String> {
    let lines = text.lines();
    let pattern = |line: &str| {
        let line = line.trim();
        let (not, line) = line.strip_prefix('!').map_or(("", line), |rest| ("!", rest.trim()));
        let clean = swarm_types::image::path_pattern::clean(line);
        (!clean.is_empty()).then(|| format!("{not}{clean}"))
    };
    lines.filter(|line| !line.starts_with('#')).filter_map(pattern).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(listing: &mut Listing, path: &str, is_folder: bool) -> Result<(), String> {
        listing.add(Stat { path: path.into(), mode: u32::from(is_folder) << 31, ..Stat::default() })
    }

    #[test]
    fn paths_stay_in_their_folder() {
        let mut listing = Listing::default();
        for (path, is_folder) in
            [("a", true), ("a/b", true), ("a/b/c", false), ("a/d", false), ("a.txt", false), ("b", false)]
        {
            add(&mut listing, path, is_folder).unwrap();
        }
        for (bad, why) in [
            ("b/x", "not a directory"),
            ("../x", "escapes"),
            ("/x", "escapes"),
            ("x//y", "escapes"),
            ("a", "out of order"),
            ("b", "out of order"),
            ("c/d", "not a directory"),
        ] {
            assert!(add(&mut listing, bad, false).unwrap_err().contains(why), "{bad}");
        }
        assert_eq!(listing.files().len(), 6);
    }

    #[test]
    fn patterns_are_cleaned() {
        let text = "# comment\r\n/target/\r\n\r\n ! ./keep/../docs/ \n**/*.log\n.\n";
        assert_eq!(ignore_patterns(text), ["target", "!docs", "**/*.log"]);
    }
}
