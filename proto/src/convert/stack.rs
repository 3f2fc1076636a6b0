//! Records of stacks.

use std::collections::BTreeMap;

use swarm_types::data::DataKind;
use swarm_types::stack::writer::EarlierWriter;
use swarm_types::stack::{
    Declarations, Deploy, DeployState, DeployedService, Removal, RemovalKind, RemovedService, ReturnPoint,
    Stack,
};
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::DeploySnapshot;

use super::volume_snapshot::{deploy_in, deploy_out};
use super::{Malformed, id, nested, required};
use crate::v1;
use v1::deploy::State;
use v1::removal::Kind;

pub(super) fn all<W, T: TryFrom<W, Error = Malformed>>(wire: Vec<W>) -> Result<Vec<T>, Malformed> {
    wire.into_iter().map(T::try_from).collect()
}

fn snapshots_out(all: &BTreeMap<String, DeploySnapshot>) -> BTreeMap<String, v1::DeploySnapshot> {
    all.iter().map(|(volume, one)| (volume.clone(), deploy_out(one))).collect()
}

fn snapshots_in(
    all: BTreeMap<String, v1::DeploySnapshot>,
) -> Result<BTreeMap<String, DeploySnapshot>, Malformed> {
    all.into_iter().map(|(volume, one)| Ok((volume, deploy_in(one)?))).collect()
}

impl From<&Stack> for v1::Stack {
    fn from(s: &Stack) -> Self {
        v1::Stack {
            id: s.id.to_string(),
            meta: Some(s.meta.into()),
            name: s.name.clone(),
            deploys: s.deploys.iter().map(Into::into).collect(),
            return_point: s.return_point.as_ref().map(Into::into),
            declared: (s.declared != Declarations::default()).then(|| (&s.declared).into()),
        }
    }
}

impl TryFrom<v1::Stack> for Stack {
    type Error = Malformed;
    fn try_from(s: v1::Stack) -> Result<Self, Malformed> {
        Ok(Stack {
            id: id(&s.id, "id")?,
            meta: required(s.meta, "meta")?.into(),
            name: s.name,
            deploys: all(s.deploys)?,
            return_point: s.return_point.map(ReturnPoint::try_from).transpose()?,
            declared: s.declared.unwrap_or_default().into(),
        })
    }
}

impl From<&Declarations> for v1::StackDeclarations {
    fn from(d: &Declarations) -> Self {
        let names = |wanted| {
            d.external_data.iter().filter(|(kind, _)| *kind == wanted).map(|(_, name)| name.clone()).collect()
        };
        v1::StackDeclarations {
            variables: d.variables.iter().cloned().collect(),
            external_networks: d.external_networks.iter().cloned().collect(),
            external_secrets: names(DataKind::Secret),
            external_configs: names(DataKind::Config),
        }
    }
}

impl From<v1::StackDeclarations> for Declarations {
    fn from(d: v1::StackDeclarations) -> Self {
        let secrets = d.external_secrets.into_iter().map(|name| (DataKind::Secret, name));
        let configs = d.external_configs.into_iter().map(|name| (DataKind::Config, name));
        Declarations {
            variables: d.variables.into_iter().collect(),
            external_networks: d.external_networks.into_iter().collect(),
            external_data: secrets.chain(configs).collect(),
        }
    }
}

impl From<&Deploy> for v1::Deploy {
    fn from(d: &Deploy) -> Self {
        let state = match d.state {
            DeployState::Running => State::Running,
            DeployState::Succeeded => State::Succeeded,
            DeployState::Failed => State::Failed,
            DeployState::Superseded => State::Superseded,
            DeployState::Undone => State::Undone,
        };
        v1::Deploy {
            number: d.number,
            author: Some((&d.author).into()),
            started_at_ms: d.started_at.0,
            ended_at_ms: d.ended_at.0,
            attempted_at_ms: d.attempted_at.0,
            attempted_after: d.attempted_after,
            state: state.into(),
            cause: d.cause.clone(),
            services: d.services.iter().map(Into::into).collect(),
            removals: d.removals.iter().map(Into::into).collect(),
            snapshots: snapshots_out(&d.snapshots),
        }
    }
}

impl TryFrom<v1::Deploy> for Deploy {
    type Error = Malformed;
    fn try_from(d: v1::Deploy) -> Result<Self, Malformed> {
        let state = match State::try_from(d.state).map_err(|e| Malformed::new("deploys.state", e))? {
            State::Running => DeployState::Running,
            State::Succeeded => DeployState::Succeeded,
            State::Failed => DeployState::Failed,
            State::Superseded => DeployState::Superseded,
            State::Undone => DeployState::Undone,
        };
        Ok(Deploy {
            number: d.number,
            author: d.author.unwrap_or_default().into(),
            started_at: Timestamp(d.started_at_ms),
            ended_at: Timestamp(d.ended_at_ms),
            attempted_at: Timestamp(d.attempted_at_ms),
            attempted_after: d.attempted_after,
            state,
            cause: d.cause,
            services: all(d.services)?,
            removals: all(d.removals)?,
            snapshots: snapshots_in(d.snapshots)?,
        })
    }
}

impl From<&DeployedService> for v1::DeployedService {
    fn from(s: &DeployedService) -> Self {
        v1::DeployedService {
            id: s.id.to_string(),
            name: s.name.clone(),
            version: s.version,
            image: s.image.clone(),
            is_changed: s.is_changed,
            has_succeeded: s.has_succeeded,
        }
    }
}

