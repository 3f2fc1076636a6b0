//! AppArmor profile and SELinux labels of a container that is about to start, and the labels of its mounts.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use swarm_types::container::MountKind;
use swarm_types::container::security_label::{Relabel, SecurityLabels};
use swarm_types::container::volume::VOLUMES_DIR;
use swarm_types::standalone::isolation::Ipc;
use swarm_types::task::TaskSpec;
use swarm_worker_core::container::ContainerPlan;
use swarm_worker_executor::ExecError;
use swarm_worker_shim::config::{ContainerConfig, Mount};

use super::{RuntimeExecutor, blocking};
use crate::apparmor::{self, Support};
use crate::selinux::{self, Levels, Policy, level_of};

/// SELinux on a node that labels its containers.
pub(super) struct Selinux {
    policy: Policy,
    levels: Mutex<Levels>,
}

/// Files on the host that need a label.
#[derive(Debug, PartialEq, Eq)]
enum Files {
    /// A file that the node has written, such as `/etc/hosts`.
    Own(PathBuf),
    Volume(PathBuf),
    /// Source of a bind mount with `z` or `Z`.
    Source(PathBuf),
}

impl RuntimeExecutor {
    /// Gives containers the SELinux labels of this policy (`--selinux-enabled`).
    #[must_use]
    pub fn with_selinux(mut self, policy: Option<Policy>) -> Self {
        if let Some(policy) = policy {
            self.data.mount_label = policy.shared_label();
            self.selinux = Some(Selinux { policy, levels: Mutex::default() });
        }
        self
    }

    /// Returns the security modules that containers get, as Docker's `SecurityOptions` names them.
    pub(super) fn security_modules(&self) -> Vec<String> {
        let modules = [("apparmor", Support::probe() != Support::Off), ("selinux", self.selinux.is_some())];
        modules.into_iter().filter(|(_, is_on)| *is_on).map(|(name, _)| name.to_owned()).collect()
    }

    /// Returns the profile and the labels that a container has, for its status.
    pub(super) fn security_labels(&self, id: &str) -> Option<Box<SecurityLabels>> {
        let labels = self.containers.with(id).config(id)?.security;
        (!labels.is_empty()).then(|| {
            Box::new(SecurityLabels {
                apparmor_profile: labels.apparmor_profile,
                process_label: labels.process_label,
                mount_label: labels.mount_label,
            })
        })
    }

    /// Adds profile and labels to the configuration of a container, and labels the files that it mounts.
    pub(super) async fn confine(
        &self,
        id: &str,
        plan: &ContainerPlan,
        config: &mut ContainerConfig,
    ) -> Result<(), ExecError> {
        let privileges = &plan.spec.container.privileges;
        config.security.apparmor_profile = apparmor::profile(privileges).await.map_err(ExecError::Fatal)?;
        let Some(selinux) = &self.selinux else { return Ok(()) };
        if let Some(level) = self.level(selinux, id, &plan.spec, config) {
            let (process, file) = selinux.policy.labels(&privileges.labels.selinux, &level);
            for label in [&process, &file] {
                selinux::check(label).map_err(|e| {
                    ExecError::Fatal(format!(
                        "check the SELinux label {label}: {e}: correct --security-opt label"
                    ))
                })?;
            }
            (config.security.process_label, config.security.mount_label) = (process, file);
            label_tmpfs(config);
        }
        let volumes = self.settings.dir.join(VOLUMES_DIR);
        let files = files(config, &relabelled(plan), &volumes, &selinux.policy.shared_label());
        blocking(move || files.iter().try_for_each(|(files, label)| files.label(label))).await
    }

    /// Returns the level of a container; `None` if it gets no labels. As in Docker, one that shares processes or IPC with
    /// another container has the level of that, and one that shares them with the host has no labels.
    fn level(
        &self,
        selinux: &Selinux,
        id: &str,
        spec: &TaskSpec,
        config: &ContainerConfig,
    ) -> Option<String> {
        let options = &spec.container.privileges.labels.selinux;
        let uses_host = config.privileged || config.host_pid || config.host_ipc;
        if options.disable || (uses_host && !spec.container.privileges.labels.has_label()) {
            return None;
        }
        if !options.level.is_empty() {
            return Some(options.level.clone());
        }
        let isolation = &spec.standalone.isolation;
        let ipc_of = if let Ipc::Container(other) = isolation.ipc { Some(other) } else { None };
        if let Some(other) = isolation.pid_of.or(ipc_of) {
            return self.stored_level(other.as_str());
        }
        // A container that starts again keeps its level.
        self.stored_level(id).or_else(|| {
            let mut levels = selinux.levels.lock().unwrap_or_else(PoisonError::into_inner);
            Some(levels.allocate(|| self.levels_in_use()))
        })
    }

    fn stored_level(&self, id: &str) -> Option<String> {
        let config = self.containers.with(id).config(id)?;
        Some(level_of(&config.security.process_label).to_owned()).filter(|level| !level.is_empty())
    }

