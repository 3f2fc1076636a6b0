//! SELinux: the labels that the machine's policy has for containers, and a level of its own for each container.

mod relabel;

use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use swarm_types::container::security_label::SelinuxOptions;

pub(crate) use relabel::{label_file, label_source, label_volume};

/// File to which a label is written to check it. It exists if the kernel has SELinux and a policy.
const CHECK: &str = "/sys/fs/selinux/context";
/// Number of categories in the policies of all distributions.
const CATEGORIES: u32 = 1024;

/// True if SELinux is active on this machine.
pub fn is_active() -> bool {
    Path::new(CHECK).exists()
}

/// An SELinux label: `USER:ROLE:TYPE:LEVEL`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Label {
    user: String,
    role: String,
    kind: String,
    level: String,
}

impl Label {
    fn parse(text: &str) -> Option<Label> {
        let mut parts = text.splitn(4, ':').map(str::to_owned);
        Some(Label { user: parts.next()?, role: parts.next()?, kind: parts.next()?, level: parts.next()? })
    }

    /// Returns the label with the parts that are not empty replaced.
    fn with(&self, user: &str, role: &str, kind: &str, level: &str) -> String {
        let or = |new: &str, old: &str| if new.is_empty() { old.to_owned() } else { new.to_owned() };
        [or(user, &self.user), or(role, &self.role), or(kind, &self.kind), or(level, &self.level)].join(":")
    }
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}:{}", self.user, self.role, self.kind, self.level)
    }
}

/// Returns the level of a label; empty if it has none.
pub(crate) fn level_of(label: &str) -> &str {
    label.splitn(4, ':').nth(3).unwrap_or_default()
}

/// Labels for the processes and files of containers, from the policy's file `lxc_contexts`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    process: Label,
    file: Label,
}

impl Policy {
    /// Reads the labels of the active policy; `None` if SELinux is not active.
    ///
    /// # Errors
    /// The policy has no labels for containers.
    pub fn read() -> Result<Option<Policy>, String> {
        if !is_active() {
            return Ok(None);
        }
        let read = |path: &str| fs::read_to_string(path).map_err(|e| format!("read {path}: {e}"));
        let config = read("/etc/selinux/config")?;
        let name = value(&config, "SELINUXTYPE").unwrap_or("targeted");
        let path = format!("/etc/selinux/{name}/contexts/lxc_contexts");
        let policy = Policy::parse(&read(&path)?)
            .ok_or_else(|| format!("{path} has no labels `process` and `file`"))?;
        for label in [&policy.process, &policy.file] {
            check(&label.to_string()).map_err(|e| format!("the policy {name} does not have {label}: {e}"))?;
        }
        Ok(Some(policy))
    }

    pub(crate) fn parse(contexts: &str) -> Option<Policy> {
        let label = |key: &str| value(contexts, key).and_then(Label::parse);
        Some(Policy { process: label("process")?, file: label("file")? })
    }

    /// Returns the labels of a container's processes and files.
    pub(crate) fn labels(&self, options: &SelinuxOptions, level: &str) -> (String, String) {
        let process = self.process.with(&options.user, &options.role, &options.process_type, level);
        (process, self.file.with(&options.user, "", &options.file_type, level))
    }

    /// Returns the label of files that all containers may use.
    pub(crate) fn shared_label(&self) -> String {
        self.file.to_string()
    }
}

/// Returns the value of a line `KEY = "VALUE"`.
fn value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs.find(|(name, _)| name.trim() == key).map(|(_, value)| value.trim().trim_matches('"'))
}

/// Fails if the active policy does not have a label.
pub(crate) fn check(label: &str) -> io::Result<()> {
    File::options().write(true).open(CHECK)?.write_all(label.as_bytes())
}

/// Allocator of levels with two categories, in turn: a level returns after more than 500,000 others.
#[derive(Debug, Default)]
pub(crate) struct Levels {
    /// Next pair of categories, as a number to the base [`CATEGORIES`].
    next: u32,
    /// Levels of the containers that existed when `next` was 0.
    taken: BTreeSet<String>,
}

impl Levels {
    /// Returns a level that no container has. `in_use` lists the levels of all containers.
    pub(crate) fn allocate(&mut self, in_use: impl Fn() -> BTreeSet<String>) -> String {
        loop {
            if self.next == 0 {
                self.taken = in_use();
            }
            let (low, high) = (self.next / CATEGORIES, self.next % CATEGORIES);
            self.next = (self.next + 1) % (CATEGORIES * CATEGORIES);
            if low >= high {
                continue;
            }
            let level = format!("s0:c{low},c{high}");
            if !self.taken.contains(&level) {
                return level;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTEXTS: &str = "# file = \"x\"\nprocess = \"system_u:system_r:container_t:s0\"\n\
                            ro_file=\"a:b:c:s0\"\nfile = \"system_u:object_r:container_file_t:s0\"\n";

    #[test]
    fn options_replace_parts_of_the_labels_of_the_policy() {
        let policy = Policy::parse(CONTEXTS).unwrap();
        assert_eq!(policy.shared_label(), "system_u:object_r:container_file_t:s0");
        let (process, file) = policy.labels(&SelinuxOptions::default(), "s0:c1,c2");
        assert_eq!(process, "system_u:system_r:container_t:s0:c1,c2");
        assert_eq!(file, "system_u:object_r:container_file_t:s0:c1,c2");
        assert_eq!((level_of(&file), level_of("")), ("s0:c1,c2", ""));
        let options = SelinuxOptions {
            user: "u".into(),
            role: "r".into(),
            process_type: "p_t".into(),
            file_type: "f_t".into(),
            ..SelinuxOptions::default()
        };
        assert_eq!(policy.labels(&options, "s0"), ("u:r:p_t:s0".to_owned(), "u:object_r:f_t:s0".to_owned()));
        assert_eq!(Policy::parse("process = \"a:b:c:s0\"\n"), None);
    }

    #[test]
    fn levels_in_use_are_skipped_also_in_the_next_turn() {
        let only = |level: &str| BTreeSet::from([level.to_owned()]);
        let mut levels = Levels::default();
        assert_eq!(levels.allocate(|| only("s0:c0,c2")), "s0:c0,c1");
        assert_eq!(levels.allocate(BTreeSet::new), "s0:c0,c3");
        levels.next = 1022 * CATEGORIES;
        assert_eq!(levels.allocate(BTreeSet::new), "s0:c1022,c1023");
        assert_eq!(levels.allocate(|| only("s0:c0,c1")), "s0:c0,c2");
    }
}
