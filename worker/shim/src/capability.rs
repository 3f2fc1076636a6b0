//! Capabilities: converts names to bits, and contains the default set of a container.

pub use swarm_types::container::DEFAULT_CAPABILITIES as DEFAULT;

/// Every capability, in the kernel's order: the index is the number.
const NAMES: &[&str] = &[
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_DAC_READ_SEARCH",
    "CAP_FOWNER",
    "CAP_FSETID",
    "CAP_KILL",
    "CAP_SETGID",
    "CAP_SETUID",
    "CAP_SETPCAP",
    "CAP_LINUX_IMMUTABLE",
    "CAP_NET_BIND_SERVICE",
    "CAP_NET_BROADCAST",
    "CAP_NET_ADMIN",
    "CAP_NET_RAW",
    "CAP_IPC_LOCK",
    "CAP_IPC_OWNER",
    "CAP_SYS_MODULE",
    "CAP_SYS_RAWIO",
    "CAP_SYS_CHROOT",
    "CAP_SYS_PTRACE",
    "CAP_SYS_PACCT",
    "CAP_SYS_ADMIN",
    "CAP_SYS_BOOT",
    "CAP_SYS_NICE",
    "CAP_SYS_RESOURCE",
    "CAP_SYS_TIME",
    "CAP_SYS_TTY_CONFIG",
    "CAP_MKNOD",
    "CAP_LEASE",
    "CAP_AUDIT_WRITE",
    "CAP_AUDIT_CONTROL",
    "CAP_SETFCAP",
    "CAP_MAC_OVERRIDE",
    "CAP_MAC_ADMIN",
    "CAP_SYSLOG",
    "CAP_WAKE_ALARM",
    "CAP_BLOCK_SUSPEND",
    "CAP_AUDIT_READ",
    "CAP_PERFMON",
    "CAP_BPF",
    "CAP_CHECKPOINT_RESTORE",
];

/// Number of known capabilities.
pub const COUNT: usize = NAMES.len();

/// Set of capabilities, as the kernel's 64-bit mask.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Set(pub u64);

impl Set {
    /// Parses names, with or without `CAP_`, in any case; `ALL` stands for all capabilities.
    ///
    /// # Errors
    /// The first unknown name.
    pub fn parse<S: AsRef<str>>(names: &[S]) -> Result<Self, String> {
        names.iter().try_fold(Self(0), |set, name| {
            let upper = name.as_ref().to_ascii_uppercase();
            if upper == "ALL" {
                return Ok(Self((1 << COUNT) - 1));
            }
            let full = if upper.starts_with("CAP_") { upper } else { format!("CAP_{upper}") };
            match NAMES.iter().position(|n| *n == full) {
                Some(bit) => Ok(Self(set.0 | 1 << bit)),
                None => Err(name.as_ref().to_owned()),
            }
        })
    }

    /// Returns Docker's default set with `add` and without `drop` (`--cap-add`, `--cap-drop`). A name in both
    /// is added; `ALL` on one side has lower priority than names on the other.
    ///
    /// # Errors
    /// The first unknown name.
    pub fn of<S: AsRef<str>>(add: &[S], drop: &[S]) -> Result<Self, String> {
        let is_all = |name: &&S| name.as_ref().eq_ignore_ascii_case("ALL");
        let named = |names: &[S]| Self::parse(&names.iter().filter(|n| !is_all(n)).collect::<Vec<_>>());
        let (added, dropped) = (named(add)?, named(drop)?);
        if add.iter().any(|name| is_all(&name)) {
            return Ok(Self(Self::parse(&["ALL"])?.0 & !dropped.0));
        }
        let kept = if drop.iter().any(|name| is_all(&name)) { 0 } else { Self::parse(DEFAULT)?.0 };
        Ok(Self(kept & !dropped.0 | added.0))
    }

    /// Returns the names in the format that [`Set::parse`] reads.
    pub fn names(self) -> Vec<String> {
        let bits = NAMES.iter().enumerate().filter(|(bit, _)| self.0 & (1 << bit) != 0);
        bits.map(|(_, name)| (*name).to_owned()).collect()
    }

    /// True if the set contains `name` (`CAP_…`).
    pub fn has(self, name: &str) -> bool {
        NAMES.iter().position(|n| *n == name).is_some_and(|bit| self.0 & (1 << bit) != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_is_dockers_mask() {
        assert_eq!(Set::parse(DEFAULT).expect("known names").0, 0xa804_25fb);
    }

    #[test]
    fn added_and_dropped_as_docker_does() {
        let of = |add: &[&str], drop: &[&str]| Set::of(add, drop).map(Set::names);
        let default = Set::parse(DEFAULT).expect("known names");
        assert_eq!(of(&[], &[]), Ok(default.names()));
        assert_eq!(Set::parse(&default.names()), Ok(default));
        assert_eq!(of(&["net_admin"], &["ALL"]), Ok(vec!["CAP_NET_ADMIN".to_owned()]));
        assert_eq!(of(&["CHOWN"], &["chown", "ALL"]), Ok(vec!["CAP_CHOWN".to_owned()]));
        assert_eq!(of(&["all"], &["SYS_ADMIN"]).map(|names| names.len()), Ok(COUNT - 1));
        let changed = Set::of(&["SYS_TIME"], &["MKNOD"]).expect("known names");
        assert!(changed.has("CAP_SYS_TIME") && !changed.has("CAP_MKNOD") && changed.has("CAP_CHOWN"));
        assert_eq!(of(&["FLY"], &[]), Err("FLY".to_owned()));
    }

    #[test]
    fn names_are_read_loosely_and_checked() {
        assert_eq!(Set::parse(&["net_admin"]), Set::parse(&["CAP_NET_ADMIN"]));
        assert_eq!(Set::parse(&["CAP_FLY"]), Err("CAP_FLY".to_owned()));
        assert!(Set::parse(&["all"]).expect("all").has("CAP_BPF"));
    }
}