    fn levels_in_use(&self) -> BTreeSet<String> {
        let all = self.containers.all().into_iter().flat_map(|set| set.list().unwrap_or_default());
        all.filter_map(|(id, _)| self.stored_level(&id)).collect()
    }
}

impl Files {
    fn label(&self, label: &str) -> Result<(), ExecError> {
        let (path, done): (_, io::Result<()>) = match self {
            Files::Own(path) => (path, selinux::label_file(path, label)),
            Files::Volume(path) => (path, selinux::label_volume(path, label)),
            Files::Source(path) => (path, selinux::label_source(path, label)),
        };
        done.map_err(|e| ExecError::Fatal(format!("set the SELinux label of {}: {e}", path.display())))
    }
}

/// Adds the container's label to its tmpfs mounts, unless the user has given one.
fn label_tmpfs(config: &mut ContainerConfig) {
    let context = config.security.with_context("");
    for mount in &mut config.mounts {
        if let Mount::Tmpfs { options, .. } = mount
            && !options.iter().any(|option| option.contains("context="))
        {
            options.push(context.clone());
        }
    }
}

/// Returns the targets of the mounts with `z` or `Z`. The options name their sources before templates are expanded.
fn relabelled(plan: &ContainerPlan) -> Vec<(&str, Relabel)> {
    let spec = &plan.spec.container;
    let mounts = spec.mounts.iter().zip(&plan.mounts);
    let mounts = mounts.filter(|(mount, _)| !matches!(mount.kind, MountKind::Tmpfs { .. }));
    let relabel = &spec.privileges.labels.relabel;
    mounts
        .filter_map(|(mount, planned)| Some((planned.target.as_str(), *relabel.get(&mount.source)?)))
        .collect()
}

/// Returns the files that need a label, each with that label. Volumes are shared unless they have `Z`.
fn files(
    config: &ContainerConfig,
    relabelled: &[(&str, Relabel)],
    volumes: &Path,
    shared: &str,
) -> Vec<(Files, String)> {
    let private = config.security.mount_label.as_str();
    let own = config.files.iter().map(|file| (Files::Own(file.source.clone()), shared.to_owned()));
    let mounts = config.mounts.iter().filter_map(|mount| {
        let Mount::Bind { source, target, .. } = mount else { return None };
        let how = relabelled.iter().find(|(path, _)| *path == target.as_str()).map(|(_, how)| *how);
        let is_volume = source.parent().and_then(Path::parent) == Some(volumes);
        let files = match (is_volume, how) {
            (true, _) => Files::Volume(source.clone()),
            (false, Some(_)) if !private.is_empty() => Files::Source(source.clone()),
            (false, _) => return None,
        };
        let is_private = how == Some(Relabel::Private) && !private.is_empty();
        let label = if is_private { private } else { shared };
        Some((files, label.to_owned()))
    });
    own.chain(mounts).collect()
}

#[cfg(test)]
mod tests {
    use swarm_worker_shim::config::FileMount;

    use super::*;

    fn bind(source: &str, target: &str) -> Mount {
        serde_json::from_value(serde_json::json!({"type": "bind", "source": source, "target": target}))
            .unwrap()
    }

    #[test]
    fn folders_of_the_host_are_labelled_only_on_request() {
        let mut config = ContainerConfig {
            mounts: vec![bind("/v/db/_data", "/db"), bind("/a", "/a"), bind("/b", "/b"), bind("/c", "/c")],
            files: vec![FileMount { source: "/f".into(), target: "/etc/hosts".into(), read_only: false }],
            ..ContainerConfig::default()
        };
        let relabelled = [("/a", Relabel::Shared), ("/b", Relabel::Private)];
        let mut expected = vec![
            (Files::Own("/f".into()), "all".to_owned()),
            (Files::Volume("/v/db/_data".into()), "all".to_owned()),
        ];
        assert_eq!(files(&config, &relabelled, Path::new("/v"), "all"), expected, "without labels");
        config.security.mount_label = "own".into();
        expected.push((Files::Source("/a".into()), "all".to_owned()));
        expected.push((Files::Source("/b".into()), "own".to_owned()));
        assert_eq!(files(&config, &relabelled, Path::new("/v"), "all"), expected);
    }

    #[test]
    fn a_tmpfs_gets_the_label_of_the_container_unless_it_has_one() {
        let tmpfs = |options: &[&str]| {
            let options = options.iter().map(ToString::to_string).collect();
            Mount::Tmpfs { target: "/t".into(), size_bytes: 0, mode: 0, options }
        };
        let mut config =
            ContainerConfig { mounts: vec![tmpfs(&[]), tmpfs(&["context=x"])], ..ContainerConfig::default() };
        config.security.mount_label = "own".into();
        label_tmpfs(&mut config);
        assert_eq!(config.mounts, [tmpfs(&["context=\"own\""]), tmpfs(&["context=x"])]);
    }
}
