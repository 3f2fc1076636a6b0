//! Backups of clusters beside a repository: put, list, read and remove them.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use sha2::{Digest, Sha256};
use swarm_types::cluster::backup_file::{self, FOLDER};
use swarm_types::id::ClusterId;
use swarm_types::time::Timestamp;
use swarm_worker_repository::{Access, RepositoryError, SideFolder};

pub(super) fn list(access: &Access) -> Result<Vec<(String, u64)>, RepositoryError> {
    SideFolder::new(access, FOLDER)?.list()
}

pub(super) fn remove(access: &Access, names: &[String]) -> Result<(), RepositoryError> {
    let folder = SideFolder::new(access, FOLDER)?;
    names.iter().try_for_each(|name| folder.remove(name))
}

/// Adds the fingerprint of each key to lines of a file `known_hosts`, as their comment.
pub(super) fn with_fingerprints(host_keys: &str) -> String {
    let line = |line: &str| {
        let key = STANDARD.decode(line.split_whitespace().nth(2)?).ok()?;
        Some(format!("{line} SHA256:{}\n", STANDARD_NO_PAD.encode(Sha256::digest(key))))
    };
    host_keys.lines().filter_map(line).collect()
}

/// Writes a file. `data`: its content in Base64.
pub(super) fn put(access: &Access, name: &str, data: &str) -> Result<(), RepositoryError> {
    let data = STANDARD.decode(data);
    let data = data.map_err(|e| RepositoryError::Permanent(format!("read the backup {name}: {e}")))?;
    SideFolder::new(access, FOLDER)?.write(name, &data.into())
}

/// Writes a backup to `output`, and returns its name and size in bytes. `name`: none for the newest.
pub(super) fn fetch(
    access: &Access,
    name: Option<&str>,
    mut output: impl Write,
) -> Result<(String, u64), RepositoryError> {
    let folder = SideFolder::new(access, FOLDER)?;
    let name = match name {
        Some(name) => name.to_owned(),
        None => newest(folder.list()?.into_iter().map(|(name, _)| name)).map_err(|why| {
            RepositoryError::Permanent(format!("look for a backup at {}: {why}", folder.place()))
        })?,
    };
    let data = folder.read(&name)?;
    output
        .write_all(&data)
        .and_then(|()| output.flush())
        .map_err(|e| RepositoryError::Temporary(format!("pass the backup {name} to the daemon: {e}")))?;
    Ok((name, data.len() as u64))
}

/// Chooses the newest backup, if all are of one cluster.
fn newest(names: impl Iterator<Item = String>) -> Result<String, String> {
    let read = |name: String| backup_file::read(&name).map(|(cluster, at)| (at, cluster, name));
    let mut all: Vec<(Timestamp, ClusterId, String)> = names.filter_map(read).collect();
    all.sort();
    let (_, cluster, name) = all.pop().ok_or("no cluster backup found")?;
    match all.iter().rev().find(|(_, other, _)| *other != cluster) {
        None => Ok(name),
        Some((_, _, other)) => Err(format!(
            "there are backups of several clusters: choose one by its full URL, which ends in \
             {FOLDER}/{name} or {FOLDER}/{other}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_fingerprints_that_ssh_shows() {
        // Of the public key of GitHub, which publishes both.
        let key =
            "github.com ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl";
        let shown = format!("{key} SHA256:+DiY3wvvV6TuJJhbpZisF/zLDA0zPMSvHdkr4UvCOqU\n");
        assert_eq!(with_fingerprints(&format!("{key}\nodd\n")), shown);
    }

    #[test]
    fn the_newest_backup_is_chosen_if_there_is_one_cluster() {
        let name = |cluster: &str, day| format!("{cluster}-2026-11-{day}T034203Z.swb");
        let chosen = |names: &[String]| newest(names.iter().cloned());
        assert_eq!(chosen(&[name("b", 20), name("b", 22), name("b", 21), "notes".into()]), Ok(name("b", 22)));
        assert!(chosen(&["notes".into()]).unwrap_err().contains("no cluster backup found"));
        let several = chosen(&[name("a", 20), name("b", 22)]).unwrap_err();
        assert!(several.contains(&name("a", 20)) && several.contains(&name("b", 22)), "{several}");
    }
}
