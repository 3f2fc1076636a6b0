//! Finds services that lack replicas or whose update is paused, if the managers are of 0.4.0 or earlier and have no verdicts.

use futures::{StreamExt, stream};
use swarm_ctl_base::client::Client;
use swarm_proto::v1::{GetServiceRequest, ListServicesRequest, ServiceEntry};
use swarm_types::alert::{AlertKind, Alerts};
use swarm_types::service::rollout::{Cause, Rollout};
use swarm_types::service::{Service, UpdateState};

use super::finding::{Finding, Verdict};

/// Most services that are read at the same time.
const AT_ONCE: usize = 8;

/// Returns the services that may have a finding, with the state of their rollouts. Other checks report a missing leader.
pub(super) async fn troubled(client: &Client) -> Vec<ServiceEntry> {
    let listed = client.control().list_services(ListServicesRequest {}).await;
    let entries = listed.map(|answer| answer.into_inner().services).unwrap_or_default();
    let ids = entries.into_iter().filter_map(|entry| {
        let is_lacking = entry.running_tasks < entry.desired_tasks;
        let service = Service::try_from(entry.service?).ok()?;
        let state = service.update_status.map(|status| status.state);
        let is_paused = matches!(state, Some(UpdateState::Paused | UpdateState::RollbackPaused));
        (is_paused || is_lacking && !service.spec.mode.is_job()).then(|| service.id.to_string())
    });
    let read = |reference| async move {
        client.control().get_service(GetServiceRequest { reference }).await.ok()?.into_inner().entry
    };
    let read: Vec<Option<ServiceEntry>> = stream::iter(ids).map(read).buffered(AT_ONCE).collect().await;
    read.into_iter().flatten().collect()
}

/// Returns a finding for each service whose rollout has failed, unless an alert reports it. Tasks that may still start are none.
pub(super) fn findings(entries: Vec<ServiceEntry>, alerts: Option<&Alerts>) -> Vec<Finding> {
    let has_alert = |name: &str| {
        let kinds = [AlertKind::TasksMissing, AlertKind::WaitsForData, AlertKind::UpdateFailed];
        let mut all = alerts.iter().flat_map(|alerts| &alerts.all);
        all.any(|(key, alert)| alert.name == name && kinds.contains(&key.kind))
    };
    let finding = |entry: ServiceEntry| {
        let (running, desired) = (entry.running_tasks, entry.desired_tasks);
        let Rollout::Failed(failure) = Rollout::try_from(entry.rollout?).ok()? else { return None };
        let name = Service::try_from(entry.service?).ok()?.spec.annotations.name;
        ((running < desired || failure.cause == Cause::Paused) && !has_alert(&name)).then(|| Finding {
            check: "services",
            result: Verdict::Wrong,
            node: String::new(),
            found: format!("{name}: {running} of {desired} tasks running: {}", failure.message),
            remedy: format!("swarmctl why {name} shows the reasons"),
        })
    };
    entries.into_iter().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use swarm_types::alert::{Alert, AlertKey};
    use swarm_types::service::rollout::RolloutFailure;
    use swarm_types::testing;

    use super::*;

    fn found(running_tasks: u64, cause: Option<Cause>, alerts: Option<&Alerts>) -> String {
        let failure =
            |cause| RolloutFailure { cause, task: "t".into(), attempts: 1, message: "reason".into() };
        let rollout = cause.map(failure).map_or(Rollout::InProgress, Rollout::Failed);
        let service = Service { id: "s".into(), spec: testing::service("web").build(), ..Service::default() };
        let (service, rollout) = (Some((&service).into()), Some((&rollout).into()));
        let entry =
            ServiceEntry { service, rollout, running_tasks, desired_tasks: 2, ..ServiceEntry::default() };
        findings(vec![entry], alerts).into_iter().map(|finding| finding.found).collect()
    }

    #[test]
    fn missing_replicas_and_paused_updates_are_reported_once() {
        assert_eq!(found(1, Some(Cause::NoNode), None), "web: 1 of 2 tasks running: reason");
        assert_eq!(found(2, Some(Cause::Paused), None), "web: 2 of 2 tasks running: reason");
        assert_eq!(found(0, None, None), "", "the rollout is in progress");
        assert_eq!(found(2, Some(Cause::RolledBack), None), "");
        let mut alerts = Alerts::default();
        let key = AlertKey { kind: AlertKind::TasksMissing, subject: "s".into() };
        alerts.all.insert(key, Alert { name: "web".into(), ..Alert::default() });
        assert_eq!(found(1, Some(Cause::NoNode), Some(&alerts)), "");
    }
}
