//! Container settings of [`SETTINGS`] in the JSON of Docker's API: shown, and read from requests.

use std::net::IpAddr;

use serde_json::{Map, Value as Json};
use swarm_types::container::ContainerSpec;
use swarm_types::container::setting::{SETTINGS, Value, ValueMut};

use crate::inspect::labels;
use crate::request::{Refused, read};

/// Adds the settings to the `ContainerSpec` of a service, without default values.
pub(crate) fn show(out: &mut Map<String, Json>, spec: &ContainerSpec) {
    let all = SETTINGS.iter().map(|setting| (setting, (setting.value)(spec)));
    for (setting, value) in all.filter(|(_, value)| !value.is_default()) {
        match setting.service.split_once('.') {
            Some((object, field)) => out.entry(object).or_insert(Json::Null)[field] = json(value),
            None => drop(out.insert(setting.service.into(), json(value))),
        }
    }
}

/// Returns the settings as fields of `HostConfig`.
pub(crate) fn host_config(spec: &ContainerSpec) -> impl Iterator<Item = (String, Json)> {
    SETTINGS.iter().map(move |setting| (setting.host_config.to_owned(), json((setting.value)(spec))))
}

/// Returns the settings as fields of `HostConfig`, without default values.
pub(crate) fn given(spec: &ContainerSpec) -> impl Iterator<Item = (&'static str, Json)> {
    let all = SETTINGS.iter().map(move |setting| (setting.host_config, (setting.value)(spec)));
    all.filter(|(_, value)| !value.is_default()).map(|(name, value)| (name, json(value)))
}

fn json(value: Value<'_>) -> Json {
    match value {
        Value::Number(number) => number.into(),
        Value::Size(bytes) => bytes.into(),
        Value::Words(words) => words.into(),
        Value::Addresses(all) => all.iter().map(ToString::to_string).collect(),
        Value::Pairs(pairs) => labels(pairs),
    }
}

/// Reads the settings from a request about a service. All other fields have their default values.
pub(crate) fn of_service(request: &Json) -> Result<ContainerSpec, Refused> {
    let mut spec = ContainerSpec::default();
    let sent = field(request, "TaskTemplate").and_then(|template| field(template, "ContainerSpec"));
    for setting in SETTINGS.iter().filter(|setting| setting.keep.is_none()) {
        let name = setting.service;
        let value = name.split('.').fold(sent, |object, name| object.and_then(|object| field(object, name)));
        if let Some(value) = value {
            set((setting.value_mut)(&mut spec), value, |text| {
                format!("{name}: `{text}` is not an IP address")
            })?;
        }
    }
    Ok(spec)
}

/// Reads the settings from a request of `docker run`. All other fields have their default values.
pub(crate) fn of_host_config(request: &Json) -> Result<ContainerSpec, Refused> {
    let mut spec = ContainerSpec::default();
    let sent = field(request, "HostConfig");
    for setting in SETTINGS {
        if let Some(value) = sent.and_then(|sent| field(sent, setting.host_config)) {
            set((setting.value_mut)(&mut spec), value, |text| format!("{text} is not an ip address"))?;
        }
    }
    Ok(spec)
}

/// Restores the stored values of settings that Docker's services lack, because clients do not send them back.
pub(crate) fn keep(sent: &mut ContainerSpec, stored: &ContainerSpec) {
    SETTINGS.iter().filter_map(|setting| setting.keep).for_each(|keep| keep(stored, sent));
}

/// Returns a field that is not null. Its name counts in any letter case; the documented one takes precedence. For a value
/// that is no object, returns the value itself, so that an error names its type.
fn field<'a>(object: &'a Json, name: &str) -> Option<&'a Json> {
    let Json::Object(fields) = object else { return Some(object).filter(|object| !object.is_null()) };
    let exact = fields.get(name).filter(|value| !value.is_null());
    let mut others = fields.iter().filter(|(key, value)| key.eq_ignore_ascii_case(name) && !value.is_null());
    exact.or_else(|| others.next().map(|(_, value)| value))
}

/// Sets a value from JSON. `no_address` returns the error text for a text that is no IP address.
fn set(value: ValueMut<'_>, sent: &Json, no_address: impl Fn(&str) -> String) -> Result<(), Refused> {
    let sent = sent.clone();
    match value {
        ValueMut::Number(number) => *number = read(sent)?,
        ValueMut::Size(bytes) => *bytes = read(sent)?,
        ValueMut::Words(words) => *words = read(sent)?,
        ValueMut::Pairs(pairs) => *pairs = read(sent)?,
        ValueMut::Addresses(all) => {
            let texts: Vec<String> = read(sent)?;
            let address =
                |text: &String| text.parse::<IpAddr>().map_err(|_| Refused::Invalid(no_address(text)));
            *all = texts.iter().map(address).collect::<Result<_, _>>()?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_is_shown_is_read_again() {
        let mut spec = ContainerSpec::default();
        swarm_types::testing::set_all(&mut spec);
        let mut shown = Map::new();
        show(&mut shown, &spec);
        let mut read = of_service(&json!({"TaskTemplate": {"ContainerSpec": shown}})).unwrap();
        assert_eq!(read.shm_bytes, 0, "Docker's services have no such field");
        keep(&mut read, &spec);
        assert_eq!(read, spec);
        let host: Map<_, _> = host_config(&spec).collect();
        assert_eq!(of_host_config(&json!({"HostConfig": host})), Ok(spec));
    }

    #[test]
    fn names_count_in_any_letter_case_and_null_is_nothing() {
        let host = json!({"sysctls": {"a": "b"}, "Sysctls": null, "SHMSIZE": 5, "Dns": null});
        let read = of_host_config(&json!({"hostconfig": host})).unwrap();
        assert_eq!((read.sysctls["a"].as_str(), read.shm_bytes), ("b", 5));
        assert_eq!(of_host_config(&Json::Null), Ok(ContainerSpec::default()));
    }

    #[test]
    fn errors_name_the_value() {
        let service = |container: Json| {
            of_service(&json!({"TaskTemplate": {"ContainerSpec": container}})).unwrap_err().to_string()
        };
        let text = "DNSConfig.Nameservers: `x` is not an IP address";
        assert_eq!(service(json!({"DNSConfig": {"Nameservers": ["x"]}})), text);
        assert!(service(json!({"DNSConfig": "x"})).contains("invalid type"));
        assert!(service(json!({"OomScoreAdj": "x"})).contains("expected i32"));
        let run = of_host_config(&json!({"HostConfig": {"Dns": ["x"]}})).unwrap_err();
        assert_eq!(run.to_string(), "x is not an ip address");
    }
}
