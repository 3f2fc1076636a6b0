//! Deploys of the stack `shop` on the control loops. The stack model has the sequences with faults.

mod moves;

use std::time::Duration;

use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::meta::REVISION_LABEL;
use swarm_types::network::{AttachmentSpec, NetworkSpec};
use swarm_types::service::pre_deploy::{PreDeploy, Step};
use swarm_types::service::version::Author;
use swarm_types::service::{Dependency, ServiceSpec};
use swarm_types::stack::DeployState::{self, Failed, Running, Succeeded, Superseded, Undone};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::testing::service;

use super::control::{Action, Intent, Request, apply};
use super::*;
use crate::context::Context;
use crate::control::apply::{Command, NamedNetworks};
use crate::control::{Denied, history, stack_limit};
use crate::dry_run::DryRun;
use crate::store::Draft;
use crate::testbed::{Loops, Testbed};

const MINUTE: Duration = Duration::from_secs(60);
const BROKEN: &str = "broken:1";

/// Returns a spec of the stack. `words`: its name, its image, and any of `step`, `data`, `net`, `after=NAME`, a port, a domain.
fn spec(words: &str) -> ServiceSpec {
    let words: Vec<&str> = words.split(' ').collect();
    let builder = service(words[0]).image(words[1]).with(|spec, task| {
        spec.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
        for word in &words[2..] {
            let kind = MountKind::Volume(VolumeMount::default());
            match (*word, word.strip_prefix("after="), word.parse::<u16>()) {
                ("step", ..) => spec.pre_deploy = Some(Box::new(PreDeploy::new(vec!["migrate".into()]))),
                ("data", ..) => task.container.mounts.push(Mount {
                    kind,
                    source: "data".into(),
                    target: "/d".into(),
                    read_only: false,
                }),
                ("net", ..) => {
                    task.networks.push(AttachmentSpec { network: "net".into(), ..AttachmentSpec::default() })
                }
                (_, Some(other), _) => {
                    spec.depends_on.push(Dependency { service: other.into(), ..Dependency::default() })
                }
                (_, _, Ok(published)) => spec.endpoint.ports.push(swarm_types::network::endpoint::Port {
                    published,
                    target: 80,
                    ..Default::default()
                }),
                _ => spec.domains.push(word.parse().unwrap()),
            }
        }
    });
    builder.build()
}

fn submit(world: &mut Testbed, request: &Request) -> Result<(), Denied> {
    let mut draft = Draft::new(world.view(), world.now);
    apply(&mut draft, request, &mut Context { now: world.now, ids: &mut world.ids })?;
    history::record(&mut draft, &Author { user: "ann".into(), machine: "m1".into() }, |_| 0);
    world.commit(&draft.into_transaction());
    Ok(())
}

fn intent(action: Action, number: u64) -> Intent {
    Intent { stack: "shop".into(), action, number, ..Intent::default() }
}

/// Returns the next deploy, with `--prune`. It changes the services whose specs differ.
fn request(world: &Testbed, file: &[&str]) -> Request {
    let (view, specs) = (world.view(), Vec::from_iter(file.iter().map(|words| spec(words))));
    let number = last_deploy(&view, "shop") + 1;
    let services = Vec::from_iter(specs.iter().map(|spec| spec.annotations.name.clone()));
    let names = services_of(&view, "shop").map(|old| old.spec.annotations.name.clone());
    let removals = names.filter(|name| !services.contains(name)).map(Command::RemoveService);
    let change = |mut spec: ServiceSpec| {
        spec.annotations.labels.insert(REVISION_LABEL.into(), number.to_string());
        let old = view.service_by_name(&spec.annotations.name);
        let spec = NamedNetworks { spec, networks: Vec::new(), safeguards: Default::default() };
        match old {
            Some(old) => Command::UpdateService { id: old.id, version: old.meta.version, spec },
            None => Command::CreateService(spec),
        }
    };
    let commands = removals.chain(specs.iter().cloned().map(change)).collect();
    Request { commands, intent: Some(Intent { services, ..intent(Action::Deploy, number) }) }
}

