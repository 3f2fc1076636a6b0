//! Flags for the lists in a service's template. In `service create` they may be given several times. In
//! `service update` each has a form with `-add` and one with `-rm`.

use std::net::IpAddr;

use swarm_types::container::{ContainerSpec, Device, Ulimit};
use swarm_types::data::{DataKind, DataReference};
use swarm_types::task::TaskSpec;
use swarm_types::task::placement::Subject;

use super::{data, device, ulimit};

/// The flags of `service create`.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ListFlags {
    /// Secret for the tasks, as a file in /run/secrets: NAME, or source=NAME,target=FILE,uid=0,gid=0,mode=0400,pinned
    #[arg(long, value_name = "SECRET", value_parser = data::secret)]
    secret: Vec<DataReference>,
    /// Config for the tasks, as a file: NAME, or source=NAME,target=/etc/FILE,uid=0,gid=0,mode=0444,pinned
    #[arg(long, value_name = "CONFIG", value_parser = data::config)]
    config: Vec<DataReference>,
    /// Spread the tasks evenly over the values of a label: spread=node.labels.zone
    #[arg(long, value_name = "PREFERENCE", value_parser = spread)]
    placement_pref: Vec<Subject>,
    /// Reserve N units of a node's generic resource for each task
    #[arg(long, value_name = "KIND=N", value_parser = generic)]
    generic_resource: Vec<(String, u64)>,
    /// Ulimit of each process: NAME=SOFT[:HARD], e.g. nofile=65536
    #[arg(long, value_name = "LIMIT", value_parser = ulimit::parse)]
    ulimit: Vec<Ulimit>,
    /// Kernel parameter in the container's namespaces, e.g. net.core.somaxconn=1024
    #[arg(long, value_name = "NAME=VALUE", value_parser = sysctl)]
    sysctl: Vec<(String, String)>,
    /// Additional group of the user, by name or number
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,
    /// DNS server for names outside the cluster [default: the node's]
    #[arg(long, value_name = "IP", value_parser = server)]
    dns: Vec<IpAddr>,
    /// Search domain for short names
    #[arg(long, value_name = "DOMAIN")]
    dns_search: Vec<String>,
    /// DNS option for resolv.conf, e.g. ndots:2
    #[arg(long, value_name = "OPTION")]
    dns_option: Vec<String>,
    /// Device of the host: /dev/HOST[:/dev/CONTAINER][:rwm] (on nodes that allow it)
    #[arg(long, value_name = "DEVICE", value_parser = device::parse)]
    device: Vec<Device>,
}

/// The flags of `service update`.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ListChanges {
    /// Add a secret, or replace the one with the same file; same format as --secret of `service create`
    #[arg(long, value_name = "SECRET", value_parser = data::secret)]
    secret_add: Vec<DataReference>,
    /// Remove a secret
    #[arg(long, value_name = "NAME")]
    secret_rm: Vec<String>,
    /// Add a config, or replace the one with the same file; same format as --config of `service create`
    #[arg(long, value_name = "CONFIG", value_parser = data::config)]
    config_add: Vec<DataReference>,
    /// Remove a config
    #[arg(long, value_name = "NAME")]
    config_rm: Vec<String>,
    /// Add a placement preference, with the lowest priority
    #[arg(long, value_name = "PREFERENCE", value_parser = spread)]
    placement_pref_add: Vec<Subject>,
    /// Remove a placement preference
    #[arg(long, value_name = "PREFERENCE", value_parser = spread)]
    placement_pref_rm: Vec<Subject>,
    /// Add or change the reservation of a generic resource
    #[arg(long, value_name = "KIND=N", value_parser = generic)]
    generic_resource_add: Vec<(String, u64)>,
    /// Remove the reservation of a generic resource
    #[arg(long, value_name = "KIND")]
    generic_resource_rm: Vec<String>,
    /// Add or change a ulimit
    #[arg(long, value_name = "LIMIT", value_parser = ulimit::parse)]
    ulimit_add: Vec<Ulimit>,
    /// Remove a ulimit
    #[arg(long, value_name = "NAME")]
    ulimit_rm: Vec<String>,
    /// Add or change a kernel parameter
    #[arg(long, value_name = "NAME=VALUE", value_parser = sysctl)]
    sysctl_add: Vec<(String, String)>,
    /// Remove a kernel parameter
    #[arg(long, value_name = "NAME")]
    sysctl_rm: Vec<String>,
    /// Add a group
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// Remove a group
    #[arg(long, value_name = "GROUP")]
    group_rm: Vec<String>,
    /// Add a DNS server
    #[arg(long, value_name = "IP", value_parser = server)]
    dns_add: Vec<IpAddr>,
    /// Remove a DNS server
    #[arg(long, value_name = "IP", value_parser = server)]
    dns_rm: Vec<IpAddr>,
    /// Add a search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search_add: Vec<String>,
    /// Remove a search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search_rm: Vec<String>,
    /// Add a DNS option
    #[arg(long, value_name = "OPTION")]
    dns_option_add: Vec<String>,
    /// Remove a DNS option
    #[arg(long, value_name = "OPTION")]
    dns_option_rm: Vec<String>,
    /// Add a device, or replace the one with the same path in the container
    #[arg(long, value_name = "DEVICE", value_parser = device::parse)]
    device_add: Vec<Device>,
    /// Remove the device with this path in the container
    #[arg(long, value_name = "PATH")]
    device_rm: Vec<String>,
}

