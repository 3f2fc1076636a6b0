//! The audit log: each manager derives its records from the entries that it applies, and keeps them in its snapshots and
//! backups. [`swarm_manager_core::monitoring::audit`] decides what a record has.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use prost::Message;
use swarm_manager_core::monitoring::audit::{self, Record};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_sys::lock;
use swarm_types::service::version::Author;
use swarm_types::time::Timestamp;
use tonic::Status;

use crate::raft::state::Applied;

/// Most bytes of all records. The oldest ones are dropped.
const KEPT_BYTES: usize = 8 << 20;
/// Most bytes of one record. A larger one loses its differences.
const RECORD_BYTES: usize = 64 << 10;

pub(crate) type RecordStream = BoxStream<'static, Result<v1::ListAuditRecordsResponse, Status>>;

/// The audit log of this manager.
#[derive(Default)]
pub(crate) struct AuditLog(Mutex<Records>);

/// Records, the oldest first.
#[derive(Clone, Default)]
pub(crate) struct Records {
    all: VecDeque<Stored>,
    bytes: usize,
    /// Time from which on no record is missing; zero: since the cluster began.
    complete_since: Timestamp,
}

/// A record as an encoded [`v1::AuditRecord`], which takes a fraction of the memory of the message.
#[derive(Clone)]
struct Stored {
    /// Index of the entry in the log.
    index: u64,
    at: Timestamp,
    encoded: Bytes,
}

impl AuditLog {
    /// Adds the records of an entry. `view` is the state after it.
    pub(crate) fn add(&self, entry: &Applied, author: &Author, view: &View) {
        let changes = audit::describe(&entry.events, view, !author.user.is_empty());
        let changes = changes.into_iter().map(|record| changed(record, view));
        for (number, mut record) in (1..).zip(changes.chain(entry.accesses.iter().map(accessed))) {
            let event = record.event.get_or_insert_default();
            event.position = Some(v1::EventPosition { index: entry.index, number });
            event.at_ms = entry.at.0;
            for (name, value) in [("user", &author.user), ("machine", &author.machine)] {
                if !value.is_empty() {
                    event.attributes.insert(name.to_owned(), value.clone());
                }
            }
            lock(&self.0).push(Stored { index: entry.index, at: entry.at, encoded: encode(record) });
        }
    }

    /// Returns the records up to the state in `view`.
    pub(crate) fn until(&self, view: &View) -> Records {
        let mut records = lock(&self.0).clone();
        records.all.retain(|stored| stored.index <= view.version());
        records
    }

    /// Takes the records of a snapshot with the state at the time `at`. One of a former release has none: the present
    /// records stay then, and those between them and the snapshot are missing.
    pub(crate) fn restore(&self, chunk: Option<v1::AuditChunk>, at: Timestamp) {
        let Some(chunk) = chunk else {
            lock(&self.0).complete_since = at;
            return;
        };
        let mut records =
            Records { complete_since: Timestamp(chunk.complete_since_ms), ..Records::default() };
        for stored in chunk.records {
            // A copy, so that a record does not keep the memory of the whole chunk.
            let encoded = Bytes::copy_from_slice(&stored.record);
            records.push(Stored { index: stored.index, at: Timestamp(stored.at_ms), encoded });
        }
        *lock(&self.0) = records;
    }
}

impl Stored {
    fn size(&self) -> usize {
        size_of::<Stored>() + self.encoded.len()
    }
}

impl Records {
    fn push(&mut self, stored: Stored) {
        self.bytes += stored.size();
        self.all.push_back(stored);
        while self.bytes > KEPT_BYTES
            && let Some(oldest) = self.all.pop_front()
        {
            self.bytes -= oldest.size();
            self.complete_since = self.complete_since.max(Timestamp(oldest.at.0 + 1));
        }
    }

    /// Returns the records as a part of a snapshot.
    pub(crate) fn chunk(&self) -> v1::AuditChunk {
        let records = self.all.iter().map(|stored| v1::StoredAuditRecord {
            index: stored.index,
            at_ms: stored.at.0,
            record: stored.encoded.clone(),
        });
        v1::AuditChunk { records: records.collect(), complete_since_ms: self.complete_since.0 }
    }

    /// Streams the records of the time `since` and later, after a message about missing ones if there may be any.
    pub(crate) fn stream(self, since: Timestamp) -> RecordStream {
        let complete_since_ms = self.complete_since.0;
        let gap = (since < self.complete_since)
            .then_some(Ok(v1::ListAuditRecordsResponse { record: None, complete_since_ms }));
        let records = self.all.into_iter().filter(move |stored| stored.at >= since).map(|stored| {
            match v1::AuditRecord::decode(stored.encoded) {
                Ok(record) => Ok(v1::ListAuditRecordsResponse { record: Some(record), complete_since_ms: 0 }),
                Err(e) => Err(Status::internal(format!("read a record of the audit log: {e}"))),
            }
        });
        stream::iter(gap.into_iter().chain(records)).boxed()
    }
}

fn encode(record: v1::AuditRecord) -> Bytes {
    if record.encoded_len() <= RECORD_BYTES {
        return record.encode_to_vec().into();
    }
    let mut event = record.event.unwrap_or_default();
    event.attributes.insert("differences".to_owned(), "too large".to_owned());
    // The fields about access stay, as far as they fit: nothing else records that a port or domain has opened.
    let mut bytes = 0;
    let access = record.new_values.into_iter().filter(|(key, _)| key.starts_with("access."));
    let fitting = access.take_while(|(key, value)| {
        bytes += key.len() + value.len();
        bytes <= RECORD_BYTES / 2
    });
    v1::AuditRecord { event: Some(event), new_values: fitting.collect(), ..Default::default() }
        .encode_to_vec()
        .into()
}

