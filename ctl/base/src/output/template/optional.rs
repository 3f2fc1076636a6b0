//! Fields that JSON omits when they are empty, with their empty values.

use swarm_types::container::setting::SETTINGS;
use swarm_types::container::{self, ContainerSpec};
use swarm_types::template::Value;

/// The optional fields of each type of object, besides those of [`SETTINGS`]. The type is the noun of a command, or the
/// name of the field that contains the object.
const FIELDS: &[(&str, &[(&str, Zero)])] = &[
    (
        "service",
        &[
            ("PreviousSpec", Zero::Nothing),
            ("UpdateStatus", Zero::Nothing),
            ("Schedule", Zero::Nothing),
            ("PreDeploy", Zero::Nothing),
        ],
    ),
    (
        "UpdateStatus",
        &[
            ("State", Zero::Text),
            ("StartedAt", Zero::Text),
            ("CompletedAt", Zero::Text),
            ("Message", Zero::Text),
        ],
    ),
    (
        "PreviousSpec",
        &[
            ("Name", Zero::Text),
            ("Labels", Zero::Map),
            ("TaskTemplate", Zero::Nothing),
            ("Mode", Zero::Nothing),
            ("UpdateConfig", Zero::Nothing),
            ("EndpointSpec", Zero::Nothing),
        ],
    ),
    (
        "Mode",
        &[
            ("Replicated", Zero::Nothing),
            ("Global", Zero::Nothing),
            ("ReplicatedJob", Zero::Nothing),
            ("GlobalJob", Zero::Nothing),
        ],
    ),
    ("Replicated", &[("Replicas", Zero::Number)]),
    ("TaskTemplate", &[("Networks", Zero::List), ("LogDriver", Zero::Nothing)]),
    (
        "ContainerSpec",
        &[
            ("Image", Zero::Text),
            ("Labels", Zero::Map),
            ("Command", Zero::List),
            ("Args", Zero::List),
            ("Hostname", Zero::Text),
            ("Env", Zero::List),
            ("Dir", Zero::Text),
            ("User", Zero::Text),
            ("ReadOnly", Zero::False),
            ("Mounts", Zero::List),
            ("Hosts", Zero::List),
            ("StopSignal", Zero::Text),
            ("Healthcheck", Zero::Nothing),
            ("Secrets", Zero::List),
            ("Configs", Zero::List),
            ("Groups", Zero::List),
            ("TTY", Zero::False),
            ("Init", Zero::False),
            ("Ulimits", Zero::List),
            ("DNSConfig", Zero::Nothing),
            ("CapabilityAdd", Zero::List),
            ("CapabilityDrop", Zero::List),
            ("Privileges", Zero::Nothing),
            ("Privileged", Zero::False),
            ("PidMode", Zero::Text),
            ("IpcMode", Zero::Text),
            ("UsernsMode", Zero::Text),
            ("Devices", Zero::List),
        ],
    ),
    (
        "Healthcheck",
        &[
            ("Test", Zero::List),
            ("Interval", Zero::Number),
            ("Timeout", Zero::Number),
            ("StartPeriod", Zero::Number),
            ("StartInterval", Zero::Number),
            ("Retries", Zero::Number),
        ],
    ),
    ("DNSConfig", &[("Nameservers", Zero::List), ("Search", Zero::List), ("Options", Zero::List)]),
    ("Privileges", &[("NoNewPrivileges", Zero::False), ("Seccomp", Zero::Nothing)]),
    (
        "Mounts",
        &[
            ("Source", Zero::Text),
            ("Target", Zero::Text),
            ("ReadOnly", Zero::False),
            ("BindOptions", Zero::Nothing),
            ("TmpfsOptions", Zero::Nothing),
            ("VolumeOptions", Zero::Nothing),
        ],
    ),
    (
        "VolumeOptions",
        &[
            ("NoCopy", Zero::False),
            ("Subpath", Zero::Text),
            ("Labels", Zero::Map),
            ("DriverConfig", Zero::Nothing),
            ("Follow", Zero::Text),
        ],
    ),
    (
        "BindOptions",
        &[
            ("Propagation", Zero::Text),
            ("NonRecursive", Zero::False),
            ("ReadOnlyNonRecursive", Zero::False),
            ("Follow", Zero::Text),
        ],
    ),
    ("TmpfsOptions", &[("SizeBytes", Zero::Number), ("Mode", Zero::Number), ("Options", Zero::List)]),
    ("Limits", &[("NanoCPUs", Zero::Number), ("MemoryBytes", Zero::Number), ("Pids", Zero::Number)]),
    (
        "Reservations",
        &[("NanoCPUs", Zero::Number), ("MemoryBytes", Zero::Number), ("GenericResources", Zero::List)],
    ),
    (
        "Resources",
        &[("NanoCPUs", Zero::Number), ("MemoryBytes", Zero::Number), ("GenericResources", Zero::List)],
    ),
    ("EndpointSpec", &[("Balance", Zero::Text), ("WeightLabel", Zero::Text), ("Ports", Zero::List)]),
    ("Endpoint", &[("Ports", Zero::List), ("VirtualIPs", Zero::List), ("Domains", Zero::List)]),
    ("Ports", &[("PublishedPort", Zero::Number), ("HostIP", Zero::Text), ("From", Zero::List)]),
    ("Networks", &[("Aliases", Zero::List), ("DriverOpts", Zero::Map)]),
    ("task", &[("Slot", Zero::Number), ("NetworksAttachments", Zero::List), ("UnfitNodes", Zero::List)]),
    ("NetworksAttachments", &[("Aliases", Zero::List)]),
    // Status of a task or a node.
    (
        "Status",
        &[
            ("Err", Zero::Text),
            ("Notice", Zero::Text),
            ("ContainerStatus", Zero::Nothing),
            ("PortStatus", Zero::Nothing),
            ("Message", Zero::Text),
        ],
    ),
    (
        "ContainerStatus",
        &[
            ("ContainerID", Zero::Text),
            ("PID", Zero::Number),
            ("ExitCode", Zero::Number),
            ("OOMKilled", Zero::False),
            ("WithoutUserns", Zero::Text),
            ("Health", Zero::Nothing),
        ],
    ),
    (
        "Health",
        &[
            ("Status", Zero::Text),
            ("FailingStreak", Zero::Number),
            ("ExitCode", Zero::Number),
            ("Output", Zero::Text),
        ],
    ),
    ("PortStatus", &[("Ports", Zero::List)]),
    ("node", &[("ManagerStatus", Zero::Nothing)]),
    (
        "Spec",
        &[("Name", Zero::Text), ("Balance", Zero::Text), ("WeightLabel", Zero::Text), ("Ports", Zero::List)],
    ),
    ("ManagerStatus", &[("Leader", Zero::False), ("Reachability", Zero::Text), ("Addr", Zero::Text)]),
    (
        "Network",
        &[
            ("Index", Zero::Number),
            ("EntryAddrs", Zero::List),
            ("DataPathAddr", Zero::Text),
            ("TunnelPort", Zero::Number),
            ("Site", Zero::List),
            ("Configs", Zero::List),
            ("Containers", Zero::List),
            ("Problems", Zero::List),
            ("Spec", Zero::Nothing),
        ],
    ),
    ("Config", &[("IPRange", Zero::Text), ("Gateway", Zero::Text), ("AuxiliaryAddresses", Zero::Map)]),
    ("context", &[("Hosts", Zero::Map), ("Credentials", Zero::Text)]),
    // Empty on a node that belongs to no cluster or is not a manager.
    (
        "Cluster",
        &[
            ("ID", Zero::Text),
            ("Spec", Zero::Nothing),
            ("DefaultAddrPool", Zero::List),
            ("SubnetSize", Zero::Number),
            ("DataPathPort", Zero::Number),
        ],
    ),
];

