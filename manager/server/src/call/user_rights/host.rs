//! Checks the calls of an operator without host access that bypass the store: those for images, volumes and containers on nodes.
//! `swarm_manager_core::control::host_limit` checks the changes of all others.

mod container;

use bytes::Bytes;
use prost::Message;
use swarm_manager_core::control::host_limit::{Object, Protected};
use swarm_manager_core::control::resolve;
use swarm_manager_core::store::View;
use swarm_proto::rights::RIGHTS;
use swarm_proto::v1;
use swarm_types::meta::STACK_LABEL;
use swarm_types::rights::{Right, Rights};
use tonic::Status;

use self::container::Container;
use super::request::read;
use super::{Scope, beyond};
use crate::call::gate::Request;
use crate::call::serve::Calls;
use crate::monitoring::task_access::{prepend, split_first};

/// Calls that need no check of their request: they only write to the store, or change nothing that a container with host access uses.
const UNCHECKED: [&str; 22] = [
    "Control/Apply",
    "Control/CreateData",
    "Control/CreateNetwork",
    "Control/CreateService",
    "Control/CreateVolume",
    "Control/DryRun",
    "Control/PutRegistryLogin",
    "Control/RebalanceServices",
    "Control/RemoveData",
    "Control/RemoveNetwork",
    "Control/RemoveService",
    "Control/RemoveVolume",
    "Control/SnapshotVolumes",
    "Control/UpdateData",
    "Control/UpdateService",
    "NodeApi/CheckLogin",
    "NodeApi/CopyImage",
    "NodeApi/FindImage",
    "NodeApi/PruneImages",
    "NodeApi/SaveImages",
    "NodeApi/SearchImages",
    "Standalone/RemoveNetwork",
];

/// Returns the call if it is allowed, with the limits that its node has to apply. `own`: the API of this node, if that answers it.
pub(super) async fn admit(scope: &Scope, own: Option<Calls>, call: Request) -> Result<Request, Status> {
    let path = call.uri().path().to_owned();
    let rpc = path.strip_prefix("/swarm.v1.").unwrap_or_default();
    let only_reads = RIGHTS.iter().any(|(known, right, _)| *known == path && *right == Right::View);
    if !scope.rights.is_kept_from_hosts() || only_reads || UNCHECKED.contains(&rpc) {
        return Ok(call);
    }
    let (parts, body) = call.into_parts();
    let (first, rest) = split_first(body).await?;
    let guard = Guard::new(&scope.rights, scope.view(), own).await?;
    let first = guard.limit(rpc, first).await?;
    Ok(Request::from_parts(parts, prepend(first, rest)))
}

/// What is protected from one call.
struct Guard<'a> {
    rights: &'a Rights,
    view: View,
    protected: Protected,
    /// The API of the node that answers, if it is this one.
    own: Option<Calls>,
    /// Its standalone containers. Those of other nodes are unknown, and so out of reach.
    containers: Vec<Container>,
}

