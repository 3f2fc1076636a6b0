//! Names: to which stack a name such as `shop_eu_data` belongs, which both `shop` and `shop_eu` can make.
//!
//! Reads:   the stacks that have a record, a service or a user; volumes, and the mounts of services.
//! Writes:  the stack's label in the volumes that a stack-limited user creates.
//! Never:   takes an object from the stack in its label.
//! Start:   [`owner`], [`check_first_use`].

use swarm_types::container::{Mount, MountKind};
use swarm_types::id::ServiceId;
use swarm_types::meta::{Labels, STACK_LABEL};
use swarm_types::rights::Rights;
use swarm_types::service::ServiceSpec;
use swarm_types::volume::Volume;

use crate::control::Denied;
use crate::store::{Change, Draft, View};

/// Returns the stacks whose files could make this name, the longest first.
fn possible_stacks(name: &str) -> impl Iterator<Item = &str> {
    name.rmatch_indices('_').filter_map(|(at, _)| name.get(..at))
}

fn exists(view: &View, stack: &str) -> bool {
    let is_labeled = |labels: &Labels| labels.get(STACK_LABEL).is_some_and(|of| of == stack);
    let certificates = view.cluster().into_iter().flat_map(|cluster| cluster.admin_certificates.values());
    let mut users = certificates.filter_map(|certificate| certificate.rights.parse::<Rights>().ok());
    view.stack_by_name(stack).is_some()
        || view.services().any(|service| is_labeled(&service.spec.annotations.labels))
        || users.any(|user| user.stacks().contains(stack))
}

/// Returns the longest stack that prefixes a name, of the user's and those that exist.
pub(super) fn owner<'a>(view: &View, rights: &Rights, name: &'a str) -> Option<&'a str> {
    possible_stacks(name).find(|stack| rights.stacks().contains(*stack) || exists(view, stack))
}

pub(super) fn owns_name(view: &View, rights: &Rights, name: &str) -> bool {
    rights.is_prefix_of(name)
        && owner(view, rights, name).is_some_and(|stack| rights.stacks().contains(stack))
}

/// True if a volume belongs to one of the user's stacks. One without the label does by its name.
pub fn owns_volume(view: &View, rights: &Rights, name: &str, labels: &Labels) -> bool {
    if labels.contains_key(STACK_LABEL) { rights.owns(labels) } else { owns_name(view, rights, name) }
}

/// Records who has created the new volumes of a draft, since a later stack may be a longer prefix of their names.
pub fn label_volumes(draft: &mut Draft, rights: &Rights) {
    let created = |change: &Change| match change {
        Change::PutVolume(put) if draft.base().volume(&put.id).is_none() => {
            draft.volume(&put.id).map(|new| Volume::clone(new))
        }
        _ => None,
    };
    for mut volume in Vec::from_iter(draft.changes().iter().filter_map(created)) {
        let annotations = &mut volume.spec.annotations;
        if let Some(stack) =
            owner(draft, rights, &annotations.name).filter(|stack| rights.stacks().contains(*stack))
        {
            annotations.labels.entry(STACK_LABEL.to_owned()).or_insert_with(|| stack.to_owned());
            draft.put_volume(volume);
        }
    }
}

