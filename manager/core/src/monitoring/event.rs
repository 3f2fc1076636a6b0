//! Cluster event: a change of the store as users see it, named as in Docker where Docker has such an event.
//!
//! Reads:   the events of applied transactions.
//! Writes:  nothing.
//! Never:   depends on the manager that computes it: all managers return the same events.
//! Start:   [`describe`].

use std::collections::BTreeMap;

use swarm_types::cluster::Cluster;
use swarm_types::node::Node;
use swarm_types::service::{Mode, Service};
use swarm_types::task::Task;
use swarm_types::volume::Volume;

use crate::store::{Event, Object};

/// An event for users, as in `docker events`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterEvent {
    /// Type of the object: `service`, `task`, `node`, `network`, `secret`, `config`, `volume` or `cluster`.
    pub kind: &'static str,
    /// `create`, `update` or `remove`; for a task its new state; for a volume `left` when the node with its data is
    /// drained or removed, and `failover` when its tasks change to the standby copy; for a job with a schedule `run`;
    /// for the cluster `outage` when it has a leader again.
    pub action: &'static str,
    /// Id of the object.
    pub id: String,
    /// Name of the object, and the changed values such as `replicas.old` and `replicas.new`.
    pub attributes: BTreeMap<String, String>,
}

/// Returns the event for users; none if the change is internal.
pub fn describe(event: &Event) -> Option<ClusterEvent> {
    let old = event.before();
    let action = match event {
        Event::Created(_) => "create",
        Event::Updated { .. } => "update",
        Event::Deleted(_) => "remove",
    };
    let plain = |kind, id: String, name: &str| {
        let attributes = BTreeMap::from([("name".to_owned(), name.to_owned())]);
        Some(ClusterEvent { kind, action, id, attributes })
    };
    match event.latest() {
        Object::Task(task) => {
            let old = old.and_then(|old| if let Object::Task(old) = old { Some(old.as_ref()) } else { None });
            of_task(task, old, event.now().is_some())
        }
        Object::Service(service) => {
            let mut described = plain("service", service.id.to_string(), &service.spec.annotations.name)?;
            if let (Some(Object::Service(old)), true) = (old, action == "update") {
                if let Some(attributes) = crate::job::run::describe(old, service) {
                    described.action = "run";
                    described.attributes.extend(attributes);
                    return Some(described);
                }
                described.attributes.extend(service_changes(old, service)?);
            }
            Some(described)
        }
        Object::Node(node) => {
            let mut described = plain("node", node.id.to_string(), node.display_name())?;
            if let (Some(Object::Node(old)), true) = (old, action == "update") {
                described.attributes.extend(node_changes(old, node)?);
            }
            Some(described)
        }
        Object::Cluster(cluster) => {
            let mut described = plain("cluster", cluster.id.to_string(), "")?;
            if let Some(attributes) = outage(old, cluster) {
                described.attributes.extend(attributes);
                return Some(ClusterEvent { action: "outage", ..described });
            }
            let is_changed = |old: &Cluster| old.spec != cluster.spec;
            matches!(old, Some(Object::Cluster(old)) if is_changed(old)).then_some(described)
        }
        // The allocator writes a network whenever it assigns or releases an address.
        Object::Network(network) if matches!(old, Some(Object::Network(old)) if action == "update" && old.spec == network.spec) => {
            None
        }
        Object::Network(network) => plain("network", network.id.to_string(), &network.spec.annotations.name),
        Object::Data(data) => plain(data.kind.as_str(), data.id.to_string(), &data.spec.annotations.name),
        Object::Volume(volume) if action == "update" => {
            if let Some(attributes) = failover(old, volume) {
                return Some(ClusterEvent {
                    kind: "volume",
                    action: "failover",
                    id: volume.id.to_string(),
                    attributes,
                });
            }
            let left = matches!(old, Some(Object::Volume(old)) if old.left_at != volume.left_at);
            let (node, _) = volume.newest().filter(|_| left)?;
            let mut described = plain("volume", volume.id.to_string(), &volume.spec.annotations.name)?;
            described.action = "left";
            described.attributes.insert("node".to_owned(), node.to_string());
            Some(described)
        }
        Object::Volume(volume) => plain("volume", volume.id.to_string(), &volume.spec.annotations.name),
        Object::Stack(_) => None,
    }
}

