//! Setting of user namespaces for the standalone containers and builds of this node.
//!
//! Two files hold `on` or `off`: the daemon's own setting in its state folder, and the cluster's in the agent's folder.
//! The second one takes precedence. It outlasts a restart without managers, and is deleted when the node leaves.

use std::io;
use std::path::Path;

use swarm_sys::file::{self, Durability};

const FILE: &str = "user-namespaces";
/// Folder of the agent in the daemon's state folder.
const AGENT_DIR: &str = "worker";

/// True if new standalone containers and builds get user namespaces. `state_dir`: the daemon's state folder.
pub fn are_on(state_dir: &Path) -> bool {
    read(&state_dir.join(AGENT_DIR)).or_else(|| read(state_dir)).unwrap_or(false)
}

/// Stores the setting in the daemon's or the agent's folder, unless it is there already.
///
/// # Errors
/// If the file cannot be written.
pub fn store(dir: &Path, is_on: bool) -> io::Result<()> {
    if read(dir) == Some(is_on) {
        return Ok(());
    }
    let text = if is_on { "on\n" } else { "off\n" };
    file::replace(&dir.join(FILE), text.as_bytes(), Durability::Committed)
}

/// Returns the setting in a folder; `None` if it has none. A file that is damaged or cannot be read counts as on.
fn read(dir: &Path) -> Option<bool> {
    match file::if_exists(std::fs::read_to_string(dir.join(FILE))) {
        Ok(text) => text.map(|text| text.trim() != "off"),
        Err(_) => Some(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_of_the_cluster_counts_until_the_node_leaves() {
        let state = tempfile::tempdir().unwrap();
        let (state, agent) = (state.path(), state.path().join(AGENT_DIR));
        assert!(!are_on(state));
        for own in [true, false] {
            store(state, own).unwrap();
            std::fs::create_dir(&agent).unwrap();
            store(&agent, !own).unwrap();
            assert_eq!(are_on(state), !own);
            std::fs::remove_dir_all(&agent).unwrap();
            assert_eq!(are_on(state), own);
        }
    }
}
