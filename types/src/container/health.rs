//! Health checks: a command in the container whose exit code shows if the program works.

use std::time::Duration;

/// Health check of a task's spec, or of an image. Zero stands for the image's setting or, without one, for Docker's
/// default.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HealthSpec {
    /// Command of the check.
    pub test: HealthTest,
    /// Time between the end of one check and the next.
    pub interval: Duration,
    /// Longest time that a check may take.
    pub timeout: Duration,
    /// Number of failures in a row after which the task is unhealthy.
    pub retries: u32,
    /// Time after the start during which failures do not count.
    pub start_period: Duration,
    /// Time between checks during the start period.
    pub start_interval: Duration,
}

/// Command of a health check.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum HealthTest {
    /// The image's command, if it has one.
    #[default]
    Inherit,
    /// No check, even if the image has one.
    Off,
    /// A program and its arguments.
    Exec(Vec<String>),
    /// A line for `/bin/sh -c`.
    Shell(String),
}

impl HealthTest {
    /// Parses Docker's notation: `["CMD", …]`, `["CMD-SHELL", line, …]`, `["NONE"]` or an empty list.
    pub fn from_words(words: &[String]) -> Option<HealthTest> {
        match words {
            [] => Some(HealthTest::Inherit),
            [kind] if kind == "NONE" => Some(HealthTest::Off),
            [kind, rest @ ..] if kind == "CMD" && !rest.is_empty() => Some(HealthTest::Exec(rest.to_vec())),
            [kind, line] if kind == "CMD-SHELL" => Some(HealthTest::Shell(line.clone())),
            // Docker appends the other words to the arguments of the shell.
            [kind, rest @ ..] if kind == "CMD-SHELL" && !rest.is_empty() => {
                let shell = ["/bin/sh", "-c"].map(str::to_owned);
                Some(HealthTest::Exec([&shell, rest].concat()))
            }
            _ => None,
        }
    }
    /// Returns Docker's notation, the reverse of [`HealthTest::from_words`].
    pub fn to_words(&self) -> Vec<String> {
        match self {
            HealthTest::Inherit => Vec::new(),
            HealthTest::Off => vec!["NONE".into()],
            HealthTest::Exec(words) => ["CMD".to_owned()].into_iter().chain(words.iter().cloned()).collect(),
            HealthTest::Shell(line) => vec!["CMD-SHELL".into(), line.clone()],
        }
    }
}

/// Result of a container's health checks.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HealthStatus {
    /// State that follows from the checks so far.
    pub state: HealthState,
    /// Number of failures in a row.
    pub failing_streak: u32,
    /// Exit code of the last check; none: the check was killed, or could not be run.
    pub exit_code: Option<i32>,
    /// End of the last check's output, or the reason why it could not be run.
    pub output: String,
    /// True while only early checks have succeeded. The node reports the success that confirms them.
    pub is_provisional: bool,
}

/// Health of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum HealthState {
    /// No check has succeeded yet.
    #[default]
    Starting,
    /// The last check that counted succeeded.
    Healthy,
    /// Too many checks failed in a row.
    Unhealthy,
}

impl HealthState {
    /// Docker's name of the state.
    pub fn as_str(self) -> &'static str {
        match self {
            HealthState::Starting => "starting",
            HealthState::Healthy => "healthy",
            HealthState::Unhealthy => "unhealthy",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_go_through_dockers_words() {
        let words =
            |text: &str| text.split('|').filter(|w| !w.is_empty()).map(str::to_owned).collect::<Vec<_>>();
        for text in ["", "NONE", "CMD|curl|-f|http://localhost", "CMD-SHELL|exit 1"] {
            let words = words(text);
            assert_eq!(HealthTest::from_words(&words).expect(text).to_words(), words);
        }
        let with_arguments = HealthTest::from_words(&words("CMD-SHELL|pg_isready|-d|shop"));
        assert_eq!(with_arguments, Some(HealthTest::Exec(words("/bin/sh|-c|pg_isready|-d|shop"))));
        for text in ["CMD", "CMD-SHELL", "curl|x"] {
            assert_eq!(HealthTest::from_words(&words(text)), None, "{text}");
        }
    }
}
