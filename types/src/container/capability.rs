//! Capabilities that a container has without `--cap-add`.

/// Docker's default capabilities.
pub const DEFAULT_CAPABILITIES: &[&str] = &[
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_FSETID",
    "CAP_FOWNER",
    "CAP_MKNOD",
    "CAP_NET_RAW",
    "CAP_SETGID",
    "CAP_SETUID",
    "CAP_SETFCAP",
    "CAP_SETPCAP",
    "CAP_NET_BIND_SERVICE",
    "CAP_SYS_CHROOT",
    "CAP_KILL",
    "CAP_AUDIT_WRITE",
];

/// True if adding the capability grants nothing new. `CAP_MKNOD` does not count: a container that names it gets no user namespace.
pub fn is_default_capability(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let name = format!("CAP_{}", name.strip_prefix("CAP_").unwrap_or(&name));
    name != "CAP_MKNOD" && DEFAULT_CAPABILITIES.contains(&name.as_str())
}
