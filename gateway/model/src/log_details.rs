//! The attributes that `docker logs --details` prints before each line.

use std::collections::BTreeMap;

use regex_lite::Regex;
use swarm_types::task::Task;

use crate::task_container;

/// Returns the labels and variables that the log options `labels`, `labels-regex`, `env` and `env-regex` select.
pub fn of_container(task: &Task) -> String {
    text(&selected(task))
}

/// Returns the same as [`of_container`] with the ids of the task, its service and its node, for `docker service logs`.
pub fn of_task(task: &Task) -> String {
    let mut all = selected(task);
    let ids = [("node", task.node.as_str()), ("service", task.service.as_str()), ("task", task.id.as_str())];
    all.extend(ids.map(|(kind, id)| (format!("com.docker.swarm.{kind}.id"), id.to_owned())));
    text(&all)
}

fn selected(task: &Task) -> BTreeMap<String, String> {
    let spec = &task.spec.container;
    let env = spec.env.iter().filter_map(|variable| variable.split_once('='));
    let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let mut all = BTreeMap::new();
    for (option, values) in [("labels", task_container::labels_of(task)), ("env", env)] {
        let names = spec.log.options.get(option).map(String::as_str).unwrap_or_default();
        let pattern = spec.log.options.get(&format!("{option}-regex")).filter(|text| !text.is_empty());
        let pattern = pattern.and_then(|text| Regex::new(text).ok());
        let is_selected = |name: &str| {
            names.split(',').any(|one| one == name) || pattern.as_ref().is_some_and(|one| one.is_match(name))
        };
        all.extend(values.into_iter().filter(|(name, _)| is_selected(name)));
    }
    all
}

/// Clients split the text at commas and at the first space, so names and values are escaped as in a query.
fn text(attributes: &BTreeMap<String, String>) -> String {
    let escaped = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let pairs = attributes.iter().map(|(name, value)| format!("{}={}", escaped(name), escaped(value)));
    pairs.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_select_labels_and_variables() {
        let mut task = Task { id: "t".into(), service: "s".into(), node: "n".into(), ..Task::default() };
        let spec = &mut std::sync::Arc::make_mut(&mut task.spec).container;
        spec.env = ["ZONE=a b,c", "PASSWORD=x", "APP_V=1"].map(str::to_owned).into();
        spec.labels.insert("team".into(), "shop".into());
        let options = [("env", "ZONE,MISSING"), ("env-regex", "^APP_"), ("labels", "team")];
        spec.log.options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        assert_eq!(of_container(&task), "APP_V=1,ZONE=a+b%2Cc,team=shop");
        assert!(of_task(&task).contains("%2Cc,com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,"));
    }
}