/// Applies a deploy, and lets another leader continue.
fn begin(world: &mut Testbed, file: &[&str]) -> Result<(), Denied> {
    let request = request(world, file);
    submit(world, &request)?;
    world.loops = Loops::restore(&world.view());
    Ok(())
}

fn deploy(world: &mut Testbed, file: &[&str]) {
    begin(world, file).unwrap();
    world.settle(MINUTE);
}

fn first(file: &[&str]) -> Testbed {
    let mut world = Testbed::new(&["a"]);
    world.crashing.push(BROKEN.into());
    world.change(|draft| {
        draft.put_cluster(Default::default());
        draft.put_network(crate::allocator::subnet::ingress(draft, "cluster".into()).unwrap());
    });
    let mut network = NetworkSpec::default();
    (network.annotations.name, network.annotations.labels) = ("net".into(), spec("a b").annotations.labels);
    submit(&mut world, &Request { commands: vec![Command::CreateNetwork(network)], intent: None }).unwrap();
    deploy(&mut world, file);
    end_steps(&mut world, TaskState::Complete);
    world
}

fn steps(world: &Testbed) -> Vec<Arc<Task>> {
    world.view().tasks().filter(|task| task.is_live() && Step::of(&task.service).is_some()).cloned().collect()
}

fn end_steps(world: &mut Testbed, state: TaskState) {
    steps(world).iter().for_each(|task| world.set_task(task, state));
    world.settle(MINUTE);
}

fn roll_back(world: &mut Testbed, rolled_back: &[&str], removed: &[&str]) {
    let view = world.view();
    let back = |name: &&str| {
        let old = view.service_by_name(name).unwrap();
        Command::RollBackService {
            id: old.id,
            version: old.meta.version,
            to: crate::control::service::To::Previous,
        }
    };
    let removals = removed.iter().map(|name| Command::RemoveService((*name).to_owned()));
    let commands = rolled_back.iter().map(back).chain(removals).collect();
    submit(world, &Request { commands, intent: Some(intent(Action::RollBack, last_deploy(&view, "shop"))) })
        .unwrap();
}

/// Returns the services and images of the tasks that have a node and have not ended.
fn placed(world: &Testbed) -> String {
    let view = world.view();
    let tasks = view
        .tasks()
        .filter(|task| task.is_live() && !task.node.is_empty() && Step::of(&task.service).is_none());
    let mut all = Vec::from_iter(
        tasks.map(|task| format!("{}={}", task.service_annotations.name, task.spec.container.image)),
    );
    all.sort();
    all.join(" ")
}

fn record(world: &Testbed) -> Arc<Stack> {
    record_of(&world.view(), "shop").unwrap().clone()
}

fn states(world: &Testbed) -> Vec<DeployState> {
    record(world).deploys.iter().map(|deploy| deploy.state).collect()
}

#[test]
fn removals_follow_a_step_and_are_undone_with_its_deploy() {
    let mut world = first(&["web w:1 step", "old o:1"]);
    deploy(&mut world, &["web w:2 step"]);
    assert_eq!((placed(&world).as_str(), states(&world)), ("old=o:1 web=w:1", vec![Succeeded, Running]));
    end_steps(&mut world, TaskState::Complete);
    assert_eq!((placed(&world).as_str(), states(&world)), ("web=w:2", vec![Succeeded, Succeeded]));
    let last = record(&world).deploys[1].clone();
    assert_eq!(
        (last.author.user.as_str(), last.services[0].version, last.removals[0].is_done),
        ("ann", 2, true)
    );
    roll_back(&mut world, &["web"], &[]);
    world.settle(MINUTE);
    assert_eq!((placed(&world).as_str(), states(&world)), ("old=o:1 web=w:1", vec![Succeeded, Undone]));
}

