//! Loader: reads and merges the files of a stack, and returns a project.

mod environment;
mod extends;
mod file;
mod include;
mod interpolation;
mod isolated;
mod scope;
mod unset;
mod upload;
mod written;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::check;
use crate::decode::{LARGEST_FILE, decode};
use crate::env_file::{self, Surroundings};
use crate::interpolate::{Origin, expand};
use crate::message::{Message, Position, Report};
use crate::model::Project;
use crate::node::Node;
use crate::resolve;
use crate::value::path::{folder_of, join};
use crate::value::{Context, Value};
use crate::variable::{Lookups, Variable};
use file::File;
pub use isolated::Isolated;
use scope::Scope;
use unset::Unset;
pub use upload::{NamedPath, PathUse, Upload};
pub use written::{Written, load_written};

/// Access to files and to the environment.
pub trait Source {
    /// Returns the content of a file, truncated to `most` bytes. `-` is the standard input.
    fn read(&self, path: &str, most: usize) -> std::io::Result<Vec<u8>>;
    /// Returns an environment variable.
    fn variable(&self, name: &str) -> Option<String>;
    /// Returns the absolute path of the directory to which relative paths refer.
    fn folder(&self) -> String;
    /// True if the path exists and is no directory.
    fn is_file(&self, path: &str) -> bool;
    /// Returns the source if it is an upload, whose relative paths do not exist on the nodes.
    fn as_upload(&self) -> Option<&Upload> {
        None
    }
}

/// Selection of the stack to load.
#[derive(Debug, Clone, Default)]
pub struct Choice {
    /// Name of the stack, which files may refer to as COMPOSE_PROJECT_NAME. If it is missing, the name comes from the
    /// environment, from `name:` or from the directory.
    pub name: Option<String>,
    /// Paths of the files. Later files are merged over earlier ones.
    pub files: Vec<String>,
    /// Profiles of services to include, in addition to those in COMPOSE_PROFILES. `*` means all.
    pub profiles: Vec<String>,
    /// True if a variable that is not set is an error, and not only a warning.
    pub is_strict: bool,
    /// True to leave variables in the texts as they are.
    pub keeps_variables: bool,
    /// Directory to which paths in the files refer; default: that of the first file.
    pub folder: Option<String>,
    /// Files with variables, in place of `.env`.
    pub env_files: Vec<String>,
    /// Services whose profiles are chosen too.
    pub services: Vec<String>,
    /// True if the services become containers of one node, as with `docker compose`. Keys without effect in a cluster are then
    /// no reason for a warning, and old keys stay where they are.
    pub is_local: bool,
    /// Parts of the files that stay as they are written.
    pub unresolved: Unresolved,
}

/// Steps that [`load`] leaves out, for programs that print the files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Unresolved {
    /// True to leave `env_file` as it is, and `environment` without the variables in it.
    pub env_files: bool,
    /// True to leave relative paths as they are.
    pub paths: bool,
    /// True to return a project whose parts contradict each other.
    pub contradictions: bool,
}

/// Result of [`load`].
#[derive(Debug)]
pub struct Loaded {
    /// Project, if there are no errors.
    pub project: Option<Project>,
    /// All errors, in the order of files and lines.
    pub errors: Vec<Message>,
    /// Warnings, one for each kind. Minor ones come last.
    pub warnings: Vec<Message>,
    /// Name of the project, as COMPOSE_PROJECT_NAME in the files has it.
    pub name: String,
    /// Services that are not part of the project, because their profiles are not chosen.
    pub left_out: BTreeSet<String>,
    /// Variables of the project. Those of the environment take precedence, except for COMPOSE_PROJECT_NAME.
    pub variables: BTreeMap<String, String>,
    /// Variables that the files refer to, even if there are errors.
    pub used_variables: BTreeMap<String, Variable>,
    /// Names of the files, indexed by [`Position::file`].
    pub(crate) names: Vec<String>,
    /// Variables that contain the content of secrets and configs.
    pub(crate) contents: BTreeMap<String, String>,
    pub(crate) lookups: Lookups,
}

