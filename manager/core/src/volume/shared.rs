//! Volume shared: services and tasks that are on one node because they use the same volume.
//!
//! Reads:   volumes, the services that use them, nodes.
//! Writes:  nothing.
//! Never:   denies a service.
//! Start:   [`warning`].

use std::sync::Arc;

use swarm_types::service::{Mode, Service, ServiceSpec};
use swarm_types::task::volume::{Owner, volumes};

use crate::scheduler::placement::Outlook;
use crate::store::View;

/// Returns a warning if a volume keeps the tasks of a service on one node, with each other or with those of other services:
/// if that node is lost, all of them wait.
pub(crate) fn warning(view: &View, spec: &ServiceSpec) -> Option<String> {
    let own = view.service_by_name(&spec.annotations.name)?;
    let owner = Owner { service: &own.id, annotations: &spec.annotations, slot: 0 };
    let mut names = volumes(&spec.task, owner).filter(|_| !spec.mode.is_per_node()).map(|volume| volume.name);
    names.find_map(|name| shared(view, own, &name))
}

fn shared(view: &View, own: &Arc<Service>, name: &str) -> Option<String> {
    let volume = view.volume_by_name(name).filter(|volume| !volume.spec.is_shared())?;
    let mut users: Vec<&Arc<Service>> =
        view.services().filter(|service| service.spec.waits_for_volume(&service.id, name)).collect();
    users.retain(|service| {
        !matches!(service.spec.mode, Mode::Replicated { replicas: 0 }) && !service.spec.mode.is_job()
    });
    if !users.iter().any(|service| service.id == own.id) {
        return None;
    }
    users.sort_by(|a, b| a.spec.annotations.name.cmp(&b.spec.annotations.name));
    let names: Vec<&str> = users.iter().map(|service| service.spec.annotations.name.as_str()).collect();
    let who = match (names.as_slice(), own.spec.mode) {
        ([one], Mode::Replicated { replicas: replicas @ 2.. }) => {
            format!("all {replicas} tasks of {one} are")
        }
        ([] | [_], _) => return None,
        ([one, other], _) => format!("{one} and {other} are both"),
        ([others @ .., last], _) => format!("{} and {last} are all", others.join(", ")),
    };
    let node = match volume.newest() {
        Some((node, _)) => Some(node),
        None => Outlook::new(view, view.newest_time()).next(own, name).map(|place| place.node),
    };
    let place = node.map_or_else(|| "one node".to_owned(), |node| view.node_name(&node));
    let effect = if volume.spec.standby > 0 { "all of them are interrupted" } else { "they wait for it" };
    Some(format!("{who} on {place} because of volume {name}: if that node is lost, {effect}"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use swarm_types::container::{Mount, MountKind, VolumeMount};
    use swarm_types::testing::{SpecBuilder, service};

    use crate::control::admission::warnings;
    use crate::testbed::Testbed;
    use crate::volume::control::define;

    fn with_volume(name: &str, volume: &str) -> SpecBuilder {
        let kind = MountKind::Volume(VolumeMount::default());
        let mount = Mount { kind, source: volume.into(), target: "/data".into(), read_only: false };
        service(name).with(|_, task| task.container.mounts.push(mount))
    }

    #[test]
    fn a_deploy_names_what_a_volume_keeps_on_one_node() {
        let mut world = Testbed::new(&["a", "b"]);
        let specs = [
            with_volume("api", "files").build(),
            with_volume("worker", "files").constraint("node.hostname==b").build(),
            with_volume("web", "static").replicas(3).build(),
            with_volume("db", "data-{{.Task.Slot}}").replicas(3).build(),
            with_volume("alone", "own").build(),
        ];
        for spec in &specs {
            let mut spec = spec.clone();
            world.change(|draft| define(draft, &mut spec).unwrap());
            world.service(spec);
        }
        let of = |world: &Testbed, at: usize| warnings(&world.view(), &specs[at]).join("\n");
        let both =
            "api and worker are both on b because of volume files: if that node is lost, they wait for it";
        assert_eq!(of(&world, 1), both, "before a task runs");
        assert!(of(&world, 2).starts_with("all 3 tasks of web are on "), "{}", of(&world, 2));
        assert_eq!([of(&world, 3), of(&world, 4)], ["", ""]);
        world.settle(Duration::from_secs(60));
        assert_eq!([of(&world, 0), of(&world, 1)], [both, both]);
        let mut files = world.view().volume_by_name("files").unwrap().as_ref().clone();
        files.spec.standby = 1;
        world.change(|draft| {
            draft.put_volume(files);
        });
        assert!(of(&world, 0).contains("all of them are interrupted"), "{}", of(&world, 0));
    }
}
