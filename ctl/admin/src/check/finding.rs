//! Decides what is wrong with a cluster, and names the remedy. Pure functions of [`Cluster`].

mod alert;
mod certificate;
mod manager;
mod network;
mod node;
mod unanswered;

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_proto::v1::{LogCollector, ManagerStatus, NodeNetworkCheck};
use swarm_types::alert::Alerts;
use swarm_types::cluster::build::{self, is_older};
use swarm_types::node::{Node, NodeState};
use swarm_types::time::Timestamp;

pub(crate) use alert::of_trouble;
use swarm_ctl_base::output::human;

/// Difference between clocks from which logs and certificates mislead.
const CLOCK_LIMIT_MS: u64 = 5_000;
/// Free disk space that a node needs in any case.
const LEAST_FREE: u64 = 1 << 30;
/// Free disk space that is enough, however large the disk is.
const PLENTY_FREE: u64 = 10 << 30;

/// Checks for which a user who is limited to stacks may read the facts.
const FOR_STACKS: [&str; 5] = ["nodes", "managers", "domains", "addresses", "services"];

/// Outcome of a check, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Wrong,
    /// It could not be measured.
    Unknown,
    Right,
}

impl Verdict {
    /// Returns the name in JSON and templates, and that in the table.
    pub(super) fn names(self) -> (&'static str, &'static str) {
        match self {
            Verdict::Wrong => ("wrong", "failed"),
            Verdict::Unknown => ("unknown", "unknown"),
            Verdict::Right => ("right", "ok"),
        }
    }
}

/// Result of one check, for one node or for all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) check: &'static str,
    pub(super) result: Verdict,
    /// Name of the node; empty for the whole cluster.
    pub(super) node: String,
    pub(super) found: String,
    pub(super) remedy: String,
}

/// Result of `network check` by node id, or the reason why there is none.
pub(super) type Networks = Result<BTreeMap<String, NodeNetworkCheck>, String>;

/// Facts on which the findings depend.
pub(super) struct Cluster {
    /// Names that Traefik's labels describe and no node serves, each with the reason; or why they cannot be read.
    pub(super) closed: Result<Vec<String>, String>,
    pub(super) nodes: Vec<NodeFacts>,
    /// True if a leader has responded. Otherwise `nodes` is the last known state, and nothing else is measured.
    pub(super) has_leader: bool,
    /// True if the leader was elected during the check.
    pub(super) has_new_leader: bool,
    /// True if the user is limited to stacks.
    pub(super) is_limited: bool,
    pub(super) networks: Networks,
    /// Lifetime of new certificates.
    pub(super) cert_life: Duration,
    /// True if a manager needs the unlock key after a restart.
    pub(super) has_autolock: bool,
    /// True if there are backups, and no user has seen the key that opens them.
    pub(super) is_key_unseen: bool,
    /// Reasons why scheduled backups of volumes cannot run.
    pub(super) backup_obstacles: Vec<String>,
    /// Alerts of the managers, which also watch services, volumes and domains; or the reason why they cannot be read.
    pub(super) alerts: Result<Alerts, String>,
    /// Reason why the backup target cannot be read; empty: it can, or there is none. `None`: it has not responded yet.
    pub(super) place: Option<String>,
}

pub(super) struct NodeFacts {
    pub(super) node: Node,
    pub(super) manager: Option<ManagerStatus>,
    pub(super) machine: Result<Machine, NoMachine>,
}

impl NodeFacts {
    /// True if the node is ready, and has not been silent just now.
    pub(super) fn responds(&self) -> bool {
        self.node.status.state == NodeState::Ready && !matches!(self.machine, Err(NoMachine::Silent(_)))
    }
}

/// True if the leader or a node does not respond.
pub(super) fn has_outage(nodes: &[NodeFacts], has_leader: bool) -> bool {
    !has_leader || !nodes.iter().all(NodeFacts::responds)
}

