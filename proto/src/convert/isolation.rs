//! Isolation of standalone containers.

use swarm_types::id::TaskId;
use swarm_types::standalone::isolation::{Ipc, Isolation};

use super::{Malformed, id};
use crate::v1;
use v1::isolation::Paths;

impl From<&Isolation> for v1::Isolation {
    fn from(i: &Isolation) -> Self {
        let paths = |paths: &Option<Vec<String>>| paths.as_ref().map(|all| Paths { paths: all.clone() });
        v1::Isolation {
            pid_of: i.pid_of.map(|other| other.to_string()).unwrap_or_default(),
            ipc_of: match i.ipc {
                Ipc::Container(other) => other.to_string(),
                Ipc::Private | Ipc::Shareable | Ipc::None => String::new(),
            },
            shareable_ipc: i.ipc == Ipc::Shareable,
            no_shared_memory: i.ipc == Ipc::None,
            host_uts: i.host_uts,
            host_cgroups: i.host_cgroups,
            device_rules: i.device_rules.clone(),
            masked_paths: paths(&i.masked_paths),
            read_only_paths: paths(&i.read_only_paths),
            seccomp_profile: i.seccomp_profile.clone(),
            cgroup_parent: i.cgroup_parent.clone(),
            cdi_devices: i.cdi_devices.clone(),
        }
    }
}

impl TryFrom<v1::Isolation> for Isolation {
    type Error = Malformed;
    fn try_from(i: v1::Isolation) -> Result<Self, Malformed> {
        let pid_of: TaskId = id(&i.pid_of, "pid_of")?;
        let ipc_of: TaskId = id(&i.ipc_of, "ipc_of")?;
        Ok(Isolation {
            pid_of: (!pid_of.is_empty()).then_some(pid_of),
            ipc: match () {
                () if !ipc_of.is_empty() => Ipc::Container(ipc_of),
                () if i.no_shared_memory => Ipc::None,
                () if i.shareable_ipc => Ipc::Shareable,
                () => Ipc::Private,
            },
            host_uts: i.host_uts,
            host_cgroups: i.host_cgroups,
            device_rules: i.device_rules,
            masked_paths: i.masked_paths.map(|all| all.paths),
            read_only_paths: i.read_only_paths.map(|all| all.paths),
            seccomp_profile: i.seccomp_profile,
            cgroup_parent: i.cgroup_parent,
            cdi_devices: i.cdi_devices,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_ipc_namespace_goes_through_unchanged() {
        for ipc in [Ipc::Private, Ipc::Shareable, Ipc::None, Ipc::Container("other".into())] {
            let isolation = Isolation { ipc, ..Isolation::default() };
            assert_eq!(Isolation::try_from(v1::Isolation::from(&isolation)), Ok(isolation));
        }
        let malformed = v1::Isolation { pid_of: "a b".into(), ..v1::Isolation::default() };
        assert_eq!(Isolation::try_from(malformed).unwrap_err().field, "pid_of");
    }
}
