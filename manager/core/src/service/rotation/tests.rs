//! Rotations, with the control loops.

use std::time::Duration;

use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::data::{Content, DataSpec};
use swarm_types::id::{DataId, IdSource, Seed};
use swarm_types::meta::Labels;
use swarm_types::service::Mode;
use swarm_types::task::policy::FailureAction;
use swarm_types::task::state::TaskState;
use swarm_types::testing::{SpecBuilder, service};

use super::*;
use crate::context::Context;
use crate::control::apply::{Command, NamedNetworks, Safeguards, apply};
use crate::control::{self, data};
use crate::testbed::{Testbed, runs};

const MINUTE: Duration = Duration::from_secs(60);
const JOB: Mode = Mode::ReplicatedJob { completions: 2, concurrent: 2 };
const MODES: [Mode; 4] = [JOB, Mode::GlobalJob, Mode::Replicated { replicas: 2 }, Mode::Global];

/// A cluster of two nodes, with the secret `pw` and one service that uses it.
struct World {
    bed: Testbed,
    ids: IdSource,
    id: ServiceId,
}

fn content(text: &str) -> Content {
    Content::from(text.as_bytes().to_vec())
}

fn secret(view: &View) -> DataId {
    view.data_by_name(DataKind::Secret, "pw").unwrap().id
}

fn once(mode: Mode) -> SpecBuilder {
    service("app").with(|spec, task| (spec.mode, task.restart.condition) = (mode, RestartCondition::None))
}

impl World {
    fn new(spec: SpecBuilder) -> World {
        let mut world =
            World { bed: Testbed::new(&["a", "b"]), ids: IdSource::new(Seed(104)), id: ServiceId::default() };
        let mut pw = DataSpec { content: content("one"), ..DataSpec::default() };
        pw.annotations.name = "pw".into();
        world.command(|draft, ctx| data::create(draft, DataKind::Secret, pw, ctx).unwrap());
        let reference = DataReference { name: "pw".into(), mode: 0o444, ..DataReference::default() };
        let spec = spec.with(|_, task| task.container.data = vec![reference]).build();
        world.id = world.command(|draft, ctx| control::service::create(draft, spec, ctx).unwrap());
        world.bed.settle(MINUTE);
        world
    }

