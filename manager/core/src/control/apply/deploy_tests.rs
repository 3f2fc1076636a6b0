//! Tests of deploys that change several services, or repeat one.

use std::time::Duration;

use swarm_types::domain::Domain;
use swarm_types::network::endpoint::Port;
use swarm_types::service::pre_deploy::PreDeploy;
use swarm_types::service::rollout::Rollout;
use swarm_types::service::{Dependency, DependencyCondition, Mode};
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::state::TaskState;
use swarm_types::testing;

use super::*;
use crate::allocator::subnet;
use crate::service::rollout::{self, Since};
use crate::store::Object;
use crate::testbed::Testbed;

const MINUTE: Duration = Duration::from_secs(60);

fn world() -> Testbed {
    let mut world = Testbed::new(&["w1", "w2"]);
    world.crashing.push("bad".into());
    world.change(|draft| {
        draft.put_network(subnet::ingress(draft, "cluster".into()).unwrap());
    });
    world
}

fn stored(world: &Testbed, name: &str) -> Arc<Service> {
    world.view().service_by_name(name).unwrap().clone()
}

fn put(world: &Testbed, spec: &ServiceSpec) -> Command {
    let old = world.view().service_by_name(&spec.annotations.name).map(|old| (old.id, old.meta.version));
    let spec = NamedNetworks { safeguards: Safeguards::default(), spec: spec.clone(), networks: Vec::new() };
    match old {
        Some((id, version)) => Command::UpdateService { id, version, spec },
        None => Command::CreateService(spec),
    }
}

fn commit(world: &mut Testbed, commands: &[Command]) -> Result<(), Denied> {
    let (mut draft, mut ids) = (Draft::new(world.view(), world.now), IdSource::new(Seed(world.now.0)));
    apply(&mut draft, commands, &mut Context { now: world.now, ids: &mut ids })?;
    crate::control::history::record(&mut draft, &Default::default(), |_| 0);
    world.commit(&draft.into_transaction());
    Ok(())
}

fn deploy(world: &mut Testbed, specs: &[&ServiceSpec]) -> Result<(), Denied> {
    let commands: Vec<Command> = specs.iter().map(|spec| put(world, spec)).collect();
    commit(world, &commands)?;
    world.settle(MINUTE);
    Ok(())
}

/// Returns a service with a port, if `entrance` is a number, or with a domain.
fn reached_by(name: &str, entrance: &str) -> ServiceSpec {
    let spec = testing::service(name).with(|spec, _| match entrance.parse() {
        Ok(published) => spec.endpoint.ports.push(Port { published, target: 80, ..Port::default() }),
        Err(_) => spec.domains.push(Domain { name: entrance.into(), ..Domain::default() }),
    });
    spec.build()
}

/// Returns the allocated ports and the domains of a service.
fn entrances(world: &Testbed, name: &str) -> Vec<String> {
    let service = stored(world, name);
    let ports = service.endpoint.ports.iter().map(|port| port.published.to_string());
    ports.chain(service.spec.domains.iter().map(|domain| domain.name.clone())).collect()
}

fn after(name: &str, image: &str, other: &str) -> ServiceSpec {
    let dependency = Dependency { service: other.into(), condition: DependencyCondition::Running };
    testing::service(name).image(image).with(|spec, _| spec.depends_on = vec![dependency]).build()
}

fn with_step(spec: ServiceSpec) -> ServiceSpec {
    ServiceSpec { pre_deploy: Some(Box::new(PreDeploy::new(vec!["up".into()]))), ..spec }
}

/// Returns a service or job that is not restarted.
fn once(image: &str, mode: Mode) -> ServiceSpec {
    let spec = testing::service("init").image(image).with(|spec, task| {
        (spec.mode, task.restart.condition) = (mode, RestartCondition::None);
    });
    spec.build()
}

fn complete(world: &mut Testbed, name: &str) {
    let (view, id) = (world.view(), stored(world, name).id);
    let task = view.tasks_of_service(&id).find(|task| task.status.state == TaskState::Running);
    world.set_task(task.expect("a task runs"), TaskState::Complete);
    world.settle(MINUTE);
}

