//! Container settings that have the same form in all interfaces: their names in each, and their valid values.
//!
//! Docker's API, `inspect --pretty` and `stack diff` go through [`SETTINGS`], so they need no code for one setting.

use std::net::IpAddr;

use crate::container::ContainerSpec;
use crate::meta::Labels;
use crate::valid::{HOSTNAME, Invalid, invalid, is_hostname, no_nul};

/// A container setting with its names.
#[derive(Debug)]
pub struct Setting {
    /// Title in `inspect --pretty`.
    pub title: &'static str,
    /// Key in stack files.
    pub compose: &'static str,
    /// Field of a service's `ContainerSpec` in Docker's API; `A.B` is the field `B` of the object `A`.
    pub service: &'static str,
    /// Field of `HostConfig` in Docker's API.
    pub host_config: &'static str,
    /// Returns the value.
    pub value: fn(&ContainerSpec) -> Value<'_>,
    /// Returns the value, to be changed.
    pub value_mut: fn(&mut ContainerSpec) -> ValueMut<'_>,
    /// Copies the value from the first spec to the second. Set if only swarmd's services have the field: Docker's clients
    /// omit it when they update a service, so its stored value is copied to the new spec.
    pub keep: Option<fn(&ContainerSpec, &mut ContainerSpec)>,
}

/// All settings, in the order in which they are shown.
pub const SETTINGS: &[Setting] = &[
    Setting {
        title: "Sysctl",
        compose: "sysctls",
        service: "Sysctls",
        host_config: "Sysctls",
        value: |spec| Value::Pairs(&spec.sysctls),
        value_mut: |spec| ValueMut::Pairs(&mut spec.sysctls),
        keep: None,
    },
    Setting {
        title: "DNS Servers",
        compose: "dns",
        service: "DNSConfig.Nameservers",
        host_config: "Dns",
        value: |spec| Value::Addresses(&spec.dns.servers),
        value_mut: |spec| ValueMut::Addresses(&mut spec.dns.servers),
        keep: None,
    },
    Setting {
        title: "DNS Search",
        compose: "dns_search",
        service: "DNSConfig.Search",
        host_config: "DnsSearch",
        value: |spec| Value::Words(&spec.dns.search),
        value_mut: |spec| ValueMut::Words(&mut spec.dns.search),
        keep: None,
    },
    Setting {
        title: "DNS Options",
        compose: "dns_opt",
        service: "DNSConfig.Options",
        host_config: "DnsOptions",
        value: |spec| Value::Words(&spec.dns.options),
        value_mut: |spec| ValueMut::Words(&mut spec.dns.options),
        keep: None,
    },
    Setting {
        title: "OOM Score Adj",
        compose: "oom_score_adj",
        service: "OomScoreAdj",
        host_config: "OomScoreAdj",
        value: |spec| Value::Number(spec.oom_score_adj),
        value_mut: |spec| ValueMut::Number(&mut spec.oom_score_adj),
        keep: None,
    },
    Setting {
        title: "Shm Size",
        compose: "shm_size",
        service: "ShmSize",
        host_config: "ShmSize",
        value: |spec| Value::Size(spec.shm_bytes),
        value_mut: |spec| ValueMut::Size(&mut spec.shm_bytes),
        keep: Some(|stored, new| new.shm_bytes = stored.shm_bytes),
    },
    Setting {
        title: "CPU Shares",
        compose: "cpu_shares",
        service: "CpuShares",
        host_config: "CpuShares",
        value: |spec| Value::Number(spec.cpu_shares),
        value_mut: |spec| ValueMut::Number(&mut spec.cpu_shares),
        keep: Some(|stored, new| new.cpu_shares = stored.cpu_shares),
    },
];

/// Checks the values.
pub(crate) fn check(spec: &ContainerSpec) -> Result<(), Invalid> {
    spec.sysctls.iter().try_for_each(|(name, value)| sysctl(name, value))?;
    let is_domain = |name: &String| name == "." || is_hostname(name.trim_end_matches('.'));
    if let Some(odd) = spec.dns.search.iter().find(|name| !is_domain(name)) {
        return invalid("dns-search", format!("{odd:?} {HOSTNAME}"));
    }
    if let Some(odd) = spec.dns.options.iter().find(|o| o.is_empty() || o.contains(char::is_whitespace)) {
        return invalid("dns-option", format!("{odd:?} is not a valid resolv.conf(5) option"));
    }
    if !(-1000..=1000).contains(&spec.oom_score_adj) {
        return invalid("oom-score-adj", format!("{} is not between -1000 and 1000", spec.oom_score_adj));
    }
    // The range of `cpu.shares` in Linux.
    if spec.cpu_shares != 0 && !(2..=262_144).contains(&spec.cpu_shares) {
        return invalid("cpu-shares", format!("{} is not between 2 and 262144", spec.cpu_shares));
    }
    Ok(())
}

