//! A stack file from a browser, with its variables and the files that it names. Nothing is read from this machine.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, ErrorKind};

use super::Source;
use crate::decode::decode;
use crate::message::{Position, Report};
use crate::value::path::join;

mod mount;

pub(super) use mount::replace_mounts;

/// The directory of the stack file. It is deep, so that paths with `..` stay distinct and below [`ROOT`].
const FOLDER: &str = "/.upload/1/2/3/4/5/6/7/8";
const ROOT: &str = "/.upload/";
/// The file with the variables, and its name in Portainer.
const ENV_FILES: [&str; 2] = [".env", "stack.env"];

/// A source with the file `-`, and what the user has added to it.
#[derive(Debug, Default)]
pub struct Upload {
    text: Vec<u8>,
    variables: BTreeMap<String, String>,
    /// By absolute path.
    files: BTreeMap<String, Vec<u8>>,
    /// Absolute paths of the directories that become volumes.
    volumes: BTreeSet<String>,
    /// The absolute paths that have been needed so far.
    named: RefCell<BTreeMap<String, PathUse>>,
}

/// What a stack file does with a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathUse {
    /// It reads the file, as for `env_file` or a secret.
    Read,
    /// It mounts the file or directory.
    Mount,
}

/// A path that a stack file names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedPath {
    /// Relative to the stack file, unless it is written as an absolute one.
    pub path: String,
    pub usage: PathUse,
    /// True if the upload has nothing for it.
    pub is_missing: bool,
}

impl Upload {
    /// `variables` take precedence over `.env` in `files`. `volumes`: the relative sources of bind mounts that become volumes.
    pub fn new(
        text: Vec<u8>,
        variables: BTreeMap<String, String>,
        files: BTreeMap<String, Vec<u8>>,
        volumes: &[String],
    ) -> Upload {
        let absolute = |path: &str| join(FOLDER, path, None);
        let mut files: BTreeMap<_, _> =
            files.into_iter().map(|(path, content)| (absolute(&path), content)).collect();
        let [env, stack_env] = ENV_FILES.map(absolute);
        if !variables.is_empty() {
            let content = files.entry(env.clone()).or_default();
            // The loader reports a file that cannot be decoded.
            if let Some(mut text) = decode(content, Position::default(), &mut Report::default()) {
                // In an env file, a name alone gets the value of that variable.
                text.extend(variables.keys().flat_map(|name| ["\n", name]));
                *content = text.into_bytes();
            }
        }
        if let Some(content) = files.get(&env).cloned() {
            files.entry(stack_env).or_insert(content);
        }
        let volumes = volumes.iter().map(|path| absolute(path)).collect();
        Upload { text, variables, files, volumes, named: RefCell::default() }
    }

    /// Returns the paths that the loader has needed.
    pub fn named_paths(&self) -> Vec<NamedPath> {
        let one = |(path, usage): (&String, &PathUse)| {
            let is_replaced = *usage == PathUse::Mount
                && (self.volumes.contains(path) || self.files_at(path).next().is_some());
            NamedPath {
                path: Upload::shown(path),
                usage: *usage,
                is_missing: !is_replaced && !self.is_file(path),
            }
        };
        self.named.borrow().iter().map(one).collect()
    }

    /// Returns a path or a message with the paths relative to the stack file.
    pub fn shown(text: &str) -> String {
        let (mut text, mut folder, mut relative) = (text.to_owned(), FOLDER, String::new());
        while let Some((parent, _)) = folder.rsplit_once('/') {
            text = text.replace(&format!("{folder}/"), &relative).replace(folder, &format!("{relative}."));
            (folder, relative) = (parent, relative + "../");
        }
        text
    }

    /// Returns a file that the stack can do without.
    pub(super) fn read_optional(&self, path: &str, most: usize) -> std::io::Result<Vec<u8>> {
        let content = if path == "-" { Some(&self.text) } else { self.files.get(path) };
        let content = content.ok_or(ErrorKind::NotFound)?;
        Ok(content[..content.len().min(most)].to_vec())
    }

    /// Returns the file with this path, or the files below it, each with the rest of its path.
    fn files_at<'a>(&'a self, path: &'a str) -> impl Iterator<Item = (&'a str, &'a [u8])> {
        let below = self
            .files
            .range(path.to_owned()..)
            .map_while(move |(own, content)| Some((own.strip_prefix(path)?, &content[..])));
        below.filter(|(rest, _)| rest.is_empty() || rest.starts_with('/'))
    }

    fn note(&self, path: &str, usage: PathUse) {
        self.named.borrow_mut().entry(path.to_owned()).or_insert(usage);
    }
}

impl Source for Upload {
    fn read(&self, path: &str, most: usize) -> std::io::Result<Vec<u8>> {
        if path != "-" {
            self.note(path, PathUse::Read);
        }
        // Advice for a wrong path does not apply.
        self.read_optional(path, most).map_err(|_| Error::other("add this file"))
    }
    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned().or_else(|| (name == "PWD").then(|| ".".into()))
    }
    fn folder(&self) -> String {
        FOLDER.into()
    }
    fn is_file(&self, path: &str) -> bool {
        self.files.contains_key(path)
    }
    fn as_upload(&self) -> Option<&Upload> {
        Some(self)
    }
}
