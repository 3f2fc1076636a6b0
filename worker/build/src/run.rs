//! `RUN`: runs a program in a container on the files of the image so far; its changes become a layer.

mod secret;

use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use swarm_types::container::HOST_GATEWAY;
use swarm_worker_image::Digest;
use swarm_worker_image::view::View;
use swarm_worker_shim::config::{
    ContainerConfig, FileMount, Isolation, Mount as ShimMount, Network, Propagation,
};

use super::copy::expand;
use super::host::{Progress, Request};
use super::job::Job;
use super::runtime::Ended;
use super::state::State;
use super::steps::Stages;
use super::stubs::Stubs;
use super::{BuildError, blocking};
use crate::dockerfile::{Command, Mount, MountKind, Run, RunNetwork};

/// Path in the container of a here-document that is run as a program.
const SCRIPT: &str = "/dev/pipes/EOF";

/// Host name of each step.
pub(super) const HOSTNAME: &str = "build";

/// Mounts, files and variables of a step in addition to those of the image.
#[derive(Default)]
struct Extras {
    mounts: Vec<ShimMount>,
    files: Vec<FileMount>,
    env: Vec<String>,
    /// Locks of caches, held while the step runs.
    locks: Vec<File>,
}

impl Job {
    /// Returns the program that a step runs, with its arguments.
    pub(super) fn command(state: &State, command: &Command) -> Vec<String> {
        match command {
            Command::Exec(words) => words.clone(),
            Command::Shell(line) => state.shell().into_iter().chain([line.clone()]).collect(),
        }
    }

    /// Runs a step. Returns the layer with its changes, or none if it changed nothing.
    pub(super) async fn run(
        &self,
        number: u32,
        state: &State,
        run: &Run,
        mounts: &[Mount],
        stages: &Stages<'_>,
    ) -> Result<Option<Digest>, BuildError> {
        let (network, node) = self.network(run.network).await?;
        let mut extras = self.extras(mounts, stages, (&network, node)).await?;
        let args = match &run.command {
            Command::Shell(text) if run.is_script => {
                extras.files.push(self.script(text)?);
                vec![SCRIPT.to_owned()]
            }
            command => Job::command(state, command),
        };
        let mut env = state.environment();
        env.extend(self.proxies());
        env.extend(extras.env.iter().cloned());
        let targets =
            extras.mounts.iter().map(target).chain(extras.files.iter().map(|file| file.target.as_str()));
        let targets: Vec<String> = targets.map(str::to_owned).collect();
        let (limits, defaults) = (&self.spec.limits, ContainerConfig::default());
        let config = ContainerConfig {
            layers: state.dirs.iter().rev().cloned().collect(),
            args: args.clone(),
            env,
            cwd: state.text("WorkingDir"),
            user: state.text("User"),
            hostname: HOSTNAME.into(),
            mounts: extras.mounts,
            files: extras.files,
            network,
            rlimits: limits.processes.clone(),
            limits: limits.resources.clone(),
            shm_bytes: if limits.shm_bytes == 0 { defaults.shm_bytes } else { limits.shm_bytes },
            isolation: Isolation { cgroup_parent: limits.cgroup_parent.clone(), ..Isolation::default() },
            transient: true,
            ..defaults
        };
        let ended: Ended = self.host.ask(Request::Run(number, Box::new(config))).await?;
        drop(extras.locks);
        if ended.code != 0 {
            let why = limits.cause(&ended);
            self.host.tell(number, Progress::Exited(args.clone(), ended.code)).await;
            let args = args.join(" ");
            return Err(BuildError::Refused(format!(
                "process {args:?} did not complete successfully: exit code: {}{why}",
                ended.code
            )));
        }
        let (upper, view) = (ended.changes, state.view());
        let layer = self.layer(move |layer| {
            let stubs = Stubs::new(targets.iter().map(String::as_str), view, upper.clone());
            let leaves_out = |path: &Path| stubs.contains(path);
            layer.put_changes(&upper, &leaves_out).map_err(|e| format!("save the step's changes: {e}"))
        });
        let layer = layer.await?;
        let () = self.host.ask(Request::Remove(number)).await?;
        Ok(layer)
    }

    fn script(&self, text: &str) -> Result<FileMount, BuildError> {
        let source = self.folder()?.join("script");
        let written = fs::write(&source, text)
            .and_then(|()| fs::set_permissions(&source, fs::Permissions::from_mode(0o755)));
        written.map_err(|e| BuildError::Refused(format!("write the here-document: {e}")))?;
        Ok(FileMount { source, target: SCRIPT.into(), read_only: true })
    }

