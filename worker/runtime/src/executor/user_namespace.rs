//! Chooses the user namespace of a container, before its network namespace is created in it.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use swarm_types::container::user_namespace::{Userns, refusal};
use swarm_types::container::{ContainerNetwork, MountKind};
use swarm_types::id::TaskId;
use swarm_types::standalone::isolation::Ipc;
use swarm_types::task::{Task, TaskSpec};
use swarm_worker_core::container::ContainerPlan;
use swarm_worker_core::image_config;
use swarm_worker_executor::ExecError;
use swarm_worker_image::Image;
use swarm_worker_shim::config::{ContainerConfig, IdMap, UserNamespace};
use swarm_worker_shim::record::Process;
use swarm_worker_shim::user_namespace::{create, of_process};

use super::volumes::VolumeMounts;
use super::{RuntimeExecutor, blocking};
use crate::user_namespace::{
    Groups, extra_ids, hidden_core_sysctl, ids_in_variables, in_bind, mounts_accounts, network_in, obstacle,
};

/// Time limit for the search for owners in bind mounts, whose disk may be slow.
const SEARCH: Duration = Duration::from_secs(2);

/// User namespace of a container, with the fields of its [`ContainerConfig`] that depend on it.
#[derive(Default)]
pub(super) struct Choice {
    namespace: UserNamespace,
    extra_ids: Vec<u32>,
    has_unknown_ids: bool,
}

impl Choice {
    pub(super) fn apply(self, config: &mut ContainerConfig) {
        (config.user_namespace, config.extra_ids) = (self.namespace, self.extra_ids);
        config.has_unknown_ids = self.has_unknown_ids;
    }
}

impl RuntimeExecutor {
    /// Returns the user namespace of a container that is about to be attached to its networks, and holds its range until the
    /// container is removed.
    pub(super) async fn choose_user_namespace(
        &self,
        task: &Task,
        image: &Image,
        (plan, process): (&ContainerPlan, &image_config::Process),
        volumes: &VolumeMounts,
    ) -> Result<Choice, ExecError> {
        let userns = task.spec.container.privileges.userns;
        if !userns.is_own() {
            return Ok(Choice::default());
        }
        let ruled_out = |why: String| match userns {
            Userns::Required => Err(ExecError::Fatal(refusal(&why))),
            Userns::Unset | Userns::Host | Userns::Private => {
                Ok(Choice { namespace: UserNamespace::RuledOut(why), ..Choice::default() })
            }
        };
        // Other steps report a container that does not run.
        let others: Vec<_> = joined(&task.spec).filter_map(|other| self.running_config(other)).collect();
        let namespaces: Vec<_> = others.iter().map(|(_, config)| config.user_namespace.clone()).collect();
        let found = obstacle(&plan.spec, &namespaces);
        if let Some(why) = found.or_else(|| hidden_core_sysctl(&task.spec.container)) {
            return ruled_out(why);
        }
        let shared = others.into_iter().next().and_then(|(first, config)| Some((first, config.id_map()?)));
        let (id, (in_binds, is_complete)) = (task.id.as_str(), owners_in_binds(plan).await);
        // A container that has had a user namespace keeps it, with the ids that fit.
        let may_fall_back = userns != Userns::Required && self.ranges.get(id).is_none();
        if may_fall_back && is_complete && in_binds.len() > IdMap::SPARE.len() {
            return ruled_out(format!(
                "its bind mounts have more than {} owners above 65535",
                IdMap::SPARE.len()
            ));
        }
        let (needed, in_layers) = self.needed_ids(task, image, process, volumes, in_binds).await?;
        let groups = groups_of(task, plan).await;
        let failed =
            |e: std::io::Error| ExecError::Temporary(format!("record the container's ID range: {e}"));
        let (ids, new) = match shared {
            Some((first, ids)) => {
                self.ranges.share(id, ids.range).map_err(failed)?;
                (ids, network_in(move || of_process(first)))
            }
            None => match self.ranges.take(id, &groups).map_err(failed)? {
                Some(range) => {
                    let all = needed.iter().copied().chain(in_layers);
                    let extra = match is_complete {
                        true => self.ranges.place(id, range, IdMap::extra_ids(all)).map_err(failed)?,
                        false => IdMap::wide_ids(all),
                    };
                    let ids = IdMap { range, extra };
                    (ids.clone(), network_in(move || create(&ids)))
                }
                None => return ruled_out("all ID ranges on this node are in use".into()),
            },
        };
        self.networks.service.create_namespace_with(task.id, Some(new));
        // Only the map of another container can lack ids that would have fitted.
        let is_missing = |id: &u32| ids.to_host(*id).is_none();
        let has_unknown_ids =
            mounts_accounts(&task.spec.container) || IdMap::extra_ids(needed).iter().any(is_missing);
        Ok(Choice { namespace: UserNamespace::Range(ids.range), extra_ids: ids.extra, has_unknown_ids })
    }

