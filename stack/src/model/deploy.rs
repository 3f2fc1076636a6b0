//! `deploy`: number of tasks, placement, resources, updates and restarts.

use super::AnyOptions;
use crate::node::Node;
use crate::value::Context;
use crate::value::Support::Used;
use crate::value::object::object;
use crate::value::pairs::Labels;
use crate::value::scalar::{Bytes, Cpus, Ratio, Time, words};

words! {
    /// Mode of a service. The modes with `-job` are for tasks that end.
    DeployMode {
        Replicated = "replicated", Global = "global", ReplicatedJob = "replicated-job", GlobalJob = "global-job",
    }
    /// Addresses to which the service's name resolves.
    EndpointMode {
        /// One virtual address.
        Vip = "vip",
        /// The addresses of the tasks.
        Dnsrr = "dnsrr",
    }
    FailureAction { Pause = "pause", Continue = "continue", Rollback = "rollback", }
    /// Order of stop and start when a task is replaced.
    Order { StopFirst = "stop-first", StartFirst = "start-first", }
    /// Condition under which an ended task is replaced.
    RestartCondition { Any = "any", OnFailure = "on-failure", None = "none", }
}

object! {
    /// Settings of a service in the cluster.
    Deploy {
        /// Mode of the service; default: replicated.
        mode: Option<DeployMode> = Used("");
        /// Number of tasks; default: 1.
        replicas: Option<u64> = Used("");
        /// Labels of the service, not of its containers.
        labels: Labels = Used("");
        /// Addresses to which the name resolves; default: a virtual address.
        endpoint_mode: Option<EndpointMode> = Used("");
        /// Policy for replacing tasks when the service changes.
        update_config: Option<UpdateConfig> = Used("");
        /// Policy for replacing tasks in a rollback.
        rollback_config: Option<UpdateConfig> = Used("");
        /// Policy for replacing tasks that end.
        restart_policy: Option<RestartPolicy> = Used("");
        /// Resource limits and reservations.
        resources: Option<Resources> = Used("");
        /// Constraints on the nodes.
        placement: Option<Placement> = Used("");
    }
}

object! {
    /// Policy for replacing tasks.
    UpdateConfig {
        /// Number of tasks replaced at the same time; 0: all.
        parallelism: Option<u64> = Used("");
        /// Time between two batches.
        delay: Option<Time> = Used("");
        /// Reaction to too many failures.
        failure_action: Option<FailureAction> = Used("");
        /// Time for which a new task is monitored.
        monitor: Option<Time> = Used("");
        /// Share of tasks that may fail.
        max_failure_ratio: Option<Ratio> = Used("");
        /// Order of stop and start.
        order: Option<Order> = Used("");
    }
}

object! {
    /// Policy for replacing tasks that end.
    RestartPolicy {
        /// Condition under which a task is replaced.
        condition: Option<RestartCondition> = Used("");
        /// Time before the new task starts.
        delay: Option<Time> = Used("");
        /// Maximum number of restarts; 0: unlimited.
        max_attempts: Option<u64> = Used("");
        /// Time within which restarts are counted.
        window: Option<Time> = Used("");
    }
}

object! {
    /// Resource limits and reservations of tasks.
    Resources {
        /// Maximum resources of a task.
        limits: Option<Limits> = Used("");
        /// Resources that a node must have available for a task.
        reservations: Option<Reservations> = Used("");
    }
}

object! {
    /// Maximum resources of a task.
    Limits {
        /// CPU time, in CPUs.
        cpus: Option<Cpus> = Used("");
        /// Memory in bytes.
        memory: Option<Bytes> = Used("");
        /// Number of processes and threads.
        pids: Option<i64> = Used("");
    }
}

object! {
    /// Resources that a node must have available for a task.
    Reservations {
        /// CPU time, in CPUs.
        cpus: Option<Cpus> = Used("");
        /// Memory in bytes.
        memory: Option<Bytes> = Used("");
        /// Generic resources that nodes declare.
        generic_resources: Vec<GenericResource> = Used("");
        /// Devices such as GPUs.
        devices: Vec<Device> = Used("those with the capability `gpu` reserve the generic resource `gpu`");
    }
}

object! {
    /// A generic resource that nodes declare.
    GenericResource {
        /// Resource with a number.
        discrete_resource_spec: Option<DiscreteResource> = Used("");
    }
}

object! {
    /// Number of generic resources of one kind.
    DiscreteResource {
        /// Kind of the resource, such as `GPU`.
        kind: Option<String> = Used("");
        /// Number of resources.
        value: Option<u64> = Used("");
    }
}

object! {
    /// Devices of a node that a task needs.
    Device {
        /// Capabilities that the devices must have.
        capabilities: Vec<String> = Used("");
        /// Number of devices, or `all`.
        count: Option<String> = Used("");
        /// Ids of the devices.
        device_ids: Vec<String> = Used("");
        /// Name of the driver.
        driver: Option<String> = Used("");
        /// Options of the driver.
        options: AnyOptions = Used("");
    }
}

object! {
    /// Constraints on the nodes that run tasks.
    Placement {
        /// Constraints, all of which a node must meet, such as `node.labels.disk==ssd`.
        constraints: Vec<String> = Used("");
        /// Labels over whose values tasks are spread.
        preferences: Vec<Preference> = Used("");
        /// Maximum number of tasks on one node.
        max_replicas_per_node: Option<u64> = Used("");
    }
}

object! {
    /// Rule for spreading tasks.
    Preference {
        /// Node label over whose values tasks are spread.
        spread: Option<String> = Used("`node.labels.KEY` or `engine.labels.KEY`; tasks are always spread across nodes");
    }
    with {
        fn same_item(node: &Node) -> Option<String> {
            node.text_of("spread").map(str::to_owned)
        }
        fn long(_node: &mut Node, _context: &mut Context<'_>) {}
    }
}
