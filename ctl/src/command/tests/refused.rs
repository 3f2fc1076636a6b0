//! Checks that each command and flag of Docker is either accepted or refused with a reason.

use clap::CommandFactory;
use swarm_ctl_docker::missing::{self, COMMANDS};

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
            let refused = missing::flag(&format!("--{flag}")).is_some();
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
