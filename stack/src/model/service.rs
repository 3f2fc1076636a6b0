//! Services of a stack.

use std::collections::BTreeMap;

use swarm_types::container::ContainerSpec;

use super::build::{Build, Develop};
use super::container::{EnvFile, Healthcheck, Hook, Logging, Ulimit};
use super::deploy::Deploy;
use super::device::{BlockIo, DeviceMapping, Gpus};
use super::extra_hosts::ExtraHosts;
use super::mount::Mount;
use super::port::Port;
use super::pull_policy::PullPolicy;
use super::source::FileReference;
use super::{AnyOptions, Options};
use crate::value::Support::{Ignored, Unneeded, Used};
use crate::value::collection::{Named, OneOrMore};
use crate::value::command::Command;
use crate::value::object::object;
use crate::value::pairs::{Labels, Variables};
use crate::value::path::HostPath;
use crate::value::scalar::{Bytes, Cpus, Flag, Time, words};

/// Remark for keys that share memory, processes or names within one machine.
const ONE_HOST: &str = "tasks of a service run on many nodes, each in its own namespaces: remove it";
const CPU: &str = "use `deploy.resources.limits.cpus`";
const MEMORY: &str = "use `deploy.resources.limits.memory`";
const ADDRESS: &str = "managers choose the addresses of tasks: reach a service by its name";
const WINDOWS: &str = "it is Windows-only, and nodes run Linux: remove it";
const HOST_ACCESS: &str = "on nodes whose swarmd was started with --allow-host-access";
const HOST_NAMESPACE: &str = "`host`, on nodes whose swarmd was started with --allow-host-access";
const NO_HOOKS: &str = "run it in the command of the service";
const BUILD: &str = "nodes pull images: build and push it, and name it with `image`";

