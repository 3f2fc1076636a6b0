//! Small stack files from a seed. They share a few names, so that any two have objects in common.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarm_types::id::IdSource;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
/// Number of published ports that a stack may use.
pub(super) const PORTS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Server,
    Global,
    Job,
    /// A replicated service that ends.
    OneShot,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Service {
    kind: Kind,
    /// Tag of its image; none: its tasks cannot start.
    release: Option<usize>,
    replicas: usize,
    network: Option<usize>,
    config: Option<usize>,
    secret: Option<usize>,
    port: Option<usize>,
    /// Counts only if the file has that service. True: it must complete, if it ends at all.
    depends_on: Option<(&'static str, bool)>,
    rolls_back: bool,
}

/// A stack file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct File {
    services: BTreeMap<&'static str, Service>,
    /// Contents of the configs and secrets, by their number.
    contents: [usize; 2],
}

fn pick(random: &mut IdSource, count: usize) -> usize {
    random.below(count as u64).try_into().unwrap()
}

fn maybe(random: &mut IdSource, count: usize) -> Option<usize> {
    Some(pick(random, count + 1)).filter(|number| *number < count)
}

impl Kind {
    fn mode(self) -> &'static str {
        match self {
            Kind::Server | Kind::OneShot => "replicated",
            Kind::Global => "global",
            Kind::Job => "replicated-job",
        }
    }

    fn ends(self) -> bool {
        matches!(self, Kind::Job | Kind::OneShot)
    }
}

impl Service {
    /// `at`: index of its name. It depends only on earlier ones.
    fn new(random: &mut IdSource, at: usize) -> Service {
        let kinds = [Kind::Server, Kind::Server, Kind::Global, Kind::Job, Kind::OneShot];
        Service {
            kind: kinds[pick(random, 5)],
            release: Some(pick(random, 2)),
            replicas: 1 + pick(random, 2),
            network: maybe(random, 2),
            config: maybe(random, 2),
            secret: maybe(random, 2),
            port: None,
            depends_on: maybe(random, at).map(|other| (NAMES[other], pick(random, 2) == 0)),
            rolls_back: pick(random, 2) == 0,
        }
    }
}

impl File {
    pub(super) fn first(random: &mut IdSource) -> File {
        File { services: BTreeMap::new(), contents: [0; 2] }.next(random)
    }

    /// Returns a file in which services have stayed, changed, come and gone.
    pub(super) fn next(&self, random: &mut IdSource) -> File {
        let mut services = BTreeMap::new();
        for (at, name) in NAMES.into_iter().enumerate() {
            let new = Service::new(random, at);
            let service = match (self.services.get(name), pick(random, 24)) {
                (_, 0..6) if at + 1 < NAMES.len() || !services.is_empty() => continue,
                (Some(old), 6..12) => old.clone(),
                (Some(old), 12..23) => Service { kind: old.kind, ..new },
                _ => new,
            };
            services.insert(name, service);
        }
        let mut free: Vec<usize> = (0..PORTS).collect();
        for service in services.values_mut().filter(|service| !service.kind.ends()) {
            service.port = maybe(random, free.len()).map(|at| free.remove(at));
        }
        services.values_mut().filter(|service| service.kind.ends()).for_each(|service| service.port = None);
        File { services, contents: self.contents.map(|content| content + pick(random, 3) / 2) }
    }

    /// Gives one service an image that cannot start.
    pub(super) fn break_one(&mut self, random: &mut IdSource) {
        let at = pick(random, self.services.len());
        self.services.values_mut().nth(at).unwrap().release = None;
    }

    /// True if a service has another mode than in `before`, which a deploy refuses.
    pub(super) fn changes_a_mode(&self, before: &File) -> bool {
        let mode = |file: &File, name| file.services.get(name).map(|service| service.kind.mode());
        NAMES.iter().any(|name| mode(self, name).zip(mode(before, name)).is_some_and(|(new, old)| new != old))
    }

    /// Returns the file as JSON, which is YAML too. Its secrets are the variables `CONTENT_0` and so on. Secrets and configs have
    /// their content in a label as well, because that of a secret cannot be read.
    pub(super) fn text(&self, first_port: usize) -> String {
        let mut file = json!({"services": {}, "networks": {}, "configs": {}, "secrets": {}});
        for (name, service) in &self.services {
            let mut entry = self.entry(service);
            if let Some(port) = service.port {
                entry["ports"] = json!([format!("{}:80", first_port + port)]);
            }
            if let Some(name) = service.network.map(|number| format!("net{number}")) {
                (entry["networks"], file["networks"][&name]) = (json!([name]), json!({}));
            }
            if let Some(number) = service.config {
                let (name, content) = (format!("config{number}"), self.contents[number].to_string());
                file["configs"][&name] = json!({"content": content, "labels": {"content": content}});
                entry["configs"] = json!([name]);
            }
            if let Some(number) = service.secret {
                let (name, content) = (format!("secret{number}"), self.contents[number].to_string());
                file["secrets"][&name] =
                    json!({"environment": format!("CONTENT_{content}"), "labels": {"content": content}});
                entry["secrets"] = json!([name]);
            }
            file["services"][name] = entry;
        }
        file.to_string()
    }

    fn entry(&self, service: &Service) -> Value {
        let image = match service.release {
            Some(_) if service.kind.ends() => "ends",
            Some(_) => "serves",
            None => "broken",
        };
        let condition = if service.kind.ends() { "none" } else { "any" };
        let action = if service.rolls_back { "rollback" } else { "pause" };
        let mut entry = json!({
            "image": format!("{image}:1"),
            "environment": {"RELEASE": service.release.unwrap_or_default()},
            "deploy": {"mode": service.kind.mode(), "restart_policy": {"condition": condition, "delay": "100ms"}},
        });
        if service.kind != Kind::Job {
            entry["deploy"]["update_config"] = json!({"monitor": "50ms", "failure_action": action});
        }
        if service.kind != Kind::Global {
            entry["deploy"]["replicas"] = json!(service.replicas);
        }
        if let Some((name, must_complete)) = service.depends_on
            && let Some(other) = self.services.get(name)
        {
            let completes = must_complete && other.kind.ends();
            let condition = if completes { "service_completed_successfully" } else { "service_started" };
            entry["depends_on"] = json!({name: {"condition": condition}});
        }
        entry
    }
}