fn result(world: &Testbed, name: &str) -> String {
    let service = stored(world, name);
    match rollout::read(&world.view(), &service, Since::change_of(&service), world.now).0 {
        Rollout::Failed(failure) => format!("{}: {}", failure.cause.as_str(), failure.message),
        other @ (Rollout::InProgress | Rollout::Succeeded) => other.as_str().to_owned(),
    }
}

#[test]
fn services_swap_ports_and_domains_and_roll_that_back() {
    for (one, other) in [("8080", "8081"), ("a.example", "b.example"), ("8080", "a.example")] {
        let mut world = world();
        deploy(&mut world, &[&reached_by("a", one), &reached_by("b", other)]).unwrap();
        let commands = [put(&world, &reached_by("a", other)), put(&world, &reached_by("b", one))];
        commit(&mut world, &commands).unwrap();
        let before = world.last_events.iter().filter_map(|event| match event.before()? {
            Object::Service(old) => Some(old.endpoint.ports.len() + old.spec.domains.len()),
            _ => None,
        });
        assert_eq!(before.collect::<Vec<_>>(), [1, 1], "watchers see one whole change of each service");
        world.settle(MINUTE);
        assert_eq!([entrances(&world, "a"), entrances(&world, "b")], [[other], [one]]);
        let back = ["a", "b"].map(|name| stored(&world, name));
        commit(
            &mut world,
            &back.map(|old| Command::RollBackService {
                id: old.id,
                version: old.meta.version,
                to: crate::control::service::To::Previous,
            }),
        )
        .unwrap();
        world.settle(MINUTE);
        assert_eq!([entrances(&world, "a"), entrances(&world, "b")], [[one], [other]]);
    }
}

#[test]
fn a_new_service_takes_over_from_one_that_is_removed_after_it() {
    let cases = [("8080", "8080"), ("a.example", "a.example"), ("443", "a.example"), ("a.example", "443")];
    for (old, new) in cases {
        let mut world = world();
        deploy(&mut world, &[&reached_by("web", old)]).unwrap();
        let commands = [put(&world, &reached_by("site", new)), Command::RemoveService("web".into())];
        commit(&mut world, &commands).unwrap();
        world.settle(MINUTE);
        assert_eq!(entrances(&world, "site"), [new]);
        deploy(&mut world, &[&reached_by("site", old)]).unwrap();
        assert_eq!(entrances(&world, "site"), [old]);
    }
}

#[test]
fn a_port_that_its_service_still_needs_is_refused() {
    let mut world = world();
    let (holder, taker) = (reached_by("a", "8080"), reached_by("b", "8080"));
    deploy(&mut world, &[&holder]).unwrap();
    for specs in [vec![&taker], vec![&holder, &taker], vec![&taker, &holder]] {
        let denied = deploy(&mut world, &specs).unwrap_err().to_string();
        assert!(denied.starts_with("port '8080' is already in use by service 'a'"), "{denied}");
    }
    let pending = with_step(testing::service("a").image("image:2").build());
    let denied = deploy(&mut world, &[&pending, &taker]).unwrap_err().to_string();
    assert!(denied.contains("cannot move to another service while a pre-deploy step runs"), "{denied}");
    assert_eq!(entrances(&world, "a"), ["8080"]);
}

#[test]
fn the_same_spec_runs_again_only_what_has_failed_permanently() {
    for mode in [Mode::ReplicatedJob { completions: 1, concurrent: 1 }, Mode::Replicated { replicas: 1 }] {
        let (mut world, spec) = (world(), once("bad", mode));
        deploy(&mut world, &[&spec]).unwrap();
        assert!(result(&world, "init").starts_with("not_restarted"));
        world.crashing.clear();
        deploy(&mut world, &[&spec]).unwrap();
        complete(&mut world, "init");
        let retried = stored(&world, "init");
        assert_eq!((result(&world, "init").as_str(), retried.previous_spec()), ("succeeded", None));
        deploy(&mut world, &[&retried.spec]).unwrap();
        assert_eq!(stored(&world, "init").spec_version, retried.spec_version);
    }
}

