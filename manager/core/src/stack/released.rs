//! Released: stacks whose last deploy was made before all managers ran 0.6.0.
//!
//! Reads:   their services, volumes, and the config with their removals.
//! Writes:  deletes that config, once the record has its content.
//! Never:   overrides a record.
//! Start:   [`adopt`].

use std::sync::Arc;

use swarm_types::data::{DataKind, DataObject};
use swarm_types::id::DataId;
use swarm_types::meta::{STACK_LABEL, revision};
use swarm_types::service::Service;
use swarm_types::service::pre_deploy::RunState;
use swarm_types::stack::released::{self, RESTORED_LABEL, removal_record};
use swarm_types::stack::{ReturnPoint, Stack};
use swarm_types::volume::Volume;

use super::control::Intent;
use super::{is_in, services_of};
use crate::control::{data, history};
use crate::store::{Draft, View};

fn config<'a>(view: &'a View, stack: &str) -> Option<&'a Arc<DataObject>> {
    view.data_by_name(DataKind::Config, &removal_record(stack))
        .filter(|one| is_in(&one.spec.annotations.labels, stack))
}

fn number_in_config(view: &View, stack: &str) -> u64 {
    config(view, stack).map_or(0, |config| revision(&config.spec.annotations.labels))
}

/// Returns the number of the last deploy that the services of a stack show.
pub fn last_shown_by_services(view: &View, stack: &str) -> u64 {
    released::last_deploy(services_of(view, stack).map(AsRef::as_ref))
}

/// Does the same with the config, which has the number of a deploy that only removes services.
pub(super) fn last_deploy(view: &View, stack: &str) -> u64 {
    last_shown_by_services(view, stack).max(number_in_config(view, stack))
}

/// Returns the first record of a stack, without a deploy. Its return point is that of the deploy in `intent`.
pub(super) fn adopt(view: &View, intent: &Intent) -> Stack {
    let name = &intent.stack;
    let stack = Stack { id: Stack::id_of(name), name: name.clone(), ..Stack::default() };
    let judged =
        |stored: &Arc<Service>| Service { versions: history::list(view, stored), ..Service::clone(stored) };
    let services: Vec<Service> = services_of(view, name).map(judged).collect();
    let good = released::last_good(&Vec::from_iter(&services), intent.number, number_in_config(view, name));
    let inherited = intent.inherited.iter().filter(|one| one.deploy > good);
    let mut point =
        ReturnPoint { deploy: good, services: inherited.cloned().collect(), ..ReturnPoint::default() };
    if good < last_deploy(view, name) {
        let snapshot = |volume: &Arc<Volume>| {
            let snapshot = volume
                .deploy_snapshot
                .as_deref()
                .filter(|one| one.stack == *name && one.revision == good + 1)?;
            Some((volume.spec.annotations.name.clone(), snapshot.clone()))
        };
        (point.snapshots_before, point.snapshots) = (good + 1, view.volumes().filter_map(snapshot).collect());
    }
    let is_older = |service: &Service| service.spec.revision() <= good || !service.is_newer_than(good);
    let has_existed = services.iter().any(is_older) || !point.services.is_empty();
    Stack { return_point: has_existed.then_some(point), ..stack }
}

/// Deletes the config of a stack that has a record now.
pub(super) fn remove_config(draft: &mut Draft, stack: &str) {
    if let Some(id) = config(draft, stack).map(|config| config.id) {
        // A user may have given it to a service. It does no harm, and `stack rm` removes it.
        let _in_use = data::remove(draft, &id);
    }
}

/// True if the step of the last deploy has not succeeded, and may have damaged the data.
pub(crate) fn has_failed_step(view: &View, stack: &str) -> bool {
    services_of(view, stack)
        .any(|one| one.pending.as_ref().is_some_and(|pending| pending.run.state != RunState::Succeeded))
}

/// True if a service in the config may have had this version of a secret or config.
pub(crate) fn may_need(view: &View, id: &DataId) -> bool {
    let Some(data) = view.data_object(id) else { return false };
    let record = data.spec.annotations.labels.get(STACK_LABEL).and_then(|stack| config(view, stack));
    record.is_some_and(|record| {
        record.spec.annotations.name != data.spec.annotations.name
            && !record.spec.annotations.labels.contains_key(RESTORED_LABEL)
            && data.meta.version <= record.meta.version
    })
}
