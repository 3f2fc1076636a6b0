//! Backups of the cluster's state: written to a file, sent to a client, and read back to restore the cluster.
//!
//! Files in reading order: `own.rs`, `trouble.rs`. In other crates: `types/src/cluster/backup_file.rs`,
//! `manager/core/src/backup.rs`.

pub mod own;
pub(crate) mod trouble;

use std::io::{self, BufRead, BufWriter, Write};
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use swarm_backup::{About, Key, OpenError};
use swarm_identity::ca::Grant;
use swarm_identity::credentials::Credentials;
use swarm_manager_core::backup::key::KeyRequest;
use swarm_manager_core::backup::{self, restore};
use swarm_manager_core::store::View;
use swarm_manager_raft::{LogPosition, StateMachine};
use swarm_proto::{CHUNK_BYTES, v1};
use swarm_types::cluster::BackupKeys;
use swarm_types::time::Timestamp;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::certificate;
use crate::monitoring::audit::Records;
use crate::raft::state::{ClusterState, Machine, write_view};
use crate::shared::Shared;

pub use swarm_backup::UNSEEN_KEY;
pub use swarm_manager_core::backup::is_key_unseen;

/// Program that writes the backups, for readers of their first line.
const PROGRAM: &str = concat!("swarmd ", env!("CARGO_PKG_VERSION"));
/// Most pieces of a backup that wait for a slow client.
const WINDOW: usize = 4;

pub(crate) type BackupStream = BoxStream<'static, Result<v1::CreateBackupResponse, Status>>;

/// Generates the first backup key of a new cluster.
pub fn first_keys() -> BackupKeys {
    BackupKeys(vec![Key::generate().secret_text()])
}

/// Returns the keys that open the cluster's backups, the newest first. Creates the first one if there is none.
pub(crate) async fn keys(shared: &Shared, request: KeyRequest) -> Result<Vec<String>, Status> {
    let new = Key::generate().secret_text();
    let keys = shared.write(|draft, _| backup::key::request(draft, request, &new)).await?;
    if request.rotate {
        tracing::info!("backup key rotated");
    }
    Ok(keys)
}

/// Sends a backup of the state, including everything that was committed before this call.
pub(crate) async fn create(shared: &Arc<Shared>) -> Result<BackupStream, Status> {
    keys(shared, KeyRequest::default()).await?;
    shared.barrier().await?;
    let (view, term, now) = (shared.state.view(), shared.raft.status().term, shared.now());
    let audit = shared.state.audit.until(&view);
    let (pieces, messages) = mpsc::channel(WINDOW);
    // Ends when the client disconnects, because it cannot send any more then.
    tokio::task::spawn_blocking(move || {
        let out = BufWriter::with_capacity(CHUNK_BYTES, Pieces(pieces.clone()));
        let written = write(&view, &audit, term, now, out).and_then(|mut out| out.flush());
        if let Err(e) = written {
            // A client that has disconnected needs no error.
            drop(pieces.blocking_send(Err(Status::internal(format!("write the backup: {e}")))));
        }
    });
    Ok(ReceiverStream::new(messages).boxed())
}

/// Sends what is written to it to a client.
struct Pieces(mpsc::Sender<Result<v1::CreateBackupResponse, Status>>);