/// Accepts only settings of a container's own namespaces. The node finds out if its kernel has them.
fn sysctl(name: &str, value: &str) -> Result<(), Invalid> {
    let plain = name.replace('/', ".");
    let kernel = ["kernel.msg", "kernel.sem", "kernel.shm"].iter().any(|own| plain.starts_with(own));
    if !(plain.starts_with("net.") || plain.starts_with("fs.mqueue.") || kernel) {
        return invalid(
            "sysctl",
            format!(
                "`{name}` is a host-wide setting: a container can only set net.*, fs.mqueue.* and kernel.{{msg,sem,shm}}*"
            ),
        );
    }
    no_nul("sysctl", value)
}

/// Value of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Value<'a> {
    /// A number; 0 is the default.
    Number(i32),
    /// Number of bytes; 0 is the default.
    Size(u64),
    /// A list of words.
    Words(&'a [String]),
    /// A list of IP addresses.
    Addresses(&'a [IpAddr]),
    /// Names with values.
    Pairs(&'a Labels),
}

/// Value of a setting, to be changed.
#[derive(Debug, PartialEq, Eq)]
pub enum ValueMut<'a> {
    Number(&'a mut i32),
    Size(&'a mut u64),
    Words(&'a mut Vec<String>),
    Addresses(&'a mut Vec<IpAddr>),
    Pairs(&'a mut Labels),
}

impl Value<'_> {
    /// True for 0 and for an empty list.
    pub fn is_default(self) -> bool {
        match self {
            Value::Number(number) => number == 0,
            Value::Size(bytes) => bytes == 0,
            Value::Words(words) => words.is_empty(),
            Value::Addresses(all) => all.is_empty(),
            Value::Pairs(pairs) => pairs.is_empty(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::DnsSettings;

    /// The compiler reports a new field of [`ContainerSpec`] here. List it in [`SETTINGS`]. If it has other forms in
    /// other interfaces, list it as `_` below, and read and show it in the same files as `ulimits`.
    #[test]
    fn every_field_is_listed_or_has_forms_of_its_own() {
        let mut spec = ContainerSpec::default();
        assert!(SETTINGS.iter().all(|setting| (setting.value)(&spec).is_default()));
        crate::testing::set_all(&mut spec);
        assert!(SETTINGS.iter().all(|setting| !(setting.value)(&spec).is_default()));
        let ContainerSpec {
            sysctls,
            dns: DnsSettings { servers, search, options },
            oom_score_adj,
            shm_bytes,
            cpu_shares,
            // Fields with forms of their own.
            image: _,
            entrypoint: _,
            args: _,
            env: _,
            hostname: _,
            dir: _,
            user: _,
            labels: _,
            mounts: _,
            stop_signal: _,
            stop_grace_period: _,
            read_only: _,
            network: _,
            hosts: _,
            data: _,
            health: _,
            groups: _,
            tty: _,
            no_pull: _,
            open_stdin: _,
            init: _,
            privileges: _,
            ulimits: _,
            log: _,
        } = spec;
        assert!(!sysctls.is_empty() && !servers.is_empty() && !search.is_empty() && !options.is_empty());
        assert!(oom_score_adj != 0 && shm_bytes != 0 && cpu_shares != 0);
    }

    #[test]
    fn refusals_name_the_field() {
        let field = |change: fn(&mut ContainerSpec)| {
            let mut spec = ContainerSpec::default();
            change(&mut spec);
            check(&spec).err().map(|e| e.field).unwrap_or_default()
        };
        assert_eq!(field(|_| ()), "");
        assert_eq!(field(|c| drop(c.sysctls.insert("net.core.somaxconn".into(), "9".into()))), "");
        assert_eq!(field(|c| drop(c.sysctls.insert("vm.swappiness".into(), "9".into()))), "sysctl");
        assert_eq!(field(|c| c.oom_score_adj = 1001), "oom-score-adj");
        assert_eq!(field(|c| c.cpu_shares = 2), "");
        assert_eq!(field(|c| c.cpu_shares = 1), "cpu-shares");
        assert_eq!(field(|c| c.dns.search = vec!["a b".into()]), "dns-search");
        assert_eq!(field(|c| c.dns.options = vec!["a b".into()]), "dns-option");
    }
}
