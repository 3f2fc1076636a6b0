//! Source of stack files and variables: this machine's files, environment and standard input.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io::{Error, ErrorKind, Read};

/// Implements `Source` for this machine.
#[derive(Debug, Default)]
pub struct Machine {
    /// Results of reads by path and limit. A pipe can be read only once, and the files of a stack may be loaded several times.
    known: RefCell<BTreeMap<(String, usize), Vec<u8>>>,
}

fn read(path: &str, most: usize) -> std::io::Result<Vec<u8>> {
    let start = |reader: &mut dyn Read| {
        let mut bytes = Vec::new();
        reader.take(most as u64).read_to_end(&mut bytes).map(|_| bytes)
    };
    if path == "-" {
        return start(&mut std::io::stdin().lock());
    }
    let mut file = File::open(path)?;
    if file.metadata()?.is_dir() {
        return Err(Error::new(ErrorKind::IsADirectory, "it is a directory"));
    }
    start(&mut file)
}

impl swarm_stack::Source for Machine {
    fn read(&self, path: &str, most: usize) -> std::io::Result<Vec<u8>> {
        match self.known.borrow_mut().entry((path.to_owned(), most)) {
            Entry::Occupied(known) => Ok(known.get().clone()),
            Entry::Vacant(new) => Ok(new.insert(read(path, most)?).clone()),
        }
    }
    fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }
    fn folder(&self) -> String {
        std::env::current_dir().map_or_else(|_| "/".into(), |folder| folder.to_string_lossy().into_owned())
    }
    fn is_file(&self, path: &str) -> bool {
        // Not opened: that could block, or change a device.
        std::fs::metadata(path).is_ok_and(|found| !found.is_dir())
    }
}

/// A source for the check of a stack that is not deployed: the files of secrets and configs may be missing, as in CI.
pub struct OptionalFiles<'a> {
    pub source: &'a dyn swarm_stack::Source,
    /// Paths of the files that were missing.
    pub missing: RefCell<Vec<String>>,
}

impl swarm_stack::Source for OptionalFiles<'_> {
    fn read(&self, path: &str, most: usize) -> std::io::Result<Vec<u8>> {
        match self.source.read(path, most) {
            Err(e) if e.kind() == ErrorKind::NotFound => {
                self.missing.borrow_mut().push(path.to_owned());
                // Empty content would be refused.
                Ok(b"missing".to_vec())
            }
            read => read,
        }
    }
    fn variable(&self, name: &str) -> Option<String> {
        self.source.variable(name)
    }
    fn folder(&self) -> String {
        self.source.folder()
    }
    fn is_file(&self, path: &str) -> bool {
        self.source.is_file(path)
    }
}
