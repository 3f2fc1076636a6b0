//! Devices that a container gets by what they are, not by their files: `docker run --gpus`, and `--device` with a name of
//! the Container Device Interface (CDI).

use swarm_types::container::cdi::{is_device, split_name};

use crate::request::create::DeviceRequest;
use crate::request::{Refused, invalid};

/// Drivers of GPUs: name, vendor in CDI, capabilities.
const GPUS: [(&str, &str, &[&str]); 2] = [
    (
        "nvidia",
        "nvidia.com/",
        &["gpu", "nvidia", "compute", "compat32", "graphics", "utility", "video", "display"],
    ),
    ("amd", "amd.com/", &["gpu", "amd"]),
];

/// Most GPUs of a request, so that its list of names stays small.
const MOST: i64 = 1024;

impl DeviceRequest {
    /// Returns the names of the devices in CDI. Without a vendor, as in `gpu=0`, the node chooses it.
    pub(super) fn names(&self) -> Result<Vec<String>, Refused> {
        if self.driver == "cdi" {
            return self.cdi_names();
        }
        let vendor = self.vendor()?;
        if self.count != 0 && !self.device_ids.is_empty() {
            return invalid("cannot set both Count and DeviceIDs on device request");
        }
        if self.count > MOST {
            return invalid(format!("device request: {} GPUs exceed the maximum of {MOST}", self.count));
        }
        let ids = match self.count {
            0 => self.device_ids.clone(),
            ..0 => vec!["all".to_owned()],
            count => (0..count).map(|number| number.to_string()).collect(),
        };
        match ids.iter().find(|id| !is_device(id)) {
            Some(id) => invalid(format!("device request: invalid GPU {id:?}: use its index or UUID")),
            None => Ok(ids.into_iter().map(|id| format!("{vendor}gpu={id}")).collect()),
        }
    }

    fn cdi_names(&self) -> Result<Vec<String>, Refused> {
        if self.count != 0 {
            return invalid("unexpected count in CDI device request");
        }
        if self.options.as_ref().is_some_and(|options| !options.is_empty()) {
            return invalid("unexpected options in CDI device request");
        }
        match self.device_ids.iter().find(|id| split_name(id).is_none()) {
            Some(id) => invalid(format!(
                "invalid CDI device {id:?}: expected VENDOR/CLASS=NAME, such as nvidia.com/gpu=all"
            )),
            None => Ok(self.device_ids.clone()),
        }
    }

    /// Returns the vendor with a slash; empty if several have such devices.
    fn vendor(&self) -> Result<&'static str, Refused> {
        let has_all = |known: &[&str]| {
            self.capabilities.iter().any(|all| all.iter().all(|one| known.contains(&one.as_str())))
        };
        let fits = |driver: &str, known: &[&str]| match self.driver.as_str() {
            "" => has_all(known),
            named => named == driver,
        };
        let fitting: Vec<&str> = GPUS
            .iter()
            .filter(|(driver, _, known)| fits(driver, known))
            .map(|(_, vendor, _)| *vendor)
            .collect();
        match fitting.as_slice() {
            [] => {
                let words = |all: &Vec<String>| format!("[{}]", all.join(" "));
                let capabilities: Vec<String> = self.capabilities.iter().map(words).collect();
                invalid(format!(
                    "could not select device driver {:?} with capabilities: [{}]",
                    self.driver,
                    capabilities.join(" ")
                ))
            }
            [vendor] => Ok(*vendor),
            _ => Ok(""),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::request::read;

    fn names(request: Value) -> Result<String, String> {
        let names = read::<DeviceRequest>(request).unwrap().names();
        names.map(|names| names.join(" ")).map_err(|e| e.to_string())
    }

    #[test]
    fn gpus_get_their_names_in_cdi() {
        for (request, expected) in [
            // `--gpus all`, `--gpus 2`, `--gpus '"device=0,GPU-1f"'`, as Docker's client sends them.
            (
                json!({"Driver": "", "Count": -1, "DeviceIDs": null, "Capabilities": [["gpu"]], "Options": {}}),
                "gpu=all",
            ),
            (json!({"Count": 2, "Capabilities": [["gpu"]]}), "gpu=0 gpu=1"),
            (json!({"DeviceIDs": ["0", "GPU-1f"], "Capabilities": [["gpu"]]}), "gpu=0 gpu=GPU-1f"),
            (json!({"Driver": "nvidia", "Count": 1, "Capabilities": [["gpu"]]}), "nvidia.com/gpu=0"),
            (json!({"Count": -1, "Capabilities": [["utility", "gpu"]]}), "nvidia.com/gpu=all"),
            (json!({"Count": -1, "Capabilities": [["tpu"], ["amd"]]}), "amd.com/gpu=all"),
            (json!({"Driver": "amd", "Capabilities": [["gpu"]]}), ""),
            // `--device nvidia.com/gpu=all`
            (
                json!({"Driver": "cdi", "DeviceIDs": ["nvidia.com/gpu=all", "v.com/net=a"]}),
                "nvidia.com/gpu=all v.com/net=a",
            ),
        ] {
            assert_eq!(names(request.clone()).as_deref(), Ok(expected), "{request}");
        }
    }

    #[test]
    fn impossible_requests_are_refused_in_dockers_words() {
        for (request, why) in [
            (
                json!({"Count": 1, "Capabilities": [["tpu", "x"], ["y"]]}),
                "could not select device driver \"\" with capabilities: [[tpu x] [y]]",
            ),
            (json!({"Driver": "x", "Capabilities": [["gpu"]]}), "could not select device driver \"x\""),
            (json!({"Count": 1}), "could not select device driver"),
            (json!({"Count": 1, "DeviceIDs": ["0"], "Capabilities": [["gpu"]]}), "both Count and DeviceIDs"),
            (json!({"Count": i64::MAX, "Capabilities": [["gpu"]]}), "exceed the maximum of 1024"),
            (json!({"DeviceIDs": ["a b"], "Capabilities": [["gpu"]]}), "invalid GPU"),
            (json!({"Driver": "cdi", "Count": 1}), "unexpected count"),
            (json!({"Driver": "cdi", "Options": {"a": "b"}}), "unexpected options"),
            (json!({"Driver": "cdi", "DeviceIDs": ["/dev/x"]}), "VENDOR/CLASS=NAME"),
        ] {
            let refused = names(request).unwrap_err();
            assert!(refused.contains(why), "{refused}");
        }
    }
}
