//! Audit log: the changes of a transaction that concern settings of users.
//!
//! Reads:   the events of applied transactions; names of nodes.
//! Writes:  nothing.
//! Never:   returns the content of a secret or config, or a value that may be a password.
//! Start:   [`describe`].

mod field;
mod object;
mod service;

use std::collections::BTreeMap;

use swarm_types::data::DataObject;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::volume::{Purpose, Volume};

use crate::domain::access::{self, Widened};
use crate::service::versions::{is_same, requested};
use crate::store::{Event, Object, View};
use crate::volume::stack_data::failed;
use field::Fields;

/// Change of one object.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Record {
    /// Type of the object, as in [`ClusterEvent`](crate::monitoring::event::ClusterEvent).
    pub kind: &'static str,
    /// `create`, `update` or `remove`; for a volume also `move` and `restore`, for a job `run`.
    pub action: &'static str,
    /// Id of the object.
    pub id: String,
    /// Name of the object.
    pub name: String,
    /// Values of the changed fields before the change, by their keys in stack files or their flags.
    pub old: BTreeMap<String, String>,
    /// Values of the changed fields after the change.
    pub new: BTreeMap<String, String>,
    /// Spec of a service before the change, without the fields that `old` can have.
    pub old_spec: Option<ServiceSpec>,
    /// Spec of a service after the change, without the fields that `new` can have.
    pub new_spec: Option<ServiceSpec>,
}

/// Returns the records of a transaction. `view` is the state after it. `is_by_user` adds the fields that the cluster
/// also changes by itself.
pub fn describe(events: &[Event], view: &View, is_by_user: bool) -> Vec<Record> {
    let of = |event: &Event| {
        let before = event.before().or_else(|| superseded(events, event.latest()));
        match event.now() {
            Some(now) => written(before, now, view, is_by_user),
            None if matches!(before, Some(Object::Data(data)) if data.is_superseded) => None,
            None => named(event.latest(), "remove"),
        }
    };
    let mut records: Vec<Record> = events.iter().filter_map(of).collect();
    for Widened { service, place, change } in access::widened_by(events, view) {
        let is_it = |record: &Record| record.kind == "service" && record.id == service.as_str();
        // Its own spec may be the same: a middleware of another service or of the cluster has changed.
        if !records.iter().any(is_it) {
            let service = view.service(&service).cloned().map(Object::Service);
            records.extend(service.and_then(|service| named(&service, "update")));
        }
        if let Some(record) = records.iter_mut().find(|record| is_it(record)) {
            record.new.insert(format!("access.{place}"), change);
        }
    }
    records
}

/// Returns the version that a new version of a secret or config has replaced.
fn superseded<'a>(events: &'a [Event], new: &Object) -> Option<&'a Object> {
    let Object::Data(new) = new else { return None };
    let is_it = |old: &DataObject| {
        old.kind == new.kind
            && old.spec.annotations.name == new.spec.annotations.name
            && old.revision + 1 == new.revision
    };
    events.iter().filter_map(Event::before).find(|old| matches!(old, Object::Data(old) if is_it(old)))
}

/// Returns a record without fields; none for a task, and for a stack, whose services have the records.
fn named(object: &Object, action: &'static str) -> Option<Record> {
    let (kind, id, name) = match object {
        Object::Task(_) | Object::Stack(_) => return None,
        Object::Cluster(c) => ("cluster", c.id.to_string(), c.spec.annotations.name.as_str()),
        Object::Node(n) => ("node", n.id.to_string(), n.display_name()),
        Object::Network(n) => ("network", n.id.to_string(), n.spec.annotations.name.as_str()),
        Object::Service(s) => ("service", s.id.to_string(), s.spec.annotations.name.as_str()),
        Object::Data(d) => (d.kind.as_str(), d.id.to_string(), d.spec.annotations.name.as_str()),
        Object::Volume(v) => ("volume", v.id.to_string(), v.spec.annotations.name.as_str()),
    };
    Some(Record { kind, action, id, name: name.to_owned(), ..Record::default() })
}

/// Returns the record of a created or updated object; none if only its state has changed.
fn written(before: Option<&Object>, now: &Object, view: &View, is_by_user: bool) -> Option<Record> {
    let mut record = named(now, if before.is_some() { "update" } else { "create" })?;
    if let (Some(Object::Service(old)), Object::Service(new)) = (before, now)
        && is_same(requested(old), requested(new))
    {
        return with_same_spec(record, old, new, is_by_user);
    }
    if let Object::Volume(new) = now
        && let Some((action, node)) = begun(before, new, view)
    {
        let mut values = BTreeMap::from([("node".to_owned(), node)]);
        if let Some(snapshot) = new.deploy_snapshot.as_deref().filter(|one| one.restoring.is_some()) {
            values.insert("rollback".to_owned(), snapshot.stack.clone());
            values.insert("snapshot".to_owned(), snapshot.id.to_string());
        }
        return Some(Record { action, new: values, ..record });
    }
    let read = |one: &Object| match one {
        Object::Service(one) => {
            let (fields, rest) = service::split(requested(one));
            (fields, Some(rest))
        }
        Object::Cluster(one) => (object::cluster(one, view, is_by_user), None),
        Object::Node(one) => (object::node(&one.spec), None),
        Object::Network(one) => (object::network(&one.spec), None),
        Object::Data(one) => (object::data(one), None),
        Object::Volume(one) => (object::volume(one, view, is_by_user), None),
        Object::Task(_) | Object::Stack(_) => (Fields::default(), None),
    };
    let ((old, old_spec), (new, new_spec)) = (before.map(read).unwrap_or_default(), read(now));
    (record.old, record.new) = field::changed(&old, &new);
    let is_changed =
        before.is_none() || new_spec.is_some() || !record.old.is_empty() || !record.new.is_empty();
    is_changed.then_some(Record { old_spec, new_spec, ..record })
}

/// Returns the record of a command that has left the spec of a service as it is: it has requested a run, resumed an update,
/// or repeated or cancelled a release. None for any other write.
fn with_same_spec(record: Record, old: &Service, new: &Service, is_by_user: bool) -> Option<Record> {
    let mut requested_runs = new.runs.iter().flat_map(|runs| &runs.all).filter(|run| run.is_requested);
    if let Some(run) =
        requested_runs.find(|run| old.runs.as_ref().is_none_or(|runs| runs.get(run.due).is_none()))
    {
        let new = BTreeMap::from([("run".to_owned(), run.due.to_string())]);
        return Some(Record { action: "run", new, ..record });
    }
    if !is_by_user {
        return None;
    }
    let (old, new) = field::changed(&service::progress(old), &service::progress(new));
    (old != new).then_some(Record { old, new, ..record })
}

/// Returns the action that begins to replace the data of a volume on a node, and the name of that node.
fn begun(before: Option<&Object>, new: &Volume, view: &View) -> Option<(&'static str, String)> {
    let begins_again = |old: &Volume| failed::keeps_stopped(old) && old.moving != new.moving;
    let was_moving =
        matches!(before, Some(Object::Volume(old)) if old.moving.is_some() && !begins_again(old));
    let moving = new.moving.filter(|_| !was_moving)?;
    match moving.purpose {
        Purpose::Move => Some(("move", view.node_name(&moving.to))),
        Purpose::Restore => Some(("restore", view.node_name(&moving.to))),
        Purpose::Save => None,
    }
}

#[cfg(test)]
mod tests;
