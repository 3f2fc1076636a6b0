//! Paths of a container on its node, in `docker inspect`: the log, the network namespace and the files in `/etc`.

use serde_json::Value;
use swarm_types::id::TaskId;

/// Adds the paths for scripts that read, measure or enter them. `state_dir`: that of the daemon on the container's node.
/// `is_standalone`: false for the container of a service.
pub fn locate(shown: &mut Value, id: TaskId, is_standalone: bool, state_dir: &str) {
    let pid = shown["State"]["Pid"].as_u64().filter(|pid| *pid > 0);
    if let Some(pid) = pid {
        shown["NetworkSettings"]["SandboxKey"] = format!("/proc/{pid}/ns/net").into();
    }
    for (field, file) in
        [("ResolvConfPath", "resolv.conf"), ("HostnamePath", "hostname"), ("HostsPath", "hosts")]
    {
        // The folder of `EtcFiles` in `worker`, which is made for the first start.
        if !is_standalone || shown["State"]["Status"] != "created" {
            shown[field] = format!("{state_dir}/files/{id}/{file}").into();
        }
    }
    let driver = shown["HostConfig"]["LogConfig"]["Type"].as_str().unwrap_or_default();
    if ["", "json-file", "local"].contains(&driver) && shown["State"]["Status"] != "created" {
        // The folders of `NodeContainers` and `Bundle` in `worker`.
        let folder = if is_standalone { "standalone/containers" } else { "containers" };
        shown["LogPath"] = format!("{state_dir}/{folder}/{id}/log/0").into();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_container_has_its_paths_as_soon_as_they_exist() {
        let paths = |status: &str, pid: u32, driver: &str| {
            let mut shown = json!({
                "State": {"Status": status, "Pid": pid},
                "HostConfig": {"LogConfig": {"Type": driver}},
                "LogPath": "", "NetworkSettings": {"SandboxKey": ""},
            });
            locate(&mut shown, "c1".into(), true, "/var/lib/swarmd");
            let text = |value: &Value| value.as_str().unwrap().to_owned();
            (text(&shown["LogPath"]), text(&shown["NetworkSettings"]["SandboxKey"]))
        };
        let log = "/var/lib/swarmd/standalone/containers/c1/log/0".to_owned();
        assert_eq!(paths("running", 17, "json-file"), (log.clone(), "/proc/17/ns/net".into()));
        assert_eq!(paths("exited", 0, "json-file"), (log, String::new()));
        assert_eq!(paths("created", 0, "json-file"), Default::default());
        assert_eq!(paths("exited", 0, "journald"), Default::default());
    }
}