    /// Returns the ids that the container's programs need, and the owners of the image's files, which get the places that are left.
    async fn needed_ids(
        &self,
        task: &Task,
        image: &Image,
        process: &image_config::Process,
        volumes: &VolumeMounts,
        in_binds: BTreeSet<u32>,
    ) -> Result<(Vec<u32>, Vec<u32>), ExecError> {
        let (layers, user, groups) =
            (image.layers.clone(), process.user.clone(), task.spec.container.groups.clone());
        let (volumes, cache) = (Vec::from_iter(volumes.values().cloned()), self.layer_owners.clone());
        let others = ids_in_variables(&process.env).chain(in_binds).collect();
        blocking(move || {
            let in_layers = layers.iter().flat_map(|layer| cache.of(layer)).collect();
            Ok((extra_ids(&layers, &user, &groups, &volumes, others), in_layers))
        })
        .await
    }

    /// Returns the first process and the settings of a running container.
    fn running_config(&self, container: TaskId) -> Option<(Process, ContainerConfig)> {
        let id = container.as_str();
        let containers = self.containers.with(id);
        Some((containers.started(id)?.init, containers.config(id)?))
    }

    /// Returns the reason why a container has no user namespace instead of an own one; otherwise an empty text.
    pub(super) fn without_userns(&self, id: &str) -> String {
        match self.containers.with(id).config(id).map(|config| config.user_namespace) {
            Some(UserNamespace::RuledOut(why)) => why,
            Some(UserNamespace::Host | UserNamespace::Range(_)) | None => String::new(),
        }
    }
}

/// Returns the owners in a container's bind mounts that have to be mapped one by one, and true if there are no others.
async fn owners_in_binds(plan: &ContainerPlan) -> (BTreeSet<u32>, bool) {
    let binds = plan.mounts.iter().filter(|mount| matches!(mount.kind, MountKind::Bind { .. }));
    let sources: Vec<PathBuf> = binds.map(|mount| PathBuf::from(&mount.source)).collect();
    if sources.is_empty() {
        return (BTreeSet::new(), true);
    }
    let search = blocking(move || {
        let (mut ids, mut is_complete) = (BTreeSet::new(), true);
        for source in &sources {
            is_complete &= in_bind(source, &mut ids);
        }
        Ok((ids, is_complete))
    });
    tokio::time::timeout(SEARCH, search).await.ok().and_then(Result::ok).unwrap_or_default()
}

/// Returns the groups of a container. Bind sources on a disk that does not respond in time count as they are written.
async fn groups_of(task: &Task, plan: &ContainerPlan) -> Groups {
    if !plan.mounts.iter().any(|mount| matches!(mount.kind, MountKind::Bind { .. })) {
        return Groups::of(task, &plan.mounts);
    }
    let mounts = plan.mounts.clone();
    let resolved = tokio::time::timeout(SEARCH, blocking(move || Ok(Groups::resolve(mounts)))).await;
    let resolved = resolved.ok().and_then(Result::ok);
    Groups::of(task, resolved.as_ref().unwrap_or(&plan.mounts))
}

/// Returns the containers whose network, PID or IPC namespace a container joins.
fn joined(spec: &TaskSpec) -> std::vec::IntoIter<TaskId> {
    let isolation = &spec.standalone.isolation;
    let mut others = Vec::from_iter(isolation.pid_of);
    if let Ipc::Container(other) = isolation.ipc {
        others.push(other);
    }
    if let ContainerNetwork::Container(other) = spec.container.network {
        others.push(other);
    }
    others.into_iter()
}
