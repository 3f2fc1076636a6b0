//! Fields of a service that may have passwords, or that are long and mostly stay.
//!
//! Reads:   the given spec or service.
//! Writes:  nothing.
//! Never:   leaves a variable, a command, a label, an option or a domain in the spec.
//! Start:   [`split`].

use std::mem::take;
use std::sync::Arc;

use swarm_types::container::MountKind;
use swarm_types::domain::Domain;
use swarm_types::domain::rule::Rules;
use swarm_types::service::{Service, ServiceSpec, UpdateState};

use super::field::Fields;

/// Returns these fields by their keys in stack files, and the spec without them.
pub(super) fn split(spec: &ServiceSpec) -> (Fields, ServiceSpec) {
    let mut rest = ServiceSpec { sent: String::new(), ..spec.clone() };
    let mut fields = Fields::default();
    fields.pairs("deploy.labels", &take(&mut rest.annotations.labels));
    for one in take(&mut rest.domains).into_iter().filter(|one| !one.is_from_label) {
        domain(&mut fields, one);
    }
    if let Some(step) = rest.pre_deploy.take() {
        fields.hide("x-pre_deploy.command", step.command.join("\0"));
        fields.hide("x-pre_deploy.on_rollback", step.on_rollback.join("\0"));
        fields.show("x-pre_deploy.timeout", swarm_types::text::duration::format(step.timeout));
    }
    let container = &mut Arc::make_mut(&mut rest.task).container;
    for variable in take(&mut container.env) {
        let name = variable.split('=').next().unwrap_or_default();
        fields.hide(format!("environment.{name}"), variable);
    }
    fields.hide("entrypoint", take(&mut container.entrypoint).join("\0"));
    fields.hide("command", take(&mut container.args).join("\0"));
    fields.hide("healthcheck.test", take(&mut container.health.test).to_words().join("\0"));
    fields.pairs("labels", &take(&mut container.labels));
    fields.pairs("logging.options", &take(&mut container.log.options));
    for mount in &mut container.mounts {
        if let MountKind::Volume(volume) = &mut mount.kind {
            fields.pairs(&format!("volumes.{}.driver_opts", mount.target), &take(&mut volume.options));
            fields.pairs(&format!("volumes.{}.labels", mount.target), &take(&mut volume.labels));
        }
    }
    (fields, rest)
}

/// Returns the states of an update and a release that a command can change with the same spec.
pub(super) fn progress(service: &Service) -> Fields {
    let mut fields = Fields::default();
    let state = service.update_state();
    if let Some(paused @ (UpdateState::Paused | UpdateState::RollbackPaused)) = state {
        fields.show("update", paused.as_str());
    }
    if let Some(pending) = service.pending() {
        fields.show("release", pending.run.state.as_str());
    }
    fields
}

fn domain(fields: &mut Fields, mut domain: Domain) {
    let key = format!("x-domains.{}{}", domain.name, domain.path);
    let (rules, none) = (&mut domain.rules, Rules::default);
    let hidden = [
        ("user", Rules { users: take(&mut rules.users), ..none() }),
        ("request-header", Rules { request_headers: take(&mut rules.request_headers), ..none() }),
        ("response-header", Rules { response_headers: take(&mut rules.response_headers), ..none() }),
        ("forward-auth", Rules { login: rules.login.take(), ..none() }),
    ];
    for (option, value) in hidden {
        fields.hide(format!("{key}.{option}"), value);
    }
    fields.show(key, domain.with_rules());
}
