//! JSON of services and tasks for Docker's API, where it differs from that of `swarmctl … inspect`.

use serde_json::{Value, json};
use swarm_types::network::Network;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::Task;

use crate::{inspect, sent};

/// Returns a service. `with_defaults`: also the settings that its client has left out.
pub fn service(service: &Service, networks: &[Network], with_defaults: bool) -> Value {
    let mut out = inspect::service(service, networks);
    as_sent(&mut out["Spec"], &service.spec, with_defaults);
    // Tools compare the two specs to learn whether their update has changed anything.
    if service.repeats_itself() {
        out["PreviousSpec"] = inspect::spec(&service.spec);
        as_sent(&mut out["PreviousSpec"], &service.spec, false);
    } else if let Some(previous) = service.previous_spec() {
        as_sent(&mut out["PreviousSpec"], previous, false);
    }
    if service.spec.mode.is_job() {
        let begun = service.meta.updated_at.to_string();
        out["JobStatus"] = json!({"JobIteration": {"Index": service.spec_version}, "LastExecution": begun});
    }
    out
}

fn as_sent(shown: &mut Value, spec: &ServiceSpec, with_defaults: bool) {
    if !with_defaults {
        sent::omit(shown, &spec.sent);
        // Managers add `Follow`, and keep it through updates without it. Terraform would plan to remove the options.
        let mounts =
            shown.pointer_mut("/TaskTemplate/ContainerSpec/Mounts").filter(|_| !spec.sent.is_empty());
        for mount in
            mounts.and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_object_mut)
        {
            let is_added = |options: &Value| *options == json!({"Follow": "require"});
            mount.retain(|name, value| name != "VolumeOptions" || !is_added(value));
        }
        if let Some(fields) = shown.as_object_mut().filter(|_| spec.rollback.is_none()) {
            fields.shift_remove("RollbackConfig");
        }
    }
    template(&mut shown["TaskTemplate"]);
}

/// Clients compare these fields with what they have sent.
fn template(shown: &mut Value) {
    shown["ContainerSpec"]["Isolation"] = "default".into();
    if let Some(placement) = shown.get_mut("Placement").and_then(Value::as_object_mut) {
        placement.retain(|_, value| *value != 0 && value.as_array().is_none_or(|list| !list.is_empty()));
    }
}

/// True if the client of a service has turned `Init` off, which is the default.
pub(crate) fn has_init_off(spec: &ServiceSpec) -> bool {
    let mut shown = json!({});
    sent::restore(&mut shown, &spec.sent);
    !spec.task.container.init && shown.pointer(sent::INIT) == Some(&Value::Bool(false))
}

/// Returns a task. A job's task includes the number of the job's run, and slots of jobs begin with 0: Docker's client waits
/// for exactly these.
pub fn task(task: &Task, networks: &[Network]) -> Value {
    let mut value = inspect::task(task, &[], networks);
    template(&mut value["Spec"]);
    value["Volumes"] = Value::Null;
    if value["Status"]["PortStatus"].is_null() {
        value["Status"]["PortStatus"] = json!({});
    }
    if task.spec.job {
        value["JobIteration"] = json!({"Index": task.spec_version});
        if let Some(task) = value.as_object_mut() {
            // Docker omits the number 0.
            match task.get("Slot").and_then(Value::as_u64) {
                Some(slot) if slot > 1 => task.insert("Slot".into(), (slot - 1).into()),
                _ => task.remove("Slot"),
            };
        }
    }
    // Docker's ingress network has no IPv6. With both addresses, Prometheus would scrape each task twice.
    for place in value.get_mut("NetworksAttachments").and_then(Value::as_array_mut).into_iter().flatten() {
        let is_ingress = place["Network"]["Spec"]["Ingress"] == true;
        let addrs = place["Addresses"].as_array_mut().filter(|_| is_ingress);
        let is_ipv4 = |addr: &Value| addr.as_str().is_some_and(|addr| !addr.contains(':'));
        if let Some(addrs) = addrs.filter(|addrs| addrs.iter().any(is_ipv4)) {
            addrs.retain(is_ipv4);
        }
    }
    value
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::task::TaskSpec;

    use super::*;

    #[test]
    fn slots_of_jobs_begin_with_0() {
        let shown = |job, slot| {
            let spec = Arc::new(TaskSpec { job, ..TaskSpec::default() });
            task(&Task { spec, slot, ..Task::default() }, &[])["Slot"].as_u64()
        };
        assert_eq!([shown(true, 1), shown(true, 2), shown(false, 1)], [None, Some(1), Some(1)]);
    }
}
