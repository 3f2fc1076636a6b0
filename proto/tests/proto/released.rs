//! The current `.proto` files keep the meaning of each message and stored record of the previous release, and only add to them.

use std::collections::BTreeMap;
use std::path::Path;

use prost_types::{DescriptorProto, EnumDescriptorProto};

/// Names and meanings on which the encoding depends: `Message.number`, `Enum.number`, `Service/Method`.
type Schema = BTreeMap<String, String>;

/// Beginnings of keys that may be missing: two nodes of the previous release do not use them with each other.
const UNUSED: [&str; 15] = [
    "Command.",
    "ReportCommandRequest.",
    "Dispatcher/PublishLogs",
    "Dispatcher/FetchArchive",
    "Dispatcher/SendArchive",
    "PublishLogsRequest.",
    "FetchArchiveRequest.",
    "SendArchiveRequest.",
    "StreamLogs.",
    "LoadImage.",
    "PullImage.",
    "SendImage.",
    "CheckNodeNetworks.",
    "RemoveNodeImage.",
    "ListNodeImages.",
];

fn schema(folder: &Path) -> Schema {
    let all = crate::stamps::compile(folder);
    let mut schema = Schema::new();
    for file in all.file {
        let package = format!(".{}", file.package());
        file.message_type.iter().for_each(|message| add_message(&mut schema, &package, message));
        file.enum_type.iter().for_each(|choice| add_enum(&mut schema, &package, choice));
        for service in &file.service {
            for method in &service.method {
                let (from, to) = (method.client_streaming(), method.server_streaming());
                let what = format!(
                    "{} (stream: {from}) -> {} (stream: {to})",
                    method.input_type(),
                    method.output_type()
                );
                schema.insert(format!("{package}.{}/{}", service.name(), method.name()), what);
            }
        }
    }
    schema
}

fn add_message(schema: &mut Schema, parent: &str, message: &DescriptorProto) {
    let name = format!("{parent}.{}", message.name());
    for field in &message.field {
        let what = format!("{:?} {:?} {}", field.label(), field.r#type(), field.type_name());
        schema.insert(format!("{name}.{}", field.number()), what);
    }
    message.nested_type.iter().for_each(|inner| add_message(schema, &name, inner));
    message.enum_type.iter().for_each(|choice| add_enum(schema, &name, choice));
}

fn add_enum(schema: &mut Schema, parent: &str, choice: &EnumDescriptorProto) {
    for value in &choice.value {
        schema.insert(format!("{parent}.{}.{}", choice.name(), value.number()), value.name().to_owned());
    }
}

#[test]
fn what_the_previous_release_says_means_the_same() {
    let (now, then) = (schema(Path::new("proto")), schema(&crate::stamps::previous()));
    assert!(then.len() > 400, "{} fields", then.len());
    let mut changed = Vec::new();
    for (key, then) in then {
        match now.get(&key) {
            Some(now) if *now == then => {}
            None if UNUSED.iter().any(|start| key.starts_with(&format!(".swarm.v1.{start}"))) => {}
            now => changed.push(format!("{key} was {then}, is {now:?}")),
        }
    }
    assert!(changed.is_empty(), "give what is new a new number, and leave the old:\n{}", changed.join("\n"));
}
