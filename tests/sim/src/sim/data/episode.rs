//! Episodes of a run: planned work, faults and disasters, each of which begins with a cluster at rest.

use swarm_manager_core::volume;
use swarm_manager_core::volume::standby::restored;
use swarm_types::cluster::Cluster;
use swarm_types::node::Availability::{Active, Drain};
use swarm_types::testing;

use super::Outcome;
use super::world::{RESERVED_MIB, World};
use crate::sim::command::Command;
use crate::sim::net::Host;

/// Longest time from a drain to a fault that is meant to hit the switchover.
const SWITCHOVER_MS: u64 = 700;
/// Time after which a failover has happened, if one can.
const FAILOVER_MS: u64 = 25_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Episode {
    Drain,
    DrainBoth,
    CancelledDrain,
    DrainThenReboot,
    DrainWithLeaderChange,
    DrainWithStandaloneWrite,
    DrainWithFullPool,
    Reboot,
    RebootInTurn,
    RebootWithFullPool,
    MoveToStandby,
    RestoreBackup,
    PowerLoss,
    SilentDaemon,
    FaultInSwitchover,
    PowerLossOfBoth,
    PowerLossAfterFailedCopies,
    PowerLossWithBusyStandby,
    PowerLossWithDrainedStandby,
    PowerLossAfterStandaloneWrite,
    PowerLossAfterMoveFromFullPool,
    PowerLossAfterRestore,
    ReturnToSetAsideData,
    ClusterRestore,
    BothLost,
    NodeRemoval,
    RestoreAfterLoss,
}

/// Episodes that lose no confirmed write, except those that a restore discards.
pub(super) const PLANNED: [Episode; 12] = [
    Episode::Drain,
    Episode::DrainBoth,
    Episode::CancelledDrain,
    Episode::DrainThenReboot,
    Episode::DrainWithLeaderChange,
    Episode::DrainWithStandaloneWrite,
    Episode::DrainWithFullPool,
    Episode::Reboot,
    Episode::RebootInTurn,
    Episode::RebootWithFullPool,
    Episode::MoveToStandby,
    Episode::RestoreBackup,
];
pub(super) const FAULTS: [Episode; 11] = [
    Episode::PowerLoss,
    Episode::SilentDaemon,
    Episode::FaultInSwitchover,
    Episode::PowerLossOfBoth,
    Episode::PowerLossAfterFailedCopies,
    Episode::PowerLossWithBusyStandby,
    Episode::PowerLossWithDrainedStandby,
    Episode::PowerLossAfterStandaloneWrite,
    Episode::PowerLossAfterMoveFromFullPool,
    Episode::PowerLossAfterRestore,
    Episode::ReturnToSetAsideData,
];
/// Episodes that destroy the holder.
pub(super) const DISASTERS: [Episode; 4] =
    [Episode::ClusterRestore, Episode::BothLost, Episode::NodeRemoval, Episode::RestoreAfterLoss];

impl World {
    pub(super) fn play(&mut self, episode: Episode) -> Outcome {
        let (holder, standby) = self.at_rest()?;
        let is_disaster = DISASTERS.contains(&episode);
        self.sim.contents.is_planned = PLANNED.contains(&episode);
        match is_disaster {
            true => self.disaster(episode, holder, standby)?,
            false if self.sim.contents.is_planned => self.planned_work(episode, holder, standby)?,
            false => self.fault(episode, holder, standby)?,
        }
        self.mend()?;
        if is_disaster && !self.within(20_000, |world| world.writer().is_some())? {
            let reason = self.wait_reason();
            if !reason.contains("swarmctl volume use --node") || reason.contains("--empty") {
                return Err(format!("service_returns: no remedy that keeps the data: {reason}"));
            }
            self.use_newest_copy()?;
        }
        if episode == Episode::PowerLossAfterStandaloneWrite {
            self.scale(1)?;
        }
        self.until("the task runs again", |world| world.writer().is_some())?;
        if episode == Episode::PowerLossWithBusyStandby {
            self.command(&Command::Remove("other".into()))?;
        }
        // For its first write.
        self.pass(200)
    }

    /// True if there is no leader while this host is off.
    fn is_only_manager(&self, host: Host) -> bool {
        self.managers == 1 && host == 0
    }

    fn until_moved(&mut self, holder: Host) -> Outcome {
        self.until("the task runs on another node", |world| world.has_moved(holder))
    }

    fn shut_down(&mut self, host: Host) -> Outcome {
        self.sim.shut_down(host, None);
        self.until("the host is off", |world| !world.sim.hosts[host].up)
    }

