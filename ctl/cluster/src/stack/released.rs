//! Stacks of which the managers have no record, and managers before 0.6.0, for which the client finishes a deploy.
//!
//! A config of such a stack has what its last deploy removed.
//! Its content is an encoded `ApplyRequest` that creates all of it again. Managers since 0.3.0 replace that content with their
//! own, which has the settings that a client does not know.

use std::collections::BTreeSet;

use prost::Message as _;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_proto::v1::{
    ApplyRequest, ClusterChange, CreateDataRequest, CreateNetworkRequest, CreateServiceRequest,
    DataKind as WireKind, RemoveDataRequest, UpdateDataRequest, cluster_change::Change,
};
use swarm_stack::plan::released::{self, RESTORED_LABEL, Record, Removed};
use swarm_stack::plan::{Cluster, Needed, Plan, Return, Step, last_deploy};
use swarm_stack::{NAMESPACE_LABEL, REVISION_LABEL};
use swarm_types::data::{Content, DataKind, DataSpec};
use swarm_types::meta::{Annotations, Labels};

use super::change;
use crate::progress::WaitFlags;

/// Share of the client in a deploy whose managers keep no record.
pub(super) struct Unrecorded {
    /// Stores what the plan removes, so that a rollback can restore it.
    config: Option<Change>,
    /// True if the removals follow the pre-deploy steps.
    pub(super) defers: bool,
}

impl Unrecorded {
    pub(super) fn new(record: &Record, stack: &str, plan: &mut Plan, cluster: &Cluster) -> Unrecorded {
        let config = change(record, stack, cluster).unwrap_or_else(|why| {
            plan.notes.push(why);
            None
        });
        Unrecorded { config, defers: released::defers_removals(plan, cluster) }
    }

    /// True if a step is not part of the first transaction.
    pub(super) fn is_later(&self, step: &Step) -> bool {
        matches!(step, Step::RemoveNetwork(_)) || self.defers && step.is_removal()
    }

    /// Returns the change that ends the first transaction. The config never lists a removal that has not happened.
    pub(super) fn last_change(&self) -> Option<Change> {
        self.config.clone().filter(|_| !self.defers)
    }

    /// Makes the removals that had to wait. Returns false if they remain, because the command has not waited.
    pub(super) async fn finish(&self, plan: &Plan, wait: &WaitFlags, client: &Client) -> Outcome<bool> {
        if !self.defers {
            return Ok(true);
        }
        if wait.detach {
            output::note(
                "Note: nothing is removed until the pre-deploy steps have succeeded: deploy with --prune again afterwards",
            );
            return Ok(false);
        }
        let steps: Vec<&Step> = plan.steps.iter().filter(|step| step.is_removal()).collect();
        let changes = steps.iter().map(|step| change::wire(step)).chain(self.config.clone()).collect();
        output::warnings(&change::apply(client, changes, false).await?.warnings);
        if !wait.quiet {
            steps.into_iter().for_each(change::print);
        }
        Ok(true)
    }
}

/// Changes with which a rollback ends.
#[derive(Default)]
pub(super) struct Restoration {
    pub(super) changes: Vec<Change>,
    /// Name of the service that each of them creates, if it does.
    pub(super) services: Vec<Option<String>>,
}

