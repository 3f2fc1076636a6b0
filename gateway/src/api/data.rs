//! Endpoints for secrets and configs.

use std::collections::BTreeMap;

use http::StatusCode;
use serde_json::json;
use swarm_gateway_model::filter::data::fits;
use swarm_gateway_model::{data as shown, request};
use swarm_proto::v1;
use swarm_types::data::{DataKind, DataObject};

use super::sent;
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

fn wire(kind: DataKind) -> i32 {
    v1::DataKind::from(kind).into()
}

async fn get(daemon: &Daemon, kind: DataKind, id: &str) -> Outcome<DataObject> {
    let request = v1::GetDataRequest { kind: wire(kind), reference: id.to_owned() };
    let entry = sent(daemon.control().get_data(request).await?.into_inner().entry)?;
    Ok(DataObject::try_from(sent(entry.object)?)?)
}

pub(crate) async fn list(daemon: &Daemon, call: &Call, kind: DataKind) -> Outcome<Reply> {
    let filters = call.filters()?;
    let request = v1::ListDataRequest { kind: wire(kind), all: false, knows_stacks: true };
    let entries = daemon.control().list_data(request).await?.into_inner().data;
    let mut out = Vec::new();
    for entry in entries {
        let object = DataObject::try_from(sent(entry.object)?)?;
        if fits(&filters, &object) {
            out.push(shown(&object));
        }
    }
    Ok(reply::json(&out.into()))
}

pub(crate) async fn create(daemon: &Daemon, call: &mut Call, kind: DataKind) -> Outcome<Reply> {
    let spec = request::data::read(call.json().await?)?;
    let request = v1::CreateDataRequest { kind: wire(kind), spec: Some((&spec).into()) };
    let created = daemon.control().create_data(request).await?.into_inner();
    Ok(reply::created(&json!({"ID": created.id})))
}

pub(crate) async fn inspect(daemon: &Daemon, kind: DataKind, id: &str) -> Outcome<Reply> {
    Ok(reply::json(&shown(&get(daemon, kind, id).await?)))
}

pub(crate) async fn remove(daemon: &Daemon, kind: DataKind, id: &str) -> Outcome<Reply> {
    let request = v1::RemoveDataRequest { kind: wire(kind), reference: id.to_owned() };
    daemon.control().remove_data(request).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// Changes the labels and, unlike Docker, the content. Services get new content as the next version of the same name.
pub(crate) async fn update(daemon: &Daemon, call: &mut Call, kind: DataKind, id: &str) -> Outcome<Reply> {
    let spec = request::data::read(call.json().await?)?;
    let stored = get(daemon, kind, id).await?;
    if stored.meta.version != call.object_version()? {
        return Err(Problem::new(StatusCode::CONFLICT, "update out of sequence"));
    }
    if spec.annotations.name != stored.spec.annotations.name {
        return Err(Problem::invalid(
            "only updates to labels and content are allowed: the name cannot be changed",
        ));
    }
    let wanted = spec.annotations.labels;
    let gone = stored.spec.annotations.labels.into_keys().filter(|key| !wanted.contains_key(key));
    let request = v1::UpdateDataRequest {
        kind: wire(kind),
        reference: stored.id.to_string(),
        // To change labels, clients send a config with its content, but a secret without.
        content: (!spec.content.0.is_empty()).then(|| spec.content.0.to_vec().into()),
        remove_labels: gone.collect(),
        put_labels: BTreeMap::into_iter(wanted).collect(),
    };
    daemon.control().update_data(request).await?;
    Ok(reply::empty(StatusCode::OK))
}