    /// Returns the proxies of the user, which all steps get but no image contains (Docker's predefined `ARG`s).
    fn proxies(&self) -> Vec<String> {
        let is_proxy = |name: &str| {
            let name = name.to_ascii_lowercase();
            matches!(name.as_str(), "http_proxy" | "https_proxy" | "ftp_proxy" | "no_proxy" | "all_proxy")
        };
        let given = self.spec.args.iter().filter(|(name, _)| is_proxy(name));
        given.map(|(name, value)| format!("{name}={value}")).collect()
    }

    /// Returns the network of a step, and the address at which it reaches the node.
    async fn network(&self, wanted: RunNetwork) -> Result<(Network, IpAddr), BuildError> {
        let wanted = match (self.spec.network, wanted) {
            (RunNetwork::None, _) | (_, RunNetwork::None) => RunNetwork::None,
            (RunNetwork::Host, _) => RunNetwork::Host,
            (RunNetwork::Default, wanted) => wanted,
        };
        let local = IpAddr::V4(Ipv4Addr::LOCALHOST);
        match wanted {
            RunNetwork::None => Ok((Network::None, local)),
            RunNetwork::Host if self.spec.allows_host_network => Ok((Network::Host, local)),
            RunNetwork::Host => Err(BuildError::Refused(
                "network.host is not allowed: the step would reach all local services of the node; build with --network host to allow it"
                    .into(),
            )),
            RunNetwork::Default => {
                let known = self.network.get_or_try_init(|| self.host.ask(Request::Network)).await?;
                let namespace = known.namespace.clone().map(Network::Namespace);
                Ok(namespace.map_or((Network::Host, local), |network| (network, known.node)))
            }
        }
    }

    async fn extras(
        &self,
        mounts: &[Mount],
        stages: &Stages<'_>,
        (network, node): (&Network, IpAddr),
    ) -> Result<Extras, BuildError> {
        let dir = self.folder()?;
        let mut extras = Extras::default();
        for name in ["hosts", "resolv.conf"] {
            let (from, to) = (Path::new("/etc").join(name), dir.join(name));
            let mut text = fs::read(&from).unwrap_or_default();
            if name == "resolv.conf"
                && let (Network::Namespace(_), Some(own)) = (network, self.network.get())
            {
                text = own.resolv_conf.clone().into_bytes();
            }
            if name == "hosts" && !matches!(network, Network::Host) {
                text = self.spec.hosts_file.clone().into_bytes();
            }
            if name == "hosts" {
                let more = self.spec.hosts.iter().map(|(host, address)| {
                    let is_node = *address == HOST_GATEWAY.to_string();
                    let address = if is_node { node.to_string() } else { address.clone() };
                    format!("\n{address}\t{host}")
                });
                text.extend(more.chain(["\n".into()]).collect::<String>().into_bytes());
            }
            fs::write(&to, text)
                .and_then(|()| fs::set_permissions(&to, fs::Permissions::from_mode(0o644)))
                .map_err(|e| BuildError::Refused(format!("write {}: {e}", to.display())))?;
            extras.files.push(FileMount { source: to, target: format!("/etc/{name}"), read_only: false });
        }
        for (at, mount) in mounts.iter().enumerate() {
            let place = dir.join(at.to_string());
            match mount.kind {
                MountKind::Bind => extras.mounts.push(self.bind(mount, place, stages).await?),
                MountKind::Cache => {
                    let (source, lock) = self.cache(mount, place, stages).await?;
                    extras.locks.extend(lock);
                    extras.mounts.push(bind(source, mount, mount.read_only.unwrap_or(false)));
                }
                MountKind::Tmpfs => extras.mounts.push(ShimMount::Tmpfs {
                    target: mount.target.clone(),
                    size_bytes: mount.size_bytes,
                    mode: mount.mode.unwrap_or(0),
                    options: Vec::new(),
                }),
                MountKind::Secret => self.secret(mount, &mut extras).await?,
                MountKind::Ssh => self.ssh_agent(mount, &mut extras).await?,
            }
        }
        Ok(extras)
    }

    /// Mounts a copy of files of the context, a stage or an image; changes that the step makes to it are discarded.
    async fn bind(
        &self,
        mount: &Mount,
        place: PathBuf,
        stages: &Stages<'_>,
    ) -> Result<ShimMount, BuildError> {
        self.copy_mounted(mount, place.clone(), stages).await?;
        Ok(bind(place, mount, mount.read_only.unwrap_or(true)))
    }

