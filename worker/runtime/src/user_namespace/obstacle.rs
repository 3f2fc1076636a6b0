//! Settings with which a container cannot work in a user namespace.

use swarm_types::container::{ContainerNetwork, ContainerSpec, Mount, MountKind, Propagation};
use swarm_types::task::TaskSpec;
use swarm_worker_shim::capability::{DEFAULT, Set};
use swarm_worker_shim::config::{IdRange, UserNamespace};

/// Capabilities besides the default ones that have their effect in a user namespace.
const CAPABILITIES: [&str; 4] =
    ["CAP_DAC_READ_SEARCH", "CAP_NET_ADMIN", "CAP_NET_BROADCAST", "CAP_SYS_PTRACE"];

/// Beginnings of the sysctls that the kernel hides in the network namespace of a user namespace.
const HIDDEN_SYSCTLS: [&str; 4] = ["net.core.xfrm_", "net.ipv4.route.", "net.ipv4.vs.", "net.ipv6.route."];

/// Returns the reason why a container cannot have a user namespace. `joined`: those of the containers whose network, PID or
/// IPC namespace it joins.
pub(crate) fn obstacle(spec: &TaskSpec, joined: &[UserNamespace]) -> Option<String> {
    let (container, isolation) = (&spec.container, &spec.standalone.isolation);
    let privileges = &container.privileges;
    let has_devices = !(privileges.devices.is_empty()
        && isolation.cdi_devices.is_empty()
        && isolation.device_rules.is_empty());
    let cases = [
        (privileges.privileged, "it is privileged"),
        (matches!(container.network, ContainerNetwork::Host), "it uses the host's network"),
        (privileges.host_pid, "it uses the host's PID namespace"),
        (privileges.host_ipc, "it uses the host's IPC namespace"),
        (has_devices, "it uses devices of the host"),
        (mounts_ssh_agent(container), "it uses an SSH agent of the host, which checks the user ID"),
        (
            joined.iter().any(|other| other.range().is_none()),
            "it shares a namespace with a container that has none",
        ),
        (
            joined.windows(2).any(|two| two[0] != two[1]),
            "it shares namespaces with containers that have different ones",
        ),
    ];
    let found = cases.into_iter().find(|(applies, _)| *applies).map(|(_, why)| why.to_owned());
    found
        .or_else(|| capability(&privileges.cap_add))
        .or_else(|| user(container))
        .or_else(|| container.mounts.iter().find_map(mount))
        .or_else(|| container.sysctls.keys().map(String::as_str).find_map(sysctl))
}

/// True if `SSH_AUTH_SOCK` is in a bind mount. Only the spec's variables count, because an image must not choose.
fn mounts_ssh_agent(container: &ContainerSpec) -> bool {
    let sockets = container.env.iter().filter_map(|pair| pair.strip_prefix("SSH_AUTH_SOCK="));
    let binds = || container.mounts.iter().filter(|mount| matches!(mount.kind, MountKind::Bind { .. }));
    sockets.map(std::path::Path::new).any(|socket| binds().any(|mount| socket.starts_with(&mount.target)))
}

fn capability(added: &[String]) -> Option<String> {
    // `CAP_MKNOD` is a default one, but a container that names it needs its effect.
    let works = |name: &str| name != "CAP_MKNOD" && (DEFAULT.contains(&name) || CAPABILITIES.contains(&name));
    let name = Set::parse(added).ok()?.names().into_iter().find(|name| !works(name.as_str()))?;
    Some(format!("it adds {name}, which only has an effect on the host"))
}

fn user(container: &ContainerSpec) -> Option<String> {
    let (user, group) = container.user.split_once(':').unwrap_or((container.user.as_str(), ""));
    let groups = container.groups.iter().map(|group| ("group", group.as_str()));
    [("user", user), ("group", group)].into_iter().chain(groups).find_map(|(kind, name)| {
        let id = name.parse::<u32>().ok().filter(|id| *id >= IdRange::SIZE)?;
        Some(format!("its {kind} {id} is above {}", IdRange::SIZE - 1))
    })
}

fn mount(mount: &Mount) -> Option<String> {
    let cannot_map = match &mount.kind {
        MountKind::Bind { propagation: Propagation::RPrivate | Propagation::Private, .. } => {
            ["/proc", "/sys"].into_iter().any(|dir| std::path::Path::new(&mount.source).starts_with(dir))
        }
        // Mounts that arrive later would have the host's owners.
        MountKind::Bind { .. } => return Some(format!("the mount at {} propagates mounts", mount.target)),
        MountKind::Volume(volume) => {
            volume.options.get("type").is_some_and(|kind| kind.starts_with("nfs") || kind == "cifs")
        }
        MountKind::Tmpfs { .. } => false,
    };
    cannot_map.then(|| format!("the mount at {} cannot map owners", mount.target))
}

fn sysctl(name: &str) -> Option<String> {
    let dotted = name.replace('/', ".");
    let is_hidden = HIDDEN_SYSCTLS.into_iter().any(|hidden| dotted.starts_with(hidden));
    is_hidden.then(|| format!("it sets {name}, which the kernel hides in a user namespace"))
}