/// Returns the changes that restore the services which the deploys after `good` have removed. `way`: the other changes.
pub(super) fn restoration(stack: &str, cluster: &Cluster, good: u64, way: &[Return<'_>]) -> Restoration {
    let recorded = to_restore(stack, cluster).filter(|(revision, _)| *revision > good);
    let mut changes = recorded.map(|(_, changes)| changes).unwrap_or_default();
    let name = |change: &Change| {
        let Change::CreateService(create) = change else { return None };
        Some(create.spec.as_ref()?.annotations.as_ref()?.name.clone())
    };
    let services = changes.iter().map(name).collect();
    let only_removes = !way.is_empty() && way.iter().all(|step| matches!(step, Return::Remove(_)));
    changes.extend(match changes.is_empty() {
        true => only_removes.then(|| undone(stack, cluster, last_deploy(stack, cluster))),
        false => Some(restored(stack)),
    });
    Restoration { changes, services }
}

/// Returns the changes that restore what the last deploy removed, and the number of that deploy.
pub(super) fn to_restore(stack: &str, cluster: &Cluster) -> Option<(u64, Vec<Change>)> {
    let record = released::find(stack, cluster)?;
    let revision = released::to_restore(record)?;
    let request = ApplyRequest::decode(record.spec.content.0.as_ref()).ok()?;
    // Earlier releases record the networks, but leave them if the deploy fails.
    let is_done = |change: &Change| {
        let Change::CreateNetwork(CreateNetworkRequest { spec: Some(spec) }) = change else { return false };
        let name = spec.annotations.as_ref().map(|annotations| &annotations.name);
        cluster.networks.iter().any(|network| name == Some(&network.spec.annotations.name))
    };
    let changes = request.changes.into_iter().filter_map(|change| change.change);
    Some((revision, changes.filter(|change| !is_done(change)).collect()))
}

/// Returns the secrets, configs and networks that the restored services need.
pub(super) fn needs(stack: &str, cluster: &Cluster) -> BTreeSet<Needed> {
    let (_, changes) = to_restore(stack, cluster).unwrap_or_default();
    let specs = changes.into_iter().filter_map(|change| match change {
        Change::CreateService(request) => request.spec,
        _ => None,
    });
    let name = |data: swarm_proto::v1::DataReference| match data.kind() {
        WireKind::Secret => Needed::Data(DataKind::Secret, data.name),
        WireKind::Config => Needed::Data(DataKind::Config, data.name),
    };
    let mut needed = BTreeSet::new();
    for spec in specs {
        needed.extend(spec.certificates.into_values().map(|secret| Needed::Data(DataKind::Secret, secret)));
        let task = spec.task.unwrap_or_default();
        needed.extend(task.networks.into_iter().map(|attachment| Needed::Network(attachment.network_id)));
        needed.extend(task.container.unwrap_or_default().data.into_iter().map(name));
    }
    needed
}

/// Returns the change of this config in a deploy, or `None` if it stays unchanged.
fn change(record: &Record, stack: &str, cluster: &Cluster) -> Result<Option<Change>, String> {
    let reference = released::name(stack);
    let kind = WireKind::Config.into();
    let removed = match record {
        Record::Unchanged => return Ok(None),
        Record::Removed => return Ok(Some(Change::RemoveData(RemoveDataRequest { kind, reference }))),
        Record::Written(removed) => removed,
    };
    let content = request(removed).encode_to_vec();
    if content.len() > DataKind::Config.max_bytes() {
        return Err(
            "the removed objects are too large to record: `stack rollback` will not restore them".into()
        );
    }
    Ok(Some(put(stack, cluster, removed.revision, content, false)))
}

/// Records that a deploy is undone. If it has only added services, nothing else shows that after their removal.
fn undone(stack: &str, cluster: &Cluster, revision: u64) -> Change {
    put(stack, cluster, revision, request(&Removed::default()).encode_to_vec(), true)
}

fn put(stack: &str, cluster: &Cluster, revision: u64, content: Vec<u8>, is_restored: bool) -> Change {
    let (reference, kind) = (released::name(stack), WireKind::Config.into());
    let mut labels = Labels::from([
        (NAMESPACE_LABEL.to_owned(), stack.to_owned()),
        (REVISION_LABEL.to_owned(), revision.to_string()),
    ]);
    labels.extend(is_restored.then(|| (RESTORED_LABEL.to_owned(), "true".to_owned())));
    match released::find(stack, cluster) {
        Some(_) => Change::UpdateData(UpdateDataRequest {
            kind,
            reference,
            content: Some(content.into()),
            put_labels: labels,
            remove_labels: vec![RESTORED_LABEL.to_owned()],
        }),
        None => {
            let annotations = Annotations { name: reference, labels };
            let spec = DataSpec { annotations, content: Content::from(content), is_template: false };
            Change::CreateData(CreateDataRequest { kind, spec: Some((&spec).into()) })
        }
    }
}

/// Marks the removed objects as restored.
fn restored(stack: &str) -> Change {
    Change::UpdateData(UpdateDataRequest {
        kind: WireKind::Config.into(),
        reference: released::name(stack),
        content: None,
        put_labels: Labels::from([(RESTORED_LABEL.to_owned(), "true".to_owned())]),
        remove_labels: Vec::new(),
    })
}

fn request(removed: &Removed) -> ApplyRequest {
    let services = removed.services.iter();
    let services = services.map(|service| {
        Change::CreateService(CreateServiceRequest { spec: Some(change::with_names(service)) })
    });
    let changes = services.map(|change| ClusterChange { change: Some(change) });
    ApplyRequest { changes: changes.collect(), ..ApplyRequest::default() }
}