object! {
    /// A service.
    Service {
        /// Annotations for the container runtime.
        annotations: Labels = Unneeded("use `labels`");
        /// True if `docker compose up` shows the output.
        attach: Option<Flag> = Unneeded("read the output with `swarmctl service logs`");
        /// Build settings of the image.
        build: Option<Build> = Ignored(BUILD);
        /// Weights and rate limits for disks.
        blkio_config: Option<BlockIo> = Ignored("disks differ between nodes: choose nodes by `deploy.placement.constraints`");
        /// Linux capabilities added to the default ones.
        cap_add: Vec<String> = Used("");
        /// Linux capabilities removed from the default ones.
        cap_drop: Vec<String> = Used("");
        /// Control group namespace.
        cgroup: Option<String> = Ignored(ONE_HOST);
        /// Control group namespace; Docker's name of the key in version 3.10.
        cgroupns_mode: Option<String> = Ignored(ONE_HOST);
        /// Parent control group on the node.
        cgroup_parent: Option<String> = Ignored("use `deploy.resources`");
        /// Arguments of the entrypoint; default: the image's.
        command: Option<Command> = Used("a string is split into arguments, as in a shell");
        /// Configs that the containers read.
        configs: Vec<FileReference> = Used("");
        /// Name of the container.
        container_name: Option<String> = Used("another name of the service on its networks");
        /// Number of CPUs, only for Windows.
        cpu_count: Option<u64> = Ignored(CPU);
        /// Share of the CPUs in percent, only for Windows.
        cpu_percent: Option<u64> = Ignored(CPU);
        /// Weight of the CPU time relative to other containers.
        cpu_shares: Option<i64> = Used("");
        /// CPU time within a period, in microseconds.
        cpu_quota: Option<i64> = Ignored(CPU);
        /// Length of the period in microseconds.
        cpu_period: Option<String> = Ignored(CPU);
        /// Period of the real-time scheduler.
        cpu_rt_period: Option<String> = Ignored(CPU);
        /// CPU time for the real-time scheduler.
        cpu_rt_runtime: Option<String> = Ignored(CPU);
        /// Maximum CPU time, in CPUs.
        cpus: Option<Cpus> = Used("becomes `deploy.resources.limits.cpus`");
        /// CPUs on which the container runs.
        cpuset: Option<String> = Ignored(CPU);
        /// Credential spec, only for Windows.
        credential_spec: Option<CredentialSpec> = Unneeded(WINDOWS);
        /// Services that must be ready before this one starts.
        depends_on: Named<Dependency> = Used("");
        /// Settings of the service in the cluster.
        deploy: Option<Deploy> = Used("");
        /// Settings of `docker compose watch`.
        develop: Option<Develop> = Unneeded("it is for `docker compose watch`: remove it");
        /// Device rules of the control group.
        device_cgroup_rules: Vec<String> = Ignored("list the devices in `devices`");
        /// Devices of the node that the container can use.
        devices: Vec<DeviceMapping> = Used(HOST_ACCESS);
        /// DNS servers.
        dns: OneOrMore<String> = Used("");
        /// Options of `resolv.conf`.
        dns_opt: Vec<String> = Used("");
        /// Search domains for short names.
        dns_search: OneOrMore<String> = Used("");
        /// Domain name of the container.
        domainname: Option<String> = Ignored("put the full name in `hostname`");
        /// Program of the container; default: the image's entrypoint.
        entrypoint: Option<Command> = Used("a string is split into arguments, as in a shell");
        /// Files with environment variables. Empty after loading, when the variables are in `environment`.
        env_file: OneOrMore<EnvFile> = Used("read when the stack is deployed; `environment` wins");
        /// Environment variables.
        environment: Variables = Used("a variable without a value is taken from the shell or `.env`; if it is not set there, the image's value is removed");
        /// Ports that are open to other services.
        expose: Vec<String> = Unneeded("services on the same network can reach all of each other's ports: remove it");
        /// Links to containers of other projects.
        external_links: Vec<String> = Ignored("put both services on an `external` network");
        /// Host names with their addresses.
        extra_hosts: ExtraHosts = Used("");
        /// GPUs of the node.
        gpus: Gpus = Ignored("use `deploy.resources.reservations.devices`");
        /// Additional groups of the user.
        group_add: Vec<String> = Used("");
        /// Health check.
        healthcheck: Option<Healthcheck> = Used("");
        /// Host name of the container.
        hostname: Option<String> = Used("may be a template such as `{{.Node.Hostname}}`");
        /// Image of the container.
        image: Option<String> = Used("");
        /// True if an init process runs in the container and reaps orphans.
        init: Option<Flag> = Used("");
        /// IPC namespace.
        ipc: Option<String> = Used(HOST_NAMESPACE);
        /// Isolation technology, only for Windows.
        isolation: Option<String> = Unneeded(WINDOWS);
        /// Labels of the containers.
        labels: Labels = Used("labels of the containers; those of the service are in `deploy.labels`");
        /// Files with labels. Empty after loading, when the labels are in `labels`.
        label_file: OneOrMore<HostPath> = Used("read when the stack is deployed; `labels` wins");
        /// Other services, each with an optional additional name: `SERVICE[:ALIAS]`.
        links: Vec<String> = Used("`SERVICE:ALIAS` gives the other service a second name on its networks");
        /// Log settings.
        logging: Option<Logging> = Used("");
        /// MAC address of the network device.
        mac_address: Option<String> = Ignored(ADDRESS);
        /// Maximum memory in bytes.
        mem_limit: Option<Bytes> = Used("becomes `deploy.resources.limits.memory`");
        /// Reserved memory in bytes.
        mem_reservation: Option<Bytes> = Used("becomes `deploy.resources.reservations.memory`");
        /// Tendency of the kernel to swap out the container's memory.
        mem_swappiness: Option<u64> = Ignored(MEMORY);
        /// Maximum of memory and swap together; -1: unlimited.
        memswap_limit: Option<String> = Ignored(MEMORY);
        /// Language models that the service uses.
        models: Named<ModelBinding> = Ignored("run the model as a service, and give its address in `environment`");
        /// Network mode: `host`, `none`, `bridge`, or the network of another service or container.
        network_mode: Option<String> = Used("`host`, `bridge` and `none`; `service:` and `container:` are errors");
        /// Networks of the service; if it is empty, `default`.
        networks: Named<ServiceNetwork> = Used("");
        /// True if the kernel does not kill the container when memory runs out.
        oom_kill_disable: bool = Ignored(MEMORY);
        /// OOM score adjustment: the higher, the sooner the kernel kills the container when memory runs out.
        oom_score_adj: Option<i64> = Used("");
        /// PID namespace.
        pid: Option<String> = Used(HOST_NAMESPACE);
        /// Maximum number of processes and threads; -1: unlimited.
        pids_limit: Option<i64> = Used("becomes `deploy.resources.limits.pids`");
        /// Platform of the image.
        platform: Option<String> = Used("tasks run on nodes of this platform");
        /// Published ports.
        ports: Vec<Port> = Used("");
        /// Commands to run after the start.
        post_start: Vec<Hook> = Ignored(NO_HOOKS);
        /// Commands to run before the stop.
        pre_stop: Vec<Hook> = Ignored(NO_HOOKS);
        /// True if the container has all privileges of the node's root user.
        privileged: bool = Used(HOST_ACCESS);
        /// Profiles. If there are any, the service is part of the stack only when one of them is chosen.
        profiles: Vec<String> = Used("chosen with `--profile` or COMPOSE_PROFILES");
        /// External program that runs the service.
        provider: Option<Provider> = Ignored("nodes run containers only: give the service an `image`");
        /// Cases in which a deploy looks up the image in the registry.
        pull_policy: Option<PullPolicy> = Used("when `stack deploy` resolves the tag in the registry; with `never`, nodes do not contact a registry either");
        /// Maximum age of the image.
        pull_refresh_after: Option<Time> = Used("for `pull_policy: refresh`");
        /// True if the root file system is mounted read-only.
        read_only: bool = Used("");
        /// Restart condition: `no`, `always`, `unless-stopped` or `on-failure[:TIMES]`.
        restart: Option<String> = Used("becomes `deploy.restart_policy`, if there is none");
        /// Container runtime.
        runtime: Option<String> = Ignored("nodes have one runtime: remove it");
        /// Number of tasks.
        scale: Option<u64> = Used("becomes `deploy.replicas`");
        /// Secrets that the containers read.
        secrets: Vec<FileReference> = Used("");
        /// Profiles of SELinux, AppArmor and seccomp, and `no-new-privileges`.
        security_opt: Vec<String> = Used("`no-new-privileges`, `seccomp:unconfined`, `apparmor:PROFILE` and `label:OPTION`");
        /// Size of `/dev/shm`.
        shm_size: Option<Bytes> = Used("");
        /// True if standard input stays open.
        stdin_open: bool = Used("");
        /// Time between the stop signal and SIGKILL.
        stop_grace_period: Option<Time> = Used("");
        /// Signal that stops the container.
        stop_signal: Option<String> = Used("");
        /// Options of the storage driver.
        storage_opt: Options = Ignored("nodes have one storage driver, without options");
        /// Kernel settings (sysctl) of the container.
        sysctls: Labels = Used("");
        /// Tmpfs mounts, `TARGET[:OPTIONS]`.
        tmpfs: OneOrMore<String> = Used("");
        /// True if the container has a terminal.
        tty: bool = Used("");
        /// Resource limits of the processes.
        ulimits: BTreeMap<String, Ulimit> = Used("");
        /// True if the container can use Docker's socket and credentials.
        use_api_socket: bool = Ignored("mount the socket as a volume");
        /// User that runs the program.
        user: Option<String> = Used("");
        /// User namespace.
        userns_mode: Option<String> = Used("`host`: no separate user namespace");
        /// UTS namespace, which contains the host name.
        uts: Option<String> = Ignored(ONE_HOST);
        /// Mounts.
        volumes: Vec<Mount> = Used("");
        /// Services or containers whose mounts are copied.
        volumes_from: Vec<String> = crate::value::Support::Refused("mount the same volume in both services");
        /// Working directory.
        working_dir: Option<String> = Used("");
    }
}

