//! Stacks: the record of their deploys, and the state to which a rollback returns.
//!
//! Files in reading order: `writer.rs`, `unrecorded.rs`. In other crates: `manager/core/src/stack/mod.rs`, `stack/src/plan.rs`.

pub mod unrecorded;
pub mod writer;

use std::collections::{BTreeMap, BTreeSet};

use crate::data::DataKind;
use crate::hash::fnv;
use crate::id::{ServiceId, StackId};
use crate::meta::Meta;
use crate::service::version::Author;
use crate::service::{LoginRoute, ServiceSpec};
use crate::time::Timestamp;
use crate::volume::snapshot::DeploySnapshot;

/// Number of deploys that a stack keeps, besides the last one that has succeeded.
pub const KEPT_DEPLOYS: usize = 10;

/// The record of a stack. Its services and other objects belong to it by their label.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Stack {
    /// Id: see [`Stack::id_of`].
    pub id: StackId,
    /// Version and times.
    pub meta: Meta,
    /// Name of the stack.
    pub name: String,
    /// Its last deploys, the oldest first.
    pub deploys: Vec<Deploy>,
    /// State to which a rollback returns; none after the deploy that has created the stack.
    pub return_point: Option<ReturnPoint>,
    /// What the files of its last deploy had besides their specs.
    pub declared: Declarations,
}

/// Facts about the files of a stack that later commands need.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Declarations {
    /// Names of the variables that had a value when a deploy last used them.
    pub variables: BTreeSet<String>,
    /// Names or ids of the networks that are `external`.
    pub external_networks: BTreeSet<String>,
    /// Names of the secrets and configs that are `external`.
    pub external_data: BTreeSet<(DataKind, String)>,
}

impl Stack {
    /// Returns the id of a stack. It follows from the name, so the store refuses the second of two concurrent first deploys.
    pub fn id_of(name: &str) -> StackId {
        StackId::new(format!("{:016x}", fnv(name.as_bytes())))
    }

    /// Returns the number of the last deploy.
    pub fn last_number(&self) -> u64 {
        self.deploys.last().map_or(0, |deploy| deploy.number)
    }

    /// Returns the last deploy if it can still succeed.
    pub fn open_deploy(&self) -> Option<&Deploy> {
        self.deploys
            .last()
            .filter(|deploy| matches!(deploy.state, DeployState::Running | DeployState::Failed))
    }

    /// Returns the removals that follow when the last deploy has succeeded.
    pub fn waiting_removals(&self) -> impl Iterator<Item = &Removal> {
        self.open_deploy().into_iter().flat_map(|deploy| &deploy.removals).filter(|removal| !removal.is_done)
    }

    /// Returns the services that a rollback creates again.
    pub fn removed_services(&self) -> &[RemovedService] {
        self.return_point.as_ref().map_or(&[], |point| &point.services)
    }
}

/// One deploy of a stack.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Deploy {
    /// Number among the deploys of the stack, from 1. The services that it changes have it as a [label](crate::meta::REVISION_LABEL).
    pub number: u64,
    /// User who has begun it.
    pub author: Author,
    /// Time of its transaction.
    pub started_at: Timestamp,
    /// Time at which it got its state; zero while it runs.
    pub ended_at: Timestamp,
    /// Time of its last attempt. Tasks that ended earlier do not count against it.
    pub attempted_at: Timestamp,
    /// Version of the store before that attempt.
    pub attempted_after: u64,
    /// Progress of the deploy.
    pub state: DeployState,
    /// Reason why it has failed, for users; empty: it has not, or has succeeded since.
    pub cause: String,
    /// All services in its files.
    pub services: Vec<DeployedService>,
    /// Objects that it removes, in this order.
    pub removals: Vec<Removal>,
    /// Snapshots from before it, by the name of the volume.
    pub snapshots: BTreeMap<String, DeploySnapshot>,
}

/// Progress of a [`Deploy`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DeployState {
    /// Some of its services have no result yet.
    #[default]
    Running,
    /// All of its services have worked, and its removals are made.
    Succeeded,
    /// A service has failed. Until the next deploy, it still succeeds if that service is repaired.
    Failed,
    /// Another deploy began while it was running.
    Superseded,
    /// A user has rolled the stack back.
    Undone,
}

impl DeployState {
    /// Returns the name for users.
    pub fn as_str(self) -> &'static str {
        match self {
            DeployState::Running => "running",
            DeployState::Succeeded => "succeeded",
            DeployState::Failed => "failed",
            DeployState::Superseded => "superseded",
            DeployState::Undone => "undone",
        }
    }
}

/// A service in a [`Deploy`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DeployedService {
    /// Id of the service.
    pub id: ServiceId,
    /// Name of the service.
    pub name: String,
    /// [Number of the version](crate::service::version::ServiceVersion::number) that the deploy gave it, or left it with.
    pub version: u64,
    /// Image of that version, without its digest.
    pub image: String,
    /// True if the deploy has created or changed it.
    pub is_changed: bool,
    /// True once its rollout has succeeded. What happens to its tasks later is no result of the deploy.
    pub has_succeeded: bool,
}

/// An object that a [`Deploy`] removes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removal {
    /// Kind of the object.
    pub kind: RemovalKind,
    /// Id of the object. A later one of the same name stays.
    pub id: String,
    /// Name of the object.
    pub name: String,
    /// False until the deploy has succeeded, if the object has to stay that long.
    pub is_done: bool,
}

/// Kind of the object of a [`Removal`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemovalKind {
    /// A service.
    Service,
    /// A secret or config.
    Data(DataKind),
    /// A network.
    Network,
}

impl RemovalKind {
    /// Returns the name for users.
    pub fn as_str(self) -> &'static str {
        match self {
            RemovalKind::Service => "service",
            RemovalKind::Data(kind) => kind.as_str(),
            RemovalKind::Network => "network",
        }
    }
}

/// The last state of a stack that has worked before its last deploy. Failed deploys leave it as it is, so that services and
/// data return to the same time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReturnPoint {
    /// Number of the last deploy before it; 0 if another client has made the stack.
    pub deploy: u64,
    /// Services that it had, and that later deploys have removed.
    pub services: Vec<RemovedService>,
    /// Number of the first later deploy that has replaced tasks; 0: none has.
    pub snapshots_before: u64,
    /// Snapshots from before that deploy, by the name of the volume. A restored one is taken out.
    pub snapshots: BTreeMap<String, DeploySnapshot>,
}

/// A service that a rollback creates again.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RemovedService {
    /// Number of the deploy that has removed it.
    pub deploy: u64,
    /// Its spec at the return point.
    pub spec: ServiceSpec,
    /// Names of its networks, in the order of the spec. One that is created again has another id.
    pub networks: Vec<String>,
    /// See [`Service::is_stack_scoped`](crate::service::Service::is_stack_scoped).
    pub is_stack_scoped: bool,
    /// See [`Service::login_routes`](crate::service::Service::login_routes).
    pub login_routes: BTreeMap<String, LoginRoute>,
}
