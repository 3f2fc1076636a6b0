//! The stack model: one team's stack on the control loops, with sequences of everyday commands and faults.
//!
//! `file.rs` has the stack, `world.rs` the cluster, `client.rs` the commands, `step.rs` the steps and `rules.rs`,
//! `deploys.rs`, `results.rs`, `trial.rs` and `verdict.rs` what must hold after each. To add a step, add a row to `step::ALL`. `MODEL_SEEDS=A..B` runs those seeds.
//! `serving.rs` follows the requests to a server without a health check, and `data.rs` the data on `disks.rs`.
#![allow(clippy::unwrap_used)]

mod client;
mod data;
mod deploys;
mod disks;
mod file;
mod results;
mod rules;
mod serving;
mod snapshots;
mod step;
mod trial;
mod verdict;
mod world;

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::catch_unwind;
use std::sync::Mutex;
use std::time::Duration;

use file::{File, Variant};
use results::Commands;
use rules::Observer;
use step::Step;
use swarm_tests_sim::reach::{self, Reached};
use swarm_types::id::{IdSource, Seed};
use world::World;

/// Time in which every change of the stack has a result.
const SETTLED: Duration = Duration::from_secs(240);

struct Model {
    world: World,
    /// The file of the last deploy, and the last one that has converged.
    file: File,
    good: File,
    seen: Observer,
    commands: Commands,
    /// Time that passes after the present step.
    pause: Duration,
    /// Steps so far, for the message of a failure.
    log: Vec<String>,
}

impl Model {
    fn new(variant: Variant) -> Model {
        let file = File::first(variant);
        let (world, seen) = (World::new(variant), Observer::default());
        let mut model = Model {
            world,
            good: file.clone(),
            file,
            seen,
            commands: Commands::default(),
            pause: SETTLED,
            log: Vec::new(),
        };
        model.take(("first deploy", step::deploy_last_good), SETTLED);
        model
    }

    fn take(&mut self, (name, run): Step, pause: Duration) {
        self.log.push(format!("{name} ({pause:?})"));
        self.pause = pause;
        run(self);
        self.wait(pause);
    }

    /// Lets time pass, and checks each change of the store.
    fn wait(&mut self, time: Duration) {
        let end = self.world.now.plus(time);
        self.check_results(&[]);
        self.follow_releases();
        for _ in 0..10_000 {
            let before = self.world.view();
            let Some(events) = self.world.advance(end) else { return self.check_state() };
            self.check_commit(&before, &events);
            self.check_results(&events);
            self.check_no_false_success();
        }
        self.check(false, "the loops come to rest");
    }

    #[track_caller]
    fn check(&self, holds: bool, rule: &str) {
        self.check_if(true, holds, rule);
    }

    /// Checks a rule that has a subject only if `applies`.
    #[track_caller]
    fn check_if(&self, applies: bool, holds: bool, rule: &str) {
        reach::met_if(applies);
        assert!(
            !applies || holds,
            "{rule}\n{:?}\n{}\n{}",
            self.file.variant,
            self.log.join("; "),
            self.world
        );
    }

    fn finish(mut self) {
        self.take(("activate all nodes", step::activate), Duration::from_secs(3));
        while self.is_step_running() {
            self.wait(Duration::from_secs(1));
        }
        self.take(("last good file", step::deploy_last_good), SETTLED);
        self.check_result_of_good_file();
        self.take(("scale to 3", |model| step::scale(model, 3)), SETTLED);
        self.check(self.has_converged(), "the good file converges");
        self.check_no_command_waits();
        let names = self.world.served();
        self.check(names == [self.file.domain.clone()], &format!("only its domain is served\n{names:?}"));
    }
}

/// Runs the numbered sequences, and lists the first ones that break each rule.
fn run_all(numbers: Range<u64>, run: fn(u64)) -> Reached {
    assert!(!numbers.is_empty());
    let (numbers, broken) = (Mutex::new(numbers), Mutex::new(BTreeMap::<String, Vec<u64>>::new()));
    let reached = Mutex::new(Reached::default());
    let work = || {
        for number in std::iter::from_fn(|| numbers.lock().unwrap().next()) {
            let Err(panic) = catch_unwind(|| run(number)) else { continue };
            let rule =
                panic.downcast_ref::<String>().and_then(|text| text.lines().next()).unwrap_or("a panic");
            let mut broken = broken.lock().unwrap();
            let first = broken.entry(rule.to_owned()).or_default();
            first.extend((first.len() < 10).then_some(number));
        }
        reached.lock().unwrap().add(reach::take());
    };
    std::thread::scope(|all| {
        (0..std::thread::available_parallelism().unwrap().get()).for_each(|_| drop(all.spawn(work)))
    });
    let broken = broken.into_inner().unwrap();
    assert!(broken.is_empty(), "broken rules: {broken:?}");
    reached.into_inner().unwrap()
}

