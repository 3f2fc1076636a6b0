//! Flags for the health check of a service's containers, such as `--health-cmd`. A missing flag leaves the setting
//! unchanged. New services use the image's health check.

use std::time::Duration;

use swarm_types::container::health::{HealthSpec, HealthTest};

use super::{decimal, duration};

/// Flags for the health check.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct HealthFlags {
    /// Command for the health check, run in the container by /bin/sh -c; empty: the image's
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    health_cmd: Option<String>,
    /// Time between two health checks [default: the image's, else 30s]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    health_interval: Option<Duration>,
    /// Time limit of a health check [default: the image's, else 30s]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    health_timeout: Option<Duration>,
    /// Consecutive failures after which a container is unhealthy [default: the image's, else 3]
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = decimal::count)]
    health_retries: Option<u64>,
    /// Time after the start in which failures do not count [default: the image's, else 0s]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    health_start_period: Option<Duration>,
    /// Time between two health checks during the start period [default: the image's, else 5s]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    health_start_interval: Option<Duration>,
    /// Disable the health check, including the image's
    #[arg(long, num_args = 0..=1, default_missing_value = "true", require_equals = true, value_name = "BOOL")]
    no_healthcheck: Option<bool>,
}

impl HealthFlags {
    /// Applies the given flags to `spec`.
    pub(crate) fn apply(&self, spec: &mut HealthSpec) -> Result<(), String> {
        let times = [
            (&mut spec.interval, self.health_interval),
            (&mut spec.timeout, self.health_timeout),
            (&mut spec.start_period, self.health_start_period),
            (&mut spec.start_interval, self.health_start_interval),
        ];
        let mut is_given = self.health_cmd.is_some() || self.health_retries.is_some();
        for (to, time) in times {
            is_given |= time.is_some();
            *to = time.unwrap_or(*to);
        }
        if let Some(retries) = self.health_retries {
            spec.retries =
                u32::try_from(retries).map_err(|_| format!("--health-retries {retries} is too large"))?;
        }
        match self.no_healthcheck {
            // Same message as in Docker.
            Some(true) if is_given => return Err("--no-healthcheck conflicts with --health-* options".into()),
            Some(true) => *spec = HealthSpec { test: HealthTest::Off, ..HealthSpec::default() },
            Some(false) | None if is_given || self.no_healthcheck.is_some() => {
                if spec.test == HealthTest::Off {
                    spec.test = HealthTest::Inherit;
                }
            }
            Some(false) | None => {}
        }
        match self.health_cmd.as_deref() {
            None => {}
            Some("") => spec.test = HealthTest::Inherit,
            Some(line) => spec.test = HealthTest::Shell(line.to_owned()),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: HealthFlags,
    }

    fn change(spec: &HealthSpec, words: &[&str]) -> Result<HealthSpec, String> {
        let line = Line::try_parse_from(std::iter::once(&"x").chain(words)).map_err(|e| e.to_string())?;
        let mut spec = spec.clone();
        line.flags.apply(&mut spec).map(|()| spec)
    }

    #[test]
    fn checks_are_set_and_switched_off() {
        let set = change(&HealthSpec::default(), &["--health-cmd=curl -f localhost", "--health-retries=2"])
            .unwrap();
        assert_eq!((&set.test, set.retries), (&HealthTest::Shell("curl -f localhost".into()), 2));
        let slower = change(&set, &["--health-interval=1m", "--health-start-period=2m"]).unwrap();
        assert_eq!((&slower.test, slower.interval), (&set.test, Duration::from_secs(60)));
        let off = change(&slower, &["--no-healthcheck"]).unwrap();
        assert_eq!(off, HealthSpec { test: HealthTest::Off, ..HealthSpec::default() });
        assert_eq!(change(&off, &[]), Ok(off.clone()));
        assert_eq!(change(&off, &["--no-healthcheck=false"]), Ok(HealthSpec::default()));
        assert_eq!(change(&off, &["--health-timeout=1s"]).unwrap().test, HealthTest::Inherit);
        assert_eq!(change(&set, &["--health-cmd="]).unwrap().test, HealthTest::Inherit);
        assert!(change(&set, &["--no-healthcheck", "--health-retries=1"]).unwrap_err().contains("conflicts"));
    }
}
