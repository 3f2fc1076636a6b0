//! Error messages for a failed change of a service: the reason and the next step for the user.

use swarm_ctl_base::output;
use swarm_types::image::name::without_digest;
use swarm_types::service::phase::Successor;
use swarm_types::task::state::TaskState;

/// Maximum number of characters of a log line.
const MOST_WORDS: usize = 200;

/// Type of the failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum What {
    /// The service was removed.
    Removed,
    /// The managers paused an update or a rollback (`word`), with their reason.
    Paused { word: &'static str, message: String },
    /// The managers rolled the update back to this image.
    RolledBack { image: String },
    /// The task failed this many times. The cluster continues to replace it.
    Failed { times: usize },
    /// The restart policy does not replace the task.
    GivenUp,
    /// The node failed to prepare the task this many times.
    NotPrepared { times: usize },
    /// The task ended this many times without an error.
    Completed { times: usize },
    /// A step has ended the change, with the id of its task; empty: it had none.
    Step { message: String, task: String },
    /// The change waits for another service that cannot become ready, with the managers' reason.
    Dependency { message: String },
    /// This change has replaced the release before it had a result.
    Superseded(Successor),
    /// A user has rolled the release back before it had a result.
    Undone,
    /// The release has failed, and the service has been changed since.
    FailedEarlier,
}

impl What {
    /// True if the service now has another change than that of the command.
    pub(crate) fn is_replaced(&self) -> bool {
        matches!(self, What::Superseded(_) | What::Undone | What::FailedEarlier)
    }
}

/// End of a program with an exit code other than 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BadExit {
    pub(crate) code: i32,
    pub(crate) oom_killed: bool,
}

/// The failed task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct FailedTask {
    pub(crate) id: String,
    /// `web.1`, or only `web` for a global service, to which the node's name is added.
    pub(crate) name: String,
    pub(crate) is_global: bool,
    /// Id of the node.
    pub(crate) node: String,
    pub(crate) image: String,
    pub(crate) state: TaskState,
    pub(crate) err: String,
    /// End of its program, if that is the reason.
    pub(crate) exit: Option<BadExit>,
}

/// Additional information for the message.
#[derive(Debug, Clone, Default)]
pub(crate) struct Details {
    /// Host name of the task's node.
    pub(crate) node: Option<String>,
    /// Last line of the task's log.
    pub(crate) last_words: Option<String>,
}

/// A failed change of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Trouble {
    pub(crate) what: What,
    /// Name of the service.
    pub(crate) service: String,
    pub(crate) task: Option<FailedTask>,
    /// True if the command has created the service.
    pub(crate) is_new: bool,
    /// True if the service has a previous spec, to which a rollback returns.
    pub(crate) has_previous: bool,
    /// True if the service is a job.
    pub(crate) is_job: bool,
}

fn name_of(successor: Successor) -> String {
    match successor {
        Successor { version: 0, .. } => "a later change".to_owned(),
        Successor { version, deploy: 0 } => format!("an update (version {version})"),
        Successor { version, deploy } => format!("deploy {deploy} (version {version})"),
    }
}

impl FailedTask {
    /// Returns the cause, such as `code 1: "SECRET_KEY missing"`, or the node's error message.
    fn cause(&self, details: &Details) -> String {
        let Some(BadExit { code, oom_killed }) = self.exit else {
            return if self.err.is_empty() { self.state.as_str().to_owned() } else { self.err.clone() };
        };
        let more = if oom_killed { " (OOM killed)" } else { "" };
        let words = details.last_words.as_deref().map(str::trim).filter(|words| !words.is_empty());
        let words = words.map(|words| format!(": \"{}\"", output::human::cut(words, MOST_WORDS)));
        format!("code {code}{more}{}", words.unwrap_or_default())
    }

    fn name(&self, details: &Details) -> String {
        match self.is_global {
            true => format!("{}.{}", self.name, details.node.as_deref().unwrap_or(&self.node)),
            false => self.name.clone(),
        }
    }
}

