//! Resolves the tags of a stack's images to their current digests.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::ValueEnum;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::output;
use swarm_ctl_base::system::SystemClock;
use swarm_stack::StackSpec;
use swarm_stack::model::PullPolicy;
use swarm_stack::plan::Cluster;
use swarm_types::image::name::digest_of_tag;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::time::Clock;

use crate::service::image::{self, Looked};

/// Selects the images whose digest is requested from the registry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Resolve {
    #[default]
    Always,
    Changed,
    Never,
}

/// Warnings about the images of a stack.
pub(super) struct Warnings {
    /// Images that keep their former digest, because their lookup failed.
    pub(super) kept: Vec<String>,
    pub(super) others: Vec<String>,
}

impl Warnings {
    pub(super) fn print(&self) {
        output::warnings(&self.kept);
        output::warnings(&self.others);
    }
}

/// Adds the current digest to the image of each service.
pub(super) async fn pin(
    stack: &mut StackSpec,
    cluster: &Cluster,
    resolve: Resolve,
    client: &Client,
) -> Warnings {
    let old = |spec: &ServiceSpec| {
        let name = &spec.annotations.name;
        cluster
            .services_of(&stack.name)
            .find(|old| old.spec.annotations.name.eq_ignore_ascii_case(name))
            .cloned()
    };
    let olds: Vec<Option<Service>> = stack.services.iter().map(|service| old(&service.spec)).collect();
    let mut looked: BTreeMap<String, Looked> = BTreeMap::new();
    for (service, old) in stack.services.iter().zip(&olds) {
        let image = &service.spec.task.container.image;
        // Not by the label with the image of the last deploy, which `service update --image` leaves as it is.
        let known = old.as_ref().filter(|old| {
            let running = &old.spec.task.container.image;
            running == image || digest_of_tag(running, image).is_some()
        });
        let age = known.map(|old| SystemClock.now().since(old.meta.updated_at));
        if is_asked(resolve, service.pull_policy, age) {
            looked.insert(image.clone(), Looked::default());
        }
    }
    let names: Vec<String> = looked.into_keys().collect();
    let answers = futures::future::join_all(names.iter().map(|name| image::look(client, name))).await;
    let looked: BTreeMap<String, Looked> = names.into_iter().zip(answers).collect();
    let (nothing, mut kept, mut others) = (Looked::default(), BTreeMap::new(), BTreeMap::new());
    for (service, old) in stack.services.iter_mut().zip(&olds) {
        let image = service.spec.task.container.image.clone();
        let looked = looked.get(&image).unwrap_or(&nothing);
        let before = old.as_ref().map_or("", |old| &old.spec.task.container.image);
        let warnings = if digest_of_tag(before, &image).is_some() { &mut kept } else { &mut others };
        warnings.extend(looked.warning(&image, before).map(|warning| (image, warning)));
        pin_one(&mut service.spec, looked, old.as_ref());
    }
    others.retain(|image, _| !kept.contains_key(image));
    Warnings { kept: kept.into_values().collect(), others: others.into_values().collect() }
}

/// True if the digest of an image is requested from the registry. `age`: time since the service got this image, `None`
/// if its image is a different one.
fn is_asked(resolve: Resolve, policy: Option<PullPolicy>, age: Option<Duration>) -> bool {
    match (resolve, policy) {
        (Resolve::Never, _) | (_, Some(PullPolicy::Never)) => false,
        (_, Some(PullPolicy::Always)) | (Resolve::Always, None | Some(PullPolicy::Refresh)) => true,
        (_, Some(PullPolicy::Every(time))) => age.is_none_or(|age| age >= time),
        (_, Some(PullPolicy::Missing | PullPolicy::Build | PullPolicy::Refresh) | None) => age.is_none(),
    }
}

/// Adds the digest to one service. Keeps the platform that the file specifies.
fn pin_one(spec: &mut ServiceSpec, looked: &Looked, old: Option<&Service>) {
    let given = spec.task.placement.platforms.clone();
    let before = old.map(|old| old.spec.task.clone()).unwrap_or_default();
    image::pin(spec, looked, &before.container.image);
    let platforms = match (given.is_empty(), spec.task.container.image == before.container.image) {
        (false, _) => given,
        (true, true) => before.placement.platforms.clone(),
        (true, false) => return,
    };
    std::sync::Arc::make_mut(&mut spec.task).placement.platforms = platforms;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pull_policy_of_a_service_says_when_the_registry_is_asked() {
        const HOUR: Duration = Duration::from_secs(3600);
        let daily = Some(PullPolicy::Every(HOUR * 24));
        for (resolve, policy, age, asked) in [
            (Resolve::Always, None, Some(HOUR), true),
            (Resolve::Changed, None, Some(HOUR), false),
            (Resolve::Changed, None, None, true),
            (Resolve::Changed, Some(PullPolicy::Always), Some(HOUR), true),
            (Resolve::Never, Some(PullPolicy::Always), None, false),
            (Resolve::Always, Some(PullPolicy::Missing), Some(HOUR), false),
            (Resolve::Always, Some(PullPolicy::Missing), None, true),
            (Resolve::Always, Some(PullPolicy::Never), None, false),
            (Resolve::Always, daily, Some(HOUR * 23), false),
            (Resolve::Always, daily, Some(HOUR * 24), true),
        ] {
            assert_eq!(is_asked(resolve, policy, age), asked, "{resolve:?} {policy:?} {age:?}");
        }
    }
}
