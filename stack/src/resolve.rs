//! Selects services by profile, and moves old keys to their current place.

use std::collections::{BTreeMap, BTreeSet};

use crate::message::{Position, Report};
use crate::model::{
    Deploy, Limits, Project, Reservations, Resources, RestartCondition, RestartPolicy, Service,
};
use crate::node::quoted;
use crate::value::Context;

/// Removes services whose profiles are not chosen, and optional dependencies on services that do not exist. Returns the names
/// of the removed services. `may_be_empty`: no service has to be left.
pub(crate) fn profiles(
    project: &mut Project,
    chosen: &[String],
    may_be_empty: bool,
    report: &mut Report,
) -> BTreeSet<String> {
    let is_chosen = |service: &Service| {
        let all = service.profiles.is_empty() || chosen.iter().any(|name| name == "*");
        all || service.profiles.iter().any(|profile| chosen.contains(profile))
    };
    let all = std::mem::take(&mut project.services);
    let had_services = !all.is_empty();
    let (kept, left_out): (BTreeMap<_, _>, BTreeMap<_, _>) =
        all.into_iter().partition(|(_, service)| is_chosen(service));
    project.services = kept;
    if had_services && project.services.is_empty() && !may_be_empty {
        let names: Vec<&str> =
            left_out.values().flat_map(|service| &service.profiles).map(String::as_str).collect();
        let text = format!(
            "no service is left, because all have profiles: choose some with --profile ({})",
            names.join(", ")
        );
        report.error(project.at, text);
    }
    let names: Vec<String> = project.services.keys().cloned().collect();
    for (name, service) in &mut project.services {
        service.depends_on.0.retain(|other, dependency| {
            if names.contains(other) {
                return true;
            }
            let is_required = dependency.required.is_none_or(|required| required.0);
            if let Some(profiles) = left_out.get(other).map(|other| other.profiles.join(", "))
                && is_required
            {
                let text = format!(
                    "service {name}: depends_on: {other} is not part of the stack without its profile: add --profile {profiles}"
                );
                report.error(dependency.at, text);
                return false;
            }
            is_required
        });
    }
    left_out.into_keys().collect()
}

/// Moves settings that older versions of the format have in the service itself to `deploy`.
pub(crate) fn old_keys(project: &mut Project, context: &mut Context<'_>) {
    for (name, service) in &mut project.services {
        context.below("services", |context| context.below(name, |context| old_keys_of(service, context)));
    }
}

fn old_keys_of(service: &mut Service, context: &mut Context<'_>) {
    let at = service.at;
    let replicas = service.scale.take();
    let pids = service.pids_limit.take().filter(|pids| *pids > 0);
    let (cpus, memory, reserved) =
        (service.cpus.take(), service.mem_limit.take(), service.mem_reservation.take());
    // `restart: ${RESTART}` without a value means the default, as in Docker.
    let restart = service.restart.take().filter(|restart| !restart.is_empty());
    let restart = restart.and_then(|restart| restart_policy(&restart, at, context));
    if replicas.is_some() {
        let deploy = deploy_of(service);
        set(&mut deploy.replicas, replicas, "scale", "deploy.replicas", at, context);
    }
    if cpus.is_some() || memory.is_some() || pids.is_some() {
        let limits = resources_of(service).limits.get_or_insert_with(|| Limits { at, ..Limits::default() });
        set(&mut limits.cpus, cpus, "cpus", "deploy.resources.limits.cpus", at, context);
        set(&mut limits.memory, memory, "mem_limit", "deploy.resources.limits.memory", at, context);
        set(&mut limits.pids, pids, "pids_limit", "deploy.resources.limits.pids", at, context);
    }
    if reserved.is_some() {
        let fresh = || Reservations { at, ..Reservations::default() };
        let reservations = resources_of(service).reservations.get_or_insert_with(fresh);
        let new = "deploy.resources.reservations.memory";
        set(&mut reservations.memory, reserved, "mem_reservation", new, at, context);
    }
    if let Some(policy) = restart {
        let own = &mut deploy_of(service).restart_policy;
        match own {
            None => *own = Some(policy),
            Some(own) if own.condition.is_some_and(|condition| Some(condition) != policy.condition) => {
                context.warning(
                    own.at,
                    "`restart` has no effect with `deploy.restart_policy`, which conflicts with it: remove it",
                );
            }
            Some(_) => {}
        }
    }
}

fn deploy_of(service: &mut Service) -> &mut Deploy {
    let at = service.at;
    service.deploy.get_or_insert_with(|| Deploy { at, ..Deploy::default() })
}

fn resources_of(service: &mut Service) -> &mut Resources {
    let at = service.at;
    deploy_of(service).resources.get_or_insert_with(|| Resources { at, ..Resources::default() })
}

/// Sets the new key to the value of the old one. Both may exist if they have the same value.
fn set<T: PartialEq>(
    own: &mut Option<T>,
    old: Option<T>,
    old_key: &str,
    key: &str,
    at: Position,
    context: &mut Context<'_>,
) {
    let Some(old) = old else { return };
    match own {
        Some(own) if *own != old => {
            context.error(at, format!("`{old_key}` and `{key}` conflict: remove `{old_key}`"));
        }
        _ => *own = Some(old),
    }
}

/// Parses `no`, `always`, `unless-stopped` or `on-failure[:TIMES]`.
fn restart_policy(text: &str, at: Position, context: &mut Context<'_>) -> Option<RestartPolicy> {
    let (word, times) = text.split_once(':').unwrap_or((text, ""));
    let condition = match word {
        "no" | "false" | "none" => RestartCondition::None,
        "always" | "unless-stopped" => RestartCondition::Any,
        "on-failure" => RestartCondition::OnFailure,
        _ => {
            let text = format!(
                "restart: invalid policy {}: use no, always, unless-stopped or on-failure",
                quoted(text)
            );
            context.error(at, text);
            return None;
        }
    };
    let max_attempts = match (word, times) {
        (_, "") => None,
        ("on-failure", times) if times.parse::<u64>().is_ok() => times.parse().ok(),
        _ => {
            context.error(
                at,
                format!("restart: invalid retry count {}: use a value such as on-failure:3", quoted(text)),
            );
            None
        }
    };
    Some(RestartPolicy { at, condition: Some(condition), max_attempts, ..RestartPolicy::default() })
}
