//! Chooses the user namespace of a container, before its network namespace is created in it.

use swarm_types::container::ContainerNetwork;
use swarm_types::id::TaskId;
use swarm_types::isolation::Ipc;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::user_namespace::{Userns, refusal};
use swarm_worker_agent::executor::ExecError;
use swarm_worker_shim::config::{ContainerConfig, IdMap, UserNamespace};
use swarm_worker_shim::record::Process;
use swarm_worker_shim::user_namespace::{create, of_process};

use super::volumes::VolumeMounts;
use super::{RuntimeExecutor, blocking};
use crate::image::Image;
use crate::user_namespace::{Linux, extra_ids, hidden_core_sysctl, mounts_accounts, network_in, obstacle};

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
        user: &str,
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
        let found = obstacle(&task.spec, &namespaces, Linux::running());
        if let Some(why) = found.or_else(|| hidden_core_sysctl(&task.spec.container)) {
            return ruled_out(why);
        }
        let shared = others.into_iter().next().and_then(|(first, config)| Some((first, config.id_map()?)));
        let (layers, user, groups) =
            (image.layers.clone(), user.to_owned(), task.spec.container.groups.clone());
        let volumes: Vec<_> = volumes.values().cloned().collect();
        let needed = blocking(move || Ok(extra_ids(&layers, &user, &groups, &volumes))).await?;
        let id = task.id.as_str();
        let failed =
            |e: std::io::Error| ExecError::Temporary(format!("record the container's range of ids: {e}"));
        let (ids, new) = match shared {
            Some((first, ids)) => {
                self.ranges.share(id, ids.range).map_err(failed)?;
                (ids, network_in(move || of_process(first)))
            }
            None => match self.ranges.take(id).map_err(failed)? {
                Some(range) => {
                    let ids = IdMap { range, extra: needed.clone() };
                    (ids.clone(), network_in(move || create(&ids)))
                }
                None => return ruled_out("all ranges of ids of the node are in use".into()),
            },
        };
        self.networks.service.create_namespace_with(task.id, Some(new));
        let has_unknown_ids =
            mounts_accounts(&task.spec.container) || needed.iter().any(|id| ids.to_host(*id).is_none());
        Ok(Choice { namespace: UserNamespace::Range(ids.range), extra_ids: ids.extra, has_unknown_ids })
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
