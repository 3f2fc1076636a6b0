//! Removes the objects of other stacks from responses.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body as _, Frame};
use prost::Message;
use swarm_manager_core::control::stack_limit::{self, Kind};
use swarm_proto::v1;
use swarm_types::data::DataKind;
use swarm_types::meta::Labels;
use swarm_types::rights::Rights;
use tonic::Status;
use tonic::body::Body;

use super::Scope;
use crate::call::gate::Response;

/// Length of the gRPC prefix: a byte for compression, and the message's length in four bytes.
const PREFIX: usize = 5;

/// Returns the part of a message that the user may see; `None`: nothing of it.
pub(super) type Filter = fn(&Scope, Bytes) -> Option<Vec<u8>>;

/// Returns the filter for the messages of a call, such as `Control/ListServices`.
pub(super) fn filter(rpc: &str) -> Option<Filter> {
    let filter: Filter = match rpc {
        "Control/GetCluster" => |s, m| {
            edit(m, |r: &mut v1::GetClusterResponse| r.cluster.iter_mut().for_each(|one| s.trim_cluster(one)))
        },
        "Control/ListNodes" => {
            |_, m| edit(m, |r: &mut v1::ListNodesResponse| r.nodes.iter_mut().for_each(trim_entry))
        }
        "Control/GetNode" => {
            |_, m| edit(m, |r: &mut v1::GetNodeResponse| r.entry.iter_mut().for_each(trim_entry))
        }
        "Control/ListServices" => |s, m| {
            edit(m, |r: &mut v1::ListServicesResponse| {
                r.services.retain(|entry| entry.service.as_ref().is_some_and(|one| s.has_service(one)))
            })
        },
        "Control/ListStacks" => |s, m| {
            edit(m, |r: &mut v1::ListStacksResponse| {
                r.stacks.retain(|one| s.rights.stacks().contains(&one.name))
            })
        },
        "Control/ListTasks" => {
            |s, m| edit(m, |r: &mut v1::ListTasksResponse| r.tasks.retain(|one| s.has_task(one)))
        }
        "Control/ListNetworks" => {
            |s, m| edit(m, |r: &mut v1::ListNetworksResponse| r.networks.retain(|one| s.has_network(one)))
        }
        "Control/GetNetwork" => |s, m| edit(m, |r: &mut v1::GetNetworkResponse| s.trim_network(r)),
        "Control/ListData" => |s, m| {
            edit(m, |r: &mut v1::ListDataResponse| {
                r.data.retain(|entry| entry.object.as_ref().is_some_and(|one| s.has_data(one)))
            })
        },
        "Control/ListVolumes" => |s, m| {
            edit(m, |r: &mut v1::ListVolumesResponse| {
                r.volumes.retain(|entry| entry.volume.as_ref().is_some_and(|one| s.has_volume(one)))
            })
        },
        "Control/ListDomains" => |s, m| edit(m, |r: &mut v1::ListDomainsResponse| s.trim_domains(r)),
        "Control/ListVerdicts" => |s, m| {
            edit(m, |r: &mut v1::ListVerdictsResponse| {
                r.verdicts.retain(|one| s.sees(Kind::Service, &one.service_id))
            })
        },
        "Control/PreviewNodeLoss" => {
            |s, m| edit(m, |r: &mut v1::PreviewNodeLossResponse| r.effects.retain(|one| s.has_effect(one)))
        }
        "Control/Watch" => watched,
        "Control/Events" => event,
        _ => return of_node(rpc),
    };
    Some(filter)
}

/// Containers, networks and images of a node belong to no stack.
fn of_node(rpc: &str) -> Option<Filter> {
    let filter: Filter = match rpc {
        "NodeApi/GetUsage" => |s, m| {
            edit(m, |r: &mut v1::GetUsageResponse| r.tasks.retain(|one| s.sees(Kind::Task, &one.task_id)))
        },
        "NodeApi/GetUsageHistory" => {
            |s, m| edit(m, |r: &mut v1::GetUsageHistoryResponse| r.series.retain(|one| s.has_series(one)))
        }
        "NodeApi/ListOwnVolumes" => |s, m| {
            edit(m, |r: &mut v1::ListOwnVolumesResponse| {
                r.volumes.retain(|one| s.owns_volume(&one.name, &one.labels))
            })
        },
        "Standalone/ListContainers" => |s, m| {
            edit(m, |r: &mut v1::ListContainersResponse| {
                r.containers.clear();
                r.tasks.retain(|one| s.has_task(one));
            })
        },
        "NodeApi/ListTaskContainers" => |s, m| {
            edit(m, |r: &mut v1::ListTaskContainersResponse| {
                r.containers.retain(|one| s.has_task(one));
                r.networks.retain(|one| s.has_network(one));
            })
        },
        "Standalone/ListNetworks" => |_, _| Some(Vec::new()),
        // The empty event separates past events from new ones.
        "Standalone/WatchContainers" => |s, m| {
            let one = v1::ContainerEvent::decode(m).ok()?;
            let task = one.container.as_ref().and_then(|container| container.task.as_ref());
            let is_own =
                task.is_some_and(|task| task.service_id != swarm_types::task::STANDALONE && s.has_task(task));
            (one.action.is_empty() || is_own).then(|| one.encode_to_vec())
        },
        _ => return None,
    };
    Some(filter)
}