impl Write for Pieces {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let piece = v1::CreateBackupResponse { data: Bytes::copy_from_slice(data) };
        self.0.blocking_send(Ok(piece)).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(data.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes a backup of a view and its audit log, and returns `out`.
pub(crate) fn write<W: Write>(
    view: &View,
    audit: &Records,
    term: u64,
    now: Timestamp,
    out: W,
) -> io::Result<W> {
    let missing = || io::Error::other("this manager does not have the cluster's state yet");
    let cluster = view.cluster().ok_or_else(missing)?;
    let key =
        cluster.backup_keys.0.first().ok_or_else(|| io::Error::other("the cluster has no backup key"))?;
    let key: Key = key.parse().map_err(io::Error::other)?;
    let about = About {
        program: PROGRAM.to_owned(),
        cluster_id: cluster.id.to_string(),
        cluster: cluster.spec.annotations.name.clone(),
        made_at_ms: now.0,
        term,
        key: key.public_text(),
        authority: certificate::rotation::digest(cluster),
    };
    let mut content = swarm_backup::create(out, &about, &key)?;
    write_view(view, audit, &mut content)?;
    content.finish()
}

/// State of a cluster that was read from a backup, to start a manager with it.
pub struct Loaded {
    about: About,
    state: Arc<ClusterState>,
    machine: Machine,
}

/// Reason why a backup cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// A key is malformed.
    #[error(transparent)]
    Key(#[from] swarm_backup::KeyError),
    /// The file cannot be opened, or is damaged.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The content is not a state that this program reads.
    #[error("{0}; {1} wrote the backup: use that version")]
    Content(String, String),
}

/// Reads a whole backup with one of `keys`.
///
/// # Errors
/// If it cannot be opened or is damaged, or its content is that of a newer program.
pub fn load(from: impl BufRead, keys: &[String]) -> Result<Loaded, LoadError> {
    let keys = keys.iter().map(|key| key.parse()).collect::<Result<Vec<Key>, _>>()?;
    let (about, mut content) = swarm_backup::open(from, &keys)?;
    // All of it is read before a part is used: only then is the file known to be good.
    let mut bytes = Vec::new();
    io::Read::read_to_end(&mut content, &mut bytes).map_err(OpenError::from)?;
    let (state, mut machine) = ClusterState::new();
    machine.restore(&mut &bytes[..]).map_err(|e| LoadError::Content(e.to_string(), about.program.clone()))?;
    Ok(Loaded { about, state, machine })
}

impl Loaded {
    /// Returns the state in the backup.
    pub fn view(&self) -> View {
        self.state.view()
    }
    /// Returns the time of the state.
    pub fn made_at(&self) -> Timestamp {
        Timestamp(self.about.made_at_ms)
    }
    /// Issues the certificate of the first manager of the restored cluster.
    ///
    /// # Errors
    /// If the backup has no certificate authority, or one that cannot issue the certificate.
    pub fn credentials(&self, grant: &Grant, now: Timestamp) -> Result<Credentials, Status> {
        let view = self.view();
        let cluster = view.cluster().ok_or_else(|| Status::invalid_argument("the backup has no cluster"))?;
        certificate::rotation::credentials(cluster, grant, now)
    }
    /// Returns the position at which the log of the restored cluster begins.
    pub(crate) fn log_begin(&self, now: Timestamp) -> LogPosition {
        let age = now.since(self.made_at());
        let (index, term) = restore::log_begin(self.view().version(), self.about.term, age);
        LogPosition { index, term }
    }
    /// Returns the state and its machine, for a manager that starts with them.
    pub(crate) fn take_state(&mut self) -> (Arc<ClusterState>, Machine) {
        let (state, machine) = ClusterState::new();
        (std::mem::replace(&mut self.state, state), std::mem::replace(&mut self.machine, machine))
    }
}

#[cfg(test)]
mod tests {
    use swarm_manager_core::store::Draft;
    use swarm_types::cluster::Cluster;
    use swarm_types::testing;

    use super::*;
    use crate::codec;

    fn state() -> (Arc<ClusterState>, Machine) {
        let (state, mut machine) = ClusterState::new();
        let mut draft = Draft::new(state.view(), Timestamp(5000));
        let backup_keys = first_keys();
        draft.put_cluster(Cluster { id: "c".into(), backup_keys, ..Cluster::default() });
        for n in 0..700 {
            draft.put_node(testing::node(&format!("n{n}")));
        }
        machine.apply(7, 1, &codec::encode(&draft.into_transaction()));
        machine.applied(7);
        (state, machine)
    }

    #[test]
    fn the_whole_state_comes_back() {
        let (state, _machine) = state();
        let view = state.view();
        let keys = &view.cluster().unwrap().backup_keys.0;
        let audit = state.audit.until(&view);
        let file = write(&view, &audit, 9, Timestamp(6000), Vec::new()).unwrap();
        let loaded = load(&file[..], keys).unwrap();
        assert_eq!((loaded.view(), loaded.made_at()), (view.clone(), Timestamp(6000)));
        assert_eq!(audit.chunk().records.len(), 701, "the cluster and its nodes");
        assert!(loaded.state.audit.until(&view).chunk() == audit.chunk(), "the audit log differs");
        let begin = loaded.log_begin(Timestamp(8000));
        assert!(begin.index > 7 && begin.term > 9);
        for end in [0, 100, 600, file.len() - 1] {
            assert!(load(&file[..end], keys).is_err(), "cut at {end}");
        }
        let other = first_keys().0;
        assert!(matches!(load(&file[..], &other), Err(LoadError::Open(OpenError::WrongKey(_)))));
    }

    #[test]
    fn a_state_without_a_key_is_not_written() {
        let (state, _machine) = ClusterState::new();
        assert!(write(&state.view(), &Records::default(), 1, Timestamp(1), Vec::new()).is_err());
    }
}