/// Returns the attributes of an outage that this change of the cluster records.
fn outage(old: Option<&Object>, new: &Cluster) -> Option<[(String, String); 2]> {
    let Some(Object::Cluster(old)) = old else { return None };
    let outage = new.alerts.last_outage.filter(|outage| old.alerts.last_outage != Some(*outage))?;
    let length = format!("{}s", outage.ended.since(outage.began).as_secs());
    Some([("began".to_owned(), outage.began.to_string()), ("length".to_owned(), length)])
}

/// Returns the attributes of a failover that this change of a volume records.
fn failover(old: Option<&Object>, new: &Volume) -> Option<BTreeMap<String, String>> {
    let Some(Object::Volume(old)) = old else { return None };
    let mut all = new.failovers.iter();
    let (from, one) =
        all.find(|(from, one)| old.failovers.get(*from).is_none_or(|known| known.at != one.at))?;
    Some(BTreeMap::from([
        ("name".to_owned(), new.spec.annotations.name.clone()),
        ("from".to_owned(), from.to_string()),
        ("to".to_owned(), one.to.to_string()),
        ("missing".to_owned(), format!("{}s", one.missing.as_millis().div_ceil(1000))),
    ]))
}

/// Returns the event for a new task state; none if only the history of an ended task is deleted.
fn of_task(task: &Task, old: Option<&Task>, is_there: bool) -> Option<ClusterEvent> {
    let state = task.status.state;
    let action = match old {
        None => "create",
        Some(old) if is_there && old.status.state != state => state.as_str(),
        Some(old) if !is_there && !old.status.state.is_terminal() => "remove",
        Some(_) => return None,
    };
    let mut attributes = BTreeMap::from([
        ("name".to_owned(), task.name()),
        ("service".to_owned(), task.service.to_string()),
        ("image".to_owned(), task.spec.container.image.clone()),
    ]);
    let mut add = |name: &str, value: String| {
        if !value.is_empty() {
            attributes.insert(name.to_owned(), value);
        }
    };
    add("node", task.node.to_string());
    add("error", task.status.err.clone());
    add("notice", task.notice.clone());
    if crate::slot::state::is_move(task) {
        add("cause", "rebalancing".to_owned());
    }
    if let Some(container) = task.status.container.as_ref().filter(|_| state.is_terminal()) {
        add("exitCode", container.exit_code.to_string());
    }
    Some(ClusterEvent { kind: "task", action, id: task.id.to_string(), attributes })
}

/// Changed values, as `name.old` and `name.new`.
#[derive(Default)]
struct Changes(BTreeMap<String, String>);

impl Changes {
    fn note(&mut self, name: &str, old: String, new: String) {
        if old != new {
            self.0.insert(format!("{name}.old"), old);
            self.0.insert(format!("{name}.new"), new);
        }
    }
}

/// Returns the changed values; none if neither the spec nor the update state changed.
fn service_changes(old: &Service, new: &Service) -> Option<BTreeMap<String, String>> {
    let mut changes = Changes::default();
    let image = |service: &Service| service.spec.task.container.image.clone();
    changes.note("image", image(old), image(new));
    let replicas = |service: &Service| match service.spec.mode {
        Mode::Replicated { replicas } => replicas.to_string(),
        Mode::Global | Mode::ReplicatedJob { .. } | Mode::GlobalJob => String::new(),
    };
    changes.note("replicas", replicas(old), replicas(new));
    let state = |service: &Service| {
        service.update_status().map(|status| status.state.as_str().to_owned()).unwrap_or_default()
    };
    changes.note("updatestate", state(old), state(new));
    let message =
        |service: &Service| service.update_status().map(|status| status.message.clone()).unwrap_or_default();
    if !changes.0.is_empty() && message(old) != message(new) {
        changes.0.insert("message".into(), message(new));
    }
    changes.0.extend(crate::service::pre_deploy::report::changes(old, new));
    (!changes.0.is_empty() || old.spec != new.spec).then_some(changes.0)
}

