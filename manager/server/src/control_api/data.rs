//! Commands for secrets and configs.

use std::sync::Arc;

use swarm_manager_core::control;
use swarm_manager_core::control::data::Users;
use swarm_manager_core::store::View;
use swarm_proto::convert::data_kind;
use swarm_proto::v1;
use swarm_types::data::{Content, DataKind, DataObject, DataSpec};
use tonic::Status;

use crate::call::status::{denied, malformed};
use crate::domain::certificate::check_content;
use crate::shared::Shared;

fn resolve<'a>(view: &'a View, kind: DataKind, reference: &'a str) -> Result<&'a Arc<DataObject>, Status> {
    control::resolve::data(view, kind, reference).map_err(|e| denied(&e))
}

fn entry(users: &Users<'_>, data: &DataObject) -> v1::DataEntry {
    v1::DataEntry { object: Some(v1::DataObject::public(data)), services: users.of(&[data.id]) }
}

pub(super) async fn create(
    shared: &Shared,
    request: v1::CreateDataRequest,
) -> Result<v1::CreateDataResponse, Status> {
    let kind = data_kind(request.kind).map_err(malformed)?;
    let spec = request.spec.ok_or_else(|| Status::invalid_argument("spec: missing"))?;
    let spec: DataSpec = spec.try_into().map_err(malformed)?;
    let id = shared.write(|draft, context| control::data::create(draft, kind, spec.clone(), context)).await?;
    tracing::info!(data.id = %id, data.kind = kind.as_str(), data.name = spec.annotations.name, "secret or config created");
    Ok(v1::CreateDataResponse { id: id.to_string() })
}

pub(super) fn list(view: &View, request: &v1::ListDataRequest) -> Result<v1::ListDataResponse, Status> {
    let kind = data_kind(request.kind).map_err(malformed)?;
    let users = Users::read(view);
    let shown = view.data().filter(|data| data.kind == kind && (request.all || !data.is_superseded));
    Ok(v1::ListDataResponse { data: shown.map(|data| entry(&users, data)).collect() })
}

pub(super) fn get(view: &View, request: &v1::GetDataRequest) -> Result<v1::GetDataResponse, Status> {
    let data = resolve(view, data_kind(request.kind).map_err(malformed)?, &request.reference)?;
    let users = Users::read(view);
    let versions = control::data::versions(view, data).map(|version| entry(&users, version)).collect();
    Ok(v1::GetDataResponse { entry: Some(entry(&users, data)), versions })
}

pub(super) async fn update(
    shared: &Shared,
    request: v1::UpdateDataRequest,
) -> Result<v1::UpdateDataResponse, Status> {
    let kind = data_kind(request.kind).map_err(malformed)?;
    shared.barrier().await?;
    let content = request.content.as_ref().map(|content| Content::from(content.to_vec()));
    if let Some(content) = &content {
        let (view, now) = (shared.state.view(), shared.now());
        let name = &resolve(&view, kind, &request.reference)?.spec.annotations.name;
        check_content(&view, kind, name, content, now)?;
    }
    let updated = shared
        .write(|draft, context| {
            let data = control::resolve::data(draft, kind, &request.reference)?.clone();
            let mut labels = data.spec.annotations.labels.clone();
            labels.retain(|key, _| !request.remove_labels.contains(key));
            labels.extend(request.put_labels.clone());
            control::data::update(draft, &data.id, content.clone(), labels, context)
        })
        .await?;
    tracing::info!(data.id = %updated.id, data.kind = kind.as_str(), revision = updated.revision, "secret or config updated");
    let (id, revision, services) = (updated.id.to_string(), updated.revision, updated.services);
    Ok(v1::UpdateDataResponse { id, revision, services })
}

pub(super) async fn remove(
    shared: &Shared,
    request: v1::RemoveDataRequest,
) -> Result<v1::RemoveDataResponse, Status> {
    let kind = data_kind(request.kind).map_err(malformed)?;
    shared.barrier().await?;
    let id = resolve(&shared.state.view(), kind, &request.reference)?.id;
    shared.write(|draft, _| control::data::remove(draft, &id)).await?;
    tracing::info!(data.id = %id, data.kind = kind.as_str(), "secret or config removed");
    Ok(v1::RemoveDataResponse { id: id.to_string() })
}
