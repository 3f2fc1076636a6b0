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
use swarm_stack::plan::Cluster;
use swarm_stack::plan::removed::{self, RESTORED_LABEL, Record, Removed};
use swarm_stack::{NAMESPACE_LABEL, REVISION_LABEL};
use swarm_types::data::{Content, DataKind, DataSpec};
use swarm_types::meta::{Annotations, Labels};

use super::change;

/// Returns the changes that restore what the last deploy removed, and the number of that deploy.
pub(super) fn to_restore(stack: &str, cluster: &Cluster) -> Option<(u64, Vec<Change>)> {
    let record = removed::find(stack, cluster)?;
    let revision = removed::to_restore(record)?;
    let request = ApplyRequest::decode(record.spec.content.0.as_ref()).ok()?;
    Some((revision, request.changes.into_iter().filter_map(|change| change.change).collect()))
}

/// Returns the names of the secrets and configs that the restored services need.
pub(super) fn data(stack: &str, cluster: &Cluster) -> BTreeSet<(DataKind, String)> {
    let (_, changes) = to_restore(stack, cluster).unwrap_or_default();
    let specs = changes.into_iter().filter_map(|change| match change {
        Change::CreateService(request) => request.spec,
        _ => None,
    });
    let name = |data: swarm_proto::v1::DataReference| match data.kind() {
        WireKind::Secret => (DataKind::Secret, data.name),
        WireKind::Config => (DataKind::Config, data.name),
    };
    let mut names = BTreeSet::new();
    for spec in specs {
        names.extend(spec.certificates.into_values().map(|secret| (DataKind::Secret, secret)));
        let container = spec.task.and_then(|task| task.container).unwrap_or_default();
        names.extend(container.data.into_iter().map(name));
    }
    names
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
    let labels = Labels::from([
        (NAMESPACE_LABEL.to_owned(), stack.to_owned()),
        (REVISION_LABEL.to_owned(), removed.revision.to_string()),
    ]);
    Ok(Some(match removed::find(stack, cluster) {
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
    }))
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
    let networks = removed.networks.iter();
    let networks =
        networks.map(|spec| Change::CreateNetwork(CreateNetworkRequest { spec: Some(spec.into()) }));
    let services = removed.services.iter();
    let services = services.map(|service| {
        Change::CreateService(CreateServiceRequest { spec: Some(change::with_names(service)) })
    });
    let changes = networks.chain(services).map(|change| ClusterChange { change: Some(change) });
    ApplyRequest { changes: changes.collect(), ..ApplyRequest::default() }
}