/// Returns the changed values; none if only other fields changed, such as the description that the node reports.
fn node_changes(old: &Node, new: &Node) -> Option<BTreeMap<String, String>> {
    let mut changes = Changes::default();
    changes.note("state", old.status.state.as_str().into(), new.status.state.as_str().into());
    changes.note(
        "availability",
        old.spec.availability.as_str().into(),
        new.spec.availability.as_str().into(),
    );
    changes.note("role", old.role.as_str().into(), new.role.as_str().into());
    if changes.0.contains_key("state.new") && !new.status.message.is_empty() {
        changes.0.insert("message".into(), new.status.message.clone());
    }
    (!changes.0.is_empty() || old.spec != new.spec).then_some(changes.0)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::node::{Availability, NodeState};
    use swarm_types::task::state::TaskState;
    use swarm_types::testing;

    use super::*;

    fn updated(old: Object, new: Object) -> Option<ClusterEvent> {
        describe(&Event::Updated { old, new })
    }

    fn service(replicas: u64) -> Service {
        let mut spec = testing::service("web").build();
        spec.mode = Mode::Replicated { replicas };
        Service { id: "s".into(), spec, ..Service::default() }
    }

    #[test]
    fn an_event_of_a_service_names_what_changed() {
        let [old, new] = [service(1), service(3)].map(|service| Object::Service(Arc::new(service)));
        let described = updated(old.clone(), new).unwrap();
        let attributes: Vec<_> = described.attributes.iter().map(|(k, v)| format!("{k}={v}")).collect();
        assert_eq!((described.kind, described.action), ("service", "update"));
        assert_eq!(attributes, ["name=web", "replicas.new=3", "replicas.old=1"]);
        assert_eq!(updated(old.clone(), old.clone()), None, "the managers' own notes");
        assert_eq!(describe(&Event::Deleted(old)).unwrap().action, "remove");
    }

    #[test]
    fn an_event_of_a_node_has_its_state() {
        let old = testing::node("n");
        let mut new = old.clone();
        new.status.state = NodeState::Down;
        new.spec.availability = Availability::Drain;
        let described = updated(Object::Node(Arc::new(old.clone())), Object::Node(Arc::new(new))).unwrap();
        assert_eq!(described.attributes["state.new"], "down");
        assert_eq!(described.attributes["availability.new"], "drain");
        let mut reported = old.clone();
        reported.description.hostname = "other".into();
        assert_eq!(updated(Object::Node(Arc::new(old)), Object::Node(Arc::new(reported))), None);
    }

    #[test]
    fn a_failover_is_one_event_and_a_standby_copy_is_none() {
        let with = |kept_as: Option<String>| {
            let missing = std::time::Duration::from_millis(3200);
            let one = swarm_types::volume::standby::Failover {
                to: "w2".into(),
                missing,
                kept_as,
                ..Default::default()
            };
            Object::Volume(Arc::new(Volume { failovers: [("w1".into(), one)].into(), ..Volume::default() }))
        };
        let described = updated(Object::Volume(Arc::default()), with(None)).unwrap();
        let attributes: Vec<_> = described.attributes.iter().map(|(k, v)| format!("{k}={v}")).collect();
        assert_eq!(described.action, "failover");
        assert_eq!(attributes, ["from=w1", "missing=4s", "name=", "to=w2"]);
        assert_eq!(updated(with(None), with(Some("old".into()))), None);
        let copied = Volume { standby: Some(Box::default()), ..Volume::default() };
        assert_eq!(updated(Object::Volume(Arc::default()), Object::Volume(Arc::new(copied))), None);
    }

    #[test]
    fn an_outage_is_one_event_with_its_length() {
        use swarm_types::time::Timestamp;
        let mut after = Cluster::default();
        after.alerts.last_outage =
            Some(swarm_types::alert::Outage { began: Timestamp(1000), ended: Timestamp(101_400) });
        let after = Object::Cluster(Arc::new(after));
        let described = updated(Object::Cluster(Arc::default()), after.clone()).unwrap();
        assert_eq!((described.action, described.attributes["length"].as_str()), ("outage", "100s"));
        assert_eq!(updated(after.clone(), after), None);
    }

    #[test]
    fn events_of_tasks_have_their_states() {
        let task = |state, err: &str| {
            let mut task = Task { id: "t".into(), slot: 1, ..Task::default() };
            (task.status.state, task.status.err) = (state, err.into());
            Object::Task(Arc::new(task))
        };
        let running = task(TaskState::Running, "");
        assert_eq!(describe(&Event::Created(running.clone())).unwrap().action, "create");
        let failed = updated(running.clone(), task(TaskState::Failed, "non-zero exit (1)")).unwrap();
        assert_eq!((failed.action, failed.attributes["error"].as_str()), ("failed", "non-zero exit (1)"));
        assert_eq!(updated(running.clone(), running), None);
        assert_eq!(describe(&Event::Deleted(task(TaskState::Failed, ""))), None, "history is forgotten");
    }
}
