//! [`State`]: an unfinished image: its files, its configuration, and the `ARG`s of its steps.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};
use swarm_types::container::health::HealthSpec;
use swarm_worker_core::image_config::DEFAULT_PATH;
use swarm_worker_image::Digest;
use swarm_worker_image::view::View;

use super::host::{Base, Done};
use super::step_list::{STEPS, list_steps};

/// Docker's default shell for steps and commands.
const SHELL: [&str; 2] = ["/bin/sh", "-c"];

/// An unfinished stage, after the steps so far.
#[derive(Debug, Clone)]
pub(super) struct State {
    /// Diff ids, bottom first.
    pub(super) layers: Vec<Digest>,
    /// Directories of these layers, in the same order; a base image may have one more (see `parents.rs`).
    pub(super) dirs: Vec<PathBuf>,
    /// The image's JSON, with `config`, and without `rootfs` and `history`.
    image: Map<String, Value>,
    history: Vec<Value>,
    /// Values of the `ARG`s that this stage has declared so far.
    pub(super) args: BTreeMap<String, String>,
    /// True if this stage has set the command, not its base.
    has_own_cmd: bool,
}

impl State {
    /// Returns the image of `FROM scratch`.
    pub(super) fn scratch((os, architecture): (&str, &str)) -> State {
        let image = json!({
            "architecture": architecture,
            "os": os,
            "config": { "Env": [format!("PATH={DEFAULT_PATH}")], "WorkingDir": "/" },
        });
        let Value::Object(image) = image else { unreachable!("it is an object") };
        State {
            layers: vec![],
            dirs: vec![],
            image,
            history: vec![],
            args: BTreeMap::new(),
            has_own_cmd: false,
        }
    }

    /// Returns the image of `FROM` for a base image with this configuration.
    pub(super) fn of_image(Base { layers, dirs, config }: Base) -> Result<State, String> {
        let read = |e| format!("read the configuration of the base image: {e}");
        let mut json: Map<String, Value> = serde_json::from_str(&config).map_err(read)?;
        json.remove("rootfs");
        json.remove(STEPS); // those of the base image
        let history = match json.remove("history") {
            Some(Value::Array(history)) => history,
            _ => layers.iter().map(|_| json!({ "created_by": "" })).collect(),
        };
        if !json.get("config").is_some_and(Value::is_object) {
            json.insert("config".into(), json!({}));
        }
        // These keys describe the container from which the base image was made.
        ["container", "container_config", "id", "parent", "comment", "created", "docker_version"]
            .iter()
            .for_each(|key| {
                json.remove(*key);
            });
        Ok(State { layers, dirs, image: json, history, args: BTreeMap::new(), has_own_cmd: false })
    }

    /// Returns the start of a stage that is based on this one, with its `ARG`s.
    pub(super) fn next(&self) -> State {
        State { has_own_cmd: false, ..self.clone() }
    }

    /// Returns the files so far.
    pub(super) fn view(&self) -> View {
        View::of_layers(&self.dirs)
    }

    /// Returns a digest of the layers, which identifies all files that a step can read.
    pub(super) fn chain(&self) -> Digest {
        let mut sum = Sha256::new();
        self.layers.iter().for_each(|layer| sum.update(layer.as_str()));
        Digest::from_hasher(sum)
    }

    /// Sets the comment of the image and of its last step, unless the text is empty.
    pub(super) fn set_comment(&mut self, comment: &str) {
        if comment.is_empty() {
            return;
        }
        self.image.insert("comment".into(), comment.into());
        if let Some(last) = self.history.last_mut() {
            last["comment"] = comment.into();
        }
    }

    /// Returns the settings so far, including the `ARG`s, as text.
    pub(super) fn settings(&self) -> String {
        format!("{}{:?}", self.image.get("config").unwrap_or(&Value::Null), self.args)
    }

    /// Records the image from which this one was made, as `docker commit` does.
    pub(super) fn set_parent(&mut self, parent: &Digest) {
        self.image.insert("parent".into(), parent.as_str().into());
    }

    fn config(&mut self) -> &mut Map<String, Value> {
        let config = self.image.entry("config").or_insert_with(|| json!({}));
        config.as_object_mut().expect("made sure of when it was read")
    }

    fn get(&self, key: &str) -> Option<&Value> {
        self.image.get("config")?.get(key)
    }

    pub(super) fn set(&mut self, key: &str, value: Value) {
        self.config().insert(key.to_owned(), value);
    }

    pub(super) fn text(&self, key: &str) -> String {
        self.get(key).and_then(Value::as_str).unwrap_or_default().to_owned()
    }

    pub(super) fn list(&self, key: &str) -> Vec<String> {
        let words = self.get(key).and_then(Value::as_array).into_iter().flatten();
        words.filter_map(|word| word.as_str().map(str::to_owned)).collect()
    }

    /// Adds names to a set such as the ports or volumes, in the form `{"80/tcp": {}}`.
    pub(super) fn add_to_set(&mut self, key: &str, names: impl IntoIterator<Item = String>) {
        self.add_to_map(key, names.into_iter().map(|name| (name, json!({}))));
    }

    pub(super) fn add_to_map(&mut self, key: &str, pairs: impl IntoIterator<Item = (String, Value)>) {
        let config = self.config();
        if !config.get(key).is_some_and(Value::is_object) {
            config.insert(key.to_owned(), json!({}));
        }
        let map = config.get_mut(key).and_then(Value::as_object_mut).expect("just made");
        map.extend(pairs);
    }

    pub(super) fn set_author(&mut self, author: String) {
        self.image.insert("author".into(), author.into());
    }

