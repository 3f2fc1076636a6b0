//! Why: the reasons for the state of a service, a task or a node, with figures and the changes that would help.
//! `swarmctl why`, the notes of `service ps` and the texts of alerts come from here.
//!
//! Reads:   services, tasks, nodes, volumes.
//! Writes:  nothing.
//! Never:   names another service in the findings about a service or a task, except a dependency in the same stack.
//! Start:   [`Query::about`], [`Query::diagnose`].

mod history;
mod log_collector;
mod node;
mod remedy;
mod service;
mod task;
#[cfg(test)]
mod tests;
mod trial;
mod waiting;

use std::fmt;
use std::time::Duration;

use swarm_types::network::set::NetworkProblem;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::text::duration;
use swarm_types::time::Timestamp;

use super::verdict::{Verdict, judge};
use crate::control::{Denied, resolve};
use crate::shell::quoted;
use crate::store::View;

/// Most tasks, groups of tasks or services with findings of their own in one answer, and most details of one finding.
const MOST_SHOWN: usize = 10;

/// Question that a finding answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topic {
    /// What is its state?
    State,
    /// Why does it not run yet?
    Waits,
    /// Why has it failed?
    Failed,
    /// Why was it replaced or stopped?
    Replaced,
    /// Why is it on this node?
    Placed,
}

impl Topic {
    /// Returns the word for the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Topic::State => "state",
            Topic::Waits => "waits",
            Topic::Failed => "failed",
            Topic::Replaced => "replaced",
            Topic::Placed => "placed",
        }
    }
}

/// One reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Question that it answers.
    pub topic: Topic,
    /// Name of the service, the node or the tasks.
    pub subject: String,
    /// The reason.
    pub text: String,
    /// Figures, such as the obstacles of each node.
    pub details: Vec<String>,
    /// Alternatives; those that leave the service as it is come first.
    pub remedies: Vec<Remedy>,
    /// True for a failure from which its slot has recovered.
    pub is_history: bool,
}

impl Finding {
    /// True if something does not run that should.
    pub fn is_problem(&self) -> bool {
        matches!(self.topic, Topic::Waits | Topic::Failed) && !self.is_history
    }

    fn new(topic: Topic, subject: &str, text: String) -> Finding {
        let (details, remedies) = Default::default();
        Finding { topic, subject: subject.to_owned(), text, details, remedies, is_history: false }
    }
}

/// One step of a remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// The arguments of `swarmctl`: a command, its flags, and its object last.
    Command(Vec<String>),
    /// What to do on a machine.
    Instruction(String),
}

impl Action {
    fn command(arguments: &[&str]) -> Action {
        Action::Command(arguments.iter().map(ToString::to_string).collect())
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Command(arguments) => {
                f.write_str("swarmctl")?;
                arguments.iter().try_for_each(|word| write!(f, " {}", quoted(word)))
            }
            Action::Instruction(text) => f.write_str(text),
        }
    }
}

/// A change that would help.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remedy {
    /// All are needed, in this order.
    pub steps: Vec<Action>,
    /// Result of the steps.
    pub effect: String,
}

impl Remedy {
    fn new(step: Action, effect: &str) -> Remedy {
        Remedy { steps: vec![step], effect: effect.to_owned() }
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps: Vec<String> = self.steps.iter().map(ToString::to_string).collect();
        write!(f, "{} ({})", steps.join("; "), self.effect)
    }
}

/// Kind of the object that a reference names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A service, else a task, else a node.
    Any,
    Service,
    Task,
    Node,
}

/// Inputs of all findings.
#[derive(Clone, Copy)]
pub struct Query<'a> {
    /// State of the cluster.
    pub view: &'a View,
    /// Time of the cluster.
    pub now: Timestamp,
    /// Returns a task with its reported status if that is newer than the stored one, as while it starts.
    pub reported: &'a dyn Fn(&Task) -> Option<Task>,
    /// Network problems that nodes report.
    pub problems: &'a [NetworkProblem],
}

impl Query<'_> {
    /// Returns the findings about the object with this name or id.
    ///
    /// # Errors
    /// [`Denied::NotFound`], [`Denied::Ambiguous`].
    pub fn about(&self, kind: Kind, reference: &str) -> Result<Vec<Finding>, Denied> {
        match kind {
            Kind::Service => Ok(self.service(resolve::service(self.view, reference)?)),
            Kind::Task => Ok(task::findings(self, resolve::task(self.view, reference)?)),
            Kind::Node => Ok(node::findings(self, resolve::node(self.view, reference)?)),
            Kind::Any => {
                let mut results = [Kind::Service, Kind::Task, Kind::Node]
                    .into_iter()
                    .map(|kind| self.about(kind, reference));
                let found = results.find(|result| !matches!(result, Err(Denied::NotFound { .. })));
                found.unwrap_or_else(|| {
                    Err(Denied::NotFound { kind: "service, task or node", name: reference.to_owned() })
                })
            }
        }
    }

    /// Returns the findings about a service: its state, its update, the tasks that wait, then the others.
    pub fn service(&self, service: &Service) -> Vec<Finding> {
        service::findings(self, service, &judge(self, service))
    }

    /// Returns the verdict of a service, and the findings that explain and remedy its problem, failures first. There are none
    /// without a problem.
    pub fn diagnose(&self, service: &Service) -> (Verdict, Vec<Finding>) {
        let verdict = judge(self, service);
        if verdict.problem.is_none() {
            return (verdict, Vec::new());
        }
        let problems = service::findings(self, service, &verdict).into_iter().filter(Finding::is_problem);
        let (mut findings, waits): (Vec<_>, Vec<_>) = problems.partition(|one| one.topic == Topic::Failed);
        // The delay before each restart would come and go, and adds nothing to the failure.
        let adds_nothing = |one: &Finding| {
            one.details.is_empty()
                && one.remedies.is_empty()
                && findings.iter().any(|failure| failure.subject == one.subject)
        };
        let waits: Vec<Finding> = waits.into_iter().filter(|one| !adds_nothing(one)).collect();
        findings.extend(waits);
        (verdict, findings)
    }
}

/// Formats a duration in whole seconds, such as `1m30s`.
fn span(time: Duration) -> String {
    duration::format(Duration::from_secs(time.as_secs()))
}

/// Formats a number with its noun, such as `2 tasks`.
fn counted<N: fmt::Display + PartialEq + From<u8>>(number: N, noun: &str) -> String {
    format!("{number} {noun}{}", if number == N::from(1_u8) { "" } else { "s" })
}

/// Joins up to three names, and counts the others.
pub(super) fn listed(names: &[String]) -> String {
    match names.split_at_checked(3) {
        Some((first, others)) if !others.is_empty() => {
            format!("{} and {} more", first.join(", "), others.len())
        }
        Some(_) | None => names.join(", "),
    }
}

/// Returns the name of a task as `service ps` shows it.
pub(super) fn task_name(view: &View, task: &Task) -> String {
    match task.slot {
        0 => format!("{}.{}", task.service_annotations.name, view.node_name(&task.node)),
        _ => task.name(),
    }
}
