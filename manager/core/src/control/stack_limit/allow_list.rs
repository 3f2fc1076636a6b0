//! Allow list: every field and every interpreted label, and whether a user who is limited to stacks may set it.
//!
//! Reads:   the given spec, and the objects that it refers to.
//! Writes:  nothing.
//! Never:   has `..` in a pattern: a new field does not compile until it has a row here. `field: _` allows any value.
//! Start:   [`service`], [`forbidden`].

use std::sync::Arc;

use ipnet::IpNet;
use swarm_types::container::security_label::LabelOptions;
use swarm_types::container::user_namespace::{USERNS_LABEL, Userns};
use swarm_types::container::{
    ContainerNetwork, ContainerSpec, LogDriver, Mount, MountKind, Privileges, VolumeMount,
    is_default_capability,
};
use swarm_types::data::{DataKind, DataSpec};
use swarm_types::domain::Domain;
use swarm_types::domain::rule::Rules;
use swarm_types::meta::{Annotations, Labels, STACK_LABEL};
use swarm_types::network::endpoint::EndpointSpec;
use swarm_types::network::site::overlap;
use swarm_types::network::{AttachmentSpec, NetworkDriver, NetworkSpec, port_source};
use swarm_types::rights::Rights;
use swarm_types::service::ServiceSpec;
use swarm_types::service::pre_deploy::PreDeploy;
use swarm_types::standalone::settings::StandaloneSettings;
use swarm_types::task::TaskSpec;
use swarm_types::volume::{LOCAL, Volume, VolumeSpec, standby};

use super::super::registry_login;
use super::{Kind, domain_rule, is_visible, name_rule, owns_volume};
use crate::allocator::subnet::address_pools;
use crate::domain::{certificate, label_domain};
use crate::store::{Draft, View};

/// Beginning of the labels that swarmd may define later. Other programs use `swarm.` too, so only those with a row are ours.
/// Traefik's have their rows in `manager/traefik/src/word.rs`.
const RESERVED: &str = "swarmd.";
/// Reserved labels, each with true if the user may set it. A key that ends with a dot stands for all that begin so.
const LABELS: [(&str, bool); 10] = [
    (port_source::LABEL_PREFIX, true),
    (standby::FAILOVER_LABEL, true),
    (standby::MAX_LAG_LABEL, true),
    ("swarm.cronjob.", true),
    ("swarmd.stack.", true),
    (USERNS_LABEL, false),
    // Managers use objects with these for all stacks.
    (certificate::LABEL, false),
    (label_domain::LABEL, false),
    (registry_login::LABEL, false),
    (registry_login::REPOSITORY_LABEL, false),
];
/// Options of log drivers that reach nothing outside of the task's own log.
const LOG_OPTIONS: [&str; 14] = [
    "cache-compress",
    "cache-disabled",
    "cache-max-file",
    "cache-max-size",
    "compress",
    "env",
    "env-regex",
    "labels",
    "labels-regex",
    "max-buffer-size",
    "max-file",
    "max-size",
    "mode",
    "tag",
];
/// Templates in the name of a volume whose values the user cannot choose.
const PLACEHOLDERS: [&str; 3] = ["{{.Task.Slot}}", "{{.Node.Hostname}}", "{{.Node.ID}}"];

/// Returns the first setting that is set.
pub(in crate::control) fn first<const N: usize>(settings: [(bool, &str); N]) -> Option<String> {
    settings.into_iter().find(|(is_set, _)| *is_set).map(|(_, setting)| setting.to_owned())
}

/// Returns a label that the user may not set. A reserved one without a row may stay if the object has it: it has no effect.
fn label(rights: &Rights, old: Option<&Labels>, new: &Labels) -> Option<String> {
    let is_allowed = |key: &str, value: &String| {
        let row = LABELS.iter().find(|(row, _)| *row == key || row.ends_with('.') && key.starts_with(row));
        let is_kept = old.is_some_and(|old| old.get(key) == Some(value));
        match row {
            Some((USERNS_LABEL, _)) => is_kept,
            Some((_, is_allowed)) => *is_allowed,
            None if key == STACK_LABEL => is_kept || rights.owns(new),
            None => is_kept || !key.starts_with(RESERVED),
        }
    };
    new.iter().find(|(key, value)| !is_allowed(key, value)).map(|(key, _)| format!("the label {key}"))
}

