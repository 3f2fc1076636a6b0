//! Namespaces, device rules and system paths in requests of `docker run`.

use swarm_types::standalone::isolation::{Ipc, Isolation, is_cgroup_parent, is_device_rule};

use crate::request::create::{DeviceRequest, Host};
use crate::request::{Refused, invalid};

/// Containers by name or id whose namespaces a new one joins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Joined {
    /// Container whose PID namespace is to be shared (`--pid container:NAME`).
    pub pid_of: Option<String>,
    /// Container whose IPC namespace is to be shared (`--ipc container:NAME`).
    pub ipc_of: Option<String>,
}

/// Returns the name in `container:NAME`; `None` for any other value.
fn container(flag: &str, mode: &str) -> Result<Option<String>, Refused> {
    match mode.strip_prefix("container:") {
        Some("") => invalid(format!("invalid {flag} {mode}: expected container:NAME")),
        name => Ok(name.map(str::to_owned)),
    }
}

impl Host {
    /// Returns the isolation, except for the containers whose namespaces are to be joined: their ids are not known yet.
    pub(super) fn isolation(&self, hostname: &str) -> Result<(Isolation, Joined), Refused> {
        let pid_of = container("PidMode (--pid)", &self.pid_mode)?;
        let ipc_of = container("IpcMode (--ipc)", &self.ipc_mode)?;
        if pid_of.is_none() && !matches!(self.pid_mode.as_str(), "" | "host") {
            return invalid(format!(
                "PidMode (--pid) {}: omit it, or use host or container:NAME",
                self.pid_mode
            ));
        }
        let ipc = match self.ipc_mode.as_str() {
            "" | "private" | "host" => Ipc::Private,
            "shareable" => Ipc::Shareable,
            "none" => Ipc::None,
            _ if ipc_of.is_some() => Ipc::Private,
            other => {
                return invalid(format!(
                    "IpcMode (--ipc) {other}: omit it, or use private, shareable, none, host or container:NAME"
                ));
            }
        };
        let host_uts = self.uts_mode == "host";
        if host_uts && !hostname.is_empty() {
            return invalid("conflicting options: hostname and the UTS mode");
        }
        if let Some(rule) = self.device_cgroup_rules.iter().find(|rule| !is_device_rule(rule)) {
            return invalid(format!(
                "invalid device cgroup format '{rule}' (--device-cgroup-rule): expected a rule such as 'c 1:3 rwm'"
            ));
        }
        let lists = [("MaskedPaths", &self.masked_paths), ("ReadonlyPaths", &self.readonly_paths)];
        for (name, paths) in lists {
            if let Some(path) = paths.iter().flatten().find(|path| !path.starts_with('/')) {
                return invalid(format!("{name}: {path} is not an absolute path"));
            }
        }
        if !is_cgroup_parent(&self.cgroup_parent) {
            return invalid(format!(
                "CgroupParent (--cgroup-parent) {}: the path must not contain . or ..",
                self.cgroup_parent
            ));
        }
        let cdi_devices =
            self.device_requests.iter().map(DeviceRequest::names).collect::<Result<Vec<_>, _>>()?;
        let isolation = Isolation {
            pid_of: None,
            ipc,
            host_uts,
            host_cgroups: self.cgroupns_mode == "host",
            device_rules: self.device_cgroup_rules.clone(),
            masked_paths: self.masked_paths.clone(),
            read_only_paths: self.readonly_paths.clone(),
            seccomp_profile: String::new(),
            cgroup_parent: self.cgroup_parent.clone(),
            cdi_devices: cdi_devices.concat(),
        };
        Ok((isolation, Joined { pid_of, ipc_of }))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::request::read;

    fn isolation(host: Value) -> Result<(Isolation, Joined), Refused> {
        read::<Host>(host).unwrap().isolation("")
    }

    #[test]
    fn namespaces_of_other_containers_are_named() {
        let (own, joined) =
            isolation(json!({"PidMode": "container:db", "IpcMode": "container:db", "UTSMode": "host"}))
                .unwrap();
        assert_eq!((joined.pid_of.as_deref(), joined.ipc_of.as_deref()), (Some("db"), Some("db")));
        assert_eq!(own, Isolation { host_uts: true, ..Isolation::default() });
        for (mode, ipc) in [("", Ipc::Private), ("shareable", Ipc::Shareable), ("none", Ipc::None)] {
            assert_eq!(isolation(json!({"IpcMode": mode})).unwrap().0.ipc, ipc);
        }
    }

    #[test]
    fn paths_and_rules_are_taken_as_sent() {
        // Sent for `--security-opt systempaths=unconfined`.
        let (own, _) = isolation(json!({"MaskedPaths": [], "ReadonlyPaths": []})).unwrap();
        assert_eq!((own.masked_paths, own.read_only_paths), (Some(vec![]), Some(vec![])));
        let (own, _) = isolation(json!({"MaskedPaths": null, "DeviceCgroupRules": ["c 1:3 rwm"]})).unwrap();
        assert_eq!((own.masked_paths, own.device_rules), (None, vec!["c 1:3 rwm".to_owned()]));
    }

    #[test]
    fn invalid_settings_are_named() {
        for (host, why) in [
            (json!({"PidMode": "container:"}), "PidMode"),
            (json!({"PidMode": "private"}), "PidMode"),
            (json!({"IpcMode": "mine"}), "IpcMode"),
            (json!({"DeviceCgroupRules": ["c 1:3"]}), "device cgroup format"),
            (json!({"MaskedPaths": ["proc"]}), "MaskedPaths"),
            (json!({"CgroupParent": "/a/../.."}), "CgroupParent"),
        ] {
            let refused = isolation(host).unwrap_err().to_string();
            assert!(refused.contains(why), "{refused}");
        }
        let host = read::<Host>(json!({"UTSMode": "host"})).unwrap();
        assert!(host.isolation("box").unwrap_err().to_string().contains("hostname"));
    }
}
