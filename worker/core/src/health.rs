//! Health: schedules the health checks of a container and evaluates their results.
//!
//! Reads:   the health check of a task and of its image; the result of each check.
//! Writes:  nothing; returns a [`HealthStatus`].
//! Never:   runs a command or reads a clock: the caller passes the container's age.
//! Start:   [`HealthCheck::of`], [`Health`].
//!
//! The rules are Docker's, with early checks in addition: they begin shortly after the start, at growing
//! intervals, and continue between the regular checks until the container is healthy. A failed early check does not count. A
//! service that answers after one second is therefore healthy after one second, not after the default interval of 30
//! seconds.
//!
//! Before Docker's first check, the program of an image that exposes ports must also listen: databases initialize their data
//! with a temporary server that passes the check, but that others cannot reach.
//!
//! An early success is provisional, because the program may break a moment later. The first success from the time of
//! Docker's first check on, or from 30 seconds if that is earlier, confirms it. Additional checks take place until then.

use std::time::Duration;

use swarm_types::container::health::{HealthSpec, HealthState, HealthStatus, HealthTest};

/// Default interval between checks; this and the next three are Docker's defaults.
const INTERVAL: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(30);
const START_INTERVAL: Duration = Duration::from_secs(5);
const RETRIES: u32 = 3;
/// Shortest time that Docker accepts. A shorter one in an image counts as not set.
const SHORTEST: Duration = Duration::from_millis(1);
/// Age of the container at the first early check.
const FIRST_LOOK: Duration = Duration::from_millis(250);
/// The pause between early checks doubles up to this time, and then grows slowly, for a start that takes an hour.
const LOOK_PAUSE: Duration = Duration::from_secs(2);
/// Age from which a success is never provisional, however long the interval is.
const LATEST_CONFIRMATION: Duration = Duration::from_secs(30);
/// Number of characters kept of a check's output, counted from its end.
pub const OUTPUT: usize = 400;

/// A health check with defaults for all missing settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HealthCheck {
    /// Program and arguments.
    pub command: Vec<String>,
    pub interval: Duration,
    pub timeout: Duration,
    pub retries: u32,
    pub start_period: Duration,
    pub start_interval: Duration,
}

impl HealthCheck {
    /// Returns the check of a container, with the task's settings over the image's; `None` if it has no check.
    pub fn of(task: &HealthSpec, image: &HealthSpec) -> Option<HealthCheck> {
        let test = if task.test == HealthTest::Inherit { &image.test } else { &task.test };
        let command = match test {
            HealthTest::Inherit | HealthTest::Off => return None,
            HealthTest::Exec(words) => words.clone(),
            HealthTest::Shell(line) => vec!["/bin/sh".into(), "-c".into(), line.clone()],
        };
        let first = |a: Duration, b: Duration, or: Duration| {
            [a, b].into_iter().find(|time| *time >= SHORTEST).unwrap_or(or)
        };
        Some(HealthCheck {
            command,
            interval: first(task.interval, image.interval, INTERVAL),
            timeout: first(task.timeout, image.timeout, TIMEOUT),
            retries: [task.retries, image.retries].into_iter().find(|n| *n > 0).unwrap_or(RETRIES),
            start_period: first(task.start_period, image.start_period, Duration::ZERO),
            start_interval: first(task.start_interval, image.start_interval, START_INTERVAL),
        })
    }

    /// Returns the command as the user wrote it, for messages.
    fn words(&self) -> String {
        match self.command.as_slice() {
            [shell, flag, line] if shell == "/bin/sh" && flag == "-c" => line.clone(),
            words => words.join(" "),
        }
    }
}

/// Result of one check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checked {
    /// Exit code of the command; `None` if it timed out or could not be run.
    pub exit_code: Option<i32>,
    /// Output of the command, or the reason for the missing exit code.
    pub output: String,
}

