//! Migration: a container from before [`ContainerConfig::image_directories`] has an anonymous volume where its successor has a
//! directory of a mount. The data goes there when the container has ended, and before that is reported.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use swarm_types::container::volume::{innermost, is_anonymous};
use swarm_worker_executor::ExecError;
use swarm_worker_shim::config::{ContainerConfig, Mount};

use super::super::temporary;
use super::NodeVolumes;
use crate::container::State;

/// A directory in the source of a mount.
#[derive(PartialEq, Eq)]
struct Destination {
    source: PathBuf,
    path: PathBuf,
}

/// Relation of another container with the same destination to the one that has ended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rival {
    /// It ran at the same time, and still does.
    Concurrent,
    /// Its data is the newer one.
    Later,
}

impl NodeVolumes {
    /// Carries over the anonymous volumes at these paths.
    pub(in crate::executor) async fn carry_over(
        &self,
        id: &str,
        config: ContainerConfig,
        paths: Vec<String>,
    ) -> Result<(), ExecError> {
        // A call that was cancelled may still be copying.
        let removing = Arc::clone(&self.store.removing).lock_owned().await;
        let id = id.to_owned();
        self.blocking(move |volumes| {
            let _removing = removing;
            paths.iter().try_for_each(|path| volumes.carry(&id, &config, path))
        })
        .await
    }

    fn carry(&self, id: &str, config: &ContainerConfig, path: &str) -> Result<(), ExecError> {
        let own = config.mounts.iter().find_map(|mount| match mount {
            Mount::Bind { source, target, .. } if Path::new(target) == Path::new("/").join(path) => {
                self.store.at(source)
            }
            _ => None,
        });
        let own = own.filter(|name| is_anonymous(name) && name.starts_with(id));
        let (Some(name), Some(to)) = (own, self.destination(config, path)) else { return Ok(()) };
        let is_moved = match self.rival(id, path, &to)? {
            Some(Rival::Later) => return Ok(()),
            Some(Rival::Concurrent) => false,
            None => self.store.carry_over(&name, &to.source, &to.path).map_err(temporary)?,
        };
        if !is_moved {
            self.store.keep(&name).map_err(temporary)?;
            tracing::warn!(
                task.id = id,
                volume.name = name,
                path,
                "anonymous volume is kept, because its place in the mount is in use"
            );
        }
        Ok(())
    }

    /// Returns the place of a path in the writable directory or named volume above it.
    fn destination(&self, config: &ContainerConfig, path: &str) -> Option<Destination> {
        let path = Path::new("/").join(path);
        let mounts = config.mounts.iter().map(|mount| {
            let (Mount::Bind { target, .. } | Mount::Tmpfs { target, .. }) = mount;
            (target.as_str(), mount)
        });
        let (target, mount) = innermost(mounts, path.parent()?.to_str()?)?;
        let Mount::Bind { source, subpath, read_only: false, .. } = mount else { return None };
        let is_lasting = !self.store.at(source).is_some_and(|name| is_anonymous(&name));
        let path = Path::new(subpath).join(path.strip_prefix(target).ok()?);
        is_lasting.then(|| Destination { source: source.clone(), path })
    }

    fn rival(&self, id: &str, path: &str, to: &Destination) -> Result<Option<Rival>, ExecError> {
        let tasks = &self.containers.tasks;
        // No data is taken from a container that has not ended.
        let Some(State::Exited(own)) = tasks.state(id).map_err(temporary)? else {
            return Ok(Some(Rival::Later));
        };
        let declares = |config: &ContainerConfig| {
            let is_there = |target: &str| Path::new(target) == Path::new("/").join(path);
            config.image_directories.iter().flatten().any(|own| own == path)
                || config
                    .mounts
                    .iter()
                    .any(|mount| matches!(mount, Mount::Bind { target, .. } if is_there(target)))
        };
        let rival = |(other, state): (String, State)| {
            tasks
                .config(&other)
                .filter(|config| declares(config) && self.destination(config, path).as_ref() == Some(to))?;
            match state {
                State::Running(started) if started.started_at_ms < own.finished_at_ms => {
                    Some(Rival::Concurrent)
                }
                State::Running(_) => Some(Rival::Later),
                State::Exited(exit) if exit.error.is_none() || own.error.is_some() => {
                    (exit.finished_at_ms > own.finished_at_ms).then_some(Rival::Later)
                }
                _ => None,
            }
        };
        Ok(tasks.list().map_err(temporary)?.into_iter().filter_map(rival).max())
    }
}
