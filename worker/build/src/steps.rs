//! Runs the steps of a stage in order, each on the image that the steps before it have made.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::Value;
use swarm_types::image::path_pattern::PathPatterns;
use swarm_worker_image::Digest;
use swarm_worker_image::view::View;

use super::context::NamedContext;
use super::copy::{CopyJob, Source, expand as find_files};
use super::job::Job;
use super::layer::Dress;
use super::mode::Mode;
use super::source::{archive, here_doc};
use super::state::State;
use super::{BuildError, blocking, check_platform, owner, platform};
use crate::dockerfile::{
    Copy, Dockerfile, Instruction, Mount, MountKind, Run, RunNetwork, Start, Step, expand, expand_document,
};

/// The stage that is built, and the finished stages whose files it can use.
pub(super) struct Stages<'a> {
    pub(super) file: &'a Dockerfile,
    /// Index of the stage that is built.
    pub(super) number: usize,
    pub(super) done: &'a BTreeMap<usize, State>,
    /// Values of the `ARG`s before the first stage.
    pub(super) args: &'a BTreeMap<String, String>,
}

/// Layer of a step, and true if it existed before.
type Made = (Option<Digest>, bool);

/// True for steps that make files.
fn makes_files(step: &Step) -> bool {
    matches!(step.instruction, Instruction::Run(_) | Instruction::Copy(_) | Instruction::Workdir(_))
}

impl Stages<'_> {
    /// Returns the title of a step, such as `[build 2/4] RUN make`.
    fn title(&self, at: usize, total: usize, text: &str) -> String {
        let stage = &self.file.stages[self.number];
        let name = match (stage.name.as_str(), self.file.stages.len()) {
            ("", 1) => String::new(),
            ("", _) => format!("stage-{} ", self.number),
            (name, _) => format!("{name} "),
        };
        format!("[{name}{at}/{total}] {text}")
    }
}

impl Job {
    /// Builds a stage. The stages that it depends on must be finished.
    pub(super) async fn stage(&self, stages: &Stages<'_>) -> Result<State, BuildError> {
        let stage = &stages.file.stages[stages.number];
        let is_shown = |step: &Step| self.spec.lists_settings || makes_files(step);
        let own = stage.steps.iter().filter(|step| is_shown(step)).count();
        let start = stages.file.start(stages.number, stages.args)?;
        let at_line = |e: BuildError| e.at(stage.line, "FROM");
        check_platform_of(stages).map_err(at_line)?;
        let begun = async {
            match start {
                Start::Scratch => Ok((State::scratch(platform()), true)),
                Start::Stage(earlier) => Ok((stages.done[&earlier].next(), true)),
                Start::Image(name) => self.base(&name).await.map(|state| (state, false)),
            }
        };
        let text = stages.title(1, own + 1, &stage.text);
        let mut state = self.timed(&text, |_| begun).await.map_err(at_line)?;
        let mut shown = 1;
        for trigger in state.take_triggers() {
            let named = format!("ONBUILD {}", trigger.split_whitespace().next().unwrap_or_default());
            let at_base = |e: BuildError| e.at(stage.line, &named);
            let file = Dockerfile::parse(&format!("FROM scratch\n{trigger}"));
            let file = file.map_err(|e| at_base(BuildError::Refused(e.why)))?;
            for step in &file.stages[0].steps {
                let text = format!("ONBUILD {}", step.text);
                self.step(&mut state, step, &text, stages).await.map_err(at_base)?;
            }
        }
        for step in &stage.steps {
            shown += usize::from(is_shown(step));
            let text = stages.title(shown, own + 1, &step.text);
            let name = step.text.split_whitespace().next().unwrap_or_default();
            self.step(&mut state, step, &text, stages).await.map_err(|e| e.at(step.line, name))?;
        }
        Ok(state)
    }

