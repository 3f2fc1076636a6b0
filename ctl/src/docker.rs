//! Flags and commands of Docker's client that swarmctl lacks, with the reason or an alternative for each.

/// Unsupported flags of Docker's commands. `--X-add` and `--X-rm` belong to `--X`.
const FLAGS: &[(&[&str], &str)] = &[
    (&["credential-spec"], "it is for Windows, and tasks run on Linux"),
    (&["volume", "v"], "use --mount source=NAME,target=/PATH, or type=bind,source=/PATH,target=/PATH"),
    (&["tmpfs-rm"], "use --mount-rm /PATH"),
    (&["restart"], "use --restart-condition any, on-failure or none"),
    (&["external-ca", "ca-cert", "ca-key"], "the cluster uses its built-in CA"),
    (&["memory-swap", "memory-swappiness"], "it only applies to standalone containers (`run`)"),
    (&["link", "link-local-ip", "gw-priority"], "containers find each other by name"),
];

/// Unsupported commands of Docker's client, with alternatives.
const COMMANDS: &[(&str, &[&str], &str)] = &[
    (
        "",
        &["builder", "buildx"],
        "use `swarmctl build`; `swarmctl image prune --build-cache` empties its cache",
    ),
    (
        "",
        &["manifest"],
        "nodes only store images for their own platform; to inspect a manifest in a registry, use Docker's buildx plugin: `docker buildx \
         imagetools inspect IMAGE`",
    ),
    ("", &["trust"], "images are not signed; a digest in a name (IMAGE@sha256:…) pins the content"),
    ("", &["plugin"], "the engine does not support plugins"),
    ("", &["checkpoint"], "containers start from their files, without the memory of their processes"),
    (
        "docker plugin",
        &["create", "disable", "enable", "inspect", "install", "push", "rm", "set", "upgrade"],
        NO_PLUGINS,
    ),
];

const NO_PLUGINS: &str = "the engine does not support plugins. Networks span all nodes without one, and volumes mount file servers: `docker volume create -o type=nfs`";

/// Returns the message for an unsupported flag, or `None` if Docker's client lacks it too.
pub(crate) fn flag(given: &str) -> Option<String> {
    let name = given.trim_start_matches('-');
    let noun = name.strip_suffix("-add").or_else(|| name.strip_suffix("-rm")).unwrap_or(name);
    let (_, why) = FLAGS.iter().find(|(names, _)| names.contains(&name) || names.contains(&noun))?;
    Some(format!("{given} is not supported yet: {why}"))
}

/// Does the same for a flag of the command `path`, in which its name may have another meaning.
pub(crate) fn flag_of(path: &str, given: &str) -> Option<String> {
    match (path, given) {
        ("system df", "-v" | "--verbose") => {
            Some(format!("{given} applies to a single node: run `swarmctl docker system df -v` there"))
        }
        _ => flag(given),
    }
}

/// Returns the message for an unsupported command below `path`, or `None` if Docker's client lacks it too.
pub(crate) fn command(path: &str, name: &str) -> Option<String> {
    let known = |(below, names, _): &&(&str, &[&str], _)| *below == path && names.contains(&name);
    let (_, _, instead) = COMMANDS.iter().find(known)?;
    let full = [path, name].join(" ");
    Some(format!("swarmctl does not have Docker's command `{}`: {instead}", full.trim_start()))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    /// Flags in `docker service create --help` and `update --help` of Docker 29.5.
    const CREATE: &str = "cap-add cap-drop config constraint container-label credential-spec detach dns dns-option dns-search \
        endpoint-mode entrypoint env env-file generic-resource group health-cmd health-interval health-retries \
        health-start-interval health-start-period health-timeout host hostname init isolation label limit-cpu limit-memory \
        limit-pids log-driver log-opt max-concurrent memory-swap memory-swappiness mode mount name network \
        no-healthcheck no-resolve-image oom-score-adj \
        placement-pref publish quiet read-only replicas replicas-max-per-node reserve-cpu reserve-memory restart-condition \
        restart-delay restart-max-attempts restart-window rollback-delay rollback-failure-action rollback-max-failure-ratio \
        rollback-monitor rollback-order rollback-parallelism secret stop-grace-period stop-signal sysctl tty ulimit \
        update-delay update-failure-action update-max-failure-ratio update-monitor update-order update-parallelism user \
        with-registry-auth workdir";
    const UPDATE: &str = "args cap-add cap-drop config-add config-rm constraint-add constraint-rm container-label-add \
        container-label-rm credential-spec detach dns-add dns-option-add dns-option-rm dns-rm dns-search-add dns-search-rm \
        endpoint-mode entrypoint env-add env-rm force generic-resource-add generic-resource-rm group-add group-rm health-cmd \
        health-interval health-retries health-start-interval health-start-period health-timeout host-add host-rm hostname image \
        init isolation label-add label-rm limit-cpu limit-memory limit-pids log-driver log-opt max-concurrent mount-add mount-rm \
        memory-swap memory-swappiness network-add network-rm no-healthcheck no-resolve-image oom-score-adj placement-pref-add placement-pref-rm publish-add \
        publish-rm quiet read-only replicas replicas-max-per-node reserve-cpu reserve-memory restart-condition restart-delay \
        restart-max-attempts restart-window rollback rollback-delay rollback-failure-action rollback-max-failure-ratio \
        rollback-monitor rollback-order rollback-parallelism secret-add secret-rm stop-grace-period stop-signal sysctl-add \
        sysctl-rm tty ulimit-add ulimit-rm update-delay update-failure-action update-max-failure-ratio update-monitor \
        update-order update-parallelism user with-registry-auth workdir";

    #[test]
    fn every_flag_of_services_is_taken_or_refused_with_a_reason() {
        let cli = crate::command::Cli::command();
        let service = cli.find_subcommand("service").unwrap();
        for (name, flags) in [("create", CREATE), ("update", UPDATE)] {
            let command = service.find_subcommand(name).unwrap();
            for flag in flags.split_whitespace() {
                let taken = command.get_arguments().any(|arg| arg.get_long() == Some(flag));
                let refused = super::flag(&format!("--{flag}")).is_some();
                assert!(taken != refused, "service {name} --{flag}: taken {taken}, refused {refused}");
            }
        }
    }

    #[test]
    fn no_command_is_there_and_refused() {
        let cli = crate::command::Cli::command();
        for (path, names, _) in COMMANDS {
            let mut words = path.split_whitespace();
            let parent = words.try_fold(&cli, |command, word| command.find_subcommand(word));
            for name in *names {
                assert!(parent.unwrap().find_subcommand(name).is_none(), "{path} {name}");
            }
        }
    }
}
