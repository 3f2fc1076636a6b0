//! Backup keys: the secret keys that open the cluster's backups.
//!
//! Reads:   the cluster.
//! Writes:  `Cluster.backup_keys`, `Cluster.backup_key_shown`.
//! Never:   generates a key: the caller passes it in.
//! Start:   [`request`].

use crate::control::{Denied, cluster};
use crate::store::Draft;

/// Number of keys that are kept: a backup may be older than the newest key.
const KEPT: usize = 8;

/// Request for the keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct KeyRequest {
    /// True if later backups are to have another key.
    pub rotate: bool,
    /// True if a user will see the keys.
    pub shown: bool,
}

/// Stores `new` as the newest key if there is none, or another one is requested. Returns all keys, the newest first.
///
/// # Errors
/// Fails if there is no cluster.
pub fn request(draft: &mut Draft, wanted: KeyRequest, new: &str) -> Result<Vec<String>, Denied> {
    let mut cluster = cluster::get(draft)?;
    if cluster.backup_keys.0.is_empty() || wanted.rotate {
        cluster.backup_keys.0.insert(0, new.to_owned());
        cluster.backup_keys.0.truncate(KEPT);
        cluster.backup_key_shown = false;
    }
    cluster.backup_key_shown |= wanted.shown;
    let keys = cluster.backup_keys.0.clone();
    draft.put_cluster(cluster);
    Ok(keys)
}

#[cfg(test)]
pub(crate) mod tests {
    use swarm_types::cluster::Cluster;
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    use super::*;
    use crate::store::View;

    /// Returns a cluster with one manager.
    pub(crate) fn draft() -> Draft {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() });
        draft.put_node(testing::manager("m1"));
        draft
    }

    #[test]
    fn the_first_key_stays_until_another_one_is_requested() {
        let mut draft = draft();
        let mut keys = |rotate, shown, new| {
            let keys = request(&mut draft, KeyRequest { rotate, shown }, new).unwrap().join(" ");
            (keys, draft.cluster().unwrap().backup_key_shown)
        };
        assert_eq!(keys(false, false, "a"), ("a".into(), false));
        assert_eq!(keys(false, true, "b"), ("a".into(), true));
        assert_eq!(keys(false, false, "c"), ("a".into(), true));
        assert_eq!(keys(true, false, "d"), ("d a".into(), false), "no user has seen the new one");
        assert_eq!(keys(true, true, "e"), ("e d a".into(), true));
        for _ in 0..20 {
            keys(true, true, "f");
        }
        assert_eq!(keys(false, true, "g").0.split(' ').count(), KEPT);
    }
}
