//! Encoding of the store's transactions and objects for the log and for snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;
use swarm_manager_core::store::{Change, KeptVersions, Key, Object, SpecSource, Transaction};
use swarm_proto::convert::Malformed;
use swarm_proto::v1;
use swarm_types::cluster::version::Version;
use swarm_types::id::ServiceId;
use swarm_types::service::version::Author;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::time::Timestamp;

/// Error: the bytes are not a transaction or a part of a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// The bytes are not the expected message.
    #[error("decode log entry")]
    Bytes(#[from] prost::DecodeError),
    /// A field of the message is missing or invalid.
    #[error("read log entry: {0}")]
    Field(#[from] Malformed),
    /// A oneof has no known value: the message was written by a newer version.
    #[error("log entry contains an unknown {0}: it was written by a newer version")]
    Unknown(&'static str),
}

/// Encodes a transaction.
pub fn encode(tx: &Transaction) -> Vec<u8> {
    v1::Transaction {
        at_ms: tx.at.0,
        requires: tx
            .requires
            .iter()
            .map(|(key, version)| v1::Requirement { key: Some(key_out(key)), version: *version })
            .collect(),
        changes: tx.changes.iter().map(change_out).collect(),
        accesses: Vec::new(),
        author: None,
    }
    .encode_to_vec()
}

/// Encodes an entry that changes nothing and records that a user accessed a task.
pub fn encode_access(at: Timestamp, access: v1::TaskAccess) -> Vec<u8> {
    v1::Transaction { at_ms: at.0, accesses: vec![access], ..Default::default() }.encode_to_vec()
}

/// Decodes a transaction.
///
/// # Errors
/// If the bytes are not a transaction, or were written by a newer version.
pub fn decode(bytes: &[u8]) -> Result<Transaction, CodecError> {
    decode_entry(bytes).map(|(transaction, ..)| transaction)
}

/// Like [`decode`], but also returns the recorded accesses to tasks, and the author.
pub fn decode_entry(bytes: &[u8]) -> Result<(Transaction, Vec<v1::TaskAccess>, Author), CodecError> {
    let wire = v1::Transaction::decode(bytes)?;
    let requires = wire.requires.into_iter().map(|r| Ok((key_in(r.key)?, r.version)));
    let changes = wire.changes.into_iter().map(change_in);
    let transaction = Transaction {
        at: Timestamp(wire.at_ms),
        requires: requires.collect::<Result<_, CodecError>>()?,
        changes: changes.collect::<Result<_, CodecError>>()?,
    };
    Ok((transaction, wire.accesses, wire.author.unwrap_or_default().into()))
}

fn key_out(key: &Key) -> v1::Key {
    use v1::key::Key as Wire;
    let key = match key {
        Key::Cluster => Wire::Cluster(true),
        Key::Node(id) => Wire::Node(id.to_string()),
        Key::Network(id) => Wire::Network(id.to_string()),
        Key::Service(id) => Wire::Service(id.to_string()),
        Key::Task(id) => Wire::Task(id.to_string()),
        Key::Data(id) => Wire::Data(id.to_string()),
        Key::Volume(id) => Wire::Volume(id.to_string()),
        Key::Stack(id) => Wire::Stack(id.to_string()),
    };
    v1::Key { key: Some(key) }
}

fn key_in(key: Option<v1::Key>) -> Result<Key, CodecError> {
    use v1::key::Key as Wire;
    let bad = |e: swarm_types::id::InvalidId| Malformed { field: "key".into(), problem: e.to_string() };
    Ok(match key.and_then(|k| k.key).ok_or(CodecError::Unknown("key"))? {
        Wire::Cluster(_) => Key::Cluster,
        Wire::Node(id) => Key::Node(id.parse().map_err(bad)?),
        Wire::Network(id) => Key::Network(id.parse().map_err(bad)?),
        Wire::Service(id) => Key::Service(id.parse().map_err(bad)?),
        Wire::Task(id) => Key::Task(id.parse().map_err(bad)?),
        Wire::Data(id) => Key::Data(id.parse().map_err(bad)?),
        Wire::Volume(id) => Key::Volume(id.parse().map_err(bad)?),
        Wire::Stack(id) => Key::Stack(id.parse().map_err(bad)?),
    })
}

fn change_out(change: &Change) -> v1::Change {
    use v1::change::Change as Wire;
    use v1::put_task::SpecSource as WireSource;
    let kept_versions = if let Change::PutService(_, kept) = change { kept.0 as u64 } else { 0 };
    let change = match change {
        Change::PutCluster(c) => Wire::PutCluster(c.as_ref().into()),
        Change::PutNode(n) => Wire::PutNode(n.as_ref().into()),
        Change::PutNetwork(n) => Wire::PutNetwork(n.as_ref().into()),
        Change::PutService(s, _) => Wire::PutService(v1::Service::with_versions(s)),
        Change::PutTask(task, source) => {
            let (source, task) = match source {
                SpecSource::Inline => (WireSource::Inline, v1::Task::from(task.as_ref())),
                SpecSource::OfService => (WireSource::OfService, v1::Task::without_spec(task)),
                SpecSource::Unchanged => (WireSource::Unchanged, v1::Task::without_spec(task)),
            };
            Wire::PutTask(v1::PutTask { task: Some(task), spec_source: source.into() })
        }
        Change::PutData(d) => Wire::PutData(d.as_ref().into()),
        Change::PutVolume(v) => Wire::PutVolume(v.as_ref().into()),
        Change::PutStack(s) => Wire::PutStack(s.as_ref().into()),
        Change::DeleteNode(id) => Wire::Delete(key_out(&Key::Node(*id))),
        Change::DeleteNetwork(id) => Wire::Delete(key_out(&Key::Network(*id))),
        Change::DeleteService(id) => Wire::Delete(key_out(&Key::Service(*id))),
        Change::DeleteTask(id) => Wire::Delete(key_out(&Key::Task(*id))),
        Change::DeleteData(id) => Wire::Delete(key_out(&Key::Data(*id))),
        Change::DeleteVolume(id) => Wire::Delete(key_out(&Key::Volume(*id))),
        Change::DeleteStack(id) => Wire::Delete(key_out(&Key::Stack(*id))),
    };
    v1::Change { change: Some(change), kept_versions }
}

fn change_in(wire: v1::Change) -> Result<Change, CodecError> {
    use v1::change::Change as Wire;
    let kept = KeptVersions(usize::try_from(wire.kept_versions).unwrap_or(usize::MAX));
    Ok(match wire.change.ok_or(CodecError::Unknown("change"))? {
        Wire::PutCluster(c) => Change::PutCluster(Arc::new(c.try_into()?)),
        Wire::PutNode(n) => Change::PutNode(Arc::new(n.try_into()?)),
        Wire::PutNetwork(n) => Change::PutNetwork(Arc::new(n.try_into()?)),
        Wire::PutService(s) => Change::PutService(Arc::new(s.try_into()?), kept),
        Wire::PutTask(put) => put_task_in(put)?,
        Wire::PutData(d) => Change::PutData(Arc::new(d.try_into()?)),
        Wire::PutVolume(v) => Change::PutVolume(Arc::new(v.try_into()?)),
        Wire::PutStack(s) => Change::PutStack(Arc::new(s.try_into()?)),
        Wire::Delete(key) => match key_in(Some(key))? {
            Key::Node(id) => Change::DeleteNode(id),
            Key::Network(id) => Change::DeleteNetwork(id),
            Key::Service(id) => Change::DeleteService(id),
            Key::Task(id) => Change::DeleteTask(id),
            Key::Data(id) => Change::DeleteData(id),
            Key::Volume(id) => Change::DeleteVolume(id),
            Key::Stack(id) => Change::DeleteStack(id),
            Key::Cluster => return Err(CodecError::Unknown("deletion of the cluster")),
        },
    })
}

fn put_task_in(put: v1::PutTask) -> Result<Change, CodecError> {
    use v1::put_task::SpecSource as WireSource;
    let task = put.task.ok_or(CodecError::Unknown("task"))?;
    let source = match WireSource::try_from(put.spec_source) {
        Ok(WireSource::Inline) => return Ok(Change::PutTask(Arc::new(task.try_into()?), SpecSource::Inline)),
        Ok(WireSource::OfService) => SpecSource::OfService,
        Ok(WireSource::Unchanged) => SpecSource::Unchanged,
        Err(_) => return Err(CodecError::Unknown("source of a task's spec")),
    };
    // The store fills in the shared spec when it applies the change.
    let task: Task = task.with_spec(Arc::default())?;
    Ok(Change::PutTask(Arc::new(task), source))
}

/// Most objects in one chunk. A chunk also ends after this many bytes, because a reader keeps a whole one in memory.
const CHUNK_OBJECTS: usize = 512;
const CHUNK_BYTES: usize = 4 << 20;

/// Encodes objects as the chunks of a snapshot. Tasks with the same spec contain it only once.
#[derive(Default)]
pub struct SnapshotWriter {
    last_spec: Option<(ServiceId, u64, Arc<TaskSpec>)>,
}

impl SnapshotWriter {
    /// Encodes the next objects as one chunk, without its length.
    pub fn chunk(
        &mut self,
        version: u64,
        newest_time: Timestamp,
        from: &mut impl Iterator<Item = Object>,
    ) -> Vec<u8> {
        let (mut objects, mut bytes) = (Vec::new(), 0);
        while objects.len() < CHUNK_OBJECTS && bytes < CHUNK_BYTES {
            let Some(object) = from.next() else { break };
            let object = self.object(&object);
            bytes += object.encoded_len();
            objects.push(object);
        }
        v1::SnapshotChunk { version, objects, newest_time_ms: newest_time.0, audit: None, level: 0 }
            .encode_to_vec()
    }

    /// Encodes one object. A task with the same spec as the task before it is encoded without the spec.
    pub fn object(&mut self, object: &Object) -> v1::Object {
        use v1::object::Object as Wire;
        let object = match object {
            Object::Cluster(c) => Wire::Cluster(c.as_ref().into()),
            Object::Node(n) => Wire::Node(n.as_ref().into()),
            Object::Network(n) => Wire::Network(n.as_ref().into()),
            Object::Service(s) => Wire::Service(v1::Service::with_versions(s)),
            Object::Task(t) => Wire::Task(self.task(t)),
            Object::Data(d) => Wire::Data(d.as_ref().into()),
            Object::Volume(v) => Wire::Volume(v.as_ref().into()),
            Object::Stack(s) => Wire::Stack(s.as_ref().into()),
        };
        v1::Object { object: Some(object) }
    }

    fn task(&mut self, task: &Arc<Task>) -> v1::Task {
        let shared = self
            .last_spec
            .as_ref()
            .is_some_and(|(s, v, spec)| *s == task.service && *v == task.spec_version && *spec == task.spec);
        if shared {
            return v1::Task::without_spec(task);
        }
        self.last_spec = Some((task.service, task.spec_version, task.spec.clone()));
        task.as_ref().into()
    }
}

/// Decodes the chunks of a snapshot, in order.
#[derive(Default)]
pub struct SnapshotReader {
    specs: BTreeMap<(ServiceId, u64), Arc<TaskSpec>>,
    /// The audit log, if one of the chunks so far had it.
    pub audit: Option<v1::AuditChunk>,
    /// Cluster version in the chunks so far.
    pub version: Version,
}

impl SnapshotReader {
    /// Returns the version, newest time and objects of one chunk.
    ///
    /// # Errors
    /// If the bytes are not a chunk.
    pub fn chunk(&mut self, bytes: &[u8]) -> Result<(u64, Timestamp, Vec<Object>), CodecError> {
        let chunk = v1::SnapshotChunk::decode(bytes)?;
        self.version = self.version.max(Version(chunk.level));
        self.audit = chunk.audit.or(self.audit.take());
        // In stored backups, the chunk with the version can have an empty object.
        let objects = chunk.objects.into_iter().filter(|_| chunk.level == 0).map(|o| self.object(o));
        Ok((chunk.version, Timestamp(chunk.newest_time_ms), objects.collect::<Result<_, _>>()?))
    }

    fn object(&mut self, object: v1::Object) -> Result<Object, CodecError> {
        use v1::object::Object as Wire;
        Ok(match object.object.ok_or(CodecError::Unknown("object"))? {
            Wire::Cluster(c) => Object::Cluster(Arc::new(c.try_into()?)),
            Wire::Node(n) => Object::Node(Arc::new(n.try_into()?)),
            Wire::Network(n) => Object::Network(Arc::new(n.try_into()?)),
            Wire::Service(mut s) => {
                for annotations in s.spec.iter_mut().flat_map(|spec| &mut spec.annotations) {
                    annotations.name = annotations.name.replace(swarm_backup::NEWER_SERVICE_SUFFIX, "");
                }
                Object::Service(Arc::new(s.try_into()?))
            }
            Wire::Task(t) => Object::Task(Arc::new(self.task(t)?)),
            Wire::Data(d) => Object::Data(Arc::new(d.try_into()?)),
            Wire::Volume(v) => Object::Volume(Arc::new(v.try_into()?)),
            Wire::Stack(s) => Object::Stack(Arc::new(s.try_into()?)),
        })
    }

    fn task(&mut self, task: v1::Task) -> Result<Task, CodecError> {
        let of = |t: &v1::Task| (ServiceId::new(&t.service_id), t.spec_version);
        if task.spec.is_some() {
            let task = Task::try_from(task)?;
            self.specs.insert((task.service, task.spec_version), task.spec.clone());
            return Ok(task);
        }
        let spec = self.specs.get(&of(&task)).cloned().ok_or(CodecError::Unknown("spec of a task"))?;
        Ok(task.with_spec(spec)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_types::testing::service;

    fn transaction() -> Transaction {
        let spec = service("web").build();
        let service = swarm_types::service::Service { id: "s".into(), spec, ..Default::default() };
        let task = Task { id: "t".into(), service: service.id, ..Default::default() };
        Transaction {
            at: Timestamp(9),
            requires: vec![(Key::Cluster, 3), (Key::Task("t".into()), 0)],
            changes: vec![
                Change::PutService(Arc::new(service), KeptVersions(3)),
                Change::PutTask(Arc::new(task.clone()), SpecSource::OfService),
                Change::PutTask(Arc::new(task), SpecSource::Inline),
                Change::DeleteNode("n".into()),
            ],
        }
    }

    #[test]
    fn a_transaction_comes_back() {
        let tx = transaction();
        let back = decode(&encode(&tx)).unwrap();
        assert_eq!(format!("{back:?}"), format!("{tx:?}"));
    }

    #[test]
    fn cut_bytes_are_refused_or_shorter_never_a_panic() {
        let bytes = encode(&transaction());
        for end in 0..bytes.len() {
            drop(decode(&bytes[..end]));
        }
    }

    #[test]
    fn a_snapshot_shares_specs() {
        let spec = service("web").build().task;
        let task = |id: &str| {
            Object::Task(Arc::new(Task {
                id: id.into(),
                service: "s".into(),
                spec: spec.clone(),
                ..Task::default()
            }))
        };
        let mut writer = SnapshotWriter::default();
        let chunks = ["a", "b"].map(|id| writer.chunk(5, Timestamp(1), &mut std::iter::once(task(id))));
        let mut reader = SnapshotReader::default();
        let mut back = Vec::new();
        for chunk in &chunks {
            let (version, _, objects) = reader.chunk(chunk).unwrap();
            assert_eq!(version, 5);
            back.extend(objects);
        }
        let [Object::Task(a), Object::Task(b)] = &back[..] else { panic!("two tasks expected") };
        assert!(Arc::ptr_eq(&a.spec, &b.spec) && a.spec == spec);
    }

    #[test]
    fn a_stored_backup_with_a_renamed_service_and_an_empty_object_opens() {
        let mut stored = swarm_types::service::Service {
            id: "s".into(),
            spec: service("web").build(),
            ..Default::default()
        };
        stored.spec.annotations.name += swarm_backup::NEWER_SERVICE_SUFFIX;
        let first = SnapshotWriter::default().chunk(
            1,
            Timestamp(1),
            &mut [Object::Service(Arc::new(stored))].into_iter(),
        );
        let last = v1::SnapshotChunk { objects: vec![v1::Object::default()], level: 4, ..Default::default() };
        let mut reader = SnapshotReader::default();
        let objects = [first, last.encode_to_vec()].map(|chunk| reader.chunk(&chunk).unwrap().2).concat();
        assert!(
            matches!(&objects[..], [Object::Service(one)] if one.spec.annotations.name == "web"),
            "{objects:?}"
        );
    }
}
