//! The current `.proto` files keep the meaning of each message and stored record of the releases, and only add to them.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};

/// Names and meanings on which the encoding depends: `Message.number`, `Enum.number`, `Service/Method`.
type Schema = BTreeMap<String, String>;

fn schema(folder: &Path) -> Schema {
    let entries = fs::read_dir(folder).expect("a folder of .proto files").map(|entry| entry.expect("a file"));
    let files: Vec<_> = entries.map(|entry| entry.file_name()).collect();
    let all: FileDescriptorSet = protox::compile(files, [folder]).expect("the .proto files compile");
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
fn what_releases_say_means_the_same() {
    let root = std::env::current_dir().expect("the directory of the package");
    let now = schema(&root.join("proto"));
    let mut changed = Vec::new();
    let releases = fs::read_dir(root.join("../tests/releases")).expect("the folder of releases");
    let folders =
        releases.map(|entry| entry.expect("a release").path().join("proto")).filter(|path| path.is_dir());
    for folder in folders {
        let then = schema(&folder);
        assert!(then.len() > 400, "{}: {} fields", folder.display(), then.len());
        for (key, then) in then {
            match now.get(&key) {
                Some(now) if *now == then => {}
                now => changed.push(format!("{key} was {then}, is {now:?}")),
            }
        }
    }
    assert!(changed.is_empty(), "give what is new a new number, and leave the old:\n{}", changed.join("\n"));
}
