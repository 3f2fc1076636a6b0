//! The fields and enum values in a directory of `.proto` files.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto};

/// A field of a message, or a value of an enum. Names of types are without the package.
#[derive(Debug, Clone)]
pub(crate) struct Field {
    pub(crate) parent: String,
    pub(crate) number: u32,
    pub(crate) name: String,
    /// `one`, `many`, or `value` in an enum.
    pub(crate) count: &'static str,
    /// Its message or enum, otherwise `bytes` or `number`; `-` in an enum.
    pub(crate) of_type: String,
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} {} {}", self.parent, self.number, self.name, self.count, self.of_type)
    }
}

pub(crate) fn read(directory: &Path) -> Vec<Field> {
    let entries = std::fs::read_dir(directory).expect("a directory of .proto files");
    let files: Vec<_> = entries.map(|entry| entry.expect("a file").file_name()).collect();
    let mut all = Vec::new();
    for file in protox::compile(files, [directory]).expect("the .proto files compile").file {
        add(&mut all, "", &file.message_type, &file.enum_type);
    }
    all.sort_by(|a, b| (&a.parent, a.number).cmp(&(&b.parent, b.number)));
    all
}

fn add(all: &mut Vec<Field>, prefix: &str, messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) {
    for message in messages {
        let parent = format!("{prefix}{}", message.name());
        all.extend(message.field.iter().map(|field| {
            let of_type = match field.r#type() {
                Type::Message | Type::Enum => field.type_name().trim_start_matches(".swarm.v1."),
                Type::String | Type::Bytes => "bytes",
                _ => "number",
            };
            Field {
                parent: parent.clone(),
                number: field.number().unsigned_abs(),
                name: field.name().into(),
                count: if field.label() == Label::Repeated { "many" } else { "one" },
                of_type: of_type.into(),
            }
        }));
        add(all, &format!("{parent}."), &message.nested_type, &message.enum_type);
    }
    for choice in enums {
        all.extend(choice.value.iter().map(|value| Field {
            parent: format!("{prefix}{}", choice.name()),
            number: value.number().unsigned_abs(),
            name: value.name().into(),
            count: "value",
            of_type: "-".into(),
        }));
    }
}

/// Returns those that can be in the managers' log or snapshots.
pub(crate) fn stored(all: &[Field]) -> Vec<Field> {
    let mut reached = BTreeSet::new();
    let mut next = vec!["Transaction", "SnapshotChunk"];
    while let Some(name) = next.pop() {
        if reached.insert(name) {
            next.extend(all.iter().filter(|field| field.parent == name).map(|field| field.of_type.as_str()));
        }
    }
    all.iter().filter(|field| reached.contains(field.parent.as_str())).cloned().collect()
}
