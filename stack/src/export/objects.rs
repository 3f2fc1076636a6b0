//! Networks, volumes, secrets and configs of an export: their keys, and their declarations.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::container::{MountKind, VolumeMount};
use swarm_types::data::{DataKind, DataObject, DataReference};
use swarm_types::id::NetworkId;
use swarm_types::meta::Labels;
use swarm_types::network::{NetworkDriver, NetworkSpec, SubnetSpec};
use swarm_types::service::{DependencyCondition, Service};
use swarm_types::volume::backup::{BackupMethod, BackupPolicy, Keep};
use swarm_types::volume::{LOCAL, VolumeSpec};

use super::tree::{Mapping, Yaml};
use crate::extension::Extension;
use crate::plan::{Cluster, is_of};
use crate::specs::{DEFAULT_NETWORK, MTU_OPTION, NAMESPACE_LABEL};

/// Largest config whose content is written into the file.
const LARGEST_CONTENT: usize = 8 << 10;

/// Keys in the file, by the names in the cluster.
type Keys = BTreeMap<String, String>;

/// The objects that the exported services use, and the others of their stack, which `--prune` would remove.
pub(super) struct Objects<'a> {
    /// None for services that are in no stack.
    pub(super) stack: Option<&'a str>,
    pub(super) cluster: &'a Cluster,
    services: &'a [&'a Service],
    networks: Keys,
    volumes: Keys,
    secrets: Keys,
    configs: Keys,
}

