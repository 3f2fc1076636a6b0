//! Reason: why a plan changes an object, in a few words for operators.
//!
//! Reads:   nothing.
//! Writes:  nothing.
//! Never:   is stored: appears in logs and dry runs, and in a status message where a user needs it.
//! Start:   [`Reason`].

use std::fmt;

/// Reason of a change. A small fixed set without data: the details are in the changed object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    // Creation and removal of tasks.
    ScaledUp,
    ScaledDown,
    ServiceRemoved,
    NodeFits,
    NodeGone,
    NodeDown,
    NodeDrained,
    NodeShutDown,
    NodeUnfit,
    HistoryFull,
    // Progress of tasks.
    Allocated,
    Placed,
    NoNodeFits,
    DelayOver,
    Reported,
    // Ends and replacements of tasks.
    TaskEnded,
    AttemptsUsedUp,
    Relieved,
    SpecChanged,
    Rebalancing,
    // Moves of floating addresses.
    WorkerPreferred,
    // Updates of services.
    UpdateStarted,
    UpdatePaused,
    UpdateCompleted,
    RollbackStarted,
    RollbackPaused,
    RollbackCompleted,
    PreDeploy,
    Released,
    ReleaseRecorded,
    TrialPassed,
    OnRollback,
    NameClosed,
    LoginsEnded,
    NodesUpgraded,
    // Stacks.
    DeployJudged,
    DeploySucceeded,
    StackRemoved,
    NetworkUsed,
    WriterStopped,
    // Jobs with a schedule.
    RunBegun,
    RunStopped,
    RunsChanged,
    // Networks.
    NothingFree,
    EndpointGiven,
    AddressNeeded,
    AddressesGiven,
    AddressesReleased,
    AddressesFree,
    IngressMade,
    PortsGivenUp,
    KeysDue,
    NodeNumbered,
    ContainersPlaced,
    // Volumes.
    VolumeUsed,
    DirectoryUsed,
    VolumeMoves,
    Standby,
    NeedsLease,
    // Nodes.
    NodeRegistered,
    NodeSilent,
    NodeLeft,
    NodeNotBack,
    NodeAway,
    NodeReplaced,
}

impl Reason {
    /// Returns the reason in a few words.
    pub fn as_str(self) -> &'static str {
        match self {
            Reason::ScaledUp => "scaled up",
            Reason::ScaledDown => "scaled down",
            Reason::ServiceRemoved => "service removed",
            Reason::NodeFits => "node fits",
            Reason::NodeGone => "node removed",
            Reason::NodeDown => "node down",
            Reason::NodeDrained => "node drained",
            Reason::NodeShutDown => "node shut down",
            Reason::NodeUnfit => "node no longer fits",
            Reason::HistoryFull => "history full",
            Reason::Allocated => "allocated",
            Reason::Placed => "placed",
            Reason::NoNodeFits => "no suitable node",
            Reason::DelayOver => "restart delay over",
            Reason::Reported => "reported by its node",
            Reason::TaskEnded => "task ended",
            Reason::AttemptsUsedUp => "restart attempts exhausted",
            Reason::Relieved => "replaced by another task",
            Reason::SpecChanged => "spec changed",
            Reason::Rebalancing => "rebalancing",
            Reason::WorkerPreferred => "a worker is available",
            Reason::UpdateStarted => "update started",
            Reason::UpdatePaused => "update paused",
            Reason::UpdateCompleted => "update completed",
            Reason::RollbackStarted => "rollback started",
            Reason::RollbackPaused => "rollback paused",
            Reason::RollbackCompleted => "rollback completed",
            Reason::PreDeploy => "pre-deploy step",
            Reason::ReleaseRecorded => "its release may start, or has worked",
            Reason::TrialPassed => "its first batch has passed the trial",
            Reason::Released => "its pre-deploy steps have succeeded",
            Reason::DeployJudged => "a service of its deploy has a result",
            Reason::DeploySucceeded => "the deploy has succeeded",
            Reason::StackRemoved => "no longer part of a stack",
            Reason::NetworkUsed => "a service uses it again",
            Reason::WriterStopped => "the earlier writer of its data has stopped",
            Reason::OnRollback => "post-rollback step",
            Reason::NameClosed => "Traefik did not serve a domain publicly",
            Reason::NodesUpgraded => "all nodes run the new release",
            Reason::LoginsEnded => "the web interface was renamed or disabled",
            Reason::RunBegun => "its run has started",
            Reason::RunStopped => "its run was replaced or timed out",
            Reason::RunsChanged => "a run is due, in progress or finished",
            Reason::NothingFree => "no free addresses on its networks",
            Reason::EndpointGiven => "ports and virtual addresses allocated",
            Reason::AddressNeeded => "its successor needs its address",
            Reason::AddressesGiven => "addresses allocated",
            Reason::AddressesReleased => "addresses released",
            Reason::AddressesFree => "released addresses are free again",
            Reason::IngressMade => "ingress network created",
            Reason::PortsGivenUp => "no published port is left",
            Reason::KeysDue => "tunnel keys are due",
            Reason::NodeNumbered => "given a number and its entry",
            Reason::ContainersPlaced => "its containers' places on networks",
            Reason::VolumeUsed => "a task runs with it, or did",
            Reason::DirectoryUsed => "a task has used a directory",
            Reason::VolumeMoves => "its volume is being moved, saved or restored",
            Reason::Standby => "its leases or its standby copy",
            Reason::NeedsLease => "its volume now has a standby copy",
            Reason::NodeRegistered => "node registered",
            Reason::NodeSilent => "heartbeat failure",
            Reason::NodeLeft => "node left",
            Reason::NodeNotBack => "node did not come back in time",
            Reason::NodeAway => "its daemon is not responding, but its host is reachable",
            Reason::NodeReplaced => "another node has joined from its host",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
