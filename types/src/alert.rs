//! Alerts: what is wrong in a cluster, and where messages about it go.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::time::Timestamp;

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $n:literal $word:literal),+ $(,)?) => {
        /// Kind of an alert. The numbers are stored.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum AlertKind {
            $($(#[$doc])* $name = $n),+
        }
        impl AlertKind {
            /// All kinds in order.
            pub const ALL: &'static [AlertKind] = &[$(AlertKind::$name),+];
            /// Returns the number used in messages.
            pub fn number(self) -> u32 {
                self as u32
            }
            /// Returns the kind with this number.
            pub fn from_number(n: u32) -> Option<AlertKind> {
                Self::ALL.iter().copied().find(|kind| kind.number() == n)
            }
            /// Returns the name for users.
            pub fn as_str(self) -> &'static str {
                match self { $(AlertKind::$name => $word),+ }
            }
        }
    };
}

kinds! {
    /// The loss of one more manager ends the quorum.
    QuorumAtRisk = 1 "quorum-at-risk",
    /// A manager has no leader. That manager sends it, and it is never stored.
    QuorumLost = 630 "quorum-lost",
    /// A control loop has panicked on a manager.
    ControlLoopFailed = 631 "control-loop-failed",
    /// The disk of a node returns I/O errors, or is read-only.
    DiskErrors = 632 "disk-errors",
    /// A manager does not answer the leader.
    ManagerAway = 2 "manager-away",
    /// A node is down.
    NodeDown = 3 "node-down",
    /// A second machine has the identity of a node.
    DuplicateNode = 1071 "duplicate-node",
    /// The daemon of a node is silent, but its host answers.
    DaemonSilent = 4 "daemon-silent",
    /// Many nodes are late, or the leader is, so that failed nodes are replaced later.
    HeartbeatsLate = 633 "heartbeats-late",
    /// A manager takes long to write the Raft log to its disk.
    RaftDiskSlow = 1150 "raft-disk-slow",
    /// The disk of a node is almost full.
    DiskFull = 5 "disk-full",
    /// A node cannot free enough disk space, so new tasks avoid it.
    DiskPressure = 1070 "disk-pressure",
    /// The disk of a node is full within hours if it goes on like this.
    DiskFullSoon = 6 "disk-full-soon",
    /// The disk of a node can hold few more files.
    FewFilesLeft = 7 "few-files-left",
    /// A node has little memory left.
    MemoryLow = 8 "memory-low",
    /// The clock of a node differs from that of the leader.
    ClockDiffers = 9 "clock-differs",
    /// The certificate of a node or a domain ends soon.
    CertificateEnds = 10 "certificate-ends",
    /// The certificate of an admin ends soon and is not renewed.
    AdminCertificateEnds = 140 "admin-certificate-ends",
    /// A service has fewer tasks than wanted.
    TasksMissing = 11 "tasks-missing",
    /// The tasks of a service end again and again.
    TasksRestart = 12 "tasks-restart",
    /// A task of a service was killed for lack of memory.
    OutOfMemory = 13 "out-of-memory",
    /// A task of a service does not get healthy.
    Unhealthy = 14 "unhealthy",
    /// The update of a service has stopped, or was rolled back.
    UpdateFailed = 15 "update-failed",
    /// Tasks of a service wait for a node that has the newest data of a volume.
    WaitsForData = 16 "waits-for-data",
    /// Clients of a node do not reach domains, published ports or tasks on other nodes.
    NetworkProblem = 17 "network-problem",
    /// Nodes cannot send the lines of containers to a log collector.
    LogCollector = 1430 "log-collector",
    /// A floating address has no working holder, or its hook fails.
    FloatingAddress = 1100 "floating-address",
    /// The last run of a job with a schedule has failed.
    RunFailed = 210 "run-failed",
    /// A job with a schedule has not run in time.
    RunLate = 211 "run-late",
    /// Runs of a job are skipped again and again, because an earlier one does not end.
    RunsSkipped = 212 "runs-skipped",
    /// Many requests to the domains of a service get a status 5xx.
    ServerErrors = 100 "server-errors",
    /// The newest backup of a volume is older than two periods of its schedule.
    BackupLate = 70 "backup-late",
    /// Volumes have data, and there is no place for their backups.
    NoBackupTarget = 71 "no-backup-target",
    /// The backups of the cluster itself are not made, or not copied to the place for backups.
    ClusterBackup = 72 "cluster-backup",
    /// The pool of a node is almost full, or cannot be mounted.
    VolumePool = 230 "volume-pool",
    /// The standby copy of a volume is missing or late.
    StandbyLate = 231 "standby-late",
    /// Tasks have continued with the standby copy of a volume.
    Failover = 232 "failover",
}