/// Health of a container.
#[derive(Debug, Clone)]
pub struct Health {
    check: HealthCheck,
    status: HealthStatus,
    /// Age of the container when the last regular or confirming check ended.
    last: Duration,
    /// Age of the container when the last check ended that failed to confirm an early success.
    last_unconfirmed: Duration,
    /// Age of the container when the last check ended or was left out.
    last_look: Duration,
    /// True if a check has succeeded, also under an earlier daemon.
    has_succeeded: bool,
}

impl Health {
    /// Creates the state for a container that has just started.
    pub fn new(check: HealthCheck) -> Health {
        Health {
            check,
            status: HealthStatus::default(),
            last: Duration::ZERO,
            last_unconfirmed: Duration::ZERO,
            last_look: Duration::ZERO,
            has_succeeded: false,
        }
    }

    /// Creates the state for a container that an earlier daemon has found healthy. Its age begins again, and so does the
    /// confirmation, for which the managers may still wait.
    pub fn resumed(check: HealthCheck) -> Health {
        let status =
            HealthStatus { state: HealthState::Healthy, is_provisional: true, ..HealthStatus::default() };
        Health { status, has_succeeded: true, ..Health::new(check) }
    }

    /// Returns the settings of the check.
    pub fn check(&self) -> &HealthCheck {
        &self.check
    }

    /// Returns the current health status.
    pub fn status(&self) -> &HealthStatus {
        &self.status
    }

    /// Returns the container's age at the next check.
    pub fn next(&self) -> Duration {
        let regular = self.next_regular();
        if self.status.is_provisional {
            return regular.min(self.last_unconfirmed.saturating_add(self.confirms_from()));
        }
        let pause = self.last_look.clamp(FIRST_LOOK, LOOK_PAUSE).max(self.last_look / 20);
        let starts = self.status.state == HealthState::Starting;
        if starts { regular.min(self.last_look.saturating_add(pause)) } else { regular }
    }

    fn next_regular(&self) -> Duration {
        let is_in_start_period =
            self.status.state == HealthState::Starting && self.last < self.check.start_period;
        self.last.saturating_add(if is_in_start_period {
            self.check.start_interval
        } else {
            self.check.interval
        })
    }

    /// Leaves out the check at this age if it is early, and the program [is not reachable](crate::serving::Entrances::is_reachable)
    /// yet. True if so.
    pub fn skips(&mut self, age: Duration, is_reachable: impl FnOnce() -> bool) -> bool {
        let skips =
            self.status.state == HealthState::Starting && age < self.confirms_from() && !is_reachable();
        if skips {
            self.last_look = age;
        }
        skips
    }

    /// Records the result of a check that began and ended at these ages. True if the state changed.
    pub fn checked(&mut self, began: Duration, ended: Duration, checked: Checked) -> bool {
        let before = self.status.state;
        let is_good = checked.exit_code == Some(0);
        self.last_look = ended;
        if !is_good && before == HealthState::Starting && began < self.next_regular() {
            return false;
        }
        let is_additional = began < self.last.saturating_add(self.check.interval);
        if !is_good && self.status.is_provisional {
            self.last_unconfirmed = ended;
            // An additional check must not end a program that passes the regular ones.
            if is_additional {
                return false;
            }
        }
        if is_good {
            self.has_succeeded = true;
            self.status.is_provisional = began < self.confirms_from();
        }
        // An early success does not postpone the first regular check.
        if !(self.status.is_provisional && is_additional) {
            self.last = ended;
        }
        self.status.exit_code = checked.exit_code;
        self.status.output = end_of(&checked.output);
        if is_good {
            (self.status.state, self.status.failing_streak) = (HealthState::Healthy, 0);
        } else if before == HealthState::Healthy || began >= self.check.start_period {
            self.status.failing_streak += 1;
            if self.status.failing_streak >= self.check.retries {
                self.status.state = HealthState::Unhealthy;
            }
        }
        self.status.state != before
    }

