//! `commit`: makes an image of a container, with the files that it has changed as a new layer.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use swarm_sys::error::chain;
use swarm_types::container::ContainerSpec;
use swarm_worker_executor::image::Commit;
use swarm_worker_image::Digest;

use super::job::Job;
use super::run::{is_stub, target};
use super::runtime::Container;
use super::state::State;
use super::steps::Stages;
use super::{BuildError, Builder, dockerfile, names};
use crate::dockerfile::{Dockerfile, Instruction};

impl Builder {
    /// Makes an image of a container's files, whether it runs or not. Its mounts are not part of the image.
    ///
    /// # Errors
    /// If the container does not exist, or a change is invalid.
    pub async fn commit(
        self: &Arc<Self>,
        commit: &Commit,
        container: &dyn Container,
    ) -> Result<Digest, BuildError> {
        let tags = names(&commit.names)?;
        let changes = changes(&commit.changes)?;
        let id = commit.task.as_str();
        let missing = || BuildError::Refused(format!("No such container: {id}"));
        let config = container.config().ok_or_else(missing)?;
        let upper = container.changes().map_err(BuildError::Refused)?;
        let image = self.images.leases().remove(id).ok_or_else(missing)?;
        let job = Job::here(self)?;
        let mut state = job.base(image.as_str()).await?;
        state.set_parent(&image);
        apply(&mut state, &commit.container);
        if !commit.author.is_empty() {
            state.set_author(commit.author.clone());
        }
        let view = state.view();
        let targets = config.mounts.iter().map(target).chain(config.files.iter().map(|f| f.target.as_str()));
        let stubs: BTreeSet<PathBuf> = targets.filter_map(|t| view.resolve(Path::new(t)).ok()).collect();
        let paused = commit.pauses.then(|| container.pause()).flatten();
        let layer = job.layer(move |layer| {
            // Each mount has created an empty file or directory as its mount point, which is left out.
            let leaves_out = |path: &Path| stubs.contains(path) && is_stub(&upper.join(path), &view, path);
            layer
                .put_changes(&upper, &leaves_out)
                .map_err(|e| format!("read what the container changed: {e}"))
        });
        let layer = layer.await?;
        drop(paused);
        let layer = layer.map(|layer| (layer.clone(), self.images.layer_files(&layer)));
        state.add(&state.list("Cmd").join(" "), &job.created, layer);
        state.set_comment(&commit.message);
        let (done, args) = (BTreeMap::new(), BTreeMap::new());
        let stages = Stages { file: &changes, number: 0, done: &done, args: &args };
        for step in &changes.stages[0].steps {
            let done = Box::pin(job.step(&mut state, step, &step.text, &stages)).await;
            done.map_err(|e| BuildError::Refused(format!("change {}: {}", step.line - 1, chain(&e))))?;
        }
        job.finish(state, tags).await
    }
}

/// Parses the changes of a `commit`: lines of a Dockerfile that only change settings.
fn changes(lines: &[String]) -> Result<Dockerfile, BuildError> {
    let file = dockerfile(&format!("FROM scratch\n{}\n", lines.join("\n")));
    let file = file.map_err(|e| match e {
        // Line 1 is the `FROM` added above.
        BuildError::Dockerfile(e) if e.line > 1 => {
            BuildError::Refused(format!("change {}: {}", e.line - 1, e.why))
        }
        other => other,
    })?;
    let is_change = |instruction: &Instruction| {
        use Instruction::{
            Cmd, Entrypoint, Env, Expose, Healthcheck, Label, Onbuild, StopSignal, User, Volume,
        };
        matches!(
            instruction,
            Cmd(_)
                | Entrypoint(_)
                | Env(_)
                | Expose(_)
                | Healthcheck(_)
                | Label(_)
                | Onbuild(_)
                | StopSignal(_)
        ) || matches!(instruction, User(_) | Volume(_) | Instruction::Workdir(_))
    };
    match file.stages.iter().flat_map(|stage| &stage.steps).find(|step| !is_change(&step.instruction)) {
        None if file.stages.len() == 1 => Ok(file),
        odd => {
            let text = odd.map_or("FROM", |step| step.text.as_str());
            Err(BuildError::Refused(format!("{text} is not a valid change command")))
        }
    }
}

/// Adds the settings of the container to the configuration of the image.
fn apply(state: &mut State, spec: &ContainerSpec) {
    for pair in &spec.env {
        if let Some((name, value)) = pair.split_once('=') {
            state.set_env(name, value);
        }
    }
    if !spec.entrypoint.is_empty() {
        state.set_entrypoint(spec.entrypoint.clone());
    }
    if !spec.args.is_empty() {
        state.set_cmd(spec.args.clone());
    }
    for (key, value) in [("User", &spec.user), ("WorkingDir", &spec.dir)] {
        if !value.is_empty() {
            state.set(key, value.clone().into());
        }
    }
    let labels = spec.labels.iter().map(|(name, value)| (name.clone(), value.clone().into()));
    state.add_to_map("Labels", labels.collect::<Vec<_>>());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_can_be_changed() {
        let lines = |lines: &[&str]| lines.iter().map(ToString::to_string).collect::<Vec<_>>();
        let good = changes(&lines(&["CMD [\"a\"]", "env A=b", "EXPOSE 80"])).unwrap();
        assert_eq!(good.stages[0].steps.len(), 3);
        assert!(changes(&[]).is_ok());
        for bad in ["RUN rm -r /", "COPY a b", "FROM x", "no such thing"] {
            assert!(changes(&lines(&[bad])).is_err(), "{bad}");
        }
        let why = changes(&lines(&["ENV A=1", "ENV A=1 B"])).unwrap_err().to_string();
        assert!(why.starts_with("change 2: can't find ="), "{why}");
    }
}
