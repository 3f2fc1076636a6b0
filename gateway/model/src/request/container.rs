//! The container settings in requests about services.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::Deserialize;
use swarm_types::container::health::{HealthSpec, HealthTest};
use swarm_types::container::{
    ContainerSpec, Follow, HOST_GATEWAY, HostName, LogDriver, Mount, MountKind, Privileges, Propagation,
    Ulimit, VolumeMount,
};
use swarm_types::data::{DataKind, DataReference};

use super::create::{BindOptions, Driver, Health, MountField, TmpfsOptions, UlimitField, VolumeOptions};
use super::{Refused, invalid, keep, keep_each, nanos};
use crate::security_label::{self, AppArmorField, SelinuxField};

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Container {
    image: String,
    labels: BTreeMap<String, String>,
    command: Vec<String>,
    args: Vec<String>,
    hostname: String,
    env: Vec<String>,
    dir: String,
    user: String,
    groups: Vec<String>,
    privileges: Option<PrivilegesField>,
    init: bool,
    stop_signal: String,
    #[serde(rename = "TTY")]
    tty: bool,
    open_stdin: bool,
    read_only: bool,
    mounts: Vec<MountField>,
    stop_grace_period: Option<i64>,
    healthcheck: Health,
    hosts: Vec<String>,
    secrets: Vec<Reference>,
    configs: Vec<Reference>,
    capability_add: Vec<String>,
    capability_drop: Vec<String>,
    ulimits: Vec<UlimitField>,
    /// Settings of `crate::container_setting`, which are read separately.
    #[serde(skip)]
    pub(super) others: ContainerSpec,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct PrivilegesField {
    #[serde(rename = "CredentialSpec")]
    credentials: Option<serde_json::Value>,
    seccomp: Option<Seccomp>,
    app_armor: Option<AppArmorField>,
    #[serde(rename = "SELinuxContext")]
    selinux: Option<SelinuxField>,
    no_new_privileges: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Seccomp {
    mode: String,
}

impl Driver {
    pub(super) fn log(self) -> LogDriver {
        LogDriver { name: self.name, options: self.options }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Reference {
    file: Option<File>,
    #[serde(rename = "SecretID", alias = "ConfigID")]
    id: String,
    #[serde(rename = "SecretName", alias = "ConfigName")]
    name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct File {
    name: String,
    #[serde(rename = "UID")]
    uid: String,
    #[serde(rename = "GID")]
    gid: String,
    mode: u32,
}

impl Container {
    pub(super) fn spec(self) -> Result<ContainerSpec, Refused> {
        let mut data = Vec::new();
        for (kind, references) in [(DataKind::Secret, self.secrets), (DataKind::Config, self.configs)] {
            for reference in references {
                data.push(reference.read(kind)?);
            }
        }
        let grace = self.stop_grace_period.map(|time| nanos("StopGracePeriod", time)).transpose()?;
        Ok(ContainerSpec {
            image: self.image,
            entrypoint: self.command,
            args: self.args,
            env: self.env,
            hostname: self.hostname,
            dir: self.dir,
            user: self.user,
            labels: self.labels,
            mounts: self.mounts.into_iter().map(MountField::read).collect::<Result<_, _>>()?,
            stop_signal: self.stop_signal,
            stop_grace_period: grace,
            read_only: self.read_only,
            hosts: hosts(&self.hosts)?,
            data,
            health: self.healthcheck.read()?,
            groups: self.groups,
            tty: self.tty,
            open_stdin: self.open_stdin,
            init: self.init,
            privileges: privileges(self.capability_add, self.capability_drop, self.privileges)?,
            ulimits: self.ulimits.into_iter().map(UlimitField::read).collect(),
            ..self.others
        })
    }
}

fn privileges(
    add: Vec<String>,
    drop: Vec<String>,
    field: Option<PrivilegesField>,
) -> Result<Privileges, Refused> {
    let field = field.unwrap_or_default();
    if field.credentials.is_some() {
        return invalid("Privileges.CredentialSpec: it is for Windows, and tasks run on Linux");
    }
    let no_seccomp = match field.seccomp.unwrap_or_default().mode.as_str() {
        "" | "default" => false,
        "unconfined" => true,
        other => {
            return invalid(format!(
                "Privileges.Seccomp.Mode: invalid mode `{other}`: use default or unconfined"
            ));
        }
    };
    let no_new_privileges = field.no_new_privileges;
    let cap_add = add.into_iter().map(capability).collect();
    let cap_drop = drop.into_iter().map(capability).collect();
    let labels = security_label::read(field.app_armor, field.selinux)?;
    Ok(Privileges { cap_add, cap_drop, no_new_privileges, no_seccomp, labels, ..Privileges::default() })
}

/// Returns the full name of a capability. Docker takes names in any case, with or without `CAP_`.
fn capability(name: String) -> String {
    let name = name.to_ascii_uppercase();
    if name == "ALL" || name.starts_with("CAP_") { name } else { format!("CAP_{name}") }
}

/// Parses lines in the format `IP name…`, as in `/etc/hosts`.
fn hosts(lines: &[String]) -> Result<Vec<HostName>, Refused> {
    let mut all = Vec::new();
    for line in lines {
        let mut words = line.split_whitespace();
        let ip = words.next().and_then(|word| match word {
            "host-gateway" => Some(HOST_GATEWAY),
            word => word.parse::<IpAddr>().ok(),
        });
        let Some(ip) = ip else {
            return invalid(format!("Hosts: `{line}` does not begin with an IP address"));
        };
        all.extend(words.map(|name| HostName { name: name.to_owned(), ip }));
    }
    Ok(all)
}

impl MountField {
    pub(crate) fn read(self) -> Result<Mount, Refused> {
        if let Some(field) = self.foreign_options() {
            let kind = if self.r#type.is_empty() { "volume" } else { &self.r#type };
            return invalid(format!("Mounts: {field} has no effect on a mount of type `{kind}`: remove it"));
        }
        let kind = match self.r#type.as_str() {
            "bind" => self.bind_options.read()?,
            "tmpfs" => MountKind::Tmpfs {
                size_bytes: self.tmpfs_options.size_bytes,
                mode: self.tmpfs_options.mode,
                options: self.tmpfs_options.options.iter().map(|words| words.join("=")).collect(),
            },
            "volume" | "" => MountKind::Volume(VolumeMount {
                no_copy: self.volume_options.no_copy,
                subpath: self.volume_options.subpath,
                driver: self.volume_options.driver_config.name,
                options: self.volume_options.driver_config.options,
                labels: self.volume_options.labels,
                generation: 0,
                needs_reflinks: false,
                needs_lease: false,
                // Docker's clients send back the fields that they received, but only those that they know.
                follow: Follow::parse(&self.volume_options.follow).unwrap_or_default(),
            }),
            other => {
                return invalid(format!("Mounts: unsupported type `{other}`: use volume, bind or tmpfs"));
            }
        };
        Ok(Mount { kind, source: self.source, target: self.target, read_only: self.read_only })
    }

    /// Returns the name of a field with options of another type than the mount's.
    fn foreign_options(&self) -> Option<&'static str> {
        let own = self.r#type.as_str();
        let fields = [
            ("BindOptions", own == "bind" || self.bind_options == BindOptions::default()),
            (
                "VolumeOptions",
                ["volume", ""].contains(&own) || self.volume_options == VolumeOptions::default(),
            ),
            ("TmpfsOptions", own == "tmpfs" || self.tmpfs_options == TmpfsOptions::default()),
        ];
        fields.into_iter().find(|(_, fits)| !fits).map(|(field, _)| field)
    }
}

impl BindOptions {
    fn read(self) -> Result<MountKind, Refused> {
        let word = self.propagation.as_str();
        let propagation =
            if word.is_empty() { Some(Propagation::default()) } else { Propagation::parse(word) };
        let Some(propagation) = propagation else {
            return invalid(format!("Mounts: invalid mount propagation `{word}`"));
        };
        Ok(MountKind::Bind {
            propagation,
            recursive: !self.non_recursive,
            writable_below: self.read_only_non_recursive,
            make_source: self.create_mountpoint,
            follow: Follow::parse(&self.follow).unwrap_or_default(),
        })
    }
}

impl Health {
    /// True if the command is run by a shell.
    pub(crate) fn has_shell(&self) -> bool {
        self.test.first().is_some_and(|kind| kind == "CMD-SHELL")
    }

    pub(crate) fn read(self) -> Result<HealthSpec, Refused> {
        let Some(test) = HealthTest::from_words(&self.test) else {
            return invalid(format!(
                "Healthcheck.Test: {:?} must begin with CMD, CMD-SHELL or NONE",
                self.test
            ));
        };
        Ok(HealthSpec {
            test,
            interval: nanos("Healthcheck.Interval", self.interval)?,
            timeout: nanos("Healthcheck.Timeout", self.timeout)?,
            retries: self.retries,
            start_period: nanos("Healthcheck.StartPeriod", self.start_period)?,
            start_interval: nanos("Healthcheck.StartInterval", self.start_interval)?,
        })
    }
}

impl Reference {
    fn read(self, kind: DataKind) -> Result<DataReference, Refused> {
        let Some(file) = self.file else {
            return invalid(format!("{} {}: only files are supported as targets", kind.as_str(), self.name));
        };
        let number = |field: &str, text: &str| match text {
            "" => Ok(0),
            text => text.parse::<u32>().map_err(|_| {
                Refused::Invalid(format!("{} {}: {field} `{text}` is not a number", kind.as_str(), self.name))
            }),
        };
        Ok(DataReference {
            kind,
            uid: number("UID", &file.uid)?,
            gid: number("GID", &file.gid)?,
            id: self.id.as_str().into(),
            name: self.name,
            target: file.name,
            mode: file.mode,
            is_pinned: false,
        })
    }
}

impl UlimitField {
    pub(super) fn read(self) -> Ulimit {
        // Docker represents "unlimited" as -1.
        let number = |n: i64| u64::try_from(n).unwrap_or(u64::MAX);
        Ulimit { name: self.name, soft: number(self.soft), hard: number(self.hard) }
    }
}

/// Restores the stored values of fields that the client did not change, see [`keep`].
pub(super) fn keep_unchanged(sent: &mut ContainerSpec, shown: &ContainerSpec, stored: &ContainerSpec) {
    keep(&mut sent.stop_grace_period, &shown.stop_grace_period, &stored.stop_grace_period);
    keep_each(&mut sent.mounts, &shown.mounts, &stored.mounts);
    keep_each(&mut sent.data, &shown.data, &stored.data);
    keep(&mut sent.health, &shown.health, &stored.health);
    security_label::keep_unchanged(
        &mut sent.privileges.labels,
        &shown.privileges.labels,
        &stored.privileges.labels,
    );
    keep(&mut sent.network, &shown.network, &stored.network);
    keep(&mut sent.log, &shown.log, &stored.log);
    sent.no_pull = stored.no_pull;
    crate::container_setting::keep(sent, stored);
    let Privileges { privileged, devices, host_pid, host_ipc, .. } = stored.privileges.clone();
    sent.privileges =
        Privileges { privileged, devices, host_pid, host_ipc, ..std::mem::take(&mut sent.privileges) };
}