impl Service {
    /// Returns the pull policy. `refresh` is replaced by its time.
    pub fn resolved_pull_policy(&self) -> Option<PullPolicy> {
        match (self.pull_policy?, self.pull_refresh_after) {
            (PullPolicy::Refresh, Some(time)) => Some(PullPolicy::Every(time.0)),
            (policy, _) => Some(policy),
        }
    }

    /// Returns the container settings whose keys are converted without a message, for stacks and for `compose up`.
    pub fn settings(&self) -> ContainerSpec {
        ContainerSpec {
            sysctls: self.sysctls.0.clone(),
            oom_score_adj: number(self.oom_score_adj),
            cpu_shares: number(self.cpu_shares),
            shm_bytes: self.shm_size.map_or(0, |size| size.0),
            ..ContainerSpec::default()
        }
    }
}

/// Returns the number of a setting. One beyond 32 bits stays out of range, so that the check of the spec refuses it.
fn number(value: Option<i64>) -> i32 {
    i32::try_from(value.unwrap_or_default()).unwrap_or(i32::MAX)
}

words! {
    /// Condition of a dependency.
    Condition {
        Started = "service_started", Healthy = "service_healthy", Completed = "service_completed_successfully",
    }
}

object! {
    /// A dependency on another service.
    Dependency {
        /// Condition that the other service must meet.
        condition: Option<Condition> = Used("");
        /// True if this service restarts when the other one does.
        restart: bool = Unneeded("a service that is replaced keeps its name and address: nothing has to restart");
        /// `false` if the other service may be missing.
        required: Option<Flag> = Used("");
    }
}

