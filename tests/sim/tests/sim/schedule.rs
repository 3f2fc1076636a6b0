//! Jobs with a schedule in the simulator, around the changes of four time zones, while leaders die, the quorum is lost and
//! clocks step: no run is lost within its deadline, none is there twice, and none beside another unless that is allowed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_tests_sim::invariants::settles;
use swarm_tests_sim::reach::{self, Suite};
use swarm_tests_sim::sim::Sim;
use swarm_tests_sim::sim::clock::START;
use swarm_tests_sim::sim::command::Command;
use swarm_tests_sim::sim::user::Fate;
use swarm_types::cluster::ClusterSpec;
use swarm_types::id::TaskId;
use swarm_types::job::schedule::{JobSchedule, Overlap};
use swarm_types::node::NodeState;
use swarm_types::service::Mode;
use swarm_types::task::policy::RestartCondition;
use swarm_types::testing;
use swarm_types::time::Timestamp;
use swarm_types::time::schedule::Schedule;

/// Least number of due times that are checked, unless `SIM_RUNS` is set.
const RUNS: usize = 400;
const MANAGERS: usize = 3;
/// Longest fault, and the time from one to the next: together shorter than the deadline.
const FAULT_MS: u64 = 12_000;
const EPISODE_MS: u64 = 40_000;
const DEADLINE_MS: u64 = 55_000;
const MINUTE_MS: u64 = 60_000;
/// Time before a change at which the faults begin.
const LEAD_MS: u64 = 100_000;

/// Zone, second of its change, seconds by which its clocks are set, and a local time that is skipped, or is that of the last
/// minute before the clocks are set back.
type Change = (&'static str, u64, i64, &'static str);

const CHANGES: [Change; 7] = [
    ("America/New_York", 1_805_007_600, 3600, "30 2"),
    ("America/New_York", 1_825_567_200, -3600, "59 1"),
    ("Australia/Lord_Howe", 1_822_491_000, 1800, "15 2"),
    ("Australia/Lord_Howe", 1_806_764_400, -1800, "59 1"),
    ("America/Nuuk", 1_806_195_600, 3600, "30 23"),
    ("America/Nuuk", 1_824_944_400, -3600, "59 23"),
    ("Pacific/Apia", 1_325_239_200, 86_400, "0 12"),
];

/// Image, overlap and timeout in seconds. `once` ends after a second, `app` never.
const KINDS: [(&str, Overlap, u64); 4] = [
    ("once", Overlap::Skip, 0),
    ("app", Overlap::Skip, 90),
    ("app", Overlap::Replace, 0),
    ("app", Overlap::Allow, 90),
];

/// A job, and what became of its due times.
#[derive(Default)]
struct Job {
    /// Second of each minute at which it is due; none: at the fixed time.
    second: Option<u64>,
    may_overlap: bool,
    is_skipping: bool,
    since: u64,
    /// Start of each run, by due time.
    runs: BTreeMap<u64, u64>,
    skipped: BTreeSet<u64>,
    skipped_count: u64,
}

struct World {
    sim: Sim,
    /// Offset of a right clock.
    offset_ms: i64,
    jobs: BTreeMap<String, Job>,
    /// Job and due time of each task.
    tasks: BTreeMap<TaskId, (String, u64)>,
    /// Tasks that were on a node that was down: the next run does not wait for them to stop.
    lost: BTreeSet<TaskId>,
    version: u64,
}