fn changed(record: Record, view: &View) -> v1::AuditRecord {
    let Record { kind, action, id, name, old, new, old_spec, new_spec } = record;
    let attachments = old_spec.iter().chain(&new_spec).flat_map(|spec| &spec.task.networks);
    let network_names = attachments.map(|attachment| {
        let id = attachment.network.to_string();
        let name = view.network(&attachment.network).map(|network| network.spec.annotations.name.clone());
        (id.clone(), name.unwrap_or(id))
    });
    let attributes = BTreeMap::from([("name".to_owned(), name)]);
    let (r#type, action) = (kind.to_owned(), action.to_owned());
    v1::AuditRecord {
        event: Some(v1::ClusterEvent { r#type, action, id, attributes, ..Default::default() }),
        old_values: old,
        new_values: new,
        network_names: network_names.collect(),
        old_spec: old_spec.as_ref().map(Into::into),
        new_spec: new_spec.as_ref().map(Into::into),
    }
}

fn accessed(access: &v1::TaskAccess) -> v1::AuditRecord {
    let mut event = crate::monitoring::events::accessed(access);
    crate::call::user_rights::without_arguments(&mut event);
    v1::AuditRecord { event: Some(event), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use swarm_manager_core::store::Draft;
    use swarm_manager_raft::StateMachine;
    use swarm_types::testing;

    use super::*;
    use crate::codec;
    use crate::raft::state::{ClusterState, Machine};

    /// Applies an entry at `index` seconds that adds a node with this many labels.
    fn add_node(state: &ClusterState, machine: &mut Machine, index: u64, labels: usize) {
        let mut node = testing::node(&format!("n{index}"));
        node.spec.annotations.labels = (0..labels).map(|n| (n.to_string(), "x".repeat(400))).collect();
        let mut draft = Draft::new(state.view(), Timestamp(index * 1000));
        draft.put_node(node);
        machine.apply(index, 1, &codec::encode(&draft.into_transaction()));
        machine.applied(index);
    }

    async fn lines(records: Records, since_ms: u64) -> Vec<String> {
        let line = |answer: v1::ListAuditRecordsResponse| match answer.record.and_then(|record| record.event)
        {
            Some(event) => event.attributes.into_values().collect::<Vec<_>>().join(" "),
            None => format!("complete since {}", answer.complete_since_ms),
        };
        records.stream(Timestamp(since_ms)).map(|answer| line(answer.unwrap())).collect().await
    }

    #[tokio::test]
    async fn records_are_in_snapshots() {
        let (state, mut machine) = ClusterState::new();
        add_node(&state, &mut machine, 1, 0);
        let first = state.view();
        add_node(&state, &mut machine, 2, 200);
        let args = "mysql -phunter2".to_owned();
        let access = v1::TaskAccess { action: "exec".into(), detail: args, ..Default::default() };
        machine.apply(3, 1, &codec::encode_access(Timestamp(3000), access));
        machine.applied(3);
        let mut bytes = Vec::new();
        machine.snapshot().write_to(&mut bytes).unwrap();
        let (other, mut machine) = ClusterState::new();
        machine.restore(&mut &bytes[..]).unwrap();
        let all = || other.audit.until(&other.view());
        assert_eq!(lines(all(), 0).await, ["n1", "too large n2", "mysql"]);
        assert_eq!(lines(all(), 3000).await, ["mysql"]);
        assert_eq!(lines(other.audit.until(&first), 0).await, ["n1"]);
        other.audit.restore(None, Timestamp(5000));
        assert_eq!(lines(all(), 3000).await, ["complete since 5000", "mysql"], "of a former release");
        assert!(lines(all(), 5000).await.is_empty());
    }

    #[tokio::test]
    async fn the_oldest_records_go_and_readers_learn_of_it() {
        let (state, mut machine) = ClusterState::new();
        for index in 1..=160 {
            add_node(&state, &mut machine, index, 150);
        }
        let records = state.audit.until(&state.view());
        let size = records.chunk().encoded_len();
        assert!((KEPT_BYTES - RECORD_BYTES * 2..=KEPT_BYTES).contains(&size), "{size}");
        let oldest = records.all[0].index;
        let all = lines(records, 0).await;
        assert_eq!(all[..2], [format!("complete since {}", (oldest - 1) * 1000 + 1), format!("n{oldest}")]);
        assert_eq!(all.last().unwrap(), "n160");
    }

    #[test]
    fn a_record_that_is_too_large_keeps_its_fields_about_access() {
        let access = |n: u32| (format!("access.port {n}/tcp"), "now admits all addresses".to_owned());
        let new_values = (1000..9000).map(access).chain([("a".to_owned(), "b".to_owned())]).collect();
        let encoded = encode(v1::AuditRecord { new_values, ..Default::default() });
        assert!(encoded.len() <= RECORD_BYTES);
        let kept = v1::AuditRecord::decode(encoded).unwrap().new_values;
        assert_eq!(kept.into_iter().next(), Some(access(1000)));
    }
}
