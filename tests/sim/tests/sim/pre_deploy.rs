//! Releases with a pre-deploy step in the simulator, while leaders lose power. `invariants::step_comes_first` checks each
//! entry of the log; this test also checks the images that tasks get.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_manager_core::control::apply::{self, NamedNetworks};
use swarm_manager_core::stack::control::{Intent, Request};
use swarm_tests_sim::invariants::settles;
use swarm_tests_sim::reach::{self, Suite};
use swarm_tests_sim::sim::Sim;
use swarm_tests_sim::sim::command::{Change, Command};
use swarm_tests_sim::sim::event::What;
use swarm_tests_sim::sim::user::Fate;
use swarm_types::cluster::ClusterSpec;
use swarm_types::id::TaskId;
use swarm_types::meta::{REVISION_LABEL, STACK_LABEL};
use swarm_types::network::{AttachmentSpec, NetworkSpec};
use swarm_types::node::NodeState;
use swarm_types::service::ServiceSpec;
use swarm_types::service::pre_deploy::{PreDeploy, Step};
use swarm_types::task::state::TaskState;
use swarm_types::testing;
use swarm_worker_core::observed::Exit;

const SEEDS: u64 = 10;
const PATIENCE_MS: u64 = 400_000;

/// What the store has shown so far.
#[derive(Default)]
struct History {
    /// Tasks of steps, by image.
    steps: BTreeMap<String, BTreeSet<TaskId>>,
    /// Images whose step has succeeded.
    migrated: BTreeSet<String>,
}

impl History {
    fn record(&mut self, sim: &Sim) {
        let (steps, others): (Vec<_>, Vec<_>) =
            sim.view().tasks().partition(|t| Step::of(&t.service).is_some());
        for task in steps {
            let image = &task.spec.container.image;
            self.steps.entry(image.clone()).or_default().insert(task.id);
            if task.status.state == TaskState::Complete {
                self.migrated.insert(image.clone());
            }
        }
        for task in others {
            let image = &task.spec.container.image;
            assert!(image == "web:0" || self.migrated.contains(image), "{} has {image}", task.name());
        }
    }

    /// Runs the simulator until the condition holds.
    fn until(&mut self, sim: &mut Sim, what: &str, mut condition: impl FnMut(&mut Sim) -> bool) {
        let came = sim.run_while(PATIENCE_MS, |sim| {
            self.record(sim);
            condition(sim)
        });
        assert!(sim.broken.is_none(), "{what}: {:?}", sim.broken);
        assert!(came, "{what}: {:?}", sim.view().service_by_name("web"));
    }

    fn command(&mut self, sim: &mut Sim, command: Command) {
        let number = sim.want(command);
        self.until(sim, "the answer", |sim| sim.fate(number) != Fate::Open);
        assert_eq!(sim.fate(number), Fate::Done);
    }
}

fn with_step(spec: &mut ServiceSpec, image: &str) {
    spec.pre_deploy = Some(Box::new(PreDeploy::new(vec!["migrate".into()])));
    Arc::make_mut(&mut spec.task).container.image = image.to_owned();
}

/// Ends the containers of all steps.
fn end_steps(sim: &mut Sim, code: i32) {
    for host in 0..sim.hosts.len() {
        let is_step = |id: &TaskId| sim.view().task(id).is_some_and(|task| Step::of(&task.service).is_some());
        let steps: Vec<TaskId> =
            sim.hosts[host].worker.containers.running().copied().filter(is_step).collect();
        for id in steps {
            sim.container_exits(host, id, Exit { code, ..Exit::default() });
        }
    }
}

/// Takes the leader's power for a few seconds.
fn kill_leader(sim: &mut Sim) {
    let leads = |host: &usize| {
        sim.hosts[*host].up && sim.hosts[*host].manager.as_ref().is_some_and(|m| m.leading().is_some())
    };
    if let Some(host) = (0..sim.hosts.len()).find(leads) {
        sim.kill(host, true);
        sim.after(3000, What::Boot { host });
    }
}