#[test]
fn a_deploy_that_does_not_succeed_removes_nothing() {
    let ends: [fn(&mut Testbed); 4] = [
        |world| end_steps(world, TaskState::Failed),
        |world| roll_back(world, &[], &["new"]),
        |world| deploy(world, &["new n:1 step", "old o:1"]),
        |world| {
            submit(world, &Request { commands: vec![Command::RemoveService("new".into())], intent: None })
                .unwrap()
        },
    ];
    for (end, state) in ends.into_iter().zip([Failed, Undone, Superseded, Failed]) {
        let mut world = first(&["old o:1"]);
        deploy(&mut world, &["new n:1 step"]);
        end(&mut world);
        end_steps(&mut world, TaskState::Complete);
        assert!(placed(&world).contains("old=o:1"), "{state:?}");
        assert_eq!(states(&world)[1], state);
    }
}

#[test]
fn a_removed_writer_stops_before_its_successor_and_any_step() {
    let mut world = first(&["db d:1 data", "web w:1 step", "old o:1"]);
    begin(&mut world, &["postgres d:1 data", "web w:2 step"]).unwrap();
    world.passes();
    assert_eq!((placed(&world).as_str(), steps(&world).len()), ("db=d:1 old=o:1 web=w:1", 0));
    world.settle(MINUTE);
    assert_eq!((placed(&world).as_str(), steps(&world).len()), ("old=o:1 postgres=d:1 web=w:1", 1));
    end_steps(&mut world, TaskState::Failed);
    roll_back(&mut world, &["web"], &["postgres"]);
    world.passes();
    assert_eq!(placed(&world), "old=o:1 postgres=d:1 web=w:1");
    world.settle(MINUTE);
    assert_eq!(placed(&world), "db=d:1 old=o:1 web=w:1");
}

#[test]
fn a_restored_writer_waits_for_the_rollback_of_the_service_that_took_its_volume() {
    let mut world = first(&["db d:1 data", "app a:1"]);
    deploy(&mut world, &["app a:2 data"]);
    roll_back(&mut world, &["app"], &[]);
    for _ in 0..20 {
        world.passes();
        assert!(!placed(&world).contains("a:2") || !placed(&world).contains("db"), "{}", placed(&world));
        world.agents();
    }
    world.settle(MINUTE);
    assert_eq!(placed(&world), "app=a:1 db=d:1");
}

#[test]
fn failed_deploys_keep_the_last_good_one_and_its_services() {
    let mut world = first(&["web w:1", "a a:1", "b b:1"]);
    deploy(&mut world, &["web broken:1", "b broken:1", "added n:1"]);
    for _ in 0..12 {
        deploy(&mut world, &["web broken:1"]);
    }
    let stack = record(&world);
    assert_eq!(
        Vec::from_iter(stack.deploys.iter().map(|one| one.number)),
        [1, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14]
    );
    assert!(stack.deploys[10].cause.starts_with("web: web.1 is failing"), "{:?}", stack.deploys[10]);
    roll_back(&mut world, &["web"], &[]);
    world.settle(MINUTE);
    assert_eq!(placed(&world), "a=a:1 b=b:1 web=w:1");
}

#[test]
fn a_failed_deploy_succeeds_when_its_service_is_repaired() {
    let mut world = first(&["web w:1", "old o:1"]);
    deploy(&mut world, &["web w:2 step", "new broken:1"]);
    end_steps(&mut world, TaskState::Complete);
    assert_eq!(states(&world), [Succeeded, Failed]);
    world.crashing.clear();
    world.settle(10 * MINUTE);
    assert_eq!(
        (placed(&world).as_str(), states(&world)),
        ("new=broken:1 web=w:2", vec![Succeeded, Succeeded])
    );
}

#[test]
fn the_networks_of_a_removed_stack_go_with_their_last_task_unless_they_are_used_again() {
    for is_deployed_again in [false, true] {
        let mut world = first(&["web w:1 net"]);
        let commands = vec![Command::RemoveService("web".into()), Command::RemoveNetwork("net".into())];
        submit(&mut world, &Request { commands, intent: Some(intent(Action::Remove, 0)) }).unwrap();
        world.passes();
        assert!(world.view().network_by_name("net").is_some() && world.view().stacks().next().is_none());
        if is_deployed_again {
            begin(&mut world, &["web w:1 net"]).unwrap();
        }
        world.settle(MINUTE);
        let left = world.view().network_by_name("net").map(|network| network.is_removed);
        assert_eq!(left, is_deployed_again.then_some(false));
    }
}

