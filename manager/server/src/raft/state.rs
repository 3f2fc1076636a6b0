//! The cluster's state on this manager: committed entries are its input, views and updates for watchers its output.

use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::ArcSwap;
use prost::Message;
use swarm_manager_core::node::version;
use swarm_manager_core::store::{Event, Object, Refused, Store, View, records};
use swarm_manager_raft::StateMachine;
use swarm_manager_raft::node::{Response, RestoreError, SnapshotSource};
use swarm_proto::{snapshot, v1};
use swarm_types::cluster::Cluster;
use swarm_types::cluster::version::Version;
use swarm_types::id::ServiceId;
use swarm_types::node::Role;
use swarm_types::time::Timestamp;
use tokio::sync::{broadcast, mpsc};

use crate::codec::{self, SnapshotReader, SnapshotWriter};
use crate::monitoring::audit::{AuditLog, Records};
use crate::monitoring::events::History;
use crate::monitoring::watch::{self, Notification, ServiceWatch, ServiceWatches};

/// Result of applying a transaction: nothing, or the reason why it was rejected.
pub type Verdict = Result<(), Rejected>;

/// Reason why an entry of the log was not applied. All managers come to the same result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    /// The store has changed since the transaction was prepared.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The entry is not a transaction that this version can decode.
    #[error("{0}")]
    Unreadable(String),
}

/// Callback that gets the cluster's settings.
pub type OnSettings = Box<dyn Fn(&Cluster) + Send + Sync>;

/// The cluster's state, shared by all parts of this manager.
pub struct ClusterState {
    /// Called with the cluster's settings when they change.
    settings: OnceLock<OnSettings>,
    view: ArcSwap<View>,
    notifications: broadcast::Sender<Notification>,
    /// Watches of single services.
    service_watches: ServiceWatches,
    /// Also locked while a view and its events are published, so that a new subscriber gets a change in only one of them.
    leader: Mutex<Option<mpsc::UnboundedSender<Vec<Applied>>>>,
    /// The events that users can list.
    pub(crate) history: Arc<History>,
    /// The recorded changes with their authors.
    pub(crate) audit: AuditLog,
    version: tokio::sync::watch::Sender<Version>,
}

/// The changes by one entry of the log.
#[derive(Debug, Clone)]
pub struct Applied {
    /// Index in the log.
    pub index: u64,
    /// Time at which the change was prepared.
    pub at: Timestamp,
    /// The changes, in order.
    pub events: Vec<Event>,
    /// Recorded accesses of users to tasks.
    pub accesses: Vec<v1::TaskAccess>,
}

impl ClusterState {
    /// Returns an empty state, and the state machine that fills it.
    pub fn new() -> (Arc<ClusterState>, Machine) {
        let (notifications, _) = broadcast::channel(watch::WINDOW);
        let state = Arc::new(ClusterState {
            settings: OnceLock::new(),
            view: ArcSwap::from_pointee(View::default()),
            notifications,
            service_watches: ServiceWatches::default(),
            leader: Mutex::new(None),
            history: Arc::default(),
            audit: AuditLog::default(),
            version: tokio::sync::watch::Sender::new(Version::PREVIOUS),
        });
        let machine = Machine { store: Store::default(), state: state.clone(), applied: Vec::new() };
        (state, machine)
    }

    /// Returns a view of everything that is committed and applied here.
    pub fn view(&self) -> View {
        self.view.load().as_ref().clone()
    }

    /// Returns the cluster version.
    pub fn version(&self) -> Version {
        *self.version.borrow()
    }

    /// Returns the cluster version, and its changes.
    pub fn watch_version(&self) -> tokio::sync::watch::Receiver<Version> {
        self.version.subscribe()
    }