/// State of a node's machine, as the node reports it.
pub(super) struct Machine {
    pub(super) clock: Clock,
    /// Time of the machine's clock, with which its certificate is compared.
    pub(super) now: Timestamp,
    pub(super) disk_bytes: u64,
    pub(super) free_disk_bytes: u64,
    pub(super) cert_ends: Timestamp,
    /// Certificates with which the node serves domains: names and ends.
    pub(super) served: BTreeMap<String, Timestamp>,
    pub(super) log_collectors: Vec<LogCollector>,
}

/// Reason why the state of a machine is unknown.
pub(super) enum NoMachine {
    Down,
    /// The user is limited to stacks.
    Denied,
    Silent(String),
}

/// Time of a machine's clock relative to that of this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Clock {
    ahead_ms: i64,
    /// Half of the time that the answer took.
    doubt_ms: u64,
}

impl Clock {
    /// Compares the time in an answer with the times at which the request was sent and the answer came.
    pub(super) fn read(shown: Timestamp, sent: Timestamp, received: Timestamp) -> Clock {
        let doubt_ms = received.0.saturating_sub(sent.0) / 2;
        let own = sent.0.saturating_add(doubt_ms);
        Clock { ahead_ms: shown.0.cast_signed().wrapping_sub(own.cast_signed()), doubt_ms }
    }
}

/// Text of a check that has found nothing wrong, or the reason why its result is unknown.
type Summary = Result<String, String>;

/// Returns the results of the checks and the `others`, as the user is to see them: the root cause, further failures, and the rest.
pub(super) fn all(cluster: &Cluster, others: Vec<Finding>) -> Vec<Finding> {
    let collectors =
        machines(cluster).map(|(facts, machine)| (facts.node.display_name(), &machine.log_collectors[..]));
    let mut all = [findings(cluster), super::log::findings(collectors), others].concat();
    let has_root_cause = manager::root_cause(cluster).is_some();
    all.sort_by_key(|finding| (!(has_root_cause && finding.check == "managers"), finding.result));
    if cluster.is_limited {
        all.retain(|finding| FOR_STACKS.contains(&finding.check));
        for finding in all
            .iter_mut()
            .filter(|one| ["nodes", "managers", "addresses"].contains(&one.check) && !one.remedy.is_empty())
        {
            finding.remedy = "contact a cluster administrator".into();
        }
    }
    all
}