/// Identity of an alert: there is at most one of each kind for each object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AlertKey {
    /// Kind of the alert.
    pub kind: AlertKind,
    /// Id of the service or node, name of the domain, or address of the log collector; empty for the cluster.
    pub subject: String,
}

/// An alert as stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Alert {
    /// Name of the service or node when the alert began.
    pub name: String,
    /// Description for users.
    pub text: String,
    /// Time at which the alert began.
    pub since: Timestamp,
    /// Time at which it was over; zero while it lasts.
    pub ended: Timestamp,
    /// Names of the receivers that have yet to get the newest message about it.
    pub unsent: BTreeSet<String>,
    /// Names of the receivers that know that it began.
    pub informed: BTreeSet<String>,
}

/// Format of messages for a receiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MessageFormat {
    /// A JSON object with all fields.
    #[default]
    Json,
    /// Incoming webhook of Slack, or of a program that takes the same.
    Slack,
    /// Webhook of Discord.
    Discord,
    /// Topic of an ntfy server.
    Ntfy,
    /// Mail.
    Mail,
    /// No alerts, but regular requests from the leader: the receiver raises an alarm when they stop.
    Heartbeat,
}

impl MessageFormat {
    /// All formats.
    pub const ALL: [MessageFormat; 6] = [
        MessageFormat::Json,
        MessageFormat::Slack,
        MessageFormat::Discord,
        MessageFormat::Ntfy,
        MessageFormat::Mail,
        MessageFormat::Heartbeat,
    ];
    /// Returns the name for users.
    pub fn as_str(self) -> &'static str {
        match self {
            MessageFormat::Json => "json",
            MessageFormat::Slack => "slack",
            MessageFormat::Discord => "discord",
            MessageFormat::Ntfy => "ntfy",
            MessageFormat::Mail => "mail",
            MessageFormat::Heartbeat => "heartbeat",
        }
    }
}

/// Receiver of messages. `Debug` omits the addresses: who knows them can send messages there.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Receiver {
    /// Format of its messages.
    pub format: MessageFormat,
    /// Address: `https://…`, or `mailto:…`.
    pub url: String,
    /// Mail server, with user and password: `smtps://user:password@mail.example.com`. Only for mail.
    pub smtp: String,
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receiver").field("format", &self.format).finish_non_exhaustive()
    }
}

/// Messages that a receiver has not got.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Trouble {
    /// Reason why the last one was not delivered.
    pub text: String,
    /// Time of the first failure.
    pub since: Timestamp,
    /// Number of messages that the receiver has refused for good. The others are sent again.
    pub refused: u64,
}

/// A period in which the cluster had no leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outage {
    /// Time at which the leader was lost.
    pub began: Timestamp,
    /// Time at which the next one was elected.
    pub ended: Timestamp,
}

/// Alerts of a cluster, with their receivers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Alerts {
    /// Alerts that last, and ended ones until their receivers know.
    pub all: BTreeMap<AlertKey, Alert>,
    /// Receivers by name.
    pub receivers: BTreeMap<String, Receiver>,
    /// Names of services and nodes, or kinds, about which no message is sent, with the end of that time.
    pub silences: BTreeMap<String, Timestamp>,
    /// Receivers that do not get their messages, by name.
    pub troubles: BTreeMap<String, Trouble>,
    /// The last outage, from which all managers derive its event.
    pub last_outage: Option<Outage>,
}

impl Alerts {
    /// Returns the receivers of messages about alerts, which are all but those of heartbeats.
    pub fn message_receivers(&self) -> impl Iterator<Item = (&String, &Receiver)> {
        self.receivers.iter().filter(|(_, receiver)| receiver.format != MessageFormat::Heartbeat)
    }
}
