//! Replaces the values that differ between two runs or machines by placeholders such as `<time>`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::{Map, Value, json};

/// Numbers of which only zero has a meaning.
const COUNTERS: [&str; 7] = ["Index", "PID", "Pid", "Created", "time", "timeNano", "FailingStreak"];
/// Texts of which only the empty one has a meaning.
const OPAQUE: [&str; 11] = [
    "EndpointID",
    "SandboxID",
    "EngineVersion",
    "Architecture",
    "TrustRoot",
    "CertIssuerSubject",
    "CertIssuerPublicKey",
    "com.docker.network.driver.overlay.vxlanid_list",
    "execDuration",
    "execID",
    "Digest",
];
/// Lists without an order, each with the field that identifies an element.
const SETS: [(&str, &str); 5] = [
    ("VirtualIPs", "/NetworkID"),
    ("NetworksAttachments", "/Network/ID"),
    ("Env", ""),
    ("DNSNames", ""),
    ("Aliases", ""),
];

/// The placeholders of a cluster's IDs and names.
#[derive(Default)]
pub(super) struct Names {
    placeholders: BTreeMap<String, String>,
    /// Number of tasks so far in each slot.
    generations: BTreeMap<String, usize>,
    /// Directories with the daemons' files.
    pub(super) directories: Vec<String>,
}

impl Names {
    /// Replaces `id` by `<name>` from now on, and its short form by `<name short>`.
    pub(super) fn add(&mut self, id: &Value, name: &str) {
        let Some(id) = id.as_str().filter(|id| !id.is_empty()) else { return };
        // In swarmd, the ID of a predefined network is its name.
        let is_predefined = ["bridge", "host", "none"].contains(&name);
        self.placeholders
            .entry(id.to_owned())
            .or_insert_with(|| if is_predefined { name.into() } else { format!("<{name}>") });
        if id.len() > 12 {
            self.placeholders.entry(id[..12].to_owned()).or_insert_with(|| format!("<{name} short>"));
        }
    }

    /// Gives a task and its container one name, such as `web.1#2` for the second task of a slot.
    pub(super) fn add_task(&mut self, task: &Value) {
        if self.name(&task["ID"]).is_none() {
            let service = self.name(&task["ServiceID"]).unwrap_or_default();
            let slot = task["Slot"].as_u64().map(|slot| slot.to_string());
            let slot = format!("{service}.{}", slot.or(self.name(&task["NodeID"])).unwrap_or_default());
            let generation = *self.generations.entry(slot.clone()).and_modify(|n| *n += 1).or_insert(1);
            self.add(&task["ID"], &format!("{slot}#{generation}"));
        }
        let name = self.name(&task["ID"]).unwrap();
        self.add(&task["Status"]["ContainerStatus"]["ContainerID"], &name);
    }

    pub(super) fn name(&self, id: &Value) -> Option<String> {
        Some(self.placeholders.get(id.as_str()?)?.trim_matches(['<', '>']).to_owned())
    }

    pub(super) fn value(&self, value: &Value) -> Value {
        self.field("", value)
    }

    fn field(&self, key: &str, value: &Value) -> Value {
        match value {
            Value::Number(number) if COUNTERS.contains(&key) && number.as_u64() != Some(0) => {
                json!("<number>")
            }
            Value::String(text) if OPAQUE.contains(&key) && !text.is_empty() => json!("<text>"),
            // It depends on the machine, even whether there is one.
            Value::String(_) if key == "AppArmorProfile" => json!("<text>"),
            Value::String(text) if key == "Status" => status(text).into(),
            Value::String(text) => self.text(text).into(),
            // The number of health checks so far depends on the timing.
            Value::Array(checks) if key == "Log" => {
                checks.last().map(|last| self.value(last)).into_iter().collect()
            }
            // Docker's names are random.
            Value::Array(peers) if key == "Peers" => {
                peers.iter().map(|peer| self.value(&peer["IP"])).collect()
            }
            Value::Array(elements) => {
                let mut elements: Vec<Value> = elements.iter().map(|element| self.value(element)).collect();
                if key == "Mounts" {
                    elements.sort_by_key(|mount| mount["Destination"].to_string());
                }
                match SETS.iter().find(|(name, _)| *name == key) {
                    Some((_, id)) => set(elements.into_iter().map(|one| (text_at(&one, id), one))),
                    None => elements.into(),
                }
            }
            Value::Object(_) if key == "Resources" && value["NanoCPUs"].is_number() => json!("<capacity>"),
            Value::Object(fields) => {
                let fields = fields.iter().map(|(name, value)| (self.text(name), self.field(name, value)));
                match key {
                    "Containers" | "Networks" | "Ports" | "Labels" => set(fields),
                    _ => fields.collect::<Map<_, _>>().into(),
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        }
    }

    pub(super) fn text(&self, text: &str) -> String {
        let (address, length) = text.split_once('/').map_or((text, ""), |(address, _)| (address, "/n"));
        let address = address.strip_suffix(":2377").unwrap_or(address).parse::<IpAddr>().ok();
        let bytes = text.as_bytes();
        match address {
            Some(address) if address.is_unspecified() => return text.to_owned(),
            Some(address) => return format!("<ipv{}{length}>", if address.is_ipv4() { 4 } else { 6 }),
            None if text.starts_with("20") && bytes.get(10) == Some(&b'T') => return "<time>".into(),
            None if text.len() == 17 && text.split(':').count() == 6 => return "<mac>".into(),
            None if text.starts_with("sha256:") => return "<digest>".into(),
            None if self.directories.iter().any(|dir| text.starts_with(dir)) => return "<path>".into(),
            None => {}
        }
        let is_end = |c: char| !c.is_ascii_alphanumeric();
        let replaced = text.split_inclusive(is_end).flat_map(|part| {
            let word = part.trim_end_matches(is_end);
            [self.placeholders.get(word).map_or(word, String::as_str), &part[word.len()..]]
        });
        replaced.collect()
    }
}

/// Returns an object whose keys are in brackets. Unlike a further field, a further key of these is always a difference.
pub(super) fn set(elements: impl Iterator<Item = (String, Value)>) -> Value {
    let sorted: BTreeMap<String, Value> = elements.map(|(key, value)| (format!("[{key}]"), value)).collect();
    sorted.into_iter().collect::<Map<_, _>>().into()
}

fn text_at(value: &Value, pointer: &str) -> String {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// Removes the duration from a status such as `Up 5 seconds (healthy)` or `Exited (0) 2 seconds ago`.
fn status(text: &str) -> String {
    match (text.split_once(' '), text.find('('), text.find(')')) {
        (Some((state, _)), Some(start), Some(end)) => format!("{state} {}", &text[start..=end]),
        (Some((state, _)), _, _) => state.to_owned(),
        (None, _, _) => text.to_owned(),
    }
}
