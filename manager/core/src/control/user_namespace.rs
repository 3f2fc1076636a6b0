//! User namespaces: the services that follow the setting of the cluster.
//!
//! Reads:   the cluster.
//! Writes:  `userns` in the template of the given spec.
//! Never:   is the only reason to replace a task, unless a user has changed `--userns`.
//! Start:   [`choose`].

use std::sync::Arc;

use swarm_types::container::user_namespace::{USERNS_LABEL, Userns, has_host_label};
use swarm_types::container::{Mount, MountKind};
use swarm_types::service::ServiceSpec;
use swarm_types::task::TaskSpec;
use swarm_types::valid::invalid;

use super::Denied;
use crate::store::View;

/// Values of the volume option `type` with which a user namespace can work.
const MAPPABLE: [&str; 6] = ["", "none", "tmpfs", "ext4", "xfs", "btrfs"];

/// Sets the user namespace in an admitted spec: the host's if the user has chosen it, else that of the cluster's setting
/// if the tasks are new or replaced anyway, else that of `before`.
///
/// Clients that lack the field send `Unset`, so only `Private` ends the choice of the host's.
///
/// # Errors
/// Fails if the label has another value than `host`, or contradicts the request.
pub(crate) fn choose(
    view: &View,
    before: Option<&ServiceSpec>,
    spec: &mut ServiceSpec,
) -> Result<(), Denied> {
    let has_label = has_host_label(&spec.annotations.labels);
    if !has_label && spec.annotations.labels.contains_key(USERNS_LABEL) {
        return Ok(invalid(format!("label {USERNS_LABEL}"), "its only value is host")?);
    }
    let (sent, stored) = (userns(spec), before.map(userns));
    let ends_host = stored == Some(Userns::Host) && sent.is_own();
    if has_label && ends_host {
        return Err(Denied::Precondition(format!(
            "the label {USERNS_LABEL} keeps the service in the host's user namespace: add --label-rm {USERNS_LABEL}"
        )));
    }
    if has_label || sent == Userns::Host || (stored == Some(Userns::Host) && !ends_host) {
        set(spec, Userns::Host);
        return Ok(());
    }
    if let Some(before) = before.filter(|_| !ends_host) {
        set(spec, userns(before));
        if spec.task.runs_as(&before.task) {
            return Ok(());
        }
    }
    set(spec, of_new_tasks(view, before, spec, sent));
    Ok(())
}

/// Returns the choice for a template that replaces the tasks. A requirement stays, whoever changes the service: the settings that
/// rule a namespace out may be those of a user who is limited to stacks.
fn of_new_tasks(view: &View, before: Option<&ServiceSpec>, spec: &ServiceSpec, sent: Userns) -> Userns {
    let Some(cluster) = view.cluster().filter(|cluster| cluster.has_user_namespaces()) else {
        return Userns::Unset;
    };
    let service = view.service_by_name(&spec.annotations.name);
    let newest = service.map(|service| service.newest_spec());
    // An exemption has replaced the requirement in the template.
    let was_exempted = before.is_some_and(|before| userns(before) == Userns::Host)
        && service.is_some_and(|service| {
            service.is_stack_scoped
                || service.previous_spec().is_some_and(|previous| userns(previous) == Userns::Required)
        });
    // A client sends the requirement with a spec that it restores.
    let was_required = sent == Userns::Required
        || was_exempted
        || before.into_iter().chain(newest).any(|spec| userns(spec) == Userns::Required);
    let keeps_running =
        before.is_some_and(|before| userns(before) != Userns::Host && is_restart(&before.task, &spec.task));
    match was_required && !has_foreign_owners(before, spec)
        || cluster.spec.user_namespaces_required == Some(true) && !keeps_running
    {
        true => Userns::Required,
        false => Userns::Private,
    }
}

/// True if two templates differ at most by `service update --force`, and by the setting of the cluster that this applies.
pub(super) fn is_restart(old: &TaskSpec, new: &TaskSpec) -> bool {
    let mut same = TaskSpec { force_update: old.force_update, ..new.clone() };
    let (before, now) = (old.container.privileges.userns, &mut same.container.privileges.userns);
    if matches!((before, *now), (Userns::Unset, Userns::Private) | (Userns::Private, Userns::Unset)) {
        *now = before;
    }
    same == *old
}

/// Lets the tasks of a spec start only with a user namespace, where those are on. `before`: the stored spec.
pub(super) fn require(view: &View, before: Option<&ServiceSpec>, spec: &mut ServiceSpec) {
    let is_on = view.cluster().is_some_and(|cluster| cluster.has_user_namespaces());
    if is_on && userns(spec) != Userns::Host && !has_foreign_owners(before, spec) {
        set(spec, Userns::Required);
    }
}

/// True if the spec mounts a volume whose owners the kernel may be unable to map, so that a requirement would leave the service
/// down. Only admins can give a volume options. A directory may be on any file system, so it counts only if the service already
/// has it without a requirement.
fn has_foreign_owners(before: Option<&ServiceSpec>, spec: &ServiceSpec) -> bool {
    let before = before.filter(|before| userns(before) != Userns::Required);
    spec.task.container.mounts.iter().any(|mount| {
        let MountKind::Volume(volume) = &mount.kind else { return false };
        let is_mappable = volume.options.get("type").is_none_or(|kind| MAPPABLE.contains(&kind.as_str()));
        let is_same = |old: &Mount| {
            old.source == mount.source
                && matches!(&old.kind, MountKind::Volume(old) if old.options == volume.options)
        };
        let is_kept = before.is_some_and(|before| before.task.container.mounts.iter().any(is_same));
        !is_mappable || !volume.options.is_empty() && is_kept
    })
}

