//! Tests with whole stacks, whose files are in memory.

mod broken;
mod declared;
mod export;
mod isolated;
mod page;
mod plan;
mod ports;
mod random;
mod reading;
mod several;
mod specs;
mod upload;
mod values;

use std::collections::BTreeMap;
use std::io::{Error, ErrorKind};

use swarm_stack::{Choice, Loaded, Message, Source, load};

/// Files and variables of a machine. The current directory is `/app`.
#[derive(Debug, Default, Clone)]
pub(crate) struct Machine {
    files: BTreeMap<String, Vec<u8>>,
    variables: BTreeMap<String, String>,
    profiles: Vec<String>,
    is_strict: bool,
}

impl Source for Machine {
    fn read(&self, path: &str, most: usize) -> std::io::Result<Vec<u8>> {
        let bytes = self.files.get(path).ok_or_else(|| Error::new(ErrorKind::NotFound, "no such file"))?;
        Ok(bytes[..bytes.len().min(most)].to_vec())
    }
    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }
    fn folder(&self) -> String {
        "/app".into()
    }
    fn is_file(&self, path: &str) -> bool {
        self.files.contains_key(path)
    }
}

impl Machine {
    /// Creates a machine with the file `/app/compose.yaml`.
    pub(crate) fn new(text: &str) -> Self {
        Machine::default().file("/app/compose.yaml", text)
    }
    pub(crate) fn file(mut self, path: &str, bytes: impl AsRef<[u8]>) -> Self {
        self.files.insert(path.into(), bytes.as_ref().to_vec());
        self
    }
    pub(crate) fn variable(mut self, name: &str, value: &str) -> Self {
        self.variables.insert(name.into(), value.into());
        self
    }
    pub(crate) fn profile(mut self, name: &str) -> Self {
        self.profiles.push(name.into());
        self
    }
    pub(crate) fn strict(mut self) -> Self {
        self.is_strict = true;
        self
    }
    pub(crate) fn load(&self, files: &[&str]) -> Loaded {
        let files = files.iter().map(|file| (*file).to_owned()).collect();
        let (profiles, is_strict) = (self.profiles.clone(), self.is_strict);
        load(&Choice { files, profiles, is_strict, ..Choice::default() }, self)
    }

    /// Returns the project as YAML. Panics if there is an error.
    pub(crate) fn yaml_of(&self, files: &[&str]) -> String {
        let loaded = self.load(files);
        let project = loaded.project.unwrap_or_else(|| panic!("{}", lines(&loaded.errors)));
        swarm_stack::yaml(&project)
    }
    pub(crate) fn yaml(&self) -> String {
        self.yaml_of(&["compose.yaml"])
    }
    /// Returns the errors, one per line.
    pub(crate) fn errors(&self) -> String {
        let loaded = self.load(&["compose.yaml"]);
        assert_eq!(loaded.project.is_some(), loaded.errors.is_empty());
        lines(&loaded.errors)
    }
    pub(crate) fn warnings(&self) -> String {
        lines(&self.load(&["compose.yaml"]).warnings)
    }
}

fn lines(messages: &[Message]) -> String {
    messages.iter().map(|message| format!("{message}\n")).collect()
}
