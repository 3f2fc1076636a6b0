//! Shows the output of a container, also after it restarts, and after `--watch` replaces it.

use std::time::Duration;

use serde_json::Value;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_docker::logs;
use tokio::sync::watch::{Receiver, Sender};

use super::follow::short_name;
use super::logs::{Printer, print};
use super::node::Node;
use super::plan::Found;

/// Time between two looks at a container that restarts.
const INTERVAL: Duration = Duration::from_millis(250);
/// Time of the end of a container that has never ended.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// Runs of a container that are known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Seen {
    id: String,
    /// End of the last run before the one whose output is shown, or of that one if `is_over`.
    end: String,
    /// True if the end of the run whose output is shown is known.
    is_over: bool,
}

/// Next step after all present output of a container is shown.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    /// There is a new run.
    Show,
    /// The container restarts.
    Wait,
    /// The container has ended with this code.
    Over(i64),
}

impl Seen {
    /// Returns what is known before the first run whose output is shown.
    pub(crate) fn before(about: &Value) -> Seen {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Seen { id: text(&about["Id"]), end: text(&about["State"]["FinishedAt"]), is_over: false }
    }

    /// Takes note of a container's present state.
    fn next(&mut self, about: &Value) -> Next {
        let is = |field: &str| about["State"][field].as_bool().unwrap_or_default();
        let now = Seen::before(about);
        if now.id != self.id {
            *self = Seen { end: NEVER.into(), ..now };
            return Next::Show;
        }
        let has_new_end = now.end != self.end;
        // `Running` is true meanwhile. The output from the first end on is shown later, as short runs may follow.
        if is("Restarting") {
            if !self.is_over {
                *self = Seen { is_over: true, ..now };
            }
            return Next::Wait;
        }
        match (is("Running"), self.is_over) {
            (true, false) if !has_new_end => return Next::Wait,
            (true, false) => self.end = now.end,
            // It runs again, or has done so meanwhile.
            (true, true) => self.is_over = false,
            (false, true) if has_new_end => self.is_over = false,
            (false, _) => {
                *self = Seen { is_over: true, ..now };
                return Next::Over(about["State"]["ExitCode"].as_i64().unwrap_or_default());
            }
        }
        Next::Show
    }
}

/// Updates of containers by `--watch`.
pub(crate) struct Updates {
    /// True while containers are replaced or restarted.
    is_changing: Receiver<bool>,
    /// True if a container that has ended may run again after an update.
    outlive: bool,
}

impl Updates {
    pub(crate) fn new(is_changing: Receiver<bool>, outlive: bool) -> Updates {
        Updates { is_changing, outlive }
    }

    /// Waits for the next update. Returns false if there will be none.
    async fn next(&mut self) -> bool {
        self.outlive && self.is_changing.changed().await.is_ok()
    }
}

/// A container whose output is shown.
pub(crate) struct Follower<'a> {
    pub(crate) node: &'a Node<'a>,
    pub(crate) one: &'a Found,
    pub(crate) printer: &'a Printer,
    /// Place of the container in the printer's list.
    pub(crate) place: usize,
    pub(crate) has_times: bool,
    pub(crate) updates: Option<Updates>,
}

impl Follower<'_> {
    /// Prints the output from the start of the container until it ends and is not restarted. Returns its place and exit code.
    pub(crate) async fn follow(self, start: &Sender<bool>, mut seen: Seen) -> Outcome<(usize, i64)> {
        let Follower { node, one, printer, place, has_times, mut updates } = self;
        // Fails only without a sender.
        drop(start.subscribe().wait_for(|has_started| *has_started).await);
        // Of a container that was running before, only new lines are shown.
        let mut tail = if one.is_running() { "0" } else { "all" };
        // A new container has the name of the old one.
        let container = if updates.is_some() { &one.name } else { &one.id };
        loop {
            let since = if seen.end.starts_with("0001") { "" } else { seen.end.as_str() };
            let route = logs::route(container, true, tail).when("timestamps", has_times);
            print(node, route.with("since", logs::seconds("--since", since)?), printer, place).await?;
            loop {
                if let Some(updates) = &mut updates {
                    // Fails if there are no more updates.
                    drop(updates.is_changing.wait_for(|is_changing| !is_changing).await);
                }
                let about = match node.inspect(container).await {
                    Err(failure) if failure.is_missing() => return Ok((place, 0)),
                    about => about?,
                };
                let was_over = seen.is_over;
                match seen.next(&about) {
                    Next::Show => break,
                    Next::Wait => tokio::time::sleep(INTERVAL).await,
                    Next::Over(code) => {
                        if !was_over {
                            output::line(&format!("{} exited with code {code}", short_name(node, one)));
                        }
                        let is_last = match &mut updates {
                            Some(updates) => !updates.next().await,
                            None => true,
                        };
                        if is_last {
                            return Ok((place, code));
                        }
                    }
                }
            }
            tail = "all";
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_run_is_shown_once() {
        let about = |id: &str, is_running: bool, end: &str| json!({"Id": id, "State": {"Running": is_running, "FinishedAt": end, "ExitCode": 3}});
        let mut seen = Seen::before(&about("a", false, NEVER));
        assert_eq!(seen.next(&about("a", true, NEVER)), Next::Wait);
        assert_eq!(seen.next(&about("a", true, "1")), Next::Show, "it has restarted");
        assert_eq!((seen.next(&about("a", false, "2")), seen.end.as_str()), (Next::Over(3), "2"));
        assert_eq!(seen.next(&about("a", false, "2")), Next::Over(3));
        assert_eq!((seen.next(&about("a", true, "2")), seen.end.as_str()), (Next::Show, "2"));
        assert_eq!(seen.next(&about("a", false, "3")), Next::Over(3));
        assert_eq!((seen.next(&about("a", false, "4")), seen.end.as_str()), (Next::Show, "3"));
        assert_eq!((seen.next(&about("a", false, "4")), seen.end.as_str()), (Next::Over(3), "4"));
        assert_eq!((seen.next(&about("b", true, NEVER)), seen.end.as_str()), (Next::Show, NEVER));
        assert_eq!(seen.next(&about("b", true, NEVER)), Next::Wait);
        for end in ["5", "6"] {
            let mut restarting = about("b", true, end);
            restarting["State"]["Restarting"] = true.into();
            assert_eq!(seen.next(&restarting), Next::Wait);
        }
        assert_eq!((seen.next(&about("b", false, "7")), seen.end.as_str()), (Next::Show, "5"));
        assert_eq!(seen.next(&about("b", false, "7")), Next::Over(3));
    }
}
