//! Unrecorded: the first record of a stack whose services exist already, such as one that Docker's client has made.
//!
//! Reads:   its services and volumes.
//! Writes:  nothing.
//! Never:   overrides a record.
//! Start:   [`adopt`].

use std::sync::Arc;

use swarm_types::service::Service;
use swarm_types::stack::{RemovedService, ReturnPoint, Stack, unrecorded};
use swarm_types::volume::Volume;

use super::services_of;
use crate::service::versions;
use crate::store::View;

/// Removals of a deploy that no service shows.
#[derive(Debug, Clone, Default)]
pub(super) struct Pruned {
    /// Number of the deploy; 0: there is none. The removals of earlier ones are lost, so they cannot be undone.
    pub(super) deploy: u64,
    /// Services that a rollback creates again.
    pub(super) services: Vec<RemovedService>,
}

/// Returns the number of the last deploy that the services of a stack show.
pub(super) fn last_deploy(view: &View, stack: &str) -> u64 {
    unrecorded::last_deploy(services_of(view, stack).map(AsRef::as_ref))
}

/// Returns the services of a stack, each with the results of its versions.
pub(super) fn judged_services(view: &View, stack: &str) -> Vec<Service> {
    let judged =
        |stored: &Arc<Service>| Service { versions: versions::list(view, stored), ..Service::clone(stored) };
    services_of(view, stack).map(judged).collect()
}

/// Returns the first record of a stack, without a deploy. Its return point is that of the deploy with this number.
pub(super) fn adopt(view: &View, name: &str, number: u64, pruned: &Pruned) -> Stack {
    let stack = Stack { id: Stack::id_of(name), name: name.to_owned(), ..Stack::default() };
    let services = judged_services(view, name);
    let good = unrecorded::last_good(&Vec::from_iter(&services), number).max(pruned.deploy.saturating_sub(1));
    let removed = pruned.services.iter().filter(|one| one.deploy > good);
    let mut point =
        ReturnPoint { deploy: good, services: removed.cloned().collect(), ..ReturnPoint::default() };
    if good < last_deploy(view, name).max(pruned.deploy) {
        let snapshot = |volume: &Arc<Volume>| {
            let snapshot = volume
                .deploy_snapshot
                .as_deref()
                .filter(|one| one.stack == name && one.revision == good + 1)?;
            Some((volume.spec.annotations.name.clone(), snapshot.clone()))
        };
        (point.snapshots_before, point.snapshots) = (good + 1, view.volumes().filter_map(snapshot).collect());
    }
    let is_older = |service: &Service| service.spec.revision() <= good || !service.is_newer_than(good);
    let has_existed = services.iter().any(is_older) || !point.services.is_empty();
    Stack { return_point: has_existed.then_some(point), ..stack }
}
