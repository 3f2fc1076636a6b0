//! Contents of a backup: the objects in it, by kind.

use std::io::{self, Read};
use std::path::Path;

use prost::Message;
use swarm_backup::{About, Key, OpenError};
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::human;
use swarm_proto::snapshot;
use swarm_proto::v1::object::Object;
use swarm_proto::v1::{self, DataKind, SnapshotChunk};

use super::source::refused;

/// Kinds of objects, as users name several of them.
pub(super) const KINDS: [&str; 7] =
    ["services", "networks", "secrets", "configs", "volumes", "nodes", "tasks"];

/// A backup that was read to its end.
pub(crate) struct Contents {
    pub(super) objects: Vec<Object>,
}

impl Contents {
    /// Reads the whole file: each of its parts is verified.
    pub(super) fn read(path: &Path, file: &[u8], keys: &[Key]) -> Outcome<(About, Contents)> {
        let (about, mut content) = swarm_backup::open(file, keys).map_err(|e| refused(path, &e))?;
        let objects = objects(&mut content).map_err(|e| refused(path, &OpenError::from(e)))?;
        Ok((about, Contents { objects }))
    }

    /// Returns the names of the objects of a kind, sorted. Older versions of secrets and configs are not included.
    pub(super) fn names(&self, kind: &str) -> Vec<String> {
        let mut names: Vec<String> = self.objects.iter().filter_map(|object| named(object, kind)).collect();
        names.sort();
        names
    }

    /// Returns the numbers of objects as a text: `2 services, 1 secret and 3 nodes`.
    pub(super) fn summary(&self) -> String {
        let counts =
            KINDS.iter().filter(|kind| **kind != "tasks").filter_map(|kind| match self.names(kind).len() {
                0 => None,
                1 => Some(format!("1 {}", kind.trim_end_matches('s'))),
                number => Some(format!("{number} {kind}")),
            });
        human::list(&counts.collect::<Vec<_>>())
    }
}

fn objects(content: &mut dyn Read) -> io::Result<Vec<Object>> {
    let mut objects = Vec::new();
    while let Some(chunk) = snapshot::read_chunk(content)? {
        let chunk = SnapshotChunk::decode(&chunk[..]).map_err(io::Error::other)?;
        objects.extend(chunk.objects.into_iter().filter_map(|object| object.object));
    }
    for object in &mut objects {
        let Object::Service(service) = object else { continue };
        for annotations in service.spec.iter_mut().flat_map(|spec| &mut spec.annotations) {
            annotations.name = annotations.name.replace(swarm_backup::NEWER_SERVICE_SUFFIX, "");
        }
    }
    // The end is verified too.
    io::copy(content, &mut io::sink())?;
    Ok(objects)
}

/// Returns the name of an object if it is of this kind.
fn named(object: &Object, kind: &str) -> Option<String> {
    let name =
        |annotations: Option<&v1::Annotations>| annotations.map(|a| a.name.clone()).unwrap_or_default();
    match (object, kind) {
        (Object::Service(s), "services") => Some(name(s.spec.as_ref()?.annotations.as_ref())),
        (Object::Network(n), "networks") => Some(name(n.spec.as_ref()?.annotations.as_ref())),
        (Object::Volume(v), "volumes") => Some(name(v.spec.as_ref()?.annotations.as_ref())),
        (Object::Data(d), "secrets" | "configs") => {
            let is_secret = d.kind == i32::from(DataKind::Secret);
            let fits = is_secret == (kind == "secrets") && !d.superseded;
            fits.then(|| name(d.spec.as_ref().and_then(|spec| spec.annotations.as_ref())))
        }
        (Object::Node(n), "nodes") => {
            let own = name(n.spec.as_ref().and_then(|spec| spec.annotations.as_ref()));
            let host = n.description.as_ref().map(|d| d.hostname.clone()).unwrap_or_default();
            Some(if own.is_empty() { host } else { own })
        }
        (Object::Task(t), "tasks") => Some(t.id.clone()),
        _ => None,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use swarm_types::data::{DataKind as Kind, DataObject};
    use swarm_types::network::Network;
    use swarm_types::service::Service;
    use swarm_types::testing;

    use super::*;

    /// Returns a network, a secret in two versions, a config, and a service.
    pub(crate) fn contents(service: Service) -> Contents {
        let mut network = Network { id: "net-old".into(), ..Network::default() };
        network.spec.annotations.name = "front".into();
        let data = |name: &str, kind, is_superseded| {
            let mut data = DataObject { id: name.into(), kind, is_superseded, ..DataObject::default() };
            data.spec.annotations.name = name.into();
            Object::Data((&data).into())
        };
        let objects = vec![
            Object::Network((&network).into()),
            data("password", Kind::Secret, true),
            data("password", Kind::Secret, false),
            data("settings", Kind::Config, false),
            Object::Service((&service).into()),
        ];
        Contents { objects }
    }

    #[test]
    fn objects_are_counted_by_kind() {
        let spec = testing::service("web").build();
        let contents = contents(Service { id: "s".into(), spec, ..Service::default() });
        assert_eq!(contents.names("secrets"), ["password"], "an old version does not count");
        assert_eq!(contents.summary(), "1 service, 1 network, 1 secret and 1 config");
    }
}
