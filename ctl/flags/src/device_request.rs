//! Devices that are chosen by what they are: `--gpus all`, and `--device` with a name of the Container Device Interface
//! (CDI).

use std::collections::BTreeMap;

use swarm_gateway_model::request::create;

use super::fields;

/// Devices with one set of capabilities, as flags and Compose files name them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeviceRequest {
    /// Empty: the node chooses one by the capabilities.
    pub driver: String,
    /// Number of devices; -1: all.
    pub count: i64,
    pub ids: Vec<String>,
    pub capabilities: Vec<String>,
    pub options: BTreeMap<String, String>,
}

impl DeviceRequest {
    /// Returns the request for devices with these names in CDI.
    pub fn cdi(ids: Vec<String>) -> DeviceRequest {
        DeviceRequest { driver: "cdi".into(), ids, ..DeviceRequest::default() }
    }

    /// Returns the entry of the request that Docker's client sends.
    pub fn field(&self) -> create::DeviceRequest {
        create::DeviceRequest {
            driver: self.driver.clone(),
            count: self.count,
            device_ids: self.ids.clone(),
            capabilities: if self.capabilities.is_empty() {
                Vec::new()
            } else {
                vec![self.capabilities.clone()]
            },
            options: (self.driver != "cdi" || !self.options.is_empty()).then(|| self.options.clone()),
        }
    }
}

/// Parses `--gpus`: `all`, a number, or fields such as `"device=0,1"` and `capabilities=utility`. The quotes that Docker
/// needs for lists can be left out.
pub(crate) fn gpus(text: &str) -> Result<DeviceRequest, String> {
    let (mut request, mut seen) = (DeviceRequest::default(), Vec::<String>::new());
    for field in fields::split(text)? {
        let words = |value: &str| value.split(',').map(str::to_owned).collect::<Vec<_>>();
        let (key, value) = match field.split_once('=') {
            Some((key, value)) => (key, value),
            // Goes on with the list of the field before.
            None if seen.last().is_some_and(|last| last == "device") => {
                request.ids.push(field);
                continue;
            }
            None if seen.last().is_some_and(|last| last == "capabilities") => {
                request.capabilities.push(field);
                continue;
            }
            None => ("count", field.as_str()),
        };
        if seen.iter().any(|other| other == key) {
            return Err(format!("`{key}` can be given only once"));
        }
        match key {
            "driver" => value.clone_into(&mut request.driver),
            "count" => request.count = count(value)?,
            "device" => request.ids = words(value),
            "capabilities" => request.capabilities = words(value),
            "options" => {
                let pair = |word: &str| {
                    let (key, value) = word.split_once('=').unwrap_or((word, ""));
                    (key.to_owned(), value.to_owned())
                };
                request.options = value.split(',').map(pair).collect();
            }
            other => {
                return Err(format!(
                    "unexpected key `{other}`: use all, count, device, driver or capabilities"
                ));
            }
        }
        seen.push(key.to_owned());
    }
    if request.ids.is_empty() && !seen.iter().any(|key| key == "count") {
        request.count = 1;
    }
    request.capabilities.push("gpu".into());
    Ok(request)
}

/// Parses a number of devices, or `all`.
pub fn count(text: &str) -> Result<i64, String> {
    match text {
        "all" => Ok(-1),
        number => number.parse().map_err(|_| format!("`{number}` is neither a number of GPUs nor `all`")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn gpus_are_requested_as_by_dockers_client() {
        let request = |count, ids: &[&str], capabilities: &[&str]| {
            let list = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
            DeviceRequest {
                count,
                ids: list(ids),
                capabilities: list(capabilities),
                ..DeviceRequest::default()
            }
        };
        for (text, expected) in [
            ("all", request(-1, &[], &["gpu"])),
            ("-1", request(-1, &[], &["gpu"])),
            ("count=all", request(-1, &[], &["gpu"])),
            ("2", request(2, &[], &["gpu"])),
            ("capabilities=utility", request(1, &[], &["utility", "gpu"])),
            ("device=GPU-1f", request(0, &["GPU-1f"], &["gpu"])),
            ("\"device=0,1\"", request(0, &["0", "1"], &["gpu"])),
            (
                "device=0,1,capabilities=compute,utility",
                request(0, &["0", "1"], &["compute", "utility", "gpu"]),
            ),
        ] {
            assert_eq!(gpus(text), Ok(expected), "{text}");
        }
        let full =
            gpus("driver=nvidia,\"capabilities=compute,utility\",\"options=foo=bar,baz=qux\"").unwrap();
        let expected = json!({
            "Driver": "nvidia", "Count": 1, "DeviceIDs": null, "Capabilities": [["compute", "utility", "gpu"]],
            "Options": {"foo": "bar", "baz": "qux"},
        });
        assert_eq!(json!(full.field()), expected);
        for bad in ["some", "count=1,count=2", "1,2", "size=1", "\"device=0", "count=1.5", ""] {
            assert!(gpus(bad).is_err(), "{bad}");
        }
    }
}
