//! The containers that Docker's API shows to a client in a service's container.

use crate::meta::Labels;

/// Container label. With the value [`NODE`], a manager shows that container only its own containers, as a worker does.
pub const LABEL: &str = "swarmd.docker-api.scope";
/// Value of [`LABEL`] for the node's own containers.
pub const NODE: &str = "node";
/// Value of [`LABEL`] for the default: the containers of all nodes.
pub const CLUSTER: &str = "cluster";

/// True if the labels of a container select this scope.
pub fn is(labels: &Labels, scope: &str) -> bool {
    labels.get(LABEL).is_some_and(|value| value.trim().eq_ignore_ascii_case(scope))
}