fn userns(spec: &ServiceSpec) -> Userns {
    spec.task.container.privileges.userns
}

fn set(spec: &mut ServiceSpec, value: Userns) {
    if userns(spec) != value {
        Arc::make_mut(&mut spec.task).container.privileges.userns = value;
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::cluster::{Cluster, ClusterSpec};
    use swarm_types::id::{IdSource, Seed, ServiceId};
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    use super::*;
    use crate::context::Context;
    use crate::control::{cluster, service};
    use crate::store::Draft;
    use Userns::{Host, Private, Unset};

    fn web(image: &str, sent: Userns) -> ServiceSpec {
        let mut spec = testing::service("web").image(image).build();
        set(&mut spec, sent);
        spec
    }

    fn turn(draft: &mut Draft, user_namespaces: Option<bool>) -> Result<(), Denied> {
        let version = draft.cluster().unwrap().meta.version;
        cluster::update(draft, version, ClusterSpec { user_namespaces, ..ClusterSpec::default() })
    }

    /// Returns a cluster with this setting and a service.
    fn with_service(setting: Option<bool>) -> (Draft, ServiceId) {
        let now = Timestamp(1000);
        let mut draft = Draft::new(View::default(), now);
        draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() });
        turn(&mut draft, setting).unwrap();
        let mut ids = IdSource::new(Seed(1));
        let id = service::create(&mut draft, web("a", Unset), &mut Context { now, ids: &mut ids }).unwrap();
        (draft, id)
    }

    /// Returns the choice and the version of the template.
    fn template(draft: &Draft, id: ServiceId) -> (Userns, u64) {
        let service = draft.service(&id).unwrap();
        (userns(&service.spec), service.spec_version)
    }

    fn update(draft: &mut Draft, id: ServiceId, spec: ServiceSpec) -> Result<(Userns, u64), Denied> {
        let version = draft.service(&id).unwrap().meta.version;
        service::update(draft, &id, version, spec)?;
        Ok(template(draft, id))
    }

    #[test]
    fn a_service_follows_the_setting_when_its_tasks_are_replaced_anyway() {
        for (first, old, new) in [(None, Unset, Private), (Some(true), Private, Unset)] {
            let (mut draft, id) = with_service(first);
            turn(&mut draft, Some(new == Private)).unwrap();
            for sent in [Unset, Private] {
                let mut spec = testing::service("web").image("a").replicas(7).build();
                spec.annotations.labels.insert("tier".into(), "front".into());
                set(&mut spec, sent);
                assert_eq!(update(&mut draft, id, spec), Ok((old, 1)));
            }
            let placed = testing::service("web").image("a").constraint("node.role==worker").build();
            assert_eq!(update(&mut draft, id, placed), Ok((old, 2)));
            assert_eq!(update(&mut draft, id, web("b", old)), Ok((new, 3)));
            let version = draft.service(&id).unwrap().meta.version;
            service::rollback(&mut draft, &id, version).unwrap();
            assert_eq!(template(&draft, id), (old, 4));
        }
    }

    #[test]
    fn the_choice_of_the_hosts_stays_until_it_is_ended() {
        let (mut draft, id) = with_service(Some(true));
        assert_eq!(update(&mut draft, id, web("a", Host)), Ok((Host, 2)));
        assert_eq!(update(&mut draft, id, web("b", Unset)), Ok((Host, 3)));
        assert_eq!(update(&mut draft, id, web("b", Private)), Ok((Private, 4)));
        let labelled = |value: &str| {
            let mut spec = web("b", Private);
            spec.annotations.labels.insert(USERNS_LABEL.into(), value.into());
            spec
        };
        assert_eq!(update(&mut draft, id, labelled("host")), Ok((Host, 5)));
        for (value, part) in [("host", "--label-rm swarmd.userns"), ("Host", "its only value is host")] {
            let denied = update(&mut draft, id, labelled(value)).unwrap_err().to_string();
            assert!(denied.contains(part), "{denied}");
        }
    }

    #[test]
    fn the_cluster_can_require_one_of_changed_services() {
        let (mut draft, id) = with_service(Some(true));
        let version = draft.cluster().unwrap().meta.version;
        let settings = ClusterSpec { user_namespaces_required: Some(true), ..ClusterSpec::default() };
        cluster::update(&mut draft, version, settings).unwrap();
        turn(&mut draft, None).unwrap();
        let restarted = testing::service("web").image("a").with(|_, task| task.force_update = 1).build();
        assert_eq!(update(&mut draft, id, restarted), Ok((Private, 2)));
        assert_eq!(update(&mut draft, id, web("b", Unset)), Ok((Userns::Required, 3)));
        assert_eq!(update(&mut draft, id, web("b", Private)), Ok((Userns::Required, 3)));
        assert_eq!(update(&mut draft, id, web("b", Host)), Ok((Host, 4)));
        assert_eq!(update(&mut draft, id, web("b", Private)), Ok((Userns::Required, 5)));
    }

    #[test]
    fn the_setting_outlasts_older_clients() {
        let (mut draft, _) = with_service(None);
        turn(&mut draft, Some(true)).unwrap();
        turn(&mut draft, None).unwrap();
        assert!(draft.cluster().unwrap().has_user_namespaces());
    }
}