impl ListFlags {
    /// Adds the lists to the template of a new service.
    pub(crate) fn apply(&self, task: &mut TaskSpec) {
        let all = self.clone();
        let add = ListChanges {
            secret_add: all.secret,
            config_add: all.config,
            placement_pref_add: all.placement_pref,
            generic_resource_add: all.generic_resource,
            ulimit_add: all.ulimit,
            sysctl_add: all.sysctl,
            group_add: all.group,
            dns_add: all.dns,
            dns_search_add: all.dns_search,
            dns_option_add: all.dns_option,
            device_add: all.device,
            ..ListChanges::default()
        };
        add.apply(task);
    }
}

impl ListChanges {
    /// Removes entries, then adds new ones.
    pub(crate) fn apply(&self, task: &mut TaskSpec) {
        change(
            &mut task.placement.spread,
            &self.placement_pref_add,
            |a, b| a == b,
            |old| self.placement_pref_rm.contains(old),
        );
        task.placement.spread.retain(Subject::is_label);
        task.generic.retain(|kind, _| !self.generic_resource_rm.contains(kind));
        task.generic.extend(self.generic_resource_add.iter().cloned());
        self.container(&mut task.container);
    }

    fn container(&self, spec: &mut ContainerSpec) {
        data::change(&mut spec.data, DataKind::Secret, &self.secret_add, &self.secret_rm);
        data::change(&mut spec.data, DataKind::Config, &self.config_add, &self.config_rm);
        change(
            &mut spec.ulimits,
            &self.ulimit_add,
            |a, b| a.name == b.name,
            |old| self.ulimit_rm.iter().any(|name| old.name.eq_ignore_ascii_case(name)),
        );
        spec.sysctls.retain(|name, _| !self.sysctl_rm.contains(name));
        spec.sysctls.extend(self.sysctl_add.iter().cloned());
        let same = |a: &String, b: &String| a == b;
        change(&mut spec.groups, &self.group_add, same, |old| self.group_rm.contains(old));
        let dns = &mut spec.dns;
        change(&mut dns.servers, &self.dns_add, |a, b| a == b, |old| self.dns_rm.contains(old));
        change(&mut dns.search, &self.dns_search_add, same, |old| self.dns_search_rm.contains(old));
        change(&mut dns.options, &self.dns_option_add, same, |old| self.dns_option_rm.contains(old));
        change(
            &mut spec.privileges.devices,
            &self.device_add,
            |a, b| a.target == b.target,
            |old| self.device_rm.contains(&old.target),
        );
    }
}

/// Replaces the entry that is the `same` as a new one, or appends the new one. Keeps the order, because a different
/// order would replace the service's tasks.
fn change<T: Clone>(
    list: &mut Vec<T>,
    add: &[T],
    same: impl Fn(&T, &T) -> bool,
    is_removed: impl Fn(&T) -> bool,
) {
    list.retain(|old| !is_removed(old));
    for new in add {
        match list.iter_mut().find(|old| same(old, new)) {
            Some(old) => *old = new.clone(),
            None => list.push(new.clone()),
        }
    }
}