pub(super) fn edit<M: Message + Default>(bytes: Bytes, change: impl FnOnce(&mut M)) -> Option<Vec<u8>> {
    let mut message = M::decode(bytes).ok()?;
    change(&mut message);
    Some(message.encode_to_vec())
}

fn watched(scope: &Scope, bytes: Bytes) -> Option<Vec<u8>> {
    use v1::object::Object;
    use v1::watch_message::Message as Part;
    let mut message = v1::WatchMessage::decode(bytes.clone()).ok()?;
    let object = match message.message.as_mut()? {
        Part::Current(object) => object,
        Part::Event(event) => event.object.as_mut()?,
        Part::Synced(_) | Part::Rollout(_) => return Some(bytes.to_vec()),
    };
    let is_visible = match object.object.as_mut()? {
        Object::Cluster(one) => {
            scope.trim_cluster(one);
            true
        }
        Object::Node(one) => {
            trim_node(one);
            true
        }
        Object::Service(one) => scope.has_service(one),
        Object::Task(one) => scope.has_task(one),
        Object::Network(one) => scope.has_network(one),
        Object::Data(one) => scope.has_data(one),
        Object::Volume(one) => scope.has_volume(one),
        Object::Stack(_) => false,
    };
    is_visible.then(|| message.encode_to_vec())
}

fn event(scope: &Scope, bytes: Bytes) -> Option<Vec<u8>> {
    let message = v1::EventsResponse::decode(bytes).ok()?;
    let is_visible = match message.message.as_ref()? {
        v1::events_response::Message::Event(one) => scope.has_event(one),
        v1::events_response::Message::Gap(_) => true,
    };
    is_visible.then(|| message.encode_to_vec())
}

fn trim_entry(entry: &mut v1::NodeEntry) {
    entry.network_problems.clear();
    entry.node.iter_mut().for_each(trim_node);
}

/// Removes the names of containers and volumes.
fn trim_node(node: &mut v1::Node) {
    node.standalone.clear();
    node.removed_volumes.clear();
    node.outdated_tags.clear();
    node.directories.clear();
    node.description.iter_mut().for_each(|description| description.disk_pressure.clear());
    if let Some(network) = node.description.as_mut().and_then(|description| description.network.as_mut()) {
        network.standalone.clear();
    }
}

impl Scope {
    fn sees(&self, kind: Kind, reference: &str) -> bool {
        stack_limit::is_visible(&self.view(), &self.rights, kind, reference).unwrap_or(false)
    }

    fn has(&self, annotations: Option<&v1::Annotations>) -> bool {
        annotations.is_some_and(|annotations| self.rights.owns(&annotations.labels))
    }

    fn has_service(&self, service: &v1::Service) -> bool {
        self.has(service.spec.as_ref().and_then(|spec| spec.annotations.as_ref()))
    }

    fn has_task(&self, task: &v1::Task) -> bool {
        self.has(task.service_annotations.as_ref())
    }

    fn has_network(&self, network: &v1::Network) -> bool {
        network.spec.as_ref().is_some_and(|spec| spec.ingress || self.has(spec.annotations.as_ref()))
    }

    fn has_data(&self, data: &v1::DataObject) -> bool {
        self.has(data.spec.as_ref().and_then(|spec| spec.annotations.as_ref()))
    }

    fn has_volume(&self, volume: &v1::Volume) -> bool {
        let annotations = volume.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
        annotations.is_some_and(|annotations| self.owns_volume(&annotations.name, &annotations.labels))
    }

    fn owns_volume(&self, name: &str, labels: &Labels) -> bool {
        stack_limit::name_rule::owns_volume(&self.view(), &self.rights, name, labels)
    }

    fn has_effect(&self, effect: &v1::LossEffect) -> bool {
        match effect.kind() {
            v1::loss_effect::Kind::Managers | v1::loss_effect::Kind::Address => true,
            v1::loss_effect::Kind::Service => self.sees(Kind::Service, &effect.name),
            v1::loss_effect::Kind::Volume => self.sees(Kind::Volume, &effect.name),
        }
    }

    /// The series without a task is that of the node.
    fn has_series(&self, series: &v1::UsageSeries) -> bool {
        series.task_id.is_empty() || self.sees(Kind::Service, &series.service)
    }