impl<'a> Guard<'a> {
    async fn new(rights: &'a Rights, view: View, own: Option<Calls>) -> Result<Guard<'a>, Status> {
        let (mut protected, containers) = (Protected::of(&view), container::list(own.clone()).await?);
        for Container { task, .. } in &containers {
            protected.add_container(&view, task.id, &task.service_annotations.name, &task.spec);
        }
        Ok(Guard { rights, view, protected, own, containers })
    }

    /// Returns the first message of a call as it is passed on.
    async fn limit(&self, rpc: &str, first: Bytes) -> Result<Bytes, Status> {
        let protected_images = Vec::from_iter(self.protected.images().cloned());
        let limited = match rpc {
            "Standalone/CreateContainer" => self.new_container(read(&first)?).await?.encode_to_vec(),
            "NodeApi/BuildImage" => self.build(read(&first)?)?.encode_to_vec(),
            "NodeApi/LoadOwnImages" => {
                v1::LoadOwnImagesRequest { protected_images, ..read(&first)? }.encode_to_vec()
            }
            "Control/LoadImage" => {
                let mut request: v1::LoadImageRequest = read(&first)?;
                if let Some(v1::load_image_request::Message::Header(header)) = &mut request.message {
                    header.protected_images = protected_images;
                }
                request.encode_to_vec()
            }
            _ => return self.check(rpc, &first).map(|()| first),
        };
        Ok(limited.into())
    }

    fn check(&self, rpc: &str, first: &Bytes) -> Result<(), Status> {
        let image = |name: &str| self.unchanged(Object::Image(name));
        let volume = |reference: &str| self.volume(reference);
        match rpc {
            "Control/PullImage" => {
                let request: v1::PullImageRequest = read(first)?;
                if request.only_look { Ok(()) } else { image(&request.image) }
            }
            "NodeApi/PullOwnImage" | "NodeApi/FollowPull" => {
                let request: v1::PullOwnImageRequest = read(first)?;
                // The node would make this pull for a task too.
                if request.for_task { Ok(()) } else { image(&request.image) }
            }
            "Control/RemoveImage" => image(&read::<v1::RemoveImageRequest>(first)?.image),
            "NodeApi/RemoveOwnImage" => image(&read::<v1::RemoveOwnImageRequest>(first)?.image),
            "NodeApi/TagImage" => image(&read::<v1::TagImageRequest>(first)?.name),
            "NodeApi/PushImage" => image(&read::<v1::PushImageRequest>(first)?.image),
            "Control/RunService" => {
                let found = resolve::service(&self.view, &read::<v1::RunServiceRequest>(first)?.reference)
                    .map(|one| one.id);
                found.map_or(Ok(()), |id| self.unchanged(Object::Service(id)))
            }
            "Control/RollBackStackData" => {
                self.stack_data(&read::<v1::RollBackStackDataRequest>(first)?.stack)
            }
            "Control/UseVolume" => volume(&read::<v1::UseVolumeRequest>(first)?.reference),
            "Control/MoveVolume" => volume(&read::<v1::MoveVolumeRequest>(first)?.reference),
            "Control/UpdateVolume" => volume(&read::<v1::UpdateVolumeRequest>(first)?.reference),
            "Control/RemoveVolumeSnapshot" => {
                volume(&read::<v1::RemoveVolumeSnapshotRequest>(first)?.reference)
            }
            "NodeApi/RemoveOwnVolume" => volume(&read::<v1::RemoveOwnVolumeRequest>(first)?.name),
            "NodeApi/DigestOwnVolume" => volume(&read::<v1::DigestOwnVolumeRequest>(first)?.name),
            "NodeApi/ReadOwnVolume" => volume(&read::<v1::ReadOwnVolumeRequest>(first)?.name),
            "NodeApi/WriteOwnVolume" => match read::<v1::WriteOwnVolumeRequest>(first)?.message {
                Some(v1::write_own_volume_request::Message::Start(start)) => {
                    self.new_volume(&start.name, start.options.is_empty())
                }
                _ => Err(Status::invalid_argument("the first message names no volume")),
            },
            "Standalone/CreateVolume" => {
                let spec = read::<v1::CreateVolumeRequest>(first)?.spec.unwrap_or_default();
                self.new_volume(&spec.annotations.unwrap_or_default().name, spec.options.is_empty())
            }
            "LocalNode/ConnectContainer" | "LocalNode/DisconnectContainer" => {
                Err(self.refusal("network namespaces of the host may not be connected"))
            }
            _ => self.check_container(rpc, first),
        }
    }

    fn refusal(&self, why: &str) -> Status {
        beyond(self.rights, why)
    }

    fn unchanged(&self, object: Object<'_>) -> Result<(), Status> {
        self.protected
            .refusal(object)
            .map_or(Ok(()), |what| Err(self.refusal(&format!("access is denied to {what}"))))
    }

    /// Checks the volume with this name, and the one that the managers would find for it.
    fn volume(&self, reference: &str) -> Result<(), Status> {
        let found =
            resolve::volume(&self.view, reference).map(|volume| volume.spec.annotations.name.as_str());
        found.into_iter().chain([reference]).try_for_each(|name| self.unchanged(Object::Volume(name)))
    }

    fn new_volume(&self, name: &str, is_plain: bool) -> Result<(), Status> {
        if is_plain {
            self.volume(name)
        } else {
            Err(self.refusal(&format!("volume {name} may not have options")))
        }
    }

    fn stack_data(&self, stack: &str) -> Result<(), Status> {
        let own = self
            .view
            .services()
            .filter(|one| one.spec.annotations.labels.get(STACK_LABEL).is_some_and(|of| of == stack));
        let mut mounts = own.flat_map(|service| &service.spec.task.container.mounts);
        mounts.try_for_each(|mount| self.unchanged(Object::Volume(&mount.source)))
    }

    fn build(&self, mut request: v1::BuildImageRequest) -> Result<v1::BuildImageRequest, Status> {
        let Some(v1::build_image_request::Message::Header(header)) = &mut request.message else {
            return Err(Status::invalid_argument("the first message must contain the build request"));
        };
        let isolation = header.step_settings.as_ref().and_then(|settings| settings.isolation.as_ref());
        let has_parent = isolation.is_some_and(|isolation| !isolation.cgroup_parent.is_empty());
        if header.network == "host" || header.allows_host_network || header.host_userns || has_parent {
            return Err(self.refusal("a build may not use a host namespace or a cgroup parent"));
        }
        header.tags.iter().try_for_each(|tag| self.unchanged(Object::Image(tag)))?;
        header.network.parse().map_or(Ok(()), |id| self.unchanged(Object::Network(id)))?;
        header.confined = true;
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::user_rights::request::no_rule;

    #[tokio::test]
    async fn every_call_that_changes_something_has_a_rule_or_needs_none() {
        let rights = "operator,no-host".parse().unwrap();
        let guard = Guard::new(&rights, View::default(), None).await.unwrap();
        for (path, ..) in RIGHTS.iter().filter(|(_, right, _)| [Right::Operate, Right::Exec].contains(right))
        {
            let rpc = path.strip_prefix("/swarm.v1.").unwrap();
            let refusal = guard.limit(rpc, Bytes::new()).await.err();
            let has_rule = refusal.is_none_or(|status| status.message() != no_rule(rpc).message());
            assert_ne!(has_rule, UNCHECKED.contains(&rpc), "{rpc}");
        }
    }
}