/// Returns for each check at least one line, and one for each node where it is wrong.
fn findings(cluster: &Cluster) -> Vec<Finding> {
    let measured = |text: String| on_nodes(cluster, |facts| facts.machine.is_ok(), text);
    let readable = |why: Option<&String>, text: &str| {
        why.map_or(Ok(text.to_owned()), |why| Err(format!("cannot be read: {why}")))
    };
    let backups_made = match cluster.place {
        Some(_) => readable(cluster.alerts.as_ref().err(), "after each change, on each manager"),
        None => Err("the backup target did not respond in time".into()),
    };
    let version = newest(cluster).map_or_else(String::new, |version| format!("swarmd {version} everywhere"));
    let checks: [(&'static str, Vec<Finding>, Summary); 11] = [
        ("nodes", node::findings(cluster), Ok(format!("{} ready", count(cluster.nodes.len(), "node")))),
        ("managers", manager::findings(cluster), Ok(manager::spare(cluster))),
        ("versions", versions(cluster), Ok(version)),
        ("clocks", clocks(cluster), measured(format!("less than {} s apart", CLOCK_LIMIT_MS / 1000))),
        ("disks", disks(cluster), measured(least_free(cluster))),
        (
            "domains",
            domains(cluster),
            readable(cluster.closed.as_ref().err(), "no domain is disabled by its labels"),
        ),
        ("certificates", certificate::findings(cluster), measured("renewed in time".into())),
        (
            "ports",
            network::problems(cluster, "ports"),
            network::summary(cluster, "no port is blocked or in use"),
        ),
        (
            "networks",
            network::networks(cluster),
            network::summary(cluster, "all nodes are in the desired state"),
        ),
        ("backups", backups(cluster), backups_made),
        (
            "alerts",
            alert::findings(cluster),
            readable(cluster.alerts.as_ref().err(), "none that the other checks do not report"),
        ),
    ];
    let lines = checks.into_iter().flat_map(|(check, wrong, summary)| {
        let (result, found) = match summary {
            _ if !cluster.has_leader && check != "managers" => {
                (Verdict::Unknown, "needs a leader".to_owned())
            }
            _ if !wrong.is_empty() => return wrong,
            Ok(text) => (Verdict::Right, text),
            Err(why) => (Verdict::Unknown, why),
        };
        vec![Finding { check, result, node: String::new(), found, remedy: String::new() }]
    });
    lines.collect()
}

/// Returns `text` if all nodes were measured.
fn on_nodes(cluster: &Cluster, is_measured: impl Fn(&NodeFacts) -> bool, text: String) -> Summary {
    const SHOWN: usize = 5;
    let missing = cluster.nodes.iter().filter(|facts| !is_measured(facts));
    let names: Vec<&str> = missing.map(|facts| facts.node.display_name()).collect();
    match names.len() {
        0 => Ok(text),
        all if all == cluster.nodes.len() => Err("not measured on any node".into()),
        1..=SHOWN => Err(format!("not measured on {}; ok on the others", names.join(", "))),
        many => Err(format!("not measured on {many} nodes; ok on the others")),
    }
}

impl Cluster {
    /// True if the leader or a node does not respond.
    pub(super) fn has_outage(&self) -> bool {
        has_outage(&self.nodes, self.has_leader)
    }

    /// Returns the second step after the start of a manager.
    fn unlock(&self) -> &'static str {
        if self.has_autolock { ", run swarmctl unlock there" } else { "" }
    }

    /// Returns a node's name, for a command, or its id if another node has the same name.
    fn reference<'a>(&self, node: &'a Node) -> &'a str {
        let is_same = |facts: &&NodeFacts| facts.node.display_name() == node.display_name();
        match self.nodes.iter().filter(is_same).count() {
            0 | 1 => node.display_name(),
            _ => node.id.short(),
        }
    }
}

fn wrong(check: &'static str, node: &str, found: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding { check, result: Verdict::Wrong, node: node.into(), found: found.into(), remedy: remedy.into() }
}

pub(super) fn count(number: usize, noun: &str) -> String {
    if number == 1 { format!("1 {noun}") } else { format!("{number} {noun}s") }
}

fn newest(cluster: &Cluster) -> Option<String> {
    let versions = cluster.nodes.iter().map(version_of);
    versions.reduce(|newest, version| if is_older(&newest, &version) { version } else { newest })
}

fn version_of(facts: &NodeFacts) -> String {
    let description = &facts.node.description;
    build::full(&description.engine_version, &description.engine_build)
}

fn versions(cluster: &Cluster) -> Vec<Finding> {
    let newest = newest(cluster).unwrap_or_default();
    let found = cluster.nodes.iter().filter_map(|facts| {
        let version = version_of(facts);
        let why = format!("swarmd {version}; others have {newest}");
        is_older(&version, &newest)
            .then(|| wrong("versions", facts.node.display_name(), why, "swarmctl upgrade FILE"))
    });
    found.collect()
}

fn machines(cluster: &Cluster) -> impl Iterator<Item = (&NodeFacts, &Machine)> {
    cluster.nodes.iter().filter_map(|facts| Some((facts, facts.machine.as_ref().ok()?)))
}

