//! Clients before 0.6.0, which know no records of stacks.
//!
//! They keep the removals of a deploy in the config `STACK.removed` (`config.rs`). Once a stack has a record, the managers
//! derive that config from it, and take each request of such a client for the deploy or rollback that it is.

mod config;

use prost::Message;
use swarm_manager_core::stack::control::{Action, Intent};
use swarm_manager_core::stack::{keeps_deploys, last_deploy, last_shown_by_services, record_of};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::data::{Content, DataKind, DataObject, DataSpec};
use swarm_types::meta::{Annotations, Labels, REVISION_LABEL, STACK_LABEL, revision};
use swarm_types::stack::released::{RESTORED_LABEL, removal_record};
use swarm_types::stack::{DeployState, RemovedService, Stack};
use v1::cluster_change::Change;

/// Returns the intent of a request, also if it has `named` none. Takes the change of a config out of it if a record replaces that.
pub(super) fn translate(
    view: &View,
    request: &mut v1::ApplyRequest,
    named: Option<Intent>,
) -> Option<Intent> {
    let intent = named.or_else(|| infer(view, request).filter(|_| may_record(view)));
    let deployed = intent.as_ref().filter(|intent| intent.action == Action::Deploy);
    let is_recorded =
        |stack: &str| record_of(view, stack).is_some() || deployed.is_some_and(|one| one.stack == stack);
    request
        .changes
        .retain(|one| !one.change.as_ref().and_then(config_change).is_some_and(|one| is_recorded(one.stack)));
    config::complete(view, request);
    let rolled_back =
        intent.as_ref().filter(|intent| intent.is_inferred && intent.action == Action::RollBack);
    if let Some(stack) = rolled_back.and_then(|intent| record_of(view, &intent.stack)) {
        config::restore(creations(stack.removed_services()), request);
    }
    intent
}

/// False until a newer client has deployed to an upgraded cluster. The first record raises its feature level permanently, and most
/// of these clients would not show the warning.
fn may_record(view: &View) -> bool {
    let is_new =
        view.cluster().is_some_and(|cluster| cluster.version >= swarm_types::version::Version::FIRST);
    keeps_deploys(view) && (is_new || view.stacks().next().is_some())
}

/// A change of the config of a stack.
struct ConfigChange<'a> {
    stack: &'a str,
    /// Labels that it sets.
    labels: Option<&'a Labels>,
}

fn config_change(change: &Change) -> Option<ConfigChange<'_>> {
    let (kind, name, labels) = match change {
        Change::CreateData(create) => {
            let annotations = create.spec.as_ref()?.annotations.as_ref()?;
            (create.kind(), &annotations.name, Some(&annotations.labels))
        }
        Change::UpdateData(update) => (update.kind(), &update.reference, Some(&update.put_labels)),
        Change::RemoveData(remove) => (remove.kind(), &remove.reference, None),
        _ => return None,
    };
    let stack = name.strip_suffix(&removal_record("")).filter(|_| kind == v1::DataKind::Config)?;
    Some(ConfigChange { stack, labels })
}

fn infer(view: &View, request: &v1::ApplyRequest) -> Option<Intent> {
    let changes = || request.changes.iter().filter_map(|one| one.change.as_ref());
    let intent = |stack: &str, action, number| Intent {
        stack: stack.to_owned(),
        action,
        number,
        is_inferred: true,
        ..Intent::default()
    };
    if let Some(stack) = changes().find_map(|change| rolled_back_stack(view, change)) {
        return Some(intent(stack, Action::RollBack, record_of(view, stack)?.last_number()));
    }
    let labels = changes().filter_map(|change| match change {
        Change::CreateService(v1::CreateServiceRequest { spec })
        | Change::UpdateService(v1::UpdateServiceRequest { spec, .. }) => {
            Some(&spec.as_ref()?.annotations.as_ref()?.labels)
        }
        _ => config_change(change)?.labels,
    });
    let newest = labels.max_by_key(|labels| revision(labels))?;
    let (stack, number) = (newest.get(STACK_LABEL)?, revision(newest));
    let last = last_deploy(view, stack);
    let is_deploy = number > last || number == last && record_of(view, stack).is_some();
    is_deploy.then(|| intent(stack, Action::Deploy, number))
}