    fn first_regular(&self) -> Duration {
        if self.check.start_period.is_zero() { self.check.interval } else { self.check.start_interval }
    }

    /// Returns the age from which a success is not provisional.
    fn confirms_from(&self) -> Duration {
        self.first_regular().min(LATEST_CONFIRMATION)
    }

    /// Returns why the container is not healthy yet; `None` if it was not checked or is past its start.
    pub fn obstacle(&self) -> Option<String> {
        let is_checked = self.status.exit_code.is_some() || !self.status.output.is_empty();
        let is_waiting = self.status.state == HealthState::Starting && is_checked;
        is_waiting.then(|| {
            format!("not healthy yet: the health check `{}` failed, {}", self.check.words(), self.last())
        })
    }

    /// Returns exit code and output of the last check.
    fn last(&self) -> String {
        let status = &self.status;
        let ended = match status.exit_code {
            Some(code) => format!("exit code {code}"),
            None => "no exit code".to_owned(),
        };
        if status.output.is_empty() { ended } else { format!("{ended}: {}", status.output) }
    }

    /// Returns why the container is unhealthy, for the user.
    pub fn failure(&self) -> String {
        let hint = match self.has_succeeded {
            true => "",
            false => "; it never succeeded: if the program needs longer to start, set --health-start-period",
        };
        let (times, words) = (self.status.failing_streak, self.check.words());
        format!("unhealthy: the health check `{words}` failed {times} times in a row, {}{hint}", self.last())
    }
}

