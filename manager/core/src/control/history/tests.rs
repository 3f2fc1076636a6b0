//! Versions of services, as commands and the leader's loops change them.

use swarm_types::data::{Content, DataKind, DataReference, DataSpec};
use swarm_types::id::{IdSource, Seed};
use swarm_types::meta::{Annotations, Labels};
use swarm_types::service::pre_deploy::PreDeploy;
use swarm_types::service::{UpdateState, UpdateStatus};
use swarm_types::testing;
use swarm_types::time::Timestamp;

use super::*;
use crate::context::Context;
use crate::control::{data, service};
use crate::control_loop::ControlLoop;
use crate::plan::Plan;
use crate::service::pre_deploy;
use crate::service::versions::missing;
use crate::store::{KeptVersions, Object, Store, Transaction};
use crate::task::reaper::Reaper;

/// A store with the service `web`, which alice has created and which follows the secret `db`.
struct World {
    store: Store,
    /// Size of each spec.
    bytes: usize,
}

impl World {
    fn new() -> World {
        let mut world = World { store: Store::default(), bytes: 1000 };
        world.command("alice", |draft, ctx| {
            let annotations = Annotations { name: "db".into(), ..Annotations::default() };
            let secret = DataSpec { annotations, content: Content::from(vec![0]), is_template: false };
            data::create(draft, DataKind::Secret, secret, ctx).unwrap();
            let reference = DataReference { name: "db".into(), mode: 0o444, ..DataReference::default() };
            let spec = testing::service("web").with(|_, task| task.container.data = vec![reference]).build();
            service::create(draft, spec, ctx).unwrap();
        });
        world
    }