    /// Returns the cluster version for a response, with the managers of earlier releases.
    pub fn describe_version(&self) -> v1::ClusterLevel {
        let view = self.view();
        let managers = view.nodes().filter(|node| [node.role, node.spec.role].contains(&Role::Manager));
        let reported = managers.filter(|node| !node.description.engine_version.is_empty());
        let older = reported.filter(|node| node.description.version < Version::CURRENT).map(|node| {
            v1::OlderManager { name: node.display_name().to_owned(), level: node.description.version.0 }
        });
        v1::ClusterLevel { level: version::of(&view).0, older_managers: older.collect() }
    }

    /// Returns a view, and exactly the updates after it.
    pub fn watch(&self) -> (View, broadcast::Receiver<Notification>) {
        let _publishing = swarm_sys::lock(&self.leader);
        (self.view(), self.notifications.subscribe())
    }

    /// Does the same as [`ClusterState::watch`], with the updates of one service and its tasks.
    pub(crate) fn watch_service(&self, service: ServiceId) -> (View, ServiceWatch) {
        let _publishing = swarm_sys::lock(&self.leader);
        (self.view(), self.service_watches.subscribe(service))
    }

    /// Notifies watchers of a change that is not committed, after the events of the current view.
    pub fn announce(&self, notification: Notification) {
        let _publishing = swarm_sys::lock(&self.leader);
        self.notify_watchers(notification);
    }

    fn notify_watchers(&self, notification: Notification) {
        self.service_watches.send(&notification);
        // An error means that there are no watchers.
        let _unwatched = self.notifications.send(notification);
    }

    /// Makes the leader's driver get all later events, without gaps. The returned view is from before them.
    pub fn attach_leader(&self) -> (View, mpsc::UnboundedReceiver<Vec<Applied>>) {
        let (sender, events) = mpsc::unbounded_channel();
        *self.leader.lock().expect("no code panics while it holds the leader's line") = Some(sender);
        (self.view(), events)
    }

    /// Called when the leader's driver has ended.
    pub fn detach_leader(&self) {
        *self.leader.lock().expect("no code panics while it holds the leader's line") = None;
    }

    /// Calls the listener with the cluster's settings, now and whenever they change.
    pub fn on_settings(&self, callback: OnSettings) {
        if let Some(cluster) = self.view().cluster() {
            callback(cluster);
        }
        // There is only one listener: a second one would be the same.
        let _same = self.settings.set(callback);
    }

    fn notify_settings(&self, new: &View) {
        let version = |view: &View| view.cluster().map(|c| c.meta.version);
        if let (Some(callback), Some(cluster)) = (self.settings.get(), new.cluster())
            && version(&self.view.load()) != version(new)
        {
            callback(cluster);
        }
    }

    fn publish(&self, view: View, applied: Vec<Applied>) {
        self.notify_settings(&view);
        let version = version::of(&view);
        self.version.send_if_modified(|known| std::mem::replace(known, version) != version);
        self.history.add(&applied);
        let leader = self.leader.lock().expect("no code panics while it holds the leader's line");
        self.view.store(Arc::new(view));
        if let Some(leader) = leader.as_ref() {
            // A driver that has just ended needs no events.
            let _ended = leader.send(applied.clone());
        }
        for event in applied.into_iter().flat_map(|a| a.events) {
            self.notify_watchers(Notification::Committed(event));
        }
    }
}

/// The state machine that applies committed entries. Runs on the Raft thread.
pub struct Machine {
    store: Store,
    state: Arc<ClusterState>,
    applied: Vec<Applied>,
}

impl Machine {
    fn apply_bytes(&mut self, index: u64, data: &[u8]) -> Verdict {
        let (tx, accesses, author) = match codec::decode_entry(data) {
            Ok(entry) => entry,
            Err(e) => {
                // All managers of this version skip the entry; one of a newer version may not.
                tracing::error!(raft.index = index, error = %e, "raft log entry cannot be decoded and is skipped");
                return Err(Rejected::Unreadable(e.to_string()));
            }
        };
        let at = tx.at;
        let events = self.store.apply_owned(index, tx)?;
        let applied = Applied { index, at, events, accesses };
        self.state.audit.add(&applied, &author, &self.store.view());
        self.applied.push(applied);
        Ok(())
    }
}

