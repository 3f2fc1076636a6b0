//! Cases: kinds of change, on three workers that each run one task of the service `web`.
//!
//! Reads:   everything.
//! Writes:  the same as users' commands.
//! Never:   is part of a build.
//! Start:   [`UPDATES`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::container::{Follow, Mount, MountKind, VolumeMount};
use swarm_types::data::{Content, DataKind, DataReference, DataSpec};
use swarm_types::meta::{Annotations, Labels};
use swarm_types::node::{Availability, NodeSpec};
use swarm_types::service::{Dependency, DependencyCondition, Mode, ServiceSpec};
use swarm_types::task::TaskSpec;
use swarm_types::task::placement::Constraint;
use swarm_types::task::policy::{FailureAction, UpdateOrder, UpdatePolicy};
use swarm_types::testing::{SpecBuilder, service};

use super::Case;
use crate::context::Context;
use crate::control::apply::{Command, NamedNetworks, apply};
use crate::control::{self, Denied};
use crate::store::Draft;
use crate::volume;

type Done = Result<(), Denied>;

pub(super) const CREATIONS: &[Case] = &[
    ("replicated", &[], |d, c| create(d, c, service("api").replicas(2)), [2, 0, 0]),
    ("global", &[], global, [3, 0, 0]),
    ("constrained", &[], |d, c| create(d, c, service("api").constraint("node.hostname==w2")), [1, 0, 0]),
    ("partly too large", &[], |d, c| create(d, c, service("api").replicas(4).reserve(3, 0)), [3, 0, 1]),
    ("job", &[], |d, c| job(d, c, Mode::ReplicatedJob { completions: 2, concurrent: 1 }), [2, 0, 0]),
    ("global job", &[], |d, c| job(d, c, Mode::GlobalJob), [3, 0, 0]),
    ("stack", &[], |d, c| stack(d, c, ["a", "b", "c", "d", "e"].map(service).into()), [5, 0, 0]),
    ("stack with a dependency", &[], |d, c| stack(d, c, vec![after_db(), service("db")]), [2, 0, 0]),
];

pub(super) const UPDATES: &[Case] = &[
    ("scale up", &[], |d, _| scale(d, 5), [2, 0, 0]),
    ("scale down", &[], |d, _| scale(d, 1), [0, 2, 0]),
    ("scale to zero", &[], |d, _| scale(d, 0), [0, 3, 0]),
    ("image", &[], image, [3, 3, 0]),
    ("start first", &[starts_first], image, [3, 3, 0]),
    ("two at a time", &[|d, _| policy(d, |update| update.parallelism = 2)], image, [3, 3, 0]),
    ("all at once", &[|d, _| policy(d, |update| update.parallelism = 0)], image, [3, 3, 0]),
    ("delay", &[|d, _| policy(d, |update| update.delay = Duration::from_secs(10))], image, [3, 3, 0]),
    ("force", &[], |d, _| template(d, "web", |task| task.force_update += 1), [3, 3, 0]),
    ("label", &[], |d, _| update(d, "web", |spec| spec.annotations.labels = ssd()), [0, 0, 0]),
    ("constraint", &[], |d, _| constrain(d, "node.hostname!=w1"), [1, 1, 0]),
    ("no room, paused", &[], too_large, [0, 0, 0]),
    ("no room, rolled back", &[rolls_back], too_large, [0, 0, 0]),
    ("rollback", &[image], rollback, [3, 3, 0]),
    ("global", &[global], |d, _| template(d, "agent", |task| task.force_update += 1), [3, 3, 0]),
    ("secret", &[with_secret], new_secret, [1, 1, 0]),
    ("removal", &[], |d, c| apply(d, &[Command::RemoveService("web".into())], c).map(drop), [0, 3, 0]),
];

pub(super) const NODE_CHANGES: &[Case] = &[
    ("drain", &[], drain, [1, 1, 0]),
    ("drain, start first", &[starts_first], drain, [1, 1, 0]),
    ("drain with a global service", &[global], drain, [1, 2, 0]),
    ("pause", &[], |d, _| node(d, |spec| spec.availability = Availability::Pause), [0, 0, 0]),
    (
        "activate",
        &[global, drain],
        |d, _| node(d, |spec| spec.availability = Availability::Active),
        [1, 0, 0],
    ),
    ("label added", &[needs_label], add_label, [1, 0, 0]),
    (
        "label removed",
        &[add_label, needs_label],
        |d, _| node(d, |spec| spec.annotations.labels.clear()),
        [0, 1, 1],
    ),
    ("removal", &[], |d, _| control::node::remove(d, &"w1".into(), true), [1, 1, 0]),
];

pub(super) const VOLUME_CHANGES: &[Case] = &[
    ("move", &[with_volume], move_volume, [1, 1, 0]),
    ("restore", &[with_volume], |d, _| restore(d, None), [1, 1, 0]),
    ("restore on another node", &[with_volume], |d, _| restore(d, Some("w3")), [1, 1, 0]),
    ("drain of the node with the data", &[with_volume], drain, [1, 2, 1]),
];

fn create(draft: &mut Draft, ctx: &mut Context<'_>, spec: SpecBuilder) -> Done {
    control::service::create(draft, spec.build(), ctx).map(|_| ())
}

fn global(draft: &mut Draft, ctx: &mut Context<'_>) -> Done {
    create(draft, ctx, service("agent").global())
}