    fn command<T>(&mut self, run: impl FnOnce(&mut Draft, &mut Context<'_>) -> T) -> T {
        let mut draft = Draft::new(self.bed.view(), self.bed.now);
        let result = run(&mut draft, &mut Context { now: self.bed.now, ids: &mut self.ids });
        self.bed.commit(&draft.into_transaction());
        self.bed.settle_now();
        result
    }

    fn rotate(&mut self, text: &str) -> Vec<String> {
        let id = secret(&self.bed.view());
        self.command(|draft, ctx| data::update(draft, &id, Some(content(text)), Labels::new(), ctx).unwrap())
            .services
    }

    /// Deploys the service with this value of its secret.
    fn deploy(&mut self, text: &str, change: impl FnOnce(&mut TaskSpec)) {
        let Service { id, meta, mut spec, .. } = Service::clone(self.bed.view().service(&self.id).unwrap());
        let task = Arc::make_mut(&mut spec.task);
        task.container.data[0].id = DataId::default();
        change(task);
        let spec = NamedNetworks { spec, networks: Vec::new(), safeguards: Safeguards::default() };
        let (kind, name, content) = (DataKind::Secret, "pw".to_owned(), Some(content(text)));
        let commands = [
            Command::UpdateData { kind, name, content, put_labels: Labels::new(), remove_labels: Vec::new() },
            Command::UpdateService { id, version: meta.version, spec },
        ];
        self.command(|draft, ctx| apply(draft, &commands, ctx).unwrap());
    }

    /// Ends the running task that was created last.
    fn end(&mut self, state: TaskState) {
        let view = self.bed.view();
        let task = view.tasks().filter(|task| runs(task)).max_by_key(|task| task.meta.created_at);
        self.bed.set_task(task.unwrap(), state);
        self.bed.settle(MINUTE);
    }

    /// Returns the version of the secret in each running task, after a minute.
    fn versions(&mut self) -> Vec<u64> {
        self.bed.settle(MINUTE);
        let view = self.bed.view();
        let data = view.tasks().filter(|task| runs(task)).flat_map(|task| &task.spec.container.data);
        let mut versions: Vec<u64> = data.map(|data| view.data_object(&data.id).unwrap().revision).collect();
        versions.sort_unstable();
        versions
    }
}

#[test]
fn only_running_tasks_are_replaced_and_the_next_run_gets_the_newest_version() {
    for (mode, end) in
        MODES.into_iter().flat_map(|mode| [(mode, TaskState::Complete), (mode, TaskState::Failed)])
    {
        let mut world = World::new(once(mode));
        world.end(end);
        assert_eq!((world.rotate("two"), world.versions()), (vec!["app".into()], vec![2]), "{mode:?} {end}");
        world.end(end);
        for text in ["three", "three", "four"] {
            assert_eq!((world.rotate(text), world.versions()), (vec![], vec![]), "{mode:?} {end}");
        }
        world.deploy("four", |task| task.force_update += 1);
        assert_eq!(world.versions(), [4, 4], "{mode:?} {end}");
    }
}

#[test]
fn a_deploy_that_only_rotates_a_secret_repeats_only_failed_work() {
    for mode in MODES {
        let mut world = World::new(once(mode));
        world.end(TaskState::Complete);
        world.end(TaskState::Failed);
        world.deploy("two", |_| {});
        assert_eq!(world.versions(), [2], "{mode:?}");
        world.end(TaskState::Complete);
        world.deploy("three", |_| {});
        let (id, version) = (world.id, world.bed.view().service(&world.id).unwrap().meta.version);
        world.command(|draft, _| control::service::rollback(draft, &id, version).unwrap());
        assert_eq!(world.versions(), [0; 0], "{mode:?}");
        world.deploy("four", |task| task.container.image = "image:2".into());
        assert_eq!(world.versions(), [4, 4], "{mode:?}");
    }
}

#[test]
fn the_same_content_finishes_a_rotation_that_has_failed() {
    for action in [FailureAction::Rollback, FailureAction::Pause] {
        let mut world = World::new(service("app").replicas(3).with(|spec, _| {
            (spec.update.failure_action, spec.update.delay) = (action, Duration::from_secs(1));
        }));
        world.rotate("two");
        world.end(TaskState::Failed);
        assert!(world.versions().contains(&1), "{action:?}");
        assert_eq!((world.rotate("two"), world.versions()), (vec!["app".into()], vec![2; 3]), "{action:?}");
        assert_eq!(world.rotate("two"), [""; 0]);
    }
}

#[test]
fn the_same_content_resumes_an_update_that_has_paused_at_its_last_task() {
    let mut world = World::new(service("app").replicas(1));
    world.rotate("two");
    world.end(TaskState::Failed);
    let is_paused = |world: &World| world.bed.view().service(&world.id).unwrap().is_paused();
    assert!(is_paused(&world));
    assert_eq!((world.rotate("two"), world.versions()), (vec!["app".into()], vec![2]));
    assert!(!is_paused(&world));
}

#[test]
fn what_a_paused_update_has_left_running_is_in_use() {
    let kind = MountKind::Volume(VolumeMount::default());
    let mount = Mount { kind, source: "files".into(), target: "/data".into(), read_only: false };
    let mut world = World::new(service("app").replicas(2).with(|_, task| task.container.mounts.push(mount)));
    world.bed.broken.extend(["broken:1".to_owned()]);
    world.deploy("one", |task| {
        let container = &mut task.container;
        (container.image, container.data, container.mounts) = ("broken:1".into(), Vec::new(), Vec::new());
    });
    assert_eq!(world.versions(), [1, 1]);
    let (id, service) = (secret(&world.bed.view()), world.id);
    world.command(|draft, ctx| {
        assert_eq!(crate::volume::control::services_with(draft, "files"), ["app"]);
        let refusal = data::remove(draft, &id).unwrap_err().to_string();
        assert!(refusal.contains("in use by running tasks of service app"), "{refusal}");
        let pruned = apply(draft, &[Command::RemoveData(DataKind::Secret, "pw".into())], ctx);
        assert!(!pruned.unwrap()[0].changed);
        control::service::remove(draft, &service).unwrap();
        data::remove(draft, &id).unwrap();
    });
}