impl Trouble {
    /// True if the end of the failed task has been reported.
    pub(crate) fn is_known(&self) -> bool {
        // The error of a starting task only says what it waits for, such as "not healthy yet".
        let cannot_start = |task: &FailedTask| task.state < TaskState::Starting && !task.err.is_empty();
        self.task.as_ref().is_none_or(|task| task.state.is_terminal() || cannot_start(task))
    }

    /// Returns the exit code of a job's program, with which the command exits.
    pub(crate) fn exit_code(&self) -> Option<u8> {
        let exit = self.task.as_ref().filter(|_| self.is_job)?.exit?;
        u8::try_from(exit.code).ok().filter(|code| *code != 0)
    }

    /// Returns the message: the failure, its cause and the next step.
    pub(crate) fn text(&self, details: &Details) -> String {
        let service = &self.service;
        let task = self.task.clone().unwrap_or_default();
        let (name, cause) = (task.name(details), task.cause(details));
        let more = match task.exit {
            Some(_) => format!("More: swarmctl service logs {service}"),
            None => format!("More: swarmctl service ps --no-trunc {service}"),
        };
        let undo = match (self.is_job, self.is_new, self.has_previous) {
            (true, ..) => format!(". Run it again: swarmctl service run {service}"),
            (false, true, _) => format!(". Undo: swarmctl service rm {service}"),
            (false, false, true) => format!(". Undo: swarmctl service rollback {service}"),
            (false, false, false) => String::new(),
        };
        let history = format!("More: swarmctl service history {service}");
        match &self.what {
            What::Removed => "the service was removed".into(),
            What::Superseded(successor) => {
                format!(
                    "{service}: {} superseded this release before it had succeeded. {history}",
                    name_of(*successor)
                )
            }
            What::Undone => {
                format!("{service}: a rollback undid this release before it had succeeded. {history}")
            }
            What::FailedEarlier => {
                format!("{service}: this release failed, and another change has followed it. {history}")
            }
            What::Step { message, .. } => message.clone(),
            What::Dependency { message } => format!("{message}. The change continues when that is resolved"),
            What::Paused { word, message } => match &self.task {
                Some(task) => {
                    let on = details.node.as_ref().filter(|_| !task.is_global);
                    let on = on.map(|node| format!(" on {node}")).unwrap_or_default();
                    let ended = if task.exit.is_some() { "exited with" } else { "failed:" };
                    format!("{word} paused: {name}{on} {ended} {cause}{undo}")
                }
                None => {
                    let why = message.split_once("paused due to ").map_or(message.as_str(), |(_, why)| why);
                    format!("{word} paused: {why}{undo}")
                }
            },
            What::RolledBack { image } => {
                let why = self.task.as_ref().map(|_| format!(" ({name}, {cause})")).unwrap_or_default();
                match without_digest(&task.image) {
                    new if !new.is_empty() && new != without_digest(image) => {
                        format!("{new} failed{why}; {service} rolled back to {}", without_digest(image))
                    }
                    _ => format!("the update of {service} failed{why}; rolled back"),
                }
            }
            What::Failed { times: 1 } => format!("{name} failed and will be retried: {cause}. {more}{undo}"),
            What::Failed { times } => {
                format!("{name} failed {times} times and will be retried: {cause}. {more}{undo}")
            }
            What::GivenUp => format!("{name} failed and will not be retried: {cause}. {more}{undo}"),
            What::NotPrepared { times } => {
                format!(
                    "{name} could not be prepared {times} times and will be retried: {cause}. {more}{undo}"
                )
            }
            What::Completed { times } => format!(
                "{name} exited {times} times with code 0 and will be restarted: a service's process must keep running (or \
                 use --restart-condition on-failure){undo}"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trouble(what: What, err: &str) -> Trouble {
        let task = FailedTask {
            id: "t1".into(),
            name: "app.1".into(),
            node: "n3".into(),
            image: "app:3@sha256:a".into(),
            state: TaskState::Failed,
            err: err.into(),
            exit: match err {
                "task: non-zero exit (3)" => Some(BadExit { code: 3, oom_killed: false }),
                "task: non-zero exit (137): OOM killed" => Some(BadExit { code: 137, oom_killed: true }),
                _ => None,
            },
            is_global: false,
        };
        let service = "app".into();
        Trouble { what, service, task: Some(task), is_new: false, has_previous: true, is_job: false }
    }

    #[test]
    fn the_reason_for_which_a_task_waits_to_run_is_not_its_failure() {
        let in_state = |what, state, err| {
            let trouble = trouble(what, err);
            Trouble { task: trouble.task.clone().map(|task| FailedTask { state, ..task }), ..trouble }
        };
        let paused = What::Paused { word: "update", message: String::new() };
        for what in [paused, What::RolledBack { image: "app:1".into() }, What::Failed { times: 3 }] {
            assert!(!in_state(what.clone(), TaskState::Starting, "not healthy yet").is_known(), "{what:?}");
            assert!(in_state(what.clone(), TaskState::Failed, "unhealthy").is_known(), "{what:?}");
        }
        assert!(in_state(What::NotPrepared { times: 3 }, TaskState::Preparing, "no such image").is_known());
    }

    #[test]
    fn each_says_what_why_and_what_next() {
        let details = Details { node: Some("m3".into()), last_words: Some("SECRET_KEY missing\n".into()) };
        let exit = "task: non-zero exit (3)";
        let paused =
            || What::Paused { word: "update", message: "update paused due to failure of task t1".into() };
        let back = |image: &str| What::RolledBack { image: image.into() };
        for (trouble, text) in [
            (
                trouble(paused(), exit),
                "update paused: app.1 on m3 exited with code 3: \"SECRET_KEY missing\". Undo: swarmctl service rollback app",
            ),
            (
                trouble(paused(), "No such image: app:3"),
                "update paused: app.1 on m3 failed: No such image: app:3. Undo: swarmctl service rollback app",
            ),
            (
                Trouble {
                    task: None,
                    ..trouble(
                        What::Paused {
                            word: "update",
                            message: "update paused due to no suitable node".into(),
                        },
                        "",
                    )
                },
                "update paused: no suitable node. Undo: swarmctl service rollback app",
            ),
            (
                trouble(back("app:1@sha256:b"), exit),
                "app:3 failed (app.1, code 3: \"SECRET_KEY missing\"); app rolled back to app:1",
            ),
            (
                trouble(back("app:3"), exit),
                "the update of app failed (app.1, code 3: \"SECRET_KEY missing\"); rolled back",
            ),
            (
                Trouble {
                    is_new: true,
                    ..trouble(What::Failed { times: 3 }, "task: non-zero exit (137): OOM killed")
                },
                "app.1 failed 3 times and will be retried: code 137 (OOM killed): \"SECRET_KEY missing\". \
                 More: swarmctl service logs app. Undo: swarmctl service rm app",
            ),
        ] {
            assert_eq!(trouble.text(&details), text);
        }
        let early = trouble(paused(), exit);
        let task = early.task.clone().map(|task| FailedTask {
            state: TaskState::Running,
            err: String::new(),
            ..task
        });
        assert!(early.is_known() && !Trouble { task, ..early }.is_known());
        let first = Trouble { has_previous: false, ..trouble(What::Failed { times: 3 }, exit) };
        assert!(first.text(&details).ends_with("More: swarmctl service logs app"), "nothing to roll back to");
        let silent = trouble(What::GivenUp, exit).text(&Details::default());
        assert!(silent.starts_with("app.1 failed and will not be retried: code 3. More"), "{silent}");
        let mut global = trouble(paused(), exit);
        global.task = global.task.map(|task| FailedTask { name: "app".into(), is_global: true, ..task });
        assert!(global.text(&details).starts_with("update paused: app.m3 exited with code 3"));
    }
}