impl StateMachine for Machine {
    fn apply(&mut self, index: u64, _term: u64, data: &[u8]) -> Response {
        Box::new(self.apply_bytes(index, data))
    }

    fn applied(&mut self, _index: u64) {
        self.state.publish(self.store.view(), std::mem::take(&mut self.applied));
    }

    fn snapshot(&mut self) -> Box<dyn SnapshotSource> {
        let view = self.store.view();
        let audit = self.state.audit.until(&view);
        Box::new(Captured(view, audit))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), RestoreError> {
        let mut reader = SnapshotReader::default();
        let (version, newest_time, objects) = read_snapshot(&mut reader, from)?;
        if reader.version > Version::CURRENT {
            return Err(RestoreError(format!(
                "the state was written by a cluster that needs a swarmd {}: install that release",
                reader.version
            )));
        }
        self.state.audit.restore(reader.audit, newest_time);
        self.store = Store::restore(version, newest_time, objects);
        self.applied.clear();
        self.state.history.restart(version);
        self.state.publish(self.store.view(), Vec::new());
        Ok(())
    }
}

/// A view and its audit log that are to be written to disk.
struct Captured(View, Records);

impl SnapshotSource for Captured {
    fn write_to(self: Box<Self>, out: &mut dyn Write) -> io::Result<()> {
        write_view(&self.0, &self.1, out)
    }
}

/// Writes all objects of a view and the audit log, as snapshots and backups contain them.
pub(crate) fn write_view(view: &View, audit: &Records, out: &mut dyn Write) -> io::Result<()> {
    let mut writer = SnapshotWriter::default();
    let mut objects = records(view).map(|r| r.object).peekable();
    // At least one chunk, because it contains the version.
    loop {
        let chunk = writer.chunk(view.version(), view.newest_time(), &mut objects);
        snapshot::write_chunk(&chunk, out)?;
        if objects.peek().is_none() {
            break;
        }
    }
    // Readers take the version and the time from the last chunk, also those that skip the audit log.
    let (version, newest_time_ms) = (view.version(), view.newest_time().0);
    let (audit, level) = (Some(audit.chunk()), version::of(view).0);
    let last = v1::SnapshotChunk { version, newest_time_ms, objects: Vec::new(), audit, level };
    snapshot::write_chunk(&last.encode_to_vec(), out)?;
    snapshot::write_end(out)
}

