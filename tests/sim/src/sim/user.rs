//! Simulated user: sends commands to managers, repeats them if necessary, and records the answers.

use std::collections::BTreeMap;

use super::Sim;
use super::command::{Answer, Command};
use super::event::{Body, What};
use super::net::Host;

/// Time after which a command without an answer counts as unknown.
const PATIENCE_MS: u64 = 15_000;
/// Interval at which a user repeats a command.
const AGAIN_MS: u64 = 100;

/// Result of a command, as far as the user knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// No answer yet.
    Open,
    /// The command was acknowledged.
    Done,
    /// The command was refused, with the reason.
    Denied(String),
    /// No answer came: the command may be written or not.
    Unknown,
}

/// Command of a user.
#[derive(Debug, Clone)]
pub struct Asked {
    pub command: Command,
    pub fate: Fate,
    /// Time of the answer.
    pub at_ms: u64,
    /// Manager that got the command.
    pub to: Host,
}

/// User at a machine outside the cluster.
#[derive(Debug, Default)]
pub struct User {
    /// All commands, by number.
    pub asked: BTreeMap<u64, Asked>,
    next: u64,
    leader: Option<Host>,
}

impl Sim {
    /// Sends a command and returns its number.
    pub fn want(&mut self, command: Command) -> u64 {
        self.user.next += 1;
        let ask = self.user.next;
        self.note(|| format!("user asks {ask}: {command:?}"));
        let to = self.user.leader.unwrap_or(0);
        self.user.asked.insert(ask, Asked { command, fate: Fate::Open, at_ms: 0, to });
        self.ask(ask);
        self.after(PATIENCE_MS, What::GiveUp { ask });
        ask
    }

    /// Sends a command, or sends it again.
    pub fn ask(&mut self, ask: u64) {
        let Some(asked) = self.user.asked.get(&ask).filter(|a| a.fate == Fate::Open) else { return };
        let (to, command) = (asked.to, Box::new(asked.command.clone()));
        let from = self.hosts.len();
        // Without a connection the user tries another manager.
        let dead = !self.hosts[to].has_power || !self.net.reaches(from, to) || !self.net.reaches(to, from);
        if dead {
            self.elsewhere(ask, None);
            return self.after(1000, What::Ask { ask });
        }
        self.send(from, to, Body::Ask { ask, command });
    }

    fn elsewhere(&mut self, ask: u64, leader: Option<Host>) {
        let managers: Vec<Host> = self.raft_ids.values().copied().collect();
        let at = usize::try_from(self.dice.below(managers.len() as u64)).unwrap_or(0);
        let to = leader.unwrap_or(managers[at]);
        self.user.leader = Some(to);
        if let Some(asked) = self.user.asked.get_mut(&ask) {
            asked.to = to;
        }
    }

    /// A manager answers.
    pub fn answered(&mut self, ask: u64, from: Host, answer: Answer) {
        let at_ms = self.now_ms;
        let Some(asked) = self.user.asked.get_mut(&ask).filter(|a| a.fate == Fate::Open) else { return };
        match answer {
            Answer::Done => {
                (asked.fate, asked.at_ms) = (Fate::Done, at_ms);
                let admitted = match asked.command {
                    Command::Join { host, .. } => Some(host),
                    _ => None,
                };
                self.user.leader = Some(from);
                self.note(|| format!("{ask} is done"));
                if let Some(host) = admitted {
                    self.admit(host, from);
                }
            }
            Answer::Denied(why) => {
                (asked.fate, asked.at_ms) = (Fate::Denied(why.clone()), at_ms);
                self.note(|| format!("{ask} is denied: {why}"));
            }
            Answer::Elsewhere(leader) => {
                self.elsewhere(ask, leader);
                let wait = if leader.is_some() { 1 } else { AGAIN_MS };
                self.after(wait, What::Ask { ask });
            }
        }
    }

    /// The user stops waiting.
    pub fn give_up(&mut self, ask: u64) {
        let at_ms = self.now_ms;
        if let Some(asked) = self.user.asked.get_mut(&ask).filter(|a| a.fate == Fate::Open) {
            (asked.fate, asked.at_ms) = (Fate::Unknown, at_ms);
            self.elsewhere(ask, None);
        }
    }

    /// Returns the result of a command.
    pub fn fate(&self, ask: u64) -> Fate {
        self.user.asked.get(&ask).map_or(Fate::Unknown, |a| a.fate.clone())
    }
}
