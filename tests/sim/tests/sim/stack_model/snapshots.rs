//! The leader's share of deploys and rollbacks with data, with nodes that take and restore snapshots at once.

use std::collections::BTreeMap;

use swarm_manager_core::stack::control::{Request, apply};
use swarm_manager_core::stack::record_of;
use swarm_manager_core::volume::stack_data::{self, rollback};
use swarm_types::id::SnapshotId;
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::DeploySnapshot;

use super::file::STACK;
use super::world::World;

impl World {
    /// Applies the transaction of a deploy, and keeps the snapshots that the nodes would have.
    pub(super) fn apply_with_snapshots(&mut self, request: &Request) -> Result<(), String> {
        let (taken_at, mut outdated, mut is_taken) = (self.now, Vec::new(), false);
        self.command(|draft, ctx| {
            apply(draft, request, ctx)?;
            for deploy in stack_data::deploys(draft) {
                let (id, stack) = (SnapshotId::new(taken_at.0.to_string()), deploy.stack.clone());
                let all = DeploySnapshot {
                    id,
                    taken_at,
                    stack,
                    revision: deploy.revision,
                    ..DeploySnapshot::default()
                };
                let snapshots = deploy.volumes.iter().map(|volume| {
                    let node = volume.newest().unwrap().0;
                    (volume.spec.annotations.name.clone(), DeploySnapshot { node, ..all.clone() })
                });
                is_taken |= !deploy.volumes.is_empty();
                outdated.extend(stack_data::record(draft, &deploy, &snapshots.collect())?);
            }
            Ok(())
        })?;
        self.snapshots.extend(is_taken.then_some((taken_at, true)));
        self.snapshots.extend(outdated.into_iter().map(|(_, snapshot)| (snapshot.taken_at, false)));
        Ok(())
    }

    /// Begins `stack rollback --data`. Returns the time of the snapshots.
    pub(super) fn begin_data_rollback(&mut self) -> Result<Timestamp, String> {
        let view = self.view();
        let point = record_of(&view, STACK).and_then(|record| record.return_point.as_ref());
        let revision = point.map_or(0, |point| point.snapshots_before);
        let changes = self.rollback_request(true)?;
        let request =
            rollback::Request { stack: STACK.into(), revision, changes, replaced: "replaced".into() };
        self.command(|draft, ctx| rollback::begin(draft, &request, ctx))?;
        Ok(rollback::open(&self.view())[0].targets[0].snapshot.taken_at)
    }

    /// Restores the snapshots, unless tasks are still stopping.
    pub(super) fn finish_data_rollback(&mut self) -> bool {
        let view = self.view();
        let begun = &rollback::open(&view)[0];
        rollback::has_stopped(&view, begun, &rollback::stopping(&view, STACK))
            && self.command(|draft, _| rollback::finish(draft, begun, &BTreeMap::new())).is_ok()
    }
}