fn job(draft: &mut Draft, ctx: &mut Context<'_>, mode: Mode) -> Done {
    create(draft, ctx, service("job").with(|spec, _| spec.mode = mode))
}

fn stack(draft: &mut Draft, ctx: &mut Context<'_>, specs: Vec<SpecBuilder>) -> Done {
    let command = |spec: SpecBuilder| {
        Command::CreateService(NamedNetworks {
            safeguards: Default::default(),
            spec: spec.build(),
            networks: Vec::new(),
        })
    };
    let commands: Vec<Command> = specs.into_iter().map(command).collect();
    apply(draft, &commands, ctx).map(drop)
}

fn after_db() -> SpecBuilder {
    let dependency = Dependency { service: "db".into(), condition: DependencyCondition::Running };
    service("api").with(|spec, _| spec.depends_on = vec![dependency])
}

fn update(draft: &mut Draft, name: &str, edit: impl FnOnce(&mut ServiceSpec)) -> Done {
    let stored = draft.service_by_name(name).unwrap().clone();
    let mut spec = stored.spec.clone();
    edit(&mut spec);
    control::service::update(draft, &stored.id, stored.meta.version, spec)
}

fn template(draft: &mut Draft, name: &str, edit: impl FnOnce(&mut TaskSpec)) -> Done {
    update(draft, name, |spec| edit(Arc::make_mut(&mut spec.task)))
}

fn policy(draft: &mut Draft, edit: impl FnOnce(&mut UpdatePolicy)) -> Done {
    update(draft, "web", |spec| edit(&mut spec.update))
}

fn scale(draft: &mut Draft, replicas: u64) -> Done {
    update(draft, "web", |spec| spec.mode = Mode::Replicated { replicas })
}

fn constrain(draft: &mut Draft, text: &str) -> Done {
    template(draft, "web", |task| task.placement.constraints.push(Constraint::parse(text).unwrap()))
}

fn image(draft: &mut Draft, _: &mut Context<'_>) -> Done {
    template(draft, "web", |task| task.container.image = "web:2".into())
}

fn too_large(draft: &mut Draft, _: &mut Context<'_>) -> Done {
    template(draft, "web", |task| task.resources.reservations.memory_bytes = 64 << 30)
}

fn starts_first(draft: &mut Draft, _: &mut Context<'_>) -> Done {
    policy(draft, |update| update.order = UpdateOrder::StartFirst)
}

fn rolls_back(draft: &mut Draft, _: &mut Context<'_>) -> Done {
    policy(draft, |update| update.failure_action = FailureAction::Rollback)
}

fn rollback(draft: &mut Draft, _: &mut Context<'_>) -> Done {
    let stored = draft.service_by_name("web").unwrap().clone();
    control::service::rollback(draft, &stored.id, stored.meta.version)
}

fn with_secret(draft: &mut Draft, ctx: &mut Context<'_>) -> Done {
    let annotations = Annotations { name: "key".into(), ..Annotations::default() };
    let key = DataSpec { annotations, content: Content::from(b"one".to_vec()), is_template: false };
    apply(draft, &[Command::CreateData(DataKind::Secret, key)], ctx)?;
    let secret = DataReference { name: "key".into(), target: "key".into(), ..DataReference::default() };
    create(draft, ctx, service("api").with(|_, task| task.container.data = vec![secret]))
}

fn new_secret(draft: &mut Draft, ctx: &mut Context<'_>) -> Done {
    let command = Command::UpdateData {
        kind: DataKind::Secret,
        name: "key".into(),
        content: Some(Content::from(b"two".to_vec())),
        put_labels: Labels::new(),
        remove_labels: Vec::new(),
    };
    apply(draft, &[command], ctx).map(drop)
}

/// Changes the node `w1`.
fn node(draft: &mut Draft, edit: impl FnOnce(&mut NodeSpec)) -> Done {
    let stored = draft.node(&"w1".into()).unwrap().clone();
    let mut spec = stored.spec.clone();
    edit(&mut spec);
    control::node::update(draft, &stored.id, stored.meta.version, spec, &[])
}

fn drain(draft: &mut Draft, _: &mut Context<'_>) -> Done {
    node(draft, |spec| spec.availability = Availability::Drain)
}

fn ssd() -> Labels {
    [("disk".to_owned(), "ssd".to_owned())].into()
}

fn add_label(draft: &mut Draft, _: &mut Context<'_>) -> Done {
    node(draft, |spec| spec.annotations.labels = ssd())
}

fn needs_label(draft: &mut Draft, ctx: &mut Context<'_>) -> Done {
    create(draft, ctx, service("db").constraint("node.labels.disk==ssd"))
}

/// Creates a service with the volume `data`. Its task gets the first node, `w1`.
fn with_volume(draft: &mut Draft, ctx: &mut Context<'_>) -> Done {
    let kind = MountKind::Volume(VolumeMount { follow: Follow::Require, ..VolumeMount::default() });
    let mount = Mount { kind, source: "data".into(), target: "/data".into(), read_only: false };
    create(draft, ctx, service("db").with(|_, task| task.container.mounts = vec![mount]))
}

fn move_volume(draft: &mut Draft, _: &mut Context<'_>) -> Done {
    let id = draft.volume_by_name("data").unwrap().id;
    volume::moving::begin(draft, &id, "w2".into()).map(|_| ())
}

fn restore(draft: &mut Draft, to: Option<&str>) -> Done {
    volume::backup::begin_restore(draft, "data", to.map(Into::into), false).map(|_| ())
}