/// Fails if no change was planned by one of the loops or for one of the reasons, or a rule in one of the files has never had a subject.
fn require(reached: &Reached, loops: &[&'static str], files: &[&str]) {
    // A few chosen seeds need not reach everything.
    if std::env::var_os("MODEL_SEEDS").is_some() {
        return;
    }
    let is_rule =
        |line: &str| (line.contains(".check(") || line.contains(".check_if(")) && !line.contains("(false,");
    let mut missed = reached.missed_loops(loops.iter().copied());
    for file in files {
        missed.extend(reached.missed_checks(&format!("tests/sim/stack_model/{file}"), is_rule));
    }
    assert!(missed.is_empty(), "no sequence has reached {missed:#?}");
}

fn pick<T: Copy>(all: &[T], number: u64) -> T {
    all[usize::try_from(number % all.len() as u64).unwrap()]
}

fn seeds(default: Range<u64>) -> Range<u64> {
    let Ok(seeds) = std::env::var("MODEL_SEEDS") else { return default };
    let (from, to) = seeds.split_once("..").expect("MODEL_SEEDS is A..B");
    from.parse().unwrap()..to.parse().unwrap()
}

fn run_sequence(variant: Variant, steps: &[Step], seed: u64) {
    let mut random = IdSource::new(Seed(seed));
    let mut model = Model::new(variant);
    for _ in 0..3 + random.below(6) {
        let seconds = [1, 8, 27, 36].map(Duration::from_secs);
        let pause = if random.below(2) == 0 { SETTLED } else { pick(&seconds, random.next_u64()) };
        model.take(pick(steps, random.next_u64()), pause);
    }
    model.finish();
}

fn run_named(variant: u64, steps: &[&str]) {
    let mut model = Model::new(Variant::of(variant));
    for name in steps {
        model.take(step::named(name), SETTLED);
    }
    model.finish();
}

#[test]
fn seeded_sequences_keep_the_rules() {
    let reached = run_all(seeds(0..550), |seed| run_sequence(Variant::of(seed), step::ALL, seed));
    let loops = [
        "copies",
        "deploys",
        "pre-deploy",
        "scaled up",
        "task ended",
        "node drained",
        "spec changed",
        "rebalancing",
        "allocator",
        "scheduler",
        "reaper",
    ];
    require(&reached, &loops, &["deploys.rs", "results.rs", "rules.rs", "step.rs", "trial.rs", "verdict.rs"]);
}

/// Such a fault is found only where a trial can save something, so these sequences keep an old task or roll back.
#[test]
fn faults_after_an_early_health_check_keep_the_rules() {
    const STEPS: [&str; 9] = [
        "deploy",
        "break web",
        "break api",
        "repeat the deploy",
        "correct the file",
        "roll back web",
        "restart",
        "rotate the secret",
        "leader change",
    ];
    run_all(seeds(0..128), |seed| {
        let variant = Variant { has_late_faults: true, ..Variant::of(seed) };
        let saves_nothing = variant.order == "stop-first" && variant.action == "pause";
        let replicas = variant.replicas.max(if saves_nothing { 2 } else { 1 });
        run_sequence(Variant { replicas, ..variant }, &STEPS.map(step::named), seed);
    });
}

#[test]
fn crash_loops_keep_their_verdict() {
    run_named(6, &["crash"; 3]);
    run_named(8, &["break db", "remove the secret", "reboot"]);
}

#[test]
fn a_release_that_is_rolled_back_and_repeated_waits_again() {
    for variant in 0..4 {
        run_named(variant, &["break api", "roll back web", "repeat the deploy"]);
    }
}

#[test]
fn the_good_file_is_a_new_deploy_if_nothing_is_left_of_the_failed_one() {
    for variant in 0..8 {
        run_named(variant, &["break migrate", "rotate the secret"]);
        run_named(variant, &["break web", "roll back web"]);
        run_named(variant, &["break api"]);
    }
}

/// The old task of the broken slot is on a node that is down, so it never reports its end.
#[test]
fn scaling_down_removes_the_broken_slot_although_its_old_task_was_lost() {
    let mut model = Model::new(Variant { has_step: true, ..Variant::of(9_882_660_845_785_339_609) });
    for name in ["lose a node", "break web", "scale to 1 and to 2"] {
        model.take(step::named(name), SETTLED);
    }
    model.finish();
}

#[test]
fn a_writer_that_is_renamed_twice_waits_for_the_first_one() {
    let mut model = Model::new(Variant::of(3054));
    for (name, seconds) in
        [("drain", 8), ("leader change", 240), ("the client dies", 8), ("stack rollback", 240)]
    {
        model.take(step::named(name), Duration::from_secs(seconds));
    }
    model.finish();
}

/// A task of the loop has just started when its host shuts down.
#[test]
fn a_crash_loop_stays_a_problem_when_a_reboot_stops_its_task() {
    let mut model = Model::new(Variant { has_step: false, ..Variant::of(15_080_285_640_525_405_257) });
    for name in ["rename the domain", "repeat the failed deploy", "reboot"] {
        model.take(step::named(name), SETTLED);
    }
    model.finish();
}

#[test]
fn a_crash_loop_stays_a_problem_when_a_drain_stops_a_task_that_has_not_started() {
    let mut model = Model::new(Variant::of(1273));
    let first = [("last good file", 36), ("break db", 8), ("crash", 240), ("rotate the secret", 240)];
    let then = [("stack rollback", 1), ("the client dies", 240), ("drain", 1), ("break job", 1)];
    for (name, seconds) in first.into_iter().chain(then) {
        model.take(step::named(name), Duration::from_secs(seconds));
    }
    model.finish();
}

#[test]
#[ignore = "takes minutes: cargo xtask prove stacks/model"]
fn all_three_steps_keep_the_rules() {
    const COUNT: u64 = step::ALL.len() as u64;
    // Each sequence runs with both kinds of migration. The other settings vary between them.
    run_all(0..2 * COUNT.pow(3), |number| {
        let others = Variant::of(IdSource::new(Seed(number)).next_u64());
        let mut model = Model::new(Variant { has_step: number % 2 == 1, ..others });
        for place in 0..3 {
            model.take(pick(step::ALL, number / 2 / COUNT.pow(place)), SETTLED);
        }
        model.finish();
    });
}