/// Returns a setting of a service that the user may not have. `draft` has the new spec.
pub(super) fn service(
    draft: &Draft,
    rights: &Rights,
    old: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Option<String> {
    let ServiceSpec {
        annotations: Annotations { name, labels },
        task,
        mode: _,
        schedule: _,
        update: _,
        rollback: _,
        pre_deploy,
        endpoint: EndpointSpec { mode: _, balance: _, weight_label: _, ports },
        domains,
        certificates,
        depends_on: _,
        sent: _,
    } = new;
    // A step runs with the settings of the tasks.
    let (None | Some(PreDeploy { command: _, timeout: _, on_rollback: _ })) = pre_deploy.as_deref();
    let is_foreign =
        |secret: &&String| !is_visible(draft, rights, Kind::Data(DataKind::Secret), secret).unwrap_or(false);
    let mut changed = domains.iter().filter(|domain| old.is_none_or(|old| !old.domains.contains(domain)));
    let mut task = TaskSpec::clone(task);
    // An admin's exemption stays.
    if old.is_some_and(|old| old.task.container.privileges.userns == Userns::Host) {
        task.container.privileges.userns = Userns::Unset;
    }
    forbidden(draft, rights, name, &task)
        .or_else(|| log_option(old.map(|old| &old.task.container.log), &task.container.log))
        .or_else(|| label(rights, old.map(|old| &old.annotations.labels), labels))
        .or_else(|| label(rights, old.map(|old| &old.task.container.labels), &task.container.labels))
        .or_else(|| certificates.values().find(is_foreign).map(|name| outside("secret", name)))
        .or_else(|| domain_rule::name(draft, rights, old, new))
        .or_else(|| changed.find_map(|one| domain(draft, rights, one)))
        .or_else(|| domain_rule::login_label(draft, rights, old, new))
        .or_else(|| domain_rule::port(draft, rights, old, ports))
}

/// Returns an option of a single log driver, such as its address, unless all of them are as an admin has set them.
pub fn log_option(old: Option<&LogDriver>, new: &LogDriver) -> Option<String> {
    fn of_driver(log: &LogDriver) -> impl Iterator<Item = (&String, &String)> {
        log.options.iter().filter(|(key, _)| !LOG_OPTIONS.contains(&key.as_str()))
    }
    let is_kept = old.is_some_and(|old| old.name == new.name && of_driver(old).eq(of_driver(new)));
    of_driver(new).next().filter(|_| !is_kept).map(|(key, _)| format!("the log option {key}"))
}

/// Returns a rule of a new domain that the user may not have.
pub(super) fn domain(view: &View, rights: &Rights, domain: &Domain) -> Option<String> {
    // `domain_rule::name` checks name and path.
    let Domain { name: _, path: _, port: _, rules, is_from_label, ends_within_word: _ } = domain;
    let Rules {
        middlewares: _,
        strip_paths: _,
        add_path: _,
        redirect: _,
        compress: _,
        sticky: _,
        // `domain_rule::secret` checks users, headers and the query of the login URL.
        users: _,
        user_header: _,
        request_headers: _,
        response_headers: _,
        sources: _,
        login,
        task_tls: _,
    } = rules;
    let login = login.as_ref().and_then(|login| domain_rule::login(view, rights, &login.url, *is_from_label));
    login.or_else(|| domain_rule::secret(view, rights, domain))
}

fn outside(kind: &str, name: &str) -> String {
    format!("the {kind} {name} from outside of its stack")
}

/// Returns a setting with which tasks reach their node, or something outside of the user's stacks. `service`: the name of theirs.
pub fn forbidden(view: &View, rights: &Rights, service: &str, task: &TaskSpec) -> Option<String> {
    let TaskSpec {
        container: spec,
        resources: _,
        restart: _,
        placement: _,
        networks,
        host_ports: _,
        gateway: _,
        node_bridge: _,
        force_update: _,
        job: _,
        generic: _,
        standalone,
    } = task;
    let attachment = |AttachmentSpec { network, aliases: _, options: _, addrs: _ }: &AttachmentSpec| {
        let annotations = &view.network(network)?.spec.annotations;
        (!rights.owns(&annotations.labels)).then(|| outside("network", &annotations.name))
    };
    container(view, rights, service, spec)
        .or_else(|| {
            first([(*standalone != StandaloneSettings::default(), "settings of standalone containers")])
        })
        .or_else(|| networks.iter().find_map(attachment))
}

fn container(view: &View, rights: &Rights, service: &str, spec: &ContainerSpec) -> Option<String> {
    let is_joined = matches!(spec.network, ContainerNetwork::Container(_));
    let mut files = spec.data.iter().filter_map(|reference| view.data_object(&reference.id));
    let file = files.find(|file| !rights.owns(&file.spec.annotations.labels));
    of_host(spec)
        .or_else(|| first([(is_joined, "the network of another container")]))
        .or_else(|| spec.mounts.iter().find_map(|one| mount(view, rights, service, one)))
        .or_else(|| file.map(|file| outside(file.kind.as_str(), &file.spec.annotations.name)))
}

/// Returns a setting with which a container reaches its host. The caller checks the mounts, and the secrets and configs.
pub(in crate::control) fn of_host(spec: &ContainerSpec) -> Option<String> {
    let ContainerSpec {
        // Any but that of the web interface.
        image: _,
        entrypoint: _,
        args: _,
        env: _,
        hostname: _,
        dir: _,
        // Ids, groups and sysctls that rule out a user namespace prevent the start: see `mark`.
        user: _,
        groups: _,
        sysctls: _,
        // `service` checks these.
        labels: _,
        mounts: _,
        stop_signal: _,
        stop_grace_period: _,
        read_only: _,
        network,
        hosts: _,
        data: _,
        health: _,
        tty: _,
        no_pull: _,
        open_stdin: _,
        init: _,
        privileges: granted,
        ulimits: _,
        dns: _,
        oom_score_adj,
        shm_bytes: _,
        cpu_shares: _,
        // The node sends the lines, so a program in the task gains nothing. `log_option` checks changes.
        log: LogDriver { name: _, options: _ },
    } = spec;
    let is_of_host = match network {
        ContainerNetwork::Loopback | ContainerNetwork::Bridge | ContainerNetwork::Container(_) => false,
        ContainerNetwork::Host => true,
    };
    let settings = [
        (is_of_host, "the network of the host"),
        (*oom_score_adj < 0, "a negative oom-score-adj"),
        (spec.is_web_interface(), "the image of the web interface"),
    ];
    privileges(granted).or_else(|| first(settings))
}

fn privileges(privileges: &Privileges) -> Option<String> {
    let Privileges {
        cap_add,
        cap_drop: _,
        no_new_privileges: _,
        no_seccomp,
        labels,
        privileged,
        devices,
        host_pid,
        host_ipc,
        userns,
    } = privileges;
    let host_userns = match userns {
        Userns::Unset | Userns::Private | Userns::Required => false,
        Userns::Host => true,
    };
    first([
        (*privileged, "all privileges"),
        (!cap_add.iter().all(|name| is_default_capability(name)), "added capabilities"),
        (!devices.is_empty(), "host devices"),
        (*no_seccomp || *labels != LabelOptions::default(), "its own security options"),
        (*host_pid || *host_ipc || host_userns, "a host namespace"),
    ])
}

fn mount(view: &View, rights: &Rights, service: &str, mount: &Mount) -> Option<String> {
    let Mount { kind, source, target: _, read_only: _ } = mount;
    let VolumeMount {
        no_copy: _,
        subpath: _,
        driver,
        options,
        labels,
        generation: _,
        needs_reflinks: _,
        needs_lease: _,
        follow: _,
    } = match kind {
        MountKind::Bind { propagation: _, recursive: _, writable_below: _, make_source: _, follow: _ } => {
            return Some(format!("the host path {source}"));
        }
        MountKind::Tmpfs { size_bytes: _, mode: _, options: _ } => return None,
        MountKind::Volume(volume) => volume,
    };
    // Options can make a volume of any path or disk. Those of a defined volume are an admin's.
    let may_mount = match view.volume_by_name(source) {
        Some(known)
            if owns_volume(view, rights, known) && (options.is_empty() || *options == known.spec.options) =>
        {
            return None;
        }
        Some(_) => false,
        None => {
            options.is_empty()
                && is_local(driver)
                && is_own_name(view, rights, &source.replace(' ', "").replace("{{.Service.Name}}", service))
        }
    };
    match may_mount {
        true => label(rights, None, labels),
        false => Some(format!("the volume {source}, which has options or is outside of its stack")),
    }
}

fn is_local(driver: &str) -> bool {
    ["", LOCAL].contains(&driver)
}

/// True for an anonymous volume, and for a name or template that can only stand for volumes of the user's stacks.
fn is_own_name(view: &View, rights: &Rights, name: &str) -> bool {
    let fixed = name.split("{{").next().unwrap_or_default();
    let rest = PLACEHOLDERS.iter().fold(name.to_owned(), |rest, known| rest.replace(*known, ""));
    let may_be_meant = |other: &&Arc<Volume>| other.spec.annotations.name.starts_with(fixed);
    name.is_empty()
        || (name_rule::owns_name(view, rights, fixed)
            && !rest.contains("{{")
            && view.volumes().filter(may_be_meant).all(|other| owns_volume(view, rights, other)))
}

/// Returns a setting of a new network that the user may not have. `view` has the network.
pub(super) fn network(view: &View, rights: &Rights, spec: &NetworkSpec) -> Option<String> {
    network_of_host(spec)
        .or_else(|| label(rights, None, &spec.annotations.labels))
        .or_else(|| spec.subnets.iter().find_map(|one| subnet(view, rights, &one.subnet)))
}

/// Returns a setting with which a network of the cluster reaches the hosts. The caller checks the labels and subnets.
pub(in crate::control) fn network_of_host(spec: &NetworkSpec) -> Option<String> {
    let NetworkSpec {
        annotations: _,
        driver,
        subnets: _,
        ipv6: _,
        internal: _,
        attachable: _,
        encrypted: _,
        ingress,
        overlap: _,
        mtu: _,
        options,
        config_from,
        ipam_options: _,
    } = spec;
    let settings = [
        (*driver != NetworkDriver::Overlay, "a driver other than overlay"),
        (*ingress, "--ingress"),
        (!options.is_empty() || !config_from.is_empty(), "driver options"),
    ];
    first(settings)
}

/// Limits the subnets that the user has chosen to a quarter of each address pool: a few large ones would leave none for other stacks.
fn subnet(view: &View, rights: &Rights, new: &IpNet) -> Option<String> {
    let size = |net: &IpNet| 2_u128.saturating_pow(u32::from(net.max_prefix_len() - net.prefix_len()));
    let is_overused = |pool: &IpNet| {
        let own = view.networks().filter(|network| rights.owns(&network.spec.annotations.labels));
        let chosen = own.flat_map(|network| &network.spec.subnets).filter(|one| overlap(&one.subnet, pool));
        chosen.map(|one| size(&one.subnet)).fold(0, u128::saturating_add) > size(pool) / 4
    };
    let pool = address_pools(view).into_iter().find(|pool| overlap(pool, new) && is_overused(pool))?;
    Some(format!(
        "the subnet {new}, because its stack would take more than a quarter of the address pool {pool}: omit \
         the subnet, or choose one that is smaller or outside of the pool"
    ))
}

/// Returns a setting of a secret or config that the user may not have.
pub(super) fn data(rights: &Rights, old: Option<&DataSpec>, new: &DataSpec) -> Option<String> {
    let DataSpec { annotations, content: _, is_template: _ } = new;
    label(rights, old.map(|old| &old.annotations.labels), &annotations.labels)
}

/// Returns a setting of a new volume that the user may not have.
pub(super) fn volume(rights: &Rights, spec: &VolumeSpec) -> Option<String> {
    let VolumeSpec { annotations, driver, options, backup, snapshots: _, standby: _ } = spec;
    let is_plain =
        options.is_empty() && is_local(driver) && backup.as_ref().is_none_or(|policy| policy.is_off());
    first([(!is_plain, "a driver, options or backups")]).or_else(|| label(rights, None, &annotations.labels))
}
