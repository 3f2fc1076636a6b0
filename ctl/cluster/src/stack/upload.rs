//! `--upload`: what the editor of the web interface sends, and what it learns about a stack file.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::json;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::message;
use swarm_stack::{Loaded, NamedPath, PathUse, Upload, Variable};

/// The standard input, as JSON.
#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct Request {
    text: String,
    variables: BTreeMap<String, String>,
    /// Contents in base64, by path.
    files: BTreeMap<String, String>,
    volumes: Vec<String>,
}

pub(super) fn parse(json: &[u8]) -> Outcome<Upload> {
    let invalid = |e: &dyn std::error::Error| Failure::Refused(format!("invalid upload: {e}"));
    let Request { text, variables, files, volumes } =
        serde_json::from_slice(json).map_err(|e| invalid(&e))?;
    let decode =
        |(path, content): (String, String)| Ok((path, STANDARD.decode(content).map_err(|e| invalid(&e))?));
    let files = files.into_iter().map(decode).collect::<Outcome<_>>()?;
    Ok(Upload::new(text.into_bytes(), variables, files, &volumes))
}

/// Tells the editor the variables and paths of the file.
pub(super) fn send_needs(upload: &Upload, loaded: &Loaded) {
    let variable = |(name, Variable { default, alternative, .. }): (&String, &Variable)| {
        let is_set = loaded.variables.contains_key(name);
        json!({ "name": name, "default": default, "isOptional": !alternative.is_empty(), "isSet": is_set })
    };
    let path = |NamedPath { path, usage, is_missing }| json!({ "path": path, "isMount": usage == PathUse::Mount, "isMissing": is_missing });
    let is_own = |name: &str| ["PWD", "COMPOSE_PROJECT_NAME"].contains(&name);
    let variables =
        Vec::from_iter(loaded.used_variables.iter().filter(|(name, _)| !is_own(name)).map(variable));
    let paths = Vec::from_iter(upload.named_paths().into_iter().map(path));
    message::send("needs", &json!({ "variables": variables, "paths": paths }));
}
