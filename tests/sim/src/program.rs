//! Programs with the timing of real ones, for the simulator and the stack model. Their health follows the nodes' own rules.

use std::time::Duration;

use swarm_types::container::health::{HealthSpec, HealthState, HealthStatus, HealthTest};
use swarm_types::hash::fnv;
use swarm_types::id::{IdSource, Seed};
use swarm_types::task::state::TaskState;
use swarm_worker_core::health::{Checked, Health, HealthCheck};

/// Behaviour of the containers of an image. Times count from the start of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Program {
    pub listens_after: Duration,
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
            None => vec![Report { at: self.listens_after, state: TaskState::Running, health: None }],
        };
        if let Some(Fault::Crash(at)) = self.fault {
            reports.retain(|report| report.at < at);
            let health = reports.last().and_then(|report| report.health.clone());
            reports.push(Report { at, state: TaskState::Failed, health });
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
            let report = |at, state| Report { at, state, health: Some(status.clone()) };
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