    /// Runs one instruction.
    pub(super) async fn step(
        &self,
        state: &mut State,
        step: &Step,
        text: &str,
        stages: &Stages<'_>,
    ) -> Result<(), BuildError> {
        let escape = stages.file.escape;
        let variables = state.variables();
        let word = |text: &str| {
            expand(text, escape, &|name| variables.get(name).cloned()).map_err(BuildError::Refused)
        };
        let words = |texts: &[String]| -> Result<Vec<String>, BuildError> {
            let all: Vec<String> = texts.iter().map(|text| word(text)).collect::<Result<_, _>>()?;
            Ok(all)
        };
        if self.spec.lists_settings && !makes_files(step) {
            let key = format!("settings\0{}\0{}\0{}", state.chain(), state.settings(), step.text);
            self.timed(text, |_| self.cached(Digest::of(key.as_bytes()), async { Ok(None) })).await?;
        }
        let mut created_by = step.text.clone();
        let mut layer = None;
        match &step.instruction {
            Instruction::From { .. } => {}
            Instruction::Arg(args) => {
                for (name, default) in args {
                    let value = match (self.spec.args.get(name), default) {
                        (Some(given), _) => Some(given.clone()),
                        (None, Some(default)) => Some(word(default)?),
                        (None, None) => stages.args.get(name).cloned(),
                    };
                    state.args.extend(value.map(|value| (name.clone(), value)));
                }
            }
            Instruction::Env(pairs) => {
                for (name, value) in pairs {
                    state.set_env(&word(name)?, &word(value)?);
                }
            }
            Instruction::Label(pairs) => {
                let pair = |(name, value): &(String, String)| Ok((word(name)?, Value::from(word(value)?)));
                let pairs = pairs.iter().map(pair).collect::<Result<Vec<_>, BuildError>>()?;
                state.add_to_map("Labels", pairs);
            }
            Instruction::Run(run) => {
                let dir = state.text("WorkingDir");
                let mounts = run.mounts.iter().map(|mount| {
                    let mut mount = Mount::parse(&word(mount)?).map_err(BuildError::Refused)?;
                    if !mount.target.is_empty() && !mount.target.starts_with('/') {
                        mount.target = join(&dir, &mount.target);
                    }
                    Ok(mount)
                });
                let mounts = mounts.collect::<Result<Vec<_>, BuildError>>()?;
                created_by = format!("RUN {}", Job::command(state, &run.command).join(" "));
                let before = &*state;
                layer =
                    self.timed(text, |number| self.run_cached(number, before, run, mounts, stages)).await?;
            }
            Instruction::Copy(copy) => {
                let copy = Copy {
                    sources: words(&copy.sources)?,
                    target: word(&copy.target)?,
                    chown: word(&copy.chown)?,
                    chmod: word(&copy.chmod)?,
                    checksum: word(&copy.checksum)?,
                    ..copy.clone()
                };
                let before = &*state;
                layer = self.timed(text, |_| self.copy(before, copy, stages)).await?;
            }
            Instruction::Cmd(command) => state.set_cmd(Job::command(state, command)),
            Instruction::Entrypoint(command) => state.set_entrypoint(Job::command(state, command)),
            Instruction::Workdir(dir) => {
                let dir = join(&state.text("WorkingDir"), &word(dir)?);
                let before = &*state;
                layer = self.timed(text, |_| self.workdir(before, &dir)).await?;
                state.set("WorkingDir", dir.into());
            }
            Instruction::User(user) => state.set("User", word(user)?.into()),
            Instruction::Expose(ports) => {
                let ports = words(ports)?;
                let ports = ports.iter().flat_map(|ports| ports.split_whitespace()).map(port);
                state.add_to_set("ExposedPorts", ports.collect::<Result<Vec<_>, _>>()?.concat());
            }
            Instruction::Volume(paths) => state.add_to_set("Volumes", words(paths)?),
            Instruction::Shell(shell) => state.set("Shell", shell.clone().into()),
            Instruction::StopSignal(signal) => {
                let signal = word(signal)?;
                if swarm_types::container::signal::number(&signal).is_none() {
                    return Err(BuildError::Refused(format!("invalid signal: {signal}")));
                }
                state.set("StopSignal", signal.into());
            }
            Instruction::Healthcheck(check) => state.set_health(check),
            Instruction::Onbuild(trigger) => {
                let mut all = state.list("OnBuild");
                all.push(trigger.clone());
                state.set("OnBuild", all.into());
            }
            Instruction::Maintainer(name) => state.set_author(name.clone()),
        }
        if !matches!(step.instruction, Instruction::From { .. }) {
            let layer = layer.map(|layer| (layer.clone(), self.layer_files(&layer)));
            state.add(&created_by, &self.created, layer);
        }
        Ok(())
    }

