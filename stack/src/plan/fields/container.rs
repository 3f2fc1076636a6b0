//! Fields of a service's containers.

use swarm_types::container::health::{HealthSpec, HealthTest};
use swarm_types::container::setting::{SETTINGS, Value};
use swarm_types::container::user_namespace::Userns;
use swarm_types::container::{
    ContainerNetwork, ContainerSpec, HOST_GATEWAY, HostName, LogDriver, Mount, MountKind, Privileges,
    Propagation, Ulimit, VolumeMount,
};
use swarm_types::data::DataReference;

use super::is_own;
use super::value::{Fields, size, word};

/// Adds the fields of a container: those with forms of their own, and [`SETTINGS`]. A test beside [`SETTINGS`] reports
/// new fields.
pub(super) fn container(fields: &mut Fields, spec: &ContainerSpec) {
    let ContainerSpec {
        image,
        entrypoint,
        args,
        env,
        hostname,
        dir,
        user,
        labels,
        mounts,
        stop_signal,
        stop_grace_period,
        read_only,
        network,
        hosts,
        data,
        health,
        groups,
        tty,
        open_stdin,
        no_pull,
        init,
        privileges,
        ulimits,
        log,
        ..
    } = spec;
    fields.put("image", image);
    fields.list("entrypoint", entrypoint);
    fields.list("command", args);
    env.iter().for_each(|one| variable(fields, one));
    fields.put("hostname", hostname);
    fields.put("working_dir", dir);
    fields.put("user", user);
    fields.pairs("labels", labels.iter().filter(|(key, _)| !is_own(key)));
    mounts.iter().for_each(|one| fields.put(format!("volumes.{}", one.target), mount(one)));
    data.iter().for_each(|reference| file(fields, reference));
    fields.put("stop_signal", stop_signal);
    stop_grace_period.iter().for_each(|time| fields.time("stop_grace_period", *time));
    fields.changed("read_only", *read_only);
    fields.put("network_mode", network_mode(*network));
    fields.list("extra_hosts", hosts.iter().map(host));
    check(fields, health);
    fields.list("group_add", groups);
    fields.changed("tty", *tty);
    fields.changed("stdin_open", *open_stdin);
    fields.put("pull_policy", if *no_pull { "never" } else { "" });
    fields.changed("init", *init);
    rights(fields, privileges);
    ulimits.iter().for_each(|one| ulimit(fields, one));
    for setting in SETTINGS {
        let key = setting.compose;
        match (setting.value)(spec) {
            Value::Number(number) => fields.changed(key, number),
            Value::Size(bytes) => fields.size(key, bytes),
            Value::Words(words) => fields.list(key, words),
            Value::Addresses(all) => fields.list(key, all),
            Value::Pairs(pairs) => fields.pairs(key, pairs),
        }
    }
    let LogDriver { name, options } = log;
    fields.put("logging.driver", name);
    fields.pairs("logging.options", options);
}

fn variable(fields: &mut Fields, text: &str) {
    match text.split_once('=') {
        Some((name, value)) => fields.put(format!("environment.{name}"), word(value)),
        None => fields.put(format!("environment.{text}"), "(removed)"),
    }
}

fn ulimit(fields: &mut Fields, Ulimit { name, soft, hard }: &Ulimit) {
    let number = |limit: u64| if limit == u64::MAX { "-1".to_owned() } else { limit.to_string() };
    fields.put(format!("ulimits.{name}"), format!("{}:{}", number(*soft), number(*hard)));
}

pub(crate) fn host(HostName { name, ip }: &HostName) -> String {
    match *ip {
        HOST_GATEWAY => format!("{name}=host-gateway"),
        ip => format!("{name}={ip}"),
    }
}

fn network_mode(network: ContainerNetwork) -> String {
    match network {
        // the services of a stack without a mode have networks, which are fields of their own
        ContainerNetwork::Loopback => String::new(),
        ContainerNetwork::Bridge => "bridge".into(),
        ContainerNetwork::Host => "host".into(),
        ContainerNetwork::Container(id) => format!("container:{id}"),
    }
}

