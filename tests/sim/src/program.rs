//! Programs with the timing of real ones, for the simulator and the stack model. Their health and their start follow the
//! nodes' own rules.

use std::time::Duration;

use swarm_types::container::health::{HealthSpec, HealthState, HealthStatus, HealthTest};
use swarm_types::hash::fnv;
use swarm_types::id::{IdSource, Seed};
use swarm_types::network::set::NetworkSet;
use swarm_types::task::Task;
use swarm_types::task::listening::Listening;
use swarm_types::task::state::TaskState;
use swarm_worker_core::health::{Checked, Health, HealthCheck};
use swarm_worker_core::serving::{ContainerPort, Entrances, OpenPorts, Verdict};

/// The port that all images expose.
pub const PORT: u16 = 80;

/// Behaviour of the containers of an image. Times count from the start of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Program {
    pub listens_after: Duration,
    /// True if it listens on another port than [`PORT`].
    pub has_wrong_port: bool,
    /// Interval of its health check, if it has one.
    pub check_interval: Option<Duration>,
    pub fault: Option<Fault>,
    /// Time from the stop signal to the exit.
    pub stops_after: Duration,
}

/// The way in which a program breaks, and the time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    Crash(Duration),
    /// Its health check fails from then on.
    Sickness(Duration),
}

/// A status that the node of a container reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    pub at: Duration,
    pub state: TaskState,
    pub health: Option<HealthStatus>,
    pub listening: Option<Listening>,
}

/// Returns the source of an image's timing in one run.
pub fn dice_of(image: &str, seed: u64) -> IdSource {
    IdSource::new(Seed(seed ^ fnv(image.as_bytes())))
}

/// Returns one of these times.
pub fn one_of(dice: &mut IdSource, milliseconds: &[u64]) -> Duration {
    let at = usize::try_from(dice.below(milliseconds.len() as u64)).unwrap_or(0);
    Duration::from_millis(milliseconds[at])
}

impl Program {
    /// Draws a program that works. Half of them have a health check, with one of these intervals in milliseconds.
    pub fn working(dice: &mut IdSource, intervals: &[u64]) -> Program {
        Program {
            listens_after: one_of(dice, &[0, 100, 700, 2000]),
            check_interval: (dice.below(2) == 0).then(|| one_of(dice, intervals)),
            has_wrong_port: false,
            fault: None,
            stops_after: one_of(dice, &[0, 0, 2000, 10_000]),
        }
    }

    /// Lets the program break at a random time within `span` after it has begun to listen.
    #[must_use]
    pub fn breaking(self, dice: &mut IdSource, span: Duration) -> Program {
        let span = u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        let at = self.listens_after + Duration::from_millis(1 + dice.below(span));
        let is_sick = self.check_interval.is_some() && dice.below(2) == 0;
        Program { fault: Some(if is_sick { Fault::Sickness(at) } else { Fault::Crash(at) }), ..self }
    }

    /// Returns what the node reports of a container that nobody stops.
    pub fn reports(&self) -> Vec<Report> {
        let mut reports = match self.check_interval {
            Some(interval) => self.checks(interval),
            None => vec![Report {
                at: self.listens_after,
                state: TaskState::Running,
                health: None,
                listening: None,
            }],
        };
        if let Some(Fault::Crash(at)) = self.fault {
            reports.retain(|report| report.at < at);
            let health = reports.last().and_then(|report| report.health.clone());
            reports.push(Report { at, state: TaskState::Failed, health, listening: None });
        }
        reports
    }

    /// Does the same as [`Program::reports`] for a task whose node has this network set, and adds its ports.
    pub fn reports_of(&self, task: &Task, set: &NetworkSet) -> Vec<Report> {
        let entrances = Entrances::of(task, set, [ContainerPort::tcp(PORT)].into());
        let port = ContainerPort::tcp(PORT + u16::from(self.has_wrong_port));
        let open_at = |age| OpenPorts::from_iter((age >= self.listens_after).then_some(port));
        let mut reports = self.reports();
        // A fault has its time in relation to the report that the task runs.
        if self.check_interval.is_none() && self.fault.is_none() {
            let decided = |at| match entrances.verdict(task, &open_at(at), at) {
                Verdict::Waits(_) => None,
                Verdict::Runs => Some(Report { at, ..reports[0].clone() }),
                Verdict::Fails(_) => Some(Report { at, state: TaskState::Failed, ..reports[0].clone() }),
            };
            let first = (0..).map(|tenths| tenths * Duration::from_millis(100)).find_map(decided);
            reports.retain(|later| first.as_ref().is_some_and(|first| first.at < later.at));
            reports.splice(0..0, first);
        }
        for report in &mut reports {
            report.listening = Some(entrances.listening(&open_at(report.at)));
        }
        reports
    }

    /// Returns how long a container runs until it fails or is unhealthy, after its first report and after its confirmation.
    pub fn lasts(&self) -> Option<Lifetime> {
        let reports = self.reports();
        let state_of = |report: &Report| report.health.as_ref().map(|health| health.state);
        let is_broken = |report: &&Report| {
            report.state == TaskState::Failed || state_of(report) == Some(HealthState::Unhealthy)
        };
        let end = reports.iter().find(is_broken)?.at;
        let is_confirmed =
            |report: &&Report| report.health.as_ref().is_none_or(|health| !health.is_provisional);
        let since =
            |report: Option<&Report>| report.map_or(Duration::ZERO, |report| end.saturating_sub(report.at));
        Some(Lifetime {
            running: since(reports.first()),
            confirmed: since(reports.iter().find(is_confirmed)),
        })
    }

    /// Runs the health checks until no further result is news.
    fn checks(&self, interval: Duration) -> Vec<Report> {
        let spec = HealthSpec { test: HealthTest::Shell("check".into()), interval, ..HealthSpec::default() };
        let mut health =
            Health::new(HealthCheck::of(&spec, &HealthSpec::default()).expect("it has a command"));
        let sick_from = if let Some(Fault::Sickness(at)) = self.fault { at } else { Duration::MAX };
        let mut reports = Vec::new();
        loop {
            let (at, before) = (health.next(), health.status().clone());
            let is_well = (self.listens_after..sick_from).contains(&at);
            health.checked(at, at, Checked { exit_code: Some(i32::from(!is_well)), output: String::new() });
            let status = health.status();
            let report = |at, state| Report { at, state, health: Some(status.clone()), listening: None };
            let has_run = !reports.is_empty() || status.state == HealthState::Healthy;
            if has_run && (status.state != before.state || status.is_provisional != before.is_provisional) {
                reports.push(report(at, TaskState::Running));
            }
            if status.state == HealthState::Unhealthy {
                reports.push(report(at + self.stops_after, TaskState::Failed));
                return reports;
            }
            if has_run && !status.is_provisional && sick_from == Duration::MAX {
                return reports;
            }
        }
    }
}

/// See [`Program::lasts`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetime {
    pub running: Duration,
    pub confirmed: Duration,
}
