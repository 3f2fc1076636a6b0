//! Tests which fields each entry requires, and that it reads what the gateway writes.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;

/// Returns the fields of an entry without which it cannot be read.
fn required<T: Default + Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>() -> String {
    let whole = json!(T::default());
    assert_eq!(T::deserialize(&whole).unwrap(), T::default());
    let fields = whole.as_object().unwrap();
    let is_required = |name: &&String| {
        let mut rest = fields.clone();
        rest.remove(*name);
        T::deserialize(&Value::Object(rest)).is_err()
    };
    fields.keys().filter(is_required).cloned().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_field_that_clients_read_is_required() {
    assert_eq!(
        required::<ContainerSummary>(),
        "Id Names Image ImageID Command Created Ports Labels State Status NetworkSettings Mounts"
    );
    assert_eq!(required::<PortSummary>(), "PrivatePort Type");
    assert_eq!(required::<MountPoint>(), "Destination RW");
    assert_eq!(required::<ImageSummary>(), "Id RepoTags RepoDigests Created Size Containers");
    assert_eq!(required::<HistoryStep>(), "Id Created CreatedBy Size Comment");
    assert_eq!(required::<SearchResult>(), "name");
    assert_eq!(required::<NetworkSummary>(), "Name Id Scope Driver EnableIPv6 Internal Labels");
    assert_eq!(required::<VolumeList>(), "Volumes");
    assert_eq!(required::<VolumeSummary>(), "Driver Labels Mountpoint Name Options Scope");
    assert_eq!(required::<DiskUsage>(), "Images Containers Volumes BuildCache");
    assert_eq!(required::<BuildCache>(), "ID InUse Size");
}

#[test]
fn null_is_an_empty_list() {
    let mut container = json!(ContainerSummary::default());
    for field in ["Names", "Ports", "Labels", "NetworkSettings", "Mounts"] {
        container[field] = Value::Null;
    }
    assert_eq!(ContainerSummary::deserialize(&container).unwrap(), ContainerSummary::default());
    assert_eq!(VolumeList::deserialize(&json!({"Volumes": null})).unwrap(), VolumeList::default());
}