impl World {
    fn new(seed: u64, (zone, at_s, _, fixed): Change) -> World {
        let mut sim = Sim::new(seed);
        let offset_ms = (at_s * 1000 - LEAD_MS).cast_signed() - START.cast_signed();
        sim.start_offset_ms = offset_ms;
        sim.found(MANAGERS, 2, ClusterSpec::default());
        assert!(sim.run_while(10_000, |sim| settles::leader(sim).is_ok()), "no leader");
        let mut jobs = BTreeMap::new();
        let each_minute = (0..12).map(|n| Some(n * 5)).zip(KINDS.into_iter().cycle());
        for (n, (second, (image, overlap, timeout))) in each_minute.chain([(None, KINDS[0])]).enumerate() {
            let times =
                second.map_or_else(|| format!("{fixed} * * *"), |second| format!("{second} * * * * *"));
            let schedule = JobSchedule {
                overlap,
                deadline: Duration::from_millis(DEADLINE_MS),
                timeout: Duration::from_secs(timeout),
                history: 2,
                ..JobSchedule::new(Schedule::parse(&format!("CRON_TZ={zone} {times}")).expect("a schedule"))
            };
            let name = format!("job{n}");
            let spec = testing::service(&name).image(image).with(|spec, task| {
                spec.mode = Mode::ReplicatedJob { completions: 1, concurrent: 1 };
                spec.schedule = Some(Box::new(schedule));
                task.restart.condition = RestartCondition::None;
            });
            let request = sim.want(Command::Create(spec.build()));
            sim.run_while(10_000, |sim| sim.fate(request) != Fate::Open);
            assert_eq!(sim.fate(request), Fate::Done);
            let (may_overlap, is_skipping) =
                (overlap == Overlap::Allow, overlap == Overlap::Skip && timeout > 0);
            jobs.insert(name, Job { second, may_overlap, is_skipping, ..Job::default() });
        }
        World { sim, offset_ms, jobs, tasks: BTreeMap::new(), lost: BTreeSet::new(), version: 0 }
    }

    /// Returns the time of a right clock.
    fn now(&self) -> u64 {
        (START + self.sim.now_ms).saturating_add_signed(self.offset_ms)
    }

    fn pass(&mut self, ms: u64) {
        let end = self.sim.now_ms + ms;
        while self.sim.now_ms < end && self.sim.step() {
            if self.sim.view().version() != self.version {
                self.version = self.sim.view().version();
                self.read_runs();
                self.read_tasks();
            }
        }
        assert_eq!(self.sim.broken, None);
    }

    fn read_runs(&mut self) {
        let now = self.now();
        for service in self.sim.view().services() {
            let (name, Some(runs)) = (&service.spec.annotations.name, &service.runs) else { continue };
            let job = self.jobs.get_mut(name).expect("one of the jobs");
            job.since = runs.since.0;
            if std::mem::replace(&mut job.skipped_count, runs.skipped) < runs.skipped {
                job.skipped.insert(runs.decided_until.0);
            }
            for run in &runs.all {
                let (due, started) = (run.due.0, run.started_at.0);
                assert_eq!(*job.runs.entry(due).or_insert(started), started, "{name}: {} twice", run.due);
                assert!((due..=due + DEADLINE_MS).contains(&started), "{name}: {run:?}");
                assert!(due <= now + MINUTE_MS, "{name}: {} is early, by a wrong clock", run.due);
            }
        }
    }

    fn read_tasks(&mut self) {
        let view = self.sim.view();
        for task in view.tasks() {
            if !self.tasks.contains_key(&task.id) {
                let run = (task.service_annotations.name.clone(), task.run.0);
                assert!(!self.tasks.values().any(|other| *other == run), "{run:?} has two tasks");
                self.tasks.insert(task.id, run);
            }
            if view.node(&task.node).is_some_and(|node| node.status.state == NodeState::Down) {
                self.lost.insert(task.id);
            }
        }
        let mut busy = BTreeSet::new();
        let running = self.sim.hosts.iter().flat_map(|host| host.worker.containers.running());
        for (name, due) in running.filter(|id| !self.lost.contains(*id)).map(|id| &self.tasks[id]) {
            assert!(busy.insert(name) || self.jobs[name].may_overlap, "{name}: {due} runs beside another");
        }
    }

