//! Checks the fields of a request that creates a container, and keeps them for `inspect`.
//!
//! Unsupported limits only cause a warning, as in Docker for limits that the kernel does not support. Any other field
//! without which the program would run differently is refused.

use serde_json::{Map, Value};

use crate::request::{Refused, invalid};
use crate::settings::{config_defaults, host_defaults};

/// Fields that accept only these values, with their command line flags. An empty value stands for the first one.
const WORDS: &[(&str, &str, &[&str])] = &[
    ("CgroupnsMode", "--cgroupns", &["private", "host"]),
    ("Isolation", "--isolation", &["default"]),
    ("Runtime", "--runtime", &["runc", "io.containerd.runc.v2", "swarmd-shim"]),
    ("UTSMode", "--uts", &["host"]),
    ("UsernsMode", "--userns", &["host"]),
];

/// Fields that are ignored with a warning, with their flags.
const DROPPED: &[(&str, &str)] =
    &[("KernelMemory", "--kernel-memory"), ("KernelMemoryTCP", "--kernel-memory-tcp")];

/// The fields of a request by their documented names.
#[derive(Debug, Default)]
pub(super) struct Sent {
    config: Map<String, Value>,
    host: Map<String, Value>,
}

impl Sent {
    pub(super) fn read(body: &Value) -> Sent {
        let fields = |value: Option<&Value>| value.and_then(Value::as_object).cloned().unwrap_or_default();
        let whole = fields(Some(body));
        let host = whole.iter().find(|(name, _)| name.eq_ignore_ascii_case("HostConfig"));
        let host = fields(host.map(|(_, host)| host));
        Sent { config: documented(whole, &config_defaults()), host: documented(host, &host_defaults()) }
    }

    /// Returns the fields to be stored for `inspect`.
    pub(super) fn into_settings(self) -> Value {
        let both = [("Config", self.config), ("HostConfig", self.host)];
        both.into_iter().map(|(name, fields)| (name.to_owned(), fields.into())).collect::<Map<_, _>>().into()
    }

    /// True if the request creates volumes. Without any, their driver does not matter.
    fn has_volumes(&self) -> bool {
        let items = |name: &str| self.host.get(name).and_then(Value::as_array).into_iter().flatten();
        let is_named = |bind: &Value| bind.as_str().is_some_and(|bind| !bind.starts_with('/'));
        let is_volume = |mount: &Value| mount["Type"] == "volume";
        self.config.get("Volumes").is_some_and(is_given)
            || items("Binds").any(is_named)
            || items("Mounts").any(is_volume)
    }

    /// Returns warnings about fields without effect, or an error if the program would run differently without one.
    pub(super) fn check(&self) -> Result<Vec<String>, Refused> {
        let given = |name: &str| {
            self.host.get(name).or_else(|| self.config.get(name)).filter(|value| is_given(value))
        };
        let driver = given("VolumeDriver").filter(|driver| *driver != "local");
        if let Some(driver) = driver.filter(|_| self.has_volumes()) {
            return invalid(format!(
                "VolumeDriver (--volume-driver) {driver} is not supported: omit it, or use local"
            ));
        }
        for (name, flag, words) in WORDS {
            let Some(value) = given(name) else { continue };
            if !words.iter().any(|word| value == word) {
                let known = words.join(", ");
                return invalid(format!("{name} ({flag}) {value} is not supported: omit it, or use {known}"));
            }
        }
        let dropped = DROPPED.iter().filter(|(name, _)| given(name).is_some());
        Ok(dropped.map(|(name, flag)| format!("{name} ({flag}) has no effect here.")).collect())
    }
}

/// False for default values, because Docker's client sends many of them explicitly.
fn is_given(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => false,
        Value::Bool(true) => true,
        Value::Number(number) => number.as_i64() != Some(0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
    }
}

/// Returns the known fields with their documented names. Requests may use any letter case.
fn documented(sent: Map<String, Value>, known: &Map<String, Value>) -> Map<String, Value> {
    let mut out = Map::new();
    for (name, value) in sent {
        let Some(key) = known.keys().find(|key| key.eq_ignore_ascii_case(&name)) else { continue };
        if *key == name || !out.contains_key(key) {
            out.insert(key.clone(), value);
        }
    }
    out
}
