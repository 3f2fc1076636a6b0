//! Creates the plan of a deploy from specs and the state of the cluster.

use std::collections::BTreeSet;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_proto::v1::stack_intent::Action;
use swarm_proto::v1::{
    ApplyRequest, DataKind as WireKind, StackIntent, UpdateDataRequest, cluster_change::Change,
};
use swarm_stack::StackSpec;
use swarm_stack::export::{self, NO_VERSION};
use swarm_stack::plan::{Cluster, Plan, Step, plan, refusals};
use swarm_types::data::DataKind;
use swarm_types::id::ServiceId;
use swarm_types::service::Service;

use super::images::{self, Resolve};
use super::{change, cluster};

/// A plan, with warnings about its images.
pub(super) struct Prepared {
    pub(super) plan: Plan,
    /// Services that need no change.
    pub(super) unchanged: Vec<Service>,
    /// Services that ran completely when the plan was made.
    pub(super) settled: BTreeSet<ServiceId>,
    pub(super) intent: StackIntent,
    pub(super) warnings: images::Warnings,
    /// Reasons why the plan cannot be applied.
    pub(super) refusals: Vec<String>,
}

impl Prepared {
    /// Returns the transaction; none if the deploy changes nothing.
    pub(super) fn request(&self) -> Option<ApplyRequest> {
        let request = change::request(self.plan.steps.iter().map(change::wire), Some(self.intent.clone()));
        self.plan.has_effect().then_some(request)
    }
}

pub(super) async fn prepare(
    stack: &StackSpec,
    resolve: Resolve,
    prune: bool,
    version: Option<&str>,
    client: &Client,
) -> Outcome<Prepared> {
    let (mut cluster, settled) = cluster::read_with_results(&stack.name, client).await?;
    cluster.is_limited = client.is_limited();
    version.map_or(Ok(()), |version| check_version(&stack.name, version, &cluster))?;
    let mut stack = stack.clone();
    cluster.changed_secrets = changed_secrets(&stack, &cluster, client).await?.into_iter().collect();
    let warnings = images::pin(&mut stack, &cluster, resolve, client).await;
    let plan_for = |cluster: &Cluster| {
        plan(&stack, cluster, prune).map_err(|missing| Failure::Refused(missing.join("\n")))
    };
    let mut plan = plan_for(&cluster)?;
    // A rollback may still need what the plan removes. The histories cost a call for each service, so they are read only now.
    let removes = |step: &Step| matches!(step, Step::RemoveData(..) | Step::RemoveNetwork(_));
    if plan.steps.iter().any(removes) {
        cluster::add_versions(&stack.name, &mut cluster, client).await?;
        plan = plan_for(&cluster)?;
    }
    let refusals = refusals(&stack, &cluster, &plan);
    let services = stack.services.iter().map(|service| service.spec.annotations.name.clone()).collect();
    let declared = Some((&plan.declared).into());
    let intent =
        StackIntent { services, declared, ..change::intent(&stack.name, Action::Deploy, plan.number) };
    let is_unchanged = |service: &Service| plan.unchanged.contains(&service.spec.annotations.name);
    let unchanged = cluster.services.into_iter().filter(is_unchanged).collect();
    Ok(Prepared { plan, unchanged, settled, intent, warnings, refusals })
}

/// Fails unless the stack has this version. The managers refuse the changes of services that change after this check, and the
/// deploy then starts again.
fn check_version(stack: &str, version: &str, cluster: &Cluster) -> Outcome {
    let why = match export::version(stack, cluster) {
        now if now == version => return Ok(()),
        _ if version == NO_VERSION => "already exists: choose another name, or edit its export",
        now if now == NO_VERSION => "has been removed since this file was exported",
        _ => "has changed since this file was exported: export it again, and repeat your edits",
    };
    Err(Failure::Refused(format!("nothing was deployed, because stack {stack} {why}")))
}

/// Returns the names of secrets whose content has changed. Only the managers can compare it, because they never return
/// the content.
pub(super) async fn changed_secrets(
    stack: &StackSpec,
    cluster: &Cluster,
    client: &Client,
) -> Outcome<Vec<String>> {
    let is_there = |name: &str| {
        let mut secrets = cluster.data.iter().filter(|data| data.kind == DataKind::Secret);
        secrets.any(|data| data.spec.annotations.name == name)
    };
    let secrets = stack
        .data
        .iter()
        .filter(|(kind, spec)| *kind == DataKind::Secret && is_there(&spec.annotations.name));
    let secrets: Vec<_> = secrets.map(|(_, spec)| spec).collect();
    if secrets.is_empty() {
        return Ok(Vec::new());
    }
    let updates = secrets.iter().map(|spec| {
        Change::UpdateData(UpdateDataRequest {
            kind: WireKind::Secret.into(),
            reference: spec.annotations.name.clone(),
            content: Some(spec.content.0.to_vec().into()),
            ..UpdateDataRequest::default()
        })
    });
    let answer = change::apply(client, updates.collect(), true).await?;
    let changed = secrets.iter().zip(answer.changes).filter(|(_, applied)| applied.changed);
    Ok(changed.map(|(spec, _)| spec.annotations.name.clone()).collect())
}