impl<'a> Objects<'a> {
    pub(super) fn new(stack: Option<&'a str>, services: &'a [&'a Service], cluster: &'a Cluster) -> Self {
        let [networks, volumes, secrets, configs] = Default::default();
        let mut objects = Objects { stack, cluster, services, networks, volumes, secrets, configs };
        let own = cluster.networks.iter().map(|network| &network.spec.annotations);
        let own = own.filter(|one| objects.is_own(&one.labels)).map(|one| one.name.clone());
        objects.networks = objects.keys(objects.used_networks().chain(own));
        objects.volumes = objects.keys(objects.mounts().map(|(name, _)| name.clone()));
        objects.secrets = objects.keys(objects.data_names(DataKind::Secret));
        objects.configs = objects.keys(objects.data_names(DataKind::Config));
        objects
    }

    /// Returns a name without the prefix of the stack.
    pub(super) fn short<'n>(&self, name: &'n str) -> &'n str {
        let rest = self.stack.and_then(|stack| name.strip_prefix(stack)?.strip_prefix('_'));
        rest.filter(|rest| !rest.is_empty()).unwrap_or(name)
    }
    pub(super) fn network(&self, id: NetworkId) -> &str {
        &self.networks[&self.network_name(id)]
    }
    pub(super) fn volume(&self, name: &str) -> &str {
        &self.volumes[name]
    }
    pub(super) fn data(&self, reference: &DataReference) -> &str {
        &self.data_keys(reference.kind)[&reference.name]
    }
    /// True if the file has the service with this name.
    pub(super) fn has_service(&self, name: &str) -> bool {
        self.services.iter().any(|service| service.spec.annotations.name == name)
    }
    /// True if another service of the file waits until this one has completed.
    pub(super) fn is_awaited(&self, name: &str) -> bool {
        let mut all = self.services.iter().flat_map(|service| &service.spec.depends_on);
        all.any(|one| one.service == name && one.condition == DependencyCondition::Completed)
    }
    /// True if there is a newer version than the one that a service has.
    pub(super) fn is_outdated(&self, reference: &DataReference) -> bool {
        let newest = self.cluster.data_named(reference.kind, &reference.name);
        newest.is_some_and(|newest| newest.id != reference.id)
    }

    /// Adds the sections that follow the services.
    pub(super) fn declare(&self, file: &mut Mapping) {
        let used: BTreeSet<String> = self.used_networks().collect();
        let network = |name: &str| {
            let spec = &self.cluster.network_named(name)?.spec;
            // A deploy does not create an unused network, and prunes it unless it is external.
            let is_declared = used.contains(name) && spec.config_from.is_empty();
            (is_declared && self.is_own(&spec.annotations.labels)).then(|| network(spec))
        };
        file.put("networks", self.section(&self.networks, Some(DEFAULT_NETWORK), network));
        file.put("volumes", self.section(&self.volumes, None, |name| self.volume_settings(name)));
        file.put("configs", self.section(&self.configs, None, |name| self.config_settings(name)));
        file.put("secrets", self.section(&self.secrets, None, |_| None));
    }

    /// Declares objects; those without `settings` are external. `implied`: the key that needs no empty declaration.
    fn section(
        &self,
        keys: &Keys,
        implied: Option<&str>,
        settings: impl Fn(&str) -> Option<Mapping>,
    ) -> Mapping {
        let mut section = Mapping::default();
        for (name, key) in keys {
            let (mut entry, settings) = (Mapping::default(), settings(name));
            let usual = match (&settings, self.stack) {
                (Some(_), stack) => format!("{}_{key}", stack.unwrap_or_default()),
                (None, _) => key.clone(),
            };
            entry.put_if(usual != *name, "name", name);
            entry.literal("external", settings.is_none());
            entry.append(settings.unwrap_or_default());
            section.put_if(!entry.is_empty() || implied != Some(key), key, entry);
        }
        section
    }

    fn volume_settings(&self, name: &str) -> Option<Mapping> {
        let mut entry = Mapping::default();
        // Nodes create a volume for each task, with the settings of the mount.
        if let Some((_, mount)) = self.mounts().find(|(source, _)| *source == name && name.contains("{{")) {
            entry.put("driver", &mount.driver);
            entry.put("driver_opts", Mapping::of_texts(&mount.options));
            return Some(entry);
        }
        let VolumeSpec { annotations, driver, options, backup, snapshots, standby } =
            &self.cluster.volume_named(name)?.spec;
        entry.put_if(!driver.is_empty() && driver != LOCAL, "driver", driver);
        entry.put("driver_opts", Mapping::of_texts(options));
        entry.put("labels", labels(&annotations.labels));
        backup.iter().for_each(|policy| entry.set(Extension::Backup.name(), backup_policy(policy)));
        entry.literal(Extension::Snapshots.name(), *snapshots);
        entry.literal(Extension::Standby.name(), *standby);
        self.is_own(&annotations.labels).then_some(entry)
    }

    fn config_settings(&self, name: &str) -> Option<Mapping> {
        let DataObject { spec, .. } = self.cluster.data_named(DataKind::Config, name)?;
        // The newest content is not what such a service reads.
        let is_outdated =
            self.references(DataKind::Config).any(|one| one.name == name && self.is_outdated(one));
        let content =
            std::str::from_utf8(&spec.content.0).ok().filter(|text| text.len() <= LARGEST_CONTENT)?;
        let mut entry = Mapping::default();
        entry.put("labels", labels(&spec.annotations.labels));
        entry.put_if(spec.is_template, "template_driver", "golang");
        entry.set("content", content);
        (self.is_own(&spec.annotations.labels) && !is_outdated).then_some(entry)
    }

    fn is_own(&self, labels: &Labels) -> bool {
        self.stack.is_some_and(|stack| is_of(labels, stack))
    }

    /// Gives each name a key. Names with the prefix of the stack choose first.
    fn keys(&self, names: impl Iterator<Item = String>) -> Keys {
        let names: BTreeSet<(bool, String)> = names.map(|name| (self.short(&name) == name, name)).collect();
        let mut taken = BTreeSet::new();
        let key = |(_, name): (bool, String)| {
            let words = self.short(&name).split(|c: char| !c.is_ascii_alphanumeric() && !"_-.".contains(c));
            let joined: String = words.map(|word| word.trim_start_matches('.')).collect();
            let mut key = if joined.is_empty() { "unnamed".to_owned() } else { joined };
            while !taken.insert(key.clone()) {
                key.push('_');
            }
            (name, key)
        };
        names.into_iter().map(key).collect()
    }

    fn data_keys(&self, kind: DataKind) -> &Keys {
        match kind {
            DataKind::Secret => &self.secrets,
            DataKind::Config => &self.configs,
        }
    }

    fn network_name(&self, id: NetworkId) -> String {
        let known = self.cluster.networks.iter().find(|network| network.id == id);
        known.map_or_else(|| id.to_string(), |network| network.spec.annotations.name.clone())
    }

    fn used_networks(&self) -> impl Iterator<Item = String> {
        let attachments = self.services.iter().flat_map(|service| &service.spec.task.networks);
        attachments.map(|attachment| self.network_name(attachment.network))
    }

    /// Returns the mounts of named volumes.
    fn mounts(&self) -> impl Iterator<Item = (&String, &VolumeMount)> {
        let mounts = self.services.iter().flat_map(|service| &service.spec.task.container.mounts);
        mounts.filter_map(|mount| match &mount.kind {
            MountKind::Volume(volume) if !mount.source.is_empty() => Some((&mount.source, volume)),
            MountKind::Volume(_) | MountKind::Bind { .. } | MountKind::Tmpfs { .. } => None,
        })
    }

    fn references(&self, kind: DataKind) -> impl Iterator<Item = &DataReference> {
        let all = self.services.iter().flat_map(|service| &service.spec.task.container.data);
        all.filter(move |reference| reference.kind == kind)
    }

    fn data_names(&self, kind: DataKind) -> impl Iterator<Item = String> {
        let all =
            self.cluster.data.iter().filter(move |data| data.kind == kind).map(|data| &data.spec.annotations);
        let own = all.filter(move |one| self.is_own(&one.labels));
        own.map(|one| one.name.clone()).chain(self.references(kind).map(|reference| reference.name.clone()))
    }
}