#[cfg(test)]
mod tests {
    use swarm_types::container::{Device, VolumeMount};

    use super::*;

    fn at_m(kind: MountKind, source: &str) -> Mount {
        Mount { kind, source: source.into(), target: "/m".into(), read_only: false }
    }

    fn bind(source: &str, propagation: Propagation) -> Mount {
        at_m(
            MountKind::Bind {
                propagation,
                recursive: true,
                writable_below: false,
                make_source: false,
                follow: Default::default(),
            },
            source,
        )
    }

    fn volume(kind: &str) -> Mount {
        let options = [("type".to_owned(), kind.to_owned())].into();
        at_m(MountKind::Volume(VolumeMount { options, ..VolumeMount::default() }), "data")
    }

    fn why(change: impl FnOnce(&mut ContainerSpec)) -> String {
        let mut spec = TaskSpec::default();
        change(&mut spec.container);
        obstacle(&spec, &[]).unwrap_or_default()
    }

    #[test]
    fn settings_that_cannot_work_are_named() {
        let adds = |name: &str| why(|c| c.privileges.cap_add.push(name.into()));
        let sets = |name: &str| why(|c| c.sysctls = [(name.to_owned(), "1".to_owned())].into());
        let mounts = |mount: Mount| why(|c| c.mounts.push(mount));
        let with_agent =
            |mount| why(|c| (c.mounts, c.env) = (vec![mount], vec!["SSH_AUTH_SOCK=/m/s".into()]));
        let unmapped = "the mount at /m cannot map owners";
        for (found, expected) in [
            (why(|_| {}), ""),
            (why(|c| c.privileges.no_seccomp = true), ""),
            (why(|c| c.privileges.privileged = true), "it is privileged"),
            (why(|c| c.network = ContainerNetwork::Host), "it uses the host's network"),
            (why(|c| c.privileges.host_pid = true), "it uses the host's PID namespace"),
            (why(|c| c.privileges.host_ipc = true), "it uses the host's IPC namespace"),
            (why(|c| c.privileges.devices.push(Device::default())), "it uses devices of the host"),
            (adds("CAP_NET_ADMIN") + &adds("sys_ptrace") + &adds("CAP_CHOWN"), ""),
            (adds("CAP_IPC_LOCK"), "it adds CAP_IPC_LOCK, which only has an effect on the host"),
            (adds("sys_nice"), "it adds CAP_SYS_NICE, which only has an effect on the host"),
            (adds("CAP_SYS_TIME"), "it adds CAP_SYS_TIME, which only has an effect on the host"),
            (adds("CAP_SYS_ADMIN"), "it adds CAP_SYS_ADMIN, which only has an effect on the host"),
            (adds("CAP_MKNOD"), "it adds CAP_MKNOD, which only has an effect on the host"),
            (adds("ALL"), "it adds CAP_LINUX_IMMUTABLE, which only has an effect on the host"),
            (why(|c| c.user = "65535:web".into()), ""),
            (why(|c| c.user = "65536".into()), "its user 65536 is above 65535"),
            (why(|c| c.user = "web:100000".into()), "its group 100000 is above 65535"),
            (why(|c| c.groups.push("70000".into())), "its group 70000 is above 65535"),
            (mounts(bind("/system", Propagation::RPrivate)) + &mounts(volume("tmpfs")), ""),
            (mounts(bind("/proc", Propagation::RPrivate)), unmapped),
            (mounts(bind("/sys/fs/cgroup", Propagation::Private)), unmapped),
            (mounts(volume("nfs4")), unmapped),
            (mounts(bind("/srv", Propagation::RSlave)), "the mount at /m propagates mounts"),
            (with_agent(volume("tmpfs")), ""),
            (
                with_agent(bind("/run/agent", Propagation::RPrivate)),
                "it uses an SSH agent of the host, which checks the user ID",
            ),
            (sets("net.core.somaxconn"), ""),
            (
                sets("net/ipv6/route/flush"),
                "it sets net/ipv6/route/flush, which the kernel hides in a user namespace",
            ),
        ] {
            assert_eq!(found, expected);
        }
        let mut spec = TaskSpec::default();
        spec.standalone.isolation.cdi_devices.push("example.test/gpu=0".into());
        assert_eq!(obstacle(&spec, &[]).unwrap(), "it uses devices of the host");
    }

    #[test]
    fn joined_containers_must_have_the_same_one() {
        let [a, b] = [0, 1].map(|number| UserNamespace::Range(IdRange::nth(number).unwrap()));
        let joining = |joined: &[UserNamespace]| obstacle(&TaskSpec::default(), joined).unwrap_or_default();
        assert_eq!(joining(&[a.clone(), a.clone()]), "");
        assert_eq!(joining(&[a, b]), "it shares namespaces with containers that have different ones");
        assert_eq!(joining(&[UserNamespace::Host]), "it shares a namespace with a container that has none");
    }
}
