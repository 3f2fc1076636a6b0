//! The config in which a stack stores what its last deploy removed.
//!
//! Its content is an encoded `ApplyRequest` that creates all of it again. Managers since 0.3.0 replace that content with their
//! own, which has the settings that a client does not know.

use std::collections::BTreeSet;

use prost::Message as _;
use swarm_proto::v1::{
    ApplyRequest, ClusterChange, CreateDataRequest, CreateNetworkRequest, CreateServiceRequest,
    DataKind as WireKind, RemoveDataRequest, UpdateDataRequest, cluster_change::Change,
};
use swarm_stack::plan::removed::{self, RESTORED_LABEL, Record, Removed};
use swarm_stack::plan::{Cluster, Needed};
use swarm_stack::{NAMESPACE_LABEL, REVISION_LABEL};
use swarm_types::data::{Content, DataKind, DataSpec};
use swarm_types::meta::{Annotations, Labels};

use super::change;

/// Returns the changes that restore what the last deploy removed, and the number of that deploy.
pub(super) fn to_restore(stack: &str, cluster: &Cluster) -> Option<(u64, Vec<Change>)> {
    let record = removed::find(stack, cluster)?;
    let revision = removed::to_restore(record)?;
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
pub(super) fn change(record: &Record, stack: &str, cluster: &Cluster) -> Result<Option<Change>, String> {
    let reference = removed::name(stack);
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
pub(super) fn undone(stack: &str, cluster: &Cluster, revision: u64) -> Change {
    put(stack, cluster, revision, request(&Removed::default()).encode_to_vec(), true)
}

fn put(stack: &str, cluster: &Cluster, revision: u64, content: Vec<u8>, is_restored: bool) -> Change {
    let (reference, kind) = (removed::name(stack), WireKind::Config.into());
    let mut labels = Labels::from([
        (NAMESPACE_LABEL.to_owned(), stack.to_owned()),
        (REVISION_LABEL.to_owned(), revision.to_string()),
    ]);
    labels.extend(is_restored.then(|| (RESTORED_LABEL.to_owned(), "true".to_owned())));
    match removed::find(stack, cluster) {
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
pub(super) fn restored(stack: &str) -> Change {
    Change::UpdateData(UpdateDataRequest {
        kind: WireKind::Config.into(),
        reference: removed::name(stack),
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
