//! The daemon's own setting of user namespaces, which counts while the node is in no cluster.

use std::path::Path;

use anyhow::Context;

/// Entries of a state folder that a daemon has used.
const USED: [&str; 3] = ["images", "lock", "user-namespaces"];

/// Stores the value of `--user-namespaces`, or else turns them on in a state folder that no daemon has used. Must be
/// called before anything else is written there.
pub(crate) fn set_up(state_dir: &Path, flag: Option<bool>) -> anyhow::Result<()> {
    let is_new = !USED.iter().any(|name| state_dir.join(name).exists());
    let Some(is_on) = flag.or(is_new.then_some(true)) else { return Ok(()) };
    swarm_worker_executor::user_namespaces::store(state_dir, is_on)
        .with_context(|| format!("store the user namespace setting in {}", state_dir.display()))
}

#[cfg(test)]
mod tests {
    use swarm_worker_executor::user_namespaces::are_on;

    use super::*;

    #[test]
    fn they_are_on_after_a_first_installation_and_a_choice_is_kept() {
        let start = |dir: &Path, flag: Option<bool>| {
            set_up(dir, flag).unwrap();
            std::fs::create_dir_all(dir.join("images")).unwrap();
            are_on(dir)
        };
        let (new, upgraded) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let flags = [None, None, Some(false), None];
        assert_eq!(flags.map(|flag| start(new.path(), flag)), [true, true, false, false]);
        std::fs::create_dir(upgraded.path().join("images")).unwrap();
        let flags = [None, None, Some(true), None];
        assert_eq!(flags.map(|flag| start(upgraded.path(), flag)), [false, false, true, true]);
    }
}