object! {
    /// Attachment of a service to a network.
    ServiceNetwork {
        /// Additional names of the service on the network.
        aliases: Vec<String> = Used("");
        /// Options of the network's driver.
        driver_opts: Options = Used("");
        /// Name of the network device in the container.
        interface_name: Option<String> = Ignored("networks choose the names of their devices");
        /// Fixed IPv4 address.
        ipv4_address: Option<String> = Ignored(ADDRESS);
        /// Fixed IPv6 address.
        ipv6_address: Option<String> = Ignored(ADDRESS);
        /// Additional link-local addresses.
        link_local_ips: Vec<String> = Ignored(ADDRESS);
        /// Fixed MAC address.
        mac_address: Option<String> = Ignored(ADDRESS);
        /// Order in which the networks are connected.
        priority: Option<i64> = Unneeded("all networks are joined at once");
        /// Priority of the network for the default gateway.
        gw_priority: Option<i64> = Unneeded("outbound connections go through the node, regardless of the networks");
    }
}

object! {
    /// An external program that runs the service.
    Provider {
        /// Name of the program.
        kind as "type": Option<String> = Used("");
        /// Options of the program.
        options: AnyOptions = Used("");
    }
}

object! {
    /// Use of a language model by a service.
    ModelBinding {
        /// Environment variable for the address of the model.
        endpoint_var: Option<String> = Used("");
        /// Environment variable for the name of the model.
        model_var: Option<String> = Used("");
    }
}

object! {
    /// Credential spec of a Windows account.
    CredentialSpec {
        /// Config with the credential spec.
        config: Option<String> = Used("");
        /// File with the credential spec.
        file: Option<String> = Used("");
        /// Key of the Windows registry with the credential spec.
        registry: Option<String> = Used("");
    }
}