fn play(seed: u64) -> History {
    let (mut sim, mut history) = (Sim::new(seed), History::default());
    let sim = &mut sim;
    sim.found(3, 2, ClusterSpec::default());
    let is_calm = |sim: &mut Sim| {
        sim.hosts.iter().all(|host| host.up)
            && sim.view().nodes().all(|node| node.status.state == NodeState::Ready)
            && settles::check(sim).is_ok()
    };
    history.until(sim, "the cluster", is_calm);
    let mut network = NetworkSpec::default();
    network.annotations.name = "net".into();
    history.command(sim, Command::CreateNetwork(network));
    let attachment = AttachmentSpec { network: "net".into(), ..AttachmentSpec::default() };
    let web = testing::service("web").image("web:0").replicas(3).constraint("node.role==worker");
    history.command(sim, Command::Create(web.with(|_, task| task.networks = vec![attachment]).build()));
    for release in 1..=4 {
        history.until(sim, "rest", is_calm);
        let change = Change::Spec(with_step, format!("web:{release}"));
        history.command(sim, Command::Update { name: "web".into(), change });
        // The leader dies before the step has a task, while it runs, or around its end.
        let dies_at =
            sim.now_ms + [0, 5, 50, 500, 1000][usize::try_from(sim.dice.below(5)).expect("below 5")];
        let (ends_at, mut is_dead) = (sim.now_ms + 950 + sim.dice.below(100), false);
        history.until(sim, "the end of the release", |sim| {
            if !is_dead && sim.now_ms >= dies_at {
                kill_leader(sim);
                is_dead = true;
            }
            if sim.now_ms >= ends_at {
                end_steps(sim, release % 2);
            }
            is_dead && sim.view().service_by_name("web").is_some_and(|web| !web.has_open_release())
        });
    }
    history.until(sim, "rest", is_calm);
    let web = sim.view().service_by_name("web").expect("it was created");
    let wanted = sim.view().tasks_of_service(&web.id).filter(|task| task.is_wanted());
    let images: Vec<&str> = wanted.map(|task| task.spec.container.image.as_str()).collect();
    assert_eq!(images, ["web:4"; 3], "seed {seed}");
    replace_in_stack(sim, is_calm);
    history
}

/// Returns a deploy that creates a service of the stack `shop`, and prunes the one before it.
fn deploy(number: u64) -> Command {
    let name = |number: u64| format!("shop_v{number}");
    let service = testing::service(&name(number)).constraint("node.role==worker").with(|spec, _| {
        spec.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
        spec.annotations.labels.insert(REVISION_LABEL.into(), number.to_string());
        spec.pre_deploy = (number > 1).then(|| Box::new(PreDeploy::new(vec!["migrate".into()])));
    });
    let named = NamedNetworks { spec: service.build(), networks: Vec::new(), safeguards: Default::default() };
    let removal = (number > 1).then(|| apply::Command::RemoveService(name(number - 1)));
    let commands = removal.into_iter().chain([apply::Command::CreateService(named)]).collect();
    let intent = Intent { stack: "shop".into(), number, services: vec![name(number)], ..Intent::default() };
    Command::Deploy(Request { commands, intent: Some(intent) })
}

/// The leader dies between the transaction of a deploy and its removal, which the next one makes.
fn replace_in_stack(sim: &mut Sim, is_calm: fn(&mut Sim) -> bool) {
    let mut run = |what: &str, condition: &mut dyn FnMut(&mut Sim) -> bool| {
        assert!(sim.run_while(PATIENCE_MS, condition) && sim.broken.is_none(), "{what}: {:?}", sim.broken);
    };
    for number in [1, 2] {
        let (mut request, mut dies_at) = (None, None);
        run("the deploy", &mut |sim| {
            let request = *request.get_or_insert_with(|| sim.want(deploy(number)));
            if sim.fate(request) != Fate::Done {
                return false;
            }
            if *dies_at.get_or_insert_with(|| sim.now_ms + sim.dice.below(7000)) <= sim.now_ms {
                kill_leader(sim);
                dies_at = Some(u64::MAX);
            }
            end_steps(sim, 0);
            let has_ended =
                sim.view().stack_by_name("shop").is_some_and(|stack| stack.open_deploy().is_none());
            assert!(number == 1 || has_ended == sim.view().service_by_name("shop_v1").is_none());
            has_ended && dies_at == Some(u64::MAX)
        });
        run("rest", &mut |sim| is_calm(sim));
    }
}

#[test]
fn each_release_has_one_step_and_no_task_before_its_success() {
    for seed in 0..SEEDS {
        let History { steps, migrated } = play(seed);
        assert_eq!(steps.values().map(BTreeSet::len).collect::<Vec<_>>(), [1; 4], "seed {seed}: {steps:?}");
        assert_eq!(Vec::from_iter(migrated), ["web:2", "web:4"], "seed {seed}");
    }
    reach::take().require(Suite::PreDeploy);
}