    fn has_event(&self, event: &v1::ClusterEvent) -> bool {
        let (secret, config) = (Kind::Data(DataKind::Secret), Kind::Data(DataKind::Config));
        let kinds = [Kind::Service, Kind::Task, Kind::Network, Kind::Volume, secret, config];
        let Some(kind) = kinds.into_iter().find(|kind| kind.as_str() == event.r#type) else {
            return event.r#type == "node";
        };
        let name = event.attributes.get("name").map(String::as_str).unwrap_or_default();
        let reference = if kind == Kind::Volume { name } else { event.id.as_str() };
        stack_limit::is_visible(&self.view(), &self.rights, kind, reference).unwrap_or_else(|_| {
            // Only the name of a removed object is left. `shop_eu_web` may be of the stack `shop_eu`, so it is not of `shop`.
            name.rsplit_once('_').is_some_and(|(stack, _)| self.rights.stacks().contains(stack))
        })
    }

    fn trim_network(&self, response: &mut v1::GetNetworkResponse) {
        response.services.retain(|one| self.has_service(one));
        response.tasks.retain(|one| self.has_task(one));
        response.nodes.iter_mut().for_each(trim_node);
    }

    fn trim_domains(&self, response: &mut v1::ListDomainsResponse) {
        response.domains.retain(|one| self.sees(Kind::Service, &one.service));
        response.kept.clear();
    }

    /// Keeps the certificates of users of the same stacks.
    fn trim_cluster(&self, cluster: &mut v1::Cluster) {
        let is_near =
            |theirs: Rights| !theirs.stacks().is_empty() && theirs.stacks().is_subset(self.rights.stacks());
        cluster.admin_certificates.retain(|_, one| one.rights.parse::<Rights>().is_ok_and(is_near));
        cluster.revoked_admins.clear();
        cluster.suspension = None;
        cluster.host_operators.clear();
    }
}

/// Returns the response with each of its messages filtered.
pub(super) fn filtered(
    response: Response,
    filter: impl Fn(Bytes) -> Option<Vec<u8>> + Send + Sync + 'static,
) -> Response {
    let (parts, mut body) = response.into_parts();
    if body.is_end_stream() {
        return http::Response::from_parts(parts, body);
    }
    let frames = async_stream::stream! {
        let mut buffer = BytesMut::new();
        while let Some(frame) = body.frame().await {
            match frame.map(Frame::into_data) {
                Ok(Ok(data)) => {
                    buffer.extend_from_slice(&data);
                    let kept = take_messages(&mut buffer, &filter);
                    if !kept.is_empty() {
                        yield Ok::<_, Status>(Frame::data(kept));
                    }
                }
                Ok(Err(trailers)) => yield Ok(trailers),
                Err(e) => {
                    yield Err(e);
                    return;
                }
            }
        }
    };
    http::Response::from_parts(parts, Body::new(StreamBody::new(frames)))
}

/// Removes the complete messages from `buffer`, and returns those that pass the filter.
fn take_messages(buffer: &mut BytesMut, filter: &impl Fn(Bytes) -> Option<Vec<u8>>) -> Bytes {
    let mut kept = BytesMut::new();
    while buffer.len() >= PREFIX {
        let length = usize::try_from((&buffer[1..PREFIX]).get_u32()).unwrap_or(usize::MAX);
        if buffer.len() - PREFIX < length {
            break;
        }
        let message = buffer.split_to(PREFIX + length).freeze().slice(PREFIX..);
        if let Some(message) = filter(message)
            && let Ok(length) = u32::try_from(message.len())
        {
            kept.put_u8(0);
            kept.put_u32(length);
            kept.extend_from_slice(&message);
        }
    }
    kept.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn removal(name: &str) -> Vec<u8> {
        let attributes = [("name".to_owned(), name.to_owned())].into();
        let event = v1::ClusterEvent {
            r#type: "service".into(),
            id: "gone".into(),
            attributes,
            ..Default::default()
        };
        let message = v1::EventsResponse { message: Some(v1::events_response::Message::Event(event)) };
        let message = message.encode_to_vec();
        [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), &message].concat()
    }

    #[test]
    fn messages_are_filtered_however_they_are_split() {
        let scope = Scope { rights: "viewer,stack=shop".parse().unwrap(), members: None };
        let wire = ["blog_web", "shop_web", "shop_eu_web", "shop_db"].map(removal).concat();
        for size in 1..=wire.len() {
            let (mut buffer, mut kept) = (BytesMut::new(), Vec::new());
            for piece in wire.chunks(size) {
                buffer.extend_from_slice(piece);
                kept.extend_from_slice(&take_messages(&mut buffer, &|message| event(&scope, message)));
            }
            assert_eq!(kept, ["shop_web", "shop_db"].map(removal).concat(), "pieces of {size}");
        }
    }
}