/// Compares the clocks with the middle one of the managers, which is the cluster's time.
fn clocks(cluster: &Cluster) -> Vec<Finding> {
    let managers = machines(cluster).filter(|(facts, _)| facts.manager.is_some());
    let mut times: Vec<i64> = managers.map(|(_, machine)| machine.clock.ahead_ms).collect();
    times.sort_unstable();
    let Some(time) = times.get(times.len() / 2) else { return Vec::new() };
    let found = machines(cluster).filter_map(|(facts, machine)| {
        let ahead = machine.clock.ahead_ms.saturating_sub(*time);
        let apart = ahead.unsigned_abs().saturating_sub(machine.clock.doubt_ms);
        let way = if ahead > 0 { "ahead of" } else { "behind" };
        let why = format!("{} {way} the managers", human::duration(Duration::from_millis(apart)));
        let remedy = "synchronize its clock: timedatectl set-ntp true";
        (apart >= CLOCK_LIMIT_MS).then(|| wrong("clocks", facts.node.display_name(), why, remedy))
    });
    found.collect()
}

fn least_free(cluster: &Cluster) -> String {
    let least = machines(cluster).map(|(_, machine)| machine.free_disk_bytes).min();
    least.map_or_else(String::new, |bytes| format!("at least {} free", human::size(bytes)))
}

fn disks(cluster: &Cluster) -> Vec<Finding> {
    let is_full = |machine: &Machine| {
        let free = machine.free_disk_bytes;
        free < LEAST_FREE || (free < PLENTY_FREE && free < machine.disk_bytes / 10)
    };
    let full = machines(cluster)
        .filter(|(facts, machine)| is_full(machine) || !facts.node.description.disk_pressure.is_empty());
    let found = full.map(|(facts, machine)| {
        let name = facts.node.display_name();
        let (free, all) = (human::size(machine.free_disk_bytes), human::size(machine.disk_bytes));
        let remedy =
            format!("swarmctl system df --node {name} shows disk usage; swarmctl image prune -a frees space");
        let found = match facts.node.description.disk_pressure.as_str() {
            "" => format!("{free} of {all} free"),
            pressure => format!("full, so new tasks avoid the node: {pressure}"),
        };
        wrong("disks", name, found, remedy)
    });
    let nodes = cluster.nodes.iter().map(|facts| &facts.node);
    let failing = nodes.filter(|node| !node.description.disk_error.is_empty()).map(|node| {
        let why = format!("failing, so the node accepts no new tasks: {}", node.description.disk_error);
        let remedy = format!(
            "dmesg on the node shows the errors; swarmctl node update --availability drain {} moves its tasks away",
            cluster.reference(node)
        );
        wrong("disks", node.display_name(), why, remedy)
    });
    failing.chain(found).collect()
}

/// Finds a cluster whose backups are not made, not outside of it, or could not be opened without it.
fn backups(cluster: &Cluster) -> Vec<Finding> {
    let mut found = alert::backups(cluster);
    if let Some(place) = cluster.place.as_ref().filter(|why| found.is_empty() && !why.is_empty()) {
        let why = format!("the backup target cannot be read: {place}");
        found.push(wrong("backups", "", why, "choose another target: swarmctl backup target set"));
    }
    let remedy = "correct that, or turn the schedule off: swarmctl volume update --backup off VOLUME";
    found.extend(cluster.backup_obstacles.iter().map(|why| wrong("backups", "", why, remedy)));
    if cluster.is_key_unseen {
        let why = "if the cluster is lost, so is its backup key";
        found.push(wrong("backups", "", why, "store the key outside the cluster: swarmctl backup key"));
    }
    found
}

fn domains(cluster: &Cluster) -> Vec<Finding> {
    let remedy = "fix the labels or the --domain option of the service; if it should not be served, set \
                  traefik.enable=false or use --domain-rm";
    let closed = cluster.closed.iter().flatten().map(|line| wrong("domains", "", line.as_str(), remedy));
    closed.chain(network::problems(cluster, "domains")).collect()
}

#[cfg(test)]
mod tests;