impl Loaded {
    /// Returns the value of a variable that a secret or config names as its content.
    pub fn content(&self, variable: &str) -> Option<&str> {
        self.contents.get(variable).map(String::as_str)
    }
}

/// Returns the variables in a file such as `.env`.
///
/// # Errors
/// The file cannot be read, or is no text.
pub fn variables_in(path: &str, source: &dyn Source) -> std::io::Result<BTreeMap<String, String>> {
    let mut report = Report::default();
    let text = decode(&source.read(path, LARGEST_FILE + 1)?, Position::default(), &mut report);
    let text = text.ok_or_else(|| {
        let why = report.error_messages(&[path.to_owned()]).first().map(ToString::to_string);
        std::io::Error::new(std::io::ErrorKind::InvalidData, why.unwrap_or_default())
    })?;
    Ok(env_file::parse(&text, &Surroundings::of(&|name| source.variable(name))).found)
}

/// Reads a stack.
pub fn load(choice: &Choice, source: &dyn Source) -> Loaded {
    let mut loader = Loader::new(choice, source);
    let project = loader.project(choice);
    let lookups = loader.take_lookups();
    loader.warn_of_unset();
    let name = loader.variable(0, PROJECT_NAME).unwrap_or_default();
    let Loader { report, names, contents, left_out, scopes, used_variables, .. } = loader;
    Loaded {
        project: project.filter(|_| report.errors.is_empty()),
        errors: report.error_messages(&names),
        warnings: report.warning_messages(&names),
        name,
        left_out,
        variables: scopes.into_iter().next().map(Scope::into_variables).unwrap_or_default(),
        used_variables,
        names,
        contents,
        lookups,
    }
}

/// Variable that Compose itself defines: the name of the project.
const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

/// Returns the path of a file that the user named.
fn path_of(here: &str, name: &str) -> String {
    if name == "-" { name.to_owned() } else { join(here, name, None) }
}

struct Loader<'a> {
    source: &'a dyn Source,
    report: Report,
    /// Opened files. [`Position::file`] is an index into `names`, which includes other files too.
    files: Vec<File>,
    names: Vec<String>,
    /// Paths of files that could not be read. The errors are already reported.
    broken: Vec<String>,
    scopes: Vec<Scope>,
    /// Number of values that `extends` has copied.
    copied: usize,
    /// See [`Loaded::contents`].
    contents: BTreeMap<String, String>,
    /// See [`Choice::is_strict`].
    is_strict: bool,
    /// See [`Choice::keeps_variables`].
    keeps_variables: bool,
    /// See [`Choice::is_local`].
    is_local: bool,
    /// See [`Choice::unresolved`].
    unresolved: Unresolved,
    /// See [`Loaded::left_out`].
    left_out: BTreeSet<String>,
    unset: Unset,
    lookups: RefCell<Lookups>,
    /// See [`Loaded::used_variables`].
    used_variables: BTreeMap<String, Variable>,
    /// True if texts with variables are not converted to long forms.
    keeps_texts: bool,
}

impl<'a> Loader<'a> {
    fn new(choice: &Choice, source: &'a dyn Source) -> Self {
        Loader {
            source,
            report: Report::default(),
            files: Vec::new(),
            names: Vec::new(),
            broken: Vec::new(),
            scopes: Vec::new(),
            copied: 0,
            contents: BTreeMap::new(),
            is_strict: choice.is_strict,
            keeps_variables: choice.keeps_variables,
            is_local: choice.is_local,
            unresolved: choice.unresolved,
            left_out: BTreeSet::new(),
            unset: Unset::default(),
            lookups: RefCell::default(),
            used_variables: BTreeMap::new(),
            keeps_texts: false,
        }
    }