    fn command(&mut self, user: &str, decide: impl FnOnce(&mut Draft, &mut Context<'_>)) {
        let index = self.store.view().version() + 1;
        let mut draft = Draft::new(self.store.view(), Timestamp(index * 1000));
        let (now, mut ids) = (draft.now(), IdSource::new(Seed(index)));
        decide(&mut draft, &mut Context { now, ids: &mut ids });
        record(&mut draft, &Author { user: user.into(), machine: "m1".into() }, |_| self.bytes);
        self.store.apply(index, &draft.into_transaction()).unwrap();
    }

    /// Writes the service as a loop or a former release does.
    fn write(&mut self, service: Service) {
        let index = self.store.view().version() + 1;
        let mut draft = Draft::new(self.store.view(), Timestamp(index * 1000));
        draft.put_service(service);
        self.store.apply(index, &draft.into_transaction()).unwrap();
    }

    fn web(&self) -> Service {
        Service::clone(self.store.view().service_by_name("web").unwrap())
    }

    fn update(&mut self, user: &str, spec: ServiceSpec) {
        let web = self.web();
        self.command(user, |draft, _| service::update(draft, &web.id, web.meta.version, spec).unwrap());
    }

    fn set_image(&mut self, user: &str, image: &str) {
        let mut spec = self.web().spec;
        Arc::make_mut(&mut spec.task).container.image = image.into();
        self.update(user, spec);
    }

    fn rotate(&mut self, content: u8) {
        self.command("bob", |draft, ctx| {
            let id = draft.data_by_name(DataKind::Secret, "db").unwrap().id;
            data::update(draft, &id, Some(Content::from(vec![content])), Labels::new(), ctx).unwrap();
        });
    }

    /// Returns the number of secrets that the reaper leaves.
    fn secrets_left(&self) -> usize {
        let (view, now) = (self.store.view(), Timestamp(1_000_000));
        let mut plan = Plan::new(view.clone(), now);
        let mut ids = IdSource::new(Seed(1));
        let _wake = Reaper::restore(&view).plan(&mut plan, &mut Context { now, ids: &mut ids });
        plan.data().count()
    }

    fn lines(&self) -> Vec<String> {
        let line = |v: &Arc<ServiceVersion>| {
            format!("{} {} {} {}", v.number, v.at.0, v.author.user, v.spec.task.container.image)
        };
        list(&self.store.view(), &self.web()).iter().map(line).collect()
    }
}

#[test]
fn each_change_of_the_spec_is_a_version_with_its_author() {
    let mut world = World::new();
    world.set_image("bob", "image:2");
    world.update("carol", ServiceSpec { sent: "{}".into(), ..world.web().spec });
    assert_eq!(world.lines(), ["1 1000 alice image:1", "2 2000 bob image:2"]);
}

#[test]
fn a_rollback_by_the_cluster_keeps_its_number() {
    let mut world = World::new();
    let first = world.web().spec;
    world.set_image("bob", "image:2");
    let (state, started_at) = (UpdateState::RollbackCompleted, Timestamp(2500));
    let update_status = Some(UpdateStatus { state, started_at, ..UpdateStatus::default() });
    let mut rolled = Service { spec: first, ..world.web() };
    rolled.releases.previous = None;
    rolled.releases.current.set_status(update_status);
    world.write(rolled);
    assert_eq!(world.lines()[2..], ["3 2500  image:1"]);
    world.set_image("bob", "image:3");
    assert_eq!(world.lines()[2..], ["3 2500  image:1", "4 4000 bob image:3"]);
}

#[test]
fn a_service_that_was_stored_without_versions_gets_them() {
    let mut world = World::new();
    world.write(Service { versions: Vec::new(), ..world.web() });
    world.set_image("bob", "image:3");
    assert_eq!(world.lines(), ["1 1000  image:1", "2 3000 bob image:3"]);
}

#[test]
fn the_oldest_versions_go_with_their_secrets() {
    let mut world = World::new();
    for content in 1..=24 {
        world.rotate(content);
    }
    let versions = world.web().versions;
    assert_eq!((versions.len(), versions[0].number, world.secrets_left()), (KEPT, 6, KEPT));
    world.update("alice", versions[0].spec.clone());
    let view = world.store.view();
    let secret = view.data_object(&world.web().spec.task.container.data[0].id).unwrap();
    assert_eq!(secret.spec.content, Content::from(vec![5]), "the secret of version 6");
    world.bytes = KEPT_BYTES + 1;
    world.set_image("alice", "image:2");
    assert_eq!(world.web().versions.iter().map(|version| version.number).collect::<Vec<_>>(), [27]);
}

#[test]
fn a_removed_secret_is_missing() {
    let mut world = World::new();
    let first = world.web().spec;
    assert!(missing(&world.store.view(), &first).is_empty());
    world.update("alice", testing::service("web").build());
    world.command("alice", |draft, _| data::remove(draft, &first.task.container.data[0].id).unwrap());
    assert_eq!(missing(&world.store.view(), &first), ["secret db"]);
}

#[test]
fn a_write_has_only_its_new_version() {
    let mut world = World::new();
    for number in 2..=25 {
        world.set_image("bob", &format!("image:{number}"));
    }
    let web = world.web();
    let mut spec = web.spec.clone();
    Arc::make_mut(&mut spec.task).container.image = "image:26".into();
    let mut draft = Draft::new(world.store.view(), Timestamp(26_000));
    service::update(&mut draft, &web.id, web.meta.version, spec).unwrap();
    record(&mut draft, &Author::default(), |_| 1);
    let transaction = draft.into_transaction();
    let [Change::PutService(sent, kept)] = &transaction.changes[..] else { panic!("{transaction:?}") };
    assert_eq!((sent.versions.len(), *kept), (1, KeptVersions(KEPT - 1)));

    let numbers = |world: &World| world.web().versions.iter().map(|one| one.number).collect::<Vec<_>>();
    world.store.apply(26, &transaction).unwrap();
    world.write(swarm_types::testing::with_update(world.web(), UpdateState::Updating));
    assert_eq!(numbers(&world), (7..=26).collect::<Vec<u64>>());

    let without = Object::Service(Arc::new(Service { versions: Vec::new(), ..web }));
    world.store = Store::restore(25, Timestamp(25_000), [without]);
    world.store.apply(26, &Transaction { requires: Vec::new(), ..transaction }).unwrap();
    assert_eq!(numbers(&world), [26], "on a manager with the snapshot of a former release");
}

#[test]
fn a_release_with_a_step_returns_to_the_secret_of_its_version() {
    let mut world = World::new();
    let step = Some(Box::new(PreDeploy::new(vec!["up".into()])));
    world.update("alice", ServiceSpec { pre_deploy: step, ..world.web().spec });
    let wanted = world.web().spec;
    world.rotate(1);
    world.update("alice", wanted);
    assert!(world.web().has_open_release());
    let released_secret = |world: &World| {
        let mut draft = Draft::new(world.store.view(), Timestamp(9000));
        pre_deploy::control::release(&mut draft, &world.web()).unwrap();
        let released = draft.service(&world.web().id).unwrap();
        draft.data_object(&released.spec.task.container.data[0].id).unwrap().spec.content.clone()
    };
    assert_eq!(released_secret(&world), Content::from(vec![0]));
    world.rotate(2);
    assert_eq!(released_secret(&world), Content::from(vec![2]), "a version from the time of the step");
}