    /// Causes one fault of managers, ends it, and lets the cluster recover.
    fn episode(&mut self) {
        let leader = settles::leader(&self.sim).expect("a leader after the last fault");
        let other = (leader + 1) % MANAGERS;
        let (began, hosts) = (self.sim.now_ms, self.sim.hosts.len());
        let some = if self.sim.dice.below(2) == 0 { leader } else { other };
        match self.sim.dice.below(5) {
            0 => self.sim.kill(leader, false),
            1 => [leader, other].into_iter().for_each(|host| self.sim.kill(host, true)),
            2 => self.sim.net.cut_off(leader, hosts),
            3 => self.sim.hosts[some].clock.offset_ms += 86_400_000,
            _ => self.sim.hosts[some].clock.offset_ms -= 86_400_000,
        }
        let lasts_ms = 1 + self.sim.dice.below(FAULT_MS);
        self.pass(lasts_ms);
        // The time of a daemon never goes back: it starts again with a right clock.
        if std::mem::replace(&mut self.sim.hosts[some].clock.offset_ms, self.offset_ms) != self.offset_ms {
            self.sim.kill(some, false);
        }
        self.sim.mend_all();
        self.pass(began + EPISODE_MS - self.sim.now_ms);
    }

    /// Sets all clocks forward to this time.
    fn set_clocks(&mut self, to: u64) {
        self.offset_ms += (to - self.now()).cast_signed();
        for host in &mut self.sim.hosts {
            host.clock.offset_ms = self.offset_ms;
        }
    }

    /// Checks the due times within these periods, and returns their number.
    fn check(&self, periods: [(u64, u64); 2], fixed: u64) -> usize {
        let mut count = 0;
        for (name, job) in &self.jobs {
            let is_due = |at: u64| job.second.map_or(at == fixed, |second| at % MINUTE_MS == second * 1000);
            for at in job.runs.keys().chain(&job.skipped) {
                assert!(is_due(*at), "{name}: {} is not due", Timestamp(*at));
            }
            let seconds =
                periods.into_iter().flat_map(|(from, to)| from.max(job.since) / 1000 + 1..to / 1000);
            for at in seconds.map(|second| second * 1000).filter(|at| is_due(*at)) {
                let has_run = self.tasks.values().any(|(of, due)| of == name && *due == at);
                let is_skipped = job.is_skipping && job.skipped.contains(&at);
                assert!(has_run != is_skipped, "{name}: {} is lost, or skipped and run", Timestamp(at));
                count += 1;
            }
            assert!(job.second.is_some() || job.runs.len() == 1, "{name}: the fixed time ran {:?}", job.runs);
        }
        count
    }
}

/// Runs through a change of a zone, and through the end of the hour that it repeats. Returns the number of due times.
fn play(seed: u64, change: Change) -> usize {
    let (at, by_s) = (change.1 * 1000, change.2);
    let mut world = World::new(seed, change);
    let phase = |world: &mut World| {
        let from = world.now();
        (0..5).for_each(|_| world.episode());
        // The deadlines of later times have not passed.
        (from, world.now() - DEADLINE_MS)
    };
    let first = phase(&mut world);
    world.set_clocks(at + by_s.unsigned_abs().min(3600) * 1000 - LEAD_MS);
    world.pass(10_000);
    let second = phase(&mut world);
    world.check([first, second], if by_s > 0 { at } else { at - MINUTE_MS })
}

#[test]
fn no_due_run_is_lost_or_repeated() {
    let wanted = std::env::var("SIM_RUNS").ok().and_then(|text| text.parse().ok()).unwrap_or(RUNS);
    let mut checked = 0;
    for (seed, change) in (0..).zip(CHANGES.into_iter().cycle()) {
        if checked >= wanted && seed >= CHANGES.len() as u64 {
            break;
        }
        eprintln!("seed {seed}, {change:?}, after {checked} due times");
        let count = play(seed, change);
        assert!(count > 50, "only {count} times were due");
        checked += count;
    }
    reach::take().require(Suite::Schedule);
}
