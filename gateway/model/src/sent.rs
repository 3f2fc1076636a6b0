//! Values of a service without effect, such as a delay of less than a millisecond. Clients compare what they have sent with
//! what they read, so `inspect` returns these values until the service gets others.

use serde_json::{Map, Value, json};

/// The image, which is stored with its digest also if the client has sent a tag.
pub(crate) const IMAGE: &str = "/TaskTemplate/ContainerSpec/Image";

/// False has the same effect as no value.
pub(crate) const INIT: &str = "/TaskTemplate/ContainerSpec/Init";

/// Key of the fields that the client has left out, each with its default.
const OMITTED: &str = "omitted";
/// Names of the fields that Docker returns only if the client has sent them.
const OPTIONAL: [&str; 16] = [
    "BindOptions",
    "Delay",
    "EndpointSpec",
    "Limits",
    "Monitor",
    "NonRecursive",
    "Placement",
    "Propagation",
    "Reservations",
    "Resources",
    "RestartPolicy",
    "SizeBytes",
    "StopGracePeriod",
    "TmpfsOptions",
    "UpdateConfig",
    "Window",
];

/// Fields that can have such values, as JSON pointers.
const FIELDS: [&str; 20] = [
    IMAGE,
    INIT,
    "/TaskTemplate/ContainerSpec/DNSConfig",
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
        // Only an empty one has no effect.
        let has_effect = field.ends_with("/DNSConfig") && (*value != json!({}) || !known.is_null());
        if !is_omitted && !has_effect && !is_same(value, known) {
            all.insert(field.to_owned(), json!([known, value]));
        }
    }
    if all.is_empty() { String::new() } else { Value::from(all).to_string() }
}

/// Adds the optional fields that `sent` lacks to the result of [`differences`], for [`omit`].
pub(crate) fn note_omitted(differences: &mut String, sent: &Value, effective: &Value) {
    let mut all = Map::new();
    find_omitted("", sent, effective, &mut all);
    if !all.is_empty() {
        insert(differences, OMITTED, all.into());
    }
}

fn find_omitted(at: &str, sent: &Value, effective: &Value, all: &mut Map<String, Value>) {
    if let (Value::Array(sent), Value::Array(effective)) = (sent, effective) {
        let pairs = sent.iter().zip(effective).enumerate();
        pairs.for_each(|(n, (sent, effective))| find_omitted(&format!("{at}/{n}"), sent, effective, all));
    }
    let (Value::Object(sent), Value::Object(effective)) = (sent, effective) else { return };
    // The keys of labels and options are the user's, and may be many.
    for (name, value) in
        effective.iter().filter(|(name, _)| !["Labels", "Options", "Sysctls"].contains(&name.as_str()))
    {
        match sent.iter().find(|(key, value)| key.eq_ignore_ascii_case(name) && !value.is_null()) {
            Some((_, sent)) => find_omitted(&format!("{at}/{name}"), sent, value, all),
            None if OPTIONAL.contains(&name.as_str()) => {
                drop(all.insert(format!("{at}/{name}"), value.clone()))
            }
            None => {}
        }
    }
}

/// Removes the fields that a client has left out, unless the service has other values by now.
pub(crate) fn omit(shown: &mut Value, differences: &str) {
    let all: Value = serde_json::from_str(differences).unwrap_or_default();
    for (field, default) in all[OMITTED].as_object().into_iter().flatten() {
        if shown.pointer(field) == Some(default)
            && let Some((parent, name)) = field.rsplit_once('/')
            && let Some(Value::Object(parent)) = shown.pointer_mut(parent)
        {
            parent.shift_remove(name);
        }
    }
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
    fn omitted_fields_stay_away_until_they_get_another_value() {
        let effective = json!({"UpdateConfig": {"Delay": 0}, "Mounts": [{"BindOptions": {}}], "Placement": {}, "Runtime": "x"});
        let mut kept = String::new();
        note_omitted(&mut kept, &json!({"placement": {}, "UpdateConfig": null, "Mounts": [{}]}), &effective);
        let mut shown = effective.clone();
        omit(&mut shown, &kept);
        assert_eq!(shown, json!({"Mounts": [{}], "Placement": {}, "Runtime": "x"}));
        let mut changed = json!({"UpdateConfig": {"Delay": 1}});
        omit(&mut changed, &kept);
        assert_eq!(changed["UpdateConfig"]["Delay"], 1);
    }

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