impl TryFrom<v1::DeployedService> for DeployedService {
    type Error = Malformed;
    fn try_from(s: v1::DeployedService) -> Result<Self, Malformed> {
        Ok(DeployedService {
            id: id(&s.id, "deploys.services.id")?,
            name: s.name,
            version: s.version,
            image: s.image,
            is_changed: s.is_changed,
            has_succeeded: s.has_succeeded,
        })
    }
}

impl From<&Removal> for v1::Removal {
    fn from(r: &Removal) -> Self {
        let kind = match r.kind {
            RemovalKind::Service => Kind::Service,
            RemovalKind::Data(DataKind::Secret) => Kind::Secret,
            RemovalKind::Data(DataKind::Config) => Kind::Config,
            RemovalKind::Network => Kind::Network,
        };
        v1::Removal { kind: kind.into(), id: r.id.clone(), name: r.name.clone(), is_done: r.is_done }
    }
}

impl TryFrom<v1::Removal> for Removal {
    type Error = Malformed;
    fn try_from(r: v1::Removal) -> Result<Self, Malformed> {
        let kind = match Kind::try_from(r.kind).map_err(|e| Malformed::new("deploys.removals.kind", e))? {
            Kind::Service => RemovalKind::Service,
            Kind::Secret => RemovalKind::Data(DataKind::Secret),
            Kind::Config => RemovalKind::Data(DataKind::Config),
            Kind::Network => RemovalKind::Network,
        };
        Ok(Removal { kind, id: r.id, name: r.name, is_done: r.is_done })
    }
}

impl From<&ReturnPoint> for v1::ReturnPoint {
    fn from(p: &ReturnPoint) -> Self {
        v1::ReturnPoint {
            deploy: p.deploy,
            services: p.services.iter().map(Into::into).collect(),
            snapshots_before: p.snapshots_before,
            snapshots: snapshots_out(&p.snapshots),
        }
    }
}

impl TryFrom<v1::ReturnPoint> for ReturnPoint {
    type Error = Malformed;
    fn try_from(p: v1::ReturnPoint) -> Result<Self, Malformed> {
        Ok(ReturnPoint {
            deploy: p.deploy,
            services: all(p.services)?,
            snapshots_before: p.snapshots_before,
            snapshots: snapshots_in(p.snapshots)?,
        })
    }
}

impl From<&RemovedService> for v1::RemovedService {
    fn from(s: &RemovedService) -> Self {
        v1::RemovedService {
            deploy: s.deploy,
            spec: Some((&s.spec).into()),
            networks: s.networks.clone(),
            stack_scoped: s.is_stack_scoped,
            login_routes: s.login_routes.iter().map(|(url, route)| (url.clone(), route.into())).collect(),
        }
    }
}

impl TryFrom<v1::RemovedService> for RemovedService {
    type Error = Malformed;
    fn try_from(s: v1::RemovedService) -> Result<Self, Malformed> {
        Ok(RemovedService {
            deploy: s.deploy,
            spec: nested(s.spec, "return_point.services.spec")?,
            networks: s.networks,
            is_stack_scoped: s.stack_scoped,
            login_routes: s.login_routes.into_iter().map(|(url, route)| (url, route.into())).collect(),
        })
    }
}

impl From<&EarlierWriter> for v1::EarlierWriter {
    fn from(w: &EarlierWriter) -> Self {
        v1::EarlierWriter { service_id: w.service.to_string(), name: w.name.clone(), place: w.place.clone() }
    }
}

impl TryFrom<v1::EarlierWriter> for EarlierWriter {
    type Error = Malformed;
    fn try_from(w: v1::EarlierWriter) -> Result<Self, Malformed> {
        Ok(EarlierWriter {
            service: id(&w.service_id, "earlier_writers.service_id")?,
            name: w.name,
            place: w.place,
        })
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::service::LoginRoute;
    use swarm_types::service::version::Author;
    use swarm_types::testing::service;

    use super::*;

    #[test]
    fn a_record_survives_the_round_trip() {
        use DeployState::{Failed, Running, Succeeded, Superseded, Undone};
        use RemovalKind::{Data, Network, Service};
        let snapshot = DeploySnapshot { id: "s".into(), node: "n".into(), ..DeploySnapshot::default() };
        let snapshots = BTreeMap::from([("data".to_owned(), snapshot)]);
        let removal = |kind| Removal { kind, id: "r".into(), name: "old".into(), is_done: true };
        let web = DeployedService {
            id: "w".into(),
            name: "web".into(),
            version: 7,
            image: "web:1".into(),
            is_changed: true,
            has_succeeded: false,
        };
        let deploy = |state| Deploy {
            number: 1,
            author: Author { user: "ann".into(), machine: "m1".into() },
            started_at: Timestamp(2),
            ended_at: Timestamp(3),
            attempted_at: Timestamp(4),
            attempted_after: 5,
            state,
            cause: "why".into(),
            services: vec![web.clone()],
            removals: [Service, Data(DataKind::Secret), Data(DataKind::Config), Network].map(removal).into(),
            snapshots: snapshots.clone(),
        };
        let removed = RemovedService {
            deploy: 6,
            spec: service("old").build(),
            networks: vec!["back".into()],
            is_stack_scoped: true,
            login_routes: [("a/".into(), LoginRoute { service: "auth".into(), path: "/".into() })].into(),
        };
        let deploys = [Running, Succeeded, Failed, Superseded, Undone].map(deploy).into();
        let point = ReturnPoint { deploy: 8, services: vec![removed], snapshots_before: 9, snapshots };
        let name = "shop".to_owned();
        let stack =
            Stack { id: Stack::id_of(&name), name, deploys, return_point: Some(point), ..Stack::default() };
        assert_eq!(Stack::try_from(v1::Stack::from(&stack)), Ok(stack));
    }
}