    /// Copies the files that a mount names to the path `to`.
    async fn copy_mounted(&self, mount: &Mount, to: PathBuf, stages: &Stages<'_>) -> Result<(), BuildError> {
        let (view, has_owners) = self.files_of(&mount.from, stages).await?;
        let source = if mount.source.is_empty() { "/" } else { &mount.source }.to_owned();
        let copied = blocking(move || {
            let sources = expand(&view, &source, has_owners)?;
            let source = sources.first().ok_or("nothing to mount")?;
            copy_out(&source.from, &source.path, &to).map_err(|e| format!("copy the mount source: {e}"))
        });
        copied.await?.map_err(BuildError::Refused)
    }

    /// Returns the directory of a cache, which is kept for later builds, and its lock if the mount has one. A new cache
    /// begins with the files that the mount names, which are copied to `place` first.
    async fn cache(
        &self,
        mount: &Mount,
        place: PathBuf,
        stages: &Stages<'_>,
    ) -> Result<(PathBuf, Option<File>), BuildError> {
        let id = if mount.id.is_empty() { &mount.target } else { &mount.id };
        let dir = self.spec.dir.join("cache").join(Digest::of(id.as_bytes()).hex());
        let has_source = !(mount.from.is_empty() && mount.source.is_empty());
        if has_source && !dir.exists() {
            self.copy_mounted(mount, place.clone(), stages).await?;
        }
        let make = || {
            if !dir.exists() {
                fs::create_dir_all(dir.parent().unwrap_or(&dir))?;
                match has_source {
                    // Fails if another build has just filled it.
                    true => drop(fs::rename(&place, &dir)),
                    false => fs::create_dir_all(&dir)?,
                }
                fs::set_permissions(&dir, fs::Permissions::from_mode(mount.mode.unwrap_or(0o755)))?;
                chown(&dir, Some(mount.uid), Some(mount.gid))?;
            }
            Ok(())
        };
        make().map_err(|e: io::Error| BuildError::Refused(format!("create the cache {id}: {e}")))?;
        let lock = match mount.is_locked {
            true => {
                let dir = dir.clone();
                let lock = move || File::open(dir).and_then(|dir| dir.lock().map(|()| dir));
                let locked = blocking(lock).await?;
                Some(locked.map_err(|e| BuildError::Refused(format!("lock the cache {id}: {e}")))?)
            }
            false => None,
        };
        Ok((dir, lock))
    }
}

pub(super) fn target(mount: &ShimMount) -> &str {
    match mount {
        ShimMount::Bind { target, .. } | ShimMount::Tmpfs { target, .. } => target,
    }
}

fn bind(source: PathBuf, mount: &Mount, read_only: bool) -> ShimMount {
    ShimMount::Bind {
        source,
        target: mount.target.clone(),
        read_only,
        propagation: Propagation::Rprivate,
        non_recursive: false,
        writable_below: false,
        subpath: String::new(),
        fill: false,
        options: Vec::new(),
    }
}

/// True if `path` did not exist before, and is now an empty file or directory.
pub(super) fn is_stub(changed: &Path, before: &View, path: &Path) -> bool {
    let is_new = !changed.is_symlink() && before.find(path).is_ok_and(|found| found.is_none());
    let is_empty = match fs::read_dir(changed) {
        Ok(mut entries) => entries.next().is_none(),
        Err(_) => fs::symlink_metadata(changed).is_ok_and(|about| about.is_file() && about.len() == 0),
    };
    is_new && is_empty
}

/// Copies a file or a directory tree of a view to the path `to`.
fn copy_out(view: &View, path: &Path, to: &Path) -> io::Result<()> {
    let found = view.find(path)?;
    let Some(found) = found.filter(|found| !found.about.is_dir()) else {
        fs::create_dir_all(to)?;
        for name in view.list(path)?.into_keys() {
            copy_out(view, &path.join(&name), &to.join(&name))?;
        }
        return match view.find(path)? {
            Some(found) => dress(&found.about, to),
            None => Ok(()),
        };
    };
    if found.about.is_symlink() {
        return std::os::unix::fs::symlink(fs::read_link(&found.real)?, to);
    }
    if found.about.is_file() {
        fs::copy(&found.real, to)?;
        dress(&found.about, to)?;
    }
    Ok(())
}

/// Sets owner and permissions. The owner first: changing it clears bits of the mode.
fn dress(about: &fs::Metadata, to: &Path) -> io::Result<()> {
    chown(to, Some(about.uid()), Some(about.gid()))?;
    fs::set_permissions(to, about.permissions())
}
