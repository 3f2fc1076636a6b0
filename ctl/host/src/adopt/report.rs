//! The output of `adopt --dry-run`.

use serde_json::{Value, json};
use swarm_ctl_base::error::Failure;
use swarm_ctl_base::output::{human, table};
use swarm_gateway_model::request::service;
use swarm_types::data::DataKind;
use swarm_types::image::name::without_digest;

use super::old::Swarm;
use super::plan::{Plan, PlannedVolume};
use super::site::Facts;

pub(super) struct Report<'a> {
    swarm: &'a Swarm,
    plans: Vec<Plan<'a>>,
    /// What no plan moves.
    not_moved: Vec<String>,
    /// Reason why the hosts were not inspected.
    no_cluster: Option<String>,
}

impl<'a> Report<'a> {
    pub(super) fn new(swarm: &'a Swarm, facts: Result<&Facts, &Failure>, plans: Vec<Plan<'a>>) -> Self {
        let mut not_moved = vec![
            "registry credentials, which Docker does not reveal: use `swarmctl login` and --with-registry-auth".to_owned(),
            "settings of the swarm and of daemon.json: use `swarmctl update` and the flags of swarmd".to_owned(),
            "logs, and the earlier versions of services".to_owned(),
        ];
        let used: Vec<String> = swarm.services.iter().flat_map(|one| service::networks(&one.spec)).collect();
        let overlays = swarm.answers.networks.iter().filter(|one| one.is_overlay() && !one.ingress);
        let unused = overlays.filter(|network| !used.contains(&network.id));
        not_moved.extend(unused.map(|network| format!("network {}, which no service uses", network.name)));
        for (id, host) in facts.iter().flat_map(|facts| &facts.hosts) {
            let standalone = host.docker.containers.iter().filter(|one| one.service().is_none());
            not_moved.extend(standalone.map(|one| {
                format!("container {} on {}, which is in no service", one.name(), swarm.hostname(id))
            }));
        }
        Report { swarm, plans, not_moved, no_cluster: facts.err().map(ToString::to_string) }
    }

    pub(super) fn has_problems(&self) -> bool {
        self.plans.iter().any(|plan| !plan.problems.is_empty())
    }

    pub(super) fn text(&self) -> String {
        let mut lines: Vec<String> = self.plans.iter().flat_map(|plan| self.lines(plan)).collect();
        if self.plans.is_empty() {
            lines.push("The Docker swarm has no services.\n".into());
        }
        lines.push("Not moved:".into());
        lines.extend(self.not_moved.iter().map(|line| format!("  {line}")));
        if let Some(why) = &self.no_cluster {
            lines.push(format!("\nVolumes, disk space, nodes and firewalls were not checked, because that needs a swarmd cluster:\n  {why}"));
        }
        lines.join("\n") + "\n"
    }

    fn lines(&self, plan: &Plan<'_>) -> Vec<String> {
        let state = match (plan.problems.is_empty(), plan.deployed == plan.names) {
            (false, _) => "cannot move yet".to_owned(),
            (true, true) => "adopted".to_owned(),
            (true, false) => format!("run `swarmctl adopt {}`", plan.names.join(" ")),
        };
        let mut lines = vec![format!("{}: {state}", plan.names.join(", "))];
        for (object, users) in self.shared(plan) {
            lines.push(format!("  {object} is shared by {}, which must move together", users.join(", ")));
        }
        lines.extend(table::render(&self.rows(plan)).lines().map(|line| format!("  {line}")));
        lines.extend(plan.notes.iter().map(|note| format!("  Note: {note}")));
        lines.extend(plan.problems.iter().map(|problem| format!("  Problem: {problem}")));
        lines.push(String::new());
        lines
    }

    /// Returns the objects that tie the stacks of a plan together.
    fn shared(&self, plan: &Plan<'_>) -> Vec<(String, Vec<String>)> {
        let all = self.swarm.shared().into_iter();
        let own = all.filter(|(_, users)| users.iter().all(|user| plan.names.contains(user)));
        own.map(|(object, users)| (object, Vec::from_iter(users))).collect()
    }

    fn rows(&self, plan: &Plan<'_>) -> Vec<Vec<String>> {
        let row = |kind: &str, name: &str, detail: String| vec![kind.to_owned(), name.to_owned(), detail];
        let services = plan
            .services
            .iter()
            .map(|service| row("service", &service.old.name, without_digest(service.old.image()).to_owned()));
        let networks = plan.networks.iter().map(|spec| {
            let subnets: Vec<String> = spec.subnets.iter().map(|one| one.subnet.to_string()).collect();
            row("network", &spec.annotations.name, subnets.join(", "))
        });
        let volumes =
            plan.volumes.iter().map(|one| row("volume", &one.spec.annotations.name, self.origin(one)));
        let data =
            plan.data.iter().map(|one| row(one.kind.as_str(), &one.spec.annotations.name, String::new()));
        let mut labels = Vec::from_iter(plan.node_labels.iter().map(|(id, labels)| {
            let pairs: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
            row("labels", self.swarm.hostname(id), pairs.join(", "))
        }));
        labels.sort();
        services.chain(networks).chain(volumes).chain(data).chain(labels).collect()
    }

    fn origin(&self, volume: &PlannedVolume) -> String {
        let mut sources = Vec::from_iter(
            volume.sources.iter().map(|source| (self.swarm.hostname(&source.host), source.bytes)),
        );
        sources.sort_unstable();
        let sources = sources.into_iter().map(|(host, bytes)| match bytes {
            Some(bytes) => format!("{} on {host}", human::size(bytes)),
            None => format!("on {host}"),
        });
        match sources.collect::<Vec<_>>().join(", ") {
            _ if !volume.spec.options.is_empty() => "mounted, not copied".into(),
            text if !text.is_empty() => text,
            _ if self.no_cluster.is_some() => "not in use".into(),
            _ => "no data".into(),
        }
    }

    pub(super) fn json(&self) -> Value {
        let groups: Vec<Value> = self.plans.iter().map(|plan| self.group(plan)).collect();
        json!({ "Groups": groups, "NotMoved": self.not_moved, "HostsInspected": self.no_cluster.is_none() })
    }

    fn group(&self, plan: &Plan<'_>) -> Value {
        let data = |kind: DataKind| -> Vec<&String> {
            plan.data.iter().filter(|one| one.kind == kind).map(|one| &one.spec.annotations.name).collect()
        };
        let volume = |volume: &PlannedVolume| {
            let copies = volume
                .sources
                .iter()
                .map(|one| json!({ "Node": self.swarm.hostname(&one.host), "Bytes": one.bytes }));
            json!({ "Name": volume.spec.annotations.name, "Copies": Value::from_iter(copies) })
        };
        let services =
            plan.services.iter().map(|one| json!({ "Name": one.old.name, "Image": one.old.image() }));
        let labels = plan.node_labels.iter().map(|(id, labels)| (self.swarm.hostname(id), json!(labels)));
        json!({
            "Stacks": plan.names,
            "Adopted": plan.deployed,
            "Shared": Value::from_iter(self.shared(plan).into_iter().map(|(object, users)| (object, json!(users)))),
            "Services": Value::from_iter(services),
            "Networks": Vec::from_iter(plan.networks.iter().map(|spec| &spec.annotations.name)),
            "Volumes": Value::from_iter(plan.volumes.iter().map(volume)),
            "Secrets": data(DataKind::Secret),
            "Configs": data(DataKind::Config),
            "NodeLabels": Value::from_iter(labels),
            "Notes": plan.notes,
            "Problems": plan.problems,
        })
    }
}
