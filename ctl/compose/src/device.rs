//! Converts the devices of a service: files of the node, names of the Container Device Interface (CDI), and GPUs.

use swarm_ctl_flags::device_request::{self, DeviceRequest};
use swarm_gateway_model::request::create::{DeviceField, Host};
use swarm_stack::model::{Device, DeviceMapping, Service};
use swarm_types::container::cdi;

/// Adds the devices to the fields of `HostConfig`.
pub(crate) fn apply(service: &Service, host: &mut Host) -> Result<(), String> {
    let mut names = Vec::new();
    for device in &service.devices {
        let source = device.source.as_deref().unwrap_or_default();
        match cdi::split_name(source) {
            Some(_) => names.push(whole_name(device)),
            None => host.devices.push(DeviceField {
                path_on_host: source.to_owned(),
                path_in_container: device.target.as_deref().unwrap_or(source).to_owned(),
                cgroup_permissions: device.permissions.as_deref().unwrap_or("rwm").to_owned(),
            }),
        }
    }
    let resources = service.deploy.as_ref().and_then(|deploy| deploy.resources.as_ref());
    let reserved = resources.and_then(|resources| resources.reservations.as_ref());
    let reserved = reserved.into_iter().flat_map(|reserved| &reserved.devices);
    let mut requests = reserved.map(|device| request(device, &[])).collect::<Result<Vec<_>, _>>()?;
    for gpus in &service.gpus.0 {
        requests.push(request(gpus, &["gpu"])?);
    }
    requests.extend((!names.is_empty()).then(|| DeviceRequest::cdi(names)));
    host.device_requests = requests.iter().map(DeviceRequest::field).collect();
    Ok(())
}

/// Returns a name that was split at its colons, like a path.
fn whole_name(device: &DeviceMapping) -> String {
    let parts = [&device.source, &device.target, &device.permissions];
    parts.into_iter().flatten().map(String::as_str).collect::<Vec<_>>().join(":")
}

/// Converts a reservation, to which `capabilities` are added.
fn request(device: &Device, capabilities: &[&str]) -> Result<DeviceRequest, String> {
    let count = match &device.count {
        Some(count) => device_request::count(count)?,
        // Compose's default.
        None if device.device_ids.is_empty() => -1,
        None => 0,
    };
    let capabilities = capabilities.iter().map(|word| (*word).to_owned());
    Ok(DeviceRequest {
        driver: device.driver.clone().unwrap_or_default(),
        count,
        ids: device.device_ids.clone(),
        capabilities: device.capabilities.iter().cloned().chain(capabilities).collect(),
        ..DeviceRequest::default()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::project::Project;
    use super::*;

    fn host(service: &str) -> Value {
        let project = Project::of(&format!("services: {{a: {{image: a, {service}}}}}"));
        let mut host = Host::default();
        apply(&project.model.services["a"], &mut host).unwrap();
        json!(host)
    }

    #[test]
    fn gpus_are_requested_as_by_compose() {
        let all =
            json!({"Driver": "", "Count": -1, "DeviceIDs": null, "Capabilities": [["gpu"]], "Options": {}});
        let cdi = json!({
            "Driver": "cdi", "Count": 0, "DeviceIDs": ["nvidia.com/gpu=0:1"], "Capabilities": null, "Options": null,
        });
        let reserved =
            |device: &str| format!("deploy: {{resources: {{reservations: {{devices: [{device}]}}}}}}");
        for (service, expected) in [
            ("gpus: all".to_owned(), all.clone()),
            (reserved("{capabilities: [gpu]}"), all.clone()),
            (reserved("{capabilities: [gpu], count: all, driver: nvidia}"), {
                let mut named = all.clone();
                named["Driver"] = "nvidia".into();
                named
            }),
            (reserved("{driver: cdi, device_ids: ['nvidia.com/gpu=0:1']}"), cdi.clone()),
            ("devices: ['nvidia.com/gpu=0:1']".into(), cdi),
        ] {
            assert_eq!(host(&service), json!({"DeviceRequests": [expected]}), "{service}");
        }
    }

    #[test]
    fn files_of_devices_stay_files() {
        let device =
            json!({"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/f", "CgroupPermissions": "r"});
        assert_eq!(host("devices: ['/dev/fuse:/dev/f:r']"), json!({"Devices": [device]}));
    }
}
