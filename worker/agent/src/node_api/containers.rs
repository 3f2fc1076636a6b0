//! Calls about the containers of tasks.

use swarm_proto::v1;
use tonic::Status;

use super::task;
use crate::task_containers::TaskContainers;

pub(super) async fn list(
    all: &TaskContainers,
    request: &v1::ListTaskContainersRequest,
) -> Result<v1::ListTaskContainersResponse, Status> {
    let tasks = request.task_ids.iter().map(|id| task(id)).collect::<Result<_, _>>()?;
    let containers = if request.only_networks { Vec::new() } else { all.list(&tasks).await };
    Ok(v1::ListTaskContainersResponse {
        containers: containers.iter().map(Into::into).collect(),
        networks: all.networks().iter().map(Into::into).collect(),
    })
}
