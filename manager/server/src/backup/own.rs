//! The backups that a manager makes by itself, in a folder that stays when the node leaves its cluster.
//! [`swarm_manager_core::backup`] decides when one is due, and which ones are removed.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::backup::key::KeyRequest;
use swarm_manager_core::backup::{Changes, due, outdated};
use swarm_sys::file::{self, Durability};
use swarm_types::cluster::backup_file::{EXTENSION, name};
use swarm_types::id::ClusterId;
use swarm_types::time::Timestamp;
use tokio_util::sync::CancellationToken;

use crate::shared::Shared;
use crate::volume::backup::Copies;
use crate::{backup, certificate};

/// Interval at which the clock is read.
const LOOK: Duration = Duration::from_secs(1);
/// Pause after a failure: the disk may be full.
const RETRY: Duration = Duration::from_secs(600);

/// A backup on the disk of this manager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnBackup {
    /// Path of the file.
    pub path: PathBuf,
    /// Cluster that the backup belongs to.
    pub cluster: ClusterId,
    /// Time of the state in it.
    pub made_at: Timestamp,
    /// Size of the file in bytes.
    pub size_bytes: u64,
    /// Digest of the cluster's certificate authority at that time.
    authority: String,
}

/// Returns the backups in a folder, the newest first. Files that are no backups are skipped.
///
/// # Errors
/// If the folder cannot be read. A missing folder has no backups.
pub fn list(dir: &Path) -> io::Result<Vec<OwnBackup>> {
    let entries = match fs::read_dir(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let paths = entries.flatten().map(|entry| entry.path());
    let mut found: Vec<_> =
        paths.filter(|path| path.extension().is_some_and(|e| e == EXTENSION)).filter_map(read).collect();
    found.sort_by(|a, b| (b.made_at, &b.path).cmp(&(a.made_at, &a.path)));
    Ok(found)
}

fn read(path: PathBuf) -> Option<OwnBackup> {
    let mut file = BufReader::new(File::open(&path).ok()?);
    let about = swarm_backup::about(&mut file).ok()?;
    let size_bytes = file.get_ref().metadata().ok()?.len();
    let (cluster, made_at) = (about.cluster_id.parse().ok()?, Timestamp(about.made_at_ms));
    Some(OwnBackup { path, cluster, made_at, size_bytes, authority: about.authority })
}

/// Removes the unfinished files of a manager that was killed. Later backups have other names and do not replace them.
fn remove_unfinished(dir: &Path) {
    let is_unfinished = |path: &Path| path.to_string_lossy().ends_with(&format!(".{EXTENSION}.tmp"));
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    for path in entries.map(|entry| entry.path()).filter(|path| is_unfinished(path)) {
        if let Err(e) = fs::remove_file(&path) {
            tracing::warn!(file = %path.display(), error = %e, "unfinished backup cannot be removed");
        }
    }
}

/// Makes backups whenever one is due, until `stop`.
pub(crate) async fn run(shared: Arc<Shared>, dir: PathBuf, stop: CancellationToken) {
    remove_unfinished(&dir);
    let own = list(&dir).unwrap_or_default().into_iter().find(|backup| backup.cluster == shared.cluster);
    let (mut newest, mut pause) = (own.map(|backup| (backup.made_at, backup.authority)), LOOK);
    let (mut copies, mut changes) = (Copies::default(), Changes::default());
    while stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_some() {
        pause = LOOK;
        if let Some((made_at, _)) = &newest {
            let path = dir.join(name(&shared.cluster, *made_at));
            // Dropped when this manager stops; the next leader copies its own.
            let _stopped = stop.run_until_cancelled(copies.copy(&shared, &path)).await;
        }
        match make_if_due(&shared, &dir, newest.as_ref(), &mut changes).await {
            Ok(made) => {
                newest = made.or(newest);
                shared.backup_trouble.note_making(None);
            }
            Err(e) => {
                let why = e.to_string();
                let text = format!("the cluster backup cannot be created in {}: {why}", dir.display());
                shared.backup_trouble.note_making(Some(text));
                tracing::warn!(dir = %dir.display(), error = why, "cluster backup failed, will retry");
                pause = RETRY;
            }
        }
    }
}

/// Makes a backup if one is due, and returns its time and the cluster's authority.
async fn make_if_due(
    shared: &Arc<Shared>,
    dir: &Path,
    newest: Option<&(Timestamp, String)>,
    changes: &mut Changes,
) -> io::Result<Option<(Timestamp, String)>> {
    let (status, view, now) = (shared.raft.status(), shared.state.view(), shared.now());
    // Without a leader the state of this manager may be old.
    let Some(cluster) = view.cluster().filter(|_| status.leader.is_some()) else { return Ok(None) };
    let authority = certificate::rotation::digest(cluster);
    // Nodes that trust another authority now would not come back to a cluster from an earlier backup.
    let newest = newest.filter(|(_, before)| *before == authority).map(|(made_at, _)| *made_at);
    let has_place = !cluster.backup_target.url.is_empty();
    let has_changed = newest.is_some() && changes.is_due(&view, now);
    if due(newest, cluster.meta.created_at, has_place, now) > now && !has_changed {
        return Ok(None);
    }
    if cluster.backup_keys.0.is_empty() {
        if status.is_leader() {
            // Refused while a manager is too old to keep the key.
            let made = backup::keys(shared, KeyRequest::default()).await;
            // Otherwise the next leader makes the key.
            if let Err(status) = made
                && !shared.is_change_of_leader(&status)
            {
                return Err(io::Error::other(status.message().to_owned()));
            }
        }
        return Ok(None);
    }
    let made_at = make(shared, dir).await?.1;
    changes.saved(&view);
    Ok(Some((made_at, authority)))
}

/// Makes a backup of the present state. Returns its path and time.
pub(crate) async fn make(shared: &Shared, dir: &Path) -> io::Result<(PathBuf, Timestamp)> {
    let (view, term, now) = (shared.state.view(), shared.raft.status().term, shared.now());
    let (dir, id, audit) = (dir.to_owned(), shared.cluster, shared.state.audit.until(&view));
    let made = tokio::task::spawn_blocking(move || {
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        let bytes = backup::write(&view, &audit, term, now, Vec::new())?;
        let path = dir.join(name(&id, now));
        file::replace(&path, &bytes, Durability::Committed)?;
        if let Err(e) = remove_outdated(&dir, &id) {
            tracing::warn!(error = %e, "outdated backups cannot be removed");
        }
        Ok::<_, io::Error>(path)
    });
    let path = match made.await {
        // Only when the async runtime shuts down, which ends this task too.
        Err(e) if e.is_cancelled() => std::future::pending().await,
        made => made.map_err(io::Error::other)??,
    };
    tracing::info!(file = %path.display(), "cluster backup created");
    Ok((path, now))
}

fn remove_outdated(dir: &Path, cluster: &ClusterId) -> io::Result<()> {
    let own: Vec<_> = list(dir)?.into_iter().filter(|backup| backup.cluster == *cluster).collect();
    let outdated = outdated(&own.iter().map(|backup| backup.made_at).collect::<Vec<_>>());
    own.iter().filter(|backup| outdated.contains(&backup.made_at)).try_for_each(|b| fs::remove_file(&b.path))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use swarm_backup::{About, Key};
    use swarm_manager_core::backup::{PERIOD, WEEKS};

    use super::*;

    fn put(dir: &Path, cluster: &str, made_at: Timestamp) {
        let about = About {
            program: "test".into(),
            cluster_id: cluster.into(),
            cluster: "default".into(),
            made_at_ms: made_at.0,
            term: 1,
            key: String::new(),
            authority: String::new(),
        };
        let file = swarm_backup::create(Vec::new(), &about, &Key::generate()).unwrap().finish().unwrap();
        file::replace(&dir.join(name(&cluster.into(), made_at)), &file, Durability::ThisBoot).unwrap();
    }

    #[test]
    fn unfinished_backups_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        remove_unfinished(&dir.path().join("missing"));
        put(dir.path(), "c1", Timestamp(1_795_000_000_000));
        let whole = list(dir.path()).unwrap().remove(0).path;
        let name = whole.file_name().unwrap().to_string_lossy().into_owned();
        // The temporary name that `file::replace` uses.
        let half = dir.path().join(format!(".{name}.tmp"));
        fs::write(&half, "half").unwrap();
        remove_unfinished(dir.path());
        assert!(whole.exists() && !half.exists());
    }

    #[test]
    fn the_rule_removes_only_backups_of_this_cluster() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(list(&dir.path().join("missing")).unwrap(), []);
        fs::write(dir.path().join("notes.txt"), "mine").unwrap();
        fs::write(dir.path().join("broken.swb"), "swarm-backup").unwrap();
        let start = Timestamp(1_795_000_000_000);
        for n in 0..60 {
            put(dir.path(), "c1", start.plus(PERIOD * n));
            put(dir.path(), "c2", start.plus(PERIOD * n));
        }
        remove_outdated(dir.path(), &"c1".into()).unwrap();
        let found = list(dir.path()).unwrap();
        let count = |cluster: &str| found.iter().filter(|b| b.cluster == cluster.into()).count();
        let of_a_week = 14;
        assert!((of_a_week + 1..=of_a_week + WEEKS).contains(&count("c1")), "{}", count("c1"));
        assert_eq!((count("c2"), found[0].made_at), (60, start.plus(PERIOD * 59)));
        assert!(dir.path().join("notes.txt").exists() && dir.path().join("broken.swb").exists());
        let mode = fs::metadata(&found[0].path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let name = found[0].path.file_name().unwrap().to_string_lossy().into_owned();
        assert!(name.starts_with("c") && !name.contains(':') && name.ends_with("Z.swb"), "{name}");
    }
}
