//! Faults of hosts and links that long tests choose at random.

use std::time::Duration;

use swarm_tests::hosts::Hosts;

use super::churn::Dice;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    PowerLoss,
    KilledDaemon,
    PausedDaemon,
    /// The daemon is paused, and the host's link returns only after it. A former leader then still believes that it leads.
    Suspended,
    Disconnected,
    CannotSend,
    CannotReceive,
    /// The host reaches all others, except for one manager.
    PartialPartition,
}

impl Fault {
    /// The first two restart the daemon.
    pub(super) const ALL: [Fault; 8] = [
        Fault::PowerLoss,
        Fault::KilledDaemon,
        Fault::PausedDaemon,
        Fault::Suspended,
        Fault::Disconnected,
        Fault::CannotSend,
        Fault::CannotReceive,
        Fault::PartialPartition,
    ];

    pub(super) fn random(dice: &mut Dice, may_restart: bool) -> Fault {
        dice.pick(&Fault::ALL[if may_restart { 0 } else { 2 }..])
    }

    /// Causes the fault, runs `meanwhile`, and repairs the host.
    pub(super) fn during(self, h: &Hosts, host: &str, meanwhile: Box<dyn FnOnce() + '_>) {
        let cluster = &h.cluster;
        let blocked = |which: &str, meanwhile: Box<dyn FnOnce() + '_>| {
            let blocked = Blocked::new(h, host, which);
            meanwhile();
            blocked.heal();
            Ok(())
        };
        let repaired = match self {
            Fault::PowerLoss => cluster.kill(host).map(|()| meanwhile()).and_then(|()| cluster.start(host)),
            Fault::KilledDaemon => {
                cluster.kill_daemon(host).map(|()| meanwhile()).and_then(|()| cluster.start(host))
            }
            Fault::PausedDaemon => {
                cluster.pause(host).map(|()| meanwhile()).and_then(|()| cluster.resume(host))
            }
            Fault::Suspended => {
                return Fault::Disconnected.during(
                    h,
                    host,
                    Box::new(|| {
                        Fault::PausedDaemon.during(h, host, meanwhile);
                        std::thread::sleep(Duration::from_millis(500));
                    }),
                );
            }
            Fault::Disconnected => cluster.cut(host).map(|()| meanwhile()).and_then(|()| cluster.heal(host)),
            Fault::CannotSend => blocked("iifname", meanwhile),
            Fault::CannotReceive => blocked("oifname", meanwhile),
            Fault::PartialPartition => {
                let peer = if host == "m1" { "m2" } else { "m1" };
                blocked(&format!("iifname {peer} oifname"), meanwhile)
            }
        };
        repaired.unwrap_or_else(|e| panic!("{self:?} on {host}: {e:#}"));
    }
}

/// Link between a host and the switch that is blocked in one direction.
pub(super) struct Blocked<'a> {
    hosts: &'a Hosts,
    host: &'a str,
}

impl Blocked<'_> {
    /// `which` is the part of an nftables rule before the host's interface, such as `iifname`.
    pub(super) fn new<'a>(hosts: &'a Hosts, host: &'a str, which: &str) -> Blocked<'a> {
        let blocked = Blocked { hosts, host };
        blocked.nft(&format!(
            "add table bridge {host}; add chain bridge {host} c {{ type filter hook forward priority 0; }}; \
             add rule bridge {host} c {which} {host} drop"
        ));
        blocked
    }

    fn nft(&self, line: &str) {
        let switch = format!("swarm-{}-sw", self.hosts.cluster.name());
        let status = std::process::Command::new("ip").args(["netns", "exec", &switch, "nft", line]).status();
        assert!(status.unwrap().success(), "nft {line}");
    }

    pub(super) fn heal(self) {
        self.nft(&format!("delete table bridge {}", self.host));
    }
}