fn read_snapshot(
    reader: &mut SnapshotReader,
    from: &mut dyn Read,
) -> Result<(u64, Timestamp, Vec<Object>), RestoreError> {
    let (mut version, mut newest_time, mut objects) = (0, Timestamp::ZERO, Vec::new());
    while let Some(chunk) = snapshot::read_chunk(from)? {
        let (v, time, mut part) = reader.chunk(&chunk).map_err(|e| RestoreError(e.to_string()))?;
        (version, newest_time) = (v, time);
        objects.append(&mut part);
    }
    Ok((version, newest_time, objects))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use swarm_manager_core::store::Draft;
    use swarm_types::task::Task;
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    fn applied(machine: &mut Machine, index: u64, change: impl FnOnce(&mut Draft)) -> Verdict {
        let mut draft = Draft::new(machine.store.view(), Timestamp(1));
        change(&mut draft);
        let response = machine.apply(index, 1, &codec::encode(&draft.into_transaction()));
        machine.applied(index);
        *response.downcast::<Verdict>().expect("the machine answers with a verdict")
    }

    #[test]
    fn watches_get_a_change_once_and_before_what_follows_from_it() {
        let (state, mut machine) = ClusterState::new();
        let service = ServiceId::from("web");
        let task =
            |number: u32| Task { id: format!("t{number:05}").as_str().into(), service, ..Task::default() };
        let published = || {
            while state.view().version() == 0 {
                std::thread::yield_now();
            }
            &state
        };
        let mut earlier = state.watch().1;
        let (mut all, mut one) = std::thread::scope(|scope| {
            scope.spawn(|| published().announce(Notification::Passing(task(0).into())));
            let all = scope.spawn(|| published().watch().1);
            let one = scope.spawn(|| published().watch_service(service).1);
            applied(&mut machine, 1, |draft| {
                (0..10_000).for_each(|number| assert!(draft.put_task(task(number))))
            })
            .unwrap();
            (all.join().unwrap(), one.join().unwrap())
        });
        let is_committed = |notification| matches!(notification, Notification::Committed(_));
        assert!(!all.try_recv().is_ok_and(is_committed), "the view contains this event");
        assert!(
            !one.next().now_or_never().flatten().is_some_and(is_committed),
            "the view contains this event"
        );
        let passing = std::iter::from_fn(|| earlier.try_recv().ok()).position(|one| !is_committed(one));
        assert_eq!(passing, Some(10_000));
    }

    #[test]
    fn entries_become_views_and_events() {
        let (state, mut machine) = ClusterState::new();
        let (_, mut events) = state.attach_leader();
        applied(&mut machine, 7, |d| assert!(d.put_node(testing::node("n")))).unwrap();
        assert_eq!(state.view().version(), 7);
        assert_eq!(events.try_recv().unwrap().len(), 1);
    }

    #[test]
    fn a_snapshot_brings_everything_back() {
        let (_, mut machine) = ClusterState::new();
        for i in 1..2000u64 {
            applied(&mut machine, i, |d| assert!(d.put_node(testing::node(&format!("n{i}"))))).unwrap();
        }
        let mut bytes = Vec::new();
        machine.snapshot().write_to(&mut bytes).unwrap();
        let (state, mut other) = ClusterState::new();
        other.restore(&mut &bytes[..]).unwrap();
        assert_eq!(state.view(), machine.store.view());
        for end in [0, 3, 100, bytes.len() - 1] {
            assert!(ClusterState::new().1.restore(&mut &bytes[..end]).is_err(), "cut at {end}");
        }
    }

    #[test]
    fn large_objects_are_spread_over_many_chunks() {
        let (_, mut machine) = ClusterState::new();
        for i in 1..40u64 {
            let mut node = testing::node(&format!("n{i}"));
            node.spec.annotations.labels.insert("large".into(), "x".repeat(1 << 20));
            applied(&mut machine, i, |d| assert!(d.put_node(node))).unwrap();
        }
        let mut bytes = Vec::new();
        machine.snapshot().write_to(&mut bytes).unwrap();
        let (mut at, mut chunks) = (0, 0);
        while at < bytes.len() {
            let length = u32::from_be_bytes(bytes[at..at + 4].try_into().unwrap()) as usize;
            assert!(length < 6 << 20, "{length}");
            (at, chunks) = (at + 4 + length, chunks + 1);
        }
        assert!(chunks > 8, "{chunks}");
        let (state, mut other) = ClusterState::new();
        other.restore(&mut &bytes[..]).unwrap();
        assert_eq!(state.view(), machine.store.view());
    }

    #[test]
    fn noise_is_skipped_not_fatal() {
        let (_, mut machine) = ClusterState::new();
        let verdict = machine.apply(3, 1, b"\xff\xff\xff");
        assert!(verdict.downcast::<Verdict>().unwrap().is_err());
    }

    #[test]
    fn a_snapshot_of_a_later_cluster_version_is_refused() {
        for (version, opens) in [(Version::CURRENT, true), (Version(Version::CURRENT.0 + 1), false)] {
            let (_, mut machine) = ClusterState::new();
            applied(&mut machine, 1, |d| assert!(d.put_cluster(Cluster { version, ..Cluster::default() })))
                .unwrap();
            let mut bytes = Vec::new();
            machine.snapshot().write_to(&mut bytes).unwrap();
            let (state, mut other) = ClusterState::new();
            assert_eq!(other.restore(&mut &bytes[..]).is_ok(), opens);
            assert_eq!(state.version() == version, opens);
        }
    }
}