    /// Returns the merged files of a project, with those that they include, and its scope.
    fn whole_tree(&mut self, choice: &Choice) -> Option<(Node, usize)> {
        let first = choice.files.first()?;
        let here = self.source.folder();
        let of_file = || if first == "-" { here.clone() } else { folder_of(&join(&here, first, None)) };
        let folder = choice.folder.as_ref().map_or_else(of_file, |folder| join(&here, folder, None));
        let env = choice.env_files.iter().map(|file| (Position::default(), join(&here, file, None)));
        let scope = self.scope(&folder, None, &env.collect::<Vec<_>>());
        self.set_name(choice, &here, &folder, scope);
        let mut tree = self.merged(&choice.files, &here, &folder, scope)?;
        let mut chain = choice.files.iter().map(|name| join(&here, name, None)).collect();
        self.include(&mut tree, &folder, scope, &mut chain);
        tree.finish();
        Some((tree, scope))
    }

    fn project(&mut self, choice: &Choice) -> Option<Project> {
        let (tree, scope) = self.whole_tree(choice)?;
        let mut context = Context::new(&mut self.report);
        let mut project = Project::read(&tree, &mut context)?;
        let mut profiles = self.profiles(choice, scope);
        let named = choice.services.iter().filter_map(|name| project.services.get(name));
        profiles.extend(named.flat_map(|service| service.profiles.clone()));
        self.left_out = resolve::profiles(&mut project, &profiles, self.is_local, &mut self.report);
        self.read_variables(&mut project, &tree);
        if let Some(source) = self.source.as_upload() {
            upload::replace_mounts(&mut project, source, &mut self.report);
        }
        let mut context = Context::new(&mut self.report);
        if self.unresolved.contradictions {
            return Some(project);
        }
        if self.is_local {
            check::local_project(&project, &mut context);
        } else {
            resolve::old_keys(&mut project, &mut context);
            check::project(&project, &mut context);
        }
        self.read_contents(&project);
        Some(project)
    }

    /// Sets the variable COMPOSE_PROJECT_NAME.
    fn set_name(&mut self, choice: &Choice, here: &str, folder: &str, scope: usize) {
        let first = choice.files.first().map(String::as_str).unwrap_or_default();
        let file = self.open(&path_of(here, first), first, folder, scope);
        let own = file.and_then(|file| self.files[file].tree.text_of("name").map(str::to_owned));
        let lookup = |name: &str| self.variable(scope, name);
        let own = own.and_then(|name| expand(&name, &lookup, Origin::Stack).ok());
        let own = own.map(|name| name.text).filter(|name| !name.is_empty());
        let of_folder = || {
            let last = folder.rsplit('/').next().unwrap_or_default().to_lowercase();
            last.chars().filter(|c| c.is_ascii_alphanumeric() || "-_".contains(*c)).collect()
        };
        let name = choice
            .name
            .clone()
            .or_else(|| self.source.variable(PROJECT_NAME))
            .or_else(|| self.variable(scope, PROJECT_NAME))
            .or(own)
            .unwrap_or_else(of_folder);
        self.scopes[scope].set(PROJECT_NAME, name);
    }

    /// Returns the merged files of one project. Their names are relative to `here`, the paths in them to `folder`.
    fn merged(&mut self, files: &[String], here: &str, folder: &str, scope: usize) -> Option<Node> {
        let mut merged: Option<Node> = None;
        for name in files {
            let Some(file) = self.open(&path_of(here, name), name, folder, scope) else { continue };
            let tree = self.tree(file);
            match &mut merged {
                Some(merged) => Project::merge(merged, tree),
                None => merged = Some(tree),
            }
        }
        merged
    }

    fn profiles(&self, choice: &Choice, scope: usize) -> Vec<String> {
        let variable = self.variable(scope, "COMPOSE_PROFILES").unwrap_or_default();
        let named = variable.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned);
        choice.profiles.iter().cloned().chain(named).collect()
    }

    /// Registers the name of a file and returns a position that refers to it.
    fn name(&mut self, name: &str) -> Position {
        let known = self.names.iter().position(|known| known == name);
        let file = known.unwrap_or_else(|| {
            self.names.push(name.to_owned());
            self.names.len() - 1
        });
        Position { file: u16::try_from(file).unwrap_or(u16::MAX), ..Position::default() }
    }
}