#[test]
fn the_rollback_of_a_job_ends_with_its_run() {
    let (mut world, mode) = (world(), Mode::ReplicatedJob { completions: 1, concurrent: 1 });
    for image in ["init:1", "init:2"] {
        deploy(&mut world, &[&once(image, mode)]).unwrap();
        complete(&mut world, "init");
    }
    let job = stored(&world, "init");
    commit(
        &mut world,
        &[Command::RollBackService {
            id: job.id,
            version: job.meta.version,
            to: crate::control::service::To::Previous,
        }],
    )
    .unwrap();
    world.settle(MINUTE);
    assert_eq!(result(&world, "init"), "in_progress");
    complete(&mut world, "init");
    assert_eq!(result(&world, "init"), "succeeded");
}

#[test]
fn a_dependency_that_has_finished_holds_nothing_back() {
    let mut world = world();
    deploy(&mut world, &[&once("init:1", Mode::Replicated { replicas: 1 })]).unwrap();
    complete(&mut world, "init");
    for image in ["web:1", "web:2"] {
        deploy(&mut world, &[&after("web", image, "init")]).unwrap();
        assert_eq!(world.running(&stored(&world, "web").id, image), 1);
    }
}

#[test]
fn a_dependency_that_serves_during_its_paused_update_holds_back_only_the_same_deploy() {
    let mut world = world();
    let db = |image| testing::service("db").image(image).replicas(2).build();
    deploy(&mut world, &[&db("db:1"), &after("web", "web:1", "db")]).unwrap();
    deploy(&mut world, &[&db("bad"), &after("web", "web:2", "db")]).unwrap();
    assert!(result(&world, "web").starts_with("dependency: "), "{}", result(&world, "web"));
    // The deploy resumes the update, at any moment between two attempts of its broken task.
    for delay in 0..6 {
        let mut world = world.clone();
        world.settle(Duration::from_secs(delay));
        let commands = [put(&world, &db("bad")), put(&world, &after("web", "web:3", "db"))];
        commit(&mut world, &commands).unwrap();
        let end = world.now.plus(MINUTE);
        while result(&world, "web") == "in_progress" && world.now < end {
            if !world.pass() && !world.agents() {
                world.now = world.now.plus(Duration::from_secs(1));
            }
        }
        assert!(stored(&world, "db").is_paused());
        assert_eq!(result(&world, "web"), "succeeded");
    }
}

#[test]
fn a_wait_that_cannot_end_fails_with_its_cause_and_continues_after_a_repair() {
    let (bad, good) = (testing::service("db").image("bad").build(), testing::service("db").build());
    for is_update in [false, true] {
        let mut world = world();
        if is_update {
            deploy(&mut world, &[&good, &after("api", "api:1", "db")]).unwrap();
        }
        deploy(&mut world, &[&bad, &after("api", "api:2", "db"), &after("web", "web:1", "api")]).unwrap();
        let cause = "api waits for service db to run, but db has failed: ";
        let (api, web) = (result(&world, "api"), result(&world, "web"));
        assert!(api.starts_with(&format!("dependency: {cause}")), "{api}");
        assert!(
            web.starts_with(&format!("dependency: web waits for service api to run, and {cause}")),
            "{web}"
        );
        // Without the number of a later deploy, this would be a rollback.
        let mut repair = good.clone();
        repair.annotations.labels.insert(swarm_types::meta::REVISION_LABEL.into(), "3".into());
        let repair = put(&world, &repair);
        commit(&mut world, &[repair]).unwrap();
        assert_eq!(result(&world, "web"), "in_progress");
        world.settle(MINUTE);
        assert_eq!([result(&world, "api"), result(&world, "web")], ["succeeded"; 2]);
    }
}

#[test]
fn steps_cycles_and_services_without_a_node_end_a_wait_too() {
    let mut world = world();
    let plain = |image| testing::service("plain").image(image).build();
    let agent = testing::service("agent").global().constraint("node.labels.disk==ssd").build();
    deploy(&mut world, &[&plain("image:1"), &agent, &after("a", "a:1", "b"), &after("b", "b:1", "a")])
        .unwrap();
    let cycle = "dependency: a waits for service b to run, and b waits for service a to run: remove one";
    assert!(result(&world, "a").starts_with(cycle), "{}", result(&world, "a"));
    deploy(&mut world, &[&plain("image:2"), &with_step(after("web", "web:1", "agent"))]).unwrap();
    assert_eq!(
        result(&world, "plain"),
        "dependency: plain waits for the pre-deploy step of web, and web waits for service agent to run, but agent \
         has no task, because no node is suitable"
    );
}
