//! Chooses the user namespace of a container, before its network namespace is created in it.

use swarm_types::container::ContainerNetwork;
use swarm_types::id::TaskId;
use swarm_types::isolation::Ipc;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::user_namespace::{Userns, refusal};
use swarm_worker_agent::executor::ExecError;
use swarm_worker_shim::config::UserNamespace;
use swarm_worker_shim::record::Process;
use swarm_worker_shim::user_namespace::{create, of_process};

use super::RuntimeExecutor;
use crate::user_namespace::{Linux, network_in, obstacle};

impl RuntimeExecutor {
    /// Returns the user namespace of a container that is about to be attached to its networks, and holds its range until the
    /// container is removed.
    pub(super) fn choose_user_namespace(&self, task: &Task) -> Result<UserNamespace, ExecError> {
        let userns = task.spec.container.privileges.userns;
        if !userns.is_own() {
            return Ok(UserNamespace::Host);
        }
        let ruled_out = |why: String| match userns {
            Userns::Required => Err(ExecError::Fatal(refusal(&why))),
            Userns::Unset | Userns::Host | Userns::Private => Ok(UserNamespace::RuledOut(why)),
        };
        // Other steps report a container that does not run.
        let others: Vec<_> =
            joined(&task.spec).filter_map(|other| self.running_user_namespace(other)).collect();
        let namespaces: Vec<UserNamespace> = others.iter().map(|(_, namespace)| namespace.clone()).collect();
        if let Some(why) = obstacle(&task.spec, &namespaces, Linux::running()) {
            return ruled_out(why);
        }
        let id = task.id.as_str();
        let failed =
            |e: std::io::Error| ExecError::Temporary(format!("record the container's range of ids: {e}"));
        let shared = others.first().and_then(|(first, namespace)| Some((*first, namespace.range()?)));
        let (range, new) = match shared {
            Some((first, range)) => {
                self.ranges.share(id, range).map_err(failed)?;
                (range, network_in(move || of_process(first)))
            }
            None => match self.ranges.take(id).map_err(failed)? {
                Some(range) => (range, network_in(move || create(range))),
                None => return ruled_out("all ranges of ids of the node are in use".into()),
            },
        };
        self.networks.service.create_namespace_with(task.id, Some(new));
        Ok(UserNamespace::Range(range))
    }

    /// Returns the first process and the user namespace of a running container.
    fn running_user_namespace(&self, container: TaskId) -> Option<(Process, UserNamespace)> {
        let id = container.as_str();
        let containers = self.containers.with(id);
        Some((containers.started(id)?.init, containers.config(id)?.user_namespace))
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
