//! Lists the services whose tasks begin to wait for the data of their volumes when the managers are upgraded.

use std::collections::BTreeSet;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_proto::v1::{ListServicesRequest, PreviewNodeLeaveRequest};
use swarm_types::container::{Mount, VolumeMount};
use swarm_types::service::ServiceSpec;
use tonic::Code;

/// Prints a note for each service that older managers start without the newest data of its volumes, though no user has
/// chosen that. Managers of this version let them wait.
pub async fn print(client: &Client) -> Outcome {
    // Only managers of this version have the call.
    let answer = client.control().preview_node_leave(PreviewNodeLeaveRequest::default()).await;
    let codes = [Code::Unimplemented, Code::PermissionDenied];
    if answer.map_or_else(|status| !codes.contains(&status.code()), |_| true) {
        return Ok(());
    }
    let entries = client.control().list_services(ListServicesRequest {}).await?.into_inner().services;
    let specs = entries.into_iter().filter_map(|entry| entry.service?.spec).map(ServiceSpec::try_from);
    let specs = specs.collect::<Result<Vec<_>, _>>()?;
    // The first release has no volumes, and no call that lists them.
    if specs.iter().all(|spec| spec.unchosen_mounts().next().is_none()) {
        return Ok(());
    }
    let volumes = super::list(client).await?;
    let shared = volumes.iter().filter(|known| known.volume.spec.is_shared());
    let shared: BTreeSet<&str> = shared.map(|known| known.volume.spec.annotations.name.as_str()).collect();
    for spec in &specs {
        notes(spec, &shared).iter().for_each(|note| output::note(note));
    }
    Ok(())
}

/// Returns the notes for one service. `shared`: names of volumes on file servers.
fn notes(spec: &ServiceSpec, shared: &BTreeSet<&str>) -> Vec<String> {
    let service = &spec.annotations.name;
    let mounts = spec.unchosen_mounts().filter(|(mount, _)| !shared.contains(mount.source.as_str()));
    let note = |(mount, volume): (&Mount, &VolumeMount)| {
        format!(
            "Note: once all managers are upgraded, service {service} waits for the newest data of volume {}; until then, it \
             starts without it if the node that has it is unreachable. If it is a cache, let it start anyway, after the upgrade: \
             swarmctl service update --mount-add {},volume-follow=prefer {service}",
            mount.source,
            flag(mount, volume),
        )
    };
    mounts.map(note).collect()
}

/// Returns the value of `--mount` for a mount. Options and labels are those of the existing volume.
fn flag(mount: &Mount, volume: &VolumeMount) -> String {
    let mut parts = vec![format!("source={}", mount.source), format!("target={}", mount.target)];
    parts.extend(mount.read_only.then(|| "readonly".to_owned()));
    parts.extend(volume.no_copy.then(|| "volume-nocopy".to_owned()));
    parts.extend((!volume.subpath.is_empty()).then(|| format!("volume-subpath={}", volume.subpath)));
    parts.join(",")
}

#[cfg(test)]
mod tests {
    use swarm_types::container::{Follow, MountKind};
    use swarm_types::testing::service;

    use super::*;

    #[test]
    fn a_service_without_a_choice_is_named_with_the_command_for_caches() {
        let spec = |follow| {
            let kind =
                |follow| MountKind::Volume(VolumeMount { follow, no_copy: true, ..VolumeMount::default() });
            let mount = |source: &str, follow| Mount {
                kind: kind(follow),
                source: source.into(),
                target: format!("/{source}"),
                read_only: false,
            };
            let mounts = vec![mount("data", follow), mount("far", follow), mount("", Follow::Unset)];
            service("db").with(|_, task| task.container.mounts = mounts)
        };
        let shared = BTreeSet::from(["far"]);
        let found = notes(&spec(Follow::Unset).build(), &shared);
        assert_eq!(found.len(), 1, "{found:?}");
        let command = "swarmctl service update --mount-add source=data,target=/data,volume-nocopy,volume-follow=prefer db";
        assert!(found[0].ends_with(command), "{found:?}");
        assert!(notes(&spec(Follow::Prefer).build(), &shared).is_empty());
        assert!(notes(&spec(Follow::Unset).global().build(), &shared).is_empty());
    }
}
