//! Sends the scenario to one cluster, and collects its normalized responses step by step.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use swarm_tests::hosts::{PATIENCE, poll};

use super::compare::{Comparison, Difference};
use super::engine::{Engine, Events};
use super::normalize::{Names, set};
use super::recording::{Recording, Responses};

pub(super) const HOSTS: [&str; 2] = ["m1", "w1"];
pub(super) const MANAGER: usize = 0;
pub(super) const WORKER: usize = 1;

/// Docker's state is recorded once it has not changed for this time.
const QUIET: Duration = Duration::from_secs(2);

/// Lists that are read after each step: the path, and the path of one object. Only managers have the first five.
const LISTS: [(&str, &str); 7] = [
    ("/nodes", "/nodes/{}"),
    ("/secrets", "/secrets/{}"),
    ("/configs", "/configs/{}"),
    ("/services?status=true", "/services/{}"),
    ("/tasks", "/tasks/{}"),
    ("/networks", "/networks/{}"),
    ("/containers/json?all=1", "/containers/{}/json"),
];

pub(super) struct Session<'a> {
    pub(super) engines: [Engine; 2],
    /// Docker's responses; `None` while they are recorded.
    comparison: Option<&'a Comparison<'a>>,
    names: Names,
    subscriptions: [Events; 2],
    /// Events of each host in this step.
    events: [Vec<Value>; 2],
    /// Requests of this step, with their status and body.
    sent: Vec<(String, u16, Value)>,
    recording: Recording,
    differences: Vec<Difference>,
}

impl<'a> Session<'a> {
    pub(super) fn new(engines: [Engine; 2], comparison: Option<&'a Comparison<'a>>) -> Self {
        let mut names = Names::default();
        for (engine, host) in engines.iter().zip(HOSTS) {
            let info = engine.get("/info");
            names.add(&info["Swarm"]["NodeID"], host);
            names.add(&info["Name"], &format!("name of {host}"));
            names.directories.push(info["DockerRootDir"].as_str().unwrap().to_owned());
        }
        names.directories.extend(["/run/docker/", "/var/run/docker/", "/proc/"].map(str::to_owned));
        let subscriptions = engines.each_ref().map(Engine::events);
        let (events, sent, recording, differences) = Default::default();
        Session { engines, comparison, names, subscriptions, events, sent, recording, differences }
    }

    pub(super) fn finish(self) -> (Recording, Vec<Difference>) {
        (self.recording, self.differences)
    }

    /// Sends a request whose response is compared at the end of the step. `label` distinguishes requests with one path.
    pub(super) fn send(&mut self, host: usize, label: &str, request: &str, body: &Value) -> Value {
        let (status, response) = self.engines[host].call(request, body);
        let path = request.split("?version=").next().unwrap();
        self.sent.push((format!("{} {path} [{label}]", HOSTS[host]), status, response.clone()));
        response
    }

    /// Waits until the tasks that are not to be removed are in these states, such as `web running`, in any order.
    pub(super) fn until_tasks(&mut self, expected: &[&str]) {
        let (mut expected, mut states) = (expected.to_vec(), Vec::new());
        expected.sort_unstable();
        let is_reached = poll(PATIENCE, || {
            self.learn_names();
            let mut tasks = self.engines[MANAGER].list("/tasks");
            tasks.retain(|task| task["DesiredState"] != "remove");
            let state = |task: &Value| {
                let service = self.names.name(&task["ServiceID"]).unwrap_or_default();
                format!("{service} {}", task["Status"]["State"].as_str().unwrap())
            };
            states = tasks.iter().map(state).collect();
            states.sort();
            states == expected
        });
        assert!(is_reached, "tasks are {states:?}, not {expected:?}");
    }

    /// Ends a step: reads all objects and events, and records or compares them.
    pub(super) fn end_step(&mut self, step: &str) {
        let mut responses = self.read();
        match self.comparison {
            None => {
                let is_quiet = poll(PATIENCE, || {
                    std::thread::sleep(QUIET);
                    std::mem::replace(&mut responses, self.read()) == responses
                });
                assert!(is_quiet, "{step}: Docker's state keeps changing");
            }
            Some(comparison) => {
                let is_equal = |found: &[Difference]| found.iter().all(|one| comparison.is_accepted(one));
                // Nodes and events follow the managers. A run that has failed already only completes its report.
                let limit = if is_equal(&self.differences) { PATIENCE / 2 } else { QUIET };
                let mut found = comparison.differences(step, &responses);
                poll(limit, || {
                    if !is_equal(&found) {
                        responses = self.read();
                        found = comparison.differences(step, &responses);
                    }
                    is_equal(&found)
                });
                self.differences.extend(found);
            }
        }
        self.recording.0.push((step.to_owned(), responses));
        (self.sent, self.events) = Default::default();
    }