    async fn run_cached(
        &self,
        number: u32,
        state: &State,
        run: &Run,
        mounts: Vec<Mount>,
        stages: &Stages<'_>,
    ) -> Result<Made, BuildError> {
        let mut key = format!("run\0{}\0{:?}\0", state.chain(), Job::command(state, &run.command));
        key.push_str(&format!(
            "{:?}\0{}\0{}\0",
            state.environment(),
            state.text("User"),
            state.text("WorkingDir")
        ));
        let has_none = [run.network, self.spec.network].contains(&RunNetwork::None);
        key.push_str(&format!("{has_none}\0"));
        if run.is_script {
            key.push_str("script\0");
        }
        key.push_str(&self.spec.limits.key(&self.spec.hosts));
        for mount in &mounts {
            key.push_str(&format!("{mount:?}\0"));
            if mount.kind == MountKind::Bind {
                let (view, has_owners) = self.files_of(&mount.from, stages).await?;
                let source = if mount.source.is_empty() { "/" } else { &mount.source }.to_owned();
                let sum = blocking(move || {
                    let sources = find_files(&view, &source, has_owners)?;
                    copy_job(View::default(), "/".into(), sources, 0).digest()
                });
                key.push_str(sum.await?.map_err(BuildError::Refused)?.as_str());
            }
        }
        let work = self.run(number, state, run, &mounts, stages);
        Box::pin(self.cached(Digest::of(key.as_bytes()), work)).await
    }

    async fn workdir(&self, state: &State, dir: &str) -> Result<Made, BuildError> {
        let (view, user, dir) = (state.view(), state.text("User"), dir.to_owned());
        let now = self.now_s();
        let found = blocking(move || -> Result<Option<CopyJob>, String> {
            let path = view.resolve(Path::new(&dir)).map_err(|e| format!("look for {dir}: {e}"))?;
            let is_there = path.as_os_str().is_empty() || view.find(&path).is_ok_and(|found| found.is_some());
            if is_there {
                return Ok(None);
            }
            let owner = if user.is_empty() { (0, 0) } else { owner::find(&view, &user)? };
            let mut job = copy_job(view, dir, Vec::new(), now);
            job.dress.owner = Some(owner);
            Ok(Some(job))
        });
        match found.await?.map_err(BuildError::Refused)? {
            None => Ok((None, true)),
            Some(job) => self.copied(state, job).await,
        }
    }

    /// Runs `COPY` or `ADD`, in which all variables are replaced.
    async fn copy(&self, state: &State, copy: Copy, stages: &Stages<'_>) -> Result<Made, BuildError> {
        let (view, has_owners) = self.files_of(&copy.from, stages).await?;
        let target = join_target(&state.text("WorkingDir"), &copy.target);
        if copy.sources.len() + copy.here_docs.len() > 1 && !target.ends_with('/') {
            let name = if copy.is_add { "ADD" } else { "COPY" };
            return Err(BuildError::Refused(format!(
                "when using {name} with more than one source file, the destination must be a directory and end with a /"
            )));
        }
        let mut sources = Vec::new();
        for source in &copy.sources {
            if copy.is_add
                && let Some(fetched) = self.fetched(source, &copy).await?
            {
                let wants = copy.unpacks == Some(true);
                sources.push(if wants { self.unpacked(fetched).await? } else { fetched });
                continue;
            }
            let (view, pattern) = (view.clone(), source.clone());
            let found = blocking(move || find_files(&view, &pattern, has_owners));
            for source in found.await?.map_err(BuildError::Refused)? {
                let wants = copy.is_add && copy.unpacks != Some(false);
                sources.push(if wants { self.unpacked(source).await? } else { source });
            }
        }
        let variables = state.variables();
        for doc in &copy.here_docs {
            let content = match doc.expands {
                true => expand_document(&doc.content, &|name| variables.get(name).cloned()),
                false => Ok(doc.content.clone()),
            };
            let written = content
                .and_then(|content| here_doc(doc, &content, &self.folder().map_err(|e| e.to_string())?));
            sources.extend(written.map_err(BuildError::Refused)?);
        }
        if sources.is_empty() {
            return Ok((None, false)); // patterns may match nothing
        }
        let mut job = copy_job(state.view(), target, sources, self.now_s());
        job.excludes = PathPatterns::new(copy.excludes.iter().map(String::as_str));
        job.keeps_parents = copy.keeps_parents;
        let dressed = blocking(move || -> Result<CopyJob, String> {
            if !copy.chown.is_empty() {
                job.dress.owner = Some(owner::find(&job.to, &copy.chown)?);
            }
            if !copy.chmod.is_empty() {
                job.dress.mode = Some(Mode::parse(&copy.chmod)?);
            }
            Ok(job)
        });
        self.copied(state, dressed.await?.map_err(BuildError::Refused)?).await
    }

