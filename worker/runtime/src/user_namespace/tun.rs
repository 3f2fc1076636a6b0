//! The tun device for containers with `CAP_NET_ADMIN`, which VPN software needs.

use std::fs::File;

use swarm_worker_shim::config::{ContainerConfig, DeviceKind, DeviceNode};

const PATH: &str = "/dev/net/tun";
const NUMBER: (u64, u64) = (10, 200);

/// Lets a container that can configure its network use the device, as in Docker. Images create the file with mknod(2) if it is
/// missing, which the kernel refuses in a user namespace, so such a container starts with it.
pub(crate) fn allow_tun(config: &mut ContainerConfig) {
    let is_needed = !config.privileged && config.capabilities.iter().any(|name| name == "CAP_NET_ADMIN");
    // The kernel refuses a rule for a device that the daemon's own control group denies.
    if !is_needed || File::options().read(true).write(true).open(PATH).is_err() {
        return;
    }
    match config.user_namespace.range() {
        Some(range) => config.device_nodes.push(DeviceNode {
            path: PATH.into(),
            kind: DeviceKind::Character,
            number: NUMBER,
            mode: 0o666,
            uid: Some(range.root()),
            gid: Some(range.root()),
            access: "rwm".into(),
        }),
        // A device of the user's own has the access that they chose.
        None if config.devices.iter().any(|device| device.source.as_os_str() == PATH) => {}
        None => config.isolation.device_rules.push(format!("c {}:{} rwm", NUMBER.0, NUMBER.1)),
    }
}