fn rolled_back_stack<'a>(view: &'a View, change: &'a Change) -> Option<&'a str> {
    if let Change::UpdateService(update) = change {
        let service = view.service(&update.service_id.as_str().into()).filter(|_| update.rollback)?;
        return service.spec.annotations.labels.get(STACK_LABEL).map(String::as_str);
    }
    let config = config_change(change)?;
    config.labels?.contains_key(RESTORED_LABEL).then_some(config.stack)
}

/// Returns the content of a config with these services.
fn creations<'a>(services: impl IntoIterator<Item = &'a RemovedService>) -> v1::ApplyRequest {
    let mut request = v1::ApplyRequest::default();
    for service in services {
        let v1::RemovedService { mut spec, networks, stack_scoped, login_routes, deploy: _ } = service.into();
        let attachments = spec.iter_mut().flat_map(|spec| &mut spec.task).flat_map(|task| &mut task.networks);
        attachments.zip(networks).for_each(|(attachment, name)| attachment.network_id = name);
        request.changes.push(v1::ClusterChange {
            change: Some(Change::CreateService(v1::CreateServiceRequest { spec })),
        });
        request.safeguards.insert(
            service.spec.annotations.name.clone(),
            v1::ServiceSafeguards { stack_scoped, login_routes },
        );
    }
    request
}

/// Returns the config that such a client would have written for a stack; none if it would need none.
pub(super) fn derived_config(view: &View, stack: &Stack) -> Option<DataObject> {
    let (name, last) = (removal_record(&stack.name), record_of(view, &stack.name)?.deploys.last()?);
    // The client restores the removals of one deploy. Without any, it only needs the last number.
    let pruned_by = stack.removed_services().iter().map(|one| one.deploy).max();
    let number =
        pruned_by.or((last.number > last_shown_by_services(view, &stack.name)).then_some(last.number))?;
    let content =
        creations(stack.removed_services().iter().filter(|one| one.deploy == number)).encode_to_vec();
    let mut labels =
        Labels::from([(STACK_LABEL.into(), stack.name.clone()), (REVISION_LABEL.into(), number.to_string())]);
    if pruned_by.is_none() && last.state == DeployState::Undone {
        labels.insert(RESTORED_LABEL.into(), "true".into());
    }
    let is_stored = view.data_by_name(DataKind::Config, &name).is_some();
    let spec = DataSpec {
        annotations: Annotations { name, labels },
        content: Content::from(content),
        is_template: false,
    };
    let id = stack.id.as_str().into();
    (!is_stored).then(|| DataObject {
        id,
        meta: stack.meta,
        kind: DataKind::Config,
        spec,
        revision: 1,
        ..DataObject::default()
    })
}

/// Returns the services that the config of a stack without a record can restore.
pub(super) fn inherited(view: &View, stack: &str) -> Vec<RemovedService> {
    let stored = view.data_by_name(DataKind::Config, &removal_record(stack)).map(|config| &config.spec);
    let Some(config) = stored.filter(|config| !config.annotations.labels.contains_key(RESTORED_LABEL)) else {
        return Vec::new();
    };
    let v1::ApplyRequest { changes, mut safeguards, .. } =
        v1::ApplyRequest::decode(&config.content.0[..]).unwrap_or_default();
    let removed = |change: v1::ClusterChange| {
        let Change::CreateService(create) = change.change? else { return None };
        let named = super::apply::service(create.spec).ok()?;
        let sent = safeguards.remove(&named.spec.annotations.name).unwrap_or_default();
        let is_own = named.spec.annotations.labels.get(STACK_LABEL).is_some_and(|own| own == stack);
        is_own.then(|| RemovedService {
            deploy: revision(&config.annotations.labels),
            spec: named.spec,
            networks: named.networks,
            is_stack_scoped: sent.stack_scoped,
            login_routes: sent.login_routes.into_iter().map(|(url, route)| (url, route.into())).collect(),
        })
    };
    changes.into_iter().filter_map(removed).collect()
}
