//! Converts the steps of a plan to calls of the managers' API, and to text for users.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_base::output::difference::{self, Values};
use swarm_proto::v1::{
    ApplyRequest, ApplyResponse, ClusterChange, CreateDataRequest, CreateNetworkRequest,
    CreateServiceRequest, CreateVolumeRequest, DataKind as WireKind, RemoveDataRequest, RemoveNetworkRequest,
    RemoveServiceRequest, ServiceSpec, StackIntent, UpdateDataRequest, UpdateServiceRequest,
    cluster_change::Change, stack_intent::Action,
};
use swarm_stack::StackService;
use swarm_stack::plan::{Difference, Step};

/// Applies all changes, or none if one fails. `dry_run`: only checks whether they can be applied.
pub async fn apply(client: &Client, changes: Vec<Change>, dry_run: bool) -> Outcome<ApplyResponse> {
    submit(client, ApplyRequest { dry_run, ..request(changes, None) }).await
}

pub(super) async fn submit(client: &Client, request: ApplyRequest) -> Outcome<ApplyResponse> {
    Ok(client.control().apply(request).await?.into_inner())
}

pub(super) fn request(
    changes: impl IntoIterator<Item = Change>,
    intent: Option<StackIntent>,
) -> ApplyRequest {
    let changes = changes.into_iter().map(|change| ClusterChange { change: Some(change) }).collect();
    ApplyRequest { changes, intent, ..ApplyRequest::default() }
}

/// Sets `start_empty` in all updates of a request.
pub(super) fn starting_empty(mut request: ApplyRequest, is_allowed: bool) -> ApplyRequest {
    for change in request.changes.iter_mut().filter_map(|one| one.change.as_mut()) {
        if let Change::UpdateService(update) = change {
            update.start_empty = is_allowed;
        }
    }
    request
}

pub(super) fn intent(stack: &str, action: Action, number: u64) -> StackIntent {
    StackIntent { stack: stack.to_owned(), action: action.into(), number, ..StackIntent::default() }
}

pub(super) fn wire(step: &Step) -> Change {
    match step {
        Step::CreateNetwork(spec) => Change::CreateNetwork(CreateNetworkRequest { spec: Some(spec.into()) }),
        // For a volume that exists, this changes how it is saved, and turns snapshots and the standby copy on.
        Step::CreateVolume(spec) | Step::UpdateVolume(spec, _) => {
            Change::CreateVolume(CreateVolumeRequest { spec: Some(spec.into()) })
        }
        Step::CreateData(kind, spec) => Change::CreateData(CreateDataRequest {
            kind: WireKind::from(*kind).into(),
            spec: Some(spec.into()),
        }),
        Step::UpdateData { kind, spec, remove_labels, differences: _ } => {
            Change::UpdateData(UpdateDataRequest {
                kind: WireKind::from(*kind).into(),
                reference: spec.annotations.name.clone(),
                content: Some(spec.content.0.to_vec().into()),
                put_labels: spec.annotations.labels.clone(),
                remove_labels: remove_labels.clone(),
            })
        }
        Step::CreateService(service) => {
            Change::CreateService(CreateServiceRequest { spec: Some(with_names(service)) })
        }
        Step::UpdateService { old, new, differences: _ } | Step::RetryService { old, new } => {
            Change::UpdateService(UpdateServiceRequest {
                service_id: old.id.to_string(),
                version: old.meta.version,
                spec: Some(with_names(new)),
                rollback: false,
                rollback_to: 0,
                rollback_to_good: false,
                start_empty: false,
            })
        }
        Step::RemoveService(service) => {
            Change::RemoveService(RemoveServiceRequest { reference: service.id.to_string() })
        }
        Step::RemoveData(kind, name) => Change::RemoveData(RemoveDataRequest {
            kind: WireKind::from(*kind).into(),
            reference: name.clone(),
        }),
        Step::RemoveNetwork(name) => Change::RemoveNetwork(RemoveNetworkRequest { reference: name.clone() }),
    }
}

/// Returns the spec with names instead of ids of networks, because the stack's networks may not exist yet. The managers
/// resolve the names.
pub(super) fn with_names(service: &StackService) -> ServiceSpec {
    let mut spec = ServiceSpec::from(&service.spec);
    let attachments = spec.task.iter_mut().flat_map(|task| &mut task.networks);
    attachments.zip(&service.networks).for_each(|(attachment, name)| attachment.network_id.clone_from(name));
    spec
}

/// Prints that a step is being made.
pub(super) fn print(step: &Step) {
    let (verb, what) = words(step);
    output::line(&format!("{verb} {what}"));
}

/// Returns the verb and the object of a step, such as `Creating` and `network back`.
fn words(step: &Step) -> (&'static str, String) {
    match step {
        Step::CreateNetwork(spec) => ("Creating", format!("network {}", spec.annotations.name)),
        Step::CreateVolume(spec) => ("Creating", format!("volume {}", spec.annotations.name)),
        Step::UpdateVolume(spec, _) => ("Updating", format!("volume {}", spec.annotations.name)),
        Step::CreateData(kind, spec) => ("Creating", format!("{} {}", kind.as_str(), spec.annotations.name)),
        Step::UpdateData { kind, spec, .. } => {
            ("Updating", format!("{} {}", kind.as_str(), spec.annotations.name))
        }
        Step::CreateService(service) => ("Creating", format!("service {}", service.spec.annotations.name)),
        Step::UpdateService { old, .. } => ("Updating", format!("service {}", old.spec.annotations.name)),
        Step::RetryService { old, .. } => ("Retrying", format!("service {}", old.spec.annotations.name)),
        Step::RemoveService(service) => ("Removing", format!("service {}", service.spec.annotations.name)),
        Step::RemoveData(kind, name) => ("Removing", format!("{} {name}", kind.as_str())),
        Step::RemoveNetwork(name) => ("Removing", format!("network {name}")),
    }
}

/// Returns a step with all differences, one per line.
pub(super) fn in_detail(step: &Step, values: Values) -> String {
    let (sign, object, differences) = parts(step);
    format!("{sign} {object}\n{}", difference::lines(differences, values))
}

/// Sends a step to the web interface, if that runs the command. Its editor shows the values of variables anyway.
pub(super) fn send(step: &Step) {
    let (sign, object, differences) = parts(step);
    difference::send(sign, &object, differences);
}

fn parts(step: &Step) -> (char, String, &[Difference]) {
    let object = words(step).1;
    match step {
        Step::UpdateData { differences, .. }
        | Step::UpdateService { differences, .. }
        | Step::UpdateVolume(_, differences) => ('~', object, differences),
        Step::CreateNetwork(_) | Step::CreateVolume(_) | Step::CreateData(..) | Step::CreateService(_) => {
            ('+', object, &[])
        }
        Step::RetryService { old, .. } => {
            let what = if old.is_paused() {
                "resume its paused update"
            } else if old.is_held() {
                "continue its release when its dependencies are ready"
            } else {
                "run it again, because it has failed"
            };
            ('~', format!("{object}: {what}"), &[])
        }
        Step::RemoveService(_) | Step::RemoveData(..) | Step::RemoveNetwork(_) => ('-', object, &[]),
    }
}
