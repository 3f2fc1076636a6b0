//! Random faults, each of which ends after a while.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Sim;
use super::clock::START;
use super::event::What;
use super::net::Host;
use swarm_types::cluster::version::Version;
use swarm_types::node::Role;
use swarm_worker_core::observed::Exit;

const DAY_MS: u64 = 86_400_000;

/// Settings of the faults.
#[derive(Debug, Default)]
pub struct Faults {
    /// Faults happen.
    pub on: bool,
    /// Mean time between two faults.
    pub every: Duration,
}

impl Sim {
    fn some_host(&mut self) -> Host {
        usize::try_from(self.dice.below(self.hosts.len() as u64)).unwrap_or(0)
    }

    /// Causes the next fault and schedules the one after it.
    pub fn next_fault(&mut self) {
        if !self.faults.on {
            return;
        }
        let every = u64::try_from(self.faults.every.as_millis()).unwrap_or(u64::MAX);
        let wait = 1 + self.dice.below(every * 2);
        self.after(wait, What::Fault);
        let host = self.some_host();
        let while_ms = match self.dice.below(3) {
            0 => self.dice.below(500),
            1 => self.dice.below(4000),
            _ => self.dice.below(20_000),
        };
        match self.dice.below(17) {
            0 | 1 => self.kill_for(host, false, while_ms),
            2 | 3 => self.kill_for(host, true, while_ms),
            4 if self.dice.below(2) == 0 => self.pause(host, Some(while_ms)),
            4 => self.sleep(host, Some(while_ms)),
            5 => self.cut_off_one(host),
            6 => self.cut_one_way(host),
            7 => self.split_by_chance(),
            8 => self.net.heal_all(),
            9 => self.worse_net(),
            10 => {
                // Sometimes another program keeps the same hard disk busy.
                let longest = if self.dice.below(4) == 0 { 3000 } else { 150 };
                self.hosts[host].fsync_ms = self.dice.below(longest);
            }
            11 => self.set_clock(host),
            12 => self.fill_disk(host, while_ms),
            13 => self.shut_down(host, Some(while_ms)),
            14 => self.starve(self.leading_host().unwrap_or(host), self.now_ms + while_ms),
            15 => self.congest_by_chance(),
            _ => self.hurt_container(host),
        }
    }

    /// Returns a host whose manager leads.
    pub fn leading_host(&self) -> Option<Host> {
        self.hosts.iter().position(|host| host.manager.as_ref().is_some_and(|m| m.leading().is_some()))
    }

    /// Lets a daemon run only for moments, between stalls of some seconds.
    pub fn starve(&mut self, host: Host, until_ms: u64) {
        let stall = 500 + self.dice.below(2500);
        if self.now_ms + stall <= until_ms {
            self.pause(host, Some(stall));
            let runs = 100 + self.dice.below(900);
            self.after(stall + runs, What::Stall { host, until_ms });
        }
    }

    fn congest_by_chance(&mut self) {
        let (chosen, longest) = (self.dice.next_u64(), self.dice.below(5000));
        let hosts: Vec<Host> = (0..self.hosts.len()).filter(|n| chosen >> n & 1 == 1).collect();
        self.note(|| format!("the links of {hosts:?} are congested"));
        self.net.congested = hosts.into_iter().map(|host| (host, longest)).collect();
    }

    fn kill_for(&mut self, host: Host, power: bool, while_ms: u64) {
        if self.hosts[host].up {
            self.kill(host, power);
            self.after(while_ms, What::Boot { host });
        }
    }

    fn cut_off_one(&mut self, host: Host) {
        self.note(|| format!("{host} is cut off"));
        self.net.cut_off(host, self.hosts.len());
    }

    fn cut_one_way(&mut self, from: Host) {
        let to = self.some_host();
        if from != to {
            self.note(|| format!("nothing comes from {from} to {to}"));
            self.net.cut(from, to);
        }
    }

    fn split_by_chance(&mut self) {
        let chosen = self.dice.next_u64();
        let side: BTreeSet<Host> = (0..self.hosts.len()).filter(|n| chosen >> n & 1 == 1).collect();
        self.note(|| format!("the net is split: {side:?}"));
        self.net.split(&side, self.hosts.len());
    }

    fn worse_net(&mut self) {
        self.net.loss_permille = self.dice.below(200);
        self.net.twice_permille = self.dice.below(200);
        self.net.jitter_ms = self.dice.below(120);
        self.net.unruly_permille = self.dice.below(200);
    }

    fn set_clock(&mut self, host: Host) {
        let step = match self.dice.below(8) {
            0 => -i64::try_from(self.dice.below(100 * DAY_MS)).unwrap_or(0),
            1 if self.others_know_better(host) => i64::try_from(self.dice.below(100 * DAY_MS)).unwrap_or(0),
            _ => i64::try_from(self.dice.below(120_000)).unwrap_or(0) - 60_000,
        };
        self.note(|| format!("the clock of {host} is set by {step} ms"));
        self.hosts[host].clock.offset_ms += step;
    }

    /// Returns true if this host's clock may jump forward: the other clocks are right, and enough managers
    /// outvote this one. Otherwise days would have passed for the cluster, and data kept for a minute would be
    /// deleted at once.
    fn others_know_better(&mut self, host: Host) -> bool {
        let (now, right) = (self.now_ms, START + self.now_ms + 60_000);
        // A promoted node has no vote on the time before it has joined the Raft group.
        let managers =
            self.view().nodes().filter(|n| n.spec.role == Role::Manager && n.manager.is_some()).count();
        let mut others = self.hosts.iter_mut().enumerate().filter(|(other, _)| *other != host);
        managers >= 3 && !others.any(|(_, other)| other.clock.read(now).0 > right)
    }

    /// A manager that cannot write ends. Later an operator frees space and starts it again.
    fn fill_disk(&mut self, host: Host, while_ms: u64) {
        let Some(manager) = &mut self.hosts[host].manager else { return };
        manager.disk.full = !manager.disk.full;
        self.after(while_ms, What::Boot { host });
    }

    fn hurt_container(&mut self, host: Host) {
        let Some(task) = self.some_container(host) else { return };
        let exit = |code, oom_killed| Exit { code, oom_killed, ..Exit::default() };
        match self.dice.below(4) {
            0 => self.container_vanishes(host, task),
            1 => self.container_exits(host, task, exit(137, true)),
            2 => self.container_exits(host, task, exit(0, false)),
            _ => self.container_exits(host, task, exit(1, false)),
        }
    }

    /// Ends all faults, and finishes an upgrade.
    pub fn mend_all(&mut self) {
        self.note(|| "all is mended".into());
        self.faults.on = false;
        self.net.heal_all();
        for host in 0..self.hosts.len() {
            let state = &mut self.hosts[host];
            state.fsync_ms = 2;
            state.worker.containers.failing_permille = 0;
            let mut stopped = false;
            if let Some(manager) = &mut state.manager {
                manager.disk.full = false;
                stopped = state.up && manager.running.is_none() && !manager.removed;
            }
            if stopped || state.up && state.worker.description.version < Version::CURRENT {
                self.kill(host, false);
            }
            self.resume(host);
            self.boot(host);
        }
    }
}