fn spread(text: &str) -> Result<Subject, String> {
    let bad = || {
        format!("`{text}`: expected spread=node.labels.KEY, spread=engine.labels.KEY or spread=node.hostname")
    };
    let (strategy, over) = text.split_once('=').ok_or_else(bad)?;
    match strategy.trim().eq_ignore_ascii_case("spread") {
        true => Subject::parse_spread(over).ok_or_else(bad),
        false => Err(bad()),
    }
}

fn generic(text: &str) -> Result<(String, u64), String> {
    let bad = || format!("`{text}`: expected KIND=N, e.g. gpu=1");
    let (kind, number) = text.split_once('=').ok_or_else(bad)?;
    match number.trim().parse() {
        Ok(number) if !kind.trim().is_empty() && number > 0 => Ok((kind.trim().to_owned(), number)),
        _ => Err(bad()),
    }
}

fn sysctl(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => Ok((name.trim().to_owned(), value.to_owned())),
        _ => Err(format!("`{text}`: expected NAME=VALUE, e.g. net.core.somaxconn=1024")),
    }
}

fn server(text: &str) -> Result<IpAddr, String> {
    text.trim().parse().map_err(|_| format!("`{text}` is not an IP address"))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Create {
        #[command(flatten)]
        flags: ListFlags,
    }
    #[derive(Parser)]
    struct Update {
        #[command(flatten)]
        flags: ListChanges,
    }

    fn words(line: &str) -> impl Iterator<Item = &str> {
        std::iter::once("x").chain(line.split_whitespace())
    }
    fn create(line: &str) -> Result<TaskSpec, String> {
        let mut task = TaskSpec::default();
        Create::try_parse_from(words(line)).map_err(|e| e.to_string())?.flags.apply(&mut task);
        Ok(task)
    }
    fn update(task: &TaskSpec, line: &str) -> TaskSpec {
        let mut task = task.clone();
        Update::try_parse_from(words(line)).map_err(|e| e.to_string()).unwrap().flags.apply(&mut task);
        task
    }

    const ALL: &str = "--secret db --config source=nginx,target=/etc/nginx.conf --placement-pref spread=node.labels.zone \
        --generic-resource gpu=1 --ulimit nofile=10 --sysctl net.core.somaxconn=9 --group video --dns 10.0.0.1 \
        --dns-search a.example --dns-option ndots:2 --device /dev/fuse";

    #[test]
    fn each_list_is_made_and_changed() {
        let task = create(ALL).unwrap();
        assert_eq!(task.placement.spread, [Subject::NodeLabel("zone".into())]);
        assert_eq!((task.generic["gpu"], task.container.data.len()), (1, 2));
        assert_eq!(update(&task, ""), task);
        let same = "--ulimit-add nofile=10 --group-add video --dns-add 10.0.0.1 --device-add /dev/fuse";
        assert_eq!(update(&task, same), task, "the same again replaces no task");
        let changed = update(&task, "--ulimit-add nofile=20 --generic-resource-add gpu=2 --dns-add 10.0.0.2");
        assert_eq!((changed.container.ulimits[0].soft, changed.generic["gpu"]), (20, 2));
        assert_eq!(changed.container.dns.servers.len(), 2);
        let none = update(
            &task,
            "--secret-rm db --config-rm nginx --placement-pref-rm spread=node.labels.zone --generic-resource-rm gpu \
             --ulimit-rm nofile --sysctl-rm net.core.somaxconn --group-rm video --dns-rm 10.0.0.1 \
             --dns-search-rm a.example --dns-option-rm ndots:2 --device-rm /dev/fuse",
        );
        assert_eq!(none, TaskSpec::default());
    }

    #[test]
    fn refusals_show_what_is_right() {
        for (line, part) in [
            ("--placement-pref zone", "spread=node.labels.KEY"),
            ("--placement-pref spread=node.role", "spread=node.labels.KEY"),
            ("--generic-resource gpu", "gpu=1"),
            ("--generic-resource gpu=all", "gpu=1"),
            ("--sysctl x", "NAME=VALUE"),
            ("--dns dns.example", "is not an IP address"),
        ] {
            let error = create(line).unwrap_err();
            assert!(error.contains(part), "{line}: {error}");
        }
    }
}