/// Fields that contain maps with user-defined keys.
const MAPS: &[&str] = &["Labels", "Options", "DriverOpts", "AuxiliaryAddresses", "Containers", "Hosts"];

/// Empty value of a field.
#[derive(Debug, Clone, Copy)]
enum Zero {
    Text,
    Number,
    False,
    List,
    Map,
    /// Null, Go's `nil`.
    Nothing,
}

pub(super) fn is_map(kind: &str) -> bool {
    MAPS.contains(&kind)
}

/// Returns the optional fields of an object with their empty values.
pub(super) fn fields(kind: &str) -> Vec<(&'static str, Value)> {
    let listed: &[(&'static str, Zero)] =
        FIELDS.iter().find(|(name, _)| *name == kind).map_or(&[], |(_, fields)| fields);
    listed.iter().copied().chain(settings(kind)).map(|(name, zero)| (name, zero.value())).collect()
}

/// Returns the fields of a container from [`SETTINGS`], if that is the type.
fn settings(kind: &str) -> impl Iterator<Item = (&'static str, Zero)> {
    let all = SETTINGS.iter().filter(move |_| kind == "ContainerSpec");
    let all = all.filter(|setting| !setting.service.contains('.'));
    all.map(|setting| {
        let zero = match (setting.value)(&ContainerSpec::default()) {
            container::setting::Value::Number(_) | container::setting::Value::Size(_) => Zero::Number,
            container::setting::Value::Words(_) | container::setting::Value::Addresses(_) => Zero::List,
            container::setting::Value::Pairs(_) => Zero::Map,
        };
        (setting.service, zero)
    })
}

impl Zero {
    fn value(self) -> Value {
        match self {
            Zero::Text => "".into(),
            Zero::Number => Value::Whole(0),
            Zero::False => false.into(),
            Zero::List => Value::List(Vec::new()),
            Zero::Map => Value::Object(Vec::new()),
            Zero::Nothing => Value::Null,
        }
    }
}
