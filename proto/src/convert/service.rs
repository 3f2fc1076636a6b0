//! Services and their specs.

use std::sync::Arc;

use swarm_types::cluster::version::Version;
use swarm_types::domain::Domain;
use swarm_types::domain::rule::Rules;
use swarm_types::job::run::Runs;
use swarm_types::job::schedule::JobSchedule;
use swarm_types::network::endpoint::{Endpoint, EndpointSpec};
use swarm_types::service::pre_deploy::PreDeploy;
use swarm_types::service::{
    Dependency, DependencyCondition, LoginRoute, Mode, Service, ServiceSpec, UpdateState, UpdateStatus,
};
use swarm_types::task::policy::UpdatePolicy;
use swarm_types::time::Timestamp;

use super::{Malformed, id, nested, required};
use crate::v1;
use v1::{service_spec::Mode as WireMode, update_status::State as WireState};

impl From<&ServiceSpec> for v1::ServiceSpec {
    fn from(s: &ServiceSpec) -> Self {
        v1::ServiceSpec {
            annotations: Some((&s.annotations).into()),
            task: Some(s.task.as_ref().into()),
            mode: Some(match s.mode {
                Mode::Replicated { replicas } => WireMode::Replicated(v1::ReplicatedMode { replicas }),
                Mode::Global => WireMode::Global(v1::GlobalMode {}),
                Mode::ReplicatedJob { completions, concurrent } => {
                    WireMode::ReplicatedJob(v1::ReplicatedJob { completions, concurrent })
                }
                Mode::GlobalJob => WireMode::GlobalJob(v1::GlobalJob {}),
            }),
            schedule: s.schedule.as_deref().map(Into::into),
            knows_schedule: true,
            update: Some((&s.update).into()),
            pre_deploy: s.pre_deploy.as_deref().map(Into::into),
            knows_pre_deploy: true,
            endpoint: Some((&s.endpoint).into()),
            rollback: s.rollback.as_ref().map(Into::into),
            depends_on: s.depends_on.iter().map(Into::into).collect(),
            sent: s.sent.clone(),
            domains: s.domains.iter().map(Into::into).collect(),
            certificates: s.certificates.clone(),
            knows_domains: true,
            knows_node_bridge: true,
            sender_level: Version::CURRENT.0,
            knows_level_5: true,
        }
    }
}

impl TryFrom<v1::ServiceSpec> for ServiceSpec {
    type Error = Malformed;
    fn try_from(s: v1::ServiceSpec) -> Result<Self, Malformed> {
        Ok(ServiceSpec {
            annotations: required(s.annotations, "annotations")?.into(),
            task: Arc::new(nested(s.task, "task")?),
            mode: match required(s.mode, "mode")? {
                WireMode::Replicated(r) => Mode::Replicated { replicas: r.replicas },
                WireMode::Global(_) => Mode::Global,
                WireMode::ReplicatedJob(j) => {
                    Mode::ReplicatedJob { completions: j.completions, concurrent: j.concurrent }
                }
                WireMode::GlobalJob(_) => Mode::GlobalJob,
            },
            schedule: s.schedule.map(JobSchedule::try_from).transpose()?.map(Box::new),
            update: nested(s.update, "update")?,
            pre_deploy: s.pre_deploy.map(PreDeploy::from).map(Box::new),
            rollback: s.rollback.map(UpdatePolicy::try_from).transpose()?,
            endpoint: match s.endpoint {
                Some(endpoint) => EndpointSpec::try_from(endpoint).map_err(|e| e.within("endpoint"))?,
                None => EndpointSpec::default(),
            },
            depends_on: s.depends_on.into_iter().map(Dependency::try_from).collect::<Result<_, _>>()?,
            sent: s.sent,
            domains: domains(s.domains)?,
            certificates: s.certificates,
        })
    }
}

impl v1::Service {
    /// Gives the restricted ports of a service in a response their numbers also in `target` and `published`. Nodes and
    /// managers must not get this form.
    pub fn show_ports(&mut self) {
        let specs = self.spec.iter_mut().chain(&mut self.previous_spec);
        let wanted = specs.flat_map(|spec| &mut spec.endpoint).flat_map(|endpoint| &mut endpoint.ports);
        let given = self.endpoint.iter_mut().flat_map(|endpoint| &mut endpoint.ports);
        for port in wanted.chain(given).filter(|port| port.restricted_target != 0) {
            (port.target, port.published) = (port.restricted_target, port.restricted_published);
        }
    }
}

impl From<&Domain> for v1::Domain {
    fn from(d: &Domain) -> Self {
        let mut rules = d.rules.clone();
        let user_header = std::mem::take(&mut rules.user_header);
        v1::Domain {
            name: d.name.clone(),
            path: d.path.clone(),
            port: d.port.into(),
            rules: rules.to_string(),
            all_rules: String::new(),
            from_label: d.is_from_label,
            user_header,
            ends_within_word: d.ends_within_word,
        }
    }
}

