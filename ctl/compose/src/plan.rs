//! Compares the services of a project with its containers, and determines which ones are made, replaced and removed.

use std::collections::BTreeSet;

use swarm_gateway_model::summary::ContainerSummary;

use super::label;

/// A container of a project.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) service: String,
    pub(crate) number: u64,
    /// True for a container of `run`.
    pub(crate) is_one_off: bool,
    /// Hash of the settings from which the container was made.
    pub(crate) hash: String,
    /// Id of the image from which the container was made.
    pub(crate) image: String,
    /// State in Docker's words, such as `running`.
    pub(crate) state: String,
    /// Services that have to start before this one.
    pub(crate) needs: BTreeSet<String>,
}

impl Found {
    /// Reads an item of the API's list of containers.
    pub(crate) fn read(container: &ContainerSummary) -> Found {
        let label = |name: &str| container.label(name).to_owned();
        let needs = label(label::DEPENDS_ON);
        let needs = needs.split(',').filter_map(|one| one.split(':').next()).filter(|name| !name.is_empty());
        Found {
            id: container.id.clone(),
            name: container.name().to_owned(),
            service: label(label::SERVICE),
            number: label(label::NUMBER).parse().unwrap_or_default(),
            is_one_off: label(label::ONE_OFF) == "True",
            hash: label(label::HASH),
            image: label(label::IMAGE),
            state: container.state.clone(),
            needs: needs.map(str::to_owned).collect(),
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(self.state.as_str(), "running" | "restarting" | "paused")
    }
}

/// A service as its file describes it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Wanted {
    pub(crate) service: String,
    pub(crate) scale: u64,
    pub(crate) hash: String,
    pub(crate) image: String,
    /// Services whose containers this one uses: their network, processes or volumes.
    pub(crate) uses: BTreeSet<String>,
}

/// Cases in which an existing container is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replace {
    IfChanged,
    Always,
    Never,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    Create { service: String, number: u64 },
    Replace { old: Found },
    Remove { old: Found },
}

/// Returns the steps for services in the order in which they start. `replace`: returns the cases for a service.
pub(crate) fn steps(wanted: &[Wanted], found: &[Found], replace: &dyn Fn(&str) -> Replace) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut replaced: BTreeSet<&str> = BTreeSet::new();
    for service in wanted {
        let mut own: Vec<&Found> =
            found.iter().filter(|one| one.service == service.service && !one.is_one_off).collect();
        own.sort_by_key(|one| (one.number, &one.id));
        let scale = usize::try_from(service.scale).unwrap_or(usize::MAX);
        let surplus = own.split_off(scale.min(own.len()));
        steps.extend(surplus.into_iter().map(|old| Step::Remove { old: old.clone() }));
        let is_changed = |one: &Found| {
            one.hash != service.hash
                || one.image != service.image
                || service.uses.iter().any(|other| replaced.contains(other.as_str()))
        };
        let is_old = |one: &&&Found| match replace(&service.service) {
            Replace::IfChanged => is_changed(one),
            Replace::Always => true,
            Replace::Never => false,
        };
        let old: Vec<Found> = own.iter().filter(is_old).map(|one| (*one).clone()).collect();
        if !old.is_empty() {
            replaced.insert(&service.service);
        }
        steps.extend(old.into_iter().map(|old| Step::Replace { old }));
        let free = (1..).filter(|number| own.iter().all(|one| one.number != *number));
        steps.extend(
            free.take(scale - own.len())
                .map(|number| Step::Create { service: service.service.clone(), number }),
        );
    }
    steps
}

/// Returns the containers of services that the project does not have.
pub(crate) fn orphans<'a>(found: &'a [Found], services: &BTreeSet<&str>) -> Vec<&'a Found> {
    found.iter().filter(|one| !one.is_one_off && !services.contains(one.service.as_str())).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn found(service: &str, number: u64, hash: &str) -> Found {
        let id = format!("{service}{number}");
        Found {
            id,
            service: service.into(),
            number,
            hash: hash.into(),
            image: "i".into(),
            ..Found::default()
        }
    }

    fn wanted(service: &str, scale: u64, hash: &str, uses: &[&str]) -> Wanted {
        let uses = uses.iter().map(|name| (*name).to_owned()).collect();
        Wanted { service: service.into(), scale, hash: hash.into(), image: "i".into(), uses }
    }

    fn shown(wanted: &[Wanted], found: &[Found], replace: Replace) -> String {
        let one = |step: &Step| match step {
            Step::Create { service, number } => format!("+{service}{number}"),
            Step::Replace { old } => format!("~{}", old.id),
            Step::Remove { old } => format!("-{}", old.id),
        };
        steps(wanted, found, &|_| replace).iter().map(one).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_what_differs_changes() {
        let all = [found("db", 1, "a"), found("web", 1, "a"), found("web", 3, "a")];
        let show = |hash: &str, scale: u64, replace| {
            shown(&[wanted("db", 1, "a", &[]), wanted("web", scale, hash, &[])], &all, replace)
        };
        assert_eq!(show("a", 2, Replace::IfChanged), "");
        assert_eq!(show("b", 2, Replace::IfChanged), "~web1 ~web3");
        assert_eq!(show("b", 2, Replace::Never), "");
        assert_eq!(show("a", 2, Replace::Always), "~db1 ~web1 ~web3");
        assert_eq!(show("a", 4, Replace::IfChanged), "+web2 +web4");
        assert_eq!(show("b", 1, Replace::IfChanged), "-web3 ~web1");
        assert_eq!(show("a", 0, Replace::IfChanged), "-web1 -web3");
    }

    #[test]
    fn a_container_follows_the_one_whose_network_it_uses() {
        let all = [found("vpn", 1, "old"), found("app", 1, "a")];
        let project = [wanted("vpn", 1, "new", &[]), wanted("app", 1, "a", &["vpn"])];
        assert_eq!(shown(&project, &all, Replace::IfChanged), "~vpn1 ~app1");
    }

    #[test]
    fn containers_are_read_from_their_labels() {
        let labels = json!({
            "com.docker.compose.service": "web", "com.docker.compose.container-number": "2",
            "com.docker.compose.oneoff": "False", "com.docker.compose.depends_on": "db:service_healthy:false,cache:service_started:true",
        });
        let read = Found::read(&ContainerSummary {
            names: vec!["/shop-web-2".into()],
            state: "running".into(),
            labels: serde_json::from_value(labels).unwrap(),
            ..ContainerSummary::default()
        });
        assert_eq!((read.service.as_str(), read.number, read.name.as_str()), ("web", 2, "shop-web-2"));
        assert_eq!(Vec::from_iter(&read.needs), ["cache", "db"]);
        assert!(read.is_running() && !read.is_one_off);
        let run = Found { is_one_off: true, ..found("gone", 1, "") };
        let all = [found("gone", 1, ""), found("web", 1, ""), run];
        assert_eq!(orphans(&all, &BTreeSet::from(["web"])), [&all[0]]);
    }
}