    fn move_volume(&mut self, holder: Host, to: Host) -> Outcome {
        let (id, to) = (self.volume().id, self.sim.hosts[to].node);
        self.until("the volume has moved", |world| {
            if world.volume().moving.is_none() && world.holder() == Some(holder) {
                world.propose(|draft| drop(volume::moving::begin(draft, &id, to)));
            }
            world.has_moved(holder) && world.volume().moving.is_none()
        })
    }

    fn restore_backup(&mut self, holder: Host, standby: Host) -> Outcome {
        let backup = self.back_up(holder);
        self.pass_up_to(6000)?;
        let host = self.one_in(3).then_some(standby);
        self.restore(backup, host)
    }

    fn planned_work(&mut self, episode: Episode, holder: Host, standby: Host) -> Outcome {
        match episode {
            Episode::MoveToStandby => self.move_volume(holder, standby),
            Episode::RestoreBackup => self.restore_backup(holder, standby),
            Episode::Reboot => {
                self.shut_down(holder)?;
                match self.is_only_manager(holder) {
                    true => {
                        self.until("the volume has switched over", |world| world.holder() != Some(holder))
                    }
                    false => self.until_moved(holder),
                }
            }
            Episode::RebootInTurn => {
                self.shut_down(holder)?;
                self.pass_up_to(3000)?;
                // Two of the managers must not be off at the same time: no final copy could be made.
                if self.managers_run_tasks || self.one_in(2) {
                    self.mend()?;
                    self.pass_up_to(5000)?;
                }
                self.shut_down(standby)?;
                self.pass_up_to(15_000)
            }
            Episode::RebootWithFullPool => {
                self.fill_pools(true);
                self.shut_down(holder)?;
                self.pass(12_000)
            }
            Episode::DrainBoth => {
                let [first, second] = if self.one_in(2) { [holder, standby] } else { [standby, holder] };
                self.set_availability(first, Drain)?;
                self.pass_up_to(SWITCHOVER_MS)?;
                self.set_availability(second, Drain)?;
                self.pass_up_to(8000)?;
                self.until("the task runs despite both drains", |world| world.writer().is_some())
            }
            _ => self.drain(episode, holder, standby),
        }
    }

    fn drain(&mut self, episode: Episode, holder: Host, standby: Host) -> Outcome {
        self.set_availability(holder, Drain)?;
        if episode == Episode::DrainWithStandaloneWrite {
            return self.write_while_held_up(holder, standby);
        }
        self.pass_up_to(SWITCHOVER_MS)?;
        match (episode, self.leader()) {
            (Episode::CancelledDrain, _) => return self.set_availability(holder, Active),
            (Episode::DrainThenReboot, _) => return self.shut_down(holder),
            (Episode::DrainWithFullPool, _) => {
                self.fill_pools(true);
                self.pass(5000)?;
                self.until("the task runs although no copy succeeds", |world| world.writer().is_some())?;
                self.fill_pools(false);
            }
            (Episode::DrainWithLeaderChange, Some(leader)) => {
                self.sim.kill(leader, false);
                self.pass_up_to(2000)?;
                self.sim.boot(leader);
            }
            _ => {}
        }
        self.until_moved(holder)
    }

    /// The standby node fails after the final copy, and a standalone container writes on the drained node meanwhile.
    fn write_while_held_up(&mut self, holder: Host, standby: Host) -> Outcome {
        self.sim.run_while(5000, |sim| {
            sim.view()
                .volumes()
                .any(|v| v.standby.as_ref().and_then(|s| s.copy).is_some_and(|copy| copy.is_current))
        });
        self.sim.kill(standby, false);
        if !self.is_only_manager(standby) && self.within(15_000, |world| !world.is_ready(standby))? {
            self.pass(500)?;
            let has_copy_there = self.state().is_some_and(|state| state.node == self.sim.hosts[standby].node);
            if self.holder() == Some(holder) && has_copy_there {
                self.sim.write_data(holder);
            }
        }
        self.sim.boot(standby);
        self.until_moved(holder)
    }

    fn fault(&mut self, episode: Episode, holder: Host, standby: Host) -> Outcome {
        match episode {
            Episode::SilentDaemon => self.sim.pause(holder, None),
            Episode::FaultInSwitchover => {
                self.set_availability(holder, Drain)?;
                self.pass_up_to(SWITCHOVER_MS)?;
                let (host, is_power_loss) = (if self.one_in(2) { holder } else { standby }, self.one_in(2));
                self.sim.kill(host, is_power_loss);
            }
            Episode::PowerLossOfBoth => {
                let [first, second] = if self.one_in(2) { [holder, standby] } else { [standby, holder] };
                self.sim.kill(first, true);
                self.pass_up_to(15_000)?;
                self.sim.kill(second, true);
                self.pass_up_to(5000)?;
                self.sim.boot(first);
            }
            Episode::ReturnToSetAsideData => return self.return_to_set_aside_data(holder),
            _ => {
                let host = self.before_power_loss(episode, holder, standby)?;
                self.sim.kill(host, true);
                self.after_power_loss(episode)?;
            }
        }
        // The fault ends before the leases, around their end, or after the failover.
        self.pass_up_to(20_000)
    }

