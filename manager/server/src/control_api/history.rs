//! Lists the versions of a service.

use swarm_manager_core::service::versions;
use swarm_manager_core::store::View;
use swarm_proto::v1;
use tonic::Status;

pub(super) fn get(
    view: &View,
    request: &v1::GetServiceHistoryRequest,
) -> Result<v1::GetServiceHistoryResponse, Status> {
    let service = super::service::resolve(view, &request.reference)?;
    let versions = versions::list(view, service);
    let entries = versions.iter().map(|version| v1::ServiceVersionEntry {
        version: Some(version.as_ref().into()),
        missing: versions::missing(view, &version.spec),
    });
    Ok(v1::GetServiceHistoryResponse { service_id: service.id.to_string(), versions: entries.collect() })
}
