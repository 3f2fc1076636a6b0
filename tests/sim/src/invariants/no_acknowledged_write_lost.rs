//! Acknowledged commands stay in the store, in the order of their acknowledgement.
//!
//! For each service the check follows all states that agree with the answers that the user got. An acknowledged
//! command changes each of them. A command without an answer may take effect at any later time, once, or never;
//! an update with automatic rollback may have been rolled back. The service in the store must be in one of
//! these states.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_manager_core::store::View;
use swarm_types::id::{DataId, NetworkId};
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::policy::FailureAction;

use crate::reach;
use crate::sim::command::Command;
use crate::sim::user::{Fate, User};

/// Services with more unanswered commands are not checked, because they have too many possible states.
const MOST_UNKNOWN: usize = 6;

/// Spec of a service and the previous one; `None` if the service does not exist.
type Service = Option<(ServiceSpec, Option<ServiceSpec>)>;

/// A service, and a bit for each unanswered command that took effect in it.
type State = (Service, u32);

#[derive(Default)]
struct Story<'a> {
    unknown: Vec<&'a Command>,
    states: Vec<State>,
}

/// Compares the store with the answers that the user got. The user sends the commands for one service one after
/// the other.
///
/// # Errors
/// Fails if an acknowledged change is missing, or there is a change without a command.
pub fn check(user: &User, view: &View) -> Result<(), String> {
    let mut all: BTreeMap<&str, Story<'_>> = BTreeMap::new();
    for asked in user.asked.values() {
        let Some(name) = service_of(&asked.command) else { continue };
        let story = all.entry(name).or_insert_with(|| Story { states: vec![(None, 0)], ..Story::default() });
        match asked.fate {
            Fate::Denied(_) => {}
            Fate::Done => story.done(name, &asked.command)?,
            Fate::Open | Fate::Unknown => story.unknown.push(&asked.command),
        }
    }
    reach::met_if(!all.is_empty());
    all.into_iter().try_for_each(|(name, story)| story.holds(view, name))
}

/// Returns the service that a command concerns.
pub fn service_of(command: &Command) -> Option<&str> {
    match command {
        Command::Create(spec) => Some(&spec.annotations.name),
        Command::Update { name, .. } | Command::Rollback(name) | Command::Remove(name) => Some(name),
        Command::Rebalance
        | Command::Deploy(_)
        | Command::AddAddress(_)
        | Command::RemoveAddress
        | Command::CreateNetwork(_)
        | Command::RemoveNetwork(_)
        | Command::CreateSecret(_)
        | Command::ReplaceSecret(..)
        | Command::RemoveSecret(_)
        | Command::Node { .. }
        | Command::RemoveNode { .. }
        | Command::Join { .. }
        | Command::SetRole(..)
        | Command::SetMembership(..) => None,
    }
}

impl Story<'_> {
    fn done(&mut self, name: &str, command: &Command) -> Result<(), String> {
        self.close();
        let states = std::mem::take(&mut self.states);
        for (service, used) in states {
            for next in after(&service, command) {
                self.add((next, used));
            }
        }
        if self.states.is_empty() && self.unknown.len() <= MOST_UNKNOWN {
            return Err(format!("service {name}: {command:?} was acknowledged and was not possible"));
        }
        Ok(())
    }

    /// Adds the states that rollbacks and unanswered commands may have caused.
    fn close(&mut self) {
        if self.unknown.len() > MOST_UNKNOWN {
            return;
        }
        let mut at = 0;
        while let Some((service, used)) = self.states.get(at).cloned() {
            at += 1;
            if let Some(back) = turned_back(&service) {
                self.add((back, used));
            }
            if let Some(same) = with_new_secret(&service) {
                self.add((same, used));
            }
            for n in (0..self.unknown.len()).filter(|n| used >> n & 1 == 0) {
                for next in after(&service, self.unknown[n]) {
                    self.add((next, used | 1 << n));
                }
            }
        }
    }

    fn add(&mut self, state: State) {
        if !self.states.contains(&state) {
            self.states.push(state);
        }
    }

    fn holds(mut self, view: &View, name: &str) -> Result<(), String> {
        self.close();
        let found = view.service_by_name(name).map(|s| as_asked(view, &s.spec));
        let fits = |(service, _): &State| service.as_ref().map(|(spec, _)| as_asked(view, spec)) == found;
        if self.states.iter().any(fits) || self.unknown.len() > MOST_UNKNOWN {
            return Ok(());
        }
        let (first, _) = &self.states[0];
        Err(format!(
            "service {name} is {found:?}, which is none of {} states, as {first:?}",
            self.states.len()
        ))
    }
}