    /// Plays what precedes a power loss, and returns the host that loses power.
    fn before_power_loss(&mut self, episode: Episode, holder: Host, standby: Host) -> Outcome<Host> {
        match episode {
            Episode::PowerLossAfterFailedCopies => {
                self.sim.contents.on(standby).is_full = true;
                self.pass(50_000)?;
                self.pass_up_to(30_000)?;
            }
            Episode::PowerLossWithBusyStandby => {
                let on_standby = format!("node.hostname=={}", self.sim.hosts[standby].name);
                let other = testing::service("other").reserve(0, RESERVED_MIB).constraint(&on_standby);
                self.command(&Command::Create(other.build()))?;
                self.pass_up_to(6000)?;
            }
            Episode::PowerLossWithDrainedStandby => {
                self.set_availability(standby, Drain)?;
                self.pass_up_to(5000)?;
            }
            Episode::PowerLossAfterStandaloneWrite => {
                self.scale(0)?;
                self.pass(5000)?;
                self.sim.write_data(holder);
                self.pass_up_to(6000)?;
            }
            Episode::PowerLossAfterMoveFromFullPool => {
                self.sim.contents.on(holder).is_full = true;
                self.pass_up_to(12_000)?;
                self.move_volume(holder, standby)?;
                self.pass_up_to(1000)?;
            }
            Episode::PowerLossAfterRestore => {
                self.restore_backup(holder, standby)?;
                self.pass_up_to(6000)?;
            }
            _ => {}
        }
        Ok(self.holder().unwrap_or(holder))
    }

    fn after_power_loss(&mut self, episode: Episode) -> Outcome {
        if episode == Episode::PowerLoss && self.one_in(2) {
            self.pass_up_to(10_000)?;
            let manager = self.below(self.managers);
            self.sim.kill(manager, true);
        } else if episode == Episode::PowerLossAfterStandaloneWrite && self.leader().is_some() {
            // Usually after the node is down, so that no task is assigned to it.
            self.pass_up_to(15_000)?;
            self.scale(1)?;
        }
        Ok(())
    }

    fn return_to_set_aside_data(&mut self, holder: Host) -> Outcome {
        self.sim.kill(holder, true);
        if self.is_only_manager(holder) {
            return Ok(());
        }
        if !self.within(FAILOVER_MS, |world| world.has_moved(holder))? {
            return Err(format!("service_returns: no failover: {}", self.wait_reason()));
        }
        self.mend()?;
        let node = self.sim.hosts[holder].node;
        self.until("the data is set aside", |world| {
            world.volume().failovers.get(&node).is_some_and(|failover| failover.kept_as.is_some())
        })?;
        self.pass_up_to(5000)?;
        let kept = self.sim.contents.on(holder).set_aside.last().cloned();
        self.restore(kept.ok_or("newest_copy_is_kept: nothing was set aside")?, Some(holder))
    }

    fn disaster(&mut self, episode: Episode, holder: Host, standby: Host) -> Outcome {
        let backup = self.back_up(holder);
        if episode == Episode::BothLost {
            self.fill_pools(true);
            self.sim.kill(standby, true);
            self.pass_up_to(10_000)?;
        }
        self.sim.destroy(holder);
        match episode {
            // What the restore does to the store. The managers stay the same.
            Episode::ClusterRestore => {
                self.sim.kill(standby, false);
                self.until("the cluster is restored", |world| {
                    let is_done =
                        world.sim.view().cluster().is_some_and(|cluster| !cluster.restored_at.is_zero());
                    if !is_done {
                        world.propose(|draft| {
                            let cluster = Cluster::clone(draft.cluster().expect("it was founded"));
                            draft.put_cluster(Cluster { restored_at: draft.now(), ..cluster });
                            restored::mark(draft);
                        });
                    }
                    is_done
                })?;
            }
            Episode::NodeRemoval => {
                self.pass_up_to(10_000)?;
                self.command(&Command::RemoveNode {
                    name: self.sim.hosts[holder].name.clone(),
                    force: true,
                })?;
            }
            Episode::RestoreAfterLoss => {
                self.until("the node is down", |world| !world.is_ready(holder))?;
                self.pass_up_to(8000)?;
                self.restore(backup, None)?;
            }
            _ => {}
        }
        self.pass_up_to(10_000)
    }
}
