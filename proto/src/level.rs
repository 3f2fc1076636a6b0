//! Feature levels: which release first stored each setting. See `docs/compatibility.md`.
//!
//! [`TABLE`] has a row for every field and value that was added to a stored message after the first release. The rows
//! are applied to encoded messages, so a new setting needs a row and no code.

pub mod released_clients;
mod schema;
mod table;
mod wire;

use std::collections::BTreeMap;

use prost::Message;
use swarm_types::node::{Node, Role};

use crate::v1;
pub use table::{Kind, Row, TABLE};

/// Level of this version. Every release has the next number.
pub const CURRENT: u32 = swarm_types::container::CONTAINER_LEVEL;
/// Level of the last release that does not send its level in requests.
pub const LAST_UNREPORTED: u32 = 3;
/// Names of the releases, by level.
pub const RELEASES: [&str; CURRENT as usize + 1] =
    ["80a0fc7", "207b6d1", "ff0f340", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0"];

/// Returns the release with a level, such as `0.2.0 (feature level 3)`.
pub fn release(level: u32) -> String {
    let name = RELEASES.get(level as usize).map_or("of a later release", |name| name);
    format!("{name} (feature level {level})")
}

/// Returns the warning for a command that raises the level of its cluster to `level`.
pub fn raise_warning(level: u32) -> String {
    format!(
        "this change raises the cluster's feature level, which cannot be undone: managers must run swarmd {} or later",
        release(level)
    )
}

/// A message that managers store.
pub trait Stored: Message + Default {
    /// Name in the `.proto` files.
    const NAME: &'static str;
}

macro_rules! stored {
    ($($name:ident)*) => { $(impl Stored for v1::$name { const NAME: &'static str = stringify!($name); })* };
}
stored!(Transaction SnapshotChunk Object ServiceSpec TaskSpec ClusterSpec VolumeSpec);

/// Returns the lowest level of a manager that can store an encoded message without losing a setting.
pub fn needed<M: Stored>(bytes: &[u8]) -> u32 {
    let mut level = 0;
    schema::message(M::NAME).settings(bytes, &mut |row| level = level.max(row.level));
    level
}

/// Returns the settings that `after` uses and `before` does not.
pub fn added<M: Stored>(before: Option<&M>, after: &M) -> Vec<&'static Row> {
    let used = |message: &M| {
        let mut rows = BTreeMap::new();
        schema::message(M::NAME).settings(&message.encode_to_vec(), &mut |row| {
            rows.insert((row.level, row.name), row);
        });
        rows
    };
    let before = before.map(used).unwrap_or_default();
    used(after).into_iter().filter(|(key, _)| !before.contains_key(key)).map(|(_, row)| row).collect()
}

/// Returns the level of a node; `None` until it has registered.
pub fn of_node(node: &Node) -> Option<u32> {
    let version = node.description.engine_version.as_str();
    let level = match node.description.container_level {
        // An 80a0fc7 leader drops the level that a node reports.
        0 => (0..).zip(RELEASES).find(|(_, name)| *name == version).map_or(0, |(level, _)| level),
        level => level,
    };
    (!version.is_empty()).then_some(level)
}

/// Returns the manager with the lowest level, and that level.
pub fn oldest_manager<'a>(nodes: impl Iterator<Item = &'a Node>) -> Option<(&'a Node, u32)> {
    let managers = nodes.filter(|node| node.role == Role::Manager);
    managers.filter_map(|node| Some((node, of_node(node)?))).min_by_key(|(_, level)| *level)
}

/// Checks that a node at `level` can be a manager of a cluster at the level `needed`.
///
/// # Errors
/// Fails with a message that names both releases.
pub fn check_manager(name: &str, level: u32, needed: u32) -> Result<(), String> {
    if level >= needed {
        return Ok(());
    }
    Err(format!(
        "{name} cannot be a manager: it runs swarmd {}, and the cluster has settings that need {}: upgrade it first",
        release(level),
        release(needed)
    ))
}

/// Checks that a manager of this level can store these settings.
///
/// # Errors
/// Returns the refusal, which names the newest of them and both releases.
pub fn check(settings: &[&Row], manager: &Node, level: u32) -> Result<(), String> {
    match settings.iter().max_by_key(|row| row.level).filter(|row| row.level > level) {
        None => Ok(()),
        Some(row) => Err(format!(
            "the setting {} needs swarmd {}, but manager {} runs {}: upgrade all managers first",
            row.name,
            release(row.level),
            manager.display_name(),
            release(level)
        )),
    }
}

/// Completes the advice to upgrade a manager at `level`. If the stored settings need more, an upgrade alone can lose them.
pub fn with_demotion(advice: String, name: &str, level: u32, stored: u32) -> String {
    if level >= stored {
        return advice;
    }
    format!(
        "{advice}; demote {name} before you upgrade it, and promote it afterwards, because its copy of the state may \
         lack settings: swarmctl node demote {name}"
    )
}