    pub(super) fn set_cmd(&mut self, words: Vec<String>) {
        self.has_own_cmd = true;
        self.set("Cmd", words.into());
    }

    /// Sets the entrypoint and removes the base's command, which was meant for another program.
    pub(super) fn set_entrypoint(&mut self, words: Vec<String>) {
        self.set("Entrypoint", words.into());
        if !self.has_own_cmd {
            self.config().remove("Cmd");
        }
    }

    pub(super) fn set_env(&mut self, name: &str, value: &str) {
        let mut all = self.list("Env");
        let pair = format!("{name}={value}");
        match all.iter_mut().find(|known| known.split('=').next() == Some(name)) {
            Some(known) => *known = pair,
            None => all.push(pair),
        }
        self.set("Env", all.into());
    }

    /// Sets the health check, with times in nanoseconds.
    pub(super) fn set_health(&mut self, check: &HealthSpec) {
        let mut json = json!({ "Test": check.test.to_words() });
        let times = [
            ("Interval", check.interval),
            ("Timeout", check.timeout),
            ("StartPeriod", check.start_period),
            ("StartInterval", check.start_interval),
        ];
        for (key, time) in times.into_iter().filter(|(_, time)| !time.is_zero()) {
            json[key] = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX).into();
        }
        if check.retries > 0 {
            json["Retries"] = check.retries.into();
        }
        self.set("Healthcheck", json);
    }

    /// Removes and returns the `ONBUILD` instructions, which run once, in images based on this one.
    pub(super) fn take_triggers(&mut self) -> Vec<String> {
        let triggers = self.list("OnBuild");
        self.config().remove("OnBuild");
        triggers
    }

    pub(super) fn shell(&self) -> Vec<String> {
        let own = self.list("Shell");
        if own.is_empty() { SHELL.map(str::to_owned).to_vec() } else { own }
    }

    /// Returns all variables for instructions; `ENV` overrides `ARG`.
    pub(super) fn variables(&self) -> BTreeMap<String, String> {
        let mut all = self.args.clone();
        let env = self.list("Env").into_iter();
        all.extend(env.filter_map(|pair| pair.split_once('=').map(|(n, v)| (n.to_owned(), v.to_owned()))));
        all
    }

    /// Returns the environment variables for the program of a step.
    pub(super) fn environment(&self) -> Vec<String> {
        let mut env = self.list("Env");
        let args = self.args.iter().filter(|(name, _)| self.variable_is_arg(name));
        env.extend(args.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>());
        env
    }

    fn variable_is_arg(&self, name: &str) -> bool {
        !self.list("Env").iter().any(|pair| pair.split('=').next() == Some(name))
    }

    /// Adds a step to the history, and its layer if it has made one.
    pub(super) fn add(&mut self, created_by: &str, created: &str, layer: Option<(Digest, PathBuf)>) {
        let mut entry = json!({ "created": created, "created_by": created_by });
        match layer {
            Some((digest, dir)) => {
                self.layers.push(digest);
                self.dirs.push(dir);
            }
            None => entry["empty_layer"] = true.into(),
        }
        self.history.push(entry);
    }

    /// Lists the steps that made the image in its configuration, for other nodes.
    pub(super) fn list_steps(&mut self, steps: &BTreeMap<Digest, Done>) {
        list_steps(&mut self.image, steps, &self.layers);
    }

    /// Returns the image's configuration as JSON.
    pub(super) fn json(&self, created: &str) -> String {
        let mut image = self.image.clone();
        image.insert("created".into(), created.into());
        let layers: Vec<&str> = self.layers.iter().map(Digest::as_str).collect();
        image.insert("rootfs".into(), json!({ "type": "layers", "diff_ids": layers }));
        image.insert("history".into(), self.history.clone().into());
        Value::from(image).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_comment_of_a_commit_is_that_of_its_step_and_image() {
        let mut state = State::scratch(("linux", "amd64"));
        state.add("serve -f", "2026-01-02T03:04:05Z", None);
        state.set_comment("add a page");
        let image: Value = serde_json::from_str(&state.json("2026-01-02T03:04:05Z")).unwrap();
        let step = &image["history"][0];
        assert_eq!((&step["created_by"], &step["comment"]), (&json!("serve -f"), &json!("add a page")));
        assert_eq!(image["comment"], "add a page");
    }

    #[test]
    fn settings_build_on_each_other() {
        let mut state = State::scratch(("linux", "amd64"));
        state.set_env("A", "1");
        state.set_env("A", "2");
        state.args.insert("A".into(), "arg".into());
        state.args.insert("B".into(), "b".into());
        let variables = state.variables();
        assert_eq!((variables["A"].as_str(), variables["B"].as_str()), ("2", "b"));
        assert_eq!(state.environment()[1..], ["A=2", "B=b"]);
        state.set_cmd(vec!["old".into()]);
        let mut next = state.next();
        next.set_entrypoint(vec!["new".into()]);
        assert!(next.list("Cmd").is_empty(), "it was for another program");
        assert_eq!(next.variables()["B"], "b");
        state.set_entrypoint(vec!["new".into()]);
        assert_eq!(state.list("Cmd"), ["old"]);
        state.add_to_set("ExposedPorts", ["80/tcp".to_owned()]);
        state.add("RUN x", "2024-01-01T00:00:00Z", Some((Digest::of(b"x"), "/x".into())));
        state.add("CMD x", "2024-01-01T00:00:00Z", None);
        let config =
            swarm_worker_image::ImageConfig::parse(state.json("2024-01-01T00:00:00Z").as_bytes()).unwrap();
        assert_eq!((config.diff_ids.len(), config.exposed_ports), (1, vec!["80/tcp".to_owned()]));
    }
}