/// Returns labels without that of the stack.
pub(super) fn labels(labels: &Labels) -> Mapping {
    let mut labels = labels.clone();
    labels.remove(NAMESPACE_LABEL);
    Mapping::of_texts(&labels)
}

fn network(spec: &NetworkSpec) -> Mapping {
    let is_overlay = spec.driver == NetworkDriver::Overlay;
    let mut options = Mapping::of_texts(&spec.options);
    options.put_if(is_overlay && !spec.encrypted, "encrypted", "false");
    options.put_if(spec.overlap, "overlap", "true");
    options.literal(MTU_OPTION, spec.mtu);
    let mut ipam = Mapping::default();
    ipam.put("config", Yaml::list(spec.subnets.iter().map(subnet)));
    let mut entry = Mapping::default();
    entry.put_if(!is_overlay, "driver", spec.driver.as_str());
    entry.put("driver_opts", options);
    entry.literal("attachable", spec.attachable);
    entry.literal("internal", spec.internal);
    entry.literal("enable_ipv6", spec.ipv6);
    entry.put("ipam", ipam);
    entry.put("labels", labels(&spec.annotations.labels));
    entry
}

fn subnet(SubnetSpec { subnet, gateway, range, reserved }: &SubnetSpec) -> Mapping {
    let mut entry = Mapping::default();
    entry.put("subnet", subnet.to_string());
    entry.put("ip_range", range.map(|range| range.to_string()).unwrap_or_default());
    entry.put("gateway", gateway.map(|gateway| gateway.to_string()).unwrap_or_default());
    let reserved = reserved.iter().map(|(name, address)| (name.clone(), address.to_string()));
    entry.put("aux_addresses", Mapping::of_texts(&reserved.collect()));
    entry
}

fn backup_policy(policy: &BackupPolicy) -> Yaml {
    let BackupPolicy { schedule: _, keep, method, has_default_schedule } = policy;
    let mut more = Mapping::default();
    more.put_if(*keep != Keep::default(), "keep", keep.to_string());
    match method {
        BackupMethod::Labelled | BackupMethod::Freeze => {}
        BackupMethod::Stop => more.set("method", method.as_str()),
        BackupMethod::Dump(command) => more.set("dump", command),
    }
    if *has_default_schedule {
        // An empty mapping would be left out.
        more.put_if(more.is_empty(), "keep", keep.to_string());
        return more.into();
    }
    more.after("schedule", policy.schedule_text())
}