    fn learn_names(&mut self) {
        for path in ["/services", "/secrets", "/configs"] {
            for object in self.engines[MANAGER].list(path) {
                self.names.add(&object["ID"], object["Spec"]["Name"].as_str().unwrap());
            }
        }
        for network in self.engines.iter().flat_map(|engine| engine.list("/networks")) {
            self.names.add(&network["Id"], network["Name"].as_str().unwrap());
        }
        // Docker's services refer to `host` by an ID that no list has.
        self.names
            .add(&self.engines[MANAGER].call("GET /networks/host?scope=swarm", &Value::Null).1["Id"], "host");
        let mut tasks = self.engines[MANAGER].list("/tasks");
        tasks.sort_by_key(|task| task["CreatedAt"].to_string());
        // A task without a slot gets its name from its node.
        let has_place = |task: &&Value| task["Slot"].is_u64() || self.names.name(&task["NodeID"]).is_some();
        let tasks: Vec<&Value> = tasks.iter().filter(has_place).collect();
        tasks.into_iter().for_each(|task| self.names.add_task(task));
    }

    fn read(&mut self) -> Responses {
        self.learn_names();
        let mut responses = Responses::new();
        let mut add = |request: String, status: u16, body: Value| {
            responses.insert(request, json!({"status": status, "body": body}));
        };
        for (request, status, body) in &self.sent {
            let (host, request) = request.split_at(2);
            add(format!("{host}{}", self.names.text(request)), *status, self.names.value(body));
        }
        for (n, (engine, host)) in self.engines.iter().zip(HOSTS).enumerate() {
            for (path, one) in &LISTS[if n == MANAGER { 0 } else { 5 }..] {
                let mut members = Vec::new();
                for object in engine.list(path) {
                    let id = object["ID"].as_str().or(object["Id"].as_str()).unwrap();
                    let name = self.names.text(id);
                    add(format!("{host} GET {path} [{name}]"), 200, self.names.value(&object));
                    let (status, body) = engine.call(&format!("GET {}", one.replace("{}", id)), &Value::Null);
                    add(format!("{host} GET {}", one.replace("{}", &name)), status, self.names.value(&body));
                    // The node of a container is part of its entry, so that a pattern can refer to it.
                    let node = self.names.value(&object["Labels"]["com.docker.swarm.node.id"]);
                    members.push((name, if node.is_null() { "listed".into() } else { node }));
                }
                add(format!("{host} GET {path}"), 200, set(members.into_iter()));
            }
            // Those of the cluster's creation may still arrive during the first step.
            self.events[n].extend(self.subscriptions[n].take().filter(|_| !self.recording.0.is_empty()));
            for (request, body) in events(&self.names, &self.events[n]) {
                add(format!("{host} GET /events{request}"), 200, body);
            }
        }
        responses
    }
}

/// Returns the list of the distinct events, each of them, and the order of each container's events.
fn events(names: &Names, all: &[Value]) -> Vec<(String, Value)> {
    let (mut distinct, mut orders) = (BTreeMap::new(), BTreeMap::<String, Vec<String>>::new());
    for event in all.iter().map(|event| names.value(event)) {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let (actor, attributes) = (text(&event["Actor"]["ID"]), &event["Actor"]["Attributes"]);
        let action = text(&event["Action"]);
        // Docker repeats these for each health check, so their number and their step depend on the timing.
        if action.starts_with("exec_") {
            continue;
        }
        let details = ["container", "updatestate.new", "signal"].map(|name| text(&attributes[name]));
        let parts =
            [text(&event["scope"]), text(&event["Type"]), action.clone(), actor.clone(), details.concat()];
        // Docker's `stop` races with `die`.
        let is_container = event["Type"] == "container" && event["scope"] == "local" && action != "stop";
        if distinct.insert(parts.join(" ").trim_end().to_owned(), event).is_none() && is_container {
            orders.entry(actor).or_default().push(action);
        }
    }
    let list = (String::new(), set(distinct.keys().map(|key| (key.clone(), "sent".into()))));
    let orders =
        orders.into_iter().map(|(actor, actions)| (format!(" order [{actor}]"), actions.join(", ").into()));
    let each = distinct
        .into_iter()
        .map(|(key, event)| (format!(" {} [{key}]", event["Type"].as_str().unwrap()), event));
    each.chain(orders).chain([list]).collect()
}
