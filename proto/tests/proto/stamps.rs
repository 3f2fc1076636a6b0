//! Generates `src/gen/stamps.txt`: see `src/stamps.rs`.
//!
//! Whatever the previous release lacks gets the current version, and the rest keeps its stamp. The file has only the lines that
//! lead from a method of users to a stamp.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};
use swarm_proto::rights::{RIGHTS, is_writing};
use swarm_types::cluster::version::Version;

/// Fields that work at every cluster version.
const UNSTAMPED: &[&str] = &[
    // It ends a suspension by a restore, whose cluster has no older manager but may have older workers.
    "UpdateClusterRequest.confirm_admins",
    // Each deploy has them. An older leader drops them, and a later deploy sends them again.
    "StackIntent.declared",
    "StackDeclarations.variables",
    "StackDeclarations.external_networks",
    "StackDeclarations.external_secrets",
    "StackDeclarations.external_configs",
    // They waive checks that an older leader does not make.
    "UpdateServiceRequest.start_empty",
    "RestoreVolumeRequest.separately",
    // An older leader returns to the previous spec, as it always did.
    "UpdateServiceRequest.rollback_to_good",
    // No default applies before the version has risen.
    "VolumeBackupPolicy.has_default_schedule",
    // Nodes report these in every version. An older leader drops them.
    "ContainerStatus.changed_mounts",
    "PathReport.is_volatile",
    "PathReport.file_system",
];

/// A method, field or enum value.
struct Item {
    name: String,
    /// `message` or `enum`, and the name of that type.
    content: Option<(&'static str, String)>,
}

/// Items by their message, enum or path, and their number.
type Items = BTreeMap<(String, i32), Item>;

pub(crate) fn compile(directory: &Path) -> FileDescriptorSet {
    let files = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name());
    protox::compile(files, [directory]).expect("the .proto files compile")
}

/// Returns the directory with the `.proto` files of the previous release.
pub(crate) fn previous() -> PathBuf {
    format!("../tests/releases/{}/proto", Version::PREVIOUS).into()
}

fn short(name: &str) -> String {
    name.trim_prefix(".swarm.v1.").to_owned()
}

fn read(directory: &Path) -> Items {
    let mut all = Items::new();
    for file in compile(directory).file {
        add(&mut all, "", &file.message_type, &file.enum_type);
        for (service, method) in
            file.service.iter().flat_map(|one| one.method.iter().map(move |method| (one, method)))
        {
            let path = format!("/swarm.v1.{}/{}", service.name(), method.name());
            // `LocalNode` and `Standalone` concern one daemon, which need not be in a cluster.
            let is_of_cluster = ["Control", "NodeApi", "WebAdmin"].contains(&service.name());
            let is_for_users = RIGHTS.iter().any(|(known, ..)| *known == path);
            let content = is_writing(&path).then(|| ("message", short(method.input_type())));
            let item = Item { name: format!("{}.{}", service.name(), method.name()), content };
            all.extend((is_of_cluster && is_for_users).then_some(((path, 0), item)));
        }
    }
    all
}

fn add(all: &mut Items, prefix: &str, messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) {
    for message in messages {
        let parent = format!("{prefix}{}", message.name());
        for field in &message.field {
            let content = match field.r#type() {
                Type::Message => Some(("message", short(field.type_name()))),
                Type::Enum => Some(("enum", short(field.type_name()))),
                _ => None,
            };
            all.insert(
                (parent.clone(), field.number()),
                Item { name: format!("{parent}.{}", field.name()), content },
            );
        }
        add(all, &format!("{parent}."), &message.nested_type, &message.enum_type);
    }
    for choice in enums {
        let parent = format!("{prefix}{}", choice.name());
        for value in &choice.value {
            let item = Item { name: format!("{parent}.{}", value.name()), content: None };
            all.insert((parent.clone(), value.number()), item);
        }
    }
}

/// Returns the file for the `.proto` files in `now`. `committed` has the stamps so far.
pub(crate) fn generate(now: &Path, previous: &Path, committed: &str) -> String {
    let (now, previous) = (read(now), read(previous));
    let version = |key: &(String, i32)| {
        let start = format!("{} {} ", key.0, key.1);
        let kept =
            || committed.lines().find(|line| line.starts_with(&start))?.split(' ').nth(3)?.parse().ok();
        match previous.contains_key(key) || UNSTAMPED.contains(&now[key].name.as_str()) {
            true => kept().map_or(Version::FIRST, Version).min(Version::PREVIOUS),
            false => Version::CURRENT,
        }
    };
    let inner = |item: &'_ Item| item.content.as_ref().map(|(_, name)| name.clone());
    let mut stamped = BTreeSet::from_iter(now.keys().filter(|key| version(key) > Version::FIRST));
    loop {
        let parents = BTreeSet::from_iter(stamped.iter().map(|(parent, _)| parent.clone()));
        let leading = now.iter().filter(|(_, item)| inner(item).is_some_and(|name| parents.contains(&name)));
        let count = stamped.len();
        stamped.extend(leading.map(|(key, _)| key));
        if stamped.len() == count {
            break;
        }
    }
    let mut open = Vec::from_iter(stamped.iter().copied().filter(|(parent, _)| parent.starts_with('/')));
    let mut reached = BTreeSet::new();
    while let Some(key) = open.pop() {
        if reached.insert(key) {
            open.extend(stamped.iter().filter(|(parent, _)| Some(parent) == inner(&now[key]).as_ref()));
        }
    }
    let line = |key: &(String, i32)| {
        let content = now[key].content.as_ref().map_or_default(|(kind, name)| format!(" {kind} {name}"));
        format!("{} {} {} {}{content}\n", key.0, key.1, now[key].name, version(key).0)
    };
    reached.into_iter().map(line).collect()
}

#[test]
fn a_new_field_of_a_service_is_stamped_on_every_way_to_it() {
    let next = tempfile::tempdir().unwrap();
    for file in std::fs::read_dir("proto").unwrap().map(Result::unwrap) {
        let text = std::fs::read_to_string(file.path()).unwrap();
        let text = text.replace("message Port {", "message Port { bool later = 9999;");
        std::fs::write(next.path().join(file.file_name()), text).unwrap();
    }
    let made = generate(next.path(), Path::new("proto"), "");
    assert!(made.contains(&format!("\nPort 9999 Port.later {}\n", Version::CURRENT.0)), "{made}");
    for method in ["CreateService", "UpdateService", "Apply"] {
        assert!(made.contains(&format!("/swarm.v1.Control/{method} 0 ")), "{method}: {made}");
    }
    assert!(!made.contains("CreateNetworkRequest"), "{made}");
}