fn check(fields: &mut Fields, health: &HealthSpec) {
    let HealthSpec { test, interval, timeout, retries, start_period, start_interval } = health;
    match test {
        HealthTest::Off => fields.put("healthcheck.disable", true),
        test => fields.list("healthcheck.test", test.to_words()),
    }
    fields.time("healthcheck.interval", *interval);
    fields.time("healthcheck.timeout", *timeout);
    fields.changed("healthcheck.retries", *retries);
    fields.time("healthcheck.start_period", *start_period);
    fields.time("healthcheck.start_interval", *start_interval);
}

fn rights(fields: &mut Fields, privileges: &Privileges) {
    let Privileges {
        userns,
        cap_add,
        cap_drop,
        no_new_privileges: _,
        no_seccomp: _,
        labels,
        privileged,
        devices,
        host_pid,
        host_ipc,
    } = privileges;
    fields.put("userns_mode", if *userns == Userns::Host { "host" } else { "" });
    fields.list("cap_add", cap_add);
    fields.list("cap_drop", cap_drop);
    fields.list("security_opt", security_options(privileges));
    let relabel = labels.relabel.iter().map(|(source, how)| format!("{source}:{}", how.as_str()));
    fields.list("volumes.bind.selinux", relabel);
    fields.changed("privileged", *privileged);
    let device = |device: &swarm_types::container::Device| {
        format!("{}:{}:{}", device.source, device.target, device.access)
    };
    fields.list("devices", devices.iter().map(device));
    fields.put("pid", if *host_pid { "host" } else { "" });
    fields.put("ipc", if *host_ipc { "host" } else { "" });
}

pub(crate) fn security_options(privileges: &Privileges) -> impl Iterator<Item = String> {
    let options =
        [("no-new-privileges", privileges.no_new_privileges), ("seccomp:unconfined", privileges.no_seccomp)];
    let options = options.into_iter().filter(|(_, is_on)| *is_on).map(|(option, _)| option.to_owned());
    options.chain(privileges.labels.options())
}

/// Returns a mount as text: its source, then its options.
fn mount(mount: &Mount) -> String {
    let mut words = Vec::from_iter((!mount.source.is_empty()).then(|| word(&mount.source)));
    let mut add = |is_given: bool, text: String| words.extend(is_given.then_some(text));
    add(mount.read_only, "read-only".into());
    match &mount.kind {
        MountKind::Bind { propagation, recursive, writable_below, make_source, follow } => {
            add(*propagation != Propagation::default(), propagation.as_str().into());
            add(!recursive, "non-recursive".into());
            add(*writable_below, "writable-below".into());
            add(*make_source, "create_host_path".into());
            add(!follow.as_str().is_empty(), format!("x-follow={}", follow.as_str()));
        }
        MountKind::Tmpfs { size_bytes, mode, options } => {
            add(true, "tmpfs".into());
            add(*size_bytes > 0, format!("size={}", size(*size_bytes)));
            add(*mode > 0, format!("mode=0{mode:o}"));
            options.iter().for_each(|option| add(true, option.clone()));
        }
        MountKind::Volume(volume) => {
            let VolumeMount {
                no_copy,
                subpath,
                driver,
                options,
                labels,
                generation: _,
                needs_reflinks: _,
                needs_lease: _,
                follow,
            } = volume;
            add(*no_copy, "nocopy".into());
            add(!subpath.is_empty(), format!("subpath={subpath}"));
            add(!driver.is_empty(), format!("driver={driver}"));
            options.iter().for_each(|(key, value)| add(true, format!("{key}={}", word(value))));
            let labels = labels.iter().filter(|(key, _)| !is_own(key));
            labels.for_each(|(key, value)| add(true, format!("label:{key}={}", word(value))));
            add(!follow.as_str().is_empty(), format!("x-follow={}", follow.as_str()));
        }
    }
    words.join(" ")
}

fn file(fields: &mut Fields, reference: &DataReference) {
    let DataReference { kind, id, name, target, uid, gid, mode, is_pinned } = reference;
    let pinned = if *is_pinned { " pinned" } else { "" };
    let text = format!("{target} {uid}:{gid} 0{mode:o} version {}{pinned}", id.short());
    fields.put(format!("{}s.{name}", kind.as_str()), text);
}