/// Returns a spec without the values that managers add, and with the names of networks that users gave.
fn as_asked(view: &View, spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = spec.clone();
    let task = Arc::make_mut(&mut spec.task);
    (task.host_ports, task.gateway) = (Vec::new(), false);
    // Managers fill in the version.
    task.container.data.iter_mut().for_each(|data| data.id = DataId::default());
    for attachment in &mut task.networks {
        if let Some(network) = view.network(&attachment.network) {
            attachment.network = NetworkId::new(&network.spec.annotations.name);
        }
    }
    spec
}

/// Returns the possible results of a command; empty if it is denied.
fn after(service: &Service, command: &Command) -> Vec<Service> {
    match (command, service) {
        (Command::Create(spec), None) => vec![Some((spec.clone(), None))],
        (Command::Update { change, .. }, Some((spec, before))) => {
            let mut next = spec.clone();
            change.apply(&mut next);
            if matches!(spec.mode, Mode::Global) != matches!(next.mode, Mode::Global) {
                return Vec::new();
            }
            let last = if next == *spec { before.clone() } else { Some(spec.clone()) };
            // While a template is rolled out, a rollback leads to the previous template, however often other
            // fields change. (Managers derive parts of the template from the ports.)
            let rolled = |before: &&ServiceSpec| before.task != spec.task || before.endpoint != spec.endpoint;
            let kept = before.as_ref().filter(|before| next.task == spec.task && rolled(before));
            let kept = kept.map(|before| ServiceSpec { mode: next.mode, ..before.clone() });
            let kept = kept.map(|kept| Some((next.clone(), Some(kept))));
            // A release that has not worked does not become the previous spec.
            let superseded = before.clone().filter(|before| next.task != spec.task && rolled(&before));
            let superseded = superseded.map(|before| Some((next.clone(), Some(before))));
            [Some((next, last))].into_iter().chain(kept).chain(superseded).collect()
        }
        (Command::Rollback(_), Some((spec, Some(before)))) => {
            vec![Some((before.clone(), Some(spec.clone())))]
        }
        (Command::Remove(_), Some(_)) => vec![None],
        _ => Vec::new(),
    }
}

/// If a secret of the service may have new content, a rollback leads to the same spec with the earlier version of the secret.
/// That is another template, so the new one is rolled out like any other.
fn with_new_secret(service: &Service) -> Option<Service> {
    let (spec, _) = service.as_ref()?;
    let uses = !spec.task.container.data.is_empty();
    let mut earlier = spec.clone();
    for data in &mut Arc::make_mut(&mut earlier.task).container.data {
        // Two versions are enough to tell any spec from its previous one.
        data.id = if data.id.is_empty() { "earlier".into() } else { DataId::default() };
    }
    uses.then(|| Some((spec.clone(), Some(earlier))))
}

/// Returns the service after an automatic rollback of a failed update.
fn turned_back(service: &Service) -> Option<Service> {
    let (spec, Some(before)) = service.as_ref()? else { return None };
    let rolls_back = spec.update.failure_action == FailureAction::Rollback;
    rolls_back.then(|| Some((ServiceSpec { mode: spec.mode, ..before.clone() }, None)))
}