#[test]
fn the_record_goes_with_the_last_service() {
    let mut world = first(&["web w:1"]);
    submit(&mut world, &Request { commands: vec![Command::RemoveService("web".into())], intent: None })
        .unwrap();
    assert_eq!(last_deploy(&world.view(), "shop"), 0);
    world.passes();
    assert_eq!(world.view().stacks().count(), 0);
}

#[test]
fn a_user_of_another_stack_can_neither_write_the_record_nor_remove_its_network() {
    let world = first(&["web w:1"]);
    let network = vec![Command::RemoveNetwork("net".into())];
    let mut without_record = world.clone();
    without_record.change(|draft| assert!(draft.delete_stack(&Stack::id_of("shop"))));
    for (mut world, commands) in [(world, Vec::new()), (without_record, network)] {
        let mut draft = Draft::new(world.view(), world.now);
        let request = Request { commands, intent: Some(intent(Action::Remove, 0)) };
        apply(&mut draft, &request, &mut Context { now: world.now, ids: &mut world.ids }).unwrap();
        let may = |rights: &str| stack_limit::check(&draft, &rights.parse().unwrap()).is_ok();
        assert!(may("operator,stack=shop") && !may("operator,stack=blog"));
    }
}

#[test]
fn a_removal_that_waits_needs_the_same_rights_as_one_that_does_not() {
    // Without swarm-cronjob, the cluster takes over the job of the other stack.
    let mut world = first(&["shop_cron swarm-cronjob:1", "shop_web w:1"]);
    let job = service("job").replicas(0).with(|spec, task| {
        let labels = [("swarm.cronjob.enable", "true"), ("swarm.cronjob.schedule", "* * * * *")];
        spec.annotations.labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        task.restart.condition = swarm_types::task::policy::RestartCondition::None;
    });
    world.service(job.build());
    for web in ["shop_web w:2", "shop_web w:2 step"] {
        let (mut draft, request) = (Draft::new(world.view(), world.now), request(&world, &[web]));
        apply(&mut draft, &request, &mut Context { now: world.now, ids: &mut world.ids }).unwrap();
        let refusal = stack_limit::check(&draft, &"operator,stack=shop".parse().unwrap()).unwrap_err();
        assert!(refusal.contains("would change another stack"), "{web}: {refusal}");
    }
}

#[test]
fn a_dry_run_shows_the_removals_that_follow_a_deploy() {
    let world = first(&["old o:1"]);
    let mut run = DryRun::new(world.view(), world.now, swarm_types::id::Seed(3));
    run.write(|draft, ctx| apply(draft, &request(&world, &["new n:1 step"]), ctx)).unwrap();
    let steps = run.finish(&|| true).steps;
    let last = steps.last().unwrap();
    assert_eq!((last.action.as_str(), last.name().as_str()), ("stop", "old.1"));
}

#[test]
fn a_deploy_that_only_lacks_nodes_is_a_return_point() {
    let mut world = first(&["web w:1", "gpu g:1"]);
    let mut second = request(&world, &["web w:2", "gpu g:1"]);
    let Command::UpdateService { spec: gpu, .. } = &mut second.commands[1] else { unreachable!() };
    gpu.spec.mode = swarm_types::service::Mode::Replicated { replicas: 2 };
    Arc::make_mut(&mut gpu.spec.task).placement.max_replicas_per_node = 1;
    submit(&mut world, &second).unwrap();
    world.settle(MINUTE);
    deploy(&mut world, &["web broken:1", "gpu g:1"]);
    assert_eq!(states(&world), [Succeeded, Failed, Failed]);
    assert_eq!(record(&world).return_point.as_ref().unwrap().deploy, 2);
}

