//! Values of a service without effect, such as a delay of less than a millisecond. Clients compare what they have sent with
//! what they read, so `inspect` returns these values until the service gets others.

use serde_json::{Map, Value, json};

/// The image, which is stored with its digest also if the client has sent a tag.
pub(crate) const IMAGE: &str = "/TaskTemplate/ContainerSpec/Image";

/// Fields that can have such values, as JSON pointers.
const FIELDS: [&str; 18] = [
    IMAGE,
    "/UpdateConfig/Delay",
    "/UpdateConfig/Monitor",
    "/UpdateConfig/MaxFailureRatio",
    "/RollbackConfig/Delay",
    "/RollbackConfig/Monitor",
    "/RollbackConfig/MaxFailureRatio",
    "/TaskTemplate/RestartPolicy/Delay",
    "/TaskTemplate/RestartPolicy/Window",
    "/TaskTemplate/Placement/Preferences",
    "/TaskTemplate/ContainerSpec/Privileges/SELinuxContext",
    "/TaskTemplate/ContainerSpec/Privileges/AppArmor",
    "/TaskTemplate/ContainerSpec/CapabilityAdd",
    "/TaskTemplate/ContainerSpec/CapabilityDrop",
    "/TaskTemplate/ContainerSpec/Healthcheck/Interval",
    "/TaskTemplate/ContainerSpec/Healthcheck/Timeout",
    "/TaskTemplate/ContainerSpec/Healthcheck/StartPeriod",
    "/TaskTemplate/ContainerSpec/Healthcheck/StartInterval",
];

/// Returns the values of `sent` that differ from those of `effective`, for [`restore`]; empty if there are none.
pub(crate) fn differences(sent: &Value, effective: &Value) -> String {
    let mut all = Map::new();
    for field in FIELDS {
        let Some(value) = sent.pointer(field).filter(|value| !value.is_null()) else { continue };
        let known = effective.pointer(field).unwrap_or(&Value::Null);
        // Docker omits these when they are empty.
        let is_omitted = field.contains("/Healthcheck/") && *value == 0
            || field.contains("/Capability") && *value == json!([]);
        if !is_omitted && !is_same(value, known) {
            all.insert(field.to_owned(), json!([known, value]));
        }
    }
    if all.is_empty() { String::new() } else { Value::from(all).to_string() }
}

/// Adds an entry to the result of [`differences`].
pub(crate) fn insert(differences: &mut String, key: &str, value: Value) {
    let mut all: Map<String, Value> = serde_json::from_str(differences).unwrap_or_default();
    all.insert(key.to_owned(), value);
    *differences = Value::from(all).to_string();
}

/// Puts the values back that a client has sent, unless the service has others by now.
pub(crate) fn restore(shown: &mut Value, differences: &str) {
    let all: Map<String, Value> = serde_json::from_str(differences).unwrap_or_default();
    for (field, values) in all {
        let is_unchanged = shown.pointer(&field).unwrap_or(&Value::Null) == &values[0];
        if FIELDS.contains(&field.as_str()) && is_unchanged {
            put(shown, &field, values[1].clone());
        }
    }
}

/// Numbers are equal with and without a decimal point.
fn is_same(a: &Value, b: &Value) -> bool {
    a == b || a.as_f64().is_some_and(|number| b.as_f64() == Some(number))
}

/// Sets a field, and makes the objects that contain it.
fn put(object: &mut Value, field: &str, value: Value) {
    let mut place = object;
    for name in field.split('/').skip(1) {
        if place.is_null() {
            *place = Value::Object(Map::new());
        }
        let Some(fields) = place.as_object_mut() else { return };
        place = fields.entry(name).or_insert(Value::Null);
    }
    *place = value;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_return_until_the_service_has_others() {
        let effective = json!({"UpdateConfig": {"Delay": 0, "MaxFailureRatio": 0.0}, "TaskTemplate": {"ContainerSpec": {}}});
        let label = json!({"Disable": true});
        let sent = json!({
            "UpdateConfig": {"Delay": 5, "MaxFailureRatio": 0},
            "TaskTemplate": {"ContainerSpec": {"Privileges": {"SELinuxContext": label, "AppArmor": null}}},
        });
        let kept = differences(&sent, &effective);
        let mut shown = effective.clone();
        restore(&mut shown, &kept);
        assert_eq!(shown["UpdateConfig"], json!({"Delay": 5, "MaxFailureRatio": 0.0}));
        assert_eq!(shown["TaskTemplate"]["ContainerSpec"], json!({"Privileges": {"SELinuxContext": label}}));

        let mut changed = json!({"UpdateConfig": {"Delay": 1_000_000_000}});
        restore(&mut changed, &kept);
        assert_eq!(changed["UpdateConfig"]["Delay"], 1_000_000_000);
        assert_eq!(differences(&effective, &effective), "");
    }
}