impl TryFrom<v1::Domain> for Domain {
    type Error = Malformed;
    fn try_from(d: v1::Domain) -> Result<Self, Malformed> {
        let port = u16::try_from(d.port).map_err(|e| Malformed::new("domains.port", e))?;
        // Stored domains can have `all_rules`, and then `rules` that reject everyone.
        let text = if d.all_rules.is_empty() { &d.rules } else { &d.all_rules };
        let mut rules = text.parse::<Rules>().map_err(|e| Malformed::new("domains.rules", e))?;
        if !d.user_header.is_empty() {
            rules.request_headers.retain(|(name, _)| *name != d.user_header);
            rules.user_header = d.user_header;
        }
        Ok(Domain {
            name: d.name,
            path: d.path,
            port,
            rules,
            is_from_label: d.from_label,
            ends_within_word: d.ends_within_word,
        })
    }
}

/// Converts the domains of a service.
pub(super) fn domains(domains: Vec<v1::Domain>) -> Result<Vec<Domain>, Malformed> {
    domains.into_iter().map(TryInto::try_into).collect()
}

impl From<&Dependency> for v1::Dependency {
    fn from(d: &Dependency) -> Self {
        let condition = match d.condition {
            DependencyCondition::Running => v1::dependency::Condition::Running,
            DependencyCondition::Completed => v1::dependency::Condition::Completed,
        };
        v1::Dependency { service: d.service.clone(), condition: condition.into() }
    }
}

impl TryFrom<v1::Dependency> for Dependency {
    type Error = Malformed;
    fn try_from(d: v1::Dependency) -> Result<Self, Malformed> {
        let condition = v1::dependency::Condition::try_from(d.condition);
        let condition = match condition.map_err(|e| Malformed::new("depends_on.condition", e))? {
            v1::dependency::Condition::Running => DependencyCondition::Running,
            v1::dependency::Condition::Completed => DependencyCondition::Completed,
        };
        Ok(Dependency { service: d.service, condition })
    }
}

impl From<&Service> for v1::Service {
    fn from(s: &Service) -> Self {
        v1::Service {
            id: s.id.to_string(),
            meta: Some(s.meta.into()),
            spec: Some((&s.spec).into()),
            runs: s.runs.as_deref().map(Into::into),
            spec_version: s.spec_version,
            spec_at: s.spec_at,
            endpoint: Some((&s.endpoint).into()),
            stack_scoped: s.is_stack_scoped,
            login_routes: s.login_routes.iter().map(|(url, route)| (url.clone(), route.into())).collect(),
            follows_changes: s.follows_changes,
            is_repeated: s.is_repeated,
            last_deploy: s.last_deploy,
            ..super::release::write(s)
        }
    }
}

impl From<&LoginRoute> for v1::LoginRoute {
    fn from(route: &LoginRoute) -> Self {
        v1::LoginRoute { service: route.service.clone(), path: route.path.clone() }
    }
}

impl From<v1::LoginRoute> for LoginRoute {
    fn from(route: v1::LoginRoute) -> Self {
        LoginRoute { service: route.service, path: route.path }
    }
}

impl TryFrom<v1::Service> for Service {
    type Error = Malformed;
    fn try_from(mut s: v1::Service) -> Result<Self, Malformed> {
        let login_routes = std::mem::take(&mut s.login_routes);
        let service = Service {
            id: id(&s.id, "id")?,
            meta: required(s.meta, "meta")?.into(),
            spec: nested(s.spec.take(), "spec")?,
            runs: s.runs.take().map(Runs::try_from).transpose()?.map(Box::new),
            spec_version: s.spec_version,
            spec_at: s.spec_at,
            endpoint: s.endpoint.take().map(Endpoint::try_from).transpose()?.unwrap_or_default(),
            is_stack_scoped: s.stack_scoped,
            login_routes: login_routes.into_iter().map(|(url, route)| (url, route.into())).collect(),
            follows_changes: s.follows_changes,
            is_repeated: s.is_repeated,
            last_deploy: s.last_deploy,
            ..Service::default()
        };
        let service = super::release::read(&mut s, service)?;
        let versions = super::service_version::versions(s.versions, &service.spec, service.previous_spec())?;
        Ok(Service { versions, ..service })
    }
}

impl From<&UpdateStatus> for v1::UpdateStatus {
    fn from(s: &UpdateStatus) -> Self {
        let state = match s.state {
            UpdateState::Updating => WireState::Updating,
            UpdateState::Paused => WireState::Paused,
            UpdateState::Completed => WireState::Completed,
            UpdateState::RollbackStarted => WireState::RollbackStarted,
            UpdateState::RollbackPaused => WireState::RollbackPaused,
            UpdateState::RollbackCompleted => WireState::RollbackCompleted,
        };
        v1::UpdateStatus {
            state: state.into(),
            started_at_ms: s.started_at.0,
            completed_at_ms: s.completed_at.0,
            message: s.message.clone(),
        }
    }
}

impl TryFrom<v1::UpdateStatus> for UpdateStatus {
    type Error = Malformed;
    fn try_from(s: v1::UpdateStatus) -> Result<Self, Malformed> {
        let state = WireState::try_from(s.state).map_err(|e| Malformed::new("update_status.state", e))?;
        Ok(UpdateStatus {
            state: match state {
                WireState::Updating => UpdateState::Updating,
                WireState::Paused => UpdateState::Paused,
                WireState::Completed => UpdateState::Completed,
                WireState::RollbackStarted => UpdateState::RollbackStarted,
                WireState::RollbackPaused => UpdateState::RollbackPaused,
                WireState::RollbackCompleted => UpdateState::RollbackCompleted,
            },
            started_at: Timestamp(s.started_at_ms),
            completed_at: Timestamp(s.completed_at_ms),
            message: s.message,
        })
    }
}