#[test]
fn a_deploy_fails_with_the_update_that_it_has_taken_over() {
    let mut world = first(&["web w:1", "old o:1"]);
    let mut second = request(&world, &["web broken:1 step"]);
    let Command::UpdateService { spec: web, .. } = &mut second.commands[1] else { unreachable!() };
    web.spec.update.failure_action = swarm_types::task::policy::FailureAction::Rollback;
    submit(&mut world, &second).unwrap();
    world.passes();
    steps(&world).iter().for_each(|task| world.set_task(task, TaskState::Complete));
    world.passes();
    let mut third = request(&world, &["web broken:1 step"]);
    third.commands.truncate(1);
    submit(&mut world, &third).unwrap();
    world.now = world.now.plus(Duration::from_millis(1));
    world.settle(MINUTE);
    assert_eq!(
        (placed(&world).as_str(), states(&world)),
        ("old=o:1 web=w:1", vec![Succeeded, Superseded, Failed])
    );
}

#[test]
fn the_migration_keeps_safeguards_networks_and_snapshots_and_writes_no_service() {
    use swarm_types::data::{DataKind, DataObject};
    use swarm_types::stack::RemovedService;
    use swarm_types::volume::Volume;
    use swarm_types::volume::snapshot::DeploySnapshot;

    let mut world = Testbed::new(&["a"]);
    let mut web = spec("web w:1");
    web.annotations.labels.insert(REVISION_LABEL.into(), "1".into());
    let labels = web.annotations.labels.clone();
    world.service(web);
    world.settle(MINUTE);
    let snapshot = DeploySnapshot { stack: "shop".into(), revision: 2, ..DeploySnapshot::default() };
    world.change(|draft| {
        draft.put_cluster(swarm_types::cluster::Cluster::default());
        let mut config = DataObject { id: "c".into(), kind: DataKind::Config, ..DataObject::default() };
        (config.spec.annotations.name, config.spec.annotations.labels) =
            ("shop.removed".into(), labels.clone());
        config.spec.annotations.labels.insert(REVISION_LABEL.into(), "2".into());
        draft.put_data(config);
        let mut volume =
            Volume { id: "v".into(), deploy_snapshot: Some(Box::new(snapshot.clone())), ..Volume::default() };
        volume.spec.annotations.name = "data".into();
        draft.put_volume(volume);
    });
    let cron = RemovedService {
        deploy: 2,
        spec: spec("cron c:1"),
        networks: vec!["jobs".into()],
        is_stack_scoped: true,
        ..Default::default()
    };
    let foreign = RemovedService { spec: service("other").build(), ..cron.clone() };
    let network = |name: &str| {
        let annotations = swarm_types::meta::Annotations { name: name.into(), labels: labels.clone() };
        NetworkSpec { annotations, ..NetworkSpec::default() }
    };
    let removed = migration::Removed {
        services: vec![cron.clone(), foreign],
        networks: ["jobs", "unused"].map(network).into(),
    };

    assert_eq!(migration::stacks(&world.view()), ["shop"]);
    let mut draft = Draft::new(world.view(), world.now);
    migration::migrate(
        &mut draft,
        "shop",
        |_| removed.clone(),
        &mut Context { now: world.now, ids: &mut world.ids },
    );
    let is_of_service = |change: &crate::store::Change| {
        matches!(change.key(), crate::store::Key::Service(_) | crate::store::Key::Task(_))
    };
    assert!(!draft.changes().iter().any(is_of_service));
    let point = record_of(&draft, "shop").unwrap().return_point.clone().unwrap();
    assert_eq!((point.deploy, point.services, &point.snapshots["data"]), (1, vec![cron], &snapshot));
    assert_eq!(last_deploy(&draft, "shop"), 2);
    assert_eq!(["jobs", "unused"].map(|name| draft.network_by_name(name).is_some()), [true, false]);
    assert!(draft.data().next().is_none() && migration::stacks(&draft).is_empty());
}