    /// Unpacks the source if it is an archive.
    async fn unpacked(&self, source: Source) -> Result<Source, BuildError> {
        let dir = self.folder()?;
        let done = blocking(move || -> Result<Source, String> {
            let found =
                source.from.find(&source.path).map_err(|e| format!("read {}: {e}", source.path.display()))?;
            let Some(found) = found.filter(|found| found.about.is_file()) else { return Ok(source) };
            Ok(match archive(&found.real, &dir)? {
                Some(from) => Source { from, path: PathBuf::new(), has_owners: true, ..source },
                None => source,
            })
        });
        done.await?.map_err(BuildError::Refused)
    }

    pub(super) async fn copied(&self, state: &State, job: CopyJob) -> Result<Made, BuildError> {
        let summed = job.clone();
        let sum = blocking(move || summed.digest()).await?.map_err(BuildError::Refused)?;
        let key = Digest::of(format!("copy\0{}\0{sum}", state.chain()).as_bytes());
        self.cached(key, self.layer(move |layer| job.write(layer))).await
    }

    /// Returns the files of the context, of an earlier stage, or of an image, and true if they keep their owners.
    pub(super) async fn files_of(&self, from: &str, stages: &Stages<'_>) -> Result<(View, bool), BuildError> {
        if from.is_empty() {
            return Ok((View::of_dir(self.context()), self.spec.keep_owners));
        }
        if let Some(NamedContext::Folder(folder)) = self.named_context(from) {
            return Ok((View::of_dir(folder), false));
        }
        if let Some(stage) = stages.file.stage_before(from, stages.number) {
            return Ok((stages.done[&stage].view(), true));
        }
        Ok((self.base(from).await?.view(), true))
    }
}

fn check_platform_of(stages: &Stages<'_>) -> Result<(), BuildError> {
    let stage = &stages.file.stages[stages.number];
    let wanted = expand(&stage.platform, stages.file.escape, &|name| stages.args.get(name).cloned());
    check_platform(&wanted.map_err(BuildError::Refused)?)
}

pub(super) fn copy_job(to: View, target: String, sources: Vec<Source>, now: u64) -> CopyJob {
    let (dress, excludes) = (Dress::default(), PathPatterns::default());
    CopyJob { to, target, sources, dress, excludes, keeps_parents: false, now }
}

/// Resolves a directory relative to `from`, into an absolute path without `.` and `..`.
fn join(from: &str, dir: &str) -> String {
    let whole = if dir.starts_with('/') { dir.to_owned() } else { format!("{from}/{dir}") };
    let mut parts: Vec<&str> = Vec::new();
    for part in whole.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// Resolves the target of a copy relative to `from`. The result of `.` or a path with a final slash ends with a slash.
fn join_target(from: &str, target: &str) -> String {
    let path = join(from, target);
    let is_dir = target.ends_with('/') || target == "." || target.ends_with("/.") || path == "/";
    if is_dir && path != "/" { format!("{path}/") } else { path }
}

/// Expands `80` to `80/tcp`, and `8000-8002/udp` to three ports.
fn port(text: &str) -> Result<Vec<String>, BuildError> {
    match swarm_types::text::port::exposed(text) {
        Ok((ports, protocol)) => Ok(ports.map(|port| format!("{port}/{}", protocol.as_str())).collect()),
        Err(_) => Err(BuildError::Refused(format!(
            "invalid port {text}: expected a value such as 80, 53/udp or 8000-8010"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_seen_from_the_working_directory() {
        for (from, target, expected) in [
            ("/app", ".", "/app/"),
            ("/app", "./", "/app/"),
            ("/app", "x", "/app/x"),
            ("/app", "../x/", "/x/"),
            ("/", ".", "/"),
            ("", "/a//b", "/a/b"),
        ] {
            assert_eq!(join_target(from, target), expected, "{from} {target}");
        }
    }

    #[test]
    fn ports_have_protocols() {
        assert_eq!(port("80").unwrap(), ["80/tcp"]);
        assert_eq!(port("8000-8001/UDP").unwrap(), ["8000/udp", "8001/udp"]);
        assert!(port("http").is_err() && port("9-8").is_err() && port("1/x").is_err());
    }
}