/// Returns the last [`OUTPUT`] characters of a text, in one line.
fn end_of(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let skip = line.chars().count().saturating_sub(OUTPUT);
    line.chars().skip(skip).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secs(n: u64) -> Duration {
        Duration::from_secs(n)
    }
    fn spec(interval: u64, retries: u32, start_period: u64) -> HealthSpec {
        HealthSpec {
            test: HealthTest::Shell("true".into()),
            interval: secs(interval),
            retries,
            start_period: secs(start_period),
            ..HealthSpec::default()
        }
    }
    fn ended(code: i32) -> Checked {
        Checked { exit_code: Some(code), output: format!("said {code}") }
    }
    /// Runs checks that end with these codes, one after the other. Returns the age at each check, and the
    /// state after it.
    fn play(spec: &HealthSpec, codes: &[i32]) -> Vec<(Duration, HealthState)> {
        let mut health = Health::new(HealthCheck::of(spec, &HealthSpec::default()).unwrap());
        let step = |code: &i32| {
            let at = health.next();
            health.checked(at, at, ended(*code));
            (at, health.status().state)
        };
        codes.iter().map(step).collect()
    }

    #[test]
    fn a_program_that_answers_soon_is_healthy_soon() {
        use HealthState::{Healthy, Starting};
        let ms = Duration::from_millis;
        assert_eq!(
            play(&spec(30, 3, 0), &[1, 1, 0, 0]),
            [(ms(250), Starting), (ms(500), Starting), (secs(1), Healthy), (secs(30), Healthy)]
        );
    }

    /// Returns the age at which the start of a program ends, and its state then. It passes its check from `passes` on, and is
    /// reachable from `listens` on.
    fn start_of(spec: &HealthSpec, passes: u64, listens: u64) -> (u64, HealthState) {
        let mut health = Health::new(HealthCheck::of(spec, &HealthSpec::default()).unwrap());
        loop {
            let at = health.next();
            if !health.skips(at, || at >= secs(listens))
                && health.checked(at, at, ended(i32::from(at < secs(passes))))
            {
                return (at.as_secs(), health.status().state);
            }
        }
    }

    #[test]
    fn a_slow_starter_is_checked_often_and_has_the_time_of_its_regular_checks() {
        assert_eq!(start_of(&spec(30, 3, 0), 40, 0), (40, HealthState::Healthy));
        assert_eq!(start_of(&spec(30, 3, 0), 91, 0), (90, HealthState::Unhealthy));
    }

    #[test]
    fn an_early_success_needs_a_port_until_the_first_regular_check_or_for_30_seconds() {
        assert_eq!(start_of(&spec(10, 3, 0), 0, 3), (4, HealthState::Healthy));
        assert_eq!(start_of(&spec(10, 3, 0), 0, 999), (10, HealthState::Healthy));
        assert_eq!(start_of(&spec(30, 3, 60), 0, 999), (5, HealthState::Healthy), "the start interval");
        assert_eq!(start_of(&spec(300, 3, 0), 0, 999), (30, HealthState::Healthy));
    }

    /// Returns the ages of the checks after an early success, until one of these codes has confirmed it.
    fn confirmation(mut health: Health, codes: &[i32]) -> Vec<u64> {
        if health.status().state == HealthState::Starting {
            health.checked(FIRST_LOOK, FIRST_LOOK, ended(0));
        }
        let mut ages = Vec::new();
        for code in codes {
            assert!(
                health.status().is_provisional && health.status().state == HealthState::Healthy,
                "{ages:?}"
            );
            let at = health.next();
            health.checked(at, at, ended(*code));
            ages.push(at.as_secs());
        }
        assert!(!health.status().is_provisional, "{ages:?}");
        assert_eq!(health.next(), secs(*ages.last().unwrap()) + health.check().interval);
        ages
    }

    #[test]
    fn an_early_success_is_confirmed_at_dockers_first_check_or_after_30_seconds() {
        let check = |spec| HealthCheck::of(&spec, &HealthSpec::default()).unwrap();
        assert_eq!(confirmation(Health::new(check(spec(10, 3, 0))), &[0]), [10]);
        assert_eq!(confirmation(Health::new(check(spec(10, 3, 0))), &[1, 1, 0]), [10, 20, 30]);
        assert_eq!(confirmation(Health::new(check(spec(30, 3, 60))), &[0]), [5], "the start interval");
        assert_eq!(confirmation(Health::new(check(spec(2, 3, 60))), &[0, 0, 0]), [2, 4, 5]);
        assert_eq!(confirmation(Health::new(check(spec(300, 3, 0))), &[0]), [30]);
        assert_eq!(confirmation(Health::resumed(check(spec(300, 3, 0))), &[0]), [30]);
        // With one retry, a failure that counted would be the end.
        assert_eq!(confirmation(Health::new(check(spec(300, 1, 0))), &[1, 1, 0]), [30, 60, 90]);
        assert_eq!(confirmation(Health::new(check(spec(30, 1, 60))), &[1, 1, 0]), [5, 10, 15]);
    }

    #[test]
    fn a_program_that_breaks_after_an_early_success_is_never_confirmed() {
        let mut health = Health::new(HealthCheck::of(&spec(10, 3, 0), &HealthSpec::default()).unwrap());
        for code in [0, 1, 1, 1] {
            let at = health.next();
            health.checked(at, at, ended(code));
        }
        assert_eq!((health.status().state, health.status().is_provisional), (HealthState::Unhealthy, true));
    }

    #[test]
    fn a_late_first_success_needs_no_confirmation() {
        let mut health = Health::new(HealthCheck::of(&spec(10, 3, 0), &HealthSpec::default()).unwrap());
        health.checked(secs(10), secs(10), ended(0));
        assert_eq!((health.status().state, health.status().is_provisional), (HealthState::Healthy, false));
    }

    #[test]
    fn only_regular_failures_in_a_row_count() {
        use HealthState::{Healthy, Starting, Unhealthy};
        let states =
            |codes: &[i32]| play(&spec(1, 2, 0), codes).into_iter().map(|(_, s)| s).collect::<Vec<_>>();
        // The checks at 0.25 s and 0.5 s are early ones, whose failures do not count.
        assert_eq!(states(&[1, 1, 1, 1]), [Starting, Starting, Starting, Unhealthy]);
        assert_eq!(states(&[0, 1, 0, 1, 1]), [Healthy, Healthy, Healthy, Healthy, Unhealthy]);
    }

    #[test]
    fn nothing_counts_in_the_start_period_until_it_was_healthy() {
        let mut played = play(&spec(5, 1, 12), &[1; 20]);
        played.truncate(played.iter().position(|(_, state)| *state == HealthState::Unhealthy).unwrap() + 1);
        let (at, state) = *played.last().unwrap();
        assert!(state == HealthState::Unhealthy && at >= secs(12), "{played:?}");
        assert!(
            played.iter().all(|(at, state)| *at >= secs(12) || *state == HealthState::Starting),
            "{played:?}"
        );
        let played = play(&spec(5, 1, 60), &[0, 1]);
        assert_eq!(played[1].1, HealthState::Unhealthy, "it was healthy: its start is over");
    }

    #[test]
    fn the_task_wins_over_the_image() {
        let image = spec(7, 5, 9);
        let task = HealthSpec { retries: 2, ..HealthSpec::default() };
        let check = HealthCheck::of(&task, &image).unwrap();
        assert_eq!((check.interval, check.retries, check.start_period), (secs(7), 2, secs(9)));
        assert_eq!((check.timeout, check.start_interval), (TIMEOUT, START_INTERVAL));
        let hasty = HealthSpec { interval: Duration::from_micros(1), ..image.clone() };
        assert_eq!(HealthCheck::of(&HealthSpec::default(), &hasty).unwrap().interval, INTERVAL);
        assert_eq!(
            HealthCheck::of(&HealthSpec { test: HealthTest::Off, ..HealthSpec::default() }, &image),
            None
        );
        assert_eq!(HealthCheck::of(&HealthSpec::default(), &HealthSpec::default()), None);
    }

    #[test]
    fn the_failure_names_what_and_how_often_and_what_to_do() {
        let mut health = Health::new(HealthCheck::of(&spec(1, 1, 0), &HealthSpec::default()).unwrap());
        health.checked(secs(2), secs(2), Checked { exit_code: Some(7), output: "no\nanswer\n".into() });
        assert_eq!(
            health.failure(),
            "unhealthy: the health check `true` failed 1 times in a row, exit code 7: no answer; it never succeeded: if \
             the program needs longer to start, set --health-start-period"
        );
        let long = end_of(&format!("{}end", "x".repeat(9000)));
        assert!(long.len() == OUTPUT && long.ends_with("end"));
    }

    #[test]
    fn a_longer_start_period_is_not_suggested_after_a_success() {
        let check = HealthCheck::of(&spec(1, 1, 0), &HealthSpec::default()).unwrap();
        let mut succeeded = Health::new(check.clone());
        succeeded.checked(FIRST_LOOK, FIRST_LOOK, ended(0));
        for mut health in [succeeded, Health::resumed(check)] {
            health.checked(secs(2), secs(2), ended(7));
            assert_eq!(
                health.failure(),
                "unhealthy: the health check `true` failed 1 times in a row, exit code 7: said 7"
            );
        }
    }

    #[test]
    fn what_is_not_healthy_yet_has_a_reason() {
        let mut health = Health::new(HealthCheck::of(&spec(1, 3, 0), &HealthSpec::default()).unwrap());
        assert_eq!(health.obstacle(), None, "nothing was checked");
        health.checked(secs(2), secs(2), Checked { exit_code: Some(7), output: "no answer\n".into() });
        let why = "not healthy yet: the health check `true` failed, exit code 7: no answer";
        assert_eq!(health.obstacle().as_deref(), Some(why));
        health.checked(secs(3), secs(3), Checked { exit_code: Some(0), output: String::new() });
        assert_eq!(health.obstacle(), None, "it is healthy");
    }
}
