//! Unlock key: with autolock, managers encrypt their keys on disk with it.
//!
//! Reads:   the cluster, managers.
//! Writes:  `Cluster.unlock_key`.
//! Never:   generates a key: the caller passes it in.
//! Start:   [`follow_settings`].

use super::{Denied, cluster};
use crate::store::Draft;

/// Stores `new` as the unlock key if autolock was turned on, or the key is to be replaced (`rotate`). Removes the key if
/// autolock was turned off.
///
/// # Errors
/// Fails if there is no cluster, or there is no key to be replaced.
pub fn follow_settings(draft: &mut Draft, rotate: bool, new: &str) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    let text = match (cluster.spec.autolock, cluster.unlock_key.text.is_empty()) {
        (false, _) if rotate => {
            return Err(Denied::Precondition("cannot rotate because autolock is not turned on".into()));
        }
        (true, false) if !rotate => return Ok(()),
        (false, true) => return Ok(()),
        (true, _) => new,
        (false, false) => "",
    };
    cluster.unlock_key.text = text.to_owned();
    cluster.unlock_key.version += 1;
    draft.put_cluster(cluster);
    Ok(())
}

#[cfg(test)]
mod tests {
    use swarm_types::cluster::Cluster;

    use super::*;
    use crate::backup::key::tests::draft;

    #[test]
    fn the_key_follows_the_settings() {
        let mut draft = draft();
        let mut key = |autolock, rotate, new| {
            let mut cluster = Cluster::clone(draft.cluster().unwrap());
            cluster.spec.autolock = autolock;
            draft.put_cluster(cluster);
            follow_settings(&mut draft, rotate, new).map_err(|e| e.to_string())?;
            let key = &draft.cluster().unwrap().unlock_key;
            Ok::<_, String>((key.text.clone(), key.version))
        };
        assert_eq!(key(false, false, "a"), Ok((String::new(), 0)));
        assert_eq!(key(false, true, "b"), Err("cannot rotate because autolock is not turned on".into()));
        assert_eq!(key(true, false, "c"), Ok(("c".into(), 1)));
        assert_eq!(key(true, false, "d"), Ok(("c".into(), 1)), "other settings have changed");
        assert_eq!(key(true, true, "e"), Ok(("e".into(), 2)));
        assert_eq!(key(false, false, "f"), Ok((String::new(), 3)));
        assert_eq!(key(true, true, "g"), Ok(("g".into(), 4)));
    }
}
