//! Check for circular dependencies: services that wait for each other never start.

use std::collections::BTreeSet;

use crate::model::Project;
use crate::value::Context;

/// Reports each cycle of `depends_on` once.
pub(super) fn circles(project: &Project, context: &mut Context<'_>) {
    let mut done: BTreeSet<&str> = BTreeSet::new();
    for start in project.services.keys() {
        // path from `start` to the current service; each entry has the dependencies that are not visited yet
        let mut way = vec![(start.as_str(), waits_for(project, start))];
        while let Some((name, rest)) = way.last_mut() {
            let Some(next) = rest.pop() else {
                done.insert(name);
                way.pop();
                continue;
            };
            if let Some(first) = way.iter().position(|(name, _)| *name == next) {
                let names: Vec<&str> = way[first..].iter().map(|(name, _)| *name).collect();
                let at = project.services.get(next).map_or(project.at, |service| service.at);
                let text = format!("depends_on: dependency cycle: {} → {next}", names.join(" → "));
                context.below("services", |context| context.below(next, |context| context.error(at, text)));
            } else if !done.contains(next) {
                way.push((next, waits_for(project, next)));
            }
        }
    }
}

fn waits_for<'a>(project: &'a Project, name: &str) -> Vec<&'a str> {
    let service = project.services.get(name);
    service.into_iter().flat_map(|service| service.depends_on.keys()).map(String::as_str).collect()
}