/// Checks the volumes that new mounts would create with a stack's label, as those of templates and of Docker's client do. The planner
/// of `stack deploy` checks the volumes that it creates itself.
///
/// # Errors
/// Fails if a stack with a shorter name has made one of them first.
pub(crate) fn check_first_use(view: &View, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Denied> {
    let had = view.service(id).map_or(&[][..], |old| &old.spec.task.container.mounts);
    let is_new = |mount: &&Mount| had.iter().all(|old| old.source != mount.source);
    for mount in spec.task.container.mounts.iter().filter(is_new) {
        let MountKind::Volume(volume) = &mount.kind else { continue };
        let Some(stack) = volume.labels.get(STACK_LABEL) else { continue };
        if let Some(other) = possible_stacks(stack).find(|shorter| has_volume(view, shorter, &mount.source)) {
            return Err(Denied::Precondition(format!(
                "volume {} of stack {stack} already belongs to stack {other}: give it another `name:`, or declare it \
                 `external` to share it",
                mount.source
            )));
        }
    }
    Ok(())
}

/// True if a stack has the volume that a mount names. Volumes of a template are not defined until a task gets them.
fn has_volume(view: &View, stack: &str, source: &str) -> bool {
    let is_of_stack = |labels: &Labels| labels.get(STACK_LABEL).is_some_and(|of| of == stack);
    let is_meant =
        |name: &str| source.split_once("{{").map_or(name == source, |(fixed, _)| name.starts_with(fixed));
    let mut volumes = view.volumes().map(|volume| &volume.spec.annotations);
    let services = view.services().filter(|service| is_of_stack(&service.spec.annotations.labels));
    let mut mounts = services.flat_map(|service| &service.spec.task.container.mounts);
    volumes.any(|volume| is_of_stack(&volume.labels) && is_meant(&volume.name))
        || mounts.any(|mount| mount.source.contains("{{") && is_meant(&mount.source))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::container::VolumeMount;
    use swarm_types::meta::Annotations;
    use swarm_types::service::Service;
    use swarm_types::time::Timestamp;
    use swarm_types::volume::VolumeSpec;

    use super::*;
    use crate::control::stack_limit::check;
    use crate::volume::control::create;

    fn of(stack: &str) -> Labels {
        [(STACK_LABEL.to_owned(), stack.to_owned())].into()
    }

    fn shop() -> Rights {
        "operator,stack=shop".parse().unwrap()
    }

    /// Returns a service of a stack that mounts `source` with these labels.
    fn mounting(stack: &str, source: &str, labels: Labels) -> Service {
        let annotations = Annotations { name: format!("{stack}_web"), labels: of(stack) };
        let mut spec = ServiceSpec { annotations, ..ServiceSpec::default() };
        let kind = MountKind::Volume(VolumeMount { labels, ..VolumeMount::default() });
        let mount = Mount { kind, source: source.into(), target: "/m".into(), read_only: false };
        Arc::make_mut(&mut spec.task).container.mounts.push(mount);
        Service { id: stack.into(), spec, ..Service::default() }
    }

    fn world(services: impl IntoIterator<Item = Service>) -> Draft {
        let mut world = Draft::new(View::default(), Timestamp(1));
        for service in services {
            world.put_service(service);
        }
        Draft::new(View::clone(&world), Timestamp(2))
    }

    fn create_as_shop(draft: &mut Draft, name: &str) -> Result<(), String> {
        let annotations = Annotations { name: name.into(), labels: Labels::new() };
        create(draft, VolumeSpec { annotations, ..VolumeSpec::default() }).unwrap();
        label_volumes(draft, &shop());
        check(draft, &shop())
    }

    #[test]
    fn the_label_counts_before_the_name_and_the_longest_stack_before_a_shorter_one() {
        let view = world([mounting("shop_eu", "", Labels::new())]);
        let owns = |name: &str, labels: Labels| owns_volume(&view, &shop(), name, &labels);
        assert!(owns("data", of("shop")));
        assert!(owns("shop_eu_data", of("shop")));
        assert!(owns("shop_us_data", Labels::new()));
        assert!(!owns("shop_eu_data", Labels::new()));
        assert!(!owns("shop_data", of("blog")));
        assert!(!owns("shopping_data", Labels::new()));
    }

    #[test]
    fn a_user_creates_and_mounts_no_volume_of_a_longer_stack() {
        let with_eu = || world([mounting("shop_eu", "", Labels::new())]);
        let refusal = create_as_shop(&mut with_eu(), "shop_eu_data").unwrap_err();
        assert!(refusal.contains("begins with that of another stack"), "{refusal}");
        let mut draft = with_eu();
        draft.put_service(mounting("shop", "shop_eu_{{.Task.Slot}}", Labels::new()));
        assert!(check(&draft, &shop()).unwrap_err().contains("outside of its stack"));
    }

    #[test]
    fn a_later_stack_does_not_get_the_volumes_that_a_shorter_one_has_made() {
        let mut draft = world([mounting("shop", "shop_eu_logs{{.Task.Slot}}", Labels::new())]);
        create_as_shop(&mut draft, "shop_eu_data").unwrap();
        let first_use = |source: &str, labels: Labels| {
            let service = mounting("shop_eu", source, labels);
            check_first_use(&draft, &service.id, &service.spec).map_err(|denied| denied.to_string())
        };
        for source in ["shop_eu_data", "shop_eu_logs{{.Task.Slot}}"] {
            let refusal = first_use(source, of("shop_eu")).unwrap_err();
            assert!(refusal.contains("already belongs to stack shop:"), "{refusal}");
        }
        assert_eq!(
            first_use("shop_eu_data", Labels::new()),
            Ok(()),
            "an external volume is shared on purpose"
        );
        assert_eq!(first_use("shop_eu_cache", of("shop_eu")), Ok(()));
    }
}
